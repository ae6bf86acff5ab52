//! Finds two processes that ran on copies of one data directory.

use crate::Name;
use crate::explain::diagnosis::cause::Cause;
use crate::explain::diagnosis::context::IncidentContext;
use crate::explain::diagnosis::fault::{Fault, Remedy};
use crate::explain::diagnosis::sign::Sign;
use crate::explain::timeline::{CLOCK_ERROR, Process};

/// The way in which a copied data directory affects an incident.
pub(super) enum Copies {
    /// Both processes ran during the incident.
    BothRan(Fault),
    /// Only the later process is left, and it is not at the member's address.
    LaterRunsElsewhere(Fault),
}

impl IncidentContext<'_> {
    pub(super) fn copies(&self, node: &Name) -> Option<Copies> {
        let processes = self.members.processes(node);
        let begun = &processes[..processes.partition_point(|it| it.first <= self.until)];

        // The earlier process learned of the later one, and then shut down.
        let at = begun.iter().rposition(|it| it.is_outlived && it.is_duplicate && it.is_stopped)?;
        let earlier = &processes[at];
        let later = processes.get(at + 1).filter(|later| later.first < earlier.last);

        let sign = Sign::DirectoryCopied { node: node.clone(), stopped: earlier.last };
        let fault = self
            .finding(Cause::Misconfigured, &[node], sign)
            .with_remedy(Remedy::StopCopies(node.clone()));

        let both_since = match later {
            Some(later) => later.first,
            None => earlier.last.before(2 * self.timeout),
        };
        if both_since <= self.until && self.from <= earlier.last.after(CLOCK_ERROR) {
            return Some(Copies::BothRan(fault));
        }
        self.runs_at_other_address(later?, earlier).then_some(Copies::LaterRunsElsewhere(fault))
    }

    /// Whether the member's address refused connections while only `later` ran.
    fn runs_at_other_address(&self, later: &Process, earlier: &Process) -> bool {
        let alone = earlier.last..later.last.before(CLOCK_ERROR);
        self.refused_connections(&later.node).any(|miss| alone.contains(&miss.at))
    }
}
