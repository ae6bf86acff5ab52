//! API calls that wait for an outcome in the Raft core. `lease` identifies the leadership in which
//! a call was made, and a *record* is the replicated log entry.

use std::sync::Arc;

use super::guard::Delivery;
use super::lease_cell::{LeaseCell, OnHandover};
use crate::driver::caller::Caller;
use crate::driver::command::{StartWhen, TransferDone};
use crate::driver::error::{LossCause, MembershipError, ProclaimError, ResignError, TransferError};
use crate::event::Change;
use crate::types::{NodeId, Time};

/// A waiting call, with the data needed to recognise its outcome.
#[derive(Debug)]
pub(crate) enum Waiter {
    Lead {
        when: StartWhen,
        caller: Caller<Delivery>,
    },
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
    Proclaim {
        lease: Arc<LeaseCell>,
        /// The record that carries the value, once it was appended.
        index: Option<u64>,
        since: Time,
        caller: Caller<Result<(), ProclaimError>>,
    },
}

impl Waiter {
    /// Whether this is a `Lead` call that has not been cancelled.
    pub(crate) fn wants_leadership(&self) -> bool {
        matches!(self, Waiter::Lead { caller, .. } if !caller.is_gone())
    }

    pub(crate) fn is_gone(&self) -> bool {
        match self {
            Waiter::Lead { caller, .. } => caller.is_gone(),
            Waiter::Verify { caller, .. } => caller.is_gone(),
            Waiter::Resign { caller, .. } => caller.is_gone(),
            Waiter::Transfer { caller, .. } => caller.is_gone(),
            Waiter::Change { caller, .. } | Waiter::Move { caller, .. } => caller.is_gone(),
            Waiter::Proclaim { caller, .. } => caller.is_gone(),
        }
    }
}
