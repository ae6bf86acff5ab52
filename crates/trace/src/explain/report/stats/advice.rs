//! Says whether the timing suits the measured stalls and round trips.

use std::time::Duration;

use super::Stats;
use crate::explain::timeline::{Spread, spoken};
use hustings::internal::conditions::{PAUSE_TOO_LONG, pause_advice};

impl Stats {
    /// Returns sentences on whether the timing suits the measured stalls and round trips.
    #[must_use]
    pub fn advice(&self) -> Vec<String> {
        // Stalls lengthen round trips too, which then say nothing about the network.
        let mut advice =
            vec![self.advice_on_stalls().unwrap_or_else(|| self.advice_on_round_trips())];
        if self.false_elections > 0
            && let Some(gap) = self.gaps.percentile(100)
        {
            advice.push(format!(
                "leaders replaced while still running: {}; the longest heartbeat gap was {}",
                self.false_elections,
                spoken(gap)
            ));
        }
        advice
    }

    fn advice_on_stalls(&self) -> Option<String> {
        let stalls = &self.bounds()?.pauses;
        let longest = *stalls.iter().max()?;
        Some(format!(
            "leases lost to stalls: {}, the longest of up to {}; {}",
            stalls.len(),
            spoken(longest),
            pause_advice(longest).as_deref().unwrap_or(PAUSE_TOO_LONG)
        ))
    }

    fn advice_on_round_trips(&self) -> String {
        let mut all = Spread::default();
        for link in self.latency.values() {
            all.samples.extend(&link.samples);
        }
        all.sort();

        let (Some(trip), Some(timeout)) = (all.percentile(99), self.timeout) else {
            return "too few measurements to assess the election timeout".to_owned();
        };
        let measured = format!("99 % of {} round trips took up to {}", all.len(), spoken(trip));
        let timeout_ms = timeout.as_micros().div_ceil(1000);

        // Distance slows most round trips of a link. If only a few are slow, they met a pause.
        // Elections work up to a fifth of the timeout (V1).
        let mut medians = self.latency.values().filter_map(|link| link.percentile(50));
        if medians.any(|median| median.min(trip) * 5 > timeout) {
            format!(
                "{measured}: too long for an election timeout of {timeout_ms} ms; set \
                 `tolerate_pauses` to {}s on all members. If you set the timing yourself, use a \
                 heartbeat interval of {} ms (the setting `heartbeat`). Either makes each \
                 failover take longer",
                (trip * 5).as_secs() + 1,
                heartbeat_ms_for(trip)
            )
        } else if trip > timeout * 3 / 4 {
            format!(
                "{measured}, but most were quick; {}",
                pause_advice(trip).as_deref().unwrap_or(PAUSE_TOO_LONG)
            )
        } else {
            format!("{measured}: the election timeout of {timeout_ms} ms is long enough")
        }
    }
}

/// Returns the heartbeat interval, in steps of 10 ms, of which `round_trip` is two fifths. Three
/// intervals make an election timeout.
fn heartbeat_ms_for(round_trip: Duration) -> u128 {
    round_trip.as_micros().div_ceil(4000).max(1) * 10
}
