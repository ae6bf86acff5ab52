//! The driver's event loop for all groups: receive, step, serve deadlines, wait.
//!
//! Each event goes to a handler in `step/` through `with_group`, which then settles the group.
//! Only what may be a heartbeat goes through `with_policies`, for the fast path in
//! `settle/steady.rs`.

mod bootstrap;
mod startup;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::command::DrainChange;
use super::error::StartError;
use super::group::Group;
use super::group::pause::is_late;
use super::io::{Io, OpenRequest};
use super::mailbox::{Mail, Mailbox, Quota};
use super::peers::is_member;
use super::policy::reconnect::Reconnect;
use super::settle::Policies;
use super::step::{GroupMut, HasLeft};
use super::{Setup, Started, StopGuard};
use crate::host::clock::{Clock, Timer};
use crate::host::panics::catch_panic;
use crate::net::transport::{AnyTransport, HandleError, InboundRequest, Inbox};
use crate::raft::message::{Identity, Request};
use crate::raft::node::{Input, Node};
use crate::raft::types::{GroupId, NodeId, Time};

/// The yields that a message needs to reach its socket: for its own task and its connection's.
const SEND_YIELDS: usize = 2;
/// The yields after a pause, so that messages that arrived are read before any group campaigns.
const CATCH_UP_YIELDS: usize = 16;
/// The retry interval for groups that queue to campaign, since not every call ends with mail.
const QUEUE_POLL: Duration = Duration::from_millis(5);
const REFUSALS_LOGGED_EVERY: Duration = Duration::from_mins(1);
/// The time that the last calls get to finish in a shutdown.
const CALLS_MAX: Duration = Duration::from_millis(300);
/// The time that the transport gets to close its connections.
const STOP_MAX: Duration = Duration::from_secs(2);

/// Builds the driver, sends its handles or its error to `started`, and runs until all groups stop.
pub(super) async fn run(setup: Setup, started: oneshot::Sender<Result<Started, StartError>>) {
    let (inbox, arrivals) = Inbox::of_driver(setup.clock.clone());
    let ended = CancellationToken::new();
    // Declared first and so dropped last, also in a panic: `ended` fires after all is released.
    let _end = ended.clone().drop_guard();
    let _stopped = StopGuard(inbox.condition().clone());

    // A custom storage or transport may panic.
    let built = catch_panic(Driver::build(setup, inbox, arrivals)).await;
    match built.unwrap_or_else(|panic| Err(StartError::from_panic(&*panic))) {
        Err(error) => drop(started.send(Err(error))),
        Ok(mut driver) => {
            driver.ended = driver.groups.iter().map(|_| ended.child_token()).collect();
            let groups = driver.groups.iter().flatten();
            let handles = groups.map(|group| driver.handle(group)).collect();
            // If nobody accepts the handles, dropping them shuts the driver down.
            drop(started.send(Ok(Started(handles))));
            driver.serve().await;
        }
    }
}

struct Driver {
    mailbox: Mailbox,
    timer: Timer,
    transport: Arc<dyn AnyTransport>,
    io: Io,
    /// `None` once a group has stopped.
    groups: Vec<Option<Group>>,
    /// By group.
    policies: Vec<Policies>,
    /// By group: see [`Handle::ended`](super::Handle::ended).
    ended: Vec<CancellationToken>,
    by_name: HashMap<GroupId, usize>,
    /// Holds vote requests while this node reconnects to its leader. If the reconnect shows that
    /// the leader is dead, they can be granted.
    reconnect: Reconnect,
    /// A buffer for the indexes of the groups that are due, reused by `drive_deadlines`.
    due: Vec<usize>,
    /// The count of refused requests at the last log line, and its time.
    refusals_logged: (u64, Option<Time>),
    is_drained: Arc<AtomicBool>,
}

impl Driver {
    async fn serve(mut self) {
        while self.groups.iter().any(Option::is_some) {
            self.flush_observers().await;
            let deadline = self.next_deadline();
            // Publish when the loop must wake, so that a stalled loop can be detected.
            self.io.inbox.condition().set_deadline(deadline);
            let mail = self.mailbox.next(&mut self.timer, deadline).await;

            let woke = self.io.clock.now();
            if let Some(mail) = mail {
                self.receive(mail);
            }
            if self.receive_waiting(Quota::PER_ITERATION).is_spent() {
                // Let the sending tasks run, even in a flood.
                tokio::task::yield_now().await;
            }

            if self.has_paused() {
                self.catch_up().await;
            }
            if self.reconnect.deadline() <= woke {
                self.receive_held();
            }

            self.review_bootstrap();
            self.drive_deadlines();
            self.io.gauges.count_busy(self.io.clock.now().since(woke));
        }

        self.finish().await;
    }

    fn next_deadline(&self) -> Time {
        let deadline = self
            .io
            .deadlines
            .first()
            .min(self.reconnect.deadline())
            .min(self.io.observers.deadline());
        if self.io.deadlines.has_queued() {
            return deadline.min(self.io.clock.now() + QUEUE_POLL);
        }
        deadline
    }

    /// Flushes to the observers if due. Waking them may preempt this thread, so messages go first.
    async fn flush_observers(&mut self) {
        let deadline = self.io.observers.deadline();
        if deadline != Time::NEVER && deadline <= self.io.clock.now() {
            for _ in 0..SEND_YIELDS {
                tokio::task::yield_now().await;
            }
            self.io.observers.flush();
        }
    }

    /// Handles the queued mail, and returns the rest of the quota.
    fn receive_waiting(&mut self, mut quota: Quota) -> Quota {
        while let Some(mail) = self.mailbox.try_next(&mut quota) {
            self.receive(mail);
        }
        quota
    }

    /// Handles one message, and passes any change of the peers' addresses on to all groups.
    fn receive(&mut self, mail: Mail) {
        self.dispatch(mail);
        if std::mem::take(&mut self.io.addresses_are_new) {
            let addresses = Arc::new(self.io.addresses.all());
            for group in self.groups.iter_mut().flatten() {
                group.peers.set_addresses(&addresses);
                group.steady = None;
            }
        }
    }

    fn dispatch(&mut self, mail: Mail) {
        match mail {
            Mail::Input(at, input) => {
                self.with_policies(at, |policies, group| policies.receive(group, input));
            }
            Mail::Command(at, command) => {
                // If the group has stopped, the caller learns it from the dropped channel.
                self.with_group(at, |group| group.receive_command(command));
            }
            Mail::ProbeReply { group, reply, asked_standing } => self.with_group(group, |group| {
                group.receive_probe_reply(&reply, asked_standing);
                Ok(())
            }),
            // A request for the node `asked` was answered by `who`.
            Mail::Stray { group, asked, who } => self.with_group(group, |group| {
                group.receive_stray(&asked, &who);
                Ok(())
            }),
            Mail::Distance { group, to, round_trip } => self.with_group(group, |group| {
                group.receive_distance(&to, round_trip);
                Ok(())
            }),
            Mail::Undelivered { group, request, until } => self.with_group(group, |group| {
                group.io.calls.resend(&group.group.route, request, until);
                Ok(())
            }),
            Mail::Forget(node) => self.forget(&node),
            Mail::DrainSaved(change, saved) => self.change_drained(change, saved),
            Mail::DiskCheck(check) => {
                for at in 0..self.groups.len() {
                    self.with_group(at, |group| group.receive_disk_check(check));
                }
            }
            Mail::ConnectionChecked(peer, outcome) => {
                self.io.connections.record_call(self.io.clock.now(), &peer, *outcome);
            }
            Mail::Connection(input) => self.receive_connection(&input),
            Mail::MemberRequest(request) => self.receive_member_request(request),
            Mail::StrangerRequest(request) => self.receive_stranger_request(request),
        }
    }

    /// Tells every group that a connection was made or lost.
    fn receive_connection(&mut self, input: &Input) {
        self.io.connections.record_event(self.io.clock.now(), input);
        for at in 0..self.groups.len() {
            self.with_group(at, |group| {
                if let Input::PeerConnected(peer) = input {
                    group.probe_if_added(peer);
                }
                group.receive(input.clone())
            });
        }

        self.reconnect.record_input(self.io.clock.now(), input);
        self.receive_held();
    }

    /// Receives a non-member's request, without any addresses or handover reason that it carries.
    fn receive_stranger_request(&mut self, inbound: InboundRequest) {
        let request = Request { addresses: None, handover: None, sent_at: None, ..inbound.request };
        let inbound = InboundRequest { request, ..inbound };
        self.receive_request(self.group_of(&inbound), inbound);
        self.log_refusals();
    }

    /// Applies a drain or an undrain to all groups if it was stored, and answers its caller.
    fn change_drained(&mut self, change: DrainChange, saved: Result<bool, String>) {
        let DrainChange { drained, mut caller } = change;
        if saved.is_ok() && self.is_drained.swap(drained, Ordering::Relaxed) != drained {
            self.log_drained(drained);
            for at in 0..self.groups.len() {
                self.with_group(at, |group| {
                    group.change_drained(drained);
                    Ok(())
                });
            }
        }
        caller.answer(saved);
    }

    fn log_drained(&mut self, drained: bool) {
        let Some(group) = self.groups.iter().flatten().next() else { return };
        let node = group.node.config().node.clone();
        let line = if drained {
            "this member is drained: it votes, and runs no work until `hustings undrain`"
        } else {
            "this member is no longer drained"
        };
        self.io
            .observers
            .log(move || tracing::info!(target: "hustings::election", %node, "{line}"));
    }

    /// Returns the request's group. If that does not run here, another one, which refuses it.
    fn group_of(&self, inbound: &InboundRequest) -> usize {
        let named = self.by_name.get(&inbound.request.from.group).copied();
        named.or_else(|| self.groups.iter().position(Option::is_some)).unwrap_or(0)
    }

    /// Passes the request to its group, or holds it while a reconnect may change the reply.
    fn receive_member_request(&mut self, inbound: InboundRequest) {
        let at = self.by_name.get(&inbound.request.from.group).copied();
        if let Some(at) = at
            && let Some(group) = self.group(at)
            && let Some(until) = self.reconnect.holds_until(&group.node, &inbound.request)
            && self.io.clock.now() < until
        {
            return self.reconnect.hold(inbound, until);
        }

        // The inbox limits each member's queued requests. This one no longer counts.
        self.io.inbox.admission().release(&inbound.request.from.node);
        match at {
            Some(at) => self.receive_request(at, inbound),
            // Its group stopped while it was queued. Another group would raise an alarm.
            None => inbound.reply.send(Err(HandleError::Stopped)),
        }
    }

    /// Receives the requests that waited for a reconnect, as if they came now.
    fn receive_held(&mut self) {
        for inbound in self.reconnect.release() {
            self.receive_member_request(inbound);
        }
    }

    fn receive_request(&mut self, at: usize, inbound: InboundRequest) {
        let InboundRequest { request, context, peer, reply } = inbound;
        self.with_policies(at, |policies, group| {
            // A member may stop before it hears of its removal. That must not raise `unknown_node`.
            if request.asks_to_leave() && !is_member(&group.group.node, &request.from.node) {
                return Ok(());
            }

            if let Some(encoded) = &request.addresses
                && is_of_this_cluster(&group.group.node, &request.from)
            {
                group.io.receive_addresses(&request.from.node, encoded);
            }
            if let Some(note) = request.handover {
                group.report_received_handover(&request, peer.as_ref(), note);
            }

            let group_index = group.group.index;
            let is_traced = context.is_valid();
            let open = OpenRequest { group: group_index, reply, is_traced };
            let call = group.io.open_request(open);
            policies.receive(group, Input::Request { call, request, context, peer })
        });
    }

    /// Returns a group, unless it has stopped.
    fn group(&self, at: usize) -> Option<&Group> {
        self.groups.get(at)?.as_ref()
    }

    /// Runs a handler on a group unless it has stopped, and then settles the group.
    /// `Err(HasLeft)` means that the group has stopped for good, and removes it.
    fn with_group(
        &mut self,
        at: usize,
        handler: impl FnOnce(&mut GroupMut<'_>) -> Result<(), HasLeft>,
    ) {
        self.with_policies(at, |policies, group| policies.handle(group, handler));
    }

    /// Like [`Driver::with_group`], for an action that lets the policies choose the kind of step.
    fn with_policies(
        &mut self,
        at: usize,
        action: impl FnOnce(&mut Policies, &mut GroupMut<'_>) -> Result<(), HasLeft>,
    ) {
        let Some(slot) = self.groups.get_mut(at) else { return };
        let Some(group) = slot else { return };
        if let Err(HasLeft) =
            action(&mut self.policies[at], &mut GroupMut { group, io: &mut self.io })
        {
            self.by_name.remove(&group.id);
            self.io.inbox.admission().remove_group(&group.id);
            self.io.remove(at);
            *slot = None;

            // The last group ends only when `run` has released all resources.
            if self.groups.iter().any(Option::is_some)
                && let Some(ended) = self.ended.get(at)
            {
                ended.cancel();
            }
        }
    }

    /// Logs the number of requests that the inbox refused, at most once a minute. Called when a
    /// non-member's request is let in.
    fn log_refusals(&mut self) {
        let count = self.io.gauges.turned_away();
        let now = self.io.clock.now();
        let (logged, at) = self.refusals_logged;
        if at.is_some_and(|at| now.since(at) < REFUSALS_LOGGED_EVERY) {
            return;
        }

        let requests = count - logged;
        if requests > 0 {
            self.refusals_logged = (count, Some(now));
            self.io.observers.log(move || {
                tracing::warn!(
                    target: "hustings::election", requests,
                    "incoming requests were rejected: wrong cluster, group or recipient, or too many at once"
                );
            });
        }
    }

    /// Lets the transport forget a node, unless a group may still call it.
    fn forget(&mut self, node: &NodeId) {
        if self.groups.iter().flatten().any(|group| may_call(&group.node, node)) {
            return;
        }

        self.io.connections.forget(node);
        if self.io.addresses.forget(node) {
            self.io.publish_addresses();
        }
        if !self.io.calls.forget(node) {
            let node = node.clone();
            self.io.observers.log(move || {
                tracing::error!(target: "hustings::driver", %node, "the transport panicked while removing a peer");
            });
        }
    }

    /// Whether a step has detected a pause, or a deadline is late enough to show one.
    fn has_paused(&mut self) -> bool {
        let now = self.io.clock.now();
        if std::mem::take(&mut self.io.has_paused) {
            return true;
        }

        let mut due = self.io.deadlines.due(now);
        due.any(|(deadline, at)| {
            self.group(at).is_some_and(|group| is_late(now, deadline, &group.node))
        })
    }

    /// Reads the requests that arrived in a pause, so that nobody campaigns against a live leader.
    async fn catch_up(&mut self) {
        for _ in 0..CATCH_UP_YIELDS {
            tokio::task::yield_now().await;
            self.receive_waiting(Quota::queued_from_members(&self.mailbox));
        }
    }

    /// Serves the groups that queue to campaign, and then those that are due, earliest first.
    /// Campaigns queue while too many vote requests are unanswered (`is_saturated`).
    fn drive_deadlines(&mut self) {
        while !self.io.calls.is_saturated()
            && let Some(at) = self.io.deadlines.dequeue()
        {
            self.with_group(at, |group| group.serve_deadline());
        }

        let now = self.io.clock.now();
        let mut due = std::mem::take(&mut self.due);
        due.extend(self.io.deadlines.due(now).map(|(_, at)| at));
        due.sort_unstable_by_key(|at| (self.io.deadlines.get(*at), *at));

        // The earliest next heartbeat of the groups that send one now.
        let mut next_round = Time::NEVER;
        for at in due.drain(..) {
            self.with_policies(at, |policies, group| {
                policies.serve_deadline(group)?;
                if group.group.node.heartbeats_sent_at() >= Some(now) {
                    next_round = next_round.min(now + group.group.node.timing().heartbeat);
                }
                Ok(())
            });
        }
        self.due = due;

        if next_round != Time::NEVER {
            self.align_heartbeats(next_round);
        }
    }

    /// Sends now the heartbeats of all groups that are due before `next_round`, so that they share
    /// writes and wake-ups. A new leader adopts the others' schedule, and never advances it.
    fn align_heartbeats(&mut self, next_round: Time) {
        for at in 0..self.groups.len() {
            self.with_policies(at, |policies, group| {
                let node = &group.group.node;
                let due = node.heartbeats_sent_at().map(|sent| sent + node.timing().heartbeat);
                if due.is_some_and(|due| due < next_round) {
                    policies.receive(group, Input::Heartbeat)?;
                }
                Ok(())
            });
        }
    }

    /// Releases the transport and the threads, once all groups have stopped.
    async fn finish(self) {
        let Driver { mailbox, transport, groups, reconnect, io, .. } = self;
        let Io { clock, calls, writer, open_requests, observers, .. } = io;

        // Revoke the guards before the listener closes. Delayed and queued requests fail.
        drop((groups, reconnect));
        let _unread = mailbox.close_requests();
        calls.finish(CALLS_MAX).await;
        drop(open_requests);

        stop(transport, &clock).await;
        writer.finish().await;
        observers.finish().await;
    }
}

/// Whether the core lists that peer, is adding or removing it, or has no record to tell by.
fn may_call(node: &Node, peer: &NodeId) -> bool {
    let record = node.hard_state().record.as_ref();
    record.is_none_or(|record| record.member(peer).is_some())
        || node.changing_member() == Some(peer)
}

/// Whether the sender is a member by this node's record, and knows the cluster's hash.
fn is_of_this_cluster(node: &Node, from: &Identity) -> bool {
    let me = node.identity();
    let record = node.hard_state().record.as_ref();
    (&from.cluster, &from.group, from.cluster_hash) == (&me.cluster, &me.group, me.cluster_hash)
        && record.is_some_and(|record| record.member(&from.node).is_some())
}

/// Stops the transport in its own task, since a custom transport may panic.
async fn stop(transport: Arc<dyn AnyTransport>, clock: &Clock) {
    let (stopping, stopped) = oneshot::channel::<()>();
    clock.spawn(async move {
        let _stopping = stopping;
        transport.stop().await;
    });
    let _ = clock.timeout(STOP_MAX, stopped).await;
}
