//! Durability (the S and L rules): which replies wait for a write, and how a node behaves after a
//! write has failed.

use crate::support::bench::*;
use hustings::event::{Alarm, CallId, EventKind, LeadershipEnd, Role, WriteId};
use hustings::message::{Reason, RequestBody, RequestKind};
use hustings::node::Input;
use hustings::types::{Term, Time};

/// S3: the reply that grants a vote is sent only when the vote is durable.
#[test]
fn a_granted_vote_waits_for_the_disk() {
    let mut a = abc().slow_disk().start();

    let out = a.request_vote("b", 2, id(1, 1));
    assert!(out.replies.is_empty());
    let state = &a.writing.as_ref().expect("a write under way").state;
    assert_eq!((state.term.0, state.voted_for.as_ref().map(|n| n.as_str())), (2, Some("b")));

    assert!(verdict(&a.persisted()).is_granted());
}

/// S3: a candidate requests votes while its own vote is being written, but cannot lead until that
/// write ends.
#[test]
fn a_candidate_leads_only_when_its_own_vote_is_durable() {
    let mut a = abc().slow_disk().start();
    let vote_requests = a.become_candidate();
    assert_eq!(vote_requests.len(), 2, "the requests leave beside the write");

    a.grant(&vote_requests[0]);
    assert_eq!(a.role(), Role::Candidate);
    a.grant(&vote_requests[1]);
    assert_eq!(a.role(), Role::Candidate, "a quorum without its own vote is not enough to lead");

    a.persisted();
    assert_eq!(a.role(), Role::Leader);
}

/// S3: this also holds when the node's own vote is the whole quorum.
#[test]
fn a_single_node_leads_only_when_its_own_vote_is_durable() {
    let mut a = Setup::of("a").slow_disk().start();
    a.tick();
    assert_eq!(a.role(), Role::Candidate);

    a.persisted();
    assert_eq!(a.role(), Role::Leader);
    assert!(a.node.committed().is_none(), "L5: nor is its record committed before it is durable");

    a.persisted();
    assert_eq!(a.node.committed().map(|record| record.id), Some(id(2, 2)));
}

/// S12: a finished write sends only the replies that waited for that write.
#[test]
fn a_finished_write_releases_only_what_it_contained() {
    let mut a = abc().slow_disk().start();
    a.request_vote("b", 2, id(1, 1));
    let out = a.request_vote("c", 3, id(1, 1));
    assert!(out.persist.is_none() && out.replies.is_empty(), "one write at a time");

    let out = a.persisted();
    assert_eq!(reply(&out).to.node, node("b"));
    assert_eq!(
        out.persist.as_ref().map(|persist| persist.state.term.0),
        Some(3),
        "the second follows"
    );

    a.writing = out.persist.clone();
    assert_eq!(reply(&a.persisted()).to.node, node("c"));
}

/// S12: only one write is in flight at a time.
#[test]
fn changes_during_a_write_are_merged_into_the_next() {
    let mut a = abc().slow_disk().start();
    a.request_vote("b", 2, id(1, 1));
    a.append("c", 4, record_of("abc", 4, 2));
    a.append("c", 4, record_of("abc", 4, 3));

    let out = a.persisted();
    let next = out.persist.expect("one more write");
    assert_eq!((next.write, next.state.term.0, next.state.last()), (WriteId(2), 4, Some(id(4, 3))));
}

/// S12: a duplicate completion of the first write does not count for the second.
#[test]
fn a_late_completion_of_an_earlier_write_releases_no_reply() {
    let mut a = abc().slow_disk().start();
    a.request_vote("b", 2, id(1, 1));
    let first = a.writing.clone().expect("a write").write;
    a.request_vote("c", 3, id(1, 1));
    a.persisted();

    let out = a.step(Input::Persisted(first));
    assert!(out.replies.is_empty() && out.events.is_empty(), "{out:?}");
}

/// S12: a repeated request joins the write in flight; it is not answered from memory.
#[test]
fn a_repeated_request_joins_the_write_in_flight() {
    let mut a = abc().slow_disk().start();
    a.request_vote("b", 2, id(1, 1));

    let out = a.request_vote("b", 2, id(1, 1));
    assert!(out.replies.is_empty());
    assert_eq!(out.dropped, [CallId(1)], "nobody waits for the first call any more");

    let out = a.persisted();
    assert_eq!(out.replies.iter().map(|(call, _)| *call).collect::<Vec<_>>(), [CallId(2)]);
}

/// S12: the in-memory state changes in the step that decides the vote, before the write ends.
#[test]
fn a_vote_is_binding_while_it_is_being_written() {
    let mut a = abc().slow_disk().start();
    a.request_vote("b", 2, id(1, 1));
    assert_eq!(verdict(&a.request_vote("c", 2, id(1, 1))), refused(Reason::AlreadyVoted));
}

/// S5: within a term the vote goes from none to one value, whoever asks afterwards.
#[test]
fn a_vote_never_changes_within_its_term() {
    let mut a = abc().start();
    a.request_vote("b", 2, id(1, 1));

    for (from, last) in [("c", id(9, 9)), ("b", id(1, 1)), ("c", id(1, 1))] {
        a.request_vote(from, 2, last);
        a.heartbeat(from, 1);
        assert_eq!((a.term(), a.voted_for()), (2, Some("b")));
    }
}

/// L5: an accepted record is acknowledged when the disk holds it; heartbeats meanwhile are answered
/// at once.
#[test]
fn a_record_waits_for_the_disk_and_a_heartbeat_does_not() {
    let mut a = abc().slow_disk().start();
    a.follow("b", 1);

    let out = a.append("b", 1, record_of("abc", 1, 2));
    assert!(out.replies.is_empty());
    assert_eq!(
        acked(&a.heartbeat("b", 1)),
        (PROMISE, Some(id(1, 1))),
        "the promise is new, the disk's record is not"
    );

    assert_eq!(acked(&a.persisted()), (PROMISE, Some(id(1, 2))));
    assert_eq!(acked(&a.heartbeat("b", 1)).1, Some(id(1, 2)));
}

/// L5: the leader's own copy counts only when it is durable.
#[test]
fn the_leaders_own_copy_counts_when_it_is_durable() {
    let mut a = abc().slow_disk().start();
    let vote_requests = a.become_candidate();
    a.grant(&vote_requests[0]);
    let out = a.persisted();
    let appends = requests(&out, RequestKind::AppendEntries);
    a.writing = out.persist;

    a.ack(&appends[0]);
    assert!(a.node.committed().is_none());

    let out = a.persisted();
    assert_eq!(a.node.committed().map(|record| record.id), Some(id(2, 2)));
    assert!(happened(&out, |kind| matches!(kind, EventKind::Established { .. })));
}

/// L2: a delayed append with an older record is acknowledged, but not stored.
#[test]
fn an_older_record_does_not_replace_a_newer_one() {
    let mut a = abc().start();
    a.append("b", 1, record_of("abc", 1, 5));

    let out = a.append("b", 1, record_of("abc", 1, 4));
    assert_eq!(acked(&out).1, Some(id(1, 5)));
    assert_eq!(a.last(), id(1, 5));
}

/// S8: a record's term never exceeds the term of the node that holds it.
#[test]
fn a_record_of_a_later_term_than_its_leader_is_not_stored() {
    let mut a = abc().start();
    a.append("b", 2, record_of("abc", 7, 9));
    assert_eq!((a.term(), a.last()), (2, id(1, 1)));
}

/// L1: the node keeps the record that it received first.
#[test]
fn conflicting_records_with_one_id_raise_an_alarm() {
    let mut a = abc().start();
    a.append("b", 1, record_of("abc", 1, 2));

    let other = hustings::record::Record { proclaimed: value("other"), ..record_of("abc", 1, 2) };
    let out = a.append("b", 1, other);

    assert!(happened(&out, |kind| matches!(
        kind,
        EventKind::Alarmed { alarm: Alarm::Equivocation, .. }
    )));
    assert!(a.node.hard_state().record.as_ref().is_some_and(|record| record.proclaimed.is_empty()));
}

#[test]
fn a_follower_learns_a_commit_only_if_it_holds_the_record() {
    let mut a = abc().start();
    let b = a.peer("b");

    a.ask(&b, 1, append_entries(None, Some(id(1, 2))));
    assert!(a.node.committed().is_none());

    a.ask(&b, 1, append_entries(Some(record_of("abc", 1, 2)), Some(id(1, 2))));
    assert_eq!(a.node.committed().map(|record| record.id), Some(id(1, 2)));
}

/// E8: after a failed write the node refuses the waiting request and all later ones, and does not
/// campaign.
#[test]
fn a_node_neither_votes_nor_promises_after_a_failed_write() {
    let mut a = abc().slow_disk().start();
    a.request_vote("b", 2, id(1, 1));

    let out = a.persist_failed();
    assert_eq!(verdict(&out), refused(Reason::StorageError));
    assert_eq!(verdict(&a.request_vote("b", 2, id(1, 1))), refused(Reason::StorageError));
    assert_eq!(verdict(&a.pre_vote("b", 3, id(1, 1))), refused(Reason::StorageError));

    let out = a.heartbeat("b", 3);
    assert_eq!(
        (verdict(&out), acked(&out).0),
        (refused(Reason::StorageError), std::time::Duration::ZERO)
    );
    assert!(out.persist.is_none(), "a failed write is not retried");

    let out = a.wait(ET_MAX);
    assert!(
        out.requests.is_empty() && a.leader().is_none(),
        "it forgets a silent leader, and does not stand"
    );
    assert!(
        a.writing.as_ref().is_some_and(|persist| persist.afresh),
        "the storage is to start over"
    );
}

/// Recovery rewrites the whole current state. Once that is durable, the node votes, grants leases
/// and campaigns as before.
#[test]
fn a_node_votes_and_promises_again_after_storage_recovers() {
    let mut a = abc().slow_disk().start();
    a.request_vote("b", 2, id(1, 1));
    a.persist_failed();
    a.heartbeat("b", 3);

    a.wait(MS * 60);
    let state = &a.writing.as_ref().expect("it starts over").state;
    assert_eq!(
        (state.term, state.last()),
        (Term(3), Some(id(1, 1))),
        "what was learned meanwhile is in it"
    );

    let out = a.persisted();
    assert!(happened(&out, |kind| matches!(kind, EventKind::StorageHealed { attempts: 1, .. })));
    let out = a.heartbeat("b", 3);
    assert!(verdict(&out).is_granted() && !acked(&out).0.is_zero());

    let out = a.wait(ET_MAX);
    assert_eq!(a.role(), Role::PreCandidate, "it stands again");
    assert!(!requests(&out, RequestKind::PreVote).is_empty());
}

/// V1: the leader may have died while the disk failed, so that no heartbeat comes afterwards.
#[test]
fn a_follower_whose_disk_failed_notices_that_its_leader_is_gone() {
    for healed_after in [MS * 60, ET_MAX * 2] {
        let mut a = abc().slow_disk().start();
        let b = a.peer("b");
        a.ask(&b, 1, append_entries(Some(record_of("abc", 1, 2)), None));
        a.persist_failed();
        assert_eq!(a.leader(), Some("b"));

        a.wait(healed_after);
        a.persisted();
        a.wait(ET_MAX);
        assert_eq!(a.role(), Role::PreCandidate, "healed after {healed_after:?}");
    }
}

/// S2, S3: the request was refused, but the vote stays binding, because it may have reached the
/// disk.
#[test]
fn a_vote_whose_write_failed_is_not_granted_to_another_candidate() {
    let mut a = abc().slow_disk().start();
    a.request_vote("b", 2, id(1, 1));
    a.persist_failed();
    a.wait(MS * 60);
    a.persisted();

    assert_eq!(verdict(&a.request_vote("c", 2, id(1, 1))), refused(Reason::AlreadyVoted));
}

/// The delay doubles from 50 ms up to 5 s. Each failed retry emits an event.
#[test]
fn retries_of_failing_storage_back_off() {
    let mut a = abc().slow_disk().start();
    a.request_vote("b", 2, id(1, 1));
    a.persist_failed();

    let mut pauses = Vec::new();
    for _ in 0..9 {
        let failed = a.now;
        while a.writing.is_none() {
            a.wait(MS * 1);
        }
        pauses.push(a.now.since(failed).as_millis());
        let out = a.persist_failed();
        assert!(happened(&out, |kind| matches!(kind, EventKind::PersistFailed { .. })));
    }

    assert_eq!(pauses, [50, 100, 200, 400, 800, 1600, 3200, 5000, 5000]);
}

/// A late completion of the failed write does not show that the storage has recovered.
#[test]
fn only_the_recovery_write_ends_a_storage_failure() {
    let mut a = abc().slow_disk().start();
    a.request_vote("b", 2, id(1, 1));
    let failed = a.writing.as_ref().expect("the vote is being written").write;
    a.persist_failed();
    a.wait(MS * 60);

    a.step(Input::Persisted(failed));
    assert_eq!(verdict(&a.pre_vote("b", 3, id(1, 1))), refused(Reason::StorageError));

    a.persisted();
    assert!(verdict(&a.pre_vote("b", 3, id(1, 1))) != refused(Reason::StorageError));
}

/// V9: a leader whose write fails resigns at once.
#[test]
fn a_leader_whose_disk_fails_resigns_at_once() {
    let mut a = abc().start();
    a.lead();
    a.manual_disk = true;
    a.step(Input::Proclaim(value("x")));

    let out = a.persist_failed();

    let ended = |kind: &EventKind| {
        matches!(kind, EventKind::LeadershipEnded { cause: LeadershipEnd::StorageStalled, .. })
    };
    assert!(happened(&out, ended));
    assert_eq!(asked(&requests(&out, RequestKind::Resign)), ["b", "c"]);
    assert_eq!(a.role(), Role::Follower);
    assert!(a.wait(MS * 49).requests.is_empty() && a.writing.is_none());
}

/// Votes that arrive after the failure do not elect the former candidate.
#[test]
fn a_candidate_whose_disk_fails_gives_up() {
    let mut a = abc().slow_disk().start();
    let vote_requests = a.become_candidate();

    a.persist_failed();
    assert_eq!(a.role(), Role::Follower);

    a.grant(&vote_requests[0]);
    a.grant(&vote_requests[1]);
    assert_eq!(a.role(), Role::Follower);
}

/// S10: `Input::Campaign` does not skip the pre-vote.
#[test]
fn a_manual_campaign_starts_with_a_pre_vote() {
    let mut a = abc().start();
    let out = a.step(Input::Campaign);
    assert_eq!((a.role(), a.term()), (Role::PreCandidate, 1));
    assert!(out.requests.iter().all(|request| matches!(request.body, RequestBody::PreVote { .. })));
}

/// A node can enter the term `u64::MAX`. In that term it still votes, but no longer campaigns.
#[test]
fn the_last_term_does_not_wrap() {
    let mut a = abc().term(u64::MAX - 1).start();
    a.become_leader();
    assert_eq!(a.term(), u64::MAX);

    let mut a = abc().term(u64::MAX).start();
    let out = a.tick();
    assert!(happened(&out, |kind| matches!(
        kind,
        EventKind::Alarmed { alarm: Alarm::TermExhausted, .. }
    )));
    assert_eq!((a.role(), a.term(), a.node.deadline()), (Role::Follower, u64::MAX, Time::NEVER));
    assert!(verdict(&a.request_vote("b", u64::MAX, id(1, 1))).is_granted());
}

/// The core is deterministic for a given state, seed and sequence of inputs.
#[test]
fn the_same_inputs_give_the_same_outputs() {
    let run = || {
        let mut a = Setup::of("abcde").seed(42).start();
        let mut transcript = format!("{:?}", a.started);
        for _ in 0..3 {
            let vote_requests = a.become_candidate();
            transcript += &format!("{vote_requests:?}{:?}", a.time_out());
        }
        transcript += &format!("{:?}", a.lead());
        transcript
    };
    assert_eq!(run(), run());
}

/// An ineligible node keeps following its leader when it is asked to campaign.
#[test]
fn a_manual_campaign_is_ignored_by_an_ineligible_node() {
    let mut a = abc().slow_disk().start();
    a.request_vote("b", 2, id(1, 1));
    a.persist_failed();
    a.heartbeat("b", 3);
    assert!(!a.node.can_campaign());

    let out = a.step(Input::Campaign);
    assert!(out.events.is_empty() && out.requests.is_empty());
    assert_eq!(a.leader(), Some("b"));
}
