//! Finds the broken links between followers, which nothing uses until the next election.
//!
//! A follower knows which voters it cannot reach, but only the leader knows whether those run. So
//! the follower appends a *mark* to its status text, and the leader takes it off again:
//! `warming up [followers_disconnected b=connection_refused c=tls]`. A reply has no room for a new
//! field, since applications build and serialize it. A leader of release 0.1.4 shows the mark.

use std::sync::Arc;
use std::time::Duration;

use super::state::LastState;
use super::{Admission, Peers, members};
use crate::member::driver::connections::{CHECK_EVERY, Connections};
use crate::member::driver::policy::standby::Standby;
use crate::observe::observer::{DiskState, PeerCause};
use crate::raft::event::Role;
use crate::raft::message::{Reason, STATUS_LEN_MAX};
use crate::raft::node::Node;
use crate::raft::quorum::quorum;
use crate::raft::types::{NodeId, Time, truncated};

/// A link counts as broken after this time, which outlasts a restart and a cached DNS answer.
const BROKEN_AFTER: Duration = Duration::from_secs(30);
/// The cause that a mark gives for a link on which an unlisted disk answers.
const UNLISTED_DISK: Reason = Reason::Amnesiac;
const MARK_START: &str = "[followers_disconnected";
/// Leaves room for the mark of a member on standby, and for the start of the application's text.
const MARK_LEN_MAX: usize = STATUS_LEN_MAX - 32;

/// A running follower does not reach another.
#[derive(Debug)]
pub(crate) struct BrokenLink<'a> {
    pub(crate) from: &'a NodeId,
    pub(crate) to: &'a NodeId,
    /// The [code](crate::observer::PeerCause::code) of the follower's error.
    pub(crate) cause: &'a str,
    /// When it has lasted long enough to be reported.
    pub(crate) counts_at: Time,
}

impl BrokenLink<'_> {
    /// Whether the follower reaches a second process in place of the other (`second_process.rs`).
    pub(crate) fn leads_to_second_process(&self) -> bool {
        self.cause == UNLISTED_DISK.code()
    }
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

/// Returns this follower's mark, if it has long been unable to reach another.
pub(crate) fn mark(
    now: Time,
    node: &Node,
    peers: &Peers,
    connections: &Connections,
) -> Option<String> {
    let mut entries = String::new();
    for peer in other_followers(node) {
        let cause = match connections.fault(now, peer, BROKEN_AFTER) {
            Some(cause) => cause.code(),
            None if peers.reaches_unlisted_disk(now, peer) => UNLISTED_DISK.code(),
            None => continue,
        };
        let entry = format!(" {peer}={cause}");
        if MARK_START.len() + entries.len() + entry.len() < MARK_LEN_MAX {
            entries += &entry;
        }
    }
    (!entries.is_empty()).then(|| format!("{MARK_START}{entries}]"))
}

pub(crate) fn with_mark(status: &str, mark: &str) -> Arc<str> {
    let status = truncated(status, STATUS_LEN_MAX - mark.len() - 1);
    let space = if status.is_empty() { "" } else { " " };
    format!("{status}{space}{mark}").into()
}

/// Splits a status text into the application's part and the entries of the mark.
pub(super) fn split_mark(status: &str) -> Option<(&str, &str)> {
    let (own, entries) = status.strip_suffix(']')?.rsplit_once(MARK_START)?;
    Some((own.strip_suffix(' ').unwrap_or(own), entries))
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
            let Some(caller) = heard(from).filter(|it| it.unreached.is_some()) else { continue };
            for to in other_followers(node) {
                let Some((cause, callee)) = caller.fault_of(to).zip(heard(to)) else { continue };
                let heard_since = caller.heard_since.max(callee.heard_since);
                let link = BrokenLink { from, to, cause, counts_at: heard_since + BROKEN_AFTER };

                // If this leader is answered by an unlisted disk too, the link leads to the right
                // process. Once that is admitted, the follower's next probe clears its mark.
                if !link.leads_to_second_process() {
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
        let can_work = |name: &&NodeId| Standby::read(node.willingness_of(name), None).is_none();
        let has_worker = followers.clone().any(|name| can_work(&name));
        !followers.clone().filter(|name| !has_worker || can_work(name)).any(is_connected)
    }
}

impl LastState {
    fn fault_of(&self, peer: &NodeId) -> Option<&str> {
        let mut entries = self.unreached.as_deref()?.split(' ');
        entries.find_map(|entry| entry.strip_prefix(peer.as_str())?.strip_prefix('='))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_restores_the_text_that_the_application_set() {
        let mark = "[followers_disconnected b=tls]";
        for own in ["", "warming up", "ends in a space ", "[drained]"] {
            assert_eq!(split_mark(&with_mark(own, mark)), Some((own, " b=tls")));
        }
        assert_eq!(split_mark("[drained]"), None);
        assert!(with_mark(&"é".repeat(STATUS_LEN_MAX / 2), mark).len() <= STATUS_LEN_MAX);
    }
}
