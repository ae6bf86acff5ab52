//! Replaces the repetitive lines of a journal with markers.
//!
//! A line that shows a change has a *kind*, such as "lost peer b" or "the work failed". A kind that
//! keeps occurring forms a *streak*. A line is *notable* if it begins or ends a streak, or does not
//! follow from the line before it. Notable lines stay, with the seconds around them. The lines in
//! between are either steady, with no change, or the middle of a loop of recurring changes.
//!
//! **Invariant:** every omitted record is covered by a marker. A line that is not understood stays.
//!
//! A `Stream` (`thinning/stream.rs`) turns the lines of one member and group into an `Item` each,
//! and sets `is_kept` on the notable ones and those around them. This file omits the rest.

mod line;
mod marker;
#[cfg(test)]
pub(super) mod recording;
mod streaks;
mod stream;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use self::line::{Line, Parsed};
use self::marker::Marker;
pub(super) use self::streaks::Streaks;
use self::stream::{Item, Stream};

/// The bytes that are thinned at once, and those that are read ahead to see where loops end.
pub(super) const CHUNK_LEN: usize = 4 * 1024 * 1024;
/// Times are in nanoseconds.
const SECOND: u64 = 1_000_000_000;
/// The time before and after a notable line that stays whole.
const CONTEXT: u64 = 5 * SECOND;
/// A loop with fewer changes is kept: omitting it would save little, and `hustings check` cannot
/// verify omitted events.
const LOOP_CHANGES_MIN: usize = 50;
/// The signs of life under one marker: an hour's, for a member with one group.
const SIGNS_MAX: usize = 720;
/// The fewest lines that are worth a marker.
const OMITTED_MIN: usize = 2;

/// Thins a journal of any length in bounded memory.
#[derive(Default)]
pub(super) struct Thinner {
    streaks: Streaks,
    pending: Vec<u8>,
}

enum Fate {
    Kept,
    Omitted,
    /// A header, which stays if the line after it does.
    AsNext,
    Replaced(String),
}

impl Thinner {
    /// Continues after the lines that `streaks` has seen.
    pub(super) fn new(streaks: Streaks) -> Thinner {
        Thinner { streaks, pending: Vec::new() }
    }

    /// Takes whole lines, and returns the thinned form of older ones once enough have followed.
    pub(super) fn push(&mut self, lines: &[u8]) -> Vec<u8> {
        self.pending.extend_from_slice(lines);
        if self.pending.len() < 2 * CHUNK_LEN {
            return Vec::new();
        }

        let line_end = self.pending[..CHUNK_LEN].iter().rposition(|byte| *byte == b'\n');
        let len = line_end.map_or(self.pending.len(), |end| end + 1);
        let thinned = thin(&self.pending[..len], &self.pending[len..], &mut self.streaks);
        self.pending.drain(..len);
        thinned
    }

    /// Thins the remaining lines. `ahead` are those that follow them in the journal.
    pub(super) fn finish(mut self, ahead: &[u8]) -> (Vec<u8>, Streaks) {
        (thin(&self.pending, ahead, &mut self.streaks), self.streaks)
    }

    /// Returns the remaining lines as they are.
    pub(super) fn into_pending(self) -> Vec<u8> {
        self.pending
    }
}

/// Returns the thinned form of `lines`. The lines `ahead` only show which streaks go on.
fn thin(lines: &[u8], ahead: &[u8], streaks: &mut Streaks) -> Vec<u8> {
    let (lines, ahead) = (String::from_utf8_lossy(lines), String::from_utf8_lossy(ahead));
    let lines: Vec<&str> = lines.split_inclusive('\n').collect();
    let mut fates: Vec<Fate> = lines.iter().map(|_| Fate::Kept).collect();

    // Sort the lines into streams, one for each member and group.
    let mut streams = BTreeMap::new();
    let mut end = 0;
    for (number, text) in lines.iter().enumerate() {
        match Line::parse(text) {
            Parsed::Line(line) => {
                end = line.wall;
                streams
                    .entry(line.who.stream())
                    .or_insert_with(Stream::default)
                    .add(number, &line, streaks);
            }
            Parsed::Header => fates[number] = Fate::AsNext,
            // No marker may span a line that is not understood.
            Parsed::Unknown => streams.values_mut().for_each(Stream::interrupt),
        }
    }
    streaks.forget_ended(end);

    // The lines ahead are thinned later, and must then be new to `streaks`.
    let mut later = streaks.clone();
    for (number, text) in (lines.len()..).zip(ahead.split_inclusive('\n')) {
        let Parsed::Line(line) = Line::parse(text) else { continue };
        if line.wall.saturating_sub(end) > streaks::GAP_MAX * SECOND {
            break;
        }
        streams.entry(line.who.stream()).or_default().add(number, &line, &mut later);
    }

    for stream in streams.into_values() {
        let items = stream.finish(lines.len());
        for range in items.split(|item| item.is_kept).flat_map(ranges) {
            omit(range, &lines, &mut fates);
        }
    }
    render(&lines, &fates)
}

/// Divides the lines between two kept ones into ranges, each of which keeps its first and last line.
fn ranges(items: &[Item]) -> Vec<&[Item]> {
    // Too few changes for a loop: keep them, and thin only the steady lines between them.
    if items.iter().filter(|item| !item.is_steady()).count() < LOOP_CHANGES_MIN {
        let steady = items.split(|item| !item.is_steady());
        return steady.flat_map(|items| split_at_signs(trim_to_signs(items, usize::MAX))).collect();
    }

    // End the range at signs of life, which rarely fall within an election, so that none is cut in
    // half. Look only nearby: with many groups, signs are far apart.
    split_at_signs(trim_to_signs(items, (items.len() / 100).max(4)))
}

/// Moves each end to the nearest sign of life, if there is one within `reach` lines.
fn trim_to_signs(items: &[Item], reach: usize) -> &[Item] {
    let before = items.iter().take(reach).position(|item| item.is_sign).unwrap_or(0);
    let items = &items[before..];
    let after = items.iter().rev().take(reach).position(|item| item.is_sign).unwrap_or(0);
    &items[..items.len() - after]
}

/// Splits at every `SIGNS_MAX`th sign of life, which ends one range and begins the next.
fn split_at_signs(items: &[Item]) -> Vec<&[Item]> {
    let signs = (0..items.len()).filter(|at| items[*at].is_sign);
    let mut ranges = Vec::new();
    let mut start = 0;
    for end in signs.step_by(SIGNS_MAX).skip(1) {
        ranges.push(&items[start..=end]);
        start = end;
    }
    ranges.push(&items[start..]);
    ranges
}

/// Replaces the lines between the first and the last of `range` with a marker, if one can describe
/// them.
fn omit(range: &[Item], lines: &[&str], fates: &mut [Fate]) {
    let [opening, omitted @ .., closing] = range else { return };
    if omitted.len() < OMITTED_MIN {
        return;
    }
    let Parsed::Line(line) = Line::parse(lines[closing.number]) else { return };
    let Some(marker) = Marker::new(opening, omitted, closing, &line.who) else { return };
    let Ok(marker) = serde_json::to_string(&marker) else { return };

    omitted.iter().for_each(|item| fates[item.number] = Fate::Omitted);
    fates[omitted[omitted.len() - 1].number] = Fate::Replaced(marker + "\n");
}

fn render(lines: &[&str], fates: &[Fate]) -> Vec<u8> {
    let mut text = String::new();
    for (number, line) in lines.iter().enumerate() {
        match (&fates[number], fates.get(number + 1)) {
            (Fate::Omitted, _) | (Fate::AsNext, Some(Fate::Omitted | Fate::Replaced(_))) => {}
            (Fate::Kept | Fate::AsNext, _) => text.push_str(line),
            (Fate::Replaced(marker), _) => text.push_str(marker),
        }
    }
    text.into_bytes()
}

/// Identifies a list of words. It is stored, so it must be the same in every process.
fn key<'a>(words: impl IntoIterator<Item = &'a str>) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    for word in words {
        hasher.update(word.as_bytes());
        hasher.update(b"\0");
    }
    hasher.finalize()
}
