//! Finds a failed disk, or else a slow one.

use crate::explain::diagnosis::cause::Cause;
use crate::explain::diagnosis::context::IncidentContext;
use crate::explain::diagnosis::fault::Fault;
use crate::explain::diagnosis::sign::Sign;
use crate::{Fact, Name};
use hustings::internal::conditions::ConditionKind;

impl IncidentContext<'_> {
    pub(super) fn disk_finding(&self, node: &Name) -> Option<Fault> {
        if let Some(sign) = self.sign_of_failed_disk(node) {
            return Some(self.finding(Cause::FailedDisk, &[node], sign));
        }
        let sign = self.sign_of_slow_disk(node)?;
        Some(self.finding(Cause::SlowDisk, &[node], sign))
    }

    fn sign_of_failed_disk(&self, node: &Name) -> Option<Sign> {
        for event in self.events.iter().filter(|event| event.node() == node) {
            if let Fact::PersistEnded { error: Some(error), .. } = &event.record.fact {
                return Some(Sign::WriteFailed { node: node.clone(), error: error.clone() });
            }
        }

        let mut reports = self.history.reports(ConditionKind::StorageFailed, self.from, self.until);
        if let Some(report) = reports.find(|it| it.node == *node) {
            return Some(Sign::Condition(report.clone(), self.until));
        }

        // A disk that fails may keep the member's own records out of its journal too.
        let has_refused = self.history.refuses_for_storage(node, self.from, self.until);
        has_refused.then(|| Sign::RefusedForStorage(node.clone()))
    }

    /// A write is too slow if the member reported it as stalled, or it took an election timeout.
    fn sign_of_slow_disk(&self, node: &Name) -> Option<Sign> {
        let took = self.slow_writes().remove(node)?;
        let mut own = self.events.iter().filter(|event| event.node() == node);
        let is_reported = own.any(|event| matches!(event.record.fact, Fact::PersistStalled { .. }));
        if !is_reported && took < self.timeout {
            return None;
        }

        // A write also takes long while its process stalls.
        let stalls = self.members.stalls(node, self.from, self.until);
        if stalls.iter().any(|stall| stall.lag >= took / 2) {
            return None;
        }
        Some(Sign::WritePending { node: node.clone(), took })
    }
}
