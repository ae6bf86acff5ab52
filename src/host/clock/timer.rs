//! An async timer for deadlines on the protocol's clock.
//!
//! On Linux it is a `CLOCK_BOOTTIME` timerfd, because tokio's timer has 1 ms ticks and stops during
//! suspend. Without timerfd it is tokio's sleep, late by about 1 ms, or by [`TICK`] after a suspend.

use super::TICK;
use crate::host::clock;
use crate::raft::types::Time;

/// Waits for one deadline at a time.
#[derive(Debug)]
pub(crate) enum Timer {
    #[cfg(target_os = "linux")]
    Descriptor(descriptor::Descriptor),
    /// The fallback, precise to a millisecond.
    Sleep,
    #[cfg(feature = "testing")]
    Simulated(std::sync::Arc<dyn super::Simulated>),
}

impl Timer {
    /// Must be called in a runtime with its I/O and time drivers enabled.
    pub(super) fn new() -> Timer {
        #[cfg(target_os = "linux")]
        match descriptor::Descriptor::new() {
            Ok(descriptor) => return Timer::Descriptor(descriptor),
            Err(error) => log("timerfd is unavailable: timers fall back to 1 ms resolution", error),
        }
        Timer::Sleep
    }

    /// Returns at `at` or soon after. Cancel-safe.
    pub(crate) async fn until(&mut self, at: Time) {
        #[cfg(feature = "testing")]
        if let Timer::Simulated(simulated) = self {
            return simulated.until(at).await;
        }
        if at == Time::NEVER {
            return std::future::pending().await;
        }

        #[cfg(target_os = "linux")]
        if let Timer::Descriptor(descriptor) = self {
            match descriptor.until(at).await {
                Ok(()) => return,
                Err(error) => {
                    log("the timerfd failed: timers fall back to 1 ms resolution", error);
                    *self = Timer::Sleep;
                }
            }
        }
        sleep_until(at, clock::now).await;
    }
}

/// Sleeps on tokio's clock until the clock `now` shows `at`.
async fn sleep_until(at: Time, now: impl Fn() -> Time) {
    loop {
        let left = at.since(now());
        if left.is_zero() {
            return;
        }
        tokio::time::sleep(left.min(TICK)).await;
    }
}

#[cfg(target_os = "linux")]
fn log(message: &'static str, error: std::io::Error) {
    crate::host::logging::defer(
        move || tracing::warn!(target: "hustings::driver", %error, "{message}"),
    );
}

#[cfg(target_os = "linux")]
pub(super) use descriptor::arm;

#[cfg(target_os = "linux")]
mod descriptor {
    use std::io;
    use std::os::fd::AsFd;

    use rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};
    use tokio::net::unix::pipe;

    use crate::host::clock;
    use crate::raft::types::Time;

    /// A timerfd and the deadline that it is armed for. It is wrapped in tokio's pipe type, because
    /// `AsyncFd` would need `unsafe`.
    #[derive(Debug)]
    pub(crate) struct Descriptor {
        fd: pipe::Receiver,
        armed: Option<Time>,
    }

    impl Descriptor {
        pub(super) fn new() -> io::Result<Descriptor> {
            let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
            let fd = rustix::time::timerfd_create(TimerfdClockId::Boottime, flags)?;
            Ok(Descriptor { fd: pipe::Receiver::from_owned_fd_unchecked(fd)?, armed: None })
        }

        pub(super) async fn until(&mut self, at: Time) -> io::Result<()> {
            while clock::now() < at {
                // Rearm even if the deadline has only moved later: letting the old one wake the
                // thread costs a hundred times more than this call.
                if self.armed != Some(at) {
                    arm(self.fd.as_fd(), at)?;
                    self.armed = Some(at);
                }
                self.fd.readable().await?;
                // Clear tokio's readiness without a read: rearming resets the timerfd.
                let _ = self.fd.try_io(|| io::Result::<()>::Err(io::ErrorKind::WouldBlock.into()));
            }
            Ok(())
        }
    }

    /// Arms a timerfd for an absolute time. A time in the past fires at once.
    pub(in crate::host::clock) fn arm(descriptor: impl AsFd, at: Time) -> io::Result<()> {
        // A time of zero would disarm the timerfd.
        let at_least = at.0.max(1);
        let value = Timespec {
            tv_sec: i64::try_from(at_least / 1_000_000_000).unwrap_or(i64::MAX),
            tv_nsec: i64::try_from(at_least % 1_000_000_000).unwrap_or(0),
        };
        let spec = Itimerspec { it_interval: Timespec { tv_sec: 0, tv_nsec: 0 }, it_value: value };
        rustix::time::timerfd_settime(descriptor, TimerfdTimerFlags::ABSTIME, &spec)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_fallback_notices_a_deadline_that_passed_while_the_machine_slept() {
        let (began, sleeps_at) = (tokio::time::Instant::now(), Duration::from_millis(120));
        let now = || match began.elapsed() {
            awake if awake < sleeps_at => Time::ZERO + awake,
            awake => Time::ZERO + awake + Duration::from_hours(1),
        };

        sleep_until(Time::ZERO + Duration::from_millis(2600), now).await;
        assert!((sleeps_at..=sleeps_at + TICK).contains(&began.elapsed()), "{:?}", began.elapsed());
    }

    #[tokio::test]
    async fn a_timer_does_not_fire_before_its_deadline() {
        let mut timer = Timer::new();
        for ms in [0, 1, 3] {
            let at = clock::now() + Duration::from_millis(ms);
            timer.until(at).await;
            assert!(clock::now() >= at);
        }
    }

    #[tokio::test]
    async fn a_new_deadline_replaces_the_old_one() {
        let mut timer = Timer::new();
        let far = clock::now() + Duration::from_hours(1);
        tokio::select! {
            biased;
            () = timer.until(far) => panic!("an hour has not passed"),
            () = tokio::task::yield_now() => {}
        }
        let near = clock::now() + Duration::from_millis(2);
        timer.until(near).await;
        assert!(clock::now() >= near && clock::now() < far);
    }

    #[tokio::test]
    async fn a_deadline_of_never_does_not_fire() {
        let mut timer = Timer::new();
        tokio::select! {
            () = timer.until(Time::NEVER) => panic!("never came"),
            () = tokio::time::sleep(Duration::from_millis(5)) => {}
        }
    }
}
