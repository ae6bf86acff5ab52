//! Parses the arguments of `settings`, `link`, `disk`, `faults`, `work` and `require` in a
//! simulator script.

use std::time::Duration;

use super::Parsed;
use super::tokens::{Tokens, duration, probability};
use crate::member::elector::StartWhen;
use crate::sim::member::{MemberSettings, is_election_key};
use crate::sim::options::UserOptions;
use crate::sim::story::command::Require;
use crate::sim::story::keys::{Field, Key, Keyed};

/// Parses the rest of the line as `key=value` pairs, and applies them to `options`. `T::KEYS`
/// (`story/keys.rs`) lists the valid keys, each with an accessor for its field.
pub(super) fn keyed<T: Keyed>(tokens: &mut Tokens<'_>, mut options: T) -> Parsed<T> {
    let keys: Vec<String> = T::KEYS.iter().map(|key| format!("{}=", key.name)).collect();
    let expected = format!("one of {}", keys.join(", "));
    while !tokens.is_at_end() {
        let (name, value) = tokens.pair(&expected)?;
        let key = T::KEYS.iter().find(|key| key.name == name);
        let set = key.and_then(|key| set(&mut options, key, value));
        set.ok_or_else(|| tokens.reject_last(&expected))?;
    }
    Ok(options)
}

/// Sets the option of `key`. Returns `None` if `value` cannot be parsed as its type.
fn set<T>(options: &mut T, key: &Key<T>, value: &str) -> Option<()> {
    match key.field {
        Field::Probability(of) => *of(options) = probability(value)?,
        Field::Time(of) => *of(options) = duration(value)?,
        Field::Range(of) => *of(options) = range(value)?,
    }
    Some(())
}

/// Parses the settings of real members, as `key=value` pairs.
pub(super) fn settings(tokens: &mut Tokens<'_>) -> Parsed<MemberSettings> {
    const KEYS: &str = "a setting of the election, such as tolerate_pauses=600ms";
    let mut given = Vec::new();
    while !tokens.is_at_end() {
        let (key, value) = tokens.pair(KEYS)?;
        if !is_election_key(key) {
            return Err(tokens.reject_last(KEYS));
        }
        given.push((key, value));
    }

    MemberSettings::new(&given)
        .map_err(|error| tokens.reject_last(&format!("settings that work ({error})")))
}

/// Parses the application's work: `[elected] hold 500ms [after 0ms..50ms] [for 1s]`. `elected`
/// starts it without waiting for former leases, `hold` is how long it keeps running once told to
/// stop, `after` delays its start, and `for` makes it end by itself.
pub(super) fn work(tokens: &mut Tokens<'_>) -> Parsed<UserOptions> {
    let start = if tokens.take("elected") { StartWhen::Elected } else { StartWhen::Exclusive };
    tokens.keyword("hold")?;
    let mut options =
        UserOptions { start: Some(start), linger: duration_range(tokens)?, ..UserOptions::idle() };
    if tokens.take("after") {
        options.start_delay = duration_range(tokens)?;
    }
    if tokens.take("for") {
        options.length = Some(duration_range(tokens)?);
    }
    Ok(options)
}

/// Parses a rule of `src/properties.md` to check: `V1 within 1s`, `V2 for 1s`, `V3 since mark`.
/// `marked` says whether the script has had a `mark` command, to which `since mark` refers.
pub(super) fn require(tokens: &mut Tokens<'_>, marked: bool) -> Parsed<Require> {
    const PROPERTIES: &str =
        "a property (V1, V2, V3, V4, V5, V6, V7, V8, V9, V10, V11, V12, V15, V17, D2)";
    let property = tokens.word(PROPERTIES)?;
    Ok(match property {
        "V1" => Require::LeaderElected("V1", within(tokens)?),
        "V11" => Require::LeaderElected("V11", within(tokens)?),
        "V2" => Require::LeaderKept("V2", lasting(tokens)?),
        "V8" => Require::LeaderKept("V8", lasting(tokens)?),
        "V3" if tokens.take("for") => Require::LeaderKept("V3", tokens.duration()?),
        "V3" => {
            tokens.keyword("since")?;
            tokens.keyword("mark")?;
            if !marked {
                return Err(tokens.reject_last("a mark that was set above"));
            }
            Require::SameLeader
        }
        "V4" => Require::NoTermGrowth(lasting(tokens)?),
        "V5" => Require::NoLeader,
        "V6" => Require::LeaderKnown,
        "V7" => Require::HandedOver(within(tokens)?),
        "V9" => Require::Resigned(within(tokens)?),
        "V10" => Require::MemoryBounded,
        "V12" => Require::FewChanges(lasting(tokens)?),
        "V15" if !marked => return Err(tokens.reject_last("a mark that was set above")),
        "V15" => Require::FailedOver(within(tokens)?),
        "V17" => Require::Healed(within(tokens)?),
        "D2" => Require::DisksAdmitted(within(tokens)?),
        _ => return Err(tokens.reject_last(PROPERTIES)),
    })
}

fn within(tokens: &mut Tokens<'_>) -> Parsed<Duration> {
    tokens.keyword("within")?;
    tokens.duration()
}

fn lasting(tokens: &mut Tokens<'_>) -> Parsed<Duration> {
    tokens.keyword("for")?;
    tokens.duration()
}

/// Parses a duration, or a range such as `0ms..50ms`.
fn duration_range(tokens: &mut Tokens<'_>) -> Parsed<(Duration, Duration)> {
    tokens.parsed("a duration such as 50ms, or two: 0ms..50ms", range)
}

fn range(text: &str) -> Option<(Duration, Duration)> {
    match text.split_once("..") {
        Some((low, high)) => {
            Some((duration(low)?, duration(high)?)).filter(|(low, high)| low <= high)
        }
        None => duration(text).map(|one| (one, one)),
    }
}
