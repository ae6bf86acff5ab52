//! The program that each member runs: an application with an elector, as a user would write it.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{BoxError, Elector, LeadError, Leadership};
use hustings::internal::sim::sockets::Machine;
use hustings::record::HardState;
use hustings::storage::{Storage, StorageError};
use hustings::types::GroupId;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::history::History;
use crate::network::Network;

/// The port on which all members listen.
pub const PORT: u16 = 7300;
/// The headless service of pods.
pub const SERVICE: &str = "town";
/// The time after which a silent pod is removed.
pub const REMOVE_AFTER: Duration = Duration::from_secs(20);
/// The interval at which work checks its leadership.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);
/// The time after a shutdown within which all resources must be released: one lease.
const RELEASED_MAX: Duration = Duration::from_millis(200);
/// The time after which work that ignores its cancellation is dropped.
const DRAIN_LIMIT: Duration = Duration::from_millis(400);

/// One member, whatever machine it is on.
#[derive(Debug, Clone)]
pub struct Member {
    /// Its position in the list.
    pub at: usize,
    /// The names of all members.
    pub names: Vec<String>,
    pub(crate) seed: u64,
    pub(crate) clock_ppm: i32,
    pub(crate) disk_takes: Duration,
    /// Its work ignores its cancellation: it goes on until it is dropped.
    pub(crate) stubborn: bool,
    pub(crate) trusting: bool,
    pub(crate) is_witness: bool,
    /// If set, the member is a pod of a `StatefulSet` with this many initial members.
    pub(crate) founders: Option<u32>,
    pub(crate) timing: Timing,
    pub(crate) tolerance: Option<Duration>,
    pub(crate) fastest_heartbeat: Option<Duration>,
    pub(crate) disk: Disk,
    pub(crate) history: History,
    pub(crate) network: Network,
    pub(crate) elector: Arc<Mutex<Option<Elector>>>,
    /// The runtime of its latest start, which has its virtual clock.
    pub(crate) runtime: Arc<Mutex<Option<tokio::runtime::Handle>>>,
    pub(crate) leave: Arc<Notify>,
    pub(crate) leaks: Arc<Mutex<Option<Leaks>>>,
}

/// The resources that a member still holds after its shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leaks {
    /// Tasks that were not there before the start.
    pub tasks: usize,
    /// Open connections.
    pub connections: usize,
    /// Whether its port cannot be listened on again.
    pub port_is_taken: bool,
}

impl Leaks {
    /// No leaks.
    pub const NOTHING: Leaks = Leaks { tasks: 0, connections: 0, port_is_taken: false };
}

impl Member {
    /// Returns the member's DNS name.
    #[must_use]
    pub fn host(&self) -> String {
        let name = &self.names[self.at];
        match self.founders {
            Some(_) => format!("{name}.{SERVICE}"),
            None => name.clone(),
        }
    }

    /// Its elector, while it runs.
    #[must_use]
    pub fn elector(&self) -> Option<Elector> {
        self.elector.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Whether it runs and is ready. Outside its runtime the elector would read the real clock, and
    /// seem stalled whenever the simulation is slower than real time.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        let runtime = self.runtime.lock().unwrap_or_else(PoisonError::into_inner);
        let _clock = runtime.as_ref().map(tokio::runtime::Handle::enter);
        self.elector().is_some_and(|elector| elector.readiness().is_ready())
    }

    pub(crate) fn set_elector(&self, elector: Option<Elector>) {
        let former = std::mem::replace(
            &mut *self.elector.lock().unwrap_or_else(PoisonError::into_inner),
            elector,
        );
        drop(former);
    }

    /// Runs the member's process until it is shut down, and then records its leaks.
    pub(crate) async fn run(self, address: IpAddr) -> turmoil::Result {
        let runtime = tokio::runtime::Handle::current();
        let tasks_before = runtime.metrics().num_alive_tasks();
        *self.runtime.lock().unwrap_or_else(PoisonError::into_inner) = Some(runtime);

        let machine = Machine {
            seed: self.seed ^ u64::from(self.disk.starts()),
            clock_ppm: self.clock_ppm,
            disk_takes: self.disk_takes,
            sockets: self.network.sockets(address),
        };

        let mut builder = Elector::builder()
            .cluster("town")
            .node(&self.names[self.at])
            .listen(format!("0.0.0.0:{PORT}"))
            .insecure()
            .drain_limit(DRAIN_LIMIT)
            .observer(self.history.clone())
            .without_event_log()
            .storage(self.disk.clone());
        builder = match self.founders {
            Some(founders) => {
                builder.peers_of_statefulset(SERVICE, founders, PORT).remove_after(REMOVE_AFTER)
            }
            None => builder
                .peers(self.names.iter().map(|name| (name.clone(), format!("{name}:{PORT}")))),
        };

        // Only a builder without a timing adapts its heartbeat.
        if self.timing != Timing::default() {
            builder = builder.timing(self.timing.clone());
        } else if self.tolerance.is_none() {
            builder = builder.fastest_heartbeat(Duration::from_millis(10));
        }
        if let Some(tolerance) = self.tolerance {
            builder = builder.tolerate_pauses(tolerance);
        }
        if self.is_witness {
            builder = builder.witness();
        }
        if self.trusting {
            builder = builder.trust_connection_refused();
        }
        if let Some(interval) = self.fastest_heartbeat {
            builder = builder.fastest_heartbeat(interval);
        }

        let elector = machine.carry(builder).start().await?;
        self.set_elector(Some(elector.clone()));

        let lead = async {
            while !matches!(
                elector.while_leader(|lead| self.work(lead)).await,
                Err(LeadError::Stopped)
            ) {}
        };
        let leave = async {
            self.leave.notified().await;
            elector.shutdown().await;
        };
        tokio::join!(lead, leave);
        self.set_elector(None);
        drop(elector);

        // Allow time for messages in flight to arrive, and for the lease's watcher to see it end.
        let mut leaks = self.find_leaks(address, tasks_before).await;
        for _ in 0..RELEASED_MAX.as_millis() / CHECK_INTERVAL.as_millis() {
            if leaks == Leaks::NOTHING {
                break;
            }
            sleep(CHECK_INTERVAL).await;
            leaks = self.find_leaks(address, tasks_before).await;
        }
        *self.leaks.lock().unwrap_or_else(PoisonError::into_inner) = Some(leaks);
        Ok(())
    }

    async fn find_leaks(&self, address: IpAddr, tasks_before: usize) -> Leaks {
        Leaks {
            tasks: tokio::runtime::Handle::current()
                .metrics()
                .num_alive_tasks()
                .saturating_sub(tasks_before),
            connections: self.network.connections(address),
            port_is_taken: turmoil::net::TcpListener::bind(("0.0.0.0", PORT)).await.is_err(),
        }
    }

    async fn work(&self, lead: Leadership) -> Result<(), BoxError> {
        let running = self.history.begin(self.at, lead.fence().get());
        let token = lead.token();
        while self.stubborn || !token.is_cancelled() {
            if lead.is_valid() {
                running.act();
            }
            tokio::select! {
                biased;
                () = token.cancelled(), if !self.stubborn => {}
                () = sleep(CHECK_INTERVAL) => {}
            }
        }
        Ok(())
    }
}

/// A disk that outlives processes. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Disk(Arc<Mutex<DiskState>>);

#[derive(Debug, Default)]
struct DiskState {
    states: BTreeMap<GroupId, HardState>,
    starts: u32,
}

impl Disk {
    pub(crate) fn wipe(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).states.clear();
    }

    /// Counts the processes that start from it, this one included.
    fn starts(&self) -> u32 {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        state.starts += 1;
        state.starts
    }
}

impl Storage for Disk {
    fn load(&mut self, group: &GroupId) -> Result<Option<HardState>, StorageError> {
        Ok(self.0.lock().unwrap_or_else(PoisonError::into_inner).states.get(group).cloned())
    }

    fn save(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).states.extend(states.iter().cloned());
        Ok(())
    }
}
