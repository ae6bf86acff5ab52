//! Rule V1 of `src/properties.md`: how a candidate and a voter treat a vote that waits for a slow
//! disk.
//!
//! A candidate that lacks a reply sends the voter a *probe*: a pre-vote without a record. A voter
//! that is still writing its vote refuses the probe with `StorageStalled`, and the candidate then
//! waits in its term instead of starting another election.

use std::time::Duration;

use hustings::event::Role;
use hustings::message::{Reason, RequestBody, RequestKind};

use crate::support::bench::{
    Bench, ET_MAX, ET_MIN, MS, abc, asked, id, refused, requests, verdict,
};

/// Refuses the candidate's pre-vote probes to voter b with `StorageStalled`, for up to `length`.
fn answer_probes(a: &mut Bench, length: Duration) {
    let until = a.now + length;
    while a.now < until && a.role() == Role::Candidate {
        for probe in requests(&a.tick(), RequestKind::PreVote) {
            if probe.to.as_str() == "b" {
                a.refuse(&probe, 2, Reason::StorageStalled);
            }
        }
    }
}

#[test]
fn a_candidate_waits_in_its_term_for_a_voter_that_is_writing() {
    let mut a = abc().start();
    let votes = a.become_candidate();
    answer_probes(&mut a, 24_000 * MS);

    a.grant(&votes[0]);
    assert_eq!((a.role(), a.term()), (Role::Leader, 2));
}

#[test]
fn a_candidate_gives_up_soon_after_its_slow_voter_has_died() {
    let mut a = abc().start();
    a.become_candidate();
    answer_probes(&mut a, 5_000 * MS);

    let died_at = a.now;
    assert_eq!(a.role(), Role::Candidate);
    a.time_out();
    assert!(a.now.since(died_at) <= ET_MIN * 2);
}

#[test]
fn a_candidate_gives_up_on_a_hung_disk_after_a_minute() {
    let mut a = abc().start();
    a.become_candidate();
    let asked_at = a.now;

    answer_probes(&mut a, 100_000 * MS);
    assert_eq!(a.now.since(asked_at).as_secs(), 60);
}

#[test]
fn a_candidate_asks_a_live_voter_again_if_it_is_not_writing() {
    let mut a = abc().start();
    a.become_candidate();
    let probes = requests(&a.tick(), RequestKind::PreVote);

    let out = a.refuse(&probes[0], 1, Reason::RecordBehind);
    assert_eq!(asked(&requests(&out, RequestKind::RequestVote)), ["b"]);
}

#[test]
fn a_voter_with_a_slow_vote_neither_campaigns_nor_backs_a_later_term() {
    let mut a = abc().slow_disk().start();
    a.request_vote("b", 2, id(1, 1));
    assert!(verdict(&a.pre_vote("c", 3, id(1, 1))).is_granted(), "the write is not slow yet");

    assert!(a.wait(ET_MAX * 2).requests.is_empty());
    let probed = a.ask(&a.peer("b"), 2, RequestBody::PreVote { last: None });
    assert_eq!(verdict(&probed), refused(Reason::StorageStalled));
    assert_eq!(verdict(&a.pre_vote("c", 3, id(1, 1))), refused(Reason::StorageStalled));

    // The candidate gets time to win with the vote.
    assert!(verdict(&a.persisted()).is_granted());
    assert!(a.node.deadline() >= a.now + ET_MIN);
    assert_eq!(verdict(&a.pre_vote("c", 3, id(1, 1))), refused(Reason::StorageStalled));
    a.pass(ET_MIN);
    assert!(verdict(&a.pre_vote("c", 3, id(1, 1))).is_granted());
}

/// Otherwise rivals that raise the term quickly would never see that this voter is slow.
#[test]
fn a_vote_that_queues_behind_a_slow_one_is_slow_at_once() {
    let mut a = abc().slow_disk().start();
    a.request_vote("b", 2, id(1, 1));
    a.wait(ET_MAX);
    a.request_vote("c", 3, id(1, 1));

    assert_eq!(a.voted_for(), Some("c"));
    assert_eq!(verdict(&a.pre_vote("b", 4, id(1, 1))), refused(Reason::StorageStalled));
}

/// Otherwise a candidate that does not wait longer would give up again in every term.
#[test]
fn a_slow_voter_campaigns_first_if_its_candidate_has_given_up() {
    let mut a = abc().slow_disk().start();
    a.request_vote("b", 2, id(1, 1));
    a.wait(ET_MAX);
    a.pre_vote("b", 3, id(1, 1));
    a.persisted();

    a.become_pre_candidate();
    assert_eq!(verdict(&a.pre_vote("b", 3, id(1, 1))), refused(Reason::StorageStalled));
}
