//! Records the progress of work, so that a stall is noticed.
//!
//! A session's `Liveness` (`work/running.rs`) keeps two things apart: `renew` restarts its stall
//! timeout, and `reported` has the times of real progress, for reports.

use std::time::Duration;

use crate::member::work::lease_cell::OnHandover;
use crate::member::work::link::Message;
use crate::member::work::loss_cause::LossCause;
use crate::member::work::news::WorkEvent;
use crate::member::work::session::Session;
use crate::observe::job_table::WallTime;
use crate::observe::observer::HandoverReason;
use crate::observe::reports::{Progress, WorkResumed, WorkStalled};
use crate::observe::work_state::WorkFailure;
use crate::raft::types::Time;

impl Session {
    /// Records that work in this process has just made progress.
    pub(crate) fn record_progress(&self) {
        if self.serves_requests() {
            return self.renew_set_up();
        }

        let now = self.lease.now();
        self.liveness.renew(now);
        self.liveness.pace.record(now);
        self.root().liveness.reported.record_progress(now);
    }

    /// Records that a step of a task has just succeeded.
    #[cfg(feature = "agent")]
    pub(crate) fn record_step(&self) {
        if self.serves_requests() {
            return self.renew_set_up();
        }

        let now = self.lease.now();
        self.liveness.renew(now);

        // Without a timeout, work that never calls `alive` may be idle between its tasks. Readers
        // would take the time since its last step for a lack of progress.
        if self.liveness.purpose().must_progress || self.liveness.pace.last().is_some() {
            self.liveness.pace.record_step(now);
            self.root().liveness.reported.record_progress(now);
        }
    }

    fn renew_set_up(&self) {
        if let Some(alive_at) = &mut *self.set_up_alive_at.lock() {
            *alive_at = self.lease.now();
        }
    }

    /// Marks a step of a task as running, until the result is dropped. That puts off the condition
    /// `work_silent`, but no timeout.
    #[cfg(feature = "agent")]
    pub(crate) fn begin_step(&self) -> impl Send + Sync {
        struct RunningStep<'a> {
            session: &'a Session,
            delays_silence: bool,
        }

        impl Drop for RunningStep<'_> {
            fn drop(&mut self) {
                self.session.liveness.pace.end_step(self.delays_silence);
            }
        }

        let delays_silence = self.liveness.pace.begin_step(self.lease.now());
        RunningStep { session: self, delays_silence }
    }

    #[cfg(feature = "jobs")]
    pub(crate) fn is_in_step(&self) -> bool {
        self.liveness.pace.is_in_step()
    }

    /// Requests come as clients send them, so they say nothing about progress.
    pub(crate) fn serves_requests(&self) -> bool {
        self.on_handover == OnHandover::StopLast
    }

    /// Applies an event of work that `hustings run` supervises in another process.
    pub(crate) fn record(&self, event: WorkEvent) {
        let now = self.lease.now();
        match event {
            WorkEvent::Progressed(at) => {
                self.liveness.renew(now);
                self.liveness.pace.record(at);
                self.root().liveness.reported.record_progress(at);
            }
            WorkEvent::Excused => self.liveness.renew(now),
            // Without a work timeout, the session's timeout applies to the time between renewals.
            WorkEvent::Untimed => {
                self.liveness.restart_timeout(now);
                self.liveness.purpose().must_progress = false;
            }
            WorkEvent::Sleeps(length) => self.liveness.pace.expect_gap(length),
            // The holder has renewed its lease. That is no progress, so the timeout runs on.
            WorkEvent::Renewed => self.liveness.reported.record_renewal(now),
            WorkEvent::FellSilent | WorkEvent::Resumed => {
                self.publish_silence_deadline(now);
                self.link.running_work.set_lapsed(&self.liveness, event == WorkEvent::FellSilent);
                let silent_for = self.progress(now).renewed_ago.unwrap_or_default();
                self.report_silence(now, silent_for, event == WorkEvent::FellSilent);
            }
            WorkEvent::Blocked(is_blocked) => {
                self.link.running_work.record_block(is_blocked);
                self.set_blocked(is_blocked);
            }
            WorkEvent::MayBlockUntil(until) => {
                self.allow_block_until(until);
                self.publish_silence_deadline(now);
                self.send(Message::Changed);
            }
            WorkEvent::HangsDeferred => self.defer_hangs(),
            WorkEvent::HangConfirmed => self.hand_over_if_hung(),
            WorkEvent::DrainStalled => {
                self.lease.end_drain();
                self.hand_over_stalled(WorkFailure::Stalled);
            }
            WorkEvent::Released => self.resign(HandoverReason::Released),
            // `Recheck` makes the driver notice the lost lease, and end the leadership.
            WorkEvent::LeaseRanOut => {
                self.lease.lose(LossCause::LeaseLapsed);
                self.send(Message::Changed);
            }
        }
    }

    fn publish_silence_deadline(&self, now: Time) {
        let deadline = self.stalls_at();
        if deadline != Time::NEVER {
            let date = WallTime::from(self.lease.clock().date()) + deadline.since(now);
            self.link.running_work.record_silence_deadline(WallTime(date.0 - date.0 % 1000));
        }
    }

    /// Returns how long before `now` the run reported progress and renewed its lease.
    pub(super) fn progress(&self, now: Time) -> Progress {
        self.root().liveness.reported.before(now)
    }

    /// Reports that a stall of the work has begun or ended.
    pub(super) fn report_silence(&self, now: Time, silent_for: Duration, is_stalled: bool) {
        let (term, progress) = (self.lease.term.0, self.progress(now));
        if is_stalled {
            self.report(WorkStalled { term, silent_for, progress });
        } else {
            self.report(WorkResumed { term, silent_for, progress });
        }
    }

    /// Returns the session that progress is reported for: an attempt's parent, or else `self`.
    pub(super) fn root(&self) -> &Session {
        self.parent.as_deref().unwrap_or(self)
    }
}
