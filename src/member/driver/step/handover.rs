//! Gives the reason for a handover or a stop to the observers, the log and the peers.

use super::GroupMut;
use crate::member::driver::StopReason;
use crate::member::driver::monitor::diagnosis;
use crate::member::work::news::WorkEnd;
use crate::observe::observer::HandoverReason;
use crate::observe::reports::{Handover, HandoverReceived, Report};
use crate::observe::work_state::WorkFailure;
use crate::raft::event::{Event, EventKind, Revocation};
use crate::raft::message::{HandoverNote, Request};
use crate::raft::types::NodeId;

impl GroupMut<'_> {
    /// If the events begin a handover, gives its reason to the observers, the log and the peers.
    pub(super) fn report_handover(&mut self, events: &[Event]) {
        let begun = events.iter().find_map(|event| match event.kind {
            EventKind::GuardRevoked { cause, handover, .. } => Some((event.term, cause, handover?)),
            _ => None,
        });
        let Some((term, cause, reason)) = begun else { return };
        self.report(Handover { reason: reason.code().into() });
        self.log_handover(reason);

        let has_stalled = match (reason, self.group.work.lifecycle.end_in(term)) {
            _ if cause == Revocation::WorkStalled => true,
            (HandoverReason::Failure, Some((WorkEnd::Failed(failure), _))) => {
                *failure == WorkFailure::Stalled
            }
            // The leader yields after failures in earlier terms. No work has failed in this one.
            (HandoverReason::Failure, _) => return,
            _ => false,
        };

        // The requests that announce the end of this leadership carry the note.
        self.group.plans.handover = Some((term, HandoverNote { reason, has_stalled }));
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
            self.group.plans.handover = Some((term, note));

            let HandoverNote { reason, has_stalled } = note;
            self.group.plans.maintenance.record_handover(reason);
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
        if !self.group.shutdown.was_ordered() {
            self.report(reason.into_report());
        }
    }

    pub(super) fn report(&mut self, content: impl Into<Report>) {
        let now = self.io.clock.now();
        self.io.observers.push_report(diagnosis::report(now, &self.group.node, content.into()));
    }
}
