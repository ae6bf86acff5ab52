//! Finds the jobs that failed, and the conditions of jobs that hold at the end of the evidence.
//!
//! A *sign of life* is a member's periodic status report. A run *gives up* when it gets no further
//! attempt.
//!
//! A scheduled job has one *run* for each `due` time, with one or more *attempts*. A *continuous*
//! job has no due time. Outcomes are *committed* to the replicated job table, from which the next
//! leader continues.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::trace::explain::timeline::codes::{JobOutcome, Problem};
use crate::trace::explain::timeline::event::Event;
use crate::trace::explain::timeline::history::History;
use crate::trace::explain::timeline::moment::Moment;
use crate::trace::explain::timeline::work::Work;
use crate::trace::sorting::OrderBy;
use crate::trace::{Fact, JobAttempt, Name, Role, SignOfLife};

/// A condition follows its cause only after a commit, so a sign of life may lag by this much.
const CONDITION_LAG: Duration = Duration::from_secs(2);

/// `Display` begins a new line for each condition and each job.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct JobProblems {
    /// By code and member: when it was reported, and its text if the evidence has that.
    pub(crate) conditions: BTreeMap<(Name, Name), (Moment, Option<Name>)>,
    /// By job: its last run that gave up, or else its last failed attempt.
    pub(crate) failures: BTreeMap<Name, Failure>,
    /// By job: the due times that it missed, and when it last reported some.
    pub(crate) missed: BTreeMap<Name, (u64, Moment)>,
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

pub(crate) fn is_job_condition(code: &Name) -> bool {
    use Problem::{JobClock, JobFailing, JobGaveUp, JobOverdue, JobTable};
    matches!(Problem::of(code), JobClock | JobFailing | JobGaveUp | JobOverdue | JobTable)
}

impl JobProblems {
    /// Replays a group's recorded events in time order.
    pub(crate) fn of(history: &History) -> JobProblems {
        let mut problems = JobProblems::default();
        for event in &history.events {
            match &event.record.fact {
                Fact::JobAttempt(attempt) => problems.add_attempt(event, attempt),
                Fact::Alive(sign) => problems.add_sign(event, sign),
                Fact::Condition { condition, holds, text, .. } if is_job_condition(condition) => {
                    let key = (condition.clone(), event.node().clone());
                    match holds {
                        true => problems.conditions.insert(key, (event.at, Some(text.clone()))),
                        false => problems.conditions.remove(&key),
                    };
                }
                _ => {}
            }
        }

        // A continuous job records no success. Its failure is cleared at the end of the gap (time
        // without work) that contains it, if the work ran again after that gap.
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
            let (count, at) = self.missed.entry(attempt.job.clone()).or_default();
            *count = count.saturating_add(attempt.missed);
            *at = event.at;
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
            && JobOutcome::of(&attempt.outcome) == JobOutcome::Succeeded
        {
            failure.cleared.get_or_insert(event.at);
        }
    }

    /// Applies a sign of life, which lists all conditions of its member.
    fn add_sign(&mut self, event: &Event, sign: &SignOfLife) {
        for code in sign.conditions.iter().filter(|code| is_job_condition(code)) {
            self.conditions.entry((code.clone(), event.node().clone())).or_default();
        }

        // Drop this member's conditions that it no longer lists. A leader's sign also drops those
        // of other members, which may have died before they could report the end.
        let leads = sign.role == Role::Leader;
        let is_settled = |since: Moment| event.at.since(since) >= CONDITION_LAG;
        self.conditions.retain(|(code, node), (reported, _)| {
            let is_outdated = node == event.node() || (leads && is_settled(*reported));
            sign.conditions.contains(code) || !is_outdated
        });

        // No member reports `job_gave_up` any more, so the runs that gave up are cleared.
        if sign.leader.is_some() && !self.texts().contains_key(Problem::JobGaveUp.code()) {
            for failure in self.failures.values_mut().filter(|it| it.holds() && is_settled(it.at)) {
                failure.cleared = Some(event.at);
            }
        }
    }

    /// Returns the newest text of each condition that holds, by code.
    pub(crate) fn texts(&self) -> BTreeMap<&str, Option<&str>> {
        let mut reports = Vec::from_iter(&self.conditions);
        reports.order_by_key(|(_, (reported, _))| *reported);
        reports.into_iter().map(|((code, _), (_, text))| (&**code, text.as_deref())).collect()
    }

    pub(crate) fn need_action(&self) -> bool {
        !self.conditions.is_empty() || self.holds(&Problem::JobGaveUp)
    }

    pub(crate) fn holds(&self, problem: &Problem) -> bool {
        self.texts().contains_key(problem.code())
            || (*problem == Problem::JobGaveUp && self.failures.values().any(Failure::holds))
    }
}

impl Failure {
    /// Whether a run gave up, and nothing has cleared that since.
    pub(crate) fn holds(&self) -> bool {
        self.attempt.gave_up && self.cleared.is_none()
    }
}
