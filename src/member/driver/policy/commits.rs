//! Detects voters that receive a leader's heartbeats but not its records, as when the network drops
//! large packets. If that prevents a commit, decides whether the leader resigns.
//!
//! A follower with a slow disk reports that in its replies, and does not count here: another leader
//! would wait for the same disk.

use std::time::Duration;

use super::succession::{self, voters_in_rotation};
use crate::member::driver::peers::Peers;
use crate::raft::node::Node;
use crate::raft::quorum::quorum;
use crate::raft::record::RecordId;
use crate::raft::types::{NodeId, Time};

/// For this long after it has resigned, a member is the last choice as successor. This is also the
/// longest wait before it resigns again.
const PENALTY: Duration = Duration::from_mins(10);
/// The factor by which that wait grows, so that a fault on all members causes few elections.
const BACKOFF_FACTOR: u32 = 4;
/// After this long without a resignation, the wait is the shortest again.
const BACKOFF_MEMORY: Duration = Duration::from_hours(1);

#[derive(Debug, Default)]
pub(crate) struct Commits {
    /// The uncommitted record of this established leader.
    pending: Option<RecordId>,
    /// The voters that have answered with a healthy disk while it was pending, and since when.
    healthy: Vec<(NodeId, Time)>,
    /// The healthy voters that lack the newest record: what each has stored, and since when.
    lagging: Vec<((NodeId, Option<RecordId>), Time)>,
    /// When this member last resigned over a commit, and how long it had waited.
    last_resignation: Option<(Time, Duration)>,
}

impl Commits {
    /// Call after each step. A leader's heartbeats make a timer needless.
    pub(crate) fn record_step(&mut self, now: Time, node: &Node) {
        track(&mut self.lagging, node.lagging_voters(), now);

        let pending = node.uncommitted();
        if std::mem::replace(&mut self.pending, pending) != pending {
            self.healthy.clear();
        }
        if pending.is_some() {
            let healthy = voters_in_rotation(node).filter(|name| node.reaches(name));
            track(&mut self.healthy, healthy.cloned().collect(), now);
        }
    }

    /// Returns the voters that should have stored another record by now, and have not.
    pub(crate) fn overdue(&self, now: Time, node: &Node) -> Vec<NodeId> {
        let overdue =
            self.lagging.iter().filter(|(_, since)| now.since(*since) >= node.commit_timeout());
        overdue.map(|((name, _), _)| name.clone()).collect()
    }

    /// Whether the pending record is overdue, and slow disks do not explain that.
    pub(crate) fn is_stalled(&self, now: Time, node: &Node) -> bool {
        if self.pending.is_none() {
            return false;
        }

        let overdue = self.overdue(now, node);
        self.healthy_for(now, node.commit_timeout()).any(|name| overdue.contains(name))
    }

    /// Whether this leader should resign. The healthy voters must be a quorum without this member,
    /// and one of them must be able to run the work.
    pub(crate) fn should_resign(&self, now: Time, node: &Node, peers: &Peers) -> bool {
        if self.pending.is_none() {
            return false;
        }

        let wait = self.wait_before_resigning(now, node);
        let voters = voters_in_rotation(node).count() + 1;
        let has_quorum = self.healthy_for(now, wait).count() >= quorum(voters);
        let has_successor =
            self.healthy_for(now, wait).any(|name| succession::can_work(node, peers, name));
        has_quorum && has_successor
    }

    pub(crate) fn record_resignation(&mut self, now: Time, node: &Node) {
        self.last_resignation = Some((now, self.wait_before_resigning(now, node)));
    }

    fn wait_before_resigning(&self, now: Time, node: &Node) -> Duration {
        match self.last_resignation {
            Some((at, waited)) if now.since(at) < BACKOFF_MEMORY => {
                PENALTY.min(waited * BACKOFF_FACTOR).max(node.commit_timeout())
            }
            _ => node.commit_timeout(),
        }
    }

    pub(crate) fn has_resigned_recently(&self, now: Time) -> bool {
        self.last_resignation.is_some_and(|(at, _)| now.since(at) < PENALTY)
    }

    fn healthy_for(&self, now: Time, period: Duration) -> impl Iterator<Item = &NodeId> {
        let lasting = self.healthy.iter().filter(move |(_, since)| now.since(*since) >= period);
        lasting.map(|(name, _)| name)
    }
}

/// Makes `tracked` list the `current` items, each with the time since which it has been listed.
fn track<T: PartialEq>(tracked: &mut Vec<(T, Time)>, current: Vec<T>, now: Time) {
    tracked.retain(|(item, _)| current.contains(item));
    for item in current {
        if !tracked.iter().any(|(known, _)| *known == item) {
            tracked.push((item, now));
        }
    }
}
