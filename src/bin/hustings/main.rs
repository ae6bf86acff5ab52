//! The command-line tool `hustings`: it queries and administers members, simulates clusters, verifies
//! and explains what members have recorded, and reads or recovers the data directory of a member.
//!
//! Exit status: 0 for success, 1 for a failed check, 2 for wrong arguments, an unreadable file or
//! missing evidence. `hustings run` is itself a member, and has exit codes of its own.
//!
//! It is a crate of its own, so it imports the library by its public paths. Read `Command` in this
//! file first: it names the module of each command.

#![warn(clippy::mod_module_files, clippy::too_many_lines)]

use std::io::{self, Write};
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;

mod admin;
mod agents;
mod check;
mod disk;
mod drain;
mod forensics;
mod help;
mod input;
mod job;
mod output;
mod passwords;
mod render;
mod run;
mod screen;
#[cfg_attr(not(unix), allow(dead_code, reason = "only `run` has settings"))]
mod settings;
mod sim;
mod status;
mod store;
mod survey;
mod table;
mod trial;
mod watch;

/// Raft leader election: run and administer members, explain incidents, and simulate clusters.
#[derive(Debug, Parser)]
#[command(name = "hustings", version, propagate_version = true, arg_required_else_help = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a member, and run a program only while that member leads.
    Run(Box<run::CommandLine>),
    /// Show the leader, each member's health, and any problems with their remedies.
    Status(status::StatusArgs),
    /// Print the current leader and member states, then each change as it happens.
    Watch(watch::Watch),
    #[command(flatten)]
    Order(admin::Command),
    #[command(flatten)]
    Drain(drain::Command),
    /// Try a release: give one member the work, watch it, and drain it if the work fails.
    Trial(trial::Arguments),
    /// List the jobs, or run, retry, pause, resume or cancel one.
    #[command(subcommand, arg_required_else_help = true)]
    Job(job::Command),
    /// Verify the safety rules against the votes and events in journals or exported traces.
    Check(check::Check),
    /// Show who won a term according to the recorded votes, and how each member voted.
    Who(check::Who),
    #[command(flatten)]
    Forensics(forensics::Command),
    #[command(flatten)]
    Agents(agents::Command),
    /// Draw elections as an HTML page, an SVG image or a Mermaid diagram.
    Render(render::Arguments),
    /// Simulate clusters: run scenarios, search for bugs with random faults, and partition networks.
    #[command(subcommand, arg_required_else_help = true)]
    Sim(sim::Command),
    /// Show what a member has stored, or recover a cluster that has lost most of its disks.
    #[command(subcommand, arg_required_else_help = true)]
    Disk(disk::Command),
    /// Print a shell completion script.
    Completions {
        /// The shell that will load the script.
        shell: Shell,
    },
}

/// The result of a command, which determines the exit status. Ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Success,
    Failed,
    /// Evidence is missing.
    Inconclusive,
    /// Wrong arguments, or a file that cannot be read. The reason was printed.
    InvalidInput,
}

fn main() -> ExitCode {
    // `hustings run` starts this binary again, as its guard and as the command's launcher.
    #[cfg(unix)]
    if let Some(code) = run::helper_process() {
        return code;
    }

    let matches = command().try_get_matches();
    let arguments = match matches.and_then(|matches| Arguments::from_arg_matches(&matches)) {
        Ok(arguments) => arguments,
        // Escape the error: it quotes an argument, which may be an untrusted file name.
        Err(error) if error.use_stderr() => {
            let _ = write!(output::stderr(), "{}", error.render());
            if let Some(tip) = run::separator_tip(&error) {
                let _ = writeln!(output::stderr(), "\n{tip}");
            }
            return ExitCode::from(2);
        }
        Err(help) => help.exit(),
    };

    let may_be_endless = matches!(arguments.command, Command::Watch(_) | Command::Sim(_));
    let stdout = output::Stdout { stops_without_reader: may_be_endless };
    let mut out = io::BufWriter::new(output::Escaped::new(stdout));
    let result = match arguments.command {
        Command::Run(arguments) => return run::run(&arguments),
        Command::Status(arguments) => block_on(status::run(arguments, &mut out)),
        Command::Watch(arguments) if arguments.tui => screen::watch(&arguments, &mut out),
        Command::Watch(arguments) => block_on(watch::run(arguments, &mut out)),
        Command::Order(command) => block_on(admin::run(command, &mut out)),
        Command::Drain(command) => block_on(drain::run(command, &mut out)),
        // No failed write may interrupt it, so it does not use `out`.
        Command::Trial(arguments) => return exit_code(block_on(trial::run(&arguments))),
        Command::Job(command) => block_on(job::run(command, &mut out)),
        Command::Check(arguments) => check::run(&arguments, &mut out),
        Command::Who(arguments) => check::who(&arguments, &mut out),
        Command::Forensics(command) => forensics::run(command, &mut out),
        Command::Agents(command) => agents::run(command, &mut out),
        Command::Render(arguments) => render::run(&arguments, &mut out),
        Command::Sim(command) => sim::run(command, &mut out),
        Command::Disk(command) => disk::run(command, &mut out),
        Command::Completions { shell } => completions(shell, &mut out),
    };

    exit_code(result.and_then(|verdict| out.flush().map(|()| verdict)))
}

fn exit_code(result: io::Result<Verdict>) -> ExitCode {
    match result {
        Ok(Verdict::Success) => ExitCode::SUCCESS,
        Ok(Verdict::Failed) => ExitCode::from(1),
        Ok(Verdict::Inconclusive | Verdict::InvalidInput) => ExitCode::from(2),
        // The reader closed the pipe, as in `hustings watch | head`.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        // A failed write, or invalid input that a command wrapped with `io::Error::other`.
        Err(error) => {
            let _ = writeln!(output::stderr(), "error: {error}");
            ExitCode::from(2)
        }
    }
}

fn command() -> clap::Command {
    passwords::mask_arguments(help::apply(Arguments::command()))
}

fn completions(shell: Shell, out: &mut dyn Write) -> io::Result<Verdict> {
    // `generate` panics if a write fails, as it does on a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command(), "hustings", &mut script);
    out.write_all(&script).map(|()| Verdict::Success)
}

fn block_on(result: impl Future<Output = io::Result<Verdict>>) -> io::Result<Verdict> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(result)
}

/// Prints an error about invalid arguments or input, after flushing `out`.
fn reject_input(out: &mut dyn Write, reason: &str) -> io::Result<Verdict> {
    out.flush()?;
    let _ = writeln!(output::stderr(), "error: {reason}");
    Ok(Verdict::InvalidInput)
}
