//! Writes the list members of the `baggage` header within the grammar and the limits of W3C
//! Baggage.

use std::fmt::Write as _;

use super::{BAGGAGE_LEN_MAX, ELECTION, FENCE};

/// The most members that the grammar allows.
const MEMBERS_MAX: usize = 180;

/// Builds a valid header. Fences and elections come first, so that they survive our limits and the
/// receiver's. A member that is invalid or does not fit is omitted.
pub(crate) fn header<'a>(members: impl Iterator<Item = &'a str> + Clone) -> String {
    let leaderships = members.clone().filter(|member| is_leadership(member));
    let others = members.filter(|member| !is_leadership(member));

    let mut header = String::new();
    let mut count = 0;
    for member in leaderships.chain(others) {
        let before = header.len();
        if count > 0 {
            header.push(',');
        }
        if !write_member(member, &mut header) || header.len() > BAGGAGE_LEN_MAX {
            header.truncate(before);
            continue;
        }

        count += 1;
        if count == MEMBERS_MAX {
            break;
        }
    }
    header
}

/// Whether the member is a fence, or the election behind one.
pub(crate) fn is_leadership(member: &str) -> bool {
    [FENCE, ELECTION].iter().any(|kind| member.trim_start().starts_with(kind))
}

/// Appends `key=value` and any `;property` after it. Returns `false` if there is no value, or a key
/// is no token. The caller must then discard what was appended.
fn write_member(member: &str, into: &mut String) -> bool {
    let mut pieces = member.split(';');
    let pair = pieces.next().unwrap_or_default();
    if !pair.contains('=') || !write_pair(pair, into) {
        return false;
    }

    for property in pieces.filter(|piece| !piece.trim().is_empty()) {
        into.push(';');
        if !write_pair(property, into) {
            return false;
        }
    }
    true
}

/// Appends `key` or `key=value`, and percent-encodes what a value may not contain. Returns `false`
/// if the key is no token.
fn write_pair(pair: &str, into: &mut String) -> bool {
    let key = super::key(pair);
    if !is_token(key) {
        return false;
    }
    into.push_str(key);

    let Some((_, value)) = pair.split_once('=') else { return true };
    into.push('=');
    for byte in value.trim().bytes() {
        if byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\\') {
            into.push(byte.into());
        } else {
            // Writing to a string cannot fail.
            let _ = write!(into, "%{byte:02X}");
        }
    }
    true
}

/// Whether `text` is an HTTP token (RFC 9110, 5.6.2).
fn is_token(text: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    !text.is_empty() && text.bytes().all(allowed)
}
