//! Members `n0`, `n1`, ... and their in-memory network.

use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{Elector, ElectorBuilder};
use hustings::transport::memory::MemoryNetwork;

use super::electors::{leader_among, members_with, node, stop};
use super::virtual_time;

pub struct MemoryCluster {
    pub network: MemoryNetwork,
    pub electors: Vec<Elector>,
}

impl MemoryCluster {
    /// The timing of members in virtual time.
    pub fn virtual_timing() -> Timing {
        Timing::of(Duration::from_millis(200))
    }

    /// Starts volatile members in virtual time.
    pub async fn start(size: usize) -> MemoryCluster {
        MemoryCluster::start_with(size, |_, builder| builder).await
    }

    pub async fn start_with(
        size: usize,
        change: impl Fn(usize, ElectorBuilder) -> ElectorBuilder,
    ) -> MemoryCluster {
        let change =
            |at, builder| change(at, virtual_time::apply(builder).timing(Self::virtual_timing()));
        MemoryCluster::start_in_real_time(&MemoryNetwork::new(1), size, change).await
    }

    pub async fn start_in_real_time(
        network: &MemoryNetwork,
        size: usize,
        change: impl Fn(usize, ElectorBuilder) -> ElectorBuilder,
    ) -> MemoryCluster {
        let electors = members_with(network, size, change).await;
        MemoryCluster { network: network.clone(), electors }
    }

    /// Waits until one member leads and all know it.
    pub async fn leader(&self) -> usize {
        leader_among(&self.electors, &Vec::from_iter(0..self.electors.len())).await
    }

    pub fn others(&self, than: usize) -> Vec<usize> {
        (0..self.electors.len()).filter(|at| *at != than).collect()
    }

    pub fn isolate(&self, at: usize) {
        self.network.isolate(&node(at), &Vec::from_iter((0..self.electors.len()).map(node)));
    }

    pub async fn stop(&self) {
        stop(&self.electors).await;
    }
}
