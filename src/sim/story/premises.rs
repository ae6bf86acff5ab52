//! The premises under which the liveness rules of `src/properties.md` apply, evaluated on the state
//! of a simulated cluster. `at` is a host's index, and a *record* is a membership record.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::engine::Engine;
use crate::raft::config::Timing;
use crate::raft::record::Record;
use crate::raft::types::NodeId;
use crate::sim::check::arithmetic::majority;
use crate::sim::options::FaultOptions;

/// For how many election timeouts delayed messages may arrive after `calm`, which ends the faults.
const STALE_MESSAGE_TIMEOUTS: u32 = 12;
impl Engine {
    /// Whether there are no faults but cut links: delays and writes take less than a tenth of an
    /// election timeout, and clocks are within their bound.
    pub(super) fn is_calm(&mut self) -> bool {
        self.slowest_write().is_none() && self.is_calm_except_for_slow_disks()
    }

    /// The longest time that a write may take, if that exceeds a tenth of an election timeout.
    pub(super) fn slowest_write(&self) -> Option<Duration> {
        let longest = self.cluster.hosts.iter().map(|host| {
            let disk = &host.disk.options;
            if disk.slow > 0.0 { disk.write.1 + disk.slow_max } else { disk.write.1 }
        });
        longest.max().filter(|longest| *longest > self.election_timeout / 10)
    }

    pub(super) fn is_calm_except_for_slow_disks(&mut self) -> bool {
        let (tenth, drift) = (self.election_timeout / 10, self.cluster.timing.drift_ppm);
        let cluster = &mut self.cluster;
        let no_global_faults = *cluster.faults() == FaultOptions::default();
        no_global_faults
            && (0..cluster.len()).all(|at| {
                let links_ok = (0..cluster.len()).all(|to| {
                    let link = cluster.network.link(at, to);
                    link.delay.1 <= tenth && link.loss + link.duplicate + link.tail == 0.0
                });
                let host = &cluster.hosts[at];
                let disk = &host.disk.options;
                let writes_succeed = disk.fail + disk.full == 0.0;
                let clock_ok = host.clock.ppm().unsigned_abs() <= drift;
                let disk_ok = !host.failed || host.process.is_none();
                // The host claims no false protocol version, and its work does not end by itself.
                let healthy =
                    disk_ok && host.version.is_none() && host.user.options.length.is_none();
                links_ok && writes_succeed && clock_ok && healthy && !cluster.is_paused(at)
            })
    }

    /// Whether all bootstrap members and all voters are running, and can reach each other.
    pub(super) fn is_fully_connected(&self) -> bool {
        let needed: Vec<usize> = (0..self.cluster.len()).filter(|at| self.is_needed(*at)).collect();
        let reaches_all = |a: usize| needed.iter().all(|b| a == *b || self.cluster.is_open(a, *b));
        needed.iter().all(|at| self.cluster.node(*at).is_some() && reaches_all(*at))
    }

    /// V15: whether `leader` is down, and all other voters run, reach each other and are a quorum.
    /// Witnesses alone are not enough, since no work can resume on them.
    pub(super) fn can_replace(&mut self, leader: usize) -> bool {
        let hosts = 0..self.cluster.len();
        let others: Vec<usize> = hosts.filter(|at| *at != leader && self.is_needed(*at)).collect();
        let open = |a, b| self.cluster.is_open(a, b);
        let is_connected = |a: &usize| {
            self.cluster.node(*a).is_some() && others.iter().all(|b| a == b || open(*a, *b))
        };

        let is_configured_alike =
            |at: &usize| self.cluster.hosts[*at].config.timing == self.cluster.timing;

        self.cluster.node(leader).is_none()
            && others.iter().all(is_connected)
            && others.iter().chain([&leader]).all(is_configured_alike)
            && self.can_elect_worker()
            && self.is_calm()
    }

    /// Whether the host is a bootstrap member, or a voter in any record.
    pub(super) fn is_needed(&self, at: usize) -> bool {
        at < self.founders
            || self.memberships().iter().any(|voters| voters.contains(self.cluster.name(at)))
    }

    /// Whether a node that is no witness can be elected. Otherwise a witness leads, and keeps
    /// trying to hand over (E12).
    pub(super) fn can_elect_worker(&self) -> bool {
        let open = |a, b| self.cluster.is_open(a, b);
        let mut workers = (0..self.cluster.len()).filter(|at| !self.cluster.hosts[*at].is_witness);
        workers.any(|at| self.is_quorum_connected(at, &open))
    }

    pub(super) fn is_led_by_witness(&self) -> bool {
        self.cluster.leaders().iter().any(|(at, _)| self.cluster.hosts[*at].is_witness)
    }

    /// A node with two-way links to a majority of nodes that may vote, itself included, whichever
    /// record is in force.
    pub(crate) fn quorum_connected(&self, open: &dyn Fn(usize, usize) -> bool) -> Option<usize> {
        (0..self.cluster.len()).find(|at| self.is_quorum_connected(*at, open))
    }

    pub(crate) fn is_quorum_connected(
        &self,
        at: usize,
        open: &dyn Fn(usize, usize) -> bool,
    ) -> bool {
        let memberships = self.memberships();
        !memberships.is_empty()
            && self.may_vote(at)
            && memberships.iter().all(|voters| {
                let reached = voters.iter().filter(|voter| self.reaches(at, voter, open)).count();
                voters.contains(self.cluster.name(at)) && reached >= majority(voters.len())
            })
    }

    /// Whether `at` can get the vote of `voter`. `open` says if two hosts have a two-way link.
    fn reaches(&self, at: usize, voter: &NodeId, open: &dyn Fn(usize, usize) -> bool) -> bool {
        let Some(to) = self.cluster.find(voter.as_str()) else { return false };
        self.may_vote(to) && (to == at || open(at, to))
    }

    pub(super) fn may_vote(&self, at: usize) -> bool {
        self.cluster.is_admitted(at) && self.cluster.node(at).is_some() && !self.is_leaving(at)
    }

    /// The voter set of every record that a process or a disk holds.
    pub(super) fn memberships(&self) -> BTreeSet<BTreeSet<NodeId>> {
        let voters = |record: &Arc<Record>| {
            record.members.iter().filter(|m| m.voter).map(|m| m.node.clone()).collect()
        };
        self.cluster.records().map(voters).collect()
    }

    /// Whether no node has reached a majority for so long that all must have noticed. Then terms
    /// must not rise (V4), and no node may lead (V5).
    pub(super) fn lacks_quorum(&mut self) -> bool {
        let reached = |voters: &BTreeSet<NodeId>, at: usize| {
            let voting = |to: &usize| voters.contains(self.cluster.name(*to));
            (0..self.cluster.len())
                .filter(voting)
                .filter(|to| at == *to || self.cluster.is_open(at, *to))
                .count()
        };
        let has_quorum = |voters: &BTreeSet<NodeId>| {
            (0..self.cluster.len()).any(|at| reached(voters, at) >= majority(voters.len()))
        };
        if self.memberships().iter().any(has_quorum) || !self.is_calm() {
            return false;
        }

        // Delayed messages must have arrived, and any leader must have had time to step down.
        let now = self.cluster.now();
        let step_down_time = self.notices_within(0.04);
        let long_calm = self.calm_since.is_some_and(|since| {
            now.since(since) >= self.election_timeout * STALE_MESSAGE_TIMEOUTS
        });
        long_calm && now.since(self.links_changed) >= step_down_time
    }

    /// V5: the time within which any leader notices the loss of its quorum, plus `margin` election
    /// timeouts. A term uses its leader's timing, so the slowest configured timing counts.
    pub(crate) fn notices_within(&mut self, margin: f64) -> Duration {
        let within =
            |timing: &Timing| timing.election_timeout_min.mul_f64(1.5 + margin) + timing.heartbeat;
        let all = (0..self.cluster.len()).map(|at| within(&self.cluster.config(at).timing));
        all.max().unwrap_or_default()
    }
}
