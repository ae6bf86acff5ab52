//! Reads the CPU and memory usage of processes from Linux's `/proc`. Without it, all values are
//! zero.

use std::fs;
use std::time::{Duration, Instant};

/// A snapshot of the combined usage of several processes.
#[derive(Debug, Clone, Copy)]
pub struct Usage {
    at: Instant,
    cpu: Duration,
    /// The number of times that one of their threads was scheduled.
    wake_ups: u64,
    /// Resident anonymous memory, which excludes the executables, in kB.
    pub resident_kb: u64,
}

impl Usage {
    /// Takes a snapshot of the processes with these ids.
    pub fn of(processes: impl IntoIterator<Item = u32>) -> Usage {
        let at = Instant::now();
        let mut usage = Usage { at, cpu: Duration::ZERO, wake_ups: 0, resident_kb: 0 };
        let number = |text: &str, at| {
            text.split_whitespace().nth(at).and_then(|word| word.parse().ok()).unwrap_or(0)
        };

        for process in processes {
            for thread in
                fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten()
            {
                // The fields are CPU time, time spent waiting to run, and the number of time
                // slices.
                let counts =
                    fs::read_to_string(thread.path().join("schedstat")).unwrap_or_default();
                usage.cpu += Duration::from_nanos(number(&counts, 0));
                usage.wake_ups += number(&counts, 2);
            }

            let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
            usage.resident_kb += number(status.split("RssAnon:").nth(1).unwrap_or_default(), 0);
        }
        usage
    }

    /// Returns the CPU usage in per cent of a core, and the wake-ups a second, since `earlier`.
    #[must_use]
    pub fn since(&self, earlier: &Usage) -> (f64, f64) {
        let seconds = (self.at - earlier.at).as_secs_f64();
        let cpu = self.cpu.saturating_sub(earlier.cpu).as_secs_f64();
        (cpu / seconds * 100.0, self.wake_ups.saturating_sub(earlier.wake_ups) as f64 / seconds)
    }
}
