//! `hustings run`: a member that runs a program (the *command*) while it leads.
//!
//! There are three processes. The *supervisor* runs the elector. Its child, the *guard*, starts the
//! command and ends it before the lease ends, even if the supervisor is stopped or killed. If the
//! guard is stopped or killed instead, the supervisor ends the command.
//!
//! With `--standby` the command runs on every member, and a sidecar has no command. In both modes
//! clients request leadership on a Unix socket, and stop their work themselves.
//!
//! The supervisor and the elector share one thread, so a supervisor that is stuck cannot keep
//! leadership or answer a probe. Nothing on that thread writes to the log directly.

#[cfg(unix)]
mod activation;
#[cfg(unix)]
mod alive_file;
#[cfg(unix)]
mod arguments;
#[cfg(unix)]
mod attempt;
#[cfg(unix)]
mod channel;
#[cfg(unix)]
mod command;
#[cfg(unix)]
mod deadline;
#[cfg(unix)]
mod guard;
#[cfg(unix)]
mod guard_handle;
#[cfg(unix)]
mod launcher;
#[cfg(unix)]
mod log;
#[cfg(unix)]
mod member;
#[cfg(target_os = "linux")]
mod process_tree;
#[cfg(unix)]
mod reaper;
#[cfg(unix)]
mod removal;
#[cfg(unix)]
mod runtime_dir;
#[cfg_attr(not(unix), allow(dead_code, reason = "the command is refused"))]
mod settings;
#[cfg(unix)]
mod signals;
#[cfg(unix)]
mod socket;
#[cfg(unix)]
mod standby;
#[cfg(unix)]
mod supervisor;

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use hustings::internal::Key;
use hustings::internal::logging;
use hustings::internal::logging::StderrLine;

#[cfg(unix)]
use self::arguments::{Arguments, Restart};
use self::settings::Flags;
use crate::terminal::output::Escaped;
use crate::terminal::passwords::Masked;

#[derive(Debug, clap::Args)]
#[cfg_attr(not(unix), allow(dead_code, reason = "the command is refused"))]
pub(crate) struct CommandLine {
    #[command(flatten)]
    settings: Flags,
    /// The program and its arguments, run without a shell; optional for a witness or a sidecar.
    #[arg(last = true, value_name = "COMMAND", hide_short_help = true)]
    command: Vec<OsString>,
}

pub(crate) fn run(command_line: &CommandLine) -> ExitCode {
    supervise(command_line).unwrap_or_else(|reason| fail(2, &reason))
}

/// If `error` is about an unknown flag of `run` whose setting has another name, suggests that one.
pub(crate) fn suggest_flag(error: &mut clap::Error) {
    let word = unknown_argument(error).unwrap_or_default();
    let Some(key) = word.strip_prefix("--").and_then(Key::meant_by) else { return };

    // These come from clap's own guess, which goes by the spelling.
    error.remove(ContextKind::Suggested);
    error.remove(ContextKind::Usage);
    error.insert(ContextKind::SuggestedArg, ContextValue::String(key.flag()));
}

/// Returns advice if `error` is about a command that follows the flags of `run` without `--`.
pub(crate) fn separator_tip(error: &clap::Error) -> Option<String> {
    let word = unknown_argument(error).filter(|word| !word.starts_with('-'))?;
    Some(format!("If `{word}` is the command, write `--` before it: hustings run ... -- {word}"))
}

/// Returns the argument of `run` that `error` refuses as unknown.
fn unknown_argument(error: &clap::Error) -> Option<String> {
    let is_run = std::env::args_os().nth(1).is_some_and(|it| it == "run");
    let word = error.get(ContextKind::InvalidArg)?.to_string();
    (is_run && error.kind() == ErrorKind::UnknownArgument).then_some(word)
}

/// Runs this process as the supervisor. An error means that the member did not start.
#[cfg(unix)]
fn supervise(command_line: &CommandLine) -> Result<ExitCode, String> {
    signals::unblock_all();
    let code = block_on(member::run(command_line))?;
    logging::flush();
    code
}

#[cfg(not(unix))]
fn supervise(_: &CommandLine) -> Result<ExitCode, String> {
    Err("`hustings run` works only on Unix, because it needs process groups and signals. Run it \
         in WSL or a Linux container"
        .to_owned())
}

/// Runs this process as the guard or as the command's launcher, if it was started as one. Both are
/// this executable with a hidden first argument. The launcher replaces itself with the command.
#[cfg(unix)]
pub(crate) fn helper_process() -> Option<ExitCode> {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    let (role, arguments) = arguments.split_first()?;

    match role.to_str()? {
        guard::ROLE => Some(run_guard(arguments)),
        // `exec` returns only if the command did not start.
        launcher::ROLE => Some(fail(127, &launcher::exec(arguments))),
        _ => None,
    }
}

#[cfg(unix)]
fn run_guard(arguments: &[OsString]) -> ExitCode {
    match block_on(guard::run(arguments)) {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err(error)) => fail(1, &format!("the guard process failed: {error}")),
        Err(reason) => fail(1, &reason),
    }
}

#[cfg(unix)]
fn block_on<T>(future: impl Future<Output = T>) -> Result<T, String> {
    // Tokio panics if it cannot open its pipe for signals, which follows three other files.
    let files = (0..3).map(|_| std::os::unix::net::UnixStream::pair());
    let runtime = files
        .collect::<std::io::Result<Vec<_>>>()
        .map(drop)
        .and_then(|()| tokio::runtime::Builder::new_current_thread().enable_all().build())
        .map_err(|error| format!("cannot start a runtime: {error}"))?;
    Ok(runtime.block_on(future))
}

/// One line of the standard error stream. Writing it never blocks.
fn stderr() -> Masked<Escaped<StderrLine>> {
    Masked(Escaped::new(StderrLine::deferred()))
}

fn fail(code: u8, reason: &str) -> ExitCode {
    let _ = writeln!(stderr(), "error: {reason}");
    logging::flush();
    ExitCode::from(code)
}
