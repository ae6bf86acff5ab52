//! What this node has seen of each member, from which it describes the whole group.

use std::sync::Arc;
use std::time::Duration;

use crate::driver::by_node::ByNode;
use crate::driver::policy::standby::Standby;
use crate::event::{Event, EventKind, Role};
use crate::message::{
    Identity, Reason, Reply, ReplyBody, Request, RequestBody, RequestId, RequestKind, Verdict,
    Willingness,
};
use crate::node::{Input, Node, Output};
use crate::observer::{CollectiveState, DiskState, MemberState, RunningWork};
use crate::record::{MEMBERS_MAX, RecordId};
use crate::types::{Incarnation, NodeId, Term, Time};

/// Changes are published no faster than this, so that a member that flaps floods nobody.
const TELL_MIN: Duration = Duration::from_secs(1);

/// What this node knows of the members beside what its core holds.
#[derive(Debug)]
pub(crate) struct Members {
    seen: ByNode<Seen>,
    /// The newest request with a record to each: its answer waits for the disk.
    appending: ByNode<RequestId>,
    own: Own,
    /// What was published last, and when.
    told: Vec<Shown>,
    told_at: Option<Time>,
    /// The application's status has changed since.
    status_is_new: bool,
    running_work: Arc<RunningWork>,
}

/// One other member, as last seen.
#[derive(Debug)]
struct Seen {
    at: Time,
    incarnation: Incarnation,
    priority: u8,
    term: Term,
    role: Option<Role>,
    /// A request of it has come, so that it has the right address of this node.
    has_called: bool,
    durable: Option<RecordId>,
    disk: DiskState,
    disk_latency: Option<Duration>,
    /// What its application says of itself.
    status: Option<Arc<str>>,
}

/// This node's own disk, and its application.
#[derive(Debug, Default)]
struct Own {
    disk_latency: Option<Duration>,
    failed: bool,
    /// What the application has said.
    said: Option<Arc<str>>,
    /// Replaces `said` until the work that set it ends.
    said_by_work: Option<Option<Arc<str>>>,
    standby: Option<Standby>,
    /// Both of those in one text. Empty once there was something to say, and is no longer.
    status: Option<Arc<str>>,
    /// When the leader was last told that.
    status_sent: Option<Time>,
}

/// The part of a member's state whose change is published. Not its lag, which each record raises
/// for a moment.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Shown {
    node: NodeId,
    voter: bool,
    role: Option<Role>,
    in_contact: Option<bool>,
    disk: DiskState,
}

impl Own {
    fn status(&self) -> Option<&Arc<str>> {
        self.status.as_ref().filter(|status| !status.is_empty())
    }
}

impl Shown {
    fn of(member: &MemberState) -> Shown {
        let MemberState { node, voter, role, in_contact, disk, .. } = member;
        Shown {
            node: node.clone(),
            voter: *voter,
            role: *role,
            in_contact: *in_contact,
            disk: *disk,
        }
    }
}

impl Members {
    pub(crate) fn new(running_work: Arc<RunningWork>) -> Members {
        Members {
            seen: ByNode::new(),
            appending: ByNode::new(),
            own: Own::default(),
            told: Vec::new(),
            told_at: None,
            status_is_new: false,
            running_work,
        }
    }

    /// Before a step: takes note of the member that sent its input.
    pub(crate) fn record_input(&mut self, now: Time, node: &Node, input: &Input) {
        match input {
            Input::Request { request, peer, .. } => {
                self.record_request(now, node, request, peer.as_ref());
            }
            Input::Reply(reply) => self.record_reply(now, node, reply),
            _ => {}
        }
    }

    fn record_request(&mut self, now: Time, node: &Node, request: &Request, peer: Option<&NodeId>) {
        if peer.is_some_and(|peer| *peer != request.from.node) {
            return;
        }
        // A pre-vote names a term that its sender has not entered.
        let (role, term) = match request.body {
            // A question of a node without a record, or a probe.
            RequestBody::PreVote { last: None } => (Role::Follower, None),
            RequestBody::PreVote { .. } => (Role::PreCandidate, None),
            RequestBody::RequestVote { .. } => (Role::Candidate, Some(request.term)),
            RequestBody::AppendEntries { .. } => (Role::Leader, Some(request.term)),
            RequestBody::TimeoutNow | RequestBody::Resign => (Role::Follower, Some(request.term)),
        };
        let Some(seen) = self.see(now, node, &request.from) else { return };
        (seen.role, seen.has_called) = (Some(role), true);
        seen.term = term.unwrap_or(seen.term);
    }

    fn record_reply(&mut self, now: Time, node: &Node, reply: &Reply) {
        let waited = self.appending.get(&reply.from.node) == Some(&reply.id);
        if waited {
            self.appending.remove(&reply.from.node);
        }
        let Some(seen) = self.see(now, node, &reply.from) else { return };
        // A granted pre-vote echoes the term that was asked for.
        if reply.kind != RequestKind::PreVote || !reply.verdict.is_granted() {
            seen.term = reply.term;
        }
        match (&reply.verdict, reply.kind) {
            (Verdict::Granted, RequestKind::AppendEntries | RequestKind::RequestVote) => {
                seen.role = Some(Role::Follower);
                seen.disk = if reply.from.amnesiac { DiskState::Amnesiac } else { DiskState::Good };
            }
            (Verdict::Refused(Reason::Stopping), _) => seen.role = Some(Role::Stopped),
            (Verdict::Refused(Reason::StorageError), _) => seen.disk = DiskState::Failed,
            _ => {}
        }
        if let ReplyBody::Append { durable, status, .. } = &reply.body {
            seen.durable = durable.or(seen.durable);
            if let Some(status) = status {
                seen.status = Some(status.clone()).filter(|status| !status.is_empty());
            }
        }
        if waited {
            seen.disk_latency = Some(reply.processing_time);
        }
    }

    /// The member that sent a message; `None` if it is no member, since anybody may claim any name.
    fn see(&mut self, now: Time, node: &Node, from: &Identity) -> Option<&mut Seen> {
        let own = node.identity();
        if from.cluster != own.cluster || from.group != own.group || from.node == own.node {
            return None;
        }
        if self.seen.get(&from.node).is_none() {
            if !is_member(node, &from.node) {
                return None;
            }
            // Former members make room.
            self.seen.retain(|other| is_member(node, other));
            let seen = Seen {
                at: now,
                incarnation: from.incarnation,
                priority: from.priority,
                term: Term::default(),
                role: None,
                has_called: false,
                durable: None,
                disk: DiskState::Unknown,
                disk_latency: None,
                status: None,
            };
            self.seen.insert(&from.node, seen);
        }
        let seen = self.seen.get_mut(&from.node)?;
        // A message does not prove that a disk has healed: a grant does.
        let failed = seen.disk == DiskState::Failed && seen.incarnation == from.incarnation;
        seen.disk = match from.amnesiac {
            _ if failed => DiskState::Failed,
            true => DiskState::Amnesiac,
            false => DiskState::Good,
        };
        if seen.incarnation != from.incarnation {
            seen.status = None;
        }
        (seen.at, seen.incarnation, seen.priority) = (now, from.incarnation, from.priority);
        Some(seen)
    }

    /// After a step: takes note of this node's writes, and of the requests whose answers wait for
    /// another's.
    pub(crate) fn record_output(&mut self, out: &Output) {
        for event in &out.events {
            self.record_event(event);
        }
        for request in &out.requests {
            if let RequestBody::AppendEntries { record: Some(_), .. } = request.body {
                if self.appending.len() > MEMBERS_MAX {
                    // Left by members that were removed before they answered.
                    self.appending = ByNode::new();
                }
                self.appending.insert(&request.to, request.id);
            }
        }
    }

    fn record_event(&mut self, event: &Event) {
        match &event.kind {
            EventKind::PersistEnded { took, .. } => self.own.disk_latency = Some(*took),
            EventKind::PersistFailed { .. } => self.own.failed = true,
            EventKind::StorageHealed { .. } => self.own.failed = false,
            _ => {}
        }
    }

    /// Whether every other member has reached this node since its start.
    pub(crate) fn all_have_called(&self, node: &Node) -> bool {
        let has_called = |name| self.seen.get(name).is_some_and(|seen| seen.has_called);
        members(node).all(|(name, _)| *name == node.config().node || has_called(name))
    }

    /// Sets the application's status.
    pub(crate) fn set_status(&mut self, status: Option<Arc<str>>) {
        self.own.said = status;
        self.set_work_status(None);
    }

    /// Sets the status for as long as the work runs; `None` restores the application's.
    pub(crate) fn set_work_status(&mut self, status: Option<Option<Arc<str>>>) {
        self.own.said_by_work = status;
        self.set_standby(self.own.standby);
    }

    /// Sets whether this member is drained or a witness, which its status then begins with.
    pub(crate) fn set_standby(&mut self, standby: Option<Standby>) {
        self.own.standby = standby;
        let status = Standby::status(
            standby,
            self.own.said_by_work.as_ref().unwrap_or(&self.own.said).as_ref(),
        );
        if self.own.status() == status.as_ref() {
            return;
        }
        self.status_is_new = true;
        (self.own.status, self.own.status_sent) = (Some(status.unwrap_or_default()), None);
    }

    /// The application's status, if the leader is to be told it now. It is told again each second: an
    /// acknowledgement may be lost, and leaders change. A member on standby tells it every time,
    /// since a new leader of release b7a8ccd knows it by nothing else.
    pub(crate) fn status_to_send(&mut self, now: Time) -> Option<Arc<str>> {
        let status = self.own.status.as_ref()?;
        let is_told = self.own.status_sent.is_some_and(|sent| now.since(sent) < TELL_MIN);
        if is_told && self.own.standby.is_none() {
            return None;
        }
        self.own.status_sent = Some(now);
        Some(status.clone())
    }

    /// On a leader: whether that other member has said that it is drained or a witness.
    pub(crate) fn standby_of(&self, node: &Node, name: &NodeId) -> Option<Standby> {
        Standby::read(node.willingness_of(name), self.seen.get(name)?.status.as_deref())
    }

    /// On a leader: whether that other member would accept leadership now.
    pub(crate) fn can_lead(&self, node: &Node, name: &NodeId) -> bool {
        self.seen.get(name).is_some_and(|seen| seen.disk == DiskState::Good)
            && node.willingness_of(name) != Some(Willingness::Quarantined)
            && node.reaches(name)
    }

    /// The priority that another member gave in its last message.
    pub(crate) fn priority_of(&self, name: &NodeId) -> u8 {
        self.seen.get(name).map_or(0, |seen| seen.priority)
    }

    /// The state to publish, if the application's status has changed, or if this node leads and a
    /// member has changed.
    pub(crate) fn news(&mut self, now: Time, node: &Node) -> Option<CollectiveState> {
        let leads = node.lease().is_some_and(|lease| lease.committed_at != Time::NEVER);
        let is_due =
            self.is_due(now) && (self.status_is_new || leads && self.has_changed(now, node));
        is_due.then(|| self.tell(now, node))
    }

    /// The state to publish, if the application's status has changed.
    pub(crate) fn news_of_status(&mut self, now: Time, node: &Node) -> Option<CollectiveState> {
        (self.is_due(now) && self.status_is_new).then(|| self.tell(now, node))
    }

    fn is_due(&self, now: Time) -> bool {
        self.told_at.is_none_or(|told| now.since(told) >= TELL_MIN)
    }

    /// The state, which counts as published.
    pub(crate) fn tell(&mut self, now: Time, node: &Node) -> CollectiveState {
        let state = self.state(now, node);
        self.told = state.members.iter().map(Shown::of).collect();
        (self.told_at, self.status_is_new) = (Some(now), false);
        state
    }

    /// Compared with every round of heartbeats, and so without allocating.
    fn has_changed(&self, now: Time, node: &Node) -> bool {
        let members = members(node);
        let count = members.clone().count();
        count != self.told.len()
            || members.zip(&self.told).any(|((name, voter), told)| {
                let (role, in_contact, disk) = self.condition(now, node, name);
                let same = (*name == told.node, voter, role) == (true, told.voter, told.role);
                !same || (in_contact, disk) != (told.in_contact, told.disk)
            })
    }

    pub(crate) fn state(&self, now: Time, node: &Node) -> CollectiveState {
        let newest = node.hard_state().last();
        CollectiveState {
            at: now,
            who: node.identity().clone(),
            term: node.term(),
            leader: node.leader().cloned(),
            heartbeat: node.timing().heartbeat,
            promise: node.timing().promise,
            is_exclusive: node.lease().is_some_and(|lease| lease.is_exclusive(now)),
            record: newest,
            members: members(node)
                .map(|(name, voter)| self.member(now, node, name, voter, newest))
                .collect(),
        }
    }

    fn member(
        &self,
        now: Time,
        node: &Node,
        name: &NodeId,
        voter: bool,
        newest: Option<RecordId>,
    ) -> MemberState {
        let seen = self.seen.get(name);
        let own = *name == node.config().node;
        let (role, in_contact, disk) = self.condition(now, node, name);
        let durable = if own { node.durable() } else { seen.and_then(|seen| seen.durable) };
        let lag =
            newest.zip(durable).map(|(newest, durable)| newest.index.saturating_sub(durable.index));
        MemberState {
            node: name.clone(),
            address: None,
            voter,
            role,
            term: if own { Some(node.term()) } else { seen.map(|seen| seen.term) },
            contact_age: if own {
                Some(Duration::ZERO)
            } else {
                seen.map(|seen| now.since(seen.at))
            },
            in_contact,
            durable,
            lag,
            disk,
            disk_latency: if own {
                self.own.disk_latency
            } else {
                seen.and_then(|seen| seen.disk_latency)
            },
            willingness: node.willingness_of(name),
            works: own.then(|| node.role() == Role::Leader && node.working() == Some(node.term())),
            work_age: self
                .running_work
                .silent_since()
                .filter(|_| own)
                .map(|since| now.since(since)),
            status: if own {
                self.own.status().cloned()
            } else {
                seen.and_then(|seen| seen.status.clone())
            },
        }
    }

    /// The parts whose change is published.
    fn condition(
        &self,
        now: Time,
        node: &Node,
        name: &NodeId,
    ) -> (Option<Role>, Option<bool>, DiskState) {
        if *name == node.config().node {
            let disk = match node.is_amnesiac() {
                _ if self.own.failed => DiskState::Failed,
                true => DiskState::Amnesiac,
                false => DiskState::Good,
            };
            return (Some(node.role()), Some(true), disk);
        }
        let seen = self.seen.get(name);
        let leads = node.leader() == Some(name);
        // The role of a former leader is unknown until it is heard again.
        let role = match seen.and_then(|seen| seen.role) {
            _ if leads => Some(Role::Leader),
            Some(Role::Leader) => None,
            role => role,
        };
        let spoken_to = leads || node.role() == Role::Leader;
        let recent =
            seen.is_some_and(|seen| now.since(seen.at) < node.timing().election_timeout_min);
        (role, spoken_to.then_some(recent), seen.map_or(DiskState::Unknown, |seen| seen.disk))
    }
}

/// The members by the newest record, and whether they vote.
pub(crate) fn members(node: &Node) -> impl Iterator<Item = (&NodeId, bool)> + Clone {
    let record = node.hard_state().record.as_ref();
    let configured = if record.is_none() { &node.config().members[..] } else { &[] };
    let recorded = record.map_or(&[][..], |record| &record.members);
    let recorded = recorded.iter().map(|member| (&member.node, member.voter));
    recorded.chain(configured.iter().map(|name| (name, true)))
}

pub(crate) fn is_member(node: &Node, name: &NodeId) -> bool {
    members(node).any(|(member, _)| member == name)
}

/// Whether the step established this node.
pub(crate) fn establishes(event: &Event) -> bool {
    matches!(event.kind, EventKind::Established { .. })
}
