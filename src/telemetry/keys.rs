//! The names of spans and links, and constructors of attributes. Names are a small closed set, so
//! that the tree of a viewer stays readable.

use std::time::Duration;

use opentelemetry::{KeyValue, Value};

use crate::raft::event::{self, Event, TimeoutWait};
use crate::raft::message::{Identity, RequestKind};
use crate::raft::types::{ClusterId, GroupId, NodeId, Term};

pub(super) mod span {
    pub(in crate::telemetry) const ELECTION: &str = "raft.election";
    pub(in crate::telemetry) const PRE_VOTE: &str = "raft.pre_vote";
    pub(in crate::telemetry) const VOTE: &str = "raft.vote";
    pub(in crate::telemetry) const ESTABLISH: &str = "raft.establish";
    pub(in crate::telemetry) const PERSIST: &str = "raft.hard_state.persist";
    pub(in crate::telemetry) const LEADERLESS: &str = "raft.leaderless";
    pub(in crate::telemetry) const DETECT: &str = "raft.detect";
    pub(in crate::telemetry) const LEASE_WAIT: &str = "raft.lease_wait";
    pub(in crate::telemetry) const LEADERSHIP: &str = "raft.leadership";
    pub(in crate::telemetry) const TRANSFER: &str = "raft.transfer";
    pub(in crate::telemetry) const TRANSITION: &str = "raft.transition";
    #[cfg(feature = "otel-sdk")]
    pub(in crate::telemetry) const INDEX: &str = "raft.index";
    pub(in crate::telemetry) const SNAPSHOT: &str = "raft.snapshot";
    pub(in crate::telemetry) const LINKS: &str = "raft.links";
    pub(in crate::telemetry) const LATE_ANSWERS: &str = "raft.late_answers";
    pub(in crate::telemetry) const HEARTBEAT: &str = "raft.heartbeat";
    pub(in crate::telemetry) const HEARTBEAT_REQUEST: &str = "raft.heartbeat.request";
}

/// The `error.type` of spans whose work was ended by force.
pub(super) const WORK_DROPPED: &str = "work_dropped";

/// Values of `raft.link.type`.
pub(super) mod link {
    pub(in crate::telemetry) const PREVIOUS_ELECTION: &str = "previous_election";
    pub(in crate::telemetry) const PREVIOUS_ATTEMPT: &str = "previous_attempt";
    pub(in crate::telemetry) const TRIGGERED_BY: &str = "triggered_by";
    pub(in crate::telemetry) const ELECTED_BY: &str = "elected_by";
    pub(in crate::telemetry) const AUTHORIZED_BY: &str = "authorized_by";
    pub(in crate::telemetry) const LEADERLESS: &str = "leaderless";
}

/// The attribute that mirrors a link of this type: some viewers hide the attributes of links.
pub(super) fn mirror(link: &'static str) -> &'static str {
    match link {
        link::PREVIOUS_ELECTION => "raft.link.previous_election",
        link::PREVIOUS_ATTEMPT => "raft.link.previous_attempt",
        link::TRIGGERED_BY => "raft.link.triggered_by",
        link::AUTHORIZED_BY => "raft.link.authorized_by",
        link::LEADERLESS => "raft.link.leaderless",
        _ => "raft.link.elected_by",
    }
}

/// The span event that holds the state of the whole group.
pub(super) const COLLECTIVE_STATE: &str = "raft.collective_state";

pub(super) const LINK_TYPE: &str = "raft.link.type";
pub(super) const SEQUENCE: &str = "raft.event.sequence";
pub(super) const REASON: &str = "raft.vote.reason";
pub(super) const GRANTED: &str = "raft.vote.granted";
pub(super) const TERM: &str = "raft.term";
pub(super) const ERROR_TYPE: &str = "error.type";

/// Whether the span event of this name reports a change of role, term or leader, or a quorum.
pub(super) fn changes_state(event: &str) -> bool {
    matches!(
        event,
        "raft.role.changed"
            | "raft.term.advanced"
            | "raft.leader.changed"
            | "raft.leader.lost"
            | "raft.quorum.reached"
            | "raft.elected"
    )
}

/// An integer attribute. Always `i64`, because a `u64` would be exported as a string.
pub(super) fn count(key: &'static str, value: u64) -> KeyValue {
    KeyValue::new(key, i64::try_from(value).unwrap_or(i64::MAX))
}

pub(super) fn size(key: &'static str, value: usize) -> KeyValue {
    KeyValue::new(key, i64::try_from(value).unwrap_or(i64::MAX))
}

/// Appends the outcome to a span name, because a viewer's trace list shows only names.
pub(super) fn outcome_name(span: &'static str, verdict: &'static str) -> String {
    format!("{span}.{verdict}")
}

pub(super) fn term(value: Term) -> KeyValue {
    count(TERM, value.0)
}

/// The attributes that identify a member's process on each of its spans.
pub(super) fn process(who: &Identity) -> Vec<KeyValue> {
    vec![
        text("raft.cluster.id", who.cluster.as_str()),
        text("raft.cluster.hash", &format!("{:016x}", who.cluster_hash.0)),
        text("raft.group.id", who.group.as_str()),
        node("raft.node.id", &who.node),
        count("raft.node.incarnation", who.incarnation.0),
        KeyValue::new("raft.node.disk", who.disk.to_string()),
        KeyValue::new("raft.node.start", format!("{:016x}", who.start_id.0)),
    ]
}

pub(super) fn in_term(who: &Identity, term: Term) -> [KeyValue; 2] {
    [self::term(term), election_id(&who.cluster, &who.group, term)]
}

/// The attribute that all traces of one term share, including those of rival candidates.
pub(super) fn election_id(cluster: &ClusterId, group: &GroupId, term: Term) -> KeyValue {
    KeyValue::new("raft.election.id", event::election_id(cluster, group, term))
}

pub(super) fn summary(event: &Event) -> Option<KeyValue> {
    event.summary().map(|summary| KeyValue::new("raft.summary", summary))
}

/// The attributes of an event, from the table of events.
pub(super) fn attributes(event: &Event) -> Vec<KeyValue> {
    let mut attributes = Vec::with_capacity(8);
    event.attributes(|key, value| {
        attributes.push(match value {
            event::Value::Count(value) => count(key, value),
            event::Value::Seconds(value) => seconds(key, value),
            event::Value::Flag(value) => flag(key, value),
            event::Value::Code(value) => code(key, value),
            event::Value::Text(value) => KeyValue::new(key, value.into_owned()),
        });
    });
    attributes
}

pub(super) fn timeout(waited: &TimeoutWait) -> [KeyValue; 4] {
    [
        seconds("raft.timeout.min", waited.min),
        seconds("raft.timeout.max", waited.max),
        seconds("raft.timeout.drawn", waited.drawn),
        seconds("raft.timeout.elapsed", waited.elapsed),
    ]
}

pub(super) fn seconds(key: &'static str, value: Duration) -> KeyValue {
    KeyValue::new(key, value.as_secs_f64())
}

pub(super) fn code(key: &'static str, value: &'static str) -> KeyValue {
    KeyValue::new(key, value)
}

pub(super) fn flag(key: &'static str, value: bool) -> KeyValue {
    KeyValue::new(key, Value::Bool(value))
}

pub(super) fn text(key: &'static str, value: &str) -> KeyValue {
    KeyValue::new(key, value.to_owned())
}

pub(super) fn node(key: &'static str, value: &NodeId) -> KeyValue {
    KeyValue::new(key, value.as_str().to_owned())
}

/// The name of a request's client span.
pub(super) fn client(kind: RequestKind) -> &'static str {
    match kind {
        RequestKind::PreVote => "raft.pre_vote.request",
        RequestKind::RequestVote => "raft.vote.request",
        other => server(other),
    }
}

/// The name of a request's server span, before the verdict is known.
pub(super) fn server(kind: RequestKind) -> &'static str {
    match kind {
        RequestKind::PreVote => span::PRE_VOTE,
        RequestKind::RequestVote => span::VOTE,
        RequestKind::AppendEntries => "raft.append_entries",
        RequestKind::TimeoutNow => "raft.timeout_now",
        RequestKind::Resign => "raft.resign",
    }
}

/// The name of a request's server span with the verdict, so that a viewer's tree shows who refused.
pub(super) fn verdict(kind: RequestKind, granted: bool) -> &'static str {
    match (kind, granted) {
        (RequestKind::PreVote, true) => "raft.pre_vote.grant",
        (RequestKind::PreVote, false) => "raft.pre_vote.deny",
        (RequestKind::RequestVote, true) => "raft.vote.grant",
        (RequestKind::RequestVote, false) => "raft.vote.deny",
        (other, _) => server(other),
    }
}

/// The term attributes of a request. A PreVote's term is only proposed and may never begin, so it
/// gets no election id.
pub(super) fn request_terms(
    who: &Identity,
    now: Term,
    kind: RequestKind,
    asked: Term,
) -> [KeyValue; 2] {
    match kind {
        RequestKind::PreVote => [term(now), count("raft.term.asked", asked.0)],
        _ => in_term(who, asked),
    }
}

pub(super) fn is_vote_request(kind: RequestKind) -> bool {
    matches!(kind, RequestKind::PreVote | RequestKind::RequestVote)
}

/// The attribute keys for a verdict and its reason. Votes have their own.
pub(super) fn verdict_keys(kind: RequestKind) -> (&'static str, &'static str) {
    if is_vote_request(kind) { (GRANTED, REASON) } else { ("raft.rpc.accepted", "raft.rpc.reason") }
}
