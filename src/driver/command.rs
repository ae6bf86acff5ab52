//! What users order, and what whoever works for them reports.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use super::caller::Caller;
use super::error::{
    LossCause, MembershipError, ProclaimError, ResignError, StatusError, TransferError,
};
use super::lease::guard::{Delivery, Guard};
use super::policy::applicants::Applicant;
use crate::event::Change;
use crate::observer::{CollectiveState, HandoverReason, STATUS_LEN_MAX, WorkFailure};
use crate::types::{NodeId, Term, TraceContext};

/// When user work may begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[non_exhaustive]
pub enum StartWhen {
    /// Once this node is the only leader: every promise to a former leader is over. The default,
    /// for work that relies on being alone.
    #[default]
    Exclusive,
    /// As soon as this node is elected and its first record is committed: a former leader's lease
    /// may still run, so every write of the work must carry the fence.
    Elected,
}

/// What becomes of a leadership whose work is stalled: see `ElectorBuilder::work_timeout`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum OnStall {
    /// The log says so, and the work goes on.
    Warn,
    /// The log says so, and leadership is given up: the work is asked to end, and dropped at the
    /// drain limit if it does not; then work begins again on a member that contends.
    HandOver,
}

/// How one run of work ended. It is public for `hustings run` only, and not part of the API.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum WorkEnd {
    /// It finished, and the member resigns.
    Finished,
    /// It finished. The member keeps leadership, and starts no more work in this term.
    FinishedUntilNextTerm,
    /// It finished. The member keeps leadership, and starts it again, after a backoff if it was short.
    FinishedToRepeat,
    /// It failed, and the member hands over.
    Failed(WorkFailure),
    /// It ended because it was asked to, or its caller cancelled it.
    Stopped,
    /// It was ended by force, at the drain limit or with the lease.
    Killed,
}

/// A run of work that has ended.
#[derive(Debug)]
pub(crate) struct EndedRun {
    pub(crate) term: Term,
    pub(crate) ran: Duration,
    pub(crate) end: WorkEnd,
}

/// A transfer that came about: another node leads.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransferDone {
    /// The new leader.
    pub to: NodeId,
}

/// An order for one group.
#[derive(Debug)]
pub(crate) enum Command {
    /// Hand out a guard once work may begin.
    Lead { when: StartWhen, caller: Caller<Delivery> },
    /// Nobody waits any more for a guard that was asked for.
    WaiterGone,
    /// Nobody took this guard: it is for the next one who waits.
    Unclaimed { guard: Arc<Guard> },
    /// One call's work has ended. Other calls may still work in the same term.
    RunEnded(EndedRun),
    /// The last guard of this term was dropped.
    WorkEnded { term: Term },
    /// `while_leader` has dropped work: a report for the observers.
    Report(crate::observer::ReportKind),
    /// Work has panicked.
    WorkPanicked,
    /// A guard has lapsed while the core still leads, or work has become stalled, or is no longer.
    Recheck,
    /// Campaign at once. The context is the caller's.
    Campaign { context: TraceContext },
    /// Ask a quorum whether this node still leads in this term.
    Verify { term: Term, caller: Caller<Result<(), LossCause>> },
    /// Give up leadership, of this term only if one is named.
    Resign { term: Option<Term>, caller: Option<Caller<Result<(), ResignError>>> },
    /// Hand over leadership.
    Transfer(Transfer),
    /// Replace the proclaimed value.
    Proclaim { value: Bytes, caller: Caller<Result<(), ProclaimError>> },
    /// Add a member, or remove one.
    ChangeMembers(MemberChange),
    /// Ask the members that this node knows what they hold, as a node that wants to join does.
    AskToJoin,
    /// Say who has asked to join.
    Applicants { caller: Caller<Vec<Applicant>> },
    /// Say what this node knows of the whole group.
    CollectiveState { caller: Caller<CollectiveState> },
    /// Whether the application is fit to lead from now on, and why it is not.
    SetFit { fit: bool, why: String },
    /// Store whether this member is drained, and then apply that to all of its groups.
    SetDrained(DrainChange),
    /// The application's status from now on.
    SetStatus { status: Option<Arc<str>>, of_work: Option<Term> },
    /// Hand out the token that is cancelled once the others have heard of a resignation. Nobody
    /// answers if none is on its way.
    Farewell { caller: Caller<CancellationToken> },
    /// Drain, hand over, leave.
    Shutdown,
}

/// An order to hand over leadership, of this term only if one is named.
#[derive(Debug)]
pub(crate) struct Transfer {
    pub(crate) term: Option<Term>,
    /// The successor; the best one if none is named.
    pub(crate) to: Option<NodeId>,
    pub(crate) reason: HandoverReason,
    /// The caller's.
    pub(crate) context: TraceContext,
    pub(crate) caller: Caller<Result<TransferDone, TransferError>>,
}

/// A drain or an undrain on its way to the disk. The answer says whether it is durable.
#[derive(Debug)]
pub(crate) struct DrainChange {
    pub(crate) drained: bool,
    pub(crate) caller: Caller<Result<bool, String>>,
}

/// An order to add a member, or to remove one.
#[derive(Debug)]
pub(crate) struct MemberChange {
    pub(crate) change: Change,
    pub(crate) node: NodeId,
    /// Where the member is reached.
    pub(crate) address: Option<String>,
    pub(crate) check: AddressCheck,
    pub(crate) caller: Caller<Result<(), MembershipError>>,
}

/// Whether a member was looked for at its new address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AddressCheck {
    Open,
    Passed,
    /// The transport cannot do it.
    Impossible,
}

impl Command {
    /// `of_work`: the term of the work with which the status ends.
    pub(crate) fn set_status(status: &str, of_work: Option<Term>) -> Result<Command, StatusError> {
        if status.len() > STATUS_LEN_MAX {
            return Err(StatusError::TooLong { len: status.len(), max: STATUS_LEN_MAX });
        }
        let status = Some(status).filter(|status| !status.is_empty()).map(Arc::from);
        Ok(Command::SetStatus { status, of_work })
    }
}
