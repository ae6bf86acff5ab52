//! Explains why a leader stepped down voluntarily. `era` is always the leadership that ended.

use crate::explain::diagnosis::applications::DownApplications;
use crate::explain::diagnosis::cause::Cause;
use crate::explain::diagnosis::context::IncidentContext;
use crate::explain::diagnosis::fault::{Check, Fault, Remedy};
use crate::explain::diagnosis::sign::Sign;
use crate::explain::diagnosis::work_causes::fault_of_runs;
use crate::explain::timeline::{Era, Moment, Reason, Standby};
use crate::{Name, legacy};

impl IncidentContext<'_> {
    pub(super) fn handover_finding(&self, node: &Name) -> Option<Fault> {
        let era = self.before.filter(|era| era.leader == *node)?;
        self.recorded_handover(era).or_else(|| self.received_handover(era))
    }

    /// Explains the handover from the leader's own records.
    fn recorded_handover(&self, era: &Era) -> Option<Fault> {
        let node = &era.leader;
        if era.handover == Some(Reason::CommitStalled) {
            let reason = Reason::CommitStalled;
            let sign = Sign::HandedOver { node: node.clone(), to: None, reason };
            return Some(self.finding(Cause::CommitStalled, &[node], sign));
        }
        if !era.ended_voluntarily() {
            return None;
        }

        if let Some(run) = era.runs.all.last()
            && run.has_failed()
        {
            return fault_of_runs(&[(node, run)], false);
        }
        if self.has_resigned_at_lapse(era) {
            return None;
        }
        if era.handover == Some(Reason::Failure) {
            return self.handover_for_earlier_failure(era);
        }
        self.planned_handover(era)
    }

    /// A member that is still backing off passes leadership on without a run of its own. So the
    /// failure is that of its last run in an earlier term.
    fn handover_for_earlier_failure(&self, era: &Era) -> Option<Fault> {
        let node = &era.leader;
        let earlier = self.history.eras_until(era.since).iter().rev();
        let last_run = earlier.filter(|it| it.leader == *node).find_map(|it| it.runs.all.last());
        if let Some(run) = last_run
            && run.has_failed()
            && !era.hides_failure()
        {
            return fault_of_runs(&[(node, run)], false);
        }

        let fault = self.finding(Cause::Unknown, &[node], Sign::HandedOverForFailure(node.clone()));
        Some(fault.one_of(&[Cause::WorkFailed, Cause::WorkStalled], Check::EarlierRecords))
    }

    /// Explains a handover that no failed run caused.
    fn planned_handover(&self, era: &Era) -> Option<Fault> {
        let node = &era.leader;
        let reason = self.handover_reason(era)?;
        let has_stalled = matches!(era.revoked, Some((_, Reason::WorkStalled)));
        let is_unfit = has_stalled || matches!(reason, Reason::Unfit | Reason::WorkStalled);
        let is_application_down = reason == Reason::Idle
            && DownApplications::at(self.history, era.led_until()).0.contains_key(node);

        let to = era.transfer.as_ref().map(|(target, _)| target.clone());
        let sign = Sign::HandedOver { node: node.clone(), to, reason };
        if is_application_down {
            return Some(self.finding(Cause::NoWorker, &[node], sign));
        }

        let remedy = if is_unfit { Remedy::ReadUnfitLog(node.clone()) } else { Remedy::General };
        Some(self.finding(Cause::Planned, &[node], sign).with_remedy(remedy))
    }

    /// Returns the recorded reason for the handover, or else the best substitute.
    fn handover_reason(&self, era: &Era) -> Option<Reason> {
        if era.handover.is_some() {
            return era.handover.clone();
        }

        let standby = self.members.standby(&era.leader, era.led_until()).map(|it| match it {
            Standby::Drained => Reason::Drained,
            Standby::Witness => Reason::Witness,
        });
        let of_transfer = era.transfer.as_ref().and_then(|(_, cause)| cause.clone());
        let of_revocation = era.revoked.as_ref().map(|(_, cause)| cause.clone());
        legacy::handover_reason(standby, of_transfer, of_revocation).or(era.step_down.clone())
    }

    /// Whether the leader had lost its quorum when it resigned, so that this was no planned
    /// handover.
    fn has_resigned_at_lapse(&self, era: &Era) -> bool {
        let Some(reason) = &era.handover else { return false };
        if !legacy::may_hide_lapse(reason.code(), era.transfer.is_some()) {
            return false;
        }

        let earlier = era.led_until().before(self.timeout / 2);
        let is_unheard = era.last_contact.is_some_and(|contact| contact < earlier);
        let down = self.voters().iter().filter(|node| self.was_down(node, earlier));
        is_unheard || self.members.blocks_quorum(down.count(), earlier)
    }

    /// Whether `node` had exited by `at`. For a member without records, a refused connection
    /// counts.
    fn was_down(&self, node: &Name, at: Moment) -> bool {
        if self.members.processes(node).is_empty() {
            return self.is_refusing(node);
        }
        self.members.process(node, at).is_some_and(|it| it.last <= at && it.has_exited())
    }

    /// Uses the reason that the leader sent to a follower, if its own records lack the handover.
    fn received_handover(&self, era: &Era) -> Option<Fault> {
        if era.end.is_some() {
            return None;
        }

        let (reason, has_stalled) = era.received_handover.clone()?;
        let cause = match reason {
            Reason::Failure if has_stalled => Cause::WorkStalled,
            Reason::Failure => Cause::WorkFailed,
            Reason::CommitStalled => Cause::CommitStalled,
            // The disk may be slow or failed.
            Reason::Storage => return None,
            _ => Cause::Planned,
        };
        let sign = Sign::HandoverReceived { node: era.leader.clone(), reason, has_stalled };
        Some(self.finding(cause, &[&era.leader], sign))
    }
}
