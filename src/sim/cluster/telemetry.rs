//! Passes the events of a [`Cluster`](super::Cluster) to observers, and attaches trace contexts to
//! its requests, as the driver does.

use std::collections::BTreeMap;
use std::fmt;

use crate::observe::observer::{Observer, Propagator};
use crate::raft::event::Event;
use crate::raft::message::{Reply, ReplyBody, Request, RequestBody, RequestId};
use crate::raft::types::{GroupId, NodeId, TraceContext};
use crate::sim::host::Caller;

trait Tracer: Observer + Propagator {}
impl<T: Observer + Propagator> Tracer for T {}

type Make = Box<dyn FnMut(&NodeId) -> Box<dyn Tracer> + Send>;

/// The tracer of each process, and the trace context of each request.
pub(super) struct Telemetry {
    make: Make,
    tracers: BTreeMap<usize, Box<dyn Tracer>>,
    /// By sending host and request. It stands in for the metadata that a real transport carries.
    contexts: BTreeMap<(usize, RequestId), TraceContext>,
}

impl Telemetry {
    pub(super) fn new<T: Observer + Propagator>(
        mut make: impl FnMut(&NodeId) -> T + Send + 'static,
    ) -> Telemetry {
        Telemetry {
            make: Box::new(move |node| Box::new(make(node))),
            tracers: BTreeMap::new(),
            contexts: BTreeMap::new(),
        }
    }

    /// Gives a starting process a new tracer, in place of that of the host's previous process.
    pub(super) fn start(&mut self, at: usize, node: &NodeId) {
        self.tracers.insert(at, (self.make)(node));
    }

    pub(super) fn observe(&mut self, at: usize, event: &Event) {
        if let Some(tracer) = self.tracers.get_mut(&at) {
            tracer.observe(event);
        }
    }

    /// Stores a request's trace context for its receiver. A heartbeat also gets the election's.
    pub(super) fn send(&mut self, at: usize, group: &GroupId, request: &mut Request) {
        let Some(tracer) = self.tracers.get_mut(&at) else { return };
        let context = tracer.request(group, request.id);
        // Request ids restart with each process, so this may overwrite an old entry.
        self.contexts.insert((at, request.id), context);
        if let RequestBody::AppendEntries { election, .. } = &mut request.body {
            *election = tracer.election(group);
        }
    }

    /// Attaches the election's trace context to a reply to `TimeoutNow`.
    pub(super) fn answer(&mut self, at: usize, group: &GroupId, reply: &mut Reply) {
        let Some(tracer) = self.tracers.get_mut(&at) else { return };
        if let ReplyBody::TimeoutNow { election } = &mut reply.body {
            *election = tracer.election(group);
        }
    }

    /// Returns the context that `send` stored for an arriving request, or an empty one.
    pub(super) fn context(&self, from: Caller) -> TraceContext {
        self.contexts.get(&(from.host, from.id)).copied().unwrap_or_default()
    }
}

impl fmt::Debug for Telemetry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Telemetry").finish_non_exhaustive()
    }
}
