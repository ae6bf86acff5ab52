//! What processes use, as Linux tells it. All is zero where there is no `/proc`.

use std::fs;
use std::time::{Duration, Instant};

/// What some processes have used together, until a moment.
#[derive(Debug, Clone, Copy)]
pub struct Usage {
    at: Instant,
    cpu: Duration,
    /// How often one of their threads was given a core.
    wake_ups: u64,
    /// What they hold in memory, without their programs, in kB.
    pub resident_kb: u64,
}

impl Usage {
    /// Of the processes with these numbers, until now.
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

    /// Per cent of a core, and wake-ups a second, since then.
    #[must_use]
    pub fn since(&self, earlier: &Usage) -> (f64, f64) {
        let seconds = (self.at - earlier.at).as_secs_f64();
        let cpu = self.cpu.saturating_sub(earlier.cpu).as_secs_f64();
        (cpu / seconds * 100.0, self.wake_ups.saturating_sub(earlier.wake_ups) as f64 / seconds)
    }
}
