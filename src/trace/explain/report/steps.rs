//! Chooses the advice that `hustings why` prints after `Do:`: first what is still wrong, then what
//! prevents a repeat.
//!
//! It draws on three results of `diagnosis/`. `Health` is the group's state at its last record.
//! `Verdict` has the faults of the explained incident, the main cause first. `Surroundings` has the
//! work that was ended by force (`dropped`), and the longest stall that cost a lease (`pause`).

use std::collections::HashSet;

use super::finding::Finding;
use super::remedies::{application_advice, pause_advice};
use crate::trace::explain::diagnosis::cause::Cause;
use crate::trace::explain::diagnosis::fault::Fault;
use crate::trace::explain::diagnosis::health::{Health, Status};
use crate::trace::explain::diagnosis::sign::Sign;
use crate::trace::explain::diagnosis::surroundings::Surroundings;
use crate::trace::explain::diagnosis::verdict::Verdict;
use crate::trace::explain::timeline::codes::Problem;
use crate::trace::sorting::OrderBy;

const STEPS_MAX: usize = 3;

/// Returns at most `STEPS_MAX` steps, the most urgent first. The advice for faults is interleaved
/// with the rest, so that many faults do not crowd it out.
pub(crate) fn steps(state: &Health, verdict: &Verdict, around: &Surroundings) -> Vec<String> {
    // Skip starts and planned changes. Also skip the fault that only says that all members' records
    // end, since `state.advice()` covers it.
    let faults =
        verdict.all().filter(|fault| !fault.is_routine() && fault.signs != [Sign::RecordsEnd]);
    let mut faults = Vec::from_iter(faults);
    // Once a quorum is back, the faults that took its members matter more.
    faults.order_by_key(|fault| fault.cause == Cause::NoQuorum && fault.is_past);
    let mut of_faults = faults.iter().map(|fault| Finding::of(fault).advice);

    // Members that cannot take over come first: a hang or a bad deploy may still be spreading.
    let stuck = state.conditions.get_key_value(Problem::WorkStuck.code());
    let mut steps = Vec::from_iter(stuck.map(|(condition, _)| state.remedy_for(condition)));
    if !state.down.nodes().is_empty() {
        steps.push(application_advice(&state.down.nodes()));
    }
    steps.extend(of_faults.next());

    // If the status is unknown but no status report is overdue (`silent_for`), its advice is vague.
    // Give it only if there is no step yet.
    let is_vague = state.status == Status::Unknown && state.silent_for.is_none();
    if steps.is_empty() || !is_vague {
        steps.extend(state.advice());
    }
    let failed = faults.iter().flat_map(|fault| fault.failed_jobs());
    steps.extend(state.jobs.advice(&failed.collect()).into_iter().map(str::to_owned));

    steps.extend(around.pause.map(|pause| pause_advice(pause) + "."));
    steps.extend(of_faults.next());

    // Advise on work that lost its lease only if a longer lease could have helped, and
    // `pause_advice` has not already said so with a measured value.
    let could_tolerate = around.pause.is_none() && !verdict.causes.iter().any(is_lasting);
    let dropped = around.dropped.iter().filter(|work| could_tolerate || !work.has_lost_lease());
    steps.extend(dropped.map(|work| work.advice().to_owned()));
    steps.extend(of_faults);

    if steps.is_empty() && state.status == Status::Degraded {
        steps.extend(state.work.advice());
    }
    if steps.is_empty() && state.status != Status::Healthy {
        steps.push("check `hustings status`. If a member is down, start it.".to_owned());
    }

    let mut seen = HashSet::new();
    steps.retain(|step| seen.insert(step.clone()));
    steps.truncate(STEPS_MAX);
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
