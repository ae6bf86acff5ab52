//! Pseudo-random numbers in named streams. Each source of faults has its own stream, so that a
//! change to one source does not alter the others.

use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng as _, SeedableRng};

use crate::raft::types::nanos;

/// A stream of random draws that depends on the seed and on its name only.
#[derive(Debug, Clone)]
pub(crate) struct Rng(Xoshiro256PlusPlus);

impl Rng {
    pub(crate) fn stream(seed: u64, name: &str) -> Rng {
        // The FNV-1a hash of the name.
        let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
        for byte in name.bytes() {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
        Rng(Xoshiro256PlusPlus::seed_from_u64(seed ^ hash))
    }

    pub(crate) fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// A number in `0..end`, or 0 if `end` is 0.
    pub(crate) fn below(&mut self, end: u64) -> u64 {
        let product = u128::from(self.next_u64()) * u128::from(end);
        u64::try_from(product >> 64).unwrap_or(0)
    }

    pub(crate) fn index(&mut self, len: usize) -> usize {
        usize::try_from(self.below(len as u64)).unwrap_or(0)
    }

    /// Returns true with this probability. A probability of 0 does not advance the stream.
    pub(crate) fn chance(&mut self, probability: f64) -> bool {
        probability > 0.0 && self.fraction() < probability
    }

    /// A number in `0.0..1.0`.
    pub(crate) fn fraction(&mut self) -> f64 {
        (self.next_u64() >> 11) as f64 / (1u64 << 53) as f64
    }

    /// A duration of `low..high`.
    pub(crate) fn between(&mut self, (low, high): (Duration, Duration)) -> Duration {
        low + Duration::from_nanos(self.below(nanos(high.saturating_sub(low))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A seed in a bug report must mean the same after an update of the generator's crate.
    #[test]
    fn the_first_draws_are_pinned() {
        let mut rng = Rng::stream(1, "links");
        let drawn = [rng.below(1000), rng.below(1000), rng.below(1000)];
        assert_eq!(drawn, [471, 230, 988]);
    }

    #[test]
    fn streams_of_other_names_differ() {
        assert_ne!(Rng::stream(1, "disk").next_u64(), Rng::stream(1, "links").next_u64());
    }
}
