//! Tracks a group's open spans with their parents, and starts and ends them. The trace of an
//! election beyond the rate limit is *held* in memory until it proves worth exporting.

mod deferred;
mod links;
mod snapshots;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use opentelemetry::KeyValue;
use opentelemetry::global::BoxedTracer;
use opentelemetry::trace::noop::NoopTracer;
use opentelemetry::trace::{Event, Link, SpanBuilder, SpanKind};

use super::recorder::{self, Draft, Recorder};
use super::source::Source;
use crate::host::clock::Anchor;
use crate::raft::message::Identity;
use crate::raft::types::{Time, TraceContext};
use crate::telemetry::context::span_context;
use crate::telemetry::keys;
use crate::telemetry::metrics::Drops;
use deferred::Deferred;
use links::mirror_links;
use snapshots::Content;
pub(super) use snapshots::UNEXPORTED_MAX;

/// The most events per span; further ones are counted. The SDK would silently drop those past 128.
const EVENTS_MAX: usize = 60;
/// The most open spans. Beyond it the oldest is abandoned, which bounds memory.
const OPEN_MAX: usize = 1024;
/// Jaeger warns of a duration of zero as negative. On Windows, `SystemTime` has steps of 100 ns.
const DURATION_MIN: Duration = Duration::from_nanos(if cfg!(windows) { 100 } else { 1 });
const STALE_AFTER: Duration = Duration::from_mins(10);
/// The number of recent traces whose anchor is kept, so that all spans of a trace share one.
const ANCHORS_MAX: usize = 16;

/// Returns an *anchor*: a reading of both clocks, which maps protocol time to wall-clock time.
pub(super) type Clocks = Arc<dyn Fn() -> Anchor + Send + Sync>;

/// A handle to an open span. Operations on a span that has ended do nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key(u64);

/// Each link's `raft.link.type`, and its target.
type Links = Vec<(&'static str, TraceContext)>;

/// The description of a span that is about to start.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) name: &'static str,
    pub(super) kind: SpanKind,
    pub(super) at: Time,
    pub(super) attributes: Vec<KeyValue>,
    pub(super) links: Links,
    pub(super) early_end: EarlyEnd,
}

impl Plan {
    pub(super) fn new(
        name: &'static str,
        kind: SpanKind,
        at: Time,
        attributes: Vec<KeyValue>,
    ) -> Plan {
        Plan { name, kind, at, attributes, links: Vec::new(), early_end: EarlyEnd::default() }
    }
}

/// The way a span ends if its normal end, such as a reply, never comes.
#[derive(Debug, Clone, Default)]
pub(super) struct EarlyEnd {
    pub(super) attributes: Vec<KeyValue>,
    /// The description of an error status.
    pub(super) failure: Option<String>,
    /// An end time that overrides the time of the early end.
    pub(super) at: Option<Time>,
    pub(super) outlives_parent: bool,
}

impl<const N: usize> From<[KeyValue; N]> for EarlyEnd {
    fn from(attributes: [KeyValue; N]) -> EarlyEnd {
        EarlyEnd { attributes: attributes.into(), ..EarlyEnd::default() }
    }
}

pub(super) struct Tree {
    /// The source as the user configured it. `source` is the one in use, and differs only after
    /// `select_provider` has resolved `ByIdentity`.
    configured: Source,
    source: Source,
    clocks: Clocks,
    drops: Arc<Drops>,
    open: BTreeMap<Key, OpenSpan>,
    next: u64,
    /// The anchors of recent traces by trace id, oldest first.
    anchors: VecDeque<(u128, Anchor)>,
    /// The ended spans of the one trace that is held in memory, each with its parent.
    held: Vec<(Key, Option<Key>, Draft)>,
    /// The ended spans whose trace is not chosen yet.
    deferred: Vec<Deferred>,
    /// Whether the newest span that was started got a context. Without a provider none does.
    has_contexts: bool,
    /// The context of the newest root span other than a heartbeat, for `SetupCheck`.
    pub(super) newest_root: Option<TraceContext>,
}

struct OpenSpan {
    recorder: Recorder,
    /// The context that requests carry: `NONE` if unrecorded, and not sampled while held.
    context: TraceContext,
    /// The context for log lines: `context`, or the caller's if unrecorded. `NONE` while held,
    /// because the trace may never be exported.
    log_context: TraceContext,
    tracer: Arc<BoxedTracer>,
    anchor: Anchor,
    start: Time,
    /// The time of the last activity, which the span must cover.
    last: Time,
    parent: Option<Key>,
    /// A root's links, until it has a child to carry them.
    pending_links: Links,
    early_end: EarlyEnd,
    content: Content,
    events_dropped: u64,
}

impl OpenSpan {
    fn unrecorded(
        at: Time,
        parent: Option<Key>,
        log_context: TraceContext,
        tracer: Arc<BoxedTracer>,
        anchor: Anchor,
    ) -> OpenSpan {
        OpenSpan {
            recorder: Recorder::Noop,
            context: TraceContext::NONE,
            log_context,
            tracer,
            anchor,
            start: at,
            last: at,
            parent,
            pending_links: Vec::new(),
            early_end: EarlyEnd::default(),
            content: Content::default(),
            events_dropped: 0,
        }
    }
}

impl Tree {
    pub(super) fn new(source: Source, clocks: Clocks, drops: Arc<Drops>) -> Self {
        Tree {
            configured: source.clone(),
            source,
            clocks,
            drops,
            open: BTreeMap::new(),
            next: 0,
            anchors: VecDeque::new(),
            held: Vec::new(),
            deferred: Vec::new(),
            has_contexts: true,
            newest_root: None,
        }
    }

    /// Returns an empty tree with the same configuration.
    pub(super) fn renewed(&self) -> Tree {
        Tree::new(self.configured.clone(), Arc::clone(&self.clocks), Arc::clone(&self.drops))
    }

    pub(super) fn has_contexts(&self) -> bool {
        self.has_contexts
    }

    /// Whether no span is open, and the newest one found no provider.
    pub(super) fn is_dormant(&self) -> bool {
        !self.has_contexts && self.open.is_empty()
    }

    /// Like [`Tree::is_dormant`], but first checks whether a provider was installed since.
    pub(super) fn stays_dormant(&mut self) -> bool {
        if self.is_dormant() {
            // Frees the several kilobytes that a `BTreeMap` keeps after its last removal.
            self.open.clear();
            self.has_contexts = self.source.has_provider();
        }
        self.is_dormant()
    }

    /// Selects the provider of this incarnation, if each has its own.
    pub(super) fn select_provider(&mut self, who: &Identity) {
        if let Source::ByIdentity(provider) = &self.configured {
            self.source = provider(who).map_or(Source::Nowhere, Source::Given);
        }
    }

    /// Opens the root span of a new trace. It repeats its links as attributes, and its first child
    /// carries them: Jaeger treats a root whose only reference is a link as an orphan.
    pub(super) fn root(&mut self, mut plan: Plan) -> Key {
        mirror_links(&mut plan);
        let links = std::mem::take(&mut plan.links);
        let anchor = (self.clocks)();
        let tracer = self.source.tracer();
        let is_routine = plan.name.starts_with(keys::span::HEARTBEAT);
        let key = self.start(plan, None, TraceContext::NONE, tracer, anchor);
        if !is_routine {
            self.newest_root = Some(self.context(key));
        }
        self.defer_links(key, links)
    }

    fn defer_links(&mut self, root: Key, links: Links) -> Key {
        if let Some(open) = self.open.get_mut(&root) {
            open.content.links.clone_from(&links);
            open.pending_links = links;
        }
        root
    }

    /// Opens a span whose parent is on another node. Without a valid context it is a root, marked
    /// with `raft.trace.context`.
    pub(super) fn serve(&mut self, remote: TraceContext, mut plan: Plan) -> Key {
        if !remote.is_valid() {
            plan.attributes.push(keys::code("raft.trace.context", "absent"));
            return self.root(plan);
        }
        mirror_links(&mut plan);
        let anchor = self.anchor_of(remote.trace_id);
        let tracer = self.source.tracer();
        self.start(plan, None, remote, tracer, anchor)
    }

    /// Opens a placeholder for a dropped trace. Its children are not recorded either.
    pub(super) fn suppress(&mut self, at: Time) -> Key {
        Drops::count(&self.drops.elections);
        let tracer = Arc::new(BoxedTracer::new(Box::new(NoopTracer::new())));
        let anchor = Anchor { wall: SystemTime::UNIX_EPOCH, at: Time::ZERO };
        self.insert(OpenSpan::unrecorded(at, None, TraceContext::NONE, tracer, anchor))
    }

    /// Opens the root of a trace that is held in memory. [`Tree::export_held`] exports it; if it
    /// ends first, it is discarded. Its requests carry an unsampled context.
    pub(super) fn hold(&mut self, mut plan: Plan) -> Key {
        mirror_links(&mut plan);
        let links = std::mem::take(&mut plan.links);
        let (tracer, anchor) = (self.source.tracer(), (self.clocks)());
        let key = self.draft(plan, None, rand::random(), tracer, anchor);
        self.defer_links(key, links)
    }

    /// Opens a span of the held trace, in memory.
    fn draft(
        &mut self,
        plan: Plan,
        parent: Option<Key>,
        trace_id: u128,
        tracer: Arc<BoxedTracer>,
        anchor: Anchor,
    ) -> Key {
        let (at, early_end) = (plan.at, plan.early_end.clone());
        let content = Content::of(&plan);
        let recorder = Recorder::Memory(Draft::new(builder(plan, anchor)));
        let context = TraceContext { trace_id, span_id: rand::random(), flags: 0 };
        self.has_contexts = true;
        let unrecorded = OpenSpan::unrecorded(at, parent, TraceContext::NONE, tracer, anchor);
        self.insert(OpenSpan { recorder, context, early_end, content, ..unrecorded })
    }

    pub(super) fn is_held(&self, key: Key) -> bool {
        self.open.get(&key).is_some_and(|open| matches!(open.recorder, Recorder::Memory(_)))
    }

    /// Exports the held trace from its start. Later spans of it are recorded normally.
    pub(super) fn export_held(&mut self) {
        let mut held = std::mem::take(&mut self.held);
        for (key, open) in &mut self.open {
            match std::mem::replace(&mut open.recorder, Recorder::Noop) {
                Recorder::Memory(draft) => held.push((*key, open.parent, draft)),
                other => open.recorder = other,
            }
        }

        // Keys rise in order of opening, so each parent gets its context before its children.
        held.sort_by_key(|(key, ..)| *key);
        let tracer = self.source.tracer();
        let mut contexts: BTreeMap<Key, TraceContext> = BTreeMap::new();
        for (key, parent, draft) in held {
            let parent_span = parent.and_then(|parent| contexts.get(&parent).copied());
            let (recorder, context) = draft.export(&tracer, parent_span.unwrap_or_default(), false);
            contexts.insert(key, context);
            let Some(open) = self.open.get_mut(&key) else { continue };
            (open.recorder, open.context, open.log_context) = (recorder, context, context);
            open.tracer = Arc::clone(&tracer);
            let anchor = open.anchor;
            if context.is_valid() {
                self.remember_anchor(context.trace_id, anchor);
            }
        }
    }

    /// Discards the held trace, whose root has ended without an export.
    fn forget_held(&mut self) {
        Drops::count(&self.drops.elections);
        self.held.clear();
        for open in self.open.values_mut() {
            if matches!(open.recorder, Recorder::Memory(_)) {
                open.recorder = Recorder::Noop;
            }
        }
    }

    /// Whether this node recently recorded spans of the trace.
    pub(super) fn is_recent_trace(&self, context: TraceContext) -> bool {
        context.is_valid() && self.anchors.iter().any(|(trace, _)| *trace == context.trace_id)
    }

    /// Opens a child of `parent`, or a root if `parent` has ended.
    pub(super) fn child(&mut self, parent: Key, mut plan: Plan) -> Key {
        let Some(parent_span) = self.open.get_mut(&parent) else { return self.root(plan) };
        parent_span.last = parent_span.last.max(plan.at);
        mirror_links(&mut plan);
        plan.links.append(&mut parent_span.pending_links);
        let (tracer, anchor) = (Arc::clone(&parent_span.tracer), parent_span.anchor);
        let (context, log_context) = (parent_span.context, parent_span.log_context);
        match parent_span.recorder {
            Recorder::Provider(_) | Recorder::Released => {
                self.start(plan, Some(parent), context, tracer, anchor)
            }
            Recorder::Memory(_) => self.draft(plan, Some(parent), context.trace_id, tracer, anchor),
            Recorder::Deferred(_) => self.open_deferred(plan, Some(parent), context, anchor),
            Recorder::Noop => self.insert(OpenSpan::unrecorded(
                plan.at,
                Some(parent),
                log_context,
                tracer,
                anchor,
            )),
        }
    }

    /// Opens a span in the provider. Without a local `parent`, `parent_span` is remote or `NONE`.
    fn start(
        &mut self,
        plan: Plan,
        parent: Option<Key>,
        parent_span: TraceContext,
        tracer: Arc<BoxedTracer>,
        anchor: Anchor,
    ) -> Key {
        let (at, early_end) = (plan.at, plan.early_end.clone());
        let content = Content::of(&plan);
        let builder = builder(plan, anchor);
        let (recorder, context) = recorder::start(&tracer, builder, parent_span, parent.is_none());
        self.has_contexts = context.is_valid();
        if context.is_valid() {
            self.remember_anchor(context.trace_id, anchor);
        }
        let log_context = if context.is_valid() { context } else { parent_span };
        let unrecorded = OpenSpan::unrecorded(at, parent, log_context, tracer, anchor);
        self.insert(OpenSpan { recorder, context, early_end, content, ..unrecorded })
    }

    fn insert(&mut self, open: OpenSpan) -> Key {
        if let Some(oldest) =
            self.open.keys().next().copied().filter(|_| self.open.len() >= OPEN_MAX)
        {
            Drops::count(&self.drops.spans);
            self.abandon(oldest);
        }
        self.next += 1;
        let key = Key(self.next);
        self.open.insert(key, open);
        key
    }

    /// Returns the anchor of a recent trace, or else a new one.
    fn anchor_of(&self, trace: u128) -> Anchor {
        let known = self.anchors.iter().find(|(known, _)| *known == trace);
        known.map_or_else(|| (self.clocks)(), |(_, anchor)| *anchor)
    }

    fn remember_anchor(&mut self, trace: u128, anchor: Anchor) {
        if self.anchors.iter().any(|(known, _)| *known == trace) {
            return;
        }
        if self.anchors.len() >= ANCHORS_MAX {
            self.anchors.pop_front();
        }
        self.anchors.push_back((trace, anchor));
    }

    pub(super) fn is_open(&self, key: Key) -> bool {
        self.open.contains_key(&key)
    }

    pub(super) fn has_children(&self, key: Key) -> bool {
        self.open.values().any(|open| open.parent == Some(key))
    }

    /// The context that a request under this span carries; `NONE` if the span is not recorded.
    pub(super) fn context(&self, key: Key) -> TraceContext {
        self.open.get(&key).map_or(TraceContext::NONE, |open| open.context)
    }

    pub(super) fn log_context(&self, key: Key) -> TraceContext {
        self.open.get(&key).map_or(TraceContext::NONE, |open| open.log_context)
    }

    /// Converts `at` to Unix seconds with the span's anchor.
    pub(super) fn wall_seconds(&self, key: Key, at: Time) -> Option<f64> {
        let wall = self.open.get(&key)?.anchor.wall(at);
        wall.duration_since(SystemTime::UNIX_EPOCH).ok().map(|since| since.as_secs_f64())
    }

    /// Adds an attribute. Set each key only once: a repeated key is exported twice.
    pub(super) fn set(&mut self, key: Key, attribute: KeyValue) {
        if let Some(open) = self.open.get_mut(&key) {
            open.content.set(&attribute, open.last);
            open.recorder.set(attribute);
        }
    }

    pub(super) fn rename(&mut self, key: Key, name: impl Into<String>) {
        if let Some(open) = self.open.get_mut(&key) {
            open.recorder.rename(name.into());
        }
    }

    pub(super) fn event(
        &mut self,
        key: Key,
        name: &'static str,
        at: Time,
        attributes: Vec<KeyValue>,
    ) {
        let Some(open) = self.open.get_mut(&key) else { return };
        let at = open.last.max(at);
        open.last = at;
        if open.content.events.len() >= EVENTS_MAX {
            open.events_dropped += 1;
            Drops::count(&self.drops.events);
            return;
        }
        let wall = open.anchor.wall(at);
        open.content.add(Event::new(name, wall, attributes.clone(), 0), at);
        open.recorder.event(name, wall, attributes);
    }

    /// Whether an event of this name needs a span of its own: `key` is exported already, or it is
    /// full and the event must not be dropped.
    pub(super) fn lacks_room(&self, key: Key, name: &str) -> bool {
        self.open.get(&key).is_some_and(|open| {
            matches!(open.recorder, Recorder::Released)
                || open.content.events.len() >= EVENTS_MAX && keys::changes_state(name)
        })
    }

    /// Sets an error status. Not for a lost election, which is a normal outcome.
    pub(super) fn fail(&mut self, key: Key, error: &'static str, description: String) {
        if let Some(open) = self.open.get_mut(&key) {
            open.recorder.set(keys::code(keys::ERROR_TYPE, error));
            open.recorder.fail(description);
        }
    }

    /// Ends the span. Its open children are ended early first.
    pub(super) fn end(&mut self, key: Key, at: Time) {
        self.end_children(key, at);
        self.carry_links(key);
        let Some(mut open) = self.open.remove(&key) else { return };
        let at = open.last.max(at).max(open.start + DURATION_MIN);
        if let Some(parent_span) = open.parent.and_then(|parent| self.open.get_mut(&parent)) {
            parent_span.last = parent_span.last.max(at);
        }
        if open.events_dropped > 0 {
            open.recorder.set(keys::count("raft.events.dropped", open.events_dropped));
        }
        if open.content.has_snapshot {
            open.recorder.set(keys::flag("raft.span.has_snapshot", true));
        }
        if let Some(deferred) = Deferred::take(key, &mut open) {
            return self.deferred.push(deferred.ended(at));
        }

        let at = open.anchor.wall(at);
        match open.recorder {
            Recorder::Memory(_) if open.parent.is_none() => self.forget_held(),
            Recorder::Memory(draft) => self.held.push((key, open.parent, draft.ended(at))),
            recorder => recorder.end(at),
        }
    }

    /// Ends the open children early, except those that outlive their parent.
    pub(super) fn end_children(&mut self, key: Key, at: Time) {
        let ends = |open: &OpenSpan| open.parent == Some(key) && !open.early_end.outlives_parent;
        let children: Vec<Key> =
            self.open.iter().filter(|(_, open)| ends(open)).map(|(key, _)| *key).collect();
        for child in children {
            self.end_early(child, at);
        }
    }

    /// Ends the span as its `EarlyEnd` says.
    pub(super) fn end_early(&mut self, key: Key, at: Time) {
        let Some(open) = self.open.get_mut(&key) else { return };
        let EarlyEnd { attributes, failure, at: ended, .. } = std::mem::take(&mut open.early_end);
        attributes.into_iter().for_each(|attribute| open.recorder.set(attribute));
        if let Some(failure) = failure {
            open.recorder.fail(failure);
        }
        self.end(key, ended.unwrap_or(at));
    }

    pub(super) fn set_early_end(&mut self, key: Key, early_end: EarlyEnd) {
        if let Some(open) = self.open.get_mut(&key) {
            open.content.set_early_end(&early_end, open.last);
            open.early_end = early_end;
        }
    }

    /// Abandons stale spans, so that a lost event cannot leak memory.
    pub(super) fn sweep(&mut self, now: Time) {
        let stale: Vec<Key> = self
            .open
            .iter()
            .filter(|(_, o)| now.since(o.last) > STALE_AFTER)
            .map(|(k, _)| *k)
            .collect();
        for key in stale {
            self.abandon(key);
        }
    }

    /// Ends the span early at its last activity, and marks it with `raft.span.abandoned`.
    fn abandon(&mut self, key: Key) {
        let last = self.open.get(&key).map_or(Time::ZERO, |open| open.last);
        self.set(key, keys::flag("raft.span.abandoned", true));
        self.end_early(key, last);
    }

    pub(super) fn end_all(&mut self, at: Time) {
        while let Some(key) = self.topmost() {
            self.end_early(key, at);
        }
    }

    /// Returns the oldest open span that has no open parent.
    fn topmost(&self) -> Option<Key> {
        let is_topmost = |open: &OpenSpan| open.parent.is_none_or(|parent| !self.is_open(parent));
        self.open.iter().find(|(_, open)| is_topmost(open)).map(|(key, _)| *key)
    }

    /// Ends each span at its last activity, for a node that vanished at an unknown time.
    pub(super) fn abandon_all(&mut self) {
        while let Some(key) = self.topmost() {
            self.abandon(key);
        }
    }
}

impl fmt::Debug for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tree")
            .field("source", &self.source)
            .field("open", &self.open.len())
            .finish_non_exhaustive()
    }
}

fn builder(mut plan: Plan, anchor: Anchor) -> SpanBuilder {
    plan.attributes.push(keys::seconds("raft.clock.monotonic", plan.at.since(Time::ZERO)));
    let link = |(relation, to)| {
        Link::new(span_context(to, true), vec![keys::code(keys::LINK_TYPE, relation)], 0)
    };
    SpanBuilder::from_name(plan.name)
        .with_kind(plan.kind)
        .with_start_time(anchor.wall(plan.at))
        .with_attributes(plan.attributes)
        .with_links(plan.links.into_iter().map(link).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The API without a provider gives a span the context of its parent: that of another node.
    #[test]
    fn an_unrecorded_span_has_no_context_of_its_own() {
        let clocks: Clocks = Arc::new(|| Anchor { wall: SystemTime::UNIX_EPOCH, at: Time::ZERO });
        let mut tree = Tree::new(Source::Nowhere, clocks, Arc::default());
        let plan = || Plan::new("raft.vote", SpanKind::Server, Time(1), Vec::new());
        let remote = TraceContext { trace_id: 1, span_id: 2, flags: 1 };
        let served = tree.serve(remote, plan());
        assert_eq!(tree.context(served), TraceContext::NONE);
        assert_eq!(tree.log_context(served), remote, "a log line may still name the caller");
        let child = tree.child(served, plan());
        assert_eq!((tree.context(child), tree.log_context(child)), (TraceContext::NONE, remote));
        tree.end(served, Time(2));
        assert!(!tree.is_open(served) && !tree.is_open(child));
    }
}
