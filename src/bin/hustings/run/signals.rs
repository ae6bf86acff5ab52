//! The signals that `hustings run` passes on to the command.

use std::future::poll_fn;
use std::io;
use std::task::Poll;

use nix::sys::signal::SigSet;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

/// The signals that stop the command and then the member, besides the configured stop signal.
pub(super) const STOP_SIGNALS: [Signal; 3] = [Signal::TERM, Signal::INT, Signal::QUIT];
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

impl Signals {
    /// Installs handlers, so that none of the signals terminates this process. Child programs get
    /// the default dispositions. A signal that was ignored stays ignored in both.
    pub(super) fn catch() -> io::Result<Signals> {
        let ignored = ignored();
        let mut caught = Vec::new();
        for &signal in STOP_SIGNALS.iter().chain(FORWARDED) {
            if ignored & bit(signal) == 0 {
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

/// Clears the inherited signal mask, so that signals arrive. Call it before any thread starts.
pub(super) fn unblock_all() {
    let _ = SigSet::empty().thread_set_mask();
}

/// The signal with this name, such as `TERM`.
pub(super) fn named(name: &str) -> Option<Signal> {
    let signal: nix::sys::signal::Signal = format!("SIG{name}").parse().ok()?;
    Signal::from_named_raw(signal as i32)
}

/// The ignored signals as a bit set. Safe Rust can read it only from Linux's `/proc`.
fn ignored() -> u64 {
    let status = std::fs::read("/proc/self/status").unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0)
}

fn bit(signal: Signal) -> u64 {
    1 << (signal.as_raw() - 1)
}
