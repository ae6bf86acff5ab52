//! The peers by name: those of the list, and those that were added since.
//!
//! The address of a member that is added is given to the leader alone. Until it is on every member's
//! list, each request carries it along, and a node that reads it there, from a peer on its own list,
//! connects to the new member, too. Where a rule tells addresses by names, nobody waits for that.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::task::{AbortHandle, JoinSet};
use tonic::metadata::{Ascii, MetadataValue};

use super::Security;
use super::address::Address;
use super::link::Target;
use super::names::Names;
use super::net::Net;
use super::peer::Peer;
use super::security::Caller;
use crate::record::MEMBERS_MAX;
use crate::transport::{AddressRule, Inbox, TransportError};
use crate::types::NodeId;

/// How long the list of added members may be that goes with each request, in bytes.
pub(super) const ADDED_LEN_MAX: usize = 4096;

/// The context that all connections of this node share.
#[derive(Debug)]
pub(super) struct PeerContext {
    pub(super) node: NodeId,
    pub(super) security: Security,
    pub(super) backoff_max: Duration,
    pub(super) rule: Option<AddressRule>,
    pub(super) net: Net,
    pub(super) inbox: Inbox,
}

/// The peers of a node, and the connections to them.
#[derive(Debug)]
pub(super) struct Peers {
    context: PeerContext,
    table: Mutex<PeerTable>,
}

#[derive(Debug, Default)]
struct PeerTable {
    entries: BTreeMap<NodeId, Entry>,
    /// The addresses of added members, as requests carry them.
    added: Option<MetadataValue<Ascii>>,
    /// The newest addresses that arrived: most requests carry the same.
    heard: Option<MetadataValue<Ascii>>,
    tasks: JoinSet<()>,
}

#[derive(Debug)]
struct Entry {
    peer: Arc<Peer>,
    /// Its address, if it was added.
    added: Option<String>,
    keeping: Option<AbortHandle>,
}

impl Peers {
    /// The peers of the list; nothing connects yet.
    ///
    /// # Errors
    /// [`TransportError`]: one of the addresses cannot be used.
    pub(super) fn new(
        context: PeerContext,
        list: &[(NodeId, String)],
    ) -> Result<Peers, TransportError> {
        let mut table = PeerTable::default();
        for (node, text) in list.iter().filter(|(node, _)| *node != context.node) {
            let peer = context.peer(node, text)?;
            table.entries.insert(node.clone(), Entry { peer, added: None, keeping: None });
        }
        Ok(Peers { context, table: Mutex::new(table) })
    }

    #[cfg(test)]
    pub(super) fn none() -> Peers {
        let node = NodeId::new("a").expect("a name");
        let context = PeerContext {
            node,
            security: Security::Loopback,
            backoff_max: Duration::from_secs(1),
            rule: None,
            net: Net::default(),
            inbox: crate::transport::contract::inbox().0,
        };
        Peers { context, table: Mutex::default() }
    }

    pub(super) fn security(&self) -> &Security {
        &self.context.security
    }

    /// Begins to keep a connection to each.
    pub(super) fn connect(&self) {
        let PeerTable { entries, tasks, .. } = &mut *self.table();
        for entry in entries.values_mut() {
            entry.keeping = Some(tasks.spawn(entry.peer.clone().keep(self.context.inbox.clone())));
        }
    }

    /// Closes every connection.
    pub(super) async fn disconnect(&self) {
        let mut tasks = std::mem::take(&mut self.table().tasks);
        tasks.shutdown().await;
    }

    pub(super) fn get(&self, node: &NodeId) -> Option<Arc<Peer>> {
        self.table().entries.get(node).map(|entry| entry.peer.clone())
    }

    /// The peer of that name. One that is unknown so far is looked for by the rule.
    pub(super) fn find(&self, node: &NodeId) -> Option<Arc<Peer>> {
        if let Some(peer) = self.get(node) {
            return Some(peer);
        }
        let address = self.context.rule.as_ref()?.address_of(node)?;
        self.reach(node, &address).ok()?;
        self.get(node)
    }

    /// How many peers were reached at that address last.
    pub(super) fn count_at(&self, address: IpAddr) -> usize {
        self.table().entries.values().filter(|entry| entry.peer.is_at(address)).count()
    }

    /// Whether one of the peers has connected; `None` if nothing vouches for it.
    pub(super) fn list(&self, caller: &Caller) -> Option<bool> {
        caller.is_one_of(self.table().entries.keys())
    }

    /// Learns where a node is, and keeps a connection to it. One that is on the list stays where
    /// the list says.
    ///
    /// # Errors
    /// [`TransportError`]: the address cannot be used.
    pub(super) fn reach(&self, node: &NodeId, text: &str) -> Result<(), TransportError> {
        let peer = self.context.peer(node, text)?;
        let table = &mut *self.table();
        let known = table
            .entries
            .get(node)
            .is_some_and(|entry| entry.added.as_deref().is_none_or(|old| old == text));
        if known || *node == self.context.node {
            return Ok(());
        }
        table.drop_entry(node);
        let keeping = table.tasks.spawn(peer.clone().keep(self.context.inbox.clone()));
        table.entries.insert(
            node.clone(),
            Entry { peer, added: Some(text.to_owned()), keeping: Some(keeping) },
        );
        table.write_added();
        Ok(())
    }

    /// Closes the connection to a node that was added and is no member any more.
    pub(super) fn forget(&self, node: &NodeId) {
        let table = &mut *self.table();
        if table.entries.get(node).is_some_and(|entry| entry.added.is_some()) {
            table.drop_entry(node);
            table.write_added();
        }
    }

    /// The addresses of added members, for requests to carry.
    pub(super) fn added(&self) -> Option<MetadataValue<Ascii>> {
        self.table().added.clone()
    }

    /// Takes the addresses of added members from a request that was granted: only from a listed
    /// peer, and only of members that are unknown so far. Whoever could have any address called
    /// would have others call it, too.
    pub(super) fn hear(
        &self,
        from: &NodeId,
        told: &MetadataValue<Ascii>,
        is_member: impl Fn(&NodeId) -> bool,
    ) {
        {
            let table = &*self.table();
            if !table.entries.contains_key(from) || table.heard.as_ref() == Some(told) {
                return;
            }
        }
        let Ok(text) = told.to_str() else { return };
        let mut are_members = true;
        for (node, address) in text.split(',').filter_map(|one| one.split_once('=')) {
            let Ok(node) = NodeId::new(node) else { continue };
            if !is_member(&node) {
                are_members = false;
            } else if self.table().entries.len() < MEMBERS_MAX && self.get(&node).is_none() {
                // An address that is refused here shows in the errors of calls.
                let _ = self.reach(&node, address);
            }
        }
        if are_members {
            self.table().heard = Some(told.clone());
        }
    }

    fn table(&self) -> MutexGuard<'_, PeerTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PeerTable {
    fn drop_entry(&mut self, node: &NodeId) {
        if let Some(Entry { keeping: Some(keeping), .. }) = self.entries.remove(node) {
            keeping.abort();
        }
        while self.tasks.try_join_next().is_some() {}
        // The same addresses may arrive again: a member that returns is learned anew.
        self.heard = None;
    }

    fn write_added(&mut self) {
        let mut text = String::new();
        for (node, address) in
            self.entries.iter().filter_map(|(node, entry)| Some((node, entry.added.as_ref()?)))
        {
            let one = format!("{}{node}={address}", if text.is_empty() { "" } else { "," });
            if text.len() + one.len() <= ADDED_LEN_MAX {
                text.push_str(&one);
            }
        }
        self.added = MetadataValue::try_from(text)
            .ok()
            .filter(|text: &MetadataValue<Ascii>| !text.is_empty());
    }
}

impl PeerContext {
    fn peer(&self, node: &NodeId, text: &str) -> Result<Arc<Peer>, TransportError> {
        let address = Address::parse(text)?;
        self.security.check(text, address.is_loopback())?;
        let (node, net, security) = (node.clone(), self.net.clone(), self.security.clone());
        let names = Names::new(address.clone(), net.clone());
        Ok(Arc::new(Peer::new(Target { node, address, net, security }, names, self.backoff_max)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(name: &str) -> NodeId {
        NodeId::new(name).expect("a name")
    }

    fn peers(node: &str, list: &[&str]) -> Peers {
        let context = PeerContext {
            node: name(node),
            security: Security::Loopback,
            backoff_max: Duration::from_secs(1),
            rule: Some(AddressRule::new(|node| {
                node.as_str().starts_with("pod").then(|| "127.0.0.1:5".to_owned())
            })),
            net: Net::default(),
            inbox: crate::transport::contract::inbox().0,
        };
        let list: Vec<_> = list.iter().map(|node| (name(node), "127.0.0.1:1".to_owned())).collect();
        Peers::new(context, &list).expect("addresses that can be used")
    }

    fn told(peers: &Peers) -> String {
        peers.added().map_or(String::new(), |added| added.to_str().expect("text").to_owned())
    }

    #[tokio::test]
    async fn who_was_added_is_told_to_those_who_do_not_know_it() {
        let (a, b) = (peers("a", &["a", "b"]), peers("b", &["a", "b"]));
        assert!(a.added().is_none(), "a list costs no request a byte");
        a.reach(&name("d"), "127.0.0.1:4").expect("an address");
        a.reach(&name("c"), "127.0.0.1:3").expect("an address");
        assert_eq!(told(&a), "c=127.0.0.1:3,d=127.0.0.1:4");
        let added = a.added().expect("two were added");
        b.hear(&name("x"), &added, |_| true);
        assert!(b.get(&name("d")).is_none(), "from nobody knows whom");
        b.hear(&name("a"), &added, |node| *node == name("d"));
        assert!(b.get(&name("c")).is_none(), "whom no record lists");
        b.hear(&name("a"), &added, |_| true);
        assert!(b.get(&name("c")).is_some() && b.get(&name("d")).is_some());
        assert_eq!(told(&b), told(&a), "and passes it on");
        b.forget(&name("c"));
        assert_eq!(told(&b), "d=127.0.0.1:4");
        b.hear(&name("a"), &added, |_| true);
        assert!(b.get(&name("c")).is_some(), "a member that returns is learned anew");
    }

    #[tokio::test]
    async fn who_is_on_no_list_is_found_by_the_rule() {
        let a = peers("a", &["a", "b"]);
        assert!(a.get(&name("pod-3")).is_none());
        assert!(a.find(&name("pod-3")).is_some() && a.find(&name("x")).is_none());
        assert_eq!(told(&a), "pod-3=127.0.0.1:5");
        a.forget(&name("pod-3"));
        assert!(a.get(&name("pod-3")).is_none());
    }

    #[tokio::test]
    async fn the_list_decides_where_its_members_are() {
        let a = peers("a", &["a", "b"]);
        a.reach(&name("b"), "127.0.0.1:9").expect("an address");
        a.reach(&name("a"), "127.0.0.1:9").expect("an address");
        assert_eq!(told(&a), "");
        a.forget(&name("b"));
        assert!(a.get(&name("b")).is_some());
        for bad in ["nowhere", "192.0.2.1:1"] {
            assert!(a.reach(&name("c"), bad).is_err(), "{bad}");
            let told = MetadataValue::try_from(format!("c={bad},=,x")).expect("text");
            a.hear(&name("b"), &told, |_| true);
            assert!(a.get(&name("c")).is_none(), "{bad}");
        }
        a.reach(&name("c"), "127.0.0.1:3").expect("an address");
        a.reach(&name("c"), "127.0.0.1:4").expect("another one");
        assert_eq!(told(&a), "c=127.0.0.1:4");
    }
}
