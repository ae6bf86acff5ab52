//! A line diff between the output of a simulator script and its stored file.

use similar::{Algorithm, ChangeTag, capture_diff_slices};

use super::{Told, lines_of};

const LINES_MAX: usize = 40;

impl Told {
    /// Compares `text`, the expected output of the script, with the actual output. Returns at most
    /// 40 differing lines, or none if the two are equal. Line endings, trailing blanks and a byte
    /// order mark make no difference.
    ///
    /// Each entry starts with a line number of `text`. `-` marks a line of `text`, and `+` a line
    /// of the output.
    #[must_use]
    pub fn difference(&self, text: &str) -> Vec<String> {
        diff(text, &self.text)
    }
}

fn diff(old: &str, new: &str) -> Vec<String> {
    let old: Vec<&str> = lines_of(old).collect();
    let new: Vec<&str> = lines_of(new).collect();
    let edits = capture_diff_slices(Algorithm::Myers, &old, &new);

    let mut lines = Vec::new();
    let mut number = 1;
    for change in edits.iter().flat_map(|edit| edit.iter_changes(&old, &new)) {
        if change.tag() != ChangeTag::Equal {
            lines.push(format!("{number:>5} {} {}", change.tag(), change.value()));
        }
        if change.tag() != ChangeTag::Insert {
            number += 1;
        }
    }

    lines.truncate(LINES_MAX);
    lines
}
