//! Tracks the non-members that ask to join. They do so with a probe.
//!
//! `elector/autopilot.rs` reads the list, and decides which of them to add.

use std::time::Duration;

use crate::member::driver::peers::is_member;
use crate::observe::conditions::same_bootstrap;
use crate::raft::message::{Request, RequestBody};
use crate::raft::node::{Input, Node};
use crate::raft::types::{NodeId, Time};

/// The lifetime of a join request. An applicant repeats it at least once a second.
const APPLICANT_TTL: Duration = Duration::from_secs(3);
/// Only the latest applicants are kept, since anybody can ask under any name.
const APPLICANTS_MAX: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Applicant {
    pub(crate) node: NodeId,
    /// The transport has verified the node's name.
    pub(crate) is_authenticated: bool,
    asked_at: Time,
}

#[cfg(test)]
impl Applicant {
    pub(crate) fn unauthenticated(node: NodeId) -> Applicant {
        Applicant { node, is_authenticated: false, asked_at: Time::ZERO }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Applicants(Vec<Applicant>);

impl Applicants {
    /// Records a probe from a node that could join. Call before the step.
    pub(crate) fn record_input(&mut self, now: Time, node: &Node, input: &Input) {
        let Input::Request { request, peer, .. } = input else { return };
        let is_probe = matches!(request.body, RequestBody::PreVote { last: None });
        if !is_probe || !could_join(node, request, peer.as_ref()) {
            return;
        }

        let name = &request.from.node;
        self.0.retain(|other| other.node != *name && now.since(other.asked_at) < APPLICANT_TTL);
        if self.0.len() >= APPLICANTS_MAX {
            self.0.remove(0);
        }

        let is_authenticated = peer.is_some();
        self.0.push(Applicant { node: name.clone(), is_authenticated, asked_at: now });
    }

    /// Returns the recent applicants that are still not members.
    pub(crate) fn newest(&self, now: Time, node: &Node) -> Vec<Applicant> {
        let recent =
            self.0.iter().filter(|applicant| now.since(applicant.asked_at) < APPLICANT_TTL);
        recent.filter(|applicant| !is_member(node, &applicant.node)).cloned().collect()
    }
}

/// Whether the sender only lacks membership. It must name this cluster and group, and have no
/// record from another bootstrap. `peer` is its authenticated name, if the transport knows one.
fn could_join(node: &Node, request: &Request, peer: Option<&NodeId>) -> bool {
    let me = node.identity();
    let from = &request.from;
    let same_cluster = from.cluster == me.cluster && from.group == me.group;
    let uses_own_name = peer.is_none_or(|peer| *peer == from.node);
    same_cluster && uses_own_name && same_bootstrap(me, from) && !is_member(node, &from.node)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::raft::config::Config;
    use crate::raft::event::CallId;
    use crate::raft::message::{Identity, RequestId};
    use crate::raft::node::Output;
    use crate::raft::record::HardState;
    use crate::raft::types::{ClusterHash, ClusterId, DiskId, StartId, Term, TraceContext};

    const NOW: Time = Time(1_000_000_000);

    fn name(name: &str) -> NodeId {
        NodeId::new(name).expect("a name")
    }

    /// Returns a cluster of one, which bootstraps at once.
    fn single_member() -> Node {
        let config =
            Config::new(ClusterId::new("test").expect("a name"), name("a"), vec![name("a")]);
        let state = HardState::new(DiskId(1), config.timing.promise_max);
        Node::new(config, state, 1, NOW, &mut Output::default())
    }

    fn join_request(node: &Node, from: &str) -> Request {
        let from = Identity {
            node: name(from),
            cluster_hash: ClusterHash(0),
            start_id: StartId(7),
            ..Identity::clone(node.identity())
        };
        Request::new(
            Arc::new(from),
            name("a"),
            RequestId(1),
            Term(1),
            RequestBody::PreVote { last: None },
        )
    }

    fn send(applicants: &mut Applicants, node: &Node, request: Request, peer: Option<&str>) {
        let call = CallId(1);
        let context = TraceContext::NONE;
        let input = Input::Request { call, request, context, peer: peer.map(name) };
        applicants.record_input(NOW, node, &input);
    }

    #[test]
    fn foreign_and_impersonating_nodes_are_not_applicants() {
        let node = single_member();
        let mut applicants = Applicants::default();
        let with = |change: fn(&mut Identity)| {
            let mut request = join_request(&node, "d");
            change(Arc::make_mut(&mut request.from));
            request
        };
        let foreign = with(|from| from.cluster = ClusterId::new("other").expect("a name"));
        let founded_apart = with(|from| from.cluster_hash = ClusterHash(7));
        for request in [foreign, founded_apart, join_request(&node, "a")] {
            send(&mut applicants, &node, request, None);
        }
        send(&mut applicants, &node, join_request(&node, "d"), Some("x"));
        assert_eq!(applicants.newest(NOW, &node), []);

        send(&mut applicants, &node, join_request(&node, "d"), Some("d"));
        send(&mut applicants, &node, join_request(&node, "e"), None);
        let newest = applicants.newest(NOW, &node);
        let seen: Vec<_> = newest.iter().map(|a| (a.node.as_str(), a.is_authenticated)).collect();
        assert_eq!(seen, [("d", true), ("e", false)]);
        assert_eq!(applicants.newest(NOW + APPLICANT_TTL, &node), [], "it has gone away");
    }

    #[test]
    fn a_flood_of_names_is_capped() {
        let node = single_member();
        let mut applicants = Applicants::default();
        for at in 0..1000 {
            send(&mut applicants, &node, join_request(&node, &format!("n{at}")), None);
        }
        assert_eq!(applicants.newest(NOW, &node).len(), APPLICANTS_MAX);
    }
}
