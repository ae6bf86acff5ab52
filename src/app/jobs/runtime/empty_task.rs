//! Finds out whether a tokio runtime still runs tasks, by giving it an empty one.
//!
//! That task may wait behind a long backlog. So any other sign that tasks run counts as well.

use std::time::Duration;

use tokio::runtime::{Handle, RuntimeMetrics};
use tokio::task::JoinHandle;

/// An empty task, and the runtime's counters at the last look.
pub(in crate::app) struct EmptyTask {
    task: JoinHandle<()>,
    metrics: RuntimeMetrics,
    counters: Counters,
}

#[derive(Clone, Copy)]
struct Counters {
    alive: usize,
    queued: usize,
    /// The workers add to it only between two tasks.
    busy: Duration,
}

impl EmptyTask {
    pub(in crate::app) fn spawn(runtime: &Handle) -> EmptyTask {
        let task = runtime.spawn(async {});
        let metrics = runtime.metrics();
        EmptyTask { task, counters: Counters::read(&metrics), metrics }
    }

    #[cfg(feature = "service")]
    pub(in crate::app) fn has_run(&self) -> bool {
        self.task.is_finished()
    }

    /// Waits until the task has run, or `timer` ends. Returns whether the runtime has run any task.
    pub(in crate::app) async fn sees_progress_before(&mut self, timer: impl Future) -> bool {
        tokio::select! {
            biased;
            _ = &mut self.task => return true,
            _ = timer => {}
        }

        // Other threads can add tasks to a blocked runtime, so only a decrease counts.
        let now = Counters::read(&self.metrics);
        let before = std::mem::replace(&mut self.counters, now);
        now.alive < before.alive || now.queued < before.queued || now.busy > before.busy
    }
}

impl Counters {
    fn read(metrics: &RuntimeMetrics) -> Counters {
        let workers = 0..metrics.num_workers();
        Counters {
            alive: metrics.num_alive_tasks(),
            queued: metrics.global_queue_depth(),
            busy: workers.map(|worker| metrics.worker_total_busy_duration(worker)).sum(),
        }
    }
}
