//! Tables for a terminal.

use std::io::{self, Write};

use hustings_trace::internal::printable;
use unicode_width::UnicodeWidthStr;

/// Prints rows with aligned columns. Control characters in cells are escaped.
pub(crate) fn table(rows: &[Vec<String>], out: &mut dyn Write) -> io::Result<()> {
    let mut widths: Vec<usize> = Vec::new();
    for row in rows {
        widths.resize(widths.len().max(row.len()), 0);
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = printable(cell).width().max(*width);
        }
    }
    let mut line = String::new();
    for row in rows {
        line.clear();
        for (cell, width) in row.iter().zip(&widths) {
            let cell = printable(cell);
            line.push_str(&cell);
            line.extend(std::iter::repeat_n(' ', width - cell.width() + 2));
        }
        writeln!(out, "  {}", line.trim_end())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_align_by_display_width_and_a_cell_stays_on_its_line() {
        let rows = [["東京", "wide"], ["e\u{301}", "combining"], ["a\nb", "\x1b[2J"]];
        let mut out = Vec::new();
        table(&rows.map(|row| row.map(str::to_owned).to_vec()), &mut out).expect("memory");
        let expected = "  東京  wide\n  e\u{301}     combining\n  a\\nb  \\u{1b}[2J\n";
        assert_eq!(String::from_utf8(out).expect("UTF-8"), expected);
    }
}
