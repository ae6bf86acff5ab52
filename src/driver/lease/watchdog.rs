//! Ends work with its lease, whatever happens to the driver and to the runtime that it runs on.
//!
//! One thread of the process waits for the next end of a lease, and does nothing else. A driver
//! that is blocked, has panicked or is gone extends no lease, so that the end that it published
//! last counts. A lease that is renewed is checked about once in its length.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::clock::{self, Alarm, Clock};
use crate::types::Time;

/// How soon something is checked again whose waker panicked.
const AFTER_PANIC: Duration = Duration::from_millis(1);

/// Something that ends by the clock.
pub(crate) trait Watched: Send + Sync {
    /// Ends what has had its time, and returns when to look again: [`Time::NEVER`] for never.
    fn check(&self, now: Time) -> Time;
}

/// Looks at `watched` whenever it asks to be, until it is dropped.
pub(crate) fn watch(watched: Weak<dyn Watched>, first: Time, clock: &Clock) {
    if clock.is_real() {
        Watchdog::global().insert(first, watched);
    } else {
        // A simulation schedules each as a thread of its own.
        let (mut timer, now) = (clock.timer(), clock.clone());
        let body = async move {
            let mut next = first;
            while next != Time::NEVER {
                timer.until(next).await;
                next = watched.upgrade().map_or(Time::NEVER, |watched| watched.check(now.now()));
            }
        };
        let _ = clock.thread("hustings-watch", body);
    }
}

/// Waits until `at` on that clock. The watchdog's thread wakes the task, so that users can await
/// this on any runtime, also on one without a timer.
pub(crate) async fn until(at: Time, clock: &Clock) {
    if !clock.is_real() {
        return clock.sleep(at.since(clock.now())).await;
    }
    let sleeper = Arc::new(Sleeper { at, elapsed: CancellationToken::new() });
    let watched: Weak<Sleeper> = Arc::downgrade(&sleeper);
    let _entry = Entry(Watchdog::global().insert(at, watched));
    sleeper.elapsed.cancelled().await;
}

/// Leaves the book when it is dropped, so that long sleeps that are cancelled do not pile up.
struct Entry((Time, u64));

impl Drop for Entry {
    fn drop(&mut self) {
        Watchdog::global().schedule().entries.remove(&self.0);
    }
}

struct Sleeper {
    at: Time,
    elapsed: CancellationToken,
}

impl Watched for Sleeper {
    fn check(&self, now: Time) -> Time {
        if now < self.at {
            return self.at;
        }
        self.elapsed.cancel();
        Time::NEVER
    }
}

struct Watchdog {
    schedule: Mutex<Schedule>,
    alarm: Alarm,
}

#[derive(Default)]
struct Schedule {
    entries: BTreeMap<(Time, u64), Weak<dyn Watched>>,
    next: u64,
}

impl Watchdog {
    fn global() -> &'static Watchdog {
        static WATCHDOG: OnceLock<Watchdog> = OnceLock::new();
        static THREAD: OnceLock<()> = OnceLock::new();
        let watch =
            WATCHDOG.get_or_init(|| Watchdog { schedule: Mutex::default(), alarm: Alarm::new() });
        THREAD.get_or_init(|| {
            let thread =
                std::thread::Builder::new().name("hustings-watch".into()).spawn(|| watch.run());
            if let Err(error) = thread {
                tracing::error!(
                    target: "hustings::driver", %error,
                    "failed to start the watchdog thread: work will not be cancelled while the election loop stalls"
                );
            }
        });
        watch
    }

    fn insert(&self, at: Time, watched: Weak<dyn Watched>) -> (Time, u64) {
        let mut schedule = self.schedule();
        let entry = schedule.insert(at, watched);
        if schedule.first() == Some(entry) {
            self.alarm.set(at);
        }
        entry
    }

    fn run(&self) {
        loop {
            self.alarm.wait();
            while let Some(watched) = self.pop_due() {
                let Some(watched) = watched.upgrade() else { continue };
                // A waker is the user's code: one that panics ends neither this thread nor
                // another's work.
                let next = catch_unwind(AssertUnwindSafe(|| watched.check(clock::now())));
                match next.unwrap_or_else(|_| clock::now() + AFTER_PANIC) {
                    Time::NEVER => {}
                    // The alarm is set once nothing is due any more.
                    next => _ = self.schedule().insert(next, Arc::downgrade(&watched)),
                }
            }
        }
    }

    /// Takes out what is due. If nothing is, sets the alarm for what is next.
    fn pop_due(&self) -> Option<Weak<dyn Watched>> {
        let mut schedule = self.schedule();
        let (at, number) = schedule.first()?;
        if at > clock::now() {
            self.alarm.set(at);
            return None;
        }
        schedule.entries.remove(&(at, number))
    }

    fn schedule(&self) -> MutexGuard<'_, Schedule> {
        self.schedule.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Schedule {
    fn insert(&mut self, at: Time, watched: Weak<dyn Watched>) -> (Time, u64) {
        self.next += 1;
        self.entries.insert((at, self.next), watched);
        (at, self.next)
    }

    fn first(&self) -> Option<(Time, u64)> {
        self.entries.first_key_value().map(|(key, _)| *key)
    }
}
