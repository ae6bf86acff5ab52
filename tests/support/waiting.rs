//! Waits for conditions, with a generous limit.

use std::future::Future;
use std::time::{Duration, Instant};

/// Longer than anything takes on a busy machine: a failure, not a measure.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(2);

/// With a fault that is switched on nothing is to be expected that did not come soon.
fn patience() -> Duration {
    match std::env::var("HUSTINGS_MUTANT") {
        Ok(fault) if !fault.is_empty() => Duration::from_secs(5),
        _ => PATIENCE,
    }
}

/// What a condition says: `true`, or what was looked for.
pub(crate) trait Seen {
    type Found;
    fn found(self) -> Option<Self::Found>;
}

impl Seen for bool {
    type Found = ();
    fn found(self) -> Option<()> {
        self.then_some(())
    }
}

impl<T> Seen for Option<T> {
    type Found = T;
    fn found(self) -> Option<T> {
        self
    }
}

/// How long somebody has waited for something.
struct Wait<'a>(&'a str, Instant, Duration);

impl Wait<'_> {
    fn begin(what: &str) -> Wait<'_> {
        Wait(what, Instant::now(), patience())
    }

    fn check(&self) {
        let Wait(what, began, patience) = self;
        assert!(began.elapsed() < *patience, "not in {patience:?}: {what}");
    }

    /// In virtual time, polls less often as the wait goes on. The limit applies to virtual time too:
    /// from then on the clock stands still, and only a real thread can make the condition hold.
    async fn sleep(&self, began: tokio::time::Instant) {
        self.check();
        if !is_clock_paused() {
            tokio::time::sleep(LOOK).await;
        } else if began.elapsed() < self.2 {
            tokio::time::sleep((began.elapsed() / 20).clamp(LOOK, 50 * LOOK)).await;
        } else {
            std::thread::park_timeout(LOOK);
            tokio::task::yield_now().await;
        }
    }
}

/// Whether the current runtime is in virtual time.
pub(crate) fn is_clock_paused() -> bool {
    let (before, real) = (tokio::time::Instant::now(), Instant::now());
    while Instant::now() == real {}
    tokio::time::Instant::now() == before
}

pub(crate) async fn until<S: Seen>(what: &str, mut holds: impl FnMut() -> S) -> S::Found {
    let (wait, began) = (Wait::begin(what), tokio::time::Instant::now());
    loop {
        if let Some(found) = holds().found() {
            return found;
        }
        wait.sleep(began).await;
    }
}

/// The same for a condition that has to ask.
pub(crate) async fn until_told<S: Seen>(what: &str, mut holds: impl AsyncFnMut() -> S) -> S::Found {
    let (wait, began) = (Wait::begin(what), tokio::time::Instant::now());
    loop {
        if let Some(found) = holds().await.found() {
            return found;
        }
        wait.sleep(began).await;
    }
}

pub(crate) async fn patiently<T>(what: impl Future<Output = T>) -> T {
    tokio::time::timeout(patience(), what).await.expect("it hangs")
}

/// Without a runtime.
pub(crate) fn wait_for<S: Seen>(what: &str, mut holds: impl FnMut() -> S) -> S::Found {
    let wait = Wait::begin(what);
    loop {
        if let Some(found) = holds().found() {
            return found;
        }
        wait.check();
        std::thread::park_timeout(LOOK);
    }
}

/// For a condition in another process, where asking is costly and an alert can take a minute.
pub(crate) fn poll<T>(what: &str, mut holds: impl FnMut() -> Option<T>) -> T {
    let wait = Wait(what, Instant::now(), 2 * PATIENCE);
    loop {
        if let Some(found) = holds() {
            return found;
        }
        wait.check();
        std::thread::park_timeout((wait.1.elapsed() / 20).clamp(LOOK, 50 * LOOK));
    }
}
