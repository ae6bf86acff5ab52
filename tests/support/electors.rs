//! Electors over the network in memory, in real time: who waits, waits for a condition, with a
//! generous limit.

use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{Elector, ElectorBuilder};
use hustings::transport::memory::MemoryNetwork;
use hustings::types::NodeId;

pub(crate) fn node(at: usize) -> NodeId {
    NodeId::new(format!("n{at}")).expect("a name")
}

/// For a test that needs one leader throughout, or a hand-over in time: it bears a stall of half a second.
pub(crate) fn steady() -> Timing {
    Timing::of(Duration::from_millis(400))
}

/// One of so many members, that forgets at a restart.
pub(crate) fn builder(network: &MemoryNetwork, size: usize, at: usize) -> ElectorBuilder {
    Elector::builder()
        .cluster("test")
        .node(node(at).as_str())
        .members((0..size).map(|at| node(at).to_string()))
        .volatile()
        .timing(Timing::of(Duration::from_millis(100)))
        .transport(network.transport(&node(at)))
}

/// All members of that network.
pub(crate) async fn members(network: &MemoryNetwork, size: usize) -> Vec<Elector> {
    members_with(network, size, |_, builder| builder).await
}

pub(crate) async fn members_with(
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
