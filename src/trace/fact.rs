//! What a record can tell.

use std::fmt;
use std::time::Duration;

use super::Name;

/// The term and index of a log entry, in the order in which voters compare logs (paper §5.4.1).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId {
    /// The term of the leader that created it.
    pub term: u64,
    /// Its index.
    pub index: u64,
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({},{})", self.term, self.index)
    }
}

/// What voters are asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Ballot {
    /// Whether they would vote (dissertation §9.6).
    PreVote,
    /// To vote.
    Vote,
}

/// The part that a node plays.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Follows a leader, or waits for one.
    Follower,
    /// Asks whether it would be elected.
    PreCandidate,
    /// Asks for votes.
    Candidate,
    /// Leads.
    Leader,
    /// Has left.
    Stopped,
}

impl Role {
    /// The role with that name in traces: `pre_candidate`.
    pub(super) fn of(code: &str) -> Option<Role> {
        Some(match code {
            "follower" => Role::Follower,
            "pre_candidate" => Role::PreCandidate,
            "candidate" => Role::Candidate,
            "leader" => Role::Leader,
            "stopped" => Role::Stopped,
            _ => return None,
        })
    }

    /// The name of the role in traces.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Role::Follower => "follower",
            Role::PreCandidate => "pre_candidate",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
            Role::Stopped => "stopped",
        }
    }
}

/// An election timeout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timeout {
    /// The smallest that could be drawn.
    pub min: Duration,
    /// The largest that could be drawn.
    pub max: Duration,
    /// The one that was drawn.
    pub drawn: Duration,
    /// How long it was waited for.
    pub elapsed: Duration,
}

/// What a running member reports every few seconds, also while nothing happens.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct SignOfLife {
    /// The next one is due within this time.
    pub interval: Duration,
    /// The role of the member.
    pub role: Role,
    /// The leader that it knows.
    pub leader: Option<Name>,
    /// Whether it leads and holds the exclusive lease.
    pub is_exclusive: bool,
    /// Whether work runs under its leadership.
    pub is_working: bool,
    /// Why it would run no work as leader: `drained`, `witness` or `finished`.
    pub(crate) idle: Option<Name>,
    /// The other voters, and the members without a vote if it leads.
    pub peers: Box<[Peer]>,
    /// The smallest election timeout in force.
    pub election_timeout: Duration,
    /// The longest delay of its timers since the previous sign of life.
    pub stall: Duration,
    /// The codes of the conditions that hold now.
    pub conditions: Box<[Name]>,
}

/// What a member knows of another one.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Peer {
    /// The other member.
    pub node: Name,
    /// Whether it votes.
    pub votes: bool,
    /// Whether they are in contact. `None` if they have no reason to talk, as two followers.
    pub in_contact: Option<bool>,
    /// Why they are not in contact: `connection_refused`, `silent`.
    pub cause: Option<Name>,
    /// The median round trip since the previous sign of life, without the peer's processing time.
    pub round_trip: Option<Duration>,
}

/// What happened on a node. Reasons, causes and outcomes are the words of the trace, as its registry
/// lists them: `already_voted`, `lease_lapsed`.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Fact {
    /// The node recovered its state and takes part.
    Started {
        /// Whether its disk may not vote yet.
        amnesiac: bool,
        /// How long it refuses votes.
        quarantine: Duration,
        /// The newest log entry that it recovered.
        last: Option<LogId>,
    },
    /// The node left.
    Stopped {
        /// Why.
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
        /// Counts the attempts since a leader was known, from 1.
        attempt: u64,
        /// Why.
        trigger: Name,
        /// The timeout, where one was waited for.
        timeout: Option<Timeout>,
        /// The leader before, and its term.
        previous: Option<(Name, u64)>,
        /// Since the last accepted contact with it.
        contact_age: Option<Duration>,
    },
    /// A candidate asks the voters.
    RoundStarted {
        /// For what.
        ballot: Ballot,
        /// Counts the rounds of the election, from 1.
        round: u64,
        /// The term that is asked for.
        term: u64,
        /// How many votes the candidate takes for a quorum.
        quorum: u64,
        /// How many members vote.
        voters: u64,
        /// The candidate's newest log entry.
        last: Option<LogId>,
    },
    /// A candidate asks a voter. In a journal also when it asks again.
    VoteRequested {
        /// For what.
        ballot: Ballot,
        /// Whom.
        voter: Name,
        /// The term that is asked for.
        term: u64,
        /// Numbers the request among all of this start of the node: journals only.
        request: Option<u64>,
    },
    /// A voter answers a candidate. A granted vote should be on its disk by now.
    VoteCast {
        /// What was asked.
        ballot: Ballot,
        /// Who asked.
        candidate: Name,
        /// Which start of it.
        candidate_incarnation: Option<u64>,
        /// The term that was asked for.
        term: u64,
        /// The verdict.
        granted: bool,
        /// Why; `ok` for a yes.
        reason: Name,
        /// For how long the voter is bound by promises to others.
        remaining: Option<Duration>,
        /// From the request to here.
        took: Option<Duration>,
        /// The candidate's newest log entry.
        candidate_last: Option<LogId>,
        /// The newest log entry on the voter's disk.
        last: Option<LogId>,
        /// Whom it had voted for, if that is why it refused.
        voted_for: Option<Name>,
    },
    /// The answer of a voter arrived at the candidate.
    VoteCounted {
        /// What was asked.
        ballot: Ballot,
        /// Who answers.
        voter: Name,
        /// The term that was asked for, where it is told.
        term: Option<u64>,
        /// The verdict.
        granted: bool,
        /// Why; `ok` for a yes.
        reason: Name,
        /// Whether the candidate counts it: not if it came too late.
        counted: Option<bool>,
        /// For how long the voter is bound by promises to others.
        remaining: Option<Duration>,
        /// How long the voter took, on its own clock.
        peer_took: Option<Duration>,
        /// The number of the request that is answered: journals only.
        request: Option<u64>,
    },
    /// A call brought no answer, or none before its round was decided.
    CallFailed {
        /// Who was asked.
        to: Name,
        /// What, if it was for a vote.
        ballot: Option<Ballot>,
        /// Why; `unanswered` where the round ended first.
        error: Name,
    },
    /// A round was decided.
    RoundEnded {
        /// What was asked.
        ballot: Ballot,
        /// Which round of the election.
        round: u64,
        /// Whether a quorum granted, where it is told.
        won: Option<bool>,
        /// How many granted, by the candidate's word, itself included.
        granted: Option<u64>,
        /// How many refused.
        denied: Option<u64>,
        /// How many did not answer.
        unanswered: Option<u64>,
    },
    /// The election is over for this candidate.
    ElectionEnded {
        /// How.
        outcome: Name,
        /// Why it campaigned.
        trigger: Option<Name>,
        /// How many rounds it took.
        rounds: u64,
        /// Who won the term instead, as far as it is known.
        lost_to: Option<Name>,
        /// When it campaigns again, if it will.
        retry_in: Option<Duration>,
    },

    /// The node says that it was elected in its term.
    Elected {
        /// How long its voters are still bound by promises to former leaders, by its own word.
        barrier: Duration,
    },
    /// The first entry of the leader's term is committed.
    Established {
        /// From the first candidacy to the quorum.
        time_to_election: Option<Duration>,
        /// From the first request for a vote to the first acknowledgement.
        time_to_leadership: Option<Duration>,
        /// From the last contact with the leader before.
        leaderless: Option<Duration>,
    },
    /// The leader is exclusive: no promise to a former leader is in force any more.
    Exclusive {
        /// From the election to here.
        after: Duration,
    },
    /// The guard of the leader's work says no from here on.
    GuardRevoked {
        /// Why.
        cause: Name,
        /// Whether work still runs.
        work_running: bool,
    },
    /// The leadership of this node ended.
    LeadershipEnded {
        /// The term that it led.
        term: u64,
        /// Why.
        cause: Name,
        /// How long it lasted.
        lasted: Duration,
        /// Whether work still runs.
        work_running: bool,
        /// Whose acknowledgements were missing, if it ended for that.
        missing: Box<[Name]>,
    },
    /// The leader is about to release its followers.
    Resigned {
        /// The term that it led.
        term: u64,
    },
    /// The node follows a leader from here on, or leads.
    LeaderKnown {
        /// Who leads.
        leader: Name,
    },
    /// The node knows no leader any more.
    LeaderLost {
        /// Who led.
        leader: Name,
        /// In which term.
        term: u64,
        /// Since the last accepted contact.
        contact_age: Duration,
        /// Why it is forgotten.
        cause: Name,
    },
    /// A time without a leader is over: spans only.
    Leaderless {
        /// How long it lasted.
        lasted: Duration,
        /// Why there was none.
        cause: Name,
        /// How often this node campaigned meanwhile.
        attempts: u64,
        /// Who leads now.
        leader: Name,
    },
    /// The user's work began under the node's term.
    WorkStarted,
    /// The user's work ended.
    WorkEnded {
        /// The term it began under.
        term: u64,
    },
    /// The leader hands over.
    TransferStarted {
        /// To whom.
        to: Name,
        /// Why.
        cause: Option<Name>,
    },
    /// A hand-over ended.
    TransferEnded {
        /// To whom.
        to: Name,
        /// How.
        outcome: Name,
    },

    /// A leader created a log entry.
    Appended {
        /// The entry.
        entry: LogId,
        /// The one before: journals only.
        parent: Option<LogId>,
        /// Why.
        cause: Name,
    },
    /// A follower holds a new log entry in memory.
    Accepted {
        /// The entry.
        entry: LogId,
        /// The one before: journals only.
        parent: Option<LogId>,
        /// Who sent it.
        from: Name,
    },
    /// A log entry was learned from a refusal, before leading.
    Adopted {
        /// The entry.
        entry: LogId,
        /// Whose refusal brought it.
        from: Name,
    },
    /// A follower answered a leader that sent it a log entry.
    Acknowledged {
        /// The leader.
        leader: Name,
        /// Whether it was accepted.
        accepted: bool,
        /// Why not; `ok` for a yes.
        reason: Name,
        /// The newest log entry on the follower's disk.
        last: Option<LogId>,
    },
    /// The answer of a follower arrived at the leader.
    AcknowledgementReceived {
        /// Who answers.
        follower: Name,
        /// Whether it was accepted.
        accepted: bool,
        /// Why not; `ok` for a yes.
        reason: Name,
    },
    /// A log entry is committed: durable on a quorum, or told so by the leader.
    Committed {
        /// The entry.
        entry: LogId,
    },
    /// Other members are in force, committed or not.
    MembersChanged {
        /// Who votes.
        voters: Box<[Name]>,
        /// Who is a member without a vote.
        non_voters: Box<[Name]>,
        /// The log entry that says so.
        entry: Option<LogId>,
    },

    /// A write of the hard state starts.
    PersistStarted {
        /// Numbers the writes of this start of the node.
        write: u64,
        /// What waits for it: `vote`, `own_vote`.
        causes: Box<[Name]>,
    },
    /// A write ended.
    PersistEnded {
        /// Which.
        write: u64,
        /// From its start to here.
        took: Duration,
        /// Why it failed, if it did.
        error: Option<Name>,
    },
    /// A write takes too long.
    PersistStalled {
        /// For how long it has been under way.
        outstanding: Duration,
    },

    /// A silence between a leader and a follower ended: spans only.
    HeartbeatGap {
        /// The leader, on a follower.
        peer: Option<Name>,
        /// How long it lasted.
        gap: Duration,
    },
    /// The node, or its whole machine, stood still.
    Paused {
        /// How late it served its deadline.
        lag: Duration,
    },
    /// Something that an operator must know.
    Alarm {
        /// What.
        alarm: Name,
        /// About whom.
        about: Option<Name>,
    },
    /// The node is willing to lead from here on, or is not any more.
    WillingnessChanged {
        /// Whether it is willing, or why not.
        willingness: Name,
        /// What the application says of it.
        why: Option<Name>,
    },
    /// The whole group as this node sees it: spans only.
    CollectiveState {
        /// What the application says of itself.
        status: Option<Name>,
        /// A line for each member.
        members: Box<[Name]>,
    },

    /// The member runs.
    Alive(Box<SignOfLife>),
    /// A peer that should answer does not: a follower of this leader, or a voter of this candidate.
    /// Comes again when the cause changes.
    PeerLost {
        /// Which.
        peer: Name,
        /// The outcome of the newest attempt: `connection_refused`, `silent`, `tls`.
        cause: Name,
        /// Since its last answer; `None` if it has never answered this process.
        silent_for: Option<Duration>,
    },
    /// A lost peer answers again.
    PeerRegained {
        /// Which.
        peer: Name,
    },
    /// A condition that an operator must hear of began, changed or ended.
    Condition {
        /// Its code: `no_quorum`, `other_cluster`.
        condition: Name,
        /// `false` if it ended.
        holds: bool,
        /// The other nodes that it is about, each with the code of its cause.
        peers: Box<[(Name, Name)]>,
        /// The condition in words, with addresses and the names of other clusters.
        text: Name,
    },
    /// `while_leader` dropped work that had not returned.
    WorkDropped {
        /// The term under which the work began.
        term: u64,
        /// Why: `drain_limit`, `lease_lost`.
        cause: Name,
        /// The member's drain limit.
        drain_limit: Duration,
    },
    /// Work finished or failed.
    #[non_exhaustive]
    WorkOutcome {
        /// The term under which the work began.
        term: u64,
        /// How long it ran.
        ran: Duration,
        /// Its error, exit status or signal; `None` if it finished.
        failure: Option<Box<str>>,
    },
    /// Work has shown no progress within the `work_timeout`, or shows progress again.
    #[non_exhaustive]
    WorkStalled {
        /// The term under which the work began.
        term: u64,
        /// Since its last progress.
        silent_for: Duration,
        /// `false` if it shows progress again.
        holds: bool,
    },
    /// The leader gives up leadership.
    #[non_exhaustive]
    Handover {
        /// Why: `failure`, `drain`, `failback`, `request`.
        reason: Name,
    },

    /// Events that were left out of a journal, since each only repeated one before.
    Repeated {
        /// How many.
        events: u64,
        /// How many elections among them ended in each way.
        elections: Box<[(Name, u64)]>,
    },
    /// Events that a journal had no room for.
    Dropped {
        /// How many.
        events: u64,
    },
    /// Anything else. Its sequence shows that nothing is missing here.
    Other {
        /// Its name in the trace.
        name: Name,
    },
}
