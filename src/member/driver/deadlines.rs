//! Each group's next deadline, and the queue of groups that wait to campaign.
//!
//! If many groups lost their leaders and all campaigned at once, every reply would come too late.
//! So due followers queue while many campaigns await a reply. Campaigning later is always safe.
//!
//! This file only stores both, by group index. The loop decides when to queue and release a group.

use std::collections::VecDeque;

use crate::raft::types::Time;

#[derive(Debug)]
pub(super) struct Deadlines {
    /// Not a heap: every heartbeat moves a deadline, while the loop searches only once for a batch
    /// of inputs. [`Time::NEVER`] while a group is queued: an overdue deadline counts as a stall.
    by_group: Vec<Time>,
    is_queued: Vec<bool>,
    /// May include groups that have nothing to do any more.
    queue: VecDeque<usize>,
}

impl Deadlines {
    pub(super) fn of(groups: usize) -> Deadlines {
        Deadlines {
            by_group: vec![Time::NEVER; groups],
            is_queued: vec![false; groups],
            queue: VecDeque::new(),
        }
    }

    pub(super) fn get(&self, group: usize) -> Time {
        self.by_group[group]
    }

    pub(super) fn set(&mut self, group: usize, at: Time) {
        self.by_group[group] = at;
    }

    pub(super) fn first(&self) -> Time {
        self.by_group.iter().copied().min().unwrap_or(Time::NEVER)
    }

    /// Returns the deadline and the index of each group that is due.
    pub(super) fn due(&self, now: Time) -> impl Iterator<Item = (Time, usize)> {
        self.by_group.iter().copied().zip(0..).filter(move |(at, _)| *at <= now)
    }

    /// Queues a group, and clears its deadline.
    pub(super) fn enqueue(&mut self, group: usize) {
        self.set(group, Time::NEVER);
        if !std::mem::replace(&mut self.is_queued[group], true) {
            self.queue.push_back(group);
        }
    }

    pub(super) fn is_queued(&self, group: usize) -> bool {
        self.is_queued[group]
    }

    pub(super) fn has_queued(&self) -> bool {
        !self.queue.is_empty()
    }

    pub(super) fn dequeue(&mut self) -> Option<usize> {
        let group = self.queue.pop_front()?;
        self.is_queued[group] = false;
        Some(group)
    }
}
