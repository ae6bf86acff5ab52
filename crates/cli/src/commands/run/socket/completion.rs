//! Records whether the application's work is complete, which makes a standby command's exit final.
//!
//! The exit status cannot tell: a web server exits with 0 also when its workers fail to start.
//!
//! Work is complete if its function returned by itself, or ended its own call with Node's `signal`
//! or Python's `cancel()` or `stop()`. An error, `sys.exit` and a stop from outside do not count.

use std::time::Duration;

use hustings::internal::WorkEnd;
use tokio::sync::watch;
use tokio::time::timeout;

/// Limits the wait for a holder that has outlived the command, or whose exit cannot be seen.
const RELEASE_DELAY_MAX: Duration = Duration::from_millis(500);

/// The outcome of the newest leadership of any client.
#[derive(Debug, Clone, Default)]
pub(in crate::commands::run) struct Completion(watch::Sender<Work>);

#[derive(Debug, Clone, Copy, Default, PartialEq)]
enum Work {
    #[default]
    Incomplete,
    Running,
    Complete,
}

impl Completion {
    pub(super) fn record_start(&self) {
        self.0.send_replace(Work::Running);
    }

    /// Only plain work can be complete: jobs are always due again.
    pub(super) fn record_end(&self, end: &WorkEnd, has_jobs: bool) {
        let is_complete = *end == WorkEnd::Finished && !has_jobs;
        self.0.send_replace(if is_complete { Work::Complete } else { Work::Incomplete });
    }

    /// Returns whether the work is complete, and forgets that. Call it after each exit of the command.
    pub(in crate::commands::run) async fn take(&self) -> bool {
        // The exit may be noticed before the release that the command sent just before it.
        let mut work = self.0.subscribe();
        let _ = timeout(RELEASE_DELAY_MAX, work.wait_for(|work| *work != Work::Running)).await;

        self.0.send_replace(Work::Incomplete) == Work::Complete
    }
}
