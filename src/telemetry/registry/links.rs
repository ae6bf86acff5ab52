//! The table of link types.

use super::Link;

/// Every type of span link that this crate exports. A link always joins two different traces, such
/// as those of an election and of the previous leader's election.
pub const LINKS: &[Link] = &[
    Link {
        name: "previous_election",
        mirror: "raft.link.previous_election",
        attributes: &[],
        when: "from an election, a handover or a leaderless transition to the election of the \
               previous leader",
    },
    Link {
        name: "previous_attempt",
        mirror: "raft.link.previous_attempt",
        attributes: &[],
        when: "from an election to this node's previous failed attempt, or from a job's \
               attempt to the one before",
    },
    Link {
        name: "triggered_by",
        mirror: "raft.link.triggered_by",
        attributes: &[],
        when: "from an election or a handover to its trigger: a handover request, the \
               application's calling span, or the transition in which the leader was lost or \
               appeared to crash; from a transition or a leadership to the message that \
               revealed a later term; from an order about a job to the calling span; from a \
               late answer to its request",
    },
    Link {
        name: "elected_by",
        mirror: "raft.link.elected_by",
        attributes: &[],
        when: "from an operation under a leader, or one that learns of it, to its election",
    },
    Link {
        name: "leaderless",
        mirror: "raft.link.leaderless",
        attributes: &[],
        when: "from a won election to the leaderless period that it ended",
    },
    Link {
        name: "authorized_by",
        mirror: "raft.link.authorized_by",
        attributes: &["raft.term", "raft.election.id"],
        when: "from a job's attempt, or a span given to Leadership::link, to the leader's election",
    },
];
