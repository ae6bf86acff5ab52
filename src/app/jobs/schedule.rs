//! Parses schedules, and computes their due times.
//!
//! A job's schedule is a cron expression, in UTC unless it names a zone, or a period. A period is
//! due at its multiples since the Unix epoch, so every leader computes the same times. A `WallTime`
//! is in milliseconds since that epoch.

mod cron;

use std::time::Duration;

use croner::Cron;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use jiff::{Timestamp, ZonedDateTime};

use crate::observe::job_table::WallTime;

pub(super) const TEXT_LEN_MAX: usize = 256;
const PERIOD_MIN: Duration = Duration::from_secs(1);
const PERIOD_MAX: Duration = Duration::from_hours(366 * 24);
const EXAMPLES: &str =
    "Use five cron fields such as `30 2 * * *`, a name such as `@daily`, or a period such as `15m`";
const DISPUTED_DAYS: &str = "cron implementations disagree on whether a date must match one day \
    field or both. For both, put `+` before the weekday, as in `0 9 */2 * +mon`. For either, write \
    both fields without `*`, as in `0 9 1-31/2 * mon`";
const EQUAL_ENDS: &str =
    "cron implementations disagree on a range with equal ends. Write one value, or `*`";

#[derive(Debug, Clone)]
pub(super) struct Schedule {
    /// The user's text, without extra spaces.
    pub(super) text: String,
    rule: Rule,
}

#[derive(Debug, Clone)]
enum Rule {
    Period { millis: u64 },
    Cron(Box<Cron>, TimeZone),
}

impl Schedule {
    /// An error names the cause and the remedy.
    pub(super) fn parse(text: &str) -> Result<Schedule, String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let text = words.join(" ");
        if text.len() > TEXT_LEN_MAX {
            return Err(format!("it is longer than {TEXT_LEN_MAX} bytes. Use ranges or steps"));
        }

        let (words, zone) = split_zone(&words);
        let rule = parse_rule(&words.join(" ").to_ascii_lowercase(), zone)?;

        let schedule = Schedule { text, rule };
        if schedule.after(WallTime(0)) == WallTime::MAX {
            return Err("no such date exists. Check the day and the month".to_owned());
        }
        Ok(schedule)
    }

    /// The first due time later than `time`, or [`WallTime::MAX`] if there is none.
    pub(super) fn after(&self, time: WallTime) -> WallTime {
        match &self.rule {
            Rule::Period { millis } => WallTime((time.0 - time.0 % millis).saturating_add(*millis)),
            Rule::Cron(cron, zone) => zoned(time, zone)
                .and_then(|time| wall_time(&cron.find_next_occurrence(&time, false).ok()?))
                .unwrap_or(WallTime::MAX),
        }
    }

    /// The last due time that is not later than `time`.
    pub(super) fn newest(&self, time: WallTime) -> WallTime {
        match &self.rule {
            Rule::Period { millis } => WallTime(time.0 - time.0 % millis),
            Rule::Cron(cron, zone) => zoned(time, zone)
                .and_then(|time| wall_time(&cron.find_previous_occurrence(&time, true).ok()?))
                .unwrap_or(WallTime(0)),
        }
    }

    /// Counts the due times from `first` until before `end`. Cron stops counting at `limit`.
    pub(super) fn count(&self, first: WallTime, end: WallTime, limit: usize) -> u64 {
        if let Rule::Period { millis } = self.rule {
            return end.0.saturating_sub(first.0).div_ceil(millis);
        }
        let due_times = std::iter::successors(Some(first), |due| Some(self.after(*due)));
        due_times.take_while(|due| *due < end).take(limit).count() as u64
    }

    /// The distance between the two due times that follow `time`.
    pub(super) fn period_at(&self, time: WallTime) -> Duration {
        let next = self.after(time);
        self.after(next).since(next)
    }

    /// Corrects a due time that another leader has stored. Release 0.1.2 stored one for every day
    /// if a day field was `*/1`, whatever the other day field said.
    pub(super) fn corrected(&self, stored: WallTime) -> WallTime {
        match &self.rule {
            Rule::Cron(cron, _) if cron::needs_both_days(cron) => {
                self.after(WallTime(stored.0.saturating_sub(1)))
            }
            _ => stored,
        }
    }

    /// Refuses a schedule that its author may well have meant otherwise. `parse` accepts it, because
    /// a stored job table can have one. `variable` reads the environment.
    pub(super) fn check_clear(
        &self,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<(), String> {
        let Rule::Cron(cron, _) = &self.rule else {
            if self.text.split(|letter: char| !letter.is_alphabetic()).any(|unit| unit == "M") {
                return Err(
                    "`M` can mean minutes or months. Write `m` for minutes, or `@monthly`".into()
                );
            }
            return Ok(());
        };

        if cron::has_disputed_days(cron) {
            return Err(DISPUTED_DAYS.to_owned());
        }
        if cron::has_range_with_equal_ends(&self.text) {
            return Err(EQUAL_ENDS.to_owned());
        }
        if self.names_zone() {
            return Ok(());
        }

        // Only schedulers read `CRON_TZ`. `TZ` may be meant for the log, so it is no reason to refuse
        // a schedule that is due in every hour.
        let names: &[&str] = if cron::is_hourly(cron) { &["CRON_TZ"] } else { &["CRON_TZ", "TZ"] };
        for name in names {
            if let Some(zone) = variable(name).filter(|zone| names_other_zone(zone)) {
                return Err(self.describe_missing_zone(name, &zone));
            }
        }
        Ok(())
    }

    fn describe_missing_zone(&self, variable: &str, value: &str) -> String {
        let text = &self.text;
        let zone = value.trim().trim_start_matches(':');
        let zone = if time_zone(zone).is_ok() { zone } else { "REGION/CITY" };
        format!(
            "it names no zone, and the member's variable {variable} is {value:?}. Members may differ \
             in their variables, so name the zone in the schedule, as in `{text} {zone}` or `{text} UTC`"
        )
    }

    fn names_zone(&self) -> bool {
        split_zone(&Vec::from_iter(self.text.split(' '))).1.is_some()
    }
}

/// Whether a value of `TZ` names a zone other than UTC. `:/etc/localtime` names none: it selects the
/// host's zone, as an unset variable does.
fn names_other_zone(value: &str) -> bool {
    let value = value.trim().trim_start_matches(':').to_ascii_lowercase();
    let name = value.rsplit('/').next().unwrap_or_default().trim_end_matches(['+', '-', '0', ':']);
    let is_utc = matches!(name, "utc" | "uct" | "gmt" | "greenwich" | "universal" | "zulu");
    !(value.is_empty() || is_utc || name == "localtime")
}

/// Splits off a zone that comes first, as in a crontab, or last, as in a systemd timer.
fn split_zone<'a>(words: &'a [&'a str]) -> (&'a [&'a str], Option<&'a str>) {
    if let [first, rest @ ..] = words
        && let Some((key, zone)) = first.split_once('=')
        && (key.eq_ignore_ascii_case("CRON_TZ") || key.eq_ignore_ascii_case("TZ"))
    {
        return (rest, Some(zone));
    }

    let [rest @ .., last] = words else { return (words, None) };
    let follows_cron = rest.len() == 5 || matches!(rest, [name] if name.starts_with('@'));
    let is_word = last.starts_with(|first: char| first.is_ascii_alphabetic());
    if is_word && !rest.is_empty() && (follows_cron || time_zone(last).is_ok()) {
        return (rest, Some(last));
    }
    (words, None)
}

fn parse_rule(text: &str, zone: Option<&str>) -> Result<Rule, String> {
    let period = text.strip_prefix("@every ").unwrap_or(text);
    if let Ok(length) = humantime::parse_duration(period) {
        if zone.is_some() {
            return Err("a period has no time zone. For a local time of day, use cron".to_owned());
        }
        return period_rule(length);
    }

    let fields = match text {
        "@hourly" => "0 * * * *",
        "@daily" | "@midnight" => "0 0 * * *",
        "@weekly" => "0 0 * * 0",
        "@monthly" => "0 0 1 * *",
        "@yearly" | "@annually" => "0 0 1 1 *",
        fields => fields,
    };
    match fields.split(' ').count() {
        5 if fields.is_ascii() => {}
        1 | 2 | 5 => return Err(format!("it is neither cron nor a period. {EXAMPLES}")),
        count => return Err(format!("it has {count} fields. {EXAMPLES}")),
    }
    Ok(Rule::Cron(Box::new(cron::parse(fields)?), zone.map_or(Ok(TimeZone::UTC), time_zone)?))
}

fn period_rule(length: Duration) -> Result<Rule, String> {
    /// The seconds in humantime's average month and year, which drift against the calendar.
    const CALENDAR_UNITS: [u64; 2] = [2_630_016, 31_557_600];

    if length < PERIOD_MIN {
        return Err("the shortest period is 1s. For less, loop in a continuous job".to_owned());
    }
    let is_calendar = CALENDAR_UNITS.iter().any(|unit| length.as_secs().is_multiple_of(*unit));
    if is_calendar || length > PERIOD_MAX {
        return Err("months and years differ in length. Use `@monthly`, `@yearly` or cron".into());
    }
    if !length.subsec_nanos().is_multiple_of(1_000_000) {
        return Err("a period must be a whole number of milliseconds".to_owned());
    }
    Ok(Rule::Period { millis: length.as_secs() * 1000 + u64::from(length.subsec_millis()) })
}

/// Prefers the system's rules, which get updates. A small container has few zones, or none.
fn time_zone(name: &str) -> Result<TimeZone, String> {
    match TimeZone::get(name).or_else(|_| TimeZoneDatabase::bundled().get(name)) {
        Ok(zone) if !zone.is_unknown() => Ok(zone),
        _ => Err(format!("the time zone {name:?} is unknown. Use a name such as Europe/Berlin")),
    }
}

fn zoned(time: WallTime, zone: &TimeZone) -> Option<ZonedDateTime> {
    let second = i64::try_from(time.0 / 1000).ok()?;
    Some(Timestamp::from_second(second).ok()?.to_zoned_datetime(zone.clone()))
}

fn wall_time(time: &ZonedDateTime) -> Option<WallTime> {
    u64::try_from(time.timestamp().as_millisecond()).ok().map(WallTime)
}
