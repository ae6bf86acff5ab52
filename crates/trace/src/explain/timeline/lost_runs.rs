//! The due times of jobs that did not succeed, with the reasons that the leaders recorded.

use std::collections::{BTreeMap, BTreeSet};

use super::codes::JobOutcome;
use crate::event::Event;
use crate::moment::Moment;
use crate::{Fact, JobAttempt, Name, OrderBy};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LostRuns {
    pub(crate) job: Name,
    /// The first and the last due time; `None` if only their number is recorded.
    pub(crate) due: Option<[Name; 2]>,
    pub(crate) count: u64,
    pub(crate) reason: JobOutcome,
    /// Whether the last attempt may have done all its work.
    pub(crate) is_uncertain: bool,
    /// The due times that a retry has made up.
    pub(crate) made_up: BTreeSet<Name>,
    pub(crate) node: Name,
    pub(crate) at: Moment,
}

/// The last success of each run that an operator ordered, by job and `sortable` due time.
type Retries<'h> = BTreeMap<(&'h Name, &'h str), Retry<'h>>;

struct Retry<'h> {
    /// The due time, as recorded.
    due: &'h str,
    succeeded_at: Moment,
}

/// The runs of a job from one due time to another.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct DueRuns<'h> {
    job: &'h Name,
    first: &'h str,
    last: &'h str,
}

#[derive(Default)]
struct Collector<'h> {
    /// By their runs, because an attempt, its loss and a successor all report the same run.
    dated: BTreeMap<DueRuns<'h>, LostRuns>,
    undated: Vec<LostRuns>,
    /// The jobs with a recorded loss, whose due times their next attempt counts again.
    counted: BTreeSet<&'h Name>,
    retries: Retries<'h>,
}

/// Returns the losses in time order.
pub(crate) fn lost_runs(events: &[Event]) -> Vec<LostRuns> {
    let mut collector = Collector::default();
    for event in events {
        collector.apply(event);
    }

    let Collector { dated, undated: mut all, retries, .. } = collector;
    for lost in dated.into_values() {
        all.push(LostRuns { made_up: lost.made_up_by(&retries), ..lost });
    }
    all.order_by_key(|lost| lost.at);
    all
}

impl<'h> Collector<'h> {
    fn apply(&mut self, event: &'h Event) {
        match &event.record.fact {
            Fact::JobLost { job, first, due, count, reason, uncertain, .. } => {
                let lost = LostRuns {
                    due: Some([first.clone(), due.clone()]),
                    is_uncertain: *uncertain,
                    ..LostRuns::new(event, job, *count, JobOutcome::of(reason))
                };
                self.dated.insert(DueRuns { job, first, last: due }, lost);
                self.counted.insert(job);
            }
            Fact::JobAttempt(attempt) => self.apply_attempt(event, attempt),
            _ => {}
        }
    }

    fn apply_attempt(&mut self, event: &Event, attempt: &'h JobAttempt) {
        let job = &attempt.job;
        let Some(due) = attempt.due.as_deref() else { return };

        if attempt.missed > 0 && !self.counted.remove(job) {
            let began = event.at.before(attempt.ran.unwrap_or_default());
            let lost = LostRuns::new(event, job, attempt.missed, JobOutcome::Missed);
            self.undated.push(LostRuns { at: began, ..lost });
        }

        if attempt.gave_up {
            let lost = LostRuns {
                due: Some([due.into(), due.into()]),
                ..LostRuns::new(event, job, 1, attempt.ending())
            };
            self.dated.entry(DueRuns { job, first: due, last: due }).or_insert(lost);
        } else if attempt.order.is_some() && attempt.ending() == JobOutcome::Succeeded {
            self.retries.insert((job, sortable(due)), Retry { due, succeeded_at: event.at });
        }
    }
}

impl LostRuns {
    fn new(event: &Event, job: &Name, count: u64, reason: JobOutcome) -> LostRuns {
        LostRuns {
            job: job.clone(),
            due: None,
            count,
            reason,
            is_uncertain: false,
            made_up: BTreeSet::new(),
            node: event.node().clone(),
            at: event.at,
        }
    }

    pub(crate) fn is_intended(&self) -> bool {
        matches!(self.reason, JobOutcome::Paused | JobOutcome::Cancelled)
    }

    pub(crate) fn is_like(&self, other: &LostRuns) -> bool {
        self.job == other.job && self.reason == other.reason
    }

    pub(crate) fn needs_retry(&self) -> bool {
        !self.is_intended() && (self.made_up.len() as u64) < self.count
    }

    fn made_up_by(&self, retries: &Retries<'_>) -> BTreeSet<Name> {
        let Some([first, last]) = &self.due else { return BTreeSet::new() };
        let later = retries.range((&self.job, sortable(first))..);
        let within = later.take_while(|(run, _)| **run <= (&self.job, sortable(last)));
        let since_loss = within.filter(|(_, retry)| self.at <= retry.succeeded_at);
        since_loss.map(|(_, retry)| retry.due.into()).collect()
    }
}

/// Without their zone, times sort as text, whether or not they have a fraction.
fn sortable(time: &str) -> &str {
    time.trim_end_matches('Z')
}
