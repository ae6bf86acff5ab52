//! Clusters under random faults. Each seed draws its own mix, in which most faults have probability
//! zero, and runs through phases: chaos, a frozen network with a quorum-connected node, one without,
//! healed links, and a quiet time with small disturbances.
//!
//! Whatever a seed does is a command of a [story](super::story), and so is every liveness property that
//! it requires. [`story`] writes them down as a script, which gives the same run to the last event.

use std::fmt;

mod chaos;
mod draw;
mod mix;
mod phases;

use super::check::Counts;
use super::story::command::{Command, Setting};
use super::story::engine::Engine;
use super::story::print;
use super::{Cluster, Detail, Figures, Violation};
use crate::observer::{Observer, Propagator};
use crate::types::NodeId;

use self::chaos::Chaos;
use self::mix::Mix;

/// What a run came to.
#[derive(Debug, Clone)]
pub struct Report {
    /// Its seed.
    pub seed: u64,
    /// A hash of everything that happened: the same seed gives the same.
    pub fingerprint: u64,
    /// How many inputs the nodes took.
    pub steps: u64,
    /// The property that did not hold, if one did not.
    pub violation: Option<Violation>,
    /// Terms that had a leader.
    pub elections: usize,
    /// Terms with an exclusive leader.
    pub exclusive: usize,
    /// Records that were committed.
    pub commits: usize,
    /// Disks that were lost.
    pub wipes: usize,
    /// What was measured.
    pub figures: Figures,
    /// The log, in the detail that was asked for.
    pub log: Vec<String>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}: ", self.seed)?;
        match &self.violation {
            Some(violation) => write!(f, "{violation}")?,
            None => write!(f, "held")?,
        }
        let Report { elections, exclusive, commits, wipes, fingerprint, .. } = self;
        write!(
            f,
            " ({elections} elections, {exclusive} exclusive, {commits} commits, {wipes} wipes, log {fingerprint:016x})"
        )
    }
}

/// Which faults a mix prefers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bias {
    /// None: any fault may be part of it.
    None,
    /// Transfers, resignations, reset connections and clocks: what promises must survive.
    Promises,
    /// The same while leaders change the interval of their heartbeats all the time (E10).
    Pace,
    /// Crashes, slow and lost disks: what durability must survive.
    Disks,
    /// Storage that is empty after a restart. What its documentation does not promise is not
    /// checked.
    Volatile,
    /// The loss of every tenth message and nothing else, for a thousand election timeouts (V12).
    Losses,
}

impl Bias {
    /// Every bias.
    pub const ALL: [Bias; 6] =
        [Bias::None, Bias::Promises, Bias::Disks, Bias::Volatile, Bias::Losses, Bias::Pace];

    fn is_about_promises(self) -> bool {
        matches!(self, Bias::Promises | Bias::Pace)
    }

    /// Its name in commands: `promises`.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Bias::None => "none",
            Bias::Promises => "promises",
            Bias::Pace => "pace",
            Bias::Disks => "disks",
            Bias::Volatile => "volatile",
            Bias::Losses => "losses",
        }
    }
}

/// Runs a seed. With [`Detail::All`] the report holds everything that happened.
#[must_use]
pub fn run(seed: u64, bias: Bias, detail: Detail) -> Report {
    let Swarm { mut engine, .. } = Swarm::run(seed, bias, detail);
    let Engine { losses, figures, .. } = engine;
    Report { wipes: losses, figures, ..Report::of(seed, &mut engine.cluster) }
}

impl Report {
    /// What can be told from the cluster alone.
    pub(super) fn of(seed: u64, cluster: &mut Cluster) -> Report {
        let Counts { exclusive, elections, commits } = cluster.checker().counts();
        Report {
            seed,
            fingerprint: cluster.fingerprint(),
            steps: cluster.steps(),
            violation: cluster.violation().cloned(),
            elections,
            exclusive,
            commits,
            wipes: 0,
            figures: Figures::default(),
            log: cluster.take_log(),
        }
    }
}

/// Shows what the nodes of a seed do, through chaos and healing, to an observer of each start, as
/// [`Cluster::observe`] does. No property ends the run: for whoever judges by what is exported.
pub fn observe<T: Observer + Propagator>(
    seed: u64,
    bias: Bias,
    observers: impl FnMut(&NodeId) -> T + Send + 'static,
) {
    let (mut swarm, setup) = Swarm::new(seed, bias, Detail::Hash);
    swarm.engine.cluster.disable_checks();
    swarm.engine.cluster.observe(observers);
    let _ = swarm.chaos_and_heal(setup);
}

/// The run of a seed as a story. It gives the same events, and the same violation if there is one.
#[must_use]
pub fn story(seed: u64, bias: Bias) -> String {
    let swarm = Swarm::run(seed, bias, Detail::Hash);
    let outcome = swarm
        .engine
        .cluster
        .violation()
        .map_or("every property holds".to_owned(), ToString::to_string);
    let script = print::script(&swarm.setting, &swarm.script);
    format!("# Seed {seed}, bias {}: {outcome}.\n{script}", bias.code())
}

/// The setting of a seed and what was done in it, up to the violation.
pub(super) fn script(seed: u64, bias: Bias) -> (Setting, Vec<Command>, Option<Violation>) {
    let swarm = Swarm::run(seed, bias, Detail::Hash);
    let violation = swarm.engine.cluster.violation().cloned();
    (swarm.setting, swarm.script, violation)
}

/// A seed's run.
struct Swarm {
    setting: Setting,
    engine: Engine,
    chaos: Chaos,
    /// What was done.
    script: Vec<Command>,
}

/// Nothing more is to be done: a property did not hold.
struct Violated;

impl Swarm {
    fn run(seed: u64, bias: Bias, detail: Detail) -> Swarm {
        let (mut swarm, setup) = Swarm::new(seed, bias, detail);
        let _ =
            if bias == Bias::Losses { swarm.lose_messages(setup) } else { swarm.run_phases(setup) };
        swarm
    }

    /// Everything is in its place, and nothing runs yet.
    fn new(seed: u64, bias: Bias, detail: Detail) -> (Swarm, Vec<Command>) {
        let Mix { setting, setup, chaos } = mix::draw(seed, bias);
        let Ok(engine) = Engine::new(&setting, detail) else {
            unreachable!("the names are valid");
        };
        (Swarm { setting, engine, chaos, script: Vec::new() }, setup)
    }

    /// Executes a command, and adds it to the script.
    fn execute(&mut self, command: Command) -> Result<(), Violated> {
        self.engine.execute(&command);
        self.script.push(command);
        if self.engine.has_violation() { Err(Violated) } else { Ok(()) }
    }
}
