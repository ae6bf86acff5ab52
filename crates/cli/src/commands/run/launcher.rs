//! The launcher of `hustings run`: the process that the guard starts, and that replaces itself with
//! the command. On Linux it first asks to die with the guard.
//!
//! It calls the guard only if something is wrong: to report why the command cannot start, which an
//! exit status cannot say, or to ask whether a lease deadline that has passed was renewed.

use std::ffi::{OsStr, OsString};
use std::future::pending;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::process::{self, Pid};
use serde::{Deserialize, Serialize};
use tokio::net::{UnixListener, UnixStream};

use super::activation;
use super::channel::{Channel, address};
use super::deadline::Timestamp;

/// The first argument of the launcher.
pub(super) const ROLE: &str = "__exec";
/// Names the socket of the guard's [`Listener`].
pub(super) const SOCKET_VAR: &str = "HUSTINGS_LAUNCHER_SOCKET";

/// A launcher's message. The guard answers with the deadline that is in force.
#[derive(Debug, Serialize, Deserialize)]
enum Call {
    Late,
    Failed(String),
}

/// The guard's end, for one run of the command.
#[derive(Debug)]
pub(super) struct Listener {
    pub(super) name: OsString,
    socket: UnixListener,
    caller: Option<Channel>,
    /// Why the command did not start.
    pub(super) failure: Option<String>,
}

/// Runs as the launcher: replaces this process with the command, or returns an error message.
pub(super) fn exec(arguments: &[OsString]) -> String {
    let [guard, expires_at, program, arguments @ ..] = arguments else {
        return format!("`{ROLE}` is internal: use `hustings run`");
    };

    #[cfg(target_os = "linux")]
    if let Err(error) = process::set_parent_process_death_signal(Some(process::Signal::KILL)) {
        return report(format!(
            "{program:?} was not started: cannot set the parent-death signal: {error}"
        ));
    }

    // The guard may have died before that signal was set, or this process may have been paused.
    let parent = u64::try_from(Pid::as_raw(process::getppid())).ok();
    let is_ahead = |deadline: Timestamp| !deadline.has_passed();
    let has_lease = || {
        number(expires_at).map(Timestamp).is_some_and(is_ahead)
            || call(&Call::Late).is_some_and(is_ahead)
    };
    if number(guard) != parent || !has_lease() {
        return format!("{program:?} was not started: leadership ended first");
    }

    let mut command = Command::new(program);
    activation::pass_on(&mut command);
    let error = command.args(arguments).env_remove(SOCKET_VAR).exec();
    report(format!("cannot run {program:?}: {error}"))
}

fn number(argument: &OsStr) -> Option<u64> {
    argument.to_str()?.parse().ok()
}

fn report(failure: String) -> String {
    call(&Call::Failed(failure.clone()));
    failure
}

/// Returns the guard's answer; `None` if it gives none.
fn call(message: &Call) -> Option<Timestamp> {
    let name = std::env::var_os(SOCKET_VAR)?;
    let answer = super::block_on(async {
        let mut guard = Channel::new(UnixStream::connect(address(&name)).await?)?;
        guard.send(message)?;
        guard.next().await
    });
    answer.ok()?.ok()
}

impl Listener {
    pub(super) fn bind() -> io::Result<Listener> {
        let name = OsString::from(format!("hustings-{:016x}", rand::random::<u64>()));
        let socket = UnixListener::bind(address(&name))?;
        Ok(Listener { name, socket, caller: None, failure: None })
    }

    /// Answers one call with `deadline`. It may be cancelled, and called again with a later one.
    pub(super) async fn answer(&mut self, deadline: Timestamp) {
        let Some(caller) = &mut self.caller else {
            let Ok((socket, _)) = self.socket.accept().await else { return pending().await };
            self.caller = Channel::new(socket).ok();
            return;
        };

        if let Ok(Call::Failed(failure)) = caller.next().await {
            self.failure = Some(failure);
        }
        let _ = caller.send(&deadline);
        self.caller = None;
    }
}

// Only Linux has abstract sockets, which leave no file.
#[cfg(not(target_os = "linux"))]
impl Drop for Listener {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(address(&self.name));
    }
}
