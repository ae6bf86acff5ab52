//! The values that facts hold: roles, ballots, status reports, attempts and conditions.

use std::fmt;
use std::time::Duration;

use crate::Name;
use hustings::internal::conditions::Severity;

/// The term and index of a log entry. A greater value means a more up-to-date log (Raft §5.4.1).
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

/// The kind of a vote request: a pre-vote or a real vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Ballot {
    /// A pre-vote, which changes no state (dissertation §9.6).
    PreVote,
    /// A real vote.
    Vote,
}

/// A node's Raft role.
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
    /// Has shut down.
    Stopped,
}

impl Role {
    pub(crate) fn of(code: &str) -> Option<Role> {
        let all =
            [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader, Role::Stopped];
        all.into_iter().find(|role| role.code() == code)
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

/// One wait for an election timeout: its range, the value drawn, and the time actually waited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timeout {
    /// The lower bound of the randomized range.
    pub min: Duration,
    /// The upper bound of the randomized range.
    pub max: Duration,
    /// The randomly chosen timeout.
    pub drawn: Duration,
    /// The time actually waited.
    pub elapsed: Duration,
}

/// The status report that a running member records every few seconds, even when idle.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct SignOfLife {
    /// The longest time until the next report.
    pub interval: Duration,
    /// The role of the member.
    pub role: Role,
    /// The leader that it knows.
    pub leader: Option<Name>,
    /// Whether it leads and holds the exclusive lease.
    pub is_exclusive: bool,
    /// Whether work runs under its leadership.
    pub is_working: bool,
    /// The reason that it would run no work as leader: `drained`, `witness` or `finished`.
    pub(crate) idle: Option<Name>,
    /// The other voters, and the members without a vote if it leads.
    pub peers: Box<[Peer]>,
    /// The smallest election timeout in force.
    pub election_timeout: Duration,
    /// The longest delay of its timers since the previous report.
    pub stall: Duration,
    /// The codes of the conditions that hold now.
    pub conditions: Box<[Name]>,
    /// Those of them that the member has lowered to a ticket that blocks no rollout.
    pub(crate) minor_conditions: Box<[Name]>,
    pub(crate) has_custom_transport: bool,
    /// Whether the group has a job table, and its application runs and declares no job.
    pub(crate) declares_no_job: bool,
    /// `None` in the usual case, in which it has none of these to report.
    pub(crate) troubles: Option<Box<Troubles>>,
    /// The release that wrote its journal, unless that is this one, which is among `settings`.
    pub(crate) release: Option<Name>,
    /// The member's settings by name. Only the first report of a process has them.
    pub(crate) settings: Box<[(Name, Name)]>,
    /// The progress of the work that runs under its leadership.
    pub(crate) progress: Progress,
    /// The number of continuous jobs that run; 0 if that is not recorded.
    pub(crate) continuous_jobs: u64,
    /// The state and the error of `Fact::Requests`, on a leader that serves requests.
    pub(crate) requests: Option<(Name, Option<Name>)>,
}

/// The problems in a sign of life that are no conditions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Troubles {
    /// On a leader: the voters in contact that would grant no vote.
    pub(crate) cannot_vote: Box<[Name]>,
    /// Why its journal cannot be written.
    pub(crate) journal_error: Option<Name>,
}

/// The reported progress of one run of the work, as times before the record. Its start is no
/// report, nor is a renewal. A record may lack all of it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// The run's first report of progress.
    pub(crate) first_ago: Option<Duration>,
    /// Its last report of progress.
    pub(crate) last_ago: Option<Duration>,
    /// The last renewal by a socket's holder, or else its grant.
    pub(crate) renewed_ago: Option<Duration>,
}

/// A member's view of one peer.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Peer {
    /// The peer's name.
    pub node: Name,
    /// Whether it votes.
    pub votes: bool,
    /// Whether they are in contact. `None` if they have no reason to talk, as two followers.
    pub in_contact: Option<bool>,
    /// The reason for lost contact: `connection_refused`, `silent`.
    pub cause: Option<Name>,
    /// The median round trip since the previous sign of life, without the peer's processing time.
    pub round_trip: Option<Duration>,
}

/// The outcome of one attempt of a job.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobAttempt {
    /// The job's name.
    pub job: Name,
    /// The run's due time in RFC 3339; `None` for a continuous job.
    pub due: Option<Box<str>>,
    /// The attempt's number, from 1.
    pub attempt: u64,
    /// The outcome code: `succeeded`, `failed`, `timed_out`, `interrupted`, `stopped`, `unknown`.
    pub outcome: Name,
    /// The text of the job's last failure.
    pub error: Option<Box<str>>,
    /// Whether the run has used up its attempts.
    pub gave_up: bool,
    /// The due times that were missed just before this one; 0 if that is not recorded.
    pub(crate) missed: u64,
    /// The attempt's duration, if recorded.
    pub(crate) ran: Option<Duration>,
    /// Why it ended, if that says more than the outcome: `planned_stop`, `crashed` or `cancelled`.
    pub reason: Option<Name>,
    /// Whether it returned without an error after it was cancelled.
    pub late: bool,
    /// The id of the operator's order that started its run.
    pub order: Option<Box<str>>,
    /// Whether it failed because its process died.
    pub(crate) has_died: bool,
    /// The time for which it had shown no progress, if it timed out or is a run that failed.
    pub(crate) silent_for: Option<Duration>,
}

/// The sums over the attempts of a job that a journal has omitted.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct OmittedAttempts {
    pub(crate) job: Name,
    pub(crate) succeeded: u64,
    /// Attempts that were ended on purpose are not among them.
    pub(crate) failed: u64,
    pub(crate) gave_up: u64,
    pub(crate) missed: u64,
}

/// A member's report that a condition began, changed or ended.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Condition {
    /// Its code: `no_quorum`, `other_cluster`.
    pub condition: Name,
    /// `false` if it ended.
    pub holds: bool,
    /// The peers that it concerns, each with a cause code.
    pub peers: Box<[(Name, Name)]>,
    /// The condition in words, with addresses and the names of other clusters.
    pub text: Name,
    pub(crate) severity: Severity,
    pub(crate) blocks_rollout: bool,
    /// The time since it began, if recorded.
    pub(crate) lasted: Option<Duration>,
    /// A code for a case with its own remedy, such as `expired` for a certificate.
    pub(crate) cause: Option<Name>,
    pub(crate) jobs: Box<[Name]>,
    /// The overdue jobs that wait for their own previous run.
    pub(crate) blocked_jobs: Box<[Name]>,
    /// The jobs that were in progress each time that the work died or fell silent.
    pub(crate) in_progress: Box<[Name]>,
    /// For blocked work that has time left: when that time ends, in RFC 3339.
    pub(crate) until: Option<Name>,
    /// The broken links, each from a follower to the one that it does not reach.
    pub(crate) links: Box<[(Name, Name)]>,
    pub(crate) clocks_ahead_ms: Box<[(Name, i64)]>,
}
