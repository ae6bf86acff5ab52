//! Masks keys and certificates, in time linear in the length of the text.
//!
//! A key gets into an error if it is pasted where a path belongs. Its line breaks may then be
//! escaped, replaced or gone, and the error may have cut it.

/// The text that replaces a secret.
pub(crate) const MASK: &str = "***";

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";
/// The starts of base64 that encodes a whole PEM file, as in a Kubernetes Secret, or a short key
/// for ECDSA or Ed25519.
const ENCODED_STARTS: [&str; 3] = ["LS0tLS1CRUdJTi", "MHcCAQ", "MC4CAQ"];
const ALPHABET: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
/// A full line of PEM has 64 characters.
const LINE_LEN_MIN: usize = 60;
/// A shorter word after a `BEGIN` line is prose, or too little of a key to matter.
const CUT_LINE_LEN_MIN: usize = 16;

/// Replaces the content of each PEM block with `***`, even if it lacks the `BEGIN` or `END` line.
pub(crate) fn without_keys(text: &str) -> String {
    let mut blocks = text.split(BEGIN);
    let mut masked = mask_bare_keys(blocks.next().unwrap_or_default());

    for block in blocks {
        let label_len = block.find(DASHES).map_or(0, |at| at + DASHES.len());
        let (label, rest) = block.split_at(label_len);
        let len = rest.find(END).unwrap_or_else(|| encoded_len(rest));

        masked.extend([BEGIN, label, if len > 0 { MASK } else { "" }]);
        masked += &mask_bare_keys(&rest[len..]);
    }
    masked
}

/// Masks the keys that have no `BEGIN` line.
fn mask_bare_keys(text: &str) -> String {
    let mut masked = String::new();
    let mut rest = text;

    while let Some(at) = (0..rest.len()).find(|at| is_key_at(rest.as_bytes(), *at)) {
        let (before, key) = rest.split_at(at);
        masked.extend([before, MASK]);
        rest = &key[encoded_len(key)..];
    }
    masked + rest
}

fn is_key_at(text: &[u8], at: usize) -> bool {
    let (before, rest) = text.split_at(at);
    let Some(line) = rest.get(..LINE_LEN_MIN) else { return false };

    (ENCODED_STARTS.iter().any(|start| line.starts_with(start.as_bytes())) || starts_long_der(line))
        && line.iter().all(|byte| is_base64(char::from(*byte)))
        && (before.ends_with(b"\\n") || !before.last().is_some_and(u8::is_ascii_alphanumeric))
}

/// Whether `line` encodes the start of a certificate or a longer key: a DER SEQUENCE, its length,
/// and an INTEGER or another SEQUENCE. A path such as `MIGRATIONS/…` has only the first two.
fn starts_long_der(line: &[u8]) -> bool {
    if !line.starts_with(b"MI") {
        return false;
    }

    let digits = line.iter().take(8).map(|digit| ALPHABET.iter().position(|it| it == digit));
    let bits = digits.fold(0, |bits, digit| bits << 6 | digit.unwrap_or_default() as u64);
    matches!(
        bits.to_be_bytes(),
        [_, _, 0x30, 0x81, _, 0x02 | 0x30, _, _] | [_, _, 0x30, 0x82, _, _, 0x02 | 0x30, _]
    )
}

/// Returns the length of the lines of base64 that `text` starts with, or 0. Nothing marks their
/// end, so this includes any words before the next punctuation.
fn encoded_len(text: &str) -> usize {
    let is_gap = |c: char| c.is_ascii_whitespace() || matches!(c, '\\' | '…');
    let lines = text.split(|c| !is_base64(c) && !is_gap(c)).next().unwrap_or_default();

    let is_encoded = lines.split(is_gap).any(|line| line.len() >= CUT_LINE_LEN_MIN);
    if is_encoded { lines.trim_ascii_end().len() } else { 0 }
}

fn is_base64(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '+' | '/' | '=')
}
