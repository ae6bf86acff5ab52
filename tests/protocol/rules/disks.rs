//! Rules D1 and D2 of `src/properties.md`: a member is identified by its node id and its
//! disk. An *amnesiac* is a member whose disk has not been admitted.

use std::assert_matches;

use crate::support::bench::*;
use hustings::event::{Alarm, EventKind, RecordCause, Role};
use hustings::internal::NodeInternals;
use hustings::message::{Reason, ReplyBody, RequestBody, RequestKind, Verdict, Willingness};
use hustings::node::{Input, Output};
use hustings::record::Record;
use hustings::types::{ClusterHash, DiskId, Incarnation, Term, Time};
use std::sync::Arc;
use std::time::Duration;

const NEW_DISK: DiskId = DiskId(77);

/// Returns a record of the members a, b and c that lists b with `NEW_DISK`.
fn record_with_new_disk(term: u64, index: u64) -> Record {
    let mut record = record_of("abc", term, index);
    record.members[1].disk = NEW_DISK;
    record
}

/// Delivers b's reply to `request`, sent from a new disk that has not been admitted.
fn answer_from_new_disk(a: &mut Bench, request: &hustings::message::Request) -> Output {
    let mut reply = a.ack_reply(request);
    let from = Arc::make_mut(&mut reply.from);
    (from.disk, from.amnesiac) = (NEW_DISK, true);
    reply.body = ReplyBody::Append {
        promised: Duration::ZERO,
        durable: Some(id(2, 2)),
        willingness: Willingness::Willing,
        clock: None,
        status: None,
    };
    a.step(Input::Reply(reply))
}

/// D1: once a node has seen a newer incarnation of a disk, requests of older ones change nothing.
#[test]
fn an_older_incarnation_of_a_disk_is_refused() {
    let mut a = abc().start();
    let newer = a.peer("b").with(|b| b.incarnation = Incarnation(5));
    a.ask(&newer, 2, RequestBody::PreVote { last: Some(id(1, 1)) });
    let (before, deadline) = (a.node.hard_state().clone(), a.node.deadline());

    for (incarnation, reason) in [(4, Reason::DuplicateNode), (1, Reason::DuplicateNode)] {
        let older = a.peer("b").with(|b| b.incarnation = Incarnation(incarnation));
        for body in [
            append_entries(None, None),
            RequestBody::RequestVote { last: Some(id(1, 1)), transfer: None },
        ] {
            assert_eq!(verdict(&a.ask(&older, 9, body)), refused(reason));
        }
    }

    assert_eq!((a.node.hard_state(), a.node.deadline()), (&before, deadline));
    assert!(verdict(&a.ask(&newer, 2, append_entries(None, None))).is_granted());
}

/// D1: the older incarnation stops permanently. It does not resign, because that would release the
/// promises while its work still runs.
#[test]
fn a_process_stops_on_learning_of_a_newer_incarnation() {
    let mut a = abc().start();
    a.lead();
    a.step(Input::WorkStarted);

    let heartbeat = a.round().swap_remove(0);
    let reply = a.reply(&heartbeat, 2, refused(Reason::DuplicateNode), ReplyBody::None);
    let out = a.step(Input::Reply(reply));

    assert!(happened(&out, |kind| matches!(
        kind,
        EventKind::Alarmed { alarm: Alarm::DuplicateNode, .. }
    )));
    assert!(requests(&out, RequestKind::Resign).is_empty(), "its work still runs");
    assert_eq!((a.role(), a.node.deadline()), (Role::Stopped, Time::NEVER));
    assert!(a.node.lease().is_none());
    assert_eq!(verdict(&a.request_vote("b", 9, id(9, 9))), refused(Reason::Stopping));
}

/// D2: an amnesiac also refuses a transfer, but it does store records.
#[test]
fn an_amnesiac_does_not_vote_promise_or_campaign() {
    let mut a = abc().amnesiac().start();
    assert_eq!(a.node.deadline(), Time::NEVER);
    assert_eq!(verdict(&a.request_vote("b", 2, id(1, 1))), refused(Reason::Amnesiac));
    assert_eq!(verdict(&a.pre_vote("b", 2, id(1, 1))), refused(Reason::Amnesiac));
    assert_eq!((a.term(), a.voted_for()), (1, None));

    let out = a.append("b", 1, record_of("abc", 1, 2));
    assert_eq!(acked(&out), (Duration::ZERO, Some(id(1, 2))));
    assert!(reply(&out).from.amnesiac, "it says so in every message");
    assert!(a.node.promises().current().is_none());

    let b = a.peer("b");
    assert_eq!(verdict(&a.ask(&b, 1, RequestBody::TimeoutNow)), refused(Reason::Amnesiac));

    let mut out = a.step(Input::Campaign);
    assert_eq!((out.requests.len(), a.role(), a.leader()), (0, Role::Follower, Some("b")));
    out = a.wait(ET_MAX * 2);
    assert_eq!(
        (out.requests.len(), a.role(), a.leader()),
        (0, Role::Follower, None),
        "it only forgets"
    );
    assert_eq!(a.node.deadline(), Time::NEVER);
}

/// D2: admission needs a record that lists the disk, is of the leader's term, and is both committed
/// and durable.
#[test]
fn an_amnesiac_is_admitted_by_a_committed_record_of_the_leaders_term() {
    let mut a = abc().amnesiac().slow_disk().start();
    let b = a.peer("b");
    let append_from_b = |a: &mut Bench, term, record: Option<Record>, committed| {
        let out = a.ask(&b, term, append_entries(record, committed));
        if a.writing.is_none() {
            a.writing = out.persist;
        }
    };

    append_from_b(&mut a, 2, None, Some(id(1, 1)));
    a.persisted();
    assert!(a.node.is_amnesiac(), "a record of an earlier term, committed or not");

    append_from_b(&mut a, 2, Some(record_of("abc", 2, 2)), None);
    a.persisted();
    assert!(a.node.is_amnesiac(), "not committed, for all it knows");

    append_from_b(&mut a, 2, Some(record_of("abc", 2, 3)), Some(id(2, 3)));
    assert!(a.node.hard_state().votes_above.is_none(), "committed, but not yet durable here");

    let out = a.persisted();
    a.writing = out.persist;
    assert!(a.node.is_amnesiac(), "the knowledge is not yet durable");

    let out = a.persisted();
    assert!(!a.node.is_amnesiac());
    assert!(happened(
        &out,
        |kind| matches!(kind, EventKind::DiskAdmitted { votes_above: floor } if *floor == Term(2))
    ));
}

/// D2: the committed record must list this disk's id.
#[test]
fn a_record_that_names_another_disk_does_not_admit_an_amnesiac() {
    let mut a = abc().amnesiac().disk(9).start();
    let b = a.peer("b");
    a.ask(&b, 2, append_entries(Some(record_of("abc", 2, 2)), Some(id(2, 2))));
    assert!(a.node.is_amnesiac());
}

/// D2: the leader does not wait for its next heartbeat to announce the commit. If it died before
/// then, it could leave a disk that no other member can admit.
#[test]
fn an_amnesiac_is_notified_of_the_commit_immediately() {
    for first in ["b", "c"] {
        let mut a = abc().start();
        let appends = a.become_leader();

        let mut notices = Vec::new();
        for name in if first == "b" { ["b", "c"] } else { ["c", "b"] } {
            let request = appends
                .iter()
                .find(|request| request.to.as_str() == name)
                .expect("it was sent the record");
            let mut reply = a.ack_reply(request);
            Arc::make_mut(&mut reply.from).amnesiac = name == "b";
            notices.extend(a.step(Input::Reply(reply)).requests);
        }

        let committed = a.node.committed().map(|record| record.id);
        assert_eq!(
            (asked(&notices), committed),
            (vec!["b"], Some(a.last())),
            "once, and whichever answers first"
        );
        assert_matches!(
            notices[0].body,
            RequestBody::AppendEntries { record: None, committed: sent, .. } if sent == committed
        );

        let mut again = a.ack_reply(&notices[0]);
        Arc::make_mut(&mut again.from).amnesiac = true;
        let (promised, durable) = (Duration::ZERO, committed);
        again.body = ReplyBody::Append {
            promised,
            durable,
            willingness: Willingness::Willing,
            clock: None,
            status: None,
        };
        let more = a.step(Input::Reply(again)).requests;
        assert!(
            more.is_empty(),
            "while its disk writes that, nothing more is to be said: {more:?}"
        );
    }
}

/// D2: the floor is the term of the newest record that the disk held when it was admitted.
#[test]
fn an_admitted_disk_votes_only_above_its_term_floor() {
    let mut a = abc().amnesiac().start();
    let b = a.peer("b");
    a.ask(&b, 2, append_entries(Some(record_of("abc", 2, 2)), Some(id(2, 2))));
    assert!(!a.node.is_amnesiac());
    assert_eq!(acked(&a.heartbeat("b", 2)).0, PROMISE, "it promises from now on");

    a.pass(PROMISE);
    assert_eq!(verdict(&a.request_vote("c", 2, id(2, 2))), refused(Reason::Amnesiac));
    assert_eq!(verdict(&a.request_vote("c", 1, id(2, 2))), refused(Reason::StaleTerm));
    assert!(verdict(&a.request_vote("c", 3, id(2, 2))).is_granted());
}

/// D2: neither the vote nor the acknowledgement of an amnesiac counts.
#[test]
fn votes_and_acknowledgements_of_an_amnesiac_do_not_count() {
    let mut a = abc().start();
    let vote_requests = a.become_candidate();
    let body = ReplyBody::Vote {
        remainder: Duration::ZERO,
        record: None,
        leader_hint: None,
        voted_for: None,
    };
    let mut reply = a.reply(&vote_requests[0], 2, Verdict::Granted, body);
    Arc::make_mut(&mut reply.from).amnesiac = true;
    a.step(Input::Reply(reply));
    assert_eq!(a.role(), Role::Candidate);

    let appends = requests(&a.grant(&vote_requests[1]), RequestKind::AppendEntries);
    let mut ack = a.ack_reply(&appends[0]);
    Arc::make_mut(&mut ack.from).amnesiac = true;
    a.step(Input::Reply(ack));
    assert!(a.node.committed().is_none() && a.node.lease().is_some_and(|lease| lease.end <= a.now));
}

/// D2: a candidate whose disk is not in the voter's record gets no vote, unless its own record is
/// newer and so may list that disk.
#[test]
fn a_candidate_on_an_unnamed_disk_gets_no_vote() {
    let mut a = abc().start();
    let b = a.peer("b").with(|b| b.disk = NEW_DISK);
    let vote_request = |last| RequestBody::RequestVote { last: Some(last), transfer: None };
    assert_eq!(verdict(&a.ask(&b, 2, vote_request(id(1, 1)))), refused(Reason::Amnesiac));
    let amnesiac = a.peer("b").with(|b| b.amnesiac = true);
    assert_eq!(verdict(&a.ask(&amnesiac, 2, vote_request(id(9, 9)))), refused(Reason::Amnesiac));
    assert_eq!(a.term(), 1);
    assert!(verdict(&a.ask(&b, 2, vote_request(id(1, 2)))).is_granted());
}

/// D2: an exclusive leader appends a record with the member's new disk, and commits it without
/// counting that member.
#[test]
fn a_leader_records_the_replacement_of_a_lost_disk() {
    let mut a = abc().start();
    let appends = a.become_leader();
    a.ack(&appends[1]);
    assert!(a.is_exclusive());

    let out = answer_from_new_disk(&mut a, &appends[0]);
    let is_disk_admission = |kind: &EventKind| {
        matches!(kind, EventKind::RecordAppended { cause: RecordCause::DiskAdmission, .. })
    };
    assert!(happened(&out, is_disk_admission));
    let record = a.node.hard_state().record.clone().expect("a record");
    assert_eq!((record.id, record.member(&node("b")).map(|b| b.disk)), (id(2, 3), Some(NEW_DISK)));

    let appends = requests(&out, RequestKind::AppendEntries);
    let mut ack = a.ack_reply(&appends[0]);
    let from = Arc::make_mut(&mut ack.from);
    (from.disk, from.amnesiac) = (NEW_DISK, true);
    a.step(Input::Reply(ack));
    assert_eq!(
        a.node.committed().map(|r| r.id),
        Some(id(2, 2)),
        "the record that names it does not count its ack"
    );

    a.ack(&appends[1]);
    assert_eq!(a.node.committed().map(|r| r.id), Some(id(2, 3)));
}

/// D2: until a new disk is admitted, its acknowledgements do not count for later records either.
#[test]
fn later_records_do_not_count_a_disk_before_its_admission() {
    let mut a = abc().start();
    let appends = a.become_leader();
    a.ack(&appends[1]);
    let appends = requests(&answer_from_new_disk(&mut a, &appends[0]), RequestKind::AppendEntries);
    a.ack(&appends[1]);
    assert_eq!(a.node.committed().map(|r| r.id), Some(id(2, 3)), "the record that names it");

    let appends = requests(&a.step(Input::Proclaim(value("x"))), RequestKind::AppendEntries);
    let mut ack = a.ack_reply(&appends[0]);
    let from = Arc::make_mut(&mut ack.from);
    (from.disk, from.amnesiac) = (NEW_DISK, true);
    a.step(Input::Reply(ack));
    assert_eq!(a.node.committed().map(|r| r.id), Some(id(2, 3)));

    a.ack(&appends[1]);
    assert_eq!(a.node.committed().map(|r| r.id), Some(id(2, 4)));
}

/// D2: a replaced disk that returns is not counted, neither for a record nor for the lease.
#[test]
fn a_replaced_disk_that_returns_is_not_counted() {
    let mut a =
        abc().with(|setup| setup.state.record = Some(Arc::new(record_with_new_disk(1, 1)))).start();
    let pre_votes = a.become_pre_candidate();
    a.grant(&pre_votes[0]);
    assert_eq!(a.role(), Role::PreCandidate, "b answers from the disk that was replaced");

    let appends = requests(&a.grant(&pre_votes[1]), RequestKind::RequestVote);
    let appends = requests(&a.grant(&appends[1]), RequestKind::AppendEntries);
    a.ack(&appends[0]);
    assert!(a.node.committed().is_none() && a.node.lease().is_some_and(|lease| lease.end <= a.now));

    a.ack(&appends[1]);
    assert!(a.is_exclusive());
}

/// D2: being established is not enough to admit a disk.
#[test]
fn a_leader_admits_no_disk_before_it_is_exclusive() {
    let mut a = abc().start();
    let vote_requests = a.become_candidate();
    let appends = requests(&a.grant_owing(&vote_requests[1], 100 * MS), RequestKind::AppendEntries);
    a.ack(&appends[1]);
    assert!(a.node.committed().is_some() && !a.is_exclusive());

    let out = answer_from_new_disk(&mut a, &appends[0]);

    let is_disk_admission = |kind: &EventKind| {
        matches!(kind, EventKind::RecordAppended { cause: RecordCause::DiskAdmission, .. })
    };
    assert!(!happened(&out, is_disk_admission));
    assert_eq!(a.last(), id(2, 2));
}

/// Delivers a probe from the member `name`, which has no record.
fn receive_probe(a: &mut Bench, name: &str) -> Output {
    let peer =
        a.peer(name).with(|peer| (peer.cluster_hash, peer.amnesiac) = (ClusterHash(0), true));
    a.ask(&peer, 1, RequestBody::PreVote { last: None })
}

/// Delivers a probe from `name`, and answers the probe that `a` sends back. Neither has a record.
fn exchange_probes(a: &mut Bench, name: &str) -> Output {
    let probe = requests(&receive_probe(a, name), RequestKind::PreVote).swap_remove(0);
    assert_eq!(probe.to.as_str(), name);
    reply_without_record(a, &probe)
}

fn reply_without_record(a: &mut Bench, probe: &hustings::message::Request) -> Output {
    let body = ReplyBody::Vote {
        remainder: Duration::ZERO,
        record: None,
        leader_hint: None,
        voted_for: None,
    };
    let mut reply = a.reply(probe, 0, refused(Reason::Amnesiac), body);
    let from = Arc::make_mut(&mut reply.from);
    (from.cluster_hash, from.amnesiac) = (ClusterHash(0), true);
    a.step(Input::Reply(reply))
}

/// D2: a first start waits for every member, and says who is missing.
#[test]
fn bootstrap_waits_for_all_members_and_reports_the_missing() {
    let missing = |out: &Output| -> Vec<String> {
        let mut named = out.events.iter().filter_map(|event| match &event.kind {
            EventKind::MembersAwaited { missing } => {
                Some(missing.iter().map(ToString::to_string).collect())
            }
            _ => None,
        });
        named.next_back().unwrap_or_default()
    };

    let mut a = abc().blank().quarantined().start();
    assert_eq!(asked(&requests(&a.started, RequestKind::PreVote)), ["b", "c"]);
    let out = a.tick();
    assert_eq!(missing(&out), ["b", "c"]);

    let before = a.node.hard_state().clone();
    let out = receive_probe(&mut a, "b");
    assert_eq!(verdict(&out), refused(Reason::Amnesiac));
    reply_without_record(&mut a, &requests(&out, RequestKind::PreVote)[0]);
    assert!(
        requests(&receive_probe(&mut a, "b"), RequestKind::PreVote).is_empty(),
        "it asks back once an interval"
    );

    let out = a.tick();
    assert_eq!(missing(&out), ["c"]);
    assert_eq!((a.node.hard_state(), a.role()), (&before, Role::Follower));

    // The reply of b expires, which is the only further change to report.
    let mut reports = Vec::new();
    for _ in 0..100 {
        reports.push(missing(&a.tick()));
        assert_eq!(a.role(), Role::Follower);
    }
    reports.retain(|names| !names.is_empty());
    assert_eq!(reports, [["b", "c"]]);
}

/// D2: the first record lists the disks of all members. The node can vote immediately, because it
/// has made no earlier promise.
#[test]
fn bootstrap_forms_the_first_record_once_all_members_reply() {
    let mut a = abc().blank().quarantined().start();

    exchange_probes(&mut a, "b");
    let out = exchange_probes(&mut a, "c");

    assert!(happened(&out, |kind| matches!(kind, EventKind::Bootstrapped { members: 3, .. })));
    assert_eq!(a.node.hard_state().record.as_deref(), Some(&first_record("abc")));
    assert_eq!(a.node.hard_state().cluster_hash, first_record("abc").cluster_hash());
    assert_eq!(a.node.committed(), Some(&first_record("abc")), "it counts as committed");
    assert!(!a.node.is_amnesiac());

    let out = a.request_vote("b", 1, id(0, 0));
    assert!(verdict(&out).is_granted(), "no quarantine at the very first start");
    assert_eq!(remainder(&out), PROMISE, "an earlier cluster's leader may still have a lease");
}

/// F1: a cluster that is bootstrapped again starts above the fencing tokens of its predecessor.
#[test]
fn bootstrap_starts_above_the_term_floor() {
    let start_with_floor =
        || abc().blank().quarantined().with(|setup| setup.config.fence_floor = 41).start();
    let mut a = start_with_floor();
    exchange_probes(&mut a, "b");
    assert_eq!(a.term(), 0);
    exchange_probes(&mut a, "c");
    assert_eq!((a.term(), a.last()), (41, id(0, 0)));

    assert!(!verdict(&a.request_vote("b", 40, id(0, 0))).is_granted());
    assert!(
        !verdict(&a.request_vote("b", 42, id(0, 0))).is_granted(),
        "an old lease may still run"
    );

    a.pass(Duration::from_mins(1));
    assert!(verdict(&a.request_vote("b", 50, id(0, 0))).is_granted());

    // The floor does not apply to a new disk that joins a running cluster.
    let mut a = start_with_floor();
    a.append("b", 5, record_of("abc", 5, 9));
    assert_eq!((a.term(), a.leader(), a.last()), (5, Some("b"), id(5, 9)));
}

/// D2: a peer's probe may have been sent before that peer bootstrapped. Only a reply to the node's
/// own probe shows the peer's current state.
#[test]
fn requests_without_probe_replies_do_not_complete_bootstrap() {
    let mut a = abc().blank().disk(9).quarantined().start();
    let own_probes = [receive_probe(&mut a, "b"), receive_probe(&mut a, "c")]
        .map(|out| requests(&out, RequestKind::PreVote));
    assert!(a.node.hard_state().record.is_none());
    assert_eq!([asked(&own_probes[0]), asked(&own_probes[1])], [["b"], ["c"]]);

    // Meanwhile b has bootstrapped with an earlier disk of a. So a learns the record, but is not a
    // founder.
    let record = first_record("abc");
    let body = ReplyBody::Vote {
        remainder: Duration::ZERO,
        record: Some(Arc::new(record.clone())),
        leader_hint: None,
        voted_for: None,
    };
    let mut reply = a.reply(&own_probes[0][0], 0, refused(Reason::RecordBehind), body);
    Arc::make_mut(&mut reply.from).cluster_hash = record.cluster_hash();
    a.step(Input::Reply(reply));
    reply_without_record(&mut a, &own_probes[1][0]);

    assert_eq!(a.node.hard_state().record.as_deref(), Some(&record));
    assert!(a.node.is_amnesiac(), "the record names the disk that was lost");
}

/// D2: a probe from a member's new disk invalidates the reply from its former disk.
#[test]
fn bootstrap_probes_a_member_again_if_its_disk_changed() {
    let mut a = abc().blank().quarantined().start();
    exchange_probes(&mut a, "b");

    let peer = a.peer("b").with(|peer| {
        (peer.cluster_hash, peer.amnesiac, peer.disk) = (ClusterHash(0), true, NEW_DISK);
    });
    let out = a.ask(&peer, 1, RequestBody::PreVote { last: None });
    assert_eq!(asked(&requests(&out, RequestKind::PreVote)), ["b"]);

    exchange_probes(&mut a, "c");
    assert!(a.node.hard_state().record.is_none());
}

/// D2: learning the first record from a peer is equivalent to forming it. If the peer's cluster
/// hash does not match, the node stores the record but is not bootstrapped.
#[test]
fn learning_the_first_record_completes_bootstrap() {
    for (cluster_hash, bootstraps) in
        [(first_record("abc").cluster_hash(), true), (ClusterHash(9), false)]
    {
        let mut a = abc().blank().quarantined().start();
        let probe = requests(&a.started, RequestKind::PreVote).swap_remove(0);
        let record = Some(Arc::new(first_record("abc")));
        let body = ReplyBody::Vote {
            remainder: Duration::ZERO,
            record,
            leader_hint: None,
            voted_for: None,
        };
        let mut reply = a.reply(&probe, 0, refused(Reason::RecordBehind), body);
        Arc::make_mut(&mut reply.from).cluster_hash = cluster_hash;

        let out = a.step(Input::Reply(reply));

        assert_eq!(
            happened(&out, |kind| matches!(kind, EventKind::Bootstrapped { members: 3, .. })),
            bootstraps
        );
        assert_eq!((a.node.is_amnesiac(), a.node.committed().is_some()), (!bootstraps, bootstraps));
        assert_eq!(a.last(), id(0, 0));
    }
}

/// D2: a member heard long ago is not counted as present: all must be up at once.
#[test]
fn bootstrap_needs_recent_replies_from_all_members() {
    let mut a = abc().blank().quarantined().start();
    exchange_probes(&mut a, "b");
    a.pass(PROMISE);
    exchange_probes(&mut a, "c");
    assert!(a.node.hard_state().record.is_none());

    a.tick();
    exchange_probes(&mut a, "b");
    assert!(a.node.hard_state().record.is_some());
}

/// D2: learning a running cluster's record does not admit a member's new disk.
#[test]
fn a_new_disk_in_an_existing_cluster_stays_amnesiac() {
    let mut a = abc().blank().disk(9).quarantined().start();
    let probe = requests(&a.started, RequestKind::PreVote).swap_remove(0);
    let record = Some(Arc::new(record_of("abc", 4, 7)));
    let body =
        ReplyBody::Vote { remainder: Duration::ZERO, record, leader_hint: None, voted_for: None };
    let reply = a.reply(&probe, 5, refused(Reason::RecordBehind), body);

    let out = a.step(Input::Reply(reply));

    assert_eq!((a.last(), a.term()), (id(4, 7), 5));
    assert!(a.node.is_amnesiac());
    assert!(
        happened(&out, |kind| matches!(kind, EventKind::Alarmed { alarm: Alarm::Amnesiac, .. })),
        "and says so"
    );
    assert_eq!(a.node.deadline(), Time::NEVER);
    assert_eq!(verdict(&a.request_vote("b", 6, id(4, 7))), refused(Reason::Amnesiac));
}

/// D2: the node stays amnesiac, and its restart quarantine is not lifted.
#[test]
fn a_first_record_that_names_another_disk_gives_no_vote() {
    let mut a = abc().blank().disk(9).quarantined().start();
    let probe = requests(&a.started, RequestKind::PreVote).swap_remove(0);
    let body = ReplyBody::Vote {
        remainder: Duration::ZERO,
        record: Some(Arc::new(first_record("abc"))),
        leader_hint: None,
        voted_for: None,
    };
    let reply = a.reply(&probe, 0, refused(Reason::RecordBehind), body);

    a.step(Input::Reply(reply));

    assert!(a.node.is_amnesiac());
    assert_eq!(a.node.promises().quarantine(a.now), PROMISE);
}

/// D2: the refusal of a probe carries the record.
#[test]
fn a_node_without_a_record_gets_the_record_and_no_vote() {
    let mut a = abc().start();
    let out = receive_probe(&mut a, "b");
    assert_eq!(verdict(&out), refused(Reason::RecordBehind));
    let ReplyBody::Vote { record, .. } = &reply(&out).body else { panic!() };
    assert_eq!(record.as_ref().map(|record| record.id), Some(id(1, 1)));
}
