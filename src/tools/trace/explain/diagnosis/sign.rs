//! The pieces of evidence for a fault. `report/signs.rs` has the sentence for each.

use std::collections::BTreeSet;
use std::time::Duration;

use super::applications::DownApplications;
use super::lost_steps::LostStep;
use crate::tools::trace::Name;
use crate::tools::trace::explain::timeline::codes::{Problem, Reason};
use crate::tools::trace::explain::timeline::conditions::Reported;
use crate::tools::trace::explain::timeline::gaps::Loss;
use crate::tools::trace::explain::timeline::lost_runs::LostRuns;
use crate::tools::trace::explain::timeline::members::Standby;
use crate::tools::trace::explain::timeline::moment::Moment;
use crate::tools::trace::explain::timeline::process::Process;
use crate::tools::trace::explain::timeline::runs::Run;

/// One observation. `back` is the time of the member's restart, and `is_partial` says that a count
/// may be too low.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Sign {
    StoppedEarly { node: Name, unready: Name },
    CampaignedOnRequest(Name),
    UnrecordedHandover { leader: Name, to: Name },
    // These members started, and there was no leader yet.
    Started(Vec<Name>),
    OutOfContact(Name),
    // A rival's higher term deposed it just after its election.
    Deposed(Name),
    ResignedForDisk(Name),
    ResignedWithoutReason(Name),
    // No record shows why the group had no leader.
    Unexplained,
    RecordsEnd,
    NoWorkRecorded,
    TooFewVoters { running: usize, voters: usize },
    TooFewAnswered { running: usize, voters: usize },
    TooFewForBootstrap { running: usize, voters: usize },
    ElectionWaitedForDisk { node: Name, took: Duration },
    // `split` of the `failed` elections had votes for several candidates.
    SplitVotes { split: u64, failed: u64 },
    ElectionsFailed(Duration),
    SlowElection(Duration),
    // Two processes ran on copies of one data directory, and one of them stopped.
    Copied { node: Name, stopped: Moment },
    HandedOverForFailure(Name),
    HandedOver { node: Name, to: Option<Name>, reason: Reason },
    // A handover by `node` that only a follower recorded. `has_stalled` is about the work.
    HandoverReceived { node: Name, reason: Reason, has_stalled: bool },
    ConnectionsRefused(Name),
    DidNotResign(Name),
    RestartedOn { node: Name, at: Moment, disk: Disk },
    StartedOn { node: Name, at: Moment, disk: Disk },
    ShutDown { node: Name, back: Option<Moment> },
    Stopping { node: Name, reason: Reason, detail: Option<Box<str>> },
    StartFailed { node: Name, error: Box<str> },
    // A condition, and a time up to which it was observed.
    Condition(Reported, Moment),
    // Losses of one job, for one reason.
    RunsLost(Vec<LostRuns>),
    ShutdownUnfinished { node: Name, back: Option<Moment> },
    // It exited, but its records end earlier, at `last`.
    ExitUnrecorded { node: Name, back: Option<Moment>, last: Moment },
    Crashed { node: Name, back: Option<Moment> },
    Restarts { node: Name, is_partial: bool, count: usize, within: Duration },
    WriteFailed { node: Name, error: Name },
    WritePending { node: Name, took: Duration },
    Stalls { node: Name, count: usize, longest: Duration },
    // Its timers fired late by `lag`.
    Stalled { node: Name, lag: Duration },
    Silent { node: Name, how: Silence, records: OwnRecords },
    Reports { by: Name, peers: Vec<Name>, problem: Problem },
    CertificatesExpired(Vec<Name>),
    // The one-way time of the fastest request.
    Latency(Duration),
    // They measured round trips that are too long for a lease.
    TooFar(Vec<Name>),
    ElectionTimeout(Duration),
    // The two sides of a partition, whose members were all running.
    LostContact { near: Vec<Name>, far: Vec<Name> },
    // This leader received no acknowledgements in time.
    Unacknowledged(Name),
    // Some messages still crossed the broken links: in both directions, or only from these members.
    ArrivedBothWays,
    ArrivedFrom(Vec<Name>),
    RefusedWhileRunning { by: Name, peer: Name },
    Flapped { nodes: Vec<Name>, count: usize },
    // The work on `node` ended without an error, and `leader` did not start it again.
    Finished { node: Name, at: Option<Moment>, leader: Name, is_over: bool },
    IdleLeader { leader: Name, standby: Option<Standby> },
    NobodyTookOver { leader: Name, standby: Option<Standby> },
    ApplicationsDown { leader: Name, down: DownApplications },
    Failed(Box<Failures>),
    // Successive leaders crashed or stalled, each while it ran the work.
    LeadersLost { count: usize, loss: Loss, within: Duration },
    StepLost(LostStep),
    // The work keeps ending without an error, and each restart waits for a backoff.
    RestartDelayed { node: Name },
    // The requested time `at` is not between the first record and the last.
    OutsideEvidence { at: Moment, first: Moment, last: Moment },
}

/// The data directory on which a member started after it had lost its stored state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disk {
    Empty,
    OldCopy,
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
        if process.is_outlived { Disk::OldCopy } else { Disk::Empty }
    }
}
