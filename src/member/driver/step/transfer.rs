//! Decides a requested transfer, before the work is asked to stop.
//!
//! A member's last report may be a heartbeat old, or hidden by its restart quarantine. So the
//! leader first sends a round of heartbeats, and applies the rule of `target` to the replies.
//!
//! `transfer` sends that round, `settle/transfer.rs` waits for it, and `decide_transfer` picks the
//! successor or refuses.

use super::{GroupMut, HasLeft};
use crate::member::driver::error::TransferError;
use crate::member::driver::group::Group;
use crate::member::driver::policy::maintenance::RequestedTransfer;
use crate::member::driver::policy::spread::{self, GroupReport};
use crate::member::driver::policy::succession;
use crate::member::driver::target::{self, Obstacle};
use crate::member::driver::transfer::Transfer;
use crate::member::driver::waiter::Waiter;
use crate::observe::codes::MoveCode;
use crate::observe::observer::{CollectiveState, HandoverReason, MemberState, UserCommandKind};
use crate::raft::message::RequestId;
use crate::raft::node::{Input, TransferRefused};
use crate::raft::types::{NodeId, Time};

impl GroupMut<'_> {
    /// Asks the members for fresh reports, or decides at once if those could change nothing.
    pub(super) fn transfer(&mut self, mut transfer: Transfer) -> Result<(), HasLeft> {
        if self.group.plans.maintenance.requested.is_some() {
            transfer.caller.answer(Err(TransferError::InProgress));
            return Ok(());
        }

        // The request must not outlive this leadership.
        transfer.term.get_or_insert(self.group.node.term());
        if self.check_transfer(&transfer).is_err() || !target::has_work(&self.member_states()) {
            return self.transfer_at_once(transfer);
        }

        let asked_after = self.group.peers.newest_request();
        let deadline =
            self.io.clock.now() + self.group.node.slowest_timing().election_timeout_min / 2;
        self.group.plans.maintenance.requested =
            Some(Box::new(RequestedTransfer { transfer, asked_after, deadline }));
        self.step(Input::Heartbeat)
    }

    /// Decides the requested transfer by the last reports, because the leadership is about to end.
    pub(super) fn decide_transfer_now(&mut self) -> Result<(), HasLeft> {
        match self.group.plans.maintenance.requested.take() {
            Some(requested) => self.transfer_at_once(requested.transfer),
            None => Ok(()),
        }
    }

    fn transfer_at_once(&mut self, transfer: Transfer) -> Result<(), HasLeft> {
        self.decide_transfer(transfer, None).map_or(Ok(()), |input| self.step(input))
    }

    /// Whether the decision should wait for a member's reply to the round of heartbeats.
    pub(in crate::member::driver) fn awaits_reply(
        &self,
        now: Time,
        requested: &RequestedTransfer,
    ) -> bool {
        let RequestedTransfer { transfer, asked_after, deadline } = requested;
        if now >= *deadline || self.check_transfer(transfer).is_err() {
            return false;
        }

        let state = self.member_states();
        let to = transfer.to.as_ref();
        if let Some(favourite) = self.best_target(&state, transfer, None) {
            return !self.group.peers.has_replied_after(&favourite, *asked_after);
        }

        // No member qualifies yet. Wait for any whose obstacle may pass or be outdated.
        target::candidates(&state, to).any(|member| match Obstacle::of(&state, member) {
            Some(Obstacle::Starting) => true,
            // A new leader has not heard from every member yet.
            Some(Obstacle::Silent) => now < self.group.replies_due_at(),
            _ => !self.group.peers.has_replied_after(&member.node, *asked_after),
        })
    }

    /// Returns the input that begins a transfer, or refuses it. With `asked_after`, the successor
    /// must have replied since.
    pub(in crate::member::driver) fn decide_transfer(
        &mut self,
        mut transfer: Transfer,
        asked_after: Option<RequestId>,
    ) -> Option<Input> {
        if let Err(error) = self.check_transfer(&transfer) {
            transfer.caller.answer(Err(error));
            return None;
        }

        let state = self.member_states();
        let successor = self
            .best_target(&state, &transfer, asked_after)
            .or_else(|| self.starting_target(&state, transfer.to.as_ref()));
        let Transfer { to, reason, spares_runs, context, mut caller, .. } = transfer;
        let Some(successor) = successor else {
            self.log_refusal(&state, to.as_ref());
            caller.answer(Err(refusal(&state, to.as_ref())));
            return None;
        };

        // This comes after the refusals, since a transfer that cannot happen must hold no run back.
        if spares_runs
            && !self.group.work.run_gate.may_move_on_order(MoveCode::Transfer, self.io.clock.now())
        {
            caller.answer(Err(TransferError::RunInProgress));
            return None;
        }

        self.group.plans.maintenance.record_handover(reason);
        // Tell the observers of the user's command. The balancer's moves are not such commands.
        if reason != HandoverReason::Balance {
            self.push_command(UserCommandKind::Transfer, context);
        }
        // `None` selects the current lease, whatever its term. The caller waits for the outcome.
        let lease = self.group.work.lease_in(None);
        self.group.wait(Waiter::Transfer { lease, caller });
        Some(Input::TransferFor(successor, reason))
    }

    /// Logs an automatic handover, and returns the input that begins it.
    pub(in crate::member::driver) fn hand_over(
        &mut self,
        to: NodeId,
        reason: HandoverReason,
    ) -> Input {
        let group = self.group.id.clone();
        let node = self.group.node.config().node.clone();
        let successor = to.clone();
        self.io.observers.log(move || {
            tracing::info!(target: "hustings::election", %group, %node, "handing leadership to {successor}: {}", reason.code());
        });

        Input::TransferFor(to, reason)
    }

    /// Returns the refusals that do not depend on the state of the target.
    fn check_transfer(&self, transfer: &Transfer) -> Result<(), TransferError> {
        let leader = self.group.other_leader();
        if self.group.work.lease_in(transfer.term).is_none() {
            return Err(TransferError::NotLeader { leader });
        }

        match self.group.node.can_transfer(transfer.to.as_ref()) {
            Ok(_) | Err(TransferRefused::NoSuccessor | TransferRefused::WorkRunning) => Ok(()),
            Err(refused) => Err(TransferError::refused(refused, leader)),
        }
    }

    /// Returns the best candidate without an obstacle. With `asked_after`, it has replied since.
    fn best_target(
        &self,
        state: &CollectiveState,
        transfer: &Transfer,
        asked_after: Option<RequestId>,
    ) -> Option<NodeId> {
        // A leader that is being removed has to leave, so it accepts a successor whose only
        // obstacle is its application: idle, unfit or recently failed.
        let must_leave = transfer.reason == HandoverReason::Removal;

        let Group { node, peers, .. } = &*self.group;
        let targets = target::candidates(state, transfer.to.as_ref())
            .filter(|member| {
                Obstacle::of(state, member).is_none_or(|it| must_leave && it.is_in_application())
            })
            .map(|member| &member.node)
            .filter(|name| asked_after.is_none_or(|id| peers.has_replied_after(name, id)));
        succession::best_of(node, peers, targets)
    }

    /// In a cluster without work, returns a member that is starting. The core waits for it.
    fn starting_target(&self, state: &CollectiveState, to: Option<&NodeId>) -> Option<NodeId> {
        if target::has_work(state) {
            return None;
        }
        target::candidates(state, to)
            .find(|member| is_starting(member) && self.group.node.reaches(&member.node))
            .map(|member| member.node.clone())
    }

    /// Returns this group's input to `elector/groups/balancer.rs`, which evens out the leaders.
    pub(super) fn group_report(&self) -> GroupReport {
        GroupReport {
            state: self.member_states(),
            peers: self.group.peers.histories(self.io.clock.now()),
            priority: self.group.node.config().priority,
            offset_max: spread::offset_max(&self.group.node),
            was_moved_by_user: self.group.plans.maintenance.was_moved_by_user,
        }
    }

    pub(super) fn member_states(&self) -> CollectiveState {
        self.group.monitors.members.state(self.io.clock.now(), &self.group.node, &self.group.peers)
    }

    fn log_refusal(&mut self, state: &CollectiveState, to: Option<&NodeId>) {
        let causes = target::describe_obstacles(state, to)
            .unwrap_or_else(|| "no successor answered in time".to_owned());
        let who = state.who.clone();
        self.io.observers.log(move || {
            tracing::info!(target: "hustings::election", group = %who.group, node = %who.node, "refused a transfer: {causes}");
        });
    }
}

/// Returns the error for a transfer that has found no successor.
fn refusal(state: &CollectiveState, to: Option<&NodeId>) -> TransferError {
    if target::candidates(state, to).any(is_starting) {
        return TransferError::CalledOff;
    }

    let named = to.and_then(|to| state.member(to));
    match named.and_then(|member| Obstacle::of(state, member)) {
        Some(Obstacle::Standby(_) | Obstacle::Idle | Obstacle::Unfit | Obstacle::Failed) => {
            TransferError::RunsNoWork
        }
        Some(Obstacle::WorkRunning) => TransferError::WorkRunning,
        _ => TransferError::NoSuccessor,
    }
}

fn is_starting(member: &MemberState) -> bool {
    Obstacle::to_work(member) == Some(Obstacle::Starting)
}
