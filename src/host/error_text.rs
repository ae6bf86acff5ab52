//! Formats an error with its causes, and shortens that text without losing the root cause.

use std::error::Error;

use crate::host::secrets::without_passwords;
use crate::raft::message::CallError;
use crate::raft::types::error_marker::{chain, is_marker};
use crate::raft::types::truncated;

const SEPARATOR: &str = ": ";
const ELLIPSIS: &str = "…";
/// A message that is cut to fewer bytes says too little.
const MESSAGE_LEN_MIN: usize = 60;

/// Returns `outer: inner: root`, with passwords masked. A source that its wrapper already quotes is
/// not repeated.
pub(crate) fn with_causes(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    for cause in chain(error).skip(1).filter(|cause| !is_marker(*cause)) {
        let cause = cause.to_string();
        if !text.contains(&cause) {
            text = format!("{text}{SEPARATOR}{cause}");
        }
    }
    without_passwords(&text)
}

impl CallError {
    /// Masks the text, in which a custom transport may quote its broker's URL.
    pub(crate) fn masked(mut self) -> CallError {
        if let CallError::Unreachable(text) | CallError::Tls(text) | CallError::Malformed(text) =
            &mut self
        {
            *text = without_passwords(text);
        }
        self
    }
}

/// Replaces control characters, so that a text cannot start a line of its own in a log.
pub(crate) fn one_line(text: &str) -> String {
    text.replace(|c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}'), " ")
}

/// Removes the repetition from `outer: root: root`, which `anyhow` prints for an error with a marker.
pub(crate) fn without_repeated_root(text: &str) -> &str {
    let mut splits = text.match_indices(SEPARATOR).map(|(at, _)| text.split_at(at));
    let repeated =
        splits.find(|(head, tail)| head.ends_with(tail) || *head == &tail[SEPARATOR.len()..]);
    repeated.map_or(text, |(head, _)| head)
}

/// Shortens a chain of messages to `len_max` bytes. The longest messages lose their middle first,
/// so that a quoted query or response displaces no other cause. Then the chain loses its middle.
pub(crate) fn shortened(text: &str, len_max: usize) -> String {
    let Some((wrappers, root)) = text.rsplit_once(SEPARATOR) else {
        return without_middle(text, len_max);
    };

    // The root cause gets twice the room of a wrapper.
    let wrappers: Vec<&str> = wrappers.split(SEPARATOR).collect();
    let fits = |room: &usize| {
        let lens = wrappers.iter().map(|text| text.len().min(*room) + SEPARATOR.len());
        lens.take(len_max).sum::<usize>() + root.len().min(2 * room) <= len_max
    };
    let room = (MESSAGE_LEN_MIN..=len_max).rev().find(fits).unwrap_or(MESSAGE_LEN_MIN);

    let wrappers = wrappers.iter().map(|text| without_middle(text, room));
    let messages: Vec<String> = wrappers.chain([without_middle(root, 2 * room)]).collect();
    without_middle(&messages.join(SEPARATOR), len_max)
}

/// Replaces the middle of a text that is longer than `len_max` bytes with an ellipsis.
pub(crate) fn without_middle(text: &str, len_max: usize) -> String {
    if text.len() <= len_max {
        return text.to_owned();
    }

    let room = len_max.saturating_sub(ELLIPSIS.len());
    let head = truncated(text, room / 2);
    let tail_start = text.len() - (room - head.len());
    let tail = (tail_start..text.len()).find_map(|start| text.get(start..)).unwrap_or_default();
    format!("{head}{ELLIPSIS}{tail}")
}
