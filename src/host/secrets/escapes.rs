//! Brings a text to a form in which a secret looks the same, however an error has quoted it.

/// A text in the form in which it is compared.
#[derive(Default)]
pub(super) struct Form {
    pub(super) bytes: Vec<u8>,
    /// For each byte, the offset in the text at which its source ends.
    pub(super) ends: Vec<usize>,
}

/// Returns the text as it is, and decoded if it has escapes. What looks like an escape may be none.
pub(super) fn forms(text: &str) -> Vec<Form> {
    let bytes = Vec::from_iter(text.bytes().map(fold));
    let mut forms = vec![Form { bytes, ends: Vec::from_iter(1..=text.len()) }];
    if text.contains(['%', '\\']) {
        forms.push(decoded(text.as_bytes()));
    }
    forms
}

/// Parsers change the case of a host, and a query has `+` for a space. A line break equals the
/// letter that is left of `\n`.
fn fold(byte: u8) -> u8 {
    match byte {
        b'\n' => b'n',
        b'\r' => b'r',
        b'\t' => b't',
        b'+' => b' ',
        _ => byte.to_ascii_lowercase(),
    }
}

/// Drops every backslash, so that it does not matter how often the text was escaped.
fn decoded(text: &[u8]) -> Form {
    let mut form = Form::default();
    let mut at = 0;

    while at < text.len() {
        let mut buffer = [text[at], 0, 0, 0];
        let (bytes, len) = if let Some((byte, len)) = escaped_byte(&text[at..]) {
            buffer[0] = byte;
            (&buffer[..1], len)
        } else if let Some((letter, len)) = escaped_char(&text[at..]) {
            (letter.encode_utf8(&mut buffer).as_bytes(), len)
        } else {
            (&buffer[..1], 1)
        };

        at += len;
        for byte in bytes.iter().filter(|byte| **byte != b'\\') {
            form.bytes.push(fold(*byte));
            form.ends.push(at);
        }
    }
    form
}

/// Reads `\x2f`, `%2F`, or `%252F`, which was encoded twice. Returns the byte and the length.
fn escaped_byte(text: &[u8]) -> Option<(u8, usize)> {
    let mut start = match text {
        [b'%', ..] => 1,
        [b'\\', b'x', ..] => 2,
        _ => return None,
    };
    while text[0] == b'%' && text[start..].starts_with(b"25") && hex(text, start + 2, 2).is_some() {
        start += 2;
    }
    Some((u8::try_from(hex(text, start, 2)?).ok()?, start + 2))
}

/// Reads `\u00e4`, a surrogate pair, or Rust's `\u{e4}`. Returns the character and the length.
fn escaped_char(text: &[u8]) -> Option<(char, usize)> {
    if let Some(rest) = text.strip_prefix(b"\\u{") {
        let len = rest.iter().take(6).position(|byte| *byte == b'}')?;
        return Some((char::from_u32(hex(rest, 0, len)?)?, len + 4));
    }

    let first = code_unit(text.strip_prefix(b"\\")?)?;
    if let Some(letter) = char::from_u32(first.into()) {
        return Some((letter, 6));
    }

    let gap = text[6..].iter().take_while(|byte| **byte == b'\\').count();
    let second = code_unit(&text[6 + gap..])?;
    Some((char::decode_utf16([first, second]).next()?.ok()?, 6 + gap + 5))
}

fn code_unit(text: &[u8]) -> Option<u16> {
    u16::try_from(hex(text.strip_prefix(b"u")?, 0, 4)?).ok()
}

fn hex(text: &[u8], start: usize, len: usize) -> Option<u32> {
    let digits = text.get(start..start + len).filter(|digits| !digits.is_empty())?;
    digits.iter().try_fold(0, |sum, digit| Some(sum * 16 + char::from(*digit).to_digit(16)?))
}
