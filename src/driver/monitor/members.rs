//! What this node has seen of each member, from which it describes the whole group.

use std::sync::Arc;
use std::time::Duration;

use crate::driver::peers::{Peers, members};
use crate::driver::policy::standby::Standby;
use crate::event::{Event, EventKind, Role};
use crate::node::Node;
use crate::observer::{CollectiveState, DiskState, MemberState, RunningWork};
use crate::record::RecordId;
use crate::types::{NodeId, Time};

/// Changes are published no faster than this, so that a member that flaps floods nobody.
const PUBLISH_EVERY: Duration = Duration::from_secs(1);

/// What this node knows of the members beside what its core holds.
#[derive(Debug)]
pub(crate) struct MemberMonitor {
    own: OwnState,
    /// What was published last, and when.
    published: Vec<Summary>,
    published_at: Option<Time>,
    /// The application's status has changed since.
    status_is_new: bool,
    running_work: Arc<RunningWork>,
}

/// This node's own disk, and its application.
#[derive(Debug, Default)]
struct OwnState {
    disk_latency: Option<Duration>,
    failed: bool,
    /// What the application has said.
    app_status: Option<Arc<str>>,
    /// Replaces `app_status` until the work that set it ends.
    work_status: Option<Option<Arc<str>>>,
    standby: Option<Standby>,
    /// Both of those in one text. Empty once there was something to say, and is no longer.
    status: Option<Arc<str>>,
    /// When the leader was last told that.
    status_sent: Option<Time>,
}

/// The part of a member's state whose change is published. Not its lag, which each record raises
/// for a moment.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Summary {
    node: NodeId,
    voter: bool,
    role: Option<Role>,
    in_contact: Option<bool>,
    disk: DiskState,
}

impl OwnState {
    fn status(&self) -> Option<&Arc<str>> {
        self.status.as_ref().filter(|status| !status.is_empty())
    }
}

impl Summary {
    fn of(member: &MemberState) -> Summary {
        let MemberState { node, voter, role, in_contact, disk, .. } = member;
        Summary {
            node: node.clone(),
            voter: *voter,
            role: *role,
            in_contact: *in_contact,
            disk: *disk,
        }
    }
}

impl MemberMonitor {
    pub(crate) fn new(running_work: Arc<RunningWork>) -> MemberMonitor {
        MemberMonitor {
            own: OwnState::default(),
            published: Vec::new(),
            published_at: None,
            status_is_new: false,
            running_work,
        }
    }

    pub(crate) fn record_event(&mut self, event: &Event) {
        match &event.kind {
            EventKind::PersistEnded { took, .. } => self.own.disk_latency = Some(*took),
            EventKind::PersistFailed { .. } => self.own.failed = true,
            EventKind::StorageHealed { .. } => self.own.failed = false,
            _ => {}
        }
    }

    /// Sets the application's status.
    pub(crate) fn set_status(&mut self, status: Option<Arc<str>>) {
        self.own.app_status = status;
        self.set_work_status(None);
    }

    /// Sets the status for as long as the work runs; `None` restores the application's.
    pub(crate) fn set_work_status(&mut self, status: Option<Option<Arc<str>>>) {
        self.own.work_status = status;
        self.set_standby(self.own.standby);
    }

    /// Sets whether this member is drained or a witness, which its status then begins with.
    pub(crate) fn set_standby(&mut self, standby: Option<Standby>) {
        self.own.standby = standby;
        let status = Standby::status(
            standby,
            self.own.work_status.as_ref().unwrap_or(&self.own.app_status).as_ref(),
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
        let was_sent = self.own.status_sent.is_some_and(|sent| now.since(sent) < PUBLISH_EVERY);
        if was_sent && self.own.standby.is_none() {
            return None;
        }
        self.own.status_sent = Some(now);
        Some(status.clone())
    }

    /// The state to publish, if the application's status has changed, or if this node leads and a
    /// member has changed.
    pub(crate) fn take_change(
        &mut self,
        now: Time,
        node: &Node,
        peers: &Peers,
    ) -> Option<CollectiveState> {
        let leads = node.lease().is_some_and(|lease| lease.committed_at != Time::NEVER);
        let is_due =
            self.is_due(now) && (self.status_is_new || leads && self.has_changed(now, node, peers));
        is_due.then(|| self.take_state(now, node, peers))
    }

    /// The state to publish, if the application's status has changed.
    pub(crate) fn take_status_change(
        &mut self,
        now: Time,
        node: &Node,
        peers: &Peers,
    ) -> Option<CollectiveState> {
        (self.is_due(now) && self.status_is_new).then(|| self.take_state(now, node, peers))
    }

    fn is_due(&self, now: Time) -> bool {
        self.published_at.is_none_or(|published| now.since(published) >= PUBLISH_EVERY)
    }

    /// The state, which counts as published.
    pub(crate) fn take_state(&mut self, now: Time, node: &Node, peers: &Peers) -> CollectiveState {
        let state = self.state(now, node, peers);
        self.published = state.members.iter().map(Summary::of).collect();
        (self.published_at, self.status_is_new) = (Some(now), false);
        state
    }

    /// Compared with every round of heartbeats, and so without allocating.
    fn has_changed(&self, now: Time, node: &Node, peers: &Peers) -> bool {
        let members = members(node);
        let count = members.clone().count();
        count != self.published.len()
            || members.zip(&self.published).any(|((name, voter), published)| {
                let (role, in_contact, disk) = self.summary_of(now, node, peers, name);
                let same = (*name == published.node, voter, role)
                    == (true, published.voter, published.role);
                !same || (in_contact, disk) != (published.in_contact, published.disk)
            })
    }

    pub(crate) fn state(&self, now: Time, node: &Node, peers: &Peers) -> CollectiveState {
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
                .map(|(name, voter)| self.member(now, node, peers, name, voter, newest))
                .collect(),
        }
    }

    fn member(
        &self,
        now: Time,
        node: &Node,
        peers: &Peers,
        name: &NodeId,
        voter: bool,
        newest: Option<RecordId>,
    ) -> MemberState {
        let last = peers.last_state(name);
        let own = *name == node.config().node;
        let (role, in_contact, disk) = self.summary_of(now, node, peers, name);
        let durable = if own { node.durable() } else { last.and_then(|last| last.durable) };
        let lag =
            newest.zip(durable).map(|(newest, durable)| newest.index.saturating_sub(durable.index));
        MemberState {
            node: name.clone(),
            address: None,
            voter,
            role,
            term: if own { Some(node.term()) } else { last.map(|last| last.term) },
            contact_age: if own {
                Some(Duration::ZERO)
            } else {
                last.map(|last| now.since(last.received_at))
            },
            in_contact,
            durable,
            lag,
            disk,
            disk_latency: if own {
                self.own.disk_latency
            } else {
                last.and_then(|last| last.disk_latency)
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
                last.and_then(|last| last.status.clone())
            },
        }
    }

    /// The parts whose change is published.
    fn summary_of(
        &self,
        now: Time,
        node: &Node,
        peers: &Peers,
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
        let last = peers.last_state(name);
        let leads = node.leader() == Some(name);
        // The role of a former leader is unknown until it is heard again.
        let role = match last.and_then(|last| last.role) {
            _ if leads => Some(Role::Leader),
            Some(Role::Leader) => None,
            role => role,
        };
        let expects_contact = leads || node.role() == Role::Leader;
        let recent = last
            .is_some_and(|last| now.since(last.received_at) < node.timing().election_timeout_min);
        (role, expects_contact.then_some(recent), last.map_or(DiskState::Unknown, |last| last.disk))
    }
}
