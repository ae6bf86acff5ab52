//! Electors on an in-memory network, in real time. `virtual_time` has the same constructors.

use std::sync::Arc;
use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{Elector, ElectorBuilder, Leadership, Willingness};
use hustings::event::Role;
use hustings::message::{Identity, Request, RequestBody, RequestId};
use hustings::transport::memory::MemoryNetwork;
use hustings::types::{ClusterHash, DiskId, NodeId, StartId, Term};

use super::waiting::{patiently, until, until_told};

pub fn node(at: usize) -> NodeId {
    NodeId::new(format!("n{at}")).expect("a name")
}

/// The timing that `Service` and `hustings run` use by default. Members in real time need it, because
/// a shorter lease lapses when the machine stalls.
pub fn shipped() -> Timing {
    Timing::tolerating(Duration::from_secs(2)).expect("a valid tolerance")
}

/// Volatile member `at` of a cluster of `size`.
pub fn builder(network: &MemoryNetwork, size: usize, at: usize) -> ElectorBuilder {
    Elector::builder()
        .cluster("test")
        .node(node(at).as_str())
        .members((0..size).map(|at| node(at).to_string()))
        .volatile()
        .timing(shipped())
        .transport(network.transport(&node(at)))
}

/// Starts `size` volatile members on `network`.
pub async fn members(network: &MemoryNetwork, size: usize) -> Vec<Elector> {
    members_with(network, size, |_, builder| builder).await
}

pub async fn members_with(
    network: &MemoryNetwork,
    size: usize,
    change: impl Fn(usize, ElectorBuilder) -> ElectorBuilder,
) -> Vec<Elector> {
    let mut electors = Vec::new();
    for at in 0..size {
        electors
            .push(change(at, builder(network, size, at)).start().await.expect("an elector starts"));
    }
    electors
}

pub async fn stop(electors: impl IntoIterator<Item = &Elector>) {
    for elector in electors {
        patiently(elector.shutdown()).await;
    }
}

/// Waits until one of these members leads and all of them know it.
pub async fn leader_among(electors: &[Elector], among: &[usize]) -> usize {
    until("one leads, and all know it", || {
        let leader = *among.iter().find(|at| electors[**at].view().role == Role::Leader)?;
        among.iter().all(|at| electors[*at].view().leader == Some(node(leader))).then_some(leader)
    })
    .await
}

/// Campaigns on all members, and returns the first leadership.
pub async fn first_to_lead(electors: &[Elector]) -> (usize, Leadership) {
    first_to_lead_among(electors, &Vec::from_iter(0..electors.len())).await
}

pub async fn first_to_lead_among(all: &[Elector], among: &[usize]) -> (usize, Leadership) {
    let mut campaigns = tokio::task::JoinSet::new();
    for (at, elector) in among.iter().map(|at| (*at, all[*at].clone())) {
        campaigns.spawn(async move { (at, elector.campaign().await.expect("it runs")) });
    }
    patiently(campaigns.join_next()).await.expect("a member").expect("no panic")
}

/// Makes `successor` ask for one leadership, which it gives up at once. Returns when `leader` knows
/// that it can take over.
pub async fn offer_successor(leader: &Elector, successor: &Elector) {
    let name = successor.status().await.node;
    let successor = successor.clone();
    tokio::spawn(async move { drop(successor.campaign().await) });

    until_told("the leader hears of a successor", async || {
        let state = leader.collective_state().await.expect("it runs");
        state.member(&name).is_some_and(|member| member.willingness == Some(Willingness::Willing))
    })
    .await;
}

/// A pre-vote request with a made-up sender.
pub fn request(cluster: &str, from: &str, to: usize) -> Request {
    let mut identity =
        Identity::new(cluster.parse().expect("a name"), NodeId::new(from).expect("a name"));
    identity.cluster_hash = ClusterHash(1);
    identity.disk = DiskId(7);
    identity.start_id = StartId(1);
    identity.priority = 1;
    let from = Arc::new(identity);
    let body = RequestBody::PreVote { last: None };
    Request::new(from, node(to), RequestId(1), Term(1), body)
}
