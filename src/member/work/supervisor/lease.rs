//! Keeps the work's lease in step with the core's, in both directions.

use std::sync::Arc;
use std::time::Duration;

use super::Supervisor;
use crate::member::work::lease_cell::LeaseCell;
use crate::member::work::loss_cause::LossCause;
use crate::observe::observer::HandoverReason;
use crate::raft::event::{Event, EventKind, Revocation};
use crate::raft::node::{Input, Node};
use crate::raft::types::{Term, Time};

impl Supervisor {
    /// Copies the core's lease to the cell that the work reads. Each term gets a new cell.
    pub(crate) fn publish_lease(&mut self, node: &Node, events: &[Event]) {
        let term = node.term();
        let lease = node.lease();
        if let Some(former) = self.lease.take_if(|former| lease.is_none() || former.term != term) {
            // F2: the old term is lost before the new one can be handed out.
            former.lose(loss_cause(events).unwrap_or(LossCause::Stopped));
        }

        let Some(lease) = lease else { return };
        let timing = node.timing();
        let cell = self.lease.get_or_insert_with(|| {
            Arc::new(LeaseCell::new(term, timing, self.drain_limit, self.clock.clone()))
        });

        if lease.revoked && !cell.is_over() {
            cell.revoke(revocation_cause(events).unwrap_or(LossCause::Stopped));
        }
        // Notes the previous leader and the time without one, for telemetry.
        cell.takeover.observe(events, self.had_leader_at_start);
        let was_endless = cell.end() == Time::NEVER;
        cell.publish(lease, timing.margin());
        if was_endless && lease.end != Time::NEVER && !lease.revoked {
            cell.watch_end();
        }

        if events.iter().any(may_be_for_stall) {
            self.limit_stall_drain();
        }
    }

    /// The input that ends the leadership, if the lease has ended for the work and the core does
    /// not know it yet (E11).
    pub(crate) fn revocation(&self, node: &Node) -> Option<Input> {
        let lease = self.lease.as_ref().filter(|lease| lease.is_over())?;
        if node.lease()?.revoked {
            return None;
        }

        let cause = lease.stop_cause().map_or(Revocation::LeaseLapsed, LossCause::revocation);
        if cause == Revocation::WorkEnded && self.lifecycle.has_failed_in(node.term()) {
            return Some(Input::RevokeFor(cause, HandoverReason::Failure));
        }
        Some(Input::Revoke(cause))
    }

    /// The lease of the current leadership. It may be revoked already.
    pub(crate) fn lease(&self) -> Option<&Arc<LeaseCell>> {
        self.lease.as_ref()
    }

    /// The current lease, if `term` is its term or `None`.
    pub(crate) fn lease_in(&self, term: Option<Term>) -> Option<Arc<LeaseCell>> {
        self.lease.clone().filter(|lease| term.is_none_or(|term| term == lease.term))
    }

    /// Whether `lease` belongs to the current leadership. It may be revoked already.
    pub(crate) fn holds_lease(&self, lease: &Arc<LeaseCell>) -> bool {
        self.lease.as_ref().is_some_and(|current| Arc::ptr_eq(current, lease))
    }

    /// When the lease of running work next needs [`Supervisor::tick`], or the drain expires.
    pub(crate) fn lease_deadline(&self, node: &Node) -> Time {
        let Some(work) = &self.work else { return Time::NEVER };
        let deadline = work.lease.wake_at().min(self.drained_at(node));
        if work.overrun_checked { deadline } else { deadline.min(work.lease.end()) }
    }

    /// Revokes the lease shortly before its end. Returns the term of work that overruns it, once.
    pub(crate) fn tick(&mut self, now: Time) -> Option<Term> {
        let work = self.work.as_mut()?;
        work.lease.tick(now);

        if now < work.lease.end() || work.overrun_checked {
            return None;
        }
        work.overrun_checked = true;
        self.link.running_work.runs_application().then_some(work.lease.term)
    }

    /// When a leader stops waiting for work that was asked to stop: a little after its deadline.
    pub(crate) fn drained_at(&self, node: &Node) -> Time {
        let (Some(work), Some(lease)) = (&self.work, &self.lease) else { return Time::NEVER };
        if !Arc::ptr_eq(&work.lease, lease) || node.is_handing_over() {
            return Time::NEVER;
        }

        // Embedded work that is stuck will not end, and each heartbeat delays its successor.
        let is_stuck = self.lifecycle.is_stuck() && !self.lifecycle.application.has_clients();
        if is_stuck || lease.is_cut_off_for_exit() {
            return lease.drained_at(Duration::ZERO);
        }
        lease.drained_at(node.slowest_timing().election_timeout_min)
    }
}

fn loss_cause(events: &[Event]) -> Option<LossCause> {
    events.iter().rev().find_map(|event| match event.kind {
        EventKind::LeadershipEnded { cause, .. } => Some(LossCause::Ended(cause)),
        _ => None,
    })
}

fn revocation_cause(events: &[Event]) -> Option<LossCause> {
    events.iter().find_map(|event| match event.kind {
        EventKind::GuardRevoked { cause, .. } => Some(LossCause::of(cause)),
        _ => None,
    })
}

fn may_be_for_stall(event: &Event) -> bool {
    matches!(
        event.kind,
        EventKind::GuardRevoked { cause: Revocation::StorageStalled, .. }
            | EventKind::GuardRevoked { handover: Some(HandoverReason::Unfit), .. }
    )
}
