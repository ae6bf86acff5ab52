//! An in-memory network for openraft. A call from or to a silenced member never completes.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use openraft::{EmptyNode, RaftNetworkFactory, RaftNetworkV2};

use super::{Raft, Types};

type Answer<T> = Result<T, RPCError<Types>>;

#[derive(Clone)]
pub(super) struct Network(Arc<Shared>);

#[derive(Default)]
struct Shared {
    delay: Duration,
    nodes: OnceLock<Vec<Raft>>,
    silent: OnceLock<u64>,
    acknowledged: AtomicU32,
}

/// One member's access to the network, which creates its links to the others.
pub(super) struct Port {
    network: Network,
    from: u64,
}

pub(super) struct Link {
    network: Network,
    from: u64,
    to: u64,
}

impl Network {
    pub(super) fn new(delay: Duration) -> Network {
        Network(Arc::new(Shared { delay, ..Shared::default() }))
    }

    pub(super) fn port(&self, from: u64) -> Port {
        Port { network: self.clone(), from }
    }

    pub(super) fn connect(&self, nodes: Vec<Raft>) {
        assert!(self.0.nodes.set(nodes).is_ok(), "members do not change");
    }

    pub(super) fn silence(&self, id: u64) {
        self.0.silent.set(id).expect("only one falls silent");
    }

    pub(super) fn node(&self, id: u64) -> &Raft {
        &self.nodes()[id as usize]
    }

    pub(super) fn running(&self) -> impl Iterator<Item = &Raft> {
        (0..).zip(self.nodes()).filter(|(id, _)| !self.is_silent(*id)).map(|(_, node)| node)
    }

    /// Returns the number of successful `AppendEntries` calls.
    pub(super) fn acknowledged(&self) -> u32 {
        self.0.acknowledged.load(Ordering::Relaxed)
    }

    fn nodes(&self) -> &[Raft] {
        self.0.nodes.get().expect("they are connected")
    }

    fn is_silent(&self, id: u64) -> bool {
        self.0.silent.get() == Some(&id)
    }

    async fn travel(&self, from: u64, to: u64) {
        if self.is_silent(from) || self.is_silent(to) {
            std::future::pending::<()>().await;
        }
        if !self.0.delay.is_zero() {
            tokio::time::sleep(self.0.delay).await;
        }
    }
}

impl RaftNetworkFactory<Types> for Port {
    type Network = Link;

    async fn new_client(&mut self, to: u64, _: &EmptyNode) -> Link {
        Link { network: self.network.clone(), from: self.from, to }
    }
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Answer<AppendResult<Types>> {
        self.network.travel(self.from, self.to).await;
        let answer = self.network.node(self.to).append_entries(request).await.expect("it runs");
        self.network.travel(self.to, self.from).await;
        self.network.0.acknowledged.fetch_add(answer.is_ok().into(), Ordering::Relaxed);
        Ok(answer)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Answer<VoteResponse<Types>> {
        self.network.travel(self.from, self.to).await;
        let answer = self.network.node(self.to).vote(request).await.expect("it runs");
        self.network.travel(self.to, self.from).await;
        Ok(answer)
    }

    async fn full_snapshot(
        &mut self,
        _: VoteOf<Types>,
        _: SnapshotOf<Types, ()>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        unreachable!("there are no snapshots")
    }
}
