//! Tests that files of every released format can be read without loss. `formats/README.md` says how
//! each fixture was written.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hustings::record::{HardState, Member, Record, RecordId};
use hustings::storage::FileStorage;
use hustings::storage::Storage;
use hustings::types::{ClusterHash, ClusterId, DiskId, GroupId, Incarnation, Term};

use crate::support::bench::node;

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

        let stored: serde_json::Value = serde_json::from_str(&text).expect("JSON");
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
