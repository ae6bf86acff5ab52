//! A fault injector that targets leases: it watches the cluster, and injects each fault at the
//! moment when it is most likely to break one.
//!
//! Random faults seldom produce three leaders within one lease grant (`promise`), or a restart
//! right after a reply. The adversary has plans for such sequences. Each seed picks some plans,
//! some random reactions, a clock drift bound, and the options of links, disks and users. When a
//! node wins an election, grants a lease, votes or steps down, the reactions to that trigger run,
//! at once or after a delay. Runs are short and have no recovery phase: they check that no two
//! nodes are ever *exclusive* at once, and every other safety rule.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

mod actions;
mod chains;
mod plans;

pub use self::chains::Chains;

use self::actions::{Action, Target};
use self::chains::{ChainCounter, Context};
use self::plans::Reaction;
use super::cluster::triggers::TriggerEvent;
use super::environment::{Distances, Environment};
use super::rng::Rng;
use super::swarm::Report;
use super::{Cluster, Detail};
use crate::member::elector::StartWhen;
use crate::raft::config::Timing;
use crate::raft::types::{Time, nanos};
use crate::sim::options::{DiskOptions, FaultOptions, LinkOptions, UserOptions};

/// Simulates the cluster and the targeted faults that `seed` generates, and reports the first
/// violation of a safety rule, if any. With [`Detail::All`] the report holds the full log.
#[must_use]
pub fn run(seed: u64, detail: Detail) -> Report {
    run_counting(seed, detail).0
}

/// Simulates the targeted faults of `seed`, like [`run`]. Returns the report, and counts of the
/// rare event sequences that endanger a lease, such as three elections in quick succession.
#[must_use]
pub fn run_counting(seed: u64, detail: Detail) -> (Report, Chains) {
    let mut adversary = Adversary::draw(seed, detail);
    adversary.run();
    adversary.report(seed)
}

/// Like [`run`], but checks only that leaders never act at the same time or out of term order. Use
/// it to learn whether a bug leads to two leaders, since [`run`] stops at any earlier violation.
#[must_use]
pub fn run_for_overlaps(seed: u64, detail: Detail) -> Report {
    let mut adversary = Adversary::draw(seed, detail);
    adversary.cluster.checker().check_overlaps_only();
    adversary.run();
    adversary.report(seed).0
}

/// The limit on reactions in a run. Without one, they could trigger each other endlessly.
const REACTIONS_MAX: u32 = 120;

/// The limit on node inputs for each link and each heartbeat interval of a lease. It is far above
/// the usual number, and ends a run in which a node keeps ticking without time passing.
const STEPS_MAX: u64 = 3_000;

const NAMES: [&str; 9] = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Task {
    Act(Action, usize), // Here and in `Start`, the number is the index of a host.
    Start(usize),
    Random,
}

struct Adversary {
    cluster: Cluster,
    rng: Rng,
    reactions: Vec<Reaction>,
    reaction_count: u32,
    /// The due time and the index of each pending entry of `tasks`.
    queue: BinaryHeap<Reverse<(Time, usize)>>,
    tasks: Vec<Task>,
    /// The options of a link without injected faults.
    link: LinkOptions,
    /// Steady delays, which replace that of `link`.
    distances: Option<Distances>,
    steps_max: u64,
    /// The default length of a lease grant, and the unit of all delays here. `longest` and
    /// `shortest` are the limits of what a leader may request.
    promise: Duration,
    longest: Duration,
    shortest: Duration,
    /// The clock drift bound, in parts per million.
    drift: i32,
    trusts_refused: bool, // The setting `trust_connection_refused` of all nodes.
    /// If set, picks a new timing at each start, like an endless rolling change of configuration.
    timing_rng: Option<Rng>,
    bootstrapped: bool,
    wipes: usize,
    counter: ChainCounter,
}

impl Adversary {
    fn draw(seed: u64, detail: Detail) -> Adversary {
        let mut rng = Rng::stream(seed, "adversary");
        let nodes = [2, 3, 3, 3, 3, 4, 5, 5][rng.index(8)]; // A repeated value is more likely.
        let drift = [0, 10_000, 50_000, 200_000][rng.index(4)];
        let fast = timing(&mut rng, drift);

        let environment = Environment::of(seed);
        let (nodes, timing) = match &environment {
            Some(environment) => (environment.members, environment.timing().clone()),
            None => (nodes, fast),
        };
        let Ok(mut cluster) = Cluster::new(seed, &NAMES[..nodes], &timing, detail) else {
            unreachable!("the names are valid");
        };
        cluster.record_triggers();

        let delay_max = timing.promise.mul_f64([0.002, 0.01, 0.05, 0.15][rng.index(4)]);
        let sometimes = |rng: &mut Rng, probability: f64, max: f64| {
            if rng.chance(probability) { rng.fraction() * max } else { 0.0 }
        };
        let link = LinkOptions {
            cut: false,
            stalled: false,
            delay: (delay_max.mul_f64(rng.fraction()), delay_max),
            loss: sometimes(&mut rng, 0.2, 0.2),
            duplicate: sometimes(&mut rng, 0.2, 0.3),
            tail: sometimes(&mut rng, 0.3, 0.2),
            tail_max: timing.election_timeout_min * 3,
        };
        let promise_min = timing.outlasting(timing.heartbeat + timing.round_trip_max);
        let heartbeats_per_lease = nanos(timing.promise) / nanos(timing.heartbeat);
        let mut adversary = Adversary {
            reactions: plans::draw(&mut rng),
            reaction_count: 0,
            cluster,
            queue: BinaryHeap::new(),
            tasks: Vec::new(),
            link,
            distances: None,
            steps_max: STEPS_MAX * (nodes * nodes) as u64 * heartbeats_per_lease,
            promise: timing.promise,
            longest: timing.promise_max,
            shortest: (promise_min + Duration::from_millis(1)).min(timing.promise),
            drift: i32::try_from(timing.drift_ppm).unwrap_or(0),
            trusts_refused: rng.chance(0.1),
            timing_rng: (seed % 4 == 3).then(|| Rng::stream(seed, "retiming")),
            bootstrapped: false,
            wipes: 0,
            counter: ChainCounter::new(nodes, timing.promise),
            rng,
        };
        if let Some(environment) = environment {
            adversary.move_to(environment);
        }
        adversary.set_up();
        adversary
    }

    /// Configures the members as users do, and places them apart.
    fn move_to(&mut self, environment: Environment) {
        self.cluster.configure(&environment.settings);
        self.trusts_refused = environment.settings.trusts_refused();
        for witness in environment.witnesses {
            self.cluster.hosts[witness].is_witness = true;
        }
        self.distances = Some(environment.distances);
    }

    /// Ends the injected faults of a link.
    fn restore_link(&mut self, from: usize, to: usize) {
        let delay = self.distances.as_ref().map_or(self.link.delay, |it| it.delay(from, to));
        *self.cluster.link(from, to) = LinkOptions { delay, ..self.link.clone() };
    }

    /// Picks the faults of processes, and each host's disk, application and clock.
    fn set_up(&mut self) {
        let promise = self.promise;
        let write = promise.mul_f64([0.002, 0.02, 0.1][self.rng.index(3)]);
        let slow = if self.rng.chance(0.3) { self.rng.fraction() * 0.3 } else { 0.0 };
        let crash_rate = if self.rng.chance(0.1) { self.rng.fraction() * 0.01 } else { 0.0 };
        let late_replies = if self.rng.chance(0.4) { self.rng.fraction() } else { 0.0 };
        *self.cluster.faults() = FaultOptions {
            crash_in_step: crash_rate,
            downtime: (Duration::ZERO, promise),
            late_reply: late_replies,
            ..FaultOptions::default()
        };
        for host in 0..self.cluster.len() {
            let disk = DiskOptions { slow, slow_max: promise * 2, ..DiskOptions::steady(write) };
            *self.cluster.disk(host) = DiskOptions { write: (Duration::ZERO, write), ..disk };
            let when =
                [StartWhen::Exclusive, StartWhen::Exclusive, StartWhen::Elected][self.rng.index(3)];
            let linger = promise.mul_f64([0.0, 0.1, 1.0, 5.0][self.rng.index(4)]);
            *self.cluster.user(host) = UserOptions {
                start: (!self.rng.chance(0.2)).then_some(when),
                start_delay: (Duration::ZERO, promise.mul_f64([0.0, 0.3][self.rng.index(2)])),
                linger: (linger / 2, linger),
                length: None,
            };
            let trusts_refused = self.trusts_refused;
            self.cluster.config(host).trust_connection_refused = trusts_refused;
            let reading = Time(1 + self.rng.below(10_000_000_000));
            let ppm = self.extreme_rate();
            self.cluster.reset_clock(host, reading, ppm);
            for other in 0..self.cluster.len() {
                self.restore_link(host, other);
            }
        }
    }

    fn run(&mut self) {
        for host in 0..self.cluster.len() {
            self.cluster.start(host);
        }
        // Most seeds first wait for a leader, because bootstrap needs all members at once.
        if self.rng.chance(0.9) {
            let (limit, steps_max) = (self.promise * 8, self.steps_max);
            let has_leader =
                |cluster: &Cluster| (0..cluster.len()).any(|i| cluster.is_exclusive(i));
            self.cluster
                .run_until(limit, |cluster| has_leader(cluster) || cluster.steps() >= steps_max);
        }

        let length = self.promise * (6 + u32::try_from(self.rng.below(14)).unwrap_or(0));
        let end = self.cluster.now() + length;
        self.schedule_task(self.cluster.now(), Task::Random);
        while self.cluster.violation().is_none() && self.cluster.now() < end {
            let due = self.queue.peek().map_or(end, |Reverse((time, _))| *time).min(end);
            self.cluster.run_to(due, self.steps_max);
            if self.cluster.steps() >= self.steps_max {
                let (now, text) =
                    (self.cluster.now(), format!("livelock: {} inputs", self.steps_max));
                return self.cluster.checker().report(now, "V10", text);
            }
            self.react_to_triggers();
            if self.cluster.now() >= due {
                self.run_due_tasks();
            }
        }
    }

    /// Schedules reactions to the recorded triggers. Any that they cause wait for a later call.
    fn react_to_triggers(&mut self) {
        for event in self.cluster.take_triggers() {
            self.count_chains(event);
            for index in 0..self.reactions.len() {
                let reaction = self.reactions[index];
                let fires =
                    reaction.trigger == event.trigger && self.reaction_count < REACTIONS_MAX;
                if fires && self.rng.chance(reaction.probability) {
                    self.react(&reaction, event.at);
                }
            }
        }
    }

    fn react(&mut self, reaction: &Reaction, actor: usize) {
        let now = self.cluster.now();
        let targets = match reaction.target {
            Target::Others => (0..self.cluster.len()).filter(|host| *host != actor).collect(),
            one => vec![self.target(one, actor)],
        };
        for host in targets {
            self.reaction_count += 1;
            let when = now + self.random_duration(reaction.wait);
            self.schedule(when, reaction.action, host);
        }
    }

    fn target(&mut self, target: Target, actor: usize) -> usize {
        let nodes = self.cluster.len();
        let other = (actor + 1 + self.rng.index(nodes - 1)) % nodes;
        let leads = |host: &usize| self.cluster.leads(*host).is_some();
        match target {
            Target::Itself => actor,
            Target::Other | Target::Others => other,
            Target::Leader => {
                (0..nodes).filter(leads).max_by_key(|host| *host != actor).unwrap_or(other)
            }
            Target::Follower => {
                let is_follower = |host: &usize| *host != actor && !leads(host);
                (0..nodes).map(|step| (other + step) % nodes).find(is_follower).unwrap_or(other)
            }
        }
    }

    fn count_chains(&mut self, event: TriggerEvent) {
        let now = self.cluster.now();
        let rival =
            (0..self.cluster.len()).any(|host| host != event.at && self.cluster.is_exclusive(host));
        let works_until = self.cluster.works_until(event.at);
        let must_wait = self.cluster.must_wait(event.at);
        self.counter.record(event, &Context { now, rival, works_until, must_wait });
    }

    fn schedule(&mut self, when: Time, action: Action, host: usize) {
        self.schedule_task(when, Task::Act(action, host));
    }

    fn schedule_task(&mut self, when: Time, task: Task) {
        self.queue.push(Reverse((when, self.tasks.len())));
        self.tasks.push(task);
    }

    fn run_due_tasks(&mut self) {
        let now = self.cluster.now();
        while let Some(Reverse((_, index))) =
            self.queue.peek().copied().filter(|Reverse((time, _))| *time <= now)
        {
            self.queue.pop();
            match self.tasks[index] {
                Task::Act(action, host) => self.act(action, host),
                Task::Start(host) => self.start(host),
                Task::Random => self.act_at_random(),
            }
            if self.cluster.violation().is_some() {
                return;
            }
        }
    }

    fn start(&mut self, host: usize) {
        if self.rng.chance(0.2) {
            let reading = Time(1 + self.rng.below(10_000_000_000));
            let ppm = self.extreme_rate();
            self.cluster.reset_clock(host, reading, ppm);
        }
        if let Some(rng) = &mut self.timing_rng {
            let timing = &mut self.cluster.config(host).timing;
            *timing = scaled(timing, self.promise * [1, 2, 4][rng.index(3)]);
        }
        self.cluster.start(host);
    }

    /// Runs a random reaction without its trigger, and schedules the next such call.
    fn act_at_random(&mut self) {
        if !self.reactions.is_empty() {
            let reaction = self.reactions[self.rng.index(self.reactions.len())];
            let actor = self.rng.index(self.cluster.len());
            let actor =
                if self.rng.chance(0.6) { self.target(Target::Leader, actor) } else { actor };
            self.react(&Reaction { wait: 0.0, ..reaction }, actor);
        }
        let next = self.cluster.now() + self.promise / 10 + self.random_duration(4.0);
        self.schedule_task(next, Task::Random);
    }

    fn report(mut self, seed: u64) -> (Report, Chains) {
        let report = Report { wipes: self.wipes, ..Report::of(seed, &mut self.cluster) };
        (report, self.counter.chains)
    }
}

/// Picks a timing with lease grants of 3 or 4 heartbeats, and a maximum of up to 4 times that.
fn timing(rng: &mut Rng, drift: u32) -> Timing {
    let mut timing = Timing::of(Duration::from_millis(50));
    timing.promise = timing.heartbeat * [3, 3, 4][rng.index(3)];
    timing.election_timeout_min = timing.promise;
    timing.election_timeout_max = timing.promise * 2;
    timing.promise_max = timing.promise * [1, 1, 2, 4][rng.index(4)];
    timing.drift_ppm = drift;
    timing
}

/// Scales all durations of `timing` so that a lease grant lasts `promise`.
fn scaled(timing: &Timing, promise: Duration) -> Timing {
    let factor = promise.as_secs_f64() / timing.promise.as_secs_f64();
    Timing {
        heartbeat: timing.heartbeat.mul_f64(factor),
        election_timeout_min: timing.election_timeout_min.mul_f64(factor),
        election_timeout_max: timing.election_timeout_max.mul_f64(factor),
        promise,
        promise_max: timing.promise_max.mul_f64(factor),
        round_trip_max: timing.round_trip_max.mul_f64(factor),
        succession_slot: timing.succession_slot.mul_f64(factor),
        drift_ppm: timing.drift_ppm,
        tolerance: timing.tolerance.map(|pause| pause.mul_f64(factor)),
    }
}
