//! Executes the commands that the public API (`Elector`) and the leader's work send to a group.
//!
//! If an answer depends on later steps, `group.wait` parks the caller as a `Waiter`.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::oneshot;

use super::{GroupMut, HasLeft};
use crate::member::driver::caller::Caller;
use crate::member::driver::command::Command;
use crate::member::driver::error::{ProclaimError, ResignError};
use crate::member::driver::peers::links;
use crate::member::driver::waiter::Waiter;
use crate::member::work::choices::StartWhen;
use crate::member::work::guard::{Delivery, SessionId};
use crate::member::work::lease_cell::OnHandover;
use crate::member::work::loss_cause::LossCause;
use crate::observe::job_table::is_table;
use crate::observe::observer::{
    CollectiveState, Connection, HandoverReason, UserCommand, UserCommandKind,
};
use crate::raft::event::Revocation;
use crate::raft::node::{Control, Input};
use crate::raft::types::{Term, TraceContext};

impl GroupMut<'_> {
    pub(in super::super) fn receive_command(&mut self, command: Command) -> Result<(), HasLeft> {
        // Serve a passed deadline first, so that an expired leader accepts no command.
        let now = self.io.clock.now();
        self.tick_if_due(now)?;

        match command {
            Command::Lead { when, caller } => self.lead(when, caller),
            Command::Verify { term, on_handover, caller } => {
                self.verify(term, on_handover, caller)?;
            }
            Command::Proclaim { value, caller } => self.proclaim(value, caller)?,
            #[cfg(feature = "jobs")]
            Command::CommitJobs { term, replaced, value, caller } => {
                self.replace_value(Some(term), value, caller, |newest| *newest == replaced)?;
            }
            Command::Resign { reason, term, caller } => self.resign(reason, term, Some(caller))?,
            Command::Transfer(transfer) => self.transfer(transfer)?,
            Command::ChangeMembers(change) => self.change_members(change)?,
            Command::Campaign { context } => self.campaign(context)?,
            Command::Shutdown(reason) => self.shut_down(reason)?,
            Command::Work(message) => self.receive_from_work(now, message)?,
            Command::SetFit { fit, why } => self.group.plans.willingness.set_fit(fit, why),
            #[cfg(feature = "jobs")]
            Command::SetCheckFailure(why) => self.group.plans.willingness.check_failure = why,
            Command::SetDrained(change) => self.io.writer.write_drained(change),
            Command::DrainProvisionally => self.drain_provisionally(),
            Command::AskToJoin => self.ask_to_join(),
            Command::Applicants { mut caller } => {
                caller.answer(self.group.plans.applicants.newest(now, &self.group.node));
            }
            Command::CollectiveState { mut caller } => caller.answer(self.collective_state()),
            Command::GroupReport { mut caller } => caller.answer(self.group_report()),
            Command::AwaitResignation { mut caller } => {
                if let Some(delivered) = self.io.calls.resignation(self.group.index) {
                    caller.answer(delivered);
                }
            }
        }
        Ok(())
    }

    /// Sets the status text. With `of_work`, it lasts only as long as the work of that term.
    pub(super) fn set_status(&mut self, status: Option<Arc<str>>, of_work: Option<SessionId>) {
        match of_work {
            None => self.group.monitors.members.set_status(status),
            Some(session) if self.group.work.runs_in(session.term) => {
                self.group.monitors.members.set_work_status(session, status);
            }
            // That work has ended.
            Some(_) => {}
        }

        self.io.observers.push_status(self.io.clock.now(), &mut self.group.observed());
    }

    fn collective_state(&self) -> CollectiveState {
        let mut state = self.member_states();
        for member in &mut state.members {
            let peers = &self.group.peers;
            member.address = peers.state_of(&member.node).address;
            member.connection = if peers.reaches_unlisted_disk(state.at, &member.node) {
                Some(Connection::Lost(links::unlisted_disk()))
            } else {
                self.io.connections.state(&member.node)
            };
        }
        state
    }

    /// Registers a call that waits for leadership. That ends the unreadiness after a panic.
    fn lead(&mut self, when: StartWhen, caller: oneshot::Sender<Delivery>) {
        self.group.work.add_call(when, caller);
        self.io.inbox.condition().set_panicked(self.group.index, false);

        // Work that starts at election ends the wait for a leader that appears to have crashed.
        if self.group.node.suspects_leader() {
            let is_early = self.group.wants_early_election();
            self.group.control(self.io.clock.now(), Control::EarlyElection(is_early));
        }
    }

    /// Sends a round of heartbeats. The caller is answered when a quorum has acknowledged it.
    fn verify(
        &mut self,
        term: Term,
        on_handover: OnHandover,
        mut caller: Caller<Result<(), LossCause>>,
    ) -> Result<(), HasLeft> {
        let Some(lease) = self.group.work.lease_in(Some(term)) else {
            caller.answer(Err(LossCause::Stopped));
            return Ok(());
        };

        let since = self.io.clock.now();
        self.group.wait(Waiter::Verify { on_handover, since, lease, caller });
        self.step(Input::Heartbeat)
    }

    fn proclaim(
        &mut self,
        value: Bytes,
        caller: Caller<Result<(), ProclaimError>>,
    ) -> Result<(), HasLeft> {
        // The scheduler of jobs keeps its table in the proclaimed value. The application must not
        // overwrite that, but may discard it with an empty value.
        let clears = value.is_empty();
        self.replace_value(None, value, caller, |newest| clears || !is_table(newest))
    }

    /// Proclaims `value` if this node leads, in `term` if that is set. `may_replace` is given the
    /// newest proposed value, and decides whether that may be overwritten.
    fn replace_value(
        &mut self,
        term: Option<Term>,
        value: Bytes,
        mut caller: Caller<Result<(), ProclaimError>>,
        may_replace: impl FnOnce(&Bytes) -> bool,
    ) -> Result<(), HasLeft> {
        self.revoke_lapsed()?;
        let lease = match self.group.work.lease_in(term) {
            // After `TimeoutNow` the successor may be elected without the value.
            Some(lease) if !self.group.node.is_handing_over() => lease,
            _ => {
                caller.answer(Err(ProclaimError::NotLeader { leader: self.group.other_leader() }));
                return Ok(());
            }
        };
        if let Some(cause) = lease.loss() {
            caller.answer(Err(ProclaimError::Lost(cause)));
            return Ok(());
        }

        if !self.group.node.newest_proposal().is_none_or(may_replace) {
            caller.answer(Err(ProclaimError::InUse));
            return Ok(());
        }

        let since = self.io.clock.now();
        let is_job_table = term.is_some();
        self.group.wait(Waiter::Proclaim { lease, index: None, since, is_job_table, caller });
        self.step(Input::Proclaim(value))
    }

    /// Gives up the leadership. `term` is set if the work asks, so that it cannot end a later term.
    /// A transfer that still waits for its target's report is decided first, while this node leads.
    pub(super) fn resign(
        &mut self,
        reason: HandoverReason,
        term: Option<Term>,
        caller: Option<Caller<Result<(), ResignError>>>,
    ) -> Result<(), HasLeft> {
        self.group.work.lifecycle.short_terms.record_resignation(term);
        self.decide_transfer_now()?;

        let Some(lease) = self.group.work.lease_in(term) else {
            if let Some(mut caller) = caller {
                caller.answer(Err(ResignError::NotLeader { leader: self.group.other_leader() }));
            }
            return Ok(());
        };
        if let Some(caller) = caller {
            self.group.wait(Waiter::Resign { lease, caller });
        }

        self.step(Input::RevokeFor(Revocation::Resigning, reason))
    }

    fn campaign(&mut self, context: TraceContext) -> Result<(), HasLeft> {
        if !self.group.node.can_campaign() || self.group.plans.maintenance.standby().is_some() {
            return Ok(());
        }
        self.push_command(UserCommandKind::Campaign, context);
        self.step(Input::Campaign)
    }

    /// Tells the observers of a user's command, with the trace context of its caller.
    pub(super) fn push_command(&mut self, kind: UserCommandKind, context: TraceContext) {
        let who = self.group.node.identity().clone();
        self.io.observers.push_command(UserCommand { who, kind, context });
    }
}
