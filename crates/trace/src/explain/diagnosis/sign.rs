//! The pieces of evidence for a fault. `report/signs.rs` has the sentence for each.

use std::collections::BTreeSet;
use std::time::Duration;

use super::applications::DownApplications;
use super::lost_steps::LostStep;
use crate::Name;
use crate::explain::timeline::{
    LostRuns, Moment, Problem, Process, Reason, Reported, Run, Standby,
};

/// One observation. In all of them, `back` is the time at which the member restarted, if it did.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Sign {
    // Starts and stops.
    /// These members started, and there was no leader yet.
    FirstStart(Vec<Name>),
    StartFailed {
        node: Name,
        error: Box<str>,
    },
    ShutDown {
        node: Name,
        back: Option<Moment>,
    },
    /// The reason that the member gave when it began to stop.
    StopReason {
        node: Name,
        reason: Reason,
        detail: Option<Box<str>>,
    },
    ShutdownUnfinished {
        node: Name,
        back: Option<Moment>,
    },
    /// `node` stopped while `unready` had only just restarted.
    StoppedEarly {
        node: Name,
        unready: Name,
    },
    /// It exited without recording a shutdown.
    Crashed {
        node: Name,
        back: Option<Moment>,
    },
    /// It exited, but its records end earlier, at `last`.
    ExitUnrecorded {
        node: Name,
        back: Option<Moment>,
        last: Moment,
    },
    /// `is_partial` says that the count may be too low.
    RestartLoop {
        node: Name,
        is_partial: bool,
        count: usize,
        within: Duration,
    },
    ConnectionsRefused(Name),

    // Pauses of a process.
    TimersLate {
        node: Name,
        lag: Duration,
    },
    TimersOftenLate {
        node: Name,
        count: usize,
        longest: Duration,
    },
    /// The others no longer hear from it, and its own records do not say why.
    Vanished {
        node: Name,
        how: Silence,
        records: OwnRecords,
    },

    // Disks.
    RefusedForStorage(Name),
    WriteFailed {
        node: Name,
        error: Name,
    },
    WritePending {
        node: Name,
        took: Duration,
    },
    ElectionWaitedForDisk {
        node: Name,
        took: Duration,
    },
    RestartedOn {
        node: Name,
        at: Moment,
        disk: Disk,
    },
    /// As `RestartedOn`, if the process before it has no records.
    StartedOn {
        node: Name,
        at: Moment,
        disk: Disk,
    },
    /// Two processes ran on copies of one data directory, and one of them stopped.
    DirectoryCopied {
        node: Name,
        stopped: Moment,
    },

    // Handovers.
    HandedOver {
        node: Name,
        to: Option<Name>,
        reason: Reason,
    },
    HandedOverForFailure(Name),
    /// Only a follower recorded this handover by `node`. `has_stalled` is about the work.
    HandoverReceived {
        node: Name,
        reason: Reason,
        has_stalled: bool,
    },
    /// No record gives the reason for this one.
    UnrecordedHandover {
        leader: Name,
        to: Name,
    },
    ResignedForDisk(Name),
    ResignedWithoutReason(Name),
    DidNotResign(Name),

    // Elections.
    CampaignedOnRequest(Name),
    /// A rival's higher term deposed it just after its election.
    Deposed(Name),
    TooFewVoters {
        running: usize,
        voters: usize,
    },
    TooFewAnswered {
        running: usize,
        voters: usize,
    },
    TooFewForBootstrap {
        running: usize,
        voters: usize,
    },
    /// `split` of the `failed` elections had votes for several candidates.
    SplitVotes {
        split: u64,
        failed: u64,
    },
    ElectionsFailed(Duration),
    SlowElection(Duration),
    ElectionTimeout(Duration),

    // Links.
    OutOfContact(Name),
    /// The two sides of a partition, whose members were all running.
    LostContact {
        near: Vec<Name>,
        far: Vec<Name>,
    },
    /// This leader received no acknowledgements in time.
    Unacknowledged(Name),
    /// Some messages still crossed the broken links in each direction.
    ArrivedBothWays,
    /// Messages crossed them only from these members.
    ArrivedFrom(Vec<Name>),
    RefusedWhileRunning {
        by: Name,
        peer: Name,
    },
    Flapped {
        nodes: Vec<Name>,
        count: usize,
    },
    /// The one-way time of the fastest request.
    LeastLatency(Duration),
    /// These members measured round trips that are too long for a lease.
    TooFar(Vec<Name>),
    CertificatesExpired(Vec<Name>),
    /// `node` keeps no state on disk, and `peer` does.
    Volatile {
        node: Name,
        peer: Name,
    },
    /// `by` reported a problem, which concerns `peers` if there are any.
    ProblemReported {
        by: Name,
        peers: Vec<Name>,
        problem: Problem,
    },

    // The work.
    WorkFailed(Box<Failures>),
    /// The work on `node` ended without an error, and `leader` did not start it again.
    WorkFinished {
        node: Name,
        at: Option<Moment>,
        leader: Name,
        is_over: bool,
    },
    /// The work keeps ending without an error, and each restart waits for a backoff.
    RestartDelayed {
        node: Name,
    },
    IdleLeader {
        leader: Name,
        standby: Option<Standby>,
    },
    NobodyTookOver {
        leader: Name,
        standby: Option<Standby>,
    },
    ApplicationsDown {
        leader: Name,
        down: DownApplications,
    },
    /// Losses of one job, for one reason.
    RunsLost(Vec<LostRuns>),
    StepLost(LostStep),
    /// The scheduled jobs that were running when the process died.
    JobsRunning {
        jobs: Vec<Name>,
        /// The jobs that were running at every one of several deaths, continuous ones included.
        suspects: Vec<Name>,
    },
    /// A condition, and a time up to which it was observed.
    Condition(Reported, Moment),

    // Requests.
    /// The health check failed on these leaders, while the followers `unfit` could not take over.
    CheckFailed {
        nodes: Vec<Name>,
        error: Option<Name>,
        lasted: Duration,
        is_intermittent: bool,
        unfit: Vec<Name>,
    },
    AwaitedRequests {
        node: Name,
        lasted: Duration,
    },
    SetUpRan {
        node: Name,
        lasted: Duration,
    },
    RequestsPaused,

    // Missing evidence.
    /// No record shows why the group had no leader.
    NoElectionRecorded,
    /// No record shows why no work ran.
    NoWorkRecorded,
    /// The records of all members end.
    RecordsEnd,
    /// The requested time `at` is not between the first record and the last.
    OutsideEvidence {
        at: Moment,
        first: Moment,
        last: Moment,
    },
}

/// The data directory on which a member started after it had lost its stored state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disk {
    Empty,
    OldCopy,
    /// The member had run on this directory, and then been admitted on another.
    Replaced,
}

/// The last that the others saw of a silent member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Silence {
    GaveUpLeadership,
    ConnectionsRefused,
    StoppedLeading,
    NoAnswer,
}

/// The records of a silent member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OwnRecords {
    Missing,
    EndAt(Moment),
    /// They begin after the incident. The disk is set if the member had lost its own by then.
    BeginAt(Moment, Option<Disk>),
}

/// One or more failed runs of the work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Failures {
    pub(crate) nodes: Vec<Name>,
    /// The jobs that failed; empty if the whole work did.
    pub(crate) jobs: BTreeSet<Name>,
    /// A few distinct errors, the newest first.
    pub(crate) errors: Vec<Box<str>>,
    pub(crate) has_stalled: bool,
    pub(crate) count: usize,
    /// Whether further failures may be missing from the records.
    pub(crate) is_partial: bool,
    pub(crate) first: Run,
    pub(crate) last: Run,
}

impl Disk {
    pub(crate) fn of(process: &Process) -> Disk {
        if process.has_replaced_disk {
            Disk::Replaced
        } else if process.is_outlived {
            Disk::OldCopy
        } else {
            Disk::Empty
        }
    }
}
