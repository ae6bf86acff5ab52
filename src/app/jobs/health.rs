//! Runs the health check of a `Requests` on a member. `health/judge.rs` judges its results.
//!
//! Each check first waits until the application's runtime runs a task, since no handler can answer
//! otherwise. That is the whole check of `Requests::new`.
//!
//! The rest is the application's code, and may block its thread. So one task only calls it, and a
//! thread without a runtime times the calls and judges their results.

mod judge;

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;
use tracing::instrument::WithSubscriber;

use self::judge::Judge;
use super::runtime::{EmptyTask, is_runtime_gone};
use crate::host::clock::{Clock, spawn_isolated};
use crate::host::panics::{catch_panic, panic_message};
use crate::host::sync::{Arc, Mutex};
use crate::member::driver::Handle;
use crate::member::elector::request_gate::check::{CheckSlot, Health};
use crate::member::elector::{BoxError, Elector, WorkFailure};
use crate::member::work::watchdog;
use crate::raft::types::Time;

const INTERVAL: Duration = Duration::from_secs(1);
/// Shorter, because no request is admitted until a check passes.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// A call that hangs, with an `INTERVAL` before it and one for its retry, leaves a leader 1.5 s to
/// hand over within 7 s.
const TIMEOUT: Duration = Duration::from_millis(3500);

/// The latest verdict of a member's check. The check ends when all of these are dropped.
#[derive(Debug, Clone)]
pub(super) struct HealthWatch(watch::Receiver<Health>);

/// The order for one check.
struct Call {
    runtime_runs: oneshot::Sender<()>,
    reply: oneshot::Sender<Result<(), WorkFailure>>,
}

/// The end of one check.
struct Outcome {
    result: Result<(), WorkFailure>,
    /// It has timed out.
    hangs: bool,
}

/// Returns the member's verdicts. Unless a check runs, this starts one of the current runtime alone.
pub(super) fn watch(elector: &Elector) -> HealthWatch {
    let mut slot = elector.request_gate().check.lock();
    let verdicts = slot.subscribe();
    if !slot.is_running() && tokio::runtime::Handle::try_current().is_ok() {
        start(elector, &mut slot, || async { Ok(()) });
    }
    HealthWatch(verdicts)
}

/// Starts to call `check` on this member, unless the application has given it another.
pub(super) fn watch_check<F, Fut>(elector: &Elector, check: F) -> HealthWatch
where
    F: FnMut() -> Fut + Send + 'static,
    Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    let mut slot = elector.request_gate().check.lock();
    let verdicts = slot.subscribe();
    slot.given += 1;
    if slot.given == 1 {
        slot.health.send_replace(Health::Unknown);
        start(elector, &mut slot, check);
    }
    HealthWatch(verdicts)
}

fn start<F, Fut>(elector: &Elector, slot: &mut CheckSlot, check: F)
where
    F: FnMut() -> Fut + Send + 'static,
    Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    let (handle, clock) = elector.driver();
    let (calls, called) = mpsc::channel(1);

    let caller = call(check, called, handle.clone(), clock.clone()).with_current_subscriber();
    if !handle.running_work.is_service() {
        clock.spawn(caller);
    } else if let Err(error) = spawn_isolated("hustings-check", caller) {
        log_missing_thread(&error);
    }

    let supervisor = Supervisor {
        handle: handle.clone(),
        health: slot.health.clone(),
        late_at: slot.late_at.clone(),
        replaced: slot.replace(),
        calls,
        clock: clock.clone(),
    };
    if let Err(error) = clock.thread("hustings-health", supervisor.run()) {
        log_missing_thread(&error);
    }
}

impl HealthWatch {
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

/// Calls the check for each order, and drops the call if nobody waits for its result any more.
async fn call<F, Fut>(mut check: F, mut calls: mpsc::Receiver<Call>, handle: Handle, clock: Clock)
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Result<(), BoxError>>,
{
    let work = &handle.running_work;
    while let Some(Call { runtime_runs, mut reply }) = calls.recv().await {
        let checking = async {
            // Without a `Service`, this is itself a task of that runtime.
            if work.is_service() {
                await_runtime(&clock).await;
            }
            let _ = runtime_runs.send(());
            check().await
        };

        // The thread of a `Service` outlives the runtime, whose timers and sockets then panic.
        let mut checking = pin!(catch_panic(checking));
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

/// Waits for a sign that the current runtime runs tasks.
async fn await_runtime(clock: &Clock) {
    let mut task = EmptyTask::spawn(&tokio::runtime::Handle::current());
    while !task.sees_progress_before(watchdog::until(clock.now() + RETRY_INTERVAL, clock)).await {}
}

/// Orders the checks, and times them.
struct Supervisor {
    handle: Handle,
    health: watch::Sender<Health>,
    late_at: Arc<Mutex<Option<Time>>>,
    replaced: CancellationToken,
    calls: mpsc::Sender<Call>,
    clock: Clock,
}

impl Supervisor {
    /// Runs until the member stops, nobody reads the verdicts, or another check replaces this one.
    async fn run(self) {
        let mut judge = Judge::new(self.handle.clone(), self.health.clone(), self.clock.now());
        tokio::select! {
            biased;
            () = self.handle.ended.cancelled() => {}
            () = self.replaced.cancelled() => {}
            () = self.health.closed() => {}
            () = self.keep_checking(&mut judge) => {}
        }
        judge.withdraw();
    }

    async fn keep_checking(&self, judge: &mut Judge) {
        let mut last_pass_took = Duration::ZERO;
        loop {
            // After one hang, the next call needs only to be late.
            let late_after = (last_pass_took * 2).clamp(INTERVAL, TIMEOUT);
            let limit = if judge.suspects_hang() { late_after } else { TIMEOUT };

            let began = self.clock.now();
            *self.late_at.lock() = Some(began + late_after);
            let outcome = self.ask(began + limit).await;

            let now = self.clock.now();
            let has_passed = outcome.result.is_ok();
            if has_passed {
                last_pass_took = now.since(began);
            }
            judge.record(outcome, now);
            *self.late_at.lock() = None;

            let interval = if has_passed { INTERVAL } else { RETRY_INTERVAL };
            watchdog::until(began + interval, &self.clock).await;
        }
    }

    async fn ask(&self, deadline: Time) -> Outcome {
        let (reply, result) = oneshot::channel();
        let (runtime_runs, mut has_runtime_run) = oneshot::channel();
        // While an earlier call blocks its thread, the queue is full, and this drops the order.
        let is_queued = self.calls.try_send(Call { runtime_runs, reply }).is_ok();

        tokio::select! {
            biased;
            Ok(result) = result => return Outcome { result, hangs: false },
            () = watchdog::until(deadline, &self.clock) => {}
        }

        // An order that is still in the queue may wait for an earlier call, or for the runtime.
        let is_taken = is_queued && self.calls.capacity() > 0;
        let error = match has_runtime_run.try_recv() {
            Ok(()) => format!("it has not ended within {TIMEOUT:?}"),
            Err(_) if is_taken => "the tokio runtime runs no task, as in a deadlock".to_owned(),
            Err(_) => {
                "it cannot begin: an earlier check, or the tokio runtime, is blocked".to_owned()
            }
        };
        Outcome { result: Err(WorkFailure::of_error(error)), hangs: true }
    }
}

fn log_missing_thread(error: &std::io::Error) {
    tracing::error!(
        target: "hustings::jobs",
        "the health check cannot run, so this member admits no requests: {error}"
    );
}
