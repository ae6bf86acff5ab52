//! Waits for conditions, with a generous limit.

use std::time::{Duration, Instant};

/// The timeout of a wait. Only a hang should reach it, even on a busy machine.
pub const PATIENCE: Duration = Duration::from_mins(1);
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(2);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// Returns the timeout, which is short under a mutant because tests are then expected to fail.
fn patience() -> Duration {
    match std::env::var("HUSTINGS_MUTANT") {
        Ok(fault) if !fault.is_empty() => Duration::from_secs(5),
        _ => PATIENCE,
    }
}

/// The result of checking a condition. `true` or `Some` ends the wait.
pub trait CheckResult {
    type Found;
    fn found(self) -> Option<Self::Found>;
}

impl CheckResult for bool {
    type Found = ();
    fn found(self) -> Option<()> {
        self.then_some(())
    }
}

impl<T> CheckResult for Option<T> {
    type Found = T;
    fn found(self) -> Option<T> {
        self
    }
}

/// A wait in progress, which fails the test at its timeout.
struct Wait<'a> {
    what: &'a str,
    began: Instant,
    /// When the newest check of the condition began.
    checked: Instant,
    timeout: Duration,
}

impl Wait<'_> {
    fn begin(what: &str) -> Wait<'_> {
        Wait { what, began: Instant::now(), checked: Instant::now(), timeout: patience() }
    }

    fn check(&self) {
        let Wait { what, began, timeout, .. } = self;
        assert!(began.elapsed() < *timeout, "not in {timeout:?}: {what}");
    }

    /// Returns the pause before the next check in real time. A costly check, such as one that starts
    /// a program, gets a longer pause.
    fn interval(&self) -> Duration {
        backoff(self.began.elapsed()).max(10 * self.checked.elapsed()).min(POLL_INTERVAL_MAX)
    }

    fn block(&mut self) {
        self.check();
        std::thread::park_timeout(self.interval());
        self.checked = Instant::now();
    }

    /// The limit applies to virtual time too: from then on the clock stands still, and only a real
    /// thread can make the condition hold.
    async fn sleep(&mut self, began: tokio::time::Instant) {
        self.check();
        if !is_clock_paused() {
            tokio::time::sleep(self.interval()).await;
            self.checked = Instant::now();
        } else if began.elapsed() < self.timeout {
            tokio::time::sleep(backoff(began.elapsed())).await;
            // Simulating that time may be slow on a busy machine, and is no hang.
            self.began = Instant::now();
        } else {
            std::thread::park_timeout(POLL_INTERVAL_MIN);
            tokio::task::yield_now().await;
        }
    }
}

/// Returns a polling interval that adds about 5% to a wait, within limits.
fn backoff(waited: Duration) -> Duration {
    (waited / 20).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)
}

/// Whether the current runtime is in virtual time.
pub fn is_clock_paused() -> bool {
    let before = tokio::time::Instant::now();
    let real = Instant::now();
    while Instant::now() == real {}
    tokio::time::Instant::now() == before
}

/// Polls `holds` until it returns `true` or `Some`. Panics with `what` at the timeout.
pub async fn until<S: CheckResult>(what: &str, mut holds: impl FnMut() -> S) -> S::Found {
    let mut wait = Wait::begin(what);
    let began = tokio::time::Instant::now();
    loop {
        if let Some(found) = holds().found() {
            return found;
        }
        wait.sleep(began).await;
    }
}

/// Like [`until`], for an async condition.
pub async fn until_told<S: CheckResult>(what: &str, mut holds: impl AsyncFnMut() -> S) -> S::Found {
    let mut wait = Wait::begin(what);
    let began = tokio::time::Instant::now();
    loop {
        if let Some(found) = holds().await.found() {
            return found;
        }
        wait.sleep(began).await;
    }
}

/// Awaits a future, and panics at the timeout.
pub async fn patiently<T>(what: impl Future<Output = T>) -> T {
    tokio::time::timeout(patience(), what).await.expect("it hangs")
}

/// Like [`until`], but blocks the thread and needs no runtime.
pub fn wait_for<S: CheckResult>(what: &str, mut holds: impl FnMut() -> S) -> S::Found {
    let mut wait = Wait::begin(what);
    loop {
        if let Some(found) = holds().found() {
            return found;
        }
        wait.block();
    }
}

/// Like [`wait_for`], with twice the timeout, because an alert can take a minute.
pub fn poll<T>(what: &str, mut holds: impl FnMut() -> Option<T>) -> T {
    let mut wait = Wait { timeout: 2 * PATIENCE, ..Wait::begin(what) };
    loop {
        if let Some(found) = holds() {
            return found;
        }
        wait.block();
    }
}
