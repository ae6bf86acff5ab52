//! What nodes say to each other: requests, and replies with their verdicts.
//!
//! No bool travels: every refusal has a name, and carries the refuser's term.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::config::{Config, Timing};
use crate::record::{HardState, Record, RecordId};
use crate::types::{
    ClusterHash, ClusterId, DiskId, GroupId, Incarnation, NodeId, StartId, Term, TraceContext,
};

/// The protocol version that this release speaks. A later release understands the previous one too.
pub const PROTOCOL_VERSION: u16 = 1;
/// The oldest protocol version that this release understands.
pub const PROTOCOL_VERSION_MIN: u16 = 1;
/// The longest text that a leader advertises, in bytes.
pub const ADVERTISED_LEN_MAX: usize = 1024;
/// The longest text that an application says of itself, in bytes.
pub const STATUS_LEN_MAX: usize = 256;

/// Who speaks: on every message, since an address is never an identity (PROPERTIES D1).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The protocol version of the sender.
    pub version: u16,
    /// Its cluster's name.
    pub cluster: ClusterId,
    /// The hash of its cluster's first record, 0 while it has none.
    pub cluster_hash: ClusterHash,
    /// Its group.
    pub group: GroupId,
    /// Its name.
    pub node: NodeId,
    /// Its disk.
    pub disk: DiskId,
    /// How often it has started on that disk.
    pub incarnation: Incarnation,
    /// What tells this start from any other; 0 where an earlier release speaks.
    #[serde(default)]
    pub start_id: StartId,
    /// The fingerprint of its [`Timing`].
    pub timing: u32,
    /// Its priority as a successor.
    pub priority: u8,
    /// Whether its disk may not vote yet (PROPERTIES D2).
    pub amnesiac: bool,
}

impl Identity {
    /// What a node of that configuration says of itself with that state.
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

    /// The parts that a promise is made to.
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

/// One life of one node on one disk: what a promise is given to, apart from the term.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Instance {
    /// The node.
    pub node: NodeId,
    /// Its disk.
    pub disk: DiskId,
    /// Its start.
    pub incarnation: Incarnation,
    /// What tells that start from any other; 0 where an earlier release speaks.
    #[serde(default)]
    pub start_id: StartId,
}

impl Instance {
    /// Whether both are one start of one node on one disk. Lives are compared where both are known:
    /// a member of an earlier release says none, and repeats none.
    #[must_use]
    #[inline]
    pub fn is(&self, other: &Instance) -> bool {
        let lives = self.start_id == other.start_id
            || self.start_id == StartId(0)
            || other.start_id == StartId(0);
        self.incarnation == other.incarnation
            && self.disk == other.disk
            && self.node == other.node
            && lives
    }

    /// Whether another start of the same disk is none any more beside this one: it is an earlier
    /// one, or has the same incarnation, which two starts share only where one is of a copy. Of
    /// those whoever is heard first stands.
    #[must_use]
    pub fn outlives(&self, other: &Instance) -> bool {
        let later = self.incarnation > other.incarnation;
        let twin = self.incarnation == other.incarnation && !self.is(other);
        (later || twin) && self.disk == other.disk && self.node == other.node
    }
}

impl fmt::Display for Instance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.node, self.incarnation)
    }
}

/// Numbers a request among all of one incarnation of one node. Rises; a reply echoes it.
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

/// A question from one node to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// Who asks.
    pub from: Arc<Identity>,
    /// Who is asked.
    pub to: NodeId,
    /// The number of this request.
    pub id: RequestId,
    /// The term of the asker; in a pre-vote the term that it *would* enter.
    pub term: Term,
    /// What is asked.
    pub body: RequestBody,
    /// That a later start of the asked node's disk is known, if the asked one speaks as an earlier
    /// one.
    #[serde(default)]
    pub newer_start: Option<Box<NewerStart>>,
}

/// What a node is told that speaks as an earlier start of its disk than the newest one known: it
/// cannot know itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewerStart {
    /// The newest start of that disk.
    pub by: Instance,
    /// Whether that one has spoken since the earlier one did: two processes run on copies of one
    /// disk. Otherwise an older image of the disk was restored.
    pub twin: bool,
}

/// The questions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestBody {
    /// Would you vote for me? Changes nothing at the voter (dissertation §9.6).
    PreVote {
        /// The newest record that the asker holds.
        last: Option<RecordId>,
    },
    /// Vote for me (paper §5.2).
    RequestVote {
        /// The newest record that the candidate holds.
        last: Option<RecordId>,
        /// The leader that handed over, and its term: the candidacy of a transfer.
        transfer: Option<(Instance, Term)>,
    },
    /// I lead (paper §5.2, §5.3): a heartbeat, with a record when the receiver may lack it.
    AppendEntries {
        /// The promise that is asked for.
        promise: Duration,
        /// The newest record, if the receiver may lack it. The answer to a request that carries one
        /// waits for the disk.
        record: Option<Arc<Record>>,
        /// The newest record of this leader's term that is committed.
        committed: Option<RecordId>,
        /// The receiver's place among the successors, 0 stands first; `None` while unknown.
        rank: Option<u8>,
        /// The trace context of the election that made the sender leader.
        election: TraceContext,
        /// What the sender's application wants others to know, if the receiver may lack it. At most
        /// [`ADVERTISED_LEN_MAX`] bytes.
        advertised: Option<Arc<str>>,
        /// The leader's timing, unless the receiver is known to have the same.
        #[serde(default)]
        timing: Option<Arc<Timing>>,
    },
    /// Campaign now, I have given up my lease (dissertation §3.10).
    TimeoutNow,
    /// I no longer lead in this term, and no work of mine runs: promises to me are over.
    Resign,
}

impl Request {
    /// Whether it is a heartbeat: an AppendEntries without a record, which no event announces.
    #[must_use]
    pub fn is_heartbeat(&self) -> bool {
        matches!(self.body, RequestBody::AppendEntries { record: None, .. })
    }
}

impl RequestBody {
    /// A heartbeat that asks for this promise, and tells nothing else.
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

    /// The kind without its content.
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
pub enum RequestKind {
    /// [`RequestBody::PreVote`]
    PreVote,
    /// [`RequestBody::RequestVote`]
    RequestVote,
    /// [`RequestBody::AppendEntries`]
    AppendEntries,
    /// [`RequestBody::TimeoutNow`]
    TimeoutNow,
    /// [`RequestBody::Resign`]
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

/// An answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// Who answers.
    pub from: Arc<Identity>,
    /// Who asked: that life of that node and no other.
    pub to: Instance,
    /// The request that is answered.
    pub id: RequestId,
    /// The kind of that request.
    pub kind: RequestKind,
    /// The answerer's term; a granted pre-vote echoes the requested term.
    pub term: Term,
    /// Yes, or why not.
    pub verdict: Verdict,
    /// How long the answerer worked on it, its disk included, on its own clock.
    pub processing_time: Duration,
    /// What else the kind of request calls for.
    pub body: ReplyBody,
    /// With [`Reason::DuplicateNode`]: the later start of the asker's disk.
    #[serde(default)]
    pub newer_start: Option<Box<NewerStart>>,
}

/// What an answer carries beside its verdict.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplyBody {
    /// Nothing: to `Resign`, and to anything that was refused unread.
    None,
    /// To `PreVote` and `RequestVote`.
    Vote {
        /// How much of its promises the voter still owes to others; what a refusal for a promise
        /// waits for.
        remainder: Duration,
        /// The voter's newest record, when the asker's is behind it.
        record: Option<Arc<Record>>,
        /// Whom the voter knows as leader, when that is why it refuses.
        leader_hint: Option<LeaderHint>,
        /// Whom the voter has voted for, when that is why it refuses. Only told; an older member
        /// does not say.
        #[serde(default)]
        voted_for: Option<NodeId>,
    },
    /// To `AppendEntries`.
    Append {
        /// The promise that was given, from receipt on the voter's clock; zero if none was.
        promised: Duration,
        /// What the voter's disk holds.
        durable: Option<RecordId>,
        /// Whether the voter is available to lead; an older member omits it and counts as willing.
        /// Serde writes only the values that every release reads; [`wire`](crate::wire) keeps all.
        #[serde(default, serialize_with = "serialize_for_any_release")]
        willingness: Willingness,
        /// The answerer's wall clock, since 1970, if the request was traced and otherwise every few
        /// seconds; filled in beside the core, which reads no wall clock.
        #[serde(default)]
        clock: Option<Duration>,
        /// What the application of the answerer says of itself, about once a second; filled in
        /// beside the core. `None` if the reply does not say, and empty if the application says
        /// nothing.
        #[serde(default)]
        status: Option<Arc<str>>,
    },
    /// To `TimeoutNow`: the trace context of the election that it caused.
    TimeoutNow {
        /// The context; filled in beside the core.
        election: TraceContext,
    },
}

/// Whether a member is available to lead, and if not, why. An unwilling member still votes, but
/// campaigns last and hands over to a willing one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Willingness {
    /// Somebody there waits for leadership, or works.
    #[default]
    Willing,
    /// Nobody there waits for leadership: it would lead without work.
    Idle,
    /// The application says that it is not fit to lead.
    Unfit,
    /// The work of a former leadership has not ended: it could begin no other, and does not
    /// stand at all.
    WorkRunning,
    /// A write has been under way for too long: its own vote would not be durable, and it does not
    /// stand at all.
    StorageStalled,
    /// Willing, but its work failed in the last ten minutes: other willing members come first.
    WorkFailed,
    /// It has just restarted, and refuses leadership until its restart quarantine is over.
    Quarantined,
    /// It is drained, and runs no work.
    Drained,
    /// It is a witness, and never runs work.
    Witness,
}

fn serialize_for_any_release<S: serde::Serializer>(
    willingness: &Willingness,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    match *willingness {
        Willingness::WorkFailed => Willingness::Willing,
        Willingness::Quarantined | Willingness::Drained | Willingness::Witness => Willingness::Idle,
        released => released,
    }
    .serialize(serializer)
}

impl Willingness {
    /// Every value.
    pub const ALL: &[Willingness] = &[
        Willingness::Willing,
        Willingness::Idle,
        Willingness::Unfit,
        Willingness::WorkRunning,
        Willingness::StorageStalled,
        Willingness::WorkFailed,
        Willingness::Quarantined,
        Willingness::Drained,
        Willingness::Witness,
    ];

    /// The stable name, as in traces and the journal.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Willingness::Willing => "willing",
            Willingness::Idle => "idle",
            Willingness::Unfit => "unfit",
            Willingness::WorkRunning => "work_running",
            Willingness::StorageStalled => "storage_stalled",
            Willingness::WorkFailed => "work_failed",
            Willingness::Quarantined => "quarantined",
            Willingness::Drained => "drained",
            Willingness::Witness => "witness",
        }
    }

    /// It in words, as the notation writes it.
    #[must_use]
    pub fn words(self) -> &'static str {
        match self {
            Willingness::Willing => "available to lead",
            Willingness::Idle => "idle, the application is not waiting for leadership",
            Willingness::Unfit => "avoids leading, the application reports itself unfit",
            Willingness::WorkRunning => "unable to lead, work from an earlier term still runs",
            Willingness::StorageStalled => "unable to lead, storage stalled",
            Willingness::WorkFailed => {
                "available to lead after the others, its work failed recently"
            }
            Willingness::Quarantined => "unable to lead until its restart quarantine ends",
            Willingness::Drained => "drained, runs no work",
            Willingness::Witness => "a witness, runs no work",
        }
    }

    /// Whether a call waits for leadership or works under it, and the application is fit.
    pub(crate) fn is_willing(self) -> bool {
        matches!(self, Willingness::Willing | Willingness::WorkFailed)
    }

    /// Whether it may stand at all, be it as the last.
    #[must_use]
    pub fn can_campaign(self) -> bool {
        !matches!(self, Willingness::WorkRunning | Willingness::StorageStalled)
    }
}

/// What a node says of a leader that the asker may not reach.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderHint {
    /// The leader.
    pub leader: NodeId,
    /// Its term.
    pub term: Term,
    /// How long ago anybody was in *direct* contact with it: hearsay never refreshes itself.
    pub age: Duration,
}

/// Yes, or why not.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Verdict {
    /// Granted, accepted.
    Granted,
    /// Refused for this reason; unless its docs say otherwise, the refuser's state is unchanged.
    Refused(Reason),
}

impl Verdict {
    /// Whether it is a yes.
    #[must_use]
    pub fn is_granted(&self) -> bool {
        matches!(self, Verdict::Granted)
    }

    /// The reason, `ok` for a yes: the value of `raft.vote.reason`.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Verdict::Granted => "ok",
            Verdict::Refused(reason) => reason.code(),
        }
    }
}

macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident $code:literal $words:literal,)*) => {
        /// Why a request was refused.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        #[non_exhaustive]
        pub enum Reason { $($(#[$doc])* $name,)* }

        impl Reason {
            /// Every reason.
            pub const ALL: &[Reason] = &[$(Reason::$name,)*];

            /// The stable name, as in `raft.vote.reason`.
            #[must_use]
            pub fn code(self) -> &'static str {
                match self { $(Reason::$name => $code,)* }
            }

            /// The reason in words, as the notation writes it.
            #[must_use]
            pub fn words(self) -> &'static str {
                match self { $(Reason::$name => $words,)* }
            }
        }
    };
}

reasons! {
    /// The asker's term is over (paper §5.1).
    StaleTerm "stale_term" "stale term",
    /// This voter's vote of the term went to another (paper §5.2).
    AlreadyVoted "already_voted" "already voted",
    /// The voter has heard from a leader, or is one, and its promise is not over (dissertation
    /// §4.2.3).
    LeaderAlive "leader_alive" "leader alive",
    /// The voter restarted and waits for its longest promise.
    RestartQuarantine "restart_quarantine" "restart quarantine",
    /// The asker's record is older than the voter's (paper §5.4.1). The refuser may have entered
    /// the asker's term.
    RecordBehind "record_behind" "record behind",
    /// The asker is not in the record.
    NotAMember "not_a_member" "not a member",
    /// The asker, or the voter, is in the record without a vote.
    NotAVoter "not_a_voter" "not a voter",
    /// Another cluster, group or founding.
    WrongCluster "wrong_cluster" "wrong cluster",
    /// A newer start of the asker's disk is known.
    DuplicateNode "duplicate_node" "duplicate node",
    /// The voter's disk is not yet named by a committed record (PROPERTIES D2), or the asker's is
    /// not.
    Amnesiac "amnesiac" "amnesiac",
    /// The protocol version, the kind, the timing or the term cannot be dealt with.
    Unsupported "unsupported" "unsupported",
    /// The voter's disk failed.
    StorageError "storage_error" "storage error",
    /// The voter is stopping.
    Stopping "stopping" "stopping",
    /// The voter has too much to do.
    Overloaded "overloaded" "overloaded",
    /// A heartbeat of a term that its leader has resigned.
    Resigned "resigned" "resigned",
    /// `TimeoutNow` from a node that does not lead the current term.
    NotLeader "not_leader" "not the leader",
    /// What the asker says of a newer record leads beyond what the refuser holds: it asks the
    /// members that it lists first (PROPERTIES S13).
    Unverified "unverified" "record unverified",
    /// `TimeoutNow` to a node whose work of a former term has not ended: it could begin no other.
    WorkRunning "work_running" "work running",
    /// `TimeoutNow` to a node with a write that has been under way for too long.
    StorageStalled "storage_stalled" "storage stalled",
}

/// Why a call brought no reply. The state of the peer is unknown, unless the variant says more.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum CallError {
    /// The deadline passed. The peer may have acted.
    #[error("no answer within the deadline")]
    Timeout,
    /// Nobody listens there. The peer did not see the request.
    #[error("connection refused")]
    Refused,
    /// The connection broke. The peer may have acted.
    #[error("connection closed")]
    Closed,
    /// The address could not be resolved or reached. The peer did not see the request.
    #[error("unreachable: {0}")]
    Unreachable(String),
    /// The TLS handshake failed. The peer did not see the request.
    #[error("tls: {0}")]
    Tls(String),
    /// The peer answered something that is not a reply.
    #[error("malformed reply: {0}")]
    Malformed(String),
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

/// A request or a reply: what the core hands out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// A question.
    Request(Request),
    /// An answer.
    Reply(Reply),
}

/// The former name of `Instance`.
#[deprecated(note = "use `Instance`")]
pub type Holder = Instance;

/// The former name of `LeaderHint`.
#[deprecated(note = "use `LeaderHint`")]
pub type Hearsay = LeaderHint;
