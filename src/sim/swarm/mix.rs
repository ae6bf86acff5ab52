//! Generates a seed's mix: the configuration, the options of links, disks and applications, and the
//! weights of faults.
//!
//! A value that is repeated in an array of choices is drawn more often.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Bias;
use super::chaos::{ACTIONS, Action, Chaos};
use super::draw::{distant_links, rate, reading, user};
use crate::raft::config::Timing;
use crate::sim::environment::Environment;
use crate::sim::options::{DiskOptions, FaultOptions, LinkOptions};
use crate::sim::rng::Rng;
use crate::sim::story::command::{
    Command, DiskChange, LinkChange, Misconfigured, Setting, all_edges, micros,
};

const NAMES: [&str; 9] = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];
/// Hosts that are not bootstrap members.
const SPARES: [&str; 2] = ["x", "y"];

pub(super) struct Mix {
    pub(super) setting: Setting,
    /// The commands to execute before any process starts.
    pub(super) setup: Vec<Command>,
    pub(super) chaos: Chaos,
}

pub(super) fn draw(seed: u64, bias: Bias, environment: Option<&Environment>) -> Mix {
    let mut rng = Rng::stream(seed, "mix");
    let base = match environment {
        Some(environment) => setting_of(environment),
        None => fast_setting(&mut rng),
    };
    let setting = complete_setting(Setting { seed, ..base }, bias, &mut rng);
    let election_timeout = setting.timing.election_timeout_min;
    let nodes = setting.founders();
    let disk = disk(election_timeout, bias, &mut rng);

    // Half of the actions get a weight of 0, which disables them. Starting hosts and opening links
    // are always enabled, so that the cluster can recover.
    let drawn =
        ACTIONS.iter().filter(|action| action.suits(bias)).map(|action| (*action, rng.below(10)));
    let mut weights: Vec<(Action, u64)> =
        drawn.map(|(action, weight)| (action, weight.saturating_sub(4))).collect();
    weights.push((Action::Start, 3));
    weights.push((Action::Open, 2));
    if environment.is_some_and(|it| it.has_mistakes) && Action::Lose.suits(bias) {
        weights.extend([(Action::Lose, 4), (Action::Return, 4)]);
    }
    let interval = election_timeout.mul_f64([0.05, 0.2, 0.5, 1.0, 2.0][rng.index(5)]);
    let length = election_timeout * (15 + u32::try_from(rng.below(20)).unwrap_or(0));

    let (hosts, link) = (setting.names().len(), link(election_timeout, &mut rng));
    let delay_max = if link.tail > 0.0 { link.tail_max } else { Duration::ZERO };
    let mut setup = match environment {
        Some(environment) => distant_links(&environment.distances, hosts, &link),
        None => vec![Command::Links(all_edges(hosts), LinkChange::Options(link))],
    };
    setup.extend([
        Command::Disk((0..setting.names().len()).collect(), DiskChange::Options(disk.clone())),
        Command::Faults(faults(election_timeout, bias, &mut rng)),
    ]);
    setup.extend(
        (0..nodes).map(|at| Command::Work(vec![at], user(election_timeout, bias, &mut rng))),
    );
    // Each host's clock gets its own initial reading and, in some runs, its own drift.
    let drifts = rng.chance(0.6);
    for at in 0..setting.names().len() {
        let ppm = if drifts { rate(setting.timing.drift_ppm, &mut rng) } else { 0 };
        setup.push(Command::Boot(at, reading(&mut rng), ppm));
    }

    let (rng, scheduled) = (Rng::stream(seed, "chaos"), BTreeMap::new());
    let controls = super::controls::generator(seed);
    let chaos =
        Chaos { bias, disk, delay_max, weights, interval, length, rng, controls, scheduled };
    Mix { setting, setup, chaos }
}

/// The members and settings of a cluster as users run it.
fn setting_of(environment: &Environment) -> Setting {
    Setting {
        nodes: names(environment.members),
        timing: environment.timing().clone(),
        settings: Some(environment.settings.clone()),
        witnesses: environment.witnesses.clone(),
        ..Setting::new()
    }
}

/// Random members, and a random timing without a pause tolerance.
fn fast_setting(rng: &mut Rng) -> Setting {
    let mut timing = Timing::of(Duration::from_millis([50, 50, 50, 10, 200][rng.index(5)]));
    if rng.chance(0.4) {
        timing.promise_max = micros(timing.promise.mul_f64(1.0 + 2.0 * rng.fraction()));
    }
    if rng.chance(0.3) {
        timing.drift_ppm = [1_000, 50_000][rng.index(2)];
    }

    let nodes = names([3, 3, 3, 5, 5, 2, 4, 7, 6][rng.index(9)]);
    Setting { nodes, timing, ..Setting::new() }
}

fn names(count: usize) -> Vec<String> {
    NAMES[..count].iter().map(ToString::to_string).collect()
}

/// Adds priorities, the trust in refused connections, the kind of storage, and spare hosts.
fn complete_setting(mut setting: Setting, bias: Bias, rng: &mut Rng) -> Setting {
    setting.priorities =
        (0..setting.nodes.len()).map(|at| (at, 50 + (rng.below(100) & 0x7f) as u8)).collect();
    match &setting.settings {
        Some(settings) => {
            setting.trust_refused = settings.trusts_refused();
            // Most users set no priority.
            if rng.chance(0.6) {
                setting.priorities.clear();
            }
        }
        None => setting.trust_refused = rng.chance(0.15),
    }
    setting.volatile = bias == Bias::Volatile;

    // A third of the spares are misconfigured, with another cluster name or a slower timing.
    let spares = if bias == Bias::None { [0, 0, 0, 1, 1, 2][rng.index(6)] } else { 0 };
    if spares > 0 {
        setting.founders = Some(setting.nodes.len());
    }
    for name in &SPARES[..spares] {
        let mut machine = Misconfigured { node: setting.nodes.len(), cluster: None, timing: None };
        setting.nodes.push((*name).to_owned());
        match rng.below(6) {
            0 => machine.cluster = Some("elsewhere".to_owned()),
            1 => {
                // Keep the drift bound: a misconfiguration does not change the clocks.
                let drift_ppm = setting.timing.drift_ppm;
                let slower = Timing::of(micros(setting.timing.election_timeout_min * 2 / 3));
                machine.timing = Some(Timing { drift_ppm, ..slower });
            }
            _ => continue,
        }
        setting.misconfigured.push(machine);
    }
    setting
}

fn link(election_timeout: Duration, rng: &mut Rng) -> LinkOptions {
    let high = micros(election_timeout.mul_f64([0.01, 0.03, 0.1, 0.4][rng.index(4)]));
    LinkOptions {
        delay: (micros(high.mul_f64(rng.fraction())), high),
        loss: sometimes(rng, 0.3, 0.3),
        duplicate: sometimes(rng, 0.3, 0.3),
        tail: sometimes(rng, 0.3, 0.1),
        tail_max: election_timeout * 3,
        ..LinkOptions::steady(high)
    }
}

fn disk(election_timeout: Duration, bias: Bias, rng: &mut Rng) -> DiskOptions {
    let fails = !bias.is_about_promises() && bias != Bias::Losses;
    let high = micros(election_timeout.mul_f64([0.005, 0.05, 0.3][rng.index(3)]));
    DiskOptions {
        write: (Duration::ZERO, high),
        slow: sometimes(rng, 0.4, 0.2),
        slow_max: election_timeout * [1, 3, 10, 60][rng.index(4)],
        fail: if fails { sometimes(rng, 0.15, 0.05) } else { 0.0 },
        full: if fails { sometimes(rng, 0.1, 0.05) } else { 0.0 },
        rot: sometimes(rng, 0.3, 0.5),
    }
}

fn faults(election_timeout: Duration, bias: Bias, rng: &mut Rng) -> FaultOptions {
    FaultOptions {
        crash_in_step: if bias.is_about_promises() { 0.0 } else { sometimes(rng, 0.3, 0.01) },
        downtime: (Duration::ZERO, election_timeout * 2),
        late_reply: sometimes(rng, 0.3, 0.5),
        truncate: sometimes(rng, 0.1, 0.05),
        corrupt: sometimes(rng, 0.1, 0.05),
        replay: sometimes(rng, 0.2, 0.1),
        replay_max: election_timeout * 10,
    }
}

/// With `probability`, a random value of up to `max` in thousandths; otherwise zero.
fn sometimes(rng: &mut Rng, probability: f64, max: f64) -> f64 {
    if rng.chance(probability) { (rng.fraction() * max * 1000.0).ceil() / 1000.0 } else { 0.0 }
}
