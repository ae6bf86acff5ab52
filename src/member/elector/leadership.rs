//! The `Leadership` handle, with which work checks its lease and gets its fencing token.

use std::sync::Arc;
use std::time::Duration;

use super::{Fence, StatusError, TransferDone, TransferError};
use crate::host::debug::debug_in_one_line;
use crate::member::driver::{Caller, Command, Handle, Transfer};
use crate::member::work::choices::StartWhen;
use crate::member::work::link::Message;
use crate::member::work::loss_cause::LossCause;
use crate::member::work::news::{WorkEnd, WorkEvent};
use crate::member::work::poll::record_kill;
use crate::member::work::session::{OwnedSession, Session};
use crate::member::work::{current, watchdog};
use crate::observe::observer::HandoverReason;
use crate::observe::work_state::WorkFailure;
use crate::raft::types::{NodeId, Time, TraceContext};

/// A cancellation token that asks the application's work to end. Clones share it.
#[derive(Clone)]
pub struct CancelToken(Arc<Session>);

debug_in_one_line!(CancelToken, |it| is_cancelled: it.0.stop_token().is_cancelled());

impl CancelToken {
    /// Whether the token is cancelled, which means that the work should end.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        self.0.must_stop()
    }

    /// Waits until the token is cancelled, which means that the work should end.
    ///
    /// # Cancel safety
    /// Cancel safe: it only waits.
    pub async fn cancelled(&self) {
        self.0.stop_requested().await;
    }
}

/// A handle to this node's leadership of one term. Clones refer to the same leadership.
///
/// Holding this value is no permission by itself: check [`Leadership::is_valid`] just before each
/// operation, and send [`Leadership::fence`] with it.
///
/// [`Elector::while_leader`](super::Elector::while_leader) passes a non-owning handle to the work.
/// Clone it freely: clones do not keep the leadership alive, and are permanently invalid once the
/// work has ended.
///
/// [`Elector::campaign`](super::Elector::campaign) returns an owning handle: dropping the last
/// clone ends the leadership. Once leadership is being given up, the node waits up to the builder's
/// `drain_limit` for that drop. Remaining clones then lose the lease, and their count is logged.
///
/// # Asked to stop, or lease lost
/// A shutdown, a resignation, a transfer and `OnStall::HandOver` *ask the work to stop*. The leader
/// then keeps renewing its lease until the work has ended, for at most the
/// [`drain_limit`](super::ElectorBuilder::drain_limit), so that the current job can finish.
///
/// | | leading | asked to stop | lease lost |
/// |---|---|---|---|
/// | start a job: [`is_valid`](Self::is_valid) | `true` | `false` | `false` |
/// | commit a job: [`holds_lease`](Self::holds_lease) | `true` | `true` | `false` |
/// | [`lost`](Self::lost), [`token`](Self::token), [`sleep`](Self::sleep), [`ticker`](Self::ticker) | wait | return | return |
/// | [`lease_lost`](Self::lease_lost) | waits | waits | returns |
///
/// `is_exclusive`, `valid_until`, `verify` and `Elector::leadership` follow `is_valid`. `fence`,
/// `carrier`, `inject` and `link` work in every state. `Elector::proclaim` follows `holds_lease`.
///
/// ```no_run
/// # use hustings::elector::{BoxError, Fence, Leadership};
/// # async fn call_model() -> Result<String, BoxError> { Ok(String::new()) }
/// # async fn commit(_: String, _: Fence) -> Result<(), BoxError> { Ok(()) }
/// async fn work(lead: Leadership) -> Result<(), BoxError> {
///     while lead.is_valid() {
///         let answer = call_model().await?;
///         if lead.holds_lease() {
///             commit(answer, lead.fence()).await?;
///         }
///     }
///     Ok(())
/// }
/// ```
///
/// A run of a [scheduled job](crate::guide::schedules#deploys) is never asked to stop: its handle
/// stays valid until the lease is lost, or the run times out.
///
/// # When it ends
/// If the lease is not renewed, a watchdog thread cancels [`token`](Self::token) and makes
/// [`lost`](Self::lost) return two margins before the lease ends, even if the elector's event loop
/// is blocked. A margin is 1/32 of the lease, between 1 and 50 ms. The watchdog cannot stop code: a
/// child task, thread or process must check the token, and no task runs on a runtime whose threads
/// are all blocked. `while_leader` also drops the work one margin before the lease ends, or as soon
/// after that as its task is polled.
#[derive(Clone)]
pub struct Leadership {
    pub(crate) session: Arc<Session>,
    pub(crate) handle: Arc<Handle>,
    /// Keeps the leadership alive; `None` in a non-owning handle.
    _owner: Option<Arc<OwnedSession>>,
    when: StartWhen,
}

debug_in_one_line!(Leadership, |it| group: it.session.who.group.as_str(), node: it.node().as_str(), fence: it.fence().get());

impl Leadership {
    pub(crate) fn non_owning(
        session: Arc<Session>,
        handle: Arc<Handle>,
        when: StartWhen,
    ) -> Leadership {
        Leadership { session, handle, _owner: None, when }
    }

    pub(super) fn owning(
        owner: Arc<OwnedSession>,
        handle: Arc<Handle>,
        when: StartWhen,
    ) -> Leadership {
        Leadership { session: owner.session().clone(), handle, _owner: Some(owner), when }
    }

    /// Whether this node may start another step as leader. **This is the recommended check.** Its
    /// lease still runs by its own clock, and it is not giving up leadership. Sends no messages,
    /// and costs a few nanoseconds.
    ///
    /// It is `false` once a shutdown, resignation or transfer asks the work to stop. A job that is
    /// already running checks [`Leadership::holds_lease`] before it commits.
    ///
    /// Once `false`, it stays so. Work that began at [`StartWhen::Elected`] may get `true` while a
    /// former leader's lease still runs: see [`Leadership::is_exclusive`].
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.session.holds(self.session.lease.now())
    }

    /// Use this instead of [`is_valid`](Self::is_valid) before the effect of a step that has
    /// already begun. It stays `true` when the work is asked to stop, and sends no messages.
    ///
    /// While it is `true`, no successor is exclusive. It becomes `false` when the lease lapses, the
    /// term ends, the drain limit passes, or the work ends. The first `false` is final.
    ///
    /// The process can pause between this check and a write, so send [`Leadership::fence`] with the
    /// write. With [`StartWhen::Elected`] the fence is the only protection: a former leader may
    /// still hold its lease, and a successor may begin its work before it is exclusive, while this
    /// is still `true`.
    #[must_use]
    pub fn holds_lease(&self) -> bool {
        self.session.holds_lease()
    }

    /// The fencing token of this leadership.
    #[must_use]
    pub fn fence(&self) -> Fence {
        let Session { who, lease, .. } = &*self.session;
        Fence::new(who.cluster.as_str(), who.group.as_str(), lease.term)
    }

    /// The member that holds this leadership.
    #[must_use]
    pub fn node(&self) -> &NodeId {
        &self.session.who.node
    }

    /// Waits until this node loses leadership or begins to give it up (by a shutdown, resignation
    /// or transfer), and returns the cause. Returns at once if that has already happened. The lease
    /// may still be held then: [`Leadership::lease_lost`] waits for its end.
    ///
    /// Each poll reads the clock. So in a biased `select!` that names this first, no other branch
    /// runs once the lease has run out, even right after a pause of the process.
    ///
    /// # Cancel safety
    /// Cancel safe: it only waits.
    pub async fn lost(&self) -> LossCause {
        self.session.stop_requested().await
    }

    /// Use this instead of [`lost`](Self::lost) to abort a step that can no longer commit.
    ///
    /// Waits until [`Leadership::holds_lease`] is `false`, and returns why. A request to stop does
    /// not end this wait. Like `lost`, it reads the clock at each poll.
    ///
    /// At the drain limit [`Elector::while_leader`](super::Elector::while_leader) drops the work
    /// without polling it again, so only other tasks see [`LossCause::DrainLimit`].
    ///
    /// # Cancel safety
    /// Cancel safe: it only waits.
    pub async fn lease_lost(&self) -> LossCause {
        self.session.lease_lost().await
    }

    /// Sleeps for `duration`, or returns an error as soon as leadership is lost or being given up.
    ///
    /// Sleeping does not count as progress: keep it shorter than a
    /// [`work_timeout`](super::ElectorBuilder::work_timeout). A sleep does not survive a handover,
    /// so for periodic work use a [scheduled job](crate::guide::schedules).
    ///
    /// # Errors
    /// [`LossCause`] if [`Leadership::is_valid`] is `false`. Work that returns this error with `?`
    /// has ended cleanly, and runs again when this node next leads.
    ///
    /// # Cancel safety
    /// Cancel safe, but a new call sleeps for the whole duration again. In a loop with `select!`,
    /// use a [`ticker`](Self::ticker).
    pub async fn sleep(&self, duration: Duration) -> Result<(), LossCause> {
        self.sleep_until(self.now() + duration).await
    }

    /// Links an application's `tracing` span to the election behind this leadership, as
    /// `authorized_by`.
    ///
    /// Call it once for the span of each operation, before or while the span runs. It does not
    /// start the span, so that `set_parent` may follow. The span then names the leader
    /// (`raft.node.id`), its fence (`raft.fence`) and its election (`raft.election.id`), and
    /// repeats the link's trace in `raft.link.authorized_by`, for viewers that do not show links.
    ///
    /// If `while_leader` drops the work while the span is open, the span gets an error status and
    /// `error.type` `work_dropped`.
    ///
    /// Under `telemetry::init` or `telemetry::tracer_provider`, the spans of the work have these
    /// attributes without this call, and its root spans the link.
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
    /// Returns whether the span has the link, which needs the `tracing-opentelemetry` layer. If
    /// that is missing, a log line says so once.
    #[cfg(feature = "telemetry")]
    pub fn link(&self, span: &tracing::Span) -> crate::telemetry::LinkOutcome {
        let Session { who, lease, open_spans, .. } = &*self.session;
        open_spans.add(span);
        crate::telemetry::link(span, lease.election(), who, lease.term)
    }

    /// Reports progress for [`ElectorBuilder::work_timeout`](super::ElectorBuilder::work_timeout),
    /// for example once for each operation. Costs a few nanoseconds, and never waits. Each
    /// `while_leader` or `campaign` call is timed separately. Even without a timeout, `hustings why`
    /// uses these reports to tell working from merely running.
    pub fn alive(&self) {
        self.session.record_progress();
    }

    /// Sets the member's [status text](super::Elector::set_status), which lasts until the code that
    /// runs under this leadership ends. A call after that has no effect.
    ///
    /// # Errors
    /// [`StatusError`] if the text is too long or the elector has stopped; the status is unchanged.
    pub fn set_status(&self, status: impl AsRef<str>) -> Result<(), StatusError> {
        let command = Command::set_status(status.as_ref(), Some(self.session.id()))?;
        // The status would outlast this work, if other work still leads.
        let has_ended = self.session.parent.as_ref().unwrap_or(&self.session).has_ended();
        let command = if has_ended { Command::Work(Message::Changed) } else { command };
        if self.handle.send(command) { Ok(()) } else { Err(StatusError::Stopped) }
    }

    /// Use this instead of [`is_valid`](Self::is_valid) in work that starts at
    /// [`StartWhen::Elected`].
    ///
    /// Whether this node is the only leader right now: the leadership is valid, and the leases of
    /// all former leaders have ended. `false` once the work is asked to stop.
    #[must_use]
    pub fn is_exclusive(&self) -> bool {
        let now = self.session.lease.now();
        self.session.lease.has_begun(now) && self.session.holds(now)
    }

    /// Returns the start condition that this leadership waited for.
    #[must_use]
    pub fn started_when(&self) -> StartWhen {
        self.when
    }

    /// Use this instead of [`is_valid`](Self::is_valid) to give a call a deadline.
    ///
    /// The end of the lease unless it is renewed, on the clock of
    /// [`clock::now`](crate::clock::now); [`Time::ZERO`] once leadership is lost or the work is
    /// asked to stop.
    ///
    /// It is never later than the work could be cut off: by a lapse of the lease, by the
    /// `drain_limit` of a handover, by `finish_within` for a request, or by its `timeout` for an
    /// attempt of a job.
    ///
    /// The time may move backwards between calls, because a membership change alters which voters
    /// form the quorum. So call this just before each operation, and do not store the result.
    #[must_use]
    pub fn valid_until(&self) -> Time {
        self.session.valid_until()
    }

    /// Use this instead of [`is_valid`](Self::is_valid) if you cannot trust this host's clock.
    ///
    /// Confirms with a quorum that this node still leads. Takes one round trip.
    ///
    /// # Errors
    /// [`LossCause`]; this node does not lead, or the work was asked to stop. To commit a job
    /// after that, check [`Leadership::holds_lease`].
    ///
    /// # Cancel safety
    /// Cancel safe: it changes nothing.
    pub async fn verify(&self) -> Result<(), LossCause> {
        self.check()?;

        let (caller, answer) = Caller::new();
        let on_handover = self.session.on_handover;
        self.handle.send(Command::Verify { term: self.session.lease.term, on_handover, caller });

        let verdict = tokio::select! {
            biased;
            cause = self.lost() => Err(cause),
            answer = answer => answer.unwrap_or(Err(LossCause::Stopped)),
        };
        verdict.map_err(|cause| self.session.stop_cause().unwrap_or(cause))
    }

    pub(super) async fn sleep_until(&self, at: Time) -> Result<(), LossCause> {
        self.check()?;
        self.session.check_sleep(at);

        if at <= self.now() {
            // Yield, so that the task of a loop that never waits can see a signal or drop the work.
            tokio::task::yield_now().await;
        } else {
            tokio::select! {
                biased;
                cause = self.lost() => return Err(cause),
                () = watchdog::until(at, self.session.lease.clock()) => {}
            }
        }

        self.check()
    }

    pub(super) fn now(&self) -> Time {
        self.session.lease.now()
    }

    fn check(&self) -> Result<(), LossCause> {
        if self.is_valid() { Ok(()) } else { Err(self.loss_cause()) }
    }

    /// Use this instead of [`lost`](Self::lost) in code that should not have the leadership itself.
    ///
    /// Returns a token that is cancelled when leadership is lost or the work is asked to stop.
    #[must_use]
    pub fn token(&self) -> CancelToken {
        CancelToken(self.session.clone())
    }

    /// The trace context of the election behind this leadership. It is invalid without telemetry,
    /// and can be invalid if the observers were stalled during the election.
    #[must_use]
    pub fn election_context(&self) -> TraceContext {
        self.session.lease.election()
    }

    #[cfg(feature = "agent")]
    pub(crate) fn takeover(&self) -> &crate::member::work::takeover::Takeover {
        &self.session.lease.takeover
    }

    /// Returns why the leadership ended. Meaningful only once it is invalid.
    pub(crate) fn loss_cause(&self) -> LossCause {
        self.session.stop_cause().unwrap_or(LossCause::LeaseLapsed)
    }

    /// Gives up leadership without waiting: every clone becomes invalid, and the cancellation token
    /// fires. The node steps down once its work has ended, or the last clone of the handle from
    /// `Elector::campaign` is dropped. The guard of a request stays valid until the other jobs have
    /// ended, as in any handover.
    ///
    /// If the work then returns `Ok`, `while_leader` runs it again when this node next leads.
    pub fn resign(&self) {
        self.session.resign(HandoverReason::Request);
    }

    /// Reports that the work has failed, and drops this handle. Use it with
    /// [`Elector::campaign`](super::Elector::campaign); under `while_leader`, return the error.
    ///
    /// Once the last clone is dropped, the [failure](crate::guide::work#failures) is recorded and
    /// the next willing member takes over. The error's text appears in the log, the journal, spans
    /// and the member's status.
    ///
    /// This takes a message, and formats it with `{:#}`, which includes the causes of an
    /// `anyhow::Error`. For any other error, use [`fail_with`](Leadership::fail_with).
    pub fn fail(self, error: impl std::fmt::Display) {
        self.end(WorkEnd::Failed(WorkFailure::of_error(format_args!("{error:#}"))));
    }

    /// Like [`fail`](Leadership::fail), and also records the error's chain of sources.
    pub fn fail_with(self, error: impl Into<super::BoxError>) {
        self.end(WorkEnd::Failed(WorkFailure::with_causes(&*error.into())));
    }

    /// Reports how the work ended, and drops this handle. For `hustings run`; not part of the API.
    pub(crate) fn end(self, end: WorkEnd) {
        match end {
            WorkEnd::Killed => drop(record_kill(&self.session)),
            end => self.session.set_work_end(end),
        }
    }

    /// Records a stored attempt that has no outcome, so that `hustings why` can name its task.
    #[cfg(feature = "agent")]
    pub(crate) fn report_lost_step(&self, task: &str, step: &str, attempt: u32, gave_up: bool) {
        let max = crate::observe::observer::STATUS_LEN_MAX;
        let task = crate::raft::types::truncated(task, max).to_owned();
        let step = crate::raft::types::truncated(step, max).to_owned();
        let attempt = attempt.into();
        self.session.report(crate::observe::reports::StepLost { step, task, attempt, gave_up });
    }

    /// Reports news of work in another process. For `hustings run`; not part of the API.
    pub(crate) fn report_work(&self, event: WorkEvent) {
        self.session.record(event);
    }

    /// The start and the description of a hang whose handover is deferred. For `hustings run`; not
    /// part of the API.
    #[must_use]
    pub(crate) fn hang(&self) -> Option<(Time, WorkFailure)> {
        self.session.hang()
    }

    /// The end of the lease, which is still renewed while the work drains; `None` once it is lost.
    /// For `hustings run`; not part of the API.
    #[must_use]
    pub(crate) fn lease_end(&self) -> Option<Time> {
        // Read the end first, so that it cannot come from a renewal after the loss.
        let end = self.session.lease.end();
        self.holds_lease().then_some(end)
    }

    /// Transfers leadership to `to`, or with `None` to the most suitable voter in contact. Begins
    /// at once, even if not awaited. The span `raft.transfer` links to the caller's current span.
    ///
    /// The transfer asks the work to stop, and waits until it has. Awaited inside that work, this
    /// returns [`TransferError::AfterThisWork`] once the transfer is certain: the work should then
    /// return, and `while_leader` runs it again when this node next leads. After a refusal, the
    /// work goes on. The guard of a request counts as that work, in any task.
    ///
    /// Do not await this in a task that the work waits for, or while you hold the handle from
    /// [`Elector::campaign`](super::Elector::campaign): it would block until `drain_limit` passes.
    ///
    /// # Errors
    /// [`TransferError`]; each variant documents whether this node still leads.
    ///
    /// # Cancel safety
    /// Not cancel safe: the transfer goes on without this future.
    pub fn transfer_to(
        &self,
        to: Option<NodeId>,
    ) -> impl Future<Output = Result<TransferDone, TransferError>> + Send + use<> {
        let (caller, outcome) = Caller::new();
        let term = Some(self.session.lease.term);
        let context = super::caller_context();
        let reason = HandoverReason::Request;
        self.session.lease.begin_command();
        let transfer = Transfer { term, to, reason, spares_runs: false, context, caller };
        self.handle.send(Command::Transfer(transfer));

        let session = self.session.clone();
        async move {
            let outcome =
                super::transfer_outcome::await_transfer(current::of_lease(&session), outcome).await;
            session.lease.end_command();
            outcome
        }
    }
}
