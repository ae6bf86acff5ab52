//! The pieces of evidence for a fault. `report/signs.rs` has the sentence for each.

use std::collections::BTreeSet;
use std::time::Duration;

use super::applications::DownApplications;
use super::lost_steps::LostStep;
use crate::trace::Name;
use crate::trace::explain::timeline::codes::{Problem, Reason};
use crate::trace::explain::timeline::gaps::Loss;
use crate::trace::explain::timeline::members::Standby;
use crate::trace::explain::timeline::moment::Moment;
use crate::trace::explain::timeline::process::Process;
use crate::trace::explain::timeline::runs::Run;

/// One observation. `back` is the time of the member's restart, and `is_partial` says that a count
/// may be too low.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Sign {
    StoppedEarly { node: Name, unready: Name },
    CampaignedOnRequest(Name),
    UnrecordedHandover { leader: Name, to: Name },
    Started(Vec<Name>),
    OutOfContact(Name),
    Deposed(Name),
    ResignedForDisk(Name),
    ResignedWithoutReason(Name),
    Unexplained,
    RecordsEnd,
    NoWorkRecorded,
    ReportsFailingWork(Name),
    TooFewVoters { running: usize, voters: usize },
    TooFewAnswered { running: usize, voters: usize },
    TooFewForBootstrap { running: usize, voters: usize },
    ElectionWaitedForDisk { node: Name, took: Duration },
    SplitVotes { split: u64, failed: u64 },
    ElectionsFailed(Duration),
    SlowElection(Duration),
    Copied { node: Name, stopped: Moment },
    HandedOverForFailure(Name),
    HandedOver { node: Name, to: Option<Name>, reason: Reason },
    HandoverReceived { node: Name, reason: Reason, has_stalled: bool },
    Refused(Name),
    DidNotResign(Name),
    RestartedOn { node: Name, at: Moment, disk: Disk },
    StartedOn { node: Name, at: Moment, disk: Disk },
    ShutDown { node: Name, back: Option<Moment> },
    ShutdownUnfinished { node: Name, back: Option<Moment> },
    ExitUnrecorded { node: Name, back: Option<Moment>, last: Moment },
    Crashed { node: Name, back: Option<Moment> },
    Restarts { node: Name, is_partial: bool, count: usize, within: Duration },
    WriteFailed { node: Name, error: Name },
    StorageFailed(Name),
    WritePending { node: Name, took: Duration },
    Stalls { node: Name, count: usize, longest: Duration },
    Stalled { node: Name, lag: Duration },
    Silent { node: Name, how: Silence, records: OwnRecords },
    Reports { by: Name, peers: Vec<Name>, problem: Problem },
    Logs { node: Name, text: Name },
    Expired(Vec<Name>),
    Latency(Duration),
    TooFar(Vec<Name>),
    ElectionTimeout(Duration),
    LostContact { near: Vec<Name>, far: Vec<Name> },
    Unacknowledged(Name),
    ArrivedBothWays,
    ArrivedFrom(Vec<Name>),
    RefusedWhileRunning { by: Name, peer: Name },
    Flapped { nodes: Vec<Name>, count: usize },
    Finished { node: Name, at: Option<Moment>, leader: Name, is_over: bool },
    IdleLeader { leader: Name, standby: Option<Standby> },
    NobodyTookOver { leader: Name, standby: Option<Standby> },
    ApplicationsDown { leader: Name, down: DownApplications },
    Failed(Box<Failures>),
    LeadersLost { count: usize, loss: Loss, within: Duration },
    StepLost(LostStep),
    RestartDelayed { node: Name },
    OutsideEvidence { at: Moment, first: Moment, last: Moment },
}

/// The disk of a process that has lost its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disk {
    Empty,
    OldCopy,
}

/// The last that the others saw of a silent member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Silence {
    GaveUp,
    Refused,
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
