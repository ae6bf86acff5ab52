//! One run of the full-stack simulator: real electors start, faults come and end, and all shut
//! down. In some runs a simulated operator scales, restarts and repairs the cluster.
//!
//! Users record their actions in the `History`, which also keeps the first violation. The `Checker`
//! inspects the whole state whenever no task is ready.

mod broken_work;
mod endure;
mod failover;
mod healing;
mod inject;
mod operator;
mod plan;
mod restarts;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use self::healing::{Healing, WrongSetting};
use self::operator::Operator;
pub(super) use self::plan::Plan;
use super::checker::{Checker, Snapshot};
use super::disk::{Disk, DiskOptions};
use super::executor::{DRIVER, Executor, Step, WRITER};
use super::history::History;
use super::machine::{Machine, NetworkClock};
use super::observers::{BlockingObserver, PanickingObserver};
use super::transport::{RecordingTransport, Traffic};
use super::user::Process;
use crate::host::clock::Clock as Handle;
use crate::host::sync::{Arc, Mutex};
use crate::member::elector::{Elector, ElectorBuilder, StartWhen};
use crate::net::transport::memory::MemoryNetwork;
use crate::raft::config::{LATENESS_MAX, Timing};
use crate::raft::event::Event;
use crate::raft::types::{GroupId, NodeId, Time};
use crate::sim::clock::Clock;
use crate::sim::log::Detail;
use crate::sim::rng::Rng;
use crate::sim::story::command::all_edges;
use crate::sim::story::require::WRITE_MAX;

/// The limit on polls in a run, which turns an endless loop into a failure.
const POLLS_MAX: u64 = 3_000_000;

pub(super) struct Simulation {
    pub(super) executor: Executor,
    pub(super) history: History,
    /// The number of process starts on all hosts.
    pub(super) starts: usize,
    seed: u64,
    plan: Plan,
    timing: Timing,
    network: MemoryNetwork,
    traffic: Arc<Mutex<Traffic>>,
    /// Whether a `BlockingObserver` may stall its thread. `end_faults` clears this flag.
    blocks: Arc<AtomicBool>,
    /// The names of all hosts: the bootstrap members, and then the nodes that may join them.
    names: Arc<Vec<NodeId>>,
    /// The indices of the expected members. Only an operator changes them.
    members: Vec<usize>,
    operator: Option<Operator>,
    disks: Vec<Disk>,
    clocks: Vec<Clock>,
    processes: Vec<Option<Process>>,
    restart_at: Vec<Option<Time>>,
    /// The links that are cut: until when, from which host, and to which.
    cuts: Vec<(Time, usize, usize)>,
    checker: Checker,
    healing: Healing,
    faults_over: bool,
    polls_max: u64,
    /// The shortest heartbeat interval to which a leader may adapt; `None` for the default.
    pub(super) fastest_heartbeat: Option<Duration>,
}

impl Simulation {
    /// A simulation with the timing of the plan.
    pub(super) fn of(seed: u64, plan: Plan, detail: Detail) -> Simulation {
        let timing = plan.timing();
        Simulation::new(seed, plan, timing, detail)
    }

    pub(super) fn new(seed: u64, plan: Plan, timing: Timing, detail: Detail) -> Simulation {
        let options = &plan.options;
        let executor = Executor::new(seed);
        let network_clock: Arc<NetworkClock> = Arc::new(NetworkClock::new(&executor));
        let network = MemoryNetwork::with_clock(seed, Handle::simulated(network_clock));
        network.shape_all(|link| {
            link.delay = options.delay.0..options.delay.1;
            (link.loss, link.duplication) = (options.loss, options.duplicates);
        });

        let names = plan.names();
        let count = names.len();
        place_apart(&network, &names, &plan);
        let operator =
            plan.schedule.as_ref().map(|schedule| Operator::new(schedule, options.members, &names));

        // Each clock gets a random offset and, with `options.clocks`, a rate within the drift
        // bound.
        let mut rates = Rng::stream(seed, "clock rates");
        let drift = i64::from(timing.drift_ppm);
        let clocks = (0..count).map(|_| {
            let ppm = match options.clocks {
                true => rates.below(drift as u64 * 2) as i64 - drift,
                false => 0,
            };
            Clock::new(
                Time(1),
                Time(1 + rates.below(10_000_000_000)),
                i32::try_from(ppm).unwrap_or(0),
            )
        });

        // In a quarter of the runs, a hang lasts as long as the slowest write that V1 covers.
        let disk_options = DiskOptions {
            hangs: options.disk_hangs,
            hang: if seed.is_multiple_of(4) { WRITE_MAX } else { timing.election_timeout_min * 8 },
            fails: options.disk_fails,
            panics: options.disk_panics,
            ..DiskOptions::healthy()
        };
        let disk = |at| {
            let disk = Disk::new(Rng::stream(seed, &format!("disk {at}")), plan.schedule.is_some());
            disk.set_options(disk_options.clone());
            disk
        };

        Simulation {
            history: History::new(&executor, count, detail),
            starts: 0,
            seed,
            // A lease of more heartbeats has more messages, and so does a larger cluster.
            polls_max: if plan.environment.is_some() { POLLS_MAX * 10 } else { POLLS_MAX },
            timing,
            network,
            traffic: Arc::default(),
            blocks: Arc::new(AtomicBool::new(true)),
            names: Arc::new(names),
            members: (0..options.members).collect(),
            operator,
            disks: (0..count).map(disk).collect(),
            clocks: clocks.collect(),
            processes: vec![None; count],
            restart_at: vec![None; count],
            cuts: Vec::new(),
            checker: Checker::new(count),
            healing: Healing::new(count),
            faults_over: false,
            fastest_heartbeat: None,
            executor,
            plan,
        }
    }

    /// The length of `count` minimum election timeouts.
    fn timeouts(&self, count: u32) -> Duration {
        self.timing.election_timeout_min * count
    }

    /// Runs the plan: start, faults, recovery and shutdown. A violation is left in `history`.
    pub(super) fn simulate(&mut self) {
        if let Some(schedule) = self.plan.schedule.clone() {
            return self.simulate_with_operator(&schedule);
        }
        if self.plan.options.changes_timing {
            return self.simulate_restarts();
        }

        for at in 0..self.names.len() {
            self.start(at);
        }
        self.run(self.timeouts(8) + self.plan.options.warm_up);

        let begin = self.executor.now();
        for fault in std::mem::take(&mut self.plan.faults) {
            self.run_until(begin + fault.at);
            if self.history.violation().is_some() {
                return;
            }
            self.inject(&fault);
        }
        self.run_until(begin + self.plan.length);

        self.end_faults();
        self.run_until_healed();
        // Members whose work always fails must not keep a healthy member from running its own.
        self.check_good_work_runs();
        if self.history.violation().is_none() {
            self.checker.check_settled(&self.snapshot());
            self.check_failover();
            self.shut_down_all();
        }
    }

    /// V5: without faults a leader keeps its lease, even if its loop is [`LATENESS_MAX`] late.
    pub(super) fn simulate_without_faults(&mut self) {
        for at in 0..self.names.len() {
            self.start(at);
        }
        self.run(self.timeouts(40));
        let mut rng = Rng::stream(self.seed, "lateness");
        for _ in 0..300 {
            let late = rng.between((Duration::ZERO, LATENESS_MAX));
            let leader = self.leader().and_then(|at| self.processes[at].as_ref());
            if let Some(lane) = leader.and_then(|process| process.machine.thread_named(DRIVER)) {
                self.executor.stall(lane, late);
            }
            self.run(self.timing.promise);
        }

        let (leaderships, works) = self.history.with(|entries| {
            (
                entries.exclusive,
                entries.works.values().any(|work| work.acts && !work.token.is_cancelled()),
            )
        });
        if leaderships != 1 || !works {
            self.history.report(
                "V5",
                format!("{leaderships} leaderships without any fault; work runs: {works}"),
            );
        }
    }

    /// Starts a process with its elector and user, unless the host's disk is still locked.
    fn start(&mut self, at: usize) {
        let Some(disk) = self.disks[at].open(&self.executor) else { return };
        self.starts += 1;
        self.history.forget(at);
        self.healing.forget(at);
        self.traffic.lock().contacted.remove(&self.names[at]);

        let (start_id, options) = (self.starts, &self.plan.options);
        let rng = |what: &str| Rng::stream(self.seed, &format!("{what} of life {start_id}"));
        let machine = Machine::new(&self.executor, self.clocks[at].clone(), rng("chance"));
        let process = Process {
            at,
            executor: self.executor.clone(),
            machine: machine.clone(),
            history: self.history.clone(),
            usage: options.usage[at].clone(),
            elector: Arc::default(),
            kept: Arc::default(),
            rng: Arc::new(Mutex::new(rng("user"))),
            timeout: self.timing.election_timeout_min,
            drain_limit: options.drain_limit,
            cancellation: options.cancellation,
            abandoned: Arc::default(),
            members: self.names.clone(),
            start_id,
            responders: Arc::new(Mutex::new(BTreeSet::new())),
            group: GroupId::default(),
            others: Arc::default(),
        };
        let operator = self.operator.as_ref();
        let process = process.with_groups(operator.map(|it| it.groups_of(at)).unwrap_or_default());

        let transport = RecordingTransport {
            inner: self.network.transport(&self.names[at]),
            responders: process.responders.clone(),
            traffic: self.traffic.clone(),
            rng: Mutex::new(rng("transport")),
            panics: options.transport_panics,
            addresses: operator.and_then(|operator| operator.address_book(at, &self.names)),
        };

        let builder = Elector::builder()
            .cluster("sim")
            .node(self.names[at].as_str())
            .storage(disk)
            .transport(transport)
            .drain_limit(options.drain_limit)
            // Without this, `Elector::handle` refuses the forged requests of `FaultKind::Flood`.
            .insecure()
            .without_telemetry()
            .start_when(if options.elected { StartWhen::Elected } else { StartWhen::Exclusive })
            .clock(Handle::simulated(machine.clone()));
        let builder = self.with_timing(builder, at, &mut rng("timing"));
        let builder = self.with_mistakes(builder, at);
        let builder = self.with_work_timeout(self.with_members(builder, at));
        let builder = if options.usage[at].is_witness { builder.witness() } else { builder };
        let builder =
            if options.on_current_runtime { builder.on_current_runtime() } else { builder };
        let builder = match self.fastest_heartbeat {
            Some(fastest) => builder.fastest_heartbeat(fastest),
            None => builder,
        };
        let builder = self.with_observers(builder, &process, &rng);

        self.executor
            .spawn(machine.user, Box::pin(process.clone().start(builder, options.poll_time)));
        self.history.note(&self.names[at], "starts");
        self.processes[at] = Some(process);
    }

    fn with_timing(&self, builder: ElectorBuilder, at: usize, rng: &mut Rng) -> ElectorBuilder {
        if let Some(WrongSetting::Timing(settings)) = &self.healing.wrong[at] {
            return settings.apply_to_builder(builder);
        }
        if let Some(environment) = &self.plan.environment {
            return environment.settings.apply_to_builder(builder);
        }

        // Only a builder without a timing adapts its heartbeat.
        let timing = self.timing_of_start(rng);
        if timing == Timing::default() {
            builder.without_default_tolerance()
        } else {
            builder.timing(timing)
        }
    }

    /// Configures the members, and the automatic admission of the spare (initial non-member) node.
    fn with_members(&self, builder: ElectorBuilder, at: usize) -> ElectorBuilder {
        if let Some(operator) = &self.operator {
            return operator.configure(builder, at, &self.names);
        }
        let options = &self.plan.options;
        let joins = at >= options.members;
        let listed = if joins { &self.names[..] } else { &self.names[..options.members] };
        let builder = builder.members(listed.iter().map(NodeId::as_str));
        let builder = if joins { builder.join_existing() } else { builder };
        match self.names.get(options.members).filter(|_| options.admits).cloned() {
            Some(spare) => builder
                .admit(move |node| (*node == spare).then(|| "somewhere".to_owned()))
                .remove_after(Duration::ZERO),
            None => builder,
        }
    }

    /// Adds the observer that feeds each group's history, and those that the options ask for.
    fn with_observers(
        &self,
        builder: ElectorBuilder,
        process: &Process,
        rng: &dyn Fn(&str) -> Rng,
    ) -> ElectorBuilder {
        let options = &self.plan.options;
        let main_history = self.history.clone();
        let others: Vec<_> = process
            .others
            .iter()
            .map(|other| (other.group.clone(), other.history.clone()))
            .collect();
        let mut builder = builder.observer(move |event: &Event| {
            let Some((_, own)) = others.iter().find(|(group, _)| *group == event.who.group) else {
                return main_history.event(event);
            };
            main_history.log_event(event);
            own.event(event);
        });

        let mut panicking = rng("fragile");
        if options.observer_panics {
            builder = builder.observer(PanickingObserver(panicking.below(200)));
        }
        if options.observer_blocks > 0.0 || !options.observer_takes.is_zero() {
            let (executor, rng, share) =
                (self.executor.clone(), rng("blocks"), options.observer_blocks);
            let (most, blocks) = (self.timeouts(10), self.blocks.clone());
            builder = builder.observer(BlockingObserver {
                executor,
                rng,
                takes: options.observer_takes,
                share,
                most,
                blocks,
            });
        }
        #[cfg(feature = "telemetry")]
        if options.telemetry {
            builder = builder.telemetry(spans());
        }
        if options.propagator_panics {
            builder.propagator(PanickingObserver(panicking.below(100)))
        } else {
            builder
        }
    }

    fn kill(&mut self, at: usize) {
        let Some(process) = self.processes[at].take() else { return };
        self.history.note(&self.names[at], "dies");
        // Its work may go on until the lease ends, as a command of `hustings run` can.
        self.leave_orphans(&process);
        self.network.kill(&self.names[at]);
        process.machine.kill();
        process.release();
        self.disks[at].kill(self.executor.now());
    }

    /// Heals links and disks, resumes all threads, and restarts the members that are down.
    fn end_faults(&mut self) {
        self.cuts.clear();
        self.network.heal_all();
        self.network.shape_all(|link| (link.loss, link.duplication) = (0.0, 0.0));
        place_apart(&self.network, &self.names, &self.plan);
        self.plan.options.loss = 0.0;
        self.blocks.store(false, Ordering::Relaxed);
        for at in 0..self.names.len() {
            self.disks[at].set_options(DiskOptions::healthy());
            if let Some(process) = &self.processes[at] {
                for lane in process.machine.lanes() {
                    self.executor.resume(lane);
                }
            }
            self.restart_at[at] = None;
            self.restart(at);
        }
        self.faults_over = true;
    }

    /// Kills what is left of the old process and starts a new one, unless the disk is still locked.
    fn restart(&mut self, at: usize) {
        if !self.disks[at].is_held(self.executor.now()) {
            self.kill(at);
        }
        self.start(at);
    }

    /// Shuts all members down, and checks that they leave no task or listener behind.
    fn shut_down_all(&mut self) {
        for at in 0..self.names.len() {
            self.shut_down(at);
        }
        self.run(self.shutdown_bound());
        self.processes.iter().flatten().for_each(Process::release);
        // Give each user task time to wake from its sleep, find its elector gone, and end.
        self.run(self.timeouts(14));
        if self.history.violation().is_some() {
            return;
        }

        for process in self.processes.iter().flatten() {
            if process.abandoned.load(Ordering::Relaxed)
                && self.network.listens(&self.names[process.at])
            {
                self.history.report(
                    "start",
                    format!("member {} still listens after its start was cancelled", process.at),
                );
            }
            let threads = process.machine.lanes();
            if let Some(lane) = threads.into_iter().find(|lane| self.executor.tasks(*lane) > 0) {
                let text = format!(
                    "member {} left tasks on its thread {}",
                    process.at,
                    self.executor.name(lane)
                );
                self.history.report("shutdown", text);
            }
        }
    }

    fn shutdown_bound(&self) -> Duration {
        self.plan.options.drain_limit
            + self.timing.election_timeout_max * 2
            + Duration::from_secs(5)
    }

    /// Starts a member's shutdown. It must release its listener, and its disk unless that hangs.
    fn shut_down(&self, at: usize) {
        let Some(process) = self.processes[at].clone() else { return };
        let (disk, network, name, executor) = (
            self.disks[at].clone(),
            self.network.clone(),
            self.names[at].clone(),
            self.executor.clone(),
        );
        let (machine, user) = (process.machine.clone(), process.machine.user);
        let leftovers = move || {
            let hangs = machine.thread_named(WRITER).is_some_and(|lane| executor.is_stalled(lane));
            let left = [
                (disk.is_held(executor.now()) && !hangs, "the lock of its disk"),
                (network.listens(&name), "its listener"),
            ];
            left.into_iter().filter_map(|(left, what)| left.then_some(what)).collect()
        };
        self.executor.spawn(user, Box::pin(process.shut_down(self.shutdown_bound(), leftovers)));
    }

    /// Runs for `length` of virtual time, or until a violation.
    fn run(&mut self, length: Duration) {
        let end = self.executor.now() + length;
        loop {
            match self.executor.step() {
                Step::Polled if self.executor.polls() > self.polls_max => {
                    return self
                        .history
                        .report("V10", format!("livelock: {} polls", self.polls_max));
                }
                Step::Polled => {}
                Step::Panicked => return self.history.report("V1", "a task has panicked".into()),
                Step::Idle(next) => {
                    let next = next.min(end);
                    self.on_idle(next);
                    if self.executor.now() >= end || self.history.violation().is_some() {
                        return;
                    }
                    self.executor.advance(next);
                }
            }
        }
    }

    fn on_idle(&mut self, until: Time) {
        let mut checker = std::mem::take(&mut self.checker);
        checker.on_idle(&self.snapshot(), until);
        self.checker = checker;
    }

    fn snapshot(&self) -> Snapshot<'_> {
        Snapshot {
            executor: &self.executor,
            history: &self.history,
            processes: &self.processes,
            timing: &self.timing,
            drain_limit: self.plan.options.drain_limit,
            disks: &self.disks,
            traffic: &self.traffic,
            names: &self.names,
            members: &self.members,
            faults_over: self.faults_over,
            watches_progress: self.plan.options.work_timeout.is_some(),
            quiet: self.plan.options.is_quiet(),
            links_ok: self.plan.options.loss == 0.0
                && !self.plan.options.changes_timing
                && self.cuts.is_empty()
                && self.operator.as_ref().is_none_or(|operator| operator.busy.is_none()),
        }
    }

    /// Kills all processes, so that no task outlives the run.
    pub(super) fn end(&mut self) {
        for at in 0..self.names.len() {
            self.kill(at);
        }
    }
}

/// Gives each link the delay of the plan's environment, if it has one.
fn place_apart(network: &MemoryNetwork, names: &[NodeId], plan: &Plan) {
    let Some(environment) = &plan.environment else { return };
    for (from, to) in all_edges(names.len()) {
        let (shortest, longest) = environment.distances.delay(from, to);
        network.shape(&names[from], &names[to], |link| link.delay = shortest..longest);
    }
}

/// A span recorder with a fixed wall clock, whose spans are not collected.
#[cfg(feature = "telemetry")]
fn spans() -> crate::telemetry::Spans {
    use crate::host::clock::Anchor;
    use std::time::SystemTime;
    crate::telemetry::Spans::builder()
        .anchor(|| Anchor { wall: SystemTime::UNIX_EPOCH, at: Time::ZERO })
        .build()
}
