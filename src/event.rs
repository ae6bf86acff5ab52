//! The typed events of the Raft machine: the only source of spans, metrics, logs, the journal and
//! `explain`.
//!
//! Every event carries the complete state *after* the change. An event that states an intent comes
//! before the message it announces; one that states a promise comes after the promise is durable.

mod evidence;
pub mod notation;
#[cfg_attr(not(feature = "telemetry"), allow(dead_code, reason = "only the trace has attributes"))]
mod table;
mod vocabulary;

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::message::{CallError, Identity, Instance, RequestId, RequestKind, Verdict, Willingness};
use crate::record::RecordId;
use crate::types::{ClusterHash, DiskId, NodeId, Term, Time, TraceContext};
pub use evidence::{ElectionEvidence, LastContact, LostLeader, Vote, VoterAnswer};
pub(crate) use table::event_kinds;
#[cfg(feature = "telemetry")]
pub(crate) use table::{FACTS, Facts, Value, election_id};
pub use vocabulary::{
    Alarm, Ballot, Change, ChangeOutcome, Counted, LeadershipEnd, LossOfLeader, Outcome,
    PersistCause, RecordCause, Revocation, Role, RoundOutcome, StopCause, TransferCause,
    TransferOutcome, Trigger,
};

/// One thing that happened on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// When, on that node's clock.
    pub at: Time,
    /// Rises by one with each event of an incarnation: the order, where wall clocks have none.
    pub sequence: u64,
    /// The node that reports it.
    pub who: Arc<Identity>,
    /// The term after it.
    pub term: Term,
    /// The role after it.
    pub role: Role,
    /// The leader that the node knows after it.
    pub leader: Option<NodeId>,
    /// The node's vote in `term`, as decided in memory.
    pub voted_for: Option<NodeId>,
    /// What happened.
    pub kind: EventKind,
}

/// A number that the driver gives to an inbound request, so that its reply and its events find it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct CallId(pub u64);

/// Numbers the writes of an incarnation; rises.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct WriteId(pub u64);

/// The timeout that was waited for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TimeoutWait {
    /// The smallest timeout that could be drawn.
    pub min: Duration,
    /// The largest timeout that could be drawn.
    pub max: Duration,
    /// The one that was drawn, or that the node's rank gave it.
    pub drawn: Duration,
    /// How long it has been since the last contact with a leader, or since the wait began.
    pub elapsed: Duration,
}

/// What happened. Named by past participles.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum EventKind {
    /// The node recovered its hard state and takes part.
    Started {
        /// Whether its disk may not vote yet.
        amnesiac: bool,
        /// How long it refuses votes.
        quarantine: Duration,
        /// The record that it recovered.
        record: Option<RecordId>,
    },
    /// The first start waits for members.
    MembersAwaited {
        /// Those not heard yet.
        missing: Vec<NodeId>,
    },
    /// The cluster's first record was formed or learned.
    Bootstrapped {
        /// Its hash.
        cluster_hash: ClusterHash,
        /// How many members it has.
        members: usize,
    },
    /// The record lists this disk, so that it may vote (D2).
    DiskAdmitted {
        /// It votes in terms above this one only.
        votes_above: Term,
    },
    /// The role changed.
    RoleChanged {
        /// The role before.
        from: Role,
    },
    /// The term rose.
    TermAdvanced {
        /// The term before.
        from: Term,
    },
    /// A leader is known.
    LeaderChanged {
        /// The leader.
        leader: NodeId,
        /// The context of the election that made it leader, as it told.
        election: TraceContext,
        /// The last accepted contact with the leader before it, or when the node started or stepped
        /// down.
        leaderless_since: Time,
        /// The leader before it, if there was one.
        lost: Option<LostLeader>,
    },
    /// The leader is forgotten.
    LeaderLost {
        /// Who led.
        leader: NodeId,
        /// In which term.
        leader_term: Term,
        /// The last accepted contact.
        last_contact: Time,
        /// Why it is forgotten.
        cause: LossOfLeader,
    },
    /// The outbound connection to the leader closed and an immediate reconnect failed.
    EvidenceFound {
        /// The leader.
        leader: NodeId,
        /// Whether the reconnect was refused, and not only without answer.
        refused: bool,
    },
    /// The node decided to campaign.
    ElectionStarted {
        /// Counts the attempts since a leader was known, from 1.
        attempt: u64,
        /// Why.
        trigger: Trigger,
        /// The timeout, where one was waited for.
        waited: Option<TimeoutWait>,
        /// The wait that was planned after the attempt before, if this one repeats it.
        retry_after: Option<Duration>,
        /// The leader before, and its term.
        previous: Option<(NodeId, Term)>,
        /// The last accepted contact with it.
        last_contact: Option<Time>,
        /// The inbound call that ordered it (transfer).
        call: Option<CallId>,
    },
    /// A round of pre-votes or votes started.
    RoundStarted {
        /// What is asked.
        ballot: Ballot,
        /// Counts the rounds of the election, from 1.
        round: u64,
        /// The term that is asked for.
        asked_term: Term,
        /// The newest record held.
        last: Option<RecordId>,
        /// How many votes are needed.
        quorum: usize,
        /// How many members vote.
        voters: usize,
    },
    /// A request is about to leave.
    RequestSent {
        /// Its number.
        id: RequestId,
        /// The receiver.
        to: NodeId,
        /// Its kind.
        kind: RequestKind,
        /// The term that it names.
        asked_term: Term,
    },
    /// A reply to one of this incarnation's requests came.
    ReplyReceived {
        /// The request.
        id: RequestId,
        /// Who answered.
        from: NodeId,
        /// The kind of request.
        kind: RequestKind,
        /// The verdict.
        verdict: Verdict,
        /// The answerer's term.
        reply_term: Term,
        /// For how long a promise to another node lasts, or the reason of the refusal.
        remainder: Duration,
        /// How long the answerer took, on its own clock.
        processing_time: Duration,
        /// Whether it counts.
        counted: Counted,
    },
    /// A request brought no reply.
    CallFailed {
        /// The request.
        id: RequestId,
        /// Who was asked.
        to: NodeId,
        /// The kind of request.
        kind: RequestKind,
        /// Why.
        error: CallError,
    },
    /// A quorum granted.
    QuorumReached {
        /// What was asked.
        ballot: Ballot,
        /// How many granted, this node included.
        granted: usize,
        /// How many were needed.
        quorum: usize,
    },
    /// A round was decided.
    RoundEnded {
        /// What was asked.
        ballot: Ballot,
        /// Which round of the election.
        round: u64,
        /// How.
        outcome: RoundOutcome,
        /// How many granted, this node included.
        granted: usize,
        /// How many refused.
        denied: usize,
        /// Who did not answer.
        unanswered: Vec<NodeId>,
    },
    /// The election is over for this node.
    ElectionEnded {
        /// How.
        outcome: Outcome,
        /// Why the node campaigned.
        trigger: Trigger,
        /// From the decision to campaign to here.
        took: Duration,
        /// How many rounds it took.
        rounds: u64,
        /// When the node retries, if it will.
        retry_in: Option<Duration>,
        /// What the outcome follows from.
        #[serde(default)]
        evidence: ElectionEvidence,
    },
    /// The node leads, and appends its no-op.
    Elected {
        /// How long its voters are still bound by promises to former leaders.
        barrier: Duration,
    },
    /// The leader created a record.
    RecordAppended {
        /// The record.
        id: RecordId,
        /// The one that it replaces.
        parent: RecordId,
        /// Why.
        cause: RecordCause,
    },
    /// A follower holds a new record in memory; its disk comes later.
    RecordAccepted {
        /// The record.
        id: RecordId,
        /// The one that it replaced.
        parent: RecordId,
        /// Who sent it.
        from: NodeId,
    },
    /// A record was learned before leading (PROPERTIES A1).
    RecordAdopted {
        /// The record.
        id: RecordId,
        /// Whose refusal carried it.
        from: NodeId,
    },
    /// A record is committed: durable on a quorum, or told so by the leader.
    Committed {
        /// The record.
        id: RecordId,
    },
    /// The no-op is committed: the leader is established.
    Established {
        /// From the first candidacy to the quorum.
        time_to_election: Duration,
        /// From the first RequestVote to the first accepted AppendEntries.
        time_to_leadership: Duration,
        /// From the last accepted contact with the leader before, if there was one.
        leaderless: Option<Duration>,
        /// The leader before.
        lost: Option<LostLeader>,
    },
    /// The leader is exclusive: no promise to a former leader is in force any more (E1).
    BecameExclusive {
        /// From the election to here.
        after: Duration,
    },
    /// The leadership of this node ended.
    LeadershipEnded {
        /// Why.
        cause: LeadershipEnd,
        /// When it began.
        since: Time,
        /// Whether user work still runs, so that nothing is released yet.
        work_running: bool,
        /// Whose acknowledgements were missing, where the leadership ended for that: those of its
        /// heartbeats, or of its no-op.
        #[serde(default)]
        missing: Vec<LastContact>,
    },
    /// The leader's guard was revoked ahead of a hand-over or a resignation; heartbeats go on while
    /// work drains.
    GuardRevoked {
        /// Why. What ends the term afterwards cannot say it: see [`EventKind::LeadershipEnded`].
        cause: Revocation,
        /// Whether user work still runs.
        work_running: bool,
    },
    /// `Resign` is about to leave: nothing of this node's work in `resigned_term` runs any more.
    Resigned {
        /// The term.
        resigned_term: Term,
    },
    /// The leader's `Resign` was taken.
    LeaderResigned {
        /// Who resigned.
        leader: NodeId,
        /// In which term.
        resigned_term: Term,
    },
    /// The user's work began under this term.
    WorkStarted,
    /// The user's work ended.
    WorkEnded {
        /// The term it began under.
        work_term: Term,
    },
    /// A change of the members began.
    ChangeStarted {
        /// What.
        change: Change,
        /// Whom it is about.
        node: NodeId,
    },
    /// A change of the members ended.
    ChangeEnded {
        /// What.
        change: Change,
        /// Whom it is about.
        node: NodeId,
        /// How.
        outcome: ChangeOutcome,
    },
    /// The newest record that this node holds has other members, or other voters, than the one
    /// before. They are in force at once, committed or not (dissertation §4.1).
    MembersChanged {
        /// The record.
        id: RecordId,
        /// Who votes.
        voters: Vec<NodeId>,
        /// Who is a member without a vote.
        non_voters: Vec<NodeId>,
    },
    /// A transfer began.
    TransferStarted {
        /// The successor.
        to: NodeId,
        /// Why.
        #[serde(default)]
        cause: TransferCause,
    },
    /// A transfer ended.
    TransferEnded {
        /// The successor.
        to: NodeId,
        /// How.
        outcome: TransferOutcome,
    },
    /// A request came. Not reported for heartbeats.
    RequestReceived {
        /// Names the call until it is answered.
        call: CallId,
        /// The asker's number of it.
        id: RequestId,
        /// Who asks.
        from: Instance,
        /// What.
        kind: RequestKind,
        /// The term that it names.
        asked_term: Term,
        /// The newest record of a candidate: a voter grants none that is behind its own.
        #[serde(default)]
        last: Option<RecordId>,
        /// Its trace context.
        context: TraceContext,
    },
    /// A request that was reported, or a heartbeat that is refused, is answered: the reply is about
    /// to leave.
    RequestAnswered {
        /// The call.
        call: CallId,
        /// The asker's number of it.
        id: RequestId,
        /// Who asked.
        to: NodeId,
        /// The kind of request.
        kind: RequestKind,
        /// The term that it named.
        asked_term: Term,
        /// The verdict; a granted vote is durable.
        verdict: Verdict,
        /// For how long a promise to another node lasts, or the reason of the refusal.
        remainder: Duration,
        /// From the request to here, its disk included.
        processing_time: Duration,
        /// The record it durably holds.
        durable: Option<RecordId>,
    },
    /// A write of the hard state is about to start.
    PersistStarted {
        /// Its number.
        write: WriteId,
        /// Everything that waits for it.
        causes: Vec<PersistCause>,
    },
    /// A write is durable.
    PersistEnded {
        /// Its number.
        write: WriteId,
        /// From its start to here.
        took: Duration,
    },
    /// A write failed, or the copy that follows it: the node refuses votes and promises nothing
    /// until its storage has started over.
    PersistFailed {
        /// Its number.
        write: WriteId,
        /// From its start to here.
        took: Duration,
        /// What the storage said.
        error: String,
    },
    /// After a failed write the storage has started over, and the whole state is durable again.
    StorageHealed {
        /// For how long it had failed.
        failed_for: Duration,
        /// The attempts that it took.
        attempts: u32,
    },
    /// The driver, or the whole process, was paused.
    Paused {
        /// How late it served its deadline.
        duration: Duration,
    },
    /// Something that an operator must know.
    Alarmed {
        /// What.
        alarm: Alarm,
        /// About whom.
        about: Option<NodeId>,
    },
    /// The node left.
    Stopped {
        /// Its disk, for the record.
        disk: DiskId,
        /// Why.
        cause: StopCause,
    },
    /// The node is willing to lead from here on, or is not any more.
    WillingnessChanged {
        /// Whether it is willing, or why not.
        willingness: Willingness,
        /// What the application says of it.
        why: Option<String>,
    },
    /// The leader has been established for a while, nobody works under it, and nobody who would is
    /// in contact.
    LeaderIdled {
        /// Why nobody works.
        willingness: Willingness,
        /// Since when.
        since: Time,
    },
    /// A write has been under way for too long: the node does not stand until it ends, and a leader
    /// gives way to a member whose disk is sound. `PersistEnded` or `PersistFailed` tells how it
    /// ended.
    PersistStalled {
        /// Its number.
        write: WriteId,
        /// For how long it has been under way.
        outstanding: Duration,
    },
    /// The leader sends its heartbeats at another interval from here on.
    PaceChanged {
        /// The interval.
        heartbeat: Duration,
        /// The promise that it asks for.
        promise: Duration,
    },
}

/// The former name of `TimeoutWait`.
#[deprecated(note = "use `TimeoutWait`")]
pub type Waited = TimeoutWait;
