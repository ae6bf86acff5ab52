//! Runs a set of tasks one poll (a slice) at a time, so that however many there are, other tasks on
//! the thread wait for only a few of them. That thread may also run the election loop, which a
//! flood of connections must not delay. A *limited* scheduler also caps its share of the time.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use crate::host::sync::Mutex;

/// After this many slices, the runtime gets to run other tasks and poll its sockets. A limited
/// scheduler yields at every slice.
const SLICES_PER_YIELD: usize = 8;
/// A limited scheduler may use the thread's time divided by this.
const SHARE_DIVISOR: u32 = 4;
/// A limited scheduler sleeps once `repaid_at` is further ahead than this.
const BURST_MAX: Duration = Duration::from_millis(16);
/// The most that one slice is charged. A longer one was a pause of the whole process, which must
/// not delay probes and peers.
const SLICE_MAX: Duration = Duration::from_millis(50);

/// Lets one task at a time be polled, in FIFO order.
#[derive(Debug)]
pub(super) struct Scheduler {
    /// Has one permit, which the running slice holds.
    next: Semaphore,
    /// The number of slices begun so far.
    begun: AtomicUsize,
    /// `None` without a limit.
    budget: Option<Mutex<Budget>>,
}

#[derive(Debug, Clone, Copy)]
struct Budget {
    /// The time at which the slices used so far will be within the allowed share.
    repaid_at: Instant,
    /// The end of the last slice.
    ended_at: Instant,
}

/// The right to poll one task. Dropping it charges the elapsed time to the budget.
struct Slice<'a> {
    scheduler: &'a Scheduler,
    begun: Instant,
    _permit: Option<SemaphorePermit<'a>>,
}

impl Scheduler {
    /// A scheduler without a time limit.
    pub(super) fn new() -> Scheduler {
        Scheduler { next: Semaphore::new(1), begun: AtomicUsize::new(0), budget: None }
    }

    /// A scheduler whose tasks together use at most a quarter of the thread's time.
    pub(super) fn limited() -> Scheduler {
        let now = Instant::now();
        let budget = Some(Mutex::new(Budget { repaid_at: now, ended_at: now }));
        Scheduler { budget, ..Scheduler::new() }
    }

    /// Waits for the caller's turn, and for the budget to allow another slice.
    async fn begin(&self) -> Slice<'_> {
        let mut begun = Instant::now();
        // The semaphore is never closed.
        let permit = self.next.acquire().await.ok();

        let per_yield = if self.budget.is_some() { 1 } else { SLICES_PER_YIELD };
        if self.begun.fetch_add(1, Ordering::Relaxed) % per_yield == per_yield - 1 {
            // The permit is held, so the other scheduled tasks keep waiting.
            tokio::task::yield_now().await;
        }

        if let Some(budget) = &self.budget {
            let Budget { repaid_at, ended_at } = *budget.lock();
            // The switch between tasks is charged too.
            begun = begun.max(ended_at);
            if repaid_at > Instant::now() + BURST_MAX {
                tokio::time::sleep_until(repaid_at).await;
                begun = Instant::now();
            }
        }

        Slice { scheduler: self, begun, _permit: permit }
    }
}

impl Drop for Slice<'_> {
    fn drop(&mut self) {
        if let Some(budget) = &self.scheduler.budget {
            let mut budget = budget.lock();
            let now = Instant::now();

            // A slice of length t is within the share once `SHARE_DIVISOR` times t has passed.
            let charged = (now - self.begun).min(SLICE_MAX);
            budget.repaid_at = budget.repaid_at.max(self.begun) + charged * SHARE_DIVISOR;
            budget.ended_at = now;
        }
    }
}

/// Runs a task to completion. Each poll takes a slice from the scheduler that is current then: a
/// connection changes schedulers when its client turns out to be a member (client.rs).
pub(super) async fn run<'a, F: Future>(
    scheduler: impl Fn() -> &'a Scheduler,
    task: F,
) -> F::Output {
    let mut task = pin!(task);
    loop {
        let slice = scheduler().begin().await;
        let polled = poll_fn(|context| Poll::Ready(task.as_mut().poll(context))).await;
        drop(slice);

        if let Poll::Ready(output) = polled {
            return output;
        }
        woken().await;
    }
}

/// Returns at its second poll. It registers no waker: the pending task has already done so.
async fn woken() {
    let mut has_waited = false;
    poll_fn(|_| match std::mem::replace(&mut has_waited, true) {
        true => Poll::Ready(()),
        false => Poll::Pending,
    })
    .await;
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::task::{JoinSet, yield_now};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_process_pause_during_a_slice_does_not_delay_the_next_slice() {
        let scheduler = Scheduler::limited();
        let slice = scheduler.begin().await;
        tokio::time::advance(Duration::from_secs(7)).await;
        drop(slice);
        let resumed = Instant::now();
        drop(scheduler.begin().await);
        assert!(resumed.elapsed() <= SLICE_MAX * SHARE_DIVISOR, "{:?}", resumed.elapsed());
    }

    #[tokio::test]
    async fn an_outside_task_waits_for_only_a_few_scheduled_tasks() {
        const TASKS: usize = 500;
        const YIELDS: usize = 100;
        let (scheduler, ran) = (Arc::new(Scheduler::new()), Arc::new(AtomicUsize::new(0)));
        let mut tasks = JoinSet::new();
        for _ in 0..TASKS {
            let (scheduler, ran) = (scheduler.clone(), ran.clone());
            tasks.spawn(async move {
                let busy = async {
                    for _ in 0..20 {
                        ran.fetch_add(1, Ordering::Relaxed);
                        yield_now().await;
                    }
                };
                run(|| &scheduler, busy).await;
            });
        }
        // Now all tasks wait for their first slice.
        yield_now().await;
        let before = ran.load(Ordering::Relaxed);
        for _ in 0..YIELDS {
            yield_now().await;
        }
        let meanwhile = ran.load(Ordering::Relaxed) - before;
        let few = YIELDS * SLICES_PER_YIELD * 2;
        assert!((1..few).contains(&meanwhile), "{meanwhile} ran in {YIELDS} turns of another");
        while tasks.join_next().await.is_some() {}
        assert_eq!(ran.load(Ordering::Relaxed), 20 * TASKS, "every task has finished");
    }

    #[tokio::test(start_paused = true)]
    async fn a_limited_scheduler_keeps_to_its_share() {
        const SLICES: u32 = 32;
        let (scheduler, begun) = (Scheduler::limited(), Instant::now());
        let worked = BURST_MAX * 2;

        let busy = async {
            for _ in 0..SLICES {
                tokio::time::advance(worked / SLICES).await;
            }
        };
        run(|| &scheduler, busy).await;

        assert!(begun.elapsed() > worked * (SHARE_DIVISOR - 1), "{:?}", begun.elapsed());
    }
}
