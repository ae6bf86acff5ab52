//! The jobs table of `hustings why`: each job's state, last success, wait, failures and lost runs.

use std::collections::BTreeMap;

use serde_json::json;

use super::{Line, Row, Table, when};
use crate::explain::diagnosis::job_records::JobWait;
use crate::explain::diagnosis::{Health, RepeatedRun, Status, WorkState};
use crate::explain::report::words::{grouped, short_list};
use crate::explain::timeline::codes::JobOutcome;
use crate::explain::timeline::history::History;
use crate::explain::timeline::lost_runs::LostRuns;
use crate::moment::{Moment, iso};
use crate::name::plain;
use crate::sorting::OrderBy;
use crate::{Fact, Name, printable};
use hustings::internal::conditions::ConditionKind;

#[derive(Default)]
struct Job<'h> {
    /// `None` if the records do not show whether it has a schedule.
    is_continuous: Option<bool>,
    /// Since when the leaders have not declared it.
    undeclared: Option<Moment>,
    last_success: Option<Moment>,
    /// Whether that success is known only from a summary of omitted records, and so came earlier.
    is_success_thinned: bool,
    /// What the present leader last recorded, unless an attempt has ended since.
    wait: Option<&'h JobWait>,
    /// Whether a condition says that it waits for its previous run.
    is_blocked: bool,
    /// The state that a condition gives it.
    reported: Option<State>,
    repeated: Vec<&'h RepeatedRun>,
    lost: Vec<&'h LostRuns>,
}

/// A job's state at the end of the evidence: the first of these that applies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    Undeclared,
    Paused,
    Failed,
    CutOff,
    Overdue,
    Silent,
    /// No member runs the work, or the job waits for something other than its due time.
    Waiting,
    /// It has lost a run since its last success.
    LostRuns,
    Continuous,
    Succeeded,
    NoResult,
}

/// Also returns the short form of the lost runs, and the number of continuous jobs that no record
/// names. `from` is the beginning of the incident.
pub(super) fn table(history: &History, state: &Health, from: Moment) -> (Table, Option<Line>, u64) {
    let mut jobs = recorded(state);
    add_problems(&mut jobs, state);

    let may_be_continuous =
        |job: &&Job<'_>| job.undeclared.is_none() && job.is_continuous != Some(false);
    let named = jobs.values().filter(may_be_continuous).count() as u64;
    let unnamed = continuous_count(history).saturating_sub(named);

    let title = title(&jobs, unnamed, state);
    let is_declared = |job: &Name| jobs[job].undeclared.is_none();
    let mut summary = state.jobs.summarize_failures(title.clone(), is_declared, from, state.at);
    summary.extend(summarize_undeclared(history, &jobs));

    let held = jobs.iter().filter_map(|(name, job)| Some((*name, job.hold(name, state)?)));
    for group in grouped(held, |(_, hold)| hold.clone()) {
        let names = short_list(group.iter().map(|(name, _)| name));
        summary.push(Line::new(format!("  {names}  {}", group[0].1)));
    }

    // The jobs in trouble come first.
    let mut rows =
        Vec::from_iter(jobs.iter().map(|(name, job)| job.row(name, history, state, from)));
    rows.order_by_key(|row| {
        let has_remedy = row.details.iter().any(|line| line.remedy.is_some());
        let is_paused = state.jobs.paused.contains(&*row.cells[0]);
        let failure = state.jobs.failures.get(&*row.cells[0]);
        let is_failing = failure.is_some_and(|it| it.cleared.is_none());
        (!has_remedy && !is_paused, !is_failing, row.details.is_empty())
    });
    let lost = state.jobs.summarize_losses(|job| jobs[job].last_success, from);
    (Table::new(title, rows, summary), lost, unnamed)
}

/// Counts the declared jobs by their state. A job that has not been due leaves no record.
fn title(jobs: &BTreeMap<&Name, Job<'_>>, unnamed: u64, state: &Health) -> String {
    let mut counts = BTreeMap::<State, u64>::new();
    for (name, job) in jobs {
        *counts.entry(job.state(name, state)).or_default() += 1;
    }
    let of_unnamed = if runs_no_work(state) { State::Waiting } else { State::Continuous };
    let count = counts.entry(of_unnamed).or_default();
    *count = count.saturating_add(unnamed);
    counts.retain(|state, count| *state != State::Undeclared && *count > 0);

    let total = counts.values().copied().fold(0, u64::saturating_add);
    let parts = Vec::from_iter(counts.iter().map(|(it, count)| format!("{count} {}", it.words())));
    let states = if parts.is_empty() { "none is declared".to_owned() } else { parts.join(", ") };
    format!("Jobs ({total}) on record: {states}")
}

fn summarize_undeclared(history: &History, jobs: &BTreeMap<&Name, Job<'_>>) -> Option<Line> {
    let all = jobs.iter().filter_map(|(name, job)| Some((name, job.undeclared?)));
    let newest = all.clone().map(|(_, at)| at).max()?;
    let is_one_deploy = all.clone().all(|(_, at)| newest.since(at).as_secs() == 0);

    let since = if is_one_deploy { " since" } else { ", the last of them since" };
    let names = short_list(all.map(|(name, _)| name));
    Some(Line::new(format!("  {names}  not declared{since} {}", when(history, newest))))
}

fn runs_no_work(state: &Health) -> bool {
    matches!(state.status, Status::Stopped | Status::Leaderless)
        || state.work.state == WorkState::Absent
}

/// Returns the most continuous jobs that have run at once since the declared jobs last changed.
/// Only the leader's signs of life show those of which no attempt has ended.
fn continuous_count(history: &History) -> u64 {
    let facts = history.events.iter().rev().map(|event| &event.record.fact);
    let current = facts.take_while(|fact| !matches!(fact, Fact::JobDeclared { .. }));
    let counts = current.filter_map(|fact| match fact {
        Fact::Alive(sign) => Some(sign.continuous_jobs),
        _ => None,
    });
    counts.max().unwrap_or(0)
}

/// Adds the jobs that only a condition, a loss or a pause names.
fn add_problems<'h>(jobs: &mut BTreeMap<&'h Name, Job<'h>>, state: &'h Health) {
    for condition in &state.reported {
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

    for lost in &state.jobs.lost {
        let job = jobs.entry(&lost.job).or_default();
        job.is_continuous.get_or_insert(false);
        job.lost.push(lost);
    }
    for run in &state.jobs.repeated {
        jobs.entry(&run.job).or_default().repeated.push(run);
    }
    for name in &state.jobs.paused {
        jobs.entry(name).or_default();
    }
}

fn recorded(state: &Health) -> BTreeMap<&Name, Job<'_>> {
    let term = state.leader.as_ref().map(|(_, term)| *term);

    let mut jobs = BTreeMap::new();
    for (name, record) in &state.jobs.records {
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
    fn code(self) -> &'static str {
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
    fn words(self) -> &'static str {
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
    fn state(&self, name: &Name, health: &Health) -> State {
        let failure = health.jobs.failures.get(name).filter(|it| it.cleared.is_none());
        let of_failure = failure.map(|it| match it.attempt.ending() {
            JobOutcome::Failed | JobOutcome::TimedOut => State::Failed,
            _ => State::CutOff,
        });
        let has_lost_runs = self.lost.iter().any(|it| Some(it.at) > self.last_success);

        let states = [
            self.undeclared.map(|_| State::Undeclared),
            health.jobs.paused.contains(name).then_some(State::Paused),
            of_failure.or(self.reported),
            (self.wait.is_some() || runs_no_work(health)).then_some(State::Waiting),
            has_lost_runs.then_some(State::LostRuns),
            (self.is_continuous == Some(true)).then_some(State::Continuous),
            self.last_success.map(|_| State::Succeeded),
        ];
        states.into_iter().flatten().next().unwrap_or(State::NoResult)
    }

    /// Says what holds up this job in particular.
    fn hold(&self, name: &Name, state: &Health) -> Option<String> {
        match &self.wait {
            _ if state.jobs.paused.contains(name) => Some("paused".to_owned()),
            Some(wait) => Some(format!("waits for: {}", plain(&wait.code))),
            None => (self.is_blocked && state.leader.is_some())
                .then(|| "waits for: its previous run".to_owned()),
        }
    }

    fn row(&self, name: &Name, history: &History, state: &Health, from: Moment) -> Row {
        let success = match self.last_success.map(|at| when(history, at)) {
            Some(time) if self.is_success_thinned => format!("last success before {time}"),
            Some(time) => format!("last success {time}"),
            None if self.is_continuous == Some(true) => "continuous".to_owned(),
            None => "no success in the evidence".to_owned(),
        };

        let is_paused = state.jobs.paused.contains(name);
        let wait = match (self.hold(name, state), &self.wait) {
            (Some(hold), Some(JobWait { at, until, .. })) if !is_paused => {
                let until = until.as_ref().map(|it| format!(", until {}", printable(it)));
                format!("{hold}{} (as of {})", until.unwrap_or_default(), when(history, *at))
            }
            (Some(hold), _) => hold,
            _ if self.undeclared.is_some() => String::new(),
            _ if state.status == Status::Stopped => "waits for: a running member".to_owned(),
            _ if state.leader.is_none() => "waits for: a leader".to_owned(),
            _ if state.conditions.contains_key(ConditionKind::LeadsWithoutWork.code()) => {
                "waits for: a member that can work".to_owned()
            }
            _ => String::new(),
        };

        let undeclared =
            self.undeclared.map(|at| format!("not declared since {}  ", when(history, at)));
        let wait = undeclared.unwrap_or_default() + &wait;

        let json = json!({
            "job": &**name,
            "state": self.state(name, state).code(),
            "undeclared_since": self.undeclared.map(iso),
            "last_success": self.last_success.filter(|_| !self.is_success_thinned).map(iso),
            "waits_for": self.wait.map(|wait| &*wait.code),
            "waits_until": self.wait.and_then(|wait| wait.until.as_deref()),
        });
        Row {
            details: state.jobs.lines(
                name,
                (&self.repeated, &self.lost),
                self.last_success,
                from,
                state.at,
            ),
            ..Row::new(vec![name.to_string(), success, wait], json)
        }
    }
}
