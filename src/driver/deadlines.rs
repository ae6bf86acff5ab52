//! When each group has something to do next, and who waits for its turn to do it.
//!
//! A member with many groups may lose the leaders of all at one moment. If all campaigned at once, each
//! answer would come too late, and each question again. So followers whose deadline has come wait in
//! line while many questions are unanswered. That is safe: to campaign later always is.

use std::collections::{BTreeSet, VecDeque};

use crate::types::Time;

#[derive(Debug)]
pub(super) struct Deadlines {
    by_group: Vec<Place>,
    by_time: BTreeSet<(Time, usize)>,
    /// Among them some that have nothing to do any more.
    line: VecDeque<usize>,
}

#[derive(Debug, Clone, Copy)]
struct Place {
    /// [`Time::NEVER`] while it waits for its turn: that is no lateness of the loop.
    at: Time,
    is_in_line: bool,
}

impl Deadlines {
    pub(super) fn of(groups: usize) -> Deadlines {
        let by_group = vec![Place { at: Time::NEVER, is_in_line: false }; groups];
        Deadlines { by_group, by_time: BTreeSet::new(), line: VecDeque::new() }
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

    /// The groups whose deadline has come, each with it.
    pub(super) fn due(&self, now: Time) -> impl Iterator<Item = (Time, usize)> {
        self.by_time.iter().copied().take_while(move |(at, _)| *at <= now)
    }

    /// Has a group wait for its turn in place of its deadline.
    pub(super) fn put_in_line(&mut self, group: usize) {
        self.set(group, Time::NEVER);
        if !std::mem::replace(&mut self.by_group[group].is_in_line, true) {
            self.line.push_back(group);
        }
    }

    pub(super) fn is_in_line(&self, group: usize) -> bool {
        self.by_group[group].is_in_line
    }

    pub(super) fn has_line(&self) -> bool {
        !self.line.is_empty()
    }

    pub(super) fn next_in_line(&mut self) -> Option<usize> {
        self.line.pop_front().inspect(|group| self.by_group[*group].is_in_line = false)
    }
}
