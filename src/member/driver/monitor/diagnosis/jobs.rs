//! Derives the conditions of jobs from the job table. It needs no scheduler, so it also notices
//! that none runs. The table is scanned only after a change, or once one of its times has passed.
//!
//! Results are published in `RunningWork`, which other threads read.

mod overdue;

use std::sync::Arc;
use std::time::Duration;

use self::overdue::Overdue;
use super::conditions::Finding;
use super::details::shortened;
use crate::host::clock::Clock;
use crate::member::work::running::{Circumstances, FailedRun, RunningWork};
use crate::observe::conditions::ConditionKind;
use crate::observe::gauges::{JobProblem, JobSummary, StoredTable};
use crate::observe::job_table::{ClockFault, Entry, Loss, Outcome, Reason, WallTime, is_table};
use crate::raft::node::Node;
use crate::raft::record::RecordId;
use crate::raft::types::{Term, Time};

/// A scan waits this long after a commit, so that the committed run can start first.
const SCAN_DELAY: Duration = Duration::from_millis(100);
/// The wall clock is read this often, because it may step.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A leader may lack a job or ignore an order for this long, as while its scheduler starts.
const MISMATCH_GRACE: Duration = Duration::from_secs(30);
/// A run is reported as retrying after this many failures, at which it gives up by default.
const RETRYING_FROM: u32 = 3;
/// A longer pause is reported, so that it is not forgotten.
const PAUSE_GRACE: Duration = Duration::from_hours(1);
/// The log interval is long, because these conditions can last for days.
const REPORT_EVERY: Duration = Duration::from_hours(1);
/// Each new detail is logged and journaled, so one about the same jobs is kept for this long.
const DETAIL_LIFETIME: Duration = Duration::from_mins(10);
/// A condition's detail names this many jobs, and counts the rest.
const NAMED_JOBS_MAX: usize = 5;

/// A job's name, and the words that follow it in a condition's detail.
type Affected = (String, String);

#[derive(Debug, Default)]
pub(super) struct Jobs {
    summary: JobSummary,
    record: Option<RecordId>,
    check: Check,
    overdue: Overdue,
    undeclared: Mismatch,
    ignored: Mismatch,
    /// There are scheduled jobs, none has failed in two runs in a row, and no continuous job fails.
    pub(super) only_single_runs_failed: bool,
    /// Set if the jobs of `job_failing` have timed out here while the client was blocked.
    block: Option<Box<Circumstances>>,
    /// Whether `job_overdue` is minor, because it lists only jobs that the scheduler delays.
    pub(super) is_overdue_minor: bool,
}

/// A difference from the leader, which is reported once it has lasted for [`MISMATCH_GRACE`].
#[derive(Debug, Default)]
struct Mismatch {
    since: Option<Time>,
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
        let has_new_table = self.sync_table(node, work);
        let has_changed = work.take_jobs_changed() || has_new_table;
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

    /// The earliest time at which `update` checks again. The loop wakes for it only at `next_at`.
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
        self.summary.problems.iter().map(|JobProblem { kind, detail, jobs, blocked, .. }| {
            let since = match kind {
                ConditionKind::JobUndeclared => self.undeclared.since,
                _ => None,
            };
            let finding = Finding::new(*kind)
                .since(since)
                .about_jobs(jobs.clone(), blocked.clone())
                .with_detail(detail.clone())
                .on_change_or_every(REPORT_EVERY);

            match &self.block {
                Some(block) if *kind == ConditionKind::JobFailing => finding.amid(block),
                _ => finding,
            }
        })
    }

    /// Whether a job's failure has failed the work, and that job has succeeded or recovered since.
    pub(super) fn has_recovered_from(&self, failed: &FailedRun) -> bool {
        let [job] = &failed.circumstances.jobs[..] else { return false };
        let Some(entry) = self.summary.table().and_then(|table| table.jobs.get(job)) else {
            return false;
        };

        // The table may not have the failure yet.
        let is_newer = Term(entry.term) > failed.term || entry.outcome == Some(Outcome::Succeeded);
        is_newer && entry.failures == 0 && entry.error.is_none()
    }

    /// Names the jobs that this member declares and its leader lacks, as in `job backup`.
    pub(super) fn undeclared(&self) -> Option<&str> {
        Some(&self.summary.problem(ConditionKind::JobUndeclared)?.detail)
    }

    /// Publishes a new table, unparsed. Returns whether a table or its leader has changed.
    fn sync_table(&mut self, node: &Node, work: &RunningWork) -> bool {
        // After a restart, only a leader can tell what is committed, and there may be none.
        let Some(record) = node.committed().or(node.hard_state().record.as_deref()) else {
            return false;
        };

        let had_table = self.summary.stored.is_some();
        let leader_term = node.leader().map(|_| node.term());
        let has_new_leader =
            std::mem::replace(&mut self.summary.leader_term, leader_term) != leader_term;
        if self.record.replace(record.id) == Some(record.id) {
            return had_table && has_new_leader;
        }

        let value = &record.proclaimed;
        let cluster = node.identity().cluster_hash;
        self.summary.stored =
            is_table(value).then(|| Arc::new(StoredTable::new(value.clone(), cluster)));
        work.jobs().stored.clone_from(&self.summary.stored);
        had_table || self.summary.stored.is_some()
    }

    /// Publishes the problems of all jobs, and plans the next check. Returns whether they changed.
    fn scan(&mut self, now: Time, date: WallTime, node: &Node, work: &RunningWork) -> bool {
        let (overdue, mut scan_date) =
            self.overdue.find(&self.summary, work, now, date, node.role());
        let was_minor = std::mem::replace(&mut self.is_overdue_minor, overdue.is_empty());
        if was_minor != self.is_overdue_minor {
            self.summary.problems.retain(|problem| problem.kind != ConditionKind::JobOverdue);
        }
        let overdue = if self.is_overdue_minor { &self.overdue.held } else { &overdue };

        let mut problems = Vec::new();
        if let Some(problem) = self.describe(ConditionKind::JobOverdue, overdue, date) {
            problems.push(JobProblem { blocked: self.overdue.blocked.clone(), ..problem });
        }
        problems.extend(self.failures(date));

        let (paused, next_pause_date) = self.long_pauses(date);
        problems.extend(self.describe(ConditionKind::JobPaused, &paused, date));
        scan_date = scan_date.min(next_pause_date);

        // A leader has found that a job ran for a due time far ahead of its own clock.
        if let Some(fault) = self.summary.table().and_then(|table| table.clock_fault.as_ref())
            && self.summary.declared().any(|(name, _)| *name == fault.job)
            && date < fault.until
        {
            problems.extend(self.describe(ConditionKind::JobClock, &self.early_runs(fault), date));
            scan_date = scan_date.min(fault.until);
        }

        problems.extend(work.job_table_problem().map(|detail| JobProblem {
            kind: ConditionKind::JobTable,
            jobs: Vec::new(),
            blocked: Vec::new(),
            detail,
            described_at: date,
        }));

        let undeclared = self.undeclared_jobs(work);
        let ignored = self.ignored_orders(date);
        problems.extend(self.mismatches(&undeclared, &ignored, now, date, node));

        // No event follows a dropped job list or an ended backoff, so scan at every check.
        let has_ordered_run = self.summary.declared().any(|(_, entry)| entry.ordered.is_some());
        if !undeclared.is_empty() || !ignored.is_empty() || has_ordered_run {
            scan_date = WallTime(0); // Always in the past.
        }

        self.check = match scan_date {
            WallTime::MAX => Check::Never,
            date => Check::Date { at: now + CHECK_INTERVAL, date },
        };

        let block = self.block_behind(&problems, work);
        let has_changed = problems != self.summary.problems
            || was_minor != self.is_overdue_minor
            || block != self.block;
        self.block = block;
        self.summary.problems = problems;
        self.summary.scanned_at = Some((now, date));
        work.jobs().clone_from(&self.summary);

        self.update_failure_severity(work) || has_changed
    }

    /// Returns the problems of a leader that lacks jobs or ignores orders.
    fn mismatches(
        &mut self,
        undeclared: &[Affected],
        ignored: &[Affected],
        now: Time,
        date: WallTime,
        node: &Node,
    ) -> Vec<JobProblem> {
        // A leader that is drained, a witness or without an application starts no job, whichever it
        // declares. It hands over to any member that is willing, so only such a member can tell.
        if !self.leader_runs_jobs() && !node.willingness().is_willing() {
            self.undeclared = Mismatch::default();
            self.ignored = Mismatch::default();
            return Vec::new();
        }

        let mut problems = Vec::new();
        if self.undeclared.has_lasted(undeclared, now, node) {
            problems.extend(self.describe(ConditionKind::JobUndeclared, undeclared, date));
        }
        if self.ignored.has_lasted(ignored, now, node) {
            problems.extend(self.describe(ConditionKind::JobOrderIgnored, ignored, date));
        }
        problems
    }

    fn leader_runs_jobs(&self) -> bool {
        self.summary.runs().any(|run| Some(Term(run.term)) >= self.summary.leader_term)
    }

    /// Returns the block of the client in which every failing job has last timed out.
    fn block_behind(
        &self,
        problems: &[JobProblem],
        work: &RunningWork,
    ) -> Option<Box<Circumstances>> {
        let failing = problems.iter().find(|it| it.kind == ConditionKind::JobFailing)?;

        let mut block = None;
        for job in &failing.jobs {
            // Another leader may have seen a later failure of another kind.
            if self.summary.table()?.jobs.get(job)?.outcome == Some(Outcome::Failed) {
                return None;
            }
            block = Some(work.block_of(job)?);
        }
        block.map(Box::new)
    }

    /// Updates `only_single_runs_failed`, and returns whether it has changed.
    pub(super) fn update_failure_severity(&mut self, work: &RunningWork) -> bool {
        let before = self.only_single_runs_failed;
        self.only_single_runs_failed = only_single_runs_failed(&self.summary, work);
        self.only_single_runs_failed != before
    }

    /// Returns the jobs that already ran for due times later than `fault.found`, with those times.
    fn early_runs(&self, fault: &ClockFault) -> Vec<Affected> {
        let found = fault.found;
        let of_job = |(name, entry): (&String, &Entry)| {
            let last = entry.ran.last()?.last;
            let first = entry.ran.iter().find(|range| range.last > found)?.first.max(found);
            let due = if first == last { last.to_string() } else { format!("{first} to {last}") };
            Some((name.clone(), format!(", due {due}, found at {found}")))
        };
        self.summary.declared().filter_map(of_job).collect()
    }

    /// Returns the jobs that are paused for too long, and the date at which the next one will be.
    fn long_pauses(&self, date: WallTime) -> (Vec<Affected>, WallTime) {
        let mut paused = Vec::new();
        let mut next_date = WallTime::MAX;
        for (name, entry) in self.summary.declared() {
            let Some(pause) = entry.pause() else { continue };
            if date >= pause.at + PAUSE_GRACE {
                paused.push((name.clone(), format!(", since {}", pause.at)));
            } else {
                next_date = next_date.min(pause.at + PAUSE_GRACE);
            }
        }
        (paused, next_date)
    }

    /// Returns the problems of jobs whose runs have failed or were missed.
    fn failures(&self, date: WallTime) -> impl Iterator<Item = JobProblem> {
        let mut gave_up = Vec::new();
        let mut failing = Vec::new();
        let mut retrying = Vec::new();
        let mut missed = Vec::new();
        for (name, entry) in self.summary.declared() {
            let for_run = |due| (name.clone(), format!(", due {due}"));
            gave_up.extend(entry.given_up().map(for_run));

            // A paused job cannot recover, and its operator knows of it.
            let active = if entry.pause().is_none() { Some(entry) } else { None };
            if active.is_some() && self.keeps_failing(name, entry) {
                failing.push((name.clone(), String::new()));
            }
            if let Some(Loss { due, reason, .. }) = active.and_then(unresolved_miss) {
                missed.push((name.clone(), format!(", due {due}, {}", reason.code())));
            }

            let runs = active.into_iter().chain(entry.ordered.as_deref());
            let mut failed = runs.filter(|run| failures_in_run(run) >= RETRYING_FROM);
            retrying.extend(failed.find_map(Entry::unfinished).map(for_run));
        }

        let problems = [
            self.describe(ConditionKind::JobGaveUp, &gave_up, date),
            self.describe(ConditionKind::JobFailing, &failing, date),
            self.describe(ConditionKind::JobRetrying, &retrying, date),
            self.describe(ConditionKind::JobMissed, &missed, date),
        ];
        problems.into_iter().flatten()
    }

    /// Whether a continuous job (no `next`) failed twice, or a scheduled one in two runs in a row.
    fn keeps_failing(&self, name: &str, entry: &Entry) -> bool {
        if entry.next.is_none() {
            return entry.failures >= 2;
        }

        // More failures than this run has had means that an earlier run failed too. Until this
        // run's first attempt has ended, the previous finding stands.
        let was_failing = self.summary.has(ConditionKind::JobFailing, name);
        let has_failed_again = (1..entry.failures).contains(&failures_in_run(entry));
        entry.given_up().is_some() && (was_failing || has_failed_again)
    }

    /// Returns the jobs that this member declares, and the leader does not.
    fn undeclared_jobs(&self, work: &RunningWork) -> Vec<Affected> {
        // A leader without any jobs leaves the table as it is. A scheduled job then becomes
        // overdue, but a continuous one only fails to start in this term.
        let runs_jobs = self.leader_runs_jobs();

        let mut own = work.own_jobs();
        for (name, entry) in self.summary.declared() {
            if runs_jobs || entry.next.is_some() || entry.paused.is_some() {
                own.remove(name);
            }
        }
        own.into_iter().map(|name| (name, String::new())).collect()
    }

    /// Returns the jobs with a pause or an ordered run that the leader has not taken up.
    fn ignored_orders(&self, date: WallTime) -> Vec<Affected> {
        let Some(Term(term)) = self.summary.leader_term else { return Vec::new() };

        // A leader that runs jobs stores the details of its attempts, so look for any in this term.
        let has_started_runs =
            self.summary.runs().filter_map(Entry::attempt_details).any(|last| last.term >= term);
        let backs_off = |run: &Entry| {
            let retry_at = run.attempt_details().and_then(|last| last.retry_at);
            retry_at.max(overdue::victim_awaited_until(run)) > Some(date)
        };

        let mut ignored = Vec::new();
        for (name, entry) in self.summary.declared() {
            let is_ready =
                entry.ordered.as_ref().is_some_and(|run| !backs_off(run) && !backs_off(entry));
            if entry.paused.as_ref().is_some_and(|pause| pause.term < term) {
                ignored.push((name.clone(), ", pause".to_owned()));
            } else if is_ready && !has_started_runs {
                ignored.push((name.clone(), ", ordered run".to_owned()));
            }
        }
        ignored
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
            && (kind != ConditionKind::JobOverdue
                || self.overdue.blocked.len() <= known.blocked.len())
            && (known.described_at..known.described_at + DETAIL_LIFETIME).contains(&date)
        {
            return Some(known.clone());
        }

        let parts = affected.iter().map(|(name, words)| format!("job {name}{words}"));
        let parts = shortened(parts, NAMED_JOBS_MAX);
        Some(JobProblem {
            kind,
            jobs,
            blocked: Vec::new(),
            detail: parts.join("; "),
            described_at: date,
        })
    }
}

impl Mismatch {
    /// Whether the grace is over. It starts only under a known leader, and runs through elections.
    fn has_lasted(&mut self, affected: &[Affected], now: Time, node: &Node) -> bool {
        if affected.is_empty() {
            self.since = None;
        } else if node.leader().is_some() {
            self.since.get_or_insert(now);
        }
        self.since.is_some_and(|since| now.since(since) >= MISMATCH_GRACE)
    }
}

/// Returns the latest missed due times, unless the job has recovered since.
fn unresolved_miss(entry: &Entry) -> Option<&Loss> {
    use Reason::{Delayed, Downtime, Overrun, Retrying};
    let mut losses = entry.lost.iter();
    let loss =
        losses.rfind(|loss| matches!(loss.reason, Overrun | Retrying | Downtime | Delayed))?;

    let Some(success) = entry.last_success() else {
        // A stored table may lack the history, although the job has had a success.
        let is_known = entry.success.is_none() && entry.run_details().is_some();
        return is_known.then_some(loss);
    };

    // A job that has outgrown its period succeeds between its misses.
    let period = entry.next?.since(entry.due?);
    let is_too_slow = success.ran_ms.is_some_and(|ms| Duration::from_millis(ms) > period);
    (success.due < loss.due || (loss.reason == Overrun && is_too_slow)).then_some(loss)
}

fn only_single_runs_failed(jobs: &JobSummary, work: &RunningWork) -> bool {
    // If a job has more failures than its run has starts, an earlier run failed too. Planned stops
    // add starts and can hide that, so `job_failing` is checked as well.
    let mut active = jobs.declared().filter(|(_, entry)| entry.pause().is_none());
    jobs.declared().any(|(_, entry)| entry.next.is_some())
        && jobs.problem(ConditionKind::JobFailing).is_none()
        && active.all(|(_, entry)| match entry.next {
            // All failures are earlier ones, so `job_failing` tells whether several runs had them.
            Some(_) if entry.given_up().is_some() && failures_in_run(entry) == 0 => true,
            Some(_) => entry.failures <= entry.starts(),
            None => entry.failures == 0 && has_moved_for_a_run(jobs, work),
        })
}

/// Whether a scheduled run explains this member's last failure. The table cannot tell, because it
/// does not count the crashes of a continuous job.
fn has_moved_for_a_run(jobs: &JobSummary, work: &RunningWork) -> bool {
    let Some(failure) = work.summary().last_failure else { return false };
    if failure.failure.is_death() {
        return false;
    }

    let mut scheduled = jobs.declared().filter(|(_, entry)| entry.next.is_some());
    scheduled.any(|(name, _)| failure.circumstances.jobs.contains(name))
}

/// The attempts of an unsuccessful run that have failed, timed out or crashed.
fn failures_in_run(run: &Entry) -> u32 {
    let stops = run.run_details().map_or(0, |details| details.stops);
    let is_last_excused =
        run.outcome == Some(Outcome::Running) || run.reason() == Some(Reason::Cancelled);
    run.starts().saturating_sub(stops).saturating_sub(u32::from(is_last_excused))
}
