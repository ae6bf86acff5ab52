//! Selects the misses that show a broken link: both ends ran, and the failure lasted.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::Name;
use crate::explain::diagnosis::context::{ContactFailure, IncidentContext};
use crate::explain::diagnosis::link::Link;
use crate::explain::timeline::{CLOCK_ERROR, Moment, Problem, Process};
use hustings::internal::conditions::ConditionKind;

/// The least time that a process is given after its start to connect to its peers.
const CONNECTING_MIN: Duration = Duration::from_secs(1);

impl<'h> IncidentContext<'h> {
    /// Returns the lasting misses between running members, except those of `faulty` members.
    pub(super) fn lasting_misses(&self, faulty: &[&Name]) -> Vec<ContactFailure<'h>> {
        // A node that is refused as a non-member has had an answer, so its links work.
        let refused = self.misses.iter().filter(|miss| miss.cause == Problem::NotAMember);
        let answered: BTreeSet<Link<'h>> = refused.map(ContactFailure::link).collect();
        let outsiders = self.history.reports(ConditionKind::NotAMember, self.from, self.until);
        let mut excused = faulty.to_vec();
        excused.extend(outsiders.map(|report| &report.node));

        let mut misses = Vec::new();
        for miss in &self.misses {
            let is_explained = excused.contains(&miss.by)
                || excused.contains(&miss.peer)
                || answered.contains(&miss.link())
                || self.is_expected_silence(miss);
            if !is_explained && self.is_between_running_members(miss) {
                misses.push(miss.clone());
            }
        }

        let lasting = self.lasting_links(&misses);
        misses.retain(|miss| lasting.contains(&miss.link()));
        misses
    }

    /// Whether a leader's heartbeats stopped for a reason other than the network.
    fn is_expected_silence(&self, miss: &ContactFailure<'_>) -> bool {
        if miss.cause != Problem::Unheard {
            return false;
        }

        // A leader that has stepped down sends no heartbeats.
        let had_stepped_down = self.before.is_some_and(|era| {
            era.leader == *miss.peer && era.missing.is_empty() && era.end.is_some()
        });
        // The leader may take another timeout to reconnect to a member that was paused.
        had_stepped_down || self.members.stall_before(miss.by, miss.at, 2 * self.timeout).is_some()
    }

    fn is_between_running_members(&self, miss: &ContactFailure<'_>) -> bool {
        miss.cause != Problem::Untried
            && self.voters().contains(miss.peer)
            && self.ran(miss.by, miss.at, miss.at)
            && self.ran(miss.peer, miss.at.before(2 * self.timeout), miss.at)
    }

    /// A few calls may fail on a busy host. So a link counts only if a leader's contact was lost on
    /// it, if both ends missed each other in a longer incident, or if its misses span an election
    /// timeout.
    fn lasting_links(&self, misses: &[ContactFailure<'h>]) -> BTreeSet<Link<'h>> {
        let is_brief = self.after.is_some() && self.until.since(self.from) < 2 * self.timeout;
        let mut lasting = BTreeSet::new();
        let mut first_misses = BTreeMap::new();

        for miss in misses {
            let first = *first_misses.entry(miss.link()).or_insert(miss);
            let is_mutual = miss.by != first.by && !is_brief;
            let is_long = miss.at.since(first.at) >= self.timeout;
            if is_mutual || is_long || self.is_lost_contact_of_leader(miss) {
                lasting.insert(miss.link());
            }
        }
        lasting
    }

    fn is_lost_contact_of_leader(&self, miss: &ContactFailure<'_>) -> bool {
        if !matches!(miss.cause, Problem::Silent | Problem::Unheard | Problem::Refused) {
            return false;
        }
        let mut eras = self.before.iter().chain(&self.after);
        !self.is_change() || eras.any(|era| era.leader == *miss.by || era.leader == *miss.peer)
    }

    /// Whether `node` ran from `since` until `at`, neither stalled nor just started. If so, the
    /// member itself does not explain a miss at `at`.
    pub(super) fn ran(&self, node: &Name, since: Moment, at: Moment) -> bool {
        let Some(process) = self.members.process(node, since) else { return false };
        self.was_up(process, at)
            && !self.was_connecting(process, at)
            && self.members.stalls(node, since, at.after(2 * self.timeout)).is_empty()
    }

    fn was_up(&self, process: &Process, at: Moment) -> bool {
        if process.is_stopped {
            return process.last >= at.after(CLOCK_ERROR);
        }
        if process.last >= at {
            return true;
        }

        // A process that records no periodic signs of life is quiet under a stable leader, so it
        // may have run beyond its last record.
        let is_quiet = process.interval.is_none() && !self.is_change();
        let current = self.members.process(&process.node, at);
        is_quiet && current.is_some_and(|it| it.first == process.first)
    }

    /// Connections take a while after a start within the incident.
    fn was_connecting(&self, process: &Process, at: Moment) -> bool {
        process.has_start
            && process.first.after(2 * self.timeout) >= self.from
            && at.since(process.first) <= (5 * self.timeout).max(CONNECTING_MIN)
    }
}
