//! A blocking timer: a thread sleeps until a deadline that another thread may move.
//!
//! On Linux it is a blocking read of a `CLOCK_BOOTTIME` timerfd, which needs no runtime and fires
//! right after a suspend. Without timerfd it is a condition variable with a timeout, which is late by
//! up to [`TICK`] after a suspend.

#[cfg(target_os = "linux")]
use std::time::Duration;

use super::TICK;
use crate::host::clock;
use crate::host::sync::{Condvar, Mutex, PoisonError};
use crate::raft::types::Time;

/// The longest single sleep: far below any system call's limit, and far above every deadline.
#[cfg(target_os = "linux")]
const SLEEP_MAX: Duration = Duration::from_hours(1);

/// Fires at one deadline on the protocol's clock. One thread waits; any thread may set it.
#[derive(Debug)]
pub(crate) enum Alarm {
    #[cfg(target_os = "linux")]
    Descriptor(std::os::fd::OwnedFd),
    /// The fallback, precise to about a millisecond.
    Condition(Mutex<Time>, Condvar),
}

impl Alarm {
    pub(crate) fn new() -> Alarm {
        #[cfg(target_os = "linux")]
        {
            use rustix::time::{TimerfdClockId, TimerfdFlags};
            match rustix::time::timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::CLOEXEC) {
                Ok(descriptor) => return Alarm::Descriptor(descriptor),
                Err(error) => crate::host::logging::defer(move || {
                    tracing::info!(target: "hustings::driver", %error, "timerfd is unavailable: the watchdog falls back to 1 ms resolution");
                }),
            }
        }
        Alarm::Condition(Mutex::new(Time::NEVER), Condvar::new())
    }

    /// Replaces the deadline. A deadline in the past fires at once.
    pub(crate) fn set(&self, at: Time) {
        match self {
            #[cfg(target_os = "linux")]
            Alarm::Descriptor(descriptor) => {
                let at = at.min(clock::now() + SLEEP_MAX);
                if let Err(error) = super::timer::arm(descriptor, at) {
                    crate::host::logging::defer(move || {
                        tracing::warn!(target: "hustings::driver", %error, "failed to rearm the timerfd");
                    });
                }
            }
            Alarm::Condition(point, condition) => {
                *point.lock() = at;
                condition.notify_all();
            }
        }
    }

    /// Blocks until the alarm fires. May return early, so the caller must check the clock.
    pub(crate) fn wait(&self) {
        match self {
            #[cfg(target_os = "linux")]
            Alarm::Descriptor(descriptor) => {
                if rustix::io::read(descriptor, &mut [0_u8; 8]).is_err() {
                    // Interrupted or failed: sleep, so that the caller's loop does not spin.
                    std::thread::sleep(Duration::from_millis(1));
                }
            }
            Alarm::Condition(point, condition) => wait_for(point, condition, clock::now),
        }
    }
}

/// Blocks until the clock `now` shows the time in `point`.
fn wait_for(point: &Mutex<Time>, changed: &Condvar, now: impl Fn() -> Time) {
    let mut point = point.lock();
    loop {
        let left = point.since(now());
        if left.is_zero() {
            // Each deadline fires once.
            *point = Time::NEVER;
            return;
        }

        point = if *point == Time::NEVER {
            changed.wait(point).unwrap_or_else(PoisonError::into_inner)
        } else {
            changed.wait_timeout(point, left.min(TICK)).unwrap_or_else(PoisonError::into_inner).0
        };
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::sync::{Arc, mpsc};
    use std::time::Duration;

    use super::*;

    fn both() -> [Alarm; 2] {
        [Alarm::new(), Alarm::Condition(Mutex::new(Time::NEVER), Condvar::new())]
    }

    #[test]
    fn an_alarm_does_not_fire_before_its_deadline() {
        for alarm in both() {
            for ms in [0, 1, 5] {
                let at = clock::now() + Duration::from_millis(ms);
                alarm.set(at);
                alarm.wait();
                assert!(clock::now() >= at, "{alarm:?}");
            }
        }
    }

    #[test]
    fn the_fallback_notices_a_deadline_that_passed_while_the_machine_slept() {
        let (rang, rings) = mpsc::channel();
        std::thread::spawn(move || {
            // The machine sleeps for an hour after the first reading of the clock.
            let deadline = Time::ZERO + Duration::from_hours(1);
            let time = Cell::new(Time::ZERO);
            wait_for(&Mutex::new(deadline), &Condvar::new(), || time.replace(deadline));
            rang.send(())
        });
        rings.recv_timeout(Duration::from_mins(1)).expect("it does not wait for another hour");
    }

    #[test]
    fn another_thread_can_move_the_deadline_forward() {
        for alarm in both().map(Arc::new) {
            alarm.set(clock::now() + Duration::from_hours(1));
            let waits = std::thread::spawn({
                let alarm = alarm.clone();
                move || alarm.wait()
            });
            std::thread::sleep(Duration::from_millis(5));
            alarm.set(clock::now() + Duration::from_millis(5));
            waits.join().expect("it rings");
        }
    }
}
