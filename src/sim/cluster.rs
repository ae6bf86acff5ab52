//! A simulated cluster: real nodes in one thread, in virtual time.

mod delivery;
pub(crate) mod disk;
pub(crate) mod host;
mod links;
mod network;
pub(crate) mod options;
mod schedule;
mod step;
mod telemetry;
pub(crate) mod user;
mod work;

use std::time::Duration;

use self::disk::Disk;
use self::host::{Death, Host, Paused, Process, StartId};
use self::network::Network;
use self::options::{DiskOptions, FaultOptions, LinkOptions, UserOptions};
use self::schedule::{Schedule, SimEvent};
use self::telemetry::Telemetry;
use self::user::User;
use super::adversary::triggers::TriggerQueue;
use super::check::{Checker, Violation};
use super::clock::Clock;
use super::log::{Detail, Log};
use super::rng::Rng;
use crate::config::{Config, Timing};
use crate::event::Event;
use crate::message::Willingness;
use crate::node::{Input, Node, Output};
use crate::observer::{Observer, Propagator};
use crate::record::HardState;
use crate::types::{ClusterId, DiskId, NameError, NodeId, Time};

/// A simulated cluster. Its nodes go by their positions in the list of names.
///
/// ```
/// use std::time::Duration;
///
/// use hustings::config::Timing;
/// use hustings::sim::{Cluster, Death, Detail};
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
    /// How many processes were started on all hosts.
    starts: u64,
    steps: u64,
    /// What an adversary reacts to, if there is one.
    triggers: Option<TriggerQueue>,
    /// Who else watches, if anybody does.
    telemetry: Option<Telemetry>,
    /// Kept for its memory.
    spare_output: Output,
}

impl Cluster {
    /// A cluster of machines on which nothing runs yet, with steady links, disks and clocks.
    ///
    /// # Errors
    /// [`NameError`]: one of the names cannot be used.
    pub fn new(
        seed: u64,
        names: &[&str],
        timing: &Timing,
        detail: Detail,
    ) -> Result<Cluster, NameError> {
        Cluster::with_founders(seed, names, names.len(), timing, detail)
    }

    /// A cluster of which only the first `founders` machines are members at first. The others can
    /// be added: each lists the founders and itself, and joins what exists.
    ///
    /// # Errors
    /// [`NameError`]: one of the names cannot be used.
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

    /// True time, which no node can see.
    #[must_use]
    pub fn now(&self) -> Time {
        self.now
    }

    /// How many inputs the nodes have taken so far: what is meant where events a second are
    /// counted. What happens to no node (a deadline of a call that was answered, a message to a
    /// dead process) is not counted.
    #[must_use]
    pub fn steps(&self) -> u64 {
        self.steps
    }

    /// How many machines there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.hosts.len()
    }

    /// Whether there is no machine.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.hosts.is_empty()
    }

    /// The position of a name.
    pub(crate) fn find(&self, name: &str) -> Option<usize> {
        self.hosts.iter().position(|host| host.name.as_str() == name)
    }

    /// The name at a position.
    #[must_use]
    pub fn name(&self, at: usize) -> &NodeId {
        &self.hosts[at].name
    }

    /// The node that runs at `at`, if one does.
    #[must_use]
    pub fn node(&self, at: usize) -> Option<&Node> {
        self.hosts[at].process.as_ref().map(|process| &process.node)
    }

    /// Whether the process at `at` is paused.
    #[must_use]
    pub fn is_paused(&self, at: usize) -> bool {
        self.hosts[at].process.as_ref().is_some_and(|process| process.paused.is_some())
    }

    /// Whether the node at `at` is the exclusive leader, by its own clock.
    #[must_use]
    pub fn is_exclusive(&self, at: usize) -> bool {
        let local = self.hosts[at].local(self.now);
        self.node(at).and_then(Node::lease).is_some_and(|lease| lease.is_exclusive(local))
    }

    /// Whether the user's work runs at `at`.
    #[must_use]
    pub fn is_working(&self, at: usize) -> bool {
        self.hosts[at].user.work.is_some()
    }

    /// Every write at `at` fails from now on.
    pub fn fail_disk(&mut self, at: usize) {
        self.disk(at).fail = 1.0;
    }

    /// Tells the node at `at` whether its user wants to lead. One that does works whenever the node
    /// is the exclusive leader.
    pub fn contend(&mut self, at: usize, willingness: Willingness) {
        let wants = willingness.is_willing();
        *self.user(at) = if wants { UserOptions::eager() } else { UserOptions::idle() };
        self.input(at, Input::SetWillingness(willingness, None));
    }

    /// What the disk at `at` holds.
    pub(crate) fn durable(&self, at: usize) -> Option<&HardState> {
        self.hosts[at].disk.durable()
    }

    /// Whether the disk at `at` has stored its admission (D2).
    pub(crate) fn is_admitted(&self, at: usize) -> bool {
        self.durable(at).is_some_and(|state| state.votes_above.is_some())
    }

    /// One direction of a link.
    pub(crate) fn link(&mut self, from: usize, to: usize) -> &mut LinkOptions {
        self.network.link_mut(from, to)
    }

    /// How the disk at `at` behaves.
    pub(crate) fn disk(&mut self, at: usize) -> &mut DiskOptions {
        &mut self.hosts[at].disk.options
    }

    /// How the user at `at` behaves.
    pub(crate) fn user(&mut self, at: usize) -> &mut UserOptions {
        &mut self.hosts[at].user.options
    }

    /// What else may go wrong.
    pub(crate) fn faults(&mut self) -> &mut FaultOptions {
        &mut self.faults
    }

    /// The configuration with which the next process at `at` starts.
    pub fn config(&mut self, at: usize) -> &mut Config {
        &mut self.hosts[at].config
    }

    /// The clock at `at` runs `ppm` parts per million fast from now on.
    pub(crate) fn set_rate(&mut self, at: usize, ppm: i32) {
        let now = self.now;
        self.hosts[at].clock.set_rate(now, ppm);
        self.checker.publish_claims(now, at, &self.hosts[at]);
        self.schedule_tick(at);
    }

    /// A machine that is down boots: its clock starts again, somewhere.
    pub(crate) fn reset_clock(&mut self, at: usize, reading: Time, ppm: i32) {
        if self.hosts[at].process.is_none() {
            self.hosts[at].clock = Clock::new(self.now, reading, ppm);
        }
    }

    /// The messages of this node claim another protocol version from now on.
    pub(crate) fn set_version(&mut self, at: usize, version: Option<u16>) {
        self.hosts[at].version = version;
    }

    /// Starts a process at `at`, unless one runs.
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
        let node = Node::new(host.config.clone(), state.clone(), seed, local, &mut out);
        host.user.forget();
        host.process = Some(Process::new(start_id, node));
        self.log.note(self.now, &host.name, "starts");
        if let Some(telemetry) = &mut self.telemetry {
            telemetry.start(at, &host.name);
        }
        let least = host.config.timing.promise_max;
        self.checker.started(self.now, at, local, &state, least);
        self.apply_output(at, out);
        for to in (0..self.hosts.len()).filter(|to| *to != at) {
            *self.network.connected(at, to) = false;
            self.schedule
                .push(self.now, SimEvent::Connects { from: at, start_id, to, first: false });
        }
    }

    /// Shows what each process does to an observer of its own, from its next start on, whose trace
    /// contexts its requests then carry: [`Spans`](crate::telemetry::Spans) make a trace of it.
    pub fn observe<T: Observer + Propagator>(
        &mut self,
        make: impl FnMut(&NodeId) -> T + Send + 'static,
    ) {
        self.telemetry = Some(Telemetry::new(make));
    }

    /// Ends the process at `at`. What its disk was writing may be lost.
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

    /// The disk at `at` is replaced by an empty one; a process that runs there is ended first.
    pub fn wipe(&mut self, at: usize) {
        self.crash(at, Death::Killed);
        self.hosts[at].disk.wipe();
        // Whoever replaces a disk in a cluster that has grown says that its node joins: the list of
        // its first start may name too few to tell that the cluster exists.
        let grows = self.hosts.iter().any(|host| host.config.join_existing);
        self.hosts[at].config.join_existing |= grows;
    }

    /// An older image of the disk at `at` is restored, if there is one; a process that runs there
    /// is ended first. What the disk did since is forgotten, and its properties with it: what is
    /// left to check is what becomes of the others (D4). Returns the disk.
    pub(crate) fn restore(&mut self, at: usize) -> Option<DiskId> {
        self.crash(at, Death::Killed);
        let host = &mut self.hosts[at];
        let disk = host.disk.durable()?.disk;
        host.disk.restore().then(|| {
            self.checker.restored(&host.name, disk);
            disk
        })
    }

    /// Stops the process at `at` for `duration`: what comes meanwhile is handled in a burst.
    pub fn pause(&mut self, at: usize, duration: Duration) {
        let Some(process) = &mut self.hosts[at].process else { return };
        if process.paused.is_none() {
            process.paused =
                Some(Paused { backlog: Vec::new(), deadline: process.node.deadline() });
            let start_id = process.start_id;
            self.schedule.push(self.now + duration, SimEvent::Resumes(at, start_id));
        }
    }

    /// Resumes the process at `at`, if it is paused.
    pub(crate) fn resume_now(&mut self, at: usize) {
        if let Some(process) = &self.hosts[at].process {
            let start_id = process.start_id;
            self.resume(at, start_id);
        }
    }

    /// The write under way at `at` ends within a millisecond.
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

    /// Whether a write has failed under the process at `at`.
    pub(crate) fn disk_failed(&self, at: usize) -> bool {
        self.hosts[at].failed
    }

    /// Gives the node at `at` an input, now.
    pub fn input(&mut self, at: usize, input: Input) {
        let Some(process) = &mut self.hosts[at].process else { return };
        match &mut process.paused {
            Some(paused) => paused.backlog.push(input),
            None => self.step(at, input),
        }
    }

    /// Lets virtual time pass. Stops early at a violation.
    pub fn run_for(&mut self, duration: Duration) {
        let end = self.now + duration;
        self.run_while(end, |_| true);
        if self.checker.violation().is_none() {
            self.advance_to(end);
        }
    }

    /// Lets virtual time pass until `reached`, at most `limit`. Returns whether it was reached.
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

    /// The first property that did not hold.
    #[must_use]
    pub fn violation(&self) -> Option<&Violation> {
        self.checker.violation()
    }

    /// A hash of everything that has happened.
    pub(crate) fn fingerprint(&self) -> u64 {
        self.log.fingerprint()
    }

    /// What has happened since it was last asked, in the detail that was chosen.
    pub(crate) fn take_log(&mut self) -> Vec<String> {
        self.log.take()
    }

    /// The events of all nodes in the order of true time, from the first, unless only the hash is
    /// kept.
    #[must_use]
    pub fn events(&self) -> &[Event] {
        self.log.events()
    }

    /// The same, since it was last asked. They are not kept any longer.
    #[must_use]
    pub fn take_events(&mut self) -> Vec<Event> {
        self.log.take_events()
    }

    /// Checks no property from now on: for protocols that are known not to hold them.
    pub(crate) fn disable_checks(&mut self) {
        self.checker.is_off = true;
    }

    /// The checker, for what only the whole run can judge.
    pub(crate) fn checker(&mut self) -> &mut Checker {
        &mut self.checker
    }
}
