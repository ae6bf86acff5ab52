//! Bounds the time of masking. An error may quote a response of any size, and it is masked on the
//! thread that renews the lease. So a long text loses its middle, unread.
//!
//! A cut may separate a secret from the text that marks it: `ann:pass` is a password only because
//! `@host` follows. So each end is masked twice, alone and with a margin from the middle, and only
//! what both results share is kept.

use std::iter::zip;

/// The longest text that is masked whole.
const WHOLE_LEN_MAX: usize = 64 * 1024;
const END_LEN: usize = 8 * 1024;
const MARGIN_LEN: usize = 8 * 1024;
/// These stand for the unread middle, which may end a URL's password, and begin or end a key.
const AFTER_HEAD: &str = "@host:1 -----END ";
const BEFORE_TAIL: &str = "-----BEGIN KEY-----";

/// Applies `mask` to the whole text, or else to its two ends.
pub(super) fn mask_ends(text: &str, mask: impl Fn(&str) -> String) -> String {
    if text.len() <= WHOLE_LEN_MAX {
        return mask(text);
    }
    format!("{}…{}", masked_head(text, &mask), masked_tail(text, &mask))
}

fn masked_head(text: &str, mask: impl Fn(&str) -> String) -> String {
    let first = |len| &text[..text.floor_char_boundary(len)];
    let alone = mask(first(END_LEN));
    let with_margin = mask(&[first(END_LEN + MARGIN_LEN), AFTER_HEAD].concat());

    let shared = zip(alone.bytes(), with_margin.bytes()).take_while(|(a, b)| a == b).count();
    alone[..alone.floor_char_boundary(shared)].to_owned()
}

fn masked_tail(text: &str, mask: impl Fn(&str) -> String) -> String {
    let last = |len| &text[text.ceil_char_boundary(text.len() - len)..];
    // The word at the cut may be a URL or a token of any length.
    let alone = mask(last(END_LEN).trim_start_matches(|c: char| !c.is_ascii_whitespace()));
    let with_margin = mask(&[BEFORE_TAIL, last(END_LEN + MARGIN_LEN)].concat());

    let pairs = zip(alone.bytes().rev(), with_margin.bytes().rev());
    let shared = pairs.take_while(|(a, b)| a == b).count();
    alone[alone.ceil_char_boundary(alone.len() - shared)..].to_owned()
}
