//! Builds the status of all members from the peer table, and decides when to publish it.

use std::sync::Arc;
use std::time::Duration;

use crate::member::driver::lease::guard::SessionId;
use crate::member::driver::peers::{Admission, Peers, links, members};
use crate::member::driver::policy::standby::Standby;
use crate::observe::conditions::LONG_QUARANTINE_MARK;
use crate::observe::observer::{CollectiveState, DiskState, MemberState, RunningWork};
use crate::raft::event::{Event, EventKind, Role};
use crate::raft::node::Node;
use crate::raft::record::RecordId;
use crate::raft::types::{NodeId, Time};

/// The minimum interval between publications, so that a flapping member causes no flood.
const PUBLISH_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct MemberMonitor {
    own: OwnState,
    published: Vec<Summary>,
    published_at: Option<Time>,
    /// This node's status text has changed since the last publication.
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
    /// The text to send if neither the application nor its work has set one.
    fallback: Option<Arc<str>>,
    standby: Option<Standby>,
    /// The restart quarantine outlasts the present lease, so that a failover would wait for it.
    has_long_quarantine: bool,
    /// The text to send, with the standby mark. Empty, and not `None`, after it was cleared.
    status: Option<Arc<str>>,
    /// Follows `status` on its way to the leader, and names the voters that cannot be reached.
    link_mark: Option<String>,
    links_reviewed: Option<Time>,
    /// When `status` was last sent to the leader.
    status_sent: Option<Time>,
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

    /// Sets whether this member is drained or a witness, which its status then begins with.
    pub(crate) fn set_standby(&mut self, standby: Option<Standby>) {
        self.own.standby = standby;
        self.update_status();
    }

    pub(crate) fn set_fallback_status(&mut self, status: Option<Arc<str>>) {
        self.own.fallback = status;
        self.update_status();
    }

    /// Marks the status text while the quarantine is too long for this voter to count as spare. That
    /// follows a restart with a lower `tolerate_pauses`. A member that has no leader reports nothing.
    pub(crate) fn review_quarantine(&mut self, now: Time, node: &Node) {
        let is_long =
            node.leader().is_some() && node.promises().quarantine(now) > node.timing().promise_max;
        if std::mem::replace(&mut self.own.has_long_quarantine, is_long) != is_long {
            self.update_status();
        }
    }

    /// Rebuilds the text to send. A new one is due for the leader and the observers.
    fn update_status(&mut self) {
        let text = self.own.work_statuses.last().map_or(&self.own.app_status, |(_, text)| text);
        let mut status =
            Standby::status(self.own.standby, text.as_ref().or(self.own.fallback.as_ref()));
        if self.own.has_long_quarantine {
            status = Some(links::with_mark(&status.unwrap_or_default(), LONG_QUARANTINE_MARK));
        }
        if self.own.status() == status.as_ref() {
            return;
        }

        self.status_is_new = true;
        self.own.status = Some(status.unwrap_or_default());
        self.own.status_sent = None;
    }

    /// Returns whether the links to the other followers are due for review, and notes that.
    pub(crate) fn take_link_review(&mut self, now: Time) -> bool {
        let is_due = self.own.links_reviewed.is_none_or(|at| now.since(at) >= PUBLISH_EVERY);
        if is_due {
            self.own.links_reviewed = Some(now);
        }
        is_due
    }

    pub(crate) fn set_link_mark(&mut self, mark: Option<String>) {
        if self.own.link_mark != mark {
            self.own.link_mark = mark;
            self.own.status.get_or_insert_default();
            self.own.status_sent = None;
        }
    }

    /// Returns the status text if it is due to be sent to the leader. It is resent each second,
    /// since replies get lost and leaders change. A member on standby sends it with every reply: a
    /// new leader that runs release 0.1.0 has no other way to recognise it.
    pub(crate) fn status_to_send(&mut self, now: Time) -> Option<Arc<str>> {
        let status = self.own.status.as_ref()?;
        let was_sent = self.own.status_sent.is_some_and(|sent| now.since(sent) < PUBLISH_EVERY);
        if was_sent && self.own.standby.is_none() {
            return None;
        }

        self.own.status_sent = Some(now);
        let mark = self.own.link_mark.as_ref();
        Some(mark.map_or_else(|| status.clone(), |mark| links::with_mark(status, mark)))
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
            disk_latency: last.and_then(|last| last.disk_latency),
            willingness: node.willingness_of(name),
            works: None,
            work_age: None,
            status: last.and_then(|last| last.status.clone()),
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
            status: self.own.status().cloned(),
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
