//! The error of a `FenceGate` that refuses a fencing token.

use std::cmp::Ordering;
use std::fmt;

use crate::member::elector::FENCE_JUMP_MAX;
use crate::raft::types::error_marker::{Marked, Marker};

/// The error of a [`FenceGate`](super::FenceGate) that refused a fencing token, and gave no access.
///
/// Usually a newer leader has used the resource: stop the work. [`kind`](OutdatedFence::kind) tells
/// the other reasons apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutdatedFence {
    /// The token that was refused.
    pub fence: u64,
    /// The newest token of the same group that the resource has seen; 0 if there is none.
    pub newest: u64,
}

/// The reason why a resource refused a fencing token: see [`OutdatedFence::kind`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum FenceRefusal {
    /// A newer leader has used the resource. Stop the work.
    Outdated,
    /// The fence is the newest, but a write of an older leader did not end in time. Retry.
    Busy,
    /// The fence is more than [`FENCE_JUMP_MAX`] above the newest.
    Implausible,
    /// The resource belongs to another cluster or group.
    WrongGroup,
    /// Another cluster of the same name has used the same token. Only a database reports this.
    OtherCluster,
    /// The fence's tables that this attempt has used are gone. Only a database reports this.
    TablesMissing,
}

impl OutdatedFence {
    /// Returns the reason for the refusal.
    #[must_use]
    pub fn kind(&self) -> FenceRefusal {
        match self.fence.cmp(&self.newest) {
            Ordering::Less => FenceRefusal::Outdated,
            Ordering::Equal => FenceRefusal::Busy,
            _ if self.fence - self.newest > FENCE_JUMP_MAX => FenceRefusal::Implausible,
            // A gate has no other reason to refuse a higher fence.
            Ordering::Greater => FenceRefusal::WrongGroup,
        }
    }

    /// Whether a retry with the same token may succeed. That holds only for [`FenceRefusal::Busy`].
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        self.kind() == FenceRefusal::Busy
    }

    /// The refusal of a fence of another group, of which the resource has seen no token.
    pub(super) fn wrong_group(fence: u64) -> OutdatedFence {
        OutdatedFence { fence, newest: 0 }
    }

    /// The refusal of the newest fence, while a write of an older leader still runs.
    pub(super) fn busy(fence: u64) -> OutdatedFence {
        OutdatedFence { fence, newest: fence }
    }
}

impl fmt::Display for OutdatedFence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let OutdatedFence { fence, newest } = self;
        write!(f, "the fencing token {fence} ")?;
        match self.kind() {
            FenceRefusal::Outdated => write!(f, "is outdated: {newest} has acted here"),
            FenceRefusal::Busy => {
                f.write_str("is the newest, but a write of an older leader is still running: retry")
            }
            FenceRefusal::Implausible => write!(
                f,
                "is implausible: it is more than {FENCE_JUMP_MAX} above the newest, {newest}. \
                 Send the number from `Leadership::fence`"
            ),
            _ => f.write_str(
                "is from another cluster or group than this resource: use one gate for each group",
            ),
        }
    }
}

impl std::error::Error for OutdatedFence {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(match self.kind() {
            FenceRefusal::Busy => return None,
            FenceRefusal::Outdated => {
                &Marked(Marker::FenceRefused, "the fencing token is outdated")
            }
            FenceRefusal::Implausible => {
                &Marked(Marker::FenceRefused, "the fencing token is implausible")
            }
            _ => {
                &Marked(Marker::FenceRefused, "the fencing token is from another cluster or group")
            }
        })
    }
}
