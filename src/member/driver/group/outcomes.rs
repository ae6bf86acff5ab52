//! Derives the results of waiting API calls, such as `resign`, from a group's state and events.

use std::sync::Arc;
use std::time::Duration;

use super::Group;
use crate::member::driver::error::{MembershipError, ProclaimError, ResignError, TransferError};
use crate::member::driver::transfer::TransferDone;
use crate::member::driver::waiter::Waiter;
use crate::member::work::lease_cell::{LeaseCell, OnHandover};
use crate::member::work::loss_cause::LossCause;
use crate::raft::event::{Change, ChangeOutcome, Event, EventKind, RecordCause, TransferOutcome};
use crate::raft::node::{MembershipRefused, TransferRefused};
use crate::raft::types::{NodeId, Time};

/// The longest wait for a value's commit. A leader may last although the disks hang, because
/// heartbeats need no disk. This needs no timer: the step of each heartbeat checks it.
const PROCLAIM_TIMEOUT: Duration = Duration::from_mins(1);

impl Waiter {
    /// Answers the call if the step has decided its outcome. Returns whether it has.
    pub(super) fn answer(&mut self, group: &Group, events: &[Event]) -> bool {
        match self {
            Waiter::Verify { on_handover, since, lease, caller } => {
                caller.answer_if_decided(verify_outcome(group, lease, *on_handover, *since))
            }
            Waiter::Resign { lease, caller } => {
                caller.answer_if_decided((!group.work.holds_lease(lease)).then_some(Ok(())))
            }
            Waiter::Transfer { lease, caller } => {
                caller.answer_if_decided(transfer_outcome(group, lease.as_ref(), events))
            }
            Waiter::Change { lease, change, node, caller } => caller
                .answer_if_decided(change_outcome(group, lease.as_ref(), *change, node, events)),
            // An address change is complete once the record proclaimed with it commits.
            Waiter::Move { lease, index, caller } => {
                *index = index.or_else(|| proclaimed_at(events));
                let ended = |_| MembershipError::LeadershipEnded;
                caller.answer_if_decided(
                    proclaim_outcome(group, lease, *index, Time::ZERO)
                        .map(|done| done.map_err(ended)),
                )
            }
            // In a handover, a stalled commit of the job table is awaited until after the runs end.
            // It may carry the outcome of a run, or block the next write, which will carry one.
            Waiter::Proclaim { lease, index, is_job_table: true, caller, .. } => {
                *index = index.or_else(|| proclaimed_at(events));
                let until = group.work.run_gate.lock().runs_end + group.node.commit_timeout();
                caller.answer_if_decided(proclaim_outcome(group, lease, *index, until))
            }
            Waiter::Proclaim { lease, index, since, caller, .. } => {
                *index = index.or_else(|| proclaimed_at(events));
                let is_overdue = group.clock.now().since(*since) >= PROCLAIM_TIMEOUT;
                let timed_out = is_overdue.then_some(Err(ProclaimError::TimedOut));
                let outcome = proclaim_outcome(group, lease, *index, Time::ZERO);
                caller.answer_if_decided(outcome.or(timed_out))
            }
        }
    }

    /// Answers a resignation when the group stops. It has succeeded if the lease is over.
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

/// Succeeds once a quorum has acknowledged a heartbeat from `since` or later. `None` until then.
fn verify_outcome(
    group: &Group,
    lease: &Arc<LeaseCell>,
    on_handover: OnHandover,
    since: Time,
) -> Option<Result<(), LossCause>> {
    // `on_handover` says whether the start of a handover fails the call, or only the lease's end.
    if let Some(cause) = lease.stop_cause_for(on_handover) {
        return Some(Err(cause));
    }

    let is_confirmed =
        group.work.holds_lease(lease) && group.node.quorum_contact().is_some_and(|at| at >= since);
    is_confirmed.then_some(Ok(()))
}

/// Returns `None` while the transfer is in progress. Fails if leadership ends without an outcome.
fn transfer_outcome(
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
        // The transfer passed its check, but the core refused it a moment later.
        None if lease.is_some_and(|lease| group.work.holds_lease(lease)) => {
            // Ask again, for any successor (`None`), to learn the reason.
            let refused = group.node.can_transfer(None).err();
            let refused = refused.unwrap_or(TransferRefused::NoSuccessor);
            Some(Err(TransferError::refused(refused, group.other_leader())))
        }
        None => Some(Err(TransferError::Failed)),
    }
}

/// Returns `None` while the addition or removal of `member` is in progress.
fn change_outcome(
    group: &Group,
    lease: Option<&Arc<LeaseCell>>,
    wanted: Change,
    member: &NodeId,
    events: &[Event],
) -> Option<Result<(), MembershipError>> {
    let ended = events.iter().find_map(|event| match &event.kind {
        EventKind::ChangeEnded { change, node, outcome } if *change == wanted && node == member => {
            Some(outcome)
        }
        _ => None,
    });

    match ended {
        Some(ChangeOutcome::Completed) => Some(Ok(())),
        // A removal times out while it waits for a quorum of the remaining voters to answer.
        Some(ChangeOutcome::TimedOut) if wanted == Change::Remove => {
            Some(Err(MembershipError::Refused(MembershipRefused::WouldLoseQuorum)))
        }
        Some(ChangeOutcome::TimedOut) => {
            Some(Err(MembershipError::TimedOut(group.peers.state_of(member))))
        }
        Some(ChangeOutcome::LeadershipEnded) => Some(Err(MembershipError::LeadershipEnded)),
        None if group.node.is_changing_members() => None,
        // The change passed its check, but the core refused it a moment later.
        None if lease.is_some_and(|lease| group.work.holds_lease(lease)) => {
            let refused = group.node.can_change(wanted, member).err();
            let refused = refused.unwrap_or(MembershipRefused::NotExclusive);
            Some(Err(MembershipError::refused(refused, group.other_leader())))
        }
        None => Some(Err(MembershipError::LeadershipEnded)),
    }
}

/// Returns `None` until the entry at `index` is committed or the leadership has ended. During a
/// handover, a stalled commit is given up from `patient_until` on.
fn proclaim_outcome(
    group: &Group,
    lease: &Arc<LeaseCell>,
    index: Option<u64>,
    patient_until: Time,
) -> Option<Result<(), ProclaimError>> {
    if let Some(index) = index
        && let Some(committed) = group.published.committed
        && committed.term == lease.term
        && committed.index >= index
    {
        return Some(Ok(()));
    }

    // Work that waits for a stalled commit would hold up the handover for the whole drain limit.
    let now = group.clock.now();
    let is_abandoned = lease.stop_cause().is_some()
        && now >= patient_until
        && group.plans.commits.is_stalled(now, &group.node);
    if group.work.holds_lease(lease) && !is_abandoned {
        return None;
    }
    Some(Err(ProclaimError::Lost(lease.stop_cause().unwrap_or(LossCause::Stopped))))
}

/// The index of the log entry that carries the application's replicated (proclaimed) value.
fn proclaimed_at(events: &[Event]) -> Option<u64> {
    events.iter().find_map(|event| match event.kind {
        EventKind::RecordAppended { id, cause: RecordCause::Proclaim, .. } => Some(id.index),
        _ => None,
    })
}
