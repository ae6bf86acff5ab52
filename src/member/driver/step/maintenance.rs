//! Starts the automatic leadership transfers: after failed work, for failback, and from a member on
//! *standby*, which is drained or a witness and so runs no work.
//!
//! The state and the choices are elsewhere: `policy/succession.rs` ranks the successors,
//! `policy/maintenance.rs` times the transfers, and `work/lifecycle.rs` has the backoff.

use super::{GroupMut, HasLeft};
use crate::member::driver::error::LossCause;
use crate::member::driver::group::Group;
use crate::member::driver::policy::standby::Standby;
use crate::member::driver::policy::succession::{self, all_are_reachable, voters_in_rotation};
use crate::member::driver::run_gate::REQUEST_LIFETIME;
use crate::observe::observer::HandoverReason;
use crate::raft::event::Revocation;
use crate::raft::node::{Control, Input};
use crate::raft::types::NodeId;

/// After a cancelled transfer, a leader on standby waits this many maximum election timeouts. That
/// lets membership changes through, which a transfer blocks.
const RETRY_AFTER: u32 = 4;

impl GroupMut<'_> {
    /// Drains this member or ends its drain. A drained leader may then try a transfer at once.
    pub(in crate::member::driver) fn change_drained(
        &mut self,
        drained: bool,
    ) -> Result<(), HasLeft> {
        self.group.set_drained(drained);
        self.apply_standby()
    }

    /// Begins or prolongs a provisional drain. The other members see it as a drain, so neither their
    /// balancing nor their failback brings this group back.
    pub(super) fn drain_provisionally(&mut self) -> Result<(), HasLeft> {
        let until = self.io.clock.now() + REQUEST_LIFETIME;
        let is_new = self.group.maintenance.drained_until.is_none();
        self.group.set_drained_until(Some(until));
        if is_new { self.apply_standby() } else { Ok(()) }
    }

    /// Ends a provisional drain that is no longer repeated.
    pub(super) fn expire_provisional_drain(&mut self) -> Result<(), HasLeft> {
        if self.group.maintenance.drained_until.is_none_or(|until| self.io.clock.now() < until) {
            return Ok(());
        }
        self.group.set_drained_until(None);
        self.apply_standby()
    }

    fn apply_standby(&mut self) -> Result<(), HasLeft> {
        self.group.maintenance.handed_over = None;
        self.io.observers.push_status(self.io.clock.now(), &mut self.group.observed());
        self.drive_willingness()?;
        self.receive(Input::Tick)
    }

    /// Begins the most urgent transfer that is due, if any.
    pub(super) fn drive_maintenance(&mut self) -> Result<(), HasLeft> {
        // A requested transfer (`transfer.rs`) comes before the automatic ones.
        self.drive_transfer()?;
        if self.group.has_unhandled_failure() {
            return self.hand_over_after_failure();
        }

        self.drive_stall()?;
        let Group { node, maintenance, lifecycle, .. } = &mut *self.group;
        let Some(lease) = node.lease().filter(|lease| !lease.revoked) else { return Ok(()) };

        let now = self.io.clock.now();
        if node.is_transferring() {
            return Ok(());
        }

        if let Some(standby) = maintenance.standby() {
            return self.hand_over_from_standby(standby);
        }

        // Instead of waiting out its backoff, a leader yields to a member without a failure.
        if node.working().is_none()
            && lifecycle.may_yield(now, lease.committed_at)
            && let Some(to) = self.successor_after_failure()
            && succession::is_willing(&self.group.node, &self.group.peers, &to)
        {
            self.group.lifecycle.record_yield();
            return self.hand_over(to, HandoverReason::Failure);
        }

        let Group { node, peers, maintenance, run_gate, .. } = &mut *self.group;
        match maintenance.take_failback(now, node, peers, run_gate) {
            Some(to) => self.hand_over(to, HandoverReason::Failback),
            None => Ok(()),
        }
    }

    /// Tracks a stall that asks for a handover, and resigns for one of commits. The core itself
    /// resigns for one of the disk.
    fn drive_stall(&mut self) -> Result<(), HasLeft> {
        let now = self.io.clock.now();
        let Group { node, peers, commits, .. } = &*self.group;
        let leads = node.lease().is_some_and(|lease| !lease.revoked);
        let cannot_commit = leads && commits.should_resign(now, node, peers);
        let has_stalled_disk = leads && node.should_yield_for_stall();

        self.group.record_stall(now, has_stalled_disk, cannot_commit);
        if !cannot_commit || self.group.defers_stall_handover(now) {
            return Ok(());
        }

        // A transfer needs the last record to be committed, so this leader can only resign.
        self.group.commits.record_resignation(now, &self.group.node);
        self.group.control(now, Control::AbandonCommit);
        self.step(Input::RevokeFor(Revocation::Resigning, HandoverReason::CommitStalled))?;
        self.group.limit_stall_drain();
        Ok(())
    }

    /// Ends a leadership whose work has failed, once the successor is known.
    fn hand_over_after_failure(&mut self) -> Result<(), HasLeft> {
        let successor = self.successor_after_failure();
        if !self.is_final_choice(successor.as_ref()) {
            return Ok(());
        }

        self.group.control(self.io.clock.now(), Control::SuccessorAfterFailure(successor));
        if let Some(lease) = self.group.lease_in(None) {
            lease.revoke(LossCause::WorkEnded);
        }
        self.step(Input::Tick)
    }

    /// Returns the member that should try the work next, which is this one if no other can.
    pub(super) fn successor_after_failure(&self) -> Option<NodeId> {
        let Group { node, peers, maintenance, .. } = &*self.group;
        // Priorities count only if no other member's failure is known in this term. Otherwise the
        // top two members would pass the work back and forth.
        let is_first_failure = maintenance.failure_seen_in != Some(node.term());
        succession::after_failure(node, peers, is_first_failure)
    }

    /// Hands over if there is a successor. Otherwise resigns if work is running, to end it.
    fn hand_over_from_standby(&mut self, standby: Standby) -> Result<(), HasLeft> {
        let now = self.io.clock.now();
        let node = &self.group.node;
        let term = node.term();
        let works = node.working().is_some();

        // A second transfer in one term waits for the work to end, and for `RETRY_AFTER`.
        let may_try = match self.group.maintenance.handed_over {
            Some((tried_in, at)) if tried_in == term => {
                !works && now.since(at) >= node.timing().election_timeout_max * RETRY_AFTER
            }
            _ => true,
        };

        // Running work must end now. Without any, there is time to wait for a better successor.
        // A failed handover is not repeated at once: the remedy may be a change of members.
        let led_for = node.lease().map(|lease| now.since(lease.committed_at));
        let is_new = led_for < Some(node.timing().election_timeout_min);
        let successor = match succession::best(node, &self.group.peers) {
            Some(to) if !works && is_new && node.has_failed_handover_to(&to) => None,
            Some(to) if works || self.is_final_choice(Some(&to)) => Some(to),
            _ if may_try && !works => self.next_on_standby(),
            _ => None,
        };

        match successor {
            Some(to) if may_try => {
                self.group.maintenance.handed_over = Some((term, now));
                self.hand_over(to, standby.reason())
            }
            _ if works => self.step(Input::RevokeFor(Revocation::Resigning, standby.reason())),
            _ => Ok(()),
        }
    }

    /// Returns a successor, possibly on standby too, for a leader that reaches no member that can
    /// work. A voter that it cannot reach might work, but gets no votes while the others follow
    /// this leader. So leadership moves to a member that may reach that voter and hand over to it.
    fn next_on_standby(&mut self) -> Option<NodeId> {
        let Group { node, peers, maintenance, .. } = &mut *self.group;
        if all_are_reachable(node) || node.is_changing_members() {
            return None;
        }

        // The `notifier` has reported that voter's campaign, so it is the first choice. There is
        // none without such a report, or before the wait between these transfers is over.
        let notifier = maintenance.take_rotation(self.io.clock.now(), node)?;
        let mut choices = std::iter::once(&notifier).chain(voters_in_rotation(node));
        choices.find(|name| peers.can_lead(node, name)).cloned()
    }

    /// Whether to settle for `successor`. A new leader may not have heard from a better one yet, so
    /// it waits unless this one is willing, the time for replies is over, or all have replied.
    fn is_final_choice(&self, successor: Option<&NodeId>) -> bool {
        let node = &self.group.node;
        successor.is_some_and(|to| succession::is_willing(node, &self.group.peers, to))
            || self.io.clock.now() >= self.group.replies_due_at()
            || all_are_reachable(node)
    }

    fn hand_over(&mut self, to: NodeId, reason: HandoverReason) -> Result<(), HasLeft> {
        let group = self.group.id.clone();
        let node = self.group.node.config().node.clone();
        let successor = to.clone();
        self.io.observers.log(move || {
            tracing::info!(target: "hustings::election", %group, %node, "handing leadership to {successor}: {}", reason.code());
        });

        self.step(Input::TransferFor(to, reason))
    }
}
