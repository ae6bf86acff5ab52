//! A service on a custom transport that can refuse connections, and lose large records and
//! resignations.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hustings::elector::ElectorBuilder;
use hustings::message::{CallError, Reply, ReplyBody, Request, RequestBody};
use hustings::record::Record;
use hustings::transport::memory::{MemoryNetwork, MemoryTransport};
use hustings::transport::{Inbox, Transport, TransportError};
use hustings::types::TraceContext;

use crate::support::electors::node;
use crate::support::service::{Job, Member, Service};

/// A value so large that a lossy link drops the record that carries it.
pub(super) const LARGE: &[u8] = &[7; 2_000];

#[derive(Default)]
struct Host {
    inbox: OnceLock<Inbox>,
    is_lossy: AtomicBool,
    loses_inbound: AtomicBool,
    loses_resignations: AtomicBool,
}

#[derive(Clone)]
pub(super) struct Links(Arc<[Host]>);

impl Links {
    pub(super) async fn start(
        members: &[Member],
        change: impl Fn(usize, ElectorBuilder) -> ElectorBuilder,
    ) -> (Links, Service, Job) {
        let links = Links(members.iter().map(|_| Host::default()).collect());
        let network = MemoryNetwork::new(1);
        let (service, job) = Service::start_on(network.clone(), members, |at, builder| {
            let inner = network.transport(&node(at));
            change(at, builder.transport(FaultyTransport { at, inner, links: links.clone() }))
        })
        .await;
        (links, service, job)
    }

    /// Tells the other members that member 0 has closed its connections and refuses new ones.
    pub(super) async fn refuse_connections(&self) {
        for inbox in self.0[1..].iter().filter_map(|host| host.inbox.get()) {
            inbox.peer_closed(node(0)).await;
            inbox.peer_lost(node(0), true).await;
        }
    }

    /// Sets whether the large records that this member sends are lost.
    pub(super) fn set_lossy(&self, at: usize, is_lossy: bool) {
        self.0[at].is_lossy.store(is_lossy, Ordering::Relaxed);
    }

    /// Sets whether the large records that are sent to this member are lost.
    pub(super) fn set_lossy_inbound(&self, at: usize, is_lossy: bool) {
        self.0[at].loses_inbound.store(is_lossy, Ordering::Relaxed);
    }

    /// Loses each `Resign` that this member sends.
    pub(super) fn lose_resignations(&self, at: usize) {
        self.0[at].loses_resignations.store(true, Ordering::Relaxed);
    }

    fn loses(&self, from: usize, to: usize, record: &Record) -> bool {
        let is_lossy = self.0[from].is_lossy.load(Ordering::Relaxed)
            || self.0[to].loses_inbound.load(Ordering::Relaxed);
        is_lossy && record.proclaimed.len() >= LARGE.len()
    }
}

struct FaultyTransport {
    at: usize,
    inner: MemoryTransport,
    links: Links,
}

impl Transport for FaultyTransport {
    async fn start(&self, inbox: Inbox) -> Result<(), TransportError> {
        self.links.0[self.at].inbox.get_or_init(|| inbox.clone());
        self.inner.start(inbox).await
    }

    async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        let to = (0..self.links.0.len()).find(|at| node(*at) == request.to).expect("a member");
        if let RequestBody::AppendEntries { record: Some(record), .. } = &request.body
            && self.links.loses(self.at, to, record)
        {
            return time_out(deadline).await;
        }

        if matches!(request.body, RequestBody::Resign)
            && self.links.0[self.at].loses_resignations.load(Ordering::Relaxed)
        {
            return time_out(deadline).await;
        }

        let reply = self.inner.call(request, context, deadline).await?;
        if let ReplyBody::Vote { record: Some(record), .. } = &reply.body
            && self.links.loses(to, self.at, record)
        {
            return time_out(deadline).await;
        }
        Ok(reply)
    }

    async fn stop(&self) {
        self.inner.stop().await;
    }
}

async fn time_out(deadline: Duration) -> Result<Reply, CallError> {
    tokio::time::sleep(deadline).await;
    Err(CallError::Timeout)
}
