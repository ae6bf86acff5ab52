//! Remembers the PostgreSQL resources that an attempt or a run of the work has *entered* (fenced
//! once exclusively), so later transactions can share the lock. Names blockers in timeout errors.

use std::collections::{HashMap, HashSet};
use std::error::Error;
use std::iter::successors;
use std::time::Duration;

use super::fenced_databases::FencedDatabases;
use crate::host::sync::{Mutex, MutexGuard};
use crate::observe::work_state::WorkFailure;
use crate::raft::types::Time;

/// At this size `entered` is cleared, which only makes the work enter its fences again.
const ENTERED_MAX: usize = 10_000;
/// How long `blockers` is trusted. Later, those database sessions may be doing something else.
const BLOCKERS_LIFETIME: Duration = Duration::from_secs(30);
const ERROR_CHAIN_MAX: usize = 16;
/// PostgreSQL's codes for `statement_timeout` and `lock_timeout`.
const TIMED_OUT: [&str; 2] = ["57014", "55P03"];

#[derive(Debug, Default)]
pub(crate) struct Fences {
    state: Mutex<State>,
    databases: Mutex<FencedDatabases>,
}

#[derive(Debug, Default)]
struct State {
    entered: HashMap<String, Option<FenceKey>>,
    entering: HashSet<String>,
    /// When an entry last found *blockers* (sessions with old row locks), and `blocker.sql`'s text.
    blockers: Option<(Time, String)>,
}

/// Where a resource was last fenced, which is all that the fence's short path needs to know.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FenceKey {
    /// The id of the table `raft_fence`.
    pub(crate) table: u64,
    /// The hash from which the advisory locks follow.
    pub(crate) key: i64,
}

pub(crate) enum FenceEntry<'a> {
    Done,
    /// Another transaction is entering.
    InProgress,
    Begun(Entering<'a>),
}

/// An entry in progress. If it is dropped without `complete`, the next transaction enters.
pub(crate) struct Entering<'a> {
    fences: &'a Fences,
    resource: &'a str,
}

impl Fences {
    pub(crate) fn begin_entry<'a>(&'a self, resource: &'a str) -> FenceEntry<'a> {
        let mut state = self.state.lock();
        if state.entered.contains_key(resource) {
            FenceEntry::Done
        } else if state.entering.insert(resource.to_owned()) {
            FenceEntry::Begun(Entering { fences: self, resource })
        } else {
            FenceEntry::InProgress
        }
    }

    pub(crate) fn key_of(&self, resource: &str) -> Option<FenceKey> {
        *self.state.lock().entered.get(resource)?
    }

    /// Has no effect until the resource is entered.
    pub(crate) fn record_key(&self, resource: &str, key: FenceKey) {
        if let Some(known) = self.state.lock().entered.get_mut(resource) {
            *known = Some(key);
        }
    }

    pub(crate) fn databases(&self) -> MutexGuard<'_, FencedDatabases> {
        self.databases.lock()
    }

    /// Describes the sessions that were the likeliest to block the work when it entered a fence.
    #[cfg(feature = "jobs")]
    pub(crate) fn likeliest_blockers(&self) -> Option<String> {
        const NAMED_MAX: usize = 3;

        let state = self.state.lock();
        let (_, lines) = state.blockers.as_ref()?;
        let mut found: Vec<&str> = Vec::new();
        for (_, description) in lines.lines().filter_map(|line| line.split_once('\t')) {
            if !found.contains(&description) && found.len() < NAMED_MAX {
                found.push(description);
            }
        }

        // With several, the culprit is unknown, so drop each second sentence: the advice to end it.
        if found.len() > 1 {
            found = found.iter().filter_map(|it| it.split(". ").next()).collect();
        }
        (!found.is_empty()).then(|| found.join("; "))
    }

    /// Stores lines of a table name, a tab and its blocker. Returns `true` on the first call.
    pub(crate) fn record_blockers(&self, now: Time, lines: String) -> bool {
        self.state.lock().blockers.replace((now, lines)).is_none()
    }

    /// Converts an error of the work. If a statement has timed out on a table in `blockers`, the
    /// text also names the database session that held the locks.
    pub(crate) fn failure(&self, now: Time, error: &(dyn Error + 'static)) -> WorkFailure {
        let failure = WorkFailure::with_causes(error);
        let blockers = self.state.lock().blockers.clone();
        let Some((_, lines)) = blockers.filter(|(at, _)| now.since(*at) < BLOCKERS_LIFETIME) else {
            return failure;
        };

        // Database clients show the server's error code and context only in `Debug` output.
        let chain = successors(Some(error), |error| (*error).source()).take(ERROR_CHAIN_MAX);
        let details = format!("{:?}", Vec::from_iter(chain)).replace('\\', "");

        let has_timed_out = TIMED_OUT.iter().any(|code| details.contains(code));

        let mut found = lines.lines().filter_map(|line| line.split_once('\t'));
        match found.find(|(table, _)| has_timed_out && details.contains(table)) {
            Some((_, blocker)) => WorkFailure::of_error(format_args!("{failure}; {blocker}")),
            None => failure,
        }
    }
}

impl Entering<'_> {
    pub(crate) fn complete(self) {
        let mut state = self.fences.state.lock();
        if state.entered.len() >= ENTERED_MAX {
            state.entered.clear();
        }
        state.entered.insert(self.resource.to_owned(), None);
    }
}

impl Drop for Entering<'_> {
    fn drop(&mut self) {
        self.fences.state.lock().entering.remove(self.resource);
    }
}
