//! Finds known secrets in a text, in time linear in its length.
//!
//! An error may quote only a part of a secret: a parser stops at a `/`, or pydantic cuts out the
//! middle. So the text is searched for each fragment of eight bytes, and overlapping finds are joined.

use std::collections::BTreeSet;
use std::ops::Range;

use super::escapes::forms;
use crate::raft::types::pem::MASK;

const FRAGMENT_LEN: usize = 8;
/// A shorter value, such as the tenant `1`, would be masked all over an error.
const VALUE_LEN_MIN: usize = 4;
/// The most letters of a find that may be an ordinary word.
const WORD_LEN_MAX: usize = 10;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Extent {
    Whole,
    Fragments,
}

/// A set of secrets, each in all its `forms`.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Values {
    whole: BTreeSet<Vec<u8>>,
    fragments: BTreeSet<Vec<u8>>,
    /// The first bytes of each fragment. One lookup here rules out most places of a text.
    heads: BTreeSet<[u8; VALUE_LEN_MIN]>,
    keeps_words: bool,
    /// The words that are masked all the same.
    secret_words: Vec<String>,
}

impl Values {
    pub(super) fn including_words() -> Values {
        Values::default()
    }

    /// To mask the password `postgres` in every sentence would hide the error, and reveal the word.
    pub(super) fn except_words(secret_words: Vec<String>) -> Values {
        Values { keeps_words: true, secret_words, ..Values::default() }
    }

    pub(super) fn add(&mut self, secret: &str) {
        for form in forms(secret).into_iter().filter(|form| form.bytes.len() >= VALUE_LEN_MIN) {
            for fragment in form.bytes.windows(FRAGMENT_LEN.min(form.bytes.len())) {
                self.heads.extend(fragment.first_chunk::<VALUE_LEN_MIN>());
                self.fragments.insert(fragment.to_vec());
            }
            self.whole.insert(form.bytes);
        }
    }

    pub(super) fn mask(&self, text: &str, extent: Extent) -> String {
        if self.whole.is_empty() {
            return text.to_owned();
        }

        let mut finds = self.find(text, extent);
        finds.sort_by_key(|find| find.start);

        let mut masked = String::new();
        let mut copied = 0;
        for find in finds {
            if find.start >= copied {
                masked.extend([&text[copied..find.start], MASK]);
            }
            copied = copied.max(find.end);
        }
        masked + &text[copied..]
    }

    fn find(&self, text: &str, extent: Extent) -> Vec<Range<usize>> {
        let mut finds = Vec::new();
        for form in forms(text) {
            for run in self.runs(&form.bytes) {
                let start = run.start.checked_sub(1).map_or(0, |before| form.ends[before]);
                let end = form.ends[run.end - 1];
                let find = text.floor_char_boundary(start)..text.ceil_char_boundary(end);

                let found = &form.bytes[run];
                let is_whole = self.whole.contains(found);
                let is_kept = self.keeps_words
                    && is_ordinary(&text[find.clone()], is_whole)
                    && !self.secret_words.iter().any(|word| word.as_bytes() == found);
                if !is_kept && (is_whole || extent == Extent::Fragments) {
                    finds.push(find);
                }
            }
        }
        finds
    }

    /// Returns the stretches of `bytes` that overlapping fragments cover.
    fn runs(&self, bytes: &[u8]) -> Vec<Range<usize>> {
        let mut runs: Vec<Range<usize>> = Vec::new();
        for start in 0..bytes.len() {
            let Some(len) = self.fragment_len(&bytes[start..]) else { continue };
            match runs.last_mut() {
                Some(run) if start < run.end => run.end = run.end.max(start + len),
                _ => runs.push(start..start + len),
            }
        }
        runs
    }

    /// Returns the length of the longest fragment that `bytes` starts with.
    fn fragment_len(&self, bytes: &[u8]) -> Option<usize> {
        if !self.heads.contains(bytes.first_chunk::<VALUE_LEN_MIN>()?) {
            return None;
        }
        let lens = VALUE_LEN_MIN..=FRAGMENT_LEN.min(bytes.len());
        lens.rev().find(|len| self.fragments.contains(&bytes[..*len]))
    }
}

/// Whether a find is a short word, or a few letters that a name shares with a secret, as
/// `planner-service` does with `planner-secret`.
fn is_ordinary(find: &str, is_whole: bool) -> bool {
    let is_separator = |c: char| c == '\\' || !is_whole && "-_./ ".contains(c);
    let letters = find.replace(is_separator, "");

    let lower = letters.strip_prefix(|c: char| c.is_ascii_uppercase()).unwrap_or(&letters);
    let has_one_case = lower.bytes().all(|byte| byte.is_ascii_lowercase())
        || letters.bytes().all(|byte| byte.is_ascii_uppercase());
    letters.len() <= WORD_LEN_MAX && has_one_case
}
