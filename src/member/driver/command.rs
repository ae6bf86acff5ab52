//! Commands to the driver, from the elector and from the work.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::StopReason;
use super::caller::Caller;
use super::error::{MembershipError, ProclaimError, ResignError, StatusError};
use super::policy::applicants::Applicant;
use super::policy::spread::GroupReport;
use super::transfer::Transfer;
use crate::member::work::choices::StartWhen;
use crate::member::work::guard::{Delivery, SessionId};
use crate::member::work::lease_cell::OnHandover;
use crate::member::work::link::Message;
use crate::member::work::loss_cause::LossCause;
use crate::observe::observer::{CollectiveState, HandoverReason, STATUS_LEN_MAX};
use crate::raft::event::Change;
use crate::raft::types::{NodeId, Term, TraceContext};

#[derive(Debug)]
pub(crate) enum Command {
    /// Once work may begin, hand out the guard: the handle that a term's work holds while it runs.
    Lead {
        when: StartWhen,
        caller: oneshot::Sender<Delivery>,
    },
    Work(Message),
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
        caller: Caller<Result<(), ResignError>>,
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
    /// Return a token that fires when the resignation calls in flight end. Unanswered without any.
    AwaitResignation {
        caller: Caller<CancellationToken>,
    },
    /// Let the work finish, hand over, and stop the group.
    Shutdown(StopReason),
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
        Ok(Command::Work(Message::SetStatus { status, of_work }))
    }
}
