//! The protocol's monotonic clock, which keeps counting while the machine sleeps.
//!
//! On Linux and macOS, `std::time::Instant` stops during sleep, so a lease measured with it would
//! outlast the followers' lease grants. Each system therefore has its own clock:
//!
//! | system | clock | counts sleep |
//! |---|---|---|
//! | Linux | `CLOCK_BOOTTIME` | yes |
//! | macOS | `CLOCK_MONOTONIC_RAW` | yes, according to Apple's `clock_gettime(3)` |
//! | other Unix systems | `CLOCK_MONOTONIC` | not on all of them |
//! | Windows | `Instant` | yes, according to Microsoft |
//!
//! A hypervisor can stop every clock of a guest: QEMU/KVM does while a virtual machine is paused,
//! including the pause of a migration. A leader whose clock was stopped considers its lease valid
//! until the remainder has run out, or a message tells it otherwise. Only the fencing token
//! protects its writes then.

mod alarm;
#[cfg(feature = "testing")]
mod ambient;
#[cfg(feature = "sim")]
mod rated;
mod threads;
mod timer;

use std::sync::OnceLock;
use std::time::{Duration, Instant, SystemTime};

pub(crate) use alarm::Alarm;
#[cfg(feature = "testing")]
pub(crate) use ambient::set as set_ambient;
#[cfg(feature = "otel-sdk")]
pub(crate) use threads::block_on;
#[cfg(feature = "jobs")]
pub(crate) use threads::spawn_isolated;
#[cfg(feature = "grpc")]
pub(crate) use threads::spawn_lookup;
#[cfg(feature = "otlp")]
pub(crate) use threads::spawn_runtime;
pub(crate) use threads::spawn_thread;
pub(crate) use timer::Timer;

use crate::raft::types::Time;

/// Without timerfd, a wait does not count the time in which the machine sleeps. So it reads the
/// clock at least this often, and notices a deadline that has passed meanwhile.
const TICK: Duration = Duration::from_millis(50);

/// A node's source of time, timers, tasks and randomness: the machine's, or a simulation's.
///
/// Node code uses this and never the global [`now`], so that a simulation can give each node its
/// own clock. Without the feature `testing` it is zero-sized and always uses the machine.
#[derive(Debug, Clone, Default)]
pub(crate) struct Clock {
    #[cfg(feature = "testing")]
    simulated: Option<std::sync::Arc<dyn Simulated>>,
}

/// A boxed task or wait of a simulated node.
#[cfg(feature = "testing")]
pub(crate) type BoxedTask = std::pin::Pin<Box<dyn Future<Output = ()> + Send>>;

/// The interface by which a simulation replaces the machine's clock, randomness, tasks and threads.
#[cfg(feature = "testing")]
pub(crate) trait Simulated: std::fmt::Debug + Send + Sync {
    /// The current time on this node's clock.
    fn now(&self) -> Time;
    /// Returns at `at` of this node's clock, or soon after.
    fn until(&self, at: Time) -> BoxedTask;
    /// The date and time that schedules follow.
    fn date(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + self.now().since(Time::ZERO)
    }
    /// A random number derived from the simulation's seed.
    fn random(&self) -> u64;
    /// Spawns a task on the current simulated thread.
    fn spawn(&self, task: BoxedTask);
    /// Spawns a simulated thread. The tasks that it spawns end with it.
    fn thread(&self, name: &'static str, body: BoxedTask);
    /// Returns once the blocking call that was just made would have returned.
    fn after_blocking_call(&self) -> BoxedTask;
}

/// Returns the wall clock in whole microseconds. While tokio's clock is paused, as in a test, this
/// follows it, and so agrees with the electors of a test cluster.
pub(crate) fn wall() -> SystemTime {
    static ANCHOR: OnceLock<(Instant, SystemTime)> = OnceLock::new();
    let (before, tokio, after) =
        (Instant::now(), tokio::time::Instant::now().into_std(), Instant::now());
    let mut now = SystemTime::now();
    if !(before..=after).contains(&tokio) {
        let (anchor, wall) = *ANCHOR.get_or_init(|| (after, now));
        now = wall + tokio.duration_since(anchor) - anchor.duration_since(tokio);
    }
    let since = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    now - Duration::from_nanos(u64::from(since.subsec_nanos() % 1000))
}

impl Clock {
    #[cfg(feature = "testing")]
    pub(crate) fn simulated(by: std::sync::Arc<dyn Simulated>) -> Clock {
        Clock { simulated: Some(by) }
    }

    /// The clock for objects that belong to no node: that of a test cluster on this thread, or else
    /// the machine's.
    pub(crate) fn ambient() -> Clock {
        Clock {
            #[cfg(feature = "testing")]
            simulated: ambient::get(),
        }
    }

    pub(crate) fn now(&self) -> Time {
        #[cfg(feature = "testing")]
        if let Some(simulated) = &self.simulated {
            return simulated.now();
        }
        now()
    }

    /// A timer for deadlines on this clock. Must be called in a runtime with its I/O and time
    /// drivers enabled.
    pub(crate) fn timer(&self) -> Timer {
        #[cfg(feature = "testing")]
        if let Some(simulated) = &self.simulated {
            return Timer::Simulated(simulated.clone());
        }
        Timer::new()
    }

    /// Whether this is the machine's clock, on which a thread can block.
    pub(crate) fn is_real(&self) -> bool {
        #[cfg(feature = "testing")]
        return self.simulated.is_none();
        #[cfg(not(feature = "testing"))]
        true
    }

    /// The wall clock, as the time since the Unix epoch. In a simulation it equals [`Clock::now`].
    pub(crate) fn since_epoch(&self) -> Duration {
        #[cfg(feature = "testing")]
        if let Some(simulated) = &self.simulated {
            return simulated.now().since(Time::ZERO);
        }
        SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
    }

    /// The date and time that schedules follow. It may step, and a test cluster can set it.
    pub(crate) fn date(&self) -> SystemTime {
        #[cfg(feature = "testing")]
        if let Some(simulated) = &self.simulated {
            return simulated.date();
        }
        SystemTime::now()
    }

    /// The wall clock, to compare with that of another member. A simulated node has none: its
    /// clock begins anywhere and drifts on purpose.
    pub(crate) fn comparable_wall(&self) -> Option<Duration> {
        #[cfg(feature = "testing")]
        if self.simulated.is_some() {
            return None;
        }
        Some(self.since_epoch())
    }

    pub(crate) fn random(&self) -> u64 {
        #[cfg(feature = "testing")]
        if let Some(simulated) = &self.simulated {
            return simulated.random();
        }
        rand::random()
    }
}

/// Returns the time on the monotonic clock that measures leases and timeouts: `CLOCK_BOOTTIME` on
/// Linux, `CLOCK_MONOTONIC_RAW` on macOS, and `CLOCK_MONOTONIC` on other Unix systems.
#[must_use]
#[cfg(all(unix, not(target_os = "macos")))]
pub fn now() -> Time {
    #[cfg(target_os = "linux")]
    let clock = rustix::time::ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = rustix::time::ClockId::Monotonic;

    let now = rustix::time::clock_gettime(clock);
    let seconds = u64::try_from(now.tv_sec).unwrap_or(0);
    let nanos = u32::try_from(now.tv_nsec).unwrap_or(0);
    Time::ZERO + Duration::new(seconds, nanos)
}

/// Returns the time on the monotonic clock that measures leases and timeouts: `CLOCK_MONOTONIC_RAW`.
#[must_use]
#[cfg(target_os = "macos")]
pub fn now() -> Time {
    // macOS computes `CLOCK_MONOTONIC` from the wall clock, so it can step while the date is set.
    let clock = nix::time::ClockId::from_raw(nix::libc::CLOCK_MONOTONIC_RAW);
    Time::ZERO + Duration::from(clock.now().expect("macOS has this clock since 10.12"))
}

/// Returns the time on the monotonic clock that measures leases and timeouts, based on `Instant`.
#[must_use]
#[cfg(not(unix))]
pub fn now() -> Time {
    static ORIGIN: OnceLock<Instant> = OnceLock::new();
    Time(1) + ORIGIN.get_or_init(Instant::now).elapsed()
}

/// A paired reading of the wall clock and the monotonic clock, to convert a [`Time`] to a date.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Anchor {
    /// The wall clock.
    pub wall: SystemTime,
    /// The protocol's clock at that moment.
    pub at: Time,
}

impl Anchor {
    /// Reads the wall clock and the library's monotonic clock, and returns the pair of readings.
    #[must_use]
    pub fn now() -> Anchor {
        Anchor { wall: SystemTime::now(), at: now() }
    }

    /// Converts `at`, a reading of the library's monotonic clock, to wall-clock time.
    #[must_use]
    pub fn wall(&self, at: Time) -> SystemTime {
        if at >= self.at {
            self.wall.checked_add(at.since(self.at)).unwrap_or(self.wall)
        } else {
            self.wall.checked_sub(self.at.since(at)).unwrap_or(SystemTime::UNIX_EPOCH)
        }
    }
}
