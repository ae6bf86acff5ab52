//! Detects from a file's first bytes how it is packed.

use super::protobuf;

const ZSTD: &[u8] = b"\x28\xb5\x2f\xfd";

/// The outermost layer of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Gzip,
    /// Also with a length before each frame, as the collector's file exporter writes it.
    Zstd,
    Tar,
    Protobuf,
    /// Anything else. Some of its lines may be journal lines or spans.
    Text,
}

impl Format {
    pub(super) fn of(head: &[u8]) -> Format {
        let has = |at: usize, bytes: &[u8]| head.get(at..).is_some_and(|it| it.starts_with(bytes));
        if has(257, b"ustar") {
            Format::Tar
        } else if has(0, b"\x1f\x8b") {
            Format::Gzip
        } else if has(0, ZSTD) || has(4, ZSTD) || has(1, b"\x2a\x4d\x18") {
            // A frame, a frame after a four-byte length, or a skippable frame.
            Format::Zstd
        } else if is_binary(head) && protobuf::is_export_start(head) {
            Format::Protobuf
        } else {
            Format::Text
        }
    }
}

/// Whether a text has the keys of a journal or an export, and not the `level` of a JSON log. If
/// such a file cannot be read, evidence is missing.
pub(super) fn has_evidence_keys(head: &[u8]) -> bool {
    const KEYS: [&str; 5] =
        ["\"v\":", "\"resourceSpans\"", "\"batches\"", "\"spans\"", "{\"data\":"];
    let text = String::from_utf8_lossy(head);
    KEYS.iter().any(|key| text.contains(key)) && !text.contains("\"level\"")
}

/// Whether `head` has a control character other than white space, ESC or a record separator.
fn is_binary(head: &[u8]) -> bool {
    head.iter().any(|byte| *byte < b' ' && !b"\t\n\x0c\r\x1b\x1e".contains(byte))
}
