//! The clock rates of members.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

/// Nanoseconds that a clock counts in a million true ones.
pub type Rate = u32;

/// The rate of an exact clock.
pub const EXACT: Rate = 1_000_000;
/// Half of what the default timing allows, either way.
const BOUNDED: [Option<Rate>; 3] = [None, Some(995_000), Some(1_005_000)];
/// The member with the slow clock under [`Clocks::Broken`].
pub const SLOW_MEMBER: usize = 0;
/// At these rates, the slow member's lease outlasts the promises of the others.
const SLOW: Rate = 600_000;
const FAST: Rate = 1_300_000;

/// The clocks of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clocks {
    /// Every life uses the machine's clock.
    Real,
    /// Each life's clock is exact, 0.5 % slow or 0.5 % fast.
    Bounded,
    /// Drift far beyond the timing's bound, as a positive control.
    Broken,
}

impl Clocks {
    /// Returns the rate for a member's next life, or `None` for the machine's clock.
    pub fn rate(self, member: usize, random: &mut StdRng) -> Option<Rate> {
        match self {
            Clocks::Real => None,
            Clocks::Bounded => BOUNDED.choose(random).copied().flatten(),
            Clocks::Broken => Some(if member == SLOW_MEMBER { SLOW } else { FAST }),
        }
    }
}
