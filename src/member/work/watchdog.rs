//! Stops the work when its lease ends, even if the driver is blocked.
//!
//! One thread per process waits for the next lease to end. A blocked or dead driver renews none, so
//! the last published end applies. A renewed lease is checked about once per lease length.
//!
//! This file only schedules the checks. `Session` (`session.rs`) implements `Watched`, and stops
//! the work in its `check`.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::host::clock::{self, Alarm, Clock};
use crate::host::sync::{Arc, Mutex, OnceLock, Weak};
use crate::raft::types::{Time, nanos};

/// The delay before a check that panicked is repeated.
const AFTER_PANIC: Duration = Duration::from_millis(1);
/// A check that is more than [`DISTANT`] away is brought forward to a multiple of this.
const SHARED_CHECK_EVERY: Duration = Duration::from_millis(50);
const DISTANT: Duration = Duration::from_millis(250);

/// An object with deadlines that the watchdog enforces.
pub(crate) trait Watched: Send + Sync {
    /// Acts on the deadlines that have passed. Returns when to check again, or [`Time::NEVER`].
    /// The next check may come earlier.
    fn check(&self, now: Time) -> Time;
}

/// Checks `watched` at `first`, and then at the times that it returns, until it is dropped.
pub(crate) fn watch(watched: Weak<dyn Watched>, first: Time, clock: &Clock) {
    if clock.is_real() {
        Watchdog::global().insert(first, watched);
        return;
    }

    // In a simulation, each watched object gets its own simulated thread.
    let mut timer = clock.timer();
    let thread_clock = clock.clone();
    let body = async move {
        let mut next = first;
        while next != Time::NEVER {
            timer.until(next).await;
            let Some(watched) = watched.upgrade() else { break };
            next = watched.check(thread_clock.now());
        }
    };
    let _ = clock.thread("hustings-watch", body);
}

/// Sleeps until `at`. The watchdog wakes the task, so this also works on a runtime without timers.
pub(crate) async fn until(at: Time, clock: &Clock) {
    if !clock.is_real() {
        return clock.sleep(at.since(clock.now())).await;
    }

    let sleeper = Arc::new(Sleeper { at, elapsed: CancellationToken::new() });
    let watched: Weak<Sleeper> = Arc::downgrade(&sleeper);
    let _entry = Entry(Watchdog::global().insert(at, watched));
    sleeper.elapsed.cancelled().await;
}

/// Removes its entry from the schedule on drop, so that cancelled long sleeps do not pile up.
/// The field is its key in `Schedule::entries`.
struct Entry((Time, u64));

impl Drop for Entry {
    fn drop(&mut self) {
        Watchdog::global().schedule.lock().entries.remove(&self.0);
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
    /// By the time of the check, and a serial number that keeps equal times apart.
    entries: BTreeMap<(Time, u64), Weak<dyn Watched>>,
    last_serial: u64,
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
        let mut schedule = self.schedule.lock();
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

                // Wakers are user code. A panic in one must not end this thread or other work.
                let next = catch_unwind(AssertUnwindSafe(|| watched.check(clock::now())))
                    .unwrap_or_else(|_| clock::now() + AFTER_PANIC);

                // `pop_due` sets the alarm once nothing is due any more.
                if next != Time::NEVER {
                    let at = shared_check_at(clock::now(), next);
                    self.schedule.lock().insert(at, Arc::downgrade(&watched));
                }
            }
        }
    }

    /// Removes and returns an entry that is due. If none is, sets the alarm for the next.
    fn pop_due(&self) -> Option<Weak<dyn Watched>> {
        let mut schedule = self.schedule.lock();
        let (at, number) = schedule.first()?;
        if at > clock::now() {
            self.alarm.set(at);
            return None;
        }
        schedule.entries.remove(&(at, number))
    }
}

impl Schedule {
    fn insert(&mut self, at: Time, watched: Weak<dyn Watched>) -> (Time, u64) {
        self.last_serial += 1;
        let key = (at, self.last_serial);
        self.entries.insert(key, watched);
        key
    }

    fn first(&self) -> Option<(Time, u64)> {
        self.entries.first_key_value().map(|(key, _)| *key)
    }
}

/// Returns when to check for a `deadline`. The leases of many groups end microseconds apart, and
/// each would wake the thread. One early check finds them all renewed.
fn shared_check_at(now: Time, deadline: Time) -> Time {
    if deadline.since(now) <= DISTANT {
        return deadline;
    }
    Time(deadline.0 - deadline.0 % nanos(SHARED_CHECK_EVERY))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distant_deadlines_share_an_early_check_and_are_then_met_exactly() {
        let shared = Time::ZERO + Duration::from_secs(2);
        for micros in [0, 5, 49_999] {
            let deadline = shared + Duration::from_micros(micros);
            assert_eq!(shared_check_at(Time::ZERO, deadline), shared);
            assert_eq!(shared_check_at(shared, deadline), deadline);
        }
    }
}
