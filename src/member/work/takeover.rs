//! Records the previous leader and the gap until this leader's work began, for telemetry.
//!
//! Each leadership has one `Takeover`. The module `agent` reads it when the leader resumes a task,
//! to record how long that task waited for a leader.

use std::collections::HashSet;
use std::time::SystemTime;

use crate::host::sync::{Mutex, OnceLock};
use crate::raft::event::{Event, EventKind, LostLeader};
use crate::raft::types::Time;

/// The leader before this one, as far as this node knows.
#[derive(Debug)]
#[cfg_attr(not(feature = "agent"), allow(dead_code, reason = "only tasks read it"))]
pub(crate) enum Predecessor {
    /// The group has had no leader before.
    None,
    /// There was one, but it has not contacted this node since this node started.
    Unheard,
    /// `until` is its last contact with this node, or its resignation.
    Heard { lost: LostLeader, until: Time },
}

/// Data about the start of a leadership. Each part is set once.
#[derive(Debug, Default)]
pub(crate) struct Takeover {
    pub(crate) predecessor: OnceLock<Predecessor>,
    /// When its first work began, by the lease's clock and by the wall clock.
    pub(crate) work_began: OnceLock<(Time, SystemTime)>,
    /// Hashes of the agent tasks (feature `agent`) that this leader took over from a former one.
    #[cfg_attr(not(feature = "agent"), allow(dead_code, reason = "only tasks read it"))]
    tasks: Mutex<HashSet<u64>>,
    /// Lets one step of a task run alone: its attempt takes the write lock, and the other attempts
    /// that are stored take the read lock.
    #[cfg(feature = "agent")]
    pub(crate) running_steps: std::panic::AssertUnwindSafe<tokio::sync::RwLock<()>>,
}

impl Takeover {
    /// Takes the predecessor from the events of the step that establishes the leader.
    pub(crate) fn observe(&self, events: &[Event], had_leader_at_start: bool) {
        for event in events {
            let EventKind::Established { leaderless, lost, .. } = &event.kind else { continue };
            // `lost` is the previous leader, and `leaderless` the time since it was last heard.
            let _ = self.predecessor.set(match lost.clone().zip(*leaderless) {
                Some((lost, gap)) => Predecessor::Heard { lost, until: event.at.before(gap) },
                None if had_leader_at_start => Predecessor::Unheard,
                None => Predecessor::None,
            });
        }
    }

    pub(super) fn begin_work(&self, now: Time) {
        self.work_began.get_or_init(|| (now, crate::host::clock::wall()));
    }

    /// Returns true the first time that it is called for a task, so that its wait is recorded once.
    #[cfg(feature = "agent")]
    pub(crate) fn is_first_for(&self, task: impl std::hash::Hash) -> bool {
        // Bounds the memory. The set normally stops growing, as only tasks from before the
        // leadership get here, but tasks of unknown age do too.
        const TASKS_MAX: usize = 1 << 21;

        let mut tasks = self.tasks.lock();
        if tasks.len() >= TASKS_MAX {
            tasks.clear();
        }

        let hash = std::hash::BuildHasher::hash_one(tasks.hasher(), task);
        tasks.insert(hash)
    }
}
