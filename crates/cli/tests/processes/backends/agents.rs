//! An in-process agent workload that produces metrics for the backend tests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use hustings::agent::{Agent, AgentSpan, Backlog, Task, Usage};
use tracing_subscriber::layer::{Identity, SubscriberExt};

use crate::support::backends::prometheus::Prometheus;

/// A thread that runs one agent task after another until this is dropped.
pub(crate) struct Workload {
    is_running: Arc<AtomicBool>,
    work: Option<JoinHandle<()>>,
}

impl Workload {
    pub(crate) fn start(prometheus: &Prometheus) -> Workload {
        match prometheus.target("agents") {
            Some(address) => crate::processes::scraped::serve(address),
            None => opentelemetry::global::set_meter_provider(prometheus.meters()),
        }

        let is_running = Arc::new(AtomicBool::new(true));
        let keep_running = Arc::clone(&is_running);
        let work = std::thread::spawn(move || {
            let registry = tracing_subscriber::registry().with(Identity::new());
            tracing::subscriber::with_default(registry, || {
                let mut backlog = Backlog::default();
                while keep_running.load(Ordering::Relaxed) {
                    backlog.set(7);
                    run_task();
                }
            });
        });
        Workload { is_running, work: Some(work) }
    }
}

impl Drop for Workload {
    fn drop(&mut self) {
        self.is_running.store(false, Ordering::Relaxed);
        if let Some(work) = self.work.take() {
            let _ = work.join();
        }
    }
}

/// Runs one task, as if resumed from a previous leader.
fn run_task() {
    let pause = || std::thread::park_timeout(Duration::from_millis(2));
    let writer = Agent::new("writer");
    let task = Task::announce("letter");
    pause();
    drop(task.resume("planner-0"));
    task.waited("leader", SystemTime::now() - Duration::from_millis(1));
    drop(task.award("write", "writer"));
    writer.invoke().in_scope(|| {
        let chat = writer.chat("openai", "small");
        pause();
        chat.used(Usage { input_tokens: 100, output_tokens: 10, ..Usage::default() });
    });
    task.answered();
    drop(task.report("done"));
}
