//! Commands to the driver, from the elector and from the work.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use super::StopReason;
use super::caller::Caller;
use super::error::{
    LossCause, MembershipError, ProclaimError, ResignError, StatusError, TransferError,
};
use super::lease::guard::SessionId;
use super::lease::guard::{Delivery, Guard};
use super::lease::lease_cell::OnHandover;
use super::policy::applicants::Applicant;
use super::policy::spread::GroupReport;
use crate::observe::gauges::WorkFailure;
use crate::observe::observer::{CollectiveState, HandoverReason, STATUS_LEN_MAX};
use crate::observe::reports::{Progress, Report};
use crate::raft::event::Change;
use crate::raft::types::{NodeId, Term, Time, TraceContext};

/// When a newly elected leader may start its work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[non_exhaustive]
pub enum StartWhen {
    /// Once the leases of all former leaders have ended, so that no other node can act as leader.
    /// The default, for work that needs mutual exclusion.
    #[default]
    Exclusive,
    /// As soon as this node is elected and its no-op is committed. A former leader's lease may
    /// still be valid, so every write of the work must carry the fencing token. Only the first
    /// work of a new cluster waits, because its tokens begin again.
    ///
    /// While such work waits, its member [elects early](crate::ElectorBuilder::early_election), so
    /// the restart of a proxy moves the work.
    Elected,
}

/// The action taken when work reports no progress within its `work_timeout`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum OnStall {
    /// Log a warning, and let the work continue.
    Warn,
    /// Log a warning, and give up leadership. The work is asked to stop, and is dropped at the
    /// drain limit. It then starts again on a member that is willing to lead.
    HandOver,
}

/// How one run of the leader's work ended. Public only for `hustings run`, and not part of the API.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum WorkEnd {
    /// The work finished, and the member resigns.
    Finished,
    /// The work finished. The member keeps leadership, and starts no more work in this term.
    FinishedUntilNextTerm,
    /// The work finished. The member keeps leadership and reruns it, with backoff if it was short.
    FinishedToRepeat,
    /// The work failed, and the member hands over.
    Failed(WorkFailure),
    /// The work stopped on request, or its caller cancelled it.
    Stopped,
    /// The work was ended by force, at the drain limit or at the end of the lease.
    Killed,
}

/// News of an application in another process. Public only for `hustings run`, and not part of the
/// API.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ApplicationEvent {
    /// The member serves a socket, and expects a client to ask for leadership.
    SocketOpened,
    /// The socket was removed and cannot be made again, so no client can reconnect.
    SocketLost,
    /// The member has killed a client whose work hung.
    HolderKilled,
    /// A killed client was one of several workers, and its replacement has yet to start.
    ReplacementAwaited,
    /// That replacement asks for leadership, or is no longer expected.
    ReplacementSettled,
    /// The process of a waiting client has ended without a release, this long after it connected.
    ClientCrashed(Duration),
    /// The standby command has started.
    CommandStarted,
    /// The standby command has ended unasked or could not start, and will be started again.
    CommandExited(WorkFailure),
    /// The standby command has exited with 0, and will not be started again.
    CommandFinished,
    /// The member belongs to a `Service`, and expects that to ask for leadership.
    ServiceStarted,
    /// The client with this name has not released long after its work was cancelled.
    ClientStuck(String),
    /// That client has released, or is gone.
    ClientUnstuck(String),
}

/// The state of the tokio runtime that the work of a `Service` uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(feature = "service"), allow(dead_code))]
pub(crate) enum RuntimeState {
    Running,
    /// It has run no task for this long. A long computation looks the same.
    Blocked(Duration),
    /// The same, and a limit that the user has set for the work has passed too.
    Failed(Duration),
    ShutDown,
}

/// News of work that runs in another process. Public only for `hustings run`, and not part of the
/// API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum WorkEvent {
    /// The work has reported progress, which it had made by this time.
    Progressed(Time),
    /// The work need not show progress at present, so its `work_timeout` starts again.
    Excused,
    /// A holder without a work timeout has renewed its lease.
    Untimed,
    /// The work has begun a sleep of this length.
    Sleeps(std::time::Duration),
    /// A socket's holder has got its lease, or asks to renew it.
    Renewed,
    /// The holder has let its lease run out, although the member still leads.
    FellSilent,
    /// A holder that fell silent renews again.
    Resumed,
    /// The holder leaves without being asked to.
    Released,
    /// The work was ended because the member did not extend its lease in time.
    LeaseRanOut,
    /// From now on, a stall or a stuck job causes no handover until `HangConfirmed`.
    HangsDeferred,
    /// The member is to hand over if the work still hangs.
    HangConfirmed,
    /// The work hangs after it was asked to stop, so its drain ends now.
    DrainStalled,
}

/// The outcome of one API call's work, which lasted for `ran`.
#[derive(Debug)]
pub(crate) struct EndedRun {
    pub(crate) term: Term,
    pub(crate) session: SessionId,
    /// No other call works under the same leadership.
    pub(crate) is_last: bool,
    pub(crate) ran: Duration,
    pub(crate) end: WorkEnd,
    pub(crate) progress: Progress,
}

/// The result of a completed leadership transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransferDone {
    /// The new leader.
    pub to: NodeId,
}

#[derive(Debug)]
pub(crate) enum Command {
    /// Once work may begin, hand out the guard: the handle that a term's work holds while it runs.
    Lead {
        when: StartWhen,
        caller: Caller<Delivery>,
    },
    /// A `Lead` call was cancelled.
    WaiterGone,
    /// `hustings trial` tests a new release here, so an older failure must not keep the work away.
    Trial,
    /// The `Lead` call that was to get this guard was cancelled. Offer it to the next one.
    Unclaimed {
        guard: Arc<Guard>,
    },
    /// One call's work has ended. Other calls may still work in the same term.
    RunEnded(EndedRun),
    /// The last guard of this term was dropped.
    WorkEnded {
        term: Term,
    },
    /// Give a report of the work to the observers. `trigger` is the span that caused it, if any.
    Report {
        content: Box<Report>,
        trigger: TraceContext,
    },
    WorkPanicked,
    /// The work of a `Service` never starts again in this process.
    ServiceGaveUp,
    Application(ApplicationEvent),
    #[cfg_attr(not(feature = "service"), allow(dead_code))]
    Runtime(RuntimeState),
    /// A guard has lapsed while the core still leads, or work has stalled or recovered.
    Recheck,
    /// Campaign at once, under the caller's trace context.
    Campaign {
        context: TraceContext,
    },
    /// Ask a quorum whether this node still leads in this term.
    Verify {
        term: Term,
        on_handover: OnHandover,
        caller: Caller<Result<(), LossCause>>,
    },
    /// Give up leadership. If the work asks, `term` is set, and it applies only to that term.
    Resign {
        reason: HandoverReason,
        term: Option<Term>,
        caller: Option<Caller<Result<(), ResignError>>>,
    },
    Transfer(Transfer),
    Proclaim {
        value: Bytes,
        caller: Caller<Result<(), ProclaimError>>,
    },
    /// Proclaim a job table, if this node leads in `term` and its newest value is `replaced`.
    #[cfg(feature = "jobs")]
    CommitJobs {
        term: Term,
        replaced: Bytes,
        value: Bytes,
        caller: Caller<Result<(), ProclaimError>>,
    },
    ChangeMembers(MemberChange),
    /// Probe the known members, which tells them that this node wants to join.
    AskToJoin,
    /// Return the nodes that have asked to join.
    Applicants {
        caller: Caller<Vec<Applicant>>,
    },
    /// Return this node's view of all members.
    CollectiveState {
        caller: Caller<CollectiveState>,
    },
    /// Return this node's knowledge of the members, for balancing the groups.
    GroupReport {
        caller: Caller<GroupReport>,
    },
    /// Set whether the application is fit to lead, and if not, why.
    SetFit {
        fit: bool,
        why: String,
    },
    /// Set why the health check of a `Requests` makes this member unfit, if it does.
    #[cfg(feature = "jobs")]
    SetCheckFailure(Option<String>),
    /// Store whether this member is drained, and then apply that to all of its groups.
    SetDrained(DrainChange),
    SetStatus {
        status: Option<Arc<str>>,
        of_work: Option<SessionId>,
    },
    /// Return a token that fires when the resignation calls in flight end. Unanswered without any.
    AwaitResignation {
        caller: Caller<CancellationToken>,
    },
    /// Let the work finish, hand over, and stop the group.
    Shutdown(StopReason),
}

/// A request to transfer leadership. If `term` is set, only in that term.
#[derive(Debug)]
pub(crate) struct Transfer {
    pub(crate) term: Option<Term>,
    /// The successor. `None` selects the best one.
    pub(crate) to: Option<NodeId>,
    pub(crate) reason: HandoverReason,
    pub(crate) context: TraceContext,
    pub(crate) caller: Caller<Result<TransferDone, TransferError>>,
}

/// A request to drain or undrain this member. The result says whether the change is durable.
#[derive(Debug)]
pub(crate) struct DrainChange {
    pub(crate) drained: bool,
    pub(crate) caller: Caller<Result<bool, String>>,
}

/// A request to add, move or remove a member.
#[derive(Debug)]
pub(crate) struct MemberChange {
    pub(crate) change: Change,
    pub(crate) node: NodeId,
    pub(crate) address: Option<String>,
    pub(crate) check: AddressCheck,
    pub(crate) caller: Caller<Result<(), MembershipError>>,
}

/// The state of the check that a member answers at its new address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AddressCheck {
    /// The check has not been made.
    Pending,
    /// The member has answered there, and no other process runs under its name.
    Passed,
    /// The transport cannot call an explicit address.
    Unsupported,
}

impl Command {
    /// `of_work`: if set, the status lasts only as long as that session.
    pub(crate) fn set_status(
        status: &str,
        of_work: Option<SessionId>,
    ) -> Result<Command, StatusError> {
        if status.len() > STATUS_LEN_MAX {
            return Err(StatusError::TooLong { len: status.len(), max: STATUS_LEN_MAX });
        }
        let status = if status.is_empty() { None } else { Some(Arc::from(status)) };
        Ok(Command::SetStatus { status, of_work })
    }
}
