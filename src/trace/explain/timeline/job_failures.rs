//! Finds the times in which a job kept failing. The work that schedules it runs on meanwhile.

use std::collections::BTreeMap;

use super::codes::{JobOutcome, Problem};
use super::event::Event;
use super::leaderships::Leaderships;
use super::moment::Moment;
use super::runs::{End, Run};
use super::series::{PAIR_WITHIN, STREAK_WITHIN};
use crate::trace::{Fact, JobAttempt, Name, Role, SignOfLife};

/// The time from a job's first failed attempt until its next success.
#[derive(Debug)]
pub(crate) struct FailingJob {
    pub(crate) job: Name,
    pub(crate) from: Moment,
    pub(crate) until: Moment,
    pub(crate) is_over: bool,
    /// The failed attempts, each with the position of its era.
    pub(crate) failures: Vec<(usize, Run)>,
    /// Whether another job worked meanwhile.
    pub(crate) is_alone: bool,
    /// A continuous job records no success.
    is_continuous: bool,
}

pub(crate) fn failing_jobs(known: Leaderships<'_>) -> Vec<FailingJob> {
    let mut found = Vec::new();
    let mut open = BTreeMap::<&Name, FailingJob>::new();
    let mut successes = Vec::new();

    for event in known.events {
        match &event.record.fact {
            Fact::JobAttempt(attempt)
                if JobOutcome::of(&attempt.outcome) == JobOutcome::Succeeded =>
            {
                successes.push((event.at, &attempt.job));
                // The attempt that succeeds may have waited for the repair.
                found.extend(open.remove(&attempt.job).map(|failing| failing.end(event.at)));
            }
            Fact::JobAttempt(attempt) => {
                let Some((era, run)) = failed_run(known, event, attempt) else { continue };
                let failing =
                    open.entry(&attempt.job).or_insert_with(|| FailingJob::new(attempt, run.from));
                failing.until = event.at;
                failing.failures.push((era, run));
            }
            Fact::Alive(sign) if sign.role == Role::Leader && !open.is_empty() => {
                for (job, mut failing) in std::mem::take(&mut open) {
                    if known.members.hides_failures(event.at.before(sign.interval), event.at)
                        && known
                            .members
                            .hides_failures(failing.until, failing.until.after(STREAK_WITHIN))
                    {
                        failing.until = event.at;
                    }
                    if failing.goes_on(event.at, sign) {
                        open.insert(job, failing);
                    } else {
                        failing.is_over = true;
                        found.push(failing);
                    }
                }
            }
            _ => {}
        }
    }

    found.extend(open.into_values().map(|failing| FailingJob { until: known.span().1, ..failing }));
    found.sort_by_key(|failing| failing.from);
    mark_lone_failures(&mut found, &successes);
    found
}

fn failed_run(known: Leaderships<'_>, event: &Event, attempt: &JobAttempt) -> Option<(usize, Run)> {
    let end = End::of_failed(attempt)?;
    let begun = known.eras.partition_point(|era| era.since <= event.at);
    let era = known.eras[..begun].iter().rposition(|era| era.leader == *event.node())?;

    // A continuous job may have worked for days before it failed.
    let ran = if attempt.due.is_some() { attempt.ran } else { None };
    let run = Run::new(event.at.before(ran.unwrap_or_default()), event.at, end);
    Some((era, Run { has_start: ran.is_some(), job: Some(attempt.job.clone()), ..run }))
}

/// Sets `is_alone`. Jobs that share a fault begin to fail, and recover, one after the other.
fn mark_lone_failures(all: &mut [FailingJob], successes: &[(Moment, &Name)]) {
    let mut by_job = BTreeMap::<Name, Vec<(Moment, Moment)>>::new();
    for failing in &*all {
        by_job.entry(failing.job.clone()).or_default().push((failing.from, failing.until));
    }

    for failing in all {
        let fails_too = |job: &Name| {
            let times = by_job.get(job).map_or(&[][..], Vec::as_slice);
            let next = times.get(times.partition_point(|(_, until)| *until < failing.from));
            next.is_some_and(|(from, _)| *from <= failing.until)
        };
        let later = &successes[successes.partition_point(|(at, _)| *at <= failing.from)..];
        let mut meanwhile = later.iter().take_while(|(at, _)| *at < failing.until);
        failing.is_alone = meanwhile.any(|(_, job)| !fails_too(job));
    }
}

impl FailingJob {
    fn new(attempt: &JobAttempt, from: Moment) -> FailingJob {
        FailingJob {
            job: attempt.job.clone(),
            from,
            until: from,
            is_over: false,
            failures: Vec::new(),
            is_alone: false,
            is_continuous: attempt.due.is_none(),
        }
    }

    fn end(self, until: Moment) -> FailingJob {
        FailingJob { until, is_over: true, ..self }
    }

    /// Applies a leader's sign of life. A job that is no longer declared never succeeds again.
    fn goes_on(&mut self, at: Moment, sign: &SignOfLife) -> bool {
        if self.is_continuous {
            return sign.reports(&Problem::JobFailing) || at.since(self.until) <= PAIR_WITHIN;
        }
        if sign.reports(&Problem::JobGaveUp) {
            self.until = at;
        }
        at.since(self.until) <= STREAK_WITHIN
    }
}
