//! The states in the lanes of a live group's work and jobs, from what its members report.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use hustings::observer::{ConditionKind, Severity};
use hustings::status::{JobStatus, WorkCode, Working};
use hustings_trace::internal::explain::Status as GroupStatus;

use crate::cluster::health::Health;
use crate::cluster::jobs;
use crate::cluster::summary::work::last_failure;
use crate::cluster::survey::Group;
use crate::terminal::screen::lanes::Work;

/// A failure shows for two polls, since the next attempt can begin before the next poll.
const FAILURE_SHOWN_MS: u64 = 500;
/// The columns that are kept of a job's lane, which is more than a screen has.
const COLUMNS_MAX: usize = 900;

/// The recent states of a group's declared jobs, by name.
#[derive(Debug, Default)]
pub(super) struct JobLanes(BTreeMap<String, JobLane>);

#[derive(Debug)]
struct JobLane {
    last_polled: JobStatus,
    /// The number of each column with a poll, and the most important state in it.
    columns: VecDeque<(u64, Work)>,
}

impl Work {
    pub(super) fn of(group: &Group) -> Work {
        if last_failure(group).is_some_and(|failure| failure.ago_ms < FAILURE_SHOWN_MS) {
            return Work::Failing;
        }

        let verdict = Health::of(group).judgement.status;
        let Some(leader) = group.leader().and_then(|(leader, _)| group.statuses.get(leader)) else {
            return if verdict == GroupStatus::Leaderless { Work::Absent } else { Work::Unknown };
        };
        match leader.working.known() {
            Some(Working::Yes) if verdict == GroupStatus::Degraded => Work::Degraded,
            Some(Working::Yes) => Work::Running,
            Some(Working::Stalled) => Work::Failing,
            _ if leader.work.as_ref().is_some_and(|work| work.state == WorkCode::Failed) => {
                Work::Failing
            }
            _ => Work::Absent,
        }
    }

    /// Returns a job's state while the leader's work runs.
    fn of_job(group: &Group, job: &JobStatus) -> Work {
        let is_ordered = job.ordered.as_ref().is_some_and(|run| run.running_since.is_some());
        let is_running = is_ordered || jobs::is_running(job);
        match severity(group, job) {
            Some(Severity::Page) => Work::Failing,
            _ if job.paused.is_some() && !is_running => Work::Absent,
            Some(_) => Work::Degraded,
            None if job.failures > 0 => Work::Degraded,
            None if is_running => Work::Running,
            None => Work::Idle,
        }
    }
}

impl JobLanes {
    /// Records a poll in `column`. `work` is the state of the whole group's work.
    pub(super) fn add(&mut self, group: &Group, work: Work, column: u64) {
        let mut before = std::mem::take(&mut self.0);
        for job in jobs::of(group).iter().filter(|job| job.declared) {
            let mut state = match work {
                Work::Running | Work::Degraded => Work::of_job(group, job),
                _ => work,
            };

            let mut columns = VecDeque::new();
            if let Some(lane) = before.remove(&job.name) {
                // A short run begins and ends between two polls.
                if lane.last_polled.last_success != job.last_success {
                    state = state.max(Work::Running);
                }
                columns = lane.columns;
            }

            match columns.back_mut() {
                Some((last, shown)) if *last == column => *shown = state.max(*shown),
                _ => columns.push_back((column, state)),
            }
            columns.drain(..columns.len().saturating_sub(COLUMNS_MAX));
            self.0.insert(job.name.clone(), JobLane { last_polled: job.clone(), columns });
        }
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    /// Returns each job's states in the `count` columns up to `last`. Jobs in trouble come first.
    pub(super) fn visible(&self, last: u64, count: usize) -> Vec<(String, Vec<Option<Work>>)> {
        let mut lanes = Vec::from_iter(&self.0);
        lanes.sort_by_key(|(_, lane)| {
            Reverse(lane.columns.back().map(|(_, state)| Work::Running.max(*state)))
        });

        let first = (last + 1).saturating_sub(count as u64);
        let states = |lane: &JobLane| (first..).take(count).map(|at| lane.state(at)).collect();
        lanes.into_iter().map(|(name, lane)| (name.clone(), states(lane))).collect()
    }
}

impl JobLane {
    fn state(&self, column: u64) -> Option<Work> {
        let at = self.columns.binary_search_by_key(&column, |(number, _)| *number).ok()?;
        Some(self.columns[at].1)
    }
}

/// Returns the worst severity of the leader's conditions that concern a job.
fn severity(group: &Group, job: &JobStatus) -> Option<Severity> {
    let leader = group.reporter()?;
    let severities = leader.conditions.iter().filter_map(|condition| {
        // `job_table` names no job, because it concerns them all.
        if condition.jobs.is_empty() && condition.kind == ConditionKind::JobTable {
            return Some(Severity::Ticket);
        }
        condition.jobs.contains(&job.name).then(|| condition.rating().0)
    });
    severities.max()
}
