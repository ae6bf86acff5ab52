//! Chooses the advice that `hustings why` prints after `Do:`: first what is still wrong, then what
//! prevents a repeat.

use std::collections::HashSet;

use super::finding::Finding;
use super::remedies::{pause_advice, table_advice};
use crate::observe::conditions::{ConditionKind, Severity};
use crate::tools::trace::explain::diagnosis::cause::Cause;
use crate::tools::trace::explain::diagnosis::fault::Fault;
use crate::tools::trace::explain::diagnosis::health::{Health, Status};
use crate::tools::trace::explain::diagnosis::sign::Sign;
use crate::tools::trace::explain::diagnosis::surroundings::Surroundings;
use crate::tools::trace::explain::diagnosis::verdict::Verdict;
use crate::tools::trace::explain::timeline::lost_runs::LostRuns;
use crate::tools::trace::sorting::OrderBy;

const STEPS_MAX: usize = 3;

/// Returns at most `STEPS_MAX` steps, the most urgent first. The advice for faults is interleaved
/// with the rest, so that many faults do not crowd it out.
pub(crate) fn steps(state: &Health, verdict: &Verdict, around: &Surroundings) -> Vec<String> {
    // Skip starts and planned changes. Also skip the fault that only says that all members' records
    // end, since `state.advice()` covers it. Lost runs get their step below.
    let faults =
        verdict.all().filter(|fault| !fault.is_routine() && fault.signs != [Sign::RecordsEnd]);
    let mut faults = Vec::from_iter(faults);
    faults.retain(|fault| fault.cause != Cause::JobLost);
    // Once a quorum is back, the faults that took its members matter more.
    faults.order_by_key(|fault| fault.cause == Cause::NoQuorum && fault.is_past);
    let has_failed = faults.first().is_some_and(|fault| fault.cause == Cause::WorkFailed);
    let mut of_faults = faults.iter().map(|fault| Finding::of(fault).advice);

    // Without a leader or a worker, the diagnosis knows more than any one member. Otherwise a
    // condition's remedy restores the work. Stuck work comes first, as it may still be spreading.
    let lost = state.jobs.lost.iter().filter(|lost| lost.needs_retry());
    let lost =
        lost.max_by_key(|lost| state.reported.iter().any(|it| it.jobs().contains(&lost.job)));
    let mut conditions = Vec::from_iter(state.reported.iter().filter(|it| {
        let is_loss = it.is(ConditionKind::JobGaveUp) || it.is(ConditionKind::JobMissed);
        let repeats_cause = it.is(ConditionKind::JobFailing) && has_failed;
        let applies = state.leader.is_some() || it.is(ConditionKind::WorkStuck);
        applies && !(is_loss && lost.is_some()) && !repeats_cause
    }));
    conditions.order_by_key(|it| (it.severity != Severity::Page, !it.is(ConditionKind::WorkStuck)));
    let is_ongoing = faults.first().is_some_and(|fault| !fault.is_past);
    let urgent = conditions.iter().find(|it| {
        !is_ongoing || (it.severity == Severity::Page && !it.is(ConditionKind::LeadsWithoutWork))
    });
    let mut steps = Vec::from_iter(urgent.and_then(|it| state.remedy_for(it)));
    steps.extend(of_faults.next());

    // If the status is unknown but no sign of life is overdue, its advice is vague. Give it only if
    // there is no step yet.
    let is_vague = state.status == Status::Unknown && state.silent_for.is_none();
    if steps.is_empty() || !is_vague {
        steps.extend(state.advice());
    }
    steps.extend(conditions.iter().filter_map(|it| state.remedy_for(it)));
    if !state.down.0.is_empty() && conditions.is_empty() {
        steps.push(table_advice(ConditionKind::WorkAbsent, &state.down.nodes()));
    }
    let resume =
        |job| table_advice(ConditionKind::JobPaused, &[]).replace("NAME", &format!("{job}"));
    steps.extend(state.jobs.paused.iter().map(resume));

    steps.extend(around.pause.map(|pause| pause_advice(pause) + "."));
    steps.extend(of_faults.next());

    // Advise on work that lost its lease only if a longer lease could have helped, and
    // `pause_advice` has not already said so with a measured value.
    let could_tolerate = around.pause.is_none() && !verdict.causes.iter().any(is_lasting);
    let dropped = around.dropped.iter().filter(|work| could_tolerate || !work.has_lost_lease());
    steps.extend(dropped.map(|work| work.advice().to_owned()));
    steps.extend(of_faults);

    if steps.is_empty() && state.leader.is_some() {
        steps.extend(state.work.advice());
    }
    if steps.is_empty() && lost.is_none() && state.status != Status::Healthy {
        steps.push("check `hustings status`. If a member is down, start it.".to_owned());
    }

    // A cause and its condition share a remedy, and may name different members before it.
    let mut seen = HashSet::new();
    steps.retain(|step| {
        let of_table = step.strip_prefix("on ").and_then(|rest| rest.split_once(": "));
        seen.insert(of_table.map_or(step.as_str(), |(_, remedy)| remedy).to_owned())
    });
    steps.truncate(STEPS_MAX - usize::from(lost.is_some()));
    steps.extend(lost.map(LostRuns::advice));
    steps
}

/// Whether the fault would have outlasted even a longer lease.
fn is_lasting(fault: &Fault) -> bool {
    use Cause::{CertificateExpired, Crash, FailedDisk, LostDisk, Misconfigured, NoQuorum};
    matches!(
        fault.cause,
        CertificateExpired | Misconfigured | NoQuorum | Crash | FailedDisk | LostDisk
    )
}

/// Joins steps into one paragraph.
pub(crate) fn as_sentences(steps: &[String]) -> String {
    let Some((first, rest)) = steps.split_first() else { return "nothing.".to_owned() };
    let mut text = first.clone();
    for step in rest {
        let mut letters = step.chars();
        text.push(' ');
        text.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        text.extend(letters);
    }
    text
}

/// Numbers the steps, each on its own line, to follow `Do: `.
pub(crate) fn as_lines(steps: &[String]) -> String {
    if steps.len() < 2 {
        return as_sentences(steps);
    }
    let lines = (1..).zip(steps).map(|(number, step)| format!("{number}. {step}"));
    Vec::from_iter(lines).join("\n    ")
}
