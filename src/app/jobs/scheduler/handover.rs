//! Decides which jobs keep running or start while leadership is about to pass to another member.
//!
//! A *handover* has begun, and ends at the drain limit at the latest. A *move* (an operator's,
//! failback, balancing, a try of a failing run elsewhere, or a stall) can wait, and begins when no
//! run is in progress: see `waiting_move.rs`.

use std::time::Duration;

use super::{Scheduler, read_clocks};
use crate::app::jobs::attempt::Running;
use crate::app::jobs::machine::{Admission, Move, Now, Start};
use crate::member::driver::{Command, Obstacle, target};
use crate::member::elector::Leadership;
use crate::member::work::link::Message;
use crate::member::work::loss_cause::LossCause;
use crate::member::work::run_gate::Hold;
use crate::observe::job_table::Reason;
use crate::observe::observer::HandoverReason;
use crate::raft::types::Time;

/// The time that continuous jobs get to stop, unless the drain limit is very short or long.
const STOP_TIME: Duration = Duration::from_secs(10);

/// Whether the continuous jobs go on although `lead` was asked to stop.
#[must_use]
pub fn defers_stop(lead: &Leadership) -> bool {
    lead.session.lease.defers_stop()
}

impl Scheduler<'_> {
    /// Tells the state machine which other members could run the jobs, if it needs to know.
    pub(super) async fn survey_members(&mut self) {
        self.machine.has_willing_member = false;
        let now = read_clocks(self.lead);
        if self.is_stopping() || !(self.machine.needs_members(now) || self.may_check_hang(now)) {
            return;
        }

        let handle = &self.lead.handle;
        let Some(state) = handle.ask(|caller| Command::CollectiveState { caller }).await else {
            return;
        };
        self.machine.has_willing_member =
            target::candidates(&state, None).any(|member| Obstacle::to_work(member).is_none());
        self.machine.able_members = target::candidates(&state, None)
            .filter(|member| matches!(Obstacle::to_work(member), None | Some(Obstacle::Failed)))
            .map(|member| member.node.clone())
            .collect();
    }

    /// Begins a move for failing jobs if it is time, and proposes the attempts that may start.
    pub(super) fn admit(&mut self, now: Now) -> Vec<Start> {
        for (job, running) in &self.running {
            self.machine.record_progress(*job, running.alive_at());
        }

        let wanted = if self.is_stopping() { None } else { self.machine.wanted_move(now) };
        if let Some(cause) = wanted {
            self.begin_move(cause);
        }

        // The driver takes this lock too, so it is not held while the attempts are chosen.
        let gate = &self.lead.handle.run_gate;
        let mut holds = gate.begin_admission(now.monotonic);
        holds.extend(wanted.map(|_| Hold::FailingJob));
        // A run that began now would hang too, use up its attempts, and delay the handover.
        if self.machine.has_willing_member && self.may_check_hang(now) {
            holds.push(Hold::Stall);
        }
        self.drive_move(&holds, now.monotonic);
        let held_for_move = self.admission_under(&holds, now);

        let admission = match self.admission(now) {
            Admission::All => held_for_move,
            // The move goes on holding the jobs while the client is blocked.
            Admission::NotReady if held_for_move != Admission::All => {
                Admission::ShorterThan(Duration::ZERO)
            }
            admission => admission,
        };
        let is_ordered = holds.iter().any(|hold| matches!(hold, Hold::Requested | Hold::Allowed));
        let is_planned =
            admission == Admission::Requests || self.lead.session.lease.is_stop_planned();
        self.admitted = (admission, is_ordered || is_planned);

        let starts = self.machine.propose(now, admission);

        // A handover that has begun has its own deadline, so no move waits for its runs.
        let is_busy = self.machine.has_runs() || self.machine.has_consumers();
        gate.end_admission(is_busy && self.lead.is_valid());

        // A failback would otherwise leave the consumers stopped until the next heartbeat.
        if !is_busy && self.waiting_move.is_some() {
            self.lead.session.send(Message::Changed);
        }
        starts
    }

    /// Begins the move, unless it has to wait for the runs in progress.
    fn begin_move(&mut self, cause: Move) {
        let (Move::AllFailing(job) | Move::RareRun(job) | Move::SetUp { job, .. }) = cause;
        if self.machine.has_runs() {
            // Nobody admits requests meanwhile, so the runs get only the drain limit.
            let Move::SetUp { is_repeated: true, .. } = cause else { return };
            self.lead.session.resign(HandoverReason::Failure);
        }

        self.machine.record_move(cause);
        self.lead.session.link.running_work.record_failed_job(&self.plan.jobs[job].name);
        self.failure = self.last_failures.remove(&job);
    }

    /// Tells the driver of the runs in progress, for which it delays the move for a stall, and the
    /// status of what an ordered move waits for.
    pub(super) fn publish_runs(&self, now: Now) {
        let has_continuous = self.running.values().any(|running| running.start.due.is_none());
        let margin = if has_continuous { self.continuous_stop_time() } else { Duration::ZERO };
        let has_run = self.running.values().any(Running::is_live_run);
        let waiting_move = self.describe_move();

        let mut gate = self.lead.handle.run_gate.lock();
        gate.waiting_move = waiting_move;
        gate.stop_time = margin + self.plan.cleanup;
        gate.runs_end = if has_run { Time::NEVER } else { gate.runs_end.min(now.monotonic) };
    }

    /// The attempts that the state of the leadership allows.
    pub(super) fn admission(&mut self, now: Now) -> Admission {
        let lease = &self.lead.session.lease;
        let is_blocked = *self.is_blocked.borrow();
        if !self.is_stopping() {
            if self.lead.session.link.running_work.stay.has_begun() {
                return Admission::Requests;
            }
            if self.awaits_set_up {
                return Admission::SetUp { holds: self.set_up_deadline().is_some() };
            }
            let is_ready = self.store.is_usable && self.lead.is_exclusive() && !is_blocked;
            return if is_ready { Admission::All } else { Admission::NotReady };
        }

        self.drive_handover(now);
        let awaits_run = self.running.values().any(|it| it.is_awaited && it.is_live_run());
        let can_run = self.store.is_usable && self.lead.holds_lease() && !self.attempts.is_closed();
        let is_cut_off = is_blocked || lease.cut_off.is_cancelled();
        if !(awaits_run && can_run && lease.is_stop_planned()) || is_cut_off || self.awaits_set_up {
            return Admission::Nothing;
        }
        let left = self.drained_at().since(now.monotonic);
        Admission::Fitting { left, may_restart: lease.defers_stop() }
    }

    /// Lets the continuous jobs go on while runs are in progress, and stops them in time.
    pub(super) fn drive_handover(&mut self, now: Now) {
        let lease = &self.lead.session.lease;
        let is_valid = self.lead.is_valid();
        if !is_valid && !std::mem::replace(&mut self.has_seen_handover, true) {
            self.running.values_mut().for_each(|running| running.is_awaited = true);
        }

        let has_time = now.monotonic < self.continuous_stop_at();
        lease.set_awaits_runs(has_time && self.running.values().any(Running::is_live_run));

        self.stop_requests_last(now);

        // In a handover, the drain limit ends a job that does not stop.
        let stop_by = match self.failure {
            Some(_) => now.monotonic + self.stop_limit(),
            None if !is_valid && !lease.defers_stop() => Time::NEVER,
            None => return,
        };
        let others = self.running.values_mut().filter(|running| !running.serves_requests());
        others.for_each(|running| running.ask_to_stop(stop_by));
        self.stop_hung_jobs(now);
    }

    /// Cancels the attempts that have lost their tokio runtime. Returns whether it is blocked or gone.
    pub(super) fn cancel_if_cut_off(&mut self, now: Now) -> bool {
        let lease = &self.lead.session.lease;
        if !lease.cut_off.is_cancelled() {
            return false;
        }

        for (job, running) in &mut self.running {
            if lease.is_cut_off_for_exit() {
                running.cancel(Reason::PlannedStop, now.monotonic);
            } else if !self.plan.jobs[*job].is_blocking {
                // A run may itself have blocked the runtime, so that must use up its attempts.
                running.cancel(Reason::Crashed, now.monotonic);
            }
        }
        true
    }

    /// Marks the runs in progress if a planned stop has begun, and returns whether one has.
    pub(super) fn record_planned_stop(&mut self) -> bool {
        // A stop because of a stuck attempt counts as planned for the other runs.
        let lease = &self.lead.session.lease;
        let is_for_stuck = lease.stop_cause() == Some(LossCause::WorkStalled)
            && self.running.values().any(|running| running.stuck_since().is_some());

        let is_planned = lease.is_stop_planned() || is_for_stuck;
        if is_planned {
            self.machine.plan_stop(lease.drain_limit().saturating_sub(self.plan.cleanup));
        }
        is_planned
    }

    /// When a handover stops the continuous jobs at the latest.
    pub(super) fn continuous_stop_at(&self) -> Time {
        self.drained_at().before(self.continuous_stop_time())
    }

    fn continuous_stop_time(&self) -> Duration {
        self.stop_limit().min(self.lead.session.lease.drain_limit() / 2)
    }

    /// The time that a continuous job gets to stop.
    pub(super) fn stop_limit(&self) -> Duration {
        let drain_limit = self.lead.session.lease.drain_limit();
        STOP_TIME.min(drain_limit).max(drain_limit / 10)
    }

    pub(super) fn drained_at(&self) -> Time {
        self.lead.session.lease.drained_at(Duration::ZERO).before(self.plan.cleanup)
    }
}
