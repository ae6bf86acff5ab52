//! Gives each span of a *work* (one run of the leader's work, or one attempt of a job) a *stamp*:
//! attributes that name the election, the node and the job. A stamp on the root alone would not do,
//! because a killed process never exports the spans that are still open.
//!
//! `ElectionSampler` calls `sample`, but cannot add a link or learn a span's id. So the processor
//! in `provider.rs` calls `start_span` and `end_span` for the rest. A span belongs to a work if
//!
//! - it was created or started while that work was polled (`stamp/polls.rs`), or
//! - its parent or the current span belongs to the work. Their OpenTelemetry context has the stamp
//!   (`stamp/work.rs`), or else they are in [`DETACHED`].

mod polls;
mod work;

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};

use opentelemetry::trace::{Link, Span as _, SpanId, TraceContextExt};
use opentelemetry::{Context, KeyValue, Value};
use opentelemetry_sdk::trace::{Span, SpanData};
use tokio_util::sync::CancellationToken;

use crate::host::sync::{Arc, Mutex, MutexGuard};

pub(crate) use work::StampedWork;
#[cfg(feature = "otlp")]
pub(super) use work::{WORK_TARGET, is_log_span};

/// The stamps of open spans whose children cannot inherit one through the context, such as a span
/// created with `parent: None`. The last byte of the span id selects the shard.
static DETACHED: [Mutex<Shard>; 256] = [const { Mutex::new(Vec::new()) }; 256];

type Shard = Vec<(SpanId, Arc<Stamp>)>;

// The SDK calls the processor right after the sampler, on the same thread.
thread_local!(static SAMPLED: Cell<Option<Sampled>> = const { Cell::new(None) });

/// The sampler's finding on the span that is starting.
enum Sampled {
    Stamped {
        stamp: Arc<Stamp>,
        needs_link: bool,
    },
    /// A root that starts outside any work, with the `thread.id` of the thread that created it.
    CreatedOn(i64),
}

struct Stamp {
    /// The election id comes first.
    attributes: Vec<KeyValue>,
    /// For spans without a parent in this process: the link, and the attribute that repeats it.
    link: Option<(Link, KeyValue)>,
    has_returned: AtomicBool,
    leadership_end: CancellationToken,
}

/// Returns the attributes to add to a span that starts with `existing`; `None` outside any work.
pub(super) fn sample(parent: &Context, existing: &[KeyValue]) -> Option<Vec<KeyValue>> {
    let is_root = local_span(parent).is_none();
    let stamp = polls::current().or_else(|| Stamp::of(parent));
    let Some(stamp) = stamp.or_else(|| Context::map_current(Stamp::of)) else {
        let thread = existing.iter().find(|pair| is_root && pair.key.as_str() == "thread.id");
        replace_sampled(match thread.map(|pair| &pair.value) {
            Some(Value::I64(thread)) => Some(Sampled::CreatedOn(*thread)),
            _ => None,
        });
        return None;
    };

    let (missing, needs_link) = stamp.missing(existing, is_root);
    replace_sampled(Some(Sampled::Stamped { stamp, needs_link }));
    Some(missing)
}

/// Tells the processor that the starting span is one of hustings' own, which gets no stamp.
pub(super) fn skip() {
    replace_sampled(None);
}

pub(super) fn start_span(span: &mut Span, parent: &Context) {
    let stamped = match replace_sampled(None) {
        Some(Sampled::Stamped { stamp, needs_link }) => Some((stamp, needs_link)),
        Some(Sampled::CreatedOn(thread)) => stamp_moved_root(span, thread),
        None => None,
    };
    let Some((stamp, needs_link)) = stamped else { return };

    if needs_link && let Some((link, _)) = &stamp.link {
        span.add_link(link.span_context.clone(), link.attributes.clone());
    }
    if !parent.get().is_some_and(|inherited| Arc::ptr_eq(inherited, &stamp)) {
        let id = span.span_context().span_id();
        shard(id).push((id, stamp));
    }
}

pub(super) fn end_span(span: &mut SpanData) {
    let id = span.span_context.span_id();
    shard(id).retain(|(open, _)| *open != id);

    // Remove the duplicates that `Leadership::link` adds to a span that is already stamped.
    if span.attributes.iter().filter(|pair| pair.key.as_str() == "raft.fence").count() > 1 {
        for pair in std::mem::take(&mut span.attributes) {
            span.attributes.retain(|earlier| earlier.key != pair.key);
            span.attributes.push(pair);
        }
        span.links.links.dedup_by_key(|link| link.span_context.span_id());
    }
}

impl Stamp {
    fn of(context: &Context) -> Option<Arc<Stamp>> {
        let inherited = context.get::<Arc<Stamp>>().filter(|stamp| stamp.is_current());
        if inherited.is_some() {
            return inherited.cloned();
        }

        let id = local_span(context)?;
        let open = shard(id);
        let (_, stamp) = open.iter().find(|(open, _)| *open == id)?;
        stamp.is_current().then(|| Arc::clone(stamp))
    }

    /// Whether new spans still get this stamp: until the work has returned and the leadership has
    /// ended. Dropped work never returns, so its leftover threads keep the stamp.
    fn is_current(&self) -> bool {
        !self.has_returned.load(Ordering::Relaxed) || !self.leadership_end.is_cancelled()
    }

    /// Returns the attributes that `existing` lacks, and whether the span also lacks the link.
    /// Only a root gets the link and its `mirror`, an attribute that holds the link's trace id.
    fn missing(&self, existing: &[KeyValue], is_root: bool) -> (Vec<KeyValue>, bool) {
        let mirror = self.link.as_ref().filter(|_| is_root).map(|(_, mirror)| mirror);
        let all = self.attributes.iter().chain(mirror);
        let election = &self.attributes[0];
        let is_missing = |own: &&KeyValue| existing.iter().all(|pair| pair.key != own.key);

        match existing.iter().find(|pair| pair.key.as_str() == "raft.election.id") {
            None if !is_root => (self.attributes.clone(), false),
            None => (all.cloned().collect(), true),
            Some(named) if named.value.as_str() == election.value.as_str() => {
                (all.filter(is_missing).cloned().collect(), mirror.as_ref().is_some_and(is_missing))
            }
            // The application has linked the span to another election.
            Some(_) => (Vec::new(), false),
        }
    }
}

/// Stamps a root that a work created and then moved to another task, where it starts only now.
fn stamp_moved_root(span: &mut Span, thread: i64) -> Option<(Arc<Stamp>, bool)> {
    // Reading the start time copies the whole span, so first rule out threads that polled no work.
    if !polls::has_polled_work(thread) {
        return None;
    }
    let data = span.exported_data()?;
    let stamp = polls::at(thread, data.start_time)?;

    let (missing, needs_link) = stamp.missing(&data.attributes, true);
    span.set_attributes(missing);
    Some((stamp, needs_link))
}

fn replace_sampled(sampled: Option<Sampled>) -> Option<Sampled> {
    SAMPLED.try_with(|cell| cell.replace(sampled)).ok().flatten()
}

fn local_span(context: &Context) -> Option<SpanId> {
    let span = context.span();
    let ids = span.span_context();
    (ids.is_valid() && !ids.is_remote()).then(|| ids.span_id())
}

fn shard(id: SpanId) -> MutexGuard<'static, Shard> {
    DETACHED[usize::from(id.to_bytes()[7])].lock()
}
