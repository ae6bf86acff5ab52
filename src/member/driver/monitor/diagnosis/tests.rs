//! Tests of when conditions are reported, and of the messages that raise them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::anomalies::{ANOMALY_TTL, SENDERS_MAX, TIMINGS_MAX};
use super::conditions::REPORT_EVERY;
use super::*;
use crate::observe::conditions::ConditionStage;
use crate::raft::config::{Config, Timing};
use crate::raft::message::{CallError, Identity, Request, RequestBody, RequestId};
use crate::raft::record::HardState;
use crate::raft::types::{ClusterId, DiskId, Incarnation, Term};

fn name(name: &str) -> NodeId {
    NodeId::new(name).expect("a name")
}

/// Returns one of three members, at its first start and without a record.
fn first_start(out: &mut Output) -> Node {
    let cluster = ClusterId::new("test").expect("a name");
    let config = Config::new(cluster, name("a"), ["a", "b", "c"].map(name).to_vec());
    let mut state = HardState::new(DiskId(1), config.timing.promise_max);
    state.incarnation = Incarnation(1);
    Node::new(config, state, 1, Time(1), out)
}

fn ms(ms: u64) -> Time {
    Time(ms * 1_000_000)
}

fn stages(updates: &[ConditionNews]) -> Vec<(ConditionKind, ConditionStage)> {
    updates.iter().map(|update| (update.condition.kind, update.stage)).collect()
}

#[test]
fn a_condition_is_reported_when_it_begins_every_ten_seconds_and_when_it_ends() {
    use ConditionKind::{LeadsWithoutWork as Idle, WaitsForMembers as Waits};
    use ConditionStage::{Began, Ended, Lasts};
    let mut out = Output::default();
    let node = first_start(&mut out);
    let mut diagnosis = Diagnosis::new(1, false);
    let mut peers =
        Peers::new(Arc::new(BTreeMap::from([(name("b"), Arc::from("127.0.0.1:7301"))])));

    diagnosis.record_output(ms(1), &node, &out);
    peers.record_outcome(ms(2), &name("b"), PeerCause::Refused);
    let unresolved = CallError::Unreachable("does not resolve: c".into());
    peers.record_outcome(ms(2), &name("c"), PeerCause::of(&unresolved));
    assert!(peers.take_contact_changed());
    assert!(
        diagnosis.update_conditions(ms(2), &node, &peers, None).is_empty(),
        "half an election timeout is no wait"
    );

    let due = diagnosis.next_at(&node, &peers);
    assert!(diagnosis.update_conditions(Time(due.0 - 1), &node, &peers, None).is_empty());
    let updates = diagnosis.update_conditions(due, &node, &peers, None);
    assert_eq!(stages(&updates), [(Waits, Began)]);
    let text = updates[0].condition.to_string();
    let wanted = "b (127.0.0.1:7301): connection refused; c: the name does not resolve";
    assert!(text.contains(wanted), "{text}");
    assert_eq!(*diagnosis.conditions().borrow(), [updates[0].condition.clone()]);

    // A repeated failure changes nothing: the next evaluation is ten seconds away.
    peers.record_outcome(due, &name("b"), PeerCause::Refused);
    assert!(!peers.take_contact_changed());
    assert!(
        diagnosis
            .update_conditions(due + Duration::from_millis(9_999), &node, &peers, None)
            .is_empty()
    );
    assert_eq!(diagnosis.next_at(&node, &peers), due + REPORT_EVERY);
    assert_eq!(
        stages(&diagnosis.update_conditions(
            due + REPORT_EVERY,
            &node,
            &peers,
            Some(NoWork::Unwanted)
        )),
        [(Waits, Lasts)],
        "the other one has grace"
    );

    let idle = due + REPORT_EVERY + Duration::from_secs(1);
    assert_eq!(diagnosis.next_at(&node, &peers), idle);
    assert_eq!(
        stages(&diagnosis.update_conditions(idle, &node, &peers, Some(NoWork::Unwanted))),
        [(Idle, Began)]
    );
    assert_eq!(
        stages(&diagnosis.update_conditions(
            due + REPORT_EVERY * 2,
            &node,
            &peers,
            Some(NoWork::Unwanted)
        )),
        [(Waits, Lasts)]
    );

    diagnosis.is_stale = true;
    assert_eq!(
        stages(&diagnosis.update_conditions(due + REPORT_EVERY * 2, &node, &peers, None)),
        [(Idle, Ended)]
    );
    assert_eq!(diagnosis.conditions().borrow().len(), 1);
}

/// Anybody who can reach the port can send requests under any name.
#[test]
fn requests_from_non_members_use_bounded_memory_and_are_not_contact() {
    let mut out = Output::default();
    let node = first_start(&mut out);
    let mut diagnosis = Diagnosis::new(1, false);
    let mut peers = Peers::default();
    let updates = diagnosis.update_conditions(ms(1), &node, &peers, None);
    assert!(updates.is_empty());

    for at in 0..500_u32 {
        let from =
            Identity { node: name(&format!("x{at}")), timing: at, ..(**node.identity()).clone() };
        let body = RequestBody::Resign;
        let id = RequestId(1);
        let term = Term(1);
        let request = Request::new(Arc::new(from), name("a"), id, term, body);
        let context = crate::raft::types::TraceContext::NONE;
        let input =
            Input::Request { call: crate::raft::event::CallId(1), request, context, peer: None };

        peers.record_sender(ms(2), &node, &input);
        assert!(peers.last_state(&name(&format!("x{at}"))).is_none());
        diagnosis.record_input(ms(2), &node, &input);
        assert!(at == 0 || !diagnosis.is_stale, "one of a kind is enough");
        diagnosis.update_conditions(ms(2), &node, &peers, None);
    }

    assert_eq!(peers.contact_count(), 0, "{peers:?}");
    assert_eq!(diagnosis.anomalies.counts(), (SENDERS_MAX, TIMINGS_MAX));
}

#[test]
fn each_kind_of_anomaly_raises_its_own_condition() {
    let mut out = Output::default();
    let node = first_start(&mut out);
    let mut diagnosis = Diagnosis::new(1, false);
    let peers = Peers::default();
    let me = node.identity();
    let request = |from: Identity, to: &str| Input::Request {
        call: crate::raft::event::CallId(1),
        request: Request::new(Arc::new(from), name(to), RequestId(1), Term(1), RequestBody::Resign),
        context: crate::raft::types::TraceContext::NONE,
        peer: None,
    };

    let b = Identity { node: name("b"), ..(**me).clone() };
    let foreign = Identity { cluster: ClusterId::new("other").expect("a name"), ..b.clone() };
    let timed =
        Identity { timing: Timing::of(Duration::from_millis(80)).fingerprint(), ..b.clone() };
    for (from, to) in [(foreign, "a"), (b.clone(), "c"), (timed, "a"), (b, "a")] {
        diagnosis.record_input(ms(1), &node, &request(from, to));
    }

    let texts: Vec<String> = diagnosis
        .update_conditions(ms(1), &node, &peers, None)
        .iter()
        .map(|n| n.condition.to_string())
        .collect();
    assert_eq!(
        texts,
        [
            "member addresses are mixed up, or several replicas have the same id: b: sends requests for c to this node: correct the address of c in its peer list",
            "a node of another cluster answers at a member's address, or sends requests to this node: b: is b of the cluster \"other\"",
            "members are configured with different timing, and use the leader's: b: has a heartbeat of 80ms, this node has 50ms",
        ]
    );

    let updates = diagnosis.update_conditions(ms(1) + ANOMALY_TTL, &node, &peers, None);
    let ended = updates.iter().filter(|update| update.stage == ConditionStage::Ended).count();
    assert_eq!(ended, 3, "nothing more of the kind has come");
}

/// A refusal by the transport's inbox has 0 for both the start id and the timing's fingerprint.
#[test]
fn a_refusal_without_a_start_id_is_not_a_timing_mismatch() {
    use crate::raft::message::ReplyBody;
    let node = first_start(&mut Output::default());
    for (start_id, differs) in [(StartId(0), false), (StartId(7), true)] {
        let from = Identity { node: name("b"), timing: 0, start_id, ..(**node.identity()).clone() };
        let reply = Reply::new(
            Arc::new(from),
            node.identity().instance(),
            RequestId(1),
            crate::raft::message::RequestKind::PreVote,
            Term(0),
            Verdict::Refused(Reason::Overloaded),
            ReplyBody::None,
        );

        let mut diagnosis = Diagnosis::new(1, false);
        diagnosis.check_reply(ms(2), &node, &reply);
        assert_eq!(diagnosis.anomalies.has(ConditionKind::OtherTiming), differs);
    }
}
