//! Wraps a report to the width of a terminal.

use textwrap::core::Word;
use textwrap::{Options, WordSeparator, WordSplitter};

/// Wraps a report at words, and indents each continuation. A command stays on one line, so that it
/// can be copied. For the CLI, and not part of the API.
#[must_use]
pub fn wrapped(text: &str, columns: usize) -> String {
    let wrap = |line: &str| {
        let words = line.trim_start_matches(' ');
        if words.starts_with("hustings ") {
            return line.to_owned();
        }

        let indent = &line[..line.len() - words.len()];
        let continuation = format!("{indent}  ");
        let options = Options::new(columns)
            .initial_indent(indent)
            .subsequent_indent(&continuation)
            .word_separator(WordSeparator::Custom(unbroken_parts))
            .word_splitter(WordSplitter::NoHyphenation)
            .break_words(false);
        textwrap::fill(words, options)
    };
    text.split('\n').map(wrap).collect::<Vec<_>>().join("\n")
}

/// Splits a line at spaces, but not within backticks, nor between a date and its time of day.
fn unbroken_parts(line: &str) -> Box<dyn Iterator<Item = Word<'_>> + '_> {
    let (mut start, mut end) = (0, 0);
    Box::new(WordSeparator::AsciiSpace.find_words(line).filter_map(move |word| {
        end += word.len() + word.whitespace.len();
        let (part, rest) = (&line[start..end], &line[end..]);

        let is_in_command = part.matches('`').count() % 2 == 1 && rest.contains('`');
        let is_in_time = matches!(part.as_bytes(), [.., b'-', _, _, b'-', _, b'0'..=b'9', b' '])
            && matches!(rest.as_bytes(), [b'0'..=b'9', _, b':', ..]);
        (!is_in_command && !is_in_time).then(|| {
            start = end;
            Word::from(part)
        })
    }))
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
