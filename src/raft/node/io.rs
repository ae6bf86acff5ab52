//! The inputs and outputs of a node.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::raft::event::{CallId, Event, Revocation, WriteId};
use crate::raft::message::{
    CallError, HandoverReason, Reply, Request, RequestId, Standing, Willingness,
};
use crate::raft::record::HardState;
use crate::raft::types::{NodeId, TraceContext};

/// An input to a node: a command, or an external event. No input makes a node panic.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Input {
    /// The time that `Node::deadline` returned was reached.
    Tick,
    /// A request arrived. Its reply will carry the same `call`.
    Request {
        /// Identifies the call.
        call: CallId,
        /// The request.
        request: Request,
        /// The sender's trace context; the node copies it into events and never reads it.
        context: TraceContext,
        /// The sender as authenticated by the transport, if any. `request.from` must match it.
        peer: Option<NodeId>,
    },
    /// A reply arrived.
    Reply(Reply),
    /// A request got no reply.
    CallFailed {
        /// The request.
        id: RequestId,
        /// The receiver.
        to: NodeId,
        /// The cause of the failure.
        error: CallError,
    },
    /// Everything up to this write is durable.
    Persisted(WriteId),
    /// This write, or its backup copy, failed with this message. The disk's content is unknown.
    PersistFailed(WriteId, String),
    /// The outbound connection to a peer was established.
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
    /// Campaign now, at the user's request. Ignored unless this is a follower that can campaign.
    Campaign,
    /// Resign from leadership once the user's work has ended.
    Resign,
    /// The driver has revoked the lease guard for this reason, and told the user's work to stop.
    /// Leadership ends when the work does, regardless of later acknowledgements.
    Revoke(Revocation),
    /// Like [`Input::Revoke`], for a handover whose reason the revocation does not tell.
    RevokeFor(Revocation, HandoverReason),
    /// The user's work did not end in the time allowed for stopping. The leader steps down without
    /// sending `Resign`, so the followers' lease grants expire on their own.
    DrainExpired,
    /// Transfer leadership to this member, or with `None` to the best successor. Ignored unless
    /// this node leads: ask [`Node::can_transfer`](super::Node::can_transfer).
    Transfer(Option<NodeId>),
    /// Like [`Input::Transfer`], for this reason instead of the user's request.
    TransferFor(NodeId, HandoverReason),
    /// Replace the small value that is replicated to all members. Ignored unless this node leads.
    Proclaim(Bytes),
    /// Add a node as a voter: the leader first learns its disk, then makes it a member without a
    /// vote, then a voter. Ignored unless [`Node::can_change`](super::Node::can_change) permits it.
    AddMember(NodeId),
    /// Remove a member. Ignored unless [`Node::can_change`](super::Node::can_change) permits it.
    RemoveMember(NodeId),
    /// As leader, request lease grants of this length, at most the configured `promise_max`.
    AskPromise(Duration),
    /// The user's work began in the current term. Ignored unless this node leads the term, so that
    /// [`Node::working`](super::Node::working) stays `None`.
    WorkStarted,
    /// All of the user's work has ended.
    WorkEnded,
    /// As leader, send a round of heartbeats now.
    Heartbeat,
    /// The process was paused, and the tick is late by this duration.
    Paused(Duration),
    /// Shut down gracefully: wait for the work to end, transfer leadership, then stop.
    Shutdown,
    /// Set this node's availability to lead, with the application's explanation. A node is willing
    /// by default.
    SetWillingness(Willingness, Option<String>),
    /// As leader, send heartbeats at this interval from now on, at most the configured one. The
    /// term's other timing values scale in proportion.
    Pace(Duration),
    /// Set what only the driver knows. This step has no output: the next acts on the change.
    Control(Control),
}

/// A change that has no effect of its own, for [`Input::Control`]. A node
/// elects and leads without any of them.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Control {
    /// Whether this node campaigns as soon as it has evidence, which is the default. Otherwise it
    /// waits for as long as the leader's work could go on. This also applies to a wait that has begun.
    EarlyElection(bool),
    /// The member to which this leader hands over if its work fails and that member is ready;
    /// otherwise it resigns. If the member is the leader itself, it resigns and campaigns at once.
    /// It lasts for the current leadership.
    SuccessorAfterFailure(Option<NodeId>),
    /// Makes this leader step down without waiting for its last record, and campaign last.
    AbandonCommit,
    /// Whether a leader stays although it should yield for a stall, or because it is unfit.
    DeferStallResignation(bool),
    /// Whether the storage hangs in a call other than a write. That counts as a stalled write.
    StorageBlocked(bool),
    /// Lets a shutdown complete although the present work is stuck. That releases no lease grant.
    AbandonWork,
    /// Makes a later shutdown wait for the leader's work.
    Linger {
        /// The time since the member was told to stop.
        signalled_ago: Duration,
        /// The longest wait, from now.
        limit: Duration,
    },
    /// Makes a lingering follower leave within this time, because its process is about to exit.
    LimitLinger(Duration),
    /// Whether the work is only a scheduler that runs no job. Events do not report that as running.
    WorkIsIdle(bool),
    /// Whether replies give the priority 0. The leader then prefers other successors, but can still
    /// choose this node.
    AvoidSuccession(bool),
    /// The application's status text, for the leader. An empty one removes the last. A longer one
    /// than [`STATUS_LEN_MAX`](crate::observer::STATUS_LEN_MAX) bytes is cut.
    Status(Arc<str>),
    /// The answer for a member that [asks for it](crate::message::Request::asks_standing).
    Standing(Standing),
}

/// Whether a node without a record takes part in a bootstrap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Consent {
    /// The node only probes for an existing cluster: its configured members, and these nodes, whose
    /// addresses are configured elsewhere.
    Withheld(Vec<NodeId>),
    /// The node bootstraps with the configured members, unless `join_existing` is set.
    Given {
        /// Keep the restart quarantine: unlisted nodes may have joined a former cluster, whose
        /// leader may still rely on lease grants from disks that are now lost.
        keeps_quarantine: bool,
    },
    /// The node bootstraps with these members instead, even if `join_existing` is set.
    With(Vec<NodeId>),
}

/// The effects of a step, for the driver to carry out.
///
/// The driver must act **in this order**: publish [`Node::lease`](super::Node::lease) to the
/// application (so that it sees a lost lease first), start the write in `persist`, pass the events
/// to the observers, and send the requests and replies.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Output {
    /// A state to write; the answer is [`Input::Persisted`]. At most one write is in flight.
    pub persist: Option<Persist>,
    /// The events, in order.
    pub events: Vec<Event>,
    /// Requests to send.
    pub requests: Vec<Request>,
    /// Replies to send.
    pub replies: Vec<(CallId, Reply)>,
    /// Calls that will not be answered.
    pub dropped: Vec<CallId>,
}

impl Output {
    /// Clears the output but keeps its capacity, so that the steady state allocates nothing.
    #[inline]
    pub fn clear(&mut self) {
        self.persist = None;
        self.events.clear();
        self.requests.clear();
        self.replies.clear();
        self.dropped.clear();
    }
}

/// A request to the driver to write the node's persistent state to disk.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Persist {
    /// The id to pass to `Input::Persisted` or `Input::PersistFailed`.
    pub write: WriteId,
    /// The state.
    pub state: HardState,
    /// The storage must start over, and rely on nothing that it holds: an earlier write failed, or
    /// the node has a new disk id.
    pub afresh: bool,
}
