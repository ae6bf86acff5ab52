//! The parts of a session that only jobs need: child sessions for their attempts, and the
//! scheduler's access to an attempt's state and to the job table.
//!
//! The job scheduler runs in a session. Each attempt gets a child, which has its own progress
//! timeout and can be cancelled alone.
//!
//! All sessions of a term share one guard. The driver learns that the work has ended only when the
//! last reference is dropped. So a handover waits for every attempt, up to the drain limit, even if
//! the scheduler has returned.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;

use crate::member::work::choices::OnStall;
use crate::member::work::end_state::EndState;
use crate::member::work::lease_cell::OnHandover;
use crate::member::work::link::Message;
use crate::member::work::loss_cause::LossCause;
use crate::member::work::news::WorkEnd;
use crate::member::work::session::own_time::{Limit, OwnTime};
use crate::member::work::session::{OwnedSession, Session};
use crate::raft::types::Time;

/// The times that apply to one attempt.
pub(crate) struct AttemptLimits {
    /// The timeout at which the scheduler cancels it.
    pub(crate) own: Option<Limit>,
    /// The longest time without progress that the watchdog allows, and its action after that.
    pub(crate) watchdog: Option<(Duration, OnStall)>,
    /// A longer sleep is logged, because it would count as a stall.
    pub(crate) sleep: Option<Duration>,
    /// The time that open requests get, if it serves them.
    pub(crate) finish: Option<Duration>,
}

impl OwnedSession {
    /// Starts a session below `parent`. Returns `None` if that has ended.
    pub(crate) fn of_attempt(
        parent: &Arc<Session>,
        job: &str,
        name: String,
        on_handover: OnHandover,
        limits: &AttemptLimits,
    ) -> Option<OwnedSession> {
        let guard = parent.guard.lock().clone()?;
        // The parent's stop token fires when a handover begins, and its loss token only when the
        // lease is gone. A scheduled run that was asked to stop could return half done, and count
        // as a success. The scheduler tells a continuous job when to stop.
        let lost = parent.ending.loss_token();

        // The `None` is the `owner` field, which only a session of `campaign` needs.
        let session = Arc::new(Session {
            parent: Some(parent.clone()),
            id: parent.id,
            job: Some(job.to_owned()),
            attempt_name: Some(name),
            on_handover,
            sleep_limit: limits.sleep,
            own_time: OwnTime::new(limits.own),
            finish_limit: limits.finish,
            ending: EndState::below(lost, lost),
            ..Session::new(&parent.link, guard, limits.watchdog, None)
        });

        let mut purpose = session.liveness.purpose();
        purpose.job = Some(job.to_owned());
        purpose.must_progress = limits.sleep.is_some();
        purpose.is_run = on_handover == OnHandover::Finish;
        drop(purpose);

        // Waiting for requests is no silence, however long it lasts.
        if on_handover == OnHandover::StopLast {
            session.liveness.renew(Time::NEVER);
        }

        // The parent logs a slow drain for all attempts.
        session.slow_drain_logged.store(true, Ordering::Relaxed);
        // The watchdog thread checks its lease and its progress from now on.
        session.watch();
        Some(OwnedSession(session))
    }
}

impl Session {
    /// Makes this session invalid. It keeps the guard until its owner is dropped.
    pub(crate) fn cancel(&self) {
        self.invalidate(LossCause::WorkEnded);
    }

    /// Records that this attempt has exceeded its timeout. After a stop has begun, that says nothing
    /// about the application, which may be busy with its own shutdown.
    pub(crate) fn record_timeout(&self, now: Time) {
        if self.lease.stop_cause().is_none() {
            self.link.running_work.record_timeout(now);
        }
    }

    /// Whether this is the session of a scheduler, and not that of the application's own code.
    pub(crate) fn runs_jobs(&self) -> bool {
        self.scheduler.lock().strong_count() > 0
    }

    /// Returns the term's claim to the job table, unless another scheduler or its attempts hold it.
    pub(crate) fn claim_jobs(&self) -> Option<Arc<tokio::sync::OwnedMutexGuard<()>>> {
        let claim = Arc::new(self.lease.scheduler.clone().try_lock_owned().ok()?);
        *self.scheduler.lock() = Arc::downgrade(&claim);
        self.liveness.purpose().is_scheduler = true;
        Some(claim)
    }

    /// Counts this session as plain work again, since the application's own code may follow its
    /// scheduler.
    pub(crate) fn return_to_application(&self) {
        self.liveness.purpose().is_scheduler = false;
    }

    /// Lets a handover proceed without waiting for the stuck attempts, which `stuck` counts.
    /// Returns `false`, and does nothing, if no stop was requested or other work still runs.
    pub(crate) fn abandon_attempts(&self, stuck: usize) -> bool {
        // The count includes this session, which schedules the attempts.
        if self.lease.stop_cause().is_none() || self.link.running_work.count() > stuck + 1 {
            return false;
        }

        // Bring the drain limit forward to now, and wake the driver to act on it.
        self.lease.end_drain();
        self.send(Message::Changed);
        true
    }

    /// When the work last reported progress, or else when it began.
    pub(crate) fn alive_at(&self) -> Time {
        self.liveness.alive_at()
    }

    /// The work's outcome, if one is known before the session ends.
    pub(crate) fn work_end(&self) -> Option<&WorkEnd> {
        self.work_end.get()
    }

    /// The committed proclaimed value, in which the scheduler stores the job table.
    pub(crate) fn proclaimed(&self) -> Bytes {
        self.link.proclaimed.borrow().clone().unwrap_or_default()
    }

    /// Sets or clears the text of the condition `job_table`, and wakes the driver to publish it.
    pub(crate) fn set_job_table_problem(&self, problem: Option<String>) {
        self.link.running_work.set_job_table_problem(problem);
        self.send(Message::Changed);
    }
}
