//! A ticker for periodic work, which ends with the leadership.

use std::time::Duration;

use super::Leadership;
use crate::member::work::loss_cause::LossCause;
use crate::raft::types::Time;

/// The shortest period. A loop with a period of zero would never let virtual time advance.
const PERIOD_MIN: Duration = Duration::from_millis(1);

/// A periodic timer from [`Leadership::ticker`]. It ends when leadership is lost or given up.
///
/// Missed ticks are not made up. After a long job or a pause of the process, one tick comes at
/// once, and the next a whole period later. A ticker does not keep the leadership alive.
/// Each leadership starts its own: a [scheduled job](crate::guide::schedules) keeps its period.
#[derive(Debug)]
pub struct Ticker {
    lead: Leadership,
    period: Duration,
    due: Time,
}

impl Leadership {
    /// Returns a timer that ticks at once, and then every `period` (at least 1 ms) while leading.
    #[must_use]
    pub fn ticker(&self, period: Duration) -> Ticker {
        let lead =
            Leadership::non_owning(self.session.clone(), self.handle.clone(), self.started_when());
        Ticker { due: lead.now(), lead, period: period.max(PERIOD_MIN) }
    }
}

impl Ticker {
    /// Waits for the next tick.
    ///
    /// # Errors
    /// [`LossCause`], at once, when the work is asked to stop: see [`Leadership::sleep`].
    ///
    /// # Cancel safety
    /// Cancel safe: a dropped call uses up no tick.
    pub async fn tick(&mut self) -> Result<(), LossCause> {
        self.lead.sleep_until(self.due).await?;

        let now = self.lead.now();
        // The usual delay of a timer does not shift the schedule.
        let is_late = now.since(self.due) > self.period / 10;
        let period_start = if is_late { now } else { self.due };
        self.due = period_start + self.period;
        Ok(())
    }
}
