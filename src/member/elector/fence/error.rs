//! The errors of a fenced transaction.

use crate::member::elector::{BoxError, Fence, FenceRefusal, LossCause};
use crate::raft::types::error_marker::{Marked, Marker};

pub(super) const NO_TRANSACTION: FenceError = FenceError::Misuse(
    "no transaction is open, so the fence would protect nothing. Pass a transaction, and run the \
     fence's statements in it, not through a pool",
);
pub(super) const NO_RESULT: FenceError = FenceError::Misuse(
    "a statement's result is missing. The function that runs it must return the first column of \
     the first row",
);

/// The reason why a [`FencedResource`](super::FencedResource) did not fence a transaction.
///
/// Return it with `?`. In a task's step, `Refused` and `Ended` end the work without using up a
/// retry. In a job, `Ended` is no failure, and the others fail the attempt.
#[derive(Debug)]
#[non_exhaustive]
pub enum FenceError {
    /// The database refused the token. End the work: a retry in this attempt cannot succeed.
    #[non_exhaustive]
    Refused {
        /// The resource's name.
        resource: String,
        /// The refused token.
        fence: Fence,
        /// Why it was refused.
        reason: FenceRefusal,
    },
    /// The attempt has timed out or was cancelled, or the leadership is over.
    Ended(LossCause),
    /// A statement failed, or the wait for the resource timed out. This holds the driver's error.
    Database(BoxError),
    /// The call is wrong. The text has the remedy.
    Misuse(&'static str),
}

impl std::fmt::Display for FenceError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            FenceError::Refused { resource, fence, reason } => {
                write!(f, "fence {fence} was refused for {resource:?}: {}", explained(*reason))
            }
            FenceError::Ended(_) => f.write_str(
                "the fence was refused, because its attempt or its leadership has ended",
            ),
            FenceError::Database(_) => f.write_str("the fence failed"),
            FenceError::Misuse(remedy) => write!(f, "cannot fence: {remedy}"),
        }
    }
}

impl std::error::Error for FenceError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            FenceError::Refused { reason, .. } => Some(explained(*reason)),
            FenceError::Ended(cause) => Some(cause),
            FenceError::Database(error) => Some(&**error),
            FenceError::Misuse(_) => None,
        }
    }
}

/// Returns the reason and its remedy, as the error's root cause.
fn explained(reason: FenceRefusal) -> &'static Marked {
    match reason {
        FenceRefusal::WrongGroup => &Marked(
            Marker::FenceRefused,
            "it belongs to another cluster or group. Use another resource name, or after a \
             renaming delete its row in the table raft_fence_group",
        ),
        FenceRefusal::OtherCluster => &Marked(
            Marker::FenceRefused,
            "another cluster of the same name has written with the same token, as in a blue/green \
             deploy. Stop one of the two. If the data directories were wiped, reset the table raft_fence",
        ),
        FenceRefusal::TablesMissing => &Marked(
            Marker::FenceRefused,
            "the table raft_fence or raft_fence_group is missing or was replaced since this attempt \
             entered this database. Keep migrations away from both, and on the search path",
        ),
        FenceRefusal::Implausible => {
            &Marked(Marker::FenceRefused, "it is too far above the token in the table raft_fence")
        }
        FenceRefusal::Outdated | FenceRefusal::Busy => &Marked(
            Marker::FenceRefused,
            "a newer leader has written. If this cluster is new, reset the table raft_fence",
        ),
    }
}

/// Whether the error or a source has this text. Drivers have no common type for a server's error.
pub(super) fn mentions(error: &BoxError, text: &str) -> bool {
    let error: &dyn std::error::Error = &**error;
    std::iter::successors(Some(error), |error| (*error).source())
        .any(|error| error.to_string().contains(text))
}
