//! Builds the status of all members from the peer table, and decides when to publish it.

use std::sync::Arc;
use std::time::Duration;

use crate::member::driver::peers::{Admission, Peers, members};
use crate::member::work::guard::SessionId;
use crate::member::work::running::RunningWork;
use crate::observe::observer::{CollectiveState, DiskState, MemberState};
use crate::raft::event::{Event, EventKind, Role};
use crate::raft::message::{Fault, MemberHealth, STATUS_LEN_MAX, Unreached};
use crate::raft::node::Node;
use crate::raft::record::RecordId;
use crate::raft::types::{NodeId, Time, truncated};

/// The minimum interval between publications, so that a flapping member causes no flood.
const PUBLISH_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct MemberMonitor {
    own: OwnState,
    published: Vec<Summary>,
    published_at: Option<Time>,
    /// This node's status text or fault has changed since the last publication.
    status_is_new: bool,
    running_work: Arc<RunningWork>,
}

#[derive(Debug, Default)]
struct OwnState {
    disk_latency: Option<Duration>,
    has_disk_failed: bool,
    app_status: Option<Arc<str>>,
    /// The texts that running work has set or cleared. The last hides the others, and `app_status`.
    work_statuses: Vec<(SessionId, Option<Arc<str>>)>,
    /// The text that results from these.
    status: Option<Arc<str>>,
    health: Arc<MemberHealth>,
    /// The core, which sends them to the leader, does not have the latest status or health yet.
    is_status_unsent: bool,
    is_health_unsent: bool,
    links_reviewed: Option<Time>,
}

/// The fields whose change causes a publication. Not the lag, which each record raises briefly.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Summary {
    node: NodeId,
    voter: bool,
    role: Option<Role>,
    in_contact: Option<bool>,
    disk: DiskState,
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
        MemberMonitor { running_work, ..MemberMonitor::default() }
    }

    pub(crate) fn record_event(&mut self, event: &Event) {
        match &event.kind {
            EventKind::PersistEnded { took, .. } => self.own.disk_latency = Some(*took),
            EventKind::PersistFailed { .. } => self.own.has_disk_failed = true,
            EventKind::StorageHealed { .. } => self.own.has_disk_failed = false,
            _ => {}
        }
    }

    pub(crate) fn set_status(&mut self, status: Option<Arc<str>>) {
        self.own.app_status = status;
        self.clear_work_status();
    }

    /// Sets the status for as long as that session runs.
    pub(crate) fn set_work_status(&mut self, session: SessionId, status: Option<Arc<str>>) {
        self.own.work_statuses.retain(|(owner, _)| *owner != session);
        self.own.work_statuses.push((session, status));
        self.update_status();
    }

    /// Removes the status of a session that has ended.
    pub(crate) fn end_work_status(&mut self, session: SessionId) {
        self.own.work_statuses.retain(|(owner, _)| *owner != session);
        self.update_status();
    }

    /// Restores the application's status.
    pub(crate) fn clear_work_status(&mut self) {
        self.own.work_statuses.clear();
        self.update_status();
    }

    /// Updates the text in force. A new one is due for the leader and the observers.
    fn update_status(&mut self) {
        let text = self.own.work_statuses.last().map_or(&self.own.app_status, |(_, text)| text);
        if self.own.status != *text {
            self.own.status = text.clone();
            self.own.is_status_unsent = true;
            self.status_is_new = true;
        }
    }

    pub(crate) fn set_fault(&mut self, fault: Option<Fault>) {
        if self.own.health.fault != fault {
            self.change_health().fault = fault;
            self.status_is_new = true;
        }
    }

    pub(crate) fn set_undeclared_jobs(&mut self, jobs: Option<&str>) {
        let jobs = jobs.map(|jobs| truncated(jobs, STATUS_LEN_MAX));
        if self.own.health.undeclared_jobs.as_deref() != jobs {
            self.change_health().undeclared_jobs = jobs.map(str::to_owned);
        }
    }

    pub(crate) fn set_unreached(&mut self, unreached: Vec<Unreached>) {
        if self.own.health.unreached != unreached {
            self.change_health().unreached = unreached;
        }
    }

    /// Reports a quarantine that is too long for this voter to count as spare. That follows a restart
    /// with a lower `tolerate_pauses`. A member that has no leader reports nothing.
    pub(crate) fn review_quarantine(&mut self, now: Time, node: &Node) {
        let is_long =
            node.leader().is_some() && node.promises().quarantine(now) > node.timing().promise_max;
        if self.own.health.has_long_quarantine != is_long {
            self.change_health().has_long_quarantine = is_long;
        }
    }

    fn change_health(&mut self) -> &mut MemberHealth {
        self.own.is_health_unsent = true;
        Arc::make_mut(&mut self.own.health)
    }

    /// Returns whether the links to the other followers are due for review, and notes that.
    pub(crate) fn take_link_review(&mut self, now: Time) -> bool {
        let is_due = self.own.links_reviewed.is_none_or(|at| now.since(at) >= PUBLISH_EVERY);
        if is_due {
            self.own.links_reviewed = Some(now);
        }
        is_due
    }

    /// Returns the status text if it has changed since the last call: empty if it was removed.
    pub(crate) fn take_new_status(&mut self) -> Option<Arc<str>> {
        let is_new = std::mem::take(&mut self.own.is_status_unsent);
        is_new.then(|| self.own.status.clone().unwrap_or_default())
    }

    /// Returns this member's health, if it has changed since the last call.
    pub(crate) fn take_new_health(&mut self) -> Option<Arc<MemberHealth>> {
        std::mem::take(&mut self.own.is_health_unsent).then(|| self.own.health.clone())
    }

    /// Returns the state to publish, if the status text or, on a leader, any member has changed.
    pub(crate) fn take_change(
        &mut self,
        now: Time,
        node: &Node,
        peers: &Peers,
    ) -> Option<CollectiveState> {
        if !self.is_due(now) {
            return None;
        }

        // Only an established leader, whose no-op is committed, publishes changes of the members.
        let leads = node.lease().is_some_and(|lease| lease.committed_at != Time::NEVER);
        let has_news = self.status_is_new || (leads && self.has_changed(now, node, peers));
        has_news.then(|| self.take_state(now, node, peers))
    }

    /// Returns the state to publish, if the status text has changed.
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

    /// Returns the state, and records it as published.
    pub(crate) fn take_state(&mut self, now: Time, node: &Node, peers: &Peers) -> CollectiveState {
        let state = self.state(now, node, peers);
        self.published = state.members.iter().map(Summary::of).collect();
        self.published_at = Some(now);
        self.status_is_new = false;
        state
    }

    /// Runs with every round of heartbeats, and so must not allocate.
    fn has_changed(&self, now: Time, node: &Node, peers: &Peers) -> bool {
        let members = members(node);
        if members.clone().count() != self.published.len() {
            return true;
        }

        members.zip(&self.published).any(|((name, voter), published)| {
            let (role, in_contact, disk) = self.summary_of(now, node, peers, name);
            *name != published.node
                || voter != published.voter
                || role != published.role
                || in_contact != published.in_contact
                || disk != published.disk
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

    /// Returns one member's state. Its lag is measured against `newest`, this node's latest record.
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

        let reported = MemberState {
            node: name.clone(),
            address: None,
            connection: None,
            voter,
            role,
            term: last.map(|last| last.term),
            contact_age: last.map(|last| now.since(last.received_at)),
            in_contact,
            durable,
            lag,
            disk,
            has_replaced_disk: last.is_some_and(|last| last.admission == Admission::Replaced),
            can_vote: peers.can_vote(node, name),
            disk_latency: last.and_then(|last| last.disk_latency),
            willingness: node.willingness_of(name),
            works: None,
            work_age: None,
            status: last.and_then(|last| last.status.clone()),
            health: last.map(|last| last.health.clone()).unwrap_or_default(),
        };
        if !own {
            return reported;
        }

        // The peer table has no state for this node itself.
        MemberState {
            term: Some(node.term()),
            contact_age: Some(Duration::ZERO),
            disk_latency: self.own.disk_latency,
            works: Some(node.role() == Role::Leader && node.working() == Some(node.term())),
            work_age: self.running_work.silent_since().map(|since| now.since(since)),
            status: self.own.status.clone(),
            health: self.own.health.clone(),
            ..reported
        }
    }

    /// Returns a member's role, whether it is in contact, and the state of its disk.
    fn summary_of(
        &self,
        now: Time,
        node: &Node,
        peers: &Peers,
        name: &NodeId,
    ) -> (Option<Role>, Option<bool>, DiskState) {
        if *name == node.config().node {
            let disk = if self.own.has_disk_failed {
                DiskState::Failed
            } else {
                Admission::own(node).disk_state()
            };
            return (Some(node.role()), Some(true), disk);
        }

        let last = peers.last_state(name);
        let leads = node.leader() == Some(name);
        // A former leader's role is unknown until its next message.
        let role = match last.and_then(|last| last.role) {
            _ if leads => Some(Role::Leader),
            Some(Role::Leader) => None,
            role => role,
        };

        // Followers exchange no heartbeats, so one cannot tell whether another is in contact.
        let expects_contact = leads || node.role() == Role::Leader;
        let recent = last.is_some_and(|last| {
            !last.is_lost && now.since(last.received_at) < node.timing().election_timeout_min
        });
        (
            role,
            expects_contact.then_some(recent),
            last.map_or(DiskState::Unknown, |last| last.disk()),
        )
    }
}
