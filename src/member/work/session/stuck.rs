//! Detects cancelled work that blocks its thread, and so keeps its session open. The member cannot
//! lead again until the session ends.
//!
//! Such work is *overdue* while it has own time left (`own_time.rs`), and *stuck* after that.

use std::time::Duration;

use crate::member::work::lease_cell::Phase;
use crate::member::work::link::Message;
use crate::member::work::running::Overrun;
use crate::member::work::session::Session;
use crate::raft::types::Time;

/// Cancelled work that takes longer to end cannot be stopped.
pub const CANCEL_LIMIT: Duration = Duration::from_secs(10);
/// On a busy host, dropping the work may take this long, however short the drain limit is.
const OVERRUN_LIMIT_MIN: Duration = Duration::from_secs(2);
const RECHECK_MIN: Duration = Duration::from_millis(10);

impl Session {
    /// The time that cancelled work has to end.
    pub(crate) fn cancel_limit(&self) -> Duration {
        CANCEL_LIMIT.min(self.lease.drain_limit())
    }

    /// Raises the condition `work_stuck` until this session ends. For overdue work it is a ticket.
    pub(crate) fn mark_overrun(&self, overrun: Overrun) {
        let name = match &self.attempt_name {
            Some(name) => name.clone(),
            None => format!("the work of term {}", self.lease.term.0),
        };
        self.link.running_work.set_overrun(&self.liveness, name, overrun);
        self.send(Message::Changed);
    }

    /// Checks for work that runs on after the end of its lease, and returns when to check again.
    pub(super) fn check_overrun(&self, now: Time) -> Time {
        let is_open = self.guard.lock().is_some();
        if !is_open || self.lease.phase() != Phase::Expired {
            return Time::NEVER;
        }

        // Count from the first check: until then, the whole process may have been paused.
        let since = *self.overrun_since.get_or_init(|| now);
        let overdue_at = since + self.cancel_limit().max(OVERRUN_LIMIT_MIN);
        if now < overdue_at {
            // Check early at first: most work ends at once, and a simulated watchdog's task lasts
            // until its next check. Each wait is as long as all earlier ones together.
            let doubling_interval = now.since(since).max(RECHECK_MIN);
            return overdue_at.min(now + doubling_interval);
        }

        let stuck_at = self.stuck_at(since);
        if now < stuck_at {
            self.mark_overrun(Overrun::Overdue);
            // The watchdog keeps an entry until its next check, even if the work ends.
            return stuck_at.min(now + self.lease.lease_max());
        }

        self.mark_overrun(Overrun::Stuck);
        Time::NEVER
    }
}
