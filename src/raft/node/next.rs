//! The role transition that results from an input.

use super::campaign::Campaign;
use super::succession::Wait;
use crate::raft::types::{Term, Time};

/// A role transition. Only [`super::Node::enter`] applies it.
#[derive(Debug)]
#[must_use]
pub(super) enum Next {
    Stay,
    /// Become a follower without a leader, and campaign when the wait ends.
    Wait(Wait),
    /// Become a pre-candidate (dissertation §9.6).
    PreVote(Campaign),
    /// Become a candidate in a new term (paper §5.2).
    Vote(Campaign),
    Lead(Victory),
    /// Turn from leader into follower, and resign once the application's work has ended.
    StepDown,
    /// Become a follower in a later term that another node has reached (paper §5.1).
    EnterTerm(Term),
}

/// A won election, from which the new leader is built.
#[derive(Debug)]
pub(super) struct Victory {
    pub(super) campaign: Campaign,
    /// Until this time, voters may be bound by lease grants to a former leader.
    pub(super) barrier: Time,
}
