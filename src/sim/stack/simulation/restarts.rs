//! Simulates work that outlives its killed member, and members that restart with other timings.

use std::time::Duration;

use super::Simulation;
use crate::raft::config::Timing;
use crate::raft::types::Time;
use crate::sim::rng::Rng;
use crate::sim::stack::user::Process;

/// The ratio of the long timing to the default one.
const LONG: u32 = 6;

impl Simulation {
    /// Treats the work of a killed process as running until its lease ends, as a command or a
    /// client of `hustings run` may be. A single member is exempt: its lease has no end, and
    /// `hustings run` waits for a lock instead.
    pub(super) fn leave_orphans(&self, process: &Process) {
        // That setting declares that work dies with its process. `hustings run` refuses it.
        if self.plan.environment.as_ref().is_some_and(|it| it.settings.trusts_refused()) {
            return;
        }

        for group in process.groups() {
            let lead = group.elector().and_then(|elector| elector.leadership());
            let Some(lead) = lead.filter(|lead| lead.is_exclusive()) else { continue };
            if let Some(end) = lead.lease_end().filter(|end| *end != Time::NEVER) {
                // `when` converts the host's clock reading to the simulation's true time.
                group.history.orphan(lead.fence().get(), self.clocks[process.at].when(end));
            }
        }
    }

    /// The timing of a new process. If timings change, `self.timing` is the long one and the
    /// default is the short one.
    pub(super) fn timing_of_start(&self, rng: &mut Rng) -> Timing {
        let is_short = self.plan.options.changes_timing && rng.chance(0.6);
        if is_short { Timing::default() } else { self.timing.clone() }
    }

    /// Kills and starts members in random order, each start with the short or the long timing. This
    /// tests that a restart with a short timing still respects a lease from the long one.
    pub(super) fn simulate_restarts(&mut self) {
        // `short` is one minimum election timeout of the short timing.
        let (mut rng, short) = (Rng::stream(self.seed, "restarts"), self.timeouts(1));
        // The checker's bounds are those of the long timing.
        self.timing = Timing::of(self.timing.heartbeat * LONG);
        let members = self.names.len();
        for _ in 0..30 {
            (0..members).for_each(|at| self.start(at));
            self.run(rng.between((short * 3, short * LONG * 2)));
            // The member that is down misses the next leader's timing.
            self.kill(rng.index(members));
            if rng.chance(0.5) {
                self.leader().into_iter().for_each(|at| self.kill(at));
                (0..members).filter(|_| rng.chance(0.7)).for_each(|at| self.start(at));
            }
            self.run(rng.between((Duration::ZERO, short * LONG * 2)));

            // Kill all members, and restart all but one while earlier leases may still run.
            let running: Vec<usize> =
                (0..members).filter(|at| self.processes[*at].is_some()).collect();
            running.into_iter().for_each(|at| self.kill(at));
            let stays_down = rng.index(members);
            (0..members).filter(|at| *at != stays_down).for_each(|at| self.start(at));
            self.run(short * 4);
            if self.history.violation().is_some() {
                return;
            }
        }
    }
}
