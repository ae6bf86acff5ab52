//! Diagnoses gaps in the work (the leader-only application code): it failed, stalled, finished or
//! had no member to run on. A *drained* member or a *witness* votes, but runs no work.

use std::collections::BTreeSet;
use std::time::Duration;

use super::applications::DownApplications;
use super::cause::Cause;
use super::fault::{Check, Fault, Remedy, owned};
use super::sign::{Failures, Sign};
use crate::trace::Name;
use crate::trace::explain::timeline::eras::Era;
use crate::trace::explain::timeline::history::History;
use crate::trace::explain::timeline::members::Standby;
use crate::trace::explain::timeline::moment::Moment;
use crate::trace::explain::timeline::runs::{End, Run};
use crate::trace::explain::timeline::work::Gap;

/// A drained or witness leader that hands over within this time is not the cause of a gap.
const PASSING: Duration = Duration::from_secs(2);
/// The longest delay that is expected before failed work restarts.
const BACKOFF_MAX: Duration = Duration::from_secs(5);
const QUOTED_MAX: usize = 3;
const PROGRAM_NOT_FOUND: &str = "exit status 127";

impl History {
    pub(crate) fn work_finding(&self, gap: &Gap) -> Option<Fault> {
        let since = gap.failures.last().map_or(gap.from, |(_, run)| run.until);
        self.idleness(gap, since).or_else(|| self.failure_finding(gap))
    }

    pub(crate) fn failure_finding(&self, gap: &Gap) -> Option<Fault> {
        let failures = gap.failures.iter().map(|(era, run)| (&self.eras()[*era].leader, run));
        let is_partial = gap.failures.len() > 1 && self.may_lack_failures(gap);
        failed(&failures.collect::<Vec<_>>(), is_partial)
    }

    fn idleness(&self, gap: &Gap, since: Moment) -> Option<Fault> {
        let eras = &self.eras()[..self.eras().partition_point(|era| era.since < gap.until)];
        let mut within = eras.iter().rev().take_while(|era| era.led_until() >= since);
        let idle_until = |era: &Era| era.led_until().min(gap.until);
        let reports = |era: &Era, needs_finished: bool| {
            let mut reports =
                era.runs.idle.iter().filter(|(at, _)| (since..=gap.until).contains(at));
            reports.any(|(_, has_finished)| *has_finished || !needs_finished)
        };
        let era = within.find(|era| {
            let is_standby = self.members.standby(&era.leader, idle_until(era)).is_some();
            let lasts = idle_until(era).since(era.since.max(since)) >= PASSING;
            reports(era, false) || is_standby && (lasts || era.until.is_none())
        })?;
        let (leader, at) = (&era.leader, idle_until(era));
        // The drain that lets the work resume is recorded a moment before that.
        let at = if gap.after.is_some() { at.before(PASSING / 2).max(era.since) } else { at };
        let mut newest = eras.iter().rev();
        let ran =
            newest.find_map(|era| Some((era, era.runs.all.iter().rfind(|run| run.until <= at)?)));
        let finished = ran.filter(|(_, run)| run.end == End::Finished);
        let standby = self.members.standby(leader, at);
        if standby.is_none() && (reports(era, true) || finished.is_some()) {
            let by = finished.map_or(leader, |(era, _)| &era.leader);
            let sign = Sign::Finished {
                node: by.clone(),
                at: finished.map(|(_, run)| run.until),
                leader: leader.clone(),
                is_over: gap.after.is_some(),
            };
            return Some(Fault::new(Cause::WorkFinished, &[by], gap.from, sign));
        }

        // A shutdown that ends the leadership also ends the member's conditions.
        let before_end = era.until.map_or(at, |_| at.min(era.led_until().before(PASSING / 2)));
        let down = DownApplications::at(self, before_end);
        if !down.nodes().is_empty() && (standby.is_some() || down.nodes().contains(leader)) {
            let remedy = Remedy::ReadApplicationLog(down.nodes());
            let sign = Sign::ApplicationsDown { leader: leader.clone(), down };
            let finding = Fault::new(Cause::NoWorker, &[], gap.from, sign);
            return Some(finding.with_remedy(remedy));
        }
        if standby.is_none() && !gap.failures.is_empty() {
            return None;
        }
        let is_drained = |node: &&Name| self.members.standby(node, at) == Some(Standby::Drained);
        let drained: Vec<&Name> = self.members.voters(at).iter().filter(is_drained).collect();
        let leader = leader.clone();
        if drained.is_empty() {
            // At a first start, a service may load for a while before it asks for leadership.
            let is_starting =
                gap.before.is_none() && gap.after.is_some() && self.eras()[0].term == 1;
            if is_starting && self.processes().all(|process| process.has_start) {
                return None;
            }
            return Some(Fault::new(
                Cause::NoWorker,
                &[],
                gap.from,
                Sign::IdleLeader { leader, standby },
            ));
        }
        let sign = Sign::NobodyTookOver { leader, standby };
        Some(Fault::new(Cause::Drained, &drained, gap.from, sign))
    }

    /// Whether failures continue: a restart is due, or the newest run is still short.
    pub(crate) fn is_failing(&self, gap: &Gap) -> bool {
        let between = gap.failures.iter().skip(1).map(|(_, run)| run.until.since(run.from)).max();
        let lasted = self.span().1.since(gap.until);
        let goes_on = |longest: Duration| match gap.failures.last().filter(|_| gap.after.is_none())
        {
            Some((_, run)) => self.span().1.since(run.until) <= BACKOFF_MAX + PASSING,
            None => lasted <= longest.saturating_mul(2) + PASSING,
        };
        between.is_some_and(goes_on) && !self.is_stopped()
    }
}

/// `is_partial`: further failures may be missing from the records.
pub(crate) fn failed(failures: &[(&Name, &Run)], is_partial: bool) -> Option<Fault> {
    let ((_, first), (_, last)) = (failures.first()?, failures.last()?);
    let nodes = Vec::from_iter(failures.iter().map(|(node, _)| *node).collect::<BTreeSet<_>>());

    let mut errors = Vec::new();
    for (_, run) in failures.iter().rev() {
        if let End::Failed(error) = &run.end
            && errors.len() < QUOTED_MAX
            && !errors.contains(error)
        {
            errors.push(error.clone());
        }
    }
    let has_stalled = failures.iter().any(|(_, run)| run.end == End::Stalled);
    let is_not_found = errors.iter().any(|error| &**error == PROGRAM_NOT_FOUND);
    let cause = match (errors.is_empty(), has_stalled) {
        (false, _) => Cause::WorkFailed,
        (true, true) => Cause::WorkStalled,
        (true, false) => Cause::Unknown,
    };

    let sign = Sign::Failed(Failures {
        nodes: owned(&nodes),
        errors,
        has_stalled,
        count: failures.len(),
        is_partial,
        first: (*first).clone(),
        last: (*last).clone(),
    });
    let fault = Fault::new(cause, &nodes, first.until, sign);
    Some(match cause {
        Cause::Unknown => fault
            .one_of(&[Cause::WorkFailed, Cause::WorkFinished], Check::Impossible)
            .with_remedy(Remedy::ReadWorkLog),
        _ if is_not_found => fault.with_remedy(Remedy::FindProgram),
        _ => fault,
    })
}
