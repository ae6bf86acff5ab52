//! A measured difference between the clocks of two processes.

use super::steps::Point;
use super::{MILLISECOND, Nanos};

/// The time that the response of a slow exchange is assumed to take.
const RESPONSE_DELAY: Nanos = 20 * MILLISECOND;

/// A moment in the process with the index `process`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Side {
    pub(super) process: usize,
    pub(super) point: Point,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Quality {
    /// From a request and its response.
    Exact,
    /// From evidence other than election messages (`hints.rs`). Used only for a segment (the time
    /// between two jumps of a wall clock) that has no exact comparison.
    Rough,
    /// From one message, which may have been late. Used only for a process with nothing else.
    OneWay,
}

/// Bounds on the time of `peer` minus that of `own`, with clock jumps taken out (`Point::steady`).
#[derive(Debug, Clone, Copy)]
pub(super) struct Comparison {
    pub(super) term: u64,
    pub(super) own: Side,
    pub(super) peer: Side,
    pub(super) least: Nanos,
    pub(super) most: Nanos,
    pub(super) quality: Quality,
}

impl Comparison {
    /// Compares two moments that are at most `error` apart.
    pub(super) fn simultaneous(term: u64, own: Side, peer: Side, error: Nanos) -> Comparison {
        let difference = peer.point.steady - own.point.steady;
        let (least, most) = (difference - error, difference + error);
        Comparison { term, own, peer, least, most, quality: Quality::Rough }
    }

    /// Compares two moments of one message, which is assumed to have taken at most `error`.
    pub(super) fn one_way(term: u64, own: Side, peer: Side, error: Nanos) -> Comparison {
        Comparison { quality: Quality::OneWay, ..Comparison::simultaneous(term, own, peer, error) }
    }

    /// Estimates the peer's wall clock minus the own one: the middle of the bounds, plus the jumps.
    pub(super) fn ahead(&self) -> Nanos {
        (self.least + self.most) / 2 + self.peer.point.stepped - self.own.point.stepped
    }

    /// Returns the likeliest difference. Most of a slow exchange is spent on the request, which may
    /// wait for a connection or be retried.
    pub(super) fn likely(&self) -> Nanos {
        match self.quality {
            Quality::Exact => self.ahead() - (self.error() - RESPONSE_DELAY).max(0),
            Quality::Rough | Quality::OneWay => self.ahead(),
        }
    }

    /// Returns half the width of the bounds, rounded up.
    pub(super) fn error(&self) -> Nanos {
        (self.most - self.least + 1) / 2
    }

    /// Whether the clocks differ, and not just by their known jumps.
    pub(super) fn shows_skew(&self) -> bool {
        self.ahead().abs() > self.error() && !(self.least..=self.most).contains(&0)
    }

    /// Narrows the bounds by another comparison of the same processes; `None` if they conflict.
    pub(super) fn narrowed(&self, other: &Comparison) -> Option<Comparison> {
        // Widen the other's bounds by the possible drift between the two comparisons.
        let drift = super::drift(self.own.point.steady - other.own.point.steady);
        let least = self.least.max(other.least - drift);
        let most = self.most.min(other.most + drift);
        (least <= most).then_some(Comparison { least, most, ..*self })
    }
}
