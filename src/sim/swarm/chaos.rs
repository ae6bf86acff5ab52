//! The chaos phase of a randomized simulation: injects the seed's enabled faults at random times.
//!
//! `mix.rs` draws the weights. Each `Action` becomes script commands, which `Swarm`
//! (`sim/swarm.rs`) executes and records, so that a failing run can be replayed.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::draw::{edges_of, rate, reading, user};
use super::{Bias, Swarm, Violated};
use crate::raft::message::RequestBody;
use crate::raft::node::Input;
use crate::raft::record::RecordId;
use crate::raft::types::{NodeId, Term, Time};
use crate::sim::Death;
use crate::sim::options::DiskOptions;
use crate::sim::rng::Rng;
use crate::sim::story::command::{
    Command, DiskChange, Edge, Inject, LinkChange, all_edges, micros,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Crash,
    CrashAndReturn,
    /// Powers the host off, without closing its connections.
    Vanish,
    /// Starts all hosts that are down, some with a new clock as after a reboot.
    Start,
    /// Wipes the disk, if a quorum remains.
    Lose,
    /// Gives a host its former disk back. Only the seeds with mistakes draw it.
    Return,
    Pause,
    /// Gives the host another random application.
    Work,
    CutOneWay,
    Cut,
    Isolate,
    /// Ends all cuts and stalls.
    Open,
    /// Replaces all cuts with random ones.
    Graph,
    /// Cuts and opens one link repeatedly.
    Flap,
    /// Drops messages, but keeps connections open.
    Stall,
    /// Resets one connection to the host.
    Reset,
    ResetAndCut,
    /// Refuses connections to the host: evidence of a crash, which may be false.
    Refuse,
    Drift,
    SlowDisk,
    FailDisk,
    Campaign,
    Resign,
    Transfer,
    Add,
    Remove,
    Proclaim,
    Shutdown,
    /// Changes the lease length that the node requests, or with `Bias::Pace` its heartbeat
    /// interval.
    AskPromise,
    /// Sends the node an invalid request, which it must refuse.
    Forge,
    /// Makes the node claim another protocol version for a while.
    Version,
}

pub(super) const ACTIONS: [Action; 30] = [
    Action::Crash,
    Action::CrashAndReturn,
    Action::Vanish,
    Action::Start,
    Action::Lose,
    Action::Pause,
    Action::Work,
    Action::CutOneWay,
    Action::Cut,
    Action::Isolate,
    Action::Open,
    Action::Graph,
    Action::Flap,
    Action::Stall,
    Action::Reset,
    Action::ResetAndCut,
    Action::Refuse,
    Action::Drift,
    Action::SlowDisk,
    Action::FailDisk,
    Action::Campaign,
    Action::Resign,
    Action::Transfer,
    Action::Add,
    Action::Remove,
    Action::Proclaim,
    Action::Shutdown,
    Action::AskPromise,
    Action::Forge,
    Action::Version,
];

impl Action {
    /// Whether a mix with this bias may include the action.
    pub(super) fn suits(self, bias: Bias) -> bool {
        match bias {
            Bias::None => true,
            Bias::Promises | Bias::Pace => {
                use Action::{
                    AskPromise, Campaign, Crash, Cut, Open, Refuse, Reset, ResetAndCut, Resign,
                    Start, Transfer,
                };
                let faults = [Crash, Start, Cut, Open, Reset, ResetAndCut, Refuse];
                faults.contains(&self) || [Campaign, Resign, Transfer, AskPromise].contains(&self)
            }
            Bias::Disks => {
                use Action::{Campaign, Crash, Cut, Lose, Open, Proclaim, Reset, SlowDisk, Start};
                [Crash, Start, Lose, Cut, Open, SlowDisk, Campaign, Proclaim, Reset].contains(&self)
            }
            // Volatile storage has no disk to lose. Forged requests are left out, too.
            Bias::Volatile => !matches!(self, Action::Lose | Action::Forge),
            Bias::Losses => false,
        }
    }
}

/// The weights and the rate of actions, and the commands that they have scheduled.
#[derive(Debug)]
pub(super) struct Chaos {
    pub(super) bias: Bias,
    /// The options of an undisturbed disk.
    pub(super) disk: DiskOptions,
    /// How long after the end of the faults a delayed message may still arrive.
    pub(super) delay_max: Duration,
    pub(super) weights: Vec<(Action, u64)>,
    /// The mean time between two actions.
    pub(super) interval: Duration,
    pub(super) length: Duration,
    pub(super) rng: Rng,
    pub(super) controls: Option<Rng>,
    /// Commands for later, in the order of time.
    pub(super) scheduled: BTreeMap<(Time, u64), Command>,
}

impl Chaos {
    fn schedule(&mut self, at: Time, command: Command) {
        // The number orders commands that are due at the same time.
        let number = self.scheduled.len() as u64;
        let number =
            self.scheduled.last_key_value().map_or(number, |((_, last), _)| number.max(*last + 1));
        self.scheduled.insert((at, number), command);
    }

    /// The next command that is due at `end` or before.
    fn due(&mut self, end: Time) -> Option<(Time, Command)> {
        let first = self.scheduled.first_entry().filter(|first| first.key().0 <= end)?;
        let ((at, _), command) = first.remove_entry();
        Some((at, command))
    }

    fn duration(&mut self, max: Duration) -> Duration {
        micros(self.rng.between((Duration::ZERO, max)))
    }

    fn draw_action(&mut self) -> Option<Action> {
        let total: u64 = self.weights.iter().map(|(_, weight)| weight).sum();
        let mut drawn = self.rng.below(total);
        let mut weights = self.weights.iter();
        let action = weights.find(|(_, weight)| {
            let hit = drawn < *weight;
            drawn = drawn.saturating_sub(*weight);
            hit
        });
        action.map(|(action, _)| *action)
    }
}

impl Swarm {
    pub(super) fn run_chaos(&mut self) -> Result<(), Violated> {
        // Most seeds first let the cluster settle, because bootstrap needs all members at once.
        let settles = if self.chaos.rng.chance(0.9) { 6 } else { 0 };
        self.run_for(self.engine.election_timeout * settles)?;
        self.inject_faults(self.chaos.length)
    }

    pub(super) fn inject_faults(&mut self, length: Duration) -> Result<(), Violated> {
        let end = self.engine.cluster.now() + length;
        while self.engine.cluster.now() < end {
            let interval = self.chaos.interval * 2;
            let until = self.engine.cluster.now() + self.chaos.duration(interval);
            while let Some((at, command)) = self.chaos.due(until) {
                self.run_for(at.since(self.engine.cluster.now()))?;
                self.execute(command)?;
            }
            self.run_for(until.since(self.engine.cluster.now()))?;

            let Some(action) = self.chaos.draw_action() else { continue };
            let at = self.any_or_leader();
            self.inject_control(at)?;
            for command in self.commands(action, at) {
                self.execute(command)?;
            }
        }
        self.run_for(Duration::ZERO)
    }

    pub(super) fn run_for(&mut self, duration: Duration) -> Result<(), Violated> {
        self.execute(Command::Run(duration))
    }

    /// Picks a target: the leader half of the time, since most rules concern it.
    fn any_or_leader(&mut self) -> usize {
        let nodes = self.engine.cluster.len();
        let leader = (0..nodes).find(|at| self.engine.cluster.leads(*at).is_some());
        let any = self.chaos.rng.index(nodes);
        leader.filter(|_| self.chaos.rng.chance(0.5)).unwrap_or(any)
    }

    fn commands(&mut self, action: Action, at: usize) -> Vec<Command> {
        use Action::{
            Add, AskPromise, Campaign, Crash, CrashAndReturn, Cut, CutOneWay, Drift, FailDisk,
            Flap, Forge, Graph, Isolate, Lose, Open, Pause, Proclaim, Refuse, Remove, Reset,
            ResetAndCut, Resign, Return, Shutdown, SlowDisk, Stall, Start, Transfer, Vanish,
            Version, Work,
        };
        match action {
            Crash | CrashAndReturn | Vanish | Start | Lose | Pause | Work => {
                self.disturb_process(action, at)
            }
            Drift | SlowDisk | FailDisk | Version => self.disturb_machine(action, at),
            CutOneWay | Cut | Isolate | Open | Graph | Flap | Stall => {
                self.disturb_links(action, at)
            }
            Reset | ResetAndCut | Refuse => self.disturb_connections(action, at),
            Campaign | Resign | Transfer | Proclaim | Shutdown | AskPromise => {
                let input = self.input_of(action, at);
                vec![Command::Input(at, input)]
            }
            Return => self.return_any_disk(at),
            Add | Remove => self.change_members(action),
            // After a long pause the forged record may have the id of a real one. The request is
            // then a member's lie, which no node can detect.
            Forge if self.environment.is_some() && self.engine.cluster.is_paused(at) => Vec::new(),
            Forge => self.forge_request(at),
        }
    }

    fn disturb_process(&mut self, action: Action, at: usize) -> Vec<Command> {
        let election_timeout = self.engine.election_timeout;
        let rng = &mut self.chaos.rng;
        match action {
            Action::Crash => vec![Command::Kill(vec![at], Death::Killed)],
            Action::Vanish => vec![Command::Kill(vec![at], Death::Vanished)],
            Action::CrashAndReturn => {
                let downtime = election_timeout.mul_f64([0.0, 0.05, 1.0, 10.0][rng.index(4)]);
                let back = self.engine.cluster.now() + self.chaos.duration(downtime);
                self.chaos.schedule(back, Command::Start(vec![at]));
                vec![Command::Kill(vec![at], Death::Killed)]
            }
            Action::Lose => vec![Command::Lose(at)],
            Action::Pause => {
                let length = election_timeout.mul_f64([0.5, 2.0, 10.0][rng.index(3)]);
                vec![Command::Pause(at, self.chaos.duration(length))]
            }
            Action::Work => {
                vec![Command::Work(vec![at], user(election_timeout, self.chaos.bias, rng))]
            }
            // `Action::Start`.
            _ => {
                let down = (0..self.engine.cluster.len())
                    .filter(|at| self.engine.cluster.node(*at).is_none());
                let down: Vec<usize> = down.collect();
                let rebooted: Vec<usize> =
                    down.iter().copied().filter(|_| rng.chance(0.3)).collect();
                let drift = self.setting.timing.drift_ppm;
                let boot = |at| Command::Boot(at, reading(rng), rate(drift, rng));
                let mut commands: Vec<Command> = rebooted.into_iter().map(boot).collect();
                commands.extend((!down.is_empty()).then_some(Command::Start(down)));
                commands
            }
        }
    }

    fn disturb_machine(&mut self, action: Action, at: usize) -> Vec<Command> {
        let election_timeout = self.engine.election_timeout;
        let rng = &mut self.chaos.rng;
        let usual = self.chaos.disk.clone();
        match action {
            Action::Drift => vec![Command::Clock(at, rate(self.setting.timing.drift_ppm, rng))],
            Action::SlowDisk => {
                let slow = (rng.fraction() * 1000.0).ceil() / 1000.0;
                let disk = DiskOptions { slow, slow_max: election_timeout * 10, ..usual };
                vec![Command::Disk(vec![at], DiskChange::Options(disk))]
            }
            Action::FailDisk => {
                let full = rng.chance(0.5);
                let (full, fail) = if full { (1.0, usual.fail) } else { (usual.full, 1.0) };
                let disk = DiskOptions { full, fail, ..usual.clone() };
                let repaired =
                    self.engine.cluster.now() + self.chaos.duration(election_timeout * 3);
                self.chaos.schedule(repaired, Command::Disk(vec![at], DiskChange::Options(usual)));
                vec![Command::Disk(vec![at], DiskChange::Options(disk))]
            }
            _ => {
                // Version 2 is newer than the current one, and 0 is too old to be accepted.
                let version = [2, 2, 0][rng.index(3)];
                let upgraded =
                    self.engine.cluster.now() + self.chaos.duration(election_timeout * 5);
                self.chaos.schedule(upgraded, Command::Version(at, 1));
                vec![Command::Version(at, version)]
            }
        }
    }

    fn disturb_links(&mut self, action: Action, at: usize) -> Vec<Command> {
        let (election_timeout, nodes) = (self.engine.election_timeout, self.engine.cluster.len());
        let other = self.other(at);
        let pair = vec![(at, other), (other, at)];
        match action {
            Action::CutOneWay => vec![Command::Links(vec![(at, other)], LinkChange::Cut)],
            Action::Cut => vec![Command::Links(pair, LinkChange::Cut)],
            Action::Isolate => vec![Command::Links(edges_of(at, nodes), LinkChange::Cut)],
            Action::Graph => {
                let cuts = self.graph();
                let cut = |edges| Command::Links(edges, LinkChange::Cut);
                let mut commands = vec![Command::Links(all_edges(nodes), LinkChange::Open)];
                commands.extend(cuts.into_iter().map(cut));
                commands
            }
            Action::Flap => {
                let period =
                    micros(election_timeout.mul_f64([0.02, 0.1, 0.5][self.chaos.rng.index(3)]));
                let times = 1 + self.chaos.rng.below(12);
                let mut when = self.engine.cluster.now();
                for time in 0..times {
                    let change = if time % 2 == 0 { LinkChange::Open } else { LinkChange::Cut };
                    when = when + period;
                    self.chaos.schedule(when, Command::Links(pair.clone(), change));
                }
                vec![Command::Links(pair, LinkChange::Cut)]
            }
            Action::Stall => {
                let edges = match self.chaos.rng.below(3) {
                    0 => pair,
                    1 => vec![(at, other)],
                    _ => edges_of(at, nodes),
                };
                vec![Command::Links(edges, LinkChange::Stall)]
            }
            _ => vec![Command::Links(all_edges(nodes), LinkChange::Open)],
        }
    }

    fn disturb_connections(&mut self, action: Action, at: usize) -> Vec<Command> {
        let nodes = self.engine.cluster.len();
        let other = self.other(at);
        let to_all: Vec<Edge> = (0..nodes).filter(|one| *one != at).map(|one| (one, at)).collect();
        match action {
            Action::Reset => vec![Command::Reset(vec![(other, at)])],
            // The node is isolated but alive, and all its peers see evidence of a crash.
            Action::ResetAndCut => {
                vec![Command::Links(edges_of(at, nodes), LinkChange::Cut), Command::Reset(to_all)]
            }
            // `Action::Refuse`. Where a refusal proves a crash, a false one is not allowed.
            _ if self.setting.trust_refused => Vec::new(),
            _ if self.chaos.rng.chance(0.5) => vec![Command::Refuse(to_all)],
            _ => vec![Command::Refuse(vec![(other, at)])],
        }
    }

    /// A random host other than `at`.
    fn other(&mut self, at: usize) -> usize {
        let nodes = self.engine.cluster.len();
        (at + 1 + self.chaos.rng.index(nodes - 1)) % nodes
    }

    /// The cuts that make a random graph, one-way links included.
    pub(super) fn graph(&mut self) -> Vec<Vec<Edge>> {
        let (nodes, rng) = (self.engine.cluster.len(), &mut self.chaos.rng);
        let density = rng.fraction();
        let mut cuts = Vec::new();
        for a in 0..nodes {
            for b in a + 1..nodes {
                if rng.chance(density) {
                    cuts.push(vec![(a, b), (b, a)]);
                } else if rng.chance(density * 0.3) {
                    cuts.push(if rng.chance(0.5) { vec![(a, b)] } else { vec![(b, a)] });
                }
            }
        }
        cuts
    }

    fn input_of(&mut self, action: Action, at: usize) -> Input {
        let nodes = self.engine.cluster.len();
        let rng = &mut self.chaos.rng;
        match action {
            Action::Campaign => Input::Campaign,
            Action::Resign => Input::Resign,
            Action::Transfer => {
                let to = rng.index(nodes + 1);
                Input::Transfer((to < nodes).then(|| self.engine.cluster.name(to).clone()))
            }
            Action::Proclaim => Input::Proclaim(Bytes::from(rng.below(1_000_000).to_string())),
            Action::Shutdown => Input::Shutdown,
            _ if self.chaos.bias == Bias::Pace => {
                let heartbeat = self.engine.cluster.config(at).timing.heartbeat;
                Input::Pace(micros(heartbeat.mul_f64(0.2 + 0.8 * rng.fraction())))
            }
            _ => {
                let max = self.engine.cluster.config(at).timing.promise_max;
                Input::AskPromise(micros(max.mul_f64(0.3 + 0.7 * rng.fraction())))
            }
        }
    }

    /// Makes the leader add or remove a member. The added node is often a spare host.
    fn change_members(&mut self, action: Action) -> Vec<Command> {
        let nodes = self.engine.cluster.len();
        let Some((leader, _)) = self.engine.cluster.leaders().last().copied() else {
            return Vec::new();
        };
        let whom = self.other(leader);
        let spare = self.engine.founders + self.chaos.rng.index(nodes - self.engine.founders);
        let added = if spare < nodes && self.chaos.rng.chance(0.7) { spare } else { whom };
        let name = |at: usize| self.engine.cluster.name(at).clone();
        match action {
            Action::Add => vec![
                Command::Start(vec![added]),
                Command::Input(leader, Input::AddMember(name(added))),
            ],
            _ => vec![Command::Input(leader, Input::RemoveMember(name(whom)))],
        }
    }

    /// Forges a request that only a non-member or a faulty member would send; it must be refused.
    fn forge_request(&mut self, at: usize) -> Vec<Command> {
        let from = self.other(at);
        let rng = &mut self.chaos.rng;
        let Some(node) = self.engine.cluster.node(at) else { return Vec::new() };
        let heartbeat = RequestBody::heartbeat(node.config().timing.promise);
        let bodies = [
            RequestBody::PreVote { last: None },
            RequestBody::RequestVote { last: None, transfer: None },
            RequestBody::TimeoutNow,
            RequestBody::Resign,
            heartbeat.clone(),
        ];
        let last = node.hard_state().last();
        let body = bodies[rng.index(bodies.len())].clone();
        let mut inject = Inject { last, ..Inject::new((from, at), body, Term(node.term().0 + 1)) };

        // Make it invalid: another cluster, an unknown sender, an implausible term, or its record.
        let stranger = "stranger";
        match rng.below(5) {
            0 => inject.cluster = Some("elsewhere".to_owned()),
            1 => inject.from = Some(stranger.to_owned()),
            2 => inject.term = Term(u64::MAX - rng.below(2)),
            kind => {
                // A forged record, sent under an unknown name or under that of a member.
                let ahead = [1, 1000][rng.index(2)];
                inject.term = Term(node.term().0 + ahead);
                let last = last.unwrap_or_default();
                let term = Term(last.term.0.max(node.term().0) + ahead);
                inject.last = Some(RecordId { term, index: last.index + ahead });
                inject.members = NodeId::new(stranger).into_iter().collect();
                if kind == 3 {
                    inject.from = Some(stranger.to_owned());
                } else {
                    inject.body = heartbeat;
                }
            }
        }
        vec![Command::Inject(inject)]
    }
}
