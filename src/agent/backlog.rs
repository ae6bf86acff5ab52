//! The tasks that wait.

use std::sync::Arc;

use super::instruments::{Instruments, instruments};

/// The number of open tasks, exported as `agent.tasks.open`. The leader keeps one while it leads:
/// dropping it subtracts its count from the metric.
///
/// ```
/// use hustings::agent::Backlog;
///
/// let mut backlog = Backlog::default();
/// backlog.set(17); // after each look into the store
/// ```
#[derive(Debug, Default)]
pub struct Backlog {
    /// The number, and whom it was told.
    reported: Option<(i64, Arc<Instruments>)>,
}

impl Backlog {
    /// Sets the number of open tasks.
    pub fn set(&mut self, open: usize) {
        let (open, to) = (i64::try_from(open).unwrap_or(i64::MAX), instruments());
        // Who installs another provider begins anew.
        let before = self.reported.take().filter(|(_, reported)| Arc::ptr_eq(reported, &to));
        to.open.add(open - before.map_or(0, |(before, _)| before), &[]);
        self.reported = Some((open, to));
    }
}

impl Drop for Backlog {
    fn drop(&mut self) {
        if let Some((open, to)) = self.reported.take() {
            to.open.add(-open, &[]);
        }
    }
}
