//! Hands over when the application's runtime shuts down before its service has stopped.
//!
//! A runtime that shuts down drops its tasks before it stops its timers, and waits for each drop.
//! So the drop of one task can hold up the exit of the process, while the member's threads work.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::runtime::Handle;

use super::monitor::Monitored;
use crate::host::clock::{Clock, block_on};
use crate::host::logging;
use crate::member::elector::StopReason;
use crate::member::work::news::RuntimeState;

/// The time in which idle work returns by itself, once it is asked to stop.
const RETURN_TIME: Duration = Duration::from_millis(250);
/// The longest delay of the runtime's shutdown.
const TEARDOWN_MAX: Duration = Duration::from_secs(1);
/// Tokio keeps its tasks in this many lists for each worker, whose number it rounds up to a power of two.
const LISTS_PER_WORKER: usize = 4;

struct Teardown(Monitored);

/// An idle task, whose drop warns the work that the runtime is cancelling its tasks.
///
/// Tokio fills its lists of tasks in turn, and empties each from the oldest task. With a sentinel in
/// each list, one is dropped before any task of the work. Should that order change, the work could
/// see a cancelled task, and its result would still not count (`jobs/runtime.rs`).
struct Sentinel(Monitored);

/// Makes the shutdown of the current runtime wait for the member. Only the first call counts.
/// Outside a runtime, this call itself waits.
pub(super) fn guard(member: &Monitored) {
    if member.is_guarded.swap(true, Ordering::Relaxed) {
        return;
    }

    let teardown = Teardown(member.clone());
    let Ok(runtime) = Handle::try_current() else { return };

    for _ in 0..LISTS_PER_WORKER * runtime.metrics().num_workers().next_power_of_two() {
        runtime.spawn(Sentinel(member.clone()).wait_for_member());
    }
    runtime.spawn(teardown.wait_for_member());
}

impl Sentinel {
    async fn wait_for_member(self) {
        self.0.finished.cancelled().await;
    }
}

impl Drop for Sentinel {
    fn drop(&mut self) {
        self.0.elector.mark_service_stopping();
    }
}

impl Teardown {
    async fn wait_for_member(self) {
        self.0.finished.cancelled().await;
    }

    /// Blocks until the member has finished, or until `deadline`.
    fn block_until(&self, deadline: Instant) {
        let limit = deadline.saturating_duration_since(Instant::now());
        block_on(Clock::default().timeout_on_thread(limit, self.0.finished.cancelled()));
    }
}

impl Drop for Teardown {
    fn drop(&mut self) {
        let Monitored { elector, finished, .. } = &self.0;
        if finished.is_cancelled() {
            return;
        }

        let began = Instant::now();
        elector.mark_service_stopping();
        elector.begin_shutdown(StopReason::Dropped);
        self.block_until(began + RETURN_TIME);

        let unfinished = elector.describe_running_work();
        elector.report_runtime(RuntimeState::ShutDown);
        if let Some(work) = unfinished {
            warn_of_cut_off(work);
        }
        self.block_until(began + TEARDOWN_MAX);
    }
}

fn warn_of_cut_off(work: String) {
    logging::log_and_wait(move || {
        tracing::warn!(
            target: "hustings::service",
            "the service was dropped and its runtime shut down, which cut off {work}. Anything that it \
             gave to `spawn_blocking` runs on beside the next leader. To let it finish, await `run` or \
             `run_jobs`, or await `service.elector().stopped()`, before `main` returns"
        );
    });
}
