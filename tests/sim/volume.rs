//! Log and journal volume during an hour without a quorum. Both must still report the outage. Only
//! ten minutes are simulated, because the rest repeats them.

use std::time::Duration;

use hustings::config::Timing;
use hustings::event::{Event, EventKind, Outcome};
use hustings::internal::Log;
use hustings::internal::sim::{Cluster, Death, Detail};
use hustings::observer::Observer;
use hustings::observer::journal::{Journal, Repeated};
use serde_json::Value;

use crate::support::log::Buffer;
use crate::support::process;

const MINUTES: usize = 10;
/// The limit on journal bytes per hour.
const JOURNAL_MAX: usize = 5_000_000;
/// The limit on log bytes per hour. This is half of the budget: the other half is reserved for the
/// conditions that a driver logs every ten seconds.
const LOG_MAX: usize = 500_000;

/// The member under observation, with its journal, log and event counts.
struct ObservedMember {
    at: usize,
    journal: Journal,
    log: Log,
    seen: u64,
    elections: u64,
}

impl ObservedMember {
    fn record_events(&mut self, cluster: &mut Cluster) {
        let name = cluster.name(self.at).clone();
        for event in cluster.take_events().iter().filter(|event| event.who.node == name) {
            self.seen += 1;
            self.elections += u64::from(matches!(event.kind, EventKind::ElectionEnded { .. }));
            self.journal.observe(event);
            self.log.observe(event);
        }
    }
}

/// All but `survivors` members are down for ten minutes. Then one of them returns.
fn without_a_quorum(names: &[&str], survivors: usize, journal: Journal) -> ObservedMember {
    let mut cluster =
        Cluster::new(1, names, &Timing::default(), Detail::Events).expect("good names");
    (0..names.len()).for_each(|at| cluster.start(at));
    let leads = |cluster: &Cluster| (0..names.len()).any(|at| cluster.is_exclusive(at));
    assert!(cluster.run_until(Duration::from_secs(10), leads), "one leads");

    let mut observed =
        ObservedMember { at: 0, journal, log: Log::default(), seen: 0, elections: 0 };
    observed.record_events(&mut cluster);

    (survivors..names.len()).for_each(|at| cluster.crash(at, Death::Killed));
    for _ in 0..MINUTES * 60 {
        cluster.run_for(Duration::from_secs(1));
        observed.record_events(&mut cluster);
    }

    cluster.start(survivors);
    assert!(cluster.run_until(Duration::from_secs(10), leads), "one leads again");
    observed.record_events(&mut cluster);
    observed
}

#[test]
fn one_of_three_without_a_quorum_logs_little_and_records_the_recovery_in_full() {
    if process::passed_in_child() {
        return;
    }
    assert_low_volume(&["a", "b", "c"], 1);
}

mod long {
    #[test]
    #[ignore = "slow: .ci/simulate runs it"]
    fn two_of_five_without_a_quorum_log_little_and_record_the_recovery_in_full() {
        if super::process::passed_in_child() {
            return;
        }
        super::assert_low_volume(&["a", "b", "c", "d", "e"], 2);
    }
}

fn assert_low_volume(names: &[&str], survivors: usize) {
    let (file, lines) = (Buffer::default(), Buffer::default());
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(tracing::Level::INFO)
        .with_ansi(false)
        .with_writer(std::sync::Mutex::new(lines.clone()))
        .finish();
    let journal = Journal::to_writer(file.clone(), usize::MAX).expect("a journal");

    let ObservedMember { journal, seen, elections, .. } =
        tracing::subscriber::with_default(subscriber, || {
            without_a_quorum(names, survivors, journal)
        });
    journal.flush().expect("memory");
    let (journal, log) = (file.text(), lines.text());

    assert!(elections > 1_000, "{elections} elections: it would show nothing");
    let per_hour = |bytes: usize| bytes * 60 / MINUTES;
    let (of_journal, of_log) = (per_hour(journal.len()), per_hour(log.len()));
    assert!(of_journal < JOURNAL_MAX, "the journal: {of_journal} bytes an hour");
    assert!(of_log < LOG_MAX, "the log: {of_log} bytes an hour");

    let (events, repeats) = read_back(journal.as_bytes());
    let repeated: u64 = repeats.iter().map(|repeated| repeated.events).sum();
    assert_eq!(events.len() as u64 + repeated, seen, "each is written or counted");
    assert!(repeats.len() >= MINUTES - 2, "once a minute: {}", repeats.len());
    assert!(log.contains("times in 60s: "), "{log}");
    assert_recovery_complete(&events);
}

fn read_back(journal: &[u8]) -> (Vec<Event>, Vec<Repeated>) {
    let (mut events, mut repeats) = (Vec::new(), Vec::new());
    for text in std::str::from_utf8(journal).expect("text").lines() {
        let line: Value = serde_json::from_str(text).expect(text);
        if let Some(event) = line.get("event") {
            events.push(serde_json::from_value(event.clone()).expect(text));
        } else if let Some(repeated) = line.get("repeated") {
            repeats.push(serde_json::from_value(repeated.clone()).expect(text));
        } else {
            assert!(line["run"].is_object(), "events are missing: {text}");
        }
    }
    (events, repeats)
}

/// Asserts that no event after the last failed election was suppressed as a repetition.
fn assert_recovery_complete(events: &[Event]) {
    let failed = |event: &Event| {
        let EventKind::ElectionEnded { outcome, .. } = event.kind else { return false };
        outcome == Outcome::QuorumUnreachable
    };
    let last = &events[events.iter().rposition(failed).expect("some elections failed") + 1..];

    assert!(last.iter().any(|event| matches!(event.kind, EventKind::ElectionStarted { .. })));
    assert!(last.iter().any(|event| event.leader.is_some()));
    let numbers: Vec<u64> = last.iter().map(|event| event.sequence).collect();
    assert!(numbers.windows(2).all(|two| two[1] == two[0] + 1), "gaps: {numbers:?}");
}
