//! A member and its leadership: an [`Elector`] takes part in the election, and a [`Leadership`]
//! permits work. `Service` starts an elector for you. Without it, a member looks like this:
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
//!     .tolerate_pauses(std::time::Duration::from_secs(2))
//!     .start()
//!     .await?;
//!
//! // The main loop of a service. When it returns, this member has left.
//! let asked_to_stop = tokio::signal::ctrl_c();
//! elector
//!     .while_leader_until(asked_to_stop, |lead| async move {
//!         while lead.is_valid() {
//!             // Act, and send `lead.fence()` with every write.
//!             lead.sleep(std::time::Duration::from_secs(1)).await?;
//!         }
//!         Ok(())
//!     })
//!     .await?;
//! # Ok(())
//! # }
//! ```

mod admin;
mod admin_commands;
mod autopilot;
mod builder;
mod campaign;
pub(crate) mod carrier;
pub(crate) mod current_work;
mod drain;
mod fence;
pub(crate) mod gate;
mod groups;
mod handover;
#[cfg(feature = "jobs")]
pub(crate) mod job_orders;
pub(crate) mod leadership;
mod membership;
mod panicked;
mod readiness;
#[cfg(feature = "service")]
mod service;
mod sessions;
mod statefulset;
mod status;
mod ticker;
pub(crate) mod work;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

#[doc(hidden)]
pub use crate::member::driver::{ApplicationEvent, StopReason, WorkEnd, WorkEvent};
#[doc(no_inline)]
pub use crate::member::driver::{
    BoxError, Cause, Events, GiveUp, LeadError, LossCause, MembershipError, OnStall, ProclaimError,
    RETRY_MAX, RETRY_MIN, ResignError, StartError, StartWhen, StatusError, TransferDone,
    TransferError, View, ViewWatch,
};
#[doc(no_inline)]
pub use crate::net::transport::{Health, HealthWatch, Unready};
#[doc(no_inline)]
pub use crate::raft::message::Willingness;
pub use autopilot::REMOVE_AFTER;
pub use builder::{DRAIN_LIMIT, ElectorBuilder, FORMER_LIFE_MAX, HEARTBEATS_PER_TRACE};
pub use carrier::{Carrier, CarrierError};
#[cfg(feature = "agent")]
pub(crate) use current_work::fail_if_dropped;
pub use drain::{DrainDone, DrainError};
pub use fence::{FENCE_JUMP_MAX, FENCE_WAIT_MAX, Fence, FenceError, FencedResource};
pub use gate::{Entered, FenceGate, FenceRefusal, OutdatedFence, Passing};
pub use groups::balance;
pub use handover::FAREWELL_MAX;
pub use leadership::{CancelToken, Leadership};
pub use readiness::Readiness;
pub use ticker::Ticker;
#[cfg(feature = "agent")]
pub(crate) use work::catch_panic;

#[doc(no_inline)]
pub use crate::observe::observer::condition::{Condition, ConditionKind, PeerCause, PeerState};
#[doc(no_inline)]
pub use crate::observe::observer::{
    CollectiveState, DiskState, MemberState, STATUS_LEN_MAX, WorkFailure, WorkState,
};
#[cfg(feature = "telemetry")]
pub use crate::telemetry::LinkOutcome;

use crate::host::clock::Clock;
use crate::host::debug::debug_in_one_line;
use crate::host::sync::{Arc, OnceLock};
use crate::member::driver::{Command, Handle};
use crate::net::transport::HandleError;
use crate::observe::observer::explain::Recent;
#[cfg(feature = "service")]
use crate::observe::observer::journal;
use crate::raft::event::Role;
use crate::raft::message::{Reply, Request};
use crate::raft::types::{GroupId, NodeId, Term, TraceContext};

/// A handle to a running member of one election group. Clones refer to the same member.
///
/// Dropping the last clone without [`Elector::shutdown`] resigns and leaves in the background; it
/// never blocks. If the process exits before that is done, the successor waits for the whole lease.
///
/// # How long calls take
/// | call | returns at the latest |
/// |---|---|
/// | [`campaign`](Elector::campaign), [`while_leader`](Elector::while_leader) | when this node has been elected, and the work has ended |
/// | [`resign`](Elector::resign), [`transfer_to`](Elector::transfer_to) | two election timeouts after the work has ended, or the drain limit has passed; a transfer also waits for slow votes, for at most a minute |
/// | [`drain`](Elector::drain), [`undrain`](Elector::undrain) | after a disk write and up to three waits of two leases (at least 2 s) each; a drain also waits for the work |
/// | [`proclaim`](Elector::proclaim) | when a quorum has it on disk, when leadership has ended, or after a minute |
/// | [`remove_member`](Elector::remove_member) | when a quorum has it on disk, or leadership has ended |
/// | [`add_member`](Elector::add_member) | the same, once the newcomer has caught up, for which it has ten election timeouts |
/// | [`status`](Elector::status), [`collective_state`](Elector::collective_state) | at once |
/// | [`Leadership::verify`] | after a round trip, or when leadership is lost |
/// | [`shutdown`](Elector::shutdown) | five seconds after the drain limit and two election timeouts |
///
/// The member's event loop, the driver, answers these calls. While it is blocked, as by a custom
/// transport, they wait for it ([`Elector::health`] is `Stalled` then). Once it has ended, for
/// whatever reason, each returns at once with an error that the elector has stopped.
#[derive(Clone)]
pub struct Elector {
    shared: Arc<Shared>,
}

debug_in_one_line!(Elector, |it| group: it.group().as_str(), node: it.shared.handle.node.as_str());

/// The state that all clones of an [`Elector`] share. Dropping it shuts the group down.
#[derive(Debug)]
struct Shared {
    handle: Handle,
    group: GroupId,
    recent: Recent,
    /// The telemetry status to report, unless a `Spans` observer provides one.
    telemetry: crate::observe::status::TelemetryStatus,
    start_when: StartWhen,
    /// The work's stall timeout, and the action on a stall.
    work_timeout: Option<(Duration, OnStall)>,
    clock: Clock,
    is_leaving: AtomicBool,
    /// Whether `handle` accepts unauthenticated requests.
    insecure: bool,
    #[cfg(feature = "grpc")]
    admin_addresses: Option<builder::admin_port::AdminAddresses>,
    /// Every group of this member, this one included.
    all_groups: Arc<[Handle]>,
    is_witness: bool,
    drain_limit: Duration,
    sessions: sessions::Sessions,
    /// Set if a panic has ended the group. The member's port keeps it beyond the last handle.
    panicked: Arc<OnceLock<panicked::Panicked>>,
    #[cfg(feature = "service")]
    journal: Option<journal::Source>,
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

impl Shared {
    fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::Relaxed)
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        if std::thread::panicking() && !self.is_leaving() {
            let message = "it panicked while it held the last handle".to_owned();
            self.handle.send(Command::Shutdown(self.record_panic(message)));
            return;
        }

        let view = self.handle.view.borrow().clone();
        if view.role == Role::Leader && !self.is_leaving() {
            let group = self.group.clone();
            let node = self.handle.node.clone();
            let term = view.term.0;
            crate::host::logging::log_and_wait(move || {
                tracing::warn!(
                    target: "hustings::election", %group, %node, term,
                    "the last handle of a leader was dropped: it resigns in the background. If the process exits first, \
                     the next leader must wait for the lease to expire: await `shutdown` or `while_leader_until` first"
                );
            });
        }

        self.handle.send(Command::Shutdown(StopReason::Dropped));
    }
}

impl Elector {
    /// Use this instead of [`Settings`](crate::Settings) to configure a member in code, as for a
    /// custom transport.
    pub fn builder() -> ElectorBuilder {
        ElectorBuilder::new()
    }

    /// Returns the name of this elector's group.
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
    /// This is still this node while its work is stopping, so do not redirect to it then. After a
    /// process pause it may be a former leader, until messages arrive.
    #[must_use]
    pub fn leader(&self) -> Option<Leader> {
        let view = self.view();
        let advertised = view.advertised.as_deref().map(str::to_owned);
        Some(Leader { node: view.leader?, term: view.term, advertised })
    }

    /// Returns the leadership under which this node's work runs, for use outside it, as in HTTP
    /// handlers. Returns `None` if no work runs here, or it was asked to stop. A handler that
    /// already has the handle checks [`Leadership::holds_lease`] to commit.
    ///
    /// The returned handle does not keep the leadership alive. If several calls work at once, it
    /// ends with the work of the `Service`, or else with the newest of them.
    #[must_use]
    pub fn leadership(&self) -> Option<Leadership> {
        let session = self.shared.sessions.find(|session| session.holds(session.lease.now()))?;
        let leadership = Leadership::non_owning(session, self.shared.start_when);
        leadership.is_valid().then_some(leadership)
    }

    /// Use this instead of [`status`](Self::status) for only the [lifecycle
    /// state](crate::guide::work) of the work.
    #[must_use]
    pub fn work_state(&self) -> WorkState {
        self.shared.handle.gauges.running_work().summary().state
    }

    /// Returns a watch on this node's view of its leader, term and role, beginning with the latest.
    /// A slow reader skips views, and never delays the node.
    #[must_use]
    pub fn watch(&self) -> ViewWatch {
        ViewWatch::new(self.shared.handle.view.clone())
    }

    /// Streams this member's election events from now on. A reader more than 1,024 events behind
    /// loses the oldest; [`Events::dropped`] counts them.
    #[must_use]
    pub fn events(&self) -> Events {
        Events::from_weak(&self.shared.handle.events)
    }

    /// Stops this member: asks its work to end, waits for that while still sending heartbeats,
    /// hands over, closes the port, releases the storage, and then returns.
    ///
    /// A follower that the quorum needs stays while the leader's work is stopping, for at most its
    /// own drain limit. If that work is not asked to stop too, it leaves within a second.
    ///
    /// Keep polling the work meanwhile, or this call waits until the drain limit and logs why. A
    /// `select!` that calls `shutdown` in one branch no longer polls `while_leader` in the other:
    /// use [`Elector::while_leader_until`] instead.
    ///
    /// This call waits for the work and for a pending storage write for at most the drain limit
    /// plus two election timeouts. Open connections and a hung write then get two seconds each
    /// before they are abandoned. The storage stays locked for as long as its write hangs.
    ///
    /// If the work of [`Elector::while_leader`] itself calls this, the call returns at once, and
    /// the work should then return. Other code can wait for the end with [`Elector::stopped`].
    pub async fn shutdown(&self) {
        self.begin_shutdown(StopReason::Shutdown);

        // The shutdown waits for the work, so the work must not wait for the shutdown.
        if current_work::of(&self.shared.handle).is_some() {
            return;
        }
        self.stopped().await;
    }

    /// For `hustings run`, and not part of the API: requests the shutdown without waiting for it.
    /// The member records the first reason.
    #[doc(hidden)]
    pub fn begin_shutdown(&self, reason: StopReason) {
        self.shared.is_leaving.store(true, Ordering::Relaxed);
        self.shared.handle.send(Command::Shutdown(reason));
    }

    /// Waits until this elector has stopped, for whatever reason. The port and the storage are
    /// released then, unless other groups of the member use them
    /// ([`ElectorBuilder::start_groups`]).
    pub async fn stopped(&self) {
        self.shared.handle.ended.cancelled().await;
    }

    /// Returns the reply to another member's Raft `request`, which the application has received by
    /// a protocol of its own, such as HTTP or NATS. `context` is the trace context that came with
    /// it, or `TraceContext::NONE`.
    ///
    /// `peer` is the authenticated sender. `None` is refused unless [`ElectorBuilder::insecure`]
    /// was set, since one forged request can depose a leader.
    ///
    /// # Errors
    /// [`HandleError`] if the request was refused or dropped: there is no reply to send back.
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
}

/// Returns the trace context of the caller's current span.
fn caller_context() -> TraceContext {
    #[cfg(feature = "telemetry")]
    return crate::telemetry::caller();
    #[cfg(not(feature = "telemetry"))]
    TraceContext::NONE
}

/// Returns the caller's OpenTelemetry baggage as a header value; empty if there is none.
fn caller_baggage() -> String {
    #[cfg(feature = "telemetry")]
    return crate::telemetry::caller_baggage();
    #[cfg(not(feature = "telemetry"))]
    String::new()
}
