//! Derives the conditions of jobs from the job table. It needs no scheduler, so it also notices
//! that none runs. The table is scanned only after a change, or once one of its times has passed.
//!
//! The table (`job_table.rs`) is the group's proclaimed value. A scheduled job has a *run* for each
//! due time, made of *attempts*, and *gives up* after the last. In an `Entry`, `next` is the first
//! due time that has not started (`None` for a continuous job), `at` is when the last outcome was
//! set, and `failures` counts attempts since the last success. `now` is monotonic time, and `date`
//! wall time. Results are published in `RunningWork`, which other threads read.

use std::sync::Arc;
use std::time::Duration;

use super::conditions::Finding;
use crate::clock::Clock;
use crate::event::Role;
use crate::job_table::{BACKOFF_MAX, Entry, FIRST_BACKOFF_MAX, Outcome, WallTime, is_table};
use crate::node::Node;
use crate::observer::{ConditionKind, JobProblem, JobSummary, RunningWork, StoredTable};
use crate::record::RecordId;
use crate::types::{Term, Time};

/// The time from a commit to its scan, in which the commit is acknowledged and its run starts.
const SCAN_DELAY: Duration = Duration::from_millis(100);
/// The wall clock is read this often, because it may step.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The bounds of the *grace*: the time by which a run may be late before it is overdue.
const GRACE_MIN: Duration = Duration::from_secs(10);
const GRACE_MAX: Duration = Duration::from_secs(60);
/// The last part of the grace. It is measured on the monotonic clock, so that the scheduler can
/// catch up after a clock step or an election.
const CONFIRMATION: Duration = Duration::from_secs(3);
/// These conditions can last for days.
const REPORT_EVERY: Duration = Duration::from_secs(3600);
/// Each new detail is logged and journaled, so one about the same jobs is kept for this long.
const DETAIL_LIFETIME: Duration = Duration::from_secs(600);
/// A condition's detail names this many jobs, and counts the rest.
const NAMED_JOBS_MAX: usize = 5;

/// A job's name, and the words that follow it in a condition's detail.
type Affected = (String, String);

#[derive(Debug, Default)]
pub(super) struct Jobs {
    summary: JobSummary,
    record: Option<RecordId>,
    /// The term of the leader, while one is known.
    leader_term: Option<Term>,
    check: Check,
    /// When a run was first seen to have lost its leader.
    orphaned_at: Option<WallTime>,
    /// Since when some job has been late: see [`CONFIRMATION`].
    late_since: Option<Time>,
}

/// The next look at the table, and its time on the monotonic clock.
#[derive(Debug, Default)]
enum Check {
    #[default]
    Never,
    Scan {
        at: Time,
    },
    /// Read the wall clock, and scan if it has reached `date`.
    Date {
        at: Time,
        date: WallTime,
    },
}

impl Jobs {
    /// Call after each step. Returns whether the findings have changed.
    pub(super) fn update(
        &mut self,
        now: Time,
        clock: &Clock,
        node: &Node,
        work: &RunningWork,
    ) -> bool {
        let has_new_table = self.follow(node, work);
        let has_new_problem = work.take_job_table_problem_changed();
        let has_changed = has_new_table || has_new_problem;
        if has_changed && self.summary.stored.is_none() {
            self.check = Check::Scan { at: now };
        } else if has_changed && !matches!(self.check, Check::Scan { .. }) {
            self.check = Check::Scan { at: now + SCAN_DELAY };
        }

        match &mut self.check {
            Check::Never => false,
            Check::Scan { at } | Check::Date { at, .. } if now < *at => false,
            Check::Date { at, date } if WallTime::from(clock.date()) < *date => {
                *at = now + CHECK_INTERVAL;
                false
            }
            _ => self.scan(now, clock.date().into(), node, work),
        }
    }

    /// The time from which `update` makes the next check, if the loop happens to call it.
    pub(super) fn due_at(&self) -> Time {
        match self.check {
            Check::Never => Time::NEVER,
            Check::Scan { at } | Check::Date { at, .. } => at,
        }
    }

    /// When the loop must wake for the next check, if no step has made it.
    pub(super) fn next_at(&self) -> Time {
        match self.check {
            Check::Never => Time::NEVER,
            Check::Scan { at } => at,
            // A heartbeat usually comes first, which saves waking the thread.
            Check::Date { at, .. } => at + CHECK_INTERVAL,
        }
    }

    pub(super) fn findings(&self) -> impl Iterator<Item = Finding> {
        self.summary.problems.iter().map(|JobProblem { kind, detail, .. }| {
            Finding::new(*kind).with_detail(detail.clone()).on_change_or_every(REPORT_EVERY)
        })
    }

    /// Publishes a new table, unparsed. Returns whether a table or its leader has changed.
    fn follow(&mut self, node: &Node, work: &RunningWork) -> bool {
        // After a restart, only a leader can tell what is committed, and there may be none.
        let Some(record) = node.committed().or(node.hard_state().record.as_deref()) else {
            return false;
        };

        let had_table = self.summary.stored.is_some();
        let leader_term = node.leader().map(|_| node.term());
        let has_new_leader = std::mem::replace(&mut self.leader_term, leader_term) != leader_term;
        if self.record.replace(record.id) == Some(record.id) {
            return had_table && has_new_leader;
        }

        let value = &record.proclaimed;
        let cluster = node.identity().cluster_hash;
        self.summary.stored = if is_table(value) {
            Some(Arc::new(StoredTable::new(value.clone(), cluster)))
        } else {
            None
        };
        work.jobs().stored.clone_from(&self.summary.stored);
        had_table || self.summary.stored.is_some()
    }

    /// Publishes the problems of all jobs, and plans the next check. Returns whether they changed.
    fn scan(&mut self, now: Time, date: WallTime, node: &Node, work: &RunningWork) -> bool {
        let (overdue, mut scan_date) = self.overdue(now, date, node);
        let clock_fault = self.summary.table().and_then(|table| table.clock_fault.as_ref());

        let mut gave_up = Vec::new();
        let mut failing = Vec::new();
        let mut early = Vec::new();
        for (name, entry) in self.summary.declared() {
            if let Some(due) = entry.gave_up {
                gave_up.push((name.clone(), format!(", due {due}")));
            }
            if self.keeps_failing(name, entry) {
                failing.push((name.clone(), String::new()));
            }
            // A leader has found that this job ran for a due time far ahead of its own clock.
            if let Some(fault) = clock_fault
                && fault.job == *name
                && date < fault.until
            {
                let words = format!(", due {}, found at {}", fault.due, fault.found);
                early.push((name.clone(), words));
                scan_date = scan_date.min(fault.until);
            }
        }

        let problems = [
            self.describe(ConditionKind::JobGaveUp, &gave_up, date),
            self.describe(ConditionKind::JobOverdue, &overdue, date),
            self.describe(ConditionKind::JobFailing, &failing, date),
            self.describe(ConditionKind::JobClock, &early, date),
            work.job_table_problem().map(|detail| JobProblem {
                kind: ConditionKind::JobTable,
                jobs: Vec::new(),
                detail,
                described_at: date,
            }),
        ];
        let problems: Vec<_> = problems.into_iter().flatten().collect();

        self.check = match scan_date {
            WallTime::MAX => Check::Never,
            date => Check::Date { at: now + CHECK_INTERVAL, date },
        };

        let has_changed = problems != self.summary.problems;
        work.jobs().problems.clone_from(&problems);
        self.summary.problems = problems;
        has_changed
    }

    /// Whether a continuous job has failed twice, or a scheduled one in two runs in a row.
    fn keeps_failing(&self, name: &String, entry: &Entry) -> bool {
        if entry.next.is_none() {
            return entry.failures >= 2;
        }

        // More failures than this run has ended attempts means that an earlier run failed too.
        // Until this run's first attempt has ended, the previous finding stands.
        let known = self.summary.problem(ConditionKind::JobFailing);
        let was_failing = known.is_some_and(|problem| problem.jobs.contains(name));
        let is_running = entry.outcome == Some(Outcome::Running);
        let in_this_run = entry.attempt.saturating_sub(u32::from(is_running));
        entry.gave_up.is_some() && (was_failing || (1..entry.failures).contains(&in_this_run))
    }

    /// Returns the overdue jobs, and the date before which none is.
    fn overdue(&mut self, now: Time, date: WallTime, node: &Node) -> (Vec<Affected>, WallTime) {
        let orphaned_at = self.orphaned_at.take().unwrap_or(date).min(date);

        // Due times follow the leader's clock, so its followers do not judge them.
        if node.role() != Role::Leader && node.leader().is_some() {
            self.late_since = None;
            return (Vec::new(), WallTime::MAX);
        }

        let mut late = Vec::new();
        let mut first_deadline = WallTime::MAX;
        let mut skips_confirmation = false;
        for (name, entry) in self.summary.declared() {
            let Some(next) = entry.next else { continue };
            // A time in the future is from a wrong clock.
            let changed = entry.at.filter(|at| *at <= date + GRACE_MAX).unwrap_or(next);
            let is_running = entry.outcome == Some(Outcome::Running);

            // The run that should start next, when it should, and why it may not have.
            let (due, expected, cause) = match entry.unfinished() {
                None => (next, next.max(changed), ""),
                Some(_) if is_running && self.leader_term == Some(Term(entry.term)) => {
                    (next, next.max(changed), ", waits for the run before")
                }
                // The run's leader is gone.
                Some(due) if is_running => {
                    self.orphaned_at = Some(orphaned_at);
                    (due, orphaned_at, ", is not retried")
                }
                Some(due) => (due, changed + backoff_max(entry), ", is not retried"),
            };

            let deadline = expected + (grace(entry) - CONFIRMATION);

            // A run that keeps failing blocks the next one. Each retry or new leader moves
            // `deadline`, so the blocked run is judged by its own due time.
            let has_failed = entry.attempt > 1 || entry.outcome == Some(Outcome::TimedOut);
            let is_retried = has_failed && entry.unfinished().is_some() && entry.error.is_some();
            let blocked_at = if is_retried { next + grace(entry) } else { WallTime::MAX };
            skips_confirmation |= date >= blocked_at;

            first_deadline = first_deadline.min(deadline).min(blocked_at);
            if date >= deadline {
                late.push((name.clone(), format!(", due {due}{cause}")));
            } else if date >= blocked_at {
                late.push((name.clone(), format!(", due {next}, waits for the run before")));
            }
        }

        // Late jobs are reported only once some job has been late for `CONFIRMATION`.
        let late_since = self.late_since.unwrap_or(now);
        self.late_since = (!late.is_empty()).then_some(late_since);
        if now.since(late_since) < CONFIRMATION && !skips_confirmation {
            late.clear();
        }
        (late, first_deadline)
    }

    /// Returns the problem of that kind, if any job is affected.
    fn describe(
        &self,
        kind: ConditionKind,
        affected: &[Affected],
        date: WallTime,
    ) -> Option<JobProblem> {
        if affected.is_empty() {
            return None;
        }

        let jobs: Vec<_> = affected.iter().map(|(name, _)| name.clone()).collect();
        if let Some(known) = self.summary.problem(kind)
            && known.jobs == jobs
            && (known.described_at..known.described_at + DETAIL_LIFETIME).contains(&date)
        {
            return Some(known.clone());
        }

        let named = affected.iter().take(NAMED_JOBS_MAX);
        let mut parts: Vec<_> = named.map(|(name, words)| format!("job {name}{words}")).collect();
        if jobs.len() > NAMED_JOBS_MAX {
            parts.push(format!("and {} more", jobs.len() - NAMED_JOBS_MAX));
        }
        Some(JobProblem { kind, jobs, detail: parts.join("; "), described_at: date })
    }
}

/// One period, within bounds. A cron schedule need not be parsed: its period is at least a minute.
fn grace(entry: &Entry) -> Duration {
    let schedule = entry.schedule.as_deref().unwrap_or_default().to_ascii_lowercase();
    let period = humantime::parse_duration(schedule.trim_start_matches("@every").trim());
    period.unwrap_or(GRACE_MAX).clamp(GRACE_MIN, GRACE_MAX)
}

/// The longest wait that the scheduler may choose before it retries the entry's run.
fn backoff_max(entry: &Entry) -> Duration {
    if !matches!(entry.outcome, Some(Outcome::Failed | Outcome::TimedOut)) {
        return Duration::ZERO;
    }
    let factor = 2_u32.saturating_pow(entry.attempt.saturating_sub(1));
    FIRST_BACKOFF_MAX.saturating_mul(factor).min(BACKOFF_MAX)
}
