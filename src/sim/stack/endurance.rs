//! Long runs without crashes, which count needless elections under realistic network and CPU load.

use std::time::Duration;

use super::simulation::{Plan, Simulation};
use super::surroundings::Surroundings;
use crate::raft::config::Timing;
use crate::sim::Detail;
use crate::sim::check::Violation;

/// The needless elections and other measurements of a simulation without crashes ([`endure`]).
#[derive(Debug, Clone)]
pub struct Endurance {
    /// The number of elections after the first. All were needless, since no member crashed.
    pub elections: usize,
    /// The number of times that the leader's work was interrupted and had to start again.
    pub interruptions: usize,
    /// The mean interval between two heartbeats to the same member.
    pub heartbeat: Duration,
    /// The first violation of a rule, if any.
    pub violation: Option<Violation>,
}

/// Simulates three members for `length` of virtual time under `surroundings`, without crashes, and
/// counts the needless elections. The members use `timing`, and `fastest` is the shortest heartbeat
/// interval to which a leader may adapt.
#[must_use]
pub fn endure(
    seed: u64,
    surroundings: Surroundings,
    (timing, fastest): (&Timing, Duration),
    length: Duration,
) -> Endurance {
    let plan = Plan::steady(Duration::ZERO, Duration::ZERO);
    let mut simulation = Simulation::new(seed, plan, timing.clone(), Detail::Hash);
    simulation.fastest_heartbeat = Some(fastest);
    let heartbeats = simulation.endure(surroundings, length);
    let endurance = Endurance {
        elections: simulation.history.elections().saturating_sub(1),
        interruptions: simulation.history.with(|entries| entries.exclusive).saturating_sub(1),
        // The leader sends to two followers.
        heartbeat: length * 2 / u32::try_from(heartbeats).unwrap_or(u32::MAX).max(1),
        violation: simulation.history.violation(),
    };
    simulation.end();
    endurance
}
