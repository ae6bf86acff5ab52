//! Deadlines for stopping the command of `hustings run`, on the library's clock, which counts
//! suspend. The guard and the supervisor share that clock.

use std::time::Duration;

use hustings::internal::nanos;
use hustings::types::Time;
use serde::{Deserialize, Serialize};

/// Timers do not count suspend, so the clock is read at least this often.
pub(super) const TICK: Duration = Duration::from_millis(50);

/// Nanoseconds on the shared clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Timestamp(pub(super) u64);

impl Timestamp {
    pub(super) const NEVER: Timestamp = Timestamp(u64::MAX);

    pub(super) fn now() -> Timestamp {
        Timestamp::of(hustings::clock::now())
    }

    fn of(time: Time) -> Timestamp {
        Timestamp(nanos(time.since(Time::ZERO)))
    }

    pub(super) fn after(self, duration: Duration) -> Timestamp {
        Timestamp(self.0.saturating_add(nanos(duration)))
    }

    pub(super) fn has_passed(self) -> bool {
        self <= Timestamp::now()
    }

    pub(super) fn remaining(self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(Timestamp::now().0))
    }
}

/// The times at which the command is signalled unless the lease is renewed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Deadline {
    /// The guard sends the stop signal.
    pub(super) terminate: Timestamp,
    /// The guard sends SIGKILL.
    pub(super) kill: Timestamp,
    /// The supervisor sends SIGKILL, if the guard has not.
    pub(super) backstop: Timestamp,
}

impl Deadline {
    /// Returns the deadlines for a lease that ends at `end` on the elector's clock. All lie just
    /// before `end`, so that the command is gone before another leader starts. The margins are as
    /// small as the library's, so a pause that the lease survives does not stop the command.
    pub(super) fn of_lease(end: Time) -> Deadline {
        if end == Time::NEVER {
            let never = Timestamp::NEVER;
            return Deadline { terminate: never, kill: never, backstop: never };
        }

        let now = Timestamp::now();
        let left = Duration::from_nanos(Timestamp::of(end).0.saturating_sub(now.0));

        let margin = (left / 32).clamp(Duration::from_millis(1), Duration::from_millis(50));
        let before = |margin| now.after(left.saturating_sub(margin));
        Deadline {
            terminate: before(margin * 2),
            kill: before(margin),
            backstop: before(margin / 2),
        }
    }
}
