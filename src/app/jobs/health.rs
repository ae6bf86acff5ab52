//! Runs the health check of a `Requests` on a member, and derives the member's fitness from it.
//!
//! The check is the application's code, and may block its thread. So one task only calls it, and a
//! thread without a runtime times the calls and judges their results.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};
use tracing::instrument::WithSubscriber;

use super::runtime::is_runtime_gone;
use super::short_error;
use crate::host::clock::{Clock, spawn_isolated};
use crate::host::error_text::one_line;
use crate::host::panics::{catch_panic, panic_message};
use crate::member::driver::{Command, Handle};
use crate::member::elector::{BoxError, Elector, WorkFailure};
use crate::member::work::watchdog;
use crate::raft::event::Role;
use crate::raft::types::Time;

const INTERVAL: Duration = Duration::from_secs(1);
/// Shorter, because no request is admitted until a check passes.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// Two calls that hang, after an `INTERVAL`, leave a leader 2 s to hand over within 10 s.
const TIMEOUT: Duration = Duration::from_millis(3500);
/// A leader is unfit once its `Judge::failed_for` reaches this, and a follower is fit again once its
/// checks have passed for this long. This exceeds `INTERVAL`, by which the members may differ in
/// noticing an outage of all, or its end. So such an outage moves no leadership.
const SETTLING_TIME: Duration = Duration::from_secs(2);

type Reply = oneshot::Sender<Result<(), WorkFailure>>;

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Health {
    /// The first check has not ended.
    Unknown,
    Passing,
    Failing {
        /// The first error, and a later one once `is_lasting`. So this changes at most twice.
        error: String,
        /// The checks have failed for `SETTLING_TIME`, perhaps with short recoveries.
        is_lasting: bool,
        /// The check with that error has timed out.
        hangs: bool,
    },
}

/// The latest verdict of a check. The check ends when all clones are dropped.
#[derive(Debug, Clone)]
pub(super) struct HealthWatch(watch::Receiver<Health>);

/// Turns the results of a check into a member's health and fitness.
struct Judge {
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
}

/// Starts to call `check` on this member.
pub(super) fn watch<F, Fut>(elector: &Elector, check: F) -> HealthWatch
where
    F: FnMut() -> Fut + Send + 'static,
    Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    let (handle, clock) = elector.driver();
    let (health, verdicts) = watch::channel(Health::Unknown);
    let (calls, called) = mpsc::channel(1);
    let judge = Judge {
        handle: handle.clone(),
        health,
        since: clock.now(),
        judged_at: clock.now(),
        failed_for: Duration::ZERO,
        is_flapping: false,
        is_unfit: false,
    };

    let caller = call(check, called, handle.clone()).with_current_subscriber();
    if !handle.running_work.is_service() {
        clock.spawn(caller);
    } else if let Err(error) = spawn_isolated("hustings-check", caller) {
        log_missing_thread(&error);
    }
    if let Err(error) = clock.thread("hustings-health", supervise(judge, calls, clock.clone())) {
        log_missing_thread(&error);
    }
    HealthWatch(verdicts)
}

impl HealthWatch {
    pub(super) fn without_check() -> HealthWatch {
        HealthWatch(watch::channel(Health::Passing).1)
    }

    pub(super) fn current(&mut self) -> Health {
        self.0.borrow_and_update().clone()
    }

    /// Like `current`, but `changed` still returns for this verdict.
    pub(super) fn latest(&self) -> Health {
        self.0.borrow().clone()
    }

    /// Waits for a verdict that `current` has not returned.
    pub(super) async fn changed(&mut self) {
        if self.0.changed().await.is_err() {
            pending::<()>().await;
        }
    }
}

/// Calls the check for each request, and drops the call if nobody waits for its result any more.
async fn call<F, Fut>(mut check: F, mut calls: mpsc::Receiver<Reply>, handle: Handle)
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Result<(), BoxError>>,
{
    let work = &handle.running_work;
    while let Some(mut reply) = calls.recv().await {
        // The thread of a `Service` outlives the runtime, whose timers and sockets then panic.
        let mut checking = pin!(catch_panic(async { check().await }));
        let checking = poll_fn(|context| match work.is_service_stopping() && is_runtime_gone() {
            true => Poll::Pending,
            false => checking.as_mut().poll(context),
        });

        let result = tokio::select! {
            biased;
            () = reply.closed() => continue,
            result = checking => result,
        };
        let _ = reply.send(match result {
            Ok(result) => result.map_err(|error| WorkFailure::with_causes(&*error)),
            Err(panic) => Err(WorkFailure::of_error(panic_message(&*panic))),
        });
    }
}

/// Has the check called at its interval, until the member stops or nobody reads the verdicts.
async fn supervise(mut judge: Judge, calls: mpsc::Sender<Reply>, clock: Clock) {
    let (ended, health) = (judge.handle.ended.clone(), judge.health.clone());
    let checks = async {
        loop {
            let began = clock.now();
            let result = ask(&calls, began + TIMEOUT, &clock).await;
            let interval = if matches!(result, Some(Ok(()))) { INTERVAL } else { RETRY_INTERVAL };
            judge.record(result, clock.now());
            watchdog::until(began + interval, &clock).await;
        }
    };

    tokio::select! {
        biased;
        () = ended.cancelled() => {}
        () = health.closed() => {}
        () = checks => {}
    }
    judge.set_unfit(None);
}

/// Returns the check's result, or `None` if it hangs.
async fn ask(
    calls: &mpsc::Sender<Reply>,
    deadline: Time,
    clock: &Clock,
) -> Option<Result<(), WorkFailure>> {
    // While an earlier call blocks its thread, the queue is full, and this drops the reply.
    let (reply, result) = oneshot::channel();
    let _ = calls.try_send(reply);

    tokio::select! {
        biased;
        result = result => result.ok(),
        () = watchdog::until(deadline, clock) => None,
    }
}

impl Judge {
    fn record(&mut self, result: Option<Result<(), WorkFailure>>, now: Time) {
        let hangs = result.is_none();
        let result = result.unwrap_or_else(|| {
            Err(WorkFailure::of_error(format!("it has not ended within {TIMEOUT:?}")))
        });

        let before = self.health.borrow().clone();
        let was_failing = matches!(before, Health::Failing { .. });
        if was_failing != result.is_err() {
            self.since = now;
            self.log(result.as_ref().err());
        }

        let has_settled = self.update_times(was_failing, result.is_err(), now);
        let health = match (result, &before) {
            (Ok(()), _) => Health::Passing,
            (Err(_), Health::Failing { is_lasting, .. }) if *is_lasting == has_settled => {
                before.clone()
            }
            (Err(error), _) => {
                let error = short_error(&error.to_string());
                Health::Failing { error, is_lasting: has_settled, hangs }
            }
        };

        // A handover has its price, so a leader gets the benefit of the doubt, and a follower none.
        let leads = self.handle.view.borrow().role == Role::Leader;
        match &health {
            Health::Failing { error, .. } if has_settled || !leads => self.set_unfit(Some(error)),
            Health::Passing if has_settled || (leads && !self.is_flapping) => self.set_unfit(None),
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

    fn set_unfit(&mut self, error: Option<&str>) {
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

fn log_missing_thread(error: &std::io::Error) {
    tracing::error!(
        target: "hustings::jobs",
        "the health check cannot run, so this member admits no requests: {error}"
    );
}
