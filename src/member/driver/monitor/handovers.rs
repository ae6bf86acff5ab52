//! Finds the reason for each handover, which the core's events do not carry.
//!
//! The driver calls `plan` before it asks the core for a handover, and `record` with the events of
//! a step.

use crate::observe::observer::HandoverReason;
use crate::raft::event::{Event, EventKind, Revocation, TransferCause};

#[derive(Debug, Default)]
pub(crate) struct Handovers {
    /// The reason for the input that the core is about to get.
    planned: Option<HandoverReason>,
    /// The reason for the transfer that is under way.
    transfer: Option<HandoverReason>,
}

impl Handovers {
    /// Sets the reason for the next step, whose input is a transfer or a resignation.
    pub(crate) fn plan(&mut self, reason: HandoverReason) {
        self.planned = Some(reason);
    }

    /// Returns the reason if the events of a step begin a handover that cannot be called off.
    /// `has_failed`: the work of the current term has failed.
    pub(crate) fn record(&mut self, events: &[Event], has_failed: bool) -> Option<HandoverReason> {
        let planned = self.planned.take();
        events.iter().find_map(|event| match event.kind {
            // A transfer can be called off until the guard is revoked, so its reason waits.
            EventKind::TransferStarted { cause, .. } => {
                self.transfer = planned.or(match cause {
                    TransferCause::Unfit => Some(HandoverReason::Unfit),
                    TransferCause::Idle => Some(HandoverReason::Idle),
                    TransferCause::Api | TransferCause::Shutdown => None,
                });
                None
            }
            EventKind::GuardRevoked { cause, .. } => match cause {
                Revocation::Transferring => self.transfer.or(Some(HandoverReason::Request)),
                Revocation::Resigning => planned.or(Some(HandoverReason::Request)),
                Revocation::WorkEnded if !has_failed => Some(HandoverReason::Finished),
                Revocation::WorkEnded | Revocation::WorkStalled => Some(HandoverReason::Failure),
                Revocation::ShuttingDown => Some(HandoverReason::Shutdown),
                Revocation::StorageStalled => Some(HandoverReason::Storage),
                // The leadership was lost, and not handed over.
                Revocation::LeaseLapsed => None,
            },
            _ => None,
        })
    }
}
