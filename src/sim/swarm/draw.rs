//! Random values for a simulation's setup and faults.

use std::time::Duration;

use super::Bias;
use crate::member::elector::StartWhen;
use crate::raft::types::{Time, nanos};
use crate::sim::environment::Distances;
use crate::sim::options::{LinkOptions, UserOptions};
use crate::sim::rng::Rng;
use crate::sim::story::command::{Command, Edge, LinkChange, all_edges, micros};

/// A random application, whose work may start late, outlast its cancellation, finish or never run.
pub(super) fn user(election_timeout: Duration, bias: Bias, rng: &mut Rng) -> UserOptions {
    let linger = micros(election_timeout.mul_f64([0.0, 0.1, 1.0, 5.0][rng.index(4)]));
    // A run that stresses leases draws only from the first two choices below: work starts when the
    // leader is exclusive, and does not finish by itself.
    let choices = if bias.is_about_promises() { 2 } else { 4 };
    let finishes = !bias.is_about_promises() && rng.chance(0.1);
    UserOptions {
        start: [
            Some(StartWhen::Exclusive),
            Some(StartWhen::Exclusive),
            Some(StartWhen::Elected),
            None,
        ][rng.index(choices)],
        start_delay: (Duration::ZERO, micros(election_timeout.mul_f64([0.0, 0.5][rng.index(2)]))),
        linger: (Duration::ZERO, linger),
        length: finishes.then_some((Duration::ZERO, election_timeout * [0, 5][rng.index(2)])),
    }
}

/// A random clock drift within the bound, in parts per million.
pub(super) fn rate(drift_ppm: u32, rng: &mut Rng) -> i32 {
    let drift = i32::try_from(drift_ppm).unwrap_or(0);
    [-drift, -drift * 9 / 10, 0, drift * 9 / 10, drift][rng.index(5)]
}

/// A random clock reading for a host that boots.
pub(super) fn reading(rng: &mut Rng) -> Time {
    Time(nanos(Duration::from_micros(1 + rng.below(10_000_000))))
}

pub(super) fn edges_of(at: usize, hosts: usize) -> Vec<Edge> {
    (0..hosts).filter(|other| *other != at).flat_map(|other| [(at, other), (other, at)]).collect()
}

/// The commands that give every link its delay from `distances`, and the other options of `link`.
pub(super) fn distant_links(
    distances: &Distances,
    hosts: usize,
    link: &LinkOptions,
) -> Vec<Command> {
    let command = |edges: Vec<Edge>| {
        let delay = distances.delay(edges[0].0, edges[0].1);
        Command::Links(edges, LinkChange::Options(LinkOptions { delay, ..link.clone() }))
    };
    if distances.is_equal() {
        return vec![command(all_edges(hosts))];
    }

    let pairs = all_edges(hosts).into_iter().filter(|(a, b)| a < b);
    pairs.map(|(a, b)| command(vec![(a, b), (b, a)])).collect()
}
