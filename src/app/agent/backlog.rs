//! Exports the number of open tasks.

use std::sync::Arc;

use super::instruments::{Instruments, instruments};
use crate::host::debug::debug_in_one_line;

/// The number of open tasks, exported as the metric `agent.tasks.open`. Keep a `Backlog` for as
/// long as this member leads: dropping it subtracts its count from the metric.
///
/// ```
/// use hustings::agent::Backlog;
///
/// let mut backlog = Backlog::default();
/// backlog.set(17); // after each look into the store
/// ```
#[derive(Default)]
pub struct Backlog {
    /// The last reported number, and the instruments that it was added to.
    reported: Option<(i64, Arc<[Instruments]>)>,
}

debug_in_one_line!(Backlog);

impl Backlog {
    /// Sets the number of open tasks.
    pub fn set(&mut self, open: usize) {
        let (open, metrics) = (i64::try_from(open).unwrap_or(i64::MAX), instruments());

        // A new provider's counter starts at zero, and one that stays must not count twice.
        if self.reported.as_ref().is_some_and(|(_, reported)| !Arc::ptr_eq(reported, &metrics)) {
            self.withdraw();
        }

        let before = self.reported.take().map_or(0, |(before, _)| before);
        metrics.iter().for_each(|metrics| metrics.open.add(open - before, &[]));
        self.reported = Some((open, metrics));
    }

    fn withdraw(&mut self) {
        if let Some((open, metrics)) = self.reported.take() {
            metrics.iter().for_each(|metrics| metrics.open.add(-open, &[]));
        }
    }
}

impl Drop for Backlog {
    fn drop(&mut self) {
        self.withdraw();
    }
}
