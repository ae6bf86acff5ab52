//! The exponential backoff of work that fails or ends at once, and the periods that go with it.

use std::time::Duration;

/// The delay before work is retried after its first failure. The delay doubles with each further
/// failure, and again for each other member whose work has failed recently. The duration of the
/// failed run is subtracted from it.
pub const RETRY_MIN: Duration = Duration::from_millis(100);
/// The longest delay before failed work is retried: the cap of the exponential backoff.
pub const RETRY_MAX: Duration = Duration::from_secs(5);
/// For this long, a failure ranks a member behind the others, and makes the next one a repeat.
pub(crate) const RECENT: Duration = Duration::from_mins(10);
/// Work that finishes after this long is run again without a backoff.
pub(super) const FULL_RUN: Duration = Duration::from_secs(1);

/// The wait after that many attempts, the last of which ran for `ran`.
pub(super) fn backoff(attempts: u32, ran: Duration) -> Duration {
    let Some(doublings) = attempts.checked_sub(1) else { return Duration::ZERO };
    RETRY_MIN.saturating_mul(2_u32.saturating_pow(doublings)).min(RETRY_MAX).saturating_sub(ran)
}
