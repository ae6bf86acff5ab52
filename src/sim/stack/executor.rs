//! A deterministic executor: one thread polls all tasks, and virtual time passes when none is ready.
//!
//! A *lane* simulates a thread: its tasks run one at a time, and none runs while it is stalled. The
//! seed decides which ready task is polled next. The order of wake-ups has no influence, because
//! some of tokio's channels wake their waiters in random order.

use std::collections::BTreeMap;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use crate::host::clock::BoxedTask;
use crate::host::sync::{Arc, Mutex, MutexGuard};
use crate::raft::types::Time;
use crate::sim::rng::Rng;

/// A thread of some process, or of the network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct LaneId(usize);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TaskId(u64);

/// The thread of a node's driver.
pub(super) const DRIVER: &str = "hustings";
/// The thread that writes to a node's storage.
pub(super) const WRITER: &str = "hustings-writer";
/// The thread of the work's watchdog.
pub(super) const WATCH: &str = "hustings-watch";

#[derive(Clone)]
pub(super) struct Executor(Arc<Inner>);

struct Inner {
    core: Mutex<Core>,
    /// True time, written with the core locked. It is read too often to lock the core each time.
    now: AtomicU64,
    woken: Arc<Woken>,
}

/// The tasks that were woken, in the order of their ids.
type Woken = Mutex<Vec<TaskId>>;

fn wake(woken: &Woken, id: TaskId) {
    let mut woken = woken.lock();
    if let Err(at) = woken.binary_search(&id) {
        woken.insert(at, id);
    }
}

struct Core {
    now: Time,
    /// An empty buffer that `advance` reuses for the wakers of expired timers.
    due: Vec<Waker>,
    order: Rng,
    tasks: BTreeMap<TaskId, Task>,
    /// By due time, and a unique number that breaks ties.
    timers: BTreeMap<(Time, u64), Waker>,
    lanes: Vec<Lane>,
    /// The last number that was given to a task or a timer.
    next: u64,
    running: Option<LaneId>,
    polls: u64,
}

struct Task {
    lane: LaneId,
    /// Whether this is the thread's main task. The lane's other tasks end with it.
    is_body: bool,
    /// `None` while it runs.
    future: Option<BoxedTask>,
    waker: Waker,
}

/// A simulated thread.
#[derive(Debug, Default)]
struct Lane {
    name: &'static str,
    stalled_until: Time,
    /// The virtual time that each poll takes.
    poll_time: Duration,
    /// The start of the lane's last poll, which ends at `busy_until`.
    polled_at: Time,
    busy_until: Time,
    ended: bool,
}

impl Lane {
    /// The earliest time of the lane's next poll.
    fn free_at(&self) -> Time {
        self.stalled_until.max(self.busy_until)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Polled,
    /// A task has panicked by itself, as on a failed assertion. The panic hook has printed why.
    Panicked,
    /// No task is ready before this time.
    Idle(Time),
}

impl fmt::Debug for Executor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Executor").finish_non_exhaustive()
    }
}

impl Executor {
    pub(super) fn new(seed: u64) -> Executor {
        let core = Core {
            now: Time(1),
            due: Vec::new(),
            order: Rng::stream(seed, "whose turn"),
            tasks: BTreeMap::new(),
            timers: BTreeMap::new(),
            lanes: Vec::new(),
            next: 0,
            running: None,
            polls: 0,
        };
        Executor(Arc::new(Inner {
            now: AtomicU64::new(core.now.0),
            core: Mutex::new(core),
            woken: Arc::default(),
        }))
    }

    /// True time: the simulator's own clock, which no node can read.
    pub(super) fn now(&self) -> Time {
        Time(self.0.now.load(Ordering::Relaxed))
    }

    pub(super) fn polls(&self) -> u64 {
        self.core().polls
    }

    pub(super) fn lane(&self, name: &'static str) -> LaneId {
        let mut core = self.core();
        let now = core.now;
        core.lanes.push(Lane { name, polled_at: now, ..Lane::default() });
        LaneId(core.lanes.len() - 1)
    }

    /// The lane of the task that is being polled.
    pub(super) fn running(&self) -> Option<LaneId> {
        self.core().running
    }

    /// Spawns a task on a lane, or drops it if the lane has ended.
    pub(super) fn spawn(&self, lane: LaneId, future: BoxedTask) {
        self.begin(lane, false, future);
    }

    /// Spawns the lane's main task. The lane ends when it completes.
    pub(super) fn spawn_body(&self, lane: LaneId, future: BoxedTask) {
        self.begin(lane, true, future);
    }

    fn begin(&self, lane: LaneId, is_body: bool, future: BoxedTask) {
        let mut core = self.core();
        if core.lanes[lane.0].ended {
            drop(core);
            return drop(future);
        }
        let id = TaskId(core.number());
        let waker = Waker::from(Arc::new(TaskWaker { id, woken: self.0.woken.clone() }));
        core.tasks.insert(id, Task { lane, is_body, future: Some(future), waker });
        wake(&self.0.woken, id);
    }

    /// Stalls the lane for at least `wait` from now.
    pub(super) fn stall(&self, lane: LaneId, wait: Duration) {
        let mut core = self.core();
        let until = core.now + wait;
        let stalled_until = &mut core.lanes[lane.0].stalled_until;
        *stalled_until = until.max(*stalled_until);
    }

    pub(super) fn resume(&self, lane: LaneId) {
        let mut core = self.core();
        core.lanes[lane.0].stalled_until = core.now;
    }

    pub(super) fn set_poll_time(&self, lane: LaneId, poll_time: Duration) {
        self.core().lanes[lane.0].poll_time = poll_time;
    }

    pub(super) fn is_stalled(&self, lane: LaneId) -> bool {
        let core = self.core();
        core.lanes[lane.0].stalled_until > core.now
    }

    /// Whether the lane's tasks can act. After a stall the lane must be polled first, because its
    /// tasks cannot have seen a cancellation yet.
    pub(super) fn is_running(&self, lane: LaneId) -> bool {
        let core = self.core();
        let lane = &core.lanes[lane.0];
        lane.stalled_until <= core.now && lane.polled_at > lane.stalled_until
    }

    /// Returns whether the driver, the writer and the user's runtime are all running, and for how
    /// long the driver has been stalled. `threads` are one process's lanes, and `user` is that of
    /// its simulated application.
    pub(super) fn stall_status(&self, threads: &[LaneId], user: LaneId) -> (bool, Duration) {
        let core = self.core();
        let is_stalled = |lane: &LaneId| core.lanes[lane.0].stalled_until > core.now;
        let any_stalled =
            |name| threads.iter().filter(|lane| core.lanes[lane.0].name == name).any(is_stalled);
        let driver =
            threads.iter().filter(|lane| core.lanes[lane.0].name == DRIVER && is_stalled(lane));
        let stalled_for = driver.map(|lane| core.now.since(core.lanes[lane.0].polled_at)).next();
        (
            stalled_for.is_none() && !any_stalled(WRITER) && !is_stalled(&user),
            stalled_for.unwrap_or_default(),
        )
    }

    /// The number of unfinished tasks on the lane.
    pub(super) fn tasks(&self, lane: LaneId) -> usize {
        self.core().tasks.values().filter(|task| task.lane == lane).count()
    }

    pub(super) fn name(&self, lane: LaneId) -> &'static str {
        self.core().lanes[lane.0].name
    }

    /// Ends the lane, and drops all its tasks.
    pub(super) fn end(&self, lane: LaneId) {
        let doomed: Vec<Task> = {
            let mut core = self.core();
            core.lanes[lane.0].ended = true;
            let ids: Vec<TaskId> = core
                .tasks
                .iter()
                .filter(|(_, task)| task.lane == lane)
                .map(|(id, _)| *id)
                .collect();
            ids.into_iter().filter_map(|id| core.tasks.remove(&id)).collect()
        };
        // Destructors may wake or spawn tasks, so the core must not be locked here.
        for task in doomed {
            let _ = catch_unwind(AssertUnwindSafe(|| drop(task)));
        }
    }

    /// Polls one task that is ready, or says when one will be.
    pub(super) fn step(&self) -> Step {
        let Some((id, lane, mut future, waker)) = self.choose() else {
            return Step::Idle(self.next_event());
        };
        let mut context = Context::from_waker(&waker);
        let outcome =
            catch_unwind(AssertUnwindSafe(|| Pin::as_mut(&mut future).poll(&mut context)));

        let has_ended = !matches!(outcome, Ok(Poll::Pending));
        let is_bug = outcome.is_err_and(|payload| payload.downcast_ref() != Some(&ON_PURPOSE));
        if has_ended {
            let _ = catch_unwind(AssertUnwindSafe(|| drop(future)));
            let is_body = self.core().tasks.remove(&id).is_some_and(|task| task.is_body);
            if is_body {
                self.end(lane);
            }
        } else {
            self.put_back(id, future);
        }

        let mut core = self.core();
        core.running = None;
        let (now, lane) = (core.now, &mut core.lanes[lane.0]);
        (lane.polled_at, lane.busy_until) = (now, now + lane.poll_time);
        if is_bug { Step::Panicked } else { Step::Polled }
    }

    /// Picks a random woken task whose lane is free, and takes its future out to be polled.
    fn choose(&self) -> Option<(TaskId, LaneId, BoxedTask, Waker)> {
        let core = &mut *self.core();
        let mut woken = self.0.woken.lock();
        woken.retain(|id| core.tasks.contains_key(id));
        let (tasks, lanes, now) = (&core.tasks, &core.lanes, core.now);
        let runnable =
            |id: &&TaskId| tasks.get(id).is_some_and(|task| lanes[task.lane.0].free_at() <= now);
        let count = woken.iter().filter(runnable).count();
        if count == 0 {
            return None;
        }
        let id = *woken.iter().filter(runnable).nth(core.order.index(count))?;
        woken.retain(|other| *other != id);
        core.polls += 1;
        let task = core.tasks.get_mut(&id)?;
        let (lane, future, waker) = (task.lane, task.future.take()?, task.waker.clone());
        core.running = Some(lane);
        Some((id, lane, future, waker))
    }

    fn put_back(&self, id: TaskId, future: BoxedTask) {
        let mut core = self.core();
        match core.tasks.get_mut(&id) {
            Some(task) => task.future = Some(future),
            // Its lane ended during the poll.
            None => {
                drop(core);
                let _ = catch_unwind(AssertUnwindSafe(|| drop(future)));
            }
        }
    }

    /// The earliest time at which a timer is due, or the lane of a woken task is free.
    fn next_event(&self) -> Time {
        let core = self.core();
        let timer = core.timers.keys().next().map_or(Time::NEVER, |(at, _)| *at);
        let waits = |id: &TaskId| core.tasks.get(id).map(|task| core.lanes[task.lane.0].free_at());
        self.0.woken.lock().iter().filter_map(waits).fold(timer, Time::min)
    }

    /// Advances true time to `at`, and wakes the timers that are due.
    pub(super) fn advance(&self, at: Time) {
        let mut core = self.core();
        core.now = core.now.max(at);
        self.0.now.store(core.now.0, Ordering::Relaxed);
        let mut due = std::mem::take(&mut core.due);
        while let Some(timer) = core.timers.first_entry().filter(|timer| timer.key().0 <= at) {
            due.push(timer.remove());
        }
        drop(core);
        due.drain(..).for_each(Waker::wake);
        self.core().due = due;
    }

    pub(super) fn until(&self, at: Time) -> Until {
        Until { executor: self.clone(), at, key: None }
    }

    /// Completes once the running lane is no longer stalled. A blocking call is simulated by
    /// stalling the lane, and then awaiting this.
    pub(super) fn after_blocking_call(&self) -> CaughtUp {
        CaughtUp { executor: self.clone(), lane: self.running() }
    }

    fn core(&self) -> MutexGuard<'_, Core> {
        self.0.core.lock()
    }
}

impl Core {
    fn number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }
}

struct TaskWaker {
    id: TaskId,
    woken: Arc<Woken>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        wake(&self.woken, self.id);
    }
}

/// A future that completes when a lane's stall is over, like the return of a blocking call.
#[derive(Debug)]
pub(super) struct CaughtUp {
    executor: Executor,
    lane: Option<LaneId>,
}

impl Future for CaughtUp {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if !self.lane.is_some_and(|lane| self.executor.is_stalled(lane)) {
            return Poll::Ready(());
        }
        // No task of a stalled lane is polled: the next poll comes when the stall is over.
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

/// A future that completes at a given true time.
#[derive(Debug)]
pub(super) struct Until {
    executor: Executor,
    at: Time,
    key: Option<(Time, u64)>,
}

impl Future for Until {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.executor.now() >= self.at {
            return Poll::Ready(());
        }
        let executor = self.executor.clone();
        let mut core = executor.core();
        let key = self.key.unwrap_or_else(|| (self.at, core.number()));
        if self.at != Time::NEVER
            && !core.timers.get(&key).is_some_and(|known| known.will_wake(context.waker()))
        {
            core.timers.insert(key, context.waker().clone());
        }
        self.key = Some(key);
        Poll::Pending
    }
}

impl Drop for Until {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            let waker = self.executor.core().timers.remove(&key);
            drop(waker);
        }
    }
}

/// The payload of the panics that a simulation injects.
const ON_PURPOSE: &str = "on purpose";

/// Panics without running the panic hook, so that nothing is printed.
pub(super) fn panic_quietly() -> ! {
    std::panic::resume_unwind(Box::new(ON_PURPOSE))
}
