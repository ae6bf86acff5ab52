//! The facts about a group at one moment, from which it is judged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hustings::internal::codes::{Code, ConditionCause, RequestsCode, WaitCode};
use hustings::internal::conditions::{ConditionKind, REQUESTS_JOB, Severity};

use crate::Name;
use crate::advice::Loss;

/// A group at one moment.
#[derive(Debug, Clone, Default)]
pub struct GroupState {
    /// The leader with the highest term.
    pub leader: Option<Leader>,
    /// Every member, and every other node that answers, records or is listed.
    pub members: BTreeMap<Name, Member>,
    /// The conditions that hold.
    pub reports: Vec<Report>,
    /// The jobs.
    pub jobs: BTreeMap<Name, Job>,
    /// Set if the leader admits no requests, or only at times.
    pub refusal: Option<Refusal>,
    /// Whether the application supplies the transport.
    pub has_custom_transport: bool,
    /// Whether every member has shut down.
    pub is_stopped: bool,
    /// Whether the work fails or is absent, in a release that has no condition for that.
    pub has_unreported_fault: bool,
}

/// A leader and its term.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leader {
    /// Its name.
    pub node: Name,
    /// Its term.
    pub term: u64,
}

/// One node.
#[derive(Debug, Clone, Default)]
pub struct Member {
    /// Its place in the membership record, or before the bootstrap in the peer list.
    pub seat: Seat,
    /// Whether it runs.
    pub presence: Presence,
    /// Whether its disk holds the state of a cluster.
    pub has_state: bool,
    /// The leader that it knows, which may be itself. Only a member that reports shows that.
    pub follows: Option<Leader>,
    /// Whether the leader has not heard it for a whole lease, although it runs.
    pub is_unheard: bool,
    /// Whether it would grant no vote, by its own word or the leader's.
    pub is_barred: bool,
    /// The voters that it cannot connect to.
    pub unreached: BTreeSet<Name>,
    /// Set if it runs no work, whatever its application wants.
    pub standby: Option<Standby>,
    /// Whether its application runs, and declares no job.
    pub declares_no_job: bool,
    /// Why it is not ready. Only an answer has that, because it passes within seconds unless a
    /// condition lasts too.
    pub unready: Option<Unready>,
    /// Its release, if it has answered.
    pub release: Option<Name>,
    /// Why its journal cannot be written.
    pub journal_error: Option<String>,
}

/// A node's place in the group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Seat {
    /// It votes.
    #[default]
    Voter,
    /// It was added, and has no vote yet.
    NonVoter,
    /// It was removed, or never added.
    Outside,
}

/// Whether a node runs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Presence {
    /// It answers, or has recent records. So its conditions are known.
    #[default]
    Reports,
    /// Another member is in contact with it.
    Heard,
    /// It was looked for, and not found. The text says how that shows.
    Absent(Absence, String),
    /// Nothing is known of it.
    Unknown,
}

/// The way in which a node is absent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Absence {
    /// Its process has ended, so its host refuses connections.
    Exited,
    /// It is frozen or cut off, or its host is down.
    Silent,
    /// The TLS handshake with it fails.
    Certificate,
    /// Something else answers at its address.
    Displaced,
}

/// The reason that a member never runs work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standby {
    /// An operator has drained it.
    Drained,
    /// It only votes.
    Witness,
}

/// The reason that a member is not ready.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unready {
    /// It says so in these words.
    Says(String),
    /// The same, and its driver does not answer. So it can raise no condition.
    NoDriver(String),
    /// It is elected, and cannot start work yet.
    Unestablished,
}

/// One condition of one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// The condition.
    pub kind: Code<ConditionKind>,
    /// The member that has it.
    pub node: Name,
    /// That member's rating.
    pub severity: Severity,
    /// Whether a rollout must wait for its end.
    pub blocks_rollout: bool,
    /// A case with its own remedy.
    pub cause: Option<ConditionCause>,
    /// The other nodes that it names.
    pub peers: Vec<Name>,
    /// The jobs that it concerns.
    pub jobs: Vec<Name>,
    /// The overdue jobs that wait for their own previous run.
    pub blocked_jobs: Vec<Name>,
    /// The jobs that were in progress each time that the work died or fell silent.
    pub in_progress: Vec<Name>,
    /// For blocked work that has time left: when that time ends, in RFC 3339.
    pub until: Option<Name>,
    /// Its message.
    pub text: String,
    /// The member's own advice, for a kind that only a later release knows.
    pub advice: Option<String>,
    /// The time since it began.
    pub lasted: Option<Duration>,
}

/// One job.
#[derive(Debug, Clone, Default)]
pub struct Job {
    /// Whether it runs at due times.
    pub is_scheduled: bool,
    /// Whether an operator has paused it.
    pub is_paused: bool,
    /// The members on which it has failed since its last success.
    pub failed_on: BTreeSet<Name>,
    /// Whether it has failed, and has not succeeded or recovered since.
    pub has_error: bool,
    /// What the scheduler holds it for, other than its due time.
    pub wait: Option<Code<WaitCode>>,
    /// Its lost runs that nobody has made up, oldest first.
    pub losses: Vec<Loss>,
}

/// The state of a leader that admits no requests.
#[derive(Debug, Clone)]
pub struct Refusal {
    /// The reason.
    pub state: Code<RequestsCode>,
    /// The error of its health check.
    pub error: Option<String>,
    /// The time since it last admitted any.
    pub lasted: Duration,
}

impl GroupState {
    /// Whether one voter is the whole group, as with `hustings run --single`.
    #[must_use]
    pub fn is_single(&self) -> bool {
        self.members.len() == 1 && self.voters().count() == 1
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = (&Name, &Member)> + Clone {
        self.members.iter().filter(|(_, member)| member.seat == Seat::Voter)
    }

    pub(super) fn leads(&self, node: &Name) -> bool {
        self.leader.as_ref().is_some_and(|leader| leader.node == *node)
    }

    pub(super) fn reports_of(&self, kind: ConditionKind) -> impl Iterator<Item = &Report> + Clone {
        self.reports.iter().filter(move |report| report.kind == kind)
    }

    pub(super) fn has(&self, node: &Name, kind: ConditionKind) -> bool {
        self.reports_of(kind).any(|report| report.node == *node)
    }

    pub(super) fn have_requests_failed(&self) -> bool {
        self.jobs.get(REQUESTS_JOB).is_some_and(|job| job.has_error)
    }

    /// Returns the nodes with empty disks that wait to found a cluster, although one exists. That
    /// happens when a rollout renames the members. With TLS, they cannot see the other cluster.
    pub(super) fn newcomers(&self) -> BTreeSet<&Name> {
        let waiting = self.reports_of(ConditionKind::WaitsForMembers);
        let refusing = self.reports_of(ConditionKind::ClusterExists);
        let nodes = waiting.chain(refusing.clone()).map(|report| &report.node);

        if self.members.values().any(|member| member.has_state) {
            let is_outside =
                |node: &&Name| self.members.get(*node).is_none_or(|it| it.seat == Seat::Outside);
            return nodes.filter(is_outside).collect();
        }

        // No old member is left to ask, but a new one remembers it until its own restart.
        if refusing.count() > 0 { nodes.collect() } else { BTreeSet::new() }
    }
}

impl Presence {
    /// Whether the node is known to run.
    #[must_use]
    pub fn runs(&self) -> bool {
        matches!(self, Presence::Reports | Presence::Heard)
    }

    pub(super) fn absence(&self) -> Option<Absence> {
        match self {
            Presence::Absent(absence, _) => Some(*absence),
            _ => None,
        }
    }

    /// Whether the node may run and lead without that being seen.
    pub(super) fn may_hide_a_leader(&self) -> bool {
        !matches!(
            self,
            Presence::Reports | Presence::Absent(Absence::Exited | Absence::Displaced, _)
        )
    }
}

impl Report {
    /// Returns a report with the usual rating of its kind, and without details.
    #[must_use]
    pub fn new(kind: Code<ConditionKind>, node: Name, text: String) -> Report {
        let known = kind.known();
        Report {
            kind,
            node,
            severity: known.map_or(Severity::Page, ConditionKind::severity),
            blocks_rollout: known.is_none_or(ConditionKind::blocks_rollout),
            cause: None,
            peers: Vec::new(),
            jobs: Vec::new(),
            blocked_jobs: Vec::new(),
            in_progress: Vec::new(),
            until: None,
            text,
            advice: None,
            lasted: None,
        }
    }

    /// Whether the disk without a vote is that of a second process under a peer's name. The peer
    /// itself votes, so such a report blocks no rollout.
    pub(super) fn is_of_second_process(&self) -> bool {
        self.cause == Some(ConditionCause::FollowerDisk) && !self.blocks_rollout
    }

    /// Whether other voters have told the member of a leader that it does not hear.
    pub(super) fn is_of_broken_link(&self) -> bool {
        self.kind == ConditionKind::NoLeader && self.severity == Severity::Ticket
    }
}
