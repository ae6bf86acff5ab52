//! The typed events of the Raft state machine.
//!
//! Spans, metrics, logs, the journal and `explain` are derived from them. Spans and the journal
//! also record member reports (`observe/reports.rs`), which are not events.
//!
//! Every event carries the complete state *after* the change. An event that announces a message is
//! emitted before the message is sent; one that reports a granted vote or another commitment is
//! emitted once that is durable.

mod evidence;
pub mod notation;
#[cfg_attr(not(feature = "telemetry"), allow(dead_code, reason = "only the trace has attributes"))]
mod table;
mod vocabulary;

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::raft::message::{
    CallError, HandoverReason, Identity, Instance, RequestId, RequestKind, Verdict, Willingness,
};
use crate::raft::record::RecordId;
use crate::raft::types::{ClusterHash, DiskId, NodeId, Term, Time, TraceContext};
pub use evidence::{ElectionEvidence, LastContact, LostLeader, Vote, VoterAnswer};
pub(crate) use table::event_kinds;
#[cfg(feature = "telemetry")]
pub(crate) use table::{EVENT_INFO, EventInfo, Value, election_id};
pub use vocabulary::{
    Alarm, Ballot, Change, ChangeOutcome, Counted, LeadershipEnd, LossOfLeader, Outcome,
    PersistCause, RecordCause, Revocation, Role, RoundOutcome, StopCause, TransferCause,
    TransferOutcome, Trigger,
};

/// An event on one node, with the node's state after it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The time of the event, on that node's clock.
    pub at: Time,
    /// Increases by one with each event of a process run. Orders events where wall clocks cannot.
    pub sequence: u64,
    /// The node that reports it.
    pub who: Arc<Identity>,
    /// The node's term after the event.
    pub term: Term,
    /// The node's role after the event.
    pub role: Role,
    /// The leader that the node knows after the event.
    pub leader: Option<NodeId>,
    /// The node's vote in `term`, as decided in memory.
    pub voted_for: Option<NodeId>,
    /// The kind of event, with its details.
    pub kind: EventKind,
}

/// An id that the driver assigns to an inbound request, to match it with its reply and its events.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct CallId(pub u64);

/// The number of a hard state write, which increases within one run of a node's process.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct WriteId(pub u64);

/// An election timeout that expired, and the range that it was drawn from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TimeoutWait {
    /// The smallest timeout that could be drawn.
    pub min: Duration,
    /// The largest timeout that could be drawn.
    pub max: Duration,
    /// The actual timeout: drawn at random, or set by the node's rank among the successors.
    pub drawn: Duration,
    /// The time since the last contact with a leader, or since the wait began.
    pub elapsed: Duration,
}

/// The timing under which a node campaigns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CampaignTiming {
    /// The interval between heartbeats.
    pub heartbeat: Duration,
    /// The shortest election timeout.
    pub timeout_min: Duration,
    /// The longest election timeout.
    pub timeout_max: Duration,
    /// The setting `tolerate_pauses`, unless the timing in force is another member's.
    pub tolerance: Option<Duration>,
    /// The wait for the election deadline, if that started the campaign.
    pub waited: Duration,
}

/// The kinds of events, with their details.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
#[non_exhaustive]
pub enum EventKind {
    /// The node loaded its hard state and started.
    Started {
        /// Whether its disk is new, and may not vote until a committed membership record lists it.
        amnesiac: bool,
        /// The restart quarantine: how long it refuses to vote.
        quarantine: Duration,
        /// The record that it recovered.
        record: Option<RecordId>,
    },
    /// The bootstrap is waiting for members.
    MembersAwaited {
        /// The members not yet heard from.
        missing: Vec<NodeId>,
    },
    /// The cluster's first membership record was created or received.
    Bootstrapped {
        /// Its hash.
        cluster_hash: ClusterHash,
        /// The number of its members.
        members: usize,
    },
    /// A committed membership record lists this node's disk, so the node may vote from now on.
    DiskAdmitted {
        /// The disk may vote only in terms above this one.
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
    /// The node learned of a new leader.
    LeaderChanged {
        /// The leader.
        leader: NodeId,
        /// The trace context of the election that it won, as sent by the leader.
        election: TraceContext,
        /// The time of the last accepted contact with the previous leader, or when this node
        /// started or stepped down.
        leaderless_since: Time,
        /// The previous leader, if there was one.
        lost: Option<LostLeader>,
    },
    /// The node no longer knows a leader.
    LeaderLost {
        /// The former leader.
        leader: NodeId,
        /// The term that it led.
        leader_term: Term,
        /// The time of the last accepted contact with it.
        last_contact: Time,
        /// The reason why it was lost.
        cause: LossOfLeader,
    },
    /// The leader may have crashed: the connection to it closed, and an immediate reconnect failed.
    EvidenceFound {
        /// The leader.
        leader: NodeId,
        /// Whether the reconnect was refused, rather than unanswered.
        refused: bool,
    },
    /// The node decided to campaign.
    ElectionStarted {
        /// Counts the attempts since a leader was known, from 1.
        attempt: u64,
        /// The reason for campaigning.
        trigger: Trigger,
        /// The election timeout that expired, if any.
        waited: Option<TimeoutWait>,
        /// For a retry, the delay that was planned after the previous attempt.
        retry_after: Option<Duration>,
        /// The previous leader and its term.
        previous: Option<(NodeId, Term)>,
        /// The time of the last accepted contact with that leader.
        last_contact: Option<Time>,
        /// In a leadership transfer, the inbound call that started the election.
        call: Option<CallId>,
        /// The timing under which the node campaigns; `None` in a journal that has none.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timing: Option<Box<CampaignTiming>>,
    },
    /// A round of pre-votes or votes started.
    RoundStarted {
        /// Pre-vote or vote.
        ballot: Ballot,
        /// Counts the rounds of the election, from 1.
        round: u64,
        /// The term for which votes are requested.
        asked_term: Term,
        /// The newest record held.
        last: Option<RecordId>,
        /// The number of votes needed.
        quorum: usize,
        /// The number of voters.
        voters: usize,
    },
    /// A request is about to be sent.
    RequestSent {
        /// The request's number.
        id: RequestId,
        /// The receiver.
        to: NodeId,
        /// Its kind.
        kind: RequestKind,
        /// The term in the request.
        asked_term: Term,
    },
    /// A reply to a request of this process arrived.
    ReplyReceived {
        /// The request.
        id: RequestId,
        /// The responder.
        from: NodeId,
        /// The kind of request.
        kind: RequestKind,
        /// The verdict. A vote that the candidate discards is a refusal here: `Amnesiac` from a disk
        /// that has no vote, and `DuplicateNode` from an outdated start of a disk.
        verdict: Verdict,
        /// The responder's term.
        reply_term: Term,
        /// The time left on the responder's promise to another node, or on its reason for refusing.
        remainder: Duration,
        /// The time that the responder took, on its own clock.
        processing_time: Duration,
        /// Whether the reply was counted.
        counted: Counted,
    },
    /// A request got no reply.
    CallFailed {
        /// The request.
        id: RequestId,
        /// The recipient.
        to: NodeId,
        /// The kind of request.
        kind: RequestKind,
        /// The reason for the failure.
        error: CallError,
    },
    /// A quorum granted a pre-vote or a vote.
    QuorumReached {
        /// Pre-vote or vote.
        ballot: Ballot,
        /// The number of votes granted, this node's included.
        granted: usize,
        /// The number of votes needed.
        quorum: usize,
    },
    /// A round was decided.
    RoundEnded {
        /// Pre-vote or vote.
        ballot: Ballot,
        /// The round's number within the election.
        round: u64,
        /// The result of the round.
        outcome: RoundOutcome,
        /// The number of votes granted, this node's included.
        granted: usize,
        /// The number of refusals.
        denied: usize,
        /// The voters that did not answer.
        unanswered: Vec<NodeId>,
    },
    /// The election is over for this node.
    ElectionEnded {
        /// The result of the election.
        outcome: Outcome,
        /// Why the node campaigned.
        trigger: Trigger,
        /// The time since the decision to campaign.
        took: Duration,
        /// The number of rounds.
        rounds: u64,
        /// The delay until the node retries, if it will.
        retry_in: Option<Duration>,
        /// The facts that explain the outcome.
        #[serde(default)]
        evidence: ElectionEvidence,
    },
    /// The node won the election, and appends its no-op: the unchanged membership, in its own term.
    Elected {
        /// The time until its voters' lease grants to former leaders have expired.
        barrier: Duration,
    },
    /// The leader created a membership record, which replaces the log's single entry.
    RecordAppended {
        /// The record.
        id: RecordId,
        /// The record that it replaces.
        parent: RecordId,
        /// The reason for the new record.
        cause: RecordCause,
    },
    /// A follower accepted a new record in memory; it is not yet durable.
    RecordAccepted {
        /// The record.
        id: RecordId,
        /// The record that it replaced.
        parent: RecordId,
        /// The sender.
        from: NodeId,
    },
    /// The node adopted a newer membership record from a voter's refusal, so that it can be
    /// elected.
    RecordAdopted {
        /// The record.
        id: RecordId,
        /// The voter whose refusal carried the record.
        from: NodeId,
    },
    /// A record is committed: it is durable on a quorum, or the leader reported it as committed.
    Committed {
        /// The record.
        id: RecordId,
    },
    /// The leader committed the first log entry of its term (the no-op), and so is established.
    Established {
        /// The time from the decision to campaign until a quorum had voted.
        time_to_election: Duration,
        /// The time from the first `RequestVote` to the first accepted `AppendEntries`.
        time_to_leadership: Duration,
        /// The time since the last accepted contact with the previous leader, if there was one.
        leaderless: Option<Duration>,
        /// The previous leader.
        lost: Option<LostLeader>,
    },
    /// No other node can act as leader any more: the leases of all former leaders have ended.
    BecameExclusive {
        /// The time since the node was elected.
        after: Duration,
    },
    /// The leadership of this node ended.
    LeadershipEnded {
        /// The reason why it ended.
        cause: LeadershipEnd,
        /// When it began.
        since: Time,
        /// Whether user work is still running, in which case the promises are not released yet. An
        /// elector counts the attempts of jobs, but not their scheduler.
        work_running: bool,
        /// The voters that did not acknowledge the heartbeats or the no-op, if that is why the
        /// leadership ended.
        #[serde(default)]
        missing: Vec<LastContact>,
    },
    /// The leader's guard, its work's permission to act, was revoked before a handover or a
    /// resignation. Heartbeats continue until the work has ended.
    GuardRevoked {
        /// The reason for the revocation, which the later [`EventKind::LeadershipEnded`] lacks.
        cause: Revocation,
        /// Whether user work still runs. An elector counts the attempts of jobs, but not their
        /// scheduler.
        work_running: bool,
        /// The reason for the handover that begins. `None` if the leadership was lost instead, and in
        /// a journal that has none.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        handover: Option<HandoverReason>,
    },
    /// `Resign` is about to be sent: all of this node's work in `resigned_term` has ended.
    Resigned {
        /// The term.
        resigned_term: Term,
    },
    /// The node accepted the leader's `Resign`.
    LeaderResigned {
        /// The leader that resigned.
        leader: NodeId,
        /// The term that it led.
        resigned_term: Term,
    },
    /// The application's work began in this term.
    WorkStarted,
    /// The application's work ended.
    WorkEnded {
        /// The term in which the work began.
        work_term: Term,
    },
    /// A membership change began.
    ChangeStarted {
        /// The kind of change.
        change: Change,
        /// The node to add or remove.
        node: NodeId,
    },
    /// A membership change ended.
    ChangeEnded {
        /// The kind of change.
        change: Change,
        /// The node to add or remove.
        node: NodeId,
        /// The result of the change.
        outcome: ChangeOutcome,
    },
    /// The members or voters in this node's newest record changed. The change takes effect at once,
    /// committed or not (dissertation §4.1).
    MembersChanged {
        /// The record.
        id: RecordId,
        /// The voting members.
        voters: Vec<NodeId>,
        /// The non-voting members.
        non_voters: Vec<NodeId>,
    },
    /// A leadership transfer began.
    TransferStarted {
        /// The successor.
        to: NodeId,
        /// The reason for the transfer.
        #[serde(default)]
        cause: TransferCause,
    },
    /// A leadership transfer ended.
    TransferEnded {
        /// The successor.
        to: NodeId,
        /// The result of the transfer.
        outcome: TransferOutcome,
    },
    /// A request arrived. Not emitted for heartbeats.
    RequestReceived {
        /// Identifies the call until it is answered.
        call: CallId,
        /// The sender's number for the request.
        id: RequestId,
        /// The sender.
        from: Instance,
        /// The kind of request.
        kind: RequestKind,
        /// The term in the request.
        asked_term: Term,
        /// The candidate's newest record. A voter refuses if it is older than the voter's own.
        #[serde(default)]
        last: Option<RecordId>,
        /// Its trace context.
        context: TraceContext,
    },
    /// A reply is about to be sent. Emitted for a heartbeat only if it is refused.
    RequestAnswered {
        /// The call.
        call: CallId,
        /// The requester's number for the request.
        id: RequestId,
        /// The requester.
        to: NodeId,
        /// The kind of request.
        kind: RequestKind,
        /// The term in the request.
        asked_term: Term,
        /// The verdict; a granted vote is durable.
        verdict: Verdict,
        /// The time left on this node's promise to another node, or on its reason for refusing.
        remainder: Duration,
        /// The time since the request arrived, including disk writes.
        processing_time: Duration,
        /// The newest record that is durable on this node.
        durable: Option<RecordId>,
    },
    /// A write of the hard state is about to start.
    PersistStarted {
        /// The write's number.
        write: WriteId,
        /// The changes that wait for this write.
        causes: Vec<PersistCause>,
    },
    /// A write is durable.
    PersistEnded {
        /// The write's number.
        write: WriteId,
        /// The duration of the write.
        took: Duration,
    },
    /// A write, or the copy made after it, failed. The node refuses votes and gives no promises
    /// until its storage has recovered.
    PersistFailed {
        /// The write's number.
        write: WriteId,
        /// The time from the start of the write to the failure.
        took: Duration,
        /// The storage's error message.
        error: String,
    },
    /// The storage recovered from a failed write, and the whole state is durable again.
    StorageHealed {
        /// The duration of the outage.
        failed_for: Duration,
        /// The attempts that it took.
        attempts: u32,
    },
    /// The driver, or the whole process, was paused.
    Paused {
        /// The time by which the driver missed its deadline.
        duration: Duration,
    },
    /// An alarm was raised: a fault that an operator must know about.
    Alarmed {
        /// The kind of fault.
        alarm: Alarm,
        /// The node concerned, if any.
        about: Option<NodeId>,
    },
    /// The node stopped.
    Stopped {
        /// The node's disk id.
        disk: DiskId,
        /// The reason why it stopped.
        cause: StopCause,
    },
    /// The node's availability to lead changed.
    WillingnessChanged {
        /// Whether it is willing, or why not.
        willingness: Willingness,
        /// The application's explanation, if any.
        why: Option<String>,
    },
    /// The leader has been established for a while without running work, and no member that would
    /// run it is in contact.
    LeaderIdled {
        /// The reason why the leader runs no work.
        willingness: Willingness,
        /// The start of the idle period.
        since: Time,
    },
    /// A write has stalled. The node does not campaign until it ends, and a leader hands over to a
    /// member with a healthy disk. `PersistEnded` or `PersistFailed` reports the result.
    PersistStalled {
        /// The write's number.
        write: WriteId,
        /// The time since the write started.
        outstanding: Duration,
    },
    /// The leader changed its heartbeat interval.
    PaceChanged {
        /// The new interval.
        heartbeat: Duration,
        /// The lease grant that the leader now requests.
        promise: Duration,
    },
}
