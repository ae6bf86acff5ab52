//! Wall-clock timestamps and their arithmetic.

use std::fmt;
use std::time::Duration;

use crate::time::{SKEW_MAX, When, clock, date, length, nanos};

const DAY: Duration = Duration::from_hours(24);

/// A moment by the wall clock, in nanoseconds since 1970.
///
/// ```
/// use hustings_trace::Moment;
///
/// let moment = Moment(1_797_765_238_853_866_526);
/// assert_eq!(moment.to_string(), "2026-12-20 11:13:58.853");
/// assert_eq!(Moment::parse("11:13:58.853", moment).unwrap().to_string(), moment.to_string());
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Moment(pub u64);

impl Moment {
    /// Returns the time since `earlier`, or zero if that is later.
    #[must_use]
    pub fn since(self, earlier: Moment) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// Subtracts `duration`, saturating.
    #[must_use]
    pub fn before(self, duration: Duration) -> Moment {
        Moment(self.0.saturating_sub(nanos(duration)))
    }

    /// Adds `duration`, saturating.
    #[must_use]
    pub fn after(self, duration: Duration) -> Moment {
        Moment(self.0.saturating_add(nanos(duration)))
    }

    /// Formats the time of day in UTC: `11:13:58.853`.
    #[must_use]
    pub fn clock(self) -> String {
        clock(self.0)
    }

    /// Formats the time for a report that is about `now`: `11:13:58.853` on the same day, and
    /// otherwise with its date.
    #[must_use]
    pub(crate) fn shown(self, now: Moment) -> String {
        if date(self.0) == date(now.0) { self.clock() } else { self.dated(now) }
    }

    /// Formats the date and the time. From a day before `now`, it omits the milliseconds.
    #[must_use]
    pub(crate) fn dated(self, now: Moment) -> String {
        let mut text = self.to_string();
        if now.since(self) >= DAY {
            text.truncate(text.len() - ".853".len());
        }
        text
    }

    /// Formats the date: `2026-12-20`.
    #[must_use]
    pub(crate) fn date(self) -> String {
        date(self.0)
    }

    /// Whether this is later than `now` by more than two clocks may differ.
    #[must_use]
    pub(crate) fn lies_ahead_of(self, now: Moment) -> bool {
        self.0 > now.0.saturating_add(SKEW_MAX)
    }

    /// Parses any form of [`When`]. A time of day is the one nearest to `newest`, and `90min`
    /// counts back from `newest`. `now` uses this machine's clock.
    ///
    /// # Errors
    /// A message that lists the accepted forms.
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

/// Formats a duration for display: `2.4 ms`, `27 ms`, `6.10 s`, `3 min 43 s`, `2 days 5 h`.
#[must_use]
pub fn spoken(duration: Duration) -> String {
    length(nanos(duration))
}

pub(crate) fn iso(moment: Moment) -> String {
    moment.to_string().replace(' ', "T") + "Z"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_of_another_day_has_its_date_and_an_old_one_no_milliseconds() {
        let at = Moment::parse("2026-12-20T23:59:58.853", Moment(0)).expect("a time");
        let after = |seconds| at.shown(at.after(Duration::from_secs(seconds)));

        assert_eq!(after(1), "23:59:58.853");
        assert_eq!(after(2), "2026-12-20 23:59:58.853");
        assert_eq!(after(24 * 3600), "2026-12-20 23:59:58");
        assert_eq!(at.shown(at.before(DAY)), "2026-12-20 23:59:58.853");
    }

    #[test]
    fn a_long_duration_is_in_days() {
        let minutes = |minutes: u64| spoken(Duration::from_mins(minutes));

        assert_eq!(minutes(24 * 60 - 1), "23 h 59 min");
        assert_eq!(minutes(25 * 60), "1 day 1 h");
        assert_eq!(minutes(48 * 60 + 1), "2 days");
    }
}
