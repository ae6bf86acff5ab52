//! Finds the scheduled runs that should have started. An intended wait does not count: a backoff, a
//! pause, a handover, a set-up, or a run that an operator has ordered. A *hold* that nobody ordered (a job
//! waits for leadership to move, or for a clock that is behind) is listed apart, as only a ticket.

use std::time::Duration;

use super::Affected;
use crate::member::work::running::RunningWork;
use crate::observe::codes::WaitCode;
use crate::observe::gauges::JobSummary;
use crate::observe::job_table::{
    BACKOFF_MAX, Entry, FIRST_BACKOFF_MAX, MOVE_WAIT_MAX, Outcome, Reason, VICTIM_WAIT_MAX,
    WallTime,
};
use crate::observe::status::job_wait::JobWait;
use crate::raft::event::Role;
use crate::raft::types::{Term, Time};

/// The bounds of the *grace*: the time by which a run may be late before it is overdue.
const GRACE_MIN: Duration = Duration::from_secs(10);
const GRACE_MAX: Duration = Duration::from_mins(1);
/// The last part of the grace. It is measured on the monotonic clock, so that the scheduler can
/// catch up after a clock step or an election.
const CONFIRMATION: Duration = Duration::from_secs(3);
/// An ordered run excuses a late schedule for this long, or for twice the last successful run.
const ORDERED_RUN_MIN: Duration = Duration::from_hours(1);

#[derive(Debug, Default)]
pub(super) struct Overdue {
    /// When a run was first seen to have lost its leader.
    orphaned_at: Option<WallTime>,
    /// Since when some job has been late: see [`CONFIRMATION`].
    late_since: Option<Time>,
    /// The late jobs of the last search that wait for their own previous run.
    pub(super) blocked: Vec<String>,
    /// The jobs of the last search that the scheduler has held for too long, unasked.
    pub(super) held: Vec<Affected>,
}

impl Overdue {
    /// Returns the overdue jobs, and the date before which none is. `date` is the wall-clock time.
    pub(super) fn find(
        &mut self,
        jobs: &JobSummary,
        work: &RunningWork,
        now: Time,
        date: WallTime,
        role: Role,
    ) -> (Vec<Affected>, WallTime) {
        let orphaned_at = self.orphaned_at.take().unwrap_or(date).min(date);
        self.blocked.clear();
        self.held.clear();

        // Due times follow the leader's clock, so its followers do not judge them.
        if role != Role::Leader && jobs.leader_term.is_some() {
            self.late_since = None;
            return (Vec::new(), WallTime::MAX);
        }

        let any_run_active =
            jobs.runs().any(|run| run.due.is_some() && run.runs_under(jobs.leader_term));
        let mut late = Vec::new();
        let mut first_deadline = self.find_holds(jobs, work, date);
        let mut skips_confirmation = false;
        for (name, entry) in jobs.declared().filter(|(_, entry)| entry.pause().is_none()) {
            let Some(next) = entry.next else { continue };
            let outcome_at = unless_future(entry.at, date).unwrap_or(next);

            // The table also says `running` while an attempt's start or end is being committed.
            let is_running = entry.unfinished().is_some() && entry.runs_under(jobs.leader_term);
            let overruns = is_running
                && work.job_began_at(name).is_some_and(|at| now.since(at) >= CONFIRMATION);

            // The run that should start next, when it should, and why it may not have.
            let (due, expected, cause) = match entry.unfinished() {
                None if entry.ordered.is_some() => {
                    (next, next.max(outcome_at), ", waits for an ordered run")
                }
                None => (next, next.max(outcome_at), ""),
                Some(_) if overruns => (next, next.max(outcome_at), ", waits for the run before"),
                Some(_) if is_running => (next, next.max(outcome_at), ", waits for a commit"),
                // The run's leader is gone.
                Some(due) if entry.outcome == Some(Outcome::Running) => {
                    self.orphaned_at = Some(orphaned_at);
                    (due, orphaned_at, ", is not retried")
                }
                // The retry may wait for a change of leader, which waits for another job's run.
                Some(due) if any_run_active => {
                    let held_until = next.min(outcome_at + MOVE_WAIT_MAX);
                    (due, retry_at(entry, outcome_at).max(held_until), ", is not retried")
                }
                Some(due) => (due, retry_at(entry, outcome_at), ", is not retried"),
            };

            let set_up = work.job_wait(name).filter(|wait| wait.code == WaitCode::SetUp);
            let excused_until = excused_until(entry, jobs.leader_term, date)
                .max(set_up.and_then(|wait| wait.until))
                .unwrap_or(WallTime(0));
            let deadline = expected.max(excused_until) + (grace(entry) - CONFIRMATION);

            // A run that keeps failing blocks the next one. Each retry or new leader moves
            // `deadline`, so the blocked run is judged by its own due time.
            let has_failed = entry.counted_starts() > 1 || entry.outcome == Some(Outcome::TimedOut);
            let is_retried = has_failed && entry.unfinished().is_some() && entry.error.is_some();
            let blocked_at =
                if is_retried { next.max(excused_until) + grace(entry) } else { WallTime::MAX };
            skips_confirmation |= date >= blocked_at;

            first_deadline = first_deadline.min(deadline).min(blocked_at);
            if date >= deadline {
                late.push((name.clone(), format!(", due {due}{cause}")));
                if overruns {
                    self.blocked.push(name.clone());
                }
            } else if date >= blocked_at {
                self.blocked.push(name.clone());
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

    /// Fills `held` with the jobs held beyond their grace, and returns when the next one will be.
    fn find_holds(&mut self, jobs: &JobSummary, work: &RunningWork, date: WallTime) -> WallTime {
        let mut first_deadline = WallTime::MAX;
        for (name, entry) in jobs.declared() {
            let Some(JobWait { code, until, held_since: Some(since) }) = work.job_wait(name) else {
                continue;
            };

            let deadline = since + grace(entry);
            if date < deadline {
                first_deadline = first_deadline.min(deadline);
                continue;
            }
            let until = until.map(|until| format!(", until {until}")).unwrap_or_default();
            self.held.push((name.clone(), format!(", waits for: {}{until}", code.code())));
        }
        first_deadline
    }
}

/// The time until which a handover, a wait for a crashed member or an ordered run holds the job.
fn excused_until(entry: &Entry, leader_term: Option<Term>, date: WallTime) -> Option<WallTime> {
    let begun = entry.ordered.as_deref().filter(|run| run.outcome.is_some());
    let ordered = begun.and_then(|run| {
        let outcome_at = unless_future(run.at, date)?;
        if !run.runs_under(leader_term) {
            return Some(retry_at(run, outcome_at)).max(victim_awaited_until(run));
        }

        let usual_ms = entry.last_success().and_then(|success| success.ran_ms).unwrap_or(0);
        Some(outcome_at + ORDERED_RUN_MIN.max(Duration::from_millis(usual_ms) * 2))
    });

    let victim = unless_future(entry.at, date).and(victim_awaited_until(entry));
    unless_future(entry.held, date).max(victim).max(ordered)
}

/// After two crashes in a row: until when the retry may wait for a crashed member to return.
pub(super) fn victim_awaited_until(run: &Entry) -> Option<WallTime> {
    let is_repeated = run.reason()? == Reason::Crashed && run.run_details()?.victims.len() > 1;
    is_repeated.then_some(run.at? + VICTIM_WAIT_MAX)
}

/// Discards a stored time that is well ahead of `date`, since a wrong clock has written it.
fn unless_future(stored: Option<WallTime>, date: WallTime) -> Option<WallTime> {
    stored.filter(|at| *at <= date + GRACE_MAX)
}

/// The end of the backoff after the attempt that `ended`. A stored table may lack it.
fn retry_at(run: &Entry, ended: WallTime) -> WallTime {
    match run.attempt_details().and_then(|last| last.retry_at) {
        Some(at) => at.min(ended + BACKOFF_MAX),
        None => ended + backoff_max(run),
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
