//! How the world around the nodes behaves: every probability and every time that may be set.
//!
//! A range is the shortest and the longest time; each event draws its own from it.

use std::time::Duration;

use crate::elector::StartWhen;

const NO_TIME: (Duration, Duration) = (Duration::ZERO, Duration::ZERO);

/// One direction of a link.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct LinkOptions {
    /// Nothing passes, and nobody is told.
    pub(crate) cut: bool,
    /// Connections stand and can be made, and nothing passes.
    pub(crate) stalled: bool,
    /// How long a message takes. A range reorders messages.
    pub(crate) delay: (Duration, Duration),
    /// The probability that a message is lost.
    pub(crate) loss: f64,
    /// The probability that a message arrives twice.
    pub(crate) duplicate: f64,
    /// The probability that a message takes longer than `delay`.
    pub(crate) tail: f64,
    /// How much longer at most.
    pub(crate) tail_max: Duration,
}

impl LinkOptions {
    /// A link that delays each message by exactly `delay`.
    pub(crate) fn steady(delay: Duration) -> LinkOptions {
        LinkOptions {
            cut: false,
            stalled: false,
            delay: (delay, delay),
            loss: 0.0,
            duplicate: 0.0,
            tail: 0.0,
            tail_max: Duration::ZERO,
        }
    }
}

/// One machine's disk.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct DiskOptions {
    /// How long a write takes.
    pub(crate) write: (Duration, Duration),
    /// The probability that a write takes longer than `write`.
    pub(crate) slow: f64,
    /// How much longer at most.
    pub(crate) slow_max: Duration,
    /// The probability that a write fails, and leaves the old state, the new one, or some bytes of
    /// it.
    pub(crate) fail: f64,
    /// The probability that there is no room for a write: the old state stays.
    pub(crate) full: f64,
    /// The probability that one bit of a slot has flipped when a process starts.
    pub(crate) rot: f64,
}

impl DiskOptions {
    /// A disk on which each write takes exactly `write`.
    pub(crate) fn steady(write: Duration) -> DiskOptions {
        DiskOptions {
            write: (write, write),
            slow: 0.0,
            slow_max: Duration::ZERO,
            fail: 0.0,
            full: 0.0,
            rot: 0.0,
        }
    }
}

/// One node's user, and the work that it does as leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UserOptions {
    /// When work starts; `None` never works.
    pub(crate) start: Option<StartWhen>,
    /// How long after that moment.
    pub(crate) start_delay: (Duration, Duration),
    /// How long work goes on after its guard was revoked; the end of the lease ends it in any case.
    pub(crate) linger: (Duration, Duration),
    /// After how long work returns, or panics, by itself; `None` works until its guard is revoked.
    pub(crate) length: Option<(Duration, Duration)>,
}

impl UserOptions {
    /// A user that never works.
    pub(crate) fn idle() -> UserOptions {
        UserOptions { start: None, start_delay: NO_TIME, linger: NO_TIME, length: None }
    }

    /// A user that works whenever its node is the exclusive leader, and stops when it must.
    pub(crate) fn eager() -> UserOptions {
        UserOptions { start: Some(StartWhen::Exclusive), ..UserOptions::idle() }
    }
}

/// All processes, and all messages on their way.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct FaultOptions {
    /// The probability that a process dies while it carries out what a step asked of it.
    pub(crate) crash_in_step: f64,
    /// How long a process that died in this way stays away.
    pub(crate) downtime: (Duration, Duration),
    /// The probability that a reply reaches the asker after it gave up, or its next process.
    pub(crate) late_reply: f64,
    /// The probability that a message is cut short.
    pub(crate) truncate: f64,
    /// The probability that bits of a message flip. Links have checksums: what a receiver could
    /// still read is lost, and what it cannot read is given to it to refuse.
    pub(crate) corrupt: f64,
    /// The probability that a request arrives once more, much later: in a later term, or at a later
    /// process.
    pub(crate) replay: f64,
    /// How much later at most.
    pub(crate) replay_max: Duration,
}
