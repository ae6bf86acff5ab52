//! Commands to the driver, from the elector and from the work.

use std::sync::Arc;

use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use super::StopReason;
use super::caller::Caller;
use super::error::{
    LossCause, MembershipError, ProclaimError, ResignError, StatusError, TransferError,
};
use super::policy::applicants::Applicant;
use super::policy::spread::GroupReport;
use crate::member::work::guard::{Delivery, Guard, SessionId};
use crate::member::work::lease_cell::OnHandover;
use crate::member::work::news::{ApplicationEvent, EndedRun, RuntimeState};
use crate::observe::observer::{CollectiveState, HandoverReason, STATUS_LEN_MAX};
use crate::observe::reports::Report;
use crate::raft::event::Change;
use crate::raft::types::{NodeId, Term, TraceContext};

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
    /// A drain waits for the runs of other groups. Act as drained in this one, while that is repeated.
    DrainProvisionally,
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
    /// Refuse with `RunInProgress` instead of cutting a run off, and hold new long runs back.
    pub(crate) spares_runs: bool,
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
