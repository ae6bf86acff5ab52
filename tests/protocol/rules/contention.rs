//! Rule E12: members that are willing to run work are preferred as leaders. An unwilling member
//! still votes, but campaigns later, and hands over if it leads.

use std::time::Duration;

use crate::support::bench::*;
use hustings::config::Timing;
use hustings::event::{Change, EventKind, LeadershipEnd, Role, TransferCause};
use hustings::message::{Reason, Reply, ReplyBody, Request, RequestBody, RequestKind, Willingness};
use hustings::node::{Input, MembershipRefused, Output, TransferRefused};

fn set_idle(a: &mut Bench) -> Output {
    a.step(Input::SetWillingness(Willingness::Idle, None))
}

/// Builds an acknowledgement of the newest record, in which the follower reports its willingness.
fn ack_reporting(a: &Bench, request: &Request, reported: Willingness) -> Reply {
    let mut reply = a.ack_reply(request);
    if let ReplyBody::Append { willingness, .. } = &mut reply.body {
        *willingness = reported;
    }
    if let ReplyBody::Append { durable, .. } = &mut reply.body {
        *durable = Some(a.last());
    }
    reply
}

fn report(a: &mut Bench, request: &Request, reported: Willingness) -> Output {
    let reply = ack_reporting(a, request, reported);
    a.step(Input::Reply(reply))
}

/// Runs heartbeat rounds for up to `limit`, in which the followers report the willingness `b` and
/// `c`. Returns the output with which `a` hands over or steps down, if it does.
fn run_rounds(a: &mut Bench, b: Willingness, c: Willingness, limit: Duration) -> Option<Output> {
    let end = a.now + limit;
    while a.node.deadline() <= end {
        let out = a.tick();
        if a.role() != Role::Leader || !requests(&out, RequestKind::TimeoutNow).is_empty() {
            return Some(out);
        }
        for request in requests(&out, RequestKind::AppendEntries) {
            let reported = if request.to.as_str() == "b" { b } else { c };
            let out = report(a, &request, reported);
            if a.role() != Role::Leader || !requests(&out, RequestKind::TimeoutNow).is_empty() {
                return Some(out);
            }
        }
    }
    a.now = end;
    None
}

fn ranks(round: &[Request]) -> Vec<(&str, Option<u8>)> {
    let rank = |request: &Request| match &request.body {
        RequestBody::AppendEntries { rank, .. } => *rank,
        other => panic!("{other:?}"),
    };
    round.iter().map(|request| (request.to.as_str(), rank(request))).collect()
}

/// A node is willing until its application says otherwise.
#[test]
fn an_acknowledgement_carries_the_followers_willingness() {
    let mut a = abc().start();
    let willingness_in = |out: &Output| match reply(out).body {
        ReplyBody::Append { willingness, .. } => willingness,
        ref other => panic!("{other:?}"),
    };

    assert_eq!(willingness_in(&a.heartbeat("b", 2)), Willingness::Willing);

    let out = set_idle(&mut a);
    assert!(happened(&out, |kind| matches!(
        kind,
        EventKind::WillingnessChanged { willingness: Willingness::Idle, .. }
    )));
    assert!(set_idle(&mut a).events.is_empty(), "nothing new");
    assert_eq!(willingness_in(&a.heartbeat("b", 2)), Willingness::Idle);

    a.step(Input::SetWillingness(Willingness::Unfit, Some("warming up".to_owned())));
    assert_eq!(willingness_in(&a.heartbeat("b", 2)), Willingness::Unfit);
}

/// An idle node lets the others campaign first, by one minimum election timeout.
#[test]
fn an_idle_node_campaigns_one_election_timeout_later() {
    let mut a = abc().start();
    a.follow("b", 2);
    let before = a.node.deadline();

    set_idle(&mut a);
    assert_eq!(a.node.deadline(), before + ET_MIN);

    a.step(Input::SetWillingness(Willingness::Willing, None));
    assert_eq!(a.node.deadline(), before, "and stands in its place again as soon as it contends");

    set_idle(&mut a);
    a.become_pre_candidate();
    assert_eq!(a.now, before + ET_MIN);
}

#[test]
fn an_idle_node_still_votes() {
    let mut a = abc().start();
    set_idle(&mut a);
    assert!(verdict(&a.pre_vote("b", 2, id(1, 1))).is_granted());
    assert!(verdict(&a.request_vote("b", 2, id(1, 1))).is_granted());
}

/// Willingness outranks priority.
#[test]
fn willing_followers_are_ranked_first() {
    let mut a = abc().start();
    a.lead();
    let round = a.round();
    assert_eq!(ranks(&round), [("b", Some(0)), ("c", Some(1))]);

    report(&mut a, &round[0], Willingness::Idle);
    report(&mut a, &round[1], Willingness::Willing);
    assert_eq!(ranks(&a.round()), [("b", Some(1)), ("c", Some(0))]);
}

#[test]
fn a_reordered_reply_does_not_overwrite_newer_willingness() {
    let mut a = abc().start();
    a.lead();
    let (older, newer) = (a.round(), a.round());

    report(&mut a, &newer[0], Willingness::Idle);
    report(&mut a, &older[0], Willingness::Willing);
    assert_eq!(a.node.willingness_of(&node("b")), Some(Willingness::Idle));
}

/// This applies only to a transfer without a named target.
#[test]
fn a_transfer_prefers_a_willing_follower() {
    let mut a = abc().start();
    a.lead();
    let round = a.round();

    report(&mut a, &round[0], Willingness::Idle);
    report(&mut a, &round[1], Willingness::Willing);

    assert_eq!(a.node.can_transfer(None), Ok(node("c")));
    assert_eq!(a.node.can_transfer(Some(&node("b"))), Ok(node("b")), "who is named is taken");
}

/// The leader first replicates the record to the willing follower.
#[test]
fn a_transfer_prefers_a_lagging_willing_follower_to_an_idle_one() {
    let mut a = abc().start();
    a.lead();
    let appends = requests(&a.step(Input::Proclaim(value("v"))), RequestKind::AppendEntries);
    report(&mut a, &appends[0], Willingness::Idle);
    assert_eq!(a.node.can_transfer(None), Ok(node("c")));

    let out = a.step(Input::Transfer(None));
    assert!(requests(&out, RequestKind::TimeoutNow).is_empty(), "first it is brought up to date");

    let out = report(&mut a, &appends[1], Willingness::Willing);
    assert_eq!(asked(&requests(&out, RequestKind::TimeoutNow)), ["c"]);
}

/// E12: an idle leader transfers to a willing follower, after one to two minimum election timeouts.
#[test]
fn a_leader_without_work_hands_over() {
    let mut a = abc().start();
    a.lead();

    set_idle(&mut a);
    let began = a.now;
    let out = run_rounds(&mut a, Willingness::Idle, Willingness::Willing, 2 * ET_MIN)
        .expect("it hands over");

    assert_eq!(asked(&requests(&out, RequestKind::TimeoutNow)), ["c"]);
    assert!(a.now.since(began) >= ET_MIN, "not at once: who begins another round is not noticed");
    assert!(!a.is_exclusive());
}

/// E12: the delay does not restart when the leader switches between idle and unfit, or when it
/// becomes willing and ends its work immediately.
#[test]
fn willingness_changes_without_work_do_not_delay_the_handover() {
    for works_briefly in [false, true] {
        let mut a = abc().start();
        a.lead();
        set_idle(&mut a);

        let end = a.now + 2 * ET_MIN;
        let outputs = std::iter::from_fn(|| {
            (a.now < end).then(|| {
                if works_briefly {
                    a.step(Input::SetWillingness(Willingness::Willing, None));
                    a.step(Input::WorkStarted);
                    a.step(Input::WorkEnded);
                } else {
                    a.step(Input::SetWillingness(Willingness::Unfit, None));
                }
                set_idle(&mut a);
                run_rounds(&mut a, Willingness::Idle, Willingness::Willing, HEARTBEAT)
            })
        });

        let out = outputs.flatten().next().expect("it hands over");
        assert_eq!(
            asked(&requests(&out, RequestKind::TimeoutNow)),
            ["c"],
            "tries: {works_briefly}"
        );
    }
}

/// The leader emits `LeaderIdled` once.
#[test]
fn an_idle_leader_keeps_leading_if_no_follower_is_willing() {
    let mut a = abc().start();
    a.lead();
    set_idle(&mut a);

    let mut idle_events = 0;
    for _ in 0..40 {
        let out = a.tick();
        let idled = |kind: &EventKind| {
            matches!(kind, EventKind::LeaderIdled { willingness: Willingness::Idle, .. })
        };
        idle_events += out.events.iter().filter(|event| idled(&event.kind)).count();
        for request in requests(&out, RequestKind::AppendEntries) {
            report(&mut a, &request, Willingness::Idle);
        }
    }

    assert_eq!((idle_events, a.role()), (1, Role::Leader));
    assert!(a.node.idle_since().is_some());
}

/// A successor must have been willing for some time. Otherwise leadership would bounce between
/// members whose willingness alternates.
#[test]
fn an_idle_leader_does_not_hand_over_to_a_briefly_willing_follower() {
    let mut a = abc().start();
    a.lead();
    set_idle(&mut a);

    for reported in [Willingness::Idle, Willingness::Willing].into_iter().cycle().take(12) {
        let out = run_rounds(&mut a, Willingness::Idle, reported, 2 * HEARTBEAT);
        assert!(out.is_none(), "it changes its mind every hundred milliseconds: {out:?}");
    }
}

#[test]
fn a_working_or_willing_leader_does_not_hand_over() {
    for works in [true, false] {
        let mut a = abc().start();
        a.lead();
        if works {
            a.step(Input::WorkStarted);
            set_idle(&mut a);
        }

        assert!(
            run_rounds(&mut a, Willingness::Willing, Willingness::Willing, 10 * ET_MIN).is_none()
        );
    }
}

/// Unlike an idle leader, an unfit one stops its running work, but only if a follower is willing.
#[test]
fn an_unfit_leader_drains_and_hands_over() {
    let mut a = abc().start();
    a.lead();
    a.step(Input::WorkStarted);

    a.step(Input::SetWillingness(Willingness::Unfit, None));
    assert!(
        run_rounds(&mut a, Willingness::Unfit, Willingness::Idle, 10 * ET_MIN).is_none(),
        "nobody is fit"
    );

    assert!(
        run_rounds(&mut a, Willingness::Unfit, Willingness::Willing, 2 * ET_MIN).is_none(),
        "the work is still running"
    );
    assert!(!a.is_exclusive(), "and its guard is revoked");

    let out = a.step(Input::WorkEnded);
    assert_eq!(asked(&requests(&out, RequestKind::TimeoutNow)), ["c"]);
}

/// The node could not start new work, so it also refuses a handover. It campaigns again once the
/// old work has ended.
#[test]
fn a_node_running_work_of_an_earlier_term_does_not_campaign() {
    let mut a = abc().start();
    a.lead();
    a.step(Input::WorkStarted);
    a.heartbeat("c", 3);

    let c = a.peer("c");
    let out = a.ask(&c, 3, RequestBody::TimeoutNow);
    assert_eq!(verdict(&out), refused(Reason::WorkRunning));
    assert_eq!((a.role(), a.leader()), (Role::Follower, Some("c")), "and goes on following");
    assert_eq!(a.node.willingness(), Willingness::WorkRunning);
    assert!(!a.node.can_campaign());

    a.wait(10 * ET_MAX);
    assert_eq!(
        (a.role(), a.term(), a.leader()),
        (Role::Follower, 3, None),
        "it forgets the silent leader"
    );

    a.step(Input::WorkEnded);
    a.become_pre_candidate();
}

/// The leader prefers even an idle follower to one whose earlier work still runs.
#[test]
fn a_follower_running_work_of_an_earlier_term_is_not_a_successor() {
    let mut a = abc().start();
    a.lead();
    let round = a.round();

    report(&mut a, &round[0], Willingness::WorkRunning);
    report(&mut a, &round[1], Willingness::Idle);

    assert_eq!(a.node.can_transfer(Some(&node("b"))), Err(TransferRefused::WorkRunning));
    assert_eq!(a.node.can_transfer(None), Ok(node("c")));
}

/// The leader resigns if a follower with a healthy disk is in contact, and does not campaign until
/// its write ends.
#[test]
fn a_leader_with_a_stalled_disk_resigns() {
    let mut a = abc().start();
    a.lead();
    a.manual_disk = true;
    a.step(Input::Proclaim(value("v")));

    let out =
        run_rounds(&mut a, Willingness::Willing, Willingness::Willing, Duration::from_millis(1100))
            .expect("gives way");
    assert!(happened(&out, |kind| matches!(kind, EventKind::PersistStalled { .. })));
    let stalled = LeadershipEnd::StorageStalled;
    assert!(happened(
        &out,
        |kind| matches!(kind, EventKind::LeadershipEnded { cause, .. } if *cause == stalled)
    ));

    a.wait(10 * ET_MAX);
    assert_eq!((a.role(), a.term()), (Role::Follower, 2), "it does not stand");
    let c = a.peer("c");
    a.heartbeat("c", 3);
    assert_eq!(verdict(&a.ask(&c, 3, RequestBody::TimeoutNow)), refused(Reason::StorageStalled));

    a.persisted();
    a.persisted();
    a.wait(2 * ET_MAX);
    assert_eq!(a.role(), Role::PreCandidate, "and stands again when it ends");
}

/// Every follower's disk is stalled too, so resigning would not help.
#[test]
fn a_stalled_leader_keeps_leading_without_a_healthy_follower() {
    let mut a = abc().start();
    a.lead();
    a.manual_disk = true;
    a.step(Input::Proclaim(value("v")));

    let stalled = Willingness::StorageStalled;
    assert!(run_rounds(&mut a, stalled, stalled, Duration::from_secs(3)).is_none());
    assert_eq!(a.node.willingness(), stalled);

    a.persisted();
    assert_eq!(a.node.willingness(), Willingness::Willing);
}

#[test]
fn a_write_that_ends_in_time_is_not_a_stall() {
    let mut a = abc().start();
    a.lead();
    a.manual_disk = true;
    a.step(Input::Proclaim(value("v")));

    assert!(
        run_rounds(&mut a, Willingness::Willing, Willingness::Willing, Duration::from_millis(990))
            .is_none()
    );
    let out = a.persisted();
    assert!(!happened(&out, |kind| matches!(kind, EventKind::PersistStalled { .. })));
}

/// The candidate cannot make its own vote durable while its disk is stalled.
#[test]
fn a_candidate_with_a_stalled_disk_stops_campaigning() {
    let mut a = abc().slow_disk().start();
    a.become_candidate();
    let term = a.term();

    a.wait(Duration::from_secs(5));
    assert_eq!(a.role(), Role::Follower);
    assert!(a.term() <= term + 5, "terms do not grow for ever: {}", a.term());

    let before = a.term();
    a.wait(Duration::from_secs(20));
    assert_eq!((a.role(), a.term()), (Role::Follower, before));
}

/// E12: the delay counts from the end of the leader's willingness, not from its election.
#[test]
fn a_leader_that_becomes_unavailable_hands_over_after_three_heartbeat_intervals() {
    let cases =
        [(Willingness::Idle, TransferCause::Idle), (Willingness::Unfit, TransferCause::Unfit)];
    for (willingness, expected) in cases {
        let mut setup = abc();
        // With a fast network the heartbeat interval decides the delay, not the round timeout.
        setup.config.timing = Timing::of(100 * MS);
        setup.config.timing.round_trip_max = 5 * MS;
        setup.config.timing.succession_slot = 5 * MS;
        let mut a = setup.start();
        a.lead();
        assert!(
            run_rounds(&mut a, Willingness::Willing, Willingness::Willing, 2 * ET_MIN).is_none()
        );

        a.step(Input::SetWillingness(willingness, None));
        let early = run_rounds(&mut a, Willingness::Willing, Willingness::Willing, 299 * MS);
        assert!(early.is_none(), "{early:?}");

        a.pass(MS);
        let out = a.step(Input::Tick);
        assert!(happened(
            &out,
            |kind| matches!(kind, EventKind::TransferStarted { cause, .. } if *cause == expected)
        ));
    }
}

#[test]
fn idle_since_is_kept_until_the_leader_is_willing_again() {
    let mut a = abc().start();
    a.lead();
    run_rounds(&mut a, Willingness::Idle, Willingness::Idle, ET_MIN);

    let since = a.now;
    set_idle(&mut a);
    assert_eq!(a.node.idle_since(), None);
    run_rounds(&mut a, Willingness::Idle, Willingness::Idle, 2 * ET_MIN);
    assert_eq!(a.node.idle_since(), Some(since));

    a.step(Input::SetWillingness(Willingness::Unfit, None));
    assert_eq!(a.node.idle_since(), Some(since));

    a.step(Input::SetWillingness(Willingness::Willing, None));
    assert_eq!(a.node.idle_since(), None);
}

/// E3: a quarantined successor would refuse `TimeoutNow`. The waiting leader is not reported idle.
#[test]
fn a_transfer_waits_until_the_successors_quarantine_ends() {
    let mut a = abc().start();
    a.lead();
    set_idle(&mut a);
    run_rounds(&mut a, Willingness::Quarantined, Willingness::Idle, 2 * HEARTBEAT);

    let out = a.step(Input::Transfer(Some(node("b"))));
    assert!(requests(&out, RequestKind::TimeoutNow).is_empty());
    let round = requests(&a.wait(HEARTBEAT), RequestKind::AppendEntries);
    assert_eq!(a.node.idle_since(), None);

    let out = report(&mut a, &round[0], Willingness::Willing);
    assert_eq!(asked(&requests(&out, RequestKind::TimeoutNow)), ["b"]);
}

#[test]
fn a_follower_whose_work_failed_is_the_last_willing_successor() {
    let mut a = abc().start();
    a.lead();
    run_rounds(&mut a, Willingness::WorkFailed, Willingness::Willing, HEARTBEAT);
    assert_eq!(ranks(&a.round()), [("b", Some(1)), ("c", Some(0))]);
    assert_eq!(a.node.can_transfer(None), Ok(node("c")));
}

/// A duplicated request is answered twice, and the order of those replies is unknown.
#[test]
fn a_second_reply_to_one_request_does_not_change_the_willingness() {
    let mut a = abc().start();
    a.lead();
    let round = a.round();

    report(&mut a, &round[0], Willingness::Idle);
    report(&mut a, &round[0], Willingness::Willing);
    assert_eq!(a.node.willingness_of(&node("b")), Some(Willingness::Idle));
}

/// The end of a promise is exclusive, as the end of the lease is.
#[test]
fn a_follower_is_out_of_contact_from_the_instant_its_promise_ends() {
    let mut a = abc().start();
    a.lead();
    let end = a.node.lease().expect("it leads").end;
    a.pass(HEARTBEAT);
    let round = a.round();
    a.ack(&round[1]);

    a.now = end;
    assert_eq!(ranks(&a.round()), [("b", Some(1)), ("c", Some(0))]);
    assert_eq!(a.node.can_transfer(Some(&node("b"))), Err(TransferRefused::NoSuccessor));
    let removal = a.node.can_change(Change::Remove, &node("c"));
    assert_eq!(removal, Err(MembershipRefused::WouldLoseQuorum));
}
