//! Fuzzes the reader of journals and traces. Each record and each flaw names a line of the input.

use hustings_trace::Reader;

const GZIP: [u8; 2] = [0x1f, 0x8b];

pub(crate) fn check(data: &[u8]) {
    let lines = data.split(|byte| *byte == b'\n').count() as u64;
    Reader::new().read("fuzz", data, &mut |read| {
        let (line, text) = match read {
            Ok(record) => (record.source.line, record.source.to_string()),
            Err(flaw) => (flaw.line, flaw.to_string()),
        };
        assert!(text.starts_with("fuzz:"), "{text}");
        assert!(line <= lines || data.starts_with(&GZIP), "{text}, of {lines} lines");
    });
}
