//! Handles the work's messages, and carries out what its supervisor (`work/supervisor.rs`) decides.

use super::{GroupMut, HasLeft};
use crate::member::driver::monitor::diagnosis;
use crate::member::driver::peers::other_members;
use crate::member::work::backoff::RETRY_MAX;
use crate::member::work::link::Message;
use crate::member::work::news::RuntimeState;
use crate::member::work::news::{ApplicationEvent, EndedRun, WorkEnd};
use crate::member::work::supervisor::end::Outcome;
use crate::observe::reports::{MemberReport, Report, WorkFailed};
use crate::observe::work_state::WorkFailure;
use crate::raft::message::Willingness;
use crate::raft::node::{Control, Input};
use crate::raft::types::{Millis, Term, Time, TraceContext};

impl GroupMut<'_> {
    pub(super) fn receive_from_work(&mut self, now: Time, message: Message) -> Result<(), HasLeft> {
        let work = &mut self.group.work;
        match message {
            Message::Unclaimed(guard) => work.take_back(guard),
            Message::RunEnded(run) => self.end_run(run)?,
            Message::Ended(term) => self.end_work(term)?,
            Message::Resign { reason, term } => self.resign(reason, Some(term), None)?,
            Message::Report { content, trigger } => self.report_work(*content, trigger),
            Message::SetStatus { status, of_work } => self.set_status(status, of_work),
            Message::Panicked => {
                work.has_panicked = true;
                self.note_panic();
            }
            Message::GaveUp => work.lifecycle.application.has_given_up = true,
            Message::Trial => work.lifecycle.allow_trial(now),
            Message::Application(event) => self.record_application(event),
            Message::Runtime(state) => {
                if matches!(state, RuntimeState::ShutDown) {
                    self.abandon_stay(now)?;
                }
                for control in self.group.work.record_runtime(state, self.group.node.term()) {
                    self.group.control(now, control);
                }
            }
            // `settle` reads what has changed.
            Message::Changed => {}
        }
        Ok(())
    }

    /// Stores the outcome of one run, and reports it if it is a failure. Other runs may still hold
    /// the guard, so `end_work` decides later what the outcome means for the leadership.
    fn end_run(&mut self, mut run: EndedRun) -> Result<(), HasLeft> {
        // Work may ask for a transfer and return at once. Decide that transfer while this member
        // still leads.
        self.decide_transfer_now()?;
        if run.is_last {
            self.back_off_if_short(&run);
        } else {
            self.group.monitors.members.end_work_status(run.session);
            self.io.observers.push_status(self.io.clock.now(), &mut self.group.observed());
        }

        // The backoff grows with the failures of the whole group, not only of this member.
        let others_failed = self.count_others_failed();
        let failure = match &mut run.end {
            WorkEnd::Failed(failure) => {
                failure.mask();
                self.log_failure(run.term, Millis(run.ran), failure.clone());
                failure.shorten();
                Some(failure.report())
            }
            _ => None,
        };
        let EndedRun { term, ran, progress, .. } = run;
        self.group.work.lifecycle.record_end(self.io.clock.now(), run, others_failed);

        let Some(failure) = failure else { return Ok(()) };
        self.report(WorkFailed { term: term.0, ran, failure, progress });
        Ok(())
    }

    /// The number of other members that report a recent failure of their work.
    fn count_others_failed(&self) -> u32 {
        let node = &self.group.node;
        let failed = other_members(node)
            .filter(|name| node.willingness_of(name) == Some(Willingness::WorkFailed));
        u32::try_from(failed.count()).unwrap_or(0)
    }

    /// Records news of an application in another process, such as a crash.
    fn record_application(&mut self, event: ApplicationEvent) {
        let now = self.io.clock.now();
        let term = self.group.node.term();
        if let Some(report) = self.group.work.lifecycle.record_application(now, term, event) {
            self.report(report);
        }
    }

    /// Updates the work's published state (waiting, running, failed, ...). Then checks whether the
    /// application is there to run work. If that verdict has changed, passes it to the probe
    /// `/ready/work`, the member's report to its leader, and its conditions.
    pub(super) fn update_lifecycle(&mut self, now: Time) {
        self.group.work.update_lifecycle(now, &self.group.node);

        // Leadership is wanted if work runs or a call waits. A member on standby runs no work, so
        // an absent application is no fault there.
        let is_wanted = self.group.work.is_wanted();
        let is_on_standby = self.group.plans.maintenance.standby().is_some();
        let fails_check = self.group.plans.willingness.check_failure.is_some();
        let Some(verdict) =
            self.group.work.lifecycle.judge_application(now, is_wanted, is_on_standby, fails_check)
        else {
            return;
        };
        self.io.inbox.condition().set_work_unready(self.group.index, verdict.unready);

        if self.group.work.lifecycle.application.has_clients() {
            self.group.monitors.members.set_fault(verdict.reported_fault());
            self.io.observers.push_status(now, &mut self.group.observed());
        }
        self.group.monitors.diagnosis.record_application(verdict.fault);
    }

    fn back_off_if_short(&mut self, run: &EndedRun) {
        let must_warn = self.group.work.back_off_if_short(self.io.clock.now(), run);
        if !must_warn {
            return;
        }

        let who = self.group.node.identity().clone();
        self.io.observers.log(move || {
            tracing::warn!(
                target: "hustings::election", group = %who.group, node = %who.node,
                "the work keeps ending within a second, and each run costs an election: it now waits up to \
                 {RETRY_MAX:?} before it starts. Loop inside the work, or run it on a schedule"
            );
        });
    }

    fn log_failure(&mut self, term: Term, ran: Millis, failure: WorkFailure) {
        let group = self.group.id.clone();
        let node = self.group.node.config().node.clone();
        self.io.observers.log(move || {
            let text = failure.to_string().escape_debug().to_string().replace("\\'", "'");
            tracing::warn!(
                target: "hustings::election", %group, %node, term = term.0, failure = failure.code(),
                "the work failed after {ran}: {text}"
            );
        });
    }

    /// Handles the end of all runs of `term`, which have dropped the guard.
    fn end_work(&mut self, term: Term) -> Result<(), HasLeft> {
        let Some(outcome) = self.group.work.end_work(term) else { return Ok(()) };

        let now = self.io.clock.now();
        self.group.monitors.members.clear_work_status();
        self.io.observers.push_status(now, &mut self.group.observed());

        match outcome {
            Outcome::Finished(report) => self.report(report),
            // Only the successor is chosen here. `settle/failure.rs` starts the handover, unless the
            // work stalled and has lost its lease already.
            Outcome::Failed => {
                let successor = self.group.successor_after_failure();
                self.group.control_before_step(now, Control::SuccessorAfterFailure(successor));
            }
            Outcome::Stopped => {}
        }

        self.note_panic();
        self.step(Input::WorkEnded)
    }

    /// After a panic of the work, marks the member unready until a call waits for leadership again.
    fn note_panic(&mut self) {
        if !self.group.work.take_panic() {
            return;
        }

        self.io.inbox.condition().set_panicked(self.group.index, true);
        let group = self.group.id.clone();
        self.io.observers.log(move || {
            tracing::error!(target: "hustings::election", %group, "the work panicked: this member is not ready until its work is started again");
        });
    }

    /// Passes on a report of the work.
    fn report_work(&mut self, content: Report, trigger: TraceContext) {
        let report = diagnosis::report(self.io.clock.now(), &self.group.node, content);
        self.io.observers.push_report(MemberReport { trigger, ..report });
    }
}
