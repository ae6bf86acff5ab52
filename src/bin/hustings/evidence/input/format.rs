//! Detects a file's format from its first bytes, and describes unsupported formats.

use super::protobuf;

const ZSTD: &[u8] = b"\x28\xb5\x2f\xfd";
const UTF_32: &str = "it looks like UTF-32; convert it with `iconv -f UTF-32 -t UTF-8`";

/// The magic bytes of unsupported binary formats, each with a message.
const SIGNATURES: &[(&[u8], &str)] = &[
    (b"PK\x03\x04", "it looks like a zip archive; unpack it with `unzip` and pass the directory"),
    (b"\xfd7zXZ\0", "it looks like xz; unpack it with `xz -d`"),
    (b"BZh", "it looks like bzip2; unpack it with `bzip2 -d`"),
    (b"7z\xbc\xaf", "it looks like a 7z archive; unpack it with `7z x` and pass the directory"),
    (b"Rar!\x1a", "it looks like a RAR archive; unpack it with `unrar x` and pass the directory"),
    (b"\x04\x22\x4d\x18", "it looks like LZ4; unpack it with `lz4 -d`"),
    (b"\xff\x06\0\0sNaPpY", "it looks like Snappy; unpack it first"),
    (b"PAR1", "it looks like Parquet; query the backend with --tempo, or export OTLP JSON"),
    (b"LPKSHHRH", "it looks like a journald file; export it with `journalctl -o cat --file`"),
    (b"SQLite format", "it looks like a SQLite database; pass journals or exported spans"),
    (b"%PDF", "it looks like PDF; pass journals or exported spans"),
    (b"\x89PNG", "it looks like a picture; pass journals or exported spans"),
    (b"\xff\xfe\0\0", UTF_32),
    (b"\0\0\xfe\xff", UTF_32),
];

/// Substrings that identify unsupported text formats, each with a message. The first match wins.
const TEXT_MARKERS: &[(&[&str], &str)] = &[
    (
        &["\"localEndpoint\"", "\"binaryAnnotations\""],
        "it looks like Zipkin JSON; export OTLP JSON instead",
    ),
    (&["\"resourceMetrics\""], "it looks like OTLP metrics; export the traces pipeline instead"),
    (&["\"resourceLogs\""], "it looks like OTLP logs; export the traces pipeline instead"),
    (
        &["\"resource_spans\""],
        "it looks like OTLP with snake_case names; export OTLP JSON or protobuf instead",
    ),
    (
        &["\"rootServiceName\""],
        "it looks like a Tempo search result; use --tempo, or download the traces",
    ),
    (&["\"traceEvents\""], "it looks like a Chrome trace; export OTLP JSON instead"),
    (
        &["ResourceSpans #", "Span #0", "\"SpanContext\"", "\"trace_state\""],
        "it looks like the output of a console or debug exporter; use the collector's file exporter",
    ),
    (&["m{\x1b["], "it looks like JSON with colours; write it again with `jq -M`"),
    (
        &[
            r#"{\"v\":1,"#,
            r#"{\"v\":2,"#,
            r#"\"resourceSpans\""#,
            r#"\"batches\""#,
            r#"\"spanID\""#,
        ],
        "it looks like JSON inside strings; extract it with `jq -r`",
    ),
];

/// Like `TEXT_MARKERS`, for files that are not JSON. A prompt in JSON may hold any of these.
const MARKUP_MARKERS: &[(&[&str], &str)] = &[
    (
        &["<html", "<!doctype html", "<!DOCTYPE html"],
        "it looks like HTML; download the trace as JSON, or use --jaeger or --tempo",
    ),
    (&["<?xml", "<svg"], "it looks like XML; pass journals or exported spans"),
    (&["# TYPE "], "it looks like Prometheus metrics; pass journals or exported spans"),
];

/// The outermost layer of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Gzip,
    /// Also with a length before each frame, as the collector's file exporter writes it.
    Zstd,
    Tar,
    Protobuf,
    Utf16 {
        /// The byte order mark to prepend for the decoder; empty if the file has one.
        missing_bom: &'static [u8],
    },
    /// An unsupported format, with a description and a remedy.
    Other(&'static str),
    /// Anything else. Some of its lines may be journal lines or spans.
    Text,
}

impl Format {
    pub(super) fn of(head: &[u8]) -> Format {
        let has = |at: usize, bytes: &[u8]| head.get(at..).is_some_and(|it| it.starts_with(bytes));
        let zeros = |from: usize| head.iter().skip(from).step_by(2).filter(|it| **it == 0).count();
        // Journals and spans are nearly all ASCII, so in UTF-16 every second byte is zero.
        let is_wide = |high: usize| zeros(high) > head.len() / 4 && zeros(1 - high) == 0;
        if has(257, b"ustar") {
            Format::Tar
        } else if has(0, b"\x1f\x8b") {
            Format::Gzip
        } else if has(0, ZSTD) || has(4, ZSTD) || has(1, b"\x2a\x4d\x18") {
            // A frame, a frame after a four-byte length, or a skippable frame.
            Format::Zstd
        } else if let Some((_, what)) = SIGNATURES.iter().find(|(bytes, _)| has(0, bytes)) {
            Format::Other(what)
        } else if has(0, b"\xff\xfe") || has(0, b"\xfe\xff") {
            Format::Utf16 { missing_bom: b"" }
        } else if is_wide(1) {
            Format::Utf16 { missing_bom: b"\xff\xfe" }
        } else if is_wide(0) {
            Format::Utf16 { missing_bom: b"\xfe\xff" }
        } else if is_binary(head) && protobuf::is_export_start(head) {
            Format::Protobuf
        } else {
            Format::Text
        }
    }
}

/// Describes a file without events, with a remedy. `None` if it looks like a journal or spans.
pub(super) fn guess(head: &[u8]) -> Option<&'static str> {
    let text = String::from_utf8_lossy(head);
    let text = text.trim_start_matches('\u{feff}').trim();
    let has = |marks: &[&str]| marks.iter().any(|mark| text.contains(mark));
    let columns = |mark: char| text.lines().take(2).all(|line| line.matches(mark).count() > 1);
    let is_json = text.starts_with(['{', '['])
        && (text.contains("\":") || !text.contains(char::is_alphabetic));
    let mut markers = TEXT_MARKERS.iter().chain(if is_json { &[] } else { MARKUP_MARKERS });

    Some(if let Some((_, what)) = markers.find(|(marks, _)| has(marks)) {
        what
    } else if text.is_empty() {
        "it is empty"
    } else if is_binary(head) && text.starts_with("hustings") {
        "it looks like a member's state file; read its directory with `hustings disk show`"
    } else if is_binary(head) {
        "it looks like binary data; pass journals or exported spans"
    } else if has(&["\"v\":", "\"resourceSpans\"", "\"batches\"", "\"spans\"", "{\"data\":"])
        && !has(&["\"level\""])
    {
        // The keys of a journal or an export, without the `level` of a JSON log.
        return None;
    } else if is_json {
        "it looks like other JSON, or a JSON log; pass journals, or spans as OTLP or Jaeger JSON"
    } else if [',', ';', '\t'].into_iter().any(columns) {
        "it looks like CSV; export the traces as JSON instead"
    } else {
        "it looks like plain text or a log; pass the members' journals, or exported spans"
    })
}

/// Whether `head` has a control character other than white space, ESC or a record separator.
fn is_binary(head: &[u8]) -> bool {
    head.iter().any(|byte| *byte < b' ' && !b"\t\n\x0c\r\x1b\x1e".contains(byte))
}
