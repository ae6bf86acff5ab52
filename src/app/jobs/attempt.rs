//! One attempt of a job: the handle for whoever runs it, and the scheduler's record of it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use humantime::format_duration;
use tokio::sync::mpsc::UnboundedSender;

use super::log;
use super::machine::{End, Start};
use super::plan::Plan;
use super::span::AttemptSpan;
use super::store::Claim;
use crate::member::elector::{Leadership, WorkFailure};
use crate::member::work::choices::OnStall;
use crate::member::work::lease_cell::OnHandover;
use crate::member::work::loss_cause::LossCause;
use crate::member::work::news::WorkEnd;
use crate::member::work::running::Overrun;
use crate::member::work::session::attempts::AttemptLimits;
use crate::member::work::session::own_time::{Limit, OWN_TIME_DEFAULT};
use crate::member::work::session::{OwnedSession, Session};
use crate::observe::job_table::{Outcome, Reason, WallTime};
use crate::raft::types::{Time, TraceContext};

/// The permission to run one attempt. The leadership lasts until it is ended or dropped.
#[derive(Debug)]
#[non_exhaustive]
pub struct Attempt {
    /// The job's position in the plan.
    pub job: usize,
    /// The attempt's number, from 1.
    pub number: u32,
    /// Its leadership, which loses the lease when the attempt is cancelled.
    pub lead: Leadership,
    /// The context of its span.
    pub context: TraceContext,
    /// The longest time that it may show no progress.
    pub work_timeout: Option<Duration>,
    pub(super) due: Option<WallTime>,
    pub(super) span: AttemptSpan,
    is_cancelled_by_order: Arc<AtomicBool>,
    ending: Ending,
    endings: UnboundedSender<(usize, Ending)>,
    /// Keeps the attempt's leadership valid, and other schedulers out of this term.
    owner: Option<(OwnedSession, Claim)>,
}

/// How the code of an attempt ended.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Ending {
    /// It returned without an error.
    Returned,
    /// It failed.
    Failed(WorkFailure),
    /// It failed, and asks for no retry.
    GaveUp(WorkFailure),
    /// It returned without an error, but a part of its work was cut off. It is not retried, because
    /// that would repeat the part that is done, and end in the same way.
    Unfinished(WorkFailure),
    /// It was ended from outside.
    Interrupted,
    /// Whatever ran it has gone, for this reason if one is known. It may have ended in any way.
    Unseen(Option<WorkFailure>),
    /// It is certain that it never began.
    NotStarted,
    /// It returned without an error, but only after something else had asked it to stop.
    Late,
}

/// The scheduler's record of an attempt. Dropping it cancels the attempt.
#[derive(Debug)]
pub(super) struct Running {
    pub(super) start: Start,
    pub(super) span: AttemptSpan,
    session: Arc<Session>,
    began_at: Time,
    limit: Option<Limit>,
    /// The longest time without progress in the set-up, if it has one.
    set_up_limit: Option<Duration>,
    /// The timeout of a consumer, which is a continuous job that declares one.
    consumer_timeout: Option<Duration>,
    /// When a waiting move asked it to stop.
    asked_at: Option<Time>,
    /// When a continuous job that was asked to stop is cancelled.
    stop_by: Time,
    /// Why it was cancelled.
    cancellation: Option<Reason>,
    /// Shared with the `Attempt`. An order can follow a timeout.
    is_cancelled_by_order: Arc<AtomicBool>,
    /// Its last progress before it timed out.
    silent_since: Option<Time>,
    /// It was in progress when a handover began.
    pub(super) is_awaited: bool,
    pub(super) stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Stage {
    Running,
    Cancelled {
        at: Time,
    },
    /// It has not ended although it was cancelled. Its outcome is recorded.
    Stuck {
        since: Time,
        /// It is only overdue if the scheduler could not wait for its own time.
        overrun: Overrun,
    },
}

impl Attempt {
    /// The due time in milliseconds since 1970; `None` for a continuous job.
    #[must_use]
    pub fn due_ms(&self) -> Option<u64> {
        self.due.map(|due| due.0)
    }

    /// The due time in RFC 3339.
    #[must_use]
    pub fn due_text(&self) -> Option<String> {
        self.due.map(|due| due.to_string())
    }

    /// When its timeout passes or has passed; `None` if it has none. An operator's `cancel` counts
    /// as its timeout.
    #[must_use]
    pub fn times_out_at(&self) -> Option<Time> {
        self.lead.session.times_out_at()
    }

    /// Whether an operator has cancelled it.
    #[must_use]
    pub fn is_cancelled_by_order(&self) -> bool {
        self.is_cancelled_by_order.load(Ordering::Relaxed)
    }

    /// Records a client's descriptions of database sessions that may block the attempt, one on each
    /// line. Its failure then names those sessions, if it times out.
    pub fn record_blockers(&self, descriptions: &str) {
        // The table, which stands before the tab, is not known.
        let lines = descriptions.lines().flat_map(|line| ["\t", line, "\n"]).collect();
        let session = &self.lead.session;
        session.fences.record_blockers(session.lease.now(), lines);
    }

    /// Reports that the code has ended. Dropping the attempt reports [`Ending::Unseen`].
    pub fn end(mut self, ending: Ending) {
        self.ending = ending;
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        // Its leadership is invalid before a retry can start.
        self.owner = None;
        let _ = self.endings.send((self.job, self.ending.clone()));
    }
}

impl Running {
    /// Begins an attempt under `lead`. Returns `None` if that leadership has ended.
    pub(super) fn begin(
        lead: &Leadership,
        plan: &Plan,
        start: Start,
        span: &AttemptSpan,
        claim: Claim,
        endings: UnboundedSender<(usize, Ending)>,
    ) -> Option<(Running, Attempt)> {
        let serving = plan.jobs[start.job].serving;
        let is_exempt = plan.ignores_work_timeout || serving.is_some();
        let work_timeout = if is_exempt { None } else { lead.session.timeout };
        let limit = match (plan.jobs[start.job].timeout, work_timeout) {
            (Some(timeout), _) if start.due.is_some() => Some(Limit::Duration(timeout)),
            (Some(timeout), _) | (None, Some((timeout, OnStall::HandOver))) => {
                Some(Limit::Silence(timeout))
            }
            (None, _) => None,
        };

        if limit.is_none() && work_timeout.is_none() && start.attempt == 1 {
            log::unlimited_run(&lead.session, &plan.jobs[start.job]);
        }

        // The watchdog thread moves leadership if the job blocks the scheduler's thread too.
        let watchdog_timeout = match limit {
            Some(Limit::Duration(limit) | Limit::Silence(limit)) => {
                Some((limit.saturating_add(lead.session.cancel_limit()), OnStall::HandOver))
            }
            None => work_timeout,
        };
        let silence_limit = match limit {
            Some(Limit::Silence(limit)) => Some(limit),
            Some(Limit::Duration(_)) => None,
            None => work_timeout.map(|(limit, _)| limit),
        };

        let on_handover = match (start.due, serving) {
            (Some(_), _) => OnHandover::Finish,
            (None, Some(_)) => OnHandover::StopLast,
            (None, None) => OnHandover::StopAfterRuns,
        };
        let job = &plan.jobs[start.job].name;
        let name = log::describe(job, start.due, start.attempt);
        let limits = AttemptLimits {
            own: limit,
            watchdog: watchdog_timeout,
            sleep: silence_limit,
            finish: serving.map(|serving| serving.finish_limit),
        };
        let owner = OwnedSession::of_attempt(&lead.session, job, name, on_handover, &limits)?;

        let session = owner.session().clone();
        let is_cancelled_by_order = Arc::new(AtomicBool::new(false));
        let attempt = Attempt {
            job: start.job,
            number: start.attempt,
            lead: Leadership::non_owning(session.clone(), lead.handle.clone(), lead.started_when()),
            context: span.context(),
            work_timeout: silence_limit,
            due: start.due,
            span: span.clone(),
            is_cancelled_by_order: is_cancelled_by_order.clone(),
            ending: Ending::Unseen(None),
            endings,
            owner: Some((owner, claim)),
        };
        let set_up_default = match lead.session.timeout {
            Some((timeout, OnStall::HandOver)) => timeout,
            _ => OWN_TIME_DEFAULT,
        };
        let set_up = serving.filter(|it| it.has_set_up);
        let running = Running {
            consumer_timeout: plan.jobs[start.job].consumer_timeout(),
            asked_at: None,
            began_at: session.lease.now(),
            start,
            span: span.clone(),
            session,
            limit,
            set_up_limit: set_up.map(|it| it.set_up_limit.unwrap_or(set_up_default)),
            stop_by: Time::NEVER,
            cancellation: None,
            is_cancelled_by_order,
            silent_since: None,
            is_awaited: false,
            stage: Stage::Running,
        };
        Some((running, attempt))
    }

    pub(super) fn stuck_since(&self) -> Option<Time> {
        match self.stage {
            Stage::Stuck { since, .. } => Some(since),
            _ => None,
        }
    }

    pub(super) fn is_overdue(&self) -> bool {
        matches!(self.stage, Stage::Stuck { overrun: Overrun::Overdue, .. })
    }

    /// Whether the handover for another attempt, which got stuck at `stuck_at`, waits for this one.
    ///
    /// A run that began after `stuck_at` is awaited only on its last attempt, or the wait might
    /// never end. Otherwise it gets the drain limit, and its retry starts on the next leader before
    /// anything is stuck there.
    pub(super) fn delays_handover(&self, stuck_at: Time, now: Time) -> bool {
        let Some(since) = self.run_began_at() else { return false };

        let is_recent = now.since(stuck_at) < OWN_TIME_DEFAULT;
        if since <= stuck_at {
            is_recent || self.limit.is_some()
        } else {
            is_recent && self.start.is_last_attempt
        }
    }

    /// When the attempt moves on to the next stage, unless it ends or makes progress.
    /// `is_stopping`: leadership is about to move, which waits for no cancelled work's own time.
    pub(super) fn deadline(&self, is_stopping: bool) -> Time {
        match (self.stage, self.limit) {
            (Stage::Running, Some(Limit::Duration(limit))) => self.began_at + limit,
            (Stage::Running, Some(Limit::Silence(limit))) => {
                self.stop_by.min(self.session.alive_at() + limit)
            }
            (Stage::Running, None) => {
                self.stop_by.min(self.set_up_deadline().unwrap_or(Time::NEVER))
            }
            (Stage::Cancelled { at }, _) => {
                // A process that another run blocks cannot even learn of the cancellation.
                let cancelled_at = at.max(self.session.may_block_until());
                match is_stopping {
                    true => cancelled_at + self.session.cancel_limit(),
                    false => self.session.stuck_at(cancelled_at),
                }
            }
            (Stage::Stuck { .. }, _) => Time::NEVER,
        }
    }

    /// When its set-up times out, while that runs.
    pub(super) fn set_up_deadline(&self) -> Option<Time> {
        Some(self.session.set_up_alive_at()? + self.set_up_limit?)
    }

    pub(super) fn awaits_set_up(&self) -> bool {
        self.set_up_limit.is_some() && !self.session.has_set_up()
    }

    /// When it began, if it is a scheduled run that has not been cancelled.
    pub(super) fn run_began_at(&self) -> Option<Time> {
        (self.stage == Stage::Running && self.start.due.is_some()).then_some(self.began_at)
    }

    /// Since when an ordered move would have waited for it: a run's start, or a consumer's stop.
    pub(super) fn awaited_since(&self) -> Option<Time> {
        match self.stage {
            Stage::Stuck { .. } => None,
            _ if self.start.due.is_some() => Some(self.began_at),
            _ => self.asked_at,
        }
    }

    /// The time that an ordered move gives it to stop, if it is a consumer that can still end.
    pub(super) fn time_to_stop(&self) -> Option<Duration> {
        self.consumer_timeout.filter(|_| self.stuck_since().is_none())
    }

    /// When it is cancelled, if it is a continuous job that was asked to stop.
    pub(super) fn stop_by(&self) -> Option<Time> {
        (self.stop_by != Time::NEVER).then_some(self.stop_by)
    }

    /// Whether it is an attempt of a scheduled run that can still end.
    pub(super) fn is_live_run(&self) -> bool {
        self.start.due.is_some() && self.stuck_since().is_none()
    }

    pub(super) fn serves_requests(&self) -> bool {
        self.session.on_handover == OnHandover::StopLast
    }

    /// Whether it is a continuous job, other than that of the requests, and in no task's step.
    pub(super) fn is_between_steps(&self) -> bool {
        self.start.due.is_none() && !self.serves_requests() && !self.session.is_in_step()
    }

    /// Asks a continuous job to stop, and cancels it unless it has done so by `deadline`.
    pub(super) fn ask_to_stop(&mut self, deadline: Time) {
        if self.start.due.is_none() {
            self.session.ask_to_stop(LossCause::WorkEnded);
            self.stop_by = self.stop_by.min(deadline);
        }
    }

    /// The `limit` counts from the first request. A job that ignores it may go on reporting progress.
    pub(super) fn ask_to_stop_for_move(&mut self, now: Time, limit: Duration) {
        self.asked_at.get_or_insert(now);
        self.ask_to_stop(now + limit);
    }

    /// Cancels the attempt, which has passed its deadline.
    pub(super) fn time_out(&mut self, now: Time) {
        let lease = &self.session.lease;
        let reason = if now >= self.stop_by || lease.loss() == Some(LossCause::DrainLimit) {
            Reason::PlannedStop
        } else if lease.is_held(now) {
            Reason::TimedOut
        } else {
            // The lease ended first, as when the whole process was frozen. The job is not at fault.
            Reason::Crashed
        };

        if reason == Reason::TimedOut {
            self.session.record_timeout(now);
        }
        self.cancel(reason, now);
    }

    pub(super) fn cancel(&mut self, reason: Reason, now: Time) {
        if matches!(reason, Reason::TimedOut | Reason::Cancelled) {
            self.session.end_own_time(now);
        }
        self.is_cancelled_by_order.fetch_or(reason == Reason::Cancelled, Ordering::Relaxed);

        if self.cancellation.is_none() {
            self.silent_since = (reason == Reason::TimedOut).then(|| self.session.alive_at());
            self.session.cancel();
            self.cancellation = Some(reason);
            self.stage = Stage::Cancelled { at: now };
        }
    }

    /// Gives up on the attempt, which was cancelled at `cancelled_at`.
    pub(super) fn mark_stuck(&mut self, cancelled_at: Time, now: Time) {
        let has_time_left = now < self.session.stuck_at(cancelled_at);
        let overrun = if has_time_left { Overrun::Overdue } else { Overrun::Stuck };

        self.session.mark_overrun(overrun);
        self.stage = Stage::Stuck { since: now, overrun };
    }

    /// Returns the outcome, and the failure if any. `is_planned` says that a planned stop began.
    pub(super) fn judge(&self, ending: Ending, is_planned: bool) -> (End, Option<WorkFailure>) {
        let lease = &self.session.lease;
        let is_continuous = self.start.due.is_none();
        let is_final = matches!(ending, Ending::GaveUp(_) | Ending::Unfinished(_));
        let has_returned = matches!(ending, Ending::Returned | Ending::Late);
        let is_unseen = self.stuck_since().is_some()
            || matches!(ending, Ending::Unfinished(_) | Ending::Unseen(_));

        // A continuous job that goes on during a handover can still fail.
        let goes_on = lease.defers_stop() && matches!(ending, Ending::Failed(_));
        let is_stopping =
            self.session.was_asked_to_stop() || !(lease.holds(lease.now()) || goes_on);

        // Code that finds its leadership invalid may return early, so that is never a success.
        let (outcome, failure) = match ending {
            _ if self.cancellation == Some(Reason::TimedOut) => {
                (Outcome::TimedOut, Some(self.timeout_failure()))
            }
            _ if is_continuous && is_stopping => (Outcome::Stopped, None),
            _ if self.cancellation.is_some() || !lease.is_held(lease.now()) => {
                (Outcome::Interrupted, None)
            }
            Ending::Returned if is_continuous => {
                let text = "it returned, but a continuous job must run until it is asked to stop";
                (Outcome::Failed, Some(WorkFailure::of_error(text)))
            }
            Ending::Returned => (Outcome::Succeeded, None),
            Ending::Failed(failure) | Ending::GaveUp(failure) | Ending::Unfinished(failure) => {
                (Outcome::Failed, Some(failure))
            }
            Ending::Unseen(failure) => (Outcome::Interrupted, failure),
            Ending::Interrupted | Ending::NotStarted | Ending::Late => (Outcome::Interrupted, None),
        };

        let reason = self.cancellation.unwrap_or(match outcome {
            Outcome::Succeeded => Reason::Succeeded,
            Outcome::Failed => Reason::Failed,
            _ if is_planned || self.stop_by != Time::NEVER => Reason::PlannedStop,
            _ => Reason::Crashed,
        });
        let error = match &failure {
            Some(failure) => Some(WorkFailure::of_error(failure).to_string()),
            None if outcome == Outcome::Interrupted => self.interruption().map(str::to_owned),
            None => None,
        };

        let is_late = has_returned && !is_continuous && outcome != Outcome::Succeeded;
        let has_died = failure.as_ref().is_some_and(WorkFailure::is_death);
        let has_failed_run = outcome == Outcome::Failed && !is_continuous;
        let silent_since = self.silent_since.or(has_failed_run.then(|| self.session.alive_at()));
        let silent_for = silent_since.map(|since| lease.now().since(since));
        let end =
            End { outcome, reason, error, is_final, is_late, is_unseen, has_died, silent_for };
        (end, failure)
    }

    /// When it last reported progress, or else began. `None` if it need not report any.
    pub(super) fn alive_at(&self) -> Option<Time> {
        matches!(self.limit, Some(Limit::Silence(_))).then(|| self.session.alive_at())
    }

    /// Why the attempt was interrupted, if this member knows.
    fn interruption(&self) -> Option<&'static str> {
        let work_end = self.session.parent.as_ref().and_then(|parent| parent.work_end());
        if matches!(work_end, Some(WorkEnd::Failed(WorkFailure::Stalled))) {
            return Some("its process stopped responding: look for a blocking call in async code");
        }

        let lease = &self.session.lease;
        if lease.is_cut_off_for_exit() {
            return Some("`main` returned without waiting for it");
        }
        if lease.cut_off.is_cancelled() && lease.loss().is_none() {
            return Some("its tokio runtime was blocked");
        }

        Some(match lease.loss()? {
            LossCause::DrainLimit => "it outlasted the drain_limit of a handover",
            _ => "its leader lost the lease",
        })
    }

    pub(super) fn timeout_failure(&self) -> WorkFailure {
        let cause = match (self.limit, self.set_up_limit) {
            _ if self.cancellation != Some(Reason::TimedOut) => "it was cancelled".to_owned(),
            (Some(Limit::Duration(limit)), _) => {
                format!("it ran longer than {}", format_duration(limit))
            }
            (Some(Limit::Silence(limit)), _) => {
                format!("it showed no progress for {}", format_duration(limit))
            }
            (None, Some(limit)) => format!(
                "its set-up showed no progress for {} (if it needs longer, give the job a timeout)",
                format_duration(limit)
            ),
            (None, None) => "it was cancelled".to_owned(),
        };
        let stuck = if self.stuck_since().is_some() { ", and cannot be stopped" } else { "" };
        match self.session.fences.likeliest_blockers() {
            Some(blocker) => {
                WorkFailure::of_error(format!("{cause}{stuck}. Seen at the fence: {blocker}"))
            }
            None => WorkFailure::of_error(cause + stuck),
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.session.cancel();
    }
}
