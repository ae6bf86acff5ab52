//! Which start of a disk is the newest (D1). A message of an earlier start is refused, and the
//! refusal says what became of its disk.
//!
//! Either an older image of the disk was restored: the node has forgotten what the newer start did,
//! and goes on under a new disk id, like a member that lost its disk (D2). Or two processes run on
//! copies of one disk: the earlier start stops. Only a node that hears both can tell which it is:
//! if the newer start speaks *after* the earlier one did, both are alive.
//!
//! A request proves nothing to its addressee, for anybody may have sent it. It only makes the node
//! ask back, and the answer is addressed to this very start.

use super::common::{Common, EarlierStart, Peer};
use crate::event::{Alarm, Role};
use crate::message::{Identity, NewerStart, Reply, RequestBody};
use crate::types::{DiskId, Incarnation, NodeId};

/// What a node has to do that learned of a newer start of its disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NewerStartAction {
    /// Nothing: it knew, or its store has no disk to lose.
    Continue,
    /// Neither vote nor lead, until it has a new disk id.
    Suspend,
    /// Stop: the newer start is alive.
    Stop,
}

impl Common {
    /// Whether the sender speaks for an earlier start of its disk. It is remembered, so that it is
    /// told.
    pub(super) fn is_superseded(&mut self, from: &Identity) -> bool {
        let Some(peer) = self.peers.iter_mut().find(|peer| peer.newest.node == from.node) else {
            return false;
        };
        // Nearly every message comes from the newest start: that is found out without a copy.
        let newest = &peer.newest;
        let same = from.incarnation == newest.incarnation && from.start_id == newest.start_id;
        if same || from.incarnation > newest.incarnation || from.disk != newest.disk {
            return false;
        }
        let instance = from.instance();
        if !newest.outlives(&instance) {
            return false;
        }
        let now = self.now;
        let fresh = EarlierStart { instance, both_alive: false, first_seen: now, last_seen: now };
        let earlier = match &mut peer.earlier {
            Some(earlier) if earlier.instance == fresh.instance => earlier,
            other => other.insert(fresh),
        };
        earlier.last_seen = now;
        // A single message may have been on its way since before the restart.
        if now.since(earlier.first_seen) >= self.timing.heartbeat / 2 {
            self.alarm(Alarm::Outlived, Some(from.node.clone()));
        }
        true
    }

    /// Remembers the newest start of a peer. A disk that the record names gives way to no other.
    /// Nothing is remembered of strangers, so that they cost no memory.
    pub(super) fn remember_start(&mut self, from: &Identity) {
        if !self.is_known_member(&from.node) {
            return;
        }
        let record = self.hard.record.as_ref();
        let votes = |disk| record.is_some_and(|record| record.has_voter(&from.node, disk));
        let Some(peer) = self.peers.iter_mut().find(|peer| peer.newest.node == from.node) else {
            self.peers.push(Peer { newest: from.instance(), disconnected: false, earlier: None });
            return;
        };
        let same_disk = peer.newest.disk == from.disk;
        let replaces = if same_disk {
            peer.newest.incarnation < from.incarnation
        } else {
            votes(from.disk) || !votes(peer.newest.disk)
        };
        if replaces {
            peer.newest = from.instance();
            peer.earlier = None;
        } else if let Some(earlier) = &mut peer.earlier {
            earlier.both_alive |= same_disk;
        }
    }

    /// What that node must be told of its disk, as long as an earlier start of it is heard.
    pub(super) fn newer_start_of(&self, node: &NodeId) -> Option<Box<NewerStart>> {
        let (newest, earlier) = self.peers.iter().find_map(|peer| {
            // Hardly ever is there an earlier start: names are compared only if there is one.
            let earlier = peer.earlier.as_ref()?;
            (peer.newest.node == *node).then_some((&peer.newest, earlier))
        })?;
        let cutoff = self.now.before(self.timing.election_timeout_max * 4);
        let newer_start = NewerStart { by: newest.clone(), twin: earlier.both_alive };
        (earlier.last_seen >= cutoff).then(|| Box::new(newer_start))
    }

    /// A request says that a newer start of this disk is known: its sender is asked, at most once
    /// an interval.
    pub(super) fn verify_newer_start(&mut self, from: &NodeId, newer_start: &NewerStart) {
        let due = self.now >= self.newer_start.next_probe;
        if self.role != Role::Follower || !due || !newer_start.by.outlives(&self.instance()) {
            return;
        }
        self.newer_start.next_probe = self.now + self.probe_interval();
        if let Some(term) = self.hard.term.next() {
            self.send(from.clone(), term, RequestBody::PreVote { last: None });
        }
    }

    /// A member answers that it knows a newer start of this disk.
    pub(super) fn learn_newer_start(&mut self, reply: &Reply) -> NewerStartAction {
        let newer = match &reply.newer_start {
            Some(start) if !start.by.outlives(&self.instance()) => {
                return NewerStartAction::Continue;
            }
            Some(start) if !start.twin => start.by.incarnation,
            // Both are alive, and this is the earlier one. A member of an earlier release says no
            // more than that it refuses.
            _ => {
                self.alarm(Alarm::DuplicateNode, Some(self.config.node.clone()));
                return NewerStartAction::Stop;
            }
        };
        if self.newer_start.known_since.is_some() {
            return NewerStartAction::Continue;
        }
        self.alarm(Alarm::Outlived, Some(self.config.node.clone()));
        if self.config.volatile {
            // Without a disk, starts are counted by a clock, and that was set back.
            self.hard.incarnation = Incarnation(newer.0.saturating_add(1));
            self.refresh_identity();
            return NewerStartAction::Continue;
        }
        self.newer_start.known_since = Some(self.now);
        NewerStartAction::Suspend
    }

    /// Goes on under a new disk id. That needs a leader that can name it, and the newer start must
    /// have been silent for a while: otherwise the node would only lose its disk for good.
    pub(super) fn renew_disk(&mut self) {
        let silent = |since| self.now.since(since) >= self.timing.election_timeout_max * 2;
        if !self.newer_start.known_since.is_some_and(silent) || self.storage.has_failed() {
            return;
        }
        self.hard.disk = DiskId(self.draw_id());
        self.hard.votes_above = None;
        // The newer start of the old disk may have promised as much, and until just now.
        let permitted = self.timing.promise_max.max(self.config.timing.promise_max);
        let longest = permitted.max(self.hard.promise_max);
        self.hard.promise_max = longest;
        self.promises.quarantine_again(self.now, longest);
        self.newer_start.known_since = None;
        self.reset_storage_for_new_disk();
    }
}
