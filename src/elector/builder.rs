//! Setting up an elector. Settings that are dangerous to forget have no default: they are required.

mod maintenance;
mod members;
mod observers;
mod size;
mod timing;
mod warnings;

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::autopilot::{REMOVE_AFTER, REMOVE_AFTER_MIN};
use super::statefulset::StatefulSet;
use super::status::Desk;
use super::{Elector, Shared, StartError, groups};
use crate::clock::Clock;
use crate::config::{Config, Timing};
use crate::driver::{self, OnStall, Setup, StartWhen};
use crate::message::ADVERTISED_LEN_MAX;
use crate::observer::{Observer, Propagator, explain, journal};
use crate::storage::file::FileStorage;
use crate::storage::memory::VolatileStorage;
use crate::storage::{Storage, StorageError};
#[cfg(feature = "tls-no-provider")]
use crate::transport::grpc::Tls;
#[cfg(feature = "grpc")]
use crate::transport::grpc::net::Net;
#[cfg(feature = "grpc")]
use crate::transport::grpc::{GrpcConfig, GrpcTransport, Security};
use crate::transport::{AddressRule, AnyTransport, Transport};
use crate::types::{ClusterId, GroupId, NameError, NodeId};

/// The default of [`ElectorBuilder::drain_limit`].
pub const DRAIN_LIMIT: Duration = Duration::from_secs(10);

/// A builder for an [`Elector`]. Create it with [`Elector::builder`], and finish with
/// [`ElectorBuilder::start`].
#[must_use]
pub struct ElectorBuilder {
    cluster: Option<String>,
    group: Option<String>,
    node: Option<String>,
    listen: Option<String>,
    peers: Vec<(String, Option<String>)>,
    statefulset: Option<StatefulSet>,
    first_ordinal: u32,
    expected_members: Option<usize>,
    maintenance: maintenance::Options,
    /// Who may join, and where it is, if the user says so.
    admitted: Option<AddressRule>,
    remove_after: Duration,
    timing: Option<Timing>,
    tolerance: Option<Duration>,
    priority: u8,
    fastest_heartbeat: Option<Duration>,
    advertised: Option<String>,
    trust_connection_refused: bool,
    joins: bool,
    insecure: bool,
    #[cfg(feature = "grpc")]
    local_admin: bool,
    #[cfg(feature = "tls-no-provider")]
    tls: Option<Tls>,
    store: Option<Store>,
    transport: Option<Arc<dyn AnyTransport>>,
    observers: Vec<Box<dyn Observer>>,
    writes_log: bool,
    has_default_telemetry: bool,
    journal: Option<PathBuf>,
    journal_bytes_max: u64,
    /// Where the default journal of `hustings run` is kept.
    journal_space: Option<Arc<journal::Space>>,
    served_journal: Option<journal::Source>,
    explained: usize,
    propagator: Option<Box<dyn Propagator>>,
    drain_limit: Duration,
    start_when: StartWhen,
    work_timeout: Option<(Duration, OnStall)>,
    fence_floor: u64,
    clock: Clock,
    #[cfg(feature = "grpc")]
    net: Net,
    on_current_runtime: bool,
    sample_every: u32,
}

/// The default of [`ElectorBuilder::heartbeats_per_trace`]: one round every five seconds at the
/// default timing.
pub const HEARTBEATS_PER_TRACE: u32 = 100;

/// How long [`ElectorBuilder::start`] waits for an elector of the same process that is still
/// leaving and holds the data directory.
pub const FORMER_LIFE_MAX: Duration = Duration::from_secs(3);
/// How long a program that this process has just begun may hold the lock: until it runs its own code,
/// it has inherited everything.
const FORK_MAX: Duration = Duration::from_millis(200);
/// How often it looks.
const FORMER_LIFE_LOOK: Duration = Duration::from_millis(5);

/// Where the hard state is kept.
enum Store {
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
            cluster: None,
            group: None,
            node: None,
            listen: None,
            peers: Vec::new(),
            statefulset: None,
            first_ordinal: 0,
            expected_members: None,
            maintenance: maintenance::Options::default(),
            admitted: None,
            remove_after: REMOVE_AFTER,
            timing: None,
            tolerance: None,
            priority: 100,
            fastest_heartbeat: None,
            advertised: None,
            trust_connection_refused: false,
            joins: false,
            insecure: false,
            #[cfg(feature = "grpc")]
            local_admin: false,
            #[cfg(feature = "tls-no-provider")]
            tls: None,
            store: None,
            transport: None,
            observers: Vec::new(),
            writes_log: true,
            has_default_telemetry: true,
            journal: None,
            journal_bytes_max: journal::BYTES_MAX,
            journal_space: None,
            served_journal: None,
            explained: explain::CAPACITY,
            propagator: None,
            drain_limit: DRAIN_LIMIT,
            start_when: StartWhen::default(),
            work_timeout: None,
            fence_floor: 0,
            clock: Clock::default(),
            #[cfg(feature = "grpc")]
            net: Net::default(),
            on_current_runtime: false,
            sample_every: HEARTBEATS_PER_TRACE,
        }
    }

    /// The cluster's name. Required. Two clusters that can reach each other need different names.
    pub fn cluster(mut self, name: impl Into<String>) -> Self {
        self.cluster = Some(name.into());
        self
    }

    /// This member's name, one of [`ElectorBuilder::peers`]. Required.
    pub fn node(mut self, name: impl Into<String>) -> Self {
        self.node = Some(name.into());
        self
    }

    /// The group's name. Each group of a cluster holds an independent election. Default `main`.
    pub fn group(mut self, name: impl Into<String>) -> Self {
        self.group = Some(name.into());
        self
    }

    /// The address to listen on, such as `0.0.0.0:7300`. Required with the built-in transport.
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.listen = Some(address.into());
        self
    }

    /// Every member, this one included, and its address. Required, here or by
    /// [`ElectorBuilder::members`].
    ///
    /// The cluster is bootstrapped with these names at its first start. After that the stored
    /// record determines the members, and this list only supplies addresses that
    /// [`Elector::add_member`] has not replaced. A member with an empty disk accepts only a leader
    /// that is on it.
    pub fn peers<N: Into<String>, A: Into<String>>(
        mut self,
        peers: impl IntoIterator<Item = (N, A)>,
    ) -> Self {
        self.peers =
            peers.into_iter().map(|(node, address)| (node.into(), Some(address.into()))).collect();
        self.statefulset = None;
        self
    }

    /// Takes the members from the pods of a Kubernetes `StatefulSet` behind the headless service
    /// `service`: `planner-0` at `planner-0.planner:7300`, and so on.
    ///
    /// This member is the pod, whose name is in the variable `HOSTNAME`, and listens on that port,
    /// unless [`node`](ElectorBuilder::node) or [`listen`](ElectorBuilder::listen) say otherwise.
    ///
    /// `founders` is the number of replicas at the first start. **Leave that number as it is** when
    /// you change `replicas`: pods with higher ordinals never bootstrap a cluster, but join the
    /// existing one. The leader adds each that asks, up to twice `founders` members in all, and
    /// removes it once the set was scaled down and the pod has been silent for
    /// [`remove_after`](ElectorBuilder::remove_after). With [`ElectorBuilder::tls`] its certificate
    /// must name it. `.admit(|_| None)` leaves all that to [`Elector::add_member`] and
    /// [`Elector::remove_member`].
    pub fn peers_of_statefulset(mut self, service: &str, founders: u32, port: u16) -> Self {
        self.peers = Vec::new();
        self.statefulset = Some(StatefulSet::new(service, founders, port));
        self
    }

    /// Lets a node join automatically if `address_of` returns an address for it.
    ///
    /// Such a node runs with [`ElectorBuilder::join_existing`]. It asks the members on its list,
    /// and the leader adds it, as long as such nodes do not outnumber the other voters. The leader
    /// removes one that has been silent for [`remove_after`](ElectorBuilder::remove_after), unless
    /// too few of the others are in contact. Return `None` for the bootstrap members, so that they
    /// are never removed. All members need the same rule, and it must not block.
    ///
    /// With [`ElectorBuilder::tls`] a node's certificate must name it. Without, anyone who reaches
    /// the port can have the node at such an address added.
    pub fn admit(
        mut self,
        address_of: impl Fn(&NodeId) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        self.admitted = Some(AddressRule::new(address_of));
        self
    }

    /// The time without contact after which the leader removes a member that joined automatically:
    /// see [`ElectorBuilder::admit`]. It should outlast a restart. A member that returns joins
    /// again. Default [`REMOVE_AFTER`], at least 1 s; `Duration::MAX` removes nobody.
    pub fn remove_after(mut self, silence: Duration) -> Self {
        self.remove_after = silence.max(REMOVE_AFTER_MIN);
        self
    }

    /// Every member, this one included, for a custom transport that knows the addresses.
    pub fn members<N: Into<String>>(mut self, members: impl IntoIterator<Item = N>) -> Self {
        self.peers = members.into_iter().map(|node| (node.into(), None)).collect();
        self.statefulset = None;
        self
    }

    /// The protocol's timeouts, the same on every member. Default [`Timing::default`]; with more than
    /// 200 [groups](ElectorBuilder::start_groups), [`Timing::of`] 50 ms per 200 groups, rounded up.
    ///
    /// A timing that you give is kept: heartbeats speed up only if you also set
    /// [`fastest_heartbeat`](ElectorBuilder::fastest_heartbeat). To survive pauses, use
    /// [`tolerate_pauses`](ElectorBuilder::tolerate_pauses) instead.
    pub fn timing(mut self, timing: Timing) -> Self {
        self.timing = Some(timing);
        self
    }

    /// Keeps the hard state in this directory, which this node must not share. Required, unless
    /// [`ElectorBuilder::volatile`] or [`ElectorBuilder::storage`] is set.
    ///
    /// It must be on a local disk, and where no cleanup deletes it; a path below `/tmp` is warned
    /// of. If the directory is deleted while the member runs, that is noticed before the next save
    /// counts, or within ten seconds, and the state is written anew.
    pub fn data_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.store = Some(Store::Directory(directory.into()));
        self
    }

    /// Keeps the hard state in memory. A restart forgets votes, so that two leaders in one term are
    /// possible if a majority restarts within an election. All members must be volatile, or none.
    pub fn volatile(mut self) -> Self {
        self.store = Some(Store::Volatile);
        self
    }

    /// Keeps the hard state in a custom storage.
    pub fn storage(mut self, storage: impl Storage) -> Self {
        self.store = Some(Store::Custom(Box::new(storage)));
        self
    }

    /// Sends and receives messages by a custom transport.
    pub fn transport(mut self, transport: impl Transport) -> Self {
        self.transport = Some(Arc::new(transport));
        self
    }

    /// Encrypts traffic between members, and requires a certificate from the cluster's CA.
    #[cfg(feature = "tls-no-provider")]
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Allows plaintext beyond loopback, and unauthenticated requests in [`Elector::handle`]:
    /// anyone who reaches the address can vote.
    pub fn insecure(mut self) -> Self {
        self.insecure = true;
        self
    }

    /// With [`insecure`](ElectorBuilder::insecure), accepts admin commands from callers at `127.0.0.1`
    /// or `::1`, as a loopback member always does. A proxy or sidecar that connects from there extends
    /// this to all of its clients. With TLS, only operators' certificates count.
    #[cfg(feature = "grpc")]
    pub fn local_admin(mut self) -> Self {
        self.local_admin = true;
        self
    }

    /// Joins an existing cluster: this node never bootstraps one, and waits until the leader
    /// has added it ([`Elector::add_member`]). [`ElectorBuilder::peers`] lists the present members
    /// and this node.
    ///
    /// Required for the first start of a new member. Once the members of a cluster have changed,
    /// set it on every node: otherwise a node that lost its disk, and still has the list of the
    /// first start, could bootstrap a second cluster while every node that holds a record is
    /// unreachable. It has no effect on a node that holds a record, nor on a new group beside groups
    /// that do.
    pub fn join_existing(mut self) -> Self {
        self.joins = true;
        self
    }

    /// If this start bootstraps the cluster, its fences begin above `fence`, at most
    /// [`FENCE_FLOOR_MAX`](crate::config::FENCE_FLOOR_MAX). Default 0: they begin at 1.
    ///
    /// For a cluster that has lost all of its disks and is bootstrapped again: the resource
    /// remembers the former fences and would refuse smaller ones. On every member, set the highest
    /// fence that the resource has seen, such as `db.highest_fence()`. The setting may remain: it
    /// has no effect on a member that holds a record, or on a new disk that joins a running
    /// cluster. With [`ElectorBuilder::volatile`] every start bootstraps the cluster. See
    /// [how to recover from lost disks](crate::storage::file::recovery).
    pub fn fence_floor(mut self, fence: u64) -> Self {
        self.fence_floor = fence;
        self
    }

    /// Sets a value that this member publishes while it leads, such as its address for clients; at
    /// most [`ADVERTISED_LEN_MAX`] bytes. Each member receives it with the leader's first
    /// heartbeat, and returns it from [`Elector::leader`]. The next leader advertises its own.
    pub fn advertise(mut self, text: impl Into<String>) -> Self {
        self.advertised = Some(text.into());
        self
    }

    /// Sets the election priority. Among equally up-to-date successors, the higher priority
    /// campaigns earlier. A member can lead with any priority, and a leader stays unless
    /// [`failback_after`](ElectorBuilder::failback_after) is set. Default 100.
    pub fn priority(mut self, priority: u8) -> Self {
        self.priority = priority;
        self
    }

    /// Sets the shortest interval for adaptive heartbeats. A leader switches to it once nothing on
    /// its host or in the network has been late for ten seconds; the other durations of
    /// [`timing`](ElectorBuilder::timing) shrink in proportion. Work then fails over from a killed
    /// leader in about 26 ms, instead of 130 ms.
    ///
    /// Heartbeats cost CPU in proportion, and the lease is shorter: a leader that pauses for 17 ms
    /// may lose its leadership. After a delay, heartbeats return to the configured interval, and
    /// stay there for longer each time, up to an hour.
    ///
    /// Default: 10 ms. With a [`timing`](ElectorBuilder::timing), with
    /// [`tolerate_pauses`](ElectorBuilder::tolerate_pauses) or with several groups, the interval
    /// never changes by default.
    pub fn fastest_heartbeat(mut self, interval: Duration) -> Self {
        self.fastest_heartbeat = Some(interval);
        self
    }

    /// Treats a refused connection as proof that the leader's process is dead, so that its
    /// successor is exclusive at once.
    ///
    /// Set this only where members connect directly to each other's processes. Anything else that
    /// can refuse a connection while the leader runs causes two exclusive leaders: a proxy, a
    /// service mesh's sidecar, a published container port, a port forward, a firewall that answers
    /// with REJECT, or a service name without ready endpoints. Fencing tokens still order their
    /// writes. The member logs a warning about this at start.
    pub fn trust_connection_refused(mut self) -> Self {
        self.trust_connection_refused = true;
        self
    }

    /// Samples one heartbeat round in `rounds` for the observers, as a span and as a measurement
    /// of round trips and intervals. The first round of a leadership and a round that ends a gap
    /// are always sampled. Default [`HEARTBEATS_PER_TRACE`](crate::elector::HEARTBEATS_PER_TRACE);
    /// 1 samples every round.
    pub fn heartbeats_per_trace(mut self, rounds: u32) -> Self {
        self.sample_every = rounds.max(1);
        self
    }

    /// How long work may take to end once leadership is being given up. Then `while_leader` drops
    /// it. Default 10 s: set it above your longest job, and the platform's grace period above that.
    pub fn drain_limit(mut self, limit: Duration) -> Self {
        self.drain_limit = limit;
        self
    }

    /// When [`Elector::campaign`] and [`Elector::while_leader`] start work. Default
    /// [`StartWhen::Exclusive`].
    pub fn start_when(mut self, when: StartWhen) -> Self {
        self.start_when = when;
        self
    }

    /// Sets the stall timeout. Work that does not call
    /// [`Leadership::alive`](super::Leadership::alive) within `limit` is stalled: that is logged at
    /// `WARN` repeatedly, [`Elector::readiness`] has `"working":"stalled"`, and `then` decides
    /// about its leadership.
    ///
    /// By default there is no timeout, since only you know how long an operation may take. Choose
    /// several times the longest: a false alarm may cost a change of leader. The minimum is 10 ms.
    /// The time of [`tolerate_pauses`](ElectorBuilder::tolerate_pauses) is added.
    pub fn work_timeout(mut self, limit: Duration, then: OnStall) -> Self {
        self.work_timeout = Some((limit.max(Duration::from_millis(10)), then));
        self
    }

    /// Runs the driver as a task of the caller's tokio runtime, whose I/O and time drivers must be
    /// enabled.
    ///
    /// By default it has a thread of its own, since a task that blocks the shared runtime for
    /// longer than the lease ends the leadership.
    pub fn on_current_runtime(mut self) -> Self {
        self.on_current_runtime = true;
        self
    }

    /// Sets a propagator that observes nothing.
    #[cfg(feature = "sim")]
    pub(crate) fn propagator(mut self, propagator: impl Propagator) -> Self {
        self.propagator = Some(Box::new(propagator));
        self
    }

    /// Uses the clock of a simulation or a test cluster.
    #[cfg(feature = "testing")]
    pub(crate) fn clock(mut self, clock: Clock) -> Self {
        self.clock = clock;
        self
    }

    /// For tests: this member's clock counts `rate` nanoseconds in each million true ones. Beyond
    /// [`Timing::drift_ppm`] nothing is guaranteed.
    #[cfg(feature = "sim")]
    #[doc(hidden)]
    pub fn clock_rate(mut self, rate: u32) -> Self {
        self.clock = Clock::rated(rate);
        self
    }

    /// Uses the sockets of a simulation.
    #[cfg(all(feature = "sim", feature = "grpc"))]
    pub(crate) fn net(mut self, net: Net) -> Self {
        self.net = net;
        self
    }

    /// Starts the elector: recovers the hard state, listens, and takes part in elections. Returns
    /// when it listens, and never waits for peers.
    ///
    /// If an elector of this process was dropped a moment ago and is still leaving, this waits for
    /// its data directory, for at most [`FORMER_LIFE_MAX`]. Otherwise it takes as long as the disk
    /// does.
    ///
    /// # Errors
    /// [`StartError`]; nothing runs.
    pub async fn start(mut self) -> Result<Elector, StartError> {
        self.settle_statefulset()?;
        let mut configs = vec![self.config()?];
        self.settle_timing(&mut configs)?;
        let electors = self.run(configs).await?;
        let none = || StartError::Driver("it has no group".into());
        electors.into_iter().next().ok_or_else(none)
    }

    /// Starts an elector for each of these groups, in their order. All share the port, the data
    /// directory, the connections and the thread of this member, and each elects a leader of its
    /// own.
    ///
    /// All members start the same groups; a rolling restart adds or removes one. A different member
    /// campaigns first in each group, so that no member leads them all. For that, each member adds
    /// an offset, below the number of members, to its [`ElectorBuilder::priority`] in each group.
    /// [`balance`](super::balance) redistributes leadership after failovers.
    ///
    /// A group leaves when its elector does; the port closes with the last.
    ///
    /// ```no_run
    /// # async fn example(builder: hustings::ElectorBuilder) -> Result<(), hustings::BoxError> {
    /// let electors = builder.start_groups(["billing", "search"]).await?;
    /// for elector in &electors {
    ///     println!("{}: {:?}", elector.group(), elector.leader());
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`StartError`]; nothing runs.
    pub async fn start_groups<G: Into<String>>(
        mut self,
        groups: impl IntoIterator<Item = G>,
    ) -> Result<Vec<Elector>, StartError> {
        self.settle_statefulset()?;
        let (mut configs, mut named) = (Vec::new(), BTreeSet::new());
        for group in groups {
            self.group = Some(group.into());
            let config = self.config()?;
            if !named.insert(config.group.clone()) {
                return Err(StartError::GroupTwice(config.group));
            }
            configs.push(config);
        }
        if configs.is_empty() {
            let advice = "name at least one: .start_groups([\"billing\"])";
            return Err(StartError::Missing { what: "groups", advice });
        }
        groups::spread(&mut configs);
        self.maintenance.is_spread = true;
        self.settle_timing(&mut configs)?;
        groups::limit_repeats(&mut configs);
        groups::widen_slots(&mut configs);
        self.run(configs).await
    }

    /// Runs one driver for these groups of one member.
    async fn run(mut self, mut configs: Vec<Config>) -> Result<Vec<Elector>, StartError> {
        configs.iter().try_for_each(Config::validate)?;
        self.check_size(&configs[0])?;
        let advertised = self.take_advertised()?;
        let storage = self.open_storage(&configs[0]).await?;
        for config in &mut configs {
            config.volatile = storage.is_volatile();
        }
        let policy = self.policy().filter(|_| !storage.is_volatile());
        if storage.is_volatile() && self.is_newcomer() {
            let advice = "this pod is not a bootstrap member, and a volatile cluster cannot add members: keep votes with .data_dir(\"/var/lib/planner\")";
            return Err(StartError::Missing { what: "storage", advice });
        }
        let uses_grpc = self.transport.is_none();
        let transport = match self.transport.take() {
            Some(transport) => transport,
            None => self.default_transport(&configs[0])?,
        };
        let (recent, telemetry) = self.complete_observers(uses_grpc)?;
        let (addresses, rule) = (self.addresses(), self.rule());
        let names: Vec<GroupId> = configs.iter().map(|config| config.group.clone()).collect();
        let (clock, work_timeout) = (self.clock.clone(), self.tolerant_work_timeout());
        let setup = Setup {
            configs,
            storage,
            transport,
            observers: self.observers,
            propagator: self.propagator,
            advertised: advertised.map(Into::into),
            addresses,
            rule,
            is_witness: self.maintenance.is_witness,
            failback: self.maintenance.failback(),
            drain_limit: self.drain_limit,
            clock: self.clock,
            on_current_runtime: self.on_current_runtime,
            sample_every: self.sample_every.into(),
        };
        warnings::log(&setup.configs[0]);
        let handles = driver::start(setup).await?;
        if let Some(policy) = policy {
            members::look_after(policy, &handles, &clock);
        }
        let all_groups: Arc<[_]> = handles.as_slice().into();
        let elector = |(handle, group)| Elector {
            shared: Arc::new(Shared {
                handle,
                group,
                recent: recent.clone(),
                telemetry: telemetry.clone(),
                start_when: self.start_when,
                work_timeout,
                clock: clock.clone(),
                leaves: AtomicBool::new(false),
                insecure: self.insecure,
                all_groups: all_groups.clone(),
                is_witness: self.maintenance.is_witness,
                drain_limit: self.drain_limit,
                session: Mutex::default(),
            }),
        };
        let electors: Vec<Elector> = handles.into_iter().zip(names).map(elector).collect();
        if let Some(first) = electors.first() {
            first.shared.handle.inbox.receive_outsiders(Desk::of(&electors, self.served_journal));
        }
        Ok(electors)
    }

    fn take_advertised(&mut self) -> Result<Option<String>, StartError> {
        let advertised = self.advertised.take().filter(|text| !text.is_empty());
        if let Some(text) = advertised.as_ref().filter(|text| text.len() > ADVERTISED_LEN_MAX) {
            let (what, len) = ("the advertised value", text.len());
            return Err(StartError::TooLong { what, len, max: ADVERTISED_LEN_MAX });
        }
        Ok(advertised)
    }

    fn config(&self) -> Result<Config, StartError> {
        let cluster =
            given(&self.cluster, "cluster", "name the cluster with .cluster(\"planner\")")?;
        let node = given(&self.node, "node", "name this member with .node(\"planner-0\")")?;
        if self.peers.is_empty() {
            let advice = "list every member, this one included, with .peers([(\"planner-0\", \"planner-0:7300\"), ..])";
            return Err(StartError::Missing { what: "peers", advice });
        }
        let members = self.peers.iter().map(|(peer, _)| NodeId::new(peer).map_err(named("peer")));
        let members = members.collect::<Result<_, _>>()?;
        let cluster = ClusterId::new(cluster).map_err(named("cluster"))?;
        let node = NodeId::new(node).map_err(named("node"))?;
        let mut config = Config::new(cluster, node, members);
        if let Some(group) = &self.group {
            config.group = GroupId::new(group).map_err(named("group"))?;
        }
        config.priority = self.priority;
        config.trust_connection_refused = self.trust_connection_refused;
        config.join_existing = self.joins;
        config.fence_floor = self.fence_floor;
        Ok(config)
    }

    async fn open_storage(&mut self, config: &Config) -> Result<Box<dyn Storage>, StartError> {
        let advice = "keep votes with .data_dir(\"/var/lib/planner\"), or accept losing them with .volatile()";
        let missing = StartError::Missing { what: "storage", advice };
        Ok(match self.store.take().ok_or(missing)? {
            Store::Directory(directory) => {
                let opened = open_directory(&directory, config, &self.clock).await;
                self.beside_journal(opened, &directory, config)?
            }
            Store::Volatile => Box::new(VolatileStorage::new()),
            Store::Custom(storage) => storage,
        })
    }

    /// The built-in transport: gRPC on a port of its own.
    #[cfg(feature = "grpc")]
    fn default_transport(&self, config: &Config) -> Result<Arc<dyn AnyTransport>, StartError> {
        let advice = "give the address to listen on with .listen(\"0.0.0.0:7300\")";
        let listen = given(&self.listen, "listen", advice)?.to_owned();
        let peers = config.members.iter().zip(&self.peers);
        let grpc = GrpcConfig {
            node: config.node.clone(),
            listen,
            peers: peers
                .filter_map(|(node, (_, address))| Some((node.clone(), address.clone()?)))
                .collect(),
            security: self.security(config),
            backoff_max: self.backoff_max(&config.timing),
        };
        Ok(Arc::new(GrpcTransport::on(self.net.clone(), grpc).with_rule(self.rule())))
    }

    #[cfg(feature = "grpc")]
    fn security(&self, config: &Config) -> Security {
        #[cfg(feature = "tls-no-provider")]
        if let Some(tls) = &self.tls {
            return Security::Tls(tls.clone().cluster(config.cluster.clone()));
        }
        let _ = config;
        match (self.insecure, self.local_admin) {
            (true, true) => Security::InsecureLocalAdmin,
            (true, false) => Security::Insecure,
            (false, _) => Security::Loopback,
        }
    }

    #[cfg(not(feature = "grpc"))]
    fn default_transport(&self, _: &Config) -> Result<Arc<dyn AnyTransport>, StartError> {
        let advice = "give one with .transport(..), or enable the feature `grpc`";
        Err(StartError::Missing { what: "transport", advice })
    }
}

/// Opens the data directory. An elector of this process that was dropped, or whose shutdown was not
/// awaited, may still hold it for a moment.
async fn open_directory(
    directory: &Path,
    config: &Config,
    clock: &Clock,
) -> Result<FileStorage, StorageError> {
    let former_life = clock.now() + FORMER_LIFE_MAX;
    let mut fork = None;
    loop {
        let opened = FileStorage::open(directory, &config.cluster, &config.node);
        let now = clock.now();
        let until = match &opened {
            Err(StorageError::Locked { by_this_process: true, .. }) => former_life,
            Err(StorageError::Locked { .. }) => *fork.get_or_insert(now + FORK_MAX),
            _ => return opened,
        };
        if now >= until {
            return opened;
        }
        driver::until(now + FORMER_LIFE_LOOK, clock).await;
    }
}

fn given<'a>(
    setting: &'a Option<String>,
    what: &'static str,
    advice: &'static str,
) -> Result<&'a str, StartError> {
    setting.as_deref().ok_or(StartError::Missing { what, advice })
}

fn named(what: &'static str) -> impl Fn(NameError) -> StartError {
    move |source| StartError::Name { what, source }
}
