//! Collapses events that repeat while no leader is known: emits the first, and counts the rest. A
//! member without a quorum campaigns many times a second, which would flood logs and journals.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::mem::Discriminant;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::raft::event::{Event, EventKind, Outcome};
use crate::raft::message::{Identity, RequestKind};
use crate::raft::types::{ClusterId, GroupId, NodeId, Time};

/// The time for which an event suppresses its repeats, and the interval between counts.
const PERIOD: Duration = Duration::from_mins(1);
/// The limit of held-back events: more than one election among many members produces.
const PENDING_MAX: usize = 128;
/// The number of distinct events remembered per node.
const SEEN_MAX: usize = 256;

/// A count of events that were omitted because they only repeated an earlier failed election while
/// no leader was known.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repeated {
    /// The node whose events they are.
    pub who: Arc<Identity>,
    /// The time of the first, on that node's clock.
    pub since: Time,
    /// The time of the last.
    pub until: Time,
    /// The number of omitted events.
    pub events: u64,
    /// The number of this node's elections, by outcome.
    pub elections: Vec<(Outcome, u64)>,
}

impl Repeated {
    fn new(event: &Event) -> Repeated {
        let who = Arc::clone(&event.who);
        Repeated { who, since: event.at, until: event.at, events: 0, elections: Vec::new() }
    }

    fn add(&mut self, event: &Event) {
        self.until = event.at;
        self.events += 1;
        if let EventKind::ElectionEnded { outcome, .. } = event.kind {
            match self.elections.iter_mut().find(|(seen, _)| *seen == outcome) {
                Some((_, count)) => *count += 1,
                None => self.elections.push((outcome, 1)),
            }
        }
    }
}

/// Formats as `the same outcome 840 times in 60s: quorum unreachable`.
impl fmt::Display for Repeated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.until.since(self.since).as_secs();
        if self.elections.is_empty() {
            return write!(f, "{} repeated events in {seconds}s", self.events);
        }
        for (index, (outcome, count)) in self.elections.iter().enumerate() {
            let prefix = if index == 0 { "the same outcome " } else { ", " };
            write!(f, "{prefix}{count} times in {seconds}s: {}", outcome.words())?;
        }
        Ok(())
    }
}

/// An item that the filter emits.
#[derive(Debug)]
pub(crate) enum Output<'a, C> {
    /// A new event, or an earlier event of the same election.
    Event(&'a Event, C),
    /// A repeated event, which the next `Count` includes.
    Repeat(&'a Event, C),
    Count(&'a Repeated),
}

/// Separates new events from repeats, per node. `C` is a tag that accompanies each event.
#[derive(Debug, Default)]
pub(crate) struct RepeatFilter<C> {
    nodes: BTreeMap<(GroupId, NodeId, ClusterId), History<C>>,
}

#[derive(Debug, Default)]
struct History<C> {
    /// Each distinct event, and the time of its last occurrence.
    seen: Vec<(EventKey, Time)>,
    /// The current election's events, held back while all are repeats. If a new one follows, the
    /// election is emitted from its start.
    pending: VecDeque<(Event, C)>,
    /// The number of repeats still to emit in full, because they follow a new event.
    verbose_left: usize,
    count: Option<Repeated>,
}

/// The fields that identify a repeat. Times, counters and terms are ignored.
#[derive(Debug, PartialEq, Eq)]
struct EventKey {
    kind: Discriminant<EventKind>,
    peer: Option<NodeId>,
    request: Option<RequestKind>,
    /// The codes of its role, trigger, ballot, outcome, error or verdict, padded with `""`.
    codes: [&'static str; 2],
}

impl<C: Copy + Default> RepeatFilter<C> {
    /// Takes an event, and emits all items that are ready. A possible repeat is held back.
    pub(crate) fn observe(&mut self, event: &Event, tag: C, emit: &mut impl FnMut(Output<'_, C>)) {
        let Identity { group, node, cluster, .. } = Identity::clone(&event.who);
        let key = (group, node, cluster);
        if event.leader.is_none() {
            return self.nodes.entry(key).or_default().observe(event, tag, emit);
        }
        // While a leader is known, no event counts as a repeat.
        if let Some(mut node) = self.nodes.remove(&key) {
            node.flush(emit);
        }
        emit(Output::Event(event, tag));
    }

    /// Emits all counts and held-back events.
    pub(crate) fn flush(&mut self, emit: &mut impl FnMut(Output<'_, C>)) {
        self.nodes.values_mut().for_each(|node| node.flush(emit));
    }
}

impl<C: Copy> History<C> {
    fn observe(&mut self, event: &Event, tag: C, emit: &mut impl FnMut(Output<'_, C>)) {
        let ends_election = matches!(event.kind, EventKind::ElectionEnded { .. });
        if self.is_new(event) {
            self.verbose_left = PENDING_MAX;
        }
        if self.verbose_left > 0 {
            self.verbose_left = if ends_election { 0 } else { self.verbose_left - 1 };
            self.flush(emit);
            return emit(Output::Event(event, tag));
        }
        self.pending.push_back((event.clone(), tag));
        let pending_max = if ends_election { 0 } else { PENDING_MAX };
        while self.pending.len() > pending_max {
            self.count_oldest(emit);
        }
    }

    fn count_oldest(&mut self, emit: &mut impl FnMut(Output<'_, C>)) {
        let Some((event, tag)) = self.pending.pop_front() else { return };
        let count = self.count.get_or_insert_with(|| Repeated::new(&event));
        count.add(&event);
        let is_due = count.until.since(count.since) >= PERIOD;
        emit(Output::Repeat(&event, tag));
        if is_due {
            emit_count(&mut self.count, emit);
        }
    }

    fn flush(&mut self, emit: &mut impl FnMut(Output<'_, C>)) {
        emit_count(&mut self.count, emit);
        self.pending.drain(..).for_each(|(event, tag)| emit(Output::Event(&event, tag)));
    }

    /// Records the event, and returns whether no equal one occurred within [`PERIOD`].
    fn is_new(&mut self, event: &Event) -> bool {
        let Some(key) = EventKey::of(&event.kind) else { return true };
        let now = event.at;
        if let Some((_, last)) = self.seen.iter_mut().find(|(seen, _)| *seen == key) {
            return now.since(std::mem::replace(last, now)) > PERIOD;
        }
        if self.seen.len() >= SEEN_MAX {
            self.seen.remove(0);
        }
        self.seen.push((key, now));
        true
    }
}

fn emit_count<C>(count: &mut Option<Repeated>, emit: &mut impl FnMut(Output<'_, C>)) {
    if let Some(count) = count.take() {
        emit(Output::Count(&count));
    }
}

impl EventKey {
    /// Returns `None` for events that are never collapsed.
    fn of(kind: &EventKind) -> Option<EventKey> {
        let (request, codes) = match kind {
            EventKind::RoleChanged { from } => (None, [from.code(), ""]),
            EventKind::ElectionStarted { trigger, .. } => (None, [trigger.code(), ""]),
            EventKind::RoundStarted { ballot, .. } | EventKind::QuorumReached { ballot, .. } => {
                (None, [ballot.code(), ""])
            }
            EventKind::RoundEnded { ballot, outcome, .. } => {
                (None, [ballot.code(), outcome.code()])
            }
            EventKind::ElectionEnded { outcome, .. } => (None, [outcome.code(), ""]),
            EventKind::RequestSent { kind, .. } | EventKind::RequestReceived { kind, .. } => {
                (Some(*kind), [""; 2])
            }
            EventKind::CallFailed { kind, error, .. } => (Some(*kind), [error.code(), ""]),
            EventKind::ReplyReceived { kind, verdict, .. }
            | EventKind::RequestAnswered { kind, verdict, .. } => {
                (Some(*kind), [verdict.code(), ""])
            }
            EventKind::TermAdvanced { .. }
            | EventKind::PersistStarted { .. }
            | EventKind::PersistEnded { .. }
            | EventKind::PersistFailed { .. } => (None, [""; 2]),
            _ => return None,
        };

        let peer = peer(kind).cloned();
        let kind = std::mem::discriminant(kind);
        Some(EventKey { kind, peer, request, codes })
    }
}

/// Returns the other node of a request, reply or transfer.
pub(crate) fn peer(kind: &EventKind) -> Option<&NodeId> {
    match kind {
        EventKind::RequestSent { to, .. }
        | EventKind::CallFailed { to, .. }
        | EventKind::RequestAnswered { to, .. }
        | EventKind::TransferStarted { to, .. }
        | EventKind::TransferEnded { to, .. } => Some(to),
        EventKind::ReplyReceived { from, .. } => Some(from),
        EventKind::RequestReceived { from, .. } => Some(&from.node),
        _ => None,
    }
}
