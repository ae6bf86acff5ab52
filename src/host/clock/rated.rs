//! A clock that runs faster or slower than the machine's, to test clock drift with real members.

use std::sync::Arc;

use super::{BoxedTask, Clock, Simulated, Timer};
use crate::raft::types::Time;

const MILLION: u128 = 1_000_000;

/// Scales the machine's clock. Timers, tasks and threads are real.
#[derive(Debug)]
pub(super) struct ScaledClock {
    /// The time at which this clock and the machine's agree.
    origin: Time,
    /// The nanoseconds that this clock counts per million real ones.
    rate: u128,
}

impl Clock {
    /// A clock that counts `rate` nanoseconds (at least 1) per million real ones.
    pub(crate) fn rated(rate: u32) -> Clock {
        Clock::simulated(Arc::new(ScaledClock {
            origin: super::now(),
            rate: u128::from(rate.max(1)),
        }))
    }
}

impl ScaledClock {
    fn scaled(&self, real: Time) -> Time {
        let passed = u128::from(real.0.saturating_sub(self.origin.0)) * self.rate / MILLION;
        Time(self.origin.0.saturating_add(u64::try_from(passed).unwrap_or(u64::MAX)))
    }

    /// The first real time at which this clock reads `at`.
    fn real(&self, at: Time) -> Time {
        let passes = (u128::from(at.0.saturating_sub(self.origin.0)) * MILLION).div_ceil(self.rate);
        Time(self.origin.0.saturating_add(u64::try_from(passes).unwrap_or(u64::MAX)))
    }
}

impl Simulated for ScaledClock {
    fn now(&self) -> Time {
        self.scaled(super::now())
    }

    fn until(&self, at: Time) -> BoxedTask {
        let real = if at == Time::NEVER { at } else { self.real(at) };
        Box::pin(async move { Timer::new().until(real).await })
    }

    fn random(&self) -> u64 {
        rand::random()
    }

    fn spawn(&self, task: BoxedTask) {
        tokio::spawn(task);
    }

    fn thread(&self, name: &'static str, body: BoxedTask) {
        // Give the thread a runtime: waiting on this clock needs tokio's timer.
        if let Err(error) = Clock::default().runtime(name, body) {
            tracing::error!(target: "hustings::driver", %error, "failed to start the thread {name}");
        }
    }

    /// Returns at once. Only virtual time needs a wait here for the duration of a blocking call.
    fn after_blocking_call(&self) -> BoxedTask {
        Box::pin(std::future::ready(()))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn real_is_the_first_instant_with_that_scaled_time() {
        for rate in [1, 500_000, 995_000, 1_000_000, 1_005_000, 3_000_000] {
            let clock = ScaledClock { origin: Time(7), rate };
            for at in [7, 8, 1_000, 150_000_007].map(Time) {
                let real = clock.real(at);
                assert!(clock.scaled(real) >= at, "{rate} {at:?}");
                assert!(real == Time(7) || clock.scaled(Time(real.0 - 1)) < at, "{rate} {at:?}");
            }
        }
        assert_eq!(
            ScaledClock { origin: Time(0), rate: 995_000 }.scaled(Time(1_000_000)),
            Time(995_000)
        );
    }

    #[tokio::test]
    async fn a_slow_clock_takes_longer() {
        let (clock, begin) = (Clock::rated(250_000), crate::host::clock::now());
        clock.sleep(Duration::from_millis(5)).await;
        assert!(crate::host::clock::now().since(begin) >= Duration::from_millis(20));
    }
}
