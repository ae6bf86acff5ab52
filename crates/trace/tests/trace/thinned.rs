//! The verdicts of `check` on thinned journals. The rules still hold if idle time was thinned. They
//! are unprovable if a loop of work failures or of member restarts was thinned.
//!
//! A journal that reaches its size limit is *thinned*: one marker replaces a series of repetitive
//! lines, and sums them up.

use std::assert_matches;
use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use hustings::Leadership;
use hustings::observer::journal::Journal;
use hustings::testing::TestCluster;
use hustings_trace::{Fact, Outcome, Overall, Reader, Record, Verdict};
use serde_json::json;
use tempfile::TempDir;
use tokio::time::sleep;

use crate::support::samples;

const SECOND: Duration = Duration::from_secs(1);
/// The `strict` argument of `Outcome::overall`: a rule that no record exercises counts as holding.
const NOT_STRICT: bool = false;

struct Group {
    cluster: TestCluster,
    journals: BTreeMap<String, Journal>,
    is_broken: Arc<AtomicBool>,
    failures: Arc<AtomicU64>,
    directory: TempDir,
}

impl Group {
    /// The members have different limits, so that they thin different ranges.
    async fn start(kibibytes: [u64; 3]) -> Group {
        let directory = TempDir::new().expect("a directory");
        let mut journals = BTreeMap::new();
        for (node, limit) in ["node-0", "node-1", "node-2"].into_iter().zip(kibibytes) {
            let journal = Journal::create_within(directory.path().join(node), limit * 1024);
            journals.insert(node.to_owned(), journal.expect("it opens"));
        }

        let observers = journals.clone();
        let cluster = TestCluster::builder(3).configure(move |node, builder| {
            builder.tolerate_pauses(2 * SECOND).observer(observers[node.as_str()].clone())
        });

        let is_broken = Arc::new(AtomicBool::new(false));
        let failures = Arc::new(AtomicU64::new(0));
        let shared = (is_broken.clone(), failures.clone());
        let cluster = cluster.start(move |lead: Leadership| {
            let (is_broken, failures) = shared.clone();
            async move {
                while lead.is_valid() {
                    if is_broken.load(Ordering::Relaxed) {
                        failures.fetch_add(1, Ordering::Relaxed);
                        return Err("no database".into());
                    }
                    sleep(SECOND).await;
                }
                Ok(())
            }
        });
        Group {
            cluster: cluster.await.expect("it starts"),
            journals,
            is_broken,
            failures,
            directory,
        }
    }

    /// Advances virtual time. Flushes each minute, so that the journals' writers, which run in real
    /// time, keep up.
    async fn run_for_minutes(&self, minutes: u32) {
        for _ in 0..minutes {
            sleep(60 * SECOND).await;
            self.journals.values().for_each(|journal| journal.flush().expect("a sound disk"));
        }
    }

    fn records(&self) -> Vec<Record> {
        let (mut reader, mut records) = (Reader::new(), Vec::new());
        for file in fs::read_dir(self.directory.path()).expect("a directory") {
            let path = file.expect("a file").path();
            reader.read_file(path, &mut |read| records.push(read.expect("no flaw")));
        }
        records
    }
}

fn check<'a>(records: impl IntoIterator<Item = &'a Record>) -> Outcome {
    Outcome::of(|each| records.into_iter().for_each(|record| each(Ok(record.clone()))))
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn check_holds_across_thinned_idle_time() {
    let group = Group::start([64, 72, 80]).await;
    group.run_for_minutes(5).await;
    group.cluster.kill(group.cluster.leader().await).await;
    group.run_for_minutes(10).await;

    let records = group.records();

    assert!(records.iter().any(|it| matches!(it.fact, Fact::Thinned { is_steady: true, .. })));
    let outcome = check(&records);
    assert_eq!(outcome.overall(NOT_STRICT), Overall::Holds, "{outcome}");
    assert_eq!(outcome.reports[0].leaderships, 2);
}

/// Makes the work fail at every start for `minutes`. The thinned journals must still count every
/// failure.
async fn assert_failure_loop_is_thinned(kibibytes: [u64; 3], minutes: u32) {
    let group = Group::start(kibibytes).await;
    group.run_for_minutes(1).await;
    group.is_broken.store(true, Ordering::Relaxed);
    group.run_for_minutes(minutes).await;
    group.is_broken.store(false, Ordering::Relaxed);
    group.run_for_minutes(1).await;

    let records = group.records();

    let failures = records.iter().map(|record| match &record.fact {
        Fact::WorkOutcome { failure: Some(_), .. } => 1,
        Fact::Thinned { failures, .. } => *failures,
        _ => 0,
    });
    assert_eq!(failures.sum::<u64>(), group.failures.load(Ordering::Relaxed));
    assert_eq!(records.iter().filter(|it| matches!(it.fact, Fact::Started { .. })).count(), 3);
    // An upper bound, not an exact count: thinning must keep the journals small.
    assert!(records.len() < 100_000, "{}", records.len());

    let outcome = check(&records);
    assert_unprovable(&outcome);
    assert!(outcome.to_string().contains("a loop that node-1's journal thinned"), "{outcome}");
}

fn assert_unprovable(outcome: &Outcome) {
    for judgement in &outcome.reports[0].judgements {
        assert_matches!(judgement.verdict, Verdict::Unprovable { .. }, "{outcome}");
    }
}

#[test]
fn the_stored_archives_of_a_restart_loop_open() {
    let (mut reader, mut records) = (Reader::new(), Vec::new());
    for node in ["a", "b", "c"] {
        let file = format!(
            "../../../../../tests/storage/formats/journal-v2-thinned/{node}.journal.archive.gz"
        );
        reader.read_file(samples::path(&file), &mut |read| records.push(read.expect("no flaw")));
    }

    let starts = records.iter().filter(|it| it.who.node == "c").map(|record| match record.fact {
        Fact::Started { .. } => 1,
        Fact::Thinned { restarts, .. } => restarts,
        _ => 0,
    });
    // In the recording, `c` started once and was restarted 84 times.
    assert_eq!(starts.sum::<u64>(), 85);
    assert_unprovable(&check(&records));
}

/// Returns a marker for the events from `first` to `last`.
fn marker(first: &Record, last: &Record) -> Record {
    let line = json!({
        "v": 2,
        "run": {"cluster": "c", "group": "g", "node": "n", "incarnation": 1, "wall_unix_ns": 1, "at": 1},
        "thinned": "loop", "lasted_ns": 0, "failures": 0, "restarts": 0, "lacks_events": true,
        "terms": [first.term, last.term],
    });
    let mut fact = None;
    Reader::new().read("marker", line.to_string().as_bytes(), &mut |read| {
        fact = Some(read.expect("a marker").fact);
    });
    Record { fact: fact.expect("a record"), ..last.clone() }
}

/// Thins `len` events at every place of a recording in which all rules held.
fn assert_unprovable_wherever_thinned(files: &[&str], len: usize) {
    let mut records = samples::read(files).0;
    records.retain(|record| record.sequence.is_some());
    assert_ne!(check(&records).overall(NOT_STRICT), Overall::Violated, "{files:?}");

    for (at, range) in records.windows(len + 2).enumerate() {
        let (opening, closing) = (&range[0], &range[len + 1]);
        if range.iter().all(|record| record.who.node == opening.who.node) {
            let marker = marker(opening, closing);
            let thinned = records[..=at].iter().chain([&marker]).chain(&records[at + len + 1..]);
            assert_unprovable(&check(thinned));
        }
    }
}

#[test]
fn check_neither_accuses_nor_passes_wherever_events_are_thinned() {
    assert_unprovable_wherever_thinned(samples::JOURNALS, 3);
}

mod long {
    use super::*;

    #[tokio::test(start_paused = true)]
    #[ignore = "runs three members for two hours of virtual time"]
    async fn a_loop_keeps_its_start_and_its_count_and_check_names_what_it_lacks() {
        assert_failure_loop_is_thinned([600, 700, 800], 10).await;
        assert_failure_loop_is_thinned([16 * 1024, 12 * 1024, 8 * 1024], 2 * 60).await;
    }

    #[test]
    #[ignore = "checks thousands of journals"]
    fn check_neither_accuses_nor_passes_wherever_an_incident_is_thinned() {
        for name in
            ["contested_restart", "cut_leader", "hasty_restarts", "pause_all", "split_start"]
        {
            for len in [1, 2, 7, 40] {
                assert_unprovable_wherever_thinned(&[&format!("incidents/{name}.journal.gz")], len);
            }
        }
    }
}
