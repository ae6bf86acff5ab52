//! Finds the times in which a job kept failing. The work that schedules it runs on meanwhile.
//!
//! A recorded success ends a scheduled job's failures. A continuous job's recovery is inferred from
//! signs of life, the members' periodic status reports. Failures that are no longer reported count
//! as over after `PAIR_WITHIN` (15 s) for a continuous job, and after `STREAK_WITHIN` (10 min) for
//! a scheduled one. An attempt that hangs is stored as a `Run` without `has_exact_until`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::codes::{OrderAction, Wait};
use super::conditions::Reported;
use super::leaderships::Leaderships;
use super::members::CLOCK_ERROR;
use super::runs::{End, Run};
use super::series::{PAIR_WITHIN, STREAK_WITHIN};
use crate::event::Event;
use crate::moment::Moment;
use crate::{Fact, JobAttempt, Name, OrderBy, Role, SignOfLife};
use hustings::internal::conditions::ConditionKind::{
    self, JobFailing, JobGaveUp, JobOverdue, StorageSlow, WorkStuck,
};

/// The longest delay that is expected before failed work restarts.
pub(crate) const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// How much too early progress can be dated: by one lease renewal, if the work runs in a client of
/// the socket of `hustings run`.
const PROGRESS_LEAD: Duration = Duration::from_millis(1500);

/// The time from a job's first failed attempt until its next success.
#[derive(Debug)]
pub(crate) struct FailingJob {
    pub(crate) job: Name,
    pub(crate) from: Moment,
    pub(crate) until: Moment,
    /// The last time before `from` at which it is known to have worked; zero if there is none.
    pub(crate) worked_until: Moment,
    pub(crate) sequel: Sequel,
    /// The failed attempts, each with the index of its era (leadership). There is at least one.
    pub(crate) failures: Vec<(usize, Run)>,
    /// Whether only this job failed: another one worked meanwhile.
    pub(crate) others_worked: bool,
    /// The first success of any job after the last failure of this one, if it is continuous.
    pub(crate) next_success: Option<Moment>,
    /// The times in which its attempts reported no progress.
    silences: Vec<(Moment, Moment)>,
    /// A continuous job records no success.
    is_continuous: bool,
    /// Whether the leader has reported that a run gave up.
    has_given_up: bool,
    /// Since when the next attempt of a scheduled job has run, if the records show that it does.
    retried_at: Option<Moment>,
}

/// The state of a job after its last recorded failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sequel {
    StillFailing,
    Recovered,
    /// Its retry still runs, and has clearly outlasted the attempts that failed.
    Retrying,
    /// A leader followed whose records are missing.
    Unrecorded,
}

struct Finder<'h> {
    known: Leaderships<'h>,
    found: Vec<FailingJob>,
    /// The jobs that are still failing, by name.
    open: BTreeMap<Name, FailingJob>,
    successes: Vec<(Moment, &'h Name)>,
    last_successes: BTreeMap<&'h Name, Moment>,
    /// The times of reported progress that no failed attempt accounts for. Progress names no job,
    /// so only these times show that another job worked.
    progress: Vec<Moment>,
    /// The number of continuous jobs that ran at a leader's sign of life.
    continuous: Vec<(Moment, u64)>,
}

pub(crate) fn failing_jobs(known: Leaderships<'_>) -> Vec<FailingJob> {
    let mut finder = Finder {
        known,
        found: Vec::new(),
        open: BTreeMap::new(),
        successes: Vec::new(),
        last_successes: BTreeMap::new(),
        progress: Vec::new(),
        continuous: Vec::new(),
    };
    known.events.iter().for_each(|event| finder.apply(event));

    let Finder { mut found, open, successes, progress, continuous, .. } = finder;
    found.extend(open.into_values().map(|failing| failing.at_end(known)));
    found.order_by_key(|failing| failing.from);
    mark_lone_failures(&mut found, &successes, &progress);
    mark_failures_beside_continuous(&mut found, &continuous, known.members.interval());
    found
}

impl<'h> Finder<'h> {
    fn apply(&mut self, event: &'h Event) {
        match &event.record.fact {
            Fact::JobAttempt(attempt) => {
                self.apply_attempt(event, attempt);

                // The first retry follows at once. A longer wait is reported, and so is its end.
                let Some(failing) = self.open.get_mut(&attempt.job) else { return };
                let is_retried = !attempt.gave_up && failing.failures.len() == 1;
                failing.retried_at = is_retried.then_some(event.at);
            }
            Fact::JobWaiting { job, waits_for, .. } => {
                let Some(failing) = self.open.get_mut(job) else { return };
                failing.retried_at = (*waits_for == Wait::Nothing.code()).then_some(event.at);
            }
            Fact::Condition(details) if details.holds => {
                details.blocked_jobs.iter().for_each(|job| self.apply_hang(event, job.clone()));
            }
            // No success will end these failures, because nothing is retried.
            Fact::JobOrdered { job, action, .. }
                if matches!(OrderAction::of(action), OrderAction::Pause | OrderAction::Cancel) =>
            {
                let Some(failing) = self.open.remove(job) else { return };
                self.found.push(failing.end(event.at));
            }
            Fact::Alive(sign) if sign.role == Role::Leader || !self.open.is_empty() => {
                self.apply_sign(event.at, sign);
            }
            _ => {}
        }
    }

    fn apply_attempt(&mut self, event: &'h Event, attempt: &'h JobAttempt) {
        let began = event.at.before(attempt.ran.unwrap_or_default());
        if attempt.has_succeeded() {
            self.successes.push((event.at, &attempt.job));
            self.last_successes.insert(&attempt.job, event.at);
            let Some(mut failing) = self.open.remove(&attempt.job) else { return };
            // The run that hung has ended, and shows when it began.
            if let [(_, hang)] = &*failing.failures
                && !hang.has_exact_until
                && began < hang.until
            {
                failing.from = began;
            }
            return self.found.push(failing.end(event.at));
        }

        let Some(end) = End::of_failed(attempt) else { return };

        // Forget the progress that this failed attempt may have reported itself. Of a long attempt
        // only the last `PAIR_WITHIN` is discounted: its older progress was real work.
        let silence = attempt.silent_for.unwrap_or_default();
        let surely_silent_from = event.at.before(silence.saturating_sub(BACKOFF_MAX));
        if attempt.ran.is_some_and(|ran| ran > PROGRESS_LEAD && ran > silence + CLOCK_ERROR) {
            let accounted = began.max(event.at.before(PAIR_WITHIN)).before(PROGRESS_LEAD);
            let recent =
                self.progress.split_off(self.progress.partition_point(|at| *at < accounted));
            self.progress.extend(recent.into_iter().filter(|at| *at > surely_silent_from));
        }

        // A continuous job may have worked for days. So it counts as down only from its failure, or
        // after a timeout from the start of its silence.
        let is_continuous = attempt.due.is_none();
        let from = if is_continuous { event.at.before(silence) } else { began };
        let run = Run {
            has_start: !is_continuous && attempt.ran.is_some(),
            waited: attempt.ran,
            has_died: attempt.has_died,
            ..Run::new(from, event.at, end)
        };
        self.add_failure(event, attempt.job.clone(), run, is_continuous);
        if let Some(failing) = self.open.get_mut(&attempt.job) {
            failing.silences.push((surely_silent_from, event.at));
        }
    }

    /// A job without a timeout never fails. Its hang shows only in the next run, which is overdue.
    fn apply_hang(&mut self, event: &Event, job: Name) {
        // On a slow disk, a run that has ended still waits for its commit.
        let mut held = self.known.conditions.during(event.at, event.at);
        let awaits_disk = held.any(|it| it.is(StorageSlow) && it.node == *event.node());
        if awaits_disk || self.open.contains_key(&job) {
            return;
        }

        // A leader that resumes from a pause judges its outdated job table before it hears of its
        // successor.
        let latest = self.known.eras_until(event.at).last();
        if latest.is_some_and(|era| era.leader != *event.node()) {
            return;
        }

        let success = self.last_successes.get(&job).copied();
        let run = Run::new(success.unwrap_or(event.at), event.at, End::Stalled);
        let hang = Run { has_start: false, has_exact_until: false, ..run };
        self.add_failure(event, job, hang, false);
    }

    fn add_failure(&mut self, event: &Event, job: Name, run: Run, is_continuous: bool) {
        let begun = self.known.eras_until(event.at);
        let Some(era) = begun.iter().rposition(|era| era.leader == *event.node()) else { return };

        let success = self.last_successes.get(&job).copied().unwrap_or_default();
        let failing = self.open.entry(job.clone()).or_insert_with(|| FailingJob {
            job: job.clone(),
            from: run.from,
            until: run.until,
            worked_until: if is_continuous { run.from } else { success },
            sequel: Sequel::StillFailing,
            failures: Vec::new(),
            others_worked: false,
            next_success: None,
            silences: Vec::new(),
            has_given_up: false,
            retried_at: None,
            is_continuous,
        });
        failing.until = event.at;
        // The timeout of a run that was known to hang is no second failure.
        failing.failures.pop_if(|(_, hang)| !hang.has_exact_until);
        failing.failures.push((era, Run { job: Some(job), ..run }));
    }

    fn reports(&self, at: Moment, sign: &SignOfLife, kind: ConditionKind, job: &Name) -> bool {
        let names_job = |it: &Reported| it.jobs().is_empty() || it.jobs().contains(job);
        sign.reports(kind)
            && (kind != JobFailing
                || self.known.conditions.during(at, at).any(|it| it.is(kind) && names_job(it)))
    }

    /// Ends or extends the open failures by a sign of life of the leader, or of a follower if the
    /// leader has no records.
    fn apply_sign(&mut self, at: Moment, sign: &SignOfLife) {
        let members = self.known.members;
        let is_unrecorded =
            sign.leader.as_ref().is_some_and(|leader| members.processes(leader).is_empty());
        if sign.role != Role::Leader && !is_unrecorded {
            return;
        }
        self.progress.extend(sign.progress.last_ago.map(|ago| at.before(ago)));
        self.continuous.extend((sign.continuous_jobs > 0).then_some((at, sign.continuous_jobs)));

        for (job, mut failing) in std::mem::take(&mut self.open) {
            // The failures go on in lines that a journal has omitted.
            if members.hides_failures(at.before(sign.interval), at)
                && members.hides_failures(failing.until, failing.until.after(STREAK_WITHIN))
            {
                failing.until = at;
            }

            if is_unrecorded && at.since(failing.until) > PAIR_WITHIN && !sign.reports(JobGaveUp) {
                self.found.push(FailingJob { sequel: Sequel::Unrecorded, ..failing });
            } else if failing.goes_on(at, |kind| self.reports(at, sign, kind, &job)) {
                self.open.insert(job, failing);
            } else {
                self.found.push(failing.recover(at));
            }
        }
    }
}

/// Sets `others_worked` where another job succeeded or made progress during the failures.
fn mark_lone_failures(all: &mut [FailingJob], successes: &[(Moment, &Name)], progress: &[Moment]) {
    let mut by_job = BTreeMap::<Name, Vec<(Moment, Moment)>>::new();
    for failing in &*all {
        by_job.entry(failing.job.clone()).or_default().push((failing.from, failing.until));
    }

    for failing in all {
        let fails_too = |job: &Name| {
            let times = by_job.get(job).map_or(&[][..], Vec::as_slice);
            let next = times.get(times.partition_point(|(_, until)| *until < failing.from));
            next.is_some_and(|(from, _)| *from <= failing.until)
        };
        let later = &successes[successes.partition_point(|(at, _)| *at <= failing.from)..];
        let mut meanwhile = later.iter().take_while(|(at, _)| *at < failing.until);

        // Jobs that share a fault begin to fail, and recover, one after the other. So the success
        // of a job that fails too counts only far from both ends.
        let is_midway =
            |at: Moment| at.since(failing.from).min(failing.until.since(at)) > 2 * BACKOFF_MAX;
        failing.others_worked = meanwhile.any(|(at, job)| !fails_too(job) || is_midway(*at))
            || failing.saw_progress(progress);

        if failing.is_continuous
            && let Some((_, last)) = failing.failures.last()
        {
            failing.next_success = later.iter().map(|(at, _)| *at).find(|at| *at > last.until);
        }
    }
}

/// Sets `others_worked` where more continuous jobs ran than were failing. They record no success,
/// and need not report progress. `interval` is that of the signs of life, which count them.
fn mark_failures_beside_continuous(
    all: &mut [FailingJob],
    counts: &[(Moment, u64)],
    interval: Option<Duration>,
) {
    let mut by_job = BTreeMap::<Name, Vec<(Moment, Moment)>>::new();
    for failing in all.iter().filter(|it| it.is_continuous) {
        by_job.entry(failing.job.clone()).or_default().push((failing.from, failing.until));
    }

    for failing in all {
        // A brief failure may lie between two signs of life.
        let margin = interval.unwrap_or_default();
        let (from, until) = (failing.from, failing.until.max(failing.from.after(margin)));
        let from = from.min(failing.until.before(margin));

        let overlaps = |times: &&Vec<(Moment, Moment)>| {
            let next = times.get(times.partition_point(|(_, end)| *end < from));
            next.is_some_and(|(start, _)| *start <= until)
        };
        let failed = by_job.values().filter(overlaps).count() as u64;
        let later = counts[counts.partition_point(|(at, _)| *at < from)..].iter();
        failing.others_worked |= later.take_while(|(at, _)| *at <= until).any(|it| it.1 > failed);
    }
}

impl FailingJob {
    /// Ends failures that no record has ended. They last until the end of the evidence, unless a
    /// retry has run for much longer than any attempt took to fail.
    fn at_end(self, known: Leaderships<'_>) -> FailingJob {
        let end = known.span().1;
        let longest = self.failures.iter().map(|(_, run)| run.lasted()).max().unwrap_or_default();
        let era = known.eras.last().filter(|era| era.until.is_none() && era.runs.is_open());
        let is_reported = known.conditions.open().any(|it| it.jobs().contains(&self.job));

        match self.retried_at.zip(era.and_then(|era| era.work_began)) {
            Some((retried, began))
                if !self.is_continuous
                    && !is_reported
                    && end.since(retried.max(began)) > 2 * longest + BACKOFF_MAX =>
            {
                FailingJob { sequel: Sequel::Retrying, ..self }
            }
            _ => FailingJob { until: end, ..self },
        }
    }

    /// Applies a leader's sign of life, and returns whether the job is still failing. That has a
    /// time limit, since a job that is no longer declared never succeeds again.
    fn goes_on(&mut self, at: Moment, reports: impl Fn(ConditionKind) -> bool) -> bool {
        if self.is_continuous {
            if reports(WorkStuck) {
                self.until = at;
            }
            return reports(JobFailing) || at.since(self.until) <= PAIR_WITHIN;
        }

        // Only a success ends the condition `JobGaveUp`. Its end therefore shows a success whose
        // span was not sampled.
        let had_given_up = std::mem::replace(&mut self.has_given_up, reports(JobGaveUp));
        if had_given_up && !self.has_given_up {
            return false;
        }

        if self.has_given_up || reports(JobOverdue) {
            self.until = at;
        }
        at.since(self.until) <= STREAK_WITHIN
    }

    fn end(self, until: Moment) -> FailingJob {
        FailingJob { until, sequel: Sequel::Recovered, ..self }
    }

    /// Ends the failures without a recorded success, no later than `at`, and estimates both ends.
    /// `wait` is the longest time that a retry took to fail. The fault may have begun that long
    /// before the first failure, and lasted for a backoff and that long after the last.
    fn recover(self, at: Moment) -> FailingJob {
        let between = self.failures.iter().skip(1).filter_map(|(_, run)| run.waited);
        let wait = between.max().unwrap_or_default();
        let first = self.failures[0].1.until;
        let backoff = self.until.since(first).clamp(BACKOFF_MAX / 5, BACKOFF_MAX);
        let until = self.until.after(backoff + wait).min(at);
        FailingJob { from: self.from.min(first.before(wait)), ..self }.end(until)
    }

    /// Whether other work reported progress while this job was surely down.
    fn saw_progress(&self, progress: &[Moment]) -> bool {
        let (_, first) = &self.failures[0];
        let (_, last) = &self.failures[self.failures.len() - 1];
        let until = if last.has_exact_until { last.from } else { self.until.before(PROGRESS_LEAD) };
        self.silences.iter().chain([&(first.until, until)]).any(|(from, until)| {
            progress.get(progress.partition_point(|at| at <= from)).is_some_and(|at| at < until)
        })
    }
}
