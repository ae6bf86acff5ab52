//! Logging that a slow, stuck or closed reader cannot block. Lines wait in a bounded queue; those
//! that do not fit, or cannot be written, are counted and reported.
//!
//! This module is public for the `hustings` command only, and not part of the API.

use std::collections::{BTreeSet, VecDeque};
use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tracing::subscriber::NoSubscriber;

use crate::host::sync::{Condvar, Mutex, MutexGuard, PoisonError};

pub use crate::host::secrets::{Secrets, without_passwords};
pub use crate::raft::types::passwords::address_without_password;

const QUEUE_BYTES_MAX: usize = 1 << 20;
/// The nominal size of a deferred call, for the queue's limit.
const CALL_BYTES: usize = 1024;
/// The time that a caller waits for its own line. This keeps a working log in order with the
/// caller's other output, and saves the line if the process exits next.
const LINE_WAIT: Duration = Duration::from_millis(20);
/// The time that [`flush`] waits for each queue.
const FLUSH_WAIT: Duration = Duration::from_secs(1);

/// Calls of the application's `tracing` subscriber, which may block.
static CALLS: Queue = Queue::new("hustings-log");
static STDERR: Queue = Queue::new("hustings-stderr");
static DROPPED: AtomicU64 = AtomicU64::new(0);
static REPORTED: AtomicU64 = AtomicU64::new(0);

/// Logs a line on another thread, with the caller's subscriber. Never waits.
pub(crate) fn defer(line: impl FnOnce() + Send + 'static) {
    CALLS.push(call(line), Duration::ZERO);
}

/// Like [`defer`], for the application's own tasks: waits briefly unless the log is behind.
pub(crate) fn log_and_wait(line: impl FnOnce() + Send + 'static) {
    CALLS.push(call(line), LINE_WAIT);
}

/// Warns of a mistake in the set-up. The application may not have installed its subscriber yet, and
/// the warning then goes to standard error, once.
pub(crate) fn warn_at_start(warning: &str) {
    let warning = without_passwords(warning);
    if tracing::dispatcher::get_default(tracing::Dispatch::is::<NoSubscriber>) {
        static WRITTEN: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
        if WRITTEN.lock().insert(warning.clone()) {
            let _ = writeln!(io::stderr(), "hustings: warning: {warning}");
        }
    } else {
        tracing::warn!(target: "hustings::election", "{warning}");
    }
}

fn call(line: impl FnOnce() + Send + 'static) -> Entry {
    let subscriber = tracing::dispatcher::get_default(Clone::clone);
    let write = move || {
        let log = || tracing::dispatcher::with_default(&subscriber, line);
        catch_unwind(AssertUnwindSafe(log)).is_ok()
    };
    Entry { bytes: CALL_BYTES, write: Box::new(write) }
}

pub(crate) fn lines_dropped() -> u64 {
    DROPPED.load(Ordering::Relaxed)
}

/// Waits up to two seconds for queued log lines to be written. Call it before the process exits.
pub fn flush() {
    for queue in [&CALLS, &STDERR] {
        queue.flush();
    }
}

/// A buffer for one line of standard error. Dropping it queues the line for a writer thread.
#[derive(Debug)]
pub struct StderrLine {
    bytes: Vec<u8>,
    wait: Duration,
}

impl StderrLine {
    /// Returns an empty line whose drop queues it without waiting for the write.
    #[must_use]
    pub fn deferred() -> StderrLine {
        StderrLine { bytes: Vec::new(), wait: Duration::ZERO }
    }

    /// A line whose drop waits briefly, unless the log is behind.
    #[cfg(feature = "otlp")]
    pub(crate) fn prompt() -> StderrLine {
        StderrLine { bytes: Vec::new(), wait: LINE_WAIT }
    }
}

impl Write for StderrLine {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for StderrLine {
    fn drop(&mut self) {
        let line = std::mem::take(&mut self.bytes);
        let bytes = line.len();
        let write = Box::new(move || io::stderr().write_all(&line).is_ok());
        STDERR.push(Entry { bytes, write }, self.wait);
    }
}

struct Entry {
    bytes: usize,
    /// Returns whether the line was written.
    write: Box<dyn FnOnce() -> bool + Send>,
}

/// Lines, and the thread that writes them. The thread starts with the first line.
struct Queue {
    thread_name: &'static str,
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    entries: VecDeque<Entry>,
    /// Includes the entry that is being written.
    bytes: usize,
    has_thread: bool,
}

impl Queue {
    const fn new(thread_name: &'static str) -> Queue {
        let state = State { entries: VecDeque::new(), bytes: 0, has_thread: false };
        Queue { thread_name, state: Mutex::new(state), changed: Condvar::new() }
    }

    fn push(&'static self, entry: Entry, wait: Duration) {
        let mut state = self.state.lock();
        if !state.has_thread {
            let thread = std::thread::Builder::new().name(self.thread_name.into());
            state.has_thread = thread.spawn(|| self.write_all()).is_ok();
        }
        let is_behind = state.bytes > 0;
        if is_behind && state.bytes + entry.bytes > QUEUE_BYTES_MAX {
            DROPPED.fetch_add(1, Ordering::Relaxed);
            return;
        }
        state.bytes += entry.bytes;
        state.entries.push_back(entry);
        self.changed.notify_all();
        if state.has_thread && !is_behind && !wait.is_zero() {
            self.wait_until_empty(state, wait);
        }
    }

    fn flush(&self) {
        let mut state = self.state.lock();
        if state.has_thread {
            return self.wait_until_empty(state, FLUSH_WAIT);
        }

        // The system has refused the thread. These lines may be the only ones that say so.
        let entries = std::mem::take(&mut state.entries);
        state.bytes = 0;
        drop(state);
        for Entry { write, .. } in entries {
            write();
        }
    }

    fn wait_until_empty(&self, state: MutexGuard<'_, State>, limit: Duration) {
        drop(self.changed.wait_timeout_while(state, limit, |state| state.bytes > 0));
    }

    fn write_all(&self) {
        loop {
            let waited =
                self.changed.wait_while(self.state.lock(), |state| state.entries.is_empty());
            let entry = waited.unwrap_or_else(PoisonError::into_inner).entries.pop_front();
            let Some(Entry { bytes, write }) = entry else { continue };
            if !write() {
                DROPPED.fetch_add(1, Ordering::Relaxed);
            } else if self.state.lock().entries.is_empty() {
                report_drops();
            }
            self.state.lock().bytes -= bytes;
            self.changed.notify_all();
        }
    }
}

fn report_drops() {
    let dropped = lines_dropped();
    let lines = dropped.saturating_sub(REPORTED.fetch_max(dropped, Ordering::Relaxed));
    if lines > 0 {
        let _ = catch_unwind(|| {
            tracing::warn!(target: "hustings::driver", lines, "log lines were dropped, because the log was blocked or closed");
        });
    }
}
