//! JSON lines on a Unix socket between the supervisor and the guard of `hustings run`.
//!
//! The three standard streams belong to the command, and safe Rust cannot adopt another inherited
//! descriptor. So the guard connects to a named socket. Each side checks the other's user, and the
//! guard repeats a secret from its environment: some sandboxes report a wrong process ID for a peer.

use std::ffi::{OsStr, OsString};
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::time::Duration;

use rustix::process::{Signal, geteuid};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::Interest;
use tokio::net::UnixStream;

use super::deadline::Deadline;
use super::signals::STOP_SIGNALS;

/// The environment variable that gives the guard its secret.
pub(super) const SECRET_VAR: &str = "HUSTINGS_GUARD_SECRET";

/// A message from the supervisor to the guard.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum GuardCommand {
    Start {
        launch: Launch,
        stop: StopPolicy,
        deadline: Deadline,
    },
    /// The lease was extended: these are the new times for the stop signal and for SIGKILL.
    Renew(Deadline),
    /// Ask the command to stop with this signal, and send SIGKILL at the drain limit.
    Stop(i32),
    /// Send this signal to the command's own process.
    Forward(i32),
}

/// The environment, working directory and output streams of one run of the command.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Launch {
    pub(super) environment: Vec<(String, OsString)>,
    /// Resolve `$PWD` again, so that a symbolic link to the current release is followed.
    pub(super) enters_pwd: bool,
    /// Whether standard output, and standard error, are replaced by `/dev/null`.
    pub(super) discards: [bool; 2],
}

/// The way in which the guard stops the command.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct StopPolicy {
    pub(super) signal: i32,
    pub(super) target: StopTarget,
    pub(super) drain_limit: Duration,
    /// The time that a command without a lease deadline may outlive the supervisor.
    pub(super) orphan_limit: Duration,
    /// The command is a scheduled run, whose outcome is recorded.
    pub(super) is_run: bool,
}

/// The processes that get the stop signal.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) enum StopTarget {
    /// The command's own process.
    Command,
    /// The command's process group.
    Group,
    /// The processes of the group to which no other would pass it on. See `guard/topmost.rs`.
    Topmost,
}

impl StopPolicy {
    pub(super) fn is_stop_signal(&self, signal: Signal) -> bool {
        STOP_SIGNALS.contains(&signal) || signal.as_raw() == self.signal
    }
}

/// A message from the guard to the supervisor.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum GuardReport {
    /// The first report, with the secret.
    Hello(String),
    /// The command's process ID, which is also the ID of its process group.
    Started(i32),
    /// Confirms that the guard now enforces this deadline.
    Renewed(Deadline),
    /// The command has exited by itself, and the processes that it left behind are killed.
    KilledLeftovers,
    /// Sent once the command's processes are gone, or `survivors` could not be killed.
    Ended { ending: Ending, survivors: bool },
}

/// The reason that the command no longer runs.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Ending {
    /// Exited by itself, with this status.
    Exited(i32),
    /// A scheduled run exited with 0, and processes other than daemons had to be killed.
    Unfinished,
    /// Terminated by this signal, without a stop request.
    Signaled(i32),
    /// Could not be started, for this reason.
    Error(String),
    /// Its guard failed in this way. It was killed, unless it had exited unseen.
    Unwatched(String),
    /// Exited after a stop request; `is_late` if its status was 0.
    Stopped { is_late: bool },
    /// As `Stopped`, for a scheduled run after a stop signal that was sent to all processes.
    Interrupted { is_late: bool },
    /// Had to be killed after a stop request; `is_late` if its own process had exited with 0.
    Killed { is_late: bool },
    /// The lease was not renewed in time.
    Lapsed,
}

/// One end of the socket.
#[derive(Debug)]
pub(super) struct Channel {
    socket: UnixStream,
    unread: Vec<u8>,
}

impl Channel {
    /// Fails unless the peer runs as the same user.
    pub(super) fn new(socket: UnixStream) -> io::Result<Channel> {
        if socket.peer_cred()?.uid() != geteuid().as_raw() {
            return Err(io::Error::other("a process of another user is connected"));
        }
        Ok(Channel { socket, unread: Vec::new() })
    }

    /// Sends without blocking. Fails if the peer has exited or has stopped reading.
    pub(super) fn send(&self, message: &impl Serialize) -> io::Result<()> {
        let mut line = serde_json::to_vec(message)?;
        line.push(b'\n');

        let is_whole = rustix::io::write(&self.socket, &line)? == line.len();
        if is_whole { Ok(()) } else { Err(ErrorKind::WouldBlock.into()) }
    }

    /// Receives without blocking. Bypasses tokio, whose readiness may be stale after a pause.
    pub(super) fn receive<T: DeserializeOwned>(&mut self) -> io::Result<Option<T>> {
        loop {
            if let Some(end) = self.unread.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.unread.drain(..=end).collect();
                return Ok(Some(serde_json::from_slice(&line)?));
            }

            let mut bytes = [0; 1024];
            match rustix::io::read(&self.socket, &mut bytes).map_err(io::Error::from) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(len) => self.unread.extend_from_slice(&bytes[..len]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
                Err(error) => return Err(error),
            }
        }
    }

    pub(super) async fn next<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        loop {
            match self.receive()? {
                Some(message) => return Ok(message),
                None => self.readable().await,
            }
        }
    }

    /// Waits until [`Channel::receive`] may have something new.
    pub(super) async fn readable(&self) {
        let _ = self.socket.readable().await;
        // Clears the readiness, so that the next call waits for more.
        let _ =
            self.socket.try_io(Interest::READABLE, || Err::<(), _>(ErrorKind::WouldBlock.into()));
    }
}

/// Returns the socket's address. On Linux it is abstract, which needs no writable directory.
pub(super) fn address(name: &OsStr) -> PathBuf {
    if cfg!(target_os = "linux") {
        format!("\0{}", name.display()).into()
    } else {
        std::env::temp_dir().join(name)
    }
}
