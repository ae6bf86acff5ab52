//! A request to transfer leadership, and its result.

use super::caller::Caller;
use super::error::TransferError;
use crate::observe::observer::HandoverReason;
use crate::raft::types::{NodeId, Term, TraceContext};

/// A request to transfer leadership. If `term` is set, only in that term.
#[derive(Debug)]
pub(crate) struct Transfer {
    pub(crate) term: Option<Term>,
    /// The successor. `None` selects the best one.
    pub(crate) to: Option<NodeId>,
    pub(crate) reason: HandoverReason,
    /// Refuse with `RunInProgress` instead of cutting a run off, and hold new long runs back.
    pub(crate) spares_runs: bool,
    pub(crate) context: TraceContext,
    pub(crate) caller: Caller<Result<TransferDone, TransferError>>,
}

/// The result of a completed leadership transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransferDone {
    /// The new leader.
    pub to: NodeId,
}
