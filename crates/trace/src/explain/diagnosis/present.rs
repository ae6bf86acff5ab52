//! Relates the problems that hold at the end of the evidence to an incident.

use std::collections::BTreeMap;
use std::time::Duration;

use super::cause::Cause;
use super::episode::Episode;
use super::health::Health;
use super::ranking::{JUST_NOW, NEAR};
use super::verdict::Verdict;
use crate::Name;
use crate::explain::timeline::{History, Moment, OrderAction};
use hustings::internal::conditions::{
    Area,
    ConditionKind::{self, DiskNotAdmitted, JobPaused},
};

/// A condition that is raised this soon after a fault may be its result, as a missed run is.
const REPORTED_WITHIN: Duration = Duration::from_secs(10);

impl Health {
    /// Returns the time of the news that makes `episode` an earlier fault: the first present
    /// condition or pause that began after it, or else the change at `changed`, if that is recent
    /// and the fault is not. A fault is not earlier while one of its conditions holds, or while one
    /// of its members is missing or lacks its vote.
    pub(crate) fn news_after(
        &self,
        history: &History,
        episode: &Episode<'_>,
        verdict: &Verdict,
        changed: Option<Moment>,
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
        let conditions = self.conditions.keys().map(|code| (code, first_report(history, code)));
        let (later, held): (Vec<_>, Vec<_>) =
            conditions.partition(|(_, since)| since.since(ended) > REPORTED_WITHIN);

        // Failing work can raise its conditions several faults before the newest.
        let is_of_work =
            verdict.causes.iter().any(|it| it.is_of_work() || it.cause == Cause::JobLost);
        let is_own = |(code, since): &(&Name, Moment)| {
            episode.from.since(*since) <= NEAR || (is_of_work && concerns_work(code))
        };
        if held.iter().filter(|(code, _)| **code != JobPaused.code()).any(is_own) {
            return None;
        }

        let pauses = self.pauses().filter(|at| *at > ended);
        let problem = later.iter().map(|(_, since)| *since).chain(pauses).min();
        let is_recent = |at: Moment| self.at.since(at) <= JUST_NOW;
        problem
            .or(changed.filter(|at| is_recent(*at) && !is_recent(ended) && at.since(ended) > NEAR))
    }

    /// Returns the time of the last order to pause each job that is paused.
    fn pauses(&self) -> impl Iterator<Item = Moment> {
        let pauses = self.jobs.orders.iter().filter(|(_, [_, action, job])| {
            OrderAction::of(action) == OrderAction::Pause && self.jobs.paused.contains(job)
        });
        let mut by_job = BTreeMap::new();
        by_job.extend(pauses.map(|(at, [.., job])| (job, *at)));
        by_job.into_values()
    }
}

fn concerns_work(code: &Name) -> bool {
    ConditionKind::from_code(code).is_some_and(|kind| Area::of(kind) != Area::Cluster)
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
