//! What a member still lacks to be ready: see [`Unready`].

use crate::driver::peers::Peers;
use crate::event::Role;
use crate::node::Node;
use crate::observer::PeerCause;
use crate::quorum::quorum;
use crate::transport::Unready;
use crate::types::{NodeId, Time};

#[derive(Debug, Default)]
pub(super) struct Readiness {
    /// A leader with this node's timing was heard since the start, this node itself included.
    leader_seen: bool,
    /// A quorum was reached since the start.
    quorum_reached: bool,
    is_ready: bool,
    /// The disk holds records of other groups, and held none of this one at the start.
    is_new: bool,
    awaits_rollout: bool,
    /// The end of the quarantine, while nothing else is lacking.
    votes_at: Option<Time>,
    /// When it asks next whom it reaches.
    probe_at: Time,
}

impl Readiness {
    pub(super) fn new(is_new: bool) -> Readiness {
        Readiness { is_new, ..Readiness::default() }
    }

    /// After a step: whether a leader was heard, and whether this node leads, which takes a quorum.
    pub(super) fn record_step(&mut self, node: &Node) {
        let leads = node.lease().is_some_and(|lease| lease.committed_at != Time::NEVER);
        self.leader_seen |= leads || (node.role() == Role::Follower && node.leader().is_some());
        self.quorum_reached |= leads;
    }

    pub(super) fn is_ready(&self) -> bool {
        self.is_ready
    }

    /// What the node lacks now. `is_rejected`: the members say that it is none of them.
    /// `other_timing`: a member refuses this node's timing.
    pub(super) fn update(
        &mut self,
        now: Time,
        node: &Node,
        peers: &Peers,
        is_rejected: bool,
        other_timing: bool,
    ) -> Option<Unready> {
        self.quorum_reached |= reaches_quorum(node, peers);
        let reason = self.unready_reason(node, is_rejected, other_timing && !self.leader_seen);
        // A leader that stops next would hand over to a member that neither campaigns nor votes.
        let quarantine = node.promises().quarantine_until();
        self.votes_at = (reason.is_none() && now < quarantine).then_some(quarantine);
        let reason = reason.or(self.votes_at.map(|_| Unready::RestartQuarantine));
        self.is_ready = reason.is_none();
        reason
    }

    pub(super) fn awaits_rollout(&self) -> bool {
        self.awaits_rollout
    }

    /// Finds out whether this group waits for members that do not run it yet. That lasts until it is
    /// ready, so that the member does not turn unready while the group elects its first leader.
    /// `exists`: another node has shown a record of it.
    pub(super) fn update_rollout(
        &mut self,
        node: &Node,
        peers: &Peers,
        is_rejected: bool,
        exists: bool,
    ) {
        let lacks_group = |name: &NodeId| peers.cause_of(name) == PeerCause::NoSuchGroup;
        let config = node.config();
        self.awaits_rollout = match &node.hard_state().record {
            _ if self.is_ready || is_rejected => false,
            None => {
                let is_new = self.is_new || config.members.iter().any(lacks_group);
                self.awaits_rollout || (is_new && !exists)
            }
            Some(record) => {
                let running =
                    record.members.iter().filter(|one| one.voter && !lacks_group(&one.node));
                let is_named = record.has_voter(&config.node, node.identity().disk);
                running.count() < quorum(record.voters()) || (self.awaits_rollout && is_named)
            }
        };
    }

    fn unready_reason(
        &self,
        node: &Node,
        is_rejected: bool,
        other_timing: bool,
    ) -> Option<Unready> {
        let config = node.config();
        let (me, disk) = (&config.node, node.identity().disk);
        let Some(record) = &node.hard_state().record else {
            return Some(match config.join_existing {
                _ if other_timing => Unready::OtherTiming,
                true => Unready::NotAMember,
                false => Unready::WaitsForMembers,
            });
        };
        let Some(member) = record.member(me).filter(|_| !is_rejected) else {
            return Some(Unready::NotAMember);
        };
        if other_timing {
            return Some(Unready::OtherTiming);
        }
        if node.is_amnesiac() || member.disk != disk {
            return Some(Unready::DiskNotAdmitted);
        }
        if !member.voter {
            return Some(Unready::NotAVoter);
        }
        if !self.leader_seen {
            return Some(Unready::NoLeaderHeard);
        }
        match node.committed() {
            None => Some(Unready::RecordUnknown),
            Some(committed) if !committed.has_voter(me, disk) => Some(Unready::DiskNotAdmitted),
            Some(_) => (!self.quorum_reached).then_some(Unready::QuorumUnreached),
        }
    }

    /// When [`Readiness::probes`] has somebody to ask, or time alone makes the node ready.
    pub(super) fn next_at(&self, node: &Node) -> Time {
        if self.wants_probe(node) { self.probe_at } else { self.votes_at.unwrap_or(Time::NEVER) }
    }

    /// A follower has no questions of its own: it asks until it knows that it reaches a quorum.
    fn wants_probe(&self, node: &Node) -> bool {
        !self.quorum_reached
            && node.role() == Role::Follower
            && node.leader().is_some()
            && is_listed(node)
    }

    /// The voters to ask now whether they can be reached.
    pub(super) fn probes(&mut self, now: Time, node: &Node, peers: &Peers) -> Vec<NodeId> {
        if now < self.probe_at || !self.wants_probe(node) {
            return Vec::new();
        }
        self.probe_at = now + node.timing().heartbeat;
        let Some(record) = &node.hard_state().record else { return Vec::new() };
        let voters = record.members.iter().filter(|member| member.voter);
        let others = voters.map(|member| &member.node).filter(|name| **name != node.config().node);
        others.filter(|name| !peers.has_answered(name)).cloned().collect()
    }
}

fn reaches_quorum(node: &Node, peers: &Peers) -> bool {
    let Some(record) = &node.hard_state().record else { return false };
    let is_reached = |name: &NodeId| *name == node.config().node || peers.has_answered(name);
    let voters = record.members.iter().filter(|member| member.voter);
    voters.filter(|member| is_reached(&member.node)).count() >= quorum(record.voters())
}

/// Whether the newest record lists this node.
pub(super) fn is_listed(node: &Node) -> bool {
    let record = node.hard_state().record.as_ref();
    record.is_some_and(|record| record.member(&node.config().node).is_some())
}
