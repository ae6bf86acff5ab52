//! Handles news of the work: its end, the health of the application that runs it, and the reason
//! for each handover, which goes to the observers and the peers.
//!
//! Each API call has its own run of the work, and all runs of a term share one guard. So work ends
//! in two stages:
//!
//! 1. `end_run`, for each run, stores its outcome in the group's `lifecycle`, which tracks the
//!    work's state, failures and backoff.
//! 2. `end_work`, when the last run has dropped the guard, keeps or gives up the leadership,
//!    depending on the last outcome.

use std::time::Duration;

use super::{GroupMut, HasLeft};
use crate::member::driver::StopReason;
use crate::member::driver::error::LossCause;
use crate::member::driver::monitor::diagnosis;
use crate::member::driver::peers::other_members;
use crate::member::work::backoff::RETRY_MAX;
use crate::member::work::news::{ApplicationEvent, EndedRun, WorkEnd};
use crate::observe::observer::HandoverReason;
use crate::observe::reports::{
    Handover, HandoverReceived, MemberReport, Report, WorkFailed, WorkFinished,
};
use crate::observe::work_state::WorkFailure;
use crate::raft::event::{Event, EventKind, Revocation};
use crate::raft::message::{HandoverNote, Request, Willingness};
use crate::raft::node::{Control, Input};
use crate::raft::types::{Millis, NodeId, Term, Time, TraceContext};

impl GroupMut<'_> {
    /// Stores the outcome of one run, and reports it if it is a failure. Other runs may still hold
    /// the guard, so `end_work` decides later what the outcome means for the leadership.
    pub(super) fn end_run(&mut self, mut run: EndedRun) -> Result<(), HasLeft> {
        // Work may ask for a transfer and return at once. Decide that transfer while this member
        // still leads.
        self.decide_transfer_now()?;
        if run.is_last {
            self.back_off_if_short(&run);
        } else {
            self.group.members.end_work_status(run.session);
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
        self.group.lifecycle.record_end(self.io.clock.now(), run, others_failed);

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
    pub(super) fn record_application(&mut self, event: ApplicationEvent) {
        let now = self.io.clock.now();
        let term = self.group.node.term();
        if let Some(report) = self.group.lifecycle.record_application(now, term, event) {
            self.report(report);
        }
    }

    /// Updates the work's published state (waiting, running, failed, ...). Then checks whether the
    /// application is there to run work. If that verdict has changed, passes it to the probe
    /// `/ready/work`, the member's report to its leader, and its conditions.
    pub(super) fn update_lifecycle(&mut self, now: Time) {
        self.group.update_lifecycle(now);

        // Leadership is wanted if work runs or a call waits. A member on standby runs no work, so
        // an absent application is no fault there.
        let is_wanted = self.group.is_wanted();
        let is_on_standby = self.group.maintenance.standby().is_some();
        let fails_check = self.group.fails_check();
        let Some(verdict) =
            self.group.lifecycle.judge_application(now, is_wanted, is_on_standby, fails_check)
        else {
            return;
        };
        self.io.inbox.condition().set_work_unready(self.group.index, verdict.unready);

        if self.group.lifecycle.application.has_clients() {
            self.group.members.set_fault(verdict.reported_fault());
            self.io.observers.push_status(now, &mut self.group.observed());
        }
        self.group.diagnosis.record_application(verdict.fault);
    }

    /// Delays the next run if this one gave up the leadership by itself soon after it began, since
    /// each such run costs an election. Warns once if that keeps happening.
    fn back_off_if_short(&mut self, run: &EndedRun) {
        let was_asked_to_stop =
            self.group.lease_in(Some(run.term)).is_none_or(|lease| lease.stop_cause().is_some());
        let is_unprompted =
            matches!(run.end, WorkEnd::Finished | WorkEnd::Stopped) && !was_asked_to_stop;

        let now = self.io.clock.now();
        let must_warn =
            self.group.lifecycle.short_terms.record_end(now, run.term, run.ran, is_unprompted);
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

    /// Keeps or gives up the leadership once all runs of `term` have ended and dropped the guard.
    pub(super) fn end_work(&mut self, term: Term) -> Result<(), HasLeft> {
        // The group forgets its running work. If it had none in that term, nothing has ended.
        if !self.group.end_work(term) {
            return Ok(());
        }

        self.group.members.clear_work_status();
        self.io.observers.push_status(self.io.clock.now(), &mut self.group.observed());

        // The outcome of the term's last run decides, as `end_run` has stored it.
        match self.group.lifecycle.end_in(term) {
            // These two keep the leadership.
            Some((WorkEnd::FinishedUntilNextTerm | WorkEnd::FinishedToRepeat, ran)) => {
                self.report_finished(term, ran);
            }
            Some((WorkEnd::Finished, ran)) => {
                self.report_finished(term, ran);
                self.revoke_after_work(term);
            }
            // Only the successor is chosen here. `settle/failure.rs` starts the handover,
            // unless the work stalled and has lost its lease already.
            Some((WorkEnd::Failed(_), _)) => {
                let successor = self.group.successor_after_failure();
                self.group.control(self.io.clock.now(), Control::SuccessorAfterFailure(successor));
            }
            Some((WorkEnd::Stopped | WorkEnd::Killed, _)) | None => self.revoke_after_work(term),
        }

        self.note_panic();
        self.step(Input::WorkEnded)
    }

    fn report_finished(&mut self, term: Term, ran: Duration) {
        let progress = self.group.lifecycle.progress_in(term);
        self.report(WorkFinished { term: term.0, ran, progress });
    }

    /// Revokes the lease of that term, if this member still holds it. The next step resigns.
    fn revoke_after_work(&self, term: Term) {
        if let Some(lease) = self.group.lease_in(Some(term)) {
            lease.revoke(LossCause::WorkEnded);
        }
    }

    /// After a panic of the work, marks the member unready until a call waits for leadership again.
    pub(super) fn note_panic(&mut self) {
        if self.group.is_wanted() || !std::mem::take(&mut self.group.has_panicked) {
            return;
        }

        self.io.inbox.condition().set_panicked(self.group.index, true);
        let group = self.group.id.clone();
        self.io.observers.log(move || {
            tracing::error!(target: "hustings::election", %group, "the work panicked: this member is not ready until its work is started again");
        });
    }

    /// Passes on a report of the work.
    pub(super) fn report_work(&mut self, content: Report, trigger: TraceContext) {
        let report = diagnosis::report(self.io.clock.now(), &self.group.node, content);
        self.io.observers.push_report(MemberReport { trigger, ..report });
    }

    /// If the events begin a handover, gives its reason to the observers, the log and the peers.
    pub(super) fn report_handover(&mut self, events: &[Event]) {
        let begun = events.iter().find_map(|event| match event.kind {
            EventKind::GuardRevoked { cause, handover, .. } => Some((event.term, cause, handover?)),
            _ => None,
        });
        let Some((term, cause, reason)) = begun else { return };
        self.report(Handover { reason: reason.code().into() });
        self.log_handover(reason);

        let has_stalled = match (reason, self.group.lifecycle.end_in(term)) {
            _ if cause == Revocation::WorkStalled => true,
            (HandoverReason::Failure, Some((WorkEnd::Failed(failure), _))) => {
                *failure == WorkFailure::Stalled
            }
            // The leader yields after failures in earlier terms. No work has failed in this one.
            (HandoverReason::Failure, _) => return,
            _ => false,
        };

        // The requests that announce the end of this leadership carry the note.
        self.group.handover = Some((term, HandoverNote { reason, has_stalled }));
    }

    /// Logs the reasons that the core's own lines do not show.
    fn log_handover(&mut self, reason: HandoverReason) {
        let why = match reason {
            HandoverReason::Balance => "this member leads more than its share of the groups",
            HandoverReason::CommitStalled => "this member cannot commit, and others can take over",
            HandoverReason::Failback => "a member with a higher priority is back",
            HandoverReason::Removal => "this member is being removed",
            HandoverReason::Released => "the client that led is leaving",
            HandoverReason::Request => "an operator or the application asked for it",
            _ => return,
        };

        let who = self.group.node.identity().clone();
        self.io.observers.log(move || {
            tracing::info!(
                target: "hustings::election", group = %who.group, node = %who.node,
                "handing over: {why}"
            );
        });
    }

    /// Reports the reason that came with a request, if it is about the current leader. Call before
    /// the step, in which this node forgets that leader.
    pub(in crate::member::driver) fn report_received_handover(
        &mut self,
        request: &Request,
        peer: Option<&NodeId>,
        note: HandoverNote,
    ) {
        let node = &self.group.node;
        let sender = &request.from;
        // `peer` is the sender's authenticated name, if the transport knows one.
        if let Some((leader, term)) = request.ended_leadership()
            && (node.leader(), node.term()) == (Some(leader), term)
            && sender.cluster_hash == node.identity().cluster_hash
            && peer.is_none_or(|peer| *peer == sender.node)
        {
            // A successor passes the reason on with its vote requests.
            self.group.handover = Some((term, note));

            let HandoverNote { reason, has_stalled } = note;
            self.group.maintenance.record_handover(reason);
            if reason == HandoverReason::Failure {
                self.group.peers.record_failed_work(self.io.clock.now(), leader);
            }
            self.report(HandoverReceived {
                from: leader.to_string(),
                reason: reason.code().into(),
                has_stalled: Some(has_stalled),
                failure: has_stalled.then(|| WorkFailure::Stalled.code().into()),
            });
        }
    }

    /// Reports why the member stops, unless it has begun to for another reason.
    pub(super) fn report_stop(&mut self, reason: StopReason) {
        if !self.group.is_leaving {
            self.report(reason.into_report());
        }
    }

    fn report(&mut self, content: impl Into<Report>) {
        let now = self.io.clock.now();
        self.io.observers.push_report(diagnosis::report(now, &self.group.node, content.into()));
    }
}
