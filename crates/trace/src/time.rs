//! Parses and formats times and durations, in UTC.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use jiff::civil::{Date, Time};
use jiff::fmt::strtime;
use jiff::tz::Offset;
use jiff::{Span, SpanRelativeTo, Timestamp};

const SECOND: u64 = 1_000_000_000;
const DAY: u64 = 86_400 * SECOND;
/// The largest clock offset between nodes that is allowed for, in nanoseconds.
pub(super) const SKEW_MAX: u64 = 600 * SECOND;

/// A time range parsed from user input: `2026-11-20T08:18` is that whole minute. A time of day,
/// such as `08:18:37`, means its last occurrence in the trace. A duration, such as `30m`, counts
/// back from the end of the trace. The error message of [`NoTime`] lists all accepted forms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct When {
    /// In nanoseconds from the origin.
    from: u64,
    len: u64,
    origin: Origin,
}

/// What a [`When`] counts from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// It has a date.
    Epoch,
    /// It is a time of day.
    Midnight,
    /// Counts backwards from the end of the trace.
    End,
}

/// The error from parsing a [`When`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "write 08:18, 08:18:37, 2026-11-20, 2026-11-20T08:18:37.648 (in UTC, or with an offset \
     such as +02:00), 30m, 1h30m, 2d, now, now-1h, or Unix time in s, ms, µs or ns"
)]
pub struct NoTime;

impl FromStr for When {
    type Err = NoTime;

    fn from_str(text: &str) -> Result<When, NoTime> {
        let text = text.trim();
        let minute = |from: u64, origin: Origin| When { from, len: 60 * SECOND, origin };
        if let Some(shift) = text.strip_prefix("now") {
            let shift = if shift.is_empty() { Some(0) } else { signed(&shift.replace(' ', "")) };
            let at = Timestamp::now().as_nanosecond() + shift.ok_or(NoTime)?;
            return Ok(minute(at.try_into().map_err(|_| NoTime)?, Origin::Epoch));
        }
        // jiff parses `1h ago` as negative. It means the same as `1h` here.
        let ago = signed(text).and_then(|ago| ago.abs().try_into().ok());
        let ago = ago.map(|ago| minute(ago, Origin::End));
        ago.or_else(|| parse_unix(text)).or_else(|| parse_civil(&text.to_uppercase())).ok_or(NoTime)
    }
}

impl When {
    /// Returns what this time counts from.
    #[must_use]
    pub fn origin(self) -> Origin {
        self.origin
    }

    /// Whether `wall` is within [`SKEW_MAX`] of this time.
    pub(super) fn is_near(self, wall: u64) -> bool {
        let is_close = |from: u64, wall: u64| {
            wall.saturating_add(SKEW_MAX) >= from
                && wall.saturating_sub(self.len + SKEW_MAX) <= from
        };
        if self.origin != Origin::Midnight {
            return self.origin == Origin::End || is_close(self.from, wall);
        }
        // Shortly before midnight is near to shortly after it.
        let wall = wall % DAY;
        is_close(self.from, wall)
            || is_close(self.from + DAY, wall)
            || is_close(self.from, wall + DAY)
    }

    /// Returns the start of the range. Without a date, uses the day nearest to `wall`.
    pub(super) fn nearest(self, wall: u64) -> u64 {
        let today = (wall - wall % DAY).saturating_add(self.from);
        let days = [today.saturating_sub(DAY), today, today.saturating_add(DAY)].into_iter();
        match self.origin {
            Origin::Epoch => self.from,
            Origin::Midnight => days.min_by_key(|day| day.abs_diff(wall)).unwrap_or(today),
            Origin::End => wall.saturating_sub(self.from),
        }
    }

    /// Resolves this time to a range that overlaps `trace`, if there is one.
    pub(super) fn within(self, trace: Band) -> Option<Band> {
        let band = |from: u64| Band::new(from, from.saturating_add(self.len));
        let nearest = band(self.nearest(trace.to));
        if nearest.meets(trace) {
            return Some(nearest);
        }
        if self.origin != Origin::Midnight {
            return None;
        }

        // The nearest occurrence of a time of day may come after the trace's end.
        let day_before = band(nearest.from.saturating_sub(DAY));
        day_before.meets(trace).then_some(day_before)
    }
}

/// `150ms`, `2.5s`, `30m`, `90min`, `1h30m` or `2d`. A day has 24 hours.
pub(super) fn duration(text: &str) -> Option<Duration> {
    Some(Duration::from_nanos(signed(text.trim())?.try_into().ok()?))
}

/// A duration that may be negative, in nanoseconds.
pub(super) fn signed(text: &str) -> Option<i128> {
    // jiff rejects `1.5d` and `.5s`, which we accept, and would read `08:18:37` as a duration.
    if let Some(days) = text.strip_suffix('d').filter(|days| days.trim().parse::<f64>().is_ok()) {
        return Some(signed(&format!("{days}h"))? * 24);
    }
    let zero = if text.starts_with('.') { "0" } else { "" };
    let span: Span = format!("{zero}{text}").parse().ok().filter(|_| !text.contains(':'))?;
    Some(span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.as_nanos())
}

/// Unix time. The number of its digits shows the unit.
fn parse_unix(text: &str) -> Option<When> {
    let (unit, len) = match text.split('.').next()?.parse::<u64>().ok()?.checked_ilog10()? + 1 {
        9 | 10 => ("s", SECOND),
        12 | 13 => ("ms", 1_000_000),
        15 | 16 => ("us", 1_000),
        18 | 19 => ("ns", 1),
        _ => return None,
    };
    Some(When { from: nanos(duration(&format!("{text}{unit}"))?), len, origin: Origin::Epoch })
}

/// A date, a time of day or both, and perhaps an offset.
fn parse_civil(text: &str) -> Option<When> {
    let text = text.trim_end_matches("UTC").trim_end_matches("GMT").trim_end_matches(['Z', ' ']);
    let (date, time, origin) = match text.split_once(['T', ' ']).unwrap_or((text, "")) {
        (date, time) if !date.contains(':') => (date, time, Origin::Epoch),
        // A placeholder date, on which no UTC offset makes the timestamp negative.
        _ => ("1970-01-02", text, Origin::Midnight),
    };
    let (time, offset) = time.split_at(time.find(['+', '-']).unwrap_or(time.len()));
    let read = |form| strtime::parse(form, offset).ok()?.offset();
    let offset = if offset.is_empty() { Offset::UTC } else { read("%z").or(read("%:::z"))? };
    let time = time.trim();
    let (form, len) = match (time.matches(':').count(), time.split_once('.')) {
        _ if time.is_empty() => ("", DAY),
        (1, _) => ("%H:%M", 60 * SECOND),
        (_, None) => ("%H:%M:%S", SECOND),
        (_, Some((_, digits))) => ("%H:%M:%S%.f", SECOND / 10_u64.pow(digits.len().min(9) as u32)),
    };
    // jiff reads second 60 as 59.
    let time = Time::strptime(form, time).ok().filter(|_| !time.contains(":60"))?;
    let at = offset.to_timestamp(Date::strptime("%Y-%m-%d", date).ok()?.to_datetime(time)).ok()?;
    let from = u64::try_from(at.as_nanosecond()).ok()?;
    Some(When { from: if origin == Origin::Midnight { from % DAY } else { from }, len, origin })
}

/// A time range, in nanoseconds since 1970.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Band {
    pub(super) from: u64,
    pub(super) to: u64,
}

impl Band {
    /// An end before the start gives an empty range.
    pub(super) fn new(from: u64, to: u64) -> Band {
        Band { from, to: to.max(from) }
    }

    /// Returns the duration in nanoseconds. [`length`] formats it for a reader.
    pub(super) fn len(self) -> u64 {
        self.to - self.from
    }

    pub(super) fn meets(self, other: Band) -> bool {
        self.from <= other.to && other.from <= self.to
    }

    pub(super) fn has(self, at: u64) -> bool {
        (self.from..=self.to).contains(&at)
    }

    /// Returns the smallest range that contains both.
    pub(super) fn with(self, other: Band) -> Band {
        Band { from: self.from.min(other.from), to: self.to.max(other.to) }
    }

    /// Adds a margin for display on each side.
    pub(super) fn widened(self) -> Band {
        let margin = (self.len() / 16).max(100_000);
        Band { from: self.from.saturating_sub(margin), to: self.to.saturating_add(margin) }
    }
}

impl fmt::Display for Band {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let second = |at: u64| clock(at).chars().take(8).collect::<String>();
        let (first, last) = (date(self.from), date(self.to));
        write!(f, "{first} {} to ", second(self.from))?;
        if first != last {
            write!(f, "{last} ")?;
        }
        write!(f, "{} UTC", second(self.to))
    }
}

/// Sorts bands, and merges those that touch or overlap.
pub(super) fn joined(mut bands: Vec<Band>) -> Vec<Band> {
    bands.sort_unstable_by_key(|band| band.from);
    bands.dedup_by(|next, last| {
        let meets = last.meets(*next);
        *last = if meets { last.with(*next) } else { *last };
        meets
    });
    bands
}

/// Parses a job's due time, in RFC 3339, to nanoseconds since 1970.
pub(super) fn due_time(text: &str) -> Option<u64> {
    text.parse::<jiff::Timestamp>().ok()?.as_nanosecond().try_into().ok()
}

pub(super) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Formats Unix nanoseconds as a time of day: `08:18:37.648`.
pub(super) fn clock(at: u64) -> String {
    let ms = at % DAY / 1_000_000;
    let (hour, minute) = (ms / 3_600_000, ms / 60_000 % 60);
    format!("{hour:02}:{minute:02}:{:02}.{:03}", ms / 1000 % 60, ms % 1000)
}

pub(super) fn date(at: u64) -> String {
    let at = Timestamp::from_nanosecond(at.into()).unwrap_or_default();
    Offset::UTC.to_datetime(at).date().to_string()
}

/// Formats a duration for a reader, for example the result of [`Band::len`]. The unit suits the
/// size: `0.35 ms`, `2.4 ms`, `120 ms`, `6.10 s`, `2 min 5 s`, `3 h 12 min` or `2 days 5 h`.
pub(super) fn length(nanos: u64) -> String {
    let tenth = nanos.saturating_add(50_000) / 100_000;
    match nanos {
        0..995_000 => format!("0.{:02} ms", (nanos + 5_000) / 10_000),
        995_000..9_950_000 => format!("{}.{} ms", tenth / 10, tenth % 10),
        9_950_000..999_500_000 => format!("{} ms", (nanos + 500_000) / 1_000_000),
        999_500_000..59_995_000_000 => {
            let hundredth = (nanos + 5_000_000) / 10_000_000;
            format!("{}.{:02} s", hundredth / 100, hundredth % 100)
        }
        _ => match nanos.saturating_add(SECOND / 2) / SECOND {
            seconds @ ..3600 => format!("{} min {} s", seconds / 60, seconds % 60),
            seconds @ ..86_400 => format!("{} h {} min", seconds / 3600, seconds / 60 % 60),
            seconds => in_days(seconds / 3600),
        },
    }
}

fn in_days(hours: u64) -> String {
    let days = match hours / 24 {
        1 => "1 day".to_owned(),
        days => format!("{days} days"),
    };
    match hours % 24 {
        0 => days,
        hours => format!("{days} {hours} h"),
    }
}
