//! Rules E1 and E5 to E8, at the leader: when it becomes exclusive, and what ends its lease.

use crate::support::bench::*;
use hustings::config::Timing;
use hustings::event::{EventKind, LeadershipEnd, Role};
use hustings::message::{Reason, ReplyBody, RequestBody, RequestKind, Verdict, Willingness};
use hustings::node::{Input, Output};
use hustings::types::Time;
use std::time::Duration;

/// Returns the barrier of the `Elected` event: the wait until all former leases have ended.
fn barrier(out: &Output) -> Duration {
    let elected = out.events.iter().find_map(|event| match event.kind {
        EventKind::Elected { barrier } => Some(barrier),
        _ => None,
    });
    elected.expect("elected")
}

fn leadership_end(out: &Output) -> Option<LeadershipEnd> {
    out.events.iter().find_map(|event| match event.kind {
        EventKind::LeadershipEnded { cause, .. } => Some(cause),
        _ => None,
    })
}

/// E2: the voter's remaining promise to the former leader becomes the new leader's barrier.
#[test]
fn an_early_vote_elects_a_leader_but_delays_its_exclusivity() {
    let mut a = abc().start();
    let vote_requests = a.become_candidate();

    let out = a.grant_owing(&vote_requests[0], 100 * MS);
    assert_eq!((a.role(), barrier(&out)), (Role::Leader, 100 * MS));

    let exclusive_at = a.now + 100 * MS;
    for request in requests(&out, RequestKind::AppendEntries) {
        a.ack(&request);
    }
    assert!(
        a.node.committed().is_some() && !a.is_exclusive(),
        "elected and established, and not yet alone"
    );

    a.pass(50 * MS);
    for request in a.round() {
        a.ack(&request);
    }
    a.now = exclusive_at;
    assert!(a.is_exclusive());
    a.now = hustings::types::Time(exclusive_at.0 - 1);
    assert!(!a.is_exclusive());

    a.now = exclusive_at;
    let out = a.step(Input::Tick);
    let exclusive = |kind: &EventKind| matches!(kind, EventKind::BecameExclusive { after } if *after == 100 * MS);
    assert!(happened(&out, exclusive));
}

/// A busy driver may deliver another input before the tick that is due.
#[test]
fn any_input_after_the_barrier_reports_exclusivity_first() {
    for input in [Input::WorkStarted, Input::Heartbeat, Input::Shutdown] {
        let mut a = abc().start();
        let vote_requests = a.become_candidate();
        for request in
            requests(&a.grant_owing(&vote_requests[0], 10 * MS), RequestKind::AppendEntries)
        {
            a.ack(&request);
        }

        a.now = a.now + 10 * MS;
        let out = a.step(input.clone());

        let first = out.events.first().map(|event| &event.kind);
        assert_eq!(first, Some(&EventKind::BecameExclusive { after: 10 * MS }), "{input:?}");
    }
}

/// E2: the candidate's own remaining promise counts too.
#[test]
fn the_barrier_is_the_largest_remainder_of_the_quorum() {
    let mut a = Setup::of("abcde").start();
    let vote_requests = a.become_candidate();
    a.grant_owing(&vote_requests[0], 80 * MS);
    let out = a.grant_owing(&vote_requests[1], 30 * MS);
    assert_eq!(barrier(&out), 80 * MS);

    let mut a = abc().start();
    a.follow("b", 1);
    a.step(Input::PeerClosed(node("b")));
    a.step(Input::PeerLost { peer: node("b"), refused: false });
    let vote_requests = a.become_candidate();
    let out = a.grant(&vote_requests[1]);
    let waited = a.node.config().timing.succession_slot * 3;
    assert!(barrier(&out) + waited >= PROMISE, "what it promised b itself: {:?}", barrier(&out));
}

/// E1: a promise of zero gives no lease, and a shorter one than requested gives a shorter lease.
#[test]
fn the_lease_extends_only_by_the_promise_given() {
    let mut a = abc().start();
    let appends = a.become_leader();

    let mut ack = a.ack_reply(&appends[0]);
    ack.body = ReplyBody::Append {
        promised: Duration::ZERO,
        durable: Some(id(2, 2)),
        willingness: Willingness::Willing,
        clock: None,
        status: None,
    };
    a.step(Input::Reply(ack));
    assert!(a.node.committed().is_some() && !a.is_exclusive());

    let mut ack = a.ack_reply(&appends[1]);
    ack.body = ReplyBody::Append {
        promised: 80 * MS,
        durable: Some(id(2, 2)),
        willingness: Willingness::Willing,
        clock: None,
        status: None,
    };
    a.step(Input::Reply(ack));
    assert_eq!(
        a.node.lease().expect("it leads").end,
        a.now + a.node.config().timing.lease_of(80 * MS)
    );
}

/// E1: a duplicate or reordered ack neither shortens nor extends the lease.
#[test]
fn acks_count_once_and_in_any_order() {
    let mut a = abc().start();
    a.lead();
    let old = a.round();
    a.pass(20 * MS);
    let new = a.round();
    a.ack(&new[0]);
    let end = a.node.lease().expect("it leads").end;

    a.pass(10 * MS);
    a.ack(&old[0]);
    a.ack(&new[0]);

    assert_eq!(a.node.lease().expect("it leads").end, end);
}

/// E6: an ack handled at or after the end of the lease does not extend it: the leadership is
/// over.
#[test]
fn an_ack_after_the_lease_does_not_extend_it() {
    for late in [Duration::ZERO, Duration::from_nanos(1), 10 * MS] {
        let mut a = abc().start();
        a.lead();
        a.pass(20 * MS);
        let round = a.round();

        a.now = a.node.lease().expect("it leads").end + late;
        let out = a.ack(&round[0]);
        assert_eq!(
            (leadership_end(&out), a.role()),
            (Some(LeadershipEnd::LeaseLapsed), Role::Follower),
            "{late:?} late"
        );
    }

    // One nanosecond earlier, the ack still counts.
    let mut a = abc().start();
    a.lead();
    a.pass(20 * MS);
    let round = a.round();
    a.now = hustings::types::Time(a.node.lease().expect("it leads").end.0 - 1);
    a.ack(&round[0]);
    assert!(a.is_exclusive(), "in time is in time");
}

/// E6: the end is attributed to the driver's pause, not to a lapsed lease.
#[test]
fn a_pause_past_the_lease_ends_the_leadership() {
    let mut a = abc().start();
    a.lead();

    a.pass(PROMISE);
    let out = a.step(Input::Paused(100 * MS));
    assert_eq!(leadership_end(&out), Some(LeadershipEnd::Paused));
}

/// E6: a new leader keeps its role for a grace period without any acks, but is not exclusive.
#[test]
fn the_grace_period_keeps_a_leader_without_extending_its_lease() {
    let mut a = abc().start();
    a.become_leader();

    a.pass(PROMISE - MS);
    a.step(Input::Heartbeat);
    assert_eq!(a.role(), Role::Leader);
    assert!(!a.is_exclusive() && a.node.lease().is_some_and(|lease| lease.end < a.now));

    a.pass(MS);
    let out = a.step(Input::Tick);
    assert!(leadership_end(&out).is_some());
}

/// E7: this holds even before the barrier. The refusal reports the remaining time.
#[test]
fn a_leader_refuses_votes_until_its_leadership_ends() {
    let mut a = abc().start();
    let vote_requests = a.become_candidate();
    a.grant_owing(&vote_requests[0], 100 * MS);
    assert!(!a.is_exclusive());

    let out = a.request_vote("c", 3, id(9, 9));
    assert_eq!((verdict(&out), remainder(&out)), (refused(Reason::LeaderAlive), PROMISE));

    a.pass(PROMISE);
    let out = a.request_vote("c", 3, id(9, 9));
    assert!(verdict(&out).is_granted(), "then it steps down");
    assert_eq!((a.role(), a.term()), (Role::Follower, 3));
    assert_eq!(resignation_recipients(&out), ["b", "c"], "and says so");
}

fn resignation_recipients(out: &Output) -> Vec<String> {
    requests(out, RequestKind::Resign).iter().map(|request| request.to.to_string()).collect()
}

/// E8: a leader that is not established in time resigns, quorum or not. A disk that is known to
/// be stalled gets a minute.
#[test]
fn a_leader_that_is_not_established_resigns() {
    assert_resigns_unestablished(Willingness::Willing, ET_MIN + 2_000 * MS);
    assert_resigns_unestablished(Willingness::StorageStalled, 60_000 * MS);
}

fn assert_resigns_unestablished(willingness: Willingness, after: std::time::Duration) {
    let mut a = abc().start();
    a.become_leader();
    let elected_at = a.now;

    let mut out = Output::default();
    while a.role() == Role::Leader {
        for request in requests(&out, RequestKind::AppendEntries) {
            let body = ReplyBody::Append {
                promised: PROMISE,
                durable: Some(id(1, 1)),
                willingness,
                clock: None,
                status: None,
            };
            let reply = a.reply(&request, 2, hustings::message::Verdict::Granted, body);
            a.step(Input::Reply(reply));
        }
        out = a.tick();
    }

    assert_eq!(
        (leadership_end(&out), a.now.since(elected_at)),
        (Some(LeadershipEnd::NotEstablished), after)
    );
    assert_eq!(resignation_recipients(&out), ["b", "c"]);
}

/// E5: a leader that steps down with work running sends no resignation. Its votes report the rest
/// of its lease as a remaining promise, until the work ends.
#[test]
fn a_deposed_leader_with_running_work_keeps_its_lease_as_a_promise() {
    let mut a = abc().start();
    a.lead();
    a.step(Input::WorkStarted);
    a.pass(40 * MS);
    let rest = a.node.lease().expect("it leads").end.since(a.now);

    let out = a.heartbeat("c", 9);
    assert!(a.node.lease().is_none(), "the guard is revoked in the same step");
    assert!(requests(&out, RequestKind::Resign).is_empty());
    assert_eq!(a.node.working().map(|term| term.0), Some(2));

    let out = a.request_vote("c", 10, id(9, 9));
    assert!(verdict(&out).is_granted());
    assert_eq!(
        remainder(&out),
        a.node.config().timing.outlasting(rest),
        "with the drift added back"
    );

    let out = a.step(Input::WorkEnded);
    let resigned = requests(&out, RequestKind::Resign);
    assert_eq!((asked(&resigned), resigned[0].term.0), (vec!["b", "c"], 2));
    assert_eq!(remainder(&a.request_vote("c", 10, id(9, 9))), Duration::ZERO);
}

/// E5, E12: a node campaigns only after its work has ended, which clears its old lease.
#[test]
fn a_deposed_leaders_old_lease_does_not_delay_its_next_leadership() {
    let mut a = abc().start();
    a.lead();
    a.step(Input::WorkStarted);
    let end = a.node.lease().expect("it leads").end;

    a.heartbeat("c", 3);
    let c = a.peer("c");
    a.ask(&c, 3, RequestBody::Resign);
    a.step(Input::WorkEnded);

    let vote_requests = a.become_candidate();
    assert!(a.now < end);
    let out = a.grant(&vote_requests[0]);
    assert_eq!(barrier(&out), Duration::ZERO);
}

/// E5: the promise to the new leader c remains.
#[test]
fn ended_work_clears_only_the_own_lease() {
    let mut a = abc().start();
    a.lead();
    a.step(Input::WorkStarted);
    a.heartbeat("c", 3);

    a.step(Input::WorkEnded);

    let out = a.pre_vote("b", 4, id(9, 9));
    assert_eq!(
        (verdict(&out), remainder(&out)),
        (refused(Reason::LeaderAlive), PROMISE),
        "the promise to c"
    );
}

/// E5: the promise to c remains even after b has replaced c as leader.
#[test]
fn ended_work_does_not_clear_a_promise_to_a_former_leader() {
    let mut a = abc().start();
    a.lead();
    a.step(Input::WorkStarted);
    a.heartbeat("c", 3);
    a.heartbeat("b", 4);

    a.step(Input::WorkEnded);

    let out = a.request_vote("b", 5, id(9, 9));
    assert_eq!((verdict(&out), remainder(&out)), (Verdict::Granted, PROMISE), "the promise to c");
}

/// Without running work, the rest of the lease need not be kept as a promise.
#[test]
fn a_deposed_leader_without_work_resigns_at_once() {
    let mut a = abc().start();
    a.lead();

    let out = a.heartbeat("c", 9);
    assert_eq!(resignation_recipients(&out), ["b", "c"]);
    assert_eq!(remainder(&a.request_vote("c", 10, id(9, 9))), Duration::ZERO);
}

/// `AskPromise` is ignored if the value exceeds the configured maximum, or is too short for a
/// lease.
#[test]
fn ask_promise_sets_the_requested_promise_within_limits() {
    let mut a = abc().start();
    a.lead();

    for (requested, expected) in
        [(100 * MS, 100 * MS), (200 * MS, 100 * MS), (10 * MS, 100 * MS), (PROMISE, PROMISE)]
    {
        a.step(Input::AskPromise(requested));
        let round = a.round();
        let RequestBody::AppendEntries { promise, .. } = round[0].body else { panic!() };
        assert_eq!(promise, expected, "told {requested:?}");
        a.ack(&round[0]);
    }
}

/// V12: the silent c gets four heartbeats per round, and the responsive b one. After a long
/// silence, c also gets only one.
#[test]
fn a_heartbeat_without_an_answer_is_repeated() {
    let mut a = abc().start();
    a.lead();
    let (start, end) = (a.now, a.now + ET_MAX * 4);

    let mut sent = Vec::new();
    while a.now < end {
        // b's promises keep a in the lead.
        for request in requests(&a.tick(), RequestKind::AppendEntries) {
            sent.push((a.now, request.to.to_string()));
            if request.to.as_str() == "b" {
                a.ack(&request);
            }
        }
    }

    let sent_to = |name: &str, from: Time, to: Time| {
        sent.iter().filter(|(at, to_whom)| to_whom == name && *at >= from && *at < to).count()
            as u32
    };
    let rounds =
        |from: Time, to: Time| to.since(from).as_millis() as u32 / HEARTBEAT.as_millis() as u32;
    let given_up_at = start + ET_MAX + HEARTBEAT;

    assert_eq!(
        sent_to("b", start + HEARTBEAT, given_up_at),
        rounds(start + HEARTBEAT, given_up_at)
    );
    assert_eq!(
        sent_to("c", start + HEARTBEAT, start + ET_MAX),
        4 * rounds(start + HEARTBEAT, start + ET_MAX)
    );
    assert!(
        sent_to("c", given_up_at, end).abs_diff(rounds(given_up_at, end)) <= 1,
        "a dead member costs one heartbeat a round"
    );
}

/// E1: the lease counts from the start of the round, not from the later retry.
#[test]
fn a_repeated_heartbeat_counts_as_sent_with_its_round() {
    let mut a = abc().start();
    a.lead();
    let round = requests(&a.tick(), RequestKind::AppendEntries);
    let sent = a.now;
    let again = requests(&a.tick(), RequestKind::AppendEntries);
    assert_eq!((round.len(), again.len()), (2, 2));
    assert!(a.now > sent);

    a.ack(&again[0]);
    assert_eq!(
        a.node.lease().expect("a lease").end,
        hustings::internal::promise::lease_end(&Timing::default(), sent, PROMISE)
    );
}

#[test]
fn a_tick_before_the_deadline_repeats_no_heartbeat() {
    let mut a = abc().start();
    a.lead();
    a.round();

    a.pass(MS);
    assert!(a.step(Input::Tick).requests.is_empty());
}

/// Volatile followers give no promise before the barrier, so the lease starts with this round.
#[test]
fn a_volatile_leader_sends_heartbeats_when_its_barrier_ends() {
    let mut a = abc().with(|setup| setup.config.volatile = true).start();
    let votes = a.become_candidate();
    a.grant_owing(&votes[0], HEARTBEAT + 20 * MS);
    let barrier = a.node.lease().expect("it leads").barrier;

    a.wait(barrier.since(a.now));
    assert_eq!(a.node.heartbeats_sent_at(), Some(barrier));
}
