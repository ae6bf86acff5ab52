//! The members' addresses: the configured list, and those that `add_member` has set since.
//!
//! A set (*learned*) address has a version. Requests carry these, and each member keeps the highest
//! version. It overrides the list until the list names it, or names an address that is new to this
//! member, which means that the operator has edited it. From then on the list wins, even after a
//! rollback. Addresses are not in the Raft log: no safety rule depends on them (D1).
//!
//! For example, the list has `c:1`, and `add_member` sets `c:2`. A list that still has `c:1` is
//! *stale*, and loses. Once it has had `c:2` or `c:3`, it wins, even if it goes back to `c:1`. An
//! `AddressRule` derives an address from a node's name, and stands in for a missing list entry.

mod stored;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::member::driver::by_node::ByNode;
use crate::net::transport::AddressRule;
use crate::net::wire::ADDRESSES_LEN_MAX;
use crate::observe::observer::UnlistedAddresses;
use crate::raft::record::MEMBERS_MAX;
use crate::raft::types::NodeId;

pub(crate) use stored::AddressStore;

/// The limit on the former addresses that are remembered for one node.
const SUPERSEDED_MAX: usize = 16;

#[derive(Debug)]
pub(crate) struct Addresses {
    me: NodeId,
    listed: BTreeMap<NodeId, Arc<str>>,
    rule: Option<AddressRule>,
    learned: BTreeMap<NodeId, Learned>,
    /// The encoded addresses that each member sent last. Most requests repeat them.
    last_received: ByNode<Arc<str>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Learned {
    address: String,
    /// At least the Unix time in milliseconds when it was set. 0 if from another member's list.
    version: u64,
    /// The addresses that this member knew before, including the configured one.
    supersedes: Vec<String>,
}

/// An address that is newer than what this member knows.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Update {
    pub(crate) node: NodeId,
    pub(crate) address: String,
    version: u64,
}

impl Addresses {
    pub(crate) fn new(
        me: NodeId,
        listed: BTreeMap<NodeId, Arc<str>>,
        rule: Option<AddressRule>,
    ) -> Addresses {
        Addresses { me, listed, rule, learned: BTreeMap::new(), last_received: ByNode::new() }
    }

    pub(crate) fn of(&self, node: &NodeId) -> Option<String> {
        self.in_force(node).map(|learned| learned.address.clone()).or_else(|| self.configured(node))
    }

    pub(crate) fn all(&self) -> BTreeMap<NodeId, Arc<str>> {
        let known = |node: &NodeId| Some((node.clone(), self.of(node)?.into()));
        self.listed.keys().chain(self.learned.keys()).filter_map(known).collect()
    }

    /// Returns a copy of the addresses that are in force and do not come from the list.
    pub(crate) fn unlisted(&self) -> UnlistedAddresses {
        let listed = self.listed.clone();
        let known = self.all();
        let rule = self.rule.clone();

        UnlistedAddresses(Arc::new(move |node| match known.get(node) {
            Some(address) if listed.get(node) == Some(address) => None,
            Some(address) => Some(address.to_string()),
            None => rule.as_ref()?.address_of(node),
        }))
    }

    /// The nodes whose address was learned, also where the list wins.
    pub(crate) fn learned(&self) -> Vec<NodeId> {
        self.learned.keys().cloned().collect()
    }

    /// Whether this member was added or moved, so that older lists lack its address.
    pub(crate) fn has_own(&self) -> bool {
        self.learned.contains_key(&self.me)
    }

    /// Returns the update for an address that an operator has set, unless it is in force already.
    pub(crate) fn update_for(&self, node: &NodeId, address: &str, now_ms: u64) -> Option<Update> {
        if self.in_force(node).is_some_and(|known| known.address == address && known.version > 0) {
            return None;
        }

        // The version rises even if the clock went back.
        let known = self.learned.get(node).map_or(0, |known| known.version);
        let version = now_ms.max(known.saturating_add(1));
        Some(Update { node: node.clone(), address: address.to_owned(), version })
    }

    /// Returns the updates among the addresses that a member's request carries.
    pub(crate) fn receive(&mut self, from: &NodeId, encoded: &Arc<str>) -> Vec<Update> {
        if self.last_received.get(from) == Some(encoded) {
            return Vec::new();
        }
        self.last_received.insert(from, encoded.clone());

        let updates = parse(encoded).into_iter().take(MEMBERS_MAX * 2);
        updates.filter(|update| self.is_newer(update)).collect()
    }

    /// Whether an operator has set an address here that is newer than in that member's last request.
    pub(crate) fn has_newer_than(&self, member: &NodeId) -> bool {
        let theirs = self.last_received.get(member).map(|encoded| parse(encoded));
        let their_version = |node: &NodeId| {
            theirs.iter().flatten().find(|it| it.node == *node).map_or(0, |it| it.version)
        };

        let mut own = self.learned.keys().filter_map(|node| Some((node, self.in_force(node)?)));
        own.any(|(node, learned)| learned.version > their_version(node))
    }

    /// An address from another member's list (version 0) only fills a gap. Between equal versions
    /// the address decides, so that all members choose the same.
    fn is_newer(&self, update: &Update) -> bool {
        match self.learned.get(&update.node) {
            Some(known) => {
                update.version > 0
                    && (update.version, &update.address) > (known.version, &known.address)
            }
            None => update.version > 0 || self.configured(&update.node).is_none(),
        }
    }

    /// Call when the members change: addresses that were ignored may apply now.
    pub(crate) fn reset_received(&mut self) {
        self.last_received = ByNode::new();
    }

    /// Learns an address, and remembers those that it replaces, to recognise a stale list.
    pub(crate) fn apply(&mut self, Update { node, address, version }: Update) {
        let mut supersedes = Vec::new();
        if let Some(former) = self.learned.remove(&node) {
            supersedes = former.supersedes;
            supersedes.push(former.address);
        }
        if let Some(configured) = self.configured(&node) {
            supersedes.retain(|other| *other != configured);
            supersedes.push(configured);
        }
        supersedes.drain(..supersedes.len().saturating_sub(SUPERSEDED_MAX));

        self.learned.insert(node.clone(), Learned { address, version, supersedes });
        self.yield_to_list(&node);
    }

    /// Forgets the node's former addresses if the list is not stale. Returns whether there were
    /// any. Without them, `in_force` lets any listed address win.
    fn yield_to_list(&mut self, node: &NodeId) -> bool {
        let Some(listed) = self.configured(node) else { return false };
        let Some(learned) = self.learned.get_mut(node) else { return false };
        let is_stale = listed != learned.address && learned.supersedes.contains(&listed);
        if is_stale {
            return false;
        }

        let forgotten = std::mem::take(&mut learned.supersedes);
        !forgotten.is_empty()
    }

    /// Restores the stored addresses. Returns whether they have to be stored again.
    fn restore(&mut self, learned: BTreeMap<NodeId, Learned>) -> bool {
        self.learned = learned;

        let mut has_changed = false;
        for node in self.learned() {
            has_changed |= self.yield_to_list(&node);
        }
        has_changed
    }

    /// Refuses a loopback or wildcard address while another member is on another host. The leader
    /// might reach it, but the others would call themselves.
    pub(crate) fn check_reachable(&self, node: &NodeId, address: &str) -> Result<(), String> {
        if !is_local(address) {
            return Ok(());
        }

        let remote = self.all().into_iter().find(|(other, at)| other != node && !is_local(at));
        match remote {
            None => Ok(()),
            Some((other, at)) => Err(format!(
                "{address:?} is a loopback or wildcard address, at which {other} ({}) would not \
                 reach {node}. Give the address at which the other members reach it",
                at.escape_debug()
            )),
        }
    }

    /// Returns whether an address of that node was learned.
    pub(crate) fn forget(&mut self, node: &NodeId) -> bool {
        self.learned.remove(node).is_some()
    }

    /// Encodes the addresses for requests, newest first: `d=host:port,@version,b=host:port`.
    /// Empty until one is learned. Also returns the nodes left out.
    pub(crate) fn encode(&self, is_member: impl Fn(&NodeId) -> bool) -> (String, Vec<NodeId>) {
        let mut text = String::new();
        let mut left_out = Vec::new();
        if self.learned.is_empty() {
            return (text, left_out);
        }

        let version = |node: &NodeId| self.in_force(node).map_or(0, |learned| learned.version);
        let mut all: Vec<_> = self.all().into_iter().collect();
        // A member's own entry in its list may be where it listens, such as 0.0.0.0.
        all.retain(|(node, _)| version(node) > 0 || (*node != self.me && is_member(node)));
        all.sort_by_key(|(node, _)| std::cmp::Reverse(version(node)));

        for (node, address) in all {
            let entry = match version(&node) {
                0 => format!("{node}={address},"),
                version => format!("{node}={address},@{version},"),
            };
            if text.len() + entry.len() <= ADDRESSES_LEN_MAX {
                text.push_str(&entry);
            } else {
                left_out.push(node);
            }
        }

        // Remove the trailing comma.
        text.pop();
        (text, left_out)
    }

    fn configured(&self, node: &NodeId) -> Option<String> {
        let listed = self.listed.get(node).map(|address| address.to_string());
        listed.or_else(|| self.rule.as_ref()?.address_of(node))
    }

    /// Returns the learned address, unless the operator has since listed another.
    fn in_force(&self, node: &NodeId) -> Option<&Learned> {
        let learned = self.learned.get(node)?;
        let is_known =
            |listed: String| listed == learned.address || learned.supersedes.contains(&listed);
        self.configured(node).is_none_or(is_known).then_some(learned)
    }
}

/// Whether the address leads to the caller's own host.
fn is_local(address: &str) -> bool {
    let address = address.trim_start_matches("http://").to_ascii_lowercase();
    let host = address.rsplit_once(':').map_or(&*address, |(host, _)| host);
    let host = host.trim_matches(['[', ']', '.']);

    match host.parse::<IpAddr>().map(|ip| ip.to_canonical()) {
        Ok(ip) => ip.is_loopback() || ip.is_unspecified(),
        // The resolver also reads `0` and `127.1` as addresses.
        Err(_) if host.chars().all(|c| c.is_ascii_digit() || c == '.') => {
            matches!(host.split('.').next(), Some("0" | "127"))
        }
        Err(_) => {
            matches!(host, "localhost.localdomain" | "ip6-localhost" | "ip6-loopback")
                || host.rsplit('.').next() == Some("localhost")
        }
    }
}

/// Reads the format of [`Addresses::encode`], and skips malformed entries.
fn parse(encoded: &str) -> Vec<Update> {
    let mut updates = Vec::new();
    let mut parts = encoded.split(',').peekable();
    while let Some(part) = parts.next() {
        let Some((node, address)) = part.split_once('=') else { continue };
        let version = parts.peek().and_then(|next| next.strip_prefix('@')?.parse().ok());
        if let Ok(node) = NodeId::new(node) {
            updates.push(Update {
                node,
                address: address.to_owned(),
                version: version.unwrap_or(0),
            });
        }
    }
    updates
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(name: &str) -> NodeId {
        NodeId::new(name).expect("a name")
    }

    fn member(me: &str, list: &[(&str, &str)]) -> Addresses {
        let listed = list.iter().map(|(node, address)| (name(node), Arc::from(*address)));
        Addresses::new(name(me), listed.collect(), None)
    }

    fn set(addresses: &mut Addresses, node: &str, address: &str, now_ms: u64) {
        let update = addresses.update_for(&name(node), address, now_ms).expect("a new address");
        addresses.apply(update);
    }

    fn gossip(from: &Addresses, to: &mut Addresses) {
        for update in to.receive(&from.me, &from.encode(|_| true).0.into()) {
            to.apply(update);
        }
    }

    fn restarted(before: &Addresses, list: &[(&str, &str)]) -> Addresses {
        let mut after = member(before.me.as_str(), list);
        after.restore(before.learned.clone());
        after
    }

    const LIST: &[(&str, &str)] = &[("a", "0.0.0.0:1"), ("b", "b:1"), ("c", "c:1")];

    #[test]
    fn nothing_is_sent_until_an_address_is_learned() {
        assert_eq!(member("a", LIST).encode(|_| true).0, "");
    }

    #[test]
    fn a_newcomer_learns_the_members_that_its_list_lacks() {
        let mut a = member("a", LIST);
        let mut d = member("d", &[("a", "a:1"), ("b", "proxy:1")]);
        set(&mut a, "d", "d:1", 7);
        assert_eq!(a.encode(|_| true).0, "d=d:1,@7,b=b:1,c=c:1");
        gossip(&a, &mut d);
        let known = ["a", "b", "c", "d"].map(|node| d.of(&name(node)).expect("known"));
        assert_eq!(known, ["a:1", "proxy:1", "c:1", "d:1"]);
    }

    #[test]
    fn added_moved_and_derived_addresses_are_unlisted() {
        let mut a = member("a", LIST);
        a.rule = Some(AddressRule::new(|node| Some(format!("{node}.pods:1"))));
        set(&mut a, "c", "c:2", 1);
        set(&mut a, "d", "d:1", 2);

        let unlisted = ["b", "c", "d", "e"].map(|node| (a.unlisted().0)(&name(node)));
        let expected = [None, Some("c:2"), Some("d:1"), Some("e.pods:1")];
        assert_eq!(unlisted.each_ref().map(Option::as_deref), expected);
    }

    #[test]
    fn the_later_change_wins_even_if_the_clock_went_back() {
        let mut a = member("a", LIST);
        let mut b = member("b", LIST);
        set(&mut a, "c", "z:1", 100);
        gossip(&a, &mut b);
        set(&mut b, "c", "y:1", 5);
        gossip(&a, &mut b);
        gossip(&b, &mut a);
        assert_eq!([a.of(&name("c")), b.of(&name("c"))], [(); 2].map(|()| Some("y:1".into())));
    }

    #[test]
    fn a_stale_list_loses_and_an_edited_one_wins() {
        let mut a = member("a", LIST);
        set(&mut a, "c", "c:2", 1);
        set(&mut a, "c", "c:3", 2);
        for (listed, used) in [("c:1", "c:3"), ("c:2", "c:3"), ("c:3", "c:3"), ("c:4", "c:4")] {
            assert_eq!(restarted(&a, &[("c", listed)]).of(&name("c")).as_deref(), Some(used));
        }
        let mut edited = restarted(&a, &[("c", "c:4")]);
        gossip(&a, &mut edited);
        assert_eq!(edited.encode(|_| true).0, "b=b:1,c=c:4", "the old order is not taken up again");
    }

    #[test]
    fn an_updated_list_still_wins_after_a_rollback() {
        let mut a = member("a", LIST);
        set(&mut a, "c", "c:2", 1);
        for updated in ["c:2", "c:3"] {
            let rolled_back = restarted(&restarted(&a, &[("c", updated)]), LIST);
            assert_eq!(rolled_back.of(&name("c")).as_deref(), Some("c:1"), "after {updated}");
        }
        // The list was updated before the address was set.
        let mut b = restarted(&a, &[("c", "c:3")]);
        set(&mut b, "c", "c:3", 2);
        assert_eq!(restarted(&b, &[("c", "c:2")]).of(&name("c")).as_deref(), Some("c:2"));
    }

    #[test]
    fn a_local_address_is_refused_only_beside_a_remote_member() {
        let remote = member("a", LIST);
        let local = member("a", &[("b", "127.0.0.1:2"), ("c", "c:1")]);
        for address in [
            "127.0.0.1:1",
            "http://127.0.1.1:1/",
            "0.0.0.0:1",
            "[::]:1",
            "[::1]:1",
            "0:1",
            "127.1:1",
            "[::ffff:127.0.0.1]:1",
            "LocalHost:1",
            "c.localhost.:1",
        ] {
            assert!(remote.check_reachable(&name("c"), address).is_err(), "{address}");
            assert_eq!(local.check_reachable(&name("c"), address), Ok(()), "{address}");
        }
        for address in ["10.0.0.1:1", "localhost.example.org:1", "127.example.org:1"] {
            assert_eq!(remote.check_reachable(&name("c"), address), Ok(()), "{address}");
        }
    }

    #[test]
    fn addresses_over_the_size_limit_are_reported() {
        let mut a = member("a", &[]);
        for at in 0..40 {
            set(&mut a, &format!("n{at}"), &format!("{}:1", "h".repeat(200)), at + 1);
        }
        let (text, left_out) = a.encode(|_| true);
        assert!(text.len() <= ADDRESSES_LEN_MAX && text.starts_with("n39="));
        assert_eq!(parse(&text).len() + left_out.len(), 40);
    }
}
