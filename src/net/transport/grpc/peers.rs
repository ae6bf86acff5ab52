//! The table of peers: the configured ones, and those added since. With an address rule, an unknown
//! peer is added when it is first called.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::time::Duration;

use tokio::task::{AbortHandle, JoinSet};

use super::Security;
use super::peer::{Peer, PeerContext};
use super::resolver::Resolver;
use super::security::Caller;
use crate::host::sync::{Arc, Mutex};
use crate::net::transport::TransportError;
use crate::raft::message::{CallError, Reply, Request};
use crate::raft::types::NodeId;

/// The number of removed peers whose lookups are kept.
const FORMER_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct Peers {
    context: PeerContext,
    /// The configured addresses, to which `forget` reverts.
    listed: BTreeMap<NodeId, String>,
    table: Mutex<PeerTable>,
}

#[derive(Debug, Default)]
struct PeerTable {
    entries: BTreeMap<NodeId, Entry>,
    /// The resolvers of the peers that were removed last, by address. An attempt to add a member
    /// can time out before its lookup ends, and the next attempt then uses the answer.
    former: VecDeque<(String, Arc<Resolver>)>,
    tasks: JoinSet<()>,
}

#[derive(Debug)]
struct Entry {
    peer: Arc<Peer>,
    address: String,
    /// The task that keeps the peer connected; `None` before [`Peers::connect`].
    task: Option<AbortHandle>,
}

impl Peers {
    /// Creates the configured peers without connecting. Fails if an address is unusable.
    pub(super) fn new(
        context: PeerContext,
        list: &[(NodeId, String)],
    ) -> Result<Peers, TransportError> {
        let mut table = PeerTable::default();
        for (node, text) in list.iter().filter(|(node, _)| *node != context.node) {
            let peer = context.peer(node, text, None)?;
            table.entries.insert(node.clone(), Entry { peer, address: text.clone(), task: None });
        }
        Ok(Peers { context, listed: list.iter().cloned().collect(), table: Mutex::new(table) })
    }

    #[cfg(test)]
    pub(super) fn none() -> Peers {
        tests::peers("a", &[])
    }

    pub(super) fn security(&self) -> &Security {
        &self.context.security
    }

    pub(super) fn carries_elections(&self) -> bool {
        self.context.carries_elections
    }

    pub(super) fn connect(&self) {
        let PeerTable { entries, tasks, .. } = &mut *self.table.lock();
        for entry in entries.values_mut() {
            entry.task = Some(tasks.spawn(entry.peer.clone().maintain()));
        }
    }

    pub(super) async fn disconnect(&self) {
        let mut tasks = std::mem::take(&mut self.table.lock().tasks);
        tasks.shutdown().await;
    }

    pub(super) fn get(&self, node: &NodeId) -> Option<Arc<Peer>> {
        self.table.lock().entries.get(node).map(|entry| entry.peer.clone())
    }

    /// Returns the named peer. Adds an unknown one if the address rule gives its address.
    pub(super) fn find(&self, node: &NodeId) -> Option<Arc<Peer>> {
        if let Some(peer) = self.get(node) {
            return Some(peer);
        }

        let address = self.context.rule.as_ref()?.address_of(node)?;
        self.reach(node, &address).ok()?;
        self.get(node)
    }

    /// The number of peers that were last reached at `address`.
    pub(super) fn count_at(&self, address: IpAddr) -> usize {
        self.table.lock().entries.values().filter(|entry| entry.peer.is_at(address)).count()
    }

    /// Whether the caller is one of the peers; `None` if its identity is unverified.
    pub(super) fn is_member(&self, caller: &Caller) -> Option<bool> {
        caller.is_one_of(self.table.lock().entries.keys())
    }

    /// Redials the peer that has just connected to this node, or checks the connection to it.
    /// Without TLS a caller has no name until its first request, which a follower may never send,
    /// so this then applies to every peer.
    pub(super) fn notify_connected(&self, caller: &Caller) {
        for (node, entry) in &self.table.lock().entries {
            if caller.is_one_of(std::iter::once(node)) != Some(false) {
                entry.peer.notify_connected();
            }
        }
    }

    /// Sets a node's address and connects to it. Fails if the address is unusable.
    pub(super) fn reach(&self, node: &NodeId, text: &str) -> Result<(), TransportError> {
        let table = &mut *self.table.lock();
        let peer = self.context.peer(node, text, table.take_resolver(text))?;
        let is_known = table.entries.get(node).is_some_and(|entry| entry.address == text);
        if is_known || *node == self.context.node {
            return Ok(());
        }

        table.drop_entry(node);
        let task = Some(table.tasks.spawn(peer.clone().maintain()));
        table.entries.insert(node.clone(), Entry { peer, address: text.to_owned(), task });
        Ok(())
    }

    /// Reverts a former member to its configured address, or removes it if it has none.
    pub(super) fn forget(&self, node: &NodeId) {
        match self.listed.get(node) {
            // The list was checked at the start.
            Some(listed) => drop(self.reach(node, listed)),
            None => self.table.lock().drop_entry(node),
        }
    }

    /// Sends one request to the address `text`, on a new connection.
    pub(super) async fn call_at(
        &self,
        text: &str,
        request: Request,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        let peer = self.context.peer(&request.to, text, None);
        let peer = peer.map_err(|error| CallError::Unreachable(error.to_string()))?;
        peer.call_once(request, deadline).await
    }
}

impl PeerTable {
    fn take_resolver(&mut self, text: &str) -> Option<Arc<Resolver>> {
        let at = self.former.iter().position(|(address, _)| address == text)?;
        self.former.remove(at).map(|(_, resolver)| resolver)
    }

    fn drop_entry(&mut self, node: &NodeId) {
        if let Some(Entry { peer, address, task: Some(task) }) = self.entries.remove(node) {
            task.abort();
            self.former.push_front((address, peer.resolver()));
            self.former.truncate(FORMER_MAX);
        }
        // Free the tasks that have ended, which the set keeps until they are joined.
        while self.tasks.try_join_next().is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::transport::AddressRule;
    use crate::net::transport::grpc::net::Net;

    fn name(name: &str) -> NodeId {
        NodeId::new(name).expect("a name")
    }

    pub(super) fn peers(node: &str, list: &[&str]) -> Peers {
        let context = PeerContext {
            node: name(node),
            security: Security::Loopback,
            backoff_max: Duration::from_secs(1),
            pacing: None,
            carries_elections: true,
            rule: Some(AddressRule::new(|node| {
                node.as_str().starts_with("pod").then(|| "127.0.0.1:5".to_owned())
            })),
            net: Net::default(),
            inbox: crate::net::transport::contract::inbox().0,
        };
        let list: Vec<_> = list.iter().map(|node| (name(node), "127.0.0.1:1".to_owned())).collect();
        Peers::new(context, &list).expect("addresses that can be used")
    }

    fn address(peers: &Peers, node: &str) -> Option<String> {
        peers.table.lock().entries.get(&name(node)).map(|entry| entry.address.clone())
    }

    #[tokio::test]
    async fn an_unlisted_peer_is_found_by_the_address_rule() {
        let a = peers("a", &["a", "b"]);
        assert!(a.get(&name("pod-3")).is_none());
        assert!(a.find(&name("pod-3")).is_some() && a.find(&name("x")).is_none());
        a.forget(&name("pod-3"));
        assert!(a.get(&name("pod-3")).is_none());
    }

    #[tokio::test]
    async fn a_given_address_replaces_the_listed_one_until_it_is_forgotten() {
        let a = peers("a", &["a", "b"]);
        for node in ["a", "b"] {
            a.reach(&name(node), "127.0.0.1:9").expect("an address");
        }
        assert_eq!([address(&a, "a"), address(&a, "b")], [None, Some("127.0.0.1:9".into())]);
        for bad in ["nowhere", "192.0.2.1:1"] {
            assert!(a.reach(&name("b"), bad).is_err(), "{bad}");
        }
        assert_eq!(address(&a, "b").as_deref(), Some("127.0.0.1:9"));
        a.forget(&name("b"));
        assert_eq!(address(&a, "b").as_deref(), Some("127.0.0.1:1"));
    }
}
