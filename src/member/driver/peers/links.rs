//! Finds the broken links between followers, which nothing uses until the next election.
//!
//! A follower knows which voters it cannot reach, but only the leader knows whether those run. So
//! the follower reports them in its replies to heartbeats.

use std::time::Duration;

use super::state::LastState;
use super::{Admission, Peers, members};
use crate::member::driver::connections::{CHECK_EVERY, Connections};
use crate::member::driver::standby::Standby;
use crate::observe::conditions::PeerCause;
use crate::observe::observer::DiskState;
use crate::raft::event::Role;
use crate::raft::message::Unreached;
use crate::raft::node::Node;
use crate::raft::quorum::quorum;
use crate::raft::types::{NodeId, Time};

/// A link counts as broken after this time, which outlasts a restart and a cached DNS answer.
const BROKEN_AFTER: Duration = Duration::from_secs(30);

/// A running follower does not reach another.
#[derive(Debug)]
pub(crate) struct BrokenLink<'a> {
    pub(crate) from: &'a NodeId,
    pub(crate) to: &'a NodeId,
    /// The [code](crate::observer::PeerCause::code) of the follower's error. `None` if it reaches a
    /// second process in place of the other (`second_process.rs`).
    pub(crate) error: Option<&'a str>,
    /// When it has lasted long enough to be reported.
    pub(crate) counts_at: Time,
}

/// Describes a link on which an unlisted disk answers, for the status.
pub(crate) fn unlisted_disk() -> PeerCause {
    PeerCause::Unreachable("a process on a disk without a vote answers at its address".to_owned())
}

/// Returns the voters other than this node and its leader.
pub(crate) fn other_followers(node: &Node) -> impl Iterator<Item = &NodeId> + Clone {
    let voters = members(node).filter(|(_, votes)| *votes).map(|(name, _)| name);
    voters.filter(move |name| **name != node.config().node && node.leader() != Some(name))
}

/// Returns the other followers that this follower has long been unable to reach.
pub(crate) fn unreached(
    now: Time,
    node: &Node,
    peers: &Peers,
    connections: &Connections,
) -> Vec<Unreached> {
    let broken = other_followers(node).filter_map(|peer| {
        let error = connections.fault(now, peer, BROKEN_AFTER).map(|cause| cause.code().to_owned());
        let is_broken = error.is_some() || peers.reaches_unlisted_disk(now, peer);
        is_broken.then(|| Unreached { node: peer.clone(), error })
    });
    broken.collect()
}

impl Peers {
    /// On a leader: the links that followers report as broken, if it hears both of their ends.
    pub(crate) fn broken_links<'a>(&'a self, now: Time, node: &'a Node) -> Vec<BrokenLink<'a>> {
        let mut links = Vec::new();
        if node.role() != Role::Leader {
            return links;
        }

        let heard = |name| self.last_state(name).filter(|state| state.is_heard(now, node));
        for from in other_followers(node) {
            let Some(caller) = heard(from).filter(|it| !it.health.unreached.is_empty()) else {
                continue;
            };
            for to in other_followers(node) {
                let Some((fault, callee)) = caller.fault_of(to).zip(heard(to)) else { continue };
                let heard_since = caller.heard_since.max(callee.heard_since);
                let error = fault.error.as_deref();
                let link = BrokenLink { from, to, error, counts_at: heard_since + BROKEN_AFTER };

                // If this leader is answered by an unlisted disk too, the link leads to the right
                // process. Once that is admitted, the follower's next probe ends its report.
                if error.is_some() {
                    links.push(link);
                } else if callee.admission == Admission::Admitted {
                    links.push(BrokenLink { counts_at: heard_since + CHECK_EVERY, ..link });
                }
            }
        }
        links
    }

    /// On a leader: whether the followers' reports show that none of them could replace it.
    pub(crate) fn lacks_connected_successor(&self, node: &Node) -> bool {
        let can_vote =
            |name: &&NodeId| self.last_state(name).is_none_or(|it| it.disk() == DiskState::Good);
        let followers = other_followers(node).filter(can_vote);
        let needed = quorum(members(node).filter(|(_, votes)| *votes).count());
        let is_connected = |name: &NodeId| {
            let state = self.last_state(name);
            let is_reached = |other: &&NodeId| state.is_none_or(|it| it.fault_of(other).is_none());
            followers.clone().filter(is_reached).count() >= needed
        };

        // A member on standby may be elected, but that restores no work.
        let can_work = |name: &&NodeId| Standby::of(node.willingness_of(name)).is_none();
        let has_worker = followers.clone().any(|name| can_work(&name));
        !followers.clone().filter(|name| !has_worker || can_work(name)).any(is_connected)
    }
}

impl LastState {
    fn fault_of(&self, peer: &NodeId) -> Option<&Unreached> {
        self.health.unreached.iter().find(|it| it.node == *peer)
    }
}
