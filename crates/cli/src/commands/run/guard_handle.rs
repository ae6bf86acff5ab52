//! Starts and owns the guard process.
//!
//! The guard (`guard.rs`) is this executable, started again in another role. It connects back on a
//! Unix socket. Any local process could connect, so it presents a secret from its environment.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use rustix::process::{self, Pid, Signal, WaitOptions};
use tokio::net::UnixListener;
use tokio::signal::unix::{self, SignalKind};

use super::channel::{Channel, GuardReport, SECRET_VAR, address};
use super::{alive_file, command, guard, runtime_dir};

/// The time that a new guard has to connect.
const START_LIMIT: Duration = Duration::from_secs(30);

/// The guard process and the channel to it. Dropping the handle kills the guard.
#[derive(Debug)]
pub(super) struct GuardHandle {
    _process: Process,
    pub(super) channel: Channel,
}

/// A child process, which is killed on drop.
#[derive(Debug)]
struct Process(Pid);

impl GuardHandle {
    /// Spawns the guard and waits for it to connect. Fails as soon as the guard exits. The guard
    /// runs `command` only when told to. `alive_file` is the file that the command touches to show
    /// progress, and `data` the member's data directory.
    pub(super) async fn start(
        command: &[OsString],
        alive_file: Option<&Path>,
        data: Option<&Path>,
    ) -> io::Result<Self> {
        let name = OsString::from(format!("hustings-{:016x}", rand::random::<u64>()));
        let secret = format!("{:032x}", rand::random::<u128>());
        let listener = UnixListener::bind(address(&name))?;

        let started = async {
            let mut exits = unix::signal(SignalKind::child())?;
            let mut guard = command::this_program(guard::ROLE)?;
            guard.arg(&name).args(command).env(SECRET_VAR, &secret);
            set_or_remove_env(&mut guard, alive_file::ENV_VAR, alive_file);
            set_or_remove_env(&mut guard, runtime_dir::DATA_VAR, data);
            let process = Process(Pid::from_child(&guard.spawn()?));

            let channel = tokio::select! {
                channel = accept(&listener, &secret) => channel?,
                error = process.exit(&mut exits) => return Err(error),
            };
            Ok(GuardHandle { _process: process, channel })
        };
        let started = tokio::time::timeout(START_LIMIT, started).await;

        // Only Linux has abstract sockets, which leave no file.
        #[cfg(not(target_os = "linux"))]
        let _ = std::fs::remove_file(address(&name));
        started?
    }
}

fn set_or_remove_env(command: &mut Command, variable: &str, path: Option<&Path>) {
    match path {
        Some(path) => command.env(variable, path),
        None => command.env_remove(variable),
    };
}

/// Accepts connections until one presents the secret.
async fn accept(listener: &UnixListener, secret: &str) -> io::Result<Channel> {
    loop {
        if let Ok(mut channel) = Channel::new(listener.accept().await?.0)
            && matches!(channel.next().await, Ok(GuardReport::Hello(received)) if received == secret)
        {
            return Ok(channel);
        }
    }
}

impl Process {
    /// Waits for the process to exit, and returns that as an error.
    async fn exit(&self, exits: &mut unix::Signal) -> io::Error {
        loop {
            match process::waitpid(Some(self.0), WaitOptions::NOHANG) {
                Ok(None) => drop(exits.recv().await),
                Ok(Some((_, status))) => {
                    let status = ExitStatus::from_raw(status.as_raw());
                    return io::Error::other(format!("it ended at once ({status})"));
                }
                Err(error) => return error.into(),
            }
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Only a child that has not been reaped still owns its ID.
        if matches!(process::waitpid(Some(self.0), WaitOptions::NOHANG), Ok(None)) {
            let _ = process::kill_process(self.0, Signal::KILL);
            let _ = process::waitpid(Some(self.0), WaitOptions::empty());
        }
    }
}
