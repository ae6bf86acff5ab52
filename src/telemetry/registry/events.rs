//! The tables of span events and log lines, derived from the table of core events.

use super::{LogLine, SpanEvent};
use crate::raft::event::EVENT_INFO;

/// The attribute keys that every span event has.
pub const EVENT_ATTRIBUTES: &[&str] = &["raft.event.sequence"];

/// Span events that have no counterpart among the core's events.
const MORE: &[SpanEvent] = &[
    SpanEvent {
        name: "raft.timeout.fired",
        when: "the election timeout expired, and the election starts",
        attributes: &[
            "raft.timeout.min",
            "raft.timeout.max",
            "raft.timeout.drawn",
            "raft.timeout.elapsed",
        ],
    },
    SpanEvent {
        name: "raft.vote.received",
        when: "a candidate counts a voter's answer; late answers are omitted",
        attributes: &["raft.peer.id", "raft.vote.pre", "raft.vote.granted", "raft.vote.reason"],
    },
    SpanEvent {
        name: "raft.vote.cast",
        when: "a voter answers a RequestVote; a granted vote is already on disk",
        attributes: &["raft.term", "raft.vote.granted", "raft.vote.reason"],
    },
    SpanEvent {
        name: "raft.collective_state",
        when: "this node's view of the group, at most once a second: on a leader when its no-op \
               commits or a member's vote, role, contact or disk changes; on any node when the \
               application's status changes",
        attributes: &[
            "raft.term",
            "raft.leader.id",
            "raft.members",
            "raft.voters",
            "raft.members.in_contact",
            "raft.members.states",
            "raft.application.status",
        ],
    },
];

/// Returns the definitions of all span events.
pub fn events() -> impl Iterator<Item = SpanEvent> {
    let in_spans = EVENT_INFO.iter().filter(|info| info.in_spans);
    let in_spans = in_spans.map(|info| {
        let &crate::raft::event::EventInfo { name, when, attributes, .. } = info;
        SpanEvent { name, when, attributes }
    });
    MORE.iter().copied().chain(in_spans)
}

/// Returns the definitions of all events' log lines.
pub fn log_lines() -> impl Iterator<Item = LogLine> {
    EVENT_INFO.iter().map(|info| LogLine { name: info.name, level: info.level, when: info.when })
}
