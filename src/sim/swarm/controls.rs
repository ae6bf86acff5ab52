//! Gives nodes the inputs that only a driver can give, at random, in one seed out of four.
//!
//! No driver would choose these moments. The core must be safe whenever they come.

use super::{Swarm, Violated};
use crate::raft::node::{Control, Input};
use crate::sim::rng::Rng;
use crate::sim::story::command::{Command, micros};

/// Returns the generator for the seed's controls, if it has any.
pub(super) fn generator(seed: u64) -> Option<Rng> {
    let mut rng = Rng::stream(seed, "controls");
    rng.chance(0.25).then_some(rng)
}

impl Swarm {
    /// Gives the host `at` a control, ahead of every other fault that it gets.
    pub(super) fn inject_control(&mut self, at: usize) -> Result<(), Violated> {
        let Some(rng) = &mut self.chaos.controls else { return Ok(()) };
        if rng.chance(0.5) {
            return Ok(());
        }

        let is_on = rng.chance(0.5);
        let limit = micros(self.engine.election_timeout.mul_f64(3.0 * rng.fraction()));
        let other = self.engine.cluster.name(rng.index(self.engine.cluster.len())).clone();
        let control = match rng.index(9) {
            0 => Control::EarlyElection(is_on),
            1 => Control::DeferStallResignation(is_on),
            2 => Control::StorageBlocked(is_on),
            3 => Control::AvoidSuccession(is_on),
            4 => Control::AbandonCommit,
            5 => Control::AbandonWork,
            6 => Control::Linger { signalled_ago: std::time::Duration::ZERO, limit },
            7 => Control::LimitLinger(limit),
            _ => Control::SuccessorAfterFailure(Some(other)),
        };
        self.execute(Command::Input(at, Input::Control(control)))
    }
}
