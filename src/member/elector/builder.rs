//! The builder of an elector. Settings that are dangerous to forget are required.

// Rustdoc lists methods in the order of their modules, so those that most members need come first.
mod essentials;
mod start;

#[cfg(feature = "grpc")]
pub(super) mod admin_port;
mod failed_start;
mod maintenance;
mod members;
mod observers;
#[cfg(feature = "service")]
mod service;
mod storage;
mod timing;
mod transport;
mod warnings;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

#[cfg(doc)]
use super::Elector;
use super::StartError;
use super::autopilot::REMOVE_AFTER;
use super::statefulset::StatefulSet;
use crate::host::clock::Clock;
use crate::host::storage::Storage;
use crate::member::driver::Options;
use crate::member::work::choices::StartWhen;
#[cfg(feature = "tls-no-provider")]
use crate::net::transport::grpc::Tls;
#[cfg(feature = "grpc")]
use crate::net::transport::grpc::net::Net;
use crate::net::transport::{AddressRule, AnyTransport};
use crate::observe::journal::{self};
use crate::observe::observer::{Observer, Propagator, explain};
use crate::raft::config::{TOLERANCE_RECOMMENDED, Timing};
pub use storage::FORMER_LIFE_MAX;

/// A builder for an [`Elector`]. Create it with [`Elector::builder`], and finish with
/// [`ElectorBuilder::start`].
#[must_use]
pub struct ElectorBuilder {
    /// The options of the running member. The other fields are needed only to start it.
    options: Options,
    cluster: Option<String>,
    group: Option<String>,
    node: Option<String>,
    listen: Option<String>,
    peers: Vec<(String, Option<String>)>,
    statefulset: Option<StatefulSet>,
    first_ordinal: u32,
    expected_members: Option<usize>,
    admit_rule: Option<AddressRule>,
    remove_after: Duration,
    timing: Option<Timing>,
    tolerance: Option<Duration>,
    /// The tolerance that applies unless the user chooses a timing.
    default_tolerance: Option<Duration>,
    priority: u8,
    fastest_heartbeat: Option<Duration>,
    trust_connection_refused: bool,
    join_existing: bool,
    #[cfg(feature = "grpc")]
    local_admin: bool,
    #[cfg(feature = "grpc")]
    serves_admin: bool,
    #[cfg(feature = "grpc")]
    admin_rule: Option<AddressRule>,
    #[cfg(feature = "tls-no-provider")]
    tls: Option<Tls>,
    storage: Option<StorageKind>,
    transport: Option<Arc<dyn AnyTransport>>,
    /// The custom transport is a `MemoryTransport`, so warnings about a network do not apply.
    is_in_memory: bool,
    /// The reason code and the message, if the built-in transport cannot use the given addresses.
    address_error: Option<(&'static str, String)>,
    observers: Vec<Box<dyn Observer>>,
    /// Clones of the application's telemetry, which outlast a driver that fails to start.
    own_telemetry: Vec<Box<dyn Observer>>,
    writes_log: bool,
    has_default_telemetry: bool,
    journal: Option<PathBuf>,
    journal_bytes_max: Option<u64>,
    /// The disk space of the default journal, in the data directory.
    journal_space: Option<Arc<journal::Space>>,
    /// The journal that admin clients can read through the member's port.
    served_journal: Option<journal::Source>,
    #[cfg(feature = "service")]
    metrics_page: Option<crate::telemetry::MetricsPage>,
    explain_capacity: usize,
    propagator: Option<Box<dyn Propagator>>,
    fence_floor: u64,
    clock: Clock,
    #[cfg(feature = "grpc")]
    net: Net,
}

enum StorageKind {
    Directory(PathBuf),
    Volatile,
    Custom(Box<dyn Storage>),
}

impl fmt::Debug for ElectorBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ElectorBuilder")
            .field("cluster", &self.cluster)
            .field("group", &self.group)
            .field("node", &self.node)
            .field("listen", &self.listen)
            .field("peers", &self.peers)
            .finish_non_exhaustive()
    }
}

impl ElectorBuilder {
    pub(super) fn new() -> ElectorBuilder {
        ElectorBuilder {
            options: Options::default(),
            cluster: None,
            group: None,
            node: None,
            listen: None,
            peers: Vec::new(),
            statefulset: None,
            first_ordinal: 0,
            expected_members: None,
            admit_rule: None,
            remove_after: REMOVE_AFTER,
            timing: None,
            tolerance: None,
            default_tolerance: Some(TOLERANCE_RECOMMENDED),
            priority: 100,
            fastest_heartbeat: None,
            trust_connection_refused: false,
            join_existing: false,
            #[cfg(feature = "grpc")]
            local_admin: false,
            #[cfg(feature = "grpc")]
            serves_admin: false,
            #[cfg(feature = "grpc")]
            admin_rule: None,
            #[cfg(feature = "tls-no-provider")]
            tls: None,
            storage: None,
            transport: None,
            is_in_memory: false,
            address_error: None,
            observers: Vec::new(),
            own_telemetry: Vec::new(),
            writes_log: true,
            has_default_telemetry: true,
            journal: None,
            journal_bytes_max: None,
            journal_space: None,
            served_journal: None,
            #[cfg(feature = "service")]
            metrics_page: None,
            explain_capacity: explain::recent::CAPACITY,
            propagator: None,
            fence_floor: 0,
            clock: Clock::default(),
            #[cfg(feature = "grpc")]
            net: Net::default(),
        }
    }

    /// The group's name. Each group of a cluster holds an independent election. Default `main`.
    pub fn group(mut self, name: impl Into<String>) -> Self {
        self.group = Some(name.into());
        self
    }

    /// Sets the election priority. Among equally up-to-date successors, the higher priority
    /// campaigns earlier. A member can lead with any priority, and a leader stays unless
    /// [`failback_after`](ElectorBuilder::failback_after) is set. Default 100.
    pub fn priority(mut self, priority: u8) -> Self {
        self.priority = priority;
        self
    }

    /// Sets the condition on which [`Elector::campaign`] and [`Elector::while_leader`] start work.
    /// Default [`StartWhen::Exclusive`].
    pub fn start_when(mut self, when: StartWhen) -> Self {
        self.options.start_when = when;
        self
    }

    /// Runs this member's event loop as a task of the caller's tokio runtime, whose I/O and time
    /// drivers must be enabled.
    ///
    /// By default it has a thread of its own, since a task that blocks the shared runtime for
    /// longer than the lease ends the leadership.
    pub fn on_current_runtime(mut self) -> Self {
        self.options.on_current_runtime = true;
        self
    }

    #[cfg(feature = "testing")]
    pub(crate) fn clock(mut self, clock: Clock) -> Self {
        self.clock = clock;
        self
    }

    /// For tests: this member's clock counts `rate` nanoseconds in each million true ones. Beyond
    /// [`Timing::drift_ppm`] nothing is guaranteed.
    #[cfg(feature = "sim")]
    pub(crate) fn clock_rate(mut self, rate: u32) -> Self {
        self.clock = Clock::rated(rate);
        self
    }
}

fn required<'a>(
    setting: &'a Option<String>,
    what: &'static str,
    advice: &'static str,
) -> Result<&'a str, StartError> {
    setting.as_deref().ok_or(StartError::Missing { what, advice })
}
