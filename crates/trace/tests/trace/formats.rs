//! Journals of every released format are read without loss.

use std::collections::BTreeSet;
use std::path::PathBuf;

use hustings_trace::{Fact, Reader};
use serde_json::Value;

use crate::support::root;

const JOURNALS: [(&str, u64); 5] = [
    ("journal-v1", 1),
    ("journal-v2", 2),
    ("journal-v2-reports", 2),
    ("journal-v2-work", 2),
    ("journal-v2-jobs", 2),
];

/// The expected counts come from the archive's lines, as `zcat` prints them.
#[test]
fn an_archive_keeps_its_attempts_and_markers() {
    let file = fixture("journal-v2-archive").join("hustings.journal.archive.gz");
    let mut facts = Vec::new();
    Reader::new().read_file(file, &mut |read| facts.push(read.expect("no flaw").fact));

    let count = |is_wanted: fn(&Fact) -> bool| facts.iter().filter(|it| is_wanted(it)).count();
    assert_eq!(count(|it| matches!(it, Fact::Started { .. })), 2);
    assert_eq!(count(|it| matches!(it, Fact::Thinned { is_steady: true, .. })), 7);
    assert_eq!(count(|it| matches!(it, Fact::JobAttempt(run) if run.outcome == "failed")), 33);
    assert_eq!(count(|it| matches!(it, Fact::JobAttempt(run) if run.outcome == "succeeded")), 136);
}

#[test]
fn every_line_of_each_journal_version_is_read() {
    for (format, version) in JOURNALS {
        for node in ["a", "b", "c"] {
            let file = fixture(format).join(format!("{node}.journal"));
            let mut records = Vec::new();
            Reader::new().read_file(&file, &mut |read| records.push(read.expect("no flaw")));
            let read = BTreeSet::from_iter(
                records
                    .iter()
                    .map(|it| (it.source.line, it.local, it.sequence, it.term, &*it.who.node)),
            );

            let text = std::fs::read_to_string(&file).expect("a fixture");
            assert!(text.lines().count() > 20, "{file:?}");
            for (number, line) in (1..).zip(text.lines()) {
                let line: Value = serde_json::from_str(line).expect("JSON");
                assert_eq!(line["v"], version);

                let Some(event) = line.get("event") else { continue };
                let [at, sequence, term] =
                    ["at", "sequence", "term"].map(|key| event[key].as_u64());
                assert!(read.contains(&(number, at, sequence, term, node)), "{file:?}: {line}");
            }
        }
    }
}

fn fixture(format: &str) -> PathBuf {
    root().join("tests/storage/formats").join(format)
}
