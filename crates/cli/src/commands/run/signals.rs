//! The signals that `hustings run` passes on to the command.
//!
//! They go to the command's own process, not to its group. A command that inherits its stop signal
//! as ignored ends only by SIGKILL. With `WINCH` as the stop signal, resizing the terminal
//! stops the member.

use std::future::poll_fn;
use std::io;
use std::task::Poll;
use std::time::Duration;

use nix::sys::signal::SigSet;
use rustix::process::{Pid, Signal};
use tokio::signal::unix::{self, SignalKind};

/// The signals that stop the command and then the member, besides the configured stop signal.
pub(super) const STOP_SIGNALS: [Signal; 3] = [Signal::TERM, Signal::INT, Signal::QUIT];
/// A signal to all processes of a service reaches them one by one, within about this time.
pub(super) const SIGNAL_SKEW: Duration = Duration::from_millis(25);
const FORWARDED: &[Signal] = &[
    Signal::HUP,
    Signal::USR1,
    Signal::USR2,
    Signal::WINCH,
    Signal::ALARM,
    #[cfg(target_os = "linux")]
    Signal::POWER,
];

/// The signals that this process catches, each with the stream of its arrivals.
#[derive(Debug)]
pub(super) struct Signals(Vec<(Signal, unix::Signal)>);

/// The signals that a process ignores and catches, as bit sets. Safe Rust can read them only from
/// Linux's `/proc`, so they are empty elsewhere.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Dispositions {
    ignored: u64,
    caught: u64,
}

impl Signals {
    /// Installs handlers, so that none of the signals terminates this process. Child programs get
    /// the default dispositions. A signal that was ignored stays ignored in both.
    pub(super) fn catch() -> io::Result<Signals> {
        let inherited = Dispositions::read("self");
        let mut caught = Vec::new();
        for &signal in STOP_SIGNALS.iter().chain(FORWARDED) {
            if !inherited.ignores(signal) {
                caught.push((signal, unix::signal(SignalKind::from_raw(signal.as_raw()))?));
            }
        }
        Ok(Signals(caught))
    }

    pub(super) fn catches(&self, signal: Signal) -> bool {
        self.0.iter().any(|(caught, _)| *caught == signal)
    }

    pub(super) async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            for (signal, arrivals) in &mut self.0 {
                if arrivals.poll_recv(context).is_ready() {
                    return Poll::Ready(*signal);
                }
            }
            Poll::Pending
        })
        .await
    }
}

impl Dispositions {
    /// Reads them again. A signal that was once caught never counts as ignored, because a handler
    /// often ignores its signal while it cleans up.
    pub(super) fn update(&mut self, pid: Pid) {
        // `/proc` may be that of an outer PID namespace, where the number means another process.
        let own = std::fs::read_link("/proc/self").unwrap_or_default();
        if own.to_string_lossy() != std::process::id().to_string() {
            return;
        }

        let current = Dispositions::read(&pid.as_raw_pid().to_string());
        self.caught |= current.caught;
        self.ignored = current.ignored & !self.caught;
    }

    pub(super) fn ignores(self, signal: Signal) -> bool {
        self.ignored & bit(signal) != 0
    }

    pub(super) fn catches(self, signal: Signal) -> bool {
        self.caught & bit(signal) != 0
    }

    fn read(process: &str) -> Dispositions {
        let status = std::fs::read(format!("/proc/{process}/status")).unwrap_or_default();
        let status = String::from_utf8_lossy(&status);
        let mask = |key| {
            let digits = status.lines().find_map(|line| line.strip_prefix(key));
            digits.and_then(|digits| u64::from_str_radix(digits.trim(), 16).ok()).unwrap_or(0)
        };
        Dispositions { ignored: mask("SigIgn:"), caught: mask("SigCgt:") }
    }
}

/// Clears the inherited signal mask, so that signals arrive. Call it before any thread starts.
pub(super) fn unblock_all() {
    let _ = SigSet::empty().thread_set_mask();
}

/// The signal with this name, such as `TERM`.
pub(super) fn named(name: &str) -> Option<Signal> {
    let signal: nix::sys::signal::Signal = format!("SIG{name}").parse().ok()?;
    Signal::from_named_raw(signal as i32)
}

fn bit(signal: Signal) -> u64 {
    1 << (signal.as_raw() - 1)
}
