//! Diagnoses the faults of each process and its disk. Each finding needs a record that only its
//! cause produces. A member that is merely silent gets an unknown cause.

mod copies;
mod disk;
mod exit;
mod handover;
mod silence;
mod stall;

use self::copies::Copies;
use super::context::IncidentContext;
use super::fault::Fault;
use crate::Name;

impl IncidentContext<'_> {
    /// Returns the faults of `node` in this incident. Its silence counts only if there is no other.
    pub(super) fn member_faults(&self, node: &Name) -> Vec<Fault> {
        let copy = match self.copies(node) {
            // The earlier process steps down and exits, which would read as a planned restart.
            Some(Copies::BothRan(fault)) => return vec![fault],
            Some(Copies::LaterRunsElsewhere(fault)) => Some(fault),
            None => None,
        };

        let mut found = Vec::new();
        found.extend(self.handover_finding(node));
        found.extend(self.disk_finding(node));
        found.extend(self.stall_finding(node));
        found.extend(self.exit_finding(node));
        found.extend(copy);

        if found.is_empty() {
            found.extend(self.silence_finding(node));
        }
        found
    }
}
