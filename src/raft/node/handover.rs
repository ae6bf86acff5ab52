//! The last phase of a handover (dissertation §3.10): `TimeoutNow` was sent, and no new leader is
//! known yet. This phase may outlast the leadership that it ends.

use super::common::{Common, Handover};
use crate::raft::event::{EventKind, TransferOutcome};
use crate::raft::message::RequestBody;
use crate::raft::types::{NodeId, Term, Time};

impl Common {
    /// Sends `TimeoutNow`, so that the successor campaigns at once. This is irreversible (E4).
    pub(super) fn hand_over(&mut self, to: NodeId) {
        let deadline = self.now + self.handover_timeout();
        let request = self.send_announced(&to, self.hard.term, RequestBody::TimeoutNow);
        self.handover = Some(Handover { to, request, deadline });
    }

    /// Sends `Resign`, which releases the lease grants to this node in `term`. The application's
    /// work must have lost its permission to act, and must have ended (E5).
    pub(super) fn send_resign(&mut self, term: Term) {
        self.emit(EventKind::Resigned { resigned_term: term });
        for node in self.others() {
            self.send_announced(&node, term, RequestBody::Resign);
        }
    }

    /// Extends the handover while the successor keeps asking for votes, as on slow disks. It asks
    /// at least once per election timeout. A shutdown does not wait for that.
    pub(super) fn extend_handover(&mut self, candidate: &NodeId) {
        let deadline = self.now + self.config.timing.election_timeout_min + self.handover_timeout();
        if let Some(handover) = &mut self.handover
            && handover.to == *candidate
            && !self.stopping
        {
            handover.deadline = deadline;
        }
    }

    /// Ends the pending handover, if any, because a new leader is known.
    pub(super) fn complete_handover(&mut self) {
        let Some(handover) = &self.handover else { return };
        if self.leader.as_ref() == Some(&handover.to) {
            self.end_handover(TransferOutcome::Completed);
        } else {
            self.end_handover(TransferOutcome::Failed);
        }
    }

    pub(super) fn end_handover(&mut self, outcome: TransferOutcome) {
        let Some(Handover { to, .. }) = self.handover.take() else { return };

        // V13: a leader without work will try again. The successor may not reach a quorum, so the
        // others get their turn first.
        if outcome == TransferOutcome::Completed {
            self.failed_successors.clear();
        } else if !self.wants_to_lead.is_willing() {
            self.failed_successors.retain(|failed| *failed != to);
            self.failed_successors.push(to.clone());
        }
        self.emit(EventKind::TransferEnded { to, outcome });
    }

    pub(super) fn handover_deadline(&self) -> Time {
        self.handover.as_ref().map_or(Time::NEVER, |handover| handover.deadline)
    }
}
