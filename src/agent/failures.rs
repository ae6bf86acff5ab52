//! Counts the failures of a task's steps, and stores the counts with the task.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// In a stored task's context, this prefix and a step's name are the key of its failures. A new
/// field would break formats without field names, such as bincode.
const STORED_PREFIX: &str = "failed/";

/// The failure count and last failure time of each step. Clones share them.
#[derive(Debug, Clone, Default)]
pub(super) struct Failures(Arc<Mutex<BTreeMap<String, (u32, SystemTime)>>>);

impl Failures {
    pub(super) fn load(context: &BTreeMap<String, String>) -> Result<Failures, String> {
        let mut failures = BTreeMap::new();
        for (key, value) in context {
            let Some(step) = key.strip_prefix(STORED_PREFIX) else { continue };
            let failure = value.split_once(' ').and_then(|(count, at)| {
                let at = UNIX_EPOCH.checked_add(Duration::from_micros(at.parse().ok()?))?;
                Some((count.parse().ok()?, at))
            });
            let invalid = || format!("{key:?} is {value:?}, and not a count and a time: remove it");
            failures.insert(step.to_owned(), failure.ok_or_else(invalid)?);
        }
        Ok(Failures(Arc::new(Mutex::new(failures))))
    }

    pub(super) fn store(&self, context: &mut BTreeMap<String, String>) {
        for (step, (count, at)) in &*self.lock() {
            let at = at.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
            context.insert(format!("{STORED_PREFIX}{step}"), format!("{count} {at}"));
        }
    }

    pub(super) fn latest(&self) -> Option<SystemTime> {
        self.lock().values().map(|(_, at)| *at).max()
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeMap<String, (u32, SystemTime)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
