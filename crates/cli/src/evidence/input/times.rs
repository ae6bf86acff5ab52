//! Resolves the times that the user has typed: `--at`, `--since` and `--until`.
//!
//! A time without a date is the one nearest to the newest record. It may be later than that record,
//! because dead members record nothing. But if it is still to come, it means the day before.

use std::cell::OnceCell;
use std::time::Duration;

use hustings_trace::Reader;
use hustings_trace::internal::MomentInternals;
use hustings_trace::internal::agents::Notes;
use hustings_trace::internal::explain::Moment;

use super::selection::Window;
use super::{Input, files};
use crate::evidence::store::now;

const DAY: Duration = Duration::from_hours(24);

/// Parses the time of something that has happened. `newest` is the time of the newest record.
pub(crate) fn parse_past(text: &str, newest: Moment) -> Result<Moment, String> {
    let nearest = Moment::parse(text, newest)?;
    if nearest.is_still_to_come(now().max(newest)) {
        return Moment::parse(text, newest.before(DAY));
    }
    Ok(nearest)
}

impl Input {
    /// Parses `--since` and `--until`. If members were queried, "now" is by their clocks.
    pub(super) fn resolve_window(&self) -> Result<Window, String> {
        let members_now = self.times.corrected_now.get().copied().or(self.live()?.borrow().now());
        let now = members_now.unwrap_or_else(|| self.began());

        // Finding the newest record takes an extra pass over the files, so it is done on demand.
        let found = OnceCell::new();
        let newest = || *found.get_or_init(|| members_now.or_else(|| self.newest()).unwrap_or(now));

        // Only the start decides the day: at 16:00, `--since 15:00 --until 17:00` is today.
        let mut window = self.parse_window(now, newest)?;
        let present = found.get().map_or(now, |newest| now.max(*newest));
        if window.since.or(window.until).is_some_and(|start| start.is_still_to_come(present)) {
            window = self.parse_window(now, || newest().before(DAY))?;
        }

        // Without `--until`, a backend is searched up to now.
        match (window.since, window.until.or(self.stores.is_any_given().then_some(now))) {
            (Some(since), Some(until)) if since >= until => {
                Err(format!("--since {since} is not before --until {until}"))
            }
            _ => Ok(window),
        }
    }

    /// A duration counts back from `now`, and a time of day is the one nearest to `day`. With
    /// `--until`, that time takes the place of both for `--since`.
    fn parse_window(&self, now: Moment, day: impl Fn() -> Moment) -> Result<Window, String> {
        let parse = |flag: &str, text: &str, base: Moment| {
            Moment::parse(text, base).map_err(|reason| format!("{flag} {reason}"))
        };
        let base = |text: &str| {
            // A time with a date parses alike against any base.
            let is_time_of_day =
                text.contains(':') && Moment::parse(text, now) != Moment::parse(text, Moment(0));
            if is_time_of_day { day() } else { now }
        };

        let until =
            self.until.as_ref().map(|text| parse("--until", text, base(text))).transpose()?;
        let since = |text: &String| parse("--since", text, until.unwrap_or_else(|| base(text)));
        Ok(Window { since: self.since.as_ref().map(since).transpose()?, until })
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
