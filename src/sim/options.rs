//! The fault probabilities and delays of links, disks, processes and simulated applications. A pair
//! of durations is a range, from which each event picks a random value.

use std::time::Duration;

use crate::member::elector::StartWhen;

/// One direction of a link.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct LinkOptions {
    /// Messages are dropped silently, and connection attempts fail.
    pub(crate) cut: bool,
    /// Messages are dropped, but connections stay open and can be made.
    pub(crate) stalled: bool,
    /// The delay of a message. A range reorders messages.
    pub(crate) delay: (Duration, Duration),
    /// The probability that a message is lost.
    pub(crate) loss: f64,
    /// The probability that a message arrives twice.
    pub(crate) duplicate: f64,
    /// The probability that a message takes longer than `delay`.
    pub(crate) tail: f64,
    /// The maximum extra delay of such a message.
    pub(crate) tail_max: Duration,
}

impl LinkOptions {
    /// A link that delays each message by exactly `delay`.
    pub(crate) fn steady(delay: Duration) -> LinkOptions {
        LinkOptions { delay: (delay, delay), ..LinkOptions::default() }
    }
}

/// The behavior of one disk. A *slot* is one of the two stored copies of a node's state.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct DiskOptions {
    /// The duration of a write.
    pub(crate) write: (Duration, Duration),
    /// The probability that a write takes longer than `write`.
    pub(crate) slow: f64,
    /// The maximum extra duration of such a write.
    pub(crate) slow_max: Duration,
    /// The probability that a write fails, and leaves the old state, the new one or a torn slot.
    pub(crate) fail: f64,
    /// The probability that there is no room for a write: the old state stays.
    pub(crate) full: f64,
    /// The probability that one bit of a slot has flipped when a process starts.
    pub(crate) rot: f64,
}

impl DiskOptions {
    /// A disk on which each write takes exactly `write`.
    pub(crate) fn steady(write: Duration) -> DiskOptions {
        DiskOptions { write: (write, write), ..DiskOptions::default() }
    }
}

/// The behavior of the application on one node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct UserOptions {
    /// The point at which work starts; `None` if there is no work.
    pub(crate) start: Option<StartWhen>,
    /// The delay from that point to the start.
    pub(crate) start_delay: (Duration, Duration),
    /// The time that work keeps running after its guard is revoked, capped by the end of the lease.
    pub(crate) linger: (Duration, Duration),
    /// The time after which work returns or panics; `None` to run until the guard is revoked.
    pub(crate) length: Option<(Duration, Duration)>,
}

impl UserOptions {
    /// A user that never works.
    pub(crate) fn idle() -> UserOptions {
        UserOptions::default()
    }

    /// A user that works whenever its node is the exclusive leader, and stops when it must.
    pub(crate) fn eager() -> UserOptions {
        UserOptions { start: Some(StartWhen::Exclusive), ..UserOptions::idle() }
    }
}

/// Faults that apply to all processes and all messages.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct FaultOptions {
    /// The probability that a process crashes while it applies the output of a step.
    pub(crate) crash_in_step: f64,
    /// The time until a process that crashed in this way restarts.
    pub(crate) downtime: (Duration, Duration),
    /// The probability that a reply is delivered after its call ended or its caller restarted.
    pub(crate) late_reply: f64,
    /// The probability that a message is cut short.
    pub(crate) truncate: f64,
    /// The probability that bits of a message flip. A message that still decodes is dropped, as by
    /// a checksum; any other is passed to the decoder, which must reject it.
    pub(crate) corrupt: f64,
    /// The probability that a request is replayed, perhaps in a later term or to a later process.
    pub(crate) replay: f64,
    /// The maximum delay of such a replay.
    pub(crate) replay_max: Duration,
}
