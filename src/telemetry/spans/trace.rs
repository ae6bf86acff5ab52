//! The state that one group's span *trackers*, such as `Elections`, share: the open spans, the
//! node's identity, and the operations (election, transfer, inbound request) that new spans and
//! events attach to. Other events share a transition span if their time (*instant*) is the same.

use std::sync::Arc;
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry::trace::SpanKind;

use super::Setup;
use super::budget::Budgets;
use super::late::LateAnswers;
use super::tree::{Key, Plan, Tree};
use crate::observe::observer::Reservation;
use crate::raft::event::{Event, EventKind};
use crate::raft::message::{Identity, RequestKind};
use crate::raft::types::{NodeId, Term, Time, TraceContext};
use crate::telemetry::keys::{self, link, span};

#[derive(Debug)]
pub(super) struct Trace {
    pub(super) tree: Tree,
    pub(super) budgets: Budgets,
    pub(super) open: Operations,
    pub(super) late: LateAnswers,
    pub(super) newest_election: TraceContext,
    /// The election of the most recently known leader.
    pub(super) leaders_election: TraceContext,
    pub(super) leadership: Option<Leadership>,
    /// The newest message with a later term than this node's: its instant, and its span.
    pub(super) later_term: Option<(Time, TraceContext)>,
    /// The ids that were reserved for the newest election.
    pub(super) reserved: Option<Reservation>,
    setup: Arc<Setup>,
    who: Option<Arc<Identity>>,
    /// The sequence number of the newest event.
    sequence: u64,
    /// The `raft.transition` span for this instant's events that belong to no operation.
    transition: Option<(Time, Key)>,
    /// Transitions whose writes have not ended yet.
    awaiting_writes: Vec<Key>,
}

/// The spans of the open operations, which other spans and events attach to. Each is set and
/// cleared by one tracker only.
#[derive(Debug, Default)]
pub(super) struct Operations {
    /// The inbound request that is being handled, and the instant at which it is.
    pub(super) call: Option<(Time, Key)>,
    pub(super) election: Option<Key>,
    pub(super) round: Option<Key>,
    pub(super) establish: Option<Key>,
    pub(super) transfer: Option<Key>,
    /// The replication of a record other than the no-op.
    pub(super) record: Option<Key>,
}

/// This node's leadership, and the election that led to it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Leadership {
    pub(super) term: Term,
    pub(super) election: TraceContext,
    /// The start of the time without work. `workless` is its length, once work has begun.
    pub(super) workless_since: Time,
    pub(super) workless: Option<Duration>,
    pub(super) established_at: Option<Time>,
    pub(super) exclusive_after: Option<Duration>,
}

impl Leadership {
    pub(super) fn new(term: Term, election: TraceContext) -> Leadership {
        Leadership {
            term,
            election,
            workless_since: Time::ZERO,
            workless: None,
            established_at: None,
            exclusive_after: None,
        }
    }

    pub(super) fn begin_work(&mut self, at: Time) {
        self.workless.get_or_insert(at.since(self.workless_since));
    }

    /// Returns the delays until the exclusive lease and until work started, if they are known.
    pub(super) fn delays(&self) -> impl Iterator<Item = KeyValue> {
        let delays = [
            ("raft.workless.duration", self.workless),
            ("raft.exclusive.after", self.exclusive_after),
        ];
        delays.into_iter().filter_map(|(name, delay)| Some(keys::seconds(name, delay?)))
    }
}

impl Trace {
    pub(super) fn new(tree: Tree, setup: Arc<Setup>) -> Trace {
        Trace {
            tree,
            budgets: Budgets::new(setup.elections_per_minute),
            open: Operations::default(),
            late: LateAnswers::default(),
            newest_election: TraceContext::NONE,
            leaders_election: TraceContext::NONE,
            leadership: None,
            later_term: None,
            reserved: None,
            setup,
            who: None,
            sequence: 0,
            transition: None,
            awaiting_writes: Vec::new(),
        }
    }

    /// Returns an empty trace of the same group. The budgets are kept, so that a node in a restart
    /// loop cannot flood the backend.
    pub(super) fn renewed(&mut self) -> Trace {
        let budgets = std::mem::take(&mut self.budgets);
        Trace { budgets, ..Trace::new(self.tree.renewed(), Arc::clone(&self.setup)) }
    }

    /// Whether `who` is the node and incarnation that this trace records.
    pub(super) fn is_of(&self, who: &Identity) -> bool {
        self.who
            .as_ref()
            .is_some_and(|known| known.incarnation == who.incarnation && known.node == who.node)
    }

    /// Takes the identity and sequence number for the next spans from `event`.
    pub(super) fn set_current_event(&mut self, event: &Event) {
        if self.who.is_none() {
            self.tree.select_provider(&event.who);
        }
        self.who = Some(Arc::clone(&event.who));
        self.sequence = event.sequence;
    }

    /// Adds the event to the operation that it belongs to, or to a transition of its own, so that
    /// none is orphaned. Returns the context for its log line.
    pub(super) fn add_event(&mut self, event: &Event) -> TraceContext {
        if let Some(key) = self.operation(event.at).filter(|key| self.accepts_event(*key, event)) {
            return self.add_event_to(key, event);
        }
        let key = self.transition(event);
        let log_context = self.add_event_to(key, event);
        if !may_have_more_events(&event.kind) {
            self.end_transition(event.at);
        }
        log_context
    }

    /// Whether to add the event to this operation. A rate-limited operation may never be exported,
    /// so it gets only alarms and, while it is held in memory, changes of role and term.
    fn accepts_event(&self, operation: Key, event: &Event) -> bool {
        let is_campaign_event =
            matches!(event.kind, EventKind::RoleChanged { .. } | EventKind::TermAdvanced { .. });
        let is_exported = self.tree.log_context(operation).is_valid() || !self.tree.has_contexts();
        is_exported
            || is_campaign_event && self.tree.is_held(operation)
            || matches!(event.kind, EventKind::Alarmed { .. })
    }

    /// Adds the event to the span `key`, and returns the context for its log line.
    pub(super) fn add_event_to(&mut self, key: Key, event: &Event) -> TraceContext {
        if self.tree.lacks_room(key, event.kind.name()) {
            let child = self.tree.child(key, self.transition_plan(event));
            let log_context = self.add_event_to(child, event);
            self.tree.end(child, event.at);
            return log_context;
        }

        // Most heartbeats are not traced, so link to the election that the heartbeat names.
        if let EventKind::LeaderChanged { election, .. } = event.kind {
            self.tree.link(key, link::ELECTED_BY, election);
        }
        let mut attributes = keys::attributes(event);
        attributes.push(keys::count(keys::SEQUENCE, event.sequence));
        self.tree.event(key, event.kind.name(), event.at, attributes);
        self.tree.log_context(key)
    }

    /// Returns the default span for an event: this instant's call, the election or the transfer.
    pub(super) fn operation(&self, now: Time) -> Option<Key> {
        let call = self.open.call.filter(|(at, _)| *at == now).map(|(_, key)| key);
        self.first_open([call, self.open.election, self.open.transfer])
    }

    /// The open operation that sends a record to the others.
    pub(super) fn replication(&self) -> Option<Key> {
        self.first_open([self.open.establish, self.open.transfer, self.open.record])
    }

    fn first_open(&self, keys: [Option<Key>; 3]) -> Option<Key> {
        keys.into_iter().flatten().find(|key| self.tree.is_open(*key))
    }

    /// Returns the transition span of the event's instant, and opens it if there is none.
    pub(super) fn transition(&mut self, event: &Event) -> Key {
        if let Some((_, key)) = self.transition.filter(|(at, _)| *at == event.at) {
            return key;
        }
        let mut plan = self.transition_plan(event);
        let relation =
            if event.leader.is_some() { link::ELECTED_BY } else { link::PREVIOUS_ELECTION };
        plan.links.extend(self.leader_elected_by().map(|(_, election)| (relation, election)));
        plan.links.extend(self.triggered_by(event.at));
        let key = self.tree.root(plan);
        self.transition = Some((event.at, key));
        key
    }

    fn transition_plan(&self, event: &Event) -> Plan {
        let mut plan = self.plan(event, span::TRANSITION, SpanKind::Internal);
        plan.attributes.extend(keys::in_term(&event.who, event.term));
        plan.attributes.push(keys::code("raft.role", event.role.code()));
        plan
    }

    pub(super) fn current_transition(&self, now: Time) -> Option<Key> {
        self.transition
            .filter(|(at, key)| *at == now && self.tree.is_open(*key))
            .map(|(_, key)| key)
    }

    /// Hands the transition of this instant to a tracker, which ends it.
    pub(super) fn take_transition(&mut self, event: &Event) -> Key {
        let key = self.transition(event);
        self.transition = None;
        key
    }

    /// Ends a transition whose instant is over, or defers that until its last write has ended.
    pub(super) fn settle(&mut self, now: Time) {
        if let Some((at, _)) = self.transition.filter(|(at, _)| *at != now) {
            self.end_transition(at);
        }
    }

    fn end_transition(&mut self, at: Time) {
        let Some((_, key)) = self.transition.take() else { return };
        match self.tree.has_children(key) {
            true => self.awaiting_writes.push(key),
            false => self.tree.end(key, at),
        }
    }

    /// Ends the transitions whose last write has just ended.
    pub(super) fn end_written_transitions(&mut self, at: Time) {
        for key in std::mem::take(&mut self.awaiting_writes) {
            match self.tree.has_children(key) {
                true => self.awaiting_writes.push(key),
                false => self.tree.end(key, at),
            }
        }
    }

    /// Ends stale spans, and forgets the transitions among them.
    pub(super) fn sweep(&mut self, now: Time) {
        self.tree.sweep(now);
        let tree = &self.tree;
        self.awaiting_writes.retain(|key| tree.is_open(*key));
    }

    /// Describes a span that is about to start, with the attributes that every span has.
    pub(super) fn plan(&self, event: &Event, name: &'static str, kind: SpanKind) -> Plan {
        self.plan_at(&event.who, event.at, name, kind)
    }

    /// Like [`Trace::plan`], without an event. It uses the newest event's sequence number.
    pub(super) fn plan_at(
        &self,
        who: &Identity,
        at: Time,
        name: &'static str,
        kind: SpanKind,
    ) -> Plan {
        let mut attributes = keys::process(who);
        attributes.push(self.sequence());
        Plan::new(name, kind, at, attributes)
    }

    pub(super) fn sequence(&self) -> KeyValue {
        keys::count(keys::SEQUENCE, self.sequence)
    }

    /// Adds the attributes of a request to `to`. If the span ends early, it is marked unanswered.
    pub(super) fn add_peer(&self, plan: &mut Plan, to: &NodeId, kind: RequestKind) {
        plan.early_end = [unanswered(kind)].into();
        let service = self.setup.service(to);
        plan.attributes.extend([
            keys::node("raft.peer.id", to),
            keys::text("service.peer.name", &service),
            keys::text("peer.service", &service),
        ]);
        plan.attributes.extend(self.rpc(kind));
        if let Some(address) = self.setup.address(to) {
            plan.attributes.push(keys::text("server.address", &address.host));
            plan.attributes
                .extend(address.port.map(|port| keys::count("server.port", port.into())));
        }
    }

    pub(super) fn rpc(&self, kind: RequestKind) -> [KeyValue; 2] {
        [
            keys::text("rpc.system.name", &self.setup.rpc_system),
            keys::text("rpc.method", &format!("hustings.v1.Election/{kind}")),
        ]
    }

    /// A link to the election that led to this node's leadership.
    pub(super) fn elected_by(&self) -> Option<(&'static str, TraceContext)> {
        let election = self.leadership.map(|leadership| leadership.election);
        Some((link::ELECTED_BY, election.filter(TraceContext::is_valid)?))
    }

    /// A link to the message that has revealed a later term in this instant.
    pub(super) fn triggered_by(&self, now: Time) -> Option<(&'static str, TraceContext)> {
        let (at, message) = self.later_term?;
        (at == now && message.is_sampled()).then_some((link::TRIGGERED_BY, message))
    }

    /// A link to the election of the current leader, which may be another node.
    pub(super) fn leader_elected_by(&self) -> Option<(&'static str, TraceContext)> {
        self.leaders_election.is_valid().then_some((link::ELECTED_BY, self.leaders_election))
    }
}

/// The attribute of a request whose span ends without a reply.
pub(super) fn unanswered(kind: RequestKind) -> KeyValue {
    keys::code(keys::verdict_keys(kind).1, "unanswered")
}

/// Whether related events may follow at the same instant. Other transitions are exported at once:
/// no event marks the end of an instant, and a healthy node may emit nothing for days.
fn may_have_more_events(kind: &EventKind) -> bool {
    matches!(
        kind,
        EventKind::LeaderLost { .. }
            | EventKind::RoleChanged { .. }
            | EventKind::TermAdvanced { .. }
            | EventKind::EvidenceFound { .. }
            | EventKind::GuardRevoked { .. }
            | EventKind::Bootstrapped { .. }
            | EventKind::RecordAdopted { .. }
            | EventKind::RecordAccepted { .. }
            | EventKind::PersistFailed { .. }
    )
}
