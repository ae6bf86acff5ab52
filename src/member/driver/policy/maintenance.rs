//! Times the automatic leadership transfers: from a member on *standby* (drained or a witness),
//! after failed work, and failback to a member of higher priority.
//!
//! The policies in `driver/settle/` start the transfers, and this file keeps their state and waits.
//!
//! Leadership rotates if a leader on standby reaches no member able to work. A voter that is cut
//! off from it might work, but cannot be elected while the leader keeps its quorum. A follower that
//! hears this voter campaign tells the leader with a probe (`leader_to_notify`). The leader then
//! hands over, preferably to that follower, which can reach the voter (`take_rotation`).

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use super::spread;
use crate::member::driver::options::Options;
use crate::member::driver::peers::{Peers, is_member, members};
use crate::member::driver::standby::Standby;
use crate::member::driver::transfer::Transfer;
use crate::member::work::run_gate::RunGate;
use crate::observe::codes::MoveCode;
use crate::observe::observer::HandoverReason;
use crate::raft::message::{ReplyBody, RequestBody, RequestId, Willingness};
use crate::raft::node::{Input, Node};
use crate::raft::types::{NodeId, Term, Time};

/// After failbacks that did not last, the wait grows to at most this many stable periods.
const BACKOFF_MAX: u32 = 32;

/// The first and the longest time that a leader stays before a rotation. The wait grows because the
/// unreachable voter may be on standby too, and rotations would then never end.
const ROTATION_MIN: Duration = Duration::from_secs(1);
const ROTATION_MAX: Duration = Duration::from_secs(30);
/// After this long without such a handover, the wait is [`ROTATION_MIN`] again.
const ROTATION_MEMORY: Duration = ROTATION_MAX.saturating_mul(10);

/// A transfer that waits for its target to report whether it can run the work.
#[derive(Debug)]
pub(crate) struct RequestedTransfer {
    pub(crate) transfer: Transfer,
    /// Only replies to later requests are fresh enough.
    pub(crate) asked_after: RequestId,
    pub(crate) deadline: Time,
}

#[derive(Debug, Default)]
pub(crate) struct Maintenance {
    options: Arc<Options>,
    pub(crate) requested: Option<Box<RequestedTransfer>>,
    pub(crate) is_drained: bool,
    /// The end of a *provisional drain*: of this group alone, while a drain waits for others' runs.
    pub(crate) drained_until: Option<Time>,
    /// The term and the time at which this leader, on standby, last began a transfer.
    pub(crate) handed_over: Option<(Term, Time)>,
    /// When a leader on standby last passed leadership to another such member, and after how long.
    last_rotation: Option<(Time, Duration)>,
    /// The member that last sent this leader a pre-vote or a probe, and in which term.
    last_prober: Option<(Term, NodeId)>,
    /// The last term in which this leader learned of another member's failed work.
    pub(crate) failure_seen_in: Option<Term>,
    /// Whether a leader has handed over on request, or to shut down.
    pub(crate) was_moved_by_user: bool,
    /// When the last failback began, and how long it had waited.
    last_failback: Option<(Time, Duration)>,
}

impl Maintenance {
    pub(crate) fn new(options: Arc<Options>) -> Maintenance {
        Maintenance { options, ..Maintenance::default() }
    }

    pub(crate) fn standby(&self) -> Option<Standby> {
        if self.options.is_witness {
            Some(Standby::Witness)
        } else if self.is_drained || self.drained_until.is_some() {
            Some(Standby::Drained)
        } else {
            None
        }
    }

    /// Records pre-votes to this leader, and reports of failed work. Call before the step.
    pub(crate) fn record_input(&mut self, node: &Node, input: &Input) {
        if let Input::Request { request, .. } = input
            && matches!(request.body, RequestBody::PreVote { .. })
            && node.lease().is_some()
            // A second process under a member's name says nothing of that member's links.
            && (node.hard_state().record.as_ref())
                .is_some_and(|record| record.has_member(&request.from.node, request.from.disk))
        {
            self.last_prober = Some((node.term(), request.from.node.clone()));
        }

        let Input::Reply(reply) = input else { return };
        let ReplyBody::Append { willingness, .. } = reply.body else { return };
        if willingness == Willingness::WorkFailed {
            self.failure_seen_in = Some(node.term());
        }
    }

    /// Records a handover by this member or by its leader.
    pub(crate) fn record_handover(&mut self, reason: HandoverReason) {
        self.was_moved_by_user |= matches!(
            reason,
            HandoverReason::Request | HandoverReason::Released | HandoverReason::Shutdown
        );
    }

    pub(crate) fn has_failback(&self) -> bool {
        self.options.failback_after.is_some()
    }

    /// Returns the leader, if this follower is on standby and the input is another member's
    /// campaign. That member is cut off from the leader, and a probe tells the leader so.
    pub(crate) fn leader_to_notify(&self, node: &Node, input: &Input) -> Option<NodeId> {
        let Input::Request { request, .. } = input else { return None };
        let sender = &request.from.node;
        let is_campaign = matches!(request.body, RequestBody::PreVote { last: Some(_) });
        if self.standby().is_none() || !is_campaign || !is_member(node, sender) {
            return None;
        }

        node.leader().filter(|leader| *leader != sender && **leader != node.config().node).cloned()
    }

    /// Returns `last_prober` if a leader on standby should hand over now. Doubles the next wait.
    pub(crate) fn take_rotation(&mut self, now: Time, node: &Node) -> Option<NodeId> {
        let wait = match self.last_rotation {
            Some((at, waited)) if now.since(at) < ROTATION_MEMORY => ROTATION_MAX.min(waited * 2),
            _ => ROTATION_MIN,
        };
        // `committed_at` is when this leader was established.
        if now.since(node.lease()?.committed_at) < wait {
            return None;
        }

        let (_, notifier) = self.last_prober.take_if(|(term, _)| *term == node.term())?;
        self.last_rotation = Some((now, wait));
        Some(notifier)
    }

    /// Returns the member to fail back to now, if any, and records the attempt.
    pub(crate) fn take_failback(
        &mut self,
        now: Time,
        node: &Node,
        peers: &Peers,
        runs: &RunGate,
    ) -> Option<NodeId> {
        let stable = self.options.failback_after?;
        let lease = node.lease()?;

        // The highest priority wins, and then the longest healthy streak. An offset that only
        // spreads the groups is no reason to fail back.
        let spread = if self.options.is_spread { spread::offset_max(node) } else { 0 };
        let own_priority = usize::from(node.config().priority) + spread;
        let (to, streak) = members(node)
            .filter_map(|(name, _)| Some((name, peers.streak(now, node, name)?)))
            .filter(|(_, streak)| usize::from(streak.priority) > own_priority)
            .filter(|(name, _)| node.can_transfer(Some(name)).is_ok())
            .max_by_key(|(_, streak)| (streak.priority, Reverse(streak.since)))?;

        let period = stable.max(node.timing().election_timeout_max);
        let (since, wait) = match self.last_failback {
            // The last one failed, or leadership came straight back.
            Some((at, waited)) if lease.committed_at.since(at) < waited => {
                let longest = period.saturating_mul(BACKOFF_MAX);
                (streak.since.max(at), waited.saturating_mul(2).min(longest))
            }
            _ => (streak.since, period),
        };
        if streak.latest.since(since) < wait
            || node.is_changing_members()
            || !runs.may_move(MoveCode::Failback, now)
        {
            return None;
        }

        self.last_failback = Some((now, wait));
        Some(to.clone())
    }
}
