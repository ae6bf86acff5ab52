//! The command-line tool `hustings`: it queries and administers members, simulates clusters, verifies
//! and explains what members have recorded, and reads or recovers the data directory of a member.
//!
//! Exit status: 0 for success, 1 for a failed check, 2 for wrong arguments, an unreadable file or
//! missing evidence. `hustings run` is itself a member, and has exit codes of its own.
//!
//! It uses `hustings` and `hustings-trace`, each through its API and its module `internal`. Read
//! `commands.rs` first. The commands share three parts, which import no command: `evidence` reads
//! journals and traces, `cluster` asks the members and judges their health, and `terminal` writes.
//! `default_address` completes a command line that has no address, before it is parsed.

#![warn(clippy::mod_module_files, clippy::too_many_lines)]

mod cluster;
mod commands;
mod default_address;
mod evidence;
mod help;
mod terminal;
mod verdict;

use std::io::Write;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser};
use hustings_trace::internal::printable;

use commands::{Command, run};
use terminal::{output, passwords};

/// Raft leader election: run and administer members, explain incidents, and simulate clusters.
#[derive(Debug, Parser)]
#[command(name = "hustings", version, propagate_version = true, arg_required_else_help = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

fn main() -> ExitCode {
    // `hustings run` starts this binary again, as its guard and as the command's launcher.
    #[cfg(unix)]
    if let Some(code) = run::helper_process() {
        return code;
    }

    let words = match default_address::complete(std::env::args_os().collect(), command) {
        Ok(words) => words,
        Err(error) => {
            let _ = writeln!(output::stderr(), "error: {}", printable(&error.reason));
            return verdict::exit_code(Ok(error.verdict));
        }
    };

    let matches = command().try_get_matches_from(words);
    let arguments = match matches.and_then(|matches| Arguments::from_arg_matches(&matches)) {
        Ok(arguments) => arguments,
        // Escape the error: it quotes an argument, which may be an untrusted file name.
        Err(mut error) if error.use_stderr() => {
            run::suggest_flag(&mut error);
            let _ = write!(output::stderr(), "{}", error.render());
            if let Some(tip) = run::separator_tip(&error) {
                let _ = writeln!(output::stderr(), "\n{tip}");
            }
            return ExitCode::from(2);
        }
        Err(help) => help.exit(),
    };

    commands::execute(arguments.command, command)
}

fn command() -> clap::Command {
    let command = default_address::describe(help::apply(Arguments::command()), "hustings");
    passwords::mask_arguments(command)
}
