//! The API for services: an [`Elector`] takes part in the election, and a [`Leadership`] permits
//! work.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use hustings::elector::Elector;
//!
//! let elector = Elector::builder()
//!     .cluster("planner")
//!     .node("planner-0")
//!     .listen("0.0.0.0:7300")
//!     .peers([("planner-0", "planner-0:7300"), ("planner-1", "planner-1:7300"), ("planner-2", "planner-2:7300")])
//!     .insecure()
//!     .data_dir("/var/lib/planner")
//!     .start()
//!     .await?;
//!
//! // The main loop of a service. When it returns, this member has left.
//! let asked_to_stop = tokio::signal::ctrl_c();
//! elector
//!     .while_leader_until(asked_to_stop, |lead| async move {
//!         while lead.is_valid() {
//!             // Act, and send `lead.fence()` with every write.
//! #           tokio::task::yield_now().await;
//!         }
//!         Ok(())
//!     })
//!     .await?;
//! # Ok(())
//! # }
//! ```

mod autopilot;
mod builder;
pub(crate) mod carrier;
mod current_work;
mod drain;
mod fence;
pub(crate) mod gate;
mod groups;
mod leadership;
mod orders;
mod readiness;
mod statefulset;
mod status;
mod ticker;
mod work;

use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;

#[doc(hidden)]
pub use crate::driver::WorkEnd;
pub use crate::driver::{
    BoxError, Cause, Events, GiveUp, LeadError, LossCause, MembershipError, OnStall, ProclaimError,
    RETRY_MAX, RETRY_MIN, ResignError, StartError, StartWhen, StatusError, TransferDone,
    TransferError, View, ViewWatch,
};
pub use crate::message::Willingness;
pub use crate::transport::{Health, HealthWatch, Unready};
pub use autopilot::REMOVE_AFTER;
pub use builder::{DRAIN_LIMIT, ElectorBuilder, FORMER_LIFE_MAX, HEARTBEATS_PER_TRACE};
pub use carrier::{Carrier, CarrierError};
#[cfg(feature = "agent")]
pub(crate) use current_work::fail_if_dropped;
pub use drain::{DrainDone, DrainError};
pub use fence::{FENCE_JUMP_MAX, FENCE_WAIT_MAX, Fence};
pub use gate::{Entered, FenceGate, FenceRefusal, OutdatedFence, Passing};
pub use groups::balance;
pub use leadership::{CancelToken, Leadership};
pub use readiness::Readiness;
pub use ticker::Ticker;
pub use work::FAREWELL_MAX;
#[cfg(feature = "agent")]
pub(crate) use work::catch_panic;

pub use crate::observer::condition::{Condition, ConditionKind, PeerCause, PeerState};
pub use crate::observer::{
    CollectiveState, DiskState, MemberState, STATUS_LEN_MAX, WorkFailure, WorkState,
};
#[cfg(feature = "telemetry")]
pub use crate::telemetry::LinkOutcome;

use crate::clock::Clock;
use crate::driver::{Caller, Command, Delivery, Guard, Handle, OwnedSession, Session, Transfer};
use crate::event::{Change, Role};
use crate::message::{Reply, Request};
use crate::observer::HandoverReason;
use crate::observer::explain::{ElectionSummary, Recent};
use crate::record::{Member, PROCLAIMED_LEN_MAX};
use crate::transport::HandleError;
use crate::types::{GroupId, NodeId, Term, TraceContext};

/// A handle to a running member of one group. Clones refer to the same member.
///
/// Dropping the last clone without [`Elector::shutdown`] resigns and leaves in the background; it
/// never blocks. If the process exits before that is done, the successor waits for the whole lease.
///
/// # How long calls take
/// | call | returns at the latest |
/// |---|---|
/// | [`campaign`](Elector::campaign), [`while_leader`](Elector::while_leader) | when this node has been elected, and the work has ended |
/// | [`resign`](Elector::resign), [`transfer_to`](Elector::transfer_to) | two election timeouts after the work has ended, or the drain limit has passed |
/// | [`proclaim`](Elector::proclaim), [`remove_member`](Elector::remove_member) | when a quorum has it on disk, or leadership has ended |
/// | [`add_member`](Elector::add_member) | the same, once the newcomer has caught up, for which it has ten election timeouts |
/// | [`Leadership::verify`] | after a round trip, or when leadership is lost |
/// | [`shutdown`](Elector::shutdown) | five seconds after the drain limit and two election timeouts |
///
/// The driver answers these calls. While it is blocked, for example by a custom transport, they
/// wait for it ([`Elector::health`] is `Stalled` then). Once it has ended, for whatever reason,
/// each returns at once with an error that the elector has stopped.
#[derive(Debug, Clone)]
pub struct Elector {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    handle: Handle,
    group: GroupId,
    recent: Recent,
    /// What the status says of the telemetry, unless a `Spans` reports.
    telemetry: crate::status::TelemetryStatus,
    start_when: StartWhen,
    /// How long work may go without a sign of life, and what happens then.
    work_timeout: Option<(Duration, OnStall)>,
    clock: Clock,
    /// This member was asked to leave.
    leaves: AtomicBool,
    /// Whether anybody may speak for a member.
    insecure: bool,
    /// Every group of this member, this one included.
    all_groups: Arc<[Handle]>,
    is_witness: bool,
    drain_limit: Duration,
    /// The work that began last.
    session: Mutex<Weak<Session>>,
}

/// A leader, as known to this node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Leader {
    /// The leader's name.
    pub node: NodeId,
    /// The term in which it leads.
    pub term: Term,
    /// The value that the leader set with [`ElectorBuilder::advertise`].
    pub advertised: Option<String>,
}

/// A call that waits for leadership.
struct Waiting<'a> {
    handle: &'a Handle,
    delivery: Option<oneshot::Receiver<Delivery>>,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        // Closed first, so that the driver finds the call gone.
        if self.delivery.take().is_some() {
            self.handle.send(Command::WaiterGone);
        }
    }
}

impl Shared {
    /// Whether this member was asked to leave.
    fn leaves(&self) -> bool {
        self.leaves.load(Ordering::Relaxed)
    }

    fn set_session(&self, session: &Arc<Session>) {
        *self.session.lock().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(session);
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        let view = self.handle.view.borrow().clone();
        if view.role == Role::Leader && !self.leaves() {
            let (group, node, term) = (self.group.clone(), self.handle.node.clone(), view.term.0);
            crate::logging::promptly(move || {
                tracing::warn!(
                    target: "hustings::election", %group, %node, term,
                    "the last handle of a leader was dropped: it resigns in the background. If the process exits first, \
                     the next leader must wait for the lease to expire: await `shutdown` or `while_leader_until` first"
                );
            });
        }
        self.handle.send(Command::Shutdown);
    }
}

impl Elector {
    /// Returns a builder for a member.
    pub fn builder() -> ElectorBuilder {
        ElectorBuilder::new()
    }

    /// The group in which this member votes.
    #[must_use]
    pub fn group(&self) -> &GroupId {
        &self.shared.group
    }

    /// Returns this node's current view of its group: leader, term and role.
    #[must_use]
    pub fn view(&self) -> View {
        self.shared.handle.view.borrow().clone()
    }

    /// Returns the known leader and its advertised value, for example to redirect clients.
    /// `None` while none is known.
    ///
    /// After a pause of the process this can be a former leader, this node included, until the first
    /// messages are handled.
    #[must_use]
    pub fn leader(&self) -> Option<Leader> {
        let view = self.view();
        let advertised = view.advertised.as_deref().map(str::to_owned);
        Some(Leader { node: view.leader?, term: view.term, advertised })
    }

    /// Returns the leadership of the running work, for code outside the work, such as HTTP
    /// handlers. `None` if no work runs here, and once the work is asked to stop: a handler in
    /// progress keeps its value, and checks [`Leadership::holds_lease`] before it commits.
    ///
    /// Like the handle that the work has, it does not keep the leadership alive.
    #[must_use]
    pub fn leadership(&self) -> Option<Leadership> {
        let session = self.shared.session.lock().unwrap_or_else(PoisonError::into_inner).upgrade();
        let leadership = Leadership::view(session?, self.shared.start_when);
        leadership.is_valid().then_some(leadership)
    }

    /// The state of this member's work: see [the lifecycle](crate::guide::work).
    #[must_use]
    pub fn work_state(&self) -> WorkState {
        self.shared.handle.gauges.running_work().summary().state
    }

    /// Watches this node's view, beginning with the latest. A slow reader skips views, and never
    /// delays the node.
    #[must_use]
    pub fn watch(&self) -> ViewWatch {
        ViewWatch::new(self.shared.handle.view.clone())
    }

    /// Streams the events from now on. A reader more than 1,024 events behind loses the oldest;
    /// [`Events::dropped`] counts them.
    #[must_use]
    pub fn events(&self) -> Events {
        Events::from_weak(&self.shared.handle.events)
    }

    /// Returns the recent elections as this node saw them, oldest first, with each request, reply
    /// and reason.
    #[must_use]
    pub fn explain(&self) -> Vec<ElectionSummary> {
        self.shared.recent.elections(&self.shared.group)
    }

    /// Waits until this node leads, and returns its leadership: by default once no other node can
    /// lead ([`StartWhen::Exclusive`]).
    ///
    /// A member is willing to lead while a call waits for leadership or works under it. One that is
    /// not still votes, campaigns last, and hands leadership to a member that is willing. Dropping
    /// this future cancels the call.
    ///
    /// Dropping the returned leadership resigns in the background. If the work has failed, call
    /// [`Leadership::fail`] instead. A program that is about to end should await
    /// [`Elector::shutdown`] first.
    ///
    /// This forces no election; [`Elector::campaign_now`] does. Calls that overlap share one
    /// leadership. Once the work of a term has ended, a new call waits for the next term.
    ///
    /// # Errors
    /// [`LeadError::Stopped`].
    pub async fn campaign(&self) -> Result<Leadership, LeadError> {
        #[allow(deprecated)]
        self.campaign_when(self.shared.start_when).await
    }

    /// Like [`campaign`](Self::campaign), with the start condition given for this call.
    #[deprecated(note = "use `ElectorBuilder::start_when` and `campaign`")]
    pub async fn campaign_when(&self, when: StartWhen) -> Result<Leadership, LeadError> {
        let guard = self.guard(when).await?;
        let hold = OwnedSession::of_handles(&self.shared.handle, guard, self.shared.work_timeout);
        self.shared.set_session(hold.session());
        Ok(Leadership::held(hold, when))
    }

    /// The guard of a leadership that lasts. A drop of this future leaves it to the next one who
    /// waits.
    async fn guard(&self, when: StartWhen) -> Result<Arc<Guard>, LeadError> {
        loop {
            let guard = self.delivered(when).await?;
            // Where the runtime was blocked, leadership may have been lost on its way here: the
            // next one is waited for.
            if guard.lease.holds(guard.lease.now()) {
                return Ok(guard);
            }
        }
    }

    async fn delivered(&self, when: StartWhen) -> Result<Arc<Guard>, LeadError> {
        let (caller, delivery) = Caller::new();
        self.shared.handle.send(Command::Lead { when, caller });
        // A call that is dropped while it waits makes this member willing no longer: the driver has
        // to know.
        let mut waiting = Waiting { handle: &self.shared.handle, delivery: Some(delivery) };
        let delivered = match &mut waiting.delivery {
            Some(delivery) => delivery.await,
            None => return Err(LeadError::Stopped),
        };
        waiting.delivery = None;
        let delivered = delivered.map_err(|_| LeadError::Stopped)?;
        delivered.introduced().await;
        delivered.accept().ok_or(LeadError::Stopped)
    }

    /// Makes this node campaign at once, instead of when its election timeout ends. Does not wait
    /// for the outcome.
    ///
    /// Voters that hear a leader refuse, with a reason that [`Elector::explain`] shows, and this
    /// node follows that leader again at its next heartbeat. Nothing happens if it leads, campaigns
    /// already, has no vote, is drained or is a witness. To move leadership, call
    /// [`Elector::transfer_to`] on the leader. In the trace, the election links to the caller's
    /// current span.
    ///
    /// # Errors
    /// [`LeadError::Stopped`].
    pub fn campaign_now(&self) -> Result<(), LeadError> {
        match self.shared.handle.send(Command::Campaign { context: caller_context() }) {
            true => Ok(()),
            false => Err(LeadError::Stopped),
        }
    }

    /// Runs `work` whenever this node leads, until it returns while leading.
    ///
    /// The work runs in the caller's task, and needs to be neither `Send` nor `'static`. It begins
    /// once this node may lead. When leadership is lost or given up, its [`Leadership::token`] is
    /// cancelled. If it has not returned shortly before the lease ends, or at the drain limit, it
    /// is dropped. Then the node steps down, and the call waits again. The work of one term always
    /// ends before that of the next begins. Dropping this future, or a panic in the work, drops the
    /// work first and then resigns. After a panic the member is not ready
    /// ([`Unready::WorkPanicked`]) until a call waits for leadership again.
    ///
    /// Dropped work is logged at `WARN` and recorded for `hustings why`. Its open spans get an error
    /// status: those given to `Leadership::link`, and those of `hustings::agent` that the work's own
    /// task made. [`Leadership`] shows how a job finishes and commits during a shutdown.
    ///
    /// A future that blocks its thread cannot be dropped. In that case [`Leadership::is_valid`] is
    /// `false`, the fence protects what the work writes, and the overrun is logged.
    ///
    /// If the work returns `Ok` while this node leads, it has finished: the node resigns, and this
    /// returns once the others have heard of that, or after [`FAREWELL_MAX`]. Work that has
    /// resigned or ordered a transfer has not finished. An error after leadership was lost is only
    /// logged, and the call waits again, unless it is [`GiveUp`]. An error while this node leads is
    /// a [failure](crate::guide::work#failures): the next willing member takes over.
    ///
    /// **After this has returned, the member is not willing to lead:** it votes, campaigns last,
    /// and hands leadership to any member that is willing. Call this again, or shut down.
    ///
    /// Every call that ends leadership waits for the work, and this future alone polls the work. So
    /// await [`Elector::shutdown`] beside this future (`join!`, or another task), never in its
    /// place. [`Elector::while_leader_until`] does that for you, and also restarts work that has
    /// failed.
    ///
    /// # Errors
    /// [`LeadError::Work`] with the error that the work returned while this node led, or with
    /// [`GiveUp`]; it has resigned. [`LeadError::Stopped`].
    pub async fn while_leader<F, Fut>(&self, work: F) -> Result<(), LeadError>
    where
        F: FnMut(Leadership) -> Fut,
        Fut: Future<Output = Result<(), BoxError>>,
    {
        work::while_leader(self, work).await
    }

    /// Runs `work` whenever this node leads, until `signal` completes: the main loop of a service.
    /// **When it returns, this member has left**, as after [`Elector::shutdown`], and the program
    /// may end.
    ///
    /// ```no_run
    /// # #[cfg(unix)]
    /// # async fn example(elector: hustings::elector::Elector) -> Result<(), Box<dyn std::error::Error>> {
    /// use tokio::signal::unix::{SignalKind, signal};
    ///
    /// let mut asked_to_stop = signal(SignalKind::terminate())?;
    /// elector
    ///     .while_leader_until(asked_to_stop.recv(), |lead| async move {
    ///         while lead.is_valid() {
    ///             // Act, and send `lead.fence()` with every write.
    /// #           tokio::task::yield_now().await;
    ///         }
    ///         Ok(())
    ///     })
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// `signal` is any future. When it completes, the work is asked to end, and polled until it
    /// has; then leadership is handed over, and the member leaves. The result is `Ok`, unless the
    /// work returns [`GiveUp`]. Run everything else, such as an HTTP server, in tasks of its own,
    /// until this has returned.
    ///
    /// The work runs as under [`Elector::while_leader`]. If it fails while this node leads, the
    /// error is logged at `WARN`, and the work starts again on the next willing member, with a
    /// backoff from [`RETRY_MIN`] to [`RETRY_MAX`] while failures repeat.
    /// Work that should not begin again returns [`GiveUp`];
    /// work that returns `Ok` has finished. In both cases this member leaves and stops voting. It
    /// also leaves before a panic of the work continues in the caller.
    ///
    /// # Errors
    /// [`LeadError::Work`] with the error inside of [`GiveUp`]; [`LeadError::Stopped`] if the
    /// elector has stopped by itself, as it does when another process runs on a copy of its disk.
    /// Either way this member has left.
    pub async fn while_leader_until<S, F, Fut>(&self, signal: S, work: F) -> Result<(), LeadError>
    where
        S: Future,
        F: FnMut(Leadership) -> Fut,
        Fut: Future<Output = Result<(), BoxError>>,
    {
        work::while_leader_until(self, signal, work).await
    }

    /// Gives up leadership: asks the work to end, waits until it has, and resigns. Returns once the
    /// other members are notified: at the latest after the drain limit, two election timeouts and
    /// [`FAREWELL_MAX`].
    ///
    /// Inside the work of [`Elector::while_leader`] it does not wait for that work, but returns at
    /// once. A spawned task counts as outside: do not let the work wait for a task that awaits
    /// this, or both wait until the drain limit.
    ///
    /// # Errors
    /// [`ResignError::NotLeader`] at once if this node does not lead;
    /// [`ResignError::AfterThisWork`] inside the work, which should return now.
    pub async fn resign(&self) -> Result<(), ResignError> {
        let (caller, outcome) = Caller::new();
        self.shared.handle.send(Command::Resign { term: None, caller: Some(caller) });
        match leadership::unless_taken(current_work::of(&self.shared.handle), outcome).await {
            None => Err(ResignError::AfterThisWork),
            Some(Ok(resigned)) => {
                resigned?;
                work::farewell(self, None).await;
                Ok(())
            }
            Some(Err(_)) => Err(ResignError::Stopped),
        }
    }

    /// Hands leadership to `to`, or to the best successor, once the work has ended. Returns when
    /// the successor leads. In the trace, `raft.transfer` links to the caller's current span. A
    /// drained member or a witness is no successor.
    ///
    /// # Errors
    /// [`TransferError::NotLeader`] at once if this node does not lead;
    /// [`TransferError::AfterThisWork`] at once inside the work of [`Elector::while_leader`]. The
    /// other variants document whether this node still leads.
    pub async fn transfer_to(&self, to: Option<NodeId>) -> Result<TransferDone, TransferError> {
        self.transfer_for(to, HandoverReason::Request).await
    }

    async fn transfer_for(
        &self,
        to: Option<NodeId>,
        reason: HandoverReason,
    ) -> Result<TransferDone, TransferError> {
        let (caller, outcome) = Caller::new();
        let transfer = Transfer { term: None, to, reason, context: caller_context(), caller };
        self.shared.handle.send(Command::Transfer(transfer));
        leadership::transferred(current_work::of(&self.shared.handle), outcome).await
    }

    /// Replaces the value that every member stores, at most 64 KiB. Returns once a quorum has it on
    /// disk.
    ///
    /// If several values are proclaimed at once, only the newest is sure to be kept.
    ///
    /// # Errors
    /// [`ProclaimError`]; each variant documents whether the value may still be committed.
    pub async fn proclaim(&self, value: impl Into<Bytes>) -> Result<(), ProclaimError> {
        let value = value.into();
        if value.len() > PROCLAIMED_LEN_MAX {
            return Err(ProclaimError::TooLong { len: value.len(), max: PROCLAIMED_LEN_MAX });
        }
        let (caller, outcome) = Caller::new();
        self.shared.handle.send(Command::Proclaim { value, caller });
        outcome.await.unwrap_or(Err(ProclaimError::Stopped))
    }

    /// The newest proclaimed value that is known to be committed. `None` while none is known, as
    /// after a restart, and after an empty value.
    #[must_use]
    pub fn proclaimed(&self) -> Option<Bytes> {
        self.shared.handle.proclaimed.borrow().clone().filter(|value| !value.is_empty())
    }

    /// Adds a voter, reached at `address` (`host:port`; a transport that knows the addresses
    /// ignores it). Returns once it is a voter, and a quorum of the new voters has that on disk.
    ///
    /// Call this on the leader, for a node that runs or will soon run with
    /// [`ElectorBuilder::join_existing`]. The leader contacts it, makes it a member without a vote,
    /// and a voter once it has caught up. Only one change runs at a time (dissertation §4). It
    /// changes this group only.
    ///
    /// For a node that is a member already, this changes its address, in all groups. The member must
    /// answer at the new address; otherwise nothing is changed.
    ///
    /// The gRPC transport passes the address on to all members. Each stores it, and prefers it to an
    /// older address among its [`peers`](ElectorBuilder::peers).
    ///
    /// # Errors
    /// [`MembershipError`]; each variant documents what was changed.
    pub async fn add_member(
        &self,
        node: NodeId,
        address: impl Into<String>,
    ) -> Result<(), MembershipError> {
        self.shared.handle.change_members(Change::Add, node, Some(address.into())).await
    }

    /// Removes a member. To remove the leader, call [`Elector::transfer_to`] first. Returns once a
    /// quorum of the remaining members has the change on disk. It changes this group only.
    ///
    /// A quorum of the remaining voters must first answer heartbeats that were sent after this call.
    /// If they do not within the longest election timeout, the removal is refused.
    ///
    /// The removed node reports that it is no member, and no longer campaigns; stop its process
    /// yourself. It may keep its disk, and be added again later.
    ///
    /// # Errors
    /// [`MembershipError`]; each variant documents what was changed.
    pub async fn remove_member(&self, node: NodeId) -> Result<(), MembershipError> {
        self.shared.handle.change_members(Change::Remove, node, None).await
    }

    /// Returns the members in the newest record known to be committed, sorted by name. Empty while
    /// none is known, as after a restart.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.shared.handle.members.borrow().clone()
    }

    /// Returns the role, term, record, disk and voter status of each member, as last seen here.
    /// `None` once the node has stopped.
    ///
    /// This sends no messages. On a leader the state is at most a heartbeat old; on a follower most
    /// of it is old or unknown, and marked as such ([`CollectiveState`]).
    pub async fn collective_state(&self) -> Option<CollectiveState> {
        self.shared.handle.ask(|caller| Command::CollectiveState { caller }).await
    }

    /// Sets a short status text of the application (`warming up`), at most [`STATUS_LEN_MAX`]
    /// bytes. An empty text removes it.
    ///
    /// It appears in this node's entry of [`Elector::collective_state`], here and within about a
    /// second on the leader, and when it changes in the event `raft.collective_state` of this node's
    /// trace, at most once a second. A drained member puts `[drained]` before it, and a witness
    /// `[witness]`.
    ///
    /// A status that is set inside the work of [`while_leader`](Elector::while_leader) ends with
    /// that work, and the one from before returns. In a task that the work has spawned, use
    /// [`Leadership::set_status`] for that.
    ///
    /// # Errors
    /// [`StatusError`]; the status is unchanged.
    pub fn set_status(&self, status: impl AsRef<str>) -> Result<(), StatusError> {
        let of_work = current_work::of(&self.shared.handle).map(|work| work.lease.term);
        match self.shared.handle.send(Command::set_status(status.as_ref(), of_work)?) {
            true => Ok(()),
            false => Err(StatusError::Stopped),
        }
    }

    /// Sets whether the application is healthy enough to lead. An unfit member votes, campaigns
    /// last, and hands leadership to a fit member that is willing, even while work runs, once both
    /// have been stable for the shortest election timeout. If there is no such member, it leads and
    /// works all the same. `why` is a short reason (`warming up`), at most [`STATUS_LEN_MAX`]
    /// bytes, for the log and the trace.
    ///
    /// A member is fit until you set otherwise. To keep work off a member even then, use
    /// [`Elector::drain`].
    ///
    /// # Errors
    /// [`StatusError`]; nothing has changed.
    pub fn set_fit(&self, fit: bool, why: impl AsRef<str>) -> Result<(), StatusError> {
        let why = why.as_ref();
        if why.len() > STATUS_LEN_MAX {
            return Err(StatusError::TooLong { len: why.len(), max: STATUS_LEN_MAX });
        }
        match self.shared.handle.send(Command::SetFit { fit, why: why.to_owned() }) {
            true => Ok(()),
            false => Err(StatusError::Stopped),
        }
    }

    /// Leaves the cluster: asks the work to end, waits for it while heartbeats go on, hands
    /// leadership over, stops listening, and releases the storage. Returns when all that is done.
    ///
    /// The work must still be polled meanwhile; otherwise this waits until the drain limit, and a
    /// log line says why. A `select!` between `while_leader` and a signal that calls this in its
    /// other branch does not poll it: use [`Elector::while_leader_until`].
    ///
    /// Work that does not end, and a pending write, delay this until the drain limit and two
    /// election timeouts at most. After that, connections and a write that hang have two seconds
    /// each, and are then abandoned: the storage stays locked for as long as its write hangs.
    ///
    /// Inside the work of [`Elector::while_leader`] this does not wait for that work, but returns
    /// at once. The work should return then; outside of it, [`Elector::stopped`] waits for the end.
    pub async fn shutdown(&self) {
        self.shared.leaves.store(true, Ordering::Relaxed);
        self.shared.handle.send(Command::Shutdown);
        if current_work::of(&self.shared.handle).is_some() {
            return;
        }
        self.stopped().await;
    }

    /// Waits until this elector has stopped, for whatever reason. The port and the storage are
    /// released then, unless other groups of the member use them
    /// ([`ElectorBuilder::start_groups`]).
    pub async fn stopped(&self) {
        self.shared.handle.ended.cancelled().await;
    }

    /// Answers a request that the application has received by a protocol of its own, such as HTTP
    /// or NATS.
    ///
    /// `peer` is the authenticated sender. `None` is refused unless [`ElectorBuilder::insecure`]
    /// was set, since one forged request can depose a leader.
    ///
    /// # Errors
    /// [`HandleError`]; there is no reply.
    pub async fn handle(
        &self,
        request: Request,
        context: TraceContext,
        peer: Option<NodeId>,
    ) -> Result<Reply, HandleError> {
        if peer.is_none() && !self.shared.insecure {
            return Err(HandleError::Unauthenticated);
        }
        self.shared.handle.inbox.handle(request, context, peer).await
    }

    /// Returns this member's health, whatever its role. For a liveness probe use
    /// [`Health::is_alive`], for a readiness probe [`Elector::readiness`].
    #[must_use]
    pub fn health(&self) -> Health {
        self.shared.handle.health.current()
    }

    /// Watches the health and the readiness of this member.
    #[must_use]
    pub fn watch_health(&self) -> HealthWatch {
        self.shared.handle.health.clone()
    }

    /// Returns the response to an HTTP readiness probe. The gRPC transport answers gRPC probes
    /// itself.
    #[must_use]
    pub fn readiness(&self) -> Readiness {
        let Shared { handle, group, clock, .. } = &*self.shared;
        Readiness::new(
            &handle.health,
            &handle.node,
            group,
            self.view(),
            self.leadership().is_some(),
        )
        .with_work(handle.gauges.running_work(), clock.now())
    }

    /// Returns the active conditions (lasting problems), as logged. Empty on a healthy member.
    #[must_use]
    pub fn conditions(&self) -> Vec<Condition> {
        self.shared.handle.conditions.borrow().clone()
    }

    /// Returns how late the driver's loop served its deadlines, as `(most recent, maximum)`.
    #[must_use]
    pub fn lag(&self) -> (Duration, Duration) {
        let lag = self.shared.handle.gauges.driver_gauges().lag();
        (lag.newest(), lag.largest())
    }
}

/// The trace context of the caller, if there is one.
fn caller_context() -> TraceContext {
    #[cfg(feature = "telemetry")]
    return crate::telemetry::caller();
    #[cfg(not(feature = "telemetry"))]
    TraceContext::NONE
}

/// The baggage of the caller, as a header's value; empty if there is none.
fn caller_baggage() -> String {
    #[cfg(feature = "telemetry")]
    return crate::telemetry::caller_baggage();
    #[cfg(not(feature = "telemetry"))]
    String::new()
}
