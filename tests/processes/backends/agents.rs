//! Agents in this process, for backends that shall see their metrics.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use hustings::agent::{Agent, AgentSpan, Backlog, Task, Usage};
use tracing_subscriber::layer::{Identity, SubscriberExt};

use crate::support::backends::prometheus::Prometheus;

/// A leader and a writer, who have one task after the other until this is dropped.
pub(crate) struct Office {
    is_open: Arc<AtomicBool>,
    work: Option<JoinHandle<()>>,
}

impl Office {
    pub(crate) fn open(prometheus: &Prometheus) -> Office {
        match prometheus.target("agents") {
            Some(address) => crate::processes::scraped::serve(address),
            None => opentelemetry::global::set_meter_provider(prometheus.meters()),
        }
        let is_open = Arc::new(AtomicBool::new(true));
        let until = Arc::clone(&is_open);
        let work = std::thread::spawn(move || {
            let registry = tracing_subscriber::registry().with(Identity::new());
            tracing::subscriber::with_default(registry, || {
                let mut backlog = Backlog::default();
                while until.load(Ordering::Relaxed) {
                    backlog.set(7);
                    do_one();
                }
            });
        });
        Office { is_open, work: Some(work) }
    }
}

impl Drop for Office {
    fn drop(&mut self) {
        self.is_open.store(false, Ordering::Relaxed);
        if let Some(work) = self.work.take() {
            let _ = work.join();
        }
    }
}

/// A task that a leader before has begun.
fn do_one() {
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
