//! The reasons for which work loses its leadership.

use std::sync::LazyLock;

use crate::raft::codes::codes;
use crate::raft::event::{LeadershipEnd, Revocation};
use crate::raft::types::error_marker::{Marked, Marker};

/// Why leadership was lost, or is being given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LossCause {
    /// The term ended for this reason.
    Ended(LeadershipEnd),
    /// The lease is about to lapse: no quorum acknowledged in time. The node resigns when the work
    /// has ended.
    LeaseLapsed,
    /// The user asked to resign; the node leads until the work has ended.
    Resigning,
    /// The user asked to hand over; the node leads until the work has ended.
    Transferring,
    /// The user asked to shut down; the node leads until the work has ended.
    ShuttingDown,
    /// The leader's work has ended, or the last handle that kept the leadership was dropped.
    WorkEnded,
    /// The work reported no progress for too long (`OnStall::HandOver`); the node leads until the
    /// work has ended.
    WorkStalled,
    /// The elector has stopped, so nothing renews the lease.
    Stopped,
    /// The work was asked to stop, and did not end within
    /// [`drain_limit`](crate::elector::ElectorBuilder::drain_limit). Only
    /// [`Leadership::lease_lost`](crate::elector::Leadership::lease_lost) returns this.
    DrainLimit,
}

codes! {
    impl LossCause {
        Ended(end) => end.code(),
        LeaseLapsed => "lease_lapsed",
        Resigning => "resigning",
        Transferring => "transferring",
        ShuttingDown => "shutting_down",
        WorkEnded => "work_ended",
        WorkStalled => "work_stalled",
        Stopped => "stopped",
        DrainLimit => "drain_limit",
    }
}

impl LossCause {
    const WITHOUT_FIELDS: [LossCause; 8] = [
        LossCause::LeaseLapsed,
        LossCause::Resigning,
        LossCause::Transferring,
        LossCause::ShuttingDown,
        LossCause::WorkEnded,
        LossCause::WorkStalled,
        LossCause::Stopped,
        LossCause::DrainLimit,
    ];

    pub(crate) fn of(revocation: Revocation) -> LossCause {
        match revocation {
            Revocation::WorkEnded => LossCause::WorkEnded,
            Revocation::WorkStalled => LossCause::WorkStalled,
            Revocation::Resigning => LossCause::Resigning,
            Revocation::Transferring => LossCause::Transferring,
            Revocation::ShuttingDown => LossCause::ShuttingDown,
            Revocation::LeaseLapsed => LossCause::LeaseLapsed,
            Revocation::StorageStalled => LossCause::Ended(LeadershipEnd::StorageStalled),
        }
    }

    /// The cause to pass to the core when the driver has revoked a lease.
    pub(crate) fn revocation(self) -> Revocation {
        match self {
            LossCause::WorkEnded => Revocation::WorkEnded,
            LossCause::WorkStalled => Revocation::WorkStalled,
            LossCause::Resigning => Revocation::Resigning,
            LossCause::Transferring => Revocation::Transferring,
            LossCause::ShuttingDown => Revocation::ShuttingDown,
            LossCause::LeaseLapsed
            | LossCause::Stopped
            | LossCause::DrainLimit
            | LossCause::Ended(_) => Revocation::LeaseLapsed,
        }
    }
}

impl std::fmt::Display for LossCause {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.code())
    }
}

impl std::error::Error for LossCause {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        static MARKERS: LazyLock<Vec<Marked>> = LazyLock::new(|| {
            let ends = LeadershipEnd::ALL.iter().copied().map(LossCause::Ended);
            let causes = ends.chain(LossCause::WITHOUT_FIELDS);
            causes.map(|cause| Marked(Marker::LeadershipEnded, cause.code())).collect()
        });

        match MARKERS.iter().find(|Marked(_, text)| *text == self.code()) {
            Some(marked) => Some(marked),
            None => Some(&Marker::LeadershipEnded),
        }
    }
}
