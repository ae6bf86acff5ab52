//! Real processes to kill, and the driver's part of a step for what is measured without one.

#[path = "../../../tests/support/ports.rs"]
mod ports;
pub mod processes;
pub mod spans;
pub mod systems;
pub mod usage;
pub mod watch;

/// The arguments of a benchmark, or the words of `tried` where `cargo test` runs it.
#[must_use]
pub fn arguments(tried: &str) -> Vec<String> {
    match std::env::args().any(|argument| argument == "--bench") {
        true => std::env::args().skip(1).filter(|argument| argument != "--bench").collect(),
        false => tried.split_whitespace().map(str::to_owned).collect(),
    }
}

/// Where the files that are compiled once more look for the library.
pub(crate) use hustings::{event, message, node, record, types};

pub(crate) mod observer {
    //! What only the driver writes or makes.
    pub(crate) use crate::collective::{CollectiveState, DiskState, MemberState};
    pub(crate) use crate::gauges::{DriverGauges, Gauges};
    pub(crate) use crate::peers::PeerGauges;
    pub(crate) use crate::work::RunningWork;
    pub(crate) use hustings::observer::{ClockOffset, HeartbeatSample, SampleKind};
}

pub(crate) mod clock {
    //! The library's clock is private too. Only what the wall clock shows is asked of it here.
    use std::time::{Duration, SystemTime};

    #[derive(Debug)]
    pub(crate) struct Clock;

    impl Clock {
        pub(crate) fn since_epoch(&self) -> Duration {
            SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
        }
    }
}

#[path = "../../../src/observer/collective.rs"]
#[allow(unreachable_pub, dead_code, reason = "the library's file")]
mod collective;
#[path = "../../../src/observer/gauges.rs"]
#[allow(unreachable_pub, dead_code, reason = "the library's file")]
mod gauges;
#[path = "../../../src/observer/peers.rs"]
#[allow(unreachable_pub, dead_code, reason = "the library's file")]
mod peers;
#[path = "../../../src/observer/work.rs"]
#[allow(unreachable_pub, dead_code, reason = "the library's file")]
mod work;
