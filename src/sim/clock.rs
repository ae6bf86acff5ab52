//! Simulated clocks that drift from *true time*, the simulator's own clock, which no node can read.

use crate::raft::types::Time;

const MILLION: i128 = 1_000_000;

/// One host's clock: a linear function of true time.
#[derive(Debug, Clone)]
pub(crate) struct Clock {
    true_time: Time,
    reading: Time,
    ppm: i32,
}

impl Clock {
    /// A clock that reads `reading` at `true_time` and runs `ppm` parts per million fast.
    pub(crate) fn new(true_time: Time, reading: Time, ppm: i32) -> Clock {
        Clock { true_time, reading, ppm }
    }

    /// The reading at `true_time`, which must not precede the last change of rate.
    pub(crate) fn read(&self, true_time: Time) -> Time {
        let passed = i128::from(true_time.0.saturating_sub(self.true_time.0));
        let shown = passed * (MILLION + i128::from(self.ppm)) / MILLION;
        Time(self.reading.0.saturating_add(u64::try_from(shown).unwrap_or(u64::MAX)))
    }

    /// The first true time at which the clock shows `reading`.
    pub(crate) fn when(&self, reading: Time) -> Time {
        if reading == Time::NEVER {
            return Time::NEVER;
        }
        let ahead = i128::from(reading.0.saturating_sub(self.reading.0));
        let rate = MILLION + i128::from(self.ppm);
        let passed = (ahead * MILLION + rate - 1) / rate;
        Time(self.true_time.0.saturating_add(u64::try_from(passed).unwrap_or(u64::MAX)))
    }

    /// The drift in parts per million; positive is fast.
    pub(crate) fn ppm(&self) -> i32 {
        self.ppm
    }

    /// Changes the drift from `true_time` on, without a jump in the reading.
    pub(crate) fn set_rate(&mut self, true_time: Time, ppm: i32) {
        self.reading = self.read(true_time);
        self.true_time = true_time;
        self.ppm = ppm;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn when_returns_the_first_true_time_of_a_reading() {
        for ppm in [-10_000, -1, 0, 1, 9_999] {
            let mut clock = Clock::new(Time(7), Time(1_000), ppm);
            clock.set_rate(Time(1_000_007), ppm);
            for reading in [1_100_500, 2_000_000, 123_456_789] {
                let at = clock.when(Time(reading));
                assert!(clock.read(at) >= Time(reading), "{ppm}");
                assert!(clock.read(Time(at.0 - 1)) < Time(reading), "{ppm}");
            }
        }
    }
}
