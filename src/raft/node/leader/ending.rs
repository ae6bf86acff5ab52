//! Ending a leadership: by transfer, resignation, shutdown or loss of the quorum.
//!
//! The order is fixed: the guard is revoked, the work drains, and only then are the followers'
//! lease grants released (E5 in `src/properties.md`).
//!
//! For example, `a` resigns, and its work needs 500 ms to stop. If `a` released the grants at once,
//! `b` could be elected and start its work while `a`'s still ran. So `a` keeps its lease, and sends
//! `Resign` when the work has ended.
//!
//! The `Phase` (`state.rs`) goes from `Leading`, through `Preparing` in a transfer, to `Draining`,
//! whose `AfterDrain` says what follows. The leader then steps down, or sends `TimeoutNow` and is
//! `HandedOver`.

use super::Leader;
use super::followers::Progress;
use super::state::{AfterDrain, Phase};
use crate::raft::event::{
    ChangeOutcome, EventKind, LastContact, LeadershipEnd, Outcome, Revocation, TransferCause,
    TransferOutcome,
};
use crate::raft::message::{HandoverReason, Willingness};
use crate::raft::node::common::Common;
use crate::raft::node::next::Next;
use crate::raft::node::refused::TransferRefused;
use crate::raft::types::{NodeId, Time};

impl Leader {
    /// Checks that a transfer can begin, and returns the successor: `to`, or else the best voter.
    pub(crate) fn can_transfer(
        &self,
        common: &Common,
        to: Option<&NodeId>,
    ) -> Result<NodeId, TransferRefused> {
        if !self.is_established() {
            return Err(TransferRefused::NotLeader);
        }
        if self.phase != Phase::Leading {
            return Err(TransferRefused::InProgress);
        }

        let voters = self.followers.iter().filter(|follower| follower.voter);
        let targets = voters.filter(|follower| to.is_none_or(|to| *to == follower.node));
        let Some(target) = targets.clone().next() else { return Err(TransferRefused::NotAVoter) };
        if to.is_some() && target.willingness == Willingness::WorkRunning {
            return Err(TransferRefused::WorkRunning);
        }

        let last = common.hard.last();
        let now = common.now;
        let ready = match to {
            Some(to) => self.followers.get(to).filter(|follower| follower.is_ready(last, now)),
            None => self.followers.successor_avoiding(&common.failed_successors, last, now),
        };
        let mut reachable = targets.filter(|follower| follower.is_reachable(now));
        let willing = reachable.clone().find(|follower| follower.is_willing_and_admitted());

        // Prefer a willing node, even if it must catch up first; then an up-to-date one; then any.
        let successor = match (ready, willing) {
            (Some(ready), _) if ready.is_willing_and_admitted() => ready,
            (_, Some(willing)) => willing,
            (Some(ready), None) => ready,
            (None, None) => reachable.next().ok_or(TransferRefused::NoSuccessor)?,
        };
        Ok(successor.node.clone())
    }

    /// Begins a transfer that the driver has asked for.
    pub(crate) fn transfer_on_request(
        &mut self,
        common: &mut Common,
        to: Option<&NodeId>,
        reason: HandoverReason,
    ) -> Next {
        let cause = match common.wants_to_lead {
            Willingness::Drained | Willingness::Witness => TransferCause::Idle,
            _ => TransferCause::Api,
        };
        self.transfer(common, to, cause, reason)
    }

    /// Dissertation §3.10: brings the successor up to date while still leading, then hands over.
    pub(super) fn transfer(
        &mut self,
        common: &mut Common,
        to: Option<&NodeId>,
        cause: TransferCause,
        reason: HandoverReason,
    ) -> Next {
        let Ok(to) = self.can_transfer(common, to) else { return Next::Stay };
        let deadline = common.now + common.handover_timeout();
        self.phase =
            Phase::Preparing { to: to.clone(), record: common.hard.last(), deadline, reason };
        common.emit(EventKind::TransferStarted { to, cause });
        self.proceed_transfer(common)
    }

    /// Asks the work to stop, once the successor has shown that it keeps up with the records.
    pub(super) fn proceed_transfer(&mut self, common: &mut Common) -> Next {
        let Phase::Preparing { to, record, reason, .. } = &self.phase else { return Next::Stay };
        let settled = self.committed >= *record && common.storage.durable.last >= *record;
        let is_ready = self.followers.get(to).is_some_and(|to| to.is_ready(*record, common.now));
        if !settled || !is_ready {
            return Next::Stay;
        }

        self.drain(common, AfterDrain::Transfer(to.clone()), Some(*reason))
    }

    /// Cancels a transfer whose successor is not ready in time. The leader keeps leading.
    pub(super) fn check_transfer_deadline(&mut self, common: &mut Common) {
        if matches!(self.phase, Phase::Preparing { deadline, .. } if common.now >= deadline) {
            self.call_off_transfer(common);
        }
    }

    fn call_off_transfer(&mut self, common: &mut Common) {
        if let Phase::Preparing { to, .. } = &self.phase {
            let to = to.clone();
            self.phase = Phase::Leading;
            common.emit(EventKind::TransferEnded { to, outcome: TransferOutcome::CalledOff });
        }
    }

    /// Whether a transfer has begun, and `TimeoutNow` has not been sent yet.
    pub(crate) fn is_transferring(&self) -> bool {
        matches!(self.phase, Phase::Preparing { .. } | Phase::Draining(AfterDrain::Transfer(_)))
    }

    pub(crate) fn has_handed_over(&self) -> bool {
        self.phase == Phase::HandedOver
    }
}

impl Leader {
    /// Revokes the guard and begins to resign, unless the leadership is already ending.
    pub(crate) fn revoke(&mut self, common: &mut Common, cause: Revocation) -> Next {
        let reason = match cause {
            Revocation::Resigning | Revocation::Transferring => Some(HandoverReason::Request),
            Revocation::WorkEnded => Some(HandoverReason::Finished),
            Revocation::WorkStalled => Some(HandoverReason::Failure),
            Revocation::ShuttingDown => Some(HandoverReason::Shutdown),
            Revocation::StorageStalled => Some(HandoverReason::Storage),
            // The leadership is lost, and not handed over.
            Revocation::LeaseLapsed => None,
        };
        self.revoke_for(common, cause, reason)
    }

    pub(crate) fn revoke_for(
        &mut self,
        common: &mut Common,
        cause: Revocation,
        reason: Option<HandoverReason>,
    ) -> Next {
        match self.phase {
            // The node goes on as a follower, but hands over as if it stopped.
            _ if cause == Revocation::ShuttingDown => self.shut_down(common),
            Phase::Leading | Phase::Preparing { .. } => {
                self.call_off_transfer(common);
                self.drain(common, AfterDrain::Resign(cause), reason)
            }
            Phase::Draining(_) | Phase::HandedOver => Next::Stay,
        }
    }

    /// Ends the leadership for a shutdown. A transfer that has revoked the guard simply continues.
    pub(crate) fn shut_down(&mut self, common: &mut Common) -> Next {
        match self.phase {
            Phase::Draining(AfterDrain::Transfer(_)) | Phase::HandedOver => Next::Stay,
            _ => {
                self.call_off_transfer(common);
                self.drain(common, AfterDrain::Shutdown, Some(HandoverReason::Shutdown))
            }
        }
    }

    /// E4: revokes the guard for the rest of the term. Heartbeats go on while the work ends.
    fn drain(
        &mut self,
        common: &mut Common,
        then: AfterDrain,
        handover: Option<HandoverReason>,
    ) -> Next {
        let cause = then.revocation();

        // Note the silent voters now, for `LeadershipEnded`: they may answer again during the
        // drain.
        if cause == Revocation::LeaseLapsed {
            self.missing = self.followers.silent();
        }

        let was_revoked = std::mem::replace(&mut self.lease.revoked, true);
        self.phase = Phase::Draining(then);
        let work_running = common.working.is_some();
        if !was_revoked {
            let work_running = work_running && !common.is_work_idle;
            common.emit(EventKind::GuardRevoked { cause, work_running, handover });
        }

        // E5: lease grants are released only after the work has ended.
        if work_running { Next::Stay } else { self.finish_drain(common) }
    }

    /// Hands over or steps down, now that the user's work has ended. If that has to wait for the
    /// last record, it is called again after each reply, write and tick.
    pub(crate) fn finish_drain(&mut self, common: &mut Common) -> Next {
        let Phase::Draining(then) = &self.phase else { return Next::Stay };
        self.drained_at.get_or_insert(common.now);
        if common.now < self.last_record_deadline(common, then) {
            return Next::Stay;
        }

        let Some(successor) = self.successor_after_drain(common, then) else {
            let end = then.end();
            return self.step_down(common, end);
        };

        // `transfer` has already reported the start of its own handover.
        let cause = match then {
            AfterDrain::Resign(_) => Some(TransferCause::Unfit),
            AfterDrain::Shutdown => Some(TransferCause::Shutdown),
            AfterDrain::Transfer(_) => None,
        };
        if let Some(cause) = cause {
            common.emit(EventKind::TransferStarted { to: successor.clone(), cause });
        }

        self.phase = Phase::HandedOver;
        common.hand_over(successor);
        Next::Stay
    }

    /// The member to hand over to; `None` if this leader just steps down.
    fn successor_after_drain(&self, common: &Common, then: &AfterDrain) -> Option<NodeId> {
        let last = common.hard.last();
        match then {
            // After failed work, hand over only if a successor was chosen for that case.
            AfterDrain::Resign(Revocation::WorkEnded | Revocation::WorkStalled) => {
                let chosen = self.followers.get(self.successor_after_failure.as_ref()?)?;
                if chosen.is_ready(last, common.now) { Some(chosen.node.clone()) } else { None }
            }
            AfterDrain::Resign(_) => None,
            AfterDrain::Transfer(to) => Some(to.clone()),
            AfterDrain::Shutdown if !self.is_established() => None,
            AfterDrain::Shutdown => {
                self.followers.successor(last, common.now).map(|follower| follower.node.clone())
            }
        }
    }

    /// Until when a leader whose work has ended waits for its last record to be committed, and to
    /// reach the successor. A successor without that record would lose its place to any member that
    /// has it, even to a witness. `NEVER` while the work runs.
    pub(super) fn last_record_deadline(&self, common: &Common, then: &AfterDrain) -> Time {
        let Some(drained_at) = self.drained_at else { return Time::NEVER };
        if !self.is_established()
            || self.cannot_commit
            || then.revocation() == Revocation::LeaseLapsed
        {
            return drained_at;
        }

        let last = common.hard.last();
        let longest = drained_at + common.handover_timeout();
        if self.committed != last {
            return longest;
        }

        let chosen = match then {
            AfterDrain::Transfer(to) => Some(to),
            AfterDrain::Resign(_) => self.successor_after_failure.as_ref(),
            AfterDrain::Shutdown => None,
        };
        let successor = match chosen {
            Some(chosen) => self.followers.get(chosen),
            // The best successor, whichever record it has stored.
            None => self.followers.successor(None, common.now),
        };
        if successor.is_none_or(|to| to.durable >= last || !to.is_reachable(common.now)) {
            return drained_at;
        }

        // The successor may have died. If another member can run the work, wait only briefly.
        let substitute = self.followers.successor(last, common.now);
        if !self.is_transferring() && substitute.is_some_and(Progress::is_willing) {
            return longest.min(drained_at + common.timing.round_timeout());
        }
        longest
    }

    /// Steps down after the drain limit. E5: the work may act until the lease ends, so no lease
    /// grant is released and no successor is chosen.
    pub(crate) fn expire_drain(&mut self, common: &mut Common) -> Next {
        match &self.phase {
            Phase::Draining(then) if common.working.is_some() => {
                let end = then.end();
                self.step_down(common, end)
            }
            _ => Next::Stay,
        }
    }

    /// Ends the leadership. If work still runs, this node treats the rest of its own lease like a
    /// lease grant, so that it helps no other node to act before that ends (E5).
    pub(crate) fn step_down(&mut self, common: &mut Common, cause: LeadershipEnd) -> Next {
        if let Phase::Preparing { to, .. } | Phase::Draining(AfterDrain::Transfer(to)) = &self.phase
        {
            let outcome = TransferOutcome::Failed;
            common.emit(EventKind::TransferEnded { to: to.clone(), outcome });
        }
        self.end_change(common, ChangeOutcome::LeadershipEnded);
        if !self.is_established() {
            common.emit(self.election.ended(common.now, Outcome::NotEstablished));
        }

        let won_at = self.election.won_at;
        let work_running = common.working.is_some();
        let missing = self.missing_acknowledgements(common, cause);
        common.emit(EventKind::LeadershipEnded {
            cause,
            since: won_at,
            work_running: work_running && !common.is_work_idle,
            missing,
        });

        if work_running && self.lease.end > common.now {
            let rest = self.lease.end.since(common.now);
            common.promises.keep_own_lease(common.now + common.timing.outlasting(rest));
        }
        Next::StepDown
    }

    /// The voters whose missing acknowledgement of heartbeats or of the no-op ended the leadership.
    fn missing_acknowledgements(&self, common: &Common, end: LeadershipEnd) -> Vec<LastContact> {
        match end {
            LeadershipEnd::LeaseLapsed if self.missing.is_empty() => self.followers.silent(),
            LeadershipEnd::LeaseLapsed => self.missing.clone(),
            LeadershipEnd::NotEstablished => {
                let last = common.hard.last();
                let mut missing = Vec::new();
                if common.storage.durable.last < last {
                    let voter = common.config.node.clone();
                    missing.push(LastContact { voter, at: Some(common.now) });
                }
                missing.extend(self.followers.lacking(last));
                missing
            }
            _ => Vec::new(),
        }
    }
}
