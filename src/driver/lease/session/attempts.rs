//! Gives each attempt of a job a session of its own, below that of the work that schedules it. It
//! has its own progress and can be cancelled alone, and it shares the guard, so that the leadership
//! outlasts it.

use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use bytes::Bytes;

use super::{OwnedSession, Session};
use crate::driver::command::{Command, OnStall, WorkEnd};
use crate::driver::error::LossCause;
use crate::driver::lease::lease_cell::OnHandover;
use crate::types::Time;

impl OwnedSession {
    /// Starts a session below `parent`. Returns `None` if that has ended.
    pub(crate) fn of_attempt(
        parent: &Arc<Session>,
        on_handover: OnHandover,
        timeout: Option<(Duration, OnStall)>,
        sleep_limit: Option<Duration>,
    ) -> Option<OwnedSession> {
        let guard = parent.guard.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
        let stop_token = match on_handover {
            OnHandover::Stop => parent.stop_token.child_token(),
            OnHandover::Finish => parent.loss_token.child_token(),
        };

        let session = Arc::new(Session {
            parent: Some(parent.clone()),
            on_handover,
            sleep_limit,
            stop_token,
            loss_token: parent.loss_token.child_token(),
            ..Session::new(&parent.handle, guard, timeout, None)
        });
        // The parent logs a slow drain for all attempts.
        session.slow_drain_logged.store(true, Ordering::Relaxed);
        session.watch();
        Some(OwnedSession(session))
    }
}

impl Session {
    /// Makes this session invalid. It keeps the guard until its owner is dropped.
    pub(crate) fn cancel(&self) {
        self.invalidate(LossCause::WorkEnded);
    }

    /// Lets a handover proceed without waiting for the attempts that are stuck, whose number is
    /// `stuck`. Returns `false`, and does nothing, if no stop was requested or other work still
    /// runs.
    pub(crate) fn abandon_attempts(&self, stuck: usize) -> bool {
        // The count includes this session, which schedules the attempts.
        if self.lease.stop_cause().is_none() || self.running_work.count() > stuck + 1 {
            return false;
        }

        self.lease.end_drain();
        self.send(Command::Recheck);
        true
    }

    pub(crate) fn alive_at(&self) -> Time {
        self.liveness.alive_at()
    }

    pub(crate) fn work_end(&self) -> Option<&WorkEnd> {
        self.work_end.get()
    }

    /// The committed proclaimed value.
    pub(crate) fn proclaimed(&self) -> Bytes {
        self.handle.proclaimed.borrow().clone().unwrap_or_default()
    }

    pub(crate) fn set_job_table_problem(&self, problem: Option<String>) {
        self.running_work.set_job_table_problem(problem);
        self.send(Command::Recheck);
    }
}
