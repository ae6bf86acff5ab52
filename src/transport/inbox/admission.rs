//! Which requests reach the core: decided by a few comparisons, so that a flood of foreign requests
//! costs next to nothing.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::clock::Clock;
use crate::message::{Identity, Reason, Reply, ReplyBody, Request, Verdict};
use crate::observer::{DriverGauges, Traffic};
use crate::types::{ClusterHash, DiskId, GroupId, Incarnation, NodeId, StartId, Term, Time};

/// How many foreign nodes reach the core in a second, each once, so that it reports them.
const FOREIGN_NAMES_MAX: usize = 8;
/// How many requests of nodes that no record lists reach the core in a second: a member that was
/// added while this node was away is one of them.
const STRANGERS_PER_SECOND: u32 = 32;
const SECOND: Duration = Duration::from_secs(1);

/// Admits requests by the names of this node, its groups and their members.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    known: Mutex<Known>,
    traffic: Arc<Traffic>,
    driver_gauges: Arc<DriverGauges>,
    clock: Clock,
}

#[derive(Debug, Default)]
struct Known {
    groups: HashMap<GroupId, Served>,
    /// Who answers for groups that are not here: the first one.
    first: Option<Arc<Identity>>,
    /// The members of all groups, and of how many each is one.
    members: BTreeMap<NodeId, (Waiting, usize)>,
    /// Foreign nodes that were let in, and when.
    foreign: BTreeMap<NodeId, Time>,
    strangers: RateLimit,
}

#[derive(Debug)]
struct Served {
    /// The identity that a stranger is answered with.
    who: Arc<Identity>,
    /// The nodes that the newest record lists.
    members: Vec<NodeId>,
}

/// How many requests wait under one name.
#[derive(Debug, Clone, Default)]
pub(super) struct Waiting(Arc<AtomicUsize>);

impl Waiting {
    pub(super) fn take(&self, limit: usize) -> bool {
        let more = |waiting| (waiting < limit).then_some(waiting + 1);
        self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, more).is_ok()
    }

    pub(super) fn give_back(&self) {
        let less = |waiting: usize| waiting.checked_sub(1);
        let _ = self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, less);
    }
}

/// Where a request goes.
pub(super) enum Lane {
    Member(Waiting),
    Stranger,
    /// To the reader of the inbox: no driver serves a group yet.
    Unknown,
    /// A member asks about a group that this node does not run, as during a rollout.
    NoSuchGroup(Box<Reply>),
    Refused(Box<Reply>),
}

/// Allows so many in a second.
#[derive(Debug, Default)]
pub(in crate::transport) struct RateLimit {
    second: Time,
    spent: u32,
}

impl RateLimit {
    pub(in crate::transport) fn allows(&mut self, now: Time, limit: u32) -> bool {
        if now.since(self.second) >= SECOND {
            *self = RateLimit { second: now, spent: 0 };
        }
        self.spent = self.spent.saturating_add(1);
        self.spent <= limit
    }
}

impl Known {
    /// Whether a foreign node may reach the core now: each once in a second.
    fn lets_in(&mut self, node: &NodeId, now: Time) -> bool {
        self.foreign.retain(|_, at| now.since(*at) < SECOND);
        let lets_in = self.foreign.len() < FOREIGN_NAMES_MAX && !self.foreign.contains_key(node);
        if lets_in {
            self.foreign.insert(node.clone(), now);
        }
        lets_in
    }
}

impl Admission {
    pub(super) fn with_clock(clock: Clock) -> Admission {
        let traffic = Arc::<Traffic>::default();
        Admission {
            driver_gauges: Arc::new(DriverGauges::new(traffic.clone())),
            traffic,
            clock,
            known: Mutex::default(),
        }
    }

    pub(super) fn traffic(&self) -> &Arc<Traffic> {
        &self.traffic
    }

    pub(super) fn driver_gauges(&self) -> &Arc<DriverGauges> {
        &self.driver_gauges
    }

    /// Now, on the clock of its node.
    #[cfg(feature = "grpc")]
    pub(crate) fn now(&self) -> Time {
        self.clock.now()
    }

    /// This node in the group of a request that names none.
    #[cfg(feature = "grpc")]
    pub(in crate::transport) fn first(&self) -> Option<Arc<Identity>> {
        self.known().first.clone()
    }

    /// Serves a group.
    pub(crate) fn serve(&self, who: &Identity) {
        let served = Served { who: Arc::new(stranger_s_view(who)), members: Vec::new() };
        let mut known = self.known();
        known.first.get_or_insert_with(|| served.who.clone());
        known.groups.insert(who.group.clone(), served);
    }

    /// Serves a group no longer. The last group stays listed while the port closes: a refusal in its
    /// name would tell its members that this node is of another cluster.
    pub(crate) fn leave(&self, group: &GroupId) {
        if self.known().groups.len() == 1 {
            return;
        }
        self.list(group, std::iter::empty());
        let known = &mut *self.known();
        known.groups.remove(group);
        if known.first.as_ref().is_some_and(|first| first.group == *group)
            && let Some(next) = known.groups.values().min_by_key(|served| &served.who.group)
        {
            known.first = Some(next.who.clone());
        }
    }

    /// Whether this node runs more than one group.
    #[cfg(feature = "grpc")]
    pub(crate) fn has_several_groups(&self) -> bool {
        self.known().groups.len() > 1
    }

    /// Takes the nodes that the newest record of a group lists. Returns whether they have changed.
    pub(crate) fn list<'a>(
        &self,
        group: &GroupId,
        members: impl Iterator<Item = &'a NodeId>,
    ) -> bool {
        let known = &mut *self.known();
        let Some(served) = known.groups.get_mut(group) else { return false };
        let before = std::mem::replace(&mut served.members, members.cloned().collect());
        if before == served.members {
            return false;
        }
        for member in &served.members {
            known.members.entry(member.clone()).or_default().1 += 1;
        }
        for member in before {
            known.members.entry(member).and_modify(|(_, groups)| *groups -= 1);
        }
        known.members.retain(|_, (_, groups)| *groups > 0);
        true
    }

    /// Whether a record lists that node. Without a driver there is none, and anybody may be.
    pub(crate) fn lists(&self, node: &NodeId) -> bool {
        let known = self.known();
        known.groups.is_empty() || known.members.contains_key(node)
    }

    /// The driver has taken a request of that node: it waits no longer.
    pub(crate) fn release(&self, node: &NodeId) {
        if let Some((waiting, _)) = self.known().members.get(node) {
            waiting.give_back();
        }
    }

    /// The lane of a request. `peer`: the sender, if the transport has authenticated it.
    pub(super) fn lane(&self, request: &Request, peer: Option<&NodeId>) -> Lane {
        let mut known = self.known();
        let Some(any) = &known.first else {
            return Lane::Unknown;
        };
        let from = &request.from;
        let here = known.groups.get(&from.group).map(|served| &served.who);
        let honest = peer.is_none_or(|peer| *peer == from.node);
        let is_misdirected = from.cluster != any.cluster || request.to != any.node;
        if here.is_none() && !is_misdirected && honest && known.members.contains_key(&from.node) {
            // The answer names another group, which says that this one is not here. Every release
            // knows this reason, and sends it without the delay of refusals to strangers.
            return Lane::NoSuchGroup(Box::new(refusal(any.clone(), request, Reason::Stopping)));
        }
        if here.is_none() || is_misdirected {
            let who = here.unwrap_or(any).clone();
            return match known.lets_in(&from.node, self.clock.now()) {
                true => Lane::Stranger,
                false => Lane::Refused(Box::new(refusal(who, request, Reason::WrongCluster))),
            };
        }
        match known.members.get(&from.node).filter(|_| honest) {
            Some((waiting, _)) => Lane::Member(waiting.clone()),
            None => {
                let who = here.unwrap_or(any).clone();
                match known.strangers.allows(self.clock.now(), STRANGERS_PER_SECOND) {
                    true => Lane::Stranger,
                    false => Lane::Refused(Box::new(refusal(who, request, Reason::Overloaded))),
                }
            }
        }
    }

    /// Held for a few comparisons, by everyone.
    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The identity without anything that a stranger could use.
fn stranger_s_view(who: &Identity) -> Identity {
    Identity {
        cluster_hash: ClusterHash(0),
        disk: DiskId(0),
        incarnation: Incarnation(0),
        start_id: StartId(0),
        timing: 0,
        priority: 0,
        amnesiac: false,
        ..who.clone()
    }
}

fn refusal(who: Arc<Identity>, request: &Request, reason: Reason) -> Reply {
    Reply {
        from: who,
        to: request.from.instance(),
        id: request.id,
        kind: request.body.kind(),
        term: Term::default(),
        verdict: Verdict::Refused(reason),
        processing_time: Duration::ZERO,
        body: ReplyBody::None,
        newer_start: None,
    }
}
