//! A member and its leadership: an [`Elector`] takes part in the election, and a [`Leadership`]
//! permits work. `Service` starts an elector for you. Without it, a member looks like this:
//!
//! ```no_run
//! # #[cfg(unix)]
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use hustings::elector::Elector;
//! use tokio::signal::unix::{SignalKind, signal};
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
//! // A deploy sends SIGTERM.
//! let mut terminate = signal(SignalKind::terminate())?;
//! let asked_to_stop = async {
//!     tokio::select! {
//!         _ = terminate.recv() => {}
//!         _ = tokio::signal::ctrl_c() => {}
//!     }
//! };
//!
//! // The main loop of a service. When it returns, this member has left.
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

// Rustdoc lists methods in the order of their modules, so those that a service uses come first.
mod transfer_outcome;
mod views;

mod lifetime;
mod status;
pub(crate) mod while_leader;

mod handover;
pub(crate) mod leadership;
mod readiness;
mod refusals;
mod ticker;

mod admin;
mod admin_commands;
mod autopilot;
mod builder;
mod campaign;
pub(crate) mod carrier;
mod drain;
mod fence;
mod fencing_token;
pub(crate) mod gate;
mod groups;
#[cfg(feature = "jobs")]
pub(crate) mod job_orders;
mod membership;
mod panicked;
#[cfg(feature = "jobs")]
pub(crate) mod request_gate;
#[cfg(feature = "service")]
mod service;
mod statefulset;

use std::sync::atomic::{AtomicBool, Ordering};

pub(crate) use crate::member::driver::StopReason;
#[doc(no_inline)]
pub use crate::member::driver::{
    Cause, Events, GiveUp, LeadError, MembershipError, ProclaimError, ResignError, StartError,
    StatusError, TransferDone, TransferError, View, ViewWatch,
};
pub use crate::member::driver::{DRAIN_LIMIT, HEARTBEATS_PER_TRACE};
#[doc(no_inline)]
pub use crate::member::work::backoff::{RETRY_MAX, RETRY_MIN};
#[cfg(feature = "service")]
pub(crate) use crate::member::work::news::ApplicationEvent;
#[doc(no_inline)]
pub use crate::member::work::{
    choices::OnStall, choices::StartWhen, loss_cause::LossCause, poll::BoxError,
};
#[doc(no_inline)]
pub use crate::net::transport::{Health, HealthWatch, Unready};
#[doc(no_inline)]
pub use crate::raft::message::Willingness;
pub use autopilot::REMOVE_AFTER;
pub use builder::{ElectorBuilder, FORMER_LIFE_MAX};
pub use carrier::{Carrier, CarrierError};
pub use drain::{DrainDone, DrainError};
pub use fence::{FenceError, FencedResource};
pub use fencing_token::{FENCE_JUMP_MAX, FENCE_WAIT_MAX, Fence};
pub use gate::{Entered, FenceGate, FenceRefusal, OutdatedFence, Passing};
pub use groups::balance;
pub use handover::FAREWELL_MAX;
pub use leadership::{CancelToken, Leadership};
pub use readiness::Readiness;
pub use ticker::Ticker;

#[doc(no_inline)]
pub use crate::observe::conditions::{Condition, ConditionKind, PeerCause, PeerState};
#[doc(no_inline)]
pub use crate::observe::observer::{CollectiveState, DiskState, MemberState, STATUS_LEN_MAX};
pub use crate::observe::work_state::{WorkFailure, WorkState};
#[cfg(feature = "telemetry")]
pub use crate::telemetry::LinkOutcome;

use crate::host::clock::Clock;
use crate::host::debug::debug_in_one_line;
use crate::host::sync::{Arc, OnceLock};
use crate::member::driver::{Command, Handle, Options};
use crate::member::work::open_sessions::Sessions;
use crate::net::transport::HandleError;
#[cfg(feature = "service")]
use crate::observe::journal;
use crate::observe::observer::explain::recent::Recent;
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
    handle: Arc<Handle>,
    group: GroupId,
    recent: Recent,
    /// The telemetry status to report, unless a `Spans` observer provides one.
    telemetry: crate::observe::status::TelemetryStatus,
    options: Arc<Options>,
    clock: Clock,
    is_leaving: AtomicBool,
    #[cfg(feature = "grpc")]
    admin_addresses: Option<builder::admin_port::AdminAddresses>,
    /// Every group of this member, this one included.
    all_groups: Arc<[Handle]>,
    sessions: Sessions,
    /// Set once the application has made a `Requests` for this member.
    #[cfg(feature = "jobs")]
    request_gate: OnceLock<Arc<request_gate::RequestGate>>,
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
    /// Returns the reply to another member's Raft `request`, which the application has received by
    /// a protocol of its own, such as HTTP or NATS. `context` is the trace context that came with
    /// it, or `TraceContext::NONE`.
    ///
    /// `peer` is the authenticated sender. `None` is refused unless [`ElectorBuilder::insecure`]
    /// was set, since one forged request can depose a leader.
    ///
    /// # Errors
    /// [`HandleError`] if the request was refused or dropped: there is no reply to send back.
    ///
    /// # Cancel safety
    /// Not cancel safe: if the future is dropped, the request may still take effect, and its reply
    /// is lost. The sender treats that like any lost reply.
    pub async fn handle(
        &self,
        request: Request,
        context: TraceContext,
        peer: Option<NodeId>,
    ) -> Result<Reply, HandleError> {
        if peer.is_none() && !self.shared.options.insecure {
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
