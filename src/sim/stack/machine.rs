//! The simulated clock, random numbers and threads of a process, as implementations of `Simulated`.
//!
//! The executor keeps true time. A host's `Clock` may differ: `read` converts true time to its
//! reading, and `when` back.

use std::time::Duration;

use super::executor::{DRIVER, Executor, LaneId, WATCH, WRITER};
use crate::host::clock::{BoxedTask, Simulated};
use crate::host::sync::{Arc, Mutex};
use crate::raft::types::Time;
use crate::sim::clock::Clock;
use crate::sim::rng::Rng;

#[derive(Debug)]
pub(super) struct Machine {
    executor: Executor,
    clock: Clock,
    rng: Mutex<Rng>,
    /// The async runtime of the simulated application.
    pub(super) user: LaneId,
    threads: Mutex<Vec<LaneId>>, // A lane is a thread that the executor simulates.
}

impl Machine {
    pub(super) fn new(executor: &Executor, clock: Clock, rng: Rng) -> Arc<Machine> {
        let user = executor.lane("user");
        Arc::new(Machine {
            executor: executor.clone(),
            clock,
            rng: Mutex::new(rng),
            user,
            threads: Mutex::default(),
        })
    }

    /// The threads that the library has started, the newest of a name last.
    fn threads(&self) -> Vec<LaneId> {
        self.threads.lock().clone()
    }

    /// The library's threads, then the user's runtime.
    pub(super) fn lanes(&self) -> Vec<LaneId> {
        self.threads().into_iter().chain([self.user]).collect()
    }

    pub(super) fn thread_named(&self, name: &str) -> Option<LaneId> {
        self.threads().into_iter().rev().find(|lane| self.executor.name(*lane) == name)
    }

    /// The library's threads, except the driver, the writer and the watchdog.
    pub(super) fn others(&self) -> Vec<LaneId> {
        let known = [DRIVER, WRITER, WATCH];
        self.threads()
            .into_iter()
            .filter(|lane| !known.contains(&self.executor.name(*lane)))
            .collect()
    }

    /// Returns whether the driver, the writer and the user's runtime are all running, and for how
    /// long the driver has been stalled.
    pub(super) fn stall_status(&self) -> (bool, Duration) {
        self.executor.stall_status(&self.threads.lock(), self.user)
    }

    /// The true time at which this host's clock shows `reading`.
    pub(super) fn true_time(&self, reading: Time) -> Time {
        self.clock.when(reading)
    }

    pub(super) fn kill(&self) {
        for lane in self.lanes() {
            self.executor.end(lane);
        }
    }
}

impl Simulated for Machine {
    fn now(&self) -> Time {
        self.clock.read(self.executor.now())
    }

    fn until(&self, at: Time) -> BoxedTask {
        Box::pin(self.executor.until(self.clock.when(at)))
    }

    fn random(&self) -> u64 {
        self.rng.lock().next_u64()
    }

    fn spawn(&self, task: BoxedTask) {
        self.executor.spawn(self.executor.running().unwrap_or(self.user), task);
    }

    fn thread(&self, name: &'static str, body: BoxedTask) {
        let lane = self.executor.lane(name);
        self.threads.lock().push(lane);
        self.executor.spawn_body(lane, body);
    }

    fn after_blocking_call(&self) -> BoxedTask {
        Box::pin(self.executor.after_blocking_call())
    }
}

/// The environment of the network, whose clock shows true time.
#[derive(Debug)]
pub(super) struct NetworkClock {
    executor: Executor,
    lane: LaneId,
}

impl NetworkClock {
    pub(super) fn new(executor: &Executor) -> NetworkClock {
        NetworkClock { executor: executor.clone(), lane: executor.lane("network") }
    }
}

impl Simulated for NetworkClock {
    fn now(&self) -> Time {
        self.executor.now()
    }

    fn until(&self, at: Time) -> BoxedTask {
        Box::pin(self.executor.until(at))
    }

    fn random(&self) -> u64 {
        0
    }

    fn spawn(&self, task: BoxedTask) {
        self.executor.spawn(self.lane, task);
    }

    fn thread(&self, _: &'static str, body: BoxedTask) {
        self.executor.spawn(self.lane, body);
    }

    fn after_blocking_call(&self) -> BoxedTask {
        Box::pin(std::future::ready(()))
    }
}
