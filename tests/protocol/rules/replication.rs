//! When a leader appends and commits a record, and which acknowledgements it reports as missing.
//! Labels such as D2 refer to `src/properties.md`.

use std::sync::Arc;

use crate::support::bench::*;
use hustings::event::{EventKind, LeadershipEnd, Revocation};
use hustings::message::{Reason, ReplyBody, Request, Verdict};
use hustings::node::{Input, Output};
use hustings::record::{MEMBERS_MAX, Member, PROCLAIMED_LEN_MAX};
use hustings::types::DiskId;

const NEW_DISK: DiskId = DiskId(77);

fn with_members(mut setup: Setup, names: impl IntoIterator<Item = String>, voter: bool) -> Bench {
    let record = Arc::make_mut(setup.state.record.as_mut().expect("a record"));
    let member = |name: String| Member { node: node(&name), disk: disk_of(&name), voter };
    record.members.extend(names.into_iter().map(member));
    setup.start()
}

/// The newest record's entry for that node.
fn member(a: &Bench, name: &str) -> Option<Member> {
    a.node.hard_state().record.as_ref()?.member(&node(name)).cloned()
}

fn has_new_disk(a: &Bench, name: &str) -> bool {
    member(a, name).is_some_and(|member| member.disk == NEW_DISK)
}

fn ack_from_new_disk(a: &mut Bench, request: &Request) -> Output {
    let reply = a.reply_of_new_disk(request, NEW_DISK);
    a.step(Input::Reply(reply))
}

fn ack_all(a: &mut Bench, requests: &[Request]) {
    for request in requests {
        a.ack(request);
    }
}

/// Why the leadership ended, and the voters whose acknowledgements were missing.
fn ending(out: &Output) -> Option<(LeadershipEnd, Vec<&str>)> {
    out.events.iter().find_map(|event| match &event.kind {
        EventKind::LeadershipEnded { cause, missing, .. } => {
            Some((*cause, missing.iter().map(|contact| contact.voter.as_str()).collect()))
        }
        _ => None,
    })
}

#[test]
fn a_commit_is_reported_once() {
    let out = abc().start().lead();
    let commits = out.events.iter().filter(|e| matches!(e.kind, EventKind::Committed { .. }));
    assert_eq!(commits.count(), 1);
}

#[test]
fn a_cluster_with_the_maximum_number_of_voters_commits() {
    let mut a = with_members(abc(), (3..MEMBERS_MAX).map(|at| format!("m{at:02}")), true);
    a.lead();
    assert_eq!(a.node.committed().map(|record| record.id), Some(a.last()));
}

#[test]
fn a_proclaimed_value_is_appended_only_within_the_size_limit() {
    for (len, appended) in [(PROCLAIMED_LEN_MAX, true), (PROCLAIMED_LEN_MAX + 1, false)] {
        let mut a = abc().start();
        a.lead();
        let before = a.last();
        a.step(Input::Proclaim(vec![0; len].into()));
        assert_eq!(a.last() > before, appended, "{len} bytes");
    }
}

/// D2, L6: only one record is in flight.
#[test]
fn a_new_disk_is_recorded_only_after_the_record_in_flight_commits() {
    let mut a = abc().start();
    a.lead();
    let appends = a.step(Input::Proclaim(value("x"))).requests;
    ack_from_new_disk(&mut a, &appends[0]);
    assert!(!has_new_disk(&a, "b"));
    a.ack(&appends[1]);
    assert!(has_new_disk(&a, "b"));
}

/// D2: disks are admitted one at a time, but one that went silent does not block the next.
#[test]
fn a_second_new_disk_waits_while_the_first_is_amnesiac_and_in_contact() {
    let mut a = Setup::of("abcde").start();
    a.lead();
    let round = a.round();
    let appends = ack_from_new_disk(&mut a, &round[0]).requests;
    ack_all(&mut a, &appends[2..]);
    assert!(has_new_disk(&a, "b"));

    // From now on b is silent, and c answers from a new disk.
    let silent_since = a.now;
    for _ in 0..5 {
        let round = a.round();
        ack_all(&mut a, &round[2..]);
        ack_from_new_disk(&mut a, &round[1]);
        assert_eq!(has_new_disk(&a, "c"), a.now.since(silent_since) > PROMISE);
        a.pass(HEARTBEAT);
    }
    assert!(has_new_disk(&a, "c"));
}

/// The disk of a node that was a member before is not amnesiac.
#[test]
fn add_member_accepts_a_node_whose_disk_is_not_amnesiac() {
    let mut a = abc().start();
    a.lead();
    let greeting = a.step(Input::AddMember(node("d"))).requests;
    a.ack(&greeting[0]);
    assert_eq!(member(&a, "d").map(|d| (d.disk, d.voter)), Some((disk_of("d"), false)));
}

/// Dissertation §4.2.1.
#[test]
fn a_non_voter_is_promoted_only_when_it_holds_the_record_and_its_promise_lasts() {
    for is_lagging in [true, false] {
        // The requests go to b, c and d. Either d misses the record and lags, or it misses the
        // heartbeat and its promise expires.
        let (record_acks, heartbeat_acks) = if is_lagging { (2, 3) } else { (3, 2) };
        let mut a = with_members(abc(), ["d".to_owned()], false);
        let appends = a.become_leader();
        ack_all(&mut a, &appends[..record_acks]);
        let first_promises_end = a.node.lease().expect("it leads").end;
        a.pass(HEARTBEAT);
        let round = a.round();
        ack_all(&mut a, &round[..heartbeat_acks]);

        a.now = first_promises_end;
        a.step(Input::AddMember(node("d")));
        assert_eq!(member(&a, "d").map(|d| d.voter), Some(false), "lagging: {is_lagging}");

        // d makes up for what it missed.
        let round = a.round();
        assert_eq!(asked(&round), ["b", "c", "d"], "one heartbeat for each member");
        a.ack(if is_lagging { &appends[2] } else { &round[2] });
        assert_eq!(member(&a, "d").map(|d| d.voter), Some(true), "lagging: {is_lagging}");
    }
}

/// E8: the leader lists itself if its own write is pending, and never lists a non-voter.
#[test]
fn a_leader_that_is_not_established_reports_the_voters_that_lack_its_no_op() {
    for (is_slow, missing) in [(false, vec!["c", "d", "e"]), (true, vec!["a", "c", "d", "e"])] {
        let mut a = with_members(Setup::of("abcde"), ["f".to_owned()], false);
        let votes = a.become_candidate();
        a.manual_disk = is_slow;
        a.grant(&votes[0]);
        let appends = a.grant(&votes[1]).requests;
        a.ack(&appends[0]);
        let mut out = a.tick();
        while ending(&out).is_none() {
            ack_all(&mut a, &out.requests);
            out = a.tick();
        }
        assert_eq!(ending(&out), Some((LeadershipEnd::NotEstablished, missing)));
    }
}

/// Acknowledgements that arrive while the work drains do not hide the cause.
#[test]
fn a_lapsed_lease_reports_the_voters_that_were_silent_at_the_revocation() {
    let mut a = Setup::of("abcde").start();
    a.lead();
    a.step(Input::WorkStarted);
    a.pass(HEARTBEAT);
    let round = a.round();
    a.step(Input::Revoke(Revocation::LeaseLapsed));
    a.ack(&round[0]);
    let out = a.step(Input::WorkEnded);
    assert_eq!(ending(&out), Some((LeadershipEnd::LeaseLapsed, vec!["b", "c", "d", "e"])));
}

/// With immediate retries, the record and its refusal would go back and forth in a busy loop.
#[test]
fn a_record_that_a_follower_failed_to_store_is_resent_only_after_a_heartbeat() {
    let refuse = |a: &mut Bench, request: &Request| {
        let mut reply = a.ack_reply(request);
        reply.verdict = Verdict::Refused(Reason::StorageError);
        if let ReplyBody::Append { durable, .. } = &mut reply.body {
            *durable = None;
        }
        a.step(Input::Reply(reply)).requests
    };
    let mut a = abc().start();
    a.lead();
    let appends = a.step(Input::Proclaim(value("x"))).requests;
    assert!(refuse(&mut a, &appends[0]).is_empty());
    let round = a.round();
    assert_eq!(asked(&refuse(&mut a, &round[0])), ["b"]);
}
