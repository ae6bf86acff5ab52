//! Executes the commands that add, move and remove members.
//!
//! Adding a node that votes already, with a new address, moves it. A request that changes a
//! member's address passes through twice: first to start a probe of that address in a task, and
//! again with the result as its [`AddressCheck`].
//!
//! The outcome goes to `request.caller`: at once for a refusal, or else through a `Waiter`
//! (`driver/waiter.rs`) when the change ends.

use std::sync::Arc;

use super::{GroupMut, HasLeft};
use crate::member::driver::command::{AddressCheck, Command, MemberChange};
use crate::member::driver::error::MembershipError;
use crate::member::driver::mailbox::Mail;
use crate::member::driver::waiter::Waiter;
use crate::member::work::lease_cell::LeaseCell;
use crate::observe::conditions::PeerCause;
use crate::raft::event::Change;
use crate::raft::message::{CallError, Identity, Instance, Reply, Request};
use crate::raft::node::{Input, MembershipRefused};
use crate::raft::types::{NodeId, millis};

impl GroupMut<'_> {
    /// Refuses the request, starts the check of its address, or begins the change.
    pub(super) fn change_members(&mut self, request: MemberChange) -> Result<(), HasLeft> {
        let is_voter = match self.group.node.can_change(request.change, &request.node) {
            Ok(()) => false,
            Err(MembershipRefused::AlreadyMember) => true,
            Err(refused) => {
                let error = MembershipError::refused(refused, self.group.other_leader());
                return refuse(request, error);
            }
        };

        if let Some(address) = &request.address
            && let Err(why) = self.io.addresses.check_reachable(&request.node, address)
        {
            return refuse(request, MembershipError::Address(why));
        }
        if request.check == AddressCheck::Pending && self.changes_address(&request) {
            self.check_address(request);
            return Ok(());
        }

        // A voter is moved only to a new address at which it has answered.
        if is_voter && request.check != AddressCheck::Passed {
            return refuse(request, MembershipError::Refused(MembershipRefused::AlreadyMember));
        }

        if let Err(error) = self.set_address(&request) {
            return refuse(request, error);
        }
        if is_voter && let Some(lease) = self.group.work.lease_in(None) {
            return self.begin_move(request, lease);
        }
        self.begin_add_or_remove(request)
    }

    /// Replicates a voter's new address, by proclaiming the current value again. Addresses are not
    /// part of the record, but a member stores them before the record that they arrive with. So a
    /// quorum has the address once any new record is committed.
    fn begin_move(&mut self, request: MemberChange, lease: Arc<LeaseCell>) -> Result<(), HasLeft> {
        let value = self.group.node.newest_proposal().cloned().unwrap_or_default();
        self.group.wait(Waiter::Move { lease, index: None, caller: request.caller });
        self.step(Input::Proclaim(value))
    }

    fn begin_add_or_remove(&mut self, request: MemberChange) -> Result<(), HasLeft> {
        let MemberChange { change, node, caller, .. } = request;
        let lease = self.group.work.lease_in(None);
        self.group.wait(Waiter::Change { lease, change, node: node.clone(), caller });

        self.step(match change {
            Change::Add => Input::AddMember(node),
            Change::Remove => Input::RemoveMember(node),
        })
    }

    /// Whether the request gives a new address for a member of any local group.
    fn changes_address(&self, request: &MemberChange) -> bool {
        let Some(address) = &request.address else { return false };
        let node = &self.group.node;

        // This leader may itself have moved. The address is then not new here, as it is configured,
        // but a member that has never called this process may lack it. `update_for` is `None` if an
        // operator has set this address already; its time argument does not matter for that.
        let is_unannounced = request.node == node.config().node
            && !self.group.peers.all_have_called(node)
            && self.io.addresses.update_for(&request.node, address, 0).is_some();
        let is_new = self.io.addresses.of(&request.node).as_ref() != Some(address);

        self.io.inbox.admission().is_listed(&request.node) && (is_new || is_unannounced)
    }

    /// Probes the new address, and resubmits the request if that member replies. Neither a mistyped
    /// address nor a second process of the same name must cut off a working member.
    fn check_address(&mut self, mut request: MemberChange) {
        let (Some(address), Some(probe)) =
            (request.address.clone(), self.probe_request(&request.node))
        else {
            return request.caller.answer(Err(MembershipError::Stopped));
        };

        let me = probe.from.clone();
        let incumbent = self.find_incumbent(probe.clone());
        let limit = self.group.node.config().timing.election_timeout_max * 4;
        let call = self.io.calls.call_at(address.clone(), probe, limit);

        let mail = self.io.mail.clone();
        let group = self.group.index;
        self.io.clock.spawn(async move {
            request.check = match call.await {
                Some(answer) => {
                    let found = responder(&me, &request.node, answer);
                    if let Err(why) = check_found(&request.node, &address, found, incumbent).await {
                        return request.caller.answer(Err(MembershipError::Address(why)));
                    }
                    AddressCheck::Passed
                }
                // The transport cannot call an explicit address.
                None => AddressCheck::Unsupported,
            };
            mail.send(Mail::Command(group, Command::ChangeMembers(request)));
        });
    }

    /// Returns the process that answers as this member at its old address, if any. It takes a
    /// probe, since a recent heartbeat reply does not tell a live member from one that has just
    /// moved.
    fn find_incumbent(&self, probe: Request) -> impl Future<Output = Option<Instance>> + use<> {
        let me = probe.from.clone();
        let node = probe.to.clone();
        let limit = self.group.node.config().timing.election_timeout_min;
        let address = self.io.addresses.of(&node);
        let call = address.map(|address| self.io.calls.call_at(address, probe, limit));

        async move {
            if node == me.node {
                return Some(me.instance());
            }
            responder(&me, &node, call?.await?).ok()
        }
    }

    /// Puts the request's address in force, if it has a new one.
    fn set_address(&mut self, request: &MemberChange) -> Result<(), MembershipError> {
        let Some(address) = &request.address else { return Ok(()) };
        let now_ms = millis(self.io.clock.since_epoch());
        let Some(update) = self.io.addresses.update_for(&request.node, address, now_ms) else {
            return Ok(());
        };

        self.io.update_address(update).map_err(MembershipError::Address)?;
        self.io.publish_addresses();
        Ok(())
    }
}

/// Answers the request with an error. The group goes on.
fn refuse(mut request: MemberChange, error: MembershipError) -> Result<(), HasLeft> {
    request.caller.answer(Err(error));
    Ok(())
}

/// Checks that `node` was found at its new address, and that no other process runs under its name.
async fn check_found(
    node: &NodeId,
    address: &str,
    found: Result<Instance, PeerCause>,
    incumbent: impl Future<Output = Option<Instance>>,
) -> Result<(), String> {
    let address = address.escape_debug();
    let found = found.map_err(|cause| {
        format!("{node} was not found at {address}: {cause}. Start it there first")
    })?;

    match incumbent.await {
        Some(incumbent) if !incumbent.is(&found) => Err(format!(
            "the member {node} still runs, and the process at {address} is another one with the same name. Give the \
             new member a name of its own, or stop {node} before you move or replace it"
        )),
        _ => Ok(()),
    }
}

/// Returns the process that has replied as `node`, or why the result is no reply from `node`.
fn responder(
    me: &Identity,
    node: &NodeId,
    answer: Result<Reply, CallError>,
) -> Result<Instance, PeerCause> {
    let reply = answer.map_err(|error| PeerCause::of(&error))?;
    match PeerCause::of_wrong_identity(me, node, &reply.from) {
        Some(cause) => Err(cause),
        None => Ok(reply.from.instance()),
    }
}
