//! Tables for a terminal.

use std::io::{self, Write};

use hustings_trace::internal::printable;
use textwrap::{Options, WordSplitter};
use unicode_width::UnicodeWidthStr;

/// The width of a standard terminal.
pub(crate) const COLUMNS_MAX: usize = 80;
/// The indentation of the cells below a row.
const INDENT: &str = "    ";

/// Prints rows with aligned columns. Control characters in cells are escaped.
pub(crate) fn table(rows: &[Vec<String>], out: &mut dyn Write) -> io::Result<()> {
    let widths = widths(rows);
    rows.iter().try_for_each(|row| write_row(row, &widths, out))
}

/// Like [`table`], within [`COLUMNS_MAX`]. The first row is the header. The cells of the columns
/// that do not fit follow below their row, each with its header, unless they are `-`.
pub(crate) fn narrow_table(rows: &[Vec<String>], out: &mut dyn Write) -> io::Result<()> {
    let Some((header, body)) = rows.split_first() else { return Ok(()) };
    let mut widths = widths(rows);
    while widths.len() > 1 && widths.iter().map(|width| width + 2).sum::<usize>() > COLUMNS_MAX {
        widths.pop();
    }

    write_row(header, &widths, out)?;
    for row in body {
        write_row(row, &widths, out)?;
        let rest = header.iter().zip(row).skip(widths.len()).filter(|(_, cell)| *cell != "-");
        write_below(rest.map(|(name, cell)| format!("{name}: {}", printable(cell))), out)?;
    }
    Ok(())
}

fn widths(rows: &[Vec<String>]) -> Vec<usize> {
    let mut widths: Vec<usize> = Vec::new();
    for row in rows {
        widths.resize(widths.len().max(row.len()), 0);
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = printable(cell).width().max(*width);
        }
    }
    widths
}

/// Prints as many cells as there are widths.
fn write_row(row: &[String], widths: &[usize], out: &mut dyn Write) -> io::Result<()> {
    let mut line = String::new();
    for (cell, width) in row.iter().zip(widths) {
        let cell = printable(cell);
        line.push_str(&cell);
        line.extend(std::iter::repeat_n(' ', width - cell.width() + 2));
    }
    writeln!(out, "  {}", line.trim_end())
}

/// Puts cells on one line while they fit, and wraps a cell that is longer than a line.
fn write_below(cells: impl Iterator<Item = String>, out: &mut dyn Write) -> io::Result<()> {
    let mut lines: Vec<String> = Vec::new();
    for cell in cells {
        match lines.last_mut() {
            Some(line) if INDENT.len() + line.width() + 2 + cell.width() <= COLUMNS_MAX => {
                line.extend(["  ", &cell]);
            }
            _ => lines.push(cell),
        }
    }

    let options = Options::new(COLUMNS_MAX)
        .initial_indent(INDENT)
        .subsequent_indent("      ")
        .word_splitter(WordSplitter::NoHyphenation);
    lines.iter().try_for_each(|line| writeln!(out, "{}", textwrap::fill(line, &options)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_that_do_not_fit_follow_below_their_row_and_lose_nothing() {
        let long = "x".repeat(100);
        let rows = [["job", "error", "by", "at"], ["a", &long, "ann", "-"], ["b", "-", "bo", "9"]];
        let mut out = Vec::new();
        narrow_table(&rows.map(|row| row.map(str::to_owned).to_vec()), &mut out).expect("memory");

        let text = String::from_utf8(out).expect("UTF-8");
        assert!(text.lines().all(|line| line.width() <= COLUMNS_MAX), "{text}");
        assert!(text.starts_with("  job\n  a\n    error:"), "{text}");
        assert!(text.ends_with("x\n    by: ann\n  b\n    by: bo  at: 9\n"), "{text}");
        assert_eq!(text.matches('x').count(), 100);
    }

    #[test]
    fn columns_align_by_display_width_and_a_cell_stays_on_its_line() {
        let rows = [["東京", "wide"], ["e\u{301}", "combining"], ["a\nb", "\x1b[2J"]];
        let mut out = Vec::new();
        table(&rows.map(|row| row.map(str::to_owned).to_vec()), &mut out).expect("memory");
        let expected = "  東京  wide\n  e\u{301}     combining\n  a\\nb  \\u{1b}[2J\n";
        assert_eq!(String::from_utf8(out).expect("UTF-8"), expected);
    }
}
