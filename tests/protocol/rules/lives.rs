//! Rule D1: two process starts on one disk are never confused, and the earlier start is informed of
//! the later one. A *twin* is a later start that runs at the same time.

use std::time::Duration;

use crate::support::bench::*;
use hustings::event::{Alarm, EventKind, Role, StopCause};
use hustings::message::{NewerStart, Reason, Reply, ReplyBody, Request, RequestBody, RequestKind};
use hustings::node::{Input, Output};
use hustings::types::{Incarnation, StartId, Term};

fn alarmed(out: &Output, wanted: Alarm, whom: &str) -> bool {
    happened(
        out,
        |kind| matches!(kind, EventKind::Alarmed { alarm, about: Some(about) } if *alarm == wanted && *about == node(whom)),
    )
}

fn vote() -> RequestBody {
    RequestBody::RequestVote { last: Some(id(1, 1)), transfer: None }
}

/// D1, E2: a copy of the leader's disk starts with the same incarnation. The follower keeps the
/// process that it heard first, and refuses the other.
#[test]
fn a_promise_to_a_leader_does_not_apply_to_its_clone() {
    for (start_id, twin) in [(7, 8), (8, 7)] {
        let mut a = abc().start();
        let leader = a.peer("b").with(|b| b.start_id = StartId(start_id));
        let twin = a.peer("b").with(|b| b.start_id = StartId(twin));

        assert!(verdict(&a.ask(&leader, 2, append_entries(None, None))).is_granted());
        assert_eq!(verdict(&a.ask(&twin, 3, vote())), refused(Reason::DuplicateNode));
        assert_eq!(a.term(), 2);
        assert!(verdict(&a.ask(&leader, 2, append_entries(None, None))).is_granted());
    }
}

/// D1, S2: the vote of a term is for one start of one candidate.
#[test]
fn a_vote_for_a_candidate_does_not_apply_to_its_clone() {
    let mut a = abc().start();
    let one = a.peer("b").with(|b| b.start_id = StartId(7));
    let twin = a.peer("b").with(|b| (b.incarnation, b.start_id) = (Incarnation(2), StartId(8)));

    assert!(verdict(&a.ask(&one, 2, vote())).is_granted());
    assert!(verdict(&a.ask(&one, 2, vote())).is_granted(), "asked again");
    assert_eq!(verdict(&a.ask(&twin, 2, vote())), refused(Reason::AlreadyVoted));
    assert!(verdict(&a.ask(&twin, 3, vote())).is_granted(), "another term, another vote");
}

/// Returns `b`'s report of a later start of `a`'s disk.
fn newer_start_report(a: &Bench, twin: bool) -> NewerStart {
    let mut by = a.node.identity().instance();
    (by.incarnation, by.start_id) = (Incarnation(9), StartId(9));
    NewerStart { by, twin }
}

fn refusal(a: &Bench, request: &Request, newer_start: NewerStart) -> Reply {
    let reply = a.reply(request, 2, refused(Reason::DuplicateNode), ReplyBody::None);
    let mut reply = reply;
    reply.newer_start = Some(Box::new(newer_start));
    reply
}

/// Delivers a heartbeat in which the leader `b` reports a later start of `a`'s disk.
fn receive_report(a: &mut Bench, twin: bool) -> Output {
    let newer_start = newer_start_report(a, twin);
    heartbeat_with(a, newer_start)
}

fn heartbeat_with(a: &mut Bench, newer_start: NewerStart) -> Output {
    let b = a.peer("b");
    let mut request = a.request(&b, 2, append_entries(None, None));
    request.newer_start = Some(Box::new(newer_start));
    a.receive(request, None)
}

/// D1: the leader raises an alarm, and reports the later start in its messages to that member. If
/// both starts keep replying, it reports a twin.
#[test]
fn a_reply_from_an_earlier_start_is_dropped_and_its_sender_notified() {
    let mut a = abc().start();
    a.lead();
    let as_later_start = |b: &mut hustings::message::Identity| {
        (b.incarnation, b.start_id) = (Incarnation(5), StartId(5));
    };
    let heartbeat = a.round().swap_remove(0);
    assert!(heartbeat.newer_start.is_none());
    let mut ack = a.ack_reply(&heartbeat);
    as_later_start(std::sync::Arc::make_mut(&mut ack.from));
    a.step(Input::Reply(ack.clone()));

    let heartbeat = a.round().swap_remove(0);
    assert!(
        !alarmed(&a.ack(&heartbeat), Alarm::Outlived, "b"),
        "it may have been on its way for long"
    );

    a.pass(HEARTBEAT);
    let heartbeat = a.round().swap_remove(0);
    assert!(alarmed(&a.ack(&heartbeat), Alarm::Outlived, "b"));

    let request_to_b = |round: Vec<Request>| {
        round.into_iter().find(|request| request.to == node("b")).expect("one to b")
    };
    let newer_start = request_to_b(a.round()).newer_start.expect("b is told");
    assert_eq!(
        (newer_start.by.incarnation, newer_start.by.start_id, newer_start.twin),
        (Incarnation(5), StartId(5), false)
    );

    let b = a.peer("b");
    let out = a.ask(&b, 2, vote());
    assert_eq!(
        (verdict(&out), reply(&out).newer_start.as_ref()),
        (refused(Reason::DuplicateNode), Some(&newer_start))
    );

    // The later start replies again, so both are running.
    a.step(Input::Reply(ack));
    assert!(request_to_b(a.round()).newer_start.is_some_and(|newer_start| newer_start.twin));
    let c = a.round().into_iter().find(|request| request.to == node("c"));
    assert!(c.is_some_and(|request| request.newer_start.is_none()), "c has one start");
}

/// D1, D2: a member that runs from an old image of its disk takes a new disk id, once it follows a
/// leader that can admit it.
#[test]
fn a_restored_image_gets_a_new_disk_id() {
    let mut a = abc().start();
    let old = a.node.identity().disk;

    let out = receive_report(&mut a, false);
    assert!(!a.node.is_amnesiac(), "a request is no proof");
    let probe = requests(&out, RequestKind::PreVote).swap_remove(0);
    assert_eq!((probe.to.as_str(), &probe.body), ("b", &RequestBody::PreVote { last: None }));
    assert!(
        requests(&receive_report(&mut a, false), RequestKind::PreVote).is_empty(),
        "asked at most so often"
    );

    let out = a.step(Input::Reply(refusal(&a, &probe, newer_start_report(&a, false))));
    assert!(alarmed(&out, Alarm::Outlived, "a"));
    assert!(a.node.is_amnesiac() && a.node.identity().amnesiac, "its disk counts for nothing");
    assert_eq!(acked(&a.heartbeat("b", 2)).0, Duration::ZERO, "no promise");
    assert_eq!(a.node.identity().disk, old);

    for _ in 0..13 {
        a.pass(HEARTBEAT);
        a.heartbeat("b", 2);
    }
    let persist = a.tick().persist.expect("a file of its own");
    assert!(persist.afresh && persist.state.disk != old && persist.state.votes_above.is_none());
    let disk = a.node.identity().disk;
    assert_eq!((disk, a.node.is_amnesiac()), (persist.state.disk, true));

    // The new id is admitted like the replacement of a lost disk.
    let mut record = record_of("abc", 2, 2);
    record.members[0].disk = disk;
    let b = a.peer("b");
    a.ask(&b, 2, append_entries(Some(record), Some(id(2, 2))));
    assert!(!a.node.is_amnesiac());

    let late = newer_start_report(&a, false);
    let late = NewerStart { by: hustings::message::Instance { disk: old, ..late.by }, ..late };
    assert!(
        requests(&heartbeat_with(&mut a, late), RequestKind::PreVote).is_empty(),
        "what is said of the old disk is over"
    );
}

/// The stop has the cause `DuplicateNode`, which a supervisor can act on.
#[test]
fn the_earlier_of_two_running_clones_stops() {
    let mut a = abc().start();
    let probe = requests(&receive_report(&mut a, true), RequestKind::PreVote).swap_remove(0);
    assert_eq!(a.role(), Role::Follower, "one request stops nobody");

    let out = a.step(Input::Reply(refusal(&a, &probe, newer_start_report(&a, true))));
    assert!(alarmed(&out, Alarm::DuplicateNode, "a"));
    assert_eq!((a.role(), a.node.stopped()), (Role::Stopped, Some(StopCause::DuplicateNode)));
}

/// Only a leader can admit a new disk id. If the clone leads, it sends this node no heartbeats.
#[test]
fn without_a_leader_the_disk_keeps_its_id_and_probes_for_a_running_clone() {
    let mut a = abc().start();
    let disk = a.node.identity().disk;
    let pre_votes = a.become_pre_candidate();

    a.step(Input::Reply(refusal(&a, &pre_votes[0], newer_start_report(&a, false))));
    assert!(a.role() == Role::Follower && a.node.is_amnesiac());

    let out = a.wait(ET_MAX * 20);
    assert!(out.persist.is_none() && out.requests.len() == 20, "{out:?}");
    assert!(out.requests.iter().all(|it| it.body == RequestBody::PreVote { last: None }));
    assert_eq!(a.node.hard_state().disk, disk);

    a.step(Input::Reply(refusal(&a, &out.requests[19], newer_start_report(&a, true))));
    assert_eq!(a.node.stopped(), Some(StopCause::DuplicateNode));
}

/// A volatile member takes its incarnation from the wall clock. If that was set back, it continues
/// above the incarnation that its peers know.
#[test]
fn an_outdated_volatile_member_raises_its_incarnation() {
    let mut a = abc().with(|setup| setup.config.volatile = true).start();
    let pre_votes = a.become_pre_candidate();

    a.step(Input::Reply(refusal(&a, &pre_votes[0], newer_start_report(&a, false))));
    assert_eq!((a.node.identity().incarnation, a.node.is_amnesiac()), (Incarnation(10), false));
}

/// The leader raises an alarm for a member that refuses heartbeats because its timing differs.
#[test]
fn a_refused_heartbeat_is_reported() {
    let mut a = abc().start();
    a.lead();
    let heartbeat = a.round().swap_remove(0);
    let mut reply = a.reply(&heartbeat, 2, refused(Reason::Unsupported), ReplyBody::None);
    std::sync::Arc::make_mut(&mut reply.from).timing ^= 1;

    assert!(alarmed(&a.step(Input::Reply(reply)), Alarm::DifferentTiming, "b"));
}

/// Each reason for dropping a reply has its own alarm.
#[test]
fn a_dropped_reply_is_reported() {
    type Change = fn(&mut Reply);
    let changes: [(Change, Alarm); 4] = [
        (
            |reply| {
                std::sync::Arc::make_mut(&mut reply.from).cluster =
                    "other".parse().expect("a name");
            },
            Alarm::WrongCluster,
        ),
        (
            |reply| std::sync::Arc::make_mut(&mut reply.from).cluster_hash.0 = 3,
            Alarm::OtherBootstrap,
        ),
        (|reply| std::sync::Arc::make_mut(&mut reply.from).version = 0, Alarm::UnsupportedVersion),
        (|reply| reply.term = Term(u64::MAX), Alarm::AbsurdTerm),
    ];

    for (change, alarm) in changes {
        let mut a = abc().start();
        a.lead();
        let heartbeat = a.round().swap_remove(0);
        let mut ack = a.ack_reply(&heartbeat);
        change(&mut ack);
        assert!(alarmed(&a.step(Input::Reply(ack)), alarm, "b"), "{alarm:?}");
    }
}
