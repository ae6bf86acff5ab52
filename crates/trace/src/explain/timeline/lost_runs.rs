//! The due times of jobs that did not succeed, with the reasons that the leaders recorded.

use std::collections::{BTreeMap, BTreeSet};

use super::codes::JobOutcome;
use crate::event::Event;
use crate::moment::Moment;
use crate::{Fact, Name, OrderBy};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LostRuns {
    pub(crate) job: Name,
    /// The first and the last due time; `None` if only their number is recorded.
    pub(crate) due: Option<[Name; 2]>,
    pub(crate) count: u64,
    pub(crate) reason: JobOutcome,
    pub(crate) is_uncertain: bool, // Whether the last attempt may have done all its work.
    /// The due times that a retry has made up.
    pub(crate) made_up: BTreeSet<Name>,
    pub(crate) node: Name,
    pub(crate) at: Moment,
}

/// By job and sortable due time: the due time as recorded, and when an ordered run last succeeded.
type Retries<'h> = BTreeMap<(&'h Name, &'h str), (&'h str, Moment)>;

/// Returns the losses in time order.
pub(crate) fn lost_runs(events: &[Event]) -> Vec<LostRuns> {
    // By job and due times, because an attempt, its loss and a successor all report the same run.
    let mut dated = BTreeMap::new();
    let mut all = Vec::new();
    // The jobs with a recorded loss, whose due times their next attempt counts again.
    let mut counted = BTreeSet::new();
    let mut retries = Retries::new();

    for event in events {
        let new = |job: &Name, due, count, reason| LostRuns {
            job: job.clone(),
            due,
            count,
            reason,
            is_uncertain: false,
            made_up: BTreeSet::new(),
            node: event.node().clone(),
            at: event.at,
        };
        if let Fact::JobLost { job, first, due, count, reason, uncertain, .. } = &event.record.fact
        {
            let lost = new(job, Some([first.clone(), due.clone()]), *count, JobOutcome::of(reason));
            dated.insert((job, &**first, &**due), LostRuns { is_uncertain: *uncertain, ..lost });
            counted.insert(job);
        }

        let Fact::JobAttempt(attempt) = &event.record.fact else { continue };
        let (job, Some(due)) = (&attempt.job, attempt.due.as_deref()) else { continue };
        if attempt.missed > 0 && !counted.remove(job) {
            let at = event.at.before(attempt.ran.unwrap_or_default());
            all.push(LostRuns { at, ..new(job, None, attempt.missed, JobOutcome::Missed) });
        }
        if attempt.gave_up {
            let lost = new(job, Some([due.into(), due.into()]), 1, attempt.ending());
            dated.entry((job, due, due)).or_insert(lost);
        } else if attempt.order.is_some() && attempt.ending() == JobOutcome::Succeeded {
            retries.insert((job, sortable(due)), (due, event.at));
        }
    }

    dated.values_mut().for_each(|lost| lost.made_up = lost.made_up_by(&retries));
    all.extend(dated.into_values());
    all.order_by_key(|lost| lost.at);
    all
}

impl LostRuns {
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
        within.filter(|(_, (_, at))| self.at <= *at).map(|(_, (due, _))| (*due).into()).collect()
    }
}

/// Without their zone, times sort as text, whether or not they have a fraction.
fn sortable(time: &str) -> &str {
    time.trim_end_matches('Z')
}
