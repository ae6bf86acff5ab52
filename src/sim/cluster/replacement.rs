//! Replaces the disk of a simulated host: with an empty one, a backup, or the one that it had before.

use std::sync::Arc;

use super::Cluster;
use crate::raft::record::Record;
use crate::sim::host::Death;

impl Cluster {
    /// Kills any process on the host with index `at`, and replaces its disk with an empty one.
    pub fn wipe(&mut self, at: usize) {
        self.crash(at, Death::Killed);
        self.hosts[at].disk.wipe();
        // In a cluster that can grow, an operator sets `join_existing` on a new disk: its original
        // list of members may be too short to detect the existing cluster.
        let grows = self.hosts.iter().any(|host| host.config.join_existing);
        self.hosts[at].config.join_existing |= grows;
    }

    /// Kills the process at `at`, and restores a backup of its disk, if there is one.
    pub(crate) fn restore(&mut self, at: usize) {
        self.crash(at, Death::Killed);
        if self.hosts[at].disk.restore() {
            self.forget_copied_disk(at);
        }
    }

    /// Kills the process at `at`, and exchanges its disk for the one that the last wipe, restore or
    /// return has set aside.
    pub(crate) fn return_disk(&mut self, at: usize) {
        self.crash(at, Death::Killed);
        self.hosts[at].disk.return_former();
        self.forget_copied_disk(at);
    }

    /// If the disk is a backup or its original, the checkers forget its history. They check only its
    /// effect on the other nodes (D4).
    fn forget_copied_disk(&mut self, at: usize) {
        let host = &self.hosts[at];
        if let Some(state) = host.disk.durable().filter(|_| host.disk.was_copied()) {
            self.checker.restored(&host.name, state.disk);
        }
    }

    /// Whether the disk at `at` has stored its admission (D2), and no record has replaced it since.
    pub(crate) fn is_admitted(&self, at: usize) -> bool {
        let Some(state) = self.durable(at) else { return false };
        let replaces = |record: &Arc<Record>| {
            let member = record.member(self.name(at));
            Some(record.id) >= state.last() && member.is_some_and(|it| it.disk != state.disk)
        };
        state.votes_above.is_some() && !self.records().any(replaces)
    }

    /// Every record that a process or a disk in use holds.
    pub(crate) fn records(&self) -> impl Iterator<Item = &Arc<Record>> {
        let hosts = 0..self.len();
        let on_disk = hosts.clone().filter_map(|at| self.durable(at)?.record.as_ref());
        let in_memory = hosts.filter_map(|at| self.node(at)?.hard_state().record.as_ref());
        on_disk.chain(in_memory)
    }
}
