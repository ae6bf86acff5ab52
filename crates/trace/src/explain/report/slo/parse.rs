//! Parses service level objectives from TOML.

use std::time::Duration;

use toml::de::{DeTable, DeValue};

use super::Objective;
use super::measure::{Available, Measure};
use crate::printable;
use crate::time::duration;

const KEYS: &str = "leaderless, time_to_election, time_to_leadership, heartbeat_gap, availability \
    or share; for tasks: outcome, task_duration, time_to_resume, overhead, tokens or cost";

pub(super) fn objectives(text: &str) -> Result<Vec<Objective>, String> {
    let text = text.trim_start_matches('\u{feff}');
    let tables = DeTable::parse(text).map_err(|error| {
        let at = error.span().map_or(0, |span| span.start);
        error_at(text, at, &format!("TOML ({})", error.message()))
    })?;

    let mut objectives = Vec::new();
    for (name, table) in tables.get_ref() {
        let Some(table) = table.get_ref().as_table() else {
            let expected = "a table header such as [failover] first";
            return Err(error_at(text, name.span().start, expected));
        };
        objectives.extend(objectives_in(text, &printable(name.get_ref()), table)?);
    }

    if objectives.is_empty() {
        let error = "no objective found: each begins with a table header, such as [failover]";
        return Err(error.to_owned());
    }
    Ok(objectives)
}

/// Returns an objective for each measure in the table `name`, which is a part of `text`.
fn objectives_in(text: &str, name: &str, table: &DeTable<'_>) -> Result<Vec<Objective>, String> {
    let mut measures = Vec::new();
    let mut share = 1.0;
    for (key, value) in table {
        let invalid = |expected| error_at(text, key.span().start, expected);
        let value = scalar(value.get_ref()).map_err(invalid)?;
        match &**key.get_ref() {
            "share" => share = fraction(value).map_err(invalid)?,
            key => measures.push((key, measure(key, value).map_err(invalid)?)),
        }
    }
    if measures.is_empty() {
        return Err(format!("[{name}] has no measure: add one, such as leaderless = \"2.5s\""));
    }

    let has_several = measures.len() > 1;
    let mut objectives = Vec::new();
    for (key, measure) in measures {
        let name = if has_several { format!("{name}.{key}") } else { name.to_owned() };
        objectives.push(Objective { name, measure, share });
    }
    Ok(objectives)
}

/// Returns an error that quotes the line of `text` with the byte offset `at`.
fn error_at(text: &str, at: usize, expected: &str) -> String {
    let lines_before = text.bytes().take(at).filter(|byte| *byte == b'\n').count();
    let found = text.lines().nth(lines_before).unwrap_or_default().trim();
    format!("line {}: expected {expected}, found {found:?}", lines_before + 1)
}

/// A parsed value, or a description of what was expected in its place.
type Parsed<T> = Result<T, &'static str>;

fn measure(key: &str, value: &str) -> Parsed<Measure> {
    Ok(match key {
        "leaderless" => Measure::Outages(limit(value)?),
        "time_to_election" => Measure::Each(|stats| &stats.time_to_election, limit(value)?),
        "time_to_leadership" => Measure::Each(|stats| &stats.time_to_leadership, limit(value)?),
        "heartbeat_gap" => Measure::Each(|stats| &stats.gaps, limit(value)?),
        "task_duration" => Measure::Each(|stats| &stats.tasks.duration, limit(value)?),
        "time_to_resume" => Measure::Each(|stats| &stats.tasks.time_to_resume, limit(value)?),
        "availability" => Measure::Time(match value {
            "leader" => Available::Leader,
            "exclusive" => Available::Exclusive,
            "work" => Available::Work,
            _ => return Err("\"leader\", \"exclusive\" or \"work\""),
        }),
        "outcome" if value.is_empty() => return Err("a task outcome such as \"done\""),
        "outcome" => Measure::Outcome(value.to_owned()),
        "overhead" => Measure::Overhead(percent(value).ok_or("a percentage such as \"80%\"")?),
        "tokens" => Measure::Tokens(value.parse().map_err(|_| "a number such as \"2000\"")?),
        "cost" => cost(value).ok_or("a price such as \"0.01 EUR\"")?,
        _ => return Err(KEYS),
    })
}

fn scalar<'v>(value: &'v DeValue<'_>) -> Parsed<&'v str> {
    match value {
        DeValue::String(text) => Ok(text.trim()),
        DeValue::Integer(number) if number.radix() == 10 => Ok(number.as_str()),
        DeValue::Float(number) => Ok(number.as_str()),
        _ => Err("a quoted string or a number"),
    }
}

fn limit(text: &str) -> Parsed<Duration> {
    duration(text).ok_or("a duration such as \"2.5s\"")
}

fn fraction(text: &str) -> Parsed<f64> {
    let number = text.parse().ok().filter(|share| (0.0..=1.0).contains(share));
    percent(text).or(number).ok_or("a share from 0 to 1, or \"99.9%\"")
}

fn percent(text: &str) -> Option<f64> {
    let percent: f64 = text.strip_suffix('%')?.trim().parse().ok()?;
    (0.0..=100.0).contains(&percent).then_some(percent / 100.0)
}

fn cost(text: &str) -> Option<Measure> {
    let (amount, currency) = text.split_once(char::is_whitespace)?;
    let amount: f64 = amount.parse().ok()?;
    let currency = currency.trim();

    let is_valid = amount.is_finite() && amount >= 0.0 && !currency.is_empty();
    is_valid.then(|| Measure::Cost(amount, currency.to_owned()))
}
