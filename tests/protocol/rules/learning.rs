//! Rules A1 and S9: when a node adopts a newer record or term from a refusal ("learn before lead"),
//! and when it must not.

use crate::support::bench::*;
use hustings::event::{EventKind, Role};
use hustings::internal::NodeInternals;
use hustings::message::{
    CallError, LeaderHint, Reason, ReplyBody, Request, RequestBody, RequestKind,
};
use hustings::node::{Input, Output};
use hustings::types::Term;
use std::sync::Arc;
use std::time::Duration;

fn refuse_with_record(
    a: &mut Bench,
    request: &Request,
    term: u64,
    reason: Reason,
    last: (u64, u64),
) -> Output {
    let record = Some(Arc::new(record_of("abc", last.0, last.1)));
    let body =
        ReplyBody::Vote { remainder: Duration::ZERO, record, leader_hint: None, voted_for: None };
    let reply = a.reply(request, term, refused(reason), body);
    a.step(Input::Reply(reply))
}

/// A1: a node without a record that already follows a leader ignores a late reply to its probe.
/// Adopting the reply's term would leave it with a leader of an earlier term, and make it refuse
/// the next leader.
#[test]
fn a_newcomer_that_follows_a_leader_adopts_nothing() {
    let mut a = abc().blank().start();
    let probes = requests(&a.tick(), RequestKind::PreVote);
    a.follow("b", 2);

    refuse_with_record(&mut a, &probes[1], 3, Reason::RecordBehind, (2, 5));

    assert!(a.node.hard_state().record.is_none());
    assert_eq!((a.term(), a.leader()), (2, Some("b")));
    a.follow("c", 3);
}

/// A1: a pre-candidate adopts a record that is strictly ahead, and its term rises to at least the
/// refuser's.
#[test]
fn a_pre_candidate_adopts_a_newer_record() {
    let mut a = abc().start();
    let pre_votes = a.become_pre_candidate();

    let out = refuse_with_record(&mut a, &pre_votes[0], 4, Reason::RecordBehind, (3, 5));
    assert_eq!((a.last(), a.term(), a.role()), (id(3, 5), 4, Role::PreCandidate));
    assert!(a.node.committed().is_none(), "it does not know whether that is committed");
    assert!(happened(&out, |kind| matches!(kind, EventKind::RecordAdopted { .. })));

    let new_round = requests(&out, RequestKind::PreVote);
    assert!(
        new_round
            .iter()
            .all(|r| r.term.0 == 5 && r.body == RequestBody::PreVote { last: Some(id(3, 5)) })
    );
    a.grant(&new_round[0]);
    assert_eq!((a.role(), a.term()), (Role::Candidate, 5));
}

/// A1, S8: the term rises to at least that of the record.
#[test]
fn the_term_rises_to_that_of_the_adopted_record() {
    let mut a = abc().start();
    let pre_votes = a.become_pre_candidate();

    refuse_with_record(&mut a, &pre_votes[0], 1, Reason::RecordBehind, (6, 5));
    assert_eq!((a.last(), a.term()), (id(6, 5), 6));
}

/// A1: a record from the former leader must be durable before the node requests pre-votes.
#[test]
fn a_campaign_waits_for_a_record_that_is_being_written() {
    let mut a = abc().slow_disk().start();
    a.append("b", 1, record_of("abc", 1, 2));

    assert!(a.become_pre_candidate().is_empty());
    assert_eq!(asked(&requests(&a.persisted(), RequestKind::PreVote)), ["b", "c"]);
}

/// A1: the new round of pre-votes waits for the write.
#[test]
fn an_adopted_record_is_durable_before_the_next_message() {
    let mut a = abc().slow_disk().start();
    let pre_votes = a.become_pre_candidate();

    let out = refuse_with_record(&mut a, &pre_votes[0], 4, Reason::RecordBehind, (3, 5));
    assert!(out.requests.is_empty());
    a.grant(&pre_votes[1]);
    assert_eq!((a.role(), a.term()), (Role::PreCandidate, 4), "the old round is over");

    let out = a.persisted();
    assert_eq!(requests(&out, RequestKind::PreVote).len(), 2);
}

/// A1: the record's id must be strictly greater.
#[test]
fn a_record_that_is_not_newer_is_not_adopted() {
    for last in [(3, 5), (3, 4), (2, 9), (0, 0)] {
        let mut a = abc().term(3).record(3, 5).start();
        let pre_votes = a.become_pre_candidate();

        let out = refuse_with_record(&mut a, &pre_votes[0], 3, Reason::RecordBehind, last);
        assert_eq!(a.last(), id(3, 5), "{last:?}");
        assert!(out.persist.is_none() && out.requests.is_empty(), "{last:?}");
    }
}

/// A1: only a pre-candidate adopts, and only in the round that asked: never a leader, a candidate
/// or a follower.
#[test]
fn only_a_pre_candidate_adopts() {
    let mut a = abc().start();
    let pre_votes = a.become_pre_candidate();
    let votes = requests(&a.grant(&pre_votes[0]), RequestKind::RequestVote);

    refuse_with_record(&mut a, &pre_votes[1], 1, Reason::RecordBehind, (1, 9));
    assert_eq!((a.role(), a.last()), (Role::Candidate, id(1, 1)));

    a.grant(&votes[0]);
    let own_record = a.last();
    refuse_with_record(&mut a, &pre_votes[1], 2, Reason::RecordBehind, (2, 9));
    refuse_with_record(&mut a, &votes[1], 2, Reason::RecordBehind, (2, 9));
    assert_eq!((a.role(), a.last()), (Role::Leader, own_record));

    let mut a = abc().start();
    let pre_votes = a.become_pre_candidate();
    a.follow("c", 1);
    refuse_with_record(&mut a, &pre_votes[0], 1, Reason::RecordBehind, (1, 9));
    assert_eq!(a.last(), id(1, 1));
}

/// S9: the term and record in a `LeaderAlive` or `RestartQuarantine` refusal are ignored.
#[test]
fn refusals_for_an_active_leader_or_quarantine_change_no_term_or_record() {
    for reason in [Reason::LeaderAlive, Reason::RestartQuarantine] {
        let mut a = abc().start();
        let before = a.node.hard_state().clone();
        let pre_votes = a.become_pre_candidate();

        refuse_with_record(&mut a, &pre_votes[0], 9, reason, (8, 8));
        assert_eq!(a.node.hard_state(), &before, "{reason:?}");
    }
}

/// S9: only a refusal in a pre-candidate's current round raises its term.
#[test]
fn a_refusal_from_an_earlier_round_does_not_raise_the_term() {
    let mut a = abc().start();
    let old_round = a.become_pre_candidate();
    a.tick();
    a.become_pre_candidate();
    let before = a.node.hard_state().clone();

    a.refuse(&old_round[0], 9, Reason::StaleTerm);
    refuse_with_record(&mut a, &old_round[1], 9, Reason::RecordBehind, (8, 8));
    assert_eq!(a.node.hard_state(), &before);

    let mut a = abc().start();
    let pre_votes = a.become_pre_candidate();
    a.follow("c", 1);
    a.refuse(&pre_votes[0], 9, Reason::StaleTerm);
    assert_eq!((a.term(), a.leader()), (1, Some("c")), "nor that of a follower");
}

/// S9: this holds for granted and refused pre-votes alike.
#[test]
fn a_pre_vote_with_any_content_leaves_the_voter_unchanged() {
    for leader in [None, Some("b")] {
        let mut a = abc().term(3).record(3, 5).start();
        if let Some(leader) = leader {
            a.follow(leader, 3);
        }
        a.pass(20 * MS);
        let (before, deadline, promises) =
            (a.node.hard_state().clone(), a.node.deadline(), a.node.promises().clone());

        for (term, last) in
            [(4, id(3, 5)), (4, id(3, 4)), (90, id(9, 9)), (1, id(3, 5)), (3, id(3, 5))]
        {
            let out = a.pre_vote("c", term, last);
            assert!(out.persist.is_none() && out.requests.is_empty());
            assert_eq!(
                (a.node.hard_state(), a.node.deadline(), a.node.promises()),
                (&before, deadline, &promises)
            );
            assert_eq!((a.role(), a.leader()), (Role::Follower, leader));
        }
    }
}

fn refuse_with_hint(a: &mut Bench, request: &Request, leader: &str, age: Duration) {
    let leader_hint = Some(LeaderHint { leader: node(leader), term: Term(5), age });
    let body =
        ReplyBody::Vote { remainder: Duration::ZERO, record: None, leader_hint, voted_for: None };
    let reply = a.reply(request, 5, refused(Reason::LeaderAlive), body);
    a.step(Input::Reply(reply));
}

/// A hint's age is the time since the last direct contact with the leader. Repeating the hint does
/// not reset it.
#[test]
fn a_leader_hint_ages_even_when_repeated() {
    let mut a = abc().start();
    let pre_votes = a.become_pre_candidate();

    refuse_with_hint(&mut a, &pre_votes[0], "c", 100 * MS);
    advance_clock(&mut a, 50 * MS);
    assert_eq!(a.node.leader_hint().map(|hint| hint.age), Some(150 * MS));

    refuse_with_hint(&mut a, &pre_votes[1], "c", 200 * MS);
    assert_eq!(
        a.node.leader_hint().map(|hint| hint.age),
        Some(150 * MS),
        "older news of the same term is no news"
    );

    advance_clock(&mut a, 150 * MS);
    assert_eq!(a.node.leader_hint(), None);
}

/// The node asks again only when the voter's grant ends.
#[test]
fn a_leader_hint_lasts_as_long_as_a_lease_that_is_longer_than_its_own() {
    let mut a = abc().start();
    let pre_votes = a.become_pre_candidate();
    let leader_hint = Some(LeaderHint { leader: node("c"), term: Term(5), age: 10 * MS });
    let body = ReplyBody::Vote { remainder: 990 * MS, record: None, leader_hint, voted_for: None };
    let reply = a.reply(&pre_votes[0], 5, refused(Reason::LeaderAlive), body);
    a.step(Input::Reply(reply));

    advance_clock(&mut a, 990 * MS);
    assert!(a.node.leader_hint().is_some());

    advance_clock(&mut a, 200 * MS);
    assert_eq!(a.node.leader_hint(), None);
}

/// Advances the clock, and gives the node an unrelated input so that it sees the new time.
fn advance_clock(a: &mut Bench, duration: Duration) {
    a.pass(duration);
    a.step(Input::PeerConnected(node("b")));
}

/// A hint is only informational: the node does not follow the hinted leader.
#[test]
fn a_leader_hint_blocks_no_vote_and_delays_no_campaign() {
    let mut a = abc().start();
    let pre_votes = a.become_pre_candidate();

    refuse_with_hint(&mut a, &pre_votes[0], "c", Duration::ZERO);

    assert_eq!((a.leader(), a.term()), (None, 1));
    assert!(verdict(&a.pre_vote("b", 2, id(1, 1))).is_granted());
    assert!(verdict(&a.request_vote("b", 2, id(1, 1))).is_granted());
}

/// The hint has the leader, its term and the time since the voter last heard from it.
#[test]
fn a_followers_refusal_carries_a_leader_hint() {
    let mut a = abc().start();
    a.follow("b", 1);
    a.pass(30 * MS);

    let out = a.pre_vote("c", 2, id(1, 1));
    let ReplyBody::Vote { leader_hint, .. } = &reply(&out).body else { panic!() };
    assert_eq!(*leader_hint, Some(LeaderHint { leader: node("b"), term: Term(1), age: 30 * MS }));
}

/// V6: when the deciding voter is unreachable, the candidate asks all voters again, because they
/// may know of a leader by now.
#[test]
fn a_candidate_learns_a_later_term_by_asking_voters_again() {
    let mut a = Setup::of("abcd").start();
    let mut votes = Vec::new();
    for pre_vote in a.become_pre_candidate() {
        votes.append(&mut requests(&a.grant(&pre_vote), RequestKind::RequestVote));
    }
    let [to_b, to_c, to_d] = votes.try_into().expect("three voters, each in reach a moment ago");
    a.grant(&to_b);
    a.refuse(&to_c, 2, Reason::AlreadyVoted);

    a.pass(ET_MIN);
    a.step(Input::CallFailed { id: to_d.id, to: to_d.to.clone(), error: CallError::Timeout });
    let again = requests(&a.wait(ET_MIN / 8), RequestKind::RequestVote);
    assert_eq!(asked(&again), ["b", "c", "d"]);

    a.grant(&again[0]);
    assert_eq!(a.role(), Role::Candidate, "the second answer of one voter counts for nothing (S7)");

    a.refuse(&again[1], 9, Reason::StaleTerm);
    assert_eq!((a.role(), a.term()), (Role::Follower, 9));
}

/// V1: granting the same vote again does not restart the election timeout.
#[test]
fn a_repeated_vote_request_does_not_delay_the_voters_campaign() {
    let mut a = abc().start();
    assert!(verdict(&a.request_vote("b", 2, id(1, 1))).is_granted());
    let campaigns_at = a.node.deadline();

    a.pass(ET_MIN / 2);
    assert!(verdict(&a.request_vote("b", 2, id(1, 1))).is_granted());
    assert_eq!(a.node.deadline(), campaigns_at);
}
