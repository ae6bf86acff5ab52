//! The permission to act as leader, for as long as it is provable.

use std::future::Future;
use std::sync::{Arc, OnceLock};

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::{Fence, TransferDone, TransferError, current_work};
use crate::driver::{Caller, Command, LossCause, OwnedSession, Session, StartWhen, Transfer};
use crate::types::{ClusterId, GroupId, NodeId, Time, TraceContext};

/// Asks work to end. Clones are the same token.
#[derive(Debug, Clone)]
pub struct CancelToken(CancellationToken);

impl CancelToken {
    /// Whether the work should end.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        self.0.is_cancelled()
    }

    /// Waits until the work should end.
    pub async fn cancelled(&self) {
        self.0.cancelled().await;
    }
}

/// Leadership of one term. Clones are the same leadership.
///
/// Holding this value is no permission by itself: check [`Leadership::is_valid`] close to each act,
/// and send [`Leadership::fence`] with it.
///
/// [`Elector::while_leader`](super::Elector::while_leader) passes a view to the work: keep clones
/// of it wherever they are of use. They keep nothing alive, and are invalid for good once the work
/// has ended.
///
/// [`Elector::campaign`](super::Elector::campaign) returns an owner: dropping the last clone ends
/// the leadership. Clones that are still held at the drain limit, after leadership was given up,
/// become void, and a log line counts them.
///
/// # When it ends
/// The token is cancelled, and [`Leadership::lost`] returns, two margins before the lease ends. A
/// margin is 1/32 of the lease, at least 1 ms and at most 50. A watchdog thread of this library
/// does that, even if the driver is blocked. It can set a flag and wake a task, but it cannot stop
/// a thread: a child task, thread or process has to check the token, and on a runtime whose threads
/// are all blocked no task runs. `while_leader` also drops the work itself, one margin before the
/// lease ends, as soon as its task is polled.
#[derive(Debug, Clone)]
pub struct Leadership {
    session: Arc<Session>,
    /// The owner, unless this is a view.
    _hold: Option<Arc<OwnedSession>>,
    when: StartWhen,
}

impl Leadership {
    /// A view of a session that another value owns.
    pub(super) fn view(session: Arc<Session>, when: StartWhen) -> Leadership {
        Leadership { session, _hold: None, when }
    }

    /// An owner of the session.
    pub(super) fn held(hold: Arc<OwnedSession>, when: StartWhen) -> Leadership {
        Leadership { session: hold.session().clone(), _hold: Some(hold), when }
    }

    /// The member that holds this leadership.
    #[must_use]
    pub fn node(&self) -> &NodeId {
        &self.session.who.node
    }

    /// The fencing token of this leadership.
    #[must_use]
    pub fn fence(&self) -> Fence {
        Fence::new(self.cluster().as_str(), self.group().as_str(), self.session.lease.term)
    }

    /// Whether this node leads right now, by its own clock and its lease. Sends no messages, and
    /// costs a few nanoseconds.
    ///
    /// The first `false` is final. Work that began at [`StartWhen::Elected`] may get `true` while a
    /// former leader's lease still runs: see [`Leadership::is_exclusive`].
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.session.holds(self.session.lease.now())
    }

    /// Whether this node is the only leader right now: the leadership is valid, and every promise
    /// to a former leader is over.
    #[must_use]
    pub fn is_exclusive(&self) -> bool {
        let now = self.session.lease.now();
        self.session.lease.has_begun(now) && self.session.holds(now)
    }

    /// The condition under which this leadership was handed out.
    #[must_use]
    pub fn started_when(&self) -> StartWhen {
        self.when
    }

    /// Gives a sign of life for
    /// [`ElectorBuilder::work_timeout`](super::ElectorBuilder::work_timeout), for example once for
    /// each act. Costs a few nanoseconds, and never waits. Each call of `while_leader` and
    /// `campaign` needs its own.
    pub fn alive(&self) {
        self.session.show();
    }

    /// The end of the lease unless it is renewed, on the clock of
    /// [`clock::now`](crate::clock::now); [`Time::ZERO`] once leadership is lost.
    ///
    /// It may move backwards from one call to the next, since other promises count when the members
    /// change. So call this close to each act, and do not store the result.
    #[must_use]
    pub fn valid_until(&self) -> Time {
        self.session.valid_until()
    }

    /// Asks a quorum whether this node still leads: a round trip.
    ///
    /// # Errors
    /// [`LossCause`]; this node does not lead, or gave up meanwhile.
    pub async fn verify(&self) -> Result<(), LossCause> {
        if !self.is_valid() {
            return Err(self.session.cause().unwrap_or(LossCause::LeaseLapsed));
        }
        let (caller, answer) = Caller::new();
        self.send(Command::Verify { term: self.session.lease.term, caller });
        let verdict = tokio::select! {
            biased;
            cause = self.lost() => Err(cause),
            answer = answer => answer.unwrap_or(Err(LossCause::Stopped)),
        };
        verdict.map_err(|cause| self.session.cause().unwrap_or(cause))
    }

    /// Waits until leadership is lost or being given up, and returns why. Returns at once if it is.
    pub async fn lost(&self) -> LossCause {
        self.session.lost().await
    }

    /// A token that is cancelled when leadership is lost or being given up: work should end soon.
    #[must_use]
    pub fn token(&self) -> CancelToken {
        CancelToken(self.session.token().clone())
    }

    /// The trace context of the election behind this leadership; invalid without telemetry.
    #[must_use]
    pub fn election_context(&self) -> TraceContext {
        self.session.lease.election()
    }

    /// Links an application's `tracing` span to the election behind this leadership, as
    /// `authorized_by`.
    ///
    /// Call it once for the span of each act, before or while the span runs. It does not start the
    /// span, so that `set_parent` may follow. The span then names the leader (`raft.node.id`), its
    /// fence (`raft.fence`) and its election (`raft.election.id`), and repeats the link's trace in
    /// `raft.link.authorized_by`, for viewers that do not show links.
    ///
    /// Link the spans of steps, not the first span of a trace: Jaeger takes a first span that has a
    /// link for the rest of a trace that was lost, and calls the whole trace incomplete.
    ///
    /// ```no_run
    /// # async fn example(lead: hustings::elector::Leadership) {
    /// use tracing::Instrument;
    ///
    /// let span = tracing::info_span!("agent.task");
    /// lead.link(&span);
    /// async { /* act, with `lead.fence()` */ }.instrument(span).await;
    /// # }
    /// ```
    ///
    /// Returns whether the span has the link, which takes the layer of `tracing-opentelemetry`. If
    /// that is missing, a log line says so once.
    #[cfg(feature = "telemetry")]
    pub fn link(&self, span: &tracing::Span) -> crate::telemetry::LinkOutcome {
        let Session { who, lease, .. } = &*self.session;
        crate::telemetry::link(span, lease.election(), who, lease.term)
    }

    pub(super) fn cluster(&self) -> &ClusterId {
        &self.session.who.cluster
    }

    pub(super) fn carried(&self) -> &OnceLock<Vec<(String, String)>> {
        &self.session.carried
    }

    pub(super) fn group(&self) -> &GroupId {
        &self.session.who.group
    }

    /// Gives up leadership. When this returns, every clone is invalid and the token is cancelled.
    /// The node resigns once the work has ended, or the last owner is dropped.
    ///
    /// Work that returns `Ok` afterwards has not finished: it runs again when this node next leads.
    pub fn resign(&self) {
        self.session.lease.resign();
        self.send(Command::Resign { term: Some(self.session.lease.term), caller: None });
    }

    /// Hands over to `to`, or to the best successor. Begins at once, whether or not the outcome is
    /// awaited. In the trace, `raft.transfer` links to the caller's current span.
    ///
    /// The transfer waits for the work to end. Awaited inside that work, this returns
    /// [`TransferError::AfterThisWork`] at once. Elsewhere, do not keep the work from ending while
    /// you await this: a task that the work waits for, or the owner of what
    /// [`Elector::campaign`](super::Elector::campaign) returned, would wait for itself until the
    /// drain limit.
    ///
    /// Work that returns `Ok` afterwards has not finished, unless it has awaited a refusal.
    ///
    /// # Errors
    /// [`TransferError`]; each variant documents whether this node still leads.
    pub fn transfer_to(
        &self,
        to: Option<NodeId>,
    ) -> impl Future<Output = Result<TransferDone, TransferError>> + Send + use<> {
        let (caller, outcome) = Caller::new();
        let (term, context) = (Some(self.session.lease.term), super::caller_context());
        self.session.lease.note_order();
        self.send(Command::Transfer(Transfer { term, to, context, caller }));
        let session = self.session.clone();
        async move {
            let outcome = transferred(current_work::beside(&session), outcome).await;
            session.lease.note_answer();
            outcome
        }
    }

    fn send(&self, command: Command) {
        self.session.send(command);
    }
}

/// The outcome of a transfer, unless the caller is the work that it waits for.
pub(super) async fn transferred(
    current_work: Option<Arc<Session>>,
    outcome: oneshot::Receiver<Result<TransferDone, TransferError>>,
) -> Result<TransferDone, TransferError> {
    match unless_taken(current_work, outcome).await {
        None => Err(TransferError::AfterThisWork),
        Some(outcome) => outcome.unwrap_or(Err(TransferError::Stopped)),
    }
}

/// The answer to a command that waits for work to end. `None` if the caller is that work: it stops
/// waiting once leadership is being given up.
pub(super) async fn unless_taken<T>(
    current_work: Option<Arc<Session>>,
    outcome: oneshot::Receiver<T>,
) -> Option<Result<T, oneshot::error::RecvError>> {
    let Some(work) = current_work else { return Some(outcome.await) };
    // The order stays in force if this future is dropped.
    work.lease.note_order();
    let answer = tokio::select! {
        biased;
        answer = outcome => Some(answer),
        _cause = work.lost() => None,
    };
    work.lease.note_answer();
    answer
}
