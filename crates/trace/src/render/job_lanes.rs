//! Builds a lane for each job, with a bounded number of lanes and of bands in each.

use std::cmp::Reverse;

use super::marks::{Class, Lane};
use super::work_lane::within;
use crate::explain::{History, JobOutcome, Moment, Work};
use crate::jobs::{JobHistory, Times, jobs};
use crate::time::{Band, joined};
use crate::{Fact, Name, OrderBy};

const LANES_MAX: usize = 16;
/// The most bands of one mark in a lane: about one for each pixel of a wide screen.
const BANDS_MAX: usize = 1_000;

#[derive(Debug)]
pub(super) struct JobLanes {
    pub(super) names: Vec<Name>,
    /// The lane of each job, in the order of `names`.
    pub(super) lanes: Vec<Lane>,
    pub(super) left_out: usize,
    /// The times in which some job hung or kept failing.
    pub(super) troubled: Vec<Band>,
}

impl JobLanes {
    pub(super) fn of(history: &History, shown: Band) -> JobLanes {
        let mut jobs = Vec::from_iter(jobs(history));
        let hangs = jobs.iter().flat_map(|(_, job)| job.times.hung.iter().copied());
        let gaps = history.job_gaps.iter().map(|gap| Band::new(gap.from.0, gap.until.0));
        let troubled = bounded(hangs.chain(gaps).collect(), shown);

        let left_out = jobs.len().saturating_sub(LANES_MAX);
        jobs.order_by_key(|(_, job)| Reverse(trouble(job)));
        jobs.truncate(LANES_MAX);
        jobs.order_by(|(one, _), (other, _)| one.cmp(other));

        let active = history.work.iter().filter(|stretch| stretch.work != Work::Idle);
        let active = joined(active.map(|it| Band::new(it.from.0, it.until.0)).collect());
        let names = jobs.iter().map(|(name, _)| name.clone()).collect();
        let lanes =
            jobs.into_iter().map(|(name, job)| lane(history, &name, job, &active, shown)).collect();
        JobLanes { names, lanes, left_out, troubled }
    }
}

/// Ranks a job for a lane: by its present conditions, then its hangs, lost runs and failures.
fn trouble(job: &JobHistory) -> impl Ord + use<> {
    (job.conditions.len(), job.times.hung.len(), job.undone(), job.times.failed.len())
}

/// In the sorted times `active`, the work ran or may have run.
fn lane(history: &History, name: &Name, job: JobHistory, active: &[Band], shown: Band) -> Lane {
    let Times { worked, failed, hung, degraded, missed, lost } = job.times;

    // An attempt is recorded when it ends, so a continuous job may run after all that is known.
    let mut unobserved = Vec::new();
    if job.is_continuous
        && let Some(last_end) = worked.iter().chain(&failed).map(|band| band.to).max()
        && last_end < shown.to
    {
        unobserved.extend(within(active, Band::new(last_end, shown.to)));
    }

    let (interrupted, failed) =
        failed.into_iter().partition(|attempt| is_interrupted(history, name, *attempt));

    let all = [
        (Class::Unobserved, unobserved),
        (Class::Work, worked),
        (Class::Failing, failed),
        (Class::Interrupted, interrupted),
        (Class::Hung, hung),
        (Class::Condition, degraded),
        (Class::Missed, missed),
        (Class::GivenUp, lost),
    ];
    all.into_iter().map(|(class, bands)| (class, bounded(bands, shown))).collect()
}

/// Whether the unsuccessful `attempt` of `job` did not fail by itself: a crash or a stop ended it,
/// or its leader died without seeing its end. No record says which job caused a crash, so the
/// culprit's attempt counts as interrupted too.
fn is_interrupted(history: &History, job: &Name, attempt: Band) -> bool {
    // An attempt's band ends at its record.
    let end = Moment(attempt.to);
    history.during(end, end).iter().any(|event| match &event.record.fact {
        Fact::JobAttempt(recorded) if recorded.job == *job => {
            let outcome = JobOutcome::of(&recorded.outcome);
            matches!(outcome, JobOutcome::Interrupted | JobOutcome::Unknown)
        }
        _ => false,
    })
}

/// Returns the visible bands in order. If they are too many, it closes the shortest gaps, so that
/// the outages of a frequent job stay visible.
fn bounded(mut bands: Vec<Band>, shown: Band) -> Vec<Band> {
    bands.retain(|band| band.meets(shown));
    let mut bands = joined(bands);
    if bands.len() <= BANDS_MAX {
        return bands;
    }

    let mut gaps: Vec<u64> = bands.windows(2).map(|pair| pair[1].from - pair[0].to).collect();
    let excess = bands.len() - BANDS_MAX;
    let (_, &mut closed_max, _) = gaps.select_nth_unstable(excess - 1);
    bands.dedup_by(|next, last| {
        let is_closed = next.from - last.to <= closed_max;
        if is_closed {
            last.to = next.to;
        }
        is_closed
    });
    bands
}
