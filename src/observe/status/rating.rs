//! Reads a condition's severity and its effect on a rollout.

use super::ConditionStatus;
use crate::observe::conditions::Severity;
use crate::observe::conditions::table::parse_severity;

impl ConditionStatus {
    /// Returns the severity that the member gave it, and whether it blocks a rollout. A condition
    /// without a rating counts as a page that does.
    #[must_use]
    pub fn rating(&self) -> (Severity, bool) {
        let severity = self.severity.as_deref().map_or(Severity::Page, parse_severity);
        (severity, self.blocks_rollout.unwrap_or(true))
    }
}
