//! Each member's role, term, disk and status, according to its latest messages.

use std::sync::Arc;
use std::time::Duration;

use super::admission::{Admission, listed_disk};
use super::{Peers, is_member, other_members};
use crate::member::work::backoff::RECENT;
use crate::observe::observer::DiskState;
use crate::raft::event::Role;
use crate::raft::message::{
    Identity, MemberHealth, Reason, Reply, ReplyBody, Request, RequestBody, RequestId, RequestKind,
    Verdict, Willingness,
};
use crate::raft::node::{Input, Node};
use crate::raft::record::{MEMBERS_MAX, RecordId};
use crate::raft::types::{DiskId, NodeId, StartId, Term, Time};

#[derive(Debug)]
pub(crate) struct LastState {
    pub(crate) received_at: Time,
    /// Since when its messages have come without a gap, a restart or a change of its admission.
    pub(super) heard_since: Time,
    /// The connection to it was lost after its last message.
    pub(crate) is_lost: bool,
    /// Tells a restart. The start's number would not, because a former disk can repeat it.
    start_id: StartId,
    pub(super) disk_id: DiskId,
    pub(crate) priority: u8,
    pub(crate) term: Term,
    pub(crate) role: Option<Role>,
    /// The member has sent a request, which proves that it has this node's address.
    has_called: bool,
    /// The newest record that the member has stored.
    pub(crate) durable: Option<RecordId>,
    pub(crate) admission: Admission,
    /// The disk that the record names for it, while this node leads.
    pub(super) listed_disk: Option<DiskId>,
    has_disk_failed: bool,
    pub(crate) disk_latency: Option<Duration>,
    pub(crate) status: Option<Arc<str>>,
    pub(crate) health: Arc<MemberHealth>,
    /// The `AppendEntries` that the member replied to last.
    pub(super) replied_to: Option<RequestId>,
    failed_at: Option<Time>,
    restarted_at: Option<Time>,
}

/// The events that show whether a member's work has failed recently. Unlike the member's
/// willingness, they are known to followers too.
#[derive(Debug)]
pub(crate) struct PeerHistory {
    pub(crate) node: NodeId,
    pub(crate) priority: u8,
    /// When it gave up its leadership after a failure, if that was recently.
    pub(crate) failed_at: Option<Time>,
    /// When this node last saw that it had restarted, which clears its failures.
    pub(crate) restarted_at: Option<Time>,
}

impl LastState {
    pub(crate) fn disk(&self) -> DiskState {
        if self.has_disk_failed { DiskState::Failed } else { self.admission.disk_state() }
    }

    pub(super) fn is_heard(&self, now: Time, node: &Node) -> bool {
        !self.is_lost && now.since(self.received_at) <= node.config().timing.election_timeout_max
    }
}

impl Peers {
    pub(crate) fn histories(&self, now: Time) -> Vec<PeerHistory> {
        let known = self.rows.iter().filter_map(|peer| Some((&peer.node, peer.state.as_ref()?)));
        known
            .map(|(node, state)| PeerHistory {
                node: node.clone(),
                priority: state.priority,
                failed_at: state.failed_at.filter(|at| now.since(*at) < RECENT),
                restarted_at: state.restarted_at,
            })
            .collect()
    }

    /// Records that a leader hands over because its work has failed.
    pub(crate) fn record_failed_work(&mut self, now: Time, name: &NodeId) {
        if let Some(state) = self.row_mut(name).and_then(|peer| peer.state.as_mut()) {
            state.failed_at = Some(now);
        }
    }

    /// The id of the last request sent. Ids rise, so a handover can note it and use
    /// `has_replied_after` to wait for fresh news of its successor.
    pub(crate) fn newest_request(&self) -> RequestId {
        self.newest_request
    }

    /// Whether the member has replied to an `AppendEntries` that was sent after that request.
    pub(crate) fn has_replied_after(&self, name: &NodeId, request: RequestId) -> bool {
        self.last_state(name).is_some_and(|state| state.replied_to > Some(request))
    }

    pub(crate) fn last_state(&self, name: &NodeId) -> Option<&LastState> {
        self.row(name)?.state.as_ref()
    }

    /// Whether every other member has sent this node a request since it started.
    pub(crate) fn all_have_called(&self, node: &Node) -> bool {
        other_members(node).all(|name| self.last_state(name).is_some_and(|state| state.has_called))
    }

    /// On a leader: whether the member would accept leadership now. It must have a good disk, be
    /// past its wait after a restart (`Quarantined`), and be a voter in contact (`reaches`).
    pub(crate) fn can_lead(&self, node: &Node, name: &NodeId) -> bool {
        self.last_state(name).is_some_and(|state| state.disk() == DiskState::Good)
            && node.willingness_of(name) != Some(Willingness::Quarantined)
            && node.reaches(name)
    }

    /// Updates the state of the member that sent `input`. Call before the step.
    pub(crate) fn record_sender(&mut self, now: Time, node: &Node, input: &Input) {
        match input {
            // `peer` is the name that the transport has authenticated, if any.
            Input::Request { request, peer, .. }
                if peer.as_ref().is_none_or(|peer| *peer == request.from.node) =>
            {
                self.record_request(now, node, request);
            }
            Input::Reply(reply) => self.record_reply(now, node, reply),
            Input::PeerClosed(peer) => self.forget_replies(peer),
            Input::PeerLost { peer, .. } => {
                if let Some(state) = self.row_mut(peer).and_then(|peer| peer.state.as_mut()) {
                    state.is_lost = true;
                    self.contact_changed = true;
                }
            }
            _ => {}
        }
    }

    fn record_request(&mut self, now: Time, node: &Node, request: &Request) {
        if self.screen_request(now, node, &request.from) {
            return;
        }

        // A pre-vote carries a term that its sender has not entered.
        let (role, term) = match request.body {
            // No campaign: the sender has no record yet, or only tests whether this node answers.
            RequestBody::PreVote { last: None } => (Role::Follower, None),
            RequestBody::PreVote { .. } => (Role::PreCandidate, None),
            RequestBody::RequestVote { .. } => (Role::Candidate, Some(request.term)),
            RequestBody::AppendEntries { .. } => (Role::Leader, Some(request.term)),
            RequestBody::TimeoutNow | RequestBody::Resign => (Role::Follower, Some(request.term)),
        };

        let Some(state) = self.record_identity(now, node, &request.from) else { return };
        state.role = Some(role);
        state.has_called = true;
        state.term = term.unwrap_or(state.term);
    }

    fn record_reply(&mut self, now: Time, node: &Node, reply: &Reply) {
        let row = self.row_mut(&reply.from.node);
        let append = row.and_then(|peer| peer.pending_append.take_if(|id| *id == reply.id));
        let Some(state) = self.record_identity(now, node, &reply.from) else { return };

        // A granted pre-vote echoes the term that was asked for.
        if reply.kind != RequestKind::PreVote || !reply.verdict.is_granted() {
            state.term = reply.term;
        }

        match (&reply.verdict, reply.kind) {
            (Verdict::Granted, RequestKind::AppendEntries | RequestKind::RequestVote) => {
                state.role = Some(Role::Follower);
                state.has_disk_failed = false;
            }
            (Verdict::Refused(Reason::Stopping), _) => state.role = Some(Role::Stopped),
            (Verdict::Refused(Reason::StorageError), _) => state.has_disk_failed = true,
            _ => {}
        }

        if let ReplyBody::Append { durable, status, .. } = &reply.body {
            state.durable = durable.or(state.durable);
            if let Some(status) = status {
                state.status = (!status.is_empty()).then(|| status.clone());
            }
        }
        let has_other_links = reply.health.as_ref().is_some_and(|health| {
            std::mem::replace(&mut state.health, health.clone()).unreached != health.unreached
        });
        if reply.kind == RequestKind::AppendEntries {
            state.replied_to = Some(reply.id);
        }

        // The reply to a request with a record has waited for the member's disk.
        if append.is_some() {
            state.disk_latency = Some(reply.processing_time);
        }
        self.contact_changed |= has_other_links;
    }

    /// Returns the sender's updated state. Ignores non-members, since anybody can claim any name.
    fn record_identity(
        &mut self,
        now: Time,
        node: &Node,
        from: &Identity,
    ) -> Option<&mut LastState> {
        let own = node.identity();
        if from.cluster != own.cluster || from.group != own.group || from.node == own.node {
            return None;
        }

        // Before a member gets a state, those of former members are dropped.
        let known = self.last_state(&from.node);
        let is_steady =
            known.is_some_and(|it| it.start_id == from.start_id && it.is_heard(now, node));
        let former_admission = known.map(|it| it.admission);
        let listed_disk = known.map_or_else(|| listed_disk(node, &from.node), |it| it.listed_disk);
        if known.is_none() {
            if !is_member(node, &from.node) {
                return None;
            }
            for former in self.rows.iter_mut().filter(|peer| !is_member(node, &peer.node)) {
                former.state = None;
            }
        }

        // A leader's conditions depend on this member's disk. And a follower's report of this
        // member counts only while the leader hears it.
        let admission = Admission::of_peer(node, from, listed_disk);
        let has_changed = !is_steady || former_admission != Some(admission);
        self.contact_changed |= has_changed && node.role() == Role::Leader;

        let state = self.row_or_insert(&from.node).state.get_or_insert_with(|| LastState {
            received_at: now,
            heard_since: now,
            is_lost: false,
            start_id: from.start_id,
            disk_id: from.disk,
            priority: from.priority,
            term: Term::default(),
            role: None,
            has_called: false,
            durable: None,
            admission,
            listed_disk,
            has_disk_failed: false,
            disk_latency: None,
            status: None,
            health: Arc::default(),
            replied_to: None,
            failed_at: None,
            restarted_at: None,
        });

        if state.start_id != from.start_id {
            // Only a restart or a granted request (see `record_reply`) clears a disk failure.
            state.has_disk_failed = false;
            state.status = None;
            state.health = Arc::default();
            state.restarted_at = Some(now);
        }
        if has_changed {
            state.heard_since = now;
            state.is_lost = false;
        }
        state.received_at = now;
        state.admission = admission;
        state.priority = from.priority;
        state.start_id = from.start_id;
        state.disk_id = from.disk;
        Some(state)
    }

    /// Records the newest outgoing request, and those that carry a record. The latter become the
    /// peer's `pending_append`, whose reply measures its disk latency.
    pub(crate) fn record_appends(&mut self, requests: &[Request]) {
        for request in requests {
            self.newest_request = request.id;
            if let RequestBody::AppendEntries { record: Some(_), .. } = request.body {
                if self.rows.iter().filter_map(|peer| peer.pending_append).count() > MEMBERS_MAX {
                    // Left by members that were removed before they replied.
                    self.rows.iter_mut().for_each(|peer| peer.pending_append = None);
                }
                self.row_or_insert(&request.to).pending_append = Some(request.id);
            }
        }
    }
}
