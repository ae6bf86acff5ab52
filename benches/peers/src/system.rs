//! What is asked of every system, and the conditions that are the same for all.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// T, the shortest election timeout.
pub const TIMEOUT: Duration = Duration::from_millis(150);
/// One way. The timers of tokio know nothing shorter.
pub const LINK_DELAY: Duration = Duration::from_millis(1);
/// A cluster that has no leader after so long gets none.
pub const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Settings {
    /// As it comes, with what it calls its election timeout at T.
    Defaults,
    /// For the least CPU and memory.
    Cheapest,
    /// For the earliest successor, with three heartbeats in T and no campaign before a silence of T.
    Quickest,
}

/// From the silence of a leader until another is established.
pub struct Failover {
    pub took: Duration,
    pub terms: u64,
}

/// Each measurement begins with a fresh cluster, and panics unless the thing has happened.
pub trait System {
    fn heartbeat_ns(&self, settings: Settings) -> f64;
    fn round_ns(&self, settings: Settings) -> f64;
    fn change_ns(&self, settings: Settings) -> f64;
    fn replica_bytes(&self, settings: Settings) -> f64;
    fn failover(&self, settings: Settings, members: usize) -> Failover;
}

/// How long this thread computes for that.
pub fn cpu_ns(work: impl FnOnce()) -> f64 {
    let before = clock_gettime(ClockId::ThreadCPUTime);
    work();
    let spent = clock_gettime(ClockId::ThreadCPUTime) - before;
    spent.tv_sec as f64 * 1e9 + spent.tv_nsec as f64
}

/// What each replica of such groups of three adds to the resident memory.
pub fn bytes_of_replica<G>(mut group: impl FnMut() -> G) -> f64 {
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

/// A random moment of such a period.
pub fn phase(period: Duration) -> Duration {
    period.mul_f64(rand::random())
}
