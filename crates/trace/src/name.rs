//! Interned strings, and how names are printed.

use std::borrow::{Borrow, Cow};
use std::cmp::Ordering;
use std::collections::HashSet;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

/// A shared string that is cheap to clone: a node name, a reason or an outcome.
#[derive(Clone, PartialEq, Eq, Hash)]
// One pointer wide, because hundreds of thousands of records consist mostly of names.
pub struct Name(Arc<Box<str>>);

impl From<&str> for Name {
    fn from(text: &str) -> Name {
        Name(Arc::new(text.into()))
    }
}

impl Deref for Name {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl AsRef<str> for Name {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for Name {
    fn borrow(&self) -> &str {
        &self.0
    }
}

/// Most comparisons find a name in a map, and so end at the same interned string.
impl Ord for Name {
    fn cmp(&self, other: &Name) -> Ordering {
        if Arc::ptr_eq(&self.0, &other.0) { Ordering::Equal } else { self.0.cmp(&other.0) }
    }
}

impl PartialOrd for Name {
    fn partial_cmp(&self, other: &Name) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq<str> for Name {
    fn eq(&self, other: &str) -> bool {
        **self.0 == *other
    }
}

impl PartialEq<&str> for Name {
    fn eq(&self, other: &&str) -> bool {
        **self.0 == **other
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&*self.0, f)
    }
}

/// Escapes control characters: a name comes from the input, and may reach a terminal.
impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&printable(&self.0))
    }
}

/// The text with control characters, line separators and bidirectional overrides escaped.
///
/// ```
/// assert_eq!(hustings_trace::internal::printable("a\n\x1b[2J"), r"a\n\u{1b}[2J");
/// ```
#[must_use]
pub fn printable(text: &str) -> Cow<'_, str> {
    let is_unsafe =
        |c: char| c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    if !text.contains(is_unsafe) {
        return Cow::Borrowed(text);
    }
    let escape = |c: char| if is_unsafe(c) { c.escape_default().to_string() } else { c.into() };
    Cow::Owned(text.chars().map(escape).collect())
}

/// The limit on interned names, which bounds memory on hostile input.
const KEPT_MAX: usize = 64 * 1024;
const CACHE_SLOTS: usize = 256;

/// A string interner.
#[derive(Debug, Default)]
pub(super) struct Names {
    kept: HashSet<Name>,
    /// A direct-mapped cache, indexed by length and first and last byte.
    cache: Vec<Option<Name>>,
}

impl Names {
    pub(super) fn get(&mut self, text: &str) -> Name {
        let slot = cache_slot(text);
        if let Some(Some(name)) = self.cache.get(slot)
            && **name == *text
        {
            return name.clone();
        }
        let name = self.search(text);
        self.cache.resize(CACHE_SLOTS, None);
        if let Some(place) = self.cache.get_mut(slot) {
            *place = Some(name.clone());
        }
        name
    }

    fn search(&mut self, text: &str) -> Name {
        if let Some(known) = self.kept.get(text) {
            return known.clone();
        }
        let name = Name::from(text);
        if self.kept.len() < KEPT_MAX {
            self.kept.insert(name.clone());
        }
        name
    }
}

fn cache_slot(text: &str) -> usize {
    let bytes = text.as_bytes();
    let end = |byte: Option<&u8>| byte.copied().map_or(0, usize::from);
    (bytes.len() * 37 + end(bytes.first()) * 5 + end(bytes.last()) * 11) % CACHE_SLOTS
}

/// Joins names as in a sentence: `a, b and c`.
pub(crate) fn list<T: fmt::Display>(names: &[T]) -> String {
    let names: Vec<String> = names.iter().map(T::to_string).collect();
    match names.split_last() {
        Some((last, first)) if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => names.concat(),
    }
}

/// Formats a code for display: `already_voted` becomes `already voted`.
pub(super) fn plain(code: &str) -> String {
    printable(code).replace("pre_", "pre-").replace('_', " ")
}
