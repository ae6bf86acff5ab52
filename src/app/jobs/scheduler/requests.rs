//! The scheduler's rules for the job that serves requests: its set-up precedes all other jobs, it
//! stops last, and its health check counts as its outcome.

use std::future::pending;
use std::time::Duration;

use tokio::sync::watch;

use super::Scheduler;
use crate::app::jobs::health::HealthWatch;
use crate::app::jobs::machine::Now;
use crate::member::elector::request_gate::check::Health;
use crate::raft::types::Time;

/// If other jobs use up the drain limit, no request is admitted in its last part, so that short
/// requests can end. A longer time would be an outage if a job ends just within the limit.
const LAST_REQUESTS_TIME: Duration = Duration::from_millis(250);
/// The time to stop for work that has most likely hung on what the leader's check finds broken.
const HUNG_STOP_TIME: Duration = Duration::from_millis(500);

impl Scheduler<'_> {
    /// Notes whether the latest attempt that serves requests has ended its set-up. A pause ends that
    /// attempt, but the state that its set-up has loaded stays.
    pub(super) fn record_set_up(&mut self) {
        if let Some(running) = self.running.values().find(|it| it.serves_requests()) {
            self.awaits_set_up = running.awaits_set_up();
        }
    }

    /// When the set-up times out, if it runs for the first time under this leader. The other jobs'
    /// due times are then held. Any other wait for it is an outage, which may last for days.
    pub(super) fn set_up_deadline(&self) -> Option<Time> {
        let running = self.running.values().find(|it| it.serves_requests())?;
        let is_first = !self.last_failures.contains_key(&running.start.job);
        running.set_up_deadline().filter(|_| is_first)
    }

    /// In a handover while the check hangs, gives up early on continuous jobs that are in no step.
    /// Such a job has most likely hung on the same thing, and would use up the drain limit, during
    /// which no member admits requests.
    pub(super) fn stop_hung_jobs(&mut self, now: Now) {
        let hangs = self.has_check_hung();
        for running in self.running.values_mut().filter(|it| hangs && it.is_between_steps()) {
            running.ask_to_stop(now.monotonic + HUNG_STOP_TIME);
        }
    }

    pub(super) fn may_check_hang(&self, now: Now) -> bool {
        self.plan.gate.as_ref().is_some_and(|gate| gate.check.lock().may_hang(now.monotonic))
    }

    fn has_check_hung(&self) -> bool {
        let health = self.health.as_ref().map(HealthWatch::latest);
        matches!(health, Some(Health::Failing { is_lasting: true, hangs: true, .. }))
    }

    /// In a stop, asks the job to stop once all others have ended, or the drain limit is at hand.
    pub(super) fn stop_requests_last(&mut self, now: Now) {
        if !self.is_stopping() || !self.lead.holds_lease() {
            return;
        }

        // Hung jobs and hung requests get their short time side by side.
        let hangs = self.has_check_hung();
        let mut others = self.running.values().filter(|running| !running.serves_requests());
        let awaits_others =
            others.any(|it| it.stuck_since().is_none() && !(hangs && it.is_between_steps()));
        if awaits_others && now.monotonic < self.requests_stop_at() {
            return;
        }

        // The open requests need what the check finds broken, and would only delay the successor.
        let health = self.health.as_ref().map(HealthWatch::latest);
        let is_broken = matches!(health, Some(Health::Failing { is_lasting: true, .. }));
        let limit = if is_broken { HUNG_STOP_TIME } else { Duration::MAX };

        for (job, running) in &mut self.running {
            if let Some(serving) = self.plan.jobs[*job].serving {
                running.ask_to_stop(now.monotonic + serving.finish_limit.min(limit));
            }
        }
    }

    /// When a handover stops admitting requests at the latest.
    pub(super) fn requests_stop_at(&self) -> Time {
        self.drained_at().before(LAST_REQUESTS_TIME)
    }

    /// Stores a lasting failure of the check in the table, or that requests are admitted again.
    pub(super) fn record_health(&mut self) {
        let is_open = self.plan.gate.as_ref().is_some_and(|gate| gate.is_open());
        match self.health.as_mut().map(HealthWatch::current) {
            Some(Health::Passing) if is_open => self.machine.record_check(None),
            Some(Health::Failing { error, is_lasting: true, .. }) => {
                self.machine.record_check(Some(error));
            }
            _ => {}
        }
    }
}

pub(super) async fn health_changed(health: &mut Option<HealthWatch>) {
    match health {
        Some(health) => health.changed().await,
        None => pending().await,
    }
}

pub(super) async fn gate_changed(changes: &mut Option<watch::Receiver<()>>) {
    match changes {
        // The plan keeps the sender alive.
        Some(changes) => drop(changes.changed().await),
        None => pending().await,
    }
}
