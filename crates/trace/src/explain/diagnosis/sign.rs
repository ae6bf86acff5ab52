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
    /// It could not start.
    StartFailed {
        node: Name,
        error: Box<str>,
    },
    /// It recorded a complete shutdown.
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
    /// It handed over in order to shut down, but did not record the end of that shutdown.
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
    /// Peers were refused connections to it after its last record.
    ConnectionsRefused(Name),

    // Pauses of a process.
    /// It stalled for `lag`.
    TimersLate {
        node: Name,
        lag: Duration,
    },
    /// It stalled `count` times around the incident.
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
    /// It refused requests because its disk had failed.
    RefusedForStorage(Name),
    WriteFailed {
        node: Name,
        error: Name,
    },
    /// Its slowest write took that long, while its process ran.
    WritePending {
        node: Name,
        took: Duration,
    },
    /// Its slowest write prolonged the election.
    ElectionWaitedForDisk {
        node: Name,
        took: Duration,
    },
    /// It exited, and its next process started without the stored state.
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
    /// The leader recorded why it stepped down voluntarily.
    HandedOver {
        node: Name,
        to: Option<Name>,
        reason: Reason,
    },
    /// It handed over after a failure of the work, but the failed run is not in the records.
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
    /// It resigned after its storage had stalled. The disk may be slow or failed.
    ResignedForDisk(Name),
    ResignedWithoutReason(Name),
    /// No follower saw this leader resign, which rules out a shutdown.
    DidNotResign(Name),

    // Elections.
    /// A transfer or a manual campaign made it a candidate.
    CampaignedOnRequest(Name),
    /// A rival's higher term deposed it just after its election.
    Deposed(Name),
    /// The other voters were down, so those that ran were no quorum.
    TooFewVoters {
        running: usize,
        voters: usize,
    },
    /// As `TooFewVoters`, without proof that each of the others was down.
    TooFewAnswered {
        running: usize,
        voters: usize,
    },
    /// A majority ran, but a bootstrap waits for all members.
    TooFewForBootstrap {
        running: usize,
        voters: usize,
    },
    /// `split` of the `failed` elections had votes for several candidates.
    SplitVotes {
        split: u64,
        failed: u64,
    },
    /// The time from noticing the loss of the leader to the winning campaign.
    ElectionsFailed(Duration),
    /// The time from the winning campaign until its leader was established.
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
    /// `peer` refused connections although it ran, and neither had ever reached the other.
    RefusedWhileRunning {
        by: Name,
        peer: Name,
    },
    /// The links of `nodes` broke `count` times.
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
    /// The leader ran no work, and no voter was drained.
    IdleLeader {
        leader: Name,
        standby: Option<Standby>,
    },
    /// The leader ran no work, and some voters were drained.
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
    /// A handover waited that long for the open requests.
    AwaitedRequests {
        node: Name,
        lasted: Duration,
    },
    /// The leader admitted no requests during its set-up.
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
