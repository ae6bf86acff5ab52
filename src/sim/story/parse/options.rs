//! How links, disks, users and processes behave, and what must come right: the parts of a command
//! with `key=value`.

use std::time::Duration;

use super::Parsed;
use super::words::{Words, duration, probability};
use crate::elector::StartWhen;
use crate::sim::cluster::options::UserOptions;
use crate::sim::story::command::Require;
use crate::sim::story::keys::{Key, Keyed, Place};

/// `key=value`, as often as there are any.
pub(super) fn keyed<T: Keyed>(words: &mut Words<'_>, mut options: T) -> Parsed<T> {
    let keys: Vec<String> = T::KEYS.iter().map(|key| format!("{}=", key.name)).collect();
    let expected = format!("one of {}", keys.join(", "));
    while !words.is_over() {
        let (name, value) = words.pair(&expected)?;
        let key = T::KEYS.iter().find(|key| key.name == name);
        let set = key.and_then(|key| set(&mut options, key, value));
        set.ok_or_else(|| words.unread(&expected))?;
    }
    Ok(options)
}

/// `None` for a value of another type.
fn set<T>(options: &mut T, key: &Key<T>, value: &str) -> Option<()> {
    match key.place {
        Place::Probability(of) => *of(options) = probability(value)?,
        Place::Time(of) => *of(options) = duration(value)?,
        Place::Range(of) => *of(options) = range(value)?,
    }
    Some(())
}

/// `[elected] hold 500ms [after 0ms..50ms] [for 1s]`.
pub(super) fn work(words: &mut Words<'_>) -> Parsed<UserOptions> {
    let start = if words.take("elected") { StartWhen::Elected } else { StartWhen::Exclusive };
    words.keyword("hold")?;
    let mut options =
        UserOptions { start: Some(start), linger: span(words)?, ..UserOptions::idle() };
    if words.take("after") {
        options.hesitation = span(words)?;
    }
    if words.take("for") {
        options.length = Some(span(words)?);
    }
    Ok(options)
}

/// `V1 within 1s`, `V2 for 1s`, `V3 since mark`, `V5`.
pub(super) fn require(words: &mut Words<'_>, marked: bool) -> Parsed<Require> {
    const PROPERTIES: &str = "a property (V1, V2, V3, V4, V5, V6, V7, V8, V9, V10, V11, V12, D2)";
    let property = words.word(PROPERTIES)?;
    Ok(match property {
        "V1" => Require::Settled("V1", within(words)?),
        "V11" => Require::Settled("V11", within(words)?),
        "V2" => Require::Kept("V2", lasting(words)?),
        "V8" => Require::Kept("V8", lasting(words)?),
        "V3" if words.take("for") => Require::Kept("V3", words.duration()?),
        "V3" => {
            words.keyword("since")?;
            words.keyword("mark")?;
            if !marked {
                return Err(words.unread("a mark that was set above"));
            }
            Require::Unmoved
        }
        "V4" => Require::Barren(lasting(words)?),
        "V5" => Require::Silent,
        "V6" => Require::Known,
        "V7" => Require::HandedOver(within(words)?),
        "V9" => Require::Resigned(within(words)?),
        "V10" => Require::Bounded,
        "V12" => Require::Steady(lasting(words)?),
        "D2" => Require::Named(within(words)?),
        _ => return Err(words.unread(PROPERTIES)),
    })
}

fn within(words: &mut Words<'_>) -> Parsed<Duration> {
    words.keyword("within")?;
    words.duration()
}

fn lasting(words: &mut Words<'_>) -> Parsed<Duration> {
    words.keyword("for")?;
    words.duration()
}

/// A word that is a duration or two.
fn span(words: &mut Words<'_>) -> Parsed<(Duration, Duration)> {
    const EXPECTED: &str = "a duration such as 50ms, or two: 0ms..50ms";
    let word = words.word(EXPECTED)?;
    range(word).ok_or_else(|| words.unread(EXPECTED))
}

fn range(text: &str) -> Option<(Duration, Duration)> {
    match text.split_once("..") {
        Some((low, high)) => {
            Some((duration(low)?, duration(high)?)).filter(|(low, high)| low <= high)
        }
        None => duration(text).map(|one| (one, one)),
    }
}
