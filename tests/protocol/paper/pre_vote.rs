//! Dissertation §9.6: preventing disruptions when a server rejoins.

use crate::support::bench::*;
use hustings::event::{Ballot, EventKind, Role, RoundOutcome};
use hustings::internal::NodeInternals;
use hustings::message::{CallError, Reason, RequestKind};
use hustings::node::Input;

/// §9.6: a server first asks whether its log is good enough, and only increments its term if a
/// majority says so.
#[test]
fn a_server_wins_a_pre_vote_before_it_increments_its_term() {
    let mut a = Setup::of("abcde").start();
    let pre_votes = a.become_pre_candidate();
    assert_eq!((a.role(), a.term(), a.voted_for()), (Role::PreCandidate, 1, None));

    a.grant(&pre_votes[0]);
    assert_eq!((a.role(), a.term()), (Role::PreCandidate, 1), "two of five");

    let out = a.grant(&pre_votes[1]);
    assert_eq!((a.role(), a.term(), a.voted_for()), (Role::Candidate, 2, Some("a")));
    assert_eq!(requests(&out, RequestKind::RequestVote).len(), 4);
}

/// §9.6: a pre-vote does not change the hard state of the server that requests it.
#[test]
fn requesting_a_pre_vote_persists_nothing() {
    let mut a = abc().start();
    let before = a.node.hard_state().clone();

    let out = a.tick();

    assert!(out.persist.is_none());
    assert_eq!(a.node.hard_state(), &before);
}

/// §9.6: a pre-vote does not change the voter's state, whether it is granted or refused.
#[test]
fn a_pre_vote_changes_nothing_at_the_voter() {
    let mut a = abc().start();
    let (before, deadline, promises) =
        (a.node.hard_state().clone(), a.node.deadline(), a.node.promises().clone());

    for (from, granted) in [("b", true), ("c", true), ("b", true)] {
        let out = a.pre_vote(from, 2, id(1, 1));
        assert_eq!(verdict(&out).is_granted(), granted);
        assert!(out.persist.is_none());
    }
    assert_eq!(verdict(&a.pre_vote("b", 9, id(0, 0))), refused(Reason::RecordBehind));

    assert_eq!(
        (a.node.hard_state(), a.node.deadline(), a.node.promises()),
        (&before, deadline, &promises)
    );
}

/// §9.6: a voter grants only to a log that is good enough, and if it has not heard from a leader
/// for the timeout.
#[test]
fn a_pre_vote_needs_an_up_to_date_record_and_no_active_leader() {
    let mut a = abc().record(1, 5).start();
    assert_eq!(verdict(&a.pre_vote("c", 2, id(1, 4))), refused(Reason::RecordBehind));

    a.follow("b", 1);
    assert_eq!(verdict(&a.pre_vote("c", 2, id(1, 5))), refused(Reason::LeaderAlive));

    a.pass(ET_MIN);
    assert!(verdict(&a.pre_vote("c", 2, id(1, 5))).is_granted());
}

/// §9.6: a partitioned server cannot raise its term, however often it times out.
#[test]
fn a_partitioned_server_keeps_its_term() {
    let mut a = abc().start();
    for _ in 0..50 {
        for request in a.become_pre_candidate() {
            a.step(Input::CallFailed {
                id: request.id,
                to: request.to.clone(),
                error: CallError::Timeout,
            });
        }
        assert_eq!((a.role(), a.term()), (Role::Follower, 1));
    }

    // The same holds if the calls neither return nor fail.
    for _ in 0..50 {
        a.become_pre_candidate();
        a.tick();
    }
    assert_eq!(a.term(), 1);
}

/// §9.6: the others refuse a rejoining server because they have a leader. The server takes the term
/// from that leader's heartbeat, not from the refusals.
#[test]
fn a_rejoining_server_follows_without_disrupting_the_leader() {
    let mut a = abc().start();
    let pre_votes = a.become_pre_candidate();

    a.refuse(&pre_votes[0], 7, Reason::LeaderAlive);
    a.refuse(&pre_votes[1], 7, Reason::LeaderAlive);
    assert_eq!((a.role(), a.term()), (Role::Follower, 1), "a living leader raises no term");

    a.follow("b", 7);
    assert_eq!(a.term(), 7);
}

/// §9.6: a voter may grant several pre-votes for a term, but only one vote.
#[test]
fn granting_a_pre_vote_does_not_bind_the_vote() {
    let mut a = abc().start();
    assert!(verdict(&a.pre_vote("b", 2, id(1, 1))).is_granted());
    assert!(verdict(&a.pre_vote("c", 2, id(1, 1))).is_granted());
    assert!(verdict(&a.request_vote("c", 2, id(1, 1))).is_granted());
    assert_eq!(verdict(&a.request_vote("b", 2, id(1, 1))), refused(Reason::AlreadyVoted));
}

/// §9.6: if pre-candidates refused pre-votes, two of them would block each other forever.
#[test]
fn a_pre_candidate_grants_the_pre_vote_of_another() {
    let mut a = abc().start();
    a.become_pre_candidate();
    assert!(verdict(&a.pre_vote("b", 2, id(1, 1))).is_granted());
    assert_eq!(a.role(), Role::PreCandidate);
}

/// §9.6: a granted pre-vote echoes the term that was asked for, a refusal carries the voter's own.
#[test]
fn pre_vote_replies_carry_the_term_back() {
    let mut a = abc().term(5).start();
    assert_eq!(reply(&a.pre_vote("b", 6, id(1, 1))).term.0, 6);
    assert_eq!(reply(&a.pre_vote("b", 3, id(1, 1))).term.0, 5);
}

/// §9.6 and this library's rule: a pre-candidate that learns a larger term asks again above it, in
/// a new round.
#[test]
fn a_pre_candidate_asks_again_above_a_larger_term() {
    let mut a = abc().start();
    let pre_votes = a.become_pre_candidate();

    let out = a.refuse(&pre_votes[0], 5, Reason::StaleTerm);
    assert_eq!((a.role(), a.term()), (Role::PreCandidate, 5));
    let new_round = requests(&out, RequestKind::PreVote);
    assert!(new_round.len() == 2 && new_round.iter().all(|request| request.term.0 == 6));

    a.grant(&pre_votes[1]);
    assert_eq!(
        a.role(),
        Role::PreCandidate,
        "a grant of the old round does not count in the new one"
    );

    a.grant(&new_round[1]);
    assert_eq!((a.role(), a.term()), (Role::Candidate, 6));
}

/// §9.6: in the same state, a pre-vote and a vote get the same verdict.
#[test]
fn pre_vote_and_vote_apply_the_same_checks() {
    for last in [id(0, 0), id(1, 4), id(1, 5), id(2, 1)] {
        for term in 0..4 {
            for leader in [None, Some("b")] {
                let new_voter = || {
                    let mut a = abc().term(2).record(1, 5).voted("b").start();
                    if let Some(leader) = leader {
                        a.follow(leader, 2);
                    }
                    a
                };

                let (pre_vote, vote) = (
                    new_voter().pre_vote("c", term, last),
                    new_voter().request_vote("c", term, last),
                );
                assert_eq!(
                    verdict(&pre_vote),
                    verdict(&vote),
                    "{last:?} in term {term}, leader {leader:?}"
                );
            }
        }
    }
}

/// §9.6: the trace says why a round was not won.
#[test]
fn a_lost_pre_vote_reports_the_refusing_voters() {
    let mut a = abc().start();
    let pre_votes = a.become_pre_candidate();

    a.refuse(&pre_votes[0], 1, Reason::LeaderAlive);
    let out = a.refuse(&pre_votes[1], 1, Reason::LeaderAlive);

    let lost = |kind: &EventKind| {
        matches!(
            kind,
            EventKind::RoundEnded {
                ballot: Ballot::PreVote,
                outcome: RoundOutcome::NotWon,
                granted: 1,
                denied: 2,
                ..
            }
        )
    };
    assert!(happened(&out, lost), "{:?}", out.events);
}
