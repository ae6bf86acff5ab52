//! Finds the times in which single jobs failed while others worked, and joins those of one fault.

use std::collections::BTreeMap;
use std::time::Duration;

use super::conditions::Reported;
use super::gaps::Gap;
use super::job_failures::{FailingJob, Sequel};
use super::leaderships::Leaderships;
use super::range_index::RangeIndex;
use super::runs::End;
use super::series::{PAIR_WITHIN, STREAK_WITHIN};
use super::work::Work;
use crate::moment::Moment;
use crate::{Name, OrderBy};
use hustings::internal::conditions::ConditionKind::{JobUndeclared, WorkSilent};

/// Returns the times in which a single job failed, was silent, or was not declared by the leader.
pub(super) fn find(known: Leaderships<'_>, failing: Vec<FailingJob>) -> Vec<Gap> {
    let mut gaps = Vec::from_iter(failing.into_iter().filter(|it| it.others_worked).map(gap_of));
    let of_failures = RangeIndex::of(gaps.iter().map(|gap| (gap.from, gap.until)));

    // By job: the position of its newest gap with a condition.
    let mut newest = BTreeMap::<&Name, usize>::new();
    for condition in known.conditions.iter().filter(|it| it.is(WorkSilent) || it.is(JobUndeclared))
    {
        let until = condition.until.unwrap_or(known.span().1);
        let failed = of_failures.meeting(condition.from, until);
        for job in condition.jobs() {
            // Several members report the same job, and a silent one may time out later.
            let same = newest.get(job).into_iter().chain(failed.iter().rev()).find(|at| {
                let gap = &gaps[**at];
                gap.job.as_ref() == Some(job) && gap.from <= until && condition.from <= gap.until
            });
            let at = same.copied().unwrap_or_else(|| {
                gaps.push(Gap::new(condition.from, condition.from));
                gaps.len() - 1
            });
            newest.insert(job, at);
            add_condition(&mut gaps[at], job, condition, until);
        }
    }
    gaps
}

/// Widens the gap of `job` to cover `condition`, which held up to `until`. Of what the failures
/// said about the gap, only the failed runs still apply.
fn add_condition(gap: &mut Gap, job: &Name, condition: &Reported, until: Moment) {
    let after = if until < gap.until {
        gap.after
    } else if condition.until.is_some() {
        Some(Work::Running)
    } else {
        None
    };

    *gap = Gap {
        after,
        job: Some(job.clone()),
        condition: Some(condition.clone()),
        failures: std::mem::take(&mut gap.failures),
        ..Gap::new(gap.from.min(condition.from), gap.until.max(until))
    };
}

fn gap_of(failing: FailingJob) -> Gap {
    let (after, downtime_min) = match failing.sequel {
        Sequel::StillFailing => (None, Duration::ZERO),
        Sequel::Recovered => (Some(Work::Running), Duration::ZERO),
        Sequel::Retrying => (Some(Work::Unproven), failing.until.since(failing.from)),
        // Without later records, `until` is the last known failure: the job was down that long.
        Sequel::Unrecorded => (Some(Work::Unrecorded), failing.until.since(failing.from)),
    };
    Gap {
        after,
        downtime_min,
        failures: failing.failures,
        job: Some(failing.job),
        worked_until: failing.worked_until,
        ..Gap::new(failing.from, failing.until)
    }
}

/// Returns one gap for each set of jobs that failed together, and marks their own gaps as joined.
pub(super) fn join(gaps: &mut [Gap]) -> Vec<Gap> {
    let mut onsets: Vec<_> =
        gaps.iter().enumerate().filter_map(|(at, gap)| Some((Onset::of(gap)?, at))).collect();
    onsets.order_by(Ord::cmp);

    let mut faults = Vec::<SharedFault<'_>>::new();
    for (onset, at) in onsets {
        match faults.last_mut().filter(|fault| fault.explains(&onset, &gaps[at])) {
            Some(fault) => fault.add(at, &gaps[at]),
            None => faults.push(SharedFault::new(onset, at, &gaps[at])),
        }
    }

    let shared = Vec::from_iter(faults.into_iter().map(|it| it.gaps).filter(|it| it.len() > 1));
    let joined = shared.iter().filter_map(|all| joined(all.iter().map(|at| &gaps[*at]))).collect();
    for at in shared.into_iter().flatten() {
        gaps[at].is_joined = true;
    }
    joined
}

/// How and when a job's gap first showed.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Onset<'g> {
    symptom: Symptom<'g>,
    at: Moment,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Symptom<'g> {
    Condition(&'g Name),
    Failure(&'g End),
}

impl<'g> Onset<'g> {
    fn of(gap: &'g Gap) -> Option<Onset<'g>> {
        if let Some(condition) = &gap.condition {
            return Some(Onset { symptom: Symptom::Condition(&condition.code), at: gap.from });
        }
        let (_, first) = gap.failures.first()?;
        Some(Onset { symptom: Symptom::Failure(&first.end), at: first.until })
    }
}

/// The gaps of jobs that fail together in one way.
struct SharedFault<'g> {
    onset: Onset<'g>,
    /// The latest time at which another job can join.
    until: Moment,
    /// Their positions.
    gaps: Vec<usize>,
}

impl<'g> SharedFault<'g> {
    fn new(onset: Onset<'g>, at: usize, gap: &Gap) -> SharedFault<'g> {
        let mut fault = SharedFault { until: onset.at, onset, gaps: Vec::new() };
        fault.add(at, gap);
        fault
    }

    fn add(&mut self, at: usize, gap: &Gap) {
        // A rare job's gap lasts until its next run, although its fault may be long over.
        let last_seen = gap.failures.last().map_or(gap.until, |(_, run)| run.until);
        self.until = self.until.max(gap.until.min(last_seen.after(STREAK_WITHIN)));
        self.gaps.push(at);
    }

    /// Whether the job failed in the same way during this fault, and had not worked since it began.
    /// So a job with a longer period joins at its next run.
    fn explains(&self, onset: &Onset<'_>, gap: &Gap) -> bool {
        onset.symptom == self.onset.symptom
            && onset.at <= self.until
            && gap.worked_until.since(self.onset.at) <= PAIR_WITHIN
    }
}

/// Returns the gap from the first job's failure until the last job's recovery.
fn joined<'g>(gaps: impl Iterator<Item = &'g Gap> + Clone) -> Option<Gap> {
    let from = gaps.clone().map(|gap| gap.from).min()?;
    let last = gaps.clone().max_by_key(|gap| (gap.after.is_none(), gap.until))?;

    let jobs = gaps.clone().filter(|gap| gap.job != last.job).filter_map(|gap| gap.job.clone());
    let mut failures = Vec::from_iter(gaps.flat_map(|gap| gap.failures.iter().cloned()));
    failures.order_by_key(|(_, run)| run.until);
    Some(Gap {
        after: last.after,
        downtime_min: last.downtime_min,
        failures,
        job: last.job.clone(),
        other_jobs: jobs.collect(),
        condition: last.condition.clone(),
        ..Gap::new(from, last.until)
    })
}
