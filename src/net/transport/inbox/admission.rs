//! Decides which requests reach the core, and in which queue. The checks are cheap, so a flood of
//! *foreign* requests, those for another cluster, group or node, costs little.
//!
//! Members and non-members have separate lanes, so that a flood of the latter delays no heartbeat.
//! `transport/inbox.rs` owns the queues, and limits each member's `QueuedCount`.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::host::clock::Clock;
use crate::host::sync::{Arc, Mutex};
use crate::observe::gauges::{DriverGauges, Traffic};
use crate::raft::message::{Identity, Reason, Reply, ReplyBody, Request, Verdict};
use crate::raft::types::{ClusterHash, DiskId, GroupId, Incarnation, NodeId, StartId, Term, Time};

/// The foreign senders per second that get one request through to the core, which reports them.
const FOREIGN_NAMES_MAX: usize = 8;
/// The requests per second from unlisted nodes that reach the core. Such a node may be a member
/// that was added while this node was down.
const NON_MEMBERS_PER_SECOND: u32 = 32;
const SECOND: Duration = Duration::from_secs(1);

/// Admits requests by the names of this node, its groups and their members.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    state: Mutex<State>,
    traffic: Arc<Traffic>,
    driver_gauges: Arc<DriverGauges>,
    clock: Clock,
    /// Each [`UnheardCaller`] holds a clone, so the reference count counts them.
    unheard: Arc<()>,
}

/// Marks an inbound connection that may be a member's, until its first request is answered.
#[cfg(feature = "grpc")]
#[derive(Debug)]
pub(in crate::net::transport) struct UnheardCaller {
    _count: Arc<()>,
}

#[derive(Debug, Default)]
struct State {
    groups: HashMap<GroupId, ServedGroup>,
    /// This node's identity in its first group, used in replies for unknown groups.
    first: Option<Arc<Identity>>,
    /// The members of all groups.
    members: BTreeMap<NodeId, ListedMember>,
    /// The time at which each foreign sender was last admitted.
    foreign: BTreeMap<NodeId, Time>,
    non_members: RateLimit,
    is_starting: bool,
}

#[derive(Debug)]
struct ServedGroup {
    /// This node's redacted identity, for refusals.
    identity: Arc<Identity>,
    /// The nodes that the newest record lists.
    members: Vec<NodeId>,
}

#[derive(Debug, Default)]
struct ListedMember {
    queued: QueuedCount,
    /// The number of groups whose record lists this member.
    groups: usize,
}

/// The number of queued requests under one member's name.
#[derive(Debug, Clone, Default)]
pub(super) struct QueuedCount(Arc<AtomicUsize>);

impl QueuedCount {
    pub(super) fn try_acquire(&self, limit: usize) -> bool {
        let more = |queued| (queued < limit).then_some(queued + 1);
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, more).is_ok()
    }

    pub(super) fn release(&self) {
        let less = |queued: usize| queued.checked_sub(1);
        let _ = self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, less);
    }
}

/// The queue for a request, or its immediate refusal.
pub(super) enum Lane {
    Member(QueuedCount),
    NonMember,
    /// Not all groups are registered yet. The request joins the members' lane uncounted.
    Unknown,
    /// A member asks about a group that this node does not run, as during a rollout.
    NoSuchGroup(Box<Reply>),
    Refused(Box<Reply>),
}

/// A rate limiter with a fixed one-second window.
#[derive(Debug, Default)]
pub(in crate::net::transport) struct RateLimit {
    second: Time,
    spent: u32,
}

impl RateLimit {
    pub(in crate::net::transport) fn allows(&mut self, now: Time, limit: u32) -> bool {
        if now.since(self.second) >= SECOND {
            *self = RateLimit { second: now, spent: 0 };
        }
        self.spent = self.spent.saturating_add(1);
        self.spent <= limit
    }
}

impl State {
    /// Whether a foreign node is admitted: once a second, for up to `FOREIGN_NAMES_MAX` nodes.
    fn admit_foreign(&mut self, node: &NodeId, now: Time) -> bool {
        self.foreign.retain(|_, at| now.since(*at) < SECOND);
        let is_admitted =
            self.foreign.len() < FOREIGN_NAMES_MAX && !self.foreign.contains_key(node);
        if is_admitted {
            self.foreign.insert(node.clone(), now);
        }
        is_admitted
    }
}

impl Admission {
    pub(super) fn with_clock(clock: Clock) -> Admission {
        let traffic = Arc::<Traffic>::default();
        Admission {
            driver_gauges: Arc::new(DriverGauges::new(traffic.clone())),
            traffic,
            clock,
            state: Mutex::default(),
            unheard: Arc::default(),
        }
    }

    #[cfg(feature = "grpc")]
    pub(in crate::net::transport) fn expect_request(&self) -> UnheardCaller {
        UnheardCaller { _count: self.unheard.clone() }
    }

    /// Whether a caller has connected that may yet show itself to be a member.
    pub(crate) fn has_unheard_caller(&self) -> bool {
        Arc::strong_count(&self.unheard) > 1
    }

    pub(in crate::net::transport) fn clock(&self) -> &Clock {
        &self.clock
    }

    pub(super) fn traffic(&self) -> &Arc<Traffic> {
        &self.traffic
    }

    pub(super) fn driver_gauges(&self) -> &Arc<DriverGauges> {
        &self.driver_gauges
    }

    #[cfg(feature = "grpc")]
    pub(crate) fn now(&self) -> Time {
        self.clock.now()
    }

    #[cfg(feature = "grpc")]
    pub(in crate::net::transport) fn default_identity(&self) -> Option<Arc<Identity>> {
        self.state.lock().first.clone()
    }

    /// Sets whether groups are still being registered, during which no request is checked. A custom
    /// transport may already deliver requests then, from another thread.
    pub(crate) fn set_starting(&self, is_starting: bool) {
        self.state.lock().is_starting = is_starting;
    }

    /// Registers a group, given this node's identity in it.
    pub(crate) fn add_group(&self, identity: &Identity) {
        let served = ServedGroup { identity: Arc::new(redacted(identity)), members: Vec::new() };
        let mut state = self.state.lock();
        state.first.get_or_insert_with(|| served.identity.clone());
        state.groups.insert(identity.group.clone(), served);
    }

    /// Unregisters a group. The last group stays registered while the port closes, because refusing
    /// its requests would tell its members that this node is of another cluster.
    pub(crate) fn remove_group(&self, group: &GroupId) {
        if self.state.lock().groups.len() == 1 {
            return;
        }

        self.set_members(group, std::iter::empty());
        let state = &mut *self.state.lock();
        state.groups.remove(group);

        if state.first.as_ref().is_some_and(|first| first.group == *group)
            && let Some(next) = state.groups.values().min_by_key(|served| &served.identity.group)
        {
            state.first = Some(next.identity.clone());
        }
    }

    #[cfg(feature = "grpc")]
    pub(crate) fn has_several_groups(&self) -> bool {
        self.state.lock().groups.len() > 1
    }

    /// Sets a group's members from its newest record. Returns whether they changed.
    pub(crate) fn set_members<'a>(
        &self,
        group: &GroupId,
        members: impl Iterator<Item = &'a NodeId>,
    ) -> bool {
        let state = &mut *self.state.lock();
        let Some(served) = state.groups.get_mut(group) else { return false };
        let before = std::mem::replace(&mut served.members, members.cloned().collect());
        if before == served.members {
            return false;
        }

        for member in &served.members {
            state.members.entry(member.clone()).or_default().groups += 1;
        }
        for member in before {
            state.members.entry(member).and_modify(|member| member.groups -= 1);
        }
        state.members.retain(|_, member| member.groups > 0);
        true
    }

    /// Whether any group's record lists `node`. Always true while no group is registered.
    pub(crate) fn is_listed(&self, node: &NodeId) -> bool {
        let state = self.state.lock();
        state.groups.is_empty() || state.members.contains_key(node)
    }

    /// Records that the driver has dequeued a request of `node`.
    pub(crate) fn release(&self, node: &NodeId) {
        if let Some(member) = self.state.lock().members.get(node) {
            member.queued.release();
        }
    }

    /// The lane of a request. `peer`: the sender, if the transport has authenticated it. Foreign
    /// and unlisted senders are refused here, except for a few each second, so that the core can
    /// still report a misconfiguration or hear a newly added member.
    pub(super) fn lane(&self, request: &Request, peer: Option<&NodeId>) -> Lane {
        let mut state = self.state.lock();
        let Some(first) = &state.first else { return Lane::Unknown };
        if state.is_starting {
            return Lane::Unknown;
        }

        let from = &request.from;
        let local = state.groups.get(&from.group).map(|served| &served.identity);
        let is_authentic = peer.is_none_or(|peer| *peer == from.node);
        let is_misdirected = from.cluster != first.cluster || request.to != first.node;

        if local.is_none()
            && !is_misdirected
            && is_authentic
            && state.members.contains_key(&from.node)
        {
            // The reply carries this node's identity in another group, from which the sender sees
            // that its group does not run here. The reason is `Stopping` only because every release
            // can decode that, and servers send it without a delay.
            return Lane::NoSuchGroup(Box::new(refusal(first.clone(), request, Reason::Stopping)));
        }

        if local.is_none() || is_misdirected {
            let identity = local.unwrap_or(first).clone();
            if state.admit_foreign(&from.node, self.clock.now()) {
                return Lane::NonMember;
            }
            return Lane::Refused(Box::new(refusal(identity, request, Reason::WrongCluster)));
        }

        // A sender that is authenticated under another name must not use this member's quota.
        if is_authentic && let Some(member) = state.members.get(&from.node) {
            return Lane::Member(member.queued.clone());
        }

        let identity = local.unwrap_or(first).clone();
        if state.non_members.allows(self.clock.now(), NON_MEMBERS_PER_SECOND) {
            return Lane::NonMember;
        }
        Lane::Refused(Box::new(refusal(identity, request, Reason::Overloaded)))
    }
}

/// The identity without the fields that a non-member could misuse.
fn redacted(identity: &Identity) -> Identity {
    Identity {
        cluster_hash: ClusterHash(0),
        disk: DiskId(0),
        incarnation: Incarnation(0),
        start_id: StartId(0),
        timing: 0,
        priority: 0,
        amnesiac: false,
        ..identity.clone()
    }
}

fn refusal(identity: Arc<Identity>, request: &Request, reason: Reason) -> Reply {
    let (to, kind) = (request.from.instance(), request.body.kind());
    Reply::new(
        identity,
        to,
        request.id,
        kind,
        Term::default(),
        Verdict::Refused(reason),
        ReplyBody::None,
    )
}
