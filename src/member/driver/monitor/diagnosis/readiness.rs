//! Computes whether a member is ready, and if not, why: see [`Unready`].
//!
//! A member is ready if it is a voter with an admitted disk in the committed record, is past its
//! quarantine, and has seen a leader and reached a quorum at some time since its start. A group
//! that a rolling restart adds may be unable to elect until more members have restarted, so it must
//! not make this member unready and block their restarts.

use crate::member::driver::peers::{Admission, Peers};
use crate::net::transport::Unready;
use crate::observe::conditions::PeerCause;
use crate::raft::event::Role;
use crate::raft::node::Node;
use crate::raft::quorum::quorum;
use crate::raft::types::{NodeId, Time};

#[derive(Debug, Default)]
pub(super) struct Readiness {
    /// Since the start, this node has led, or followed a leader with the same timing.
    leader_seen: bool,
    /// Since the start, this node has led, or has had replies from enough voters for a quorum.
    quorum_reached: bool,
    is_ready: bool,
    /// The disk holds records of other groups, and held none of this one at the start.
    is_new: bool,
    /// The group waits for members that do not run it yet: see `update_rollout`.
    awaits_rollout: bool,
    /// The end of the restart quarantine, if only that prevents readiness.
    votes_at: Option<Time>,
    probe_at: Time,
}

impl Readiness {
    pub(super) fn new(is_new: bool) -> Readiness {
        Readiness { is_new, ..Readiness::default() }
    }

    /// Notes whether the node is an established leader, or follows a leader, after a step.
    pub(super) fn record_step(&mut self, node: &Node) {
        let leads = node.lease().is_some_and(|lease| lease.committed_at != Time::NEVER);
        self.leader_seen |= leads || (node.role() == Role::Follower && node.leader().is_some());
        self.quorum_reached |= leads;
    }

    pub(super) fn is_ready(&self) -> bool {
        self.is_ready
    }

    /// Returns why the node is not ready. `is_rejected`: the members say that it is not a member.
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

        // In a rolling restart, the next leader to stop must not hand over to a quarantined member.
        let quarantine = node.promises().quarantine_until();
        self.votes_at = (reason.is_none() && now < quarantine).then_some(quarantine);
        let reason = reason.or(self.votes_at.map(|_| Unready::RestartQuarantine));

        self.is_ready = reason.is_none();
        reason
    }

    pub(super) fn awaits_rollout(&self) -> bool {
        self.awaits_rollout
    }

    /// Updates whether this group waits for members that do not run it yet. That lasts until it is
    /// ready, so that the member stays ready while the group elects its first leader. `exists`:
    /// another node has shown a record of the group.
    pub(super) fn update_rollout(
        &mut self,
        node: &Node,
        peers: &Peers,
        is_rejected: bool,
        exists: bool,
    ) {
        if self.is_ready || is_rejected {
            self.awaits_rollout = false;
            return;
        }

        let lacks_group = |name: &NodeId| peers.cause_of(name) == PeerCause::NoSuchGroup;
        let config = node.config();
        self.awaits_rollout = match &node.hard_state().record {
            // Not bootstrapped here. Begin to wait if the group is new to this disk or unknown to a
            // peer, unless it was bootstrapped elsewhere.
            None => {
                let is_new = self.is_new || config.members.iter().any(lacks_group);
                self.awaits_rollout || (is_new && !exists)
            }
            // Wait while too few voters run the group. After that, an admitted voter goes on
            // waiting until the group is ready.
            Some(record) => {
                let running =
                    record.members.iter().filter(|one| one.voter && !lacks_group(&one.node));
                let is_admitted_voter = record.has_voter(&config.node, node.identity().disk);
                running.count() < quorum(record.voters())
                    || (self.awaits_rollout && is_admitted_voter)
            }
        };
    }

    /// Returns the first requirement that the node does not meet, apart from the quarantine.
    fn unready_reason(
        &self,
        node: &Node,
        is_rejected: bool,
        other_timing: bool,
    ) -> Option<Unready> {
        let config = node.config();
        let me = &config.node;
        let disk = node.identity().disk;
        let Some(record) = &node.hard_state().record else {
            return Some(if other_timing {
                Unready::OtherTiming
            } else if config.join_existing {
                Unready::NotAMember
            } else {
                Unready::WaitsForMembers
            });
        };

        let Some(member) = record.member(me) else { return Some(Unready::NotAMember) };
        if is_rejected {
            return Some(Unready::NotAMember);
        }
        if other_timing {
            return Some(Unready::OtherTiming);
        }
        if Admission::own(node) != Admission::Admitted {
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
            Some(committed) if !committed.has_member(me, disk) => Some(Unready::DiskNotAdmitted),
            // The promotion of an added member is not committed yet.
            Some(committed) if !committed.has_voter(me, disk) => Some(Unready::NotAVoter),
            Some(_) => (!self.quorum_reached).then_some(Unready::QuorumUnreached),
        }
    }

    /// When the next probe is due, or the quarantine ends.
    pub(super) fn next_at(&self, node: &Node) -> Time {
        if self.wants_probe(node) { self.probe_at } else { self.votes_at.unwrap_or(Time::NEVER) }
    }

    /// A follower sends no requests, so it probes until it knows that it reaches a quorum.
    fn wants_probe(&self, node: &Node) -> bool {
        !self.quorum_reached
            && node.role() == Role::Follower
            && node.leader().is_some()
            && is_listed(node)
    }

    /// Returns the voters to probe now: those that have never replied.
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

/// Whether this node and the voters that have ever answered it are a quorum.
fn reaches_quorum(node: &Node, peers: &Peers) -> bool {
    let Some(record) = &node.hard_state().record else { return false };
    let is_reached = |name: &NodeId| *name == node.config().node || peers.has_answered(name);
    let voters = record.members.iter().filter(|member| member.voter);
    voters.filter(|member| is_reached(&member.node)).count() >= quorum(record.voters())
}

/// Whether this node's latest record lists it.
pub(super) fn is_listed(node: &Node) -> bool {
    let record = node.hard_state().record.as_ref();
    record.is_some_and(|record| record.member(&node.config().node).is_some())
}
