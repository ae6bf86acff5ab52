//! Electors in virtual time: their threads are tasks of the test's runtime, whose clock is paused.
//!
//! Unlike `hustings::testing::TestCluster`, this runs no work by itself and accepts any builder. The
//! first member pauses the clock, so a test needs only `#[tokio::test]`, with its single thread.
//! Without the features `sim` and `grpc`, the same tests run on real threads in real time.
//!
//! Virtual time never stalls, so these members have short leases, which take fewer steps to run out.
//!
//! Tests stay in real time if they block a thread, compare wall clocks, or read a metric that is an
//! age: those metrics use the machine's clock.

use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{Elector, ElectorBuilder};
use hustings::transport::memory::MemoryNetwork;

use super::electors;

#[cfg(all(feature = "sim", feature = "grpc"))]
pub mod machine;
#[cfg(all(feature = "sim", feature = "grpc"))]
pub use machine::apply;

#[cfg(not(all(feature = "sim", feature = "grpc")))]
pub fn apply(builder: ElectorBuilder) -> ElectorBuilder {
    builder
}

/// A lease of 1.2 s, for tests that need more room than the 300 ms of [`builder`].
pub fn timing() -> Timing {
    Timing::of(Duration::from_millis(400))
}

fn with_short_lease(builder: ElectorBuilder) -> ElectorBuilder {
    apply(builder).timing(Timing::of(Duration::from_millis(100)))
}

pub fn builder(network: &MemoryNetwork, size: usize, at: usize) -> ElectorBuilder {
    with_short_lease(electors::builder(network, size, at))
}

pub async fn members(network: &MemoryNetwork, size: usize) -> Vec<Elector> {
    members_with(network, size, |_, builder| builder).await
}

pub async fn members_with(
    network: &MemoryNetwork,
    size: usize,
    change: impl Fn(usize, ElectorBuilder) -> ElectorBuilder,
) -> Vec<Elector> {
    electors::members_with(network, size, |at, builder| change(at, with_short_lease(builder))).await
}

/// Starts the only member of a cluster.
pub async fn single(change: impl FnOnce(ElectorBuilder) -> ElectorBuilder) -> Elector {
    change(builder(&MemoryNetwork::new(1), 1, 0)).start().await.expect("an elector starts")
}
