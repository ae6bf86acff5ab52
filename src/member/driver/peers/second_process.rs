//! Notices a *second process*: one that runs under a member's name, on a disk that the membership
//! record does not list.
//!
//! For example, `c` moves to a new host with an empty disk, and its old process still runs. The
//! leader `a` admits the new disk. The follower `b` keeps its idle connection to the old process,
//! whose vote no longer counts. If `a` crashed, `b` could not be elected.
//!
//! So a member that such a disk answers asks its transport for a new connection. A follower calls
//! nobody, and therefore probes a connection that is in doubt. If new connections do not help, it
//! reports the link to its leader (`links.rs`). The leader also hears the second process itself,
//! which gets no heartbeats and keeps asking for pre-votes. If `c` itself leads, only the follower
//! can know of both processes.
//!
//! A member that knows of both raises `disk_not_admitted`, which alone blocks no rollout. The
//! second process itself raises `no_leader`, or `disk_not_admitted` if the leader reaches both. If
//! a follower's new connections lead to it too, the leader raises `followers_disconnected`, and
//! `hustings status` does not count that link for `spare`.

use std::time::Duration;

use super::admission::disk_in_record;
use super::links::other_followers;
use super::{Admission, Peers, members, other_members};
use crate::member::driver::connections::CHECK_EVERY;
use crate::raft::event::Role;
use crate::raft::message::Identity;
use crate::raft::node::Node;
use crate::raft::types::{NodeId, Time};

/// A series of replies ends after this silence, which allows for one lost probe.
const REPLIES_GAP_MAX: Duration = CHECK_EVERY.saturating_mul(3);

/// The signs of a second process under one member's name.
#[derive(Debug, Default)]
pub(super) struct Signs {
    /// On a leader: its requests, while the listed disk answers the heartbeats.
    requests: Option<Series>,
    /// Its replies to this node's calls, since the listed disk last answered one.
    replies: Option<Series>,
    /// When the listed disk last sent a request.
    listed_heard_at: Option<Time>,
    /// The connection may lead to it, and has not been probed since.
    is_in_doubt: bool,
    next_probe_at: Time,
}

/// Messages that have arrived without a long gap.
#[derive(Debug, Clone, Copy)]
struct Series {
    first: Time,
    last: Time,
}

impl Series {
    fn extended(series: Option<Series>, now: Time, gap_max: Duration) -> Series {
        let unbroken = series.filter(|series| now.since(series.last) < gap_max);
        Series { first: unbroken.map_or(now, |series| series.first), last: now }
    }

    /// Whether the series has `lasted` so long, and has not ended.
    fn persists(self, now: Time, lasted: Duration, gap_max: Duration) -> bool {
        self.last.since(self.first) >= lasted && now.since(self.last) < gap_max
    }
}

impl Peers {
    /// Notes a request from an unlisted disk. Returns whether it must stay out of the member's row,
    /// because this node leads and is in contact with that member on another disk.
    pub(super) fn screen_request(&mut self, now: Time, node: &Node, from: &Identity) -> bool {
        let Some(is_listed) = is_listed(node, from) else { return false };
        if is_listed {
            if let Some(signs) = self.row_mut(&from.node).and_then(|peer| peer.signs.as_mut()) {
                signs.listed_heard_at = Some(now);
            }
            return false;
        }

        let row = self.last_state(&from.node);
        let is_second = node.role() == Role::Leader
            && row.is_some_and(|state| state.disk_id != from.disk && state.is_heard(now, node));

        let signs = self.signs_of(&from.node);
        signs.is_in_doubt = true;
        signs.requests =
            is_second.then(|| Series::extended(signs.requests, now, requests_gap_max(node)));
        is_second
    }

    /// Notes which disk has answered a call. Returns whether to ask for a new connection.
    pub(crate) fn record_answering_disk(
        &mut self,
        now: Time,
        node: &Node,
        from: &Identity,
    ) -> bool {
        // A leader admits a new disk that answers it, and so must keep that connection.
        if node.role() == Role::Leader {
            self.forget_replies(&from.node);
            return self.last_state(&from.node).is_some_and(|state| {
                state.admission == Admission::Replaced && state.disk_id == from.disk
            });
        }

        let Some(is_listed) = is_listed(node, from) else { return false };
        if is_listed {
            self.forget_replies(&from.node);
            return false;
        }

        let signs = self.signs_of(&from.node);
        signs.is_in_doubt = true;
        signs.replies = Some(Series::extended(signs.replies, now, REPLIES_GAP_MAX));
        true
    }

    /// Forgets who has answered at a member's address.
    pub(super) fn forget_replies(&mut self, name: &NodeId) {
        if let Some(signs) = self.row_mut(name).and_then(|peer| peer.signs.as_mut()) {
            signs.replies = None;
        }
    }

    /// On a follower: returns the members to probe now, to learn which disk answers.
    pub(crate) fn take_disk_probes(&mut self, now: Time, node: &Node) -> Vec<NodeId> {
        // After an admission, a connection may still lead to the member's former process.
        let disks = members(node).filter_map(|(name, _)| disk_in_record(node, name));
        let disks = disks.fold(0, |all, disk| all ^ disk.0);
        if self.listed_disks.replace(disks).is_some_and(|former| former != disks) {
            for name in other_followers(node) {
                *self.signs_of(name) = Signs { is_in_doubt: true, ..Signs::default() };
            }
        }

        let mut due = Vec::new();
        for name in other_members(node) {
            let Some(signs) = self.row_mut(name).and_then(|it| it.signs.as_mut()) else { continue };
            if signs.is_in_doubt && now >= signs.next_probe_at {
                signs.is_in_doubt = false;
                signs.next_probe_at = now + CHECK_EVERY;
                due.push(name.clone());
            }
        }
        due
    }

    /// Whether an unlisted disk still answers at that member's address, after a new connection.
    pub(crate) fn reaches_unlisted_disk(&self, now: Time, name: &NodeId) -> bool {
        let replies = self.row(name).and_then(|peer| peer.signs.as_ref()?.replies);
        // Half the interval of probes: the second reply may be faster than the first.
        replies.is_some_and(|it| it.persists(now, CHECK_EVERY / 2, REPLIES_GAP_MAX))
    }

    /// On a leader: whether a second process of that member asks for votes. The late requests of a
    /// process that has ended do not last for an election timeout.
    pub(crate) fn hears_second_process(&self, now: Time, node: &Node, name: &NodeId) -> bool {
        let requests = self.row(name).and_then(|peer| peer.signs.as_ref()?.requests);
        let lasted = node.timing().election_timeout_max;
        let is_voting = self
            .last_state(name)
            .is_some_and(|it| it.admission == Admission::Admitted && it.is_heard(now, node));

        let leads = node.role() == Role::Leader;
        leads
            && is_voting
            && requests.is_some_and(|it| it.persists(now, lasted, requests_gap_max(node)))
    }

    /// Whether this node's calls to that member reach an unlisted disk, while its listed disk calls
    /// this node. Otherwise the unlisted one may be the member's only process.
    pub(crate) fn calls_second_process(&self, now: Time, node: &Node, name: &NodeId) -> bool {
        let heard_at = self.row(name).and_then(|peer| peer.signs.as_ref()?.listed_heard_at);
        let replies = self.row(name).and_then(|peer| peer.signs.as_ref()?.replies);

        // A member that has restarted on another disk was last heard on the listed one before that.
        let runs_beside = heard_at.zip(replies).is_some_and(|(heard_at, replies)| {
            heard_at > replies.first && now.since(heard_at) < requests_gap_max(node)
        });
        runs_beside && self.reaches_unlisted_disk(now, name)
    }

    fn signs_of(&mut self, name: &NodeId) -> &mut Signs {
        self.row_or_insert(name).signs.get_or_insert_default()
    }
}

/// Whether the record lists the sender's disk. `None` unless the sender is another member.
fn is_listed(node: &Node, from: &Identity) -> Option<bool> {
    // A refusal by the peer's inbox has neither a cluster hash nor a disk id.
    let own = node.identity();
    if from.cluster_hash != own.cluster_hash || from.group != own.group || from.node == own.node {
        return None;
    }
    Some(disk_in_record(node, &from.node)? == from.disk)
}

/// A member without a leader campaigns at least once in an election timeout, and one may be lost.
fn requests_gap_max(node: &Node) -> Duration {
    node.timing().election_timeout_max * 2
}
