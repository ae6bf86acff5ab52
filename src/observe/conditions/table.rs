//! The table of conditions: each one's severity, its effect on a rollout, its remedy, and whom
//! that concerns.
//!
//! The member applies this table, and every view shows the member's answer. A view reads the table
//! itself only for a condition that it infers, or whose record has no rating. The remedies are in
//! `remedies.rs`, and the table's page in the manual is `docs/conditions.md`.

use std::fmt;
use std::time::Duration;

use serde::Serialize;

use crate::raft::codes::coded;
use crate::raft::config::tolerance_for;

/// No longer tolerance is advised: a successor that takes over in seconds costs less.
const TOLERANCE_ADVISED_MAX: Duration = Duration::from_secs(10);

/// From this offset, `clocks_differ` blocks a rollout: a new leader's runs could be overdue.
pub(crate) const CLOCK_OFFSET_HARMFUL: Duration = Duration::from_secs(10);

/// The words for a `disk_not_admitted` with the cause `follower_disk`. Those of the kind are about
/// the reporter's own disk.
pub const FOLLOWER_DISK_WORDS: &str =
    "a follower cannot vote, because it runs on a disk that the membership record has replaced";
/// The advice that goes with those words.
pub const FOLLOWER_DISK_ADVICE: &str = "Stop any second process that runs under that follower's name, and restart the follower. \
     Stop no other member until it is ready.";

/// The words for that cause if it blocks no rollout. The member then votes, and the
/// disk without a vote is that of a second process.
pub const SECOND_PROCESS_WORDS: &str =
    "a second process runs under a member's name, on a disk that has no vote";
/// The advice that goes with those words.
pub const SECOND_PROCESS_ADVICE: &str = "Stop the process that should not run, which is usually that on the member's former host. \
     Then check that every member's address for it leads to the other process.";

/// The job that serves requests, and its advice for `job_failing`: a pause would refuse them all.
pub const REQUESTS_JOB: &str = "requests";

/// The most losses that the job table keeps for one job, and so that a retry can reach.
pub const LOSSES_MAX: usize = 10;
/// The advice for a condition of that job.
pub const REQUESTS_ADVICE: &str = "Repair what the error names, such as the way to a database. \
     Requests are admitted again as soon as the leader's health check and its set-up pass.";

/// How urgently a condition needs an operator. A later variant is more urgent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Severity {
    /// It can wait for working hours.
    Ticket,
    /// Work does not get done, or one more failure would stop it.
    Page,
}

/// A rollout proceeds under a condition that it causes, or that only a deploy may end.
#[derive(PartialEq)]
enum Rollout {
    Waits,
    Proceeds,
}

/// Whom the remedy for a condition concerns. That is not always the member that reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// The member that reports it.
    Reporter,
    /// The peers that it names.
    Peers,
    /// That member and those peers, because either side may be at fault.
    Both,
    /// The leader, whoever reports it.
    Leader,
    /// All members, a job, or something that only the message names.
    Group,
}

/// The part of a service that a condition concerns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Area {
    /// Members, their disks and their network.
    Cluster,
    /// The application on the member that reports it.
    Work,
    /// The jobs. Every member reads the same job table, so several may report the same.
    Jobs,
}

coded!(Severity, ConditionKind);

impl Severity {
    const ALL: &[Severity] = &[Severity::Ticket, Severity::Page];

    /// Returns the stable name, `ticket` or `page`, which is also the label of the shipped alerts.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Severity::Ticket => "ticket",
            Severity::Page => "page",
        }
    }
}

/// Reads a recorded severity. An unknown code of a later release counts as urgent.
#[must_use]
pub fn parse_severity(code: &str) -> Severity {
    if code == Severity::Ticket.code() { Severity::Ticket } else { Severity::Page }
}

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident $code:literal $severity:ident $rollout:ident $subject:ident $area:ident $words:literal,)*) => {
        /// The kind of a condition: a lasting problem that an operator should know of.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
        #[serde(rename_all = "snake_case")]
        #[non_exhaustive]
        pub enum ConditionKind { $($(#[$doc])* $name,)* }

        impl ConditionKind {
            /// Every kind of condition.
            pub const ALL: &[ConditionKind] = &[$(ConditionKind::$name,)*];

            /// Returns a stable name for the kind of condition, such as `no_quorum`.
            #[must_use]
            pub const fn code(self) -> &'static str {
                match self { $(ConditionKind::$name => $code,)* }
            }

            /// Returns a short description of the problem, for log lines.
            #[must_use]
            pub fn words(self) -> &'static str {
                match self { $(ConditionKind::$name => $words,)* }
            }

            /// Returns how urgent the condition is, unless the member that reports it lowers that.
            #[must_use]
            pub fn severity(self) -> Severity {
                match self { $(ConditionKind::$name => Severity::$severity,)* }
            }

            /// Returns whether a rollout must wait for the end of the condition, unless the member
            /// that reports it says otherwise. `hustings status` then exits with 1.
            #[must_use]
            pub fn blocks_rollout(self) -> bool {
                Rollout::Waits == match self { $(ConditionKind::$name => Rollout::$rollout,)* }
            }
        }

        impl Area {
            /// Returns the area of that kind.
            #[must_use]
            pub fn of(kind: ConditionKind) -> Area {
                match kind { $(ConditionKind::$name => Area::$area,)* }
            }
        }

        impl Subject {
            /// Returns whom the remedy for that kind concerns.
            #[must_use]
            pub fn of(kind: ConditionKind) -> Subject {
                match kind { $(ConditionKind::$name => Subject::$subject,)* }
            }
        }
    };
}

kinds! {
    /// Bootstrap is waiting for members.
    WaitsForMembers "waits_for_members" Page Waits Peers Cluster
        "waiting for all members: bootstrapping a cluster needs every one of them",
    /// The membership record does not list this node.
    NotAMember "not_a_member" Ticket Waits Reporter Cluster
        "this node is not a member of the cluster: ask the leader to add it",
    /// The membership record lists another disk for this node, which therefore cannot vote. A
    /// leader reports it for followers on replaced disks, which are then the condition's peers. It
    /// blocks no rollout if such a disk is that of a second process, and the member itself votes.
    DiskNotAdmitted "disk_not_admitted" Ticket Waits Reporter Cluster
        "this disk has no vote until a leader has admitted it",
    /// A write to this node's storage failed, so it does not vote.
    StorageFailed "storage_failed" Page Waits Reporter Cluster
        "a write to storage failed: this node does not vote",
    /// Too few voters answer.
    NoQuorum "no_quorum" Page Waits Peers Cluster
        "no quorum is reachable, so no leader can be elected",
    /// No leader is known, although a quorum answers. It is a ticket if other voters follow a
    /// leader, so that only the link to it is broken.
    NoLeader "no_leader" Page Waits Both Cluster
        "no leader is known",
    /// Round trips to other members are too long for the timing.
    TooFar "too_far" Page Waits Group Cluster
        "round trips between members are too long for the timing, so no leader is elected or keeps its lease",
    /// The disk of this node is slow.
    StorageSlow "storage_slow" Ticket Waits Reporter Cluster
        "the disk of this node is slow, and elections wait for it",
    /// Too few members still have their disks to give a member's new disk the right to vote.
    DiskAdmissionImpossible "disk_admission_impossible" Page Waits Group Cluster
        "too few members with their disks are left to admit a new disk",
    /// This node leads, but the application runs no work on it.
    LeadsWithoutWork "leads_without_work" Page Waits Reporter Work
        "this node leads, and no work runs or waits here",
    /// The work of this leader is stalled.
    WorkStalled "work_stalled" Page Waits Reporter Work
        "the work of this leader has not reported progress within its timeout",
    /// Another member answers at a member's address, or this node receives requests for another
    /// member.
    WrongAddress "wrong_address" Ticket Waits Both Cluster
        "member addresses are mixed up, or several replicas have the same id",
    /// Requests or replies arrive from another cluster.
    OtherCluster "other_cluster" Ticket Waits Group Cluster
        "a node of another cluster answers at a member's address, or sends requests to this node",
    /// Requests or replies arrive from another cluster with the same name.
    OtherBootstrap "other_bootstrap" Page Waits Group Cluster
        "another cluster with the same name was bootstrapped separately",
    /// A member is configured with different timing.
    OtherTiming "other_timing" Ticket Proceeds Group Cluster
        "members are configured with different timing, and use the leader's",
    /// The wall clock of a member is off by more than 50 ms. The protocol does not read it, so that
    /// elections and leases hold all the same. It blocks a rollout only from 10 s.
    ClocksDiffer "clocks_differ" Ticket Waits Both Cluster
        "the wall clocks of members differ, so their logs and traces may appear out of order",
    /// A node that is not a member sends requests.
    UnknownNode "unknown_node" Ticket Waits Peers Cluster
        "a node that is not a member sends requests to this node",
    /// A message has an implausibly high term.
    AbsurdTerm "absurd_term" Ticket Waits Reporter Cluster
        "messages with implausibly high terms are arriving",
    /// The term numbers are exhausted.
    TermExhausted "term_exhausted" Page Waits Group Cluster
        "term numbers are exhausted: bootstrap a new cluster",
    /// This node has no state, and another node holds the record of a cluster with this name.
    ClusterExists "cluster_exists" Page Waits Reporter Cluster
        "this node has no state and does not bootstrap a cluster, because one exists",
    /// New certificate files failed validation.
    CertificateRejected "certificate_rejected" Ticket Waits Reporter Cluster
        "the new certificate files were rejected, and the previous ones stay in use",
    /// A certificate in the chain of this node is near its expiry, or past it.
    CertificateExpiring "certificate_expiring" Ticket Waits Reporter Cluster
        "the certificate chain needs renewal",
    /// The work of this node failed, and that was not the only recent failure in the group.
    WorkFailing "work_failing" Page Waits Reporter Work
        "the work keeps failing",
    /// A run of a scheduled job has used up its attempts, and no repeat or later run has succeeded.
    JobGaveUp "job_gave_up" Page Proceeds Group Jobs
        "a scheduled run gave up",
    /// A run of a scheduled job, or its retry, has not started in time.
    JobOverdue "job_overdue" Page Waits Leader Jobs
        "a scheduled run is overdue",
    /// A continuous job has failed twice, or a scheduled one in two runs, and has not recovered.
    JobFailing "job_failing" Page Waits Group Jobs
        "a job keeps failing",
    /// A job has run for a due time that is far ahead of a later leader's clock.
    JobClock "job_clock" Page Proceeds Group Jobs
        "a job ran for a future time, so a leader's clock is or was wrong",
    /// This leader cannot read or extend the job table.
    JobTable "job_table" Page Waits Reporter Jobs
        "jobs do not run, because the job table is unusable or full",
    /// The command of `hustings run --standby`, or a client of the socket, keeps exiting.
    CommandFailing "command_failing" Page Waits Reporter Work
        "the command keeps exiting",
    /// This member serves a socket or a `Service`, and no work has asked to lead for a long time.
    WorkAbsent "work_absent" Page Waits Reporter Work
        "no work waits here, so this member cannot take over",
    /// Voters with healthy disks answer this leader's heartbeats, but do not receive its record.
    CommitStalled "commit_stalled" Page Waits Reporter Cluster
        "this leader cannot commit although its heartbeats are answered, as when the network drops large packets",
    /// A voter answers this leader's heartbeats, but does not receive its records. The others do.
    ReplicationStalled "replication_stalled" Page Waits Peers Cluster
        "a voter receives heartbeats but no records, as when the network drops large packets, so it cannot replace another",
    /// Work runs on although it was cancelled, or the tokio runtime of a `Service` is blocked. So
    /// its process cannot run the work again. It is a ticket while the work has time left.
    WorkStuck "work_stuck" Page Waits Reporter Work
        "work is stuck and cannot be stopped: restart its process",
    /// Three or more attempts of a run have failed, and it has not given up yet.
    JobRetrying "job_retrying" Ticket Proceeds Group Jobs
        "a run keeps failing, and is still being retried",
    /// This member declares a job that the leader does not.
    JobUndeclared "job_undeclared" Ticket Proceeds Leader Jobs
        "this member declares a job that the leader does not run",
    /// The job table holds a pause or an ordered run, and the leader does not apply it.
    JobOrderIgnored "job_order_ignored" Ticket Proceeds Leader Jobs
        "the leader does not apply an operator's order about a job",
    /// Work or a job that reported progress regularly has stopped reporting it, and still runs.
    WorkSilent "work_silent" Ticket Proceeds Reporter Work
        "the work runs, but has stopped reporting progress",
    /// Due times of a scheduled job have passed without a run.
    JobMissed "job_missed" Ticket Proceeds Group Jobs
        "a job has missed due times",
    /// A job has been paused for an hour or more.
    JobPaused "job_paused" Ticket Proceeds Group Jobs
        "a job is still paused",
    /// A follower of this leader cannot reach another, although both run. It blocks a rollout only
    /// if no successor would be connected to a majority.
    FollowersDisconnected "followers_disconnected" Ticket Waits Group Cluster
        "a link between running followers is broken",
}

impl ConditionKind {
    /// Returns the kind with that [code](ConditionKind::code), if this release knows it.
    #[must_use]
    pub fn from_code(code: &str) -> Option<ConditionKind> {
        ConditionKind::ALL.iter().copied().find(|kind| kind.code() == code)
    }
}

/// Returns the tolerance that keeps a leader through such a pause, with its price. `None` if that
/// price is too high.
#[must_use]
pub fn pause_advice(pause: Duration) -> Option<String> {
    let seconds = tolerance_for(pause).filter(|it| *it <= TOLERANCE_ADVISED_MAX)?.as_secs();
    Some(format!(
        "to keep the leader through such a pause, set `tolerate_pauses` to {seconds}s on all \
         members; each crash then costs about {} s without work",
        seconds + 1
    ))
}

/// What to say in place of [`pause_advice`].
pub const PAUSE_TOO_LONG: &str =
    "find the cause: a tolerance for such a pause would delay every failover as long";

impl fmt::Display for ConditionKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.code())
    }
}
