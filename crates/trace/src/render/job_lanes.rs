//! Builds a lane for each job, with a bounded number of lanes and of bands in each.

use std::cmp::Reverse;

use super::lane::{Mark, within};
use crate::explain::{History, Work};
use crate::jobs::{JobHistory, Times, jobs};
use crate::time::{Band, joined};
use crate::{Name, OrderBy};

const LANES_MAX: usize = 16;
/// The most bands of one mark in a lane: about one for each pixel of a wide screen.
const BANDS_MAX: usize = 1_000;

/// The marks of a job's lane. Each covers those before it.
pub(super) const JOB: [Mark; 7] = [
    Mark("unobserved", "unobserved", -4.0, 8.0),
    Mark("work", "work runs", -4.0, 8.0),
    Mark("failing", "failing attempt", -4.0, 8.0),
    Mark("hung", "job hangs", -5.0, 10.0),
    Mark("condition", "job has a condition", 5.0, 2.0),
    Mark("missed", "due, not started", -2.0, 4.0),
    Mark("given-up", "run lost", -7.0, 14.0),
];

#[derive(Debug)]
pub(super) struct JobLanes {
    pub(super) names: Vec<Name>,
    /// Each job's bands, in the order of [`JOB`].
    pub(super) lanes: Vec<[Vec<Band>; 7]>,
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
        jobs.order_by_key(|(_, job)| {
            Reverse((
                job.conditions.len(),
                job.times.hung.len(),
                job.undone(),
                job.times.failed.len(),
            ))
        });
        jobs.truncate(LANES_MAX);
        jobs.order_by(|(one, _), (other, _)| one.cmp(other));

        let active = history.work.iter().filter(|stretch| stretch.work != Work::Idle);
        let active = joined(active.map(|it| Band::new(it.from.0, it.until.0)).collect());
        let (names, lanes) =
            jobs.into_iter().map(|(name, job)| (name, lane(job, &active, shown))).unzip();
        JobLanes { names, lanes, left_out, troubled }
    }
}

/// In the sorted times `active`, the work ran or may have run.
fn lane(job: JobHistory, active: &[Band], shown: Band) -> [Vec<Band>; 7] {
    let Times { worked, failed, hung, degraded, missed, lost } = job.times;

    // An attempt is recorded when it ends, so a continuous job may run after all that is known.
    let last_end = worked.iter().chain(&failed).map(|band| band.to).max();
    let since = last_end.filter(|end| job.is_continuous && *end < shown.to);
    let unobserved = since.into_iter().flat_map(|end| within(active, Band::new(end, shown.to)));

    [Vec::from_iter(unobserved), worked, failed, hung, degraded, missed, lost]
        .map(|bands| bounded(bands, shown))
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
    let closed_max = *gaps.select_nth_unstable(bands.len() - BANDS_MAX - 1).1;
    bands.dedup_by(|next, last| {
        let is_closed = next.from - last.to <= closed_max;
        if is_closed {
            last.to = next.to;
        }
        is_closed
    });
    bands
}
