//! Wraps a report to the width of a terminal.

/// Wraps a report at words, and indents each continuation. A command stays on one line, so that it
/// can be copied. For the CLI, and not part of the API.
#[doc(hidden)]
#[must_use]
pub fn wrapped(text: &str, columns: usize) -> String {
    let mut rows = Vec::new();
    for line in text.split('\n') {
        let indent = " ".repeat(line.len() - line.trim_start_matches(' ').len() + 2);
        let mut row = line.to_owned();
        while let Some(at) = break_in(&row, columns) {
            let rest = format!("{indent}{}", row[at..].trim_start_matches(' '));
            rows.push(row[..at].trim_end_matches(' ').to_owned());
            row = rest;
        }
        rows.push(row);
    }
    rows.join("\n")
}

/// Returns the position of the space at which a row that is too long should end.
fn break_in(row: &str, columns: usize) -> Option<usize> {
    let text = row.trim_start_matches(' ');
    if row.chars().count() <= columns || text.starts_with("hustings ") {
        return None;
    }

    let mut found = None;
    let mut is_in_command = false;
    let mut previous = ' ';
    for (column, (at, character)) in row.char_indices().enumerate() {
        if column > columns && found.is_some() {
            break;
        }
        match character {
            '`' => is_in_command = !is_in_command && row[at + 1..].contains('`'),
            ' ' if !is_in_command && previous != ' ' && !splits_time(row, at) => found = Some(at),
            _ => {}
        }
        previous = character;
    }
    found.filter(|at| !row[*at..].trim_start_matches(' ').is_empty())
}

/// Whether the space at `at` lies between a date and its time of day.
fn splits_time(row: &str, at: usize) -> bool {
    matches!(row.as_bytes()[..at], [.., b'-', _, _, b'-', _, b'0'..=b'9'])
        && matches!(row.as_bytes()[at..], [b' ', b'0'..=b'9', _, b':', ..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_breaks_between_words_and_keeps_its_columns() {
        assert_eq!(
            wrapped("  a  stopped  since noon\n\nb", 19),
            "  a  stopped  since\n    noon\n\nb"
        );
        assert_eq!(wrapped("né à Genève", 11), "né à Genève");
    }

    #[test]
    fn a_command_a_time_and_a_long_word_stay_whole() {
        assert_eq!(wrapped("run `hustings status` now", 12), "run\n  `hustings status`\n  now");
        assert_eq!(wrapped("  hustings why --at 10:00", 12), "  hustings why --at 10:00");
        assert_eq!(wrapped("at 2026-12-20 11:13:58", 16), "at\n  2026-12-20 11:13:58");
        assert_eq!(wrapped("see http://example.com/trace", 9), "see\n  http://example.com/trace");
    }

    #[test]
    fn a_stray_backtick_is_text() {
        assert_eq!(wrapped("error near `a b c d", 15), "error near `a b\n  c d");
    }
}
