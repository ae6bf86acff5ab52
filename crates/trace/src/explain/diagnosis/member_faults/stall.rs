//! Finds a pause of a process, or CPU starvation if similar stalls repeat.

use std::time::Duration;

use crate::Name;
use crate::explain::diagnosis::cause::{Cause, REPEATED};
use crate::explain::diagnosis::context::IncidentContext;
use crate::explain::diagnosis::fault::Fault;
use crate::explain::diagnosis::sign::Sign;

/// The window for counting stalls, on each side of the incident.
const STALLS_WITHIN: Duration = Duration::from_mins(1);

impl IncidentContext<'_> {
    pub(super) fn stall_finding(&self, node: &Name) -> Option<Fault> {
        // A follower's timers are late only once its election timeout has run out.
        let stalls = self.members.stalls(node, self.from, self.until.after(self.timeout));

        // A stall that only a sign of life reports has no exact time. It counts only if the member
        // led or was missed.
        let is_involved = self.was_missed(node) || self.before.is_some_and(|it| it.leader == *node);
        let stalls = stalls.iter().filter(|stall| stall.is_exact || is_involved);
        let stall = stalls.max_by_key(|stall| stall.lag)?;

        // Brief stalls of a busy host do not turn one long pause into starvation.
        let from = self.from.before(STALLS_WITHIN);
        let near = self.members.stalls(node, from, self.until.after(STALLS_WITHIN));
        let longest = near.iter().map(|other| other.lag).max()?;
        let count = near.iter().filter(|other| other.lag * 4 >= stall.lag).count();
        if count >= REPEATED {
            let sign = Sign::TimersOftenLate { node: node.clone(), count, longest };
            return Some(Fault::new(Cause::StarvedCpu, &[node], stall.from, sign));
        }

        let sign = Sign::TimersLate { node: node.clone(), lag: stall.lag };
        Some(Fault::new(Cause::Paused, &[node], stall.from, sign))
    }
}
