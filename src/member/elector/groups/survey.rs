//! Collects the state of this member's groups (independent elections), and finds the members that
//! each group's leadership may move to. It asks only the local event loop, and sends no message.

use std::collections::{BTreeMap, BTreeSet};

use crate::member::driver::spread::GroupReport;
use crate::member::driver::{Caller, Command, Handle, Obstacle, target};
use crate::raft::message::Willingness;
use crate::raft::types::{NodeId, Time};

/// The most requests in the event loop's mailbox, so that a survey delays no heartbeat.
const PENDING_MAX: usize = 32;

/// The reports of a member's running groups, by their index.
pub(super) struct Survey(BTreeMap<usize, GroupReport>);

impl Survey {
    pub(super) async fn of(groups: &[Handle]) -> Survey {
        let ask = |group: &Handle| {
            let (caller, report) = Caller::new();
            group.send(Command::GroupReport { caller });
            report
        };

        let mut reports = BTreeMap::new();
        for (batch, handles) in groups.chunks(PENDING_MAX).enumerate() {
            let pending: Vec<_> = handles.iter().map(ask).collect();
            for (offset, report) in pending.into_iter().enumerate() {
                // A group that has stopped does not answer.
                if let Ok(report) = report.await {
                    reports.insert(batch * PENDING_MAX + offset, report);
                }
            }
        }
        Survey(reports)
    }

    pub(super) fn reports(&self) -> impl Iterator<Item = &GroupReport> {
        self.0.values()
    }

    /// Returns the groups that this member leads. Only these hear from every member.
    pub(super) fn led(&self) -> impl Iterator<Item = (usize, &GroupReport)> {
        let groups = self.0.iter().map(|(at, group)| (*at, group));
        groups.filter(|(_, group)| group.state.leader.as_ref() == Some(&group.state.who.node))
    }

    /// Returns each member's last restart. Followers do not hear from each other, so only some
    /// groups see it.
    pub(super) fn restarts(&self) -> BTreeMap<&NodeId, Time> {
        let mut restarts = BTreeMap::new();
        for peer in self.reports().flat_map(|group| &group.peers) {
            if let Some(at) = peer.restarted_at {
                let latest = restarts.entry(&peer.node).or_insert(at);
                *latest = at.max(*latest);
            }
        }
        restarts
    }

    /// Returns the members whose work has failed recently in any group. Otherwise a broken member
    /// would be tried with each group in turn.
    pub(super) fn recently_failed(&self) -> BTreeSet<NodeId> {
        let restarts = self.restarts();

        // Work that fails here too says nothing about the other member.
        let mut failed = BTreeSet::new();
        for group in self.reports().filter(|group| !reports_failure(group, &group.state.who.node)) {
            for peer in &group.peers {
                let restarted_at = restarts.get(&peer.node).copied();
                let failed_since_restart = peer.failed_at > restarted_at;
                if failed_since_restart || reports_failure(group, &peer.node) {
                    failed.insert(peer.node.clone());
                }
            }
        }
        failed
    }
}

/// Returns the other voters of a group that this member leads, and what keeps each from taking it.
pub(super) fn obstacles(group: &GroupReport) -> impl Iterator<Item = (&NodeId, Option<Obstacle>)> {
    // `None`: no particular successor is asked for.
    target::candidates(&group.state, None).map(|member| {
        let failure = reports_failure(group, &member.node).then_some(Obstacle::Failed);
        (&member.node, Obstacle::of(&group.state, member).or(failure))
    })
}

/// Returns the members that can run the group's work now, and that priorities allow it to move to.
pub(super) fn automatic_targets(group: &GroupReport, has_failback: bool) -> Vec<NodeId> {
    let me = &group.state.who.node;
    let able = obstacles(group).filter(|(_, obstacle)| obstacle.is_none());
    let able: Vec<&NodeId> = able.map(|(node, _)| node).collect();

    // Failback moves a group to a preferred member in its own time, and would undo any other move.
    let fails_back_from =
        |node| has_failback && able.iter().any(|other| outranks(group, other, node));
    if fails_back_from(me) {
        return Vec::new();
    }

    let allowed = able.iter().filter(|to| !outranks(group, me, to) && !fails_back_from(to));
    allowed.copied().cloned().collect()
}

/// Whether the user has given `node` a higher priority than `other`. To spread the groups,
/// `start_groups` (`elector/builder/start.rs`) adds up to `offset_max` to each priority, so only a
/// larger difference counts. Failback uses the same margin.
pub(super) fn outranks(group: &GroupReport, node: &NodeId, other: &NodeId) -> bool {
    let priority = |node: &NodeId| {
        // A node that is not a peer is this member.
        let peer = group.peers.iter().find(|peer| peer.node == *node);
        usize::from(peer.map_or(group.priority, |peer| peer.priority))
    };
    priority(node) > priority(other) + group.offset_max
}

fn reports_failure(group: &GroupReport, node: &NodeId) -> bool {
    let member = group.state.member(node);
    member.is_some_and(|member| member.willingness == Some(Willingness::WorkFailed))
}
