//! Resolves the times that the user has typed: `--at`, `--diff`, `--since` and `--until`.
//!
//! A time without a date is the one nearest to the newest record. It may be later than that record,
//! because dead members record nothing. But if it is still to come, it means the day before.
//! `--since` and `--until` take a missing date from each other, and `--diff` takes it from `--at`.

use std::cell::LazyCell;
use std::time::Duration;

use hustings_trace::Reader;
use hustings_trace::internal::MomentInternals;
use hustings_trace::internal::agents::Notes;
use hustings_trace::internal::explain::Moment;
use hustings_trace::internal::render::{Origin, When};

use super::selection::Window;
use super::{Input, files};
use crate::evidence::store::now;

const DAY: Duration = Duration::from_hours(24);
/// The time of day that is nearest to half a day after a moment is the first one after it.
const HALF_DAY: Duration = Duration::from_hours(12);

/// Parses the time of something that has happened. `newest` is the time of the newest record.
pub(crate) fn parse_past(text: &str, newest: Moment) -> Result<Moment, String> {
    let nearest = Moment::parse(text, newest)?;
    if nearest.lies_ahead_of(now().max(newest)) {
        return Moment::parse(text, newest.before(DAY));
    }
    Ok(nearest)
}

/// Parses a time that is compared with `other`.
pub(crate) fn parse_beside(text: &str, other: Moment, newest: Moment) -> Result<Moment, String> {
    Moment::parse(text, if is_time_of_day(text) { other } else { newest })
}

fn origin(text: &str) -> Option<Origin> {
    text.parse().map(When::origin).ok()
}

fn is_time_of_day(text: &str) -> bool {
    origin(text) == Some(Origin::Midnight)
}

/// The texts of `--since` and `--until`.
#[derive(Clone, Copy)]
struct Period<'a> {
    since: Option<&'a str>,
    until: Option<&'a str>,
}

impl Period<'_> {
    /// A duration counts back from `--until`, or else from `now`. A period that has no date is the
    /// one whose middle is nearest to `day`.
    fn parse(self, now: Moment, day: impl Fn() -> Moment) -> Result<Window, String> {
        let since = |text, base| Moment::parse(text, base).map_err(|it| format!("--since {it}"));
        let until = |text, base| Moment::parse(text, base).map_err(|it| format!("--until {it}"));
        let base = |text| if is_time_of_day(text) { day() } else { now };

        let (Some(first), Some(last)) = (self.since, self.until) else {
            return Ok(Window {
                since: self.since.map(|text| since(text, base(text))).transpose()?,
                until: self.until.map(|text| until(text, base(text))).transpose()?,
            });
        };

        let (start, end) = match (origin(first), origin(last)) {
            (Some(Origin::Midnight), Some(Origin::Midnight)) => {
                let any_start = since(first, now)?;
                let length = until(last, any_start.after(HALF_DAY))?.since(any_start);
                let start = since(first, day().before(length / 2))?;
                (start, start.after(length))
            }
            (Some(Origin::Epoch), Some(Origin::Midnight)) => {
                let start = since(first, now)?;
                (start, until(last, start.after(HALF_DAY))?)
            }
            (Some(Origin::Midnight), _) => {
                let end = until(last, now)?;
                (since(first, end.before(HALF_DAY))?, end)
            }
            _ => {
                let end = until(last, base(last))?;
                (since(first, end)?, end)
            }
        };
        Ok(Window { since: Some(start), until: Some(end) })
    }
}

impl Input {
    /// Parses `--since` and `--until`. If members were queried, "now" is by their clocks.
    pub(super) fn resolve_window(&self) -> Result<Window, String> {
        let members_now = self.times.corrected_now.get().copied().or(self.live()?.borrow().now());
        let now = members_now.unwrap_or_else(|| self.began());
        // Finding the newest record takes an extra pass over the files, so it is done on demand.
        let newest = LazyCell::new(|| members_now.or_else(|| self.newest()).unwrap_or(now));

        // Only the start must have passed: at 16:00, `--since 15:00 --until 17:00` is today.
        let period = Period { since: self.since.as_deref(), until: self.until.as_deref() };
        let mut window = period.parse(now, || *newest)?;
        let present = LazyCell::get(&newest).map_or(now, |newest| now.max(*newest));
        if window.since.or(window.until).is_some_and(|start| start.lies_ahead_of(present)) {
            window = period.parse(now, || newest.before(DAY))?;
        }

        // Without `--until`, a backend is searched up to now.
        match (window.since, window.until.or(self.stores.is_any_given().then_some(now))) {
            (Some(since), Some(until)) if since >= until => {
                Err(format!("--since {since} is not before --until {until}"))
            }
            _ => Ok(window),
        }
    }

    /// The time of the newest record in regular files and directories. Pipes cannot be read twice.
    fn newest(&self) -> Option<Moment> {
        let stored = self.files.iter().filter(|file| file.is_file() || file.is_dir());
        let (mut reader, mut newest) = (Reader::new().with_acts(), None);
        // Spans near the end of time are the newest.
        Notes::set_window(&mut reader, Some(Moment(u64::MAX)), None);
        files::read(&stored.cloned().collect::<Vec<_>>(), &mut reader, &mut |read| {
            newest = newest.max(read.ok().and_then(|record| record.wall));
        });
        newest.max(reader.take_acts().iter().map(|act| act.end).max()).map(Moment)
    }
}
