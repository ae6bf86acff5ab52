//! Swarm testing: runs a cluster under a random mix of faults, and checks that it recovers.
//!
//! Each seed picks its own mix, in which most faults are disabled. A run has these phases: chaos, a
//! fixed partition in which some node reaches a quorum, sometimes one in which none does, healed
//! links, and minor disturbances.
//!
//! Every fault and every liveness check is a command of a [story](super::story). [`story`] prints
//! them as a script that reproduces the run exactly.

use std::fmt;
use std::time::Duration;

mod chaos;
mod controls;
mod draw;
mod mistakes;
mod mix;
mod phases;

use super::check::Counts;
use super::environment::Environment;
use super::story::command::{Command, Setting};
use super::story::engine::Engine;
use super::story::print;
use super::{Cluster, Detail, Figures, Violation};
use crate::observe::observer::{Observer, Propagator};
use crate::raft::types::NodeId;

use self::chaos::Chaos;
use self::mix::Mix;

/// The result of one simulated run, which its seed determines.
#[derive(Debug, Clone)]
pub struct Report {
    /// The seed of the run.
    pub seed: u64,
    /// A hash of all events and inputs. The same seed gives the same hash.
    pub fingerprint: u64,
    /// The number of node inputs, or of task polls in the full-stack simulator.
    pub steps: u64,
    /// The first violation of a rule, if any.
    pub violation: Option<Violation>,
    /// The number of terms that had a leader.
    pub elections: usize,
    /// The number of terms that had an exclusive leader: one entitled to act, under its lease.
    pub exclusive: usize,
    /// The number of committed membership records.
    pub commits: usize,
    /// The number of disks that were lost.
    pub wipes: usize,
    /// The recovery times and other liveness measurements of the run.
    pub figures: Figures,
    /// The log lines, at the requested [`Detail`].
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

/// The family of faults on which a run concentrates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bias {
    /// No bias: any fault may occur.
    None,
    /// Faults that stress leases: transfers, resignations, connection resets and clock drift.
    Promises,
    /// The faults of `Promises`, while leaders keep changing their heartbeat interval.
    Pace,
    /// Faults that stress durability: crashes, and slow or lost disks.
    Disks,
    /// Storage that is empty after a restart. Rules that need durable state are not checked.
    Volatile,
    /// The loss of a tenth of all messages and nothing else, for a thousand election timeouts.
    Losses,
}

impl Bias {
    /// Every family of faults on which a simulated run can concentrate, including `Bias::None`.
    pub const ALL: [Bias; 6] =
        [Bias::None, Bias::Promises, Bias::Disks, Bias::Volatile, Bias::Losses, Bias::Pace];

    fn is_about_promises(self) -> bool {
        matches!(self, Bias::Promises | Bias::Pace)
    }

    /// Returns the command-line name of this family of faults, such as `promises`.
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

/// Simulates a cluster under the faults that `seed` picks from the family `bias`, and reports the
/// first violation of a rule, if any. With [`Detail::All`] the report holds the full log.
#[must_use]
pub fn run(seed: u64, bias: Bias, detail: Detail) -> Report {
    let Swarm { mut engine, .. } = Swarm::run(seed, bias, detail);
    let Engine { losses, figures, .. } = engine;
    Report { wipes: losses, figures, ..Report::of(seed, &mut engine.cluster) }
}

impl Report {
    /// A report with the fields that the cluster itself tracks.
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

/// Simulates the faults that `seed` picks from the family `bias`, and the recovery from them, to
/// test telemetry. `observers` creates an observer for each process. No rule is checked.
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

/// Simulates the faults that `seed` picks from the family `bias`, and returns the run as the text
/// of a scenario script, which reproduces its events and any violation of a rule.
#[must_use]
pub fn story(seed: u64, bias: Bias) -> String {
    let (setting, commands, violation) = script(seed, bias);
    let outcome = violation.map_or("every property holds".to_owned(), |found| found.to_string());
    let script = print::script(&setting, &commands);
    format!("# Seed {seed}, bias {}: {outcome}.\n{script}", bias.code())
}

/// The setting of a seed, its commands up to any violation, and that violation.
pub(super) fn script(seed: u64, bias: Bias) -> (Setting, Vec<Command>, Option<Violation>) {
    let swarm = Swarm::run(seed, bias, Detail::Hash);
    let violation = swarm.engine.cluster.violation().cloned();
    (swarm.setting, swarm.script, violation)
}

struct Swarm {
    setting: Setting,
    environment: Option<Environment>,
    engine: Engine,
    chaos: Chaos,
    script: Vec<Command>,
    /// The longest lease grant of any wrong timing so far.
    wrong_lease: Duration,
}

/// A rule was violated, which ends the run.
struct Violated;

impl Swarm {
    fn run(seed: u64, bias: Bias, detail: Detail) -> Swarm {
        let (mut swarm, setup) = Swarm::new(seed, bias, detail);
        let _ =
            if bias == Bias::Losses { swarm.lose_messages(setup) } else { swarm.run_phases(setup) };
        swarm
    }

    /// Creates a run with no process started, and returns it with its setup commands.
    fn new(seed: u64, bias: Bias, detail: Detail) -> (Swarm, Vec<Command>) {
        let environment = Environment::of(seed);
        let Mix { setting, setup, chaos } = mix::draw(seed, bias, environment.as_ref());
        let Ok(engine) = Engine::new(&setting, detail) else {
            unreachable!("the names are valid");
        };
        let (script, wrong_lease) = Default::default();
        (Swarm { setting, environment, engine, chaos, script, wrong_lease }, setup)
    }

    /// Executes a command, and adds it to the script.
    fn execute(&mut self, command: Command) -> Result<(), Violated> {
        self.engine.execute(&command);
        self.script.push(command);
        if self.engine.has_violation() { Err(Violated) } else { Ok(()) }
    }
}
