//! Quorum and clock arithmetic, written apart from the node's so that they share no bugs.

use std::time::Duration;

use crate::raft::config::Timing;
use crate::raft::types::{Time, nanos};

const MILLION: u128 = 1_000_000;

pub(crate) fn majority(voters: usize) -> usize {
    (1..=voters).find(|count| 2 * count > voters).unwrap_or(1)
}

/// The end of a lease grant on the leader's clock, for a heartbeat sent at `sent`. It assumes the
/// worst case: the voter's clock is fast, and the leader's slow.
pub(super) fn lease_end(timing: &Timing, sent: Time, promised: Duration) -> Time {
    let (slow, fast) = rates(timing);
    sent + scaled(promised, slow, fast)
}

/// The shortest grant that a former leader must report in its vote while `left` of its own lease
/// remains (E5 in `src/properties.md`): lengthened for drift, less one nanosecond for rounding.
pub(super) fn owed(timing: &Timing, left: Duration) -> Duration {
    let (slow, fast) = rates(timing);
    scaled(left, fast, slow).saturating_sub(Duration::from_nanos(1))
}

/// The latest time that a majority of `ends` reaches.
pub(super) fn reached_by_majority(mut ends: Vec<Time>) -> Time {
    ends.sort_unstable();
    ends.reverse();
    ends.get(majority(ends.len()) - 1).copied().unwrap_or_default()
}

/// The slowest and the fastest clock rate within the drift bound, in millionths.
fn rates(timing: &Timing) -> (u128, u128) {
    let drift = u128::from(timing.drift_ppm);
    (MILLION - drift, MILLION + drift)
}

fn scaled(duration: Duration, numerator: u128, denominator: u128) -> Duration {
    let scaled = u128::from(nanos(duration)) * numerator / denominator;
    Duration::from_nanos(u64::try_from(scaled).unwrap_or(u64::MAX))
}
