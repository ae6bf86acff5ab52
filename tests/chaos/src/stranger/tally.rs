//! A stranger's counters. It prints them periodically, because it ends by being killed.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hustings::message::{CallError, Reply, Verdict};

const PRINT_INTERVAL: Duration = Duration::from_millis(250);
const PREFIX: &str = "tally ";

/// The counts of a stranger's attempts and their outcomes.
#[derive(Debug, Default)]
pub struct Tally {
    /// Connections, or requests.
    pub made: AtomicU64,
    /// Those that were answered.
    pub answered: AtomicU64,
    /// Those that were granted what they asked.
    pub granted: AtomicU64,
    /// Those that a member has ended, or that failed.
    pub ended: AtomicU64,
}

/// A snapshot of a [`Tally`]: made, answered, granted, ended.
pub type Counts = [u64; 4];

impl Tally {
    /// Returns a new tally, and starts the thread that prints it.
    pub fn start_reporting() -> Arc<Tally> {
        let tally = Arc::<Tally>::default();
        let shared = tally.clone();
        std::thread::spawn(move || {
            loop {
                let Tally { made, answered, granted, ended } = &*shared;
                let [made, answered, granted, ended] =
                    [made, answered, granted, ended].map(|count| count.load(Ordering::Relaxed));
                println!("{PREFIX}{made} {answered} {granted} {ended}");
                std::thread::sleep(PRINT_INTERVAL);
            }
        });
        tally
    }

    /// Increments the selected counter.
    pub fn add(&self, count: impl Fn(&Tally) -> &AtomicU64) {
        count(self).fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a request and its outcome.
    pub fn note(&self, answer: &Result<Reply, CallError>) {
        self.add(|tally| &tally.made);
        match answer {
            Ok(reply) => {
                self.add(|tally| &tally.answered);
                if reply.verdict == Verdict::Granted {
                    self.add(|tally| &tally.granted);
                }
            }
            Err(_) => self.add(|tally| &tally.ended),
        }
    }
}

/// Reads the latest counts from a stranger's output file.
pub fn read(output: &Path) -> Option<Counts> {
    let text = std::fs::read_to_string(output).ok()?;
    text.lines().rev().filter_map(|line| line.strip_prefix(PREFIX)).find_map(|line| {
        let counts: Vec<u64> = line.split(' ').filter_map(|count| count.parse().ok()).collect();
        counts.try_into().ok()
    })
}
