//! Partitions a healthy cluster into every connectivity graph, and checks whether a leader emerges,
//! how soon, and whether it stays (rules V1, V2 and V4 of `src/properties.md`).
//!
//! A case is a graph, the leader before the cut, and the nodes that lack its newest record. All
//! links change to those of the graph at one moment, and stay. A node is *quorum-connected* if it
//! has two-way links to a majority, itself included. If there is such a node, a leader must emerge
//! and stay. If there is none, no term may grow.
//!
//! ```
//! use hustings::internal::sim::graph::{Graph, cases, survey};
//!
//! // Three nodes, all 8 graphs, 3 old leaders, 4 patterns of stale records.
//! let graphs: Vec<Graph> = Graph::undirected(3).collect();
//! let survey = survey(&cases(&graphs), 2, &|_| true);
//! assert_eq!(survey.failures, []);
//! ```

use std::fmt;
use std::time::Duration;

use super::environment::Environment;
use super::rng::Rng;
use super::{Cluster, Detail};
use crate::raft::config::Timing;
use crate::raft::node::{Input, Node};
use crate::raft::types::{Term, Time};
use crate::sim::options::DiskOptions;

mod links;
mod survey;

pub use self::links::Graph;
pub use self::survey::{Failure, Spread, Survey, cases, outcomes, survey};

/// The default time after a partition within which a leader must emerge, in election timeouts.
pub const HORIZON: u32 = 10;
/// The default time for which a leader must stay after a partition, in election timeouts.
pub const WINDOW: u32 = 5;

/// One partition scenario: the links that remain, the old leader, and the nodes that lag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Case {
    /// The links that still deliver messages after the partition.
    pub graph: Graph,
    /// The index of the leader before the cut.
    pub leader: usize,
    /// A bit mask of the nodes that lack the leader's newest record. The leader's own bit is 0.
    pub stale: u32,
    /// The seed of delays, timeouts and the moment of the cut. Its range (`sim.rs`) selects
    /// the members' settings and distances.
    pub seed: u64,
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stale: String =
            (0..self.graph.nodes()).filter(|at| self.stale & 1 << at != 0).map(name).collect();
        let stale = if stale.is_empty() { "nobody".to_owned() } else { stale };
        write!(f, "{}, {} led, stale: {stale}, seed {}", self.graph, name(self.leader), self.seed)
    }
}

/// The condition that a node must meet to count as the leader after a simulated partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wanted {
    /// A leader that holds a lease, after the leases of all former leaders have ended.
    Exclusive,
    /// A quorum-connected leader whose no-op is committed, for protocols without leases.
    Established,
}

/// The success criteria of a partition scenario: how soon a leader must emerge, and for how long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rules {
    /// The condition that a leader must meet.
    pub wanted: Wanted,
    /// The time after the cut within which a leader must emerge, in election timeouts.
    pub horizon: u32,
    /// The time for which it must then stay, in election timeouts.
    pub window: u32,
    /// Whether the protocol's safety rules are checked after every step.
    pub checked: bool,
}

impl Default for Rules {
    fn default() -> Self {
        Rules { wanted: Wanted::Exclusive, horizon: HORIZON, window: WINDOW, checked: true }
    }
}

/// The result of one simulated partition ([`Case`]): whether and when a lasting leader emerged.
#[derive(Debug, Clone, PartialEq)]
pub struct Outcome {
    /// The time from the cut to a lasting leader, in election timeouts. About 0 if the old leader
    /// stayed, and `None` if none emerged within the horizon.
    pub settled: Option<f64>,
    /// The number of leaders elected after the cut, however briefly they led.
    pub changes: usize,
    /// The number of times that a new leader was lost again.
    pub replaced: usize,
    /// The increase of the highest term after the cut.
    pub growth: u64,
    /// A description of the violated rule, or of the failure to set the case up.
    pub broken: Option<String>,
}

impl Case {
    /// Simulates this partition scenario, and judges its outcome by the default [`Rules`].
    #[must_use]
    pub fn run(&self) -> Outcome {
        self.run_by(&Rules::default())
    }

    /// Simulates this partition scenario, and judges its outcome by the criteria in `rules`.
    #[must_use]
    pub fn run_by(&self, rules: &Rules) -> Outcome {
        Run::new(self, rules, Detail::Hash).outcome()
    }

    /// Simulates this partition scenario, and judges it by `rules`. Returns the outcome, and the
    /// lines that were logged from the start of the partition on.
    #[must_use]
    pub fn tell(&self, rules: &Rules) -> (Outcome, Vec<String>) {
        let mut run = Run::new(self, rules, Detail::All);
        let outcome = run.outcome();
        (outcome, run.cluster.take_log())
    }
}

const NAMES: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

fn name(at: usize) -> &'static str {
    NAMES.get(at).copied().unwrap_or("?")
}

struct Run {
    case: Case,
    rules: Rules,
    cluster: Cluster,
    /// The minimum election timeout.
    election_timeout: Duration,
    rng: Rng,
    cut_at: Time,
    /// The node and the term of each leader elected since the cut.
    elected: Vec<(usize, Term)>,
    /// The current leader, its term, and the time since which it has counted as leader.
    current: Option<(usize, Term, Time)>,
    replaced: usize,
}

impl Run {
    fn new(case: &Case, rules: &Rules, detail: Detail) -> Run {
        let environment = Environment::of(case.seed);
        let timing = environment.as_ref().map_or_else(Timing::default, |it| it.timing().clone());
        let election_timeout = timing.election_timeout_min;
        let nodes = case.graph.nodes();
        let mut rng = Rng::stream(case.seed, "graph");
        let Ok(mut cluster) = Cluster::new(case.seed, &NAMES[..nodes], &timing, detail) else {
            unreachable!("the names are valid");
        };
        if let Some(environment) = &environment {
            cluster.configure(&environment.settings);
        }

        let near = election_timeout.mul_f64(0.03);
        let drift = u64::from(timing.drift_ppm);
        for at in 0..nodes {
            for other in 0..nodes {
                let distant = environment.as_ref().map(|it| it.distances.delay(at, other));
                cluster.link(at, other).delay = distant.unwrap_or((near / 5, near));
            }
            *cluster.disk(at) = DiskOptions::steady(election_timeout.mul_f64(0.02));
            let ppm = i32::try_from(rng.below(2 * drift)).unwrap_or(0)
                - i32::try_from(drift).unwrap_or(0);
            cluster.set_rate(at, ppm);
        }
        if !rules.checked {
            cluster.disable_checks();
        }
        let cut_at = cluster.now();
        Run {
            case: *case,
            rules: *rules,
            cluster,
            election_timeout,
            rng,
            cut_at,
            elected: Vec::new(),
            current: None,
            replaced: 0,
        }
    }

    fn outcome(&mut self) -> Outcome {
        if !self.prepare() {
            let broken = Some(format!("{} never led a healthy cluster", name(self.case.leader)));
            return Outcome { settled: None, changes: 0, replaced: 0, growth: 0, broken };
        }
        self.cut();
        let term_before = self.highest_term();
        self.watch();
        let growth = self.highest_term().0 - term_before.0;
        let broken = self.cluster.violation().map(ToString::to_string);
        let settled = self.current.map(|(.., since)| since.since(self.cut_at));
        let settled = settled.map(|took| took.as_secs_f64() / self.election_timeout.as_secs_f64());
        let in_time = |took: &f64| *took <= f64::from(self.rules.horizon);
        Outcome {
            settled: settled.filter(in_time),
            changes: self.elected.len(),
            replaced: self.replaced,
            growth,
            broken,
        }
    }

    /// Sets up a healthy cluster with the case's leader and records. Returns whether that worked.
    fn prepare(&mut self) -> bool {
        let (election_timeout, leader) = (self.election_timeout, self.case.leader);
        let nodes = self.cluster.len();
        (0..nodes).for_each(|at| self.cluster.start(at));
        let bootstrapped = |cluster: &Cluster| {
            (0..nodes).all(|at| cluster.node(at).is_some_and(|node| !node.is_amnesiac()))
        };
        if !self.cluster.run_until(election_timeout * 10, bootstrapped) {
            return false;
        }
        self.cluster.input(leader, Input::Campaign);
        // If another node wins, it is asked to hand over.
        for _ in 0..5 {
            if self.cluster.run_until(election_timeout * 3, |cluster| is_healthy(cluster, leader)) {
                break;
            }
            let to = self.cluster.name(leader).clone();
            (0..nodes).for_each(|at| self.cluster.input(at, Input::Transfer(Some(to.clone()))));
        }
        // Cut at a random moment between two heartbeats.
        let heartbeat = self.cluster.config(leader).timing.heartbeat;
        let pause = self.rng.between((heartbeat, heartbeat * 2));
        self.cluster.run_for(pause);
        is_healthy(&self.cluster, leader) && self.replicate_record()
    }

    /// Replicates a new record to the nodes that are not stale. It commits if they are a quorum.
    fn replicate_record(&mut self) -> bool {
        let (leader, stale) = (self.case.leader, self.case.stale);
        let nodes = self.cluster.len();
        if stale == 0 {
            return true;
        }
        for at in (0..nodes).filter(|at| stale & 1 << at != 0) {
            self.cluster.link(leader, at).cut = true;
        }
        self.cluster.input(leader, Input::Proclaim(bytes::Bytes::from_static(b"newest")));
        self.cluster.run_until(self.election_timeout, |cluster| {
            let newest = cluster.node(leader).and_then(|node| node.hard_state().last());
            let holds = |at: usize| cluster.durable(at).and_then(|state| state.last()) == newest;
            (0..nodes).all(|at| holds(at) != (stale & 1 << at != 0))
        })
    }

    fn cut(&mut self) {
        let nodes = self.cluster.len();
        for from in 0..nodes {
            for to in (0..nodes).filter(|to| *to != from) {
                self.cluster.link(from, to).cut = !self.case.graph.has(from, to);
            }
        }
        self.cut_at = self.cluster.now();
        let _ = self.cluster.take_log();
    }

    /// Runs until a leader has stayed for the window, or the horizon and the window have passed.
    fn watch(&mut self) {
        let Run {
            case, rules, cluster, election_timeout, cut_at, elected, current, replaced, ..
        } = self;
        let (graph, wanted, window) = (case.graph, rules.wanted, *election_timeout * rules.window);
        let old_leaders = cluster.leaders();
        let limit = *election_timeout * rules.horizon + window;
        cluster.run_until(limit, |cluster| {
            for leader in cluster.leaders() {
                if !old_leaders.contains(&leader) && !elected.contains(&leader) {
                    elected.push(leader);
                }
            }
            let now = cluster.now();
            let found = wanted_leader(cluster, &graph, wanted);
            let old = current.map(|(at, term, _)| (at, term));
            if old != found {
                *replaced += usize::from(old.is_some_and(|old| !old_leaders.contains(&old)));
                *current = found.map(|(at, term)| (at, term, now));
            }
            current.is_some_and(|(.., since)| now.since(since) >= window)
                && now.since(*cut_at) >= window
        });
        let now = cluster.now();
        if current.is_some_and(|(.., since)| now.since(since) < window) {
            *current = None;
        }
    }

    fn highest_term(&self) -> Term {
        let terms = (0..self.cluster.len()).filter_map(|at| self.cluster.node(at).map(Node::term));
        terms.max().unwrap_or_default()
    }
}

/// Whether `leader` is exclusive, and all nodes follow it and hold its newest record.
fn is_healthy(cluster: &Cluster, leader: usize) -> bool {
    let Some(node) = cluster.node(leader) else { return false };
    let newest = node.hard_state().last();
    let is_committed = node.committed().map(|record| record.id) == newest;
    let follows = |at: usize| {
        let led = cluster.node(at).is_some_and(|node| node.leader() == Some(cluster.name(leader)));
        led && cluster.durable(at).and_then(|state| state.last()) == newest
    };
    is_committed && cluster.is_exclusive(leader) && (0..cluster.len()).all(follows)
}

fn wanted_leader(cluster: &Cluster, graph: &Graph, wanted: Wanted) -> Option<(usize, Term)> {
    let qualifies = |(at, _): &(usize, Term)| match wanted {
        Wanted::Exclusive => cluster.is_exclusive(*at),
        Wanted::Established => {
            let lease = cluster.node(*at).and_then(Node::lease);
            graph.is_quorum_connected(*at)
                && lease.is_some_and(|lease| lease.committed_at < Time::NEVER)
        }
    };
    cluster.leaders().into_iter().filter(qualifies).max_by_key(|(_, term)| *term)
}
