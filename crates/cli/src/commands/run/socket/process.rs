//! The process of a socket's client: detects its exit, and kills it for the setting `kill_holder`.
//!
//! With that setting, a holder that fails to release leadership is killed: its work may still run.
//! So may the programs that the work has started, which are killed with it.

use std::future::pending;
use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use hustings::elector::Elector;
use hustings::internal::{ApplicationEvent, ElectorInternals, Overrun};
use rustix::process::{Pid, test_kill_process};
use tokio::io::unix::AsyncFd;
use tokio::net::UnixStream;
use tokio::time::sleep;
use tracing::{error, warn};

const LOG_TARGET: &str = "hustings::run::socket::process";

/// A client cancels its work at the drain limit, and then has this long to release.
const CLEANUP: Duration = Duration::from_secs(2);
/// That time is waited in steps, so that a pause of this member or its host cannot use all of it.
const CLEANUP_STEPS: u32 = 4;

/// The process that made a connection.
#[derive(Debug)]
pub(super) struct Process {
    /// `None` for a process in another container.
    pid: Option<Pid>,
    pidfd: Option<AsyncFd<OwnedFd>>,
}

/// Withdraws the report of a stuck client when dropped.
struct StuckReport<'a> {
    elector: &'a Elector,
    name: String,
}

impl Process {
    #[allow(deprecated, reason = "it is sound for an `OwnedFd`, and its successor is unsafe")]
    pub(super) fn of(stream: &UnixStream) -> Process {
        let pid = stream.peer_cred().ok().and_then(|peer| Pid::from_raw(peer.pid()?));
        let pidfd = pidfd(stream, pid).and_then(|pidfd| AsyncFd::new(pidfd).ok());
        Process { pid, pidfd }
    }

    /// Completes only when the kernel has proved that the process has ended.
    pub(super) async fn ended(&self) {
        match &self.pidfd {
            Some(pidfd) if pidfd.readable().await.is_ok() => {}
            _ => pending().await,
        }
    }

    /// Returns the handle by which the process can be killed, or why it cannot, with the remedy.
    pub(super) fn kill_handle(&self) -> Result<&OwnedFd, &'static str> {
        let pid = self.pid.ok_or(
            "it is in another container. Share the process namespace (shareProcessNamespace), or \
             use --standby",
        )?;
        if pid.is_init() {
            return Err("it is process 1, which ignores SIGKILL. Start it under an init process");
        }
        if test_kill_process(pid) == Err(rustix::io::Errno::PERM) {
            return Err("it runs as another user. Run it and the member as one user");
        }

        // A process ID alone could have passed to another process by the time of the kill.
        self.pidfd.as_ref().map(AsyncFd::get_ref).ok_or("this takes pidfd, of Linux 5.3 or later")
    }

    /// Returns whether the process still runs `CLEANUP` after `drain`, which completes when its
    /// work should have ended. The caller drops this future if the client releases.
    pub(super) async fn outlasts(&self, drain: impl Future<Output = ()>) -> bool {
        let overdue = async {
            drain.await;
            for _ in 0..CLEANUP_STEPS {
                sleep(CLEANUP / CLEANUP_STEPS).await;
            }
        };
        tokio::select! {
            biased;
            () = self.ended() => false,
            () = overdue => true,
        }
    }

    /// Raises the condition `work_stuck` until the process ends, or this future is dropped.
    pub(super) async fn report_overrun(&self, elector: &Elector, fence: u64, overrun: Overrun) {
        let name = match self.pid.map(Pid::as_raw_pid) {
            Some(pid) => format!("the work of term {fence} in process {pid}"),
            None => format!("the client's work of term {fence}"),
        };

        elector.report_application(ApplicationEvent::ClientOverran(name.clone(), overrun));
        let _report = StuckReport { elector, name };
        self.ended().await;
    }

    /// Returns whether the process was killed. Its fencing token and its unfinished `jobs` are only
    /// recorded.
    pub(super) fn kill(&self, elector: &Elector, fence: u64, jobs: Vec<String>) -> bool {
        let pid = self.pid.map_or(0, Pid::as_raw_pid);
        match self.kill_handle().map_err(io::Error::other).and_then(kill) {
            Ok(descendants) => {
                warn!(
                    target: LOG_TARGET,
                    fence,
                    pid,
                    descendants,
                    "killed the client's process: its work was cancelled, and did not end"
                );
                let event = ApplicationEvent::HolderKilled { term: fence, pid, jobs, descendants };
                elector.report_application(event);
                true
            }
            Err(cause) => {
                error!(target: LOG_TARGET, fence, pid, "cannot kill the client whose work hangs: {cause}");
                false
            }
        }
    }
}

impl Drop for StuckReport<'_> {
    fn drop(&mut self) {
        let name = std::mem::take(&mut self.name);
        self.elector.report_application(ApplicationEvent::ClientUnstuck(name));
    }
}

/// Before Linux 6.5 this fails for a peer in another container.
#[cfg(target_os = "linux")]
fn pidfd(stream: &UnixStream, pid: Option<Pid>) -> Option<OwnedFd> {
    use nix::sys::socket::{getsockopt, sockopt::PeerPidfd};
    use rustix::process::{PidfdFlags, pidfd_open};

    getsockopt(stream, PeerPidfd).ok().or_else(|| pidfd_open(pid?, PidfdFlags::empty()).ok())
}

/// Kills the process and its descendants, and returns the number of those.
#[cfg(target_os = "linux")]
fn kill(pidfd: &OwnedFd) -> io::Result<u64> {
    use rustix::process::{Signal, getpid, kill_process, pidfd_send_signal};

    use crate::commands::run::process_tree::{ProcId, children_of};

    // Each process is stopped before its children are listed. It then neither starts another, nor
    // reaps one whose ID could pass to an unrelated process.
    pidfd_send_signal(pidfd, Signal::STOP)?;
    let mut descendants = Vec::new();
    let mut parents = Vec::from_iter(ProcId::of(pidfd));
    while !parents.is_empty() {
        let mut children = children_of(&parents);
        // An application may have started its own member.
        children.retain(|it| it.pid != getpid() && kill_process(it.pid, Signal::STOP).is_ok());

        parents = children.iter().map(|child| child.id).collect();
        descendants.extend(children);
    }

    // The holder goes last, since its end lets the server start a replacement.
    for descendant in descendants.iter().rev() {
        let _ = kill_process(descendant.pid, Signal::KILL);
    }
    pidfd_send_signal(pidfd, Signal::KILL)?;
    Ok(descendants.len() as u64)
}

#[cfg(not(target_os = "linux"))]
fn pidfd(_: &UnixStream, _: Option<Pid>) -> Option<OwnedFd> {
    None
}

#[cfg(not(target_os = "linux"))]
fn kill(_: &OwnedFd) -> io::Result<u64> {
    Err(io::ErrorKind::Unsupported.into())
}
