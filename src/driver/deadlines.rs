//! Each group's next deadline, and the queue of groups that wait to campaign.
//!
//! If many groups lost their leaders and all campaigned at once, every reply would come too late.
//! So due followers queue while many campaigns await a reply. Campaigning later is always safe.

use std::collections::{BTreeSet, VecDeque};

use crate::types::Time;

#[derive(Debug)]
pub(super) struct Deadlines {
    by_group: Vec<Slot>,
    by_time: BTreeSet<(Time, usize)>,
    /// May include groups that have nothing to do any more.
    queue: VecDeque<usize>,
}

#[derive(Debug, Clone, Copy)]
struct Slot {
    /// [`Time::NEVER`] while the group is queued, so that the wait does not count as a stall.
    at: Time,
    is_queued: bool,
}

impl Deadlines {
    pub(super) fn of(groups: usize) -> Deadlines {
        let by_group = vec![Slot { at: Time::NEVER, is_queued: false }; groups];
        Deadlines { by_group, by_time: BTreeSet::new(), queue: VecDeque::new() }
    }

    pub(super) fn get(&self, group: usize) -> Time {
        self.by_group[group].at
    }

    pub(super) fn set(&mut self, group: usize, at: Time) {
        let before = std::mem::replace(&mut self.by_group[group].at, at);
        if before != at {
            self.by_time.remove(&(before, group));
            if at != Time::NEVER {
                self.by_time.insert((at, group));
            }
        }
    }

    pub(super) fn first(&self) -> Time {
        self.by_time.first().map_or(Time::NEVER, |(at, _)| *at)
    }

    /// Returns the deadline and the index of each group that is due.
    pub(super) fn due(&self, now: Time) -> impl Iterator<Item = (Time, usize)> {
        self.by_time.iter().copied().take_while(move |(at, _)| *at <= now)
    }

    /// Queues a group, and clears its deadline.
    pub(super) fn enqueue(&mut self, group: usize) {
        self.set(group, Time::NEVER);
        if !std::mem::replace(&mut self.by_group[group].is_queued, true) {
            self.queue.push_back(group);
        }
    }

    pub(super) fn is_queued(&self, group: usize) -> bool {
        self.by_group[group].is_queued
    }

    pub(super) fn has_queued(&self) -> bool {
        !self.queue.is_empty()
    }

    pub(super) fn dequeue(&mut self) -> Option<usize> {
        self.queue.pop_front().inspect(|group| self.by_group[*group].is_queued = false)
    }
}
