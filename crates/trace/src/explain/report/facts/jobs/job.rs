//! One job of the jobs table: what the records show of it, and its state.

use std::collections::BTreeMap;

use crate::Name;
use crate::explain::diagnosis::job_records::JobWait;
use crate::explain::diagnosis::{Health, RepeatedRun, Status, WorkState};
use crate::explain::report::facts::when;
use crate::explain::timeline::codes::JobOutcome;
use crate::explain::timeline::history::History;
use crate::explain::timeline::lost_runs::LostRuns;
use crate::moment::Moment;
use crate::name::plain;
use hustings::internal::conditions::ConditionKind;

#[derive(Default)]
pub(super) struct Job<'h> {
    /// `None` if the records do not show whether it has a schedule.
    is_continuous: Option<bool>,
    /// Since when the leaders have not declared it.
    pub(super) undeclared: Option<Moment>,
    pub(super) last_success: Option<Moment>,
    /// Whether that success is known only from a summary of omitted records, and so came earlier.
    pub(super) is_success_thinned: bool,
    /// What the present leader last recorded, unless an attempt has ended since.
    pub(super) wait: Option<&'h JobWait>,
    /// Whether a condition says that it waits for its previous run.
    is_blocked: bool,
    /// The state that a condition gives it.
    reported: Option<State>,
    pub(super) repeated: Vec<&'h RepeatedRun>,
    pub(super) lost: Vec<&'h LostRuns>,
}

/// A job's state at the end of the evidence: the first of these that applies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    /// A deploy has dropped it, so it is not counted.
    Undeclared,
    /// An operator has paused it.
    Paused,
    /// An attempt has failed, and the job has not recovered since.
    Failed,
    /// An attempt was cut off, and the job has not recovered since.
    CutOff,
    /// The condition `job_overdue` names it.
    Overdue,
    /// The condition `work_silent` names it.
    Silent,
    /// No member runs the work, or the job waits for something other than its due time.
    Waiting,
    /// It has lost a run since its last success.
    LostRuns,
    /// It has no schedule. Until one of its attempts ends, the records do not name it.
    Continuous,
    /// Its last run that ended has succeeded.
    Succeeded,
    /// None of its runs has ended in the records.
    NoResult,
}

/// Returns the jobs that any record names.
pub(super) fn all(health: &Health) -> BTreeMap<&Name, Job<'_>> {
    let mut jobs = recorded(health);
    add_problems(&mut jobs, health);
    jobs
}

pub(super) fn runs_no_work(health: &Health) -> bool {
    matches!(health.status, Status::Stopped | Status::Leaderless)
        || health.work.state == WorkState::Absent
}

/// Adds the jobs that only a condition, a loss or a pause names.
fn add_problems<'h>(jobs: &mut BTreeMap<&'h Name, Job<'h>>, health: &'h Health) {
    for condition in &health.reported {
        let reported = match ConditionKind::from_code(&condition.code) {
            Some(ConditionKind::JobFailing | ConditionKind::JobGaveUp) => Some(State::Failed),
            Some(ConditionKind::JobOverdue) => Some(State::Overdue),
            Some(ConditionKind::WorkSilent) => Some(State::Silent),
            Some(ConditionKind::JobUndeclared) => Some(State::Waiting),
            _ => None,
        };
        for name in condition.jobs() {
            let job = jobs.entry(name).or_default();
            job.reported = job.reported.into_iter().chain(reported).min();
        }
        for name in condition.details.iter().flat_map(|it| &it.blocked_jobs) {
            jobs.entry(name).or_default().is_blocked = true;
        }
    }

    for lost in &health.jobs.lost {
        let job = jobs.entry(&lost.job).or_default();
        job.is_continuous.get_or_insert(false);
        job.lost.push(lost);
    }
    for run in &health.jobs.repeated {
        jobs.entry(&run.job).or_default().repeated.push(run);
    }
    for name in &health.jobs.paused {
        jobs.entry(name).or_default();
    }
}

fn recorded(health: &Health) -> BTreeMap<&Name, Job<'_>> {
    let term = health.leader.as_ref().map(|(_, term)| *term);

    let mut jobs = BTreeMap::new();
    for (name, record) in &health.jobs.records {
        let job = Job {
            is_continuous: record.is_continuous,
            undeclared: record.undeclared,
            last_success: record.last_success,
            is_success_thinned: record.is_success_thinned,
            wait: record.wait_under(term),
            ..Job::default()
        };
        jobs.insert(name, job);
    }
    jobs
}

impl State {
    pub(super) fn code(self) -> &'static str {
        match self {
            State::Undeclared => "undeclared",
            State::Paused => "paused",
            State::Failed => "failed",
            State::CutOff => "cut_off",
            State::Overdue => "overdue",
            State::Silent => "silent",
            State::Waiting => "waiting",
            State::LostRuns => "lost_runs",
            State::Continuous => "continuous",
            State::Succeeded => "succeeded",
            State::NoResult => "no_result",
        }
    }

    /// Returns the words after a count.
    pub(super) fn words(self) -> &'static str {
        match self {
            State::Failed => "failed last time",
            State::CutOff => "cut off last time",
            State::LostRuns => "with lost runs",
            State::Succeeded => "succeeded last time",
            State::NoResult => "without a result",
            _ => self.code(),
        }
    }
}

impl Job<'_> {
    pub(super) fn may_run_continuously(&self) -> bool {
        self.undeclared.is_none() && self.is_continuous != Some(false)
    }

    pub(super) fn state(&self, name: &Name, health: &Health) -> State {
        if self.undeclared.is_some() {
            return State::Undeclared;
        }
        if health.jobs.paused.contains(name) {
            return State::Paused;
        }
        if let Some(failure) = health.jobs.failures.get(name)
            && failure.cleared.is_none()
        {
            return match failure.attempt.ending() {
                JobOutcome::Failed | JobOutcome::TimedOut => State::Failed,
                _ => State::CutOff,
            };
        }

        if let Some(reported) = self.reported {
            reported
        } else if self.wait.is_some() || runs_no_work(health) {
            State::Waiting
        } else if self.lost.iter().any(|lost| Some(lost.at) > self.last_success) {
            State::LostRuns
        } else if self.is_continuous == Some(true) {
            State::Continuous
        } else if self.last_success.is_some() {
            State::Succeeded
        } else {
            State::NoResult
        }
    }

    /// Says what holds up this job in particular.
    pub(super) fn hold(&self, name: &Name, health: &Health) -> Option<String> {
        if health.jobs.paused.contains(name) {
            Some("paused".to_owned())
        } else if let Some(wait) = self.wait {
            Some(format!("waits for: {}", plain(&wait.code)))
        } else if self.is_blocked && health.leader.is_some() {
            Some("waits for: its previous run".to_owned())
        } else {
            None
        }
    }

    pub(super) fn describe_success(&self, history: &History) -> String {
        match self.last_success.map(|at| when(history, at)) {
            Some(time) if self.is_success_thinned => format!("last success before {time}"),
            Some(time) => format!("last success {time}"),
            None if self.is_continuous == Some(true) => "continuous".to_owned(),
            None => "no success in the evidence".to_owned(),
        }
    }
}
