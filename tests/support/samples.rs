//! Reads the compressed journals and spans in `crates/trace/tests/trace/samples`.

use std::fs::File;
use std::io::Read;
use std::path::PathBuf;

use flate2::read::GzDecoder;
use hustings_trace::{Flaw, Reader, Record};

pub const JOURNALS: &[&str] = &["a.journal.gz", "b.journal.gz", "c.journal.gz"];
/// The spans of one run, in each backend's format.
pub const SPANS: &[&str] =
    &["otlp.jsonl.gz", "jaeger.json.gz", "tempo-v1.jsonl.gz", "tempo-v2.jsonl.gz"];

pub fn path(file: &str) -> PathBuf {
    super::root().join("crates/trace/tests/trace/samples").join(file)
}

/// Parses sample files into records and read errors.
pub fn read(files: &[&str]) -> (Vec<Record>, Vec<Flaw>) {
    let mut records = Vec::new();
    let mut flaws = Vec::new();
    let mut reader = Reader::new();
    for file in files {
        reader.read_file(path(file), &mut |read| match read {
            Ok(record) => records.push(record),
            Err(flaw) => flaws.push(flaw),
        });
    }
    (records, flaws)
}

/// Returns the decompressed text of a sample.
pub fn plain(file: &str) -> String {
    let mut text = String::new();
    let file = File::open(path(file)).expect("a sample");
    GzDecoder::new(file).read_to_string(&mut text).expect("text");
    text
}
