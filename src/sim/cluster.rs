//! A simulated cluster: real nodes in one thread, in virtual time. Each host has a clock, a disk
//! and a simulated application.

mod delivery;
mod links;
mod network;
mod replacement;
mod schedule;
mod step;
mod telemetry;
pub(crate) mod triggers;
mod work;

use std::time::Duration;

use self::network::Network;
use self::schedule::{Schedule, SimEvent};
use self::telemetry::Telemetry;
use self::triggers::TriggerEvent;
use super::check::{Checker, Violation};
use super::clock::Clock;
use super::host::disk::Disk;
use super::host::user::User;
use super::host::{Death, Host, Paused, Process, StartId};
use super::log::{Detail, Log};
use super::member::MemberSettings;
use super::options::{DiskOptions, FaultOptions, LinkOptions, UserOptions};
use super::rng::Rng;
use crate::observe::observer::{Observer, Propagator};
use crate::raft::config::{Config, Timing};
use crate::raft::event::{Event, Role};
use crate::raft::message::Willingness;
use crate::raft::node::{Control, Input, Node, Output};
use crate::raft::record::HardState;
use crate::raft::types::{ClusterId, NameError, NodeId, Term, Time};

/// A simulated cluster of [`Node`]s in virtual time.
///
/// Methods identify a host by its index in the list of names (`at`), and panic if there is none.
///
/// ```
/// use std::time::Duration;
///
/// use hustings::config::Timing;
/// use hustings::internal::sim::{Cluster, Death, Detail};
///
/// let mut cluster = Cluster::new(1, &["a", "b", "c"], &Timing::default(), Detail::Hash)?;
/// (0..3).for_each(|at| cluster.start(at));
/// let leader = |cluster: &Cluster| (0..3).find(|at| cluster.is_exclusive(*at));
/// assert!(cluster.run_until(Duration::from_secs(1), |cluster| leader(cluster).is_some()));
///
/// // The leader's machine loses power, and another node takes over.
/// let first = leader(&cluster).expect("one leads");
/// cluster.crash(first, Death::Vanished);
/// assert!(cluster.run_until(Duration::from_secs(1), |cluster| leader(cluster).is_some()));
/// assert_eq!(cluster.violation(), None);
/// # Ok::<(), hustings::types::NameError>(())
/// ```
#[derive(Debug)]
pub struct Cluster {
    seed: u64,
    now: Time,
    pub(super) timing: Timing,
    schedule: Schedule,
    pub(super) hosts: Vec<Host>,
    pub(super) network: Network,
    checker: Checker,
    log: Log,
    faults: FaultOptions,
    crashes: Rng,
    late_replies: Rng,
    truncations: Rng,
    corruptions: Rng,
    replays: Rng,
    codec: Rng,
    /// The number of process starts on all hosts.
    starts: u64,
    steps: u64,
    /// Set if an adversary is attached.
    triggers: Option<Vec<TriggerEvent>>,
    telemetry: Option<Telemetry>,
    /// An empty output, reused to avoid allocations.
    spare_output: Output,
}

impl Cluster {
    /// Creates a cluster with one host for each name, and no process running. `seed` decides all
    /// random choices, every node uses `timing`, and `detail` sets how much is logged. Messages and
    /// writes take 1 ms, and clocks are exact.
    ///
    /// # Errors
    /// [`NameError`] if a name is not a valid [`NodeId`].
    pub fn new(
        seed: u64,
        names: &[&str],
        timing: &Timing,
        detail: Detail,
    ) -> Result<Cluster, NameError> {
        Cluster::with_founders(seed, names, names.len(), timing, detail)
    }

    /// Creates a cluster that the first `founders` hosts bootstrap. Each other host lists them and
    /// itself, has `join_existing` set, and can be added later. Fails if a name is invalid.
    pub(crate) fn with_founders(
        seed: u64,
        names: &[&str],
        founders: usize,
        timing: &Timing,
        detail: Detail,
    ) -> Result<Cluster, NameError> {
        let members = names.iter().map(NodeId::new).collect::<Result<Vec<_>, _>>()?;
        let cluster = ClusterId::new("sim")?;
        let now = Time(1);
        let hosts = members.iter().enumerate().map(|(at, name)| {
            let mut list = members[..founders.min(members.len())].to_vec();
            let joins = !list.contains(name);
            if joins {
                list.push(name.clone());
            }
            let mut config = Config::new(cluster.clone(), name.clone(), list);
            config.timing = timing.clone();
            config.join_existing = joins;
            let disk = Disk::new(seed, at, &config, DiskOptions::steady(Duration::from_millis(1)));
            Host {
                name: name.clone(),
                config,
                elects_early: true,
                is_witness: false,
                clock: Clock::new(now, now, 0),
                disk,
                user: User::new(seed, at, UserOptions::idle()),
                process: None,
                death: Death::Killed,
                version: None,
                failed: false,
                starts: 0,
            }
        });
        Ok(Cluster {
            seed,
            now,
            timing: timing.clone(),
            schedule: Schedule::default(),
            hosts: hosts.collect(),
            network: Network::new(
                seed,
                members.len(),
                &LinkOptions::steady(Duration::from_millis(1)),
            ),
            checker: Checker::new(members, timing.clone()),
            log: Log::new(detail),
            faults: FaultOptions::default(),
            crashes: Rng::stream(seed, "crash in step"),
            late_replies: Rng::stream(seed, "strays"),
            truncations: Rng::stream(seed, "truncations"),
            corruptions: Rng::stream(seed, "corruptions"),
            replays: Rng::stream(seed, "replays"),
            codec: Rng::stream(seed, "codec"),
            starts: 0,
            steps: 0,
            triggers: None,
            telemetry: None,
            spare_output: Output::default(),
        })
    }

    /// Returns the simulator's virtual time. Nodes read only their own clocks, which may drift.
    #[must_use]
    pub fn now(&self) -> Time {
        self.now
    }

    /// The number of inputs that nodes have processed. Simulator events that reach no node, such as
    /// a message to a dead process, are not counted.
    #[must_use]
    pub fn steps(&self) -> u64 {
        self.steps
    }

    /// The number of hosts, running or not.
    #[must_use]
    pub fn len(&self) -> usize {
        self.hosts.len()
    }

    /// Whether the cluster has no hosts.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.hosts.is_empty()
    }

    pub(crate) fn find(&self, name: &str) -> Option<usize> {
        self.hosts.iter().position(|host| host.name.as_str() == name)
    }

    /// Returns the node name of the host with index `at`. Panics if there is no such host.
    #[must_use]
    pub fn name(&self, at: usize) -> &NodeId {
        &self.hosts[at].name
    }

    /// The node that runs on the host with index `at`, or `None` if its process is down.
    #[must_use]
    pub fn node(&self, at: usize) -> Option<&Node> {
        self.hosts[at].process.as_ref().map(|process| &process.node)
    }

    /// Whether the process on the host with index `at` is paused, so that its inputs queue up.
    #[must_use]
    pub fn is_paused(&self, at: usize) -> bool {
        self.hosts[at].process.as_ref().is_some_and(|process| process.paused.is_some())
    }

    /// Whether the node on host `at` leads and, by its own clock, is the only one entitled to act.
    #[must_use]
    pub fn is_exclusive(&self, at: usize) -> bool {
        let local = self.hosts[at].local(self.now);
        self.node(at).and_then(Node::lease).is_some_and(|lease| lease.is_exclusive(local))
    }

    /// Whether the simulated application on host `at` is running its work.
    #[must_use]
    pub fn is_working(&self, at: usize) -> bool {
        self.hosts[at].user.work.is_some()
    }

    /// The term that the node on `host` leads.
    pub(crate) fn leads(&self, host: usize) -> Option<Term> {
        self.node(host).filter(|node| node.role() == Role::Leader).map(Node::term)
    }

    pub(crate) fn leaders(&self) -> Vec<(usize, Term)> {
        (0..self.len()).filter_map(|i| self.leads(i).map(|term| (i, term))).collect()
    }

    /// Makes every write to the disk of the host with index `at` fail from now on.
    pub fn fail_disk(&mut self, at: usize) {
        self.disk(at).fail = 1.0;
    }

    /// Sets whether the simulated application on the host with index `at` wants to lead. If it
    /// does, it runs its work whenever its node is the only one entitled to act.
    pub fn contend(&mut self, at: usize, willingness: Willingness) {
        let wants = willingness.is_willing();
        *self.user(at) = if wants { UserOptions::eager() } else { UserOptions::idle() };
        self.input(at, Input::SetWillingness(willingness, None));
    }

    pub(crate) fn durable(&self, at: usize) -> Option<&HardState> {
        self.hosts[at].disk.durable()
    }

    pub(crate) fn link(&mut self, from: usize, to: usize) -> &mut LinkOptions {
        self.network.link_mut(from, to)
    }

    pub(crate) fn disk(&mut self, at: usize) -> &mut DiskOptions {
        &mut self.hosts[at].disk.options
    }

    pub(crate) fn user(&mut self, at: usize) -> &mut UserOptions {
        &mut self.hosts[at].user.options
    }

    pub(crate) fn faults(&mut self) -> &mut FaultOptions {
        &mut self.faults
    }

    /// Returns the configuration with which the next process on host `at` starts, to change it.
    pub fn config(&mut self, at: usize) -> &mut Config {
        &mut self.hosts[at].config
    }

    /// Configures the later starts of all hosts like real members with these settings.
    pub(crate) fn configure(&mut self, settings: &MemberSettings) {
        for host in &mut self.hosts {
            settings.apply_to_config(&mut host.config);
            host.elects_early = settings.elects_early;
        }
    }

    /// Makes the clock at `at` run `ppm` parts per million fast.
    pub(crate) fn set_rate(&mut self, at: usize, ppm: i32) {
        let now = self.now;
        self.hosts[at].clock.set_rate(now, ppm);
        self.checker.publish_claims(now, at, &self.hosts[at]);
        self.schedule_tick(at);
    }

    /// Simulates a reboot: gives the clock a new reading and rate, unless a process runs.
    pub(crate) fn reset_clock(&mut self, at: usize, reading: Time, ppm: i32) {
        if self.hosts[at].process.is_none() {
            self.hosts[at].clock = Clock::new(self.now, reading, ppm);
        }
    }

    /// Overrides the protocol version in the node's messages.
    pub(crate) fn set_version(&mut self, at: usize, version: Option<u16>) {
        self.hosts[at].version = version;
    }

    /// Starts a node's process on the host with index `at`, unless one is running there.
    pub fn start(&mut self, at: usize) {
        if self.hosts[at].process.is_some() {
            return;
        }
        self.starts += 1;
        let start_id = StartId(self.starts);
        let host = &mut self.hosts[at];
        host.starts += 1;
        let state = match host.disk.recover(&host.config) {
            Ok(state) => state,
            Err(text) => return self.checker.report(self.now, "D3", text),
        };
        host.failed = false;
        let local = host.clock.read(self.now);
        let seed = Rng::stream(self.seed, &format!("node {at} start {}", host.starts)).next_u64();
        let mut out = std::mem::take(&mut self.spare_output);
        let mut node = Node::new(host.config.clone(), state.clone(), seed, local, &mut out);
        node.step(local, Input::Control(Control::EarlyElection(host.elects_early)), &mut out);
        host.user.forget();
        host.process = Some(Process::new(start_id, node));
        self.log.note(self.now, &host.name, "starts");
        if let Some(telemetry) = &mut self.telemetry {
            telemetry.start(at, &host.name);
        }
        let least = host.config.timing.promise_max;
        self.checker.started(self.now, at, local, &state, least);
        self.apply_output(at, out);
        if self.hosts[at].is_witness {
            self.input(at, Input::SetWillingness(Willingness::Witness, None));
        }
        for to in (0..self.hosts.len()).filter(|to| *to != at) {
            *self.network.connected(at, to) = false;
            self.schedule
                .push(self.now, SimEvent::Connects { from: at, start_id, to, first: false });
        }
    }

    /// Gives each process that starts from now on its own observer, created by `make`.
    ///
    /// Requests carry the observer's trace contexts, so that [`Spans`](crate::telemetry::Spans)
    /// produce a connected trace.
    pub fn observe<T: Observer + Propagator>(
        &mut self,
        make: impl FnMut(&NodeId) -> T + Send + 'static,
    ) {
        self.telemetry = Some(Telemetry::new(make));
    }

    /// Crashes the process on the host with index `at`, if one runs. `death` decides whether its
    /// peers see their connections close. A write in progress may be lost or torn.
    pub fn crash(&mut self, at: usize, death: Death) {
        let host = &mut self.hosts[at];
        if host.process.take().is_none() {
            return;
        }
        host.disk.crash();
        host.user.forget();
        host.death = death;
        self.log.note(self.now, &host.name, "dies");
        self.checker.died(self.now, at, &self.hosts[at].disk);
        if death == Death::Killed {
            self.end_connections_to(at);
        }
    }

    /// Pauses the process on the host with index `at` for `duration` of virtual time. Its inputs
    /// queue up until it resumes. Does nothing if the process is down or already paused.
    pub fn pause(&mut self, at: usize, duration: Duration) {
        let Some(process) = &mut self.hosts[at].process else { return };
        if process.paused.is_none() {
            process.paused =
                Some(Paused { backlog: Vec::new(), deadline: process.node.deadline() });
            let start_id = process.start_id;
            self.schedule.push(self.now + duration, SimEvent::Resumes(at, start_id));
        }
    }

    pub(crate) fn resume_now(&mut self, at: usize) {
        if let Some(process) = &self.hosts[at].process {
            let start_id = process.start_id;
            self.resume(at, start_id);
        }
    }

    /// Makes the write in progress at `at` end within a millisecond.
    pub(crate) fn finish_write_soon(&mut self, at: usize) {
        let host = &self.hosts[at];
        if let (Some(process), Some(write)) = (&host.process, host.disk.writing()) {
            let soon = self.now + Duration::from_millis(1);
            self.schedule.push(soon, SimEvent::WriteEnds(at, process.start_id, write));
        }
    }

    /// Whether messages and connections pass between two machines, both ways.
    pub(crate) fn is_open(&self, a: usize, b: usize) -> bool {
        self.network.passes(a, b) && self.network.passes(b, a)
    }

    /// Whether the last write of the process at `at` failed.
    pub(crate) fn disk_failed(&self, at: usize) -> bool {
        self.hosts[at].failed
    }

    /// Delivers `input` to the node on the host with index `at`. The input is queued if the process
    /// is paused, and dropped if it is down.
    pub fn input(&mut self, at: usize, input: Input) {
        let Some(process) = &mut self.hosts[at].process else { return };
        match &mut process.paused {
            Some(paused) => paused.backlog.push(input),
            None => self.step(at, input),
        }
    }

    pub(crate) fn elects_early(&self, at: usize) -> bool {
        self.hosts[at].elects_early
    }

    /// Simulates `duration` of virtual time. Stops early if a protocol rule is violated.
    pub fn run_for(&mut self, duration: Duration) {
        let end = self.now + duration;
        self.run_while(end, |_| true);
        if self.checker.violation().is_none() {
            self.advance_to(end);
        }
    }

    /// Simulates until `reached` returns true, for at most `limit` of virtual time, and returns
    /// whether it did. Stops early if a protocol rule is violated.
    pub fn run_until(
        &mut self,
        limit: Duration,
        mut reached: impl FnMut(&Cluster) -> bool,
    ) -> bool {
        let end = self.now + limit;
        if reached(self) {
            return true;
        }
        let mut found = false;
        self.run_while(end, |cluster| {
            found = reached(cluster);
            !found
        });
        found
    }

    /// The first violation of a protocol rule, which ends the run, or `None` if all rules held.
    #[must_use]
    pub fn violation(&self) -> Option<&Violation> {
        self.checker.violation()
    }

    pub(crate) fn fingerprint(&self) -> u64 {
        self.log.fingerprint()
    }

    pub(crate) fn take_log(&mut self) -> Vec<String> {
        self.log.take()
    }

    /// The events of all nodes, in order of true time. Empty with [`Detail::Hash`].
    #[must_use]
    pub fn events(&self) -> &[Event] {
        self.log.events()
    }

    /// Removes and returns the [`events`](Self::events) recorded so far.
    #[must_use]
    pub fn take_events(&mut self) -> Vec<Event> {
        self.log.take_events()
    }

    /// Disables all checks, for protocol variants that are known to violate the rules.
    pub(crate) fn disable_checks(&mut self) {
        self.checker.is_off = true;
    }

    pub(crate) fn checker(&mut self) -> &mut Checker {
        &mut self.checker
    }
}
