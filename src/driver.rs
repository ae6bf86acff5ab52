//! The loop that runs the core: receive, step, publish, persist, transmit, wait.
//!
//! This module is public for compatibility only: import its types from [`crate::elector`].
//!
//! One loop serves every group of a process: one queue of deadlines on one precise timer, one
//! writer thread, one thread for all observers, and a short task for each request of an election.
//! Nothing is a thread or a task for each group.
//!
//! Everything reaches the loop through one mailbox, what this node waits for first (V5).
//! These are the channels that leave it:
//!
//! | to | carries |
//! |---|---|
//! | `writer` | hard states to save; the answers come back as mail |
//! | `calls` | requests; so do these answers |
//! | whoever asked | replies to requests, and answers to users' commands |
//! | `observers` | events, samples and log lines |
//! | `guard`, `lease_cell` | leadership, and for how long it lasts |
//! | `view` | what this node knows of its group |
//!
//! After every step, in this order: guards see what has changed; the write starts; requests leave,
//! those that an event announced with a trace context, for which they wait a short while; replies
//! leave; the observers are handed the events. A guard is therefore revoked before anybody else can
//! hear of it (E5). No code of a user and no log line runs on the loop, but for the calls of a
//! transport.

#[cfg(feature = "_internals")]
pub(crate) mod bench;
mod by_node;
mod caller;
mod calls;
mod command;
mod deadlines;
mod error;
mod group;
mod io;
mod lease;
mod mailbox;
mod monitor;
mod peers;
mod policy;
mod run;
mod step;
#[cfg(test)]
mod tests;
mod writer;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;

pub(crate) use caller::Caller;
use command::AddressCheck;
#[doc(hidden)]
pub use command::WorkEnd;
pub(crate) use command::{Command, DrainChange, MemberChange, Transfer};
pub use command::{OnStall, StartWhen, TransferDone};
pub use error::{
    BoxError, GiveUp, LeadError, LossCause, MembershipError, ProclaimError, ResignError,
    StartError, StatusError, TransferError,
};
pub(crate) use lease::guard::{Delivery, Guard};
pub(crate) use lease::session::{OwnedSession, Session};
pub(crate) use lease::takeover;
pub(crate) use lease::watchdog::until;
use mailbox::{Mail, MailSender};
pub use monitor::view::{Cause, Events, View, ViewWatch};
pub(crate) use policy::applicants::Applicant;
pub use policy::lifecycle::{RETRY_MAX, RETRY_MIN};
pub(crate) use policy::maintenance::Failback;
pub(crate) use policy::standby::Standby;

use crate::clock::Clock;
use crate::config::Config;
use crate::event::Change;
use crate::observer::{Condition, Gauges, Observer, Propagator};
use crate::record::Member;
use crate::storage::Storage;
use crate::transport;
use crate::transport::{AddressRule, AnyTransport, Health, HealthWatch, Inbox};
use crate::types::NodeId;

/// Everything that a driver is made of.
pub(crate) struct Setup {
    /// One for each group; all of one node.
    pub(crate) configs: Vec<Config>,
    pub(crate) storage: Box<dyn Storage>,
    pub(crate) transport: Arc<dyn AnyTransport>,
    pub(crate) observers: Vec<Box<dyn Observer>>,
    pub(crate) propagator: Option<Box<dyn Propagator>>,
    /// How long work may take to end once leadership is given up.
    pub(crate) drain_limit: Duration,
    /// One round of heartbeats in so many is shown to the observers.
    pub(crate) sample_every: u64,
    /// What the application wants others to know while this node leads.
    pub(crate) advertised: Option<Arc<str>>,
    /// The addresses of the members, as far as this node was given them.
    pub(crate) addresses: BTreeMap<NodeId, Arc<str>>,
    /// Where nodes are that may join by themselves.
    pub(crate) rule: Option<AddressRule>,
    pub(crate) is_witness: bool,
    pub(crate) failback: Option<Failback>,
    pub(crate) clock: Clock,
    /// Run as a task of the caller's runtime, and not on a thread of its own.
    pub(crate) on_current_runtime: bool,
}

/// One group of a running driver, for its users.
#[derive(Debug, Clone)]
pub(crate) struct Handle {
    mail: MailSender,
    group: usize,
    pub(crate) node: NodeId,
    pub(crate) view: watch::Receiver<View>,
    pub(crate) events: Weak<monitor::view::EventSender>,
    pub(crate) proclaimed: watch::Receiver<Option<Bytes>>,
    pub(crate) members: watch::Receiver<Vec<Member>>,
    pub(crate) conditions: watch::Receiver<Vec<Condition>>,
    pub(crate) inbox: Inbox,
    pub(crate) health: HealthWatch,
    /// Cancelled when the group has left, and everything is released if it was the last.
    pub(crate) ended: CancellationToken,
    pub(crate) gauges: Arc<Gauges>,
    pub(crate) is_drained: Arc<AtomicBool>,
}

impl Handle {
    /// Gives the driver an order. Returns whether it is there to take it.
    pub(crate) fn send(&self, command: Command) -> bool {
        self.mail.send(Mail::Command(self.group, command))
    }

    /// Asks the driver something; `None` once it has ended.
    pub(crate) async fn ask<T>(&self, command: impl FnOnce(Caller<T>) -> Command) -> Option<T> {
        let (caller, answer) = Caller::new();
        self.send(command(caller));
        answer.await.ok()
    }

    /// Has this node, if it leads, add a member, or remove one.
    pub(crate) async fn change_members(
        &self,
        change: Change,
        node: NodeId,
        address: Option<String>,
    ) -> Result<(), MembershipError> {
        let (address, check) = (address.map(|text| text.trim().to_owned()), AddressCheck::Open);
        let command =
            |caller| Command::ChangeMembers(MemberChange { change, node, address, check, caller });
        self.ask(command).await.unwrap_or(Err(MembershipError::Stopped))
    }
}

/// The handles of a driver that runs, on their way to whoever started it. Dropped on the way, it
/// leaves.
struct Started(Vec<Handle>);

impl Started {
    fn accept(mut self) -> Vec<Handle> {
        std::mem::take(&mut self.0)
    }
}

impl Drop for Started {
    fn drop(&mut self) {
        for handle in &self.0 {
            handle.send(Command::Shutdown);
        }
    }
}

/// Says that the member has stopped, also when the driver panicked.
struct StopGuard(Arc<transport::Condition>);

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

/// Recovers the groups' states, listens, and runs. Returns a handle for each group, in order; never
/// waits for a peer.
pub(crate) async fn start(setup: Setup) -> Result<Vec<Handle>, StartError> {
    let (started, handles) = oneshot::channel::<Result<Started, StartError>>();
    let (clock, on_current_runtime) = (setup.clock.clone(), setup.on_current_runtime);
    let driver = run::run(setup, started);
    if on_current_runtime {
        clock.spawn(driver);
    } else {
        clock.runtime("hustings", driver).map_err(|error| StartError::from_spawn_error(&error))?;
    }
    let panicked = |_| StartError::Driver("it exited during startup".into());
    handles.await.map_err(panicked)?.map(Started::accept)
}
