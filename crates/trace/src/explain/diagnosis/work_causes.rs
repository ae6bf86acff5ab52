//! Diagnoses gaps in the work: it failed, stalled, finished or had no member to run on.

use std::collections::BTreeSet;
use std::time::Duration;

use super::applications::DownApplications;
use super::cause::Cause;
use super::fault::{Check, Fault, Remedy, owned};
use super::sign::{Failures, Sign};
use crate::Name;
use crate::explain::timeline::{BACKOFF_MAX, End, Era, Gap, History, Moment, Run, Work};
use hustings::internal::conditions::ConditionKind;

/// A drained or witness leader that hands over within this time is not the cause of a gap.
pub(crate) const PASSING: Duration = Duration::from_secs(2);
/// The most distinct errors that a fault quotes.
const QUOTED_MAX: usize = 3;
const PROGRAM_NOT_FOUND: &str = "exit status 127";

impl History {
    /// Whether the gap's failures go on at the end of the evidence. A single one does not count.
    pub(crate) fn is_failing(&self, gap: &Gap) -> bool {
        let retries = gap.failures.iter().skip(1);
        let Some(longest_retry) = retries.map(|(_, run)| run.lasted()).max() else { return false };

        // A job's success is recorded and ends its gap, so no time limit is needed.
        if gap.failures.iter().rev().take(2).any(|(_, run)| run.job.is_some()) {
            let is_unproven = self.work.last().is_some_and(|it| it.work == Work::Unproven);
            return gap.after.is_none() && is_unproven;
        }
        if self.is_stopped() {
            return false;
        }

        let now = self.span().1;
        match gap.failures.last() {
            // While the gap is open, another retry may still follow its backoff.
            Some((_, last)) if gap.after.is_none() => {
                now.since(last.until) <= BACKOFF_MAX + PASSING + longest_retry
            }
            // Work that runs again has recovered once it clearly outlasts the longest failed retry.
            _ => now.since(gap.until) <= longest_retry.saturating_mul(2) + PASSING,
        }
    }
}

/// Sums up the failures of a gap, except its stalls.
pub(super) fn errors_of(history: &History, gap: &Gap) -> Option<Fault> {
    sum_up(history, gap, |run| run.end != End::Stalled)
}

/// Sums up the stalls of a gap.
pub(super) fn stalls_of(history: &History, gap: &Gap) -> Option<Fault> {
    sum_up(history, gap, |run| run.end == End::Stalled)
}

fn sum_up(history: &History, gap: &Gap, is_wanted: fn(&Run) -> bool) -> Option<Fault> {
    let failures = gap.failures.iter().filter(|(_, run)| is_wanted(run));
    let failures: Vec<_> = failures.map(|(era, run)| (&history.eras()[*era].leader, run)).collect();
    fault_of_runs(&failures, failures.len() > 1 && history.may_lack_failures(gap))
}

/// Returns the fault that a member reported for this gap.
pub(crate) fn reported_fault(gap: &Gap) -> Option<Fault> {
    let condition = gap.condition.as_ref()?;
    let is_silent = condition.is(ConditionKind::WorkSilent);
    let cause = if is_silent { Cause::WorkSilent } else { Cause::JobUndeclared };
    let sign = Sign::Condition(condition.clone(), gap.until);
    Some(Fault::new(cause, &[&condition.node], gap.from, sign))
}

/// Explains why the leader of `era` had no work to run from `from` until `until`. `is_over` is
/// false if the idleness lasts until the end of the evidence.
pub(crate) fn idleness(
    history: &History,
    era: &Era,
    from: Moment,
    until: Moment,
    is_over: bool,
) -> Fault {
    let leader = era.leader.clone();
    // The undrain or shutdown that ends the idleness is recorded a moment before its end.
    let at =
        if is_over || era.until.is_some() { until.before(PASSING / 2).max(from) } else { until };
    let standby = history.members.standby(&leader, at);

    let finished = last_run(history, at).filter(|(_, run)| run.end == End::Finished);
    let reports_finish =
        era.runs.idle.iter().any(|(at, has_finished)| *has_finished && (from..=until).contains(at));
    if standby.is_none() && (reports_finish || finished.is_some()) {
        let by = finished.map_or(&era.leader, |(era, _)| &era.leader);
        let sign = Sign::WorkFinished {
            node: by.clone(),
            at: finished.map(|(_, run)| run.until),
            leader,
            is_over,
        };
        return Fault::new(Cause::WorkFinished, &[by], from, sign);
    }

    let down = DownApplications::at(history, at);
    if !down.nodes().is_empty() && (standby.is_some() || down.nodes().contains(&leader)) {
        let remedy = Remedy::Of(ConditionKind::WorkAbsent, down.nodes());
        return Fault::new(Cause::NoWorker, &[], from, Sign::ApplicationsDown { leader, down })
            .with_remedy(remedy);
    }

    let drained = history.members.drained_voters(at);
    if drained.is_empty() {
        return Fault::new(Cause::NoWorker, &[], from, Sign::IdleLeader { leader, standby });
    }
    Fault::new(Cause::Drained, &drained, from, Sign::NobodyTookOver { leader, standby })
}

/// Returns the newest run that had begun by `at`, on any leader.
pub(crate) fn last_run(history: &History, at: Moment) -> Option<(&Era, &Run)> {
    history.eras_until(at).iter().rev().find_map(|era| {
        let begun = era.runs.all.partition_point(|run| run.from <= at);
        Some((era, era.runs.all[..begun].last()?))
    })
}

/// Sums up failed runs, each with its member, as one fault; `None` if there are none. `is_partial`:
/// further failures may be missing from the records.
pub(crate) fn fault_of_runs(failures: &[(&Name, &Run)], is_partial: bool) -> Option<Fault> {
    let (_, first) = failures.first()?;
    let (_, last) = failures.last()?;
    let nodes = Vec::from_iter(failures.iter().map(|(node, _)| *node).collect::<BTreeSet<_>>());

    let errors = distinct_errors(failures);
    let has_stalled = failures.iter().any(|(_, run)| run.end == End::Stalled);
    let is_not_found = errors.iter().any(|error| &**error == PROGRAM_NOT_FOUND);
    let is_killed = failures.iter().all(|(_, run)| run.has_died);
    let cause = match (errors.is_empty(), has_stalled) {
        (false, _) => Cause::WorkFailed,
        (true, true) => Cause::WorkStalled,
        // The runs ended by themselves, and no record says whether they failed.
        (true, false) => Cause::Unknown,
    };

    let sign = Sign::WorkFailed(Box::new(Failures {
        nodes: owned(&nodes),
        jobs: failures.iter().filter_map(|(_, run)| run.job.clone()).collect(),
        errors,
        has_stalled,
        count: failures.len(),
        is_partial,
        first: (*first).clone(),
        last: (*last).clone(),
    }));
    let fault = Fault::new(cause, &nodes, first.until, sign);
    Some(match cause {
        Cause::Unknown => fault
            .one_of(&[Cause::WorkFailed, Cause::WorkFinished], Check::Impossible)
            .with_remedy(Remedy::Of(ConditionKind::WorkFailing, owned(&nodes))),
        _ if is_not_found => fault.with_remedy(Remedy::FindProgram),
        Cause::WorkStalled if failures.iter().any(|(_, run)| run.is_frozen) => {
            fault.with_remedy(Remedy::FindFreeze)
        }
        Cause::WorkStalled if last.job.is_some() => fault.with_remedy(Remedy::FindJobWait),
        Cause::WorkFailed if is_killed => fault.with_remedy(Remedy::FindKiller),
        _ => fault,
    })
}

/// Returns up to `QUOTED_MAX` distinct errors, the newest first.
fn distinct_errors(failures: &[(&Name, &Run)]) -> Vec<Box<str>> {
    let mut errors = Vec::new();
    for (_, run) in failures.iter().rev() {
        if let End::Failed(error) = &run.end
            && errors.len() < QUOTED_MAX
            && !errors.contains(error)
        {
            errors.push(error.clone());
        }
    }
    errors
}
