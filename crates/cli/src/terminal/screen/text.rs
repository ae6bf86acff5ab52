//! Text helpers for the screens: truncation, alignment, wrapping and gauges.

use std::time::Duration;

use hustings_trace::internal::explain;
use textwrap::{Options, WordSplitter};

const GAP: usize = 2;
const COLUMN_MIN: usize = 4;

pub(crate) fn ellipsize(text: &str, room: usize) -> String {
    if text.chars().count() <= room {
        return text.to_owned();
    }
    let kept: String = text.chars().take(room.saturating_sub(1)).collect();
    if room == 0 { kept } else { kept + "…" }
}

/// Aligns rows in columns, and shrinks the widest column until they fit in `room` characters.
pub(crate) fn aligned(rows: &[&[String]], room: usize) -> Vec<String> {
    let columns = rows.iter().map(|row| row.len()).max().unwrap_or(0);
    let width = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column));
        cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
    };
    let mut widths: Vec<usize> = (0..columns).map(width).collect();
    while widths.iter().sum::<usize>() + GAP * columns.saturating_sub(1) > room {
        match widths.iter_mut().max() {
            Some(widest) if *widest > COLUMN_MIN => *widest -= 1,
            _ => break,
        }
    }
    let line = |row: &&[String]| {
        let cells = row.iter().zip(&widths);
        let cells: Vec<String> =
            cells.map(|(cell, width)| format!("{:width$}", ellipsize(cell, *width))).collect();
        cells.join(&" ".repeat(GAP)).trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

/// Wraps `text` like a report. A screen would cut off a command or a URL that is longer than `room`,
/// so that continues on the next line.
pub(crate) fn wrapped(text: &str, room: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for row in explain::wrapped(text, room).lines() {
        let words = row.trim_start_matches(' ');
        let indent = &row[..row.len() - words.len()];
        let options = Options::new(room).initial_indent(indent).subsequent_indent(indent);
        let parts = textwrap::wrap(words, options.word_splitter(WordSplitter::NoHyphenation));
        lines.extend(parts.into_iter().map(String::from));
    }
    lines
}

/// Draws the remaining part of a duration: `━━━━━─── 143 ms`.
pub(crate) fn gauge(left: Duration, all: Duration, width: usize) -> String {
    let part = left.as_secs_f64() / all.as_secs_f64().max(1e-9);
    let full = ((part * width as f64).ceil() as usize).min(width);
    format!("{}{} {}", "━".repeat(full), "─".repeat(width - full), format_ms(left))
}

/// Formats `143 ms` with a fixed width, so that a countdown does not shift the line.
pub(crate) fn format_ms(duration: Duration) -> String {
    format!("{:>3} ms", duration.as_millis())
}

/// `n1`, `n1 and n2`, `n1, n2 and n3`.
pub(crate) fn join_names(names: &[&str]) -> String {
    match names {
        [] => "nobody".to_owned(),
        [one] => (*one).to_owned(),
        [some @ .., last] => format!("{} and {last}", some.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(cells: &[&str]) -> Vec<String> {
        cells.iter().map(|cell| (*cell).to_owned()).collect()
    }

    #[test]
    fn the_widest_column_is_truncated_first() {
        let rows = [row(&["a", "a long cell", "x"]), row(&["abc", "b", "yz"])];
        let rows: Vec<&[String]> = rows.iter().map(Vec::as_slice).collect();
        assert_eq!(aligned(&rows, 80), ["a    a long cell  x", "abc  b            yz"]);
        assert_eq!(aligned(&rows, 15), ["a    a lon…  x", "abc  b       yz"]);
    }

    #[test]
    fn words_that_fit_stay_whole_and_keep_their_indentation() {
        assert_eq!(
            wrapped("one two three\n  four five", 9),
            ["one two", "  three", "  four", "    five"]
        );
        assert_eq!(wrapped("overlong", 5), ["overl", "ong"]);
        assert_eq!(wrapped("run `hustings status`", 20), ["run", "  `hustings status`"]);
    }

    #[test]
    fn a_gauge_shows_the_remaining_fraction() {
        let gauge = |left| gauge(Duration::from_millis(left), Duration::from_millis(100), 4);
        assert_eq!(gauge(250), "━━━━ 250 ms");
        assert_eq!(gauge(50), "━━──  50 ms");
        assert_eq!(gauge(0), "────   0 ms");
    }
}
