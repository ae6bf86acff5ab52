//! Calls of users that wait for an outcome in the core.

use std::sync::Arc;

use tokio::sync::oneshot;

use super::command::{StartWhen, TransferDone};
use super::error::{LossCause, MembershipError, ProclaimError, ResignError, TransferError};
use super::group::Group;
use super::guard::Delivery;
use super::lease_cell::LeaseCell;
use crate::event::{Change, ChangeOutcome, Event, EventKind, RecordCause, TransferOutcome};
use crate::node::{MembershipRefused, TransferRefused};
use crate::types::{NodeId, Time};

/// The driver's end of a call. Dropped unanswered, it tells the caller that the driver is gone.
#[derive(Debug)]
pub(crate) struct Caller<T>(Option<oneshot::Sender<T>>);

impl<T> Caller<T> {
    /// A caller, and where its answer arrives.
    pub(crate) fn new() -> (Caller<T>, oneshot::Receiver<T>) {
        let (sender, answer) = oneshot::channel();
        (Caller(Some(sender)), answer)
    }

    /// Answers the call, unless it was answered before. The caller may have gone away.
    pub(super) fn answer(&mut self, answer: T) {
        if let Some(sender) = self.0.take() {
            let _ = sender.send(answer);
        }
    }

    fn answer_if_decided(&mut self, answer: Option<T>) -> bool {
        let is_decided = answer.is_some();
        answer.into_iter().for_each(|answer| self.answer(answer));
        is_decided
    }

    fn is_gone(&self) -> bool {
        self.0.as_ref().is_none_or(oneshot::Sender::is_closed)
    }
}

/// A call that waits, with what it takes to recognise its outcome.
#[derive(Debug)]
pub(super) enum Waiter {
    Lead {
        when: StartWhen,
        caller: Caller<Delivery>,
    },
    Verify {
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
    /// A new address of a member waits for a record that is committed after it.
    Move {
        lease: Arc<LeaseCell>,
        index: Option<u64>,
        caller: Caller<Result<(), MembershipError>>,
    },
    Proclaim {
        lease: Arc<LeaseCell>,
        /// The record that carries the value, once it was appended.
        index: Option<u64>,
        caller: Caller<Result<(), ProclaimError>>,
    },
}

impl Waiter {
    /// Whether it waits for leadership, and somebody is still there to take it.
    pub(super) fn wants_leadership(&self) -> bool {
        matches!(self, Waiter::Lead { caller, .. } if !caller.is_gone())
    }

    /// Whether nobody waits any more.
    pub(super) fn is_gone(&self) -> bool {
        match self {
            Waiter::Lead { caller, .. } => caller.is_gone(),
            Waiter::Verify { caller, .. } => caller.is_gone(),
            Waiter::Resign { caller, .. } => caller.is_gone(),
            Waiter::Transfer { caller, .. } => caller.is_gone(),
            Waiter::Change { caller, .. } | Waiter::Move { caller, .. } => caller.is_gone(),
            Waiter::Proclaim { caller, .. } => caller.is_gone(),
        }
    }

    /// Answers after a step if the outcome is decided, and returns whether it is.
    pub(super) fn answer(&mut self, group: &Group, events: &[Event]) -> bool {
        match self {
            // Answered when leadership is handed out.
            Waiter::Lead { .. } => false,
            Waiter::Verify { since, lease, caller } => {
                caller.answer_if_decided(verified(group, lease, *since))
            }
            Waiter::Resign { lease, caller } => {
                caller.answer_if_decided((!group.holds_lease(lease)).then_some(Ok(())))
            }
            Waiter::Transfer { lease, caller } => {
                caller.answer_if_decided(transferred(group, lease.as_ref(), events))
            }
            Waiter::Change { lease, change, node, caller } => {
                caller.answer_if_decided(changed(group, lease.as_ref(), (*change, node), events))
            }
            Waiter::Move { lease, index, caller } => {
                *index = index.or_else(|| proclaimed_at(events));
                let ended = |_| MembershipError::LeadershipEnded;
                caller.answer_if_decided(
                    proclaimed(group, lease, *index).map(|done| done.map_err(ended)),
                )
            }
            Waiter::Proclaim { lease, index, caller } => {
                *index = index.or_else(|| proclaimed_at(events));
                caller.answer_if_decided(proclaimed(group, lease, *index))
            }
        }
    }

    /// Answers where the driver ends: a resignation has come about if leadership is over.
    pub(super) fn answer_last(&mut self, group: &Group) {
        if let Waiter::Resign { lease, caller } = self {
            let leader = group.other_leader();
            caller.answer(if lease.is_over() {
                Ok(())
            } else {
                Err(ResignError::NotLeader { leader })
            });
        }
    }
}

fn verified(group: &Group, lease: &Arc<LeaseCell>, since: Time) -> Option<Result<(), LossCause>> {
    if let Some(cause) = lease.cause() {
        return Some(Err(cause));
    }
    let contact = group.node.quorum_contact().filter(|_| group.holds_lease(lease));
    contact.is_some_and(|contact| contact >= since).then_some(Ok(()))
}

/// Without an outcome the call ends with the leadership.
fn transferred(
    group: &Group,
    lease: Option<&Arc<LeaseCell>>,
    events: &[Event],
) -> Option<Result<TransferDone, TransferError>> {
    let ended = events.iter().find_map(|event| match &event.kind {
        EventKind::TransferEnded { to, outcome } => Some((to, outcome)),
        _ => None,
    });
    match ended {
        Some((to, TransferOutcome::Completed)) => Some(Ok(TransferDone { to: to.clone() })),
        Some((_, TransferOutcome::CalledOff)) => Some(Err(TransferError::CalledOff)),
        Some((_, TransferOutcome::Failed)) => Some(Err(TransferError::Failed)),
        None if group.node.is_transferring() => None,
        // Time has passed between the question whether it can begin, and the beginning.
        None if lease.is_some_and(|lease| group.holds_lease(lease)) => {
            let refused = group.node.can_transfer(None).err();
            let refused = refused.unwrap_or(TransferRefused::NoSuccessor);
            Some(Err(TransferError::refused(refused, group.other_leader())))
        }
        None => Some(Err(TransferError::Failed)),
    }
}

fn changed(
    group: &Group,
    lease: Option<&Arc<LeaseCell>>,
    (wanted, about): (Change, &NodeId),
    events: &[Event],
) -> Option<Result<(), MembershipError>> {
    let ended = events.iter().find_map(|event| match &event.kind {
        EventKind::ChangeEnded { change, node, outcome } if *change == wanted && node == about => {
            Some(outcome)
        }
        _ => None,
    });
    match ended {
        Some(ChangeOutcome::Completed) => Some(Ok(())),
        Some(ChangeOutcome::TimedOut) if wanted == Change::Remove => {
            Some(Err(MembershipError::Refused(MembershipRefused::WouldLoseQuorum)))
        }
        Some(ChangeOutcome::TimedOut) => {
            Some(Err(MembershipError::TimedOut(group.diagnosis.state_of(about))))
        }
        Some(ChangeOutcome::LeadershipEnded) => Some(Err(MembershipError::LeadershipEnded)),
        None if group.node.is_changing_members() => None,
        None if lease.is_some_and(|lease| group.holds_lease(lease)) => {
            let refused = group.node.can_change(wanted, about).err();
            let refused = refused.unwrap_or(MembershipRefused::NotExclusive);
            Some(Err(MembershipError::refused(refused, group.other_leader())))
        }
        None => Some(Err(MembershipError::LeadershipEnded)),
    }
}

fn proclaimed(
    group: &Group,
    lease: &Arc<LeaseCell>,
    index: Option<u64>,
) -> Option<Result<(), ProclaimError>> {
    let committed = group.committed().filter(|committed| committed.term == lease.term);
    if index.zip(committed).is_some_and(|(index, committed)| committed.index >= index) {
        return Some(Ok(()));
    }
    let cause = || lease.cause().unwrap_or(LossCause::Stopped);
    (!group.holds_lease(lease)).then(|| Err(ProclaimError::Lost(cause())))
}

/// The record that a proclaimed value was appended with.
fn proclaimed_at(events: &[Event]) -> Option<u64> {
    events.iter().find_map(|event| match event.kind {
        EventKind::RecordAppended { id, cause: RecordCause::Proclaim, .. } => Some(id.index),
        _ => None,
    })
}
