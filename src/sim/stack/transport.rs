//! A simulated member's transport, which records traffic for the checker and can inject panics.
//!
//! It wraps `MemoryTransport`, which delivers by name. Addresses are only simulated: a call fails
//! if the caller's address for the peer is not the one in the shared `Directory`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::executor::panic_quietly;
use crate::host::sync::{Arc, Mutex};
use crate::net::transport::memory::MemoryTransport;
use crate::net::transport::{Inbox, PendingHeartbeat, Transport, TransportError};
use crate::raft::message::{CallError, Reply, ReplyBody, Request, RequestBody};
use crate::raft::record::Record;
use crate::raft::types::{NodeId, TraceContext};
use crate::sim::rng::Rng;

/// The number of recent requests that are kept, to be replayed or forged as a fault.
const COPIES_MAX: usize = 64;

/// The nodes that have answered a process since its start.
pub(super) type Responders = Arc<Mutex<BTreeSet<NodeId>>>;

/// The current address of each node.
pub(super) type Directory = Arc<Mutex<BTreeMap<NodeId, String>>>;

/// One process's view of its peers' addresses. Those from the elector override the listed ones.
#[derive(Debug)]
pub(super) struct AddressBook {
    listed: BTreeMap<NodeId, String>,
    learned: Mutex<BTreeMap<NodeId, String>>,
    directory: Directory,
}

impl AddressBook {
    pub(super) fn new(listed: BTreeMap<NodeId, String>, directory: Directory) -> AddressBook {
        AddressBook { listed, learned: Mutex::default(), directory }
    }

    /// Whether the address that this process has for `node` is its current one.
    fn finds(&self, node: &NodeId) -> bool {
        self.learned.lock().get(node).or(self.listed.get(node)) == self.directory.lock().get(node)
    }
}

/// A summary of the traffic between all members.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    /// The nodes that have received a heartbeat since their start, or have sent one.
    pub(super) contacted: BTreeSet<NodeId>,
    /// Every membership record that was sent, without consecutive duplicates.
    pub(super) records: Vec<Arc<Record>>,
    /// The most recent requests, newest first.
    pub(super) copies: VecDeque<Request>,
    /// The number of `AppendEntries` requests sent, with or without a record.
    pub(super) heartbeats: u64,
}

impl Traffic {
    fn note_request(&mut self, request: &Request) {
        self.copies.truncate(COPIES_MAX - 1);
        self.copies.push_front(request.clone());
        let RequestBody::AppendEntries { record, .. } = &request.body else { return };
        self.heartbeats += 1;
        self.note_record(record.as_ref());
        for node in [&request.from.node, &request.to] {
            if !self.contacted.contains(node) {
                self.contacted.insert(node.clone());
            }
        }
    }

    fn note_record(&mut self, sent: Option<&Arc<Record>>) {
        if let Some(record) = sent
            && self.records.last().is_none_or(|last| last.id != record.id)
        {
            self.records.push(record.clone());
        }
    }
}

#[derive(Debug)]
pub(super) struct RecordingTransport {
    pub(super) inner: MemoryTransport,
    pub(super) responders: Responders,
    pub(super) traffic: Arc<Mutex<Traffic>>,
    pub(super) rng: Mutex<Rng>,
    /// The probability that a call panics.
    pub(super) panics: f64,
    /// `None` if names are enough to reach a peer.
    pub(super) addresses: Option<AddressBook>,
}

impl RecordingTransport {
    fn finds(&self, node: &NodeId) -> bool {
        self.addresses.as_ref().is_none_or(|addresses| addresses.finds(node))
    }

    fn may_panic(&self) {
        let panics = self.panics > 0.0 && self.rng.lock().chance(self.panics);
        if panics {
            panic_quietly();
        }
    }
}

impl Transport for RecordingTransport {
    fn start(&self, inbox: Inbox) -> impl Future<Output = Result<(), TransportError>> + Send {
        self.inner.start(inbox)
    }

    async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        self.traffic.lock().note_request(&request);
        self.may_panic();
        if !self.finds(&request.to) {
            return Err(CallError::Unreachable(format!("no current address of {}", request.to)));
        }
        let reply = self.inner.call(request, context, deadline).await?;
        if let ReplyBody::Vote { record, .. } = &reply.body {
            self.traffic.lock().note_record(record.as_ref());
        }
        if !self.responders.lock().contains(&reply.from.node) {
            self.responders.lock().insert(reply.from.node.clone());
        }
        Ok(reply)
    }

    fn send_heartbeat(&self, heartbeat: PendingHeartbeat, deadline: Duration) {
        self.may_panic();
        // Only `call` records responders, so leave heartbeats to it until the peer has replied. A
        // heartbeat that is dropped here is resent through `call`.
        let to = &heartbeat.request().to;
        if self.responders.lock().contains(to) && self.finds(to) {
            self.traffic.lock().note_request(heartbeat.request());
            self.inner.send_heartbeat(heartbeat, deadline);
        }
    }

    fn stop(&self) -> impl Future<Output = ()> + Send {
        self.inner.stop()
    }

    fn reach(&self, node: &NodeId, address: &str) -> Result<(), TransportError> {
        self.may_panic();
        if let Some(addresses) = &self.addresses {
            addresses.learned.lock().insert(node.clone(), address.to_owned());
        }
        Ok(())
    }

    async fn call_at(
        &self,
        address: &str,
        request: Request,
        deadline: Duration,
    ) -> Option<Result<Reply, CallError>> {
        let directory = &self.addresses.as_ref()?.directory;
        if directory.lock().get(&request.to).is_none_or(|current| current != address) {
            return Some(Err(CallError::Refused));
        }
        Some(self.inner.call(request, TraceContext::NONE, deadline).await)
    }

    fn forget(&self, node: &NodeId) {
        self.may_panic();
        if let Some(addresses) = &self.addresses {
            addresses.learned.lock().remove(node);
        }
    }
}
