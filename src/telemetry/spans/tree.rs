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
const STALE: Duration = Duration::from_secs(600);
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
    pub(super) cut: Cut,
}

/// How a span ends if what it waits for does not come.
#[derive(Debug, Clone, Default)]
pub(super) struct Cut {
    /// What it then says of itself.
    pub(super) attributes: Vec<KeyValue>,
    /// Makes it an error.
    pub(super) failure: Option<String>,
    /// When it ended, if that was before.
    pub(super) at: Option<Time>,
    /// Whether it goes on when the span above it ends.
    pub(super) outlasts: bool,
}

impl<const N: usize> From<[KeyValue; N]> for Cut {
    fn from(attributes: [KeyValue; N]) -> Cut {
        Cut { attributes: attributes.into(), ..Cut::default() }
    }
}

/// The open spans of one group.
pub(super) struct Tree {
    made_from: Source,
    source: Source,
    clocks: Clocks,
    drops: Arc<Drops>,
    open: BTreeMap<Key, Open>,
    next: u64,
    anchors: VecDeque<(u128, Anchor)>,
    /// What has ended of the trace that is held back, with its parent. There is one such at a time.
    held: Vec<(Key, Option<Key>, Draft)>,
    /// Whether the newest span that was started got a context. Without a provider none does.
    has_contexts: bool,
    /// The context that the provider gave the newest trace, unless that is a round of heartbeats.
    pub(super) newest_root: Option<TraceContext>,
}

struct Open {
    recorder: Recorder,
    /// What requests carry; none where nobody records, and not sampled while it is held back.
    context: TraceContext,
    /// What log lines name: the same, or the caller's where nobody records here. None while it is
    /// held back: they must not name what is never found.
    logged: TraceContext,
    tracer: Arc<BoxedTracer>,
    anchor: Anchor,
    start: Time,
    /// The latest moment that it must contain.
    last: Time,
    parent: Option<Key>,
    /// Those of a root, until there is a child to bear them.
    links: Links,
    cut: Cut,
    events: usize,
    events_dropped: u64,
}

impl Open {
    /// What nobody records.
    fn silent(
        at: Time,
        parent: Option<Key>,
        logged: TraceContext,
        tracer: Arc<BoxedTracer>,
        anchor: Anchor,
    ) -> Open {
        Open {
            recorder: Recorder::Nobody,
            context: TraceContext::NONE,
            logged,
            tracer,
            anchor,
            start: at,
            last: at,
            parent,
            links: Vec::new(),
            cut: Cut::default(),
            events: 0,
            events_dropped: 0,
        }
    }
}

impl Tree {
    pub(super) fn new(source: Source, clocks: Clocks, drops: Arc<Drops>) -> Self {
        Tree {
            made_from: source.clone(),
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
        Tree::new(self.made_from.clone(), Arc::clone(&self.clocks), Arc::clone(&self.drops))
    }

    /// Whether spans get a context, judged by the newest one.
    pub(super) fn has_contexts(&self) -> bool {
        self.has_contexts
    }

    /// Whether the provider is one of `telemetry::init`, which keeps every election and takes
    /// [chosen ids](crate::telemetry::ids).
    pub(super) fn takes_ids(&self) -> bool {
        self.has_contexts && matches!(self.made_from, Source::ByIdentity(_))
    }

    /// Finds the provider of that start of a node, where each has its own.
    pub(super) fn belong_to(&mut self, who: &Identity) {
        if let Source::ByIdentity(provider) = &self.made_from {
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
        self.pass_on(key, links)
    }

    fn pass_on(&mut self, root: Key, links: Links) -> Key {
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
    pub(super) fn mute(&mut self, at: Time) -> Key {
        Drops::count(&self.drops.elections);
        let tracer = Arc::new(BoxedTracer::new(Box::new(NoopTracer::new())));
        let anchor = Anchor { wall: SystemTime::UNIX_EPOCH, at: Time::ZERO };
        self.insert(Open::silent(at, None, TraceContext::NONE, tracer, anchor))
    }

    /// Opens the first span of a trace that is held back: it is exported from [`Tree::keep`] on, and
    /// forgotten if it ends before. Its requests tell their receivers that nobody records it.
    pub(super) fn hold(&mut self, mut plan: Plan) -> Key {
        mirror_links(&mut plan);
        let links = std::mem::take(&mut plan.links);
        let (tracer, anchor) = (self.source.tracer(), (self.clocks)());
        let key = self.draft(plan, None, rand::random(), tracer, anchor);
        self.pass_on(key, links)
    }

    fn draft(
        &mut self,
        plan: Plan,
        parent: Option<Key>,
        trace_id: u128,
        tracer: Arc<BoxedTracer>,
        anchor: Anchor,
    ) -> Key {
        let (at, cut) = (plan.at, plan.cut.clone());
        let recorder = Recorder::Memory(Draft::new(builder(plan, anchor)));
        let context = TraceContext { trace_id, span_id: rand::random(), flags: 0 };
        self.has_contexts = true;
        let silent = Open::silent(at, parent, TraceContext::NONE, tracer, anchor);
        self.insert(Open { recorder, context, cut, ..silent })
    }

    /// Whether the trace of that span is held back.
    pub(super) fn is_held(&self, key: Key) -> bool {
        self.open.get(&key).is_some_and(|open| matches!(open.recorder, Recorder::Memory(_)))
    }

    /// Exports the trace that is held back, from its start; what follows is recorded as ever.
    pub(super) fn keep(&mut self) {
        let mut held = std::mem::take(&mut self.held);
        for (key, open) in &mut self.open {
            match std::mem::replace(&mut open.recorder, Recorder::Nobody) {
                Recorder::Memory(draft) => held.push((*key, open.parent, draft)),
                other => open.recorder = other,
            }
        }
        held.sort_by_key(|(key, ..)| *key);
        let tracer = self.source.tracer();
        let mut contexts: BTreeMap<Key, TraceContext> = BTreeMap::new();
        for (key, parent, draft) in held {
            let above = parent.and_then(|parent| contexts.get(&parent).copied());
            let (recorder, context) = draft.export(&tracer, above.unwrap_or_default());
            contexts.insert(key, context);
            let Some(open) = self.open.get_mut(&key) else { continue };
            (open.recorder, open.context, open.logged) = (recorder, context, context);
            open.tracer = Arc::clone(&tracer);
            let anchor = open.anchor;
            if context.is_valid() {
                self.remember(context.trace_id, anchor);
            }
        }
    }

    /// Forgets the trace that is held back.
    fn forget_held(&mut self) {
        Drops::count(&self.drops.elections);
        self.held.clear();
        for open in self.open.values_mut() {
            if matches!(open.recorder, Recorder::Memory(_)) {
                open.recorder = Recorder::Nobody;
            }
        }
    }

    /// Whether spans of that trace were recorded here lately.
    pub(super) fn knows(&self, context: TraceContext) -> bool {
        context.is_valid() && self.anchors.iter().any(|(trace, _)| *trace == context.trace_id)
    }

    /// Opens a span below another; a root where that one has ended.
    pub(super) fn child(&mut self, parent: Key, mut plan: Plan) -> Key {
        let Some(above) = self.open.get_mut(&parent) else { return self.root(plan) };
        above.last = above.last.max(plan.at);
        mirror_links(&mut plan);
        plan.links.append(&mut above.links);
        let (tracer, anchor) = (Arc::clone(&above.tracer), above.anchor);
        let (context, logged) = (above.context, above.logged);
        match above.recorder {
            Recorder::Provider(_) => self.start(plan, Some(parent), context, tracer, anchor),
            Recorder::Memory(_) => self.draft(plan, Some(parent), context.trace_id, tracer, anchor),
            Recorder::Nobody => {
                self.insert(Open::silent(plan.at, Some(parent), logged, tracer, anchor))
            }
        }
    }

    fn start(
        &mut self,
        plan: Plan,
        parent: Option<Key>,
        above: TraceContext,
        tracer: Arc<BoxedTracer>,
        anchor: Anchor,
    ) -> Key {
        let (at, cut) = (plan.at, plan.cut.clone());
        let builder = builder(plan, anchor);
        let (recorder, context) = recorder::start(&tracer, builder, above, parent.is_none());
        self.has_contexts = context.is_valid();
        if context.is_valid() {
            self.remember(context.trace_id, anchor);
        }
        let logged = if context.is_valid() { context } else { above };
        let silent = Open::silent(at, parent, logged, tracer, anchor);
        self.insert(Open { recorder, context, cut, ..silent })
    }

    fn insert(&mut self, open: Open) -> Key {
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

    fn remember(&mut self, trace: u128, anchor: Anchor) {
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
    pub(super) fn logged(&self, key: Key) -> TraceContext {
        self.open.get(&key).map_or(TraceContext::NONE, |open| open.logged)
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
        let bearer = match self.open.values_mut().find(|open| open.parent == Some(key)) {
            Some(child) if is_root => Some(child),
            _ => self.open.get_mut(&key),
        };
        let Some(bearer) = bearer else { return };
        if bearer.parent.is_none() {
            bearer.links.push((relation, to));
        } else {
            bearer.recorder.link(to, vec![keys::code(keys::LINK_TYPE, relation)]);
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
        if let Some(above) = open.parent.and_then(|parent| self.open.get_mut(&parent)) {
            above.last = above.last.max(at);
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
        let ends = |open: &Open| open.parent == Some(key) && !open.cut.outlasts;
        let below: Vec<Key> =
            self.open.iter().filter(|(_, open)| ends(open)).map(|(key, _)| *key).collect();
        for child in below {
            self.cut(child, at);
        }
    }

    /// Ends the span before what it waited for has come, and lets it say so.
    pub(super) fn cut(&mut self, key: Key, at: Time) {
        let Some(open) = self.open.get_mut(&key) else { return };
        let Cut { attributes, failure, at: ended, .. } = std::mem::take(&mut open.cut);
        attributes.into_iter().for_each(|attribute| open.recorder.set(attribute));
        if let Some(failure) = failure {
            open.recorder.fail(failure);
        }
        self.end(key, ended.unwrap_or(at));
    }

    /// Changes how the span ends if what it waits for does not come.
    pub(super) fn set_cut(&mut self, key: Key, cut: Cut) {
        if let Some(open) = self.open.get_mut(&key) {
            open.cut = cut;
        }
    }

    /// Gives up what had no news for long: something was lost, and memory is not.
    pub(super) fn sweep(&mut self, now: Time) {
        let stale: Vec<Key> =
            self.open.iter().filter(|(_, o)| now.since(o.last) > STALE).map(|(k, _)| *k).collect();
        for key in stale {
            self.abandon(key);
        }
    }

    fn abandon(&mut self, key: Key) {
        let last = self.open.get(&key).map_or(Time::ZERO, |open| open.last);
        self.set(key, keys::flag("raft.span.abandoned", true));
        self.cut(key, last);
    }

    /// Ends everything: the node has left.
    pub(super) fn end_all(&mut self, at: Time) {
        while let Some(key) = self.topmost() {
            self.cut(key, at);
        }
    }

    /// A span that is below no open one.
    fn topmost(&self) -> Option<Key> {
        let is_topmost = |open: &Open| open.parent.is_none_or(|above| !self.is_open(above));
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
    fn a_span_that_nobody_records_has_no_context_of_its_own() {
        let clocks: Clocks = Arc::new(|| Anchor { wall: SystemTime::UNIX_EPOCH, at: Time::ZERO });
        let mut tree = Tree::new(Source::Nowhere, clocks, Arc::default());
        let plan = || Plan {
            name: "raft.vote",
            kind: SpanKind::Server,
            at: Time(1),
            attributes: Vec::new(),
            links: Vec::new(),
            cut: Cut::default(),
        };
        let remote = TraceContext { trace_id: 1, span_id: 2, flags: 1 };
        let served = tree.serve(remote, plan());
        assert_eq!(tree.context(served), TraceContext::NONE);
        assert_eq!(tree.logged(served), remote, "a log line may still name the caller");
        let below = tree.child(served, plan());
        assert_eq!((tree.context(below), tree.logged(below)), (TraceContext::NONE, remote));
        tree.end(served, Time(2));
        assert!(!tree.is_open(served) && !tree.is_open(below));
    }
}
