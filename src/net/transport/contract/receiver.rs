//! The receiving end of an [`Inbox`], for tests in which no election loop (driver) reads it.

use tokio::sync::mpsc;

use crate::net::transport::inbox::{InboundRequest, Inbox, Responder};
use crate::raft::message::{Reply, Request};
use crate::raft::node::Input;
use crate::raft::types::{NodeId, TraceContext};

/// Returns an inbox and its receiving end, for testing a transport without a running member.
#[must_use]
pub fn inbox() -> (Inbox, Receiver) {
    let (inbox, requests, connections) = Inbox::without_driver();
    (inbox, Receiver { requests, connections })
}

/// The receiving end of a test [`Inbox`]: yields what the transport under test has delivered.
#[derive(Debug)]
pub struct Receiver {
    requests: mpsc::Receiver<InboundRequest>,
    connections: mpsc::Receiver<Input>,
}

/// A request or connection event that a transport delivered to the inbox.
#[derive(Debug)]
pub enum Arrival {
    /// A request of another node.
    Request(PendingRequest),
    /// A connection was made or lost: [`Input::PeerConnected`], [`Input::PeerClosed`] or
    /// [`Input::PeerLost`].
    Connection(Input),
}

/// A received request that awaits its reply. Dropping it ends the call without a reply.
#[derive(Debug)]
pub struct PendingRequest {
    /// The request.
    pub request: Request,
    /// Its trace context, [`TraceContext::NONE`] without one.
    pub context: TraceContext,
    /// The sender, if the transport has authenticated it.
    pub peer: Option<NodeId>,
    reply: Responder,
}

impl PendingRequest {
    /// Sends the reply, if the other node still waits for it.
    pub fn answer(self, reply: Reply) {
        self.reply.send(Ok(reply));
    }
}

impl Receiver {
    /// Waits for a request or connection event. `None` once the transport has dropped the inbox.
    ///
    /// # Cancel safety
    /// Cancel safe: a dropped call takes no arrival.
    pub async fn next(&mut self) -> Option<Arrival> {
        tokio::select! {
            biased;
            Some(connection) = self.connections.recv() => Some(Arrival::Connection(connection)),
            Some(request) = self.requests.recv() => Some(request.into()),
            else => None,
        }
    }

    /// Returns the next request or connection event if one is queued, without waiting.
    pub fn try_next(&mut self) -> Option<Arrival> {
        let connection = self.connections.try_recv().ok().map(Arrival::Connection);
        connection.or_else(|| self.requests.try_recv().ok().map(Arrival::from))
    }
}

impl From<InboundRequest> for Arrival {
    fn from(arrived: InboundRequest) -> Arrival {
        let InboundRequest { request, context, peer, reply } = arrived;
        Arrival::Request(PendingRequest { request, context, peer, reply })
    }
}
