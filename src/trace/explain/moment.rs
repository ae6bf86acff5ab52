//! Moments that can be counted with.

use std::fmt;
use std::time::Duration;

pub(super) use crate::trace::time::duration;
use crate::trace::time::{When, clock, date, length, nanos};

/// A moment by the wall clock, in nanoseconds since 1970.
///
/// ```
/// use hustings::trace::explain::Moment;
///
/// let moment = Moment(1_797_765_238_853_866_526);
/// assert_eq!(moment.to_string(), "2026-12-20 11:13:58.853");
/// assert_eq!(Moment::parse("11:13:58.853", moment).unwrap().to_string(), moment.to_string());
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Moment(pub u64);

impl Moment {
    /// How long ago another one was; zero if it was later.
    #[must_use]
    pub fn since(self, earlier: Moment) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// So long before.
    #[must_use]
    pub fn before(self, duration: Duration) -> Moment {
        Moment(self.0.saturating_sub(nanos(duration)))
    }

    /// So long after.
    #[must_use]
    pub fn after(self, duration: Duration) -> Moment {
        Moment(self.0.saturating_add(nanos(duration)))
    }

    /// `11:13:58.853`, in UTC.
    #[must_use]
    pub fn clock(self) -> String {
        clock(self.0)
    }

    /// Reads a time in any form of [`When`]. A time of day alone is the one that is nearest to
    /// `newest`, and `90min` is so long before that. `now` is by this machine's clock.
    ///
    /// # Errors
    /// What is wrong with the text, and what would be right.
    pub fn parse(text: &str, newest: Moment) -> Result<Moment, String> {
        let named: When =
            text.parse().map_err(|error| format!("{text:?} is not a valid time: {error}"))?;
        Ok(Moment(named.nearest(newest.0)))
    }
}

/// `2026-12-20 11:13:58.853`, in UTC.
impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", date(self.0), self.clock())
    }
}

/// A duration with the precision that a person needs: `2.4 ms`, `27 ms`, `6.10 s`, `3 min 43 s`.
#[must_use]
pub fn spoken(duration: Duration) -> String {
    length(nanos(duration))
}

pub(super) fn iso(moment: Moment) -> String {
    moment.to_string().replace(' ', "T") + "Z"
}
