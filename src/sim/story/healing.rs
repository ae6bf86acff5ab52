//! The checks of `require` that voters regain their vote: D2 and V17 in `src/properties.md`.

use std::time::Duration;

use super::engine::Engine;
use super::require::lists_voter;
use crate::raft::record::Record;
use crate::sim::Cluster;

/// The election timeouts for which V17 waits for a leader. V1 reports a leader that is late.
const LEADER_WAIT_TIMEOUTS: u32 = 10;

impl Engine {
    /// D2: every voter whose disk was lost or restored from a backup is admitted again.
    pub(super) fn require_admitted(&mut self, limit: Duration) {
        if !self.settled || !self.is_fully_connected() {
            return;
        }

        let is_admitted = |cluster: &Cluster, _: &Record, at: usize| {
            // A restored disk must get a new id first. Admission sets `votes_above`.
            let has_admission = cluster.durable(at).is_some_and(|it| it.votes_above.is_some());
            has_admission && !cluster.hosts[at].disk.is_outdated()
        };
        let unadmitted = |cluster: &Cluster| first_voter_unless(cluster, is_admitted);
        self.run_supervised(limit, self.running_backups(), |cluster| unadmitted(cluster).is_none());

        if let Some(at) = unadmitted(&self.cluster) {
            let text = format!("the disk of {} is still not admitted", self.cluster.name(at));
            self.report("D2", text);
        }
    }

    /// V17: once there is a leader, every voter can vote within `limit`.
    pub(super) fn require_healing(&mut self, limit: Duration) {
        if !self.is_calm() || !self.is_fully_connected() {
            return;
        }
        let backups = self.running_backups();
        let (has_leader, _) = self.await_leader(self.election_timeout * LEADER_WAIT_TIMEOUTS);
        if !has_leader {
            return;
        }

        // The leader may change meanwhile, as when a witness hands over.
        let is_healed = |cluster: &Cluster| {
            committed_record(cluster).is_some() && first_voter_unless(cluster, can_vote).is_none()
        };
        self.run_supervised(limit, backups, is_healed);

        if let Some(at) = first_voter_unless(&self.cluster, can_vote) {
            let name = self.cluster.name(at);
            self.report("V17", format!("{name} cannot vote after {limit:?}: {}", self.roles()));
        }
    }

    /// The hosts that run on a backup of their disk.
    fn running_backups(&self) -> Vec<usize> {
        let running = (0..self.cluster.len()).filter(|at| self.cluster.node(*at).is_some());
        running.filter(|at| self.cluster.hosts[*at].disk.is_outdated()).collect()
    }

    /// Runs until `is_done`, for at most `limit`. One of the `backups` that stops as a duplicate is
    /// started again, and gets that time anew: a late message of its original looks like a live twin.
    fn run_supervised(
        &mut self,
        limit: Duration,
        mut backups: Vec<usize>,
        is_done: impl Fn(&Cluster) -> bool,
    ) {
        loop {
            let stopped =
                |cluster: &Cluster| backups.iter().position(|at| cluster.node(*at).is_none());
            self.cluster.run_until(limit, |cluster| is_done(cluster) || stopped(cluster).is_some());

            let Some(index) = stopped(&self.cluster) else { return };
            self.cluster.start(backups.swap_remove(index));
        }
    }
}

/// The committed record of the exclusive leader.
fn committed_record(cluster: &Cluster) -> Option<&Record> {
    let leader = (0..cluster.len()).find(|at| cluster.is_exclusive(*at))?;
    cluster.node(leader)?.committed()
}

/// The first voter of the leader's committed record for which `holds` is false.
fn first_voter_unless(
    cluster: &Cluster,
    holds: impl Fn(&Cluster, &Record, usize) -> bool,
) -> Option<usize> {
    let record = committed_record(cluster)?;
    let mut voters = (0..cluster.len()).filter(|at| lists_voter(record, cluster.name(*at)));
    voters.find(|at| !holds(cluster, record, *at) && !is_stranded(cluster, record, *at))
}

/// S13: a node without a record believes only its configured members. If none of them is left, it
/// raises an alarm, and an operator must give it the current list.
fn is_stranded(cluster: &Cluster, record: &Record, at: usize) -> bool {
    let config = &cluster.hosts[at].config;
    let mut others = config.members.iter().filter(|name| **name != config.node);
    let is_empty = cluster.node(at).is_some_and(|node| node.hard_state().record.is_none());
    is_empty && others.all(|name| record.member(name).is_none())
}

/// Whether the host runs on the admitted disk that `record` names, and is past its quarantine.
fn can_vote(cluster: &Cluster, record: &Record, at: usize) -> bool {
    let host = &cluster.hosts[at];
    let Some((node, state)) = cluster.node(at).zip(cluster.durable(at)) else { return false };

    let is_admitted = state.votes_above.is_some() && !node.is_amnesiac();
    let is_named = record.has_voter(&host.name, state.disk);
    let is_free = node.promises().quarantine_until() <= host.local(cluster.now());

    // A backup votes under its old id only if the leader does not recognize it (D4). It may
    // then be that leader itself.
    let mut nodes = (0..cluster.len()).filter_map(|at| cluster.node(at));
    let is_heard = !host.disk.is_outdated()
        || cluster.is_exclusive(at)
        || nodes.any(|leader| leader.reaches(&host.name));

    is_admitted && is_named && is_free && is_heard
}
