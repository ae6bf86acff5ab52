//! Leader a hands over to b in order to shut down, and exits 116 ms after b is established.

use std::sync::Arc;
use std::time::Duration;

use hustings_trace::internal::explain::{IncidentKind, Status};
use hustings_trace::{Fact, Record, Role, Who};

use super::incidents::{findings, history, records, whole};

const JOURNAL: &str = "slow_exit.journal";

fn is_exit(record: &Record) -> bool {
    matches!(record.fact, Fact::Stopped { .. } | Fact::RoleChanged { to: Role::Stopped, .. })
}

fn delayed(record: &Record, milliseconds: u64) -> Record {
    let delay = |nanos| nanos + milliseconds * 1_000_000;
    Record { wall: record.wall.map(delay), local: record.local.map(delay), ..record.clone() }
}

/// Returns the recording without a's exit, and the records of that exit.
fn split_off_exit() -> (Vec<Record>, Vec<Record>) {
    records(JOURNAL).into_iter().partition(|record| !is_exit(record))
}

/// Counts the incidents of a that are not part of a leader change.
fn separate_incidents(records: Vec<Record>) -> usize {
    let history = history(records).expect("a group");
    let incidents = history.incidents().iter();
    incidents.filter(|it| matches!(&it.kind, IncidentKind::Member(node) if *node == "a")).count()
}

#[test]
fn why_shows_the_handover_and_its_gap() {
    for sample in [JOURNAL, "slow_exit.spans"] {
        let (_, review) = whole(sample);

        assert_eq!(findings(&review), ["planned a"], "{sample}\n{review}");
        let gap = review.outage.expect("a time without a leader").at_most;
        assert!((140..160).contains(&gap.as_millis()), "{sample}\n{review}");
        assert_eq!(review.state.status, Status::Degraded, "{sample}\n{review}");
    }
}

#[test]
fn a_stall_before_the_exit_is_an_incident_of_its_own() {
    let (mut all, exit) = split_off_exit();
    let stall = Fact::Paused { lag: Duration::from_millis(300) };
    all.push(Record { fact: stall, ..delayed(&exit[0], 300) });
    all.push(delayed(&exit[1], 310));

    assert_eq!(separate_incidents(all), 1);
}

#[test]
fn a_crash_in_place_of_the_exit_is_an_incident_of_its_own() {
    let (mut all, exit) = split_off_exit();
    // Any record will do, to show that a was still running after the leader change.
    all.push(Record { fact: Fact::PeerRegained { peer: "c".into() }, ..exit[0].clone() });
    all.push(restart(&exit[0], 2));

    assert_eq!(separate_incidents(all), 1);
}

#[test]
fn restarts_that_crash_are_an_incident_of_their_own() {
    let (mut all, exit) = split_off_exit();
    let restarts = [restart(&exit[0], 2), restart(&exit[0], 3)];
    all.extend(exit.into_iter().chain(restarts));

    assert_eq!(separate_incidents(all), 1);
}

/// Returns the start of a later process of a. They follow `exit` at intervals of 100 ms.
fn restart(exit: &Record, incarnation: u64) -> Record {
    Record {
        who: Arc::new(Who { incarnation, start: Some(incarnation), ..Who::clone(&exit.who) }),
        sequence: Some(1),
        fact: Fact::Started { amnesiac: false, quarantine: Duration::ZERO, last: None },
        state: None,
        ..delayed(exit, (incarnation - 1) * 100)
    }
}
