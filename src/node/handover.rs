//! A hand-over whose outcome is not known: `TimeoutNow` has left (dissertation §3.10), and nobody
//! leads yet. It may outlive the leadership that it ends.

use super::common::{Common, Handover};
use crate::event::{EventKind, TransferOutcome};
use crate::message::RequestBody;
use crate::types::{NodeId, Term, Time};

impl Common {
    /// Tells the successor to campaign at once. There is no way back from here (E4).
    pub(super) fn hand_over(&mut self, to: NodeId) {
        let deadline = self.now + self.handover_timeout();
        let request = self.send_announced(&to, self.hard.term, RequestBody::TimeoutNow);
        self.handover = Some(Handover { to, request, deadline });
    }

    /// Releases everybody from the promises to this node in that term. The caller knows that the
    /// guard is revoked and the user's work has ended (E5).
    pub(super) fn send_resign(&mut self, term: Term) {
        self.emit(EventKind::Resigned { resigned_term: term });
        for node in self.others() {
            self.send_announced(&node, term, RequestBody::Resign);
        }
    }

    /// Somebody leads: if there was a hand-over, it is complete.
    pub(super) fn complete_handover(&mut self) {
        self.end_handover(TransferOutcome::Completed);
    }

    pub(super) fn end_handover(&mut self, outcome: TransferOutcome) {
        if let Some(Handover { to, .. }) = self.handover.take() {
            self.emit(EventKind::TransferEnded { to, outcome });
        }
    }

    pub(super) fn handover_deadline(&self) -> Time {
        self.handover.as_ref().map_or(Time::NEVER, |handover| handover.deadline)
    }
}
