//! API calls that wait for an outcome in the Raft core. Their `lease` identifies the leadership in
//! which they were made.
//!
//! This file has only the data. `driver/group/outcomes.rs` decides when a call is answered, and
//! `caller` is the channel for that answer.

use std::sync::Arc;

use crate::member::driver::caller::Caller;
use crate::member::driver::error::{MembershipError, ProclaimError, ResignError, TransferError};
use crate::member::driver::transfer::TransferDone;
use crate::member::work::lease_cell::{LeaseCell, OnHandover};
use crate::member::work::loss_cause::LossCause;
use crate::raft::event::Change;
use crate::raft::types::{NodeId, Time};

/// A waiting call, with the data needed to recognise its outcome.
#[derive(Debug)]
pub(crate) enum Waiter {
    /// Waits until a quorum has acknowledged a heartbeat that was sent at `since` or later.
    /// `on_handover` says whether the call fails once a handover has begun.
    Verify {
        on_handover: OnHandover,
        since: Time,
        lease: Arc<LeaseCell>,
        caller: Caller<Result<(), LossCause>>,
    },
    Resign {
        lease: Arc<LeaseCell>,
        caller: Caller<Result<(), ResignError>>,
    },
    Transfer {
        lease: Option<Arc<LeaseCell>>,
        caller: Caller<Result<TransferDone, TransferError>>,
    },
    /// The addition or removal of the member `node`.
    Change {
        lease: Option<Arc<LeaseCell>>,
        change: Change,
        node: NodeId,
        caller: Caller<Result<(), MembershipError>>,
    },
    /// A change of a member's address. It is complete once the record at `index` is committed.
    Move {
        lease: Arc<LeaseCell>,
        index: Option<u64>,
        caller: Caller<Result<(), MembershipError>>,
    },
    /// Waits for the commit of a new value. Its timeout counts from `since`.
    Proclaim {
        lease: Arc<LeaseCell>,
        /// The record that carries the value, once it was appended.
        index: Option<u64>,
        since: Time,
        /// The value is the job table, whose commit has no timeout.
        is_job_table: bool,
        caller: Caller<Result<(), ProclaimError>>,
    },
}

impl Waiter {
    /// Whether the call has been cancelled, so that nobody waits for its answer.
    pub(crate) fn is_gone(&self) -> bool {
        match self {
            Waiter::Verify { caller, .. } => caller.is_gone(),
            Waiter::Resign { caller, .. } => caller.is_gone(),
            Waiter::Transfer { caller, .. } => caller.is_gone(),
            Waiter::Change { caller, .. } | Waiter::Move { caller, .. } => caller.is_gone(),
            Waiter::Proclaim { caller, .. } => caller.is_gone(),
        }
    }
}
