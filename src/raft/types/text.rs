//! A small-string type for names. Every message and event copies and compares several names, so
//! short ones are stored inline, without an allocation or a shared reference count.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The longest inline text, in bytes: the size of an `Arc<str>`.
const SHORT_LEN_MAX: usize = 16;

/// **Invariant:** a text that fits inline is always `Short`, and no text contains a zero byte.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Text {
    Short(Padded),
    Long(Arc<str>),
}

/// Zero-padded bytes, aligned so that they are copied in whole words.
#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(align(8))]
pub(super) struct Padded([u8; SHORT_LEN_MAX]);

impl Text {
    pub(super) fn new(text: &str) -> Text {
        let mut bytes = [0; SHORT_LEN_MAX];
        let Some(start) = bytes.get_mut(..text.len()) else { return Text::Long(text.into()) };
        start.copy_from_slice(text.as_bytes());
        Text::Short(Padded(bytes))
    }

    pub(super) fn as_str(&self) -> &str {
        match self {
            Text::Short(_) => str::from_utf8(self.as_bytes()).unwrap_or_default(),
            Text::Long(text) => text,
        }
    }

    #[inline]
    fn as_bytes(&self) -> &[u8] {
        match self {
            Text::Short(Padded(bytes)) => {
                let zeros = u128::from_le_bytes(*bytes).leading_zeros() / u8::BITS;
                &bytes[..SHORT_LEN_MAX - zeros as usize]
            }
            Text::Long(text) => text.as_bytes(),
        }
    }
}

/// Orders like `str`, because records sort their members by name.
impl Ord for Text {
    #[inline]
    fn cmp(&self, other: &Text) -> Ordering {
        match (self, other) {
            (Text::Short(a), Text::Short(b)) => {
                u128::from_be_bytes(a.0).cmp(&u128::from_be_bytes(b.0))
            }
            _ => self.as_bytes().cmp(other.as_bytes()),
        }
    }
}

impl PartialOrd for Text {
    #[inline]
    fn partial_cmp(&self, other: &Text) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for Text {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write(self.as_bytes());
        // UTF-8 never contains this byte, so it marks the end.
        state.write_u8(0xff);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inline_and_shared_texts_compare_like_strings() {
        let ends = |len| ["a", "z", "az", "za", "é", "語"].map(|end| "m".repeat(len) + end);
        let texts: Vec<String> = (0..SHORT_LEN_MAX + 2).flat_map(ends).collect();
        for a in &texts {
            assert_eq!(Text::new(a).as_str(), a);
            for b in &texts {
                assert_eq!(Text::new(a).partial_cmp(&Text::new(b)), Some(a.cmp(b)), "{a} {b}");
                assert_eq!(Text::new(a) == Text::new(b), a == b, "{a} {b}");
            }
        }
    }
}
