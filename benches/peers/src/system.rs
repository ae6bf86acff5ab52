//! The measurements that each system implements, and the conditions that they share.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// T, the shortest election timeout.
pub const TIMEOUT: Duration = Duration::from_millis(150);
/// The one-way delay of a message. tokio's timers have no finer resolution.
pub const LINK_DELAY: Duration = Duration::from_millis(1);
/// The virtual time after which a cluster without a leader fails the benchmark.
pub const ELECTION_LIMIT: Duration = Duration::from_mins(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Settings {
    /// The library's defaults, with its election timeout set to T.
    Defaults,
    /// For the least CPU and memory.
    Cheapest,
    /// For the earliest successor, with three heartbeats in T and no campaign before a silence of T.
    Quickest,
}

/// The time and the terms from a leader's silence until its successor is established.
pub struct Failover {
    pub took: Duration,
    pub terms: u64,
}

/// A library under test. Each measurement uses a fresh cluster, and asserts that the measured
/// operation really happened.
pub trait System {
    /// CPU time for a follower to handle one heartbeat.
    fn heartbeat_ns(&self, settings: Settings) -> f64;
    /// CPU time of one heartbeat interval in a cluster of three.
    fn round_ns(&self, settings: Settings) -> f64;
    /// CPU time of a requested change of leader.
    fn change_ns(&self, settings: Settings) -> f64;
    /// Resident memory of one replica.
    fn replica_bytes(&self, settings: Settings) -> f64;
    /// Silences the leader, and measures the failover in virtual time.
    fn failover(&self, settings: Settings, members: usize) -> Failover;
}

/// Returns the CPU time that this thread spends on `work`.
pub fn cpu_ns(work: impl FnOnce()) -> f64 {
    let before = clock_gettime(ClockId::ThreadCPUTime);
    work();
    let spent = clock_gettime(ClockId::ThreadCPUTime) - before;
    spent.tv_sec as f64 * 1e9 + spent.tv_nsec as f64
}

/// Returns the resident memory per replica. `group` creates a cluster of three.
pub fn bytes_per_replica<G>(mut group: impl FnMut() -> G) -> f64 {
    const GROUPS: usize = 300;
    let _first = group();
    let before = resident_bytes();
    let _groups: Vec<G> = std::hint::black_box((0..GROUPS).map(|_| group()).collect());
    (resident_bytes() - before) / (3 * GROUPS) as f64
}

fn resident_bytes() -> f64 {
    let memory = std::fs::read_to_string("/proc/self/smaps_rollup").expect("this is Linux");
    let kibibytes = memory.split_whitespace().skip_while(|word| *word != "Anonymous:").nth(1);
    1024.0 * kibibytes.and_then(|word| word.parse::<f64>().ok()).expect("a number")
}

/// Returns a random offset within `period`.
pub fn random_phase(period: Duration) -> Duration {
    period.mul_f64(rand::random())
}
