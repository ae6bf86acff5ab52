//! Derives a member's health and fitness from the results of its checks.

use std::time::Duration;

use tokio::sync::watch;

use super::{INTERVAL, Outcome};
use crate::app::jobs::short_error;
use crate::host::error_text::one_line;
use crate::member::driver::{Command, Handle};
use crate::member::elector::WorkFailure;
use crate::member::elector::request_gate::check::Health;
use crate::raft::event::Role;
use crate::raft::types::Time;

/// A leader is unfit once its `Judge::failed_for` reaches this, and a follower is fit again once its
/// checks have passed for this long. This exceeds `INTERVAL`, by which the members may differ in
/// noticing an outage of all, or its end. So such an outage moves no leadership.
const SETTLING_TIME: Duration = Duration::from_secs(2);
/// Each relapse adds a `SETTLING_TIME` to a follower's recovery, up to this many. So a few checks
/// that pass by luck do not attract the leadership, if the database is flaky for all members.
const RELAPSES_MAX: u32 = 4;

pub(super) struct Judge {
    handle: Handle,
    health: watch::Sender<Health>,
    /// When the checks last began to pass or to fail.
    since: Time,
    judged_at: Time,
    /// How long the checks have failed, less half the time for which they have passed since. So a
    /// check that fails more than a third of the time adds up to `SETTLING_TIME`, which is the cap.
    failed_for: Duration,
    /// `failed_for` has added up over several failures, so one check that passes proves nothing.
    is_flapping: bool,
    is_unfit: bool,
    /// How often the checks have begun to fail again, since the member became unfit.
    relapses: u32,
}

impl Judge {
    pub(super) fn new(handle: Handle, health: watch::Sender<Health>, now: Time) -> Judge {
        Judge {
            handle,
            health,
            since: now,
            judged_at: now,
            failed_for: Duration::ZERO,
            is_flapping: false,
            is_unfit: false,
            relapses: 0,
        }
    }

    /// Whether the last check has hung, and the next decides whether that is lasting.
    pub(super) fn suspects_hang(&self) -> bool {
        matches!(*self.health.borrow(), Health::Failing { is_lasting: false, hangs: true, .. })
    }

    pub(super) fn record(&mut self, outcome: Outcome, now: Time) {
        let Outcome { result, hangs } = outcome;
        let error = result.as_ref().err().map(|error| short_error(&error.to_string()));
        *self.handle.running_work.declare_requests().check_error.lock() = error.clone();

        let before = self.health.borrow().clone();
        let was_failing = matches!(before, Health::Failing { .. });
        if was_failing != result.is_err() {
            self.since = now;
            self.relapses += u32::from(self.is_unfit && result.is_err());
            self.log(result.as_ref().err());
        }

        let has_settled = self.update_times(was_failing, result.is_err(), now);
        if hangs && !was_failing {
            // It has hung for longer than this, but one check must never be enough.
            self.since = now.before(INTERVAL);
            self.failed_for += INTERVAL;
        }

        let health = match (error, &before) {
            (None, _) => Health::Passing,
            (Some(_), Health::Failing { is_lasting, .. }) if *is_lasting == has_settled => {
                before.clone()
            }
            (Some(error), _) => Health::Failing { error, is_lasting: has_settled, hangs },
        };

        // A handover has its price, so a leader gets the benefit of the doubt, and a follower none.
        let leads = self.handle.view.borrow().role == Role::Leader;
        match &health {
            Health::Failing { error, .. } if has_settled || !leads => self.set_unfit(Some(error)),
            Health::Passing if leads && (has_settled || !self.is_flapping) => self.set_unfit(None),
            Health::Passing if now.since(self.since) >= self.recovery_time() => {
                self.set_unfit(None);
            }
            _ => {}
        }

        if health != before {
            self.health.send_replace(health);
        }
    }

    /// Returns whether the checks have now failed, or else passed, for `SETTLING_TIME`.
    fn update_times(&mut self, was_failing: bool, is_failing: bool, now: Time) -> bool {
        let elapsed = now.since(std::mem::replace(&mut self.judged_at, now));
        self.failed_for = match was_failing {
            true => (self.failed_for + elapsed).min(SETTLING_TIME),
            false => self.failed_for.saturating_sub(elapsed / 2),
        };

        let is_steady = now.since(self.since) >= SETTLING_TIME;
        let has_settled = if is_failing { self.failed_for >= SETTLING_TIME } else { is_steady };
        if has_settled {
            self.is_flapping = !is_steady;
        }
        has_settled
    }

    fn recovery_time(&self) -> Duration {
        SETTLING_TIME * (1 + self.relapses.min(RELAPSES_MAX))
    }

    /// Takes back what this judge has said of the member.
    pub(super) fn withdraw(mut self) {
        self.set_unfit(None);
        *self.handle.running_work.declare_requests().check_error.lock() = None;
    }

    fn set_unfit(&mut self, error: Option<&str>) {
        if error.is_none() {
            self.relapses = 0;
        }
        if std::mem::replace(&mut self.is_unfit, error.is_some()) != self.is_unfit {
            let why = error.map(|error| short_error(&format!("its health check fails: {error}")));
            self.handle.send(Command::SetCheckFailure(why));
        }
    }

    fn log(&self, failure: Option<&WorkFailure>) {
        let who = self.handle.gauges.who().clone();
        let error = failure.map(|failure| one_line(&failure.to_string()).to_string());
        crate::host::logging::defer(move || match error {
            Some(error) => tracing::warn!(
                target: "hustings::jobs", group = %who.group, node = %who.node,
                "the health check fails, so this member admits no requests: {error}"
            ),
            None => tracing::info!(
                target: "hustings::jobs", group = %who.group, node = %who.node,
                "the health check passes again"
            ),
        });
    }
}
