//! What goes into a node and what comes out of it.

use std::time::Duration;

use bytes::Bytes;

use crate::event::{CallId, Event, Revocation, WriteId};
use crate::message::{CallError, Reply, Request, RequestId, Willingness};
use crate::record::HardState;
use crate::types::{NodeId, TraceContext};

/// What can happen to a node: imperatives, and facts of the outside. No input makes a node panic.
#[derive(Debug, Clone)]
pub enum Input {
    /// The deadline has come.
    Tick,
    /// A request came. Its reply will leave with the same `call`.
    Request {
        /// Names the call.
        call: CallId,
        /// The request.
        request: Request,
        /// The sender's trace context; the node copies it into events and never reads it.
        context: TraceContext,
        /// The node that the transport authenticated, if it does: `request.from` must say the same.
        peer: Option<NodeId>,
    },
    /// A reply came.
    Reply(Reply),
    /// A request brought no reply.
    CallFailed {
        /// The request.
        id: RequestId,
        /// Its addressee.
        to: NodeId,
        /// Why it failed.
        error: CallError,
    },
    /// Everything up to this write is durable.
    Persisted(WriteId),
    /// This write failed, or a copy that followed it did. What the disk holds is unknown.
    PersistFailed(WriteId, String),
    /// The outbound connection to a peer stands.
    PeerConnected(NodeId),
    /// The outbound connection to a peer closed.
    PeerClosed(NodeId),
    /// The immediate reconnect after [`Input::PeerClosed`] failed.
    PeerLost {
        /// The peer.
        peer: NodeId,
        /// Whether the connection was refused.
        refused: bool,
    },
    /// Campaign now, by order of the user. Ignored unless this is a follower that can campaign.
    Campaign,
    /// Resign from leadership once the user's work has ended.
    Resign,
    /// The driver has revoked the guard for this reason, and told the user's work: leadership ends
    /// once that work has, whatever is acknowledged from here on (E11).
    Revoke(Revocation),
    /// The user's work did not end in the time that it had to drain. The leader steps down without
    /// a word: the promises that it was given run out by themselves.
    DrainExpired,
    /// Transfer leadership to this member, or to the best successor. Ignored unless this node
    /// leads: ask [`Node::can_transfer`](super::Node::can_transfer).
    Transfer(Option<NodeId>),
    /// Replace the proclaimed value. Ignored unless this node leads.
    Proclaim(Bytes),
    /// Add a node as a voter: the leader first learns its disk, then makes it a member without a
    /// vote, then a voter. Ignored unless [`Node::can_change`](super::Node::can_change) permits it.
    AddMember(NodeId),
    /// Remove a member. Ignored unless [`Node::can_change`](super::Node::can_change) permits it.
    RemoveMember(NodeId),
    /// As leader, ask followers for this promise from now on, at most the configured `promise_max`.
    AskPromise(Duration),
    /// The user's work began under this term. Ignored, so that
    /// [`Node::working`](super::Node::working) stays empty, unless this node leads the term.
    WorkStarted,
    /// All of the user's work has ended.
    WorkEnded,
    /// As leader, send a round of heartbeats now.
    Heartbeat,
    /// The process was paused, and the tick came this much too late.
    Paused(Duration),
    /// Leave the cluster's process: drain the work, transfer leadership, stop.
    Shutdown,
    /// Whether this node wants to lead from now on, with what the application says of it. A node
    /// that was told nothing is willing.
    SetWillingness(Willingness, Option<String>),
    /// As leader, send heartbeats at this interval from now on, at most the configured one. The other
    /// times of the term follow in proportion (E10).
    Pace(Duration),
}

/// What a step asks of its driver, **in this order**: publish [`Node::lease`](super::Node::lease)
/// (so that a revoked guard is seen before anything else), start the write, show the events to the
/// observers, send the requests and replies.
#[derive(Debug, Default)]
pub struct Output {
    /// A state to write; the answer is [`Input::Persisted`]. At most one write is in flight.
    pub persist: Option<Persist>,
    /// What happened, in order.
    pub events: Vec<Event>,
    /// Requests to send.
    pub requests: Vec<Request>,
    /// Replies to send.
    pub replies: Vec<(CallId, Reply)>,
    /// Calls that will not be answered.
    pub dropped: Vec<CallId>,
}

impl Output {
    /// Empties it and keeps its memory: the steady state allocates nothing.
    #[inline]
    pub fn clear(&mut self) {
        self.persist = None;
        self.events.clear();
        self.requests.clear();
        self.replies.clear();
        self.dropped.clear();
    }
}

/// A state to write.
#[derive(Debug, Clone)]
pub struct Persist {
    /// The number to answer with.
    pub write: WriteId,
    /// The state.
    pub state: HardState,
    /// An earlier write failed: the storage must start over, and rely on nothing that the failure
    /// may have touched.
    pub afresh: bool,
}
