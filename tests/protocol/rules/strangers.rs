//! Rules S11 and S13 of `src/properties.md`: which senders and records a node accepts. A
//! refused message changes no state.

use crate::support::bench::*;
use hustings::event::{Alarm, Event, EventKind, Role};
use hustings::internal::NodeInternals;
use hustings::message::{LeaderHint, Reason, ReplyBody, RequestBody, RequestKind, Verdict};
use hustings::node::{Input, Output};
use hustings::record::Record;
use hustings::types::{ClusterHash, ClusterId, GroupId, Incarnation, Term, Time};
use std::sync::Arc;
use std::time::Duration;

type State = (
    hustings::record::HardState,
    Time,
    hustings::internal::promise::Promises,
    Role,
    Option<String>,
);

/// Returns the state that a refused message must leave unchanged.
fn state(a: &Bench) -> State {
    let leader = a.leader().map(str::to_owned);
    (a.node.hard_state().clone(), a.node.deadline(), a.node.promises().clone(), a.role(), leader)
}

fn all_request_bodies() -> [RequestBody; 6] {
    [
        RequestBody::PreVote { last: Some(id(1, 1)) },
        RequestBody::RequestVote { last: Some(id(1, 1)), transfer: None },
        append_entries(None, None),
        append_entries(Some(record_of("abc", 1, 1)), Some(id(1, 1))),
        RequestBody::TimeoutNow,
        RequestBody::Resign,
    ]
}

/// A request with the wrong cluster, group, cluster hash, version or node id is refused.
#[test]
fn requests_with_a_wrong_identity_change_nothing() {
    type Change = fn(&mut hustings::message::Identity);
    let strangers: [(Change, Reason); 7] = [
        (|b| b.cluster = ClusterId::new("other").expect("a name"), Reason::WrongCluster),
        (|b| b.group = GroupId::new("other").expect("a name"), Reason::WrongCluster),
        (|b| b.cluster_hash = ClusterHash(1), Reason::WrongCluster),
        (|b| b.version = 0, Reason::Unsupported),
        (|b| b.node = node("x"), Reason::NotAMember),
        (|b| b.node = node("a"), Reason::DuplicateNode),
        (
            |b| {
                b.node = node("a");
                b.incarnation = Incarnation(9);
            },
            Reason::DuplicateNode,
        ),
    ];

    for (change, reason) in strangers {
        for body in all_request_bodies() {
            for following in [false, true] {
                let mut a = abc().start();
                if following {
                    a.follow("b", 1);
                }
                let before = state(&a);
                let stranger = a.peer("b").with(change);
                let term = if matches!(body, RequestBody::TimeoutNow | RequestBody::Resign) {
                    1
                } else {
                    2
                };

                let out = a.ask(&stranger, term, body.clone());

                assert_eq!(verdict(&out), refused(reason), "{body:?}");
                assert_eq!(state(&a), before, "{reason:?} {body:?}");
                assert!(out.persist.is_none() && out.requests.is_empty());
            }
        }
    }
}

/// A message changes no state if its sender is not the peer that the transport authenticated.
#[test]
fn a_sender_that_differs_from_the_authenticated_peer_is_refused() {
    let mut a = abc().start();
    let before = state(&a);

    for body in all_request_bodies() {
        let b = a.peer("b");
        let request = a.request(&b, 1, body);
        assert_eq!(verdict(&a.receive(request, Some("c"))), refused(Reason::NotAMember));
        assert_eq!(state(&a), before);
    }

    let b = a.peer("b");
    let request =
        a.request(&b, 2, RequestBody::RequestVote { last: Some(id(1, 1)), transfer: None });
    assert!(verdict(&a.receive(request, Some("b"))).is_granted());
}

#[test]
fn a_message_for_another_node_changes_nothing() {
    let mut a = abc().start();
    let before = state(&a);
    let b = a.peer("b");

    for body in all_request_bodies() {
        let mut request = a.request(&b, 2, body);
        request.to = node("c");
        assert_eq!(verdict(&a.receive(request, None)), refused(Reason::WrongCluster));
        assert_eq!(state(&a), before);
    }
}

/// A real term never jumps by more than 2^32. A request or reply with such a term is ignored.
#[test]
fn an_absurd_term_changes_nothing() {
    let mut a = abc().start();
    let before = state(&a);

    for term in [u64::MAX, u64::MAX - 1, (1 << 32) + 2] {
        for body in all_request_bodies() {
            let b = a.peer("b");
            assert_eq!(verdict(&a.ask(&b, term, body)), refused(Reason::Unsupported));
            assert_eq!(state(&a), before);
        }
    }

    let pre_votes = a.become_pre_candidate();
    a.refuse(&pre_votes[0], u64::MAX, Reason::StaleTerm);
    assert_eq!((a.role(), a.term()), (Role::PreCandidate, 1));

    let mut a = abc().start();
    a.lead();
    let heartbeat = a.round().swap_remove(0);
    a.refuse(&heartbeat, u64::MAX, Reason::StaleTerm);
    assert_eq!((a.role(), a.term()), (Role::Leader, 2));

    let mut a = abc().start();
    a.follow("b", (1 << 32) + 1);
    assert_eq!(a.term(), (1 << 32) + 1, "the largest jump that is believed");
}

/// A vote request without a record comes from a node that is not bootstrapped. It deposes no leader
/// and raises no term.
#[test]
fn a_vote_request_without_a_record_changes_nothing() {
    for leading in [true, false] {
        let mut a = abc().start();
        if leading {
            a.lead();
        } else {
            a.follow("b", 1);
        }
        let before = state(&a);

        let c = a.peer("c").with(|c| c.amnesiac = true);
        let out = a.ask(&c, 9, RequestBody::RequestVote { last: None, transfer: None });

        assert_eq!(verdict(&out), refused(Reason::RecordBehind));
        assert_eq!(state(&a), before, "leading {leading}");
    }
}

/// The sender's node id, incarnation and term must all be those of the current leader.
#[test]
fn timeout_now_is_accepted_only_from_the_current_leader() {
    for (who, incarnation, term) in [("c", 1, 1), ("b", 2, 1), ("b", 1, 2), ("b", 1, 0)] {
        let mut a = abc().start();
        a.follow("b", 1);
        let from = a.peer(who).with(|peer| peer.incarnation = Incarnation(incarnation));
        let before = state(&a);

        assert_eq!(
            verdict(&a.ask(&from, term, RequestBody::TimeoutNow)),
            refused(Reason::NotLeader)
        );
        assert_eq!(state(&a), before);
    }

    let mut a = abc().start();
    a.lead();
    let b = a.peer("b");
    assert_eq!(verdict(&a.ask(&b, 2, RequestBody::TimeoutNow)), refused(Reason::NotLeader));
    assert_eq!(a.role(), Role::Leader);
}

/// The follower keeps its leader and its promise.
#[test]
fn a_resignation_from_a_non_leader_is_ignored() {
    let mut a = abc().start();
    a.follow("b", 1);
    let before =
        (a.node.hard_state().clone(), a.node.deadline(), a.node.promises().current().cloned());

    let c = a.peer("c");
    a.ask(&c, 1, RequestBody::Resign);

    let after =
        (a.node.hard_state().clone(), a.node.deadline(), a.node.promises().current().cloned());
    assert_eq!((before, a.leader()), (after, Some("b")));
}

/// A vote does not count if it is addressed to another incarnation or disk, answers an unknown
/// request, or has a sender with the wrong identity.
#[test]
fn foreign_replies_are_not_counted() {
    type Change = fn(&mut hustings::message::Reply);
    fn from(
        change: fn(&mut hustings::message::Identity),
    ) -> impl Fn(&mut hustings::message::Reply) {
        move |reply| change(Arc::make_mut(&mut reply.from))
    }
    let corruptions: [Change; 9] = [
        |reply| reply.to.incarnation = Incarnation(0),
        |reply| reply.to.disk = disk_of("e"),
        |reply| reply.id.0 += 1000,
        |reply| from(|b| b.cluster = ClusterId::new("other").expect("a name"))(reply),
        |reply| from(|b| b.group = GroupId::new("other").expect("a name"))(reply),
        |reply| from(|b| b.cluster_hash = ClusterHash(1))(reply),
        |reply| from(|b| b.node = node("x"))(reply),
        |reply| from(|b| b.node = node("a"))(reply),
        |reply| from(|b| b.disk = disk_of("e"))(reply),
    ];

    for (at, change) in corruptions.into_iter().enumerate() {
        let mut a = abc().start();
        let vote_requests = a.become_candidate();
        let body = ReplyBody::Vote {
            remainder: Duration::ZERO,
            record: None,
            leader_hint: None,
            voted_for: None,
        };
        let mut reply = a.reply(&vote_requests[0], 2, Verdict::Granted, body);
        change(&mut reply);

        a.step(Input::Reply(reply));
        assert_eq!(a.role(), Role::Candidate, "change {at}");

        a.grant(&vote_requests[0]);
        assert_eq!(a.role(), Role::Leader, "the true one counts");
    }
}

/// S7: only voters vote. A member without a vote is not asked, and neither its grant nor its
/// acknowledgement counts.
#[test]
fn non_voters_do_not_count() {
    let without_vote = |setup: &mut Setup| {
        let record = Arc::make_mut(setup.state.record.as_mut().expect("a record"));
        record.members[3].voter = false;
    };

    let mut a = Setup::of("abcd").with(without_vote).start();
    let pre_votes = a.become_pre_candidate();
    assert_eq!(asked(&pre_votes), ["b", "c"]);
    let mut to_non_voter = pre_votes[0].clone();
    to_non_voter.to = node("d");
    a.grant(&to_non_voter);
    assert_eq!(a.role(), Role::PreCandidate);

    let mut a = Setup::of("abcd").with(without_vote).start();
    let appends = a.become_leader();
    assert_eq!(asked(&appends), ["b", "c", "d"], "it is told");
    a.ack(&appends[2]);
    assert!(a.node.committed().is_none() && !a.is_exclusive());
    a.ack(&appends[0]);
    assert!(a.is_exclusive());

    assert_eq!(verdict(&a.request_vote("d", 3, id(2, 2))), refused(Reason::NotAVoter));
}

#[test]
fn a_non_voter_neither_votes_nor_campaigns() {
    let mut a = abc()
        .with(|setup| {
            Arc::make_mut(setup.state.record.as_mut().expect("a record")).members[0].voter = false;
        })
        .start();
    assert_eq!(a.node.deadline(), Time::NEVER);
    assert_eq!(verdict(&a.request_vote("b", 2, id(1, 1))), refused(Reason::NotAVoter));

    a.follow("b", 1);
    let out = a.wait(ET_MAX);
    assert_eq!(
        (a.leader(), a.role(), a.node.deadline()),
        (None, Role::Follower, Time::NEVER),
        "forgets a silent leader"
    );
    assert!(out.requests.is_empty(), "and does not stand");

    a.follow("b", 1);
    let b = a.peer("b");
    assert_eq!(verdict(&a.ask(&b, 1, RequestBody::TimeoutNow)), refused(Reason::NotAVoter));
    assert_eq!(a.node.term(), Term(1));
}

/// Returns the cluster hash, timing fingerprint and term that a reply reveals.
fn disclosed(out: &Output) -> (ClusterHash, u32, Term) {
    let reply = reply(out);
    (reply.from.cluster_hash, reply.from.timing, reply.term)
}

fn alarms(out: &Output) -> Vec<(Alarm, String)> {
    let alarm = |event: &Event| match &event.kind {
        EventKind::Alarmed { alarm, about } => {
            Some((*alarm, about.as_ref().map(ToString::to_string).unwrap_or_default()))
        }
        _ => None,
    };
    out.events.iter().filter_map(alarm).collect()
}

fn foreign_record_alarm(by: &str) -> (Alarm, String) {
    (Alarm::ForeignRecord, by.to_owned())
}

/// S13: a refusal reveals to a non-member only the values that its request already had. A member
/// gets the real values, which help to diagnose a mismatch.
#[test]
fn a_refusal_discloses_nothing_to_a_non_member() {
    let mut a = abc().start();
    a.follow("b", 3);
    let own = a.node.identity().clone();

    let blank = a.peer("x").with(|x| (x.cluster_hash, x.timing) = (no_cluster_hash(), 0));
    for body in all_request_bodies() {
        let refusal = a.ask(&blank, 4, body);
        assert_eq!(disclosed(&refusal), (ClusterHash::WITHHELD, 0, Term(0)));
        assert!(
            !matches!(&reply(&refusal).body, ReplyBody::Vote { .. }),
            "nor a record, nor who leads"
        );
    }

    let informed_stranger = a.peer("x");
    assert_eq!(
        disclosed(&a.ask(&informed_stranger, 4, RequestBody::Resign)),
        (own.cluster_hash, own.timing, Term(0)),
        "what it said itself"
    );

    let other_cluster = a.peer("b").with(|b| {
        (b.cluster, b.cluster_hash) = (ClusterId::new("other").expect("a name"), ClusterHash(1));
    });
    assert_eq!(
        disclosed(&a.ask(&other_cluster, 4, RequestBody::Resign)),
        (ClusterHash::WITHHELD, own.timing, Term(0))
    );

    let member = a.peer("b").with(|b| b.timing += 1);
    assert_eq!(
        disclosed(&a.ask(&member, 4, RequestBody::Resign)),
        (own.cluster_hash, own.timing, Term(3)),
        "whose timing is wrong"
    );

    let b = a.peer("b").with(|b| (b.cluster_hash, b.timing) = (no_cluster_hash(), 0));
    let request = a.request(&b, 4, RequestBody::Resign);
    assert_eq!(
        disclosed(&a.receive(request, Some("x"))),
        (ClusterHash::WITHHELD, 0, Term(0)),
        "who only claims to be b"
    );
}

#[test]
fn a_stopped_node_discloses_nothing_to_a_non_member() {
    let mut a = abc().start();
    a.step(Input::Shutdown);
    assert_eq!(a.role(), Role::Stopped);

    let x = a.peer("x").with(|x| (x.cluster_hash, x.timing) = (no_cluster_hash(), 0));
    assert_eq!(disclosed(&a.ask(&x, 4, RequestBody::Resign)), (ClusterHash::WITHHELD, 0, Term(0)));
}

/// A withheld cluster hash must not be read as "this peer is not bootstrapped either".
#[test]
fn a_reply_that_withholds_the_cluster_hash_does_not_count_for_bootstrap() {
    let mut a = abc().blank().start();

    for probe in requests(&a.started, RequestKind::PreVote) {
        let mut refusal = a.reply(&probe, 0, refused(Reason::NotAMember), ReplyBody::None);
        Arc::make_mut(&mut refusal.from).cluster_hash = ClusterHash::WITHHELD;
        a.step(Input::Reply(refusal));
    }

    assert!(a.node.hard_state().record.is_none());
}

#[test]
fn a_refusal_that_predates_the_leaders_record_is_not_a_cluster_mismatch() {
    let mut a = abc().blank().start();
    let probes = requests(&a.started, RequestKind::PreVote);
    let b = a.peer("b").with(|b| b.cluster_hash = first_record("abc").cluster_hash());
    a.ask(&b, 1, append_entries(Some(record_of("abc", 1, 1)), None));
    assert!(a.node.hard_state().record.is_some() && !probes.is_empty());

    for probe in probes {
        let mut refusal = a.reply(&probe, 0, refused(Reason::NotAMember), ReplyBody::None);
        Arc::make_mut(&mut refusal.from).cluster_hash = ClusterHash::WITHHELD;
        assert_eq!(alarms(&a.step(Input::Reply(refusal))), []);
    }
}

/// S13: a non-member that knows the cluster's identity poses as the leader of a later term. It
/// sends and commits a record that lists only itself, resigns, and requests votes. The node's state
/// is unchanged, whatever its role.
#[test]
fn a_non_member_with_a_newer_record_cannot_take_over() {
    for role in [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader] {
        let mut a = abc().start();
        match role {
            Role::Follower => a.follow("b", 1),
            Role::PreCandidate => drop(a.become_pre_candidate()),
            Role::Candidate => drop(a.become_candidate()),
            _ => drop(a.lead()),
        }
        let before = state(&a);
        let term = a.term();

        let mut raised = Vec::new();
        for ahead in [1, 1000] {
            let newer = id(term + ahead, 9);
            let record = Record { id: newer, parent: a.last(), ..record_of("x", 2, 2) };
            for body in [
                append_entries(None, Some(newer)),
                append_entries(Some(record.clone()), None),
                append_entries(Some(record), Some(newer)),
                RequestBody::Resign,
                RequestBody::TimeoutNow,
                RequestBody::PreVote { last: Some(newer) },
                RequestBody::RequestVote { last: Some(newer), transfer: None },
            ] {
                let x = a.peer("x");
                let request = a.request(&x, term + ahead, body);

                // Authentication by the transport does not make x a member.
                let out = a.receive(request, (ahead == 1).then_some("x"));
                assert!(!verdict(&out).is_granted() && out.persist.is_none(), "{role:?}: {out:?}");
                assert_eq!(state(&a), before, "{role:?}");
                raised.extend(alarms(&out));
                a.pass(MS);
            }
        }

        assert!(raised.contains(&(Alarm::UnknownNode, "x".to_owned())), "{role:?}: {raised:?}");
    }
}

/// Even a member's request cannot install a record whose quorums do not overlap the current ones.
/// The node queries the members that it knows instead.
#[test]
fn a_record_without_quorum_overlap_is_refused_and_queried() {
    for members in ["x", "bxy", "bcxyz"] {
        let mut a = abc().start();
        a.follow("b", 1);
        let before = state(&a);
        let record = Record { id: id(2, 2), parent: id(1, 1), ..record_of(members, 2, 2) };
        let b = a.peer("b");

        let out = a.ask(&b, 2, append_entries(Some(record.clone()), Some(id(2, 2))));
        assert_eq!(
            (verdict(&out), state(&a)),
            (refused(Reason::Unverified), before.clone()),
            "{members}"
        );
        assert_eq!(asked(&out.requests), ["b", "c"], "those that it lists");
        assert!(
            out.requests.iter().all(|request| request.body == RequestBody::PreVote { last: None })
        );

        // b answers the query with the old record, so the new one is foreign.
        let reply_with_old_record = |a: &Bench, request| {
            let record = Some(Arc::new(record_of("abc", 1, 1)));
            let body = ReplyBody::Vote {
                remainder: Duration::ZERO,
                record,
                leader_hint: None,
                voted_for: None,
            };
            a.reply(request, 1, refused(Reason::RecordBehind), body)
        };
        let answer = reply_with_old_record(&a, &out.requests[0]);
        assert_eq!(alarms(&a.step(Input::Reply(answer))), [foreign_record_alarm("b")], "{members}");
        assert_eq!(state(&a), before);

        let out = a.ask(&b, 2, append_entries(Some(record), Some(id(2, 2))));
        assert_eq!(
            (verdict(&out), out.requests.len()),
            (refused(Reason::Unverified), 0),
            "not asked again at once"
        );
    }
}

/// The membership changed more than once while this node was down, and it still knows the leader.
/// While it follows no leader, it adopts the record from the reply to its own query (A1).
#[test]
fn a_record_without_quorum_overlap_is_adopted_from_a_members_reply() {
    let mut a = abc().start();
    let b = a.peer("b");
    let record = Record { id: id(2, 9), parent: id(2, 8), ..record_of("bde", 2, 9) };

    let out = a.ask(&b, 2, append_entries(Some(record.clone()), None));
    assert_eq!((verdict(&out), a.term()), (refused(Reason::Unverified), 1));

    let body = ReplyBody::Vote {
        remainder: Duration::ZERO,
        record: Some(Arc::new(record)),
        leader_hint: None,
        voted_for: None,
    };
    let answer = a.reply(&out.requests[0], 2, refused(Reason::RecordBehind), body);
    a.step(Input::Reply(answer));

    assert_eq!((a.last(), a.term()), (id(2, 9), 2));
}

/// As above, but the node already follows the leader. The reply only confirms the record, and the
/// leader's next request installs it.
#[test]
fn a_record_without_quorum_overlap_is_accepted_once_the_leader_confirms_it() {
    let mut a = abc().start();
    let b = a.peer("b");
    a.follow("b", 2);
    let record = Record { id: id(2, 9), parent: id(2, 8), ..record_of("bde", 2, 9) };

    let out = a.ask(&b, 2, append_entries(Some(record.clone()), None));
    assert_eq!(verdict(&out), refused(Reason::Unverified));

    let body = ReplyBody::Vote {
        remainder: Duration::ZERO,
        record: Some(Arc::new(record.clone())),
        leader_hint: None,
        voted_for: None,
    };

    // c answers first. It is not the leader, so the query stays open.
    for question in out.requests.iter().rev() {
        let answer = a.reply(question, 2, refused(Reason::RecordBehind), body.clone());
        a.step(Input::Reply(answer));
    }
    assert_eq!((a.last(), a.leader()), (id(1, 1), Some("b")), "A1: not while it follows");

    let mut other = record.clone();
    other.members.pop();
    assert_eq!(
        verdict(&a.ask(&b, 2, append_entries(Some(other), None))),
        refused(Reason::Unverified),
        "only those members"
    );

    assert!(verdict(&a.ask(&b, 2, append_entries(Some(record), None))).is_granted());
    assert_eq!(a.last(), id(2, 9));
}

/// V17: the leader has proclaimed again since its reply.
#[test]
fn a_confirmation_covers_later_records_only_if_they_have_the_same_members() {
    for (members, is_accepted) in [("bde", true), ("bdf", false)] {
        let mut a = abc().start();
        let b = a.peer("b");
        a.follow("b", 2);
        let record = Record { id: id(2, 9), parent: id(2, 8), ..record_of("bde", 2, 9) };
        let out = a.ask(&b, 2, append_entries(Some(record.clone()), None));

        let record = Some(Arc::new(record));
        let body = ReplyBody::Vote {
            remainder: Duration::ZERO,
            record,
            leader_hint: None,
            voted_for: None,
        };
        for question in &out.requests {
            let answer = a.reply(question, 2, refused(Reason::RecordBehind), body.clone());
            a.step(Input::Reply(answer));
        }

        let later = Record { id: id(2, 11), parent: id(2, 10), ..record_of(members, 2, 11) };
        a.ask(&b, 2, append_entries(Some(later), None));
        assert_eq!(a.last() == id(2, 11), is_accepted, "{members}");
    }
}

/// A record that lists none of the node's known peers could belong to another cluster.
#[test]
fn a_record_without_a_known_member_is_never_accepted() {
    let mut a = abc().start();
    let d = a.peer("d");
    let out = a.ask(&d, 2, append_entries(None, Some(id(2, 9))));

    let record = Record { id: id(2, 9), parent: id(2, 8), ..record_of("ade", 2, 9) };
    let body = ReplyBody::Vote {
        remainder: Duration::ZERO,
        record: Some(Arc::new(record)),
        leader_hint: None,
        voted_for: None,
    };
    let answer = a.reply(&out.requests[0], 2, refused(Reason::RecordBehind), body);
    let out = a.step(Input::Reply(answer));

    assert_eq!((alarms(&out), a.last()), (vec![foreign_record_alarm("b")], id(1, 1)));
}

/// A non-member cannot confirm its own record, and a leader adopts no record from a reply.
#[test]
fn only_replies_of_queried_members_confirm_a_record() {
    let newer =
        || Some(Arc::new(Record { id: id(2, 9), parent: id(2, 8), ..record_of("abcd", 2, 9) }));
    let body = |record| ReplyBody::Vote {
        remainder: Duration::ZERO,
        record,
        leader_hint: None,
        voted_for: None,
    };

    let mut a = abc().start();
    let d = a.peer("d");
    let out = a.ask(&d, 2, append_entries(None, Some(id(2, 9))));
    let mut answer = a.reply(&out.requests[0], 2, refused(Reason::RecordBehind), body(newer()));
    Arc::make_mut(&mut answer.from).node = node("d");
    a.step(Input::Reply(answer));
    assert_eq!(a.last(), id(1, 1), "d vouches for itself");

    let mut a = abc().start();
    a.lead();
    let own = a.last();
    let out = a.ask(&d, 3, append_entries(None, Some(id(3, 9))));
    let queries = requests(&out, RequestKind::PreVote);
    assert_eq!(queries.len(), 2);
    let record = Some(Arc::new(Record { id: id(3, 9), parent: own, ..record_of("abcd", 3, 9) }));
    let answer = a.reply(&queries[0], 3, refused(Reason::RecordBehind), body(record));
    a.step(Input::Reply(answer));
    assert_eq!((a.role(), a.last()), (Role::Leader, own));
}

/// A non-member's unconfirmed claim raises one alarm. The queries about it become rarer, so it
/// causes little traffic.
#[test]
fn queries_about_a_repeated_claim_back_off() {
    let mut a = abc().start();
    a.follow("b", 1);
    let x = a.peer("x");

    let (mut queried_at, mut raised) = (Vec::new(), Vec::new());
    for at in 0..600_u32 {
        let heartbeat = a.heartbeat("b", 1);
        assert!(verdict(&heartbeat).is_granted());
        let out = a.ask(&x, 2, append_entries(None, Some(id(2, 9))));
        queried_at.extend((!out.requests.is_empty()).then_some(at));
        raised.extend(alarms(&out));
        a.pass(5 * MS);
    }

    assert_eq!(raised, [foreign_record_alarm("x")]);
    let gaps: Vec<u32> = queried_at.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(queried_at.len() <= 10 && gaps.is_sorted() && gaps[0] < 20, "{queried_at:?}");
}

/// S13: a voter with an older record does not know the candidate yet. It queries its peers, adopts
/// the newer record, and then grants the pre-vote.
#[test]
fn an_unknown_candidate_gets_a_vote_once_its_record_is_confirmed() {
    let mut a = abc().start();
    let d = a.peer("d");
    let pre_vote = || RequestBody::PreVote { last: Some(id(2, 4)) };

    let out = a.ask(&d, 3, pre_vote());
    assert_eq!(verdict(&out), refused(Reason::Unverified));

    let record =
        Some(Arc::new(Record { id: id(2, 4), parent: id(2, 3), ..record_of("abcd", 2, 4) }));
    let body =
        ReplyBody::Vote { remainder: Duration::ZERO, record, leader_hint: None, voted_for: None };
    let answer = a.reply(&out.requests[1], 2, refused(Reason::RecordBehind), body);
    a.step(Input::Reply(answer));
    assert!(verdict(&a.ask(&d, 3, pre_vote())).is_granted());

    // The candidate's side: it does not take an `Unverified` refusal to mean that it was removed.
    let mut a = abc().start();
    let pre_votes = a.become_pre_candidate();
    a.refuse(&pre_votes[0], 0, Reason::Unverified);
    a.refuse(&pre_votes[1], 0, Reason::Unverified);
    assert_eq!(a.role(), Role::Follower);
    assert!(a.node.deadline() < Time::NEVER, "it stands again");
}

/// A node without a record checks the quorum overlap against its configured peer list.
#[test]
fn a_blank_node_refuses_a_record_without_overlap_with_its_peer_list() {
    let mut a = abc().blank().start();
    let b = a.peer("b");
    let record = Record { id: id(9, 9), parent: id(8, 8), ..record_of("bxy", 2, 2) };

    let out = a.ask(&b, 9, append_entries(Some(record), None));
    assert_eq!((verdict(&out), a.term()), (refused(Reason::Unverified), 0));
    assert_eq!(
        (a.node.hard_state().record.as_deref(), asked(&out.requests)),
        (None, vec!["b", "c"])
    );

    let record = Record { id: id(2, 9), parent: id(2, 8), ..record_of("bcde", 2, 9) };
    let body = ReplyBody::Vote {
        remainder: Duration::ZERO,
        record: Some(Arc::new(record)),
        leader_hint: None,
        voted_for: None,
    };
    let answer = a.reply(&out.requests[0], 2, refused(Reason::RecordBehind), body);
    a.step(Input::Reply(answer));
    assert_eq!(a.last(), id(2, 9), "what a member answers is taken, however much has changed");
}

/// Arithmetic on a hint's age must not overflow.
#[test]
fn a_leader_hint_of_extreme_age_causes_no_panic() {
    let mut a = abc().start();
    let pre_votes = a.become_pre_candidate();
    let leader_hint = Some(LeaderHint { leader: node("c"), term: Term(1), age: Duration::MAX });
    let body =
        ReplyBody::Vote { remainder: Duration::MAX, record: None, leader_hint, voted_for: None };
    let answer = a.reply(&pre_votes[0], 1, refused(Reason::LeaderAlive), body);

    a.step(Input::Reply(answer));
    a.pass(MS);

    assert!(a.node.leader_hint().is_none(), "too old to be told");
    a.pre_vote("b", 2, id(1, 1));
}
