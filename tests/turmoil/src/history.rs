//! Records the members' work on the simulation's clock. The checks use this history, not the
//! library's own reports.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hustings::event::Event;
use hustings::observer::Observer;

/// The history of one run. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct History(Arc<Mutex<Entries>>);

#[derive(Debug, Default)]
struct Entries {
    works: Vec<Work>,
    lines: Vec<String>,
    /// The current time while [`History::outside`] runs, since turmoil's clock is only readable on
    /// a machine.
    outside: Option<Duration>,
}

/// Work that relied on an exclusive leadership.
#[derive(Debug, Clone, Copy)]
pub struct Work {
    /// The member's index.
    pub member: usize,
    /// The fencing token.
    pub fence: u64,
    /// The start time.
    pub begin: Duration,
    /// The end time, or `None` while the work runs.
    pub end: Option<Duration>,
    /// The last time at which the work found its leadership valid.
    pub act: Duration,
}

/// Work that runs until this is dropped.
#[derive(Debug)]
pub struct Running {
    history: History,
    number: usize,
}

impl History {
    /// Records the start of work.
    #[must_use]
    pub fn begin(&self, member: usize, fence: u64) -> Running {
        let mut entries = self.entries();
        let now = entries.now();
        entries.lines.push(format!("{now:?} member {member} works with fence {fence}"));
        entries.works.push(Work { member, fence, begin: now, end: None, act: now });
        Running { history: self.clone(), number: entries.works.len() - 1 }
    }

    /// Logs and runs an action of the harness, such as a kill.
    pub fn outside<T>(&self, now: Duration, what: &str, happens: impl FnOnce() -> T) -> T {
        {
            let mut entries = self.entries();
            entries.outside = Some(now);
            entries.lines.push(format!("{now:?} ! {what}"));
        }
        let done = happens();
        self.entries().outside = None;
        done
    }

    /// The work that runs now.
    #[must_use]
    pub fn running(&self) -> Vec<Work> {
        self.entries().works.iter().filter(|work| work.end.is_none()).copied().collect()
    }

    /// Returns the number of times that work has started.
    #[must_use]
    pub fn begun(&self) -> usize {
        self.entries().works.len()
    }

    /// Everything that happened, in order.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        self.entries().lines.clone()
    }

    /// Checks that no work overlaps, even after its cancellation (E1), and that fences rise (F1).
    ///
    /// # Errors
    /// Describes the first violation.
    pub fn check(&self) -> Result<(), String> {
        let mut works = self.entries().works.clone();
        works.sort_by_key(|work| (work.begin, work.fence));
        for pair in works.windows(2) {
            let [earlier, later] = pair else { continue };
            if earlier.end.is_none_or(|end| end > later.begin) {
                return Err(format!("E1: two work at once: {earlier:?}, {later:?}"));
            }
            if earlier.fence >= later.fence && earlier.member != later.member {
                return Err(format!("F1: a fence does not rise: {earlier:?}, {later:?}"));
            }
        }
        Ok(())
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Entries {
    fn now(&self) -> Duration {
        self.outside.or_else(turmoil::sim_elapsed).unwrap_or_default()
    }
}

impl Running {
    /// Records that the work found its leadership valid.
    pub fn act(&self) {
        let mut entries = self.history.entries();
        let now = entries.now();
        entries.works[self.number].act = now;
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let mut entries = self.history.entries();
        let now = entries.now();
        let work = &mut entries.works[self.number];
        work.end = Some(now);
        let line = format!("{now:?} member {} ends work with fence {}", work.member, work.fence);
        entries.lines.push(line);
    }
}

impl Observer for History {
    fn observe(&mut self, event: &Event) {
        let mut entries = self.entries();
        let line = format!("{:?} {event}", entries.now());
        entries.lines.push(line);
    }
}
