//! Text for a person: wrapped lines, short lists, and arguments of suggested commands.

use std::io::{self, IsTerminal};

use hustings_trace::internal::explain::wrapped;
use unicode_width::UnicodeWidthStr;

/// The most names that a list has before it counts the rest.
const NAMES_MAX: usize = 5;

/// Wraps the text at words for a terminal. In a pipe, each statement stays on one line for `grep`.
pub(crate) fn fitted(text: &str) -> String {
    size().map_or_else(|| text.to_owned(), |(columns, _)| wrapped(text, columns))
}

/// Whether standard output is a terminal with fewer rows than the fitted text takes.
pub(crate) fn is_taller_than_terminal(text: &str) -> bool {
    let Some((columns, rows @ 1..)) = size() else { return false };

    // The terminal itself breaks a word that is longer than a row.
    let height = |line: &str| line.width().div_ceil(columns).max(1);
    wrapped(text, columns).lines().map(height).sum::<usize>() > rows
}

/// Returns the columns and rows of standard output, if it is a terminal.
fn size() -> Option<(usize, usize)> {
    let (columns, rows) =
        io::stdout().is_terminal().then(ratatui::crossterm::terminal::size)?.ok()?;
    (columns > 0).then_some((columns.into(), rows.into()))
}

/// `a, b and c`, or `a, b, c, d, e and 5 more`.
pub(crate) fn listed<T: AsRef<str>>(names: &[T]) -> String {
    let names = Vec::from_iter(names.iter().map(T::as_ref));
    match &names[..] {
        [] | [_] => names.concat(),
        [first @ .., last] if first.len() <= NAMES_MAX => {
            format!("{} and {last}", first.join(", "))
        }
        _ => format!("{} and {} more", names[..NAMES_MAX].join(", "), names.len() - NAMES_MAX),
    }
}

/// Collects the distinct values of each key. Both keep the order in which they first appear.
pub(crate) fn grouped<K: PartialEq, V: PartialEq>(
    pairs: impl IntoIterator<Item = (K, V)>,
) -> Vec<(K, Vec<V>)> {
    let mut groups: Vec<(K, Vec<V>)> = Vec::new();
    for (key, value) in pairs {
        match groups.iter_mut().find(|group| group.0 == key) {
            Some((_, values)) if values.contains(&value) => {}
            Some((_, values)) => values.push(value),
            None => groups.push((key, vec![value])),
        }
    }
    groups
}

/// Quotes an argument for a shell, if it needs that.
pub(crate) fn quoted(argument: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=@,+".contains(c);
    if !argument.is_empty() && argument.chars().all(is_plain) {
        return argument.to_owned();
    }
    format!("'{}'", argument.replace('\'', r"'\''"))
}

/// Quotes a name or an address that a member supplied. `None` if it could be read as a flag, or
/// has a character that neither needs.
pub(crate) fn untrusted_argument(text: &str) -> Option<String> {
    let is_usual = |c: char| c.is_ascii_alphanumeric() || "-_.:/[]".contains(c);
    (!text.starts_with('-') && text.chars().all(is_usual)).then(|| quoted(text))
}
