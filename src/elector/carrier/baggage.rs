//! Writes the `baggage` header within the grammar and the limits of W3C Baggage. A *member* is one
//! `key=value` entry. Ours hold a leader's fencing token (fence) and its election's trace context.

use std::fmt::Write as _;

use super::{BAGGAGE_LEN_MAX, ELECTION, FENCE};

/// The most members that the grammar allows.
const MEMBERS_MAX: usize = 180;

/// Builds a valid header. Fences and elections come first, so that they survive our limits and the
/// receiver's. A member that is invalid or does not fit is omitted.
pub(crate) fn header<'a>(members: impl Iterator<Item = &'a str> + Clone) -> String {
    let leaderships = members.clone().filter(|member| is_leadership(member));
    let others = members.filter(|member| !is_leadership(member));
    let (mut header, mut count) = (String::new(), 0);
    for member in leaderships.chain(others) {
        let before = header.len();
        header.push_str(if count == 0 { "" } else { "," });
        match write(member, &mut header) && header.len() <= BAGGAGE_LEN_MAX {
            true => count += 1,
            false => header.truncate(before),
        }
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

/// Appends `key=value;property`, and percent-encodes what a value may not contain. `false` if there
/// is no value, or a key is no token.
fn write(member: &str, into: &mut String) -> bool {
    for (index, piece) in member.split(';').enumerate() {
        let (key, value) = piece.split_once('=').map_or((piece, None), |(k, v)| (k, Some(v)));
        let key = key.trim();
        if index > 0 && piece.trim().is_empty() {
            continue;
        }
        if !is_token(key) || (index == 0 && value.is_none()) {
            return false;
        }
        into.extend([if index == 0 { "" } else { ";" }, key, value.map_or("", |_| "=")]);
        for byte in value.unwrap_or_default().trim().bytes() {
            match byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\\') {
                true => into.push(byte.into()),
                // Writing to a string cannot fail.
                false => drop(write!(into, "%{byte:02X}")),
            }
        }
    }
    true
}

/// Whether `text` is an HTTP token (RFC 9110, 5.6.2).
fn is_token(text: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    !text.is_empty() && text.bytes().all(allowed)
}
