//! Decides which jobs run while a *move* waits. A move is a handover without a deadline.
//!
//! An *ordered* move (an operator's, failback, balancing) first awaits the runs in progress. It then
//! asks the *consumers* to stop, which are the continuous jobs that declare a timeout. Meanwhile a
//! run starts only if it is likely to end well before what the move awaits anyway.

use std::time::Duration;

use super::Scheduler;
use crate::app::jobs::attempt::Running;
use crate::app::jobs::machine::{Admission, Now};
use crate::member::work::run_gate::{Awaited, Hold};
use crate::raft::types::Time;

/// An ordered move that waits.
#[derive(Debug, Clone, Copy)]
pub(super) struct WaitingMove {
    since: Time,
    /// When it asked the first consumer to stop.
    stopping_since: Option<Time>,
}

impl Scheduler<'_> {
    /// Begins or ends the wait of an ordered move, and stops the consumers when it is their turn.
    pub(super) fn drive_move(&mut self, holds: &[Hold], now: Time) {
        if !holds.contains(&Hold::Requested) || self.is_stopping() {
            self.waiting_move = None;
            if !holds.contains(&Hold::Allowed) {
                self.machine.release_consumers();
            }
            return;
        }

        let mut wait =
            self.waiting_move.unwrap_or(WaitingMove { since: now, stopping_since: None });
        if wait.stopping_since.take_if(|since| self.has_unusual_run(*since, now)).is_some() {
            self.machine.release_consumers();
        }

        if !self.machine.has_runs() {
            wait.stopping_since.get_or_insert(now);
        }
        if wait.stopping_since.is_some() {
            self.stop_next_consumers(now);
        }
        self.waiting_move = Some(wait);
    }

    /// Asks the consumers with the longest timeout to stop. The others work on until those have.
    fn stop_next_consumers(&mut self, now: Time) {
        let Some(longest) = self.running.values().filter_map(Running::time_to_stop).max() else {
            return;
        };

        for (job, running) in &mut self.running {
            if running.time_to_stop() == Some(longest) {
                running.ask_to_stop_for_move(now, longest);
                self.machine.hold_consumer(*job);
            }
        }
    }

    /// Whether a run that began while the consumers stopped takes over twice as long as expected.
    /// It may take hours, for which they must not stay stopped.
    fn has_unusual_run(&self, stopping_since: Time, now: Time) -> bool {
        let mut starts = self.running.values().filter_map(Running::run_began_at);
        starts.any(|began| now.since(began) > began.since(stopping_since).max(self.stop_limit()))
    }

    /// The attempts that may start while moves wait.
    pub(super) fn admission_under(&self, holds: &[Hold], now: Now) -> Admission {
        let limits = holds.iter().filter_map(|hold| match hold {
            Hold::Allowed => Some(Duration::ZERO),
            // With all of that time, runs whose lengths vary could take turns for hours.
            Hold::Requested => Some(self.longest_wait(now.monotonic) / 2),
            _ if !self.machine.has_long_run(now, self.stop_limit()) => Some(Duration::ZERO),
            // A stall has a deadline, which would cut a new long run off.
            Hold::Stall => Some(self.stop_limit()),
            // Nobody has ordered this move, and a long run blocks it anyway.
            Hold::FailingJob => None,
        });
        limits.min().map_or(Admission::All, Admission::ShorterThan)
    }

    /// The longest time for which the ordered move has awaited an attempt that is still in progress.
    fn longest_wait(&self, now: Time) -> Duration {
        let Some(wait) = self.waiting_move else { return Duration::ZERO };
        let earliest = self.running.values().filter_map(Running::awaited_since).min();
        earliest.map_or(Duration::ZERO, |since| now.since(since.max(wait.since)))
    }

    /// Returns since when an ordered move waits, and for which attempts.
    pub(super) fn describe_move(&self) -> Option<(Time, Vec<Awaited>)> {
        let since = self.waiting_move?.since;
        let awaited = self.running.iter().filter(|(_, it)| it.awaited_since().is_some());
        let awaited = awaited.map(|(job, running)| Awaited {
            job: self.plan.jobs[*job].name.clone(),
            stop_by: running.stop_by(),
        });
        Some((since, awaited.collect()))
    }
}
