//! Starts and ends the work of the simulated applications of a [`Cluster`].
//!
//! `self.now` and the schedule are in true time, while leases and `work.until` are on the host's
//! drifting clock, which `clock.when` converts. A scheduled event has the `start_id` of its
//! process, so that it is ignored after a restart.

use super::Cluster;
use super::schedule::SimEvent;
use crate::raft::node::{Input, Node};
use crate::raft::types::{Term, Time};
use crate::sim::host::StartId;
use crate::sim::host::user::Intent;

impl Cluster {
    /// Shows the node's current lease to its user and to the checker. Schedules the start or the
    /// end of work that the user decides on.
    pub(super) fn publish_guard(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let Some(process) = &host.process else { return };
        let local_now = host.clock.read(self.now);
        let lease = process.node.lease().filter(|_| !host.is_witness);
        let leadership = lease.map(|lease| (process.node.term(), lease));
        let start_id = process.start_id;
        match host.user.read_guard(local_now, leadership) {
            Some(Intent::Start(term, when)) => {
                let when = host.clock.when(when).max(self.now);
                self.schedule.push(when, SimEvent::WorkStarts(index, start_id, term));
            }
            Some(Intent::End(when)) => {
                let term = host.user.work.as_ref().map(|work| work.term).unwrap_or_default();
                let when = host.clock.when(when).max(self.now);
                self.schedule.push(when, SimEvent::WorkEnds(index, start_id, term));
            }
            None => {}
        }
        self.checker.publish_claims(self.now, index, &self.hosts[index]);
    }

    /// Handles `WorkStarts`, unless the process is gone or paused, or the lease now forbids it.
    pub(super) fn start_work(&mut self, index: usize, start_id: StartId, term: Term) {
        let host = &mut self.hosts[index];
        let local_now = host.clock.read(self.now);
        let Some(process) = host.process.as_ref().filter(|process| process.start_id == start_id)
        else {
            return;
        };
        let leadership = process.node.lease().map(|lease| (process.node.term(), lease));
        let until = process.node.lease().map(|lease| lease.end).unwrap_or_default();
        if !host.user.may_start(local_now, term, leadership) || process.paused.is_some() {
            return;
        }

        let length = host.user.start(term, self.now, until);
        self.step(index, Input::WorkStarted);

        // The process may have crashed in that step, or the node may not have accepted the work.
        let host = &mut self.hosts[index];
        let Some(process) = host.process_of(start_id) else { return };
        if process.node.working() != Some(term) {
            host.user.work = None;
            return;
        }

        self.schedule.push(self.now, SimEvent::WorkWatched(index, start_id));
        if let Some(length) = length {
            self.schedule.push(self.now + length, SimEvent::WorkEnds(index, start_id, term));
        }
    }

    /// Ends the work. If it returned or panicked without being cancelled, the node resigns.
    pub(super) fn end_work(&mut self, index: usize, start_id: StartId, term: Term) {
        let host = &self.hosts[index];
        let Some(work) =
            host.user.work.as_ref().filter(|work| host.is_running(start_id) && work.term == term)
        else {
            return;
        };
        let resigns = !work.cancelled;
        self.input(index, Input::WorkEnded);
        if resigns && self.hosts[index].is_running(start_id) {
            self.input(index, Input::Resign);
        }
    }

    /// Ends the work when its lease ends, as the elector does by dropping its future. If the lease
    /// was renewed, checks again at its new end.
    pub(super) fn watch_work(&mut self, index: usize, start_id: StartId) {
        let host = &self.hosts[index];
        let local_now = host.local(self.now);
        let Some(work) = host.user.work.as_ref().filter(|_| host.is_running(start_id)) else {
            return;
        };
        if work.until <= local_now {
            self.input(index, Input::WorkEnded);
        } else {
            self.schedule.push(host.clock.when(work.until), SimEvent::WorkWatched(index, start_id));
        }
    }

    /// Whether work that was told to stop still runs on any host.
    pub(crate) fn has_cancelled_work(&self) -> bool {
        self.hosts.iter().any(|host| host.user.work.as_ref().is_some_and(|work| work.cancelled))
    }

    /// The latest end of the host's exclusive work, in true time; zero if none runs.
    pub(crate) fn works_until(&self, index: usize) -> Time {
        let host = &self.hosts[index];
        let work = host.user.work.as_ref().filter(|work| work.exclusive);
        work.map(|work| host.clock.when(work.until)).unwrap_or_default()
    }

    /// Whether the node at `index` leads, and waits for the lease of a former leader to end.
    pub(crate) fn must_wait(&self, index: usize) -> bool {
        let local_now = self.hosts[index].local(self.now);
        self.node(index).and_then(Node::lease).is_some_and(|lease| lease.barrier > local_now)
    }
}
