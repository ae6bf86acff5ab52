//! Feeds scripted events to `Spans`, and collects and checks the exported spans.
//!
//! A [`Player`] emits the events of one node, and [`Exported`] holds the spans that result.

use std::assert_matches;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::{Duration, SystemTime};

use hustings::clock::Anchor;
use hustings::event::{
    Ballot, CallId, Counted, ElectionEvidence, Event, EventKind, Outcome, Role, RoundOutcome,
    TimeoutWait, Trigger, WriteId,
};
use hustings::internal::registry::SPANS;
use hustings::internal::{InternalNotice, UserCommand, UserCommandKind};
use hustings::message::{Identity, Instance, RequestId, RequestKind, Verdict};
use hustings::observer::{Notice, Observer};
use hustings::telemetry::Spans;
use hustings::types::{
    ClusterHash, ClusterId, DiskId, GroupId, Incarnation, NodeId, StartId, Term, Time, TraceContext,
};
use opentelemetry::Value;
use opentelemetry::trace::{SpanId, SpanKind, Status, TraceId};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};

use super::audit::Audit;
pub(crate) use crate::support::bench::{node, refused};

/// The wall clock at `Time::ZERO`, in Unix seconds.
pub(crate) const WALL: u64 = 1_800_000_000;

/// An in-memory exporter. Clones share their spans, so one exporter can serve all nodes.
#[derive(Debug, Clone)]
pub(crate) struct Exported {
    spans: SharedSpans,
    resource: Arc<Mutex<Resource>>,
    /// The value of [`COLLECTED`] when this exporter was created.
    copied: Option<SharedSpans>,
}

/// A list of spans that several exporters can append to.
pub(crate) type SharedSpans = Arc<Mutex<Vec<SpanData>>>;

thread_local! {
    /// If set, receives a copy of the spans of each exporter that this thread creates.
    pub(crate) static COLLECTED: RefCell<Option<SharedSpans>> = const { RefCell::new(None) };
}

impl Default for Exported {
    fn default() -> Exported {
        let resource = Arc::new(Mutex::new(Resource::builder_empty().build()));
        Exported {
            spans: SharedSpans::default(),
            resource,
            copied: COLLECTED.with_borrow(Clone::clone),
        }
    }
}

impl SpanExporter for Exported {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        if let Some(copied) = &self.copied {
            copied.lock().unwrap().extend(batch.iter().cloned());
        }
        self.spans.lock().unwrap().extend(batch);
        Ok(())
    }

    fn set_resource(&mut self, resource: &Resource) {
        *self.resource.lock().unwrap() = resource.clone();
    }
}

/// Spans of a member in virtual time. All traces share one reading of the wall clock: the jitter
/// between readings would reorder events of the same virtual instant.
pub(crate) fn virtual_spans(provider: SdkTracerProvider) -> Spans {
    static ANCHOR: LazyLock<Anchor> = LazyLock::new(Anchor::now);
    Spans::builder().provider(provider).anchor(|| *ANCHOR).without_metrics().build()
}

impl Exported {
    pub(crate) fn provider(&self) -> SdkTracerProvider {
        SdkTracerProvider::builder().with_simple_exporter(self.clone()).build()
    }

    pub(crate) fn all(&self) -> Vec<SpanData> {
        self.spans.lock().unwrap().clone()
    }

    /// Returns the resource of the most recently built provider.
    pub(crate) fn resource(&self) -> Resource {
        self.resource.lock().unwrap().clone()
    }

    /// Returns the spans with that name, ordered by start time.
    ///
    /// Some spans append their outcome to their name. The registry's `is_called` allows for that,
    /// so `raft.election` also finds `raft.election.won`.
    pub(crate) fn named(&self, name: &str) -> Vec<SpanData> {
        let has_name = |span: &SpanData| match SPANS.iter().find(|entry| entry.name == name) {
            Some(entry) => entry.is_called(&span.name),
            None => span.name == name,
        };
        let mut found: Vec<_> = self.all().into_iter().filter(has_name).collect();
        found.sort_by_key(|span| span.start_time);
        found
    }

    /// The one span with that name.
    pub(crate) fn one(&self, name: &str) -> SpanData {
        let mut found = self.named(name);
        assert_eq!(found.len(), 1, "{name}: {found:#?}");
        found.remove(0)
    }

    /// The one span with that name on that node.
    pub(crate) fn on(&self, node: &str, name: &str) -> SpanData {
        let mut found = self.named(name);
        found.retain(|span| text(span, "raft.node.id") == node);
        assert_eq!(found.len(), 1, "{name} on {node}: {found:#?}");
        found.remove(0)
    }

    /// Returns the children of `parent`, ordered by start time.
    pub(crate) fn below(&self, parent: &SpanData) -> Vec<SpanData> {
        let mut found = self.all();
        found.retain(|span| span.parent_span_id == parent.span_context.span_id());
        found.sort_by_key(|span| span.start_time);
        found
    }

    /// A trace as an indented list of `node: name`.
    pub(crate) fn tree(&self, root: &SpanData) -> String {
        let mut lines = Vec::new();
        self.branch(root, 0, &mut lines);
        lines.join("\n")
    }

    fn branch(&self, span: &SpanData, depth: usize, lines: &mut Vec<String>) {
        lines.push(format!("{}{}: {}", "  ".repeat(depth), text(span, "raft.node.id"), span.name));
        for child in self.below(span) {
            self.branch(&child, depth + 1, lines);
        }
    }

    /// Asserts the invariants that hold for every span in every test.
    pub(crate) fn assert_sound(&self) {
        let spans = self.all();
        // Each span must match its definition in the telemetry registry.
        Audit::of(&spans).assert_known();

        for span in &spans {
            let parent = spans.iter().find(|s| s.span_context.span_id() == span.parent_span_id);
            assert_well_formed(span);
            assert_events_well_formed(span);
            assert_links_mirrored(span, parent);
            assert_nested(span, parent);
        }
    }
}

fn assert_well_formed(span: &SpanData) {
    assert!(span.end_time > span.start_time, "{} takes no time, which Jaeger warns of", span.name);
    assert_eq!(
        span.dropped_attributes_count + span.events.dropped_count + span.links.dropped_count,
        0
    );

    let keys: Vec<_> = span.attributes.iter().map(|a| a.key.as_str()).collect();
    assert_unique_keys(&span.name, &keys);
    assert_matches!(
        attribute(span, "raft.event.sequence"),
        Some(Value::I64(_)),
        "{}: {span:#?}",
        span.name
    );

    let is_error = matches!(span.status, Status::Error { .. });
    assert!(
        !is_error || attribute(span, "error.type").is_some(),
        "{}: an error names its type",
        span.name
    );
}

fn assert_events_well_formed(span: &SpanData) {
    for event in &span.events.events {
        let keys: Vec<_> = event.attributes.iter().map(|a| a.key.as_str()).collect();
        assert_unique_keys(&event.name, &keys);
        assert!(
            event.attributes.iter().any(|a| a.key.as_str() == "raft.event.sequence"),
            "{}",
            event.name
        );
        assert!(
            event.timestamp >= span.start_time && event.timestamp <= span.end_time,
            "{}",
            event.name
        );
    }
}

/// Asserts that each link leads to another trace, and has a mirror.
///
/// A mirror is a span attribute, `raft.link.TYPE`, that repeats the id of the linked trace for
/// viewers that show no links.
fn assert_links_mirrored(span: &SpanData, parent: Option<&SpanData>) {
    for link in &span.links.links {
        let relation =
            link.attributes.iter().find(|a| a.key.as_str() == "raft.link.type").expect("a type");

        // The mirror may be on the parent. Jaeger takes a root with a link for an orphan, so a root
        // keeps only the mirror, and its first child carries the link.
        let mirror = format!("raft.link.{}", relation.value);
        let mirrored = [Some(span), parent].into_iter().flatten().any(|span| {
            attribute(span, &mirror).map(ToString::to_string)
                == Some(link.span_context.trace_id().to_string())
        });
        assert!(mirrored, "{} does not say where {mirror} leads", span.name);
        assert_ne!(link.span_context.trace_id(), span.span_context.trace_id(), "links join traces");
    }
}

/// Asserts that a root has no links, and that any other span lies within its parent.
fn assert_nested(span: &SpanData, parent: Option<&SpanData>) {
    if span.parent_span_id == SpanId::INVALID {
        assert!(span.links.links.is_empty(), "Jaeger takes {} for an orphan", span.name);
        return;
    }

    let parent = parent.unwrap_or_else(|| panic!("{} has lost its parent", span.name));
    assert_eq!(parent.span_context.trace_id(), span.span_context.trace_id());
    assert!(parent.start_time <= span.start_time, "{} starts before {}", span.name, parent.name);

    // A server span or a disk write may outlast its parent. So may any child of a transition or a
    // heartbeat round: these only group their children and have no result to wait for, so they are
    // exported before a slow child ends.
    let is_grouping = ["raft.transition", "raft.heartbeat"].contains(&&*parent.name);
    if !is_grouping && span.span_kind != SpanKind::Server && span.name != "raft.hard_state.persist"
    {
        assert!(parent.end_time >= span.end_time, "{} ends after {}", span.name, parent.name);
    }
}

fn assert_unique_keys(name: &str, keys: &[&str]) {
    let distinct: BTreeSet<_> = keys.iter().collect();
    assert_eq!(distinct.len(), keys.len(), "{name} says something twice: {keys:?}");
}

pub(crate) fn attribute<'a>(span: &'a SpanData, key: &str) -> Option<&'a Value> {
    span.attributes
        .iter()
        .find(|attribute| attribute.key.as_str() == key)
        .map(|attribute| &attribute.value)
}

pub(crate) fn text(span: &SpanData, key: &str) -> String {
    attribute(span, key)
        .unwrap_or_else(|| panic!("{} lacks {key}: {:?}", span.name, span.attributes))
        .to_string()
}

/// Returns an attribute that must be an integer.
pub(crate) fn number(span: &SpanData, key: &str) -> i64 {
    match attribute(span, key) {
        Some(Value::I64(value)) => *value,
        other => panic!("{}: {key} is {other:?}", span.name),
    }
}

/// Returns an attribute that must be a float, as durations are.
pub(crate) fn seconds(span: &SpanData, key: &str) -> f64 {
    match attribute(span, key) {
        Some(Value::F64(value)) => *value,
        other => panic!("{}: {key} is {other:?}", span.name),
    }
}

/// Returns the type and target span of each link.
pub(crate) fn links(span: &SpanData) -> Vec<(String, SpanId)> {
    let relation = |link: &opentelemetry::trace::Link| link.attributes[0].value.to_string();
    span.links.links.iter().map(|link| (relation(link), link.span_context.span_id())).collect()
}

/// Returns the link type and target trace of each `raft.link.*` attribute.
pub(crate) fn leads_to(span: &SpanData) -> Vec<(String, TraceId)> {
    let mirrored = span.attributes.iter().filter_map(|attribute| {
        let relation = attribute.key.as_str().strip_prefix("raft.link.")?;
        let trace = TraceId::from_hex(&attribute.value.to_string()).expect("a trace");
        Some((relation.to_owned(), trace))
    });
    mirrored.collect()
}

pub(crate) fn events(span: &SpanData) -> Vec<String> {
    span.events.events.iter().map(|event| event.name.to_string()).collect()
}

/// Converts a span's timestamp to microseconds since `Time::ZERO`.
pub(crate) fn micros(wall: SystemTime) -> u128 {
    (wall.duration_since(SystemTime::UNIX_EPOCH).unwrap() - Duration::from_secs(WALL)).as_micros()
}

pub(crate) fn anchor() -> Anchor {
    Anchor { wall: SystemTime::UNIX_EPOCH + Duration::from_secs(WALL), at: Time::ZERO }
}

pub(crate) fn main_group() -> GroupId {
    GroupId::default()
}

pub(crate) fn us(micros: u64) -> Duration {
    Duration::from_micros(micros)
}

/// A scripted node, whose methods emit the events that a real node would.
///
/// All players share one scenario, whose values the tests expect in the spans:
///
/// - The cluster `planner` has the voters `a`, `b` and `c`, so the quorum is 2.
/// - A node starts as a follower in term 4, and its last record has term 4 and index 9.
/// - An election starts 153.2 ms after the last contact with the former leader, `z`.
/// - `send_reply` answers a request for term 5.
///
/// Each `at` is a time in microseconds since `Time::ZERO`.
#[derive(Debug)]
pub(crate) struct Player {
    pub(crate) spans: Spans,
    pub(crate) who: Arc<Identity>,
    pub(crate) term: u64,
    pub(crate) role: Role,
    pub(crate) leader: Option<NodeId>,
    pub(crate) voted_for: Option<NodeId>,
    now: u64,
    sequence: u64,
    requests: u64,
    calls: u64,
    /// The start time and trigger of the latest election.
    campaign: (u64, Trigger),
    write_began: u64,
}

impl Player {
    pub(crate) fn new(name: &str, exported: &Exported) -> Player {
        let addresses =
            [("a", "http://10.0.0.1:7300"), ("b", "http://10.0.0.2:7300"), ("c", "c.local:7300")];
        let builder =
            Spans::builder().provider(exported.provider()).anchor(anchor).peers(addresses);
        Player::with(name, builder.rpc_system("grpc").build())
    }

    pub(crate) fn with(name: &str, spans: Spans) -> Player {
        let mut who = Identity::new(ClusterId::new("planner").unwrap(), node(name));
        who.version = 1;
        who.cluster_hash = ClusterHash(7);
        who.group = main_group();
        who.disk = DiskId(1);
        who.incarnation = Incarnation(3);
        Player {
            spans,
            who: Arc::new(who),
            term: 4,
            role: Role::Follower,
            leader: None,
            voted_for: None,
            now: 0,
            sequence: 0,
            requests: 0,
            calls: 100,
            campaign: (0, Trigger::Manual),
            write_began: 0,
        }
    }

    /// Reports an application's command, with the caller's trace context.
    pub(crate) fn command(&mut self, kind: UserCommandKind, context: TraceContext) {
        let command = UserCommand { who: Arc::clone(&self.who), kind, context };
        self.spans.notice(&Notice::Internal(InternalNotice::Command(command)));
    }

    /// Emits an event with the node's current term, role, leader and vote.
    pub(crate) fn emit(&mut self, at: u64, kind: EventKind) {
        self.now = at;
        match &kind {
            EventKind::ElectionStarted { trigger, .. } => self.campaign = (at, *trigger),
            EventKind::PersistStarted { .. } => self.write_began = at,
            _ => {}
        }

        self.sequence += 1;
        self.spans.record(&Event {
            at: Time::ZERO + us(at),
            sequence: self.sequence,
            who: Arc::clone(&self.who),
            term: Term(self.term),
            role: self.role,
            leader: self.leader.clone(),
            voted_for: self.voted_for.clone(),
            kind,
        });
    }

    pub(crate) fn end_election(
        &mut self,
        at: u64,
        outcome: Outcome,
        rounds: u64,
        retry_in: Option<Duration>,
    ) {
        self.end_election_for(at, outcome, rounds, retry_in, ElectionEvidence::default());
    }

    pub(crate) fn end_election_for(
        &mut self,
        at: u64,
        outcome: Outcome,
        rounds: u64,
        retry_in: Option<Duration>,
        evidence: ElectionEvidence,
    ) {
        let (began, trigger) = self.campaign;
        let took = us(at.saturating_sub(began));
        self.emit(
            at,
            EventKind::ElectionEnded { outcome, trigger, took, rounds, retry_in, evidence },
        );
    }

    pub(crate) fn end_write(&mut self, at: u64, write: u64) {
        let took = us(at.saturating_sub(self.write_began));
        self.emit(at, EventKind::PersistEnded { write: WriteId(write), took });
    }

    pub(crate) fn become_role(&mut self, at: u64, role: Role) {
        let from = std::mem::replace(&mut self.role, role);
        self.emit(at, EventKind::RoleChanged { from });
    }

    pub(crate) fn advance_term(&mut self, at: u64, term: u64) {
        let from = Term(std::mem::replace(&mut self.term, term));
        self.emit(at, EventKind::TermAdvanced { from });
    }

    /// Starts an election after an election timeout, and becomes a pre-candidate.
    pub(crate) fn start_election(&mut self, at: u64, attempt: u64) {
        let waited = TimeoutWait {
            min: us(150_000),
            max: us(300_000),
            drawn: us(153_000),
            elapsed: us(153_200),
        };
        let kind = EventKind::ElectionStarted {
            attempt,
            trigger: Trigger::ElectionTimeout,
            waited: Some(waited),
            retry_after: None,
            previous: Some((node("z"), Term(self.term))),
            last_contact: Some(Time::ZERO + us(at.saturating_sub(153_200))),
            call: None,
            timing: None,
        };
        self.emit(at, kind);
        self.become_role(at, Role::PreCandidate);
    }

    pub(crate) fn start_round(&mut self, at: u64, ballot: Ballot, round: u64, asked_term: u64) {
        let last = Some(hustings::record::RecordId { term: Term(4), index: 9 });
        let asked_term = Term(asked_term);
        self.emit(
            at,
            EventKind::RoundStarted { ballot, round, asked_term, last, quorum: 2, voters: 3 },
        );
    }

    pub(crate) fn send_request(
        &mut self,
        at: u64,
        to: &str,
        kind: RequestKind,
        asked_term: u64,
    ) -> RequestId {
        self.requests += 1;
        let id = RequestId(self.requests);
        self.emit(
            at,
            EventKind::RequestSent { id, to: node(to), kind, asked_term: Term(asked_term) },
        );
        id
    }

    pub(crate) fn context(&self, id: RequestId) -> TraceContext {
        self.spans.request(&main_group(), id)
    }

    pub(crate) fn receive(
        &mut self,
        at: u64,
        from: &Player,
        id: RequestId,
        kind: RequestKind,
        asked_term: u64,
    ) -> CallId {
        self.receive_with(at, from, id, kind, asked_term, from.context(id))
    }

    pub(crate) fn receive_with(
        &mut self,
        at: u64,
        from: &Player,
        id: RequestId,
        kind: RequestKind,
        asked_term: u64,
        context: TraceContext,
    ) -> CallId {
        self.calls += 1;
        let call = CallId(self.calls);
        let asks_vote = matches!(kind, RequestKind::PreVote | RequestKind::RequestVote);
        let from = Instance {
            node: from.who.node.clone(),
            disk: DiskId(1),
            incarnation: Incarnation(3),
            start_id: StartId(0),
        };

        self.emit(
            at,
            EventKind::RequestReceived {
                call,
                id,
                from,
                kind,
                asked_term: Term(asked_term),
                last: asks_vote.then_some(hustings::record::RecordId { term: Term(4), index: 9 }),
                context,
            },
        );
        call
    }

    #[allow(clippy::too_many_arguments)]
    pub(crate) fn send_reply(
        &mut self,
        at: u64,
        call: CallId,
        id: RequestId,
        to: &str,
        kind: RequestKind,
        verdict: Verdict,
    ) {
        let kind = EventKind::RequestAnswered {
            call,
            id,
            to: node(to),
            kind,
            asked_term: Term(5),
            verdict,
            remainder: us(1_500),
            processing_time: us(100),
            durable: None,
        };
        self.emit(at, kind);
    }

    pub(crate) fn receive_reply(
        &mut self,
        at: u64,
        from: &str,
        id: RequestId,
        kind: RequestKind,
        verdict: Verdict,
    ) {
        let kind = EventKind::ReplyReceived {
            id,
            from: node(from),
            kind,
            verdict,
            reply_term: Term(self.term),
            remainder: us(1_500),
            processing_time: us(400),
            counted: Counted::Yes,
        };
        self.emit(at, kind);
    }

    pub(crate) fn end_round(
        &mut self,
        at: u64,
        ballot: Ballot,
        round: u64,
        votes: (usize, usize),
        unanswered: &[&str],
    ) {
        let unanswered = unanswered.iter().map(|name| node(name)).collect();
        let (granted, denied) = votes;
        let outcome = if granted >= 2 { RoundOutcome::Won } else { RoundOutcome::NotWon };
        self.emit(
            at,
            EventKind::RoundEnded { ballot, round, outcome, granted, denied, unanswered },
        );
    }
}
