//! A line diff between the output of a simulator script and its stored file.

use super::{Told, lines_of};

const LINES_MAX: usize = 40;
/// Above this number of line pairs, the quadratic alignment is skipped.
const PAIRS_MAX: usize = 4_000_000;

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
    let (old, new): (Vec<&str>, Vec<&str>) = (lines_of(old).collect(), lines_of(new).collect());
    let prefix = old.iter().zip(&new).take_while(|(a, b)| a == b).count();
    let (old_rest, new_rest) = (&old[prefix..], &new[prefix..]);
    let suffix =
        old_rest.iter().rev().zip(new_rest.iter().rev()).take_while(|(a, b)| a == b).count();
    let (a, b) = (&old_rest[..old_rest.len() - suffix], &new_rest[..new_rest.len() - suffix]);
    let mut lines = aligned(a, b, prefix + 1);
    lines.truncate(LINES_MAX);
    lines
}

/// The removed and added lines in order, by the longest common subsequence. `first` is the line
/// number of `old[0]`.
fn aligned(old: &[&str], new: &[&str], first: usize) -> Vec<String> {
    // `common[a * width + b]` is the length of the longest common subsequence of `old[a..]` and
    // `new[b..]`. A width of 0 means that the table would be too large.
    let width = if old.len().saturating_mul(new.len()) > PAIRS_MAX { 0 } else { new.len() + 1 };
    let mut common = vec![0_u32; width * (old.len() + 1)];
    for a in (0..old.len()).rev().filter(|_| width > 0) {
        for b in (0..new.len()).rev() {
            common[a * width + b] = if old[a] == new[b] {
                common[(a + 1) * width + b + 1] + 1
            } else {
                common[(a + 1) * width + b].max(common[a * width + b + 1])
            };
        }
    }

    let (mut a, mut b, mut lines) = (0, 0, Vec::new());
    while a < old.len() || b < new.len() {
        if a < old.len() && b < new.len() && old[a] == new[b] {
            (a, b) = (a + 1, b + 1);
        } else if b == new.len()
            || (a < old.len()
                && (width == 0 || common[(a + 1) * width + b] >= common[a * width + b + 1]))
        {
            lines.push(format!("{:>5} - {}", a + first, old[a]));
            a += 1;
        } else {
            lines.push(format!("{:>5} + {}", a + first, new[b]));
            b += 1;
        }
    }
    lines
}
