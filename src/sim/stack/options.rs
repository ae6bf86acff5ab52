//! The random options of a full-stack simulation: the behavior of network, disks, clocks, observers
//! and applications.

use std::time::Duration;

use crate::sim::environment::Environment;
use crate::sim::rng::Rng;

/// The behavior of a user's work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WorkKind {
    /// Watches its cancellation token, cleans up, and returns.
    Watches,
    /// As `Watches`, and checks at a high rate whether its leadership is valid.
    Asks,
    /// Ignores its cancellation token, and runs until it is dropped.
    Ignores,
    /// Waits for tasks of its own, each with a clone of the leadership.
    Children,
    /// Blocks its thread now and then.
    Blocks,
    /// Returns `Ok` after a while.
    Returns,
    Fails,
    Panics,
    /// Fails, and the application keeps a clone of its leadership.
    Keeps,
    /// Resigns from inside the work.
    Resigns,
    /// Transfers the leadership from inside the work.
    Transfers,
    /// Calls `verify` before each action.
    Verifies,
    /// Shuts its member down from inside.
    Leaves,
    /// Stops making progress after a while, and ignores its cancellation.
    Hangs,
    /// Serves `Requests`, beside a continuous job.
    Serves,
}

impl WorkKind {
    /// The kinds that `Usage::draw` picks evenly. It relies on the first four running until they
    /// are cancelled. `Leaves`, `Hangs` and `Serves` are chosen separately.
    const ALL: &[WorkKind] = &[
        WorkKind::Watches,
        WorkKind::Asks,
        WorkKind::Ignores,
        WorkKind::Children,
        WorkKind::Blocks,
        WorkKind::Returns,
        WorkKind::Fails,
        WorkKind::Panics,
        WorkKind::Keeps,
        WorkKind::Resigns,
        WorkKind::Transfers,
        WorkKind::Verifies,
    ];

    /// Whether the work succeeds: it runs indefinitely or returns `Ok`.
    pub(super) fn succeeds(self) -> bool {
        self.lasts() || self == WorkKind::Returns
    }

    /// Whether the work runs until it is cancelled, and never gives up the leadership.
    fn lasts(self) -> bool {
        matches!(
            self,
            WorkKind::Watches
                | WorkKind::Asks
                | WorkKind::Ignores
                | WorkKind::Children
                | WorkKind::Verifies
                | WorkKind::Serves
        )
    }
}

/// The behavior of the application on one member.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Usage {
    /// The work under `while_leader`, if any.
    pub(super) work: Option<WorkKind>,
    /// Calls `while_leader` again when its work has ended.
    pub(super) again: bool,
    /// Also waits for leadership by `campaign`.
    pub(super) campaigns: bool,
    /// The probability that it transfers the leadership that `campaign` returned.
    pub(super) hands_over: f64,
    /// Sends random commands of every kind.
    pub(super) sends_commands: bool,
    /// Reports now and then that it is unfit, and that it is fit again.
    pub(super) changes_fitness: bool,
    /// Follows views, events and health.
    pub(super) follows_streams: bool,
    pub(super) is_witness: bool,
}

impl Usage {
    /// Picks a user. Unless `varied`, it has work that runs until it is cancelled.
    fn draw(rng: &mut Rng, varied: bool) -> Usage {
        let kind = match varied {
            true if rng.chance(0.03) => WorkKind::Leaves,
            true => WorkKind::ALL[rng.index(WorkKind::ALL.len())],
            false => WorkKind::ALL[rng.index(4)],
        };
        let idle = rng.chance(if varied { 0.2 } else { 0.0 });
        Usage {
            work: (!idle).then_some(kind),
            again: !(varied && rng.chance(0.3)),
            campaigns: rng.chance(if varied { 0.2 } else { 0.05 }),
            hands_over: if rng.chance(0.5) { 0.3 } else { 0.0 },
            sends_commands: rng.chance(if varied { 0.4 } else { 0.1 }),
            changes_fitness: varied && rng.chance(0.15),
            follows_streams: rng.chance(0.1),
            is_witness: false,
        }
    }

    fn describe(&self) -> String {
        let mut text = match self.work {
            Some(kind) => format!(" has work that {}", format!("{kind:?}").to_lowercase()),
            None => " has no work".to_owned(),
        };
        let others = [
            (self.is_witness, "is a witness"),
            (!self.again, "once"),
            (self.campaigns, "waits by `campaign`, too"),
            (self.campaigns && self.hands_over > 0.0, "hands over what it got"),
            (self.sends_commands, "gives orders"),
            (self.changes_fitness, "is fit now and then"),
            (self.follows_streams, "follows views, events and health"),
        ];
        for (_, other) in others.into_iter().filter(|(is, _)| *is) {
            text.push_str(", ");
            text.push_str(other);
        }
        text
    }

    /// Whether this user never causes a leadership to end.
    fn is_quiet(&self) -> bool {
        (self.is_witness || self.work.is_some_and(WorkKind::lasts))
            && !self.campaigns
            && !self.sends_commands
            && !self.changes_fitness
    }
}

/// The options of a seed. Most faults are absent from most seeds.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Options {
    pub(super) members: usize,
    /// One for each member, and for the one that may join.
    pub(super) usage: Vec<Usage>,
    /// Whether there is another node, which may be added and removed.
    pub(super) spare: bool,
    /// Whether the spare node is admitted automatically, and removed when it is silent.
    pub(super) admits: bool,
    pub(super) drain_limit: Duration,
    /// Whether work starts at the election, without waiting for former leaders' leases to end.
    pub(super) elected: bool,
    /// The shortest and the longest time that a message takes.
    pub(super) delay: (Duration, Duration),
    pub(super) loss: f64,
    /// The probability that a message arrives twice.
    pub(super) duplicates: f64,
    /// The probability that a future of the library is dropped at some poll.
    pub(super) cancellation: f64,
    pub(super) observer_panics: bool,
    /// The time for which an observer blocks at each event.
    pub(super) observer_takes: Duration,
    /// The probability that an observer blocks its thread at an event.
    pub(super) observer_blocks: f64,
    pub(super) propagator_panics: bool,
    /// Whether the span recorder is attached.
    pub(super) telemetry: bool,
    /// The probability that a call of the transport panics.
    pub(super) transport_panics: f64,
    pub(super) disk_hangs: f64,
    pub(super) disk_fails: f64,
    pub(super) disk_panics: f64,
    /// The virtual time that a poll of the driver takes.
    pub(super) poll_time: Duration,
    /// Whether clocks drift.
    pub(super) clocks: bool,
    /// The driver is a task of the user's runtime.
    pub(super) on_current_runtime: bool,
    /// An extra delay before the first fault, in which the leader shortens its heartbeat interval.
    pub(super) warm_up: Duration,
    /// Set in the seeds in which work fails, finishes or hangs, and users do nothing else.
    pub(super) work_timeout: Option<Duration>,
    /// The only faults are restarts, each with a timing of its own.
    pub(super) changes_timing: bool,
}

impl Options {
    /// No faults, and slow observers. A message takes up to `delay`.
    pub(super) fn steady(delay: Duration, observer_takes: Duration) -> Options {
        Options {
            members: 3,
            usage: vec![Usage::SIMPLE; 4],
            drain_limit: Duration::from_secs(1),
            delay: (Duration::ZERO, delay),
            observer_takes,
            clocks: true,
            ..Options::default()
        }
    }

    /// Derives the options from the seed: mostly `mixed`, and sometimes only timing changes,
    /// broken work or requests. Each named `Rng::stream` is independent, so one choice does not shift
    /// another.
    pub(super) fn draw(seed: u64, environment: Option<&Environment>) -> Options {
        if environment.is_none() && Rng::stream(seed, "changes timing").chance(0.05) {
            let steady = Options::steady(Duration::from_millis(1), Duration::ZERO);
            return Options { changes_timing: true, ..steady };
        }

        let options = Options::mixed(seed, environment.map(|it| it.members));
        let mut rng = Rng::stream(seed, "broken work");
        if rng.chance(0.1) {
            return options.with_broken_work(&mut rng);
        }

        let mut rng = Rng::stream(seed, "serves");
        let options = if rng.chance(0.2) { options.with_requests(&mut rng) } else { options };
        options.with_witnesses(environment.map_or(&[], |it| &it.witnesses))
    }

    pub(super) fn with_witnesses(mut self, witnesses: &[usize]) -> Options {
        for witness in witnesses {
            self.usage[*witness] = Usage::WITNESS;
        }
        self
    }

    /// All members serve requests. In half of these runs, commands cause frequent handovers.
    fn with_requests(mut self, rng: &mut Rng) -> Options {
        let hands_over = rng.chance(0.5);
        for usage in &mut self.usage {
            usage.work = Some(WorkKind::Serves);
            usage.campaigns = false;
            usage.sends_commands |= hands_over;
        }
        self
    }

    /// Work fails, finishes or hangs: on all members alike, or on each in its own way.
    fn with_broken_work(self, rng: &mut Rng) -> Options {
        use WorkKind::{Fails, Hangs, Returns, Watches};
        let everywhere = rng.chance(0.3).then(|| [Fails, Hangs, Returns][rng.index(3)]);
        let witness = rng.chance(0.3).then(|| rng.index(self.members));
        let usage = |at| {
            let kind = everywhere.unwrap_or([Fails, Fails, Hangs, Returns, Watches][rng.index(5)]);
            if witness == Some(at) {
                Usage::WITNESS
            } else {
                Usage { work: Some(kind), ..Usage::SIMPLE }
            }
        };
        Options {
            members: self.members,
            usage: (0..=self.members).map(usage).collect(),
            drain_limit: self.drain_limit.min(Duration::from_millis(300)),
            delay: self.delay,
            loss: self.loss,
            work_timeout: Some(Duration::from_millis(500)),
            ..Options::steady(Duration::ZERO, Duration::ZERO)
        }
    }

    /// The options of most seeds: each fault is turned on independently.
    fn mixed(seed: u64, members: Option<usize>) -> Options {
        let mut rng = Rng::stream(seed, "stack mix");
        let members = members.unwrap_or_else(|| [3, 3, 3, 5, 2][rng.index(5)]);
        let varied = rng.chance(0.6);
        let usage = (0..=members).map(|_| Usage::draw(&mut rng, varied)).collect();
        // A probability below `most` in a `share` of the seeds, and zero in the others.
        let mut rare = |share: f64, most: f64| {
            if rng.chance(share) { rng.fraction() * most } else { 0.0 }
        };
        Options {
            members,
            usage,
            cancellation: rare(0.4, 1.0),
            disk_hangs: rare(0.15, 0.05),
            disk_fails: rare(0.15, 0.02),
            disk_panics: rare(0.1, 0.02),
            loss: rare(0.2, 0.2),
            duplicates: rare(0.15, 0.5),
            observer_blocks: rare(0.1, 0.05),
            transport_panics: rare(0.1, 0.05),
            spare: rng.chance(0.15),
            drain_limit: Duration::from_millis([50, 300, 1000, 1500][rng.index(4)]),
            elected: rng.chance(0.2),
            delay: [(100, 101), (500, 3000), (1000, 8000)]
                .map(|(low, high)| (Duration::from_micros(low), Duration::from_micros(high)))
                [rng.index(3)],
            observer_panics: rng.chance(0.1),
            observer_takes: Duration::from_micros([0, 0, 50, 1000, 20_000][rng.index(5)]),
            propagator_panics: rng.chance(0.1),
            telemetry: rng.chance(0.1),
            poll_time: Duration::from_micros([0, 0, 0, 20, 100, 200][rng.index(6)]),
            clocks: rng.chance(0.6),
            on_current_runtime: rng.chance(0.15),
            admits: rng.chance(0.5),
            warm_up: Duration::from_secs([0, 0, 0, 12][rng.index(4)]),
            work_timeout: None,
            changes_timing: false,
        }
    }

    /// Options for a run with an operator on `hosts` hosts. Work runs indefinitely and every fault
    /// ends, so that the operator can wait for work to resume.
    pub(super) fn operated(seed: u64, members: usize, hosts: usize) -> Options {
        let drawn = Options::draw(seed, None);
        let mut rng = Rng::stream(seed, "operated work");
        let kinds = [WorkKind::Watches, WorkKind::Ignores, WorkKind::Children, WorkKind::Verifies];
        let usage = |_| Usage { work: Some(kinds[rng.index(kinds.len())]), ..Usage::SIMPLE };
        Options {
            members,
            usage: (0..hosts).map(usage).collect(),
            drain_limit: drawn.drain_limit.min(Duration::from_millis(300)),
            delay: drawn.delay,
            duplicates: drawn.duplicates,
            clocks: drawn.clocks,
            on_current_runtime: drawn.on_current_runtime,
            ..Options::steady(Duration::ZERO, Duration::ZERO)
        }
    }

    pub(super) fn serves_requests(&self) -> bool {
        self.usage.iter().any(|usage| usage.work == Some(WorkKind::Serves))
    }

    /// Whether only injected faults can change the leader.
    pub(super) fn is_quiet(&self) -> bool {
        !self.spare
            && self.cancellation == 0.0
            && self.usage.iter().take(self.members).all(Usage::is_quiet)
    }

    /// Simplifications of the options, which the shrinker tries one by one to minimize a failure.
    pub(super) const WITHOUT: &[fn(&mut Options)] = &[
        |options| options.spare = false,
        |options| options.admits = false,
        |options| options.loss = 0.0,
        |options| options.duplicates = 0.0,
        |options| options.cancellation = 0.0,
        |options| options.observer_panics = false,
        |options| options.observer_takes = Duration::ZERO,
        |options| options.observer_blocks = 0.0,
        |options| options.propagator_panics = false,
        |options| options.telemetry = false,
        |options| options.transport_panics = 0.0,
        |options| options.disk_hangs = 0.0,
        |options| options.disk_fails = 0.0,
        |options| options.disk_panics = 0.0,
        |options| options.poll_time = Duration::ZERO,
        |options| options.clocks = false,
        |options| options.on_current_runtime = false,
        |options| options.warm_up = Duration::ZERO,
        |options| options.elected = false,
        |options| options.delay = (Duration::from_micros(100), Duration::from_micros(101)),
    ];

    /// Simplifications of a user, the most drastic first.
    pub(super) const SIMPLER: &[fn(&mut Usage)] = &[
        |usage| *usage = Usage { work: None, again: true, ..Usage::SIMPLE },
        |usage| *usage = Usage::SIMPLE,
        |usage| usage.sends_commands = false,
        |usage| usage.campaigns = false,
        |usage| usage.hands_over = 0.0,
        |usage| usage.changes_fitness = false,
        |usage| usage.follows_streams = false,
        |usage| usage.work = None,
        |usage| usage.work = usage.work.map(|_| WorkKind::Watches),
        |usage| usage.again = true,
    ];

    pub(super) fn describe(&self) -> Vec<String> {
        let share = |share: f64, what: &str| {
            (share > 0.0).then(|| format!("{:.2} % of {what}", share * 100.0))
        };
        let has = |is: bool, what: &str| is.then(|| what.to_owned());
        let mut text =
            vec![format!("{} members; work may take {:?} to end", self.members, self.drain_limit)];
        let count = self.members + usize::from(self.spare);
        text.extend(
            self.usage
                .iter()
                .take(count)
                .enumerate()
                .map(|(at, usage)| format!("member {at}{}", usage.describe())),
        );
        text.extend(
            [
                has(self.spare, "one more node may be added and removed"),
                has(
                    self.spare && self.admits,
                    "it joins by itself, and is removed when it is silent",
                ),
                has(self.elected, "work starts once its member is elected, exclusive or not"),
                Some(format!("messages take {:?} to {:?}", self.delay.0, self.delay.1)),
                share(self.loss, "all messages are lost"),
                share(self.duplicates, "all messages arrive twice"),
                share(self.cancellation, "all calls are given up at some poll"),
                has(self.observer_panics, "an observer panics at some point"),
                (!self.observer_takes.is_zero()).then(|| {
                    format!("an observer takes {:?} over each event", self.observer_takes)
                }),
                share(self.observer_blocks, "what an observer is shown blocks it"),
                has(self.propagator_panics, "the propagator panics at some point"),
                has(self.telemetry, "the folds of telemetry watch"),
                share(self.transport_panics, "calls of the transport panic"),
                share(self.disk_hangs, "calls of the storage hang"),
                share(self.disk_fails, "writes fail"),
                share(self.disk_panics, "calls of the storage panic"),
                (!self.poll_time.is_zero())
                    .then(|| format!("each turn of a driver takes {:?}", self.poll_time)),
                has(self.clocks, "clocks run fast and slow"),
                has(self.on_current_runtime, "drivers run on the runtimes of their users"),
                has(
                    !self.warm_up.is_zero(),
                    "leaders had time to learn how quick heartbeats can be",
                ),
            ]
            .into_iter()
            .flatten(),
        );
        text
    }
}

impl Usage {
    const SIMPLE: Usage = Usage {
        work: Some(WorkKind::Watches),
        again: true,
        campaigns: false,
        hands_over: 0.0,
        sends_commands: false,
        changes_fitness: false,
        follows_streams: false,
        is_witness: false,
    };
    const WITNESS: Usage = Usage { work: None, is_witness: true, ..Usage::SIMPLE };
}
