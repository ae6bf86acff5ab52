//! The requests and replies that nodes exchange.
//!
//! A verdict is never a bare bool: every refusal names its reason and carries the refuser's term.

mod handover;
mod health;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::raft::codes::codes;
use crate::raft::config::{Config, Timing};
use crate::raft::record::{HardState, Record, RecordId};
use crate::raft::types::error_marker::{Marked, Marker};
use crate::raft::types::{
    ClusterHash, ClusterId, DiskId, GroupId, Incarnation, NodeId, StartId, Term, TraceContext,
};
pub use handover::{HandoverNote, HandoverReason};
pub use health::{Ability, Fault, FaultKind, MemberHealth, Standing, Unreached};

/// Defines an enum from rows of `Variant "code" "description"`, with `ALL`, `code` and `words`.
macro_rules! described_codes {
    ($(#[$doc:meta])* $name:ident; $($(#[$vdoc:meta])* $variant:ident $code:literal $words:literal,)*) => {
        codes! {
            #[non_exhaustive]
            $(#[$doc])*
            $name { $($(#[$vdoc])* $variant $code,)* }
        }

        impl $name {
            /// Returns the description used in the text notation of events.
            #[must_use]
            pub fn words(self) -> &'static str {
                match self { $($name::$variant => $words,)* }
            }
        }
    };
}

/// The protocol version that this release speaks. A later release understands the previous one too.
pub const PROTOCOL_VERSION: u16 = 1;
/// The oldest protocol version that this release understands.
pub(crate) const PROTOCOL_VERSION_MIN: u16 = 1;
/// The maximum length in bytes of the text that a leader advertises to followers, such as a URL.
pub const ADVERTISED_LEN_MAX: usize = 1024;
/// The maximum length of an application's status text, in bytes.
pub const STATUS_LEN_MAX: usize = 256;

/// The sender's identity. Every message carries it, because an address does not identify a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Identity {
    /// The protocol version of the sender.
    pub version: u16,
    /// The cluster's name.
    pub cluster: ClusterId,
    /// The hash of the cluster's first record; 0 while the sender has no record.
    pub cluster_hash: ClusterHash,
    /// The group's name.
    pub group: GroupId,
    /// The sender's name.
    pub node: NodeId,
    /// The sender's disk id.
    pub disk: DiskId,
    /// The number of times that the sender has started on that disk.
    pub incarnation: Incarnation,
    /// The random id of this run of the process; 0 in a journal that has none.
    #[serde(default)]
    pub start_id: StartId,
    /// The fingerprint of the sender's [`Timing`].
    pub timing: u32,
    /// The sender's priority as a successor.
    pub priority: u8,
    /// Whether the sender's disk is new, and may not vote until a committed record lists it.
    pub amnesiac: bool,
}

impl Identity {
    /// Returns the identity of `node` in the default group, in its first start. Its other numbers are 0.
    #[must_use]
    pub fn new(cluster: ClusterId, node: NodeId) -> Identity {
        Identity {
            version: PROTOCOL_VERSION,
            cluster,
            cluster_hash: ClusterHash(0),
            group: GroupId::default(),
            node,
            disk: DiskId::NONE,
            incarnation: Incarnation(1),
            start_id: StartId(0),
            timing: 0,
            priority: 0,
            amnesiac: false,
        }
    }

    /// Returns the identity of a node with this configuration and hard state.
    pub(crate) fn of(config: &Config, state: &HardState, start_id: StartId) -> Identity {
        Identity {
            version: PROTOCOL_VERSION,
            cluster: config.cluster.clone(),
            cluster_hash: state.cluster_hash,
            group: config.group.clone(),
            node: config.node.clone(),
            disk: state.disk,
            incarnation: state.incarnation,
            start_id,
            timing: config.timing.fingerprint(),
            priority: config.priority,
            amnesiac: state.votes_above.is_none(),
        }
    }

    /// Returns the fields that identify this run of the node.
    #[must_use]
    #[inline]
    pub fn instance(&self) -> Instance {
        Instance {
            node: self.node.clone(),
            disk: self.disk,
            incarnation: self.incarnation,
            start_id: self.start_id,
        }
    }
}

/// Identifies one run of a node's process, from its start to its exit, on one disk.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Instance {
    /// The node.
    pub node: NodeId,
    /// The node's disk id.
    pub disk: DiskId,
    /// The number of times that the node has started on that disk.
    pub incarnation: Incarnation,
    /// The random id of this run of the process; 0 in a journal that has none.
    #[serde(default)]
    pub start_id: StartId,
}

impl Instance {
    /// Whether `self` and `other` identify the same process run of the same node on the same disk.
    #[must_use]
    #[inline]
    pub fn is(&self, other: &Instance) -> bool {
        self == other
    }

    /// Whether this process run supersedes `other`, a different run of the same node and disk.
    ///
    /// It does if its incarnation is higher or equal. Equal values mean that one run uses a copy of
    /// the disk. Each then supersedes the other, and the one heard first wins.
    #[must_use]
    pub fn outlives(&self, other: &Instance) -> bool {
        let later = self.incarnation > other.incarnation;
        let is_copy = self.incarnation == other.incarnation && !self.is(other);
        (later || is_copy) && self.disk == other.disk && self.node == other.node
    }
}

impl fmt::Display for Instance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.node, self.incarnation)
    }
}

/// A request's number, which increases within one run of its sender. The reply echoes it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct RequestId(pub u64);

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}", self.0)
    }
}

/// A request from one node to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Request {
    /// The sender.
    pub from: Arc<Identity>,
    /// The recipient.
    pub to: NodeId,
    /// The number of this request.
    pub id: RequestId,
    /// The sender's term; in a pre-vote, the term that it *would* enter.
    pub term: Term,
    /// The kind of request, with its arguments.
    pub body: RequestBody,
    /// Set if the recipient runs on an outdated copy of its disk: the sender knows a later run.
    #[serde(default)]
    pub newer_start: Option<Box<NewerStart>>,
    /// The addresses of added and moved members, as `name=address` with commas between.
    #[serde(default)]
    pub addresses: Option<Arc<str>>,
    /// The reason for the change of leader that this request announces.
    #[serde(default)]
    pub handover: Option<HandoverNote>,
    /// The time at which the request was sent, if its trace is sampled.
    #[serde(default)]
    pub sent_at: Option<SentAt>,
    /// Whether the sender's work is stuck, so that it asks for the recipient's [`Standing`].
    #[serde(default)]
    pub asks_standing: bool,
}

/// The sender's wall clock when it sent a request, in Unix microseconds. Only telemetry reads it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SentAt(pub u64);

impl SentAt {
    /// Reads the decimal number of a frame, or of gRPC metadata.
    #[cfg(feature = "grpc")]
    pub(crate) fn parse(text: &[u8]) -> Option<SentAt> {
        str::from_utf8(text).ok()?.parse().ok().map(SentAt)
    }

    /// Returns the request's age at `now`: zero if the sender's clock is that far ahead.
    pub(crate) fn age_at(self, now: SentAt) -> Duration {
        Duration::from_micros(now.0.saturating_sub(self.0))
    }
}

/// A notice that the recipient runs on an outdated copy of its disk: the sender has heard from a
/// later process with the same node name and disk id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewerStart {
    /// The newest start of that disk.
    pub by: Instance,
    /// Whether the newest start was heard after the earlier one, so that two processes run on
    /// copies of one disk. Otherwise an older image of the disk was restored.
    pub twin: bool,
}

/// The kind of a request, with its arguments.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RequestBody {
    /// Asks whether the voter would grant its vote, without changing its state (dissertation §9.6).
    PreVote {
        /// The term and index of the sender's newest record.
        last: Option<RecordId>,
    },
    /// Asks for a vote (paper §5.2).
    RequestVote {
        /// The term and index of the candidate's newest record.
        last: Option<RecordId>,
        /// In a leadership transfer, the leader that handed over and its term.
        transfer: Option<(Instance, Term)>,
    },
    /// The leader's heartbeat, with a record if the receiver may lack it (paper §5.2, §5.3).
    AppendEntries {
        /// The requested lease grant: how long the receiver is to refuse other candidates.
        promise: Duration,
        /// The newest record, if the receiver may lack it. The receiver then replies only once the
        /// record is durable.
        record: Option<Arc<Record>>,
        /// The newest record of this leader's term that is committed.
        committed: Option<RecordId>,
        /// The receiver's place in the succession order (0 campaigns first); `None` while unknown.
        rank: Option<u8>,
        /// The trace context of the election that made the sender leader.
        election: TraceContext,
        /// The text that the leader's application advertises, if the receiver may lack it. At most
        /// [`ADVERTISED_LEN_MAX`] bytes.
        advertised: Option<Arc<str>>,
        /// The leader's timing, unless the receiver is known to have the same.
        #[serde(default)]
        timing: Option<Arc<Timing>>,
    },
    /// Tells the receiver to campaign now; the sender has given up its lease (dissertation §3.10).
    TimeoutNow,
    /// Releases the lease grants to the sender: it no longer leads, and its work has ended.
    Resign,
}

impl Request {
    /// Returns a request with none of the optional fields.
    #[must_use]
    pub fn new(
        from: Arc<Identity>,
        to: NodeId,
        id: RequestId,
        term: Term,
        body: RequestBody,
    ) -> Request {
        Request {
            from,
            to,
            id,
            term,
            body,
            newer_start: None,
            addresses: None,
            handover: None,
            sent_at: None,
            asks_standing: false,
        }
    }

    /// Returns the leader and term that this request declares to have handed over, if any.
    pub(crate) fn ended_leadership(&self) -> Option<(&NodeId, Term)> {
        match &self.body {
            RequestBody::Resign | RequestBody::TimeoutNow => Some((&self.from.node, self.term)),
            RequestBody::RequestVote { transfer: Some((leader, term)), .. } => {
                Some((&leader.node, *term))
            }
            _ => None,
        }
    }

    /// Whether a follower that is shutting down asks its leader if the quorum can do without it.
    pub(crate) fn asks_to_leave(&self) -> bool {
        matches!(self.body, RequestBody::PreVote { last: None }) && self.term == Term(0)
    }

    /// Whether this is a heartbeat: an `AppendEntries` without a record.
    #[must_use]
    pub fn is_heartbeat(&self) -> bool {
        matches!(self.body, RequestBody::AppendEntries { record: None, .. })
    }
}

impl RequestBody {
    /// Returns a heartbeat that requests `promise`, with no optional fields.
    pub(crate) fn heartbeat(promise: Duration) -> RequestBody {
        RequestBody::AppendEntries {
            promise,
            record: None,
            committed: None,
            rank: None,
            election: TraceContext::NONE,
            advertised: None,
            timing: None,
        }
    }

    /// Returns the kind of request, without its arguments.
    #[must_use]
    pub fn kind(&self) -> RequestKind {
        match self {
            RequestBody::PreVote { .. } => RequestKind::PreVote,
            RequestBody::RequestVote { .. } => RequestKind::RequestVote,
            RequestBody::AppendEntries { .. } => RequestKind::AppendEntries,
            RequestBody::TimeoutNow => RequestKind::TimeoutNow,
            RequestBody::Resign => RequestKind::Resign,
        }
    }
}

/// The kinds of requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RequestKind {
    /// A pre-vote request: [`RequestBody::PreVote`].
    PreVote,
    /// A vote request: [`RequestBody::RequestVote`].
    RequestVote,
    /// A heartbeat or a record: [`RequestBody::AppendEntries`].
    AppendEntries,
    /// A leadership transfer: [`RequestBody::TimeoutNow`].
    TimeoutNow,
    /// A resignation: [`RequestBody::Resign`].
    Resign,
}

impl fmt::Display for RequestKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            RequestKind::PreVote => "PreVote",
            RequestKind::RequestVote => "RequestVote",
            RequestKind::AppendEntries => "AppendEntries",
            RequestKind::TimeoutNow => "TimeoutNow",
            RequestKind::Resign => "Resign",
        })
    }
}

/// A reply to a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Reply {
    /// The responder.
    pub from: Arc<Identity>,
    /// The requester. The reply is valid only for this run of that node.
    pub to: Instance,
    /// The request that is answered.
    pub id: RequestId,
    /// The kind of that request.
    pub kind: RequestKind,
    /// The responder's term; a granted pre-vote echoes the requested term.
    pub term: Term,
    /// Whether the request was granted, and if not, why.
    pub verdict: Verdict,
    /// The time that the responder took, including disk writes, on its own clock.
    pub processing_time: Duration,
    /// The fields specific to the kind of request.
    pub body: ReplyBody,
    /// With [`Reason::DuplicateNode`]: the newer start of the requester's disk.
    #[serde(default)]
    pub newer_start: Option<Box<NewerStart>>,
    /// The responder's problems. Once it has had any, they come about once a second with the reply to
    /// a heartbeat. `None` if this reply omits them.
    #[serde(default)]
    pub health: Option<Arc<MemberHealth>>,
    /// The answer to [`Request::asks_standing`].
    #[serde(default)]
    pub standing: Option<Box<Standing>>,
}

impl Reply {
    /// Returns a reply with no processing time and none of the optional fields.
    #[must_use]
    pub fn new(
        from: Arc<Identity>,
        to: Instance,
        id: RequestId,
        kind: RequestKind,
        term: Term,
        verdict: Verdict,
        body: ReplyBody,
    ) -> Reply {
        Reply {
            from,
            to,
            id,
            kind,
            term,
            verdict,
            processing_time: Duration::ZERO,
            body,
            newer_start: None,
            health: None,
            standing: None,
        }
    }
}

/// The fields of a reply that are specific to the kind of request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ReplyBody {
    /// No fields: the reply to `Resign`, and to any request that was refused unprocessed.
    None,
    /// The reply to `PreVote` and `RequestVote`.
    Vote {
        /// The time left on the voter's promises to other nodes. If a promise caused a refusal,
        /// this is how long the refusal lasts.
        remainder: Duration,
        /// The voter's newest record, if the candidate's is older.
        record: Option<Arc<Record>>,
        /// The leader that the voter knows, if that is why it refuses.
        leader_hint: Option<LeaderHint>,
        /// The candidate that the voter voted for, if that is why it refuses. Informational only.
        #[serde(default)]
        voted_for: Option<NodeId>,
    },
    /// The reply to `AppendEntries`.
    Append {
        /// The length of the lease grant, from receipt on the voter's clock; zero if none.
        promised: Duration,
        /// The newest record that is durable on the voter's disk.
        durable: Option<RecordId>,
        /// Whether the voter is available to lead.
        willingness: Willingness,
        /// The responder's wall clock, since the Unix epoch. Sent if the request was traced, and
        /// otherwise every few seconds. Set outside the state machine, which reads no wall clock.
        #[serde(default)]
        clock: Option<Duration>,
        /// The status text of the responder's application, sent about once a second. `None` if this
        /// reply omits it; empty if the application has removed it.
        #[serde(default)]
        status: Option<Arc<str>>,
    },
    /// The reply to `TimeoutNow`.
    TimeoutNow {
        /// The trace context of the election that it caused; set outside the state machine.
        election: TraceContext,
    },
}

described_codes! {
    /// Whether a member is available to lead, and if not, why. An unwilling member still votes, but
    /// campaigns last and hands over to a willing one.
    #[derive(Default)]
    Willingness;
    /// The application is waiting for leadership, or running its work.
    #[default]
    Willing "willing" "available to lead",
    /// The application is not waiting for leadership: the member would lead without running work.
    Idle "idle" "idle, the application is not waiting for leadership",
    /// The application says that it is not fit to lead.
    Unfit "unfit" "avoids leading, the application reports itself unfit",
    /// Work from an earlier term is still running. The member could start no new work, so it does
    /// not campaign.
    WorkRunning "work_running" "unable to lead, work from an earlier term still runs",
    /// A write has stalled. The member could not persist its own vote, so it does not campaign.
    StorageStalled "storage_stalled" "unable to lead, storage stalled",
    /// Willing, but its work failed in the last ten minutes: other willing members come first.
    WorkFailed "work_failed" "available to lead after the others, its work failed recently",
    /// The member has just restarted, and refuses leadership until its restart quarantine ends.
    Quarantined "quarantined" "unable to lead until its restart quarantine ends",
    /// An operator has told the member to run no work (drained it). It still votes.
    Drained "drained" "drained, runs no work",
    /// The member is a witness, and never runs work.
    Witness "witness" "a witness, runs no work",
}

impl Willingness {
    /// Whether the application is fit, and is waiting for leadership or running its work.
    pub(crate) fn is_willing(self) -> bool {
        matches!(self, Willingness::Willing | Willingness::WorkFailed)
    }

    /// Whether a member may campaign in this state: any but `WorkRunning` and `StorageStalled`.
    #[must_use]
    pub fn can_campaign(self) -> bool {
        !matches!(self, Willingness::WorkRunning | Willingness::StorageStalled)
    }
}

/// A node's report of the current leader, for a requester that may be unable to reach it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderHint {
    /// The leader.
    pub leader: NodeId,
    /// Its term.
    pub term: Term,
    /// The time since the last *direct* contact with the leader. Relaying a hint never resets it.
    pub age: Duration,
}

/// The result of a request: granted, or refused with a reason.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Verdict {
    /// The request was granted.
    Granted,
    /// Refused for this reason; unless its docs say otherwise, the refuser's state is unchanged.
    Refused(Reason),
}

impl Verdict {
    /// Whether the request was granted.
    #[must_use]
    pub fn is_granted(&self) -> bool {
        matches!(self, Verdict::Granted)
    }

    /// Returns `ok` or the refusal's code, as in the trace attribute `raft.vote.reason`.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Verdict::Granted => "ok",
            Verdict::Refused(reason) => reason.code(),
        }
    }
}

described_codes! {
    /// Why a request was refused. Its code is the value of `raft.vote.reason`.
    Reason;
    /// The requester's term is out of date (paper §5.1).
    StaleTerm "stale_term" "stale term",
    /// The voter has already voted for another candidate in this term (paper §5.2).
    AlreadyVoted "already_voted" "already voted",
    /// The voter is the leader or has heard from one, and its lease grant has not expired
    /// (dissertation §4.2.3).
    LeaderAlive "leader_alive" "leader alive",
    /// The voter has restarted, and is waiting out the longest promise that it may have given.
    RestartQuarantine "restart_quarantine" "restart quarantine",
    /// The candidate's record is older than the voter's (paper §5.4.1). The voter may have advanced
    /// to the candidate's term.
    RecordBehind "record_behind" "record behind",
    /// The requester is not in the membership record.
    NotAMember "not_a_member" "not a member",
    /// The requester or the responder is a non-voting member.
    NotAVoter "not_a_voter" "not a voter",
    /// The cluster name, group or cluster hash differs, or the request was meant for another node.
    WrongCluster "wrong_cluster" "wrong cluster",
    /// The requester runs on an outdated copy of its disk, or has the responder's name.
    DuplicateNode "duplicate_node" "duplicate node",
    /// The voter's or the candidate's disk is new: no committed membership record lists it yet.
    Amnesiac "amnesiac" "amnesiac",
    /// The request's protocol version, kind, timing or term is not supported.
    Unsupported "unsupported" "unsupported",
    /// The voter's disk failed.
    StorageError "storage_error" "storage error",
    /// The voter is stopping.
    Stopping "stopping" "stopping",
    /// The voter is overloaded.
    Overloaded "overloaded" "overloaded",
    /// The heartbeat belongs to a term whose leader has resigned.
    Resigned "resigned" "resigned",
    /// `TimeoutNow` from a node that does not lead the current term.
    NotLeader "not_leader" "not the leader",
    /// The requester claims a newer record that the responder cannot verify. The responder first
    /// checks with the members in its own record. A node that has no record yet can also refuse
    /// with this reason.
    Unverified "unverified" "record unverified",
    /// `TimeoutNow` to a node that cannot start work, because work from an earlier term still runs.
    /// Also a leader's answer to a stopping follower that must stay until the work has ended.
    WorkRunning "work_running" "work running",
    /// `TimeoutNow` to a node with a stalled write, or a pre-vote to one whose disk is slow to
    /// store its last vote or record.
    StorageStalled "storage_stalled" "storage stalled",
}

/// The reason why a call got no reply. The peer's state is unknown, unless the variant says more.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum CallError {
    /// The deadline passed. The peer may have acted.
    Timeout,
    /// The connection was refused. The peer did not see the request.
    Refused,
    /// The connection broke. The peer may have acted.
    Closed,
    /// The address could not be resolved or reached, or a custom transport failed for this reason.
    Unreachable(String),
    /// The TLS handshake failed. The peer did not see the request.
    Tls(String),
    /// The peer answered something that is not a reply.
    Malformed(String),
}

impl std::fmt::Display for CallError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            CallError::Timeout => f.write_str("no answer within the deadline"),
            CallError::Refused => f.write_str("connection refused"),
            CallError::Closed => f.write_str("connection closed"),
            CallError::Unreachable(text) => write!(f, "unreachable: {text}"),
            CallError::Tls(text) => write!(f, "tls: {text}"),
            CallError::Malformed(text) => write!(f, "malformed reply: {text}"),
        }
    }
}

impl std::error::Error for CallError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(match self {
            CallError::Timeout => &Marked(Marker::CallFailed, "no answer within the deadline"),
            CallError::Refused => &Marked(Marker::CallFailed, "connection refused"),
            CallError::Closed => &Marked(Marker::CallFailed, "connection closed"),
            // A marker could not repeat their text.
            CallError::Unreachable(_) | CallError::Tls(_) | CallError::Malformed(_) => return None,
        })
    }
}

impl CallError {
    /// A stable name for programs; the value of `error.type`.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            CallError::Timeout => "timeout",
            CallError::Refused => "connection_refused",
            CallError::Closed => "connection_closed",
            CallError::Unreachable(_) => "unreachable",
            CallError::Tls(_) => "tls",
            CallError::Malformed(_) => "malformed_reply",
        }
    }
}

/// A request or a reply, for a network that carries both in one channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// A request.
    Request(Request),
    /// A reply.
    Reply(Reply),
}
