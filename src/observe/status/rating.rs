//! Reads a condition's rating, and supplies it for members of release 0.1.2 and earlier.

use super::{ConditionStatus, Status};
use crate::observe::conditions::{ConditionKind, Severity};

impl Status {
    /// Returns the severity of one of this member's conditions, and whether it blocks a rollout.
    /// That is the member's own answer, unless its release gives none.
    #[must_use]
    pub fn rate(&self, condition: &ConditionStatus) -> (Severity, bool) {
        if let (Some(severity), Some(blocks)) = (&condition.severity, condition.blocks_rollout) {
            return (Severity::from_code(severity), blocks);
        }

        match ConditionKind::from_code(&condition.kind) {
            Some(kind) if self.is_minor(kind) => (Severity::Ticket, false),
            Some(kind) => (kind.severity(), kind.blocks_rollout()),
            None => (Severity::Page, true),
        }
    }

    fn is_minor(&self, kind: ConditionKind) -> bool {
        match kind {
            ConditionKind::CommandFailing => self.drained,
            ConditionKind::WorkFailing => self.drained || self.only_single_runs_failed(),
            _ => false,
        }
    }

    /// More failures than attempts reach back into an earlier run.
    fn only_single_runs_failed(&self) -> bool {
        let mut declared = self.jobs.iter().filter(|job| job.declared).peekable();
        declared.peek().is_some()
            && declared.all(|job| job.next_due.is_some() && job.failures <= job.attempt)
    }
}
