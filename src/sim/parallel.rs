//! Independent runs on many threads.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;

/// Calls `run` with every number of the range, on `jobs` threads.
///
/// `on_result` receives each result on the calling thread, in no fixed order, and returns whether
/// to continue. After `false`, runs in progress still deliver their results. A panic in `run` is
/// propagated.
pub fn run_parallel<T: Send>(
    numbers: std::ops::Range<u64>,
    jobs: usize,
    run: &(dyn Fn(u64) -> T + Sync),
    on_result: &mut dyn FnMut(u64, T) -> bool,
) {
    let (next, stopped) = (AtomicU64::new(numbers.start), AtomicBool::new(false));
    std::thread::scope(|scope| {
        // Bounded, so that few runs begin after a `false`.
        let (sender, receiver) = mpsc::sync_channel(1);
        for _ in 0..jobs.max(1) {
            let (sender, next, stopped, end) = (sender.clone(), &next, &stopped, numbers.end);
            scope.spawn(move || {
                while !stopped.load(Ordering::Relaxed) {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= end || sender.send((number, run(number))).is_err() {
                        break;
                    }
                }
            });
        }
        drop(sender);
        for (number, result) in receiver {
            if !on_result(number, result) {
                stopped.store(true, Ordering::Relaxed);
            }
        }
    });
}
