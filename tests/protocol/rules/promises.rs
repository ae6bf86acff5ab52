//! Rules E2, E3 and E5 of `src/properties.md`, at the voter: how a promise (lease grant)
//! restricts its votes, and how a vote reports the time that remains of it.

use crate::support::bench::*;
use hustings::event::{EventKind, Role, Trigger};
use hustings::internal::NodeInternals;
use hustings::message::{Reason, RequestBody};
use hustings::node::Input;
use hustings::types::{Incarnation, Term};
use std::time::Duration;

/// Gives `a` evidence that `peer` crashed: a closed connection, then a refused reconnect.
fn detect_crash(a: &mut Bench, peer: &str) -> hustings::node::Output {
    a.step(Input::PeerClosed(node(peer)));
    a.step(Input::PeerLost { peer: node(peer), refused: true })
}

fn resign(a: &mut Bench, from: &Peer, term: u64) {
    let out = a.ask(from, term, RequestBody::Resign);
    assert!(verdict(&out).is_granted());
}

/// E2: a voter that has itself seen the leader crash need not wait for its promise to expire.
#[test]
fn a_voter_with_evidence_grants_early_and_reports_its_remaining_promise() {
    let mut a = abc().start();
    a.follow("b", 1);
    a.pass(50 * MS);

    let out = detect_crash(&mut a, "b");
    assert!(happened(&out, |kind| matches!(kind, EventKind::EvidenceFound { refused: true, .. })));
    assert_eq!(a.leader(), None, "and it forgets the leader");

    let out = a.pre_vote("c", 2, id(1, 1));
    assert!(verdict(&out).is_granted());
    a.pass(MS);
    let out = a.request_vote("c", 2, id(1, 1));
    assert!(verdict(&out).is_granted());
    assert_eq!(remainder(&out), 99 * MS);
}

/// E2: with evidence, a follower campaigns in its succession slot, before its election timeout.
#[test]
fn evidence_of_a_lost_leader_makes_a_follower_campaign_early() {
    let mut a = abc().start();
    a.follow("b", 1);

    detect_crash(&mut a, "b");

    let slots = a.node.config().timing.succession_slot * 3;
    assert!(a.node.deadline().since(a.now) <= slots);

    let out = a.tick();
    let by_evidence = |kind: &EventKind| {
        matches!(kind, EventKind::ElectionStarted { trigger: Trigger::ConnectionLost, .. })
    };
    assert!(happened(&out, by_evidence));
}

/// E2: evidence needs a closed connection to the leader and then a failed reconnect, with no
/// successful one in between.
#[test]
fn a_closed_connection_alone_is_no_evidence() {
    let lost = || Input::PeerLost { peer: node("b"), refused: true };
    let inputs = [
        vec![Input::PeerClosed(node("b"))],
        vec![lost()],
        vec![Input::PeerClosed(node("b")), Input::PeerConnected(node("b")), lost()],
        vec![Input::PeerClosed(node("c")), Input::PeerLost { peer: node("c"), refused: true }],
    ];

    for inputs in inputs {
        let mut a = abc().start();
        a.follow("b", 1);
        for input in &inputs {
            a.step(input.clone());
        }

        assert_eq!(a.leader(), Some("b"), "{inputs:?}");
        assert_eq!(
            verdict(&a.request_vote("c", 2, id(1, 1))),
            refused(Reason::LeaderAlive),
            "{inputs:?}"
        );
    }
}

/// E2: evidence ends when the leader is heard again.
#[test]
fn a_heartbeat_ends_the_evidence() {
    let mut a = abc().start();
    a.follow("b", 1);

    detect_crash(&mut a, "b");
    a.follow("b", 1);

    assert_eq!(verdict(&a.request_vote("c", 2, id(1, 1))), refused(Reason::LeaderAlive));
}

/// E2: evidence against one leader does not lift a promise to another.
#[test]
fn evidence_applies_only_to_one_leader_and_term() {
    let mut a = abc().start();
    a.follow("b", 1);
    detect_crash(&mut a, "b");
    a.follow("c", 2);

    let b = a.peer("b").with(|b| b.incarnation = Incarnation(2));
    let out = a.ask(&b, 3, RequestBody::RequestVote { last: Some(id(1, 1)), transfer: None });
    assert_eq!(verdict(&out), refused(Reason::LeaderAlive));
}

/// E2: only with `trust_connection_refused` does a refused connection prove that the leader is
/// dead.
#[test]
fn a_refused_connection_clears_the_promise_only_if_configured() {
    for (trusted, refused, left) in
        [(false, true, PROMISE), (true, true, Duration::ZERO), (true, false, PROMISE)]
    {
        let mut a = abc().with(|setup| setup.config.trust_connection_refused = trusted).start();
        a.follow("b", 1);

        a.step(Input::PeerClosed(node("b")));
        a.step(Input::PeerLost { peer: node("b"), refused });
        let out = a.request_vote("c", 2, id(1, 1));

        assert!(verdict(&out).is_granted());
        assert_eq!(remainder(&out), left, "trusted {trusted}, refused {refused}");
    }
}

/// E2: the exception applies only to the incarnation that received the promise.
#[test]
fn a_promise_does_not_block_a_vote_for_its_holder() {
    let mut a = abc().start();
    a.follow("b", 1);
    let out = a.request_vote("b", 2, id(1, 1));
    assert!(verdict(&out).is_granted());
    assert_eq!(remainder(&out), Duration::ZERO);

    let mut a = abc().start();
    a.follow("b", 1);
    let restarted = a.peer("b").with(|b| b.incarnation = Incarnation(2));
    let out =
        a.ask(&restarted, 2, RequestBody::RequestVote { last: Some(id(1, 1)), transfer: None });
    assert_eq!((verdict(&out), remainder(&out)), (refused(Reason::LeaderAlive), PROMISE));
}

/// E2: the resignation must match the promise's node, incarnation and term.
#[test]
fn a_resignation_releases_exactly_its_promise() {
    for (who, incarnation, term, released) in [
        ("b", 1, 1, true),
        ("b", 2, 1, false),
        ("c", 1, 1, false),
        ("b", 1, 0, false),
        ("b", 1, 2, false),
    ] {
        let mut a = abc().start();
        a.follow("b", 1);
        let from = a.peer(who).with(|peer| peer.incarnation = Incarnation(incarnation));

        resign(&mut a, &from, term);
        let out = a.pre_vote("c", 2, id(1, 1));
        assert_eq!(verdict(&out).is_granted(), released, "{who}/{incarnation} in {term}");
    }
}

/// E2: c's resignation releases the promise to c, but not the earlier one to b.
#[test]
fn a_promise_to_the_old_leader_survives_a_leader_change() {
    let mut a = abc().start();
    a.follow("b", 1);
    a.pass(50 * MS);
    a.follow("c", 2);

    let c = a.peer("c");
    resign(&mut a, &c, 2);

    let out = a.request_vote("c", 3, id(1, 1));
    assert!(verdict(&out).is_granted(), "what is owed forbids no vote");
    assert_eq!(remainder(&out), 100 * MS, "the promise to b is still owed");
}

/// Heartbeats of a resigned term are refused, also those that were on their way.
#[test]
fn a_heartbeat_of_a_resigned_term_is_refused() {
    let mut a = abc().start();
    a.follow("b", 1);

    let b = a.peer("b");
    resign(&mut a, &b, 1);

    assert_eq!(a.leader(), None);
    assert_eq!(verdict(&a.heartbeat("b", 1)), refused(Reason::Resigned));
    assert!(verdict(&a.request_vote("c", 2, id(1, 1))).is_granted());
}

/// The resignation of term 1 arrives after that of term 2, as when its work was slow to end.
#[test]
fn a_late_resignation_does_not_hide_a_later_one() {
    let mut a = abc().start();
    a.follow("b", 1);
    a.follow("c", 2);
    let (b, c) = (a.peer("b"), a.peer("c"));

    resign(&mut a, &c, 2);
    resign(&mut a, &b, 1);

    assert_eq!(verdict(&a.heartbeat("c", 2)), refused(Reason::Resigned));
}

/// After a resignation, a follower campaigns within half an election timeout.
#[test]
fn a_resignation_makes_a_follower_campaign_early() {
    let mut a = abc().start();
    a.follow("b", 1);

    let b = a.peer("b");
    resign(&mut a, &b, 1);

    assert!(a.node.deadline().since(a.now) <= ET_MIN / 2);
}

#[test]
fn a_shorter_promise_does_not_shorten_an_earlier_one() {
    let mut a = abc().start();
    a.follow("b", 1);
    let b = a.peer("b");
    let body = RequestBody::AppendEntries {
        promise: 10 * MS,
        record: None,
        committed: None,
        rank: None,
        election: hustings::types::TraceContext::NONE,
        advertised: None,
        timing: None,
    };

    let out = a.ask(&b, 1, body);
    assert_eq!(acked(&out).0, 10 * MS, "the ack says what this heartbeat was given");

    let out = a.request_vote("c", 2, id(1, 1));
    assert_eq!((verdict(&out), remainder(&out)), (refused(Reason::LeaderAlive), PROMISE));
}

/// A promise never exceeds the stored `promise_max`, which sets the quarantine after a restart. The
/// node raises the stored value in the background.
#[test]
fn a_longer_promise_is_given_only_after_it_is_persisted() {
    let mut a = abc().slow_disk().with(|setup| setup.state.promise_max = 100 * MS).start();
    let out = a.heartbeat("b", 1);
    assert_eq!(acked(&out).0, 100 * MS, "answered at once");
    assert_eq!(a.writing.as_ref().map(|persist| persist.state.promise_max), Some(PROMISE));
    assert_eq!(acked(&a.heartbeat("b", 1)).0, 100 * MS);

    a.persisted();
    assert_eq!(acked(&a.heartbeat("b", 1)).0, PROMISE);
}

#[test]
fn a_promise_never_exceeds_the_configured_maximum() {
    let mut a = abc().start();
    let b = a.peer("b");
    let RequestBody::AppendEntries { record, committed, rank, election, .. } =
        append_entries(None, None)
    else {
        unreachable!()
    };
    let unbounded_request = RequestBody::AppendEntries {
        promise: Duration::MAX,
        record,
        committed,
        rank,
        election,
        advertised: None,
        timing: None,
    };

    assert_eq!(acked(&a.ask(&b, 1, unbounded_request)).0, PROMISE);
}

/// E3: a restarted node grants no vote until any promise of its previous incarnation has expired.
#[test]
fn a_restarted_voter_waits_for_its_longest_promise() {
    let mut a = abc().with(|setup| setup.state.promise_max = 120 * MS).quarantined().start();
    let quarantined = |kind: &EventKind| matches!(kind, EventKind::Started { quarantine, .. } if *quarantine == 120 * MS);
    assert!(happened(&a.started, quarantined), "it says so");

    a.pass(20 * MS);
    for out in [a.request_vote("b", 2, id(1, 1)), a.pre_vote("b", 2, id(1, 1))] {
        assert_eq!(
            (verdict(&out), remainder(&out)),
            (refused(Reason::RestartQuarantine), 100 * MS)
        );
    }
    assert_eq!((a.term(), a.voted_for()), (1, None), "and its term stays");

    a.pass(100 * MS);
    let out = a.request_vote("b", 2, id(1, 1));
    assert!(verdict(&out).is_granted());
    assert_eq!(remainder(&out), Duration::ZERO);
}

/// E3: evidence and transfer are no way around the quarantine, neither as voter nor as successor.
#[test]
fn the_quarantine_holds_against_evidence_and_transfer() {
    let mut a = abc().quarantined().start();
    a.follow("b", 1);

    let (b, c) = (a.peer("b"), a.peer("c"));
    let transfer = Some((b.instance(), Term(1)));
    let out = a.ask(&c, 2, RequestBody::RequestVote { last: Some(id(1, 1)), transfer });
    assert_eq!(verdict(&out), refused(Reason::RestartQuarantine));
    assert_eq!(verdict(&a.ask(&b, 1, RequestBody::TimeoutNow)), refused(Reason::RestartQuarantine));
    assert_eq!((a.role(), a.leader()), (Role::Follower, Some("b")));

    detect_crash(&mut a, "b");
    assert_eq!(verdict(&a.request_vote("c", 2, id(1, 1))), refused(Reason::RestartQuarantine));
}

/// E3: during the quarantine, a node still answers heartbeats with promises.
#[test]
fn a_quarantined_node_follows_but_does_not_campaign() {
    for seed in 0..20 {
        let mut a = abc().seed(seed).quarantined().start();
        let until = a.node.promises().quarantine_until();
        assert!(a.node.deadline() >= until);
        assert_eq!(acked(&a.heartbeat("b", 1)).0, PROMISE);
        assert!(a.node.deadline() >= until);
        detect_crash(&mut a, "b");
        assert!(a.node.deadline() >= until);
    }
}

/// E3: a quarantined node refuses even its own vote.
#[test]
fn a_manual_campaign_does_not_bypass_the_quarantine() {
    let mut a = Setup::of("a").quarantined().start();
    a.step(Input::Campaign);
    assert_ne!(a.role(), Role::Leader);
    assert_eq!(a.term(), 1);
}

/// E2: a node's own promise blocks its candidacy, even if all peers grant their pre-votes.
#[test]
fn a_node_does_not_campaign_while_its_promise_lasts() {
    let mut a = abc().start();
    a.follow("b", 1);

    let out = a.step(Input::Campaign);
    for request in requests(&out, hustings::message::RequestKind::PreVote) {
        a.grant(&request);
    }

    assert_eq!((a.role(), a.term()), (Role::Follower, 1));
}

/// The candidate retries when a quorum's promises have expired, and draws no new election timeout.
#[test]
fn a_candidate_refused_for_a_promise_retries_when_it_ends() {
    let mut a = abc().start();
    let pre_votes = a.become_pre_candidate();

    for request in &pre_votes {
        let body = hustings::message::ReplyBody::Vote {
            remainder: 30 * MS,
            record: None,
            leader_hint: None,
            voted_for: None,
        };
        let reply = a.reply(request, 1, refused(Reason::LeaderAlive), body);
        a.step(Input::Reply(reply));
    }

    let wait = a.node.deadline().since(a.now);
    let slots = a.node.config().timing.succession_slot * 3;
    assert!(wait >= 30 * MS && wait <= 30 * MS + slots, "{wait:?}");
}

/// E3, D2: an empty disk does not know the member's earlier promises, and its state file may have
/// been created with other timing settings.
#[test]
fn an_empty_disk_owes_the_longest_promise_that_is_permitted() {
    let short = |setup: &mut Setup| setup.state.promise_max = PROMISE / 3;
    let a = abc().blank().with(short).quarantined().start();
    assert_eq!(a.node.promises().quarantine(a.now), PROMISE);

    let a = abc().with(short).quarantined().start();
    assert_eq!(a.node.promises().quarantine(a.now), PROMISE / 3, "this one remembers");
}
