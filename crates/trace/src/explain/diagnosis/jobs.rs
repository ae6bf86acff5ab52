//! Collects what happened to the jobs: failures, lost runs and operators' orders.

use std::collections::{BTreeMap, BTreeSet};

use crate::explain::timeline::{Event, History, JobOutcome, LostRuns, Moment, OrderAction, Work};
use crate::{Fact, JobAttempt, Name};
use hustings::internal::conditions::ConditionKind;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct JobProblems {
    /// By job: its last run that gave up, or else its last failed attempt.
    pub(crate) failures: BTreeMap<Name, Failure>,
    /// By job: the due times that it missed.
    pub(crate) missed: BTreeMap<Name, u64>,
    pub(crate) lost: Vec<LostRuns>,
    /// Each order's time, operator, action and job.
    pub(crate) orders: Vec<(Moment, [Name; 3])>,
    pub(crate) paused: BTreeSet<Name>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) attempt: JobAttempt,
    pub(crate) node: Name,
    pub(crate) at: Moment,
    pub(crate) runs_given_up: u64,
    /// When the job next succeeded, or the members no longer reported that it gave up.
    pub(crate) cleared: Option<Moment>,
}

impl JobProblems {
    /// Replays a group's recorded events in time order.
    pub(crate) fn of(history: &History) -> JobProblems {
        let mut problems = JobProblems { lost: history.lost.clone(), ..JobProblems::default() };
        for event in &history.events {
            match &event.record.fact {
                Fact::JobAttempt(attempt) => problems.add_attempt(event, attempt),
                Fact::JobOrdered { job, action, by, .. } => {
                    problems.orders.push((event.at, [by, action, job].map(Name::clone)));
                    match OrderAction::of(action) {
                        OrderAction::Pause => problems.paused.insert(job.clone()),
                        OrderAction::Resume => problems.paused.remove(job),
                        _ => false,
                    };
                }
                _ => {}
            }
        }

        // Spans may lack the success that ended `job_gave_up`, and a removed job has none.
        for failure in problems.failures.values_mut().filter(|it| it.holds()) {
            let reports = history.reports(ConditionKind::JobGaveUp, failure.at, history.span().1);
            let last = reports.max_by_key(|it| (it.until.is_none(), it.until));
            failure.cleared = last.filter(|it| it.is_cleared).and_then(|it| it.until);
        }

        // A continuous job records no success. Its failure is cleared at the end of the gap that
        // contains it, if the work ran again after that gap.
        let gaps = history
            .job_gaps
            .iter()
            .chain(&history.gaps)
            .filter(|gap| gap.after == Some(Work::Running));
        for failure in problems
            .failures
            .values_mut()
            .filter(|it| it.attempt.due.is_none() && !it.attempt.gave_up)
        {
            let own = gaps.clone().find(|gap| (gap.from..=gap.until).contains(&failure.at));
            failure.cleared = failure.cleared.or(own.map(|gap| gap.until));
        }
        problems
    }

    /// Counts the due times that were missed, and records or clears the job's failure.
    fn add_attempt(&mut self, event: &Event, attempt: &JobAttempt) {
        if attempt.missed > 0 {
            let count = self.missed.entry(attempt.job.clone()).or_default();
            *count = count.saturating_add(attempt.missed);
        }

        let known = self.failures.get_mut(&attempt.job);
        let before = known.as_ref().map_or(0, |failure| failure.runs_given_up);
        let has_failed = match attempt.ending() {
            JobOutcome::Failed | JobOutcome::TimedOut => true,
            JobOutcome::Interrupted | JobOutcome::PlannedStop => attempt.due.is_some(),
            // The leader was lost during the attempt, and committed no outcome. If it did record
            // the attempt's failure, keep that, since it says more.
            JobOutcome::Unknown => known.as_ref().is_none_or(|known| {
                (&known.attempt.due, known.attempt.attempt) != (&attempt.due, attempt.attempt)
            }),
            _ => false,
        };

        // A failed attempt does not replace a run that gave up.
        if attempt.gave_up || (has_failed && before == 0) {
            // A successor reports a run again if its outcome was not committed.
            if before > 0 && known.is_some_and(|known| known.attempt.due == attempt.due) {
                return;
            }
            let failure = Failure {
                attempt: attempt.clone(),
                node: event.node().clone(),
                at: event.at,
                runs_given_up: before + u64::from(attempt.gave_up),
                cleared: None,
            };
            self.failures.insert(attempt.job.clone(), failure);
        } else if let Some(failure) = known
            && attempt.has_succeeded()
        {
            failure.cleared.get_or_insert(event.at);
        }
    }
}

impl Failure {
    /// Whether a run gave up, and nothing has cleared that since.
    pub(crate) fn holds(&self) -> bool {
        self.attempt.gave_up && self.cleared.is_none()
    }
}
