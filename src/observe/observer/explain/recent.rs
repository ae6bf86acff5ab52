//! The observer that keeps the recent elections of each group in memory.
//!
//! It is also a handle: one clone observes, another one is read. It keeps a fixed number of
//! elections per group, and of rounds and answers per election, so that a flapping cluster cannot fill
//! the memory. Omitted rounds and answers are counted.

use std::collections::BTreeMap;

use super::{ElectionSummary, fold};
use crate::host::debug::debug_in_one_line;
use crate::host::sync::{Arc, Mutex, MutexGuard};
use crate::observe::observer::{ElectionTrace, InternalNotice, Notice, Observer};
use crate::raft::event::Event;
use crate::raft::types::{GroupId, Term};

/// The default number of elections that [`Recent`] keeps per group.
pub(crate) const CAPACITY: usize = 16;

/// An observer that keeps summaries of each group's last elections. Clones share their state.
#[derive(Clone)]
pub struct Recent {
    capacity: usize,
    groups: Arc<Mutex<BTreeMap<GroupId, fold::GroupHistory>>>,
    traces: Arc<Mutex<BTreeMap<GroupId, ElectionTrace>>>,
}

debug_in_one_line!(Recent, |it| capacity: it.capacity);

impl Recent {
    /// Keeps `capacity` elections per group, at least one. [`Recent::default`] keeps 16.
    #[must_use]
    pub fn new(capacity: usize) -> Recent {
        Recent { capacity: capacity.max(1), groups: Arc::default(), traces: Arc::default() }
    }

    /// Returns copies of the group's last elections as this node saw them, the oldest first.
    ///
    /// The observers wait while they are copied, which takes some microseconds.
    #[must_use]
    pub fn elections(&self, group: &GroupId) -> Vec<ElectionSummary> {
        self.lock().get(group).map(fold::GroupHistory::elections).unwrap_or_default()
    }

    /// Returns the trace id of the election that made the leader of `term`, if it is exported.
    pub(crate) fn trace_id(&self, group: &GroupId, term: Term) -> Option<String> {
        self.traces.lock().get(group)?.id_in(term)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<GroupId, fold::GroupHistory>> {
        // A panic leaves an incomplete summary at worst.
        self.groups.lock()
    }
}

impl Default for Recent {
    fn default() -> Self {
        Recent::new(CAPACITY)
    }
}

impl Observer for Recent {
    fn observe(&mut self, event: &Event) {
        let capacity = self.capacity;
        let mut groups = self.lock();
        if let Some(group) = groups.get_mut(&event.who.group) {
            return group.apply(event, capacity);
        }
        groups.entry(event.who.group.clone()).or_default().apply(event, capacity);
    }

    fn notice(&mut self, notice: &Notice) {
        if let Notice::Internal(InternalNotice::ElectionTrace(trace)) = notice {
            self.traces.lock().insert(trace.group.clone(), trace.clone());
        }
    }
}
