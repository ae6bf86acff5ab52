//! Relates the problems that hold at the end of the evidence to an incident.

use std::time::Duration;

use super::cause::Cause;
use super::episode::Episode;
use super::health::Health;
use super::verdict::Verdict;
use crate::Name;
use crate::explain::timeline::{History, Moment, OrderAction};
use hustings::internal::conditions::ConditionKind::DiskNotAdmitted;

/// A condition that is raised this soon after a fault may be its result, as a missed run is.
const REPORTED_WITHIN: Duration = Duration::from_secs(10);

impl Health {
    /// Returns when the first present condition or pause began that came after the end of
    /// `episode`. A fault is not over while one of its members is missing, or lacks its vote.
    pub(crate) fn problem_after(
        &self,
        history: &History,
        episode: &Episode<'_>,
        verdict: &Verdict,
    ) -> Option<Moment> {
        let mut members = verdict.all().flat_map(|fault| &fault.members);
        let awaits_admission = self.conditions.contains_key(DiskNotAdmitted.code())
            && verdict.all().any(|fault| fault.cause == Cause::LostDisk);
        if !episode.is_over || awaits_admission || members.any(|node| self.missing.contains(node)) {
            return None;
        }

        // One of the faults around it may have begun the problem.
        let faults = verdict.all().filter(|fault| !fault.is_routine());
        let ended = faults.map(|fault| fault.at).fold(episode.until, Moment::max);
        let conditions = self.conditions.keys().map(|code| first_report(history, code));
        let conditions = conditions.filter(|at| at.since(ended) > REPORTED_WITHIN);
        let pauses = self.jobs.paused.iter().filter_map(|paused| {
            let mut orders = self.jobs.orders.iter().filter(|(_, [.., job])| job == paused);
            orders.rfind(|(_, [_, action, _])| OrderAction::of(action) == OrderAction::Pause)
        });
        conditions.chain(pauses.map(|(at, _)| *at).filter(|at| *at > ended)).min()
    }
}

/// Returns since when a condition has held. A restart or new details begin another report of it.
fn first_report(history: &History, code: &Name) -> Moment {
    let reports = history.conditions.iter().rev().filter(|it| it.code == *code);
    let open = reports.clone().filter(|it| it.until.is_none()).map(|it| it.from).min();
    reports.fold(open.unwrap_or_default(), |since, it| {
        let is_joined = it.until.is_some_and(|until| since.since(until) <= REPORTED_WITHIN);
        if is_joined { since.min(it.from) } else { since }
    })
}
