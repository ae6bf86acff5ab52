//! The spans that are open: who is whose child, and when they end.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use opentelemetry::KeyValue;
use opentelemetry::global::BoxedTracer;
use opentelemetry::trace::noop::NoopTracer;
use opentelemetry::trace::{Link, SpanBuilder, SpanKind};

use super::recorder::{self, Draft, Recorder};
use super::source::Source;
use crate::clock::Anchor;
use crate::message::Identity;
use crate::telemetry::context::span_context;
use crate::telemetry::keys;
use crate::telemetry::metrics::Drops;
use crate::types::{Time, TraceContext};

/// More events than these on one span are counted, not kept: an SDK keeps 128 and loses the rest in
/// silence.
const EVENTS_MAX: usize = 60;
/// More open spans than these, and the oldest end: memory is bounded whatever happens.
const OPEN_MAX: usize = 1024;
/// A span without any news for so long is given up.
const STALE_AFTER: Duration = Duration::from_secs(600);
/// How many traces keep their anchor, so that all spans of one trace are placed by one reading of
/// the clocks.
const ANCHORS_MAX: usize = 16;

/// Where anchors come from.
pub(super) type Clocks = Arc<dyn Fn() -> Anchor + Send + Sync>;

/// Names an open span. A key whose span has ended does nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key(u64);

type Links = Vec<(&'static str, TraceContext)>;

/// A span to be.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) name: &'static str,
    pub(super) kind: SpanKind,
    pub(super) at: Time,
    pub(super) attributes: Vec<KeyValue>,
    pub(super) links: Links,
    pub(super) early_end: EarlyEnd,
}

/// How a span ends if what it waits for does not come.
#[derive(Debug, Clone, Default)]
pub(super) struct EarlyEnd {
    /// What it then says of itself.
    pub(super) attributes: Vec<KeyValue>,
    /// Makes it an error.
    pub(super) failure: Option<String>,
    /// When it ended, if that was before.
    pub(super) at: Option<Time>,
    /// Whether it goes on when the span above it ends.
    pub(super) outlives_parent: bool,
}

impl<const N: usize> From<[KeyValue; N]> for EarlyEnd {
    fn from(attributes: [KeyValue; N]) -> EarlyEnd {
        EarlyEnd { attributes: attributes.into(), ..EarlyEnd::default() }
    }
}

/// The open spans of one group.
pub(super) struct Tree {
    configured: Source,
    source: Source,
    clocks: Clocks,
    drops: Arc<Drops>,
    open: BTreeMap<Key, OpenSpan>,
    next: u64,
    anchors: VecDeque<(u128, Anchor)>,
    /// What has ended of the trace that is held back, with its parent. There is one such at a time.
    held: Vec<(Key, Option<Key>, Draft)>,
    /// Whether the newest span that was started got a context. Without a provider none does.
    has_contexts: bool,
    /// The context that the provider gave the newest trace, unless that is a round of heartbeats.
    pub(super) newest_root: Option<TraceContext>,
}

struct OpenSpan {
    recorder: Recorder,
    /// What requests carry; none where nobody records, and not sampled while it is held back.
    context: TraceContext,
    /// What log lines name: the same, or the caller's where nobody records here. None while it is
    /// held back: they must not name what is never found.
    log_context: TraceContext,
    tracer: Arc<BoxedTracer>,
    anchor: Anchor,
    start: Time,
    /// The latest moment that it must contain.
    last: Time,
    parent: Option<Key>,
    /// Those of a root, until there is a child to bear them.
    links: Links,
    early_end: EarlyEnd,
    events: usize,
    events_dropped: u64,
}

impl OpenSpan {
    /// What nobody records.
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
            links: Vec::new(),
            early_end: EarlyEnd::default(),
            events: 0,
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
            has_contexts: true,
            newest_root: None,
        }
    }

    /// An empty one of the same making.
    pub(super) fn renewed(&self) -> Tree {
        Tree::new(self.configured.clone(), Arc::clone(&self.clocks), Arc::clone(&self.drops))
    }

    /// Whether spans get a context, judged by the newest one.
    pub(super) fn has_contexts(&self) -> bool {
        self.has_contexts
    }

    /// Whether the provider is one of `telemetry::init`, which keeps every election and takes
    /// [chosen ids](crate::telemetry::ids).
    pub(super) fn accepts_reserved_ids(&self) -> bool {
        self.has_contexts && matches!(self.configured, Source::ByIdentity(_))
    }

    /// Finds the provider of that start of a node, where each has its own.
    pub(super) fn select_provider(&mut self, who: &Identity) {
        if let Source::ByIdentity(provider) = &self.configured {
            self.source = provider(who).map_or(Source::Nowhere, Source::Given);
        }
    }

    /// Opens the first span of a trace.
    ///
    /// Its first child bears its links, and it says itself where they lead: a viewer takes a root
    /// whose only reference is a link for the rest of a trace that was lost.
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
            open.links = links;
        }
        root
    }

    /// Opens a span whose parent is on another node. Without a valid context it is a root that says
    /// so.
    pub(super) fn serve(&mut self, remote: TraceContext, mut plan: Plan) -> Key {
        if !remote.is_valid() {
            plan.attributes.push(keys::code("raft.trace.context", "absent"));
            return self.root(plan);
        }
        mirror_links(&mut plan);
        let known = self
            .anchors
            .iter()
            .find(|(trace, _)| *trace == remote.trace_id)
            .map(|(_, anchor)| *anchor);
        let anchor = known.unwrap_or_else(|| (self.clocks)());
        let tracer = self.source.tracer();
        self.start(plan, None, remote, tracer, anchor)
    }

    /// Opens what stands for a trace that is left out: nothing below it is recorded.
    pub(super) fn suppress(&mut self, at: Time) -> Key {
        Drops::count(&self.drops.elections);
        let tracer = Arc::new(BoxedTracer::new(Box::new(NoopTracer::new())));
        let anchor = Anchor { wall: SystemTime::UNIX_EPOCH, at: Time::ZERO };
        self.insert(OpenSpan::unrecorded(at, None, TraceContext::NONE, tracer, anchor))
    }

    /// Opens the first span of a trace that is held back: it is exported from [`Tree::keep`] on, and
    /// forgotten if it ends before. Its requests tell their receivers that nobody records it.
    pub(super) fn hold(&mut self, mut plan: Plan) -> Key {
        mirror_links(&mut plan);
        let links = std::mem::take(&mut plan.links);
        let (tracer, anchor) = (self.source.tracer(), (self.clocks)());
        let key = self.draft(plan, None, rand::random(), tracer, anchor);
        self.defer_links(key, links)
    }

    fn draft(
        &mut self,
        plan: Plan,
        parent: Option<Key>,
        trace_id: u128,
        tracer: Arc<BoxedTracer>,
        anchor: Anchor,
    ) -> Key {
        let (at, early_end) = (plan.at, plan.early_end.clone());
        let recorder = Recorder::Memory(Draft::new(builder(plan, anchor)));
        let context = TraceContext { trace_id, span_id: rand::random(), flags: 0 };
        self.has_contexts = true;
        let unrecorded = OpenSpan::unrecorded(at, parent, TraceContext::NONE, tracer, anchor);
        self.insert(OpenSpan { recorder, context, early_end, ..unrecorded })
    }

    /// Whether the trace of that span is held back.
    pub(super) fn is_held(&self, key: Key) -> bool {
        self.open.get(&key).is_some_and(|open| matches!(open.recorder, Recorder::Memory(_)))
    }

    /// Exports the trace that is held back, from its start; what follows is recorded as ever.
    pub(super) fn export_held(&mut self) {
        let mut held = std::mem::take(&mut self.held);
        for (key, open) in &mut self.open {
            match std::mem::replace(&mut open.recorder, Recorder::Noop) {
                Recorder::Memory(draft) => held.push((*key, open.parent, draft)),
                other => open.recorder = other,
            }
        }
        held.sort_by_key(|(key, ..)| *key);
        let tracer = self.source.tracer();
        let mut contexts: BTreeMap<Key, TraceContext> = BTreeMap::new();
        for (key, parent, draft) in held {
            let parent_span = parent.and_then(|parent| contexts.get(&parent).copied());
            let (recorder, context) = draft.export(&tracer, parent_span.unwrap_or_default());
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

    /// Forgets the trace that is held back.
    fn forget_held(&mut self) {
        Drops::count(&self.drops.elections);
        self.held.clear();
        for open in self.open.values_mut() {
            if matches!(open.recorder, Recorder::Memory(_)) {
                open.recorder = Recorder::Noop;
            }
        }
    }

    /// Whether spans of that trace were recorded here lately.
    pub(super) fn is_recent_trace(&self, context: TraceContext) -> bool {
        context.is_valid() && self.anchors.iter().any(|(trace, _)| *trace == context.trace_id)
    }

    /// Opens a span below another; a root where that one has ended.
    pub(super) fn child(&mut self, parent: Key, mut plan: Plan) -> Key {
        let Some(parent_span) = self.open.get_mut(&parent) else { return self.root(plan) };
        parent_span.last = parent_span.last.max(plan.at);
        mirror_links(&mut plan);
        plan.links.append(&mut parent_span.links);
        let (tracer, anchor) = (Arc::clone(&parent_span.tracer), parent_span.anchor);
        let (context, log_context) = (parent_span.context, parent_span.log_context);
        match parent_span.recorder {
            Recorder::Provider(_) => self.start(plan, Some(parent), context, tracer, anchor),
            Recorder::Memory(_) => self.draft(plan, Some(parent), context.trace_id, tracer, anchor),
            Recorder::Noop => self.insert(OpenSpan::unrecorded(
                plan.at,
                Some(parent),
                log_context,
                tracer,
                anchor,
            )),
        }
    }

    fn start(
        &mut self,
        plan: Plan,
        parent: Option<Key>,
        parent_span: TraceContext,
        tracer: Arc<BoxedTracer>,
        anchor: Anchor,
    ) -> Key {
        let (at, early_end) = (plan.at, plan.early_end.clone());
        let builder = builder(plan, anchor);
        let (recorder, context) = recorder::start(&tracer, builder, parent_span, parent.is_none());
        self.has_contexts = context.is_valid();
        if context.is_valid() {
            self.remember_anchor(context.trace_id, anchor);
        }
        let log_context = if context.is_valid() { context } else { parent_span };
        let unrecorded = OpenSpan::unrecorded(at, parent, log_context, tracer, anchor);
        self.insert(OpenSpan { recorder, context, early_end, ..unrecorded })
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

    fn remember_anchor(&mut self, trace: u128, anchor: Anchor) {
        if self.anchors.iter().any(|(known, _)| *known == trace) {
            return;
        }
        if self.anchors.len() >= ANCHORS_MAX {
            self.anchors.pop_front();
        }
        self.anchors.push_back((trace, anchor));
    }

    /// Whether the span is open.
    pub(super) fn is_open(&self, key: Key) -> bool {
        self.open.contains_key(&key)
    }

    /// Whether anything is open below the span.
    pub(super) fn has_children(&self, key: Key) -> bool {
        self.open.values().any(|open| open.parent == Some(key))
    }

    /// The context that a request below this span carries; none where nobody records.
    pub(super) fn context(&self, key: Key) -> TraceContext {
        self.open.get(&key).map_or(TraceContext::NONE, |open| open.context)
    }

    /// The context that a log line names.
    pub(super) fn log_context(&self, key: Key) -> TraceContext {
        self.open.get(&key).map_or(TraceContext::NONE, |open| open.log_context)
    }

    /// A point in time as the span's anchor places it, in seconds since 1970.
    pub(super) fn wall_seconds(&self, key: Key, at: Time) -> Option<f64> {
        let wall = self.open.get(&key)?.anchor.wall(at);
        wall.duration_since(SystemTime::UNIX_EPOCH).ok().map(|since| since.as_secs_f64())
    }

    /// Adds an attribute. Each may be set once only: twice is exported twice.
    pub(super) fn set(&mut self, key: Key, attribute: KeyValue) {
        if let Some(open) = self.open.get_mut(&key) {
            open.recorder.set(attribute);
        }
    }

    /// Gives the span a name that says what became of it.
    pub(super) fn rename(&mut self, key: Key, name: impl Into<String>) {
        if let Some(open) = self.open.get_mut(&key) {
            open.recorder.rename(name.into());
        }
    }

    /// Adds an event.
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
        if open.events >= EVENTS_MAX {
            open.events_dropped += 1;
            Drops::count(&self.drops.events);
            return;
        }
        open.events += 1;
        open.recorder.event(name, open.anchor.wall(at), attributes);
    }

    /// Adds a link to a span that is open. That of a root sits on a child, as in [`Tree::root`].
    pub(super) fn link(&mut self, key: Key, relation: &'static str, to: TraceContext) {
        let Some(open) = self.open.get_mut(&key).filter(|_| to.is_valid()) else { return };
        open.recorder.set(mirror(relation, to));
        let is_root = open.parent.is_none();
        let holder = match self.open.values_mut().find(|open| open.parent == Some(key)) {
            Some(child) if is_root => Some(child),
            _ => self.open.get_mut(&key),
        };
        let Some(holder) = holder else { return };
        if holder.parent.is_none() {
            holder.links.push((relation, to));
        } else {
            holder.recorder.link(to, vec![keys::code(keys::LINK_TYPE, relation)]);
        }
    }

    /// Marks the span as failed. For calls and writes only: a lost election is an outcome.
    pub(super) fn fail(&mut self, key: Key, error: &'static str, description: String) {
        if let Some(open) = self.open.get_mut(&key) {
            open.recorder.set(keys::code(keys::ERROR_TYPE, error));
            open.recorder.fail(description);
        }
    }

    /// Ends the span, and first its children: what is still open then says so, and stretches
    /// nothing.
    pub(super) fn end(&mut self, key: Key, at: Time) {
        self.end_children(key, at);
        let Some(mut open) = self.open.remove(&key) else { return };
        // What took no time at all on the node's clock still lasts a nanosecond: Jaeger calls it a
        // negative duration, and warns, otherwise.
        let at = open.last.max(at).max(open.start + Duration::from_nanos(1));
        if let Some(parent_span) = open.parent.and_then(|parent| self.open.get_mut(&parent)) {
            parent_span.last = parent_span.last.max(at);
        }
        if open.events_dropped > 0 {
            open.recorder.set(keys::count("raft.events.dropped", open.events_dropped));
        }
        let at = open.anchor.wall(at);
        match open.recorder {
            Recorder::Memory(_) if open.parent.is_none() => self.forget_held(),
            Recorder::Memory(draft) => self.held.push((key, open.parent, draft.ended(at))),
            recorder => recorder.end(at),
        }
    }

    /// Ends what is open below the span.
    pub(super) fn end_children(&mut self, key: Key, at: Time) {
        let ends = |open: &OpenSpan| open.parent == Some(key) && !open.early_end.outlives_parent;
        let children: Vec<Key> =
            self.open.iter().filter(|(_, open)| ends(open)).map(|(key, _)| *key).collect();
        for child in children {
            self.end_early(child, at);
        }
    }

    /// Ends the span before what it waited for has come, and lets it say so.
    pub(super) fn end_early(&mut self, key: Key, at: Time) {
        let Some(open) = self.open.get_mut(&key) else { return };
        let EarlyEnd { attributes, failure, at: ended, .. } = std::mem::take(&mut open.early_end);
        attributes.into_iter().for_each(|attribute| open.recorder.set(attribute));
        if let Some(failure) = failure {
            open.recorder.fail(failure);
        }
        self.end(key, ended.unwrap_or(at));
    }

    /// Changes how the span ends if what it waits for does not come.
    pub(super) fn set_early_end(&mut self, key: Key, early_end: EarlyEnd) {
        if let Some(open) = self.open.get_mut(&key) {
            open.early_end = early_end;
        }
    }

    /// Gives up what had no news for long: something was lost, and memory is not.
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

    fn abandon(&mut self, key: Key) {
        let last = self.open.get(&key).map_or(Time::ZERO, |open| open.last);
        self.set(key, keys::flag("raft.span.abandoned", true));
        self.end_early(key, last);
    }

    /// Ends everything: the node has left.
    pub(super) fn end_all(&mut self, at: Time) {
        while let Some(key) = self.topmost() {
            self.end_early(key, at);
        }
    }

    /// A span that is below no open one.
    fn topmost(&self) -> Option<Key> {
        let is_topmost =
            |open: &OpenSpan| open.parent.is_none_or(|parent_span| !self.is_open(parent_span));
        self.open.iter().find(|(_, open)| is_topmost(open)).map(|(key, _)| *key)
    }

    /// Ends everything at its last news: the node is gone, nobody knows when.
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

/// Lets the span say where its links lead.
fn mirror_links(plan: &mut Plan) {
    plan.attributes.extend(plan.links.iter().map(|(relation, to)| mirror(relation, *to)));
}

/// The span that the plan describes.
fn builder(plan: Plan, anchor: Anchor) -> SpanBuilder {
    let link = |(relation, to)| {
        Link::new(span_context(to, true), vec![keys::code(keys::LINK_TYPE, relation)], 0)
    };
    SpanBuilder::from_name(plan.name)
        .with_kind(plan.kind)
        .with_start_time(anchor.wall(plan.at))
        .with_attributes(plan.attributes)
        .with_links(plan.links.into_iter().map(link).collect())
}

/// A link once more, as an attribute.
fn mirror(relation: &'static str, to: TraceContext) -> KeyValue {
    KeyValue::new(keys::mirror(relation), format!("{:032x}", to.trace_id))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The API without a provider gives a span the context of its parent: that of another node.
    #[test]
    fn an_unrecorded_span_has_no_context_of_its_own() {
        let clocks: Clocks = Arc::new(|| Anchor { wall: SystemTime::UNIX_EPOCH, at: Time::ZERO });
        let mut tree = Tree::new(Source::Nowhere, clocks, Arc::default());
        let plan = || Plan {
            name: "raft.vote",
            kind: SpanKind::Server,
            at: Time(1),
            attributes: Vec::new(),
            links: Vec::new(),
            early_end: EarlyEnd::default(),
        };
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
