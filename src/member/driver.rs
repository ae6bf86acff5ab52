//! The event loop that runs the core (the I/O-free Raft state machine) for each election group.
//!
//! All groups of a member share one loop with one timer, one writer thread and one observer thread.
//! Everything reaches the loop through `mailbox`, awaited replies first (V5). Ids such as V5 are
//! rules in src/properties.md.
//!
//! | part | job |
//! |---|---|
//! | `run`, `io` | the loop, which passes each event to its group |
//! | `step` | the handlers, which change a `group` or step its core, and execute the output |
//! | `settle` | after each handler: the policies in one order, the diagnosis and the next deadline |
//! | `peers` | the peer table, which only the loop writes |
//! | `waiter` | the API calls that wait for an outcome in the core |
//! | `policy` | the state and the choices that handlers and policies share |
//! | `monitor` | derives readiness, conditions, status and telemetry |
//!
//! After each step the loop publishes the lease, starts the write, queues the events for the
//! observers, and sends requests and then replies. So the work sees its lease revoked before any
//! peer can (E5). The loop writes no log line. The only user code that it runs is a custom
//! transport, and the probe that finds a newly installed tracer provider.

#[cfg(feature = "_internals")]
pub(crate) mod bench;
mod by_node;
mod caller;
mod calls;
mod command;
mod connections;
mod deadlines;
mod disk_check;
mod error;
mod group;
mod io;
mod mailbox;
mod monitor;
mod options;
#[cfg(feature = "jobs")]
mod order_box;
mod peers;
mod policy;
mod run;
mod settle;
mod standby;
mod step;
mod stop_reason;
pub(crate) mod target;
#[cfg(test)]
mod tests;
mod transfer;
mod waiter;
mod writer;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;

pub(crate) use caller::Caller;
use command::AddressCheck;
pub(crate) use command::{Command, DrainChange, MemberChange};
#[cfg(feature = "jobs")]
pub(crate) use error::leader_hint;
pub use error::{
    GiveUp, LeadError, MembershipError, ProclaimError, ResignError, StartError, StatusError,
    TransferError,
};
use mailbox::{Mail, MailSender};
#[cfg(all(feature = "jobs", feature = "telemetry"))]
pub(crate) use monitor::observers::queue::ObserverQueue;
pub use monitor::view::{Cause, Events, View, ViewWatch};
pub(crate) use options::Options;
pub use options::{DRAIN_LIMIT, HEARTBEATS_PER_TRACE};
#[cfg(feature = "jobs")]
pub(crate) use order_box::{OrderReply, OrderRequest};
#[cfg(feature = "jobs")]
pub(crate) use policy::advertisement::Redirect;
pub(crate) use policy::applicants::Applicant;
#[cfg(feature = "grpc")]
pub(crate) use policy::bootstrap::Bootstrap;
pub(crate) use policy::spread;
pub(crate) use standby::Standby;
pub use stop_reason::StopReason;
pub(crate) use target::Obstacle;
pub(crate) use transfer::Transfer;
pub use transfer::TransferDone;

use crate::host::clock::Clock;
use crate::host::storage::Storage;
use crate::member::work::link::Link;
use crate::member::work::run_gate::RunGate;
use crate::member::work::running::RunningWork;
use crate::net::transport;
use crate::net::transport::{AddressRule, AnyTransport, Health, HealthWatch, Inbox};
use crate::observe::conditions::Condition;
use crate::observe::gauges::Gauges;
use crate::observe::observer::{Observer, Propagator};
use crate::observe::reports::MemberReport;
use crate::raft::config::Config;
use crate::raft::event::Change;
use crate::raft::record::Member;
use crate::raft::types::NodeId;

/// The configuration and the resources with which a driver starts.
pub(crate) struct Setup {
    /// One for each group, all for the same node.
    pub(crate) configs: Vec<Config>,
    pub(crate) options: Arc<Options>,
    pub(crate) storage: Box<dyn Storage>,
    pub(crate) transport: Arc<dyn AnyTransport>,
    pub(crate) observers: Vec<Box<dyn Observer>>,
    pub(crate) propagator: Option<Box<dyn Propagator>>,
    /// The configured addresses of the members.
    pub(crate) addresses: BTreeMap<NodeId, Arc<str>>,
    /// Derives the addresses of nodes that may join by themselves.
    pub(crate) rule: Option<AddressRule>,
    /// The list names only this member, and nobody has said that one is intended.
    pub(crate) needs_record: bool,
    pub(crate) clock: Clock,
}

/// The elector's handle to one group of a running driver.
#[derive(Debug, Clone)]
pub(crate) struct Handle {
    mail: MailSender,
    group: usize,
    pub(crate) node: NodeId,
    pub(crate) view: watch::Receiver<View>,
    #[cfg(feature = "jobs")]
    pub(crate) redirect: watch::Receiver<Redirect>,
    pub(crate) events: Weak<monitor::view::EventSender>,
    pub(crate) proclaimed: watch::Receiver<Option<Bytes>>,
    #[cfg(all(feature = "jobs", feature = "telemetry"))]
    pub(crate) observers: ObserverQueue,
    pub(crate) members: watch::Receiver<Vec<Member>>,
    pub(crate) conditions: watch::Receiver<Vec<Condition>>,
    pub(crate) inbox: Inbox,
    pub(crate) health: HealthWatch,
    /// Cancelled when the group has shut down. For the last group, once all resources are released.
    pub(crate) ended: CancellationToken,
    pub(crate) gauges: Arc<Gauges>,
    /// The group as its work sees it.
    pub(crate) link: Arc<Link>,
    pub(crate) running_work: Arc<RunningWork>,
    pub(crate) run_gate: Arc<RunGate>,
    #[cfg(feature = "jobs")]
    pub(crate) orders: Arc<order_box::OrderBox>,
    pub(crate) is_drained: Arc<AtomicBool>,
    /// Whether the group knew of no election when this member started.
    pub(crate) is_first_start: bool,
}

impl Handle {
    /// Sends a command. Returns whether the driver is still running.
    pub(crate) fn send(&self, command: Command) -> bool {
        self.mail.send(Mail::Command(self.group, command))
    }

    /// Sends a command and awaits its result. Returns `None` if the driver has stopped.
    pub(crate) async fn ask<T>(&self, command: impl FnOnce(Caller<T>) -> Command) -> Option<T> {
        let (caller, answer) = Caller::new();
        self.send(command(caller));
        answer.await.ok()
    }

    /// Adds or removes a member. Fails unless this node leads.
    pub(crate) async fn change_members(
        &self,
        change: Change,
        node: NodeId,
        address: Option<String>,
    ) -> Result<(), MembershipError> {
        let address = address.map(|text| text.trim().to_owned());
        let check = AddressCheck::Pending;
        let command =
            |caller| Command::ChangeMembers(MemberChange { change, node, address, check, caller });
        self.ask(command).await.unwrap_or(Err(MembershipError::Stopped))
    }
}

/// The handles of a started driver. Dropping them before `accept` shuts the driver down.
struct Started(Vec<Handle>);

impl Started {
    fn accept(mut self) -> Vec<Handle> {
        std::mem::take(&mut self.0)
    }
}

impl Drop for Started {
    fn drop(&mut self) {
        for handle in &self.0 {
            handle.send(Command::Shutdown(StopReason::Dropped));
        }
    }
}

/// Sets the member's health to `Stopped` on drop, also if the driver panicked.
struct StopGuard(Arc<transport::HealthCell>);

impl Drop for StopGuard {
    fn drop(&mut self) {
        self.0.worsen(Health::Stopped);
    }
}

impl fmt::Debug for Setup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Setup").field("configs", &self.configs).finish_non_exhaustive()
    }
}

/// Recovers the hard states and starts the transport and the loop, without waiting for any peer.
/// Returns a handle for each group, in order.
pub(crate) async fn start(setup: Setup) -> Result<Vec<Handle>, StartError> {
    let (started, handles) = oneshot::channel::<Result<Started, StartError>>();
    let clock = setup.clock.clone();
    let on_current_runtime = setup.options.on_current_runtime;

    let driver = run::run(setup, started);
    if on_current_runtime {
        clock.spawn(driver);
    } else {
        clock.runtime("hustings", driver).map_err(|error| StartError::from_spawn_error(&error))?;
    }

    let dropped = |_| StartError::Driver("its runtime has shut down".into());
    handles.await.map_err(dropped)?.map(Started::accept)
}

/// Passes the reports of a member that has no driver to `observers`, on their own thread.
pub(crate) async fn report_without_driver(
    observers: Vec<Box<dyn Observer>>,
    reports: Vec<MemberReport>,
    clock: &Clock,
) {
    let groups = reports.iter().map(|report| report.who.group.clone());
    let started =
        monitor::observers::Observers::start(observers, None, groups, &Arc::default(), clock);
    let Ok(mut observers) = started else { return };

    reports.into_iter().for_each(|report| observers.push_report(report));
    observers.finish().await;
}
