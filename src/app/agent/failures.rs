//! Counts the failed and lost attempts of a task's steps, and stores the counts with the task.
//!
//! Counts are entries of the stored task's context, because a new field would break formats without
//! field names, such as bincode. A reader ignores the entries that it does not know.
//!
//! `stored_attempt.rs` runs the attempts.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::host::clock;
use crate::host::sync::{Arc, Mutex};

/// The history of each step. Clones share it.
#[derive(Debug, Clone, Default)]
pub(super) struct Failures {
    steps: Arc<Mutex<BTreeMap<String, History>>>,
    /// Held while the application saves the task, so that with concurrent steps an older copy
    /// cannot overwrite a newer one. It guards no data, so `Task` is unwind safe.
    pub(super) saving: Arc<AssertUnwindSafe<tokio::sync::Mutex<()>>>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct History {
    pub(super) failed: Option<Tally>,
    pub(super) lost: Option<Tally>, // Their leaders stored no outcome, and did not hand over.
    started: Option<Start>,
}

/// A number of attempts, and the time at which the last one was counted.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tally {
    pub(super) count: u32,
    pub(super) at: SystemTime,
}

/// The leader of an attempt that has no outcome yet.
#[derive(Debug, Clone, Copy)]
pub(super) struct Start {
    pub(super) term: u64,
    /// The member's start id, which changes with each restart.
    pub(super) process: u64,
}

impl Failures {
    /// Parses the entries `failed/STEP`, `lost/STEP` and `started/STEP` that `store` writes.
    pub(super) fn load(context: &BTreeMap<String, String>) -> Result<Failures, String> {
        let failures = Failures::default();
        for (key, value) in context {
            let invalid = |form| format!("{key:?} is {value:?}, and not {form}: remove it");
            let tally = || Tally::parse(value).ok_or_else(|| invalid("a count and a time"));
            let start = || Start::parse(value).ok_or_else(|| invalid("a term and a start id"));

            let Some((kind, step)) = key.split_once('/') else { continue };
            let mut history = failures.of(step);
            match kind {
                "failed" => history.failed = Some(tally()?),
                "lost" => history.lost = Some(tally()?),
                "started" => history.started = Some(start()?),
                _ => continue,
            }
            failures.steps.lock().insert(step.to_owned(), history);
        }
        Ok(failures)
    }

    pub(super) fn store(&self, context: &mut BTreeMap<String, String>) {
        for (step, history) in &*self.steps.lock() {
            for (kind, tally) in [("failed", history.failed), ("lost", history.lost)] {
                let Some(Tally { count, at }) = tally else { continue };
                let at = at.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
                context.insert(format!("{kind}/{step}"), format!("{count} {at}"));
            }
            if let Some(Start { term, process }) = history.started {
                context.insert(format!("started/{step}"), format!("{term} {process:016x}"));
            }
        }
    }

    /// The time of the last failure of any step.
    pub(super) fn latest(&self) -> Option<SystemTime> {
        self.steps.lock().values().filter_map(|history| Some(history.failed?.at)).max()
    }

    pub(super) fn of(&self, step: &str) -> History {
        self.steps.lock().get(step).copied().unwrap_or_default()
    }

    pub(super) fn add_failure(&self, step: &str) -> History {
        self.update(step, |history| history.failed = Some(Tally::after(history.failed_count())))
    }

    pub(super) fn add_loss(&self, step: &str) -> History {
        self.update(step, |history| history.lost = Some(Tally::after(history.lost_count())))
    }

    pub(super) fn clear_losses(&self, step: &str) {
        if let Some(history) = self.steps.lock().get_mut(step) {
            history.lost = None;
        }
    }

    pub(super) fn set_start(&self, step: &str, start: Start) {
        self.update(step, |history| history.started = Some(start));
    }

    pub(super) fn take_start(&self, step: &str) -> Option<Start> {
        self.steps.lock().get_mut(step)?.started.take()
    }

    fn update(&self, step: &str, change: impl FnOnce(&mut History)) -> History {
        let mut steps = self.steps.lock();
        let history = steps.entry(step.to_owned()).or_default();
        change(history);
        *history
    }
}

impl History {
    pub(super) fn failed_count(self) -> u32 {
        self.failed.map_or(0, |tally| tally.count)
    }

    pub(super) fn lost_count(self) -> u32 {
        self.lost.map_or(0, |tally| tally.count)
    }

    pub(super) fn attempts(self) -> u32 {
        self.failed_count().saturating_add(self.lost_count())
    }
}

impl Tally {
    /// Returns the rest of a backoff that began with the last count.
    pub(super) fn rest_of(self, backoff: Duration) -> Duration {
        // A time in the future comes from a clock that was ahead, and must not block the task.
        let waited = clock::wall().duration_since(self.at).unwrap_or(Duration::MAX);
        backoff.saturating_sub(waited)
    }

    /// Returns the tally after one more attempt than `count`, counted now.
    fn after(count: u32) -> Tally {
        Tally { count: count.saturating_add(1), at: clock::wall() }
    }

    fn parse(text: &str) -> Option<Tally> {
        let (count, at) = text.split_once(' ')?;
        let at = UNIX_EPOCH.checked_add(Duration::from_micros(at.parse().ok()?))?;
        Some(Tally { count: count.parse().ok()?, at })
    }
}

impl Start {
    fn parse(text: &str) -> Option<Start> {
        let (term, process) = text.split_once(' ')?;
        Some(Start { term: term.parse().ok()?, process: u64::from_str_radix(process, 16).ok()? })
    }
}
