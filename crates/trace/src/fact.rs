//! The events that a record can hold.

mod parts;

use std::time::Duration;

pub(super) use self::parts::OmittedAttempts;
pub(super) use self::parts::Troubles;
pub use self::parts::{
    Ballot, Condition, JobAttempt, LogId, Peer, Progress, Role, SignOfLife, Timeout,
};
use super::Name;

/// An event on a node. Reasons, causes and outcomes are telemetry codes, such as `already_voted`.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Fact {
    /// The node started and recovered its state.
    Started {
        /// Whether its disk is not admitted yet, so that it cannot vote.
        amnesiac: bool,
        /// The time after the start in which it refuses votes.
        quarantine: Duration,
        /// The newest log entry that it recovered.
        last: Option<LogId>,
    },
    /// The node stopped.
    Stopped {
        /// The cause code.
        cause: Option<Name>,
    },
    /// The role changed.
    RoleChanged {
        /// The role before.
        from: Role,
        /// The role after.
        to: Role,
    },
    /// The term rose to [`Record::term`](super::Record::term).
    TermAdvanced {
        /// The term before.
        from: u64,
    },

    /// The node decided to campaign.
    ElectionStarted {
        /// The attempt number since a leader was last known, from 1.
        attempt: u64,
        /// The trigger code, such as `startup` or `transfer`.
        trigger: Name,
        /// The election timeout, if one expired.
        timeout: Option<Timeout>,
        /// The leader before, and its term.
        previous: Option<(Name, u64)>,
        /// The time since the last accepted message from the previous leader.
        contact_age: Option<Duration>,
    },
    /// A candidate started a round of vote requests.
    RoundStarted {
        /// Pre-vote or vote.
        ballot: Ballot,
        /// The round number within the election, from 1.
        round: u64,
        /// The requested term.
        term: u64,
        /// The quorum size that the candidate uses.
        quorum: u64,
        /// The number of voters.
        voters: u64,
        /// The candidate's newest log entry.
        last: Option<LogId>,
    },
    /// A candidate sent a vote request. Journals also record retries.
    VoteRequested {
        /// Pre-vote or vote.
        ballot: Ballot,
        /// The voter.
        voter: Name,
        /// The requested term.
        term: u64,
        /// The request's number within this process. Journals only.
        request: Option<u64>,
    },
    /// A voter responded to a candidate. A granted vote should be durable by now.
    VoteCast {
        /// Pre-vote or vote.
        ballot: Ballot,
        /// The candidate.
        candidate: Name,
        /// The candidate's incarnation.
        candidate_incarnation: Option<u64>,
        /// The requested term.
        term: u64,
        /// Whether the vote was granted.
        granted: bool,
        /// The reason code; `ok` if granted.
        reason: Name,
        /// The time left on the voter's lease grants to other leaders.
        remaining: Option<Duration>,
        /// The time from the request to the response.
        took: Option<Duration>,
        /// The candidate's newest log entry.
        candidate_last: Option<LogId>,
        /// The newest log entry on the voter's disk.
        last: Option<LogId>,
        /// The voter's earlier vote, if that is why it refused.
        voted_for: Option<Name>,
    },
    /// A candidate received a voter's response. It records a vote that it discards as a refusal.
    VoteCounted {
        /// Pre-vote or vote.
        ballot: Ballot,
        /// The voter.
        voter: Name,
        /// The requested term, if recorded.
        term: Option<u64>,
        /// Whether the vote was granted.
        granted: bool,
        /// The reason code; `ok` if granted.
        reason: Name,
        /// Whether the response came in time to be counted.
        counted: Option<bool>,
        /// The time left on the voter's lease grants to other leaders.
        remaining: Option<Duration>,
        /// The voter's processing time, on its own clock.
        peer_took: Option<Duration>,
        /// The number of the request that is answered: journals only.
        request: Option<u64>,
    },
    /// A call failed, or had no response when its round ended.
    CallFailed {
        /// The peer that was called.
        to: Name,
        /// The ballot, if the call was a vote request.
        ballot: Option<Ballot>,
        /// The error code; `unanswered` if the round ended first.
        error: Name,
    },
    /// A round was decided.
    RoundEnded {
        /// Pre-vote or vote.
        ballot: Ballot,
        /// The round number within the election.
        round: u64,
        /// Whether a quorum granted, if recorded.
        won: Option<bool>,
        /// The number of grants that the candidate counted, including its own.
        granted: Option<u64>,
        /// The number of refusals.
        denied: Option<u64>,
        /// The number of voters that did not respond.
        unanswered: Option<u64>,
    },
    /// The election is over for this candidate.
    ElectionEnded {
        /// The outcome code.
        outcome: Name,
        /// The trigger code of the election.
        trigger: Option<Name>,
        /// The number of rounds.
        rounds: u64,
        /// The node that won the term instead, if known.
        lost_to: Option<Name>,
        /// The delay until the next campaign, if there is one.
        retry_in: Option<Duration>,
    },

    /// The node reports that it won the election of its term.
    Elected {
        /// The time that it must wait for its voters' lease grants to former leaders to expire.
        barrier: Duration,
    },
    /// The first entry of the leader's term is committed.
    Established {
        /// The time from the first candidacy to the quorum.
        time_to_election: Option<Duration>,
        /// The time from the first vote request to the first acknowledgement.
        time_to_leadership: Option<Duration>,
        /// The time since the last contact with the previous leader.
        leaderless: Option<Duration>,
    },
    /// The leader became exclusive: all lease grants to former leaders have expired.
    Exclusive {
        /// The time since the election.
        after: Duration,
    },
    /// The lease guard was revoked, so the work may no longer act as leader.
    GuardRevoked {
        /// The cause code.
        cause: Name,
        /// Whether work still runs.
        work_running: bool,
    },
    /// The leadership of this node ended.
    LeadershipEnded {
        /// The term that it led.
        term: u64,
        /// The cause code.
        cause: Name,
        /// The duration of the leadership.
        lasted: Duration,
        /// Whether work still runs.
        work_running: bool,
        /// The voters whose missing acknowledgements ended it, if any.
        missing: Box<[Name]>,
    },
    /// The leader resigned, and is about to notify its followers.
    Resigned {
        /// The term that it led.
        term: u64,
    },
    /// The node learned of a leader, which may be itself.
    #[non_exhaustive]
    LeaderKnown {
        /// The leader.
        leader: Name,
        /// The id of the election's trace, if that is exported. Journals only.
        // Boxed, because the alignment of a `u128` would make every fact larger.
        trace_id: Option<Box<u128>>,
    },
    /// The node knows no leader any more.
    LeaderLost {
        /// The former leader.
        leader: Name,
        /// The former leader's term.
        term: u64,
        /// The time since its last accepted message.
        contact_age: Duration,
        /// The cause code.
        cause: Name,
    },
    /// A period without a leader ended. Spans only.
    Leaderless {
        /// The duration.
        lasted: Duration,
        /// The cause code.
        cause: Name,
        /// The number of campaigns by this node in that period.
        attempts: u64,
        /// The new leader.
        leader: Name,
    },
    /// The work began in the node's current term.
    WorkStarted,
    /// The user's work ended.
    WorkEnded {
        /// The term it began under.
        term: u64,
    },
    /// A leadership transfer started.
    TransferStarted {
        /// The target of the transfer.
        to: Name,
        /// The cause code.
        cause: Option<Name>,
    },
    /// A leadership transfer ended.
    TransferEnded {
        /// The target of the transfer.
        to: Name,
        /// The outcome code.
        outcome: Name,
    },

    /// A leader created a log entry.
    Appended {
        /// The entry.
        entry: LogId,
        /// The preceding entry. Journals only.
        parent: Option<LogId>,
        /// The cause code.
        cause: Name,
    },
    /// A follower holds a new log entry in memory.
    Accepted {
        /// The entry.
        entry: LogId,
        /// The preceding entry. Journals only.
        parent: Option<LogId>,
        /// The sender.
        from: Name,
    },
    /// A candidate adopted a newer log entry from a voter's refusal.
    Adopted {
        /// The entry.
        entry: LogId,
        /// The voter that refused.
        from: Name,
    },
    /// A follower answered a leader that sent it a log entry.
    Acknowledged {
        /// The leader.
        leader: Name,
        /// Whether it was accepted.
        accepted: bool,
        /// The reason code; `ok` if accepted.
        reason: Name,
        /// The newest log entry on the follower's disk.
        last: Option<LogId>,
    },
    /// A leader received a follower's response.
    AcknowledgementReceived {
        /// The follower.
        follower: Name,
        /// Whether it was accepted.
        accepted: bool,
        /// The reason code; `ok` if accepted.
        reason: Name,
    },
    /// A log entry is committed: durable on a quorum, or reported so by the leader.
    Committed {
        /// The entry.
        entry: LogId,
    },
    /// A new membership took effect, committed or not.
    MembersChanged {
        /// The voters.
        voters: Box<[Name]>,
        /// The non-voting members.
        non_voters: Box<[Name]>,
        /// The log entry that holds the membership.
        entry: Option<LogId>,
    },

    /// A write of the hard state starts.
    PersistStarted {
        /// The write's number within this process.
        write: u64,
        /// The reasons for the write: `vote`, `own_vote`.
        causes: Box<[Name]>,
    },
    /// A write ended.
    PersistEnded {
        /// The write's number within this process.
        write: u64,
        /// The duration of the write.
        took: Duration,
        /// The error, if the write failed.
        error: Option<Name>,
    },
    /// A write takes too long.
    PersistStalled {
        /// The time for which the write has been pending.
        outstanding: Duration,
    },

    /// A gap in the heartbeats between a leader and a follower ended. Spans only.
    HeartbeatGap {
        /// The leader, if a follower recorded the gap.
        peer: Option<Name>,
        /// The duration.
        gap: Duration,
    },
    /// The process or its host was paused.
    Paused {
        /// The time by which its timer fired late.
        lag: Duration,
    },
    /// The node raised an alarm.
    Alarm {
        /// The alarm code.
        alarm: Name,
        /// The peer that it concerns.
        about: Option<Name>,
    },
    /// The node's availability to lead changed.
    WillingnessChanged {
        /// The new availability code.
        willingness: Name,
        /// The application's explanation.
        why: Option<Name>,
    },
    /// This node's view of all members. Journals have only its own status.
    CollectiveState {
        /// The application's status text.
        status: Option<Name>,
        /// A line for each member.
        members: Box<[Name]>,
    },

    /// A periodic status report.
    Alive(Box<SignOfLife>),
    /// A leader lost a follower, or a candidate a voter. Recorded again if the cause changes.
    #[non_exhaustive]
    PeerLost {
        /// The peer.
        peer: Name,
        /// The outcome of the newest attempt: `connection_refused`, `silent`, `tls`.
        cause: Name,
        /// The time since its last response; `None` if it never responded to this process.
        silent_for: Option<Duration>,
        /// The error that the member saw, if it saw one.
        error: Option<Name>,
    },
    /// A lost peer answers again.
    PeerRegained {
        /// The peer.
        peer: Name,
    },
    /// A condition began, changed or ended.
    Condition(Box<Condition>),
    /// `while_leader` dropped work that had not returned.
    WorkDropped {
        /// The term under which the work began.
        term: u64,
        /// The cause code: `drain_limit`, `lease_lost`.
        cause: Name,
        /// The time that the member allows work to finish after asking it to stop.
        drain_limit: Duration,
    },
    /// Work finished or failed.
    #[non_exhaustive]
    WorkOutcome {
        /// The term under which the work began.
        term: u64,
        /// The duration of the run.
        ran: Duration,
        /// Its error, exit status or signal; `None` if it finished.
        failure: Option<Box<str>>,
        /// Whether it failed because its process died.
        has_died: bool,
        /// The progress that the run had reported.
        progress: Progress,
    },
    /// Work has shown no progress within the `work_timeout`, or shows progress again. Also a
    /// socket's holder that has let its lease run out, or renews it again.
    #[non_exhaustive]
    WorkStalled {
        /// The term under which the work began.
        term: u64,
        /// The time since its last progress.
        silent_for: Duration,
        /// `false` if it shows progress again.
        holds: bool,
        /// The progress that the run had reported.
        progress: Progress,
    },
    /// The leader gives up leadership.
    #[non_exhaustive]
    Handover {
        /// The reason code: `failure`, `drain`, `failback`, `request`.
        reason: Name,
    },
    /// A follower received the reason why its leader gave up leadership.
    #[non_exhaustive]
    HandoverReceived {
        /// The former leader.
        from: Name,
        /// The reason code, as in [`Fact::Handover`].
        reason: Name,
        /// Whether the failure of its work was a stall.
        has_stalled: bool,
    },
    /// An attempt of a job has ended, or a new leader has found one without an outcome.
    JobAttempt(Box<JobAttempt>),

    /// A journal omitted the events of routine commits of a job table, up to this record's sequence
    /// number.
    #[non_exhaustive]
    RoutineCommits {
        /// The sequence number of the first omitted event.
        first: u64,
        /// The newest entry that they committed.
        committed: Option<LogId>,
    },
    /// A journal omitted the repetitive records of the time that ends here. Unless the member
    /// restarted, this process ran throughout, and missed no sign of life.
    #[non_exhaustive]
    Thinned {
        /// The sequence number of this process's first omitted event; 0 if none is known. The
        /// record has that of the last.
        first: u64,
        /// The time since the record before the omitted ones.
        lasted: Duration,
        /// The omitted failed runs, exits of a standby command, and attempts without success.
        failures: u64,
        /// The member's restarts in that time. The record is of its last process.
        restarts: u64,
        /// Whether nothing changed: only signs of life, routine commits and successful attempts
        /// are omitted. Otherwise this is the middle of a loop.
        is_steady: bool,
        /// The first term that lacks events other than routine commits. The record has the last.
        incomplete_from: Option<u64>,
        /// The newest entry of the omitted routine commits, if no other events are omitted.
        committed: Option<LogId>,
        /// The sums of each job's omitted attempts, which are opaque. An archive may lack them.
        jobs: Box<[OmittedAttempts]>,
        /// Whether the reader omitted the records, and has counted them all.
        is_folded: bool,
    },
    /// A summary of repetitive events that a journal omitted.
    Repeated {
        /// The number of events.
        events: u64,
        /// The number of omitted elections, by outcome.
        elections: Box<[(Name, u64)]>,
    },
    /// The command of `hustings run --standby` started.
    #[non_exhaustive]
    CommandStarted,
    /// The command of `hustings run --standby` ended unasked, or could not be started.
    #[non_exhaustive]
    CommandExited {
        /// Its exit status, signal or error.
        exit: Box<str>,
    },
    /// `hustings run` killed a client whose cancelled work had not ended.
    #[non_exhaustive]
    HolderKilled {
        /// The id of its process.
        pid: i32,
        /// The term of that work.
        term: u64,
        /// The jobs whose attempts had not been seen to end.
        jobs: Box<[Name]>,
        /// The number of its descendants that were killed with it.
        descendants: u64,
    },
    /// A leader found a stored attempt of a task's step that has no outcome.
    #[non_exhaustive]
    StepLost {
        /// The task's id.
        task: Name,
        /// The step's name.
        step: Name,
        /// The attempt's number, from 1.
        attempt: u64,
        /// Whether the step has used up its attempts.
        gave_up: bool,
    },
    /// Events were dropped because the journal's queue was full.
    Dropped {
        /// The number of events.
        events: u64,
    },
    /// Any other event. Kept so that its sequence number leaves no gap.
    Other {
        /// Its name in the trace.
        name: Name,
    },
    /// A run ended without success, or due times passed without a run. The losses of a thinned range
    /// are joined, so runs between `first` and `due` may have succeeded.
    #[non_exhaustive]
    JobLost {
        /// The job's name.
        job: Name,
        /// The first due time, in RFC 3339.
        first: Name,
        /// The last due time.
        due: Name,
        /// The number of due times.
        count: u64,
        /// The reason code, such as `failed` or `downtime`.
        reason: Name,
        /// Whether the last attempt may have done all its work.
        uncertain: bool,
        /// The text of the run's last failure.
        error: Option<Box<str>>,
    },
    /// The leader committed an operator's order about a job.
    #[non_exhaustive]
    JobOrdered {
        /// The job's name.
        job: Name,
        /// The order's id.
        id: Name,
        /// `run`, `retry`, `pause`, `resume` or `cancel`.
        action: Name,
        /// The operator who gave it.
        by: Name,
        /// The due time of the run that it starts or cancels, in RFC 3339.
        due: Option<Name>,
    },
    /// The member began to stop.
    #[non_exhaustive]
    Stopping {
        /// The reason code, such as `signal`, `shutdown` or `removed`.
        reason: Name,
        /// The signal or the error, as text.
        detail: Option<Box<str>>,
    },
    /// The member could not start. No other record is of this process, whose incarnation is 0.
    #[non_exhaustive]
    StartFailed {
        /// The reason code: `transport`, `storage`, `certificate`, `settings` or `error`.
        reason: Name,
        /// The error, with its remedy.
        error: Box<str>,
    },
    /// A new leader's schedule for a job differs from that in the job table.
    #[non_exhaustive]
    JobDeclared {
        /// The job's name.
        job: Name,
        /// Its schedule, or `continuous`; `None` if this leader lacks the job.
        schedule: Option<Name>,
        /// The same for the leader before.
        before: Option<Name>,
    },
    /// A job has waited for something other than its due time, or that wait has ended.
    #[non_exhaustive]
    JobWaiting {
        /// The job's name.
        job: Name,
        /// A code, such as `backoff`, `handover` or `clock`. It is `nothing` once the job runs.
        waits_for: Name,
        /// The end of the wait in RFC 3339, if the scheduler knew it.
        until: Option<Name>,
    },
    /// A leader began or ceased to admit requests, or has another reason to admit none.
    #[non_exhaustive]
    Requests {
        /// The term of its leadership.
        term: u64,
        /// `admitted`, or a reason such as `check_failing`, `stopping` or `paused`.
        state: Name,
        /// The error of a health check that fails or flaps.
        error: Option<Name>,
    },
}

/// Whether a candidate's record of a refusal for `reason` may stand for a vote that it discarded.
pub(crate) fn may_discard_vote(reason: &str) -> bool {
    matches!(reason, "amnesiac" | "duplicate_node")
}
