//! Collects what happened to the jobs: failures, lost and repeated runs, and operators' orders.

use std::collections::{BTreeMap, BTreeSet};

use hustings::internal::codes::{Coded, JobReason};

use super::job_records::{self, JobRecord};
use crate::advice::Loss;
use crate::explain::timeline::{Event, History, JobOutcome, LostRuns, Moment, OrderAction, Work};
use crate::{Fact, JobAttempt, Name, legacy};
use hustings::internal::conditions::ConditionKind;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct JobProblems {
    /// By job: its last run that gave up, or else its last failed attempt.
    pub(crate) failures: BTreeMap<Name, Failure>,
    /// By job: the due times that it missed.
    pub(crate) missed: BTreeMap<Name, u64>,
    pub(crate) lost: Vec<LostRuns>,
    /// In the order in which they succeeded.
    pub(crate) repeated: Vec<RepeatedRun>,
    /// Each order's time, operator, action and job.
    pub(crate) orders: Vec<(Moment, [Name; 3])>,
    pub(crate) paused: BTreeSet<Name>,
    pub(crate) records: BTreeMap<Name, JobRecord>,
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

/// A scheduled run that was cut off, began again and succeeded. It may have had its effects twice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RepeatedRun {
    pub(crate) job: Name,
    pub(crate) due: Name,
    /// The member on which it was first cut off; `None` if the records do not show that.
    pub(crate) node: Option<Name>,
    /// The attempt that succeeded, and its end.
    pub(crate) attempt: u64,
    pub(crate) at: Moment,
}

/// The first attempt of a run that was cut off, and the member on which it ran.
struct CutOff<'h> {
    attempt: u64,
    node: Option<&'h Name>,
}

impl JobProblems {
    /// Replays a group's recorded events in time order.
    pub(crate) fn of(history: &History) -> JobProblems {
        let mut problems = JobProblems {
            lost: history.lost.clone(),
            repeated: repeated_runs(history),
            ..JobProblems::default()
        };
        for event in &history.events {
            job_records::replay(&mut problems.records, event);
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

        problems.clear_given_up(history);
        problems.clear_continuous(history);
        problems
    }

    /// Spans may lack the success that ended `job_gave_up`, and a removed job has none. So the end
    /// of that condition clears the runs that gave up before it.
    fn clear_given_up(&mut self, history: &History) {
        let reports = history.conditions.iter().filter(|it| it.is(ConditionKind::JobGaveUp));
        let last = reports.max_by_key(|it| (it.until.is_none(), it.until));
        let ended = last.filter(|it| it.is_cleared).and_then(|it| it.until);
        for failure in self.failures.values_mut().filter(|it| it.holds()) {
            failure.cleared = ended.filter(|ended| failure.at < *ended);
        }
    }

    /// A continuous job records no success. Its failure is cleared at the end of the gap that
    /// contains it, if the work ran again after that gap.
    fn clear_continuous(&mut self, history: &History) {
        let mut open = BTreeMap::<Moment, Vec<&mut Failure>>::new();
        for failure in self.failures.values_mut() {
            if failure.attempt.due.is_none()
                && !failure.attempt.gave_up
                && failure.cleared.is_none()
            {
                open.entry(failure.at).or_default().push(failure);
            }
        }

        let gaps = history.job_gaps.iter().chain(&history.gaps);
        for gap in gaps.filter(|gap| gap.after == Some(Work::Running)) {
            while let Some((&at, _)) = open.range(gap.from..).next()
                && at <= gap.until
            {
                for failure in open.remove(&at).into_iter().flatten() {
                    failure.cleared = Some(gap.until);
                }
            }
        }
    }

    /// Counts the due times that were missed, and records or clears the job's failure.
    fn add_attempt(&mut self, event: &Event, attempt: &JobAttempt) {
        if attempt.missed > 0 {
            let count = self.missed.entry(attempt.job.clone()).or_default();
            *count = count.saturating_add(attempt.missed);
        }

        let known = self.failures.get_mut(&attempt.job);
        let before = known.as_ref().map_or(0, |failure| failure.runs_given_up);
        let has_failed = is_failure(attempt, known.as_deref());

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

/// Whether `attempt` is a failure to record. `known` is the job's failure so far.
fn is_failure(attempt: &JobAttempt, known: Option<&Failure>) -> bool {
    match attempt.ending() {
        JobOutcome::Failed | JobOutcome::TimedOut => true,
        JobOutcome::Interrupted | JobOutcome::PlannedStop => attempt.due.is_some(),
        // The leader was lost during the attempt, and committed no outcome. If it did record the
        // attempt's failure, keep that, since it says more.
        JobOutcome::Unknown => known.is_none_or(|known| {
            known.attempt.due != attempt.due || known.attempt.attempt != attempt.attempt
        }),
        _ => false,
    }
}

/// Returns those of the runs that no retry has made up.
pub(crate) fn open_loss(lost: &LostRuns) -> Option<Loss> {
    let count = lost.count.saturating_sub(lost.made_up.len() as u64);
    if count == 0 {
        return None;
    }

    let reason = match lost.reason {
        _ if lost.due.is_none() => legacy::UNDATED_LOSS_REASON,
        // A record of the attempt alone does not say what interrupted it.
        JobOutcome::Interrupted => JobReason::PlannedStop,
        _ => JobReason::of_code(lost.reason.code()).unwrap_or(JobReason::Unknown),
    };
    let due = lost.due.iter().flatten().rfind(|due| !lost.made_up.contains(*due));
    Some(Loss { count, due: due.cloned(), reason, is_uncertain: lost.is_uncertain })
}

fn repeated_runs(history: &History) -> Vec<RepeatedRun> {
    use JobOutcome::{Interrupted, PlannedStop, TimedOut, Unknown};
    let mut found = Vec::new();
    // The runs that have not ended, by job and due time.
    let mut cut_off = BTreeMap::<(&Name, &str), CutOff<'_>>::new();

    for event in &history.events {
        let Fact::JobAttempt(attempt) = &event.record.fact else { continue };
        let Some(due) = attempt.due.as_deref() else { continue };
        let run = (&attempt.job, due);

        if attempt.gave_up {
            cut_off.remove(&run);
        } else if attempt.has_succeeded() {
            let first = cut_off.remove(&run).filter(|first| first.attempt < attempt.attempt);
            let Some(CutOff { node, .. }) = first else { continue };
            found.push(RepeatedRun {
                job: attempt.job.clone(),
                due: due.into(),
                node: node.cloned(),
                attempt: attempt.attempt,
                at: event.at,
            });
        } else if attempt.has_died
            || matches!(attempt.ending(), Interrupted | PlannedStop | TimedOut | Unknown)
        {
            let node = ran_on(history, event, attempt);
            cut_off.entry(run).or_insert(CutOff { attempt: attempt.attempt, node });
        }
    }
    found
}

/// Only the member that ran an attempt knows its length. Otherwise the next leader has found it.
fn ran_on<'h>(history: &'h History, event: &'h Event, attempt: &JobAttempt) -> Option<&'h Name> {
    if attempt.ran.is_some() {
        return Some(event.node());
    }
    let [.., former, finder] = history.eras_until(event.at) else { return None };
    (finder.leader == *event.node() && !former.runs.all.is_empty()).then_some(&former.leader)
}

impl Failure {
    /// Whether a run gave up, and nothing has cleared that since.
    pub(crate) fn holds(&self) -> bool {
        self.attempt.gave_up && self.cleared.is_none()
    }
}
