//! The main loop of an endurance run: varies network delay and CPU throttling, without crashes.

use std::time::Duration;

use super::Simulation;
use crate::sim::rng::Rng;
use crate::sim::stack::surroundings::Surroundings;

/// The period of CPU throttling, as in a cgroup's quota.
const PERIOD: Duration = Duration::from_millis(100);
/// The duration of a latency spike, and the delay that it adds in each direction.
const SPIKE: (Duration, Duration) = (Duration::from_millis(300), Duration::from_millis(75));

impl Simulation {
    /// Runs for `length` without injected faults. Returns the number of heartbeats sent.
    pub(in super::super) fn endure(&mut self, surroundings: Surroundings, length: Duration) -> u64 {
        // A long run would exceed the limit on polls that detects a livelock.
        self.polls_max = u64::MAX;
        self.shape(surroundings.after(Duration::ZERO), false);
        for at in 0..self.plan.options.members {
            self.start(at);
        }
        let begin = self.executor.now();
        let mut rng = Rng::stream(self.seed, "surroundings");
        let mut spike_left = Duration::ZERO;
        while self.executor.now().since(begin) < length && self.history.violation().is_none() {
            let present = surroundings.after(self.executor.now().since(begin));
            spike_left = spike_left.saturating_sub(PERIOD);
            // A spike begins about every 20 seconds.
            if spike_left.is_zero() && rng.chance(PERIOD.as_secs_f64() / 20.0) {
                spike_left = SPIKE.0;
            }
            self.shape(present, !spike_left.is_zero());
            if present == Surroundings::Throttled {
                self.throttle(&mut rng);
            }
            self.run(PERIOD);
        }
        self.traffic.lock().heartbeats
    }

    /// Sets the one-way delay and the loss of all links.
    fn shape(&self, surroundings: Surroundings, is_spike: bool) {
        let (micros_min, micros_max, loss) = match surroundings {
            Surroundings::Region => (7500, 12_500, 0.01),
            Surroundings::Continent => (38_000, 42_000, 0.03),
            _ => (50, 100, 0.0),
        };
        let extra = match surroundings {
            Surroundings::Continent if is_spike => SPIKE.1,
            _ => Duration::ZERO,
        };
        self.network.shape_all(|link| {
            link.delay = Duration::from_micros(micros_min) + extra
                ..Duration::from_micros(micros_max) + extra;
            link.loss = loss;
        });
    }

    /// Stalls each process once in this period, with probability 0.8.
    fn throttle(&self, rng: &mut Rng) {
        for process in self.processes.iter().flatten() {
            if rng.chance(0.8) {
                let span = rng.between((PERIOD / 20, PERIOD * 6 / 10));
                for lane in process.machine.lanes() {
                    self.executor.stall(lane, span);
                }
            }
        }
    }
}
