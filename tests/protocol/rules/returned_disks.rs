//! Rules D2 and V17 of `src/properties.md`: a disk that a record has replaced takes a new id.
//! Unless it leads, the node `a` runs on such a disk, and its own record still names it.

use std::sync::Arc;
use std::time::Duration;

use crate::support::bench::*;
use hustings::event::{Alarm, Counted, Event, EventKind};
use hustings::message::{Identity, Reason, ReplyBody, Verdict};
use hustings::node::{Input, Output};
use hustings::record::Record;
use hustings::types::{DiskId, Incarnation};

const OTHER_DISK: DiskId = DiskId(77);

fn record_naming(disk: DiskId, term: u64, index: u64) -> Record {
    let mut record = record_of("abc", term, index);
    record.members[0].disk = disk;
    record
}

/// Delivers a record from the leader `b`, which has committed it.
fn commit(a: &mut Bench, record: Record) -> Output {
    let (b, id) = (a.peer("b"), record.id);
    a.ask(&b, id.term.0, append_entries(Some(record), Some(id)))
}

fn disk(a: &Bench) -> DiskId {
    a.node.hard_state().disk
}

/// Returns `a` after it has taken a new id in term 2, and that id was admitted.
fn readmitted() -> Bench {
    let mut a = abc().start();
    commit(&mut a, record_naming(OTHER_DISK, 2, 3));
    a.tick();

    let record = record_naming(disk(&a), 2, 4);
    commit(&mut a, record.clone());
    commit(&mut a, record);
    assert!(!a.node.is_amnesiac());
    a
}

#[test]
fn a_replaced_disk_takes_a_new_id_and_votes_after_its_admission_and_quarantine() {
    let mut a = readmitted();
    assert!(![disk_of("a"), OTHER_DISK].contains(&disk(&a)));
    assert_eq!(verdict(&a.pre_vote("b", 3, id(2, 4))), refused(Reason::RestartQuarantine));

    a.pass(PROMISE);
    assert_eq!(verdict(&a.request_vote("c", 2, id(2, 4))), refused(Reason::Amnesiac));
    assert!(verdict(&a.request_vote("c", 3, id(2, 4))).is_granted());
}

/// A leader of any release admits a disk that calls itself amnesiac, under the id that it sends.
#[test]
fn a_replaced_disk_never_asks_for_admission_under_its_old_id() {
    let mut a = abc().slow_disk().start();
    a.heartbeat("b", 2);
    let first = commit(&mut a, record_naming(OTHER_DISK, 2, 3));

    // The write of term 2 ends while the new id is still waiting for its own.
    a.persisted();
    let second = a.heartbeat("b", 2);
    for from in [&reply(&first).from, &reply(&second).from] {
        assert_eq!((from.disk, from.amnesiac), (disk_of("a"), false));
    }
    assert_eq!(acked(&second).0, Duration::ZERO);

    a.tick();
    a.persisted();
    let from = reply(&a.heartbeat("b", 2)).from.clone();
    assert!(from.amnesiac && from.disk != disk_of("a"));
}

/// The record may be lost with its leader, and this disk may then be needed for a quorum.
#[test]
fn a_disk_keeps_its_id_while_its_replacement_is_not_committed() {
    let mut a = abc().start();
    a.append("b", 2, record_naming(OTHER_DISK, 2, 3));
    a.wait(ET_MAX * 4);
    assert_eq!(disk(&a), disk_of("a"));

    assert!(verdict(&a.request_vote("c", 4, id(3, 3))).is_granted());
    commit(&mut a, record_of("abc", 4, 4));
    assert!(disk(&a) == disk_of("a") && !a.node.is_amnesiac());
}

#[test]
fn a_new_disk_keeps_its_id_while_the_record_names_the_lost_one() {
    let mut a = abc().amnesiac().start();
    commit(&mut a, record_naming(OTHER_DISK, 2, 3));
    assert_eq!(disk(&a), disk_of("a"));
}

#[test]
fn a_process_takes_one_new_id_in_each_term() {
    let mut a = readmitted();
    let renewed = disk(&a);

    commit(&mut a, record_naming(OTHER_DISK, 2, 5));
    assert_eq!(disk(&a), renewed);

    commit(&mut a, record_naming(OTHER_DISK, 3, 6));
    assert_ne!(disk(&a), renewed);
}

/// The disk may have been named and replaced before it learned of its admission. If it were named
/// again at once, the late news of that admission would let it vote beside its replacement.
#[test]
fn a_leader_names_a_disk_only_once_it_has_stored_the_members() {
    let mut a = abc().start();
    a.lead();
    let no_op = a.last();

    for (stored, is_named) in [(id(1, 1), false), (no_op, true)] {
        let heartbeats = a.round();
        a.ack(&heartbeats[1]);

        let mut answer = a.reply_of_new_disk(&heartbeats[0], OTHER_DISK);
        let ReplyBody::Append { durable, .. } = &mut answer.body else { panic!("{answer:?}") };
        *durable = Some(stored);

        a.step(Input::Reply(answer));
        assert_eq!(a.last() > no_op, is_named, "after it has stored {stored}");
    }
}

/// The condition that follows this alarm pages, and advises a recovery that discards the jobs' state.
#[test]
fn refusals_of_a_replaced_disk_are_not_taken_for_lost_disks_of_the_voters() {
    for are_lost in [false, true] {
        let mut a = abc().start();
        let alarms = a.become_pre_candidate().into_iter().map(|request| {
            let mut refusal = a.reply(&request, 1, refused(Reason::Amnesiac), ReplyBody::None);
            Arc::make_mut(&mut refusal.from).amnesiac = are_lost;
            happened(&a.step(Input::Reply(refusal)), |kind| {
                matches!(kind, EventKind::Alarmed { alarm: Alarm::DiskAdmissionImpossible, .. })
            })
        });
        assert_eq!(alarms.last(), Some(are_lost));
    }
}

/// Returns the end of a candidacy of `a`, in which `c` has voted for itself and `b` as given.
fn candidacy_with(b_disk: DiskId, b_votes_for: &str) -> Output {
    let mut a = abc().start();
    let requests = a.become_candidate();
    let mut answer = |request, disk, voted_for: &str| {
        let (verdict, voted_for) = match voted_for {
            "a" => (Verdict::Granted, None),
            other => (refused(Reason::AlreadyVoted), Some(node(other))),
        };
        let body = ReplyBody::Vote {
            remainder: Duration::ZERO,
            record: None,
            leader_hint: None,
            voted_for,
        };
        let mut reply = a.reply(request, 2, verdict, body);
        Arc::make_mut(&mut reply.from).disk = disk;
        a.step(Input::Reply(reply))
    };

    answer(&requests[0], b_disk, b_votes_for);
    let mut out = answer(&requests[1], disk_of("c"), "c");
    out.events.extend(a.wait(MS).events);
    out
}

#[test]
fn the_vote_of_a_replaced_disk_is_neither_awaited_nor_counted_for_a_rival() {
    let winner = |out: Output| {
        out.events.into_iter().find_map(|event| match event.kind {
            EventKind::ElectionEnded { evidence, .. } => Some(evidence.lost_to),
            _ => None,
        })
    };

    assert_eq!(winner(candidacy_with(disk_of("b"), "c")), Some(Some(node("c"))));
    assert_eq!(winner(candidacy_with(OTHER_DISK, "c")), Some(None));
    assert_eq!(winner(candidacy_with(OTHER_DISK, "a")), Some(None));
}

/// The member raises `storage_failed` from the failure of a write until this event.
#[test]
fn a_storage_that_fails_while_it_stores_the_new_id_is_reported_healed() {
    for fails in [false, true] {
        let mut a = abc().term(2).slow_disk().start();
        commit(&mut a, record_naming(OTHER_DISK, 2, 3));
        a.tick();
        if fails {
            a.persist_failed();
            a.tick();
        }

        let is_healed = |kind: &EventKind| matches!(kind, EventKind::StorageHealed { .. });
        assert_eq!(happened(&a.persisted(), is_healed), fails);
        assert_ne!(a.node.identity().disk, disk_of("a"));
    }
}

/// Returns how `a` reports a granted vote of `b`, whose identity is changed by `change`.
fn reported(is_late: bool, change: fn(&mut Identity)) -> Vec<(Verdict, Counted)> {
    let mut a = abc().start();
    let requests = a.become_candidate();
    if is_late {
        a.grant(&requests[1]);
    }

    let mut reply = a.reply(&requests[0], 2, Verdict::Granted, ReplyBody::None);
    change(Arc::make_mut(&mut reply.from));
    let report = |event: Event| match event.kind {
        EventKind::ReplyReceived { verdict, counted, .. } => Some((verdict, counted)),
        _ => None,
    };
    a.step(Input::Reply(reply)).events.into_iter().filter_map(report).collect()
}

#[test]
fn a_discarded_vote_is_reported_as_a_refusal_with_the_reason() {
    for (is_late, counted) in [(false, Counted::Yes), (true, Counted::No)] {
        assert_eq!(reported(is_late, |_| {}), [(Verdict::Granted, counted)]);

        let amnesiac = [(refused(Reason::Amnesiac), counted)];
        assert_eq!(reported(is_late, |b| b.disk = OTHER_DISK), amnesiac);
        assert_eq!(reported(is_late, |b| b.amnesiac = true), amnesiac);

        let outdated = reported(is_late, |b| b.incarnation = Incarnation(0));
        assert_eq!(outdated, [(refused(Reason::DuplicateNode), Counted::No)]);
    }
}
