//! `hustings run`: a member that runs a program while it leads.
//!
//! There are three processes. The *supervisor* runs the elector. Its child, the *guard*, starts the
//! command and ends it before the lease does, even if the supervisor is stopped or killed. The
//! supervisor does the same if the guard is.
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
mod log;
#[cfg(unix)]
mod member;
#[cfg(unix)]
mod reaper;
#[cfg(unix)]
mod runtime_dir;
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
use std::path::PathBuf;
use std::process::ExitCode;

use hustings::logging::{self, StderrLine};

use crate::output::Escaped;
use crate::settings::Flags;

#[derive(Debug, clap::Args)]
#[cfg_attr(not(unix), allow(dead_code, reason = "the command is refused"))]
pub(crate) struct Arguments {
    #[command(flatten)]
    settings: Flags,
    /// When to run the command again.
    #[arg(long, value_enum, value_name = "WHEN", default_value_t = Restart::OnFailure)]
    restart: Restart,
    /// Run the command at these times: cron such as '30 2 * * *' or '@daily Europe/Berlin', or a period such as 15m.
    #[arg(long, value_name = "WHEN")]
    schedule: Option<String>,
    /// Start a failed or interrupted scheduled run this often in all; 1 is at most once [default: 3]
    #[arg(long, value_name = "N", requires = "schedule")]
    attempts: Option<u32>,
    /// Run the command on every member; it asks for leadership on the socket $HUSTINGS_SOCKET.
    #[arg(long)]
    standby: bool,
    /// Serve leadership on this Unix socket; without a command, as a sidecar [env, for a sidecar only: HUSTINGS_SOCKET]
    #[arg(long, value_name = "PATH")]
    socket: Option<PathBuf>,
    /// The socket's permissions, such as 660 to admit its group [default: 600]
    #[arg(long, value_name = "MODE", value_parser = mode)]
    socket_mode: Option<u32>,
    /// The program and its arguments, run without a shell; optional for a witness or a sidecar.
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Restart {
    /// After exit 0, keep leadership and run nothing until leadership changes.
    OnFailure,
    /// After exit 0, keep leadership and run the command again, with backoff.
    Always,
}

fn mode(text: &str) -> Result<u32, &'static str> {
    let mode = u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o777 && mode & 0o200 != 0);
    mode.ok_or("expected octal permissions that let the owner write, such as 660")
}

pub(crate) fn run(arguments: &Arguments) -> ExitCode {
    supervise(arguments).unwrap_or_else(|reason| fail(2, &reason))
}

#[cfg(unix)]
fn supervise(arguments: &Arguments) -> Result<ExitCode, String> {
    signals::unblock_all();
    let code = block_on(member::run(arguments))?;
    logging::flush();
    code
}

#[cfg(not(unix))]
fn supervise(_: &Arguments) -> Result<ExitCode, String> {
    Err("`hustings run` works only on Unix, because it needs process groups and signals. Run it \
         in WSL or a Linux container, or use the library's `Elector` in your program"
        .to_owned())
}

/// Runs this process as the guard or as the command's launcher, if it was started as one.
#[cfg(unix)]
pub(crate) fn helper_process() -> Option<ExitCode> {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    let (role, arguments) = arguments.split_first()?;
    match role.to_str()? {
        guard::ROLE => Some(match block_on(guard::run(arguments)) {
            Ok(Ok(())) => ExitCode::SUCCESS,
            Ok(Err(error)) => fail(1, &format!("the guard process failed: {error}")),
            Err(reason) => fail(1, &reason),
        }),
        command::ROLE => Some(fail(127, &command::exec(arguments))),
        _ => None,
    }
}

#[cfg(unix)]
fn block_on<T>(future: impl Future<Output = T>) -> Result<T, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    Ok(runtime.map_err(|error| format!("cannot start a runtime: {error}"))?.block_on(future))
}

/// One line of the standard error stream. Writing it never blocks.
fn stderr() -> Escaped<StderrLine> {
    Escaped::new(StderrLine::deferred())
}

fn fail(code: u8, reason: &str) -> ExitCode {
    let _ = writeln!(stderr(), "error: {reason}");
    logging::flush();
    ExitCode::from(code)
}
