//! The network and CPU conditions of an endurance run.

use std::time::Duration;

/// The network and CPU conditions of an [`endure`](super::endure) run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Surroundings {
    /// Messages take 50 to 100 us.
    Loopback,
    /// A round trip takes 15 to 25 ms, and 1 % of all messages are lost.
    Region,
    /// A round trip takes 80 ms, and 3 % of all messages are lost. About every 20 s, round trips
    /// take 150 ms longer for 300 ms.
    Continent,
    /// As `Loopback`, but in 80 % of all 100 ms periods each process is stalled for 5 to 60 ms.
    Throttled,
    /// Each of the other four conditions in turn, for ten minutes each.
    Changing,
}

impl Surroundings {
    /// All network and CPU conditions, to run each in turn.
    pub const ALL: [Surroundings; 5] = [
        Surroundings::Loopback,
        Surroundings::Region,
        Surroundings::Continent,
        Surroundings::Throttled,
        Surroundings::Changing,
    ];

    /// The conditions in effect after `passed`.
    pub(super) fn after(self, passed: Duration) -> Surroundings {
        const STAY: u64 = 600;
        match self {
            Surroundings::Changing => {
                Surroundings::ALL[usize::try_from(passed.as_secs() / STAY % 4).unwrap_or(0)]
            }
            same => same,
        }
    }
}
