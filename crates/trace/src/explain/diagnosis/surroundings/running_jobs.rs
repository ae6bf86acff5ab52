//! Names the jobs that ran when a leader or its program died, since one of them may have killed it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::explain::diagnosis::cause::Cause;
use crate::explain::diagnosis::episode::Episode;
use crate::explain::diagnosis::fault::Fault;
use crate::explain::diagnosis::sign::Sign;
use crate::explain::timeline::{Event, History, JobOutcome};
use crate::{Fact, JobAttempt, Name};

/// How far from the gap the record of a run that it cut off may be.
const REPORT_DELAY: Duration = Duration::from_secs(1);

/// The jobs that each death has cut off, by the term in which that was recorded.
type Deaths<'h> = BTreeMap<Option<u64>, BTreeSet<&'h Name>>;

/// Returns `None` unless `fault` is a death that cut off a scheduled run.
pub(super) fn running_jobs(
    fault: &Fault,
    history: &History,
    episode: &Episode<'_>,
) -> Option<Sign> {
    if !is_death(fault) {
        return None;
    }

    let mut deaths = Deaths::new();
    let mut scheduled = BTreeSet::new();
    let from = if fault.cause == Cause::RestartLoop { episode.from } else { fault.at };
    for event in history.during(from.before(REPORT_DELAY), episode.until.after(REPORT_DELAY)) {
        let Some(attempt) = cut_off_attempt(fault, history, event) else { continue };
        deaths.entry(event.record.term).or_default().insert(&attempt.job);
        if attempt.due.is_some() {
            scheduled.insert(attempt.job.clone());
        }
    }

    if scheduled.is_empty() {
        return None;
    }
    Some(Sign::JobsRunning { jobs: scheduled.into_iter().collect(), suspects: suspects(&deaths) })
}

fn is_death(fault: &Fault) -> bool {
    match &fault.signs[0] {
        Sign::WorkFailed(runs) => runs.last.has_died && runs.jobs.is_empty(),
        _ => matches!(fault.cause, Cause::Crash | Cause::RestartLoop),
    }
}

/// Returns the jobs that ran at every death. A single death may hit any job by chance.
fn suspects(deaths: &Deaths<'_>) -> Vec<Name> {
    if deaths.len() < 2 {
        return Vec::new();
    }
    let mut suspects: BTreeSet<&Name> = deaths.values().flatten().copied().collect();
    suspects.retain(|job| deaths.values().all(|jobs| jobs.contains(job)));
    suspects.into_iter().cloned().collect()
}

/// Returns the attempt that `event` reports, if it ended with a process of the fault's members.
fn cut_off_attempt<'h>(
    fault: &Fault,
    history: &History,
    event: &'h Event,
) -> Option<&'h JobAttempt> {
    let Fact::JobAttempt(attempt) = &event.record.fact else { return None };

    // A member reports the runs of its dead program, and the next leader those of a dead member.
    let ran_on = match attempt.ending() {
        JobOutcome::Interrupted if fault.is_of_work() => event.node(),
        JobOutcome::Unknown => &history.eras_until(event.at).iter().nth_back(1)?.leader,
        _ => return None,
    };
    fault.members.contains(ran_on).then_some(attempt)
}
