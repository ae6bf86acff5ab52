//! Finds out whether the application's tokio runtime still runs tasks, by giving it an empty one.
//!
//! A long computation looks like a deadlock. So a *blocked* runtime is only reported, and it has
//! *failed* once the limits that the user has set for the work have passed too.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tracing::instrument::WithSubscriber;

use super::monitor::{self, Monitored};
use super::signals;
use crate::app::jobs::runtime::EmptyTask;
use crate::host::logging;
use crate::member::elector::Elector;
use crate::member::work::news::RuntimeState;
use crate::member::work::session::own_time::OWN_TIME_DEFAULT;
use crate::raft::types::Time;
use crate::telemetry::BLOCKED_RUNTIMES;

/// A probe each second would add more than a tenth to an idle member's CPU time.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
/// The wait for a probe is counted in steps, so that a pause of the whole process is only one.
const STEP: Duration = Duration::from_secs(1);
const STEPS_UNTIL_BLOCKED: u32 = 30;

/// Ends the probes of a runtime with one thread when it is dropped. That thread has then left the
/// service, and may block for good reasons, as for a final save. A runtime with worker threads is
/// probed until the member has stopped: `main` may have returned, and wait for them for ever.
pub(super) struct Probe(Option<JoinHandle<()>>);

/// Reports a blocked runtime until it is dropped.
struct Blocked<'a> {
    elector: &'a Elector,
    /// The block began between these two times.
    ran_at: Time,
    silent_since: Time,
}

/// Begins to probe the current runtime.
pub(super) fn start(member: &Monitored) -> Probe {
    let runtime = Handle::current();
    let has_one_thread = runtime.runtime_flavor() == RuntimeFlavor::CurrentThread;

    let probing = keep_probing(member.clone(), runtime).with_current_subscriber();
    let task = member.monitor.spawn(probing);
    Probe(has_one_thread.then_some(task))
}

async fn keep_probing(member: Monitored, runtime: Handle) {
    let Monitored { elector, mut signals, .. } = member;
    let mut signal = None;
    let mut ran_at = elector.now();

    loop {
        let mut probe = EmptyTask::spawn(&runtime);
        while !probe.has_run() {
            let silent_since = elector.now();
            if !sees_progress_within(&mut probe, STEPS_UNTIL_BLOCKED).await {
                let blocked = Blocked::report(&elector, ran_at, silent_since);
                let received = async {
                    match signal {
                        Some(signal) => signal,
                        None => signals.next().await,
                    }
                };
                tokio::select! {
                    _ = sees_progress_within(&mut probe, u32::MAX) => {}
                    () = async { blocked.report_failure().await; exit_after(received).await } => {}
                }
            }
            ran_at = elector.now();
        }

        // A signal gets a probe of its own. If that runs, the application can act on the signal.
        signal = tokio::select! {
            biased;
            signal = signals.next() => Some(signal),
            () = elector.stopped() => return,
            () = sleep(PROBE_INTERVAL) => None,
        };
    }
}

async fn sees_progress_within(probe: &mut EmptyTask, steps: u32) -> bool {
    for _ in 0..steps {
        if probe.sees_progress_before(sleep(STEP)).await {
            return true;
        }
    }
    false
}

/// Ends the process after a signal, once its members have stopped.
async fn exit_after(signal: impl Future<Output = i32>) {
    let signal = signal.await;
    monitor::all_finished().await;

    logging::defer(|| {
        tracing::error!(
            target: "hustings::service",
            "the tokio runtime is blocked, so the application cannot shut down: exiting"
        );
    });
    logging::flush();
    signals::exit(signal);
}

impl Drop for Probe {
    fn drop(&mut self) {
        if let Some(task) = &self.0 {
            task.abort();
        }
    }
}

impl Blocked<'_> {
    fn report(elector: &Elector, ran_at: Time, silent_since: Time) -> Blocked<'_> {
        BLOCKED_RUNTIMES.fetch_add(1, Ordering::Relaxed);
        elector.report_runtime(RuntimeState::Blocked(STEP * STEPS_UNTIL_BLOCKED));
        Blocked { elector, ran_at, silent_since }
    }

    /// Waits until the runtime has failed, and reports that.
    async fn report_failure(&self) {
        while !self.has_failed() {
            sleep(STEP).await;
        }
        self.elector.report_runtime(RuntimeState::Failed(STEP * STEPS_UNTIL_BLOCKED));
    }

    /// A short job's timeout does not fail a long run that has time left, as with any stuck attempt.
    fn has_failed(&self) -> bool {
        let work = self.elector.running_work();
        let is_recent = self.elector.now().since(self.silent_since) < OWN_TIME_DEFAULT;
        work.has_timed_out_since(self.ran_at) && !work.has_time_left(self.silent_since, is_recent)
    }
}

impl Drop for Blocked<'_> {
    fn drop(&mut self) {
        BLOCKED_RUNTIMES.fetch_sub(1, Ordering::Relaxed);
        self.elector.report_runtime(RuntimeState::Running);
    }
}
