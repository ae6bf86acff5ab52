//! Passes systemd's socket activation and watchdog on to the command.
//!
//! The command inherits the descriptors, but uses them only if `LISTEN_PID` names its own process.
//! The member keeps them open, so each run of the command gets the same sockets.
//! A sidecar or a witness refuses such sockets. A standby command can notify systemd if the unit
//! has `NotifyAccess=all`.

use std::env;
use std::process::Command;

use rustix::io::Errno;
use rustix::process::{Pid, getpid, getppid};
use tracing::warn;

const LOG_TARGET: &str = "hustings::run::activation";

/// Refuses sockets that nothing would accept on, because their clients would hang. `is_standby`:
/// the command runs on every member (`--standby`), not only on the leader.
pub(super) fn check(runs_command: bool, is_standby: bool) -> Result<(), &'static str> {
    if !has_sockets() {
        return Ok(());
    }
    if !runs_command {
        return Err(
            "socket activation (LISTEN_FDS) is for the command, and a sidecar or a witness \
                    runs none. Start this service without a socket unit: the member opens --listen \
                    and --socket itself",
        );
    }

    if !is_standby {
        warn!(
            target: LOG_TARGET,
            "connections to the activated sockets (LISTEN_FDS) wait until the command runs on this \
             member. Route them by /leader, or use --standby to run the command on every member"
        );
    }
    Ok(())
}

/// Adds a remedy to an error of the settings, if an activated socket may occupy the member's port.
pub(super) fn explain_busy_port(error: String) -> String {
    if !has_sockets() || !error.contains(&Errno::ADDRINUSE.to_string()) {
        return error;
    }
    format!(
        "{error}. Socket activation (LISTEN_FDS) is for the command only: if the socket unit has \
         the member's own address, remove it there"
    )
}

/// Sets `LISTEN_PID` and `WATCHDOG_PID` to this process in `command`, if they name its parent. The
/// member starts the guard, which starts the launcher, and both call this. The launcher then
/// executes the user's command under its own process id.
pub(super) fn pass_on(command: &mut Command) {
    let parent = Some(Pid::as_raw(getppid()));
    let own = std::process::id().to_string();

    if number("LISTEN_PID") == parent {
        // `LISTEN_PIDFDID` identifies the member too, and is checked only if it is set.
        command.env("LISTEN_PID", &own).env_remove("LISTEN_PIDFDID");
    }
    if number("WATCHDOG_PID") == parent {
        command.env("WATCHDOG_PID", &own);
    }
}

/// Whether a service manager has passed sockets to this process.
fn has_sockets() -> bool {
    number("LISTEN_PID") == Some(getpid().as_raw_pid())
        && number("LISTEN_FDS").is_some_and(|count| count > 0)
}

fn number(variable: &str) -> Option<i32> {
    env::var(variable).ok()?.parse().ok()
}
