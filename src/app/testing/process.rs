//! A `TestCluster` member's process: tasks that are paused and killed together, on tokio's clock.
//!
//! The library gets its time, randomness, tasks and threads from a `Clock`. `Process` supplies them
//! through the trait `Simulated` (`src/host/clock.rs`), and so controls everything that a member runs.

use std::future::{pending, poll_fn, ready};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use tokio::runtime::Handle;
use tokio::sync::SetOnce;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::host::clock::{self, Anchor, BoxedTask, Clock, Simulated};
use crate::host::sync::{Arc, Mutex};
use crate::raft::types::Time;

/// 2026-01-01T00:00:00Z. A fixed date makes the due times of a test repeat.
const FIRST_DATE: Duration = Duration::from_secs(1_767_225_600);

/// The runtime, clock and random numbers that all processes of a cluster share.
#[derive(Debug)]
pub(super) struct Host {
    runtime: Handle,
    /// Simultaneous readings of tokio's clock and the system's. Protocol time counts from here, so
    /// that spans and journals show the real start time plus the virtual time since.
    origin: (Instant, Time),
    /// The date that schedules follow, at the time when it was last set.
    pub(super) date: Mutex<Anchor>,
    random: Mutex<Xoshiro256PlusPlus>,
    /// The first panic in any process.
    pub(super) panic: SetOnce<String>,
}

impl Host {
    pub(super) fn new(seed: u64) -> Arc<Host> {
        let origin = (Instant::now(), clock::now());
        Arc::new(Host {
            runtime: Handle::current(),
            origin,
            date: Mutex::new(Anchor { wall: SystemTime::UNIX_EPOCH + FIRST_DATE, at: origin.1 }),
            random: Mutex::new(Xoshiro256PlusPlus::seed_from_u64(seed)),
            panic: SetOnce::new(),
        })
    }

    pub(super) fn now(&self) -> Time {
        // Outside the runtime, as on a thread that the work has started, tokio reads the real clock.
        let _inside = self.runtime.enter();
        self.origin.1 + Instant::now().saturating_duration_since(self.origin.0)
    }

    pub(super) fn until(&self, at: Time) -> BoxedTask {
        let _inside = self.runtime.enter();
        match self.origin.0.checked_add(at.since(self.origin.1)).filter(|_| at != Time::NEVER) {
            None => Box::pin(pending()),
            // Tokio would round it up to its next millisecond.
            Some(instant) if instant <= Instant::now() => Box::pin(ready(())),
            Some(instant) => Box::pin(tokio::time::sleep_until(instant)),
        }
    }
}

/// The tasks of a member from one start until it ends, or those of the network.
#[derive(Debug)]
pub(super) struct Process {
    state: Arc<State>,
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

#[derive(Debug)]
struct State {
    name: String,
    host: Arc<Host>,
    is_dead: AtomicBool,
    /// The end of the last pause, as a `Time`. Zero if the process was never paused.
    paused_until: AtomicU64,
}

impl Process {
    pub(super) fn new(name: String, host: &Arc<Host>) -> Arc<Process> {
        let (is_dead, paused_until) = Default::default();
        let state = Arc::new(State { name, host: host.clone(), is_dead, paused_until });
        Arc::new(Process { state, tasks: Mutex::default() })
    }

    /// A clock that spawns a member's tasks and threads as tasks of this process.
    pub(super) fn clock(self: &Arc<Process>) -> Clock {
        Clock::simulated(self.clone())
    }

    pub(super) fn pause(&self, length: Duration) {
        self.state.paused_until.fetch_max((self.now() + length).0, Ordering::AcqRel);
    }

    /// The end of the pause, if the process is paused.
    pub(super) fn resumes_at(&self) -> Option<Time> {
        self.state.resumes_at()
    }

    /// Aborts all tasks, and returns their handles. Each completes once its future is dropped.
    pub(super) fn kill(&self) -> Vec<JoinHandle<()>> {
        self.state.is_dead.store(true, Ordering::Release);
        let tasks = std::mem::take(&mut *self.tasks.lock());
        tasks.iter().for_each(JoinHandle::abort);
        tasks
    }

    /// Runs a future. If it panics, the host records that, and the result is `None`.
    pub(super) async fn catch<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let mut future = std::pin::pin!(future);
        poll_fn(|context| self.state.poll(future.as_mut(), context)).await
    }
}

impl State {
    fn resumes_at(&self) -> Option<Time> {
        let until = Time(self.paused_until.load(Ordering::Acquire));
        (until != Time::ZERO && self.host.now() < until).then_some(until)
    }

    /// Polls the future. A panic is recorded on the host, and gives `Ready(None)`.
    fn poll<F: Future + ?Sized>(
        &self,
        future: Pin<&mut F>,
        context: &mut Context<'_>,
    ) -> Poll<Option<F::Output>> {
        match catch_unwind(AssertUnwindSafe(|| future.poll(context))) {
            Ok(polled) => polled.map(Some),
            Err(panic) => {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                let text = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
                let _ = self.host.panic.set(format!("{} panicked: {text}", self.name));
                Poll::Ready(None)
            }
        }
    }
}

impl Simulated for Process {
    fn now(&self) -> Time {
        self.state.host.now()
    }

    fn until(&self, at: Time) -> BoxedTask {
        self.state.host.until(at)
    }

    fn date(&self) -> SystemTime {
        self.state.host.date.lock().wall(self.now())
    }

    fn random(&self) -> u64 {
        self.state.host.random.lock().random()
    }

    fn spawn(&self, mut task: BoxedTask) {
        let (state, mut pause) = (self.state.clone(), None);
        let task = self.state.host.runtime.spawn(poll_fn(move |context| {
            if state.is_dead.load(Ordering::Acquire) {
                return Poll::Ready(());
            }
            // While paused, poll only a timer. `pause` keeps it alive, so that it wakes the task.
            while let Some(until) = state.resumes_at() {
                if pause.insert(state.host.until(until)).as_mut().poll(context).is_pending() {
                    return Poll::Pending;
                }
            }
            state.poll(task.as_mut(), context).map(drop)
        }));

        // Checked under the lock, so that a concurrent `kill` cannot miss this task.
        let mut tasks = self.tasks.lock();
        if self.state.is_dead.load(Ordering::Acquire) {
            return task.abort();
        }
        tasks.retain(|task| !task.is_finished());
        tasks.push(task);
    }

    fn thread(&self, _: &'static str, body: BoxedTask) {
        self.spawn(body);
    }

    fn after_blocking_call(&self) -> BoxedTask {
        Box::pin(ready(()))
    }
}
