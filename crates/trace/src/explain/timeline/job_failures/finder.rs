//! Follows each job through the records, from its first failure to the record that ends them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::other_jobs::{ContinuousCount, OtherWork, Success};
use super::{BACKOFF_MAX, FailingJob, PROGRESS_LEAD, Sequel};
use crate::event::Event;
use crate::explain::timeline::codes::{OrderAction, Wait};
use crate::explain::timeline::leaderships::Leaderships;
use crate::explain::timeline::members::CLOCK_ERROR;
use crate::explain::timeline::runs::{End, Run};
use crate::explain::timeline::series::{PAIR_WITHIN, STREAK_WITHIN};
use crate::moment::Moment;
use crate::{Fact, JobAttempt, Name, OrderBy, Role, SignOfLife};
use hustings::internal::conditions::ConditionKind::{self, JobFailing, JobGaveUp, StorageSlow};

pub(super) struct Finder<'h> {
    known: Leaderships<'h>,
    found: Vec<FailingJob>,
    /// The jobs that are still failing, by name.
    open: BTreeMap<Name, FailingJob>,
    last_successes: BTreeMap<&'h Name, Moment>,
    other_work: OtherWork<'h>,
}

impl<'h> Finder<'h> {
    pub(super) fn new(known: Leaderships<'h>) -> Finder<'h> {
        Finder {
            known,
            found: Vec::new(),
            open: BTreeMap::new(),
            last_successes: BTreeMap::new(),
            other_work: OtherWork::default(),
        }
    }

    pub(super) fn finish(self) -> Vec<FailingJob> {
        let Finder { known, mut found, open, other_work, .. } = self;
        found.extend(open.into_values().map(|failing| failing.at_end(known)));
        found.order_by_key(|failing| failing.from);

        other_work.mark(&mut found, known.members.interval().unwrap_or_default());
        found
    }

    pub(super) fn apply(&mut self, event: &'h Event) {
        match &event.record.fact {
            Fact::JobAttempt(attempt) => {
                if attempt.has_succeeded() {
                    self.apply_success(event.at, attempt);
                } else if let Some(end) = End::of_failed(attempt) {
                    self.apply_failure(event, attempt, end);
                }

                // The first retry follows at once. A longer wait is reported, and so is its end.
                let Some(failing) = self.open.get_mut(&attempt.job) else { return };
                let is_retried = !attempt.gave_up && failing.failures.len() == 1;
                failing.retried_at = is_retried.then_some(event.at);
            }
            Fact::JobWaiting { job, waits_for, .. } => {
                let Some(failing) = self.open.get_mut(job) else { return };
                failing.retried_at = (*waits_for == Wait::Nothing.code()).then_some(event.at);
            }
            Fact::Condition(condition) if condition.holds => {
                for job in &condition.blocked_jobs {
                    self.apply_hang(event, job.clone());
                }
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

    fn apply_success(&mut self, at: Moment, attempt: &'h JobAttempt) {
        self.other_work.successes.push(Success { at, job: &attempt.job });
        self.last_successes.insert(&attempt.job, at);
        let Some(mut failing) = self.open.remove(&attempt.job) else { return };

        // The run that hung has ended, and shows when it began.
        let began = at.before(attempt.ran.unwrap_or_default());
        if let [(_, hang)] = &*failing.failures
            && !hang.has_exact_until
            && began < hang.until
        {
            failing.from = began;
        }
        self.found.push(failing.end(at));
    }

    fn apply_failure(&mut self, event: &Event, attempt: &JobAttempt, end: End) {
        let began = event.at.before(attempt.ran.unwrap_or_default());
        let silence = attempt.silent_for.unwrap_or_default();
        let surely_silent_from = event.at.before(silence.saturating_sub(BACKOFF_MAX));

        // Forget the progress that this failed attempt may have reported itself. Of a long attempt
        // only the last `PAIR_WITHIN` is discounted: its older progress was real work.
        if may_have_reported(attempt, silence) {
            let from = began.max(event.at.before(PAIR_WITHIN)).before(PROGRESS_LEAD);
            self.other_work.forget_progress(from, surely_silent_from);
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

    /// Whether a sign of life lists `kind`. `JobFailing` counts only if it is about `job`.
    fn reports(&self, at: Moment, sign: &SignOfLife, kind: ConditionKind, job: &Name) -> bool {
        if !sign.reports(kind) {
            return false;
        }
        if kind != JobFailing {
            return true;
        }

        // A condition that is known only from signs of life names no jobs.
        let mut held = self.known.conditions.during(at, at).filter(|it| it.is(kind));
        held.any(|it| it.jobs().is_empty() || it.jobs().contains(job))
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

        if let Some(ago) = sign.progress.last_ago {
            self.other_work.progress.push(at.before(ago));
        }
        if sign.continuous_jobs > 0 {
            self.other_work.continuous.push(ContinuousCount { at, jobs: sign.continuous_jobs });
        }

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

/// Whether a failed attempt ran long enough to report progress before its final `silence`.
fn may_have_reported(attempt: &JobAttempt, silence: Duration) -> bool {
    attempt.ran.is_some_and(|ran| ran > PROGRESS_LEAD && ran > silence + CLOCK_ERROR)
}
