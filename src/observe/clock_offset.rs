//! The offset between two nodes' wall clocks.

use std::fmt;
use std::time::Duration;

/// The offset of another node's wall clock from this node's.
///
/// Measured from a request and its reply, assuming equal delay in both directions (as NTP does, RFC
/// 5905 section 8). The error is at most half the round trip.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockOffset {
    /// In nanoseconds; negative if the other clock is behind.
    nanos: i64,
}

impl ClockOffset {
    /// Computes the offset from simultaneous readings of both clocks, as times since 1970.
    #[must_use]
    pub fn between(own: Duration, other: Duration) -> ClockOffset {
        let (ahead, behind) = (other.saturating_sub(own), own.saturating_sub(other));
        let nanos = |time: Duration| i64::try_from(time.as_nanos()).unwrap_or(i64::MAX);
        ClockOffset { nanos: nanos(ahead) - nanos(behind) }
    }

    /// Returns the offset in seconds; negative if the other clock is behind.
    #[must_use]
    pub fn as_secs_f64(self) -> f64 {
        let size = self.size().as_secs_f64();
        if self.nanos < 0 { -size } else { size }
    }

    /// Returns the absolute value of the offset.
    #[must_use]
    pub fn size(self) -> Duration {
        Duration::from_nanos(self.nanos.unsigned_abs())
    }
}

/// `2000ms ahead`
impl fmt::Display for ClockOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let side = if self.nanos < 0 { "behind" } else { "ahead" };
        write!(f, "{}ms {side}", self.size().as_millis())
    }
}
