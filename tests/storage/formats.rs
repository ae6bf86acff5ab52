//! Tests that files of every released format can be read without loss. `formats/README.md` says how
//! each fixture was written.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hustings::observer::journal::{self, Line};
use hustings::record::{HardState, Member, Record, RecordId};
use hustings::storage::FileStorage;
use hustings::storage::Storage;
use hustings::types::{ClusterHash, ClusterId, DiskId, GroupId, Incarnation, Term};
use serde_json::Value;

use crate::support::bench::node;

const JOURNALS: [(&str, u64); 5] = [
    ("journal-v1", 1),
    ("journal-v2", 2),
    ("journal-v2-reports", 2),
    ("journal-v2-work", 2),
    ("journal-v2-jobs", 2),
];

#[test]
fn a_state_file_of_version_1_opens() {
    assert_opens("state-v1", "group-g0.state", 1);
}

#[test]
fn a_shared_state_file_opens() {
    assert_opens("shared-v1", "groups.state", 12);
}

/// `src/app/jobs/tests/table.rs` decodes the table.
#[test]
fn a_state_file_keeps_its_job_table() {
    let directory = tempfile::tempdir().expect("a directory");
    let stored = fixture("jobs-v1-restarted");
    let file = "group-main.state";
    std::fs::copy(stored.join(file), directory.path().join(file)).expect("a fixture");

    let state = open(directory.path()).load(&GroupId::new("main").expect("a name"));
    let record = state.expect("it loads").and_then(|state| state.record).expect("a record");
    assert_eq!(record.proclaimed, std::fs::read(stored.join("table.json")).expect("a fixture"));
}

/// The expected counts come from the archive's lines, as `zcat` prints them.
#[cfg(feature = "trace")]
#[test]
fn an_archive_keeps_its_attempts_and_markers() {
    use hustings_trace::{Fact, Reader};

    let file = fixture("journal-v2-archive").join("hustings.journal.archive.gz");
    let mut facts = Vec::new();
    Reader::new().read_file(file, &mut |read| facts.push(read.expect("no flaw").fact));

    let count = |is_wanted: fn(&Fact) -> bool| facts.iter().filter(|it| is_wanted(it)).count();
    assert_eq!(count(|it| matches!(it, Fact::Started { .. })), 2);
    assert_eq!(count(|it| matches!(it, Fact::Thinned { is_steady: true, .. })), 7);
    assert_eq!(count(|it| matches!(it, Fact::JobAttempt(run) if run.outcome == "failed")), 33);
    assert_eq!(count(|it| matches!(it, Fact::JobAttempt(run) if run.outcome == "succeeded")), 136);
}

/// A gap in the events that were read would leave `check` without a verdict.
#[cfg(feature = "cli")]
#[test]
fn the_cli_checks_and_explains_an_archive() {
    for (command, expected) in [("check", "  holds       L4"), ("explain", "OSError: no database")]
    {
        let mut cli = std::process::Command::new(env!("CARGO_BIN_EXE_hustings"));
        let output =
            cli.arg(command).arg(fixture("journal-v2-archive")).output().expect("it starts");

        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stdout).contains(expected), "{output:?}");
    }
}

#[test]
fn a_drain_marker_is_read_and_is_written_again_after_the_directory_was_lost() {
    let root = tempfile::tempdir().expect("a directory");
    let directory = root.path().join("a");
    std::fs::create_dir(&directory).expect("a directory");
    for (format, file) in [("state-v1", "group-g0.state"), ("drained-v1", "drained")] {
        std::fs::copy(fixture(format).join(file), directory.join(file)).expect("a fixture");
    }
    let mut storage = open(&directory);
    assert!(storage.load_drained().expect("it loads"));
    assert_eq!(storage.load(&group(0)).expect("it loads"), Some(state(0, 41)));
    if cfg!(unix) {
        std::fs::remove_dir_all(&directory).expect("it is deleted");
        storage.start_over(&[(group(0), state(0, 41))]).expect("it starts over");
    }
    drop(storage);
    assert!(open(&directory).load_drained().expect("it loads"));
    assert!(open(&directory).save_drained(false).expect("it saves"));
    assert!(!open(&directory).load_drained().expect("it loads"));
}

#[test]
fn every_line_of_each_journal_version_is_read() {
    for (format, version) in JOURNALS {
        for file in journals(format) {
            let text = std::fs::read_to_string(&file).expect("a fixture");
            let lines: Vec<Line> = journal::read(&file)
                .expect("it opens")
                .map(|line| line.expect("it is read"))
                .collect();
            assert!(lines.len() > 20 && lines.len() == text.lines().count(), "{file:?}");
            for (line, raw) in lines.iter().zip(text.lines()) {
                let raw: Value = serde_json::from_str(raw).expect("JSON");
                assert_eq!(raw["v"], version);
                assert_eq!(matches!(line, Line::Event(_)), raw["event"].is_object(), "{raw}");
                let Line::Event(event) = line else { continue };
                let read = serde_json::to_value(event).expect("JSON");
                // Version 1 has other names for the rest, which `journal.rs` compares kind by kind.
                let same: &[&str] =
                    if version == 1 { &["/at", "/sequence", "/term", "/who/node"] } else { &[""] };
                for field in same {
                    assert_eq!(
                        read.pointer(field).expect(field),
                        raw["event"].pointer(field).expect(field)
                    );
                }
            }
        }
    }
}

/// The CLI has a reader of its own.
#[cfg(feature = "cli")]
#[test]
fn the_cli_explains_each_journal_version() {
    for (format, _) in JOURNALS {
        for (command, expected) in
            [(&["why", "--term", "2"][..], "CRASH of "), (&["check"], "  holds       S1")]
        {
            let mut cli = std::process::Command::new(env!("CARGO_BIN_EXE_hustings"));
            let output = cli.args(command).args(journals(format)).output().expect("it starts");
            assert!(output.status.success() && output.stderr.is_empty(), "{format}: {output:?}");
            assert!(
                String::from_utf8_lossy(&output.stdout).contains(expected),
                "{format}: {output:?}"
            );
        }
    }
}

#[cfg(feature = "cli")]
#[test]
fn the_cli_reads_the_reports_about_work() {
    let mut cli = std::process::Command::new(env!("CARGO_BIN_EXE_hustings"));
    let output = cli.args(["why", "--json"]).args(journals("journal-v2-work")).output();
    let report = String::from_utf8(output.expect("it starts").stdout).expect("UTF-8");
    for code in ["work_failed", "work_stalled", "work_finished", "drain_limit"] {
        assert!(report.contains(&format!("\"{code}\"")), "{code}: {report}");
    }
}

#[cfg(feature = "cli")]
#[test]
fn the_cli_reads_the_attempts_of_jobs() {
    let mut cli = std::process::Command::new(env!("CARGO_BIN_EXE_hustings"));
    let output = cli.args(["why", "--json"]).args(journals("journal-v2-jobs")).output();
    let report: Value = serde_json::from_slice(&output.expect("it starts").stdout).expect("JSON");

    let failure = &report["state"]["jobs"]["failures"][0];
    assert_eq!(failure["outcome"], "unknown", "{report}");
    assert!(failure["gave_up"] == true && failure["cleared"].is_string(), "{report}");
}

#[cfg(feature = "agent")]
#[tokio::test]
async fn a_stored_task_keeps_its_fields_and_its_failed_attempts() {
    use hustings::agent::{Attempt, Retry, Task};

    let settings = hustings::Settings::default()
        .with_variables([("HUSTINGS_SINGLE", "1"), ("HUSTINGS_VOLATILE", "1")]);
    let builder = settings.expect("valid").builder().expect("valid");
    let elector = builder.start().await.expect("it starts");
    let lead = elector.campaign().await.expect("it leads");

    for (format, has_run_twice) in [
        ("task-v1", false),
        ("task-v1-attempts", true),
        ("task-v1-started", true),
        ("task-v1-stored", true),
    ] {
        let text = std::fs::read_to_string(fixture(format).join("task.json")).expect("a fixture");
        let task: Task = serde_json::from_str(&text).expect("it loads");

        let stored: Value = serde_json::from_str(&text).expect("JSON");
        let saved = serde_json::to_value(&task).expect("it saves");
        for (field, value) in stored.as_object().expect("an object") {
            assert_eq!(&saved[field], value, "{format}");
        }

        let save = async |_| Ok(());
        let attempt =
            task.attempt_stored(&lead, "book", Retry::times(1), save, async |_| Ok(())).await;
        let gave_up = matches!(attempt.expect("it still leads"), Attempt::GaveUp { .. });
        assert_eq!(gave_up, has_run_twice, "{format}");
    }
}

#[cfg(feature = "agent")]
#[test]
fn a_stored_task_without_an_announcement_time_is_saved_unchanged() {
    let stored =
        r#"{"id":"a","context":{"failed/book":"2 1798262431000001"},"announced_unix_us":null}"#;

    let task: hustings::agent::Task = serde_json::from_str(stored).expect("it loads");

    assert_eq!(serde_json::to_string(&task).expect("it saves"), stored);
}

/// Every field is read from a copy of the fixture, and a save to it survives a restart.
fn assert_opens(format: &str, file: &str, groups: u64) {
    let directory = tempfile::tempdir().expect("a directory");
    std::fs::copy(fixture(format).join(file), directory.path().join(file)).expect("a fixture");
    for term in [41, 42] {
        let mut storage = open(directory.path());
        for number in 0..groups {
            assert_eq!(storage.load(&group(number)).expect("it loads"), Some(state(number, term)));
        }
        let next: Vec<_> =
            (0..groups).map(|number| (group(number), state(number, term + 1))).collect();
        storage.save(&next).expect("it saves");
    }
}

fn fixture(format: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/storage/formats").join(format)
}

fn journals(format: &str) -> [PathBuf; 3] {
    ["a", "b", "c"].map(|node| fixture(format).join(format!("{node}.journal")))
}

fn group(number: u64) -> GroupId {
    GroupId::new(format!("g{number}")).expect("a name")
}

/// The state of a fixture's group in a term. No two fields have the same value.
fn state(group: u64, term: u64) -> HardState {
    let member = |(name, disk, voter)| Member { node: node(name), disk: DiskId(disk), voter };
    let mut state = HardState::new(DiskId(7 << 100), Duration::from_millis(450));
    state.incarnation = Incarnation(3);
    state.votes_above = Some(Term(5));
    state.cluster_hash = ClusterHash(u64::MAX - group);
    state.term = Term(term);
    state.voted_for = Some(node("b"));
    state.record = Some(Arc::new(Record {
        id: RecordId { term: Term(39), index: 17 },
        parent: RecordId { term: Term(38), index: 16 },
        members: [("a", 7 << 100, true), ("b", 8, true), ("c", 9, false)].map(member).to_vec(),
        proclaimed: format!("value of g{group}").into(),
    }));
    state
}

fn open(directory: &Path) -> FileStorage {
    FileStorage::open(directory, &ClusterId::new("demo").expect("a name"), &node("a"))
        .expect("it opens")
}
