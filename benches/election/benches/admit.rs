//! Measures the CPU time of admitting one request and dropping its guard, on 1 and on 8 threads.
//! Beside it stand `Elector::leadership`, which counts no request, and `Leadership::is_valid`.
//!
//! `cargo bench -p hustings-benches --bench admit`

#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

use std::hint::black_box;
use std::time::Duration;

use hustings::jobs::{Admission, Jobs, Requests};
use hustings::transport::memory::MemoryNetwork;
use hustings::{BoxError, Elector, NodeId};
use hustings_benches::processes::percentile;
use rustix::time::{ClockId, clock_gettime};

const CALLS: u32 = 1_000_000;
const ROUNDS: usize = 9;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let member = Elector::builder().cluster("planner").node("a").members(["a"]).volatile();
    let member = member.transport(MemoryNetwork::new(1).transport(&NodeId::new("a")?));
    let elector = member.expect_members(1).start().await?;

    let requests = Requests::with_check(&elector, || async { Ok(()) });
    tokio::spawn(Jobs::new([requests.job()])?.run(elector.campaign().await?));
    let admit = || matches!(black_box(requests.admit()), Admission::Here(_));
    while !admit() {
        tokio::task::yield_now().await;
    }

    let lead = elector.leadership().ok_or("the member does not lead")?;

    println!("| threads | `admit`, p50 of {ROUNDS} | `leadership` | ratio | `is_valid` |");
    println!("|---|---|---|---|---|");
    for threads in [1, 8] {
        let admitted = cpu_time(threads, admit);
        let plain = cpu_time(threads, || black_box(elector.leadership()).is_some());
        let valid = cpu_time(threads, || black_box(lead.is_valid()));
        println!(
            "| {threads} | {admitted:?} | {plain:?} | {:.2} | {valid:?} |",
            admitted.div_duration_f64(plain)
        );
    }
    elector.shutdown().await;
    Ok(())
}

/// Returns the median CPU time of one call, while that many threads make such calls.
fn cpu_time(threads: u32, call: impl Fn() -> bool + Sync) -> Duration {
    let now = || Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).expect("positive");
    let round = |_| {
        let began = now();
        std::thread::scope(|scope| {
            for _ in 0..threads {
                scope.spawn(|| assert!((0..CALLS).all(|_| call()), "a request was refused"));
            }
        });
        (now() - began) / (threads * CALLS)
    };
    percentile((0..ROUNDS).map(round), 50).unwrap_or_default()
}
