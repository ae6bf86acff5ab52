//! The jobs table of `hustings why`: each job's state, last success, wait, failures and lost runs.

mod job;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde_json::json;

use self::job::{Job, State, runs_no_work};
use super::{Line, Row, Table, when};
use crate::explain::diagnosis::job_records::JobWait;
use crate::explain::diagnosis::{Health, Status};
use crate::explain::report::words::{grouped, short_list};
use crate::explain::timeline::history::History;
use crate::moment::{Moment, iso};
use crate::sorting::OrderBy;
use crate::{Fact, Name, printable};
use hustings::internal::conditions::ConditionKind;

/// The jobs that the records name, as they are at the end of the evidence.
pub(super) struct Jobs<'h> {
    history: &'h History,
    health: &'h Health,
    /// The beginning of the incident.
    from: Moment,
    named: BTreeMap<&'h Name, Job<'h>>,
    /// The number of continuous jobs that no record names.
    pub(super) unnamed: u64,
}

/// Puts the jobs in trouble first. An earlier field counts more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Urgency {
    needs_action: bool,
    is_failing: bool,
    has_details: bool,
}

impl<'h> Jobs<'h> {
    pub(super) fn of(history: &'h History, health: &'h Health, from: Moment) -> Jobs<'h> {
        let named = job::all(health);
        let perhaps_continuous = named.values().filter(|job| job.may_run_continuously()).count();
        let unnamed = continuous_count(history).saturating_sub(perhaps_continuous as u64);
        Jobs { history, health, from, named, unnamed }
    }

    pub(super) fn table(&self) -> Table {
        let title = self.title();
        let summary = self.summary(title.clone());

        let mut rows = Vec::new();
        for (name, job) in &self.named {
            let row = self.row(name, job);
            rows.push((self.urgency(name, &row), row));
        }
        rows.order_by_key(|(urgency, _)| Reverse(*urgency));
        Table::new(title, rows.into_iter().map(|(_, row)| row).collect(), summary)
    }

    /// Returns the short form of the lost runs.
    pub(super) fn summarize_losses(&self) -> Option<Line> {
        self.health.jobs.summarize_losses(|job| self.named[job].last_success, self.from)
    }

    /// Counts the declared jobs by their state. A job that has not been due leaves no record.
    fn title(&self) -> String {
        let mut counts = BTreeMap::<State, u64>::new();
        for (name, job) in &self.named {
            *counts.entry(job.state(name, self.health)).or_default() += 1;
        }

        let of_unnamed = if runs_no_work(self.health) { State::Waiting } else { State::Continuous };
        let count = counts.entry(of_unnamed).or_default();
        *count = count.saturating_add(self.unnamed);
        counts.retain(|state, count| *state != State::Undeclared && *count > 0);
        if counts.is_empty() {
            return "Jobs (0) on record: none is declared".to_owned();
        }

        let total = counts.values().copied().fold(0, u64::saturating_add);
        let parts = counts.iter().map(|(state, count)| format!("{count} {}", state.words()));
        format!("Jobs ({total}) on record: {}", Vec::from_iter(parts).join(", "))
    }

    /// Returns the title, and a line for the jobs that fail, are undeclared or are held up alike.
    fn summary(&self, title: String) -> Vec<Line> {
        let Jobs { health, named, .. } = self;
        let mut lines = health.jobs.summarize_failures(
            title,
            |job| named[job].undeclared.is_none(),
            self.from,
            health.at,
        );
        lines.extend(self.summarize_undeclared());

        let held = named.iter().filter_map(|(name, job)| Some((*name, job.hold(name, health)?)));
        for alike in grouped(held, |(_, hold)| hold.clone()) {
            let names = short_list(alike.iter().map(|(name, _)| name));
            let (_, hold) = &alike[0];
            lines.push(Line::new(format!("  {names}  {hold}")));
        }
        lines
    }

    fn summarize_undeclared(&self) -> Option<Line> {
        let all = self.named.iter().filter_map(|(name, job)| Some((name, job.undeclared?)));
        let newest = all.clone().map(|(_, at)| at).max()?;
        let is_one_deploy = all.clone().all(|(_, at)| newest.since(at).as_secs() == 0);

        let since = if is_one_deploy { " since" } else { ", the last of them since" };
        let names = short_list(all.map(|(name, _)| name));
        Some(Line::new(format!("  {names}  not declared{since} {}", when(self.history, newest))))
    }

    fn urgency(&self, name: &Name, row: &Row) -> Urgency {
        let problems = &self.health.jobs;
        let has_remedy = row.details.iter().any(|line| line.remedy.is_some());
        Urgency {
            needs_action: has_remedy || problems.paused.contains(name),
            is_failing: problems.failures.get(name).is_some_and(|it| it.cleared.is_none()),
            has_details: !row.details.is_empty(),
        }
    }

    fn row(&self, name: &Name, job: &Job<'_>) -> Row {
        let Jobs { history, health, from, .. } = *self;

        let mut wait = String::new();
        if let Some(at) = job.undeclared {
            wait += &format!("not declared since {}  ", when(history, at));
        }
        wait += &self.describe_wait(name, job).unwrap_or_default();
        let cells = vec![name.to_string(), job.describe_success(history), wait];

        let exact_success = if job.is_success_thinned { None } else { job.last_success };
        let json = json!({
            "job": &**name,
            "state": job.state(name, health).code(),
            "undeclared_since": job.undeclared.map(iso),
            "last_success": exact_success.map(iso),
            "waits_for": job.wait.map(|wait| &*wait.code),
            "waits_until": job.wait.and_then(|wait| wait.until.as_deref()),
        });

        let details =
            health.jobs.lines(name, (&job.repeated, &job.lost), job.last_success, from, health.at);
        Row { details, ..Row::new(cells, json) }
    }

    /// Says what holds up this job in particular, or else what holds up all declared jobs.
    fn describe_wait(&self, name: &Name, job: &Job<'_>) -> Option<String> {
        let Some(mut text) = job.hold(name, self.health) else {
            if job.undeclared.is_some() {
                return None;
            }
            return lack_of_group(self.health).map(|lack| format!("waits for: {lack}"));
        };

        if let Some(JobWait { at, until, .. }) = job.wait
            && !self.health.jobs.paused.contains(name)
        {
            if let Some(until) = until {
                text += &format!(", until {}", printable(until));
            }
            text += &format!(" (as of {})", when(self.history, *at));
        }
        Some(text)
    }
}

/// Names what the group lacks to run any job.
fn lack_of_group(health: &Health) -> Option<&'static str> {
    if health.status == Status::Stopped {
        Some("a running member")
    } else if health.leader.is_none() {
        Some("a leader")
    } else if health.conditions.contains_key(ConditionKind::LeadsWithoutWork.code()) {
        Some("a member that can work")
    } else {
        None
    }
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
