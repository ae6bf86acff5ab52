//! The I/O handles and the state that all groups of a driver share.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use super::calls::Calls;
use super::connections::Connections;
use super::deadlines::Deadlines;
use super::mailbox::MailSender;
use super::monitor::backlog::Backlog;
use super::monitor::lost_followers::LostFollowers;
use super::monitor::observers::Observers;
use super::policy::addresses::{AddressStore, Addresses, Update};
use super::policy::bootstrap::Bootstrap;
use super::writer::Writer;
use crate::host::clock::Clock;
use crate::net::transport::{Health, Inbox, Responder};
use crate::observe::gauges::DriverGauges;
use crate::raft::event::CallId;
use crate::raft::node::Output;
use crate::raft::types::{NodeId, Time};

/// Groups that are told to stop within this time of each other belong to one shutdown.
const STOP_REQUEST_GAP_MAX: Duration = Duration::from_secs(1);

pub(super) struct Io {
    pub(super) clock: Clock,
    pub(super) mail: MailSender,
    pub(super) inbox: Inbox,
    pub(super) writer: Writer,
    pub(super) calls: Calls,
    pub(super) observers: Observers,
    pub(super) gauges: Arc<DriverGauges>,
    pub(super) deadlines: Deadlines,
    pub(super) connections: Connections,
    pub(super) lost_followers: LostFollowers,
    pub(super) bootstrap: Bootstrap,
    pub(super) addresses: Addresses,
    address_store: AddressStore,
    /// The groups' peer tables do not have the latest addresses yet.
    pub(super) addresses_are_new: bool,
    pub(super) open_requests: BTreeMap<CallId, OpenRequest>,
    next_call: CallId,
    /// Groups that have not begun to shut down.
    active_groups: BTreeSet<usize>,
    /// From the first to the newest request of the latest shutdown.
    stop_requests: Option<Range<Time>>,
    /// Groups whose newest write failed.
    storage_failed: BTreeSet<usize>,
    /// This process was paused, and the messages that arrived meanwhile have not been read yet.
    pub(super) has_paused: bool,
    pub(super) backlog: Backlog,
    /// The core's output buffer, reused for each step.
    pub(super) out: Output,
}

/// An incoming request that the core has not answered yet.
#[derive(Debug)]
pub(super) struct OpenRequest {
    pub(super) group: usize,
    pub(super) reply: Responder,
    /// The sender traces the request, and so wants this node's wall clock.
    pub(super) is_traced: bool,
}

pub(super) struct IoParts {
    pub(super) clock: Clock,
    pub(super) mail: MailSender,
    pub(super) inbox: Inbox,
    pub(super) writer: Writer,
    pub(super) calls: Calls,
    pub(super) observers: Observers,
    pub(super) addresses: Addresses,
    pub(super) store: AddressStore,
}

impl Io {
    pub(super) fn new(groups: usize, parts: IoParts, bootstrap: Bootstrap) -> Io {
        let IoParts { clock, mail, inbox, writer, calls, observers, addresses, store } = parts;
        Io {
            gauges: inbox.driver_gauges().clone(),
            lost_followers: LostFollowers::default(),
            clock,
            mail,
            inbox,
            writer,
            calls,
            observers,
            deadlines: Deadlines::of(groups),
            connections: Connections::default(),
            bootstrap,
            addresses,
            address_store: store,
            addresses_are_new: false,
            open_requests: BTreeMap::new(),
            next_call: CallId(0),
            active_groups: (0..groups).collect(),
            stop_requests: None,
            storage_failed: BTreeSet::new(),
            has_paused: false,
            backlog: Backlog::default(),
            out: Output::default(),
        }
    }

    /// Registers a request, and returns the id under which the core replies.
    pub(super) fn open_request(&mut self, request: OpenRequest) -> CallId {
        let call = self.next_call;
        self.next_call = CallId(call.0.wrapping_add(1));
        self.open_requests.insert(call, request);
        call
    }

    /// Records a request to stop a group, and returns when the shutdown began. From that time, a
    /// follower waits briefly in case its leader is stopping too (raft/node/linger.rs). An application
    /// may stop its groups one by one, and they must share that wait.
    pub(super) fn note_stop_request(&mut self, now: Time) -> Time {
        let began = match &self.stop_requests {
            Some(earlier) if now.since(earlier.end) < STOP_REQUEST_GAP_MAX => earlier.start,
            _ => now,
        };
        self.stop_requests = Some(began..now);
        began
    }

    /// Records that a group is shutting down. The member is `Stopping` once all of them are.
    pub(super) fn note_leaving(&mut self, group: usize) {
        self.active_groups.remove(&group);
        if self.active_groups.is_empty() {
            self.inbox.condition().worsen(Health::Stopping);
        }
    }

    pub(super) fn note_storage_failed(&mut self, group: usize) {
        self.storage_failed.insert(group);
        self.inbox.condition().worsen(Health::StorageFailed);
    }

    /// The member is healthy again once the storage has recovered for every group.
    pub(super) fn note_storage_healed(&mut self, group: usize) {
        self.storage_failed.remove(&group);
        if self.storage_failed.is_empty() {
            self.inbox.condition().heal();
        }
    }

    /// Removes a stopped group. Its open requests go unanswered.
    pub(super) fn remove(&mut self, group: usize) {
        self.deadlines.set(group, Time::NEVER);
        self.open_requests.retain(|_, request| request.group != group);
        self.storage_failed.remove(&group);
        self.note_leaving(group);
        self.inbox.condition().leave(group);
    }

    /// Passes a newer address to the transport. If that refuses it, nothing changes.
    pub(super) fn update_address(&mut self, update: Update) -> Result<(), String> {
        self.calls.reach(&update.node, &update.address)?;
        self.addresses.apply(update);
        Ok(())
    }

    /// Applies the addresses in a member's request. Those of non-members are ignored, or any member
    /// could make this node connect anywhere.
    pub(super) fn receive_addresses(&mut self, from: &NodeId, encoded: &Arc<str>) {
        let mut has_changed = false;
        for update in self.addresses.receive(from, encoded) {
            let node = update.node.clone();
            if !self.inbox.admission().is_listed(&node) {
                continue;
            }
            match self.update_address(update) {
                Ok(()) => has_changed = true,
                Err(error) => self.warn_of_address(node, error),
            }
        }

        if has_changed {
            self.publish_addresses();
        }
    }

    /// Passes the stored addresses to the transport, and forgets those that it refuses.
    pub(super) fn restore_addresses(&mut self) {
        for node in self.addresses.learned() {
            let Some(address) = self.addresses.of(&node) else { continue };
            if let Err(error) = self.calls.reach(&node, &address) {
                self.addresses.forget(&node);
                self.warn_of_address(node, error);
            }
        }
        self.observers.push_addresses(self.addresses.unlisted());
    }

    fn warn_of_address(&mut self, node: NodeId, error: String) {
        self.observers.log(move || {
            tracing::warn!(target: "hustings::election", %node, error, "the transport rejected the address of a member");
        });
    }

    /// Stores the addresses, tells the observers, and attaches them to future requests.
    pub(super) fn publish_addresses(&mut self) {
        self.address_store.save(&self.addresses);
        // The writer thread saves new addresses before each check of the storage, so request one.
        self.writer.verify_now();
        self.addresses_are_new = true;
        self.observers.push_addresses(self.addresses.unlisted());
        self.attach_addresses();
    }

    /// Sets the addresses that outgoing requests carry.
    pub(super) fn attach_addresses(&mut self) {
        let (text, left_out) = self.addresses.encode(|node| self.inbox.admission().is_listed(node));
        self.calls.addresses = (!text.is_empty()).then(|| text.into());
        self.inbox.set_moved(self.addresses.has_own());

        if !left_out.is_empty() {
            self.observers.log(move || {
                tracing::warn!(
                    target: "hustings::election", ?left_out,
                    "the member addresses are too long to replicate: list these members among the peers of every member"
                );
            });
        }
    }
}
