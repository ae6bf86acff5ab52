//! Reads a condition's severity and its effect on a rollout.

use super::{Code, ConditionStatus};
use crate::observe::conditions::Severity;

impl ConditionStatus {
    /// Returns the severity that the member gave it, and whether it blocks a rollout. A condition
    /// without a rating counts as a page that does.
    #[must_use]
    pub fn rating(&self) -> (Severity, bool) {
        let severity = self.severity.as_ref().and_then(Code::known).unwrap_or(Severity::Page);
        (severity, self.blocks_rollout.unwrap_or(true))
    }
}
