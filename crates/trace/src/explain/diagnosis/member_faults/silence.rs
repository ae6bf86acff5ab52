//! Reports an unknown cause for a member that recorded nothing while others could not reach it.
//!
//! `process` is always the member's process in the incident, or `None` if no records cover that.

use crate::explain::diagnosis::cause::{Cause, HANDOVER_CAUSES};
use crate::explain::diagnosis::context::IncidentContext;
use crate::explain::diagnosis::fault::{Check, Fault, Remedy};
use crate::explain::diagnosis::sign::{Disk, OwnRecords, Sign, Silence};
use crate::explain::timeline::Process;
use crate::{Fact, Name};

/// With more possible causes than this, no single remedy is likely to fit.
const FEW_CANDIDATES: usize = 3;

impl IncidentContext<'_> {
    pub(super) fn silence_finding(&self, node: &Name) -> Option<Fault> {
        let process = self.process(node);
        if !self.is_silent(node, process) {
            return None;
        }
        // A member without records is not blamed if something else shows that it ran.
        if process.is_none() && (self.has_won_by_running(node) || self.may_have_started_late(node))
        {
            return None;
        }

        let how = if process.is_some() { Silence::NoAnswer } else { self.last_seen(node) };
        let records = self.own_records(node, process);
        let sign = Sign::Vanished { node: node.clone(), how, records };
        let mut fault = self.finding(Cause::Unknown, &[node], sign);

        // With refused connections and few possible causes, the member's host has the answer.
        let candidates = self.possible_causes(node, process);
        if self.is_refusing(node) && candidates.len() <= FEW_CANDIDATES {
            fault.remedy = if self.listens_elsewhere(node) {
                Remedy::CheckAddresses
            } else {
                Remedy::CheckHost(node.clone())
            };
        }

        // A member that has kept its disk may still have its earlier records.
        let check = match records {
            OwnRecords::BeginAt(_, None) => Check::EarlierRecordsOrHost,
            _ => Check::Host,
        };
        Some(fault.one_of(&candidates, check))
    }

    /// Whether the others missed `node` at a time for which it has no records.
    fn is_silent(&self, node: &Name, process: Option<&Process>) -> bool {
        let mut missed = self.failures_to_reach(node).map(|miss| miss.at);
        let first_miss = match missed.next() {
            Some(at) => at,
            None if self.is_lost_leader(node) => self.until,
            None => return false,
        };

        let Some(process) = process else { return true };
        match process.interval {
            Some(_) => process.last < first_miss || missed.any(|at| process.is_overdue(at)),
            // Without signs of life, healthy members record nothing under a leader.
            None => process.last < first_miss && self.is_change(),
        }
    }

    /// Whether `node` won the election, which shows that it ran. A lost leader may have restarted
    /// and won again, so it is cleared only if the stalls of others explain its loss.
    fn has_won_by_running(&self, node: &Name) -> bool {
        if self.after.is_none_or(|era| era.leader != *node) {
            return false;
        }
        !self.is_lost_leader(node) || (self.has_quorum_stalled() && !self.is_refusing(node))
    }

    /// Whether so many voters stalled that no leader could keep its lease.
    fn has_quorum_stalled(&self) -> bool {
        let stalled = self.voters().iter().filter(|node| {
            self.members.stalls(node, self.from, self.until).iter().any(|stall| stall.is_exact)
        });
        self.members.blocks_quorum(stalled.count(), self.from)
    }

    /// Whether this is the first election, and `node` was reached in the end.
    fn may_have_started_late(&self, node: &Name) -> bool {
        let is_first_election = self.is_change() && self.before.is_none() && self.after.is_some();
        let absent = self.history.absent.iter().find(|(absent, _)| absent == node);
        let is_absent = absent.is_some_and(|(_, since)| *since <= self.until.after(self.timeout));
        is_first_election && !is_absent && self.was_reached(node)
    }

    /// Returns what the others last saw of a member without records.
    fn last_seen(&self, node: &Name) -> Silence {
        if self.is_lost_leader(node) && self.has_resigned() {
            Silence::GaveUpLeadership
        } else if self.is_refusing(node) {
            Silence::ConnectionsRefused
        } else if self.was_missed(node) {
            Silence::NoAnswer
        } else {
            // Nobody recorded how its leadership ended, as when the journals were rotated just
            // then.
            Silence::StoppedLeading
        }
    }

    fn own_records(&self, node: &Name, process: Option<&Process>) -> OwnRecords {
        if let Some(process) = process {
            return OwnRecords::EndAt(process.last);
        }
        let Some(later) = self.members.processes(node).first() else { return OwnRecords::Missing };
        OwnRecords::BeginAt(later.first, later.has_lost_disk.then(|| Disk::of(later)))
    }

    /// Lists the causes of the silence that the evidence does not exclude.
    fn possible_causes(&self, node: &Name, process: Option<&Process>) -> Vec<Cause> {
        use Cause::{Crash, Cut, Misconfigured, Paused, Planned};

        let seen = process.is_none().then(|| self.last_seen(node));
        if seen == Some(Silence::StoppedLeading) {
            return [&HANDOVER_CAUSES[..], &[Crash, Cut, Paused]].concat();
        }

        // A leader that stops in order resigns, and a paused process still accepts connections.
        if self.is_lost_leader(node) && !self.has_resigned() {
            return if self.is_refusing(node) {
                vec![Crash, Cut]
            } else {
                vec![Crash, Paused, Cut]
            };
        }

        // Complete records would show a shutdown or a misconfiguration.
        if process.is_some_and(|process| !process.is_incomplete) {
            return vec![Crash, Paused, Cut];
        }

        match seen {
            Some(Silence::GaveUpLeadership) => [&HANDOVER_CAUSES[..], &[Crash, Cut]].concat(),
            Some(Silence::ConnectionsRefused) if self.was_reached(node) => {
                vec![Crash, Planned, Cut]
            }
            _ => vec![Crash, Planned, Paused, Cut, Misconfigured],
        }
    }

    /// A member that refuses connections and goes on campaigning has not ended.
    fn listens_elsewhere(&self, node: &Name) -> bool {
        if self.incident.until.is_some() {
            return false;
        }
        let later = self.history.during(self.incident.from.after(self.timeout), self.until);
        later.iter().any(|event| {
            matches!(&event.record.fact, Fact::VoteCast { candidate, .. } if candidate == node)
        })
    }
}
