//! Tasks that take turns, so that however many there are, everyone else on their thread waits for a
//! few of them at a time.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

/// After so many turns the other tasks of the thread have theirs, and the runtime looks at its
/// sockets. Where time is limited, that is so after each.
const IN_A_ROW: usize = 8;
/// Those whose time is limited have one part in so many of it.
const PART: u32 = 4;
/// How far ahead of their part they may be before they pause.
const AHEAD_MAX: Duration = Duration::from_millis(16);
/// A longer turn was a pause of the whole process, which must not keep probes and peers waiting.
const TURN_MAX: Duration = Duration::from_millis(50);

/// Lets one task at a time run until it waits for something; next is who has waited longest.
#[derive(Debug)]
pub(super) struct Turns {
    next: Semaphore,
    begun: AtomicUsize,
    /// `None` without a limit.
    pace: Option<Mutex<Pace>>,
}

#[derive(Debug, Clone, Copy)]
struct Pace {
    /// When the time that was used will have been their part.
    earned_at: Instant,
    /// When the last turn ended.
    ended_at: Instant,
}

/// A turn, until it is dropped.
struct Turn<'a> {
    turns: &'a Turns,
    begun: Instant,
    _permit: Option<SemaphorePermit<'a>>,
}

impl Turns {
    /// Turns without a limit to their time.
    pub(super) fn new() -> Turns {
        Turns { next: Semaphore::new(1), begun: AtomicUsize::new(0), pace: None }
    }

    /// Turns that together take at most a quarter of a thread's time.
    pub(super) fn limited() -> Turns {
        let now = Instant::now();
        let pace = Some(Mutex::new(Pace { earned_at: now, ended_at: now }));
        Turns { pace, ..Turns::new() }
    }

    async fn begin(&self) -> Turn<'_> {
        let mut begun = Instant::now();
        // It is never closed.
        let permit = self.next.acquire().await.ok();
        let in_a_row = if self.pace.is_some() { 1 } else { IN_A_ROW };
        if self.begun.fetch_add(1, Ordering::Relaxed) % in_a_row == in_a_row - 1 {
            // Meanwhile everyone else waits for this turn.
            tokio::task::yield_now().await;
        }
        if let Some(pace) = &self.pace {
            let Pace { earned_at, ended_at } = *lock(pace);
            // To change from one to the next costs time, too.
            begun = begun.max(ended_at);
            if earned_at > Instant::now() + AHEAD_MAX {
                tokio::time::sleep_until(earned_at).await;
                begun = Instant::now();
            }
        }
        Turn { turns: self, begun, _permit: permit }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        if let Some(pace) = &self.turns.pace {
            let (mut pace, now) = (lock(pace), Instant::now());
            pace.earned_at =
                pace.earned_at.max(self.begun) + (now - self.begun).min(TURN_MAX) * PART;
            pace.ended_at = now;
        }
    }
}

/// Runs a task to its end, each time that it is woken in a turn of those that are `turns` then.
pub(super) async fn run<'a, F: Future>(turns: impl Fn() -> &'a Turns, task: F) -> F::Output {
    let mut task = pin!(task);
    loop {
        let turn = turns().begin().await;
        let polled = poll_fn(|context| Poll::Ready(task.as_mut().poll(context))).await;
        drop(turn);
        if let Poll::Ready(output) = polled {
            return output;
        }
        woken().await;
    }
}

/// Waits until this task is woken.
async fn woken() {
    let mut has_waited = false;
    poll_fn(|_| match std::mem::replace(&mut has_waited, true) {
        true => Poll::Ready(()),
        false => Poll::Pending,
    })
    .await;
}

fn lock(pace: &Mutex<Pace>) -> MutexGuard<'_, Pace> {
    pace.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::task::{JoinSet, yield_now};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_pause_of_the_process_during_a_turn_does_not_delay_the_next_turn() {
        let turns = Turns::limited();
        let turn = turns.begin().await;
        tokio::time::advance(Duration::from_secs(7)).await;
        drop(turn);
        let resumed = Instant::now();
        drop(turns.begin().await);
        assert!(resumed.elapsed() <= TURN_MAX * PART, "{:?}", resumed.elapsed());
    }

    /// However many are ready, whoever takes no part waits for a few of them.
    #[tokio::test]
    async fn a_crowd_is_in_the_way_as_a_few_tasks_are() {
        const CROWD: usize = 500;
        const OWN_TURNS: usize = 100;
        let (turns, ran) = (Arc::new(Turns::new()), Arc::new(AtomicUsize::new(0)));
        let mut crowd = JoinSet::new();
        for _ in 0..CROWD {
            let (turns, ran) = (turns.clone(), ran.clone());
            crowd.spawn(async move {
                let busy = async {
                    for _ in 0..20 {
                        ran.fetch_add(1, Ordering::Relaxed);
                        yield_now().await;
                    }
                };
                run(|| &turns, busy).await;
            });
        }
        // All wait for their first turn.
        yield_now().await;
        let before = ran.load(Ordering::Relaxed);
        for _ in 0..OWN_TURNS {
            yield_now().await;
        }
        let meanwhile = ran.load(Ordering::Relaxed) - before;
        let few = OWN_TURNS * IN_A_ROW * 2;
        assert!((1..few).contains(&meanwhile), "{meanwhile} ran in {OWN_TURNS} turns of another");
        while crowd.join_next().await.is_some() {}
        assert_eq!(ran.load(Ordering::Relaxed), 20 * CROWD, "and all had theirs");
    }

    #[tokio::test]
    async fn those_with_a_limit_pause() {
        let turns = Turns::limited();
        let begun = Instant::now();
        let mut worked = Duration::ZERO;
        let busy = async {
            while worked < AHEAD_MAX * 2 {
                let begun = Instant::now();
                while begun.elapsed() < Duration::from_millis(1) {
                    std::hint::spin_loop();
                }
                worked += begun.elapsed();
                yield_now().await;
            }
        };
        run(|| &turns, busy).await;
        assert!(begun.elapsed() > worked * (PART - 1), "{:?} for {worked:?}", begun.elapsed());
    }
}
