//! Keeps the parents and links of all spans, including those that are no agent's operation (`Act`).
//! `attribution.rs` derives each act's election, leader and job from them.

mod attribution;

use std::collections::{HashMap, HashSet};
use std::iter::successors;
use std::ops::Range;

use super::DEPTH_MAX;
use super::act::SpanKey;
use super::bounded::Period;
use super::spool::{Ids, Spool};
use crate::name::{Name, Names};
use crate::span::{self, Span};
use crate::value::Fields;

/// The most spans in the traces that have acts. They take about 250 MB.
const SPANS_MAX: usize = 5 << 20;
/// A span farther from the window than this is no ancestor of one inside, unless it names a
/// leadership. A task may wait for days between its steps.
const DISTANCE_MAX: u64 = 7 * 86_400 * 1_000_000_000;

/// The leadership that a span names.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Authority {
    election: Option<Name>,
    leader: Option<Name>,
    job: Option<Name>,
}

/// The properties of a span other than its ids. Many spans have the same.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Class {
    authority: Authority,
    /// Whether it receives a request or a message, so that its parent is in another process.
    is_receiver: bool,
    /// Whether it is the topmost span of a client's job. Its parent is a span of the member.
    is_below_member: bool,
}

#[derive(Debug)]
struct Entry {
    key: SpanKey,
    parent: u64,
    /// The parent's position among the sorted spans of the trace, or `u32::MAX` without one.
    above: u32,
    /// An index into `classes`.
    class: u32,
}

#[derive(Debug, Default)]
pub(super) struct Ancestry {
    /// All spans, until `load` selects those that matter.
    spool: Spool,
    classes: Vec<Class>,
    class_indexes: HashMap<Class, u32>,
    spans: Vec<Entry>,
    /// The positions of each trace's spans, once they are sorted.
    traces: Vec<(u128, Range<usize>)>,
    /// The links of the spans that name no election.
    links: HashMap<SpanKey, Vec<SpanKey>>,
    /// Whether the input has any span of a member (`raft.*`).
    has_members: bool,
    /// Whether a span that may matter was dropped at a limit.
    pub(super) is_incomplete: bool,
}

impl Ancestry {
    pub(super) fn add(
        &mut self,
        span: &Span<'_>,
        fields: &Fields<'_>,
        names: &mut Names,
        window: Period,
    ) {
        let text = |key| span.attributes.text(key).filter(|text| !text.is_empty());
        let election = text("raft.election.id").or_else(|| {
            span::links(fields).find_map(|link| link.attributes.text("raft.election.id"))
        });

        // Jaeger's older API drops the attributes of links, so their targets are needed.
        let mut links = Vec::new();
        if election.is_none() {
            links.extend(span::links(fields).map(|to| SpanKey { trace: to.trace, id: to.id }));
        }

        let authority = Authority {
            election: election.map(|id| names.get(id)),
            leader: text("raft.node.id").map(|leader| names.get(leader)),
            job: text("raft.job.name").map(|job| names.get(job)),
        };

        self.has_members |= span.name.starts_with("raft.");
        if window.distance(Period { from: span.start, to: span.end }) > DISTANCE_MAX
            && authority == Authority::default()
        {
            return;
        }

        let class = self.index_of(Class {
            is_receiver: span.is_server || text("messaging.system").is_some(),
            is_below_member: authority.job.is_some() && text("raft.link.authorized_by").is_some(),
            authority,
        });
        let key = SpanKey { trace: span.trace, id: span.id };
        self.spool.add(&Ids { key, parent: span.parent, class, links });
    }

    fn index_of(&mut self, class: Class) -> u32 {
        *self.class_indexes.entry(class).or_insert_with_key(|class| {
            self.classes.push(class.clone());
            self.classes.len() as u32 - 1
        })
    }

    /// Loads the spans of `traces`, and of the traces that they link to. Call this after the last
    /// span is added, and before any query.
    pub(super) fn load(&mut self, traces: &HashSet<u128>) {
        let spool = std::mem::take(&mut self.spool);
        self.load_from(&spool, traces);

        let targets = self.links.values().flatten().map(|target| target.trace);
        let targets = targets.filter(|trace| !traces.contains(trace)).collect();
        self.load_from(&spool, &targets);
        self.sort();
    }

    fn load_from(&mut self, spool: &Spool, traces: &HashSet<u128>) {
        if traces.is_empty() {
            return;
        }

        let read = spool.read(|Ids { key, parent, class, links }| {
            if !traces.contains(&key.trace) {
                return;
            }
            if self.spans.len() == SPANS_MAX {
                for oldest in self.spans.drain(..SPANS_MAX / 8) {
                    self.links.remove(&oldest.key);
                }
                self.is_incomplete = true;
            }

            self.spans.push(Entry { key, parent, above: u32::MAX, class });
            if !links.is_empty() {
                self.links.entry(key).or_default().extend(links);
            }
        });
        self.is_incomplete |= read.is_err() || spool.has_dropped;
    }

    /// Sorts the spans by trace and id, and finds the position of each span's parent.
    fn sort(&mut self) {
        self.spans.sort_unstable_by_key(|span| span.key.trace);

        let mut offset = 0;
        for trace in self.spans.chunk_by_mut(|one, next| one.key.trace == next.key.trace) {
            trace.sort_unstable_by_key(|span| span.key.id);
            for at in 0..trace.len() {
                if let Some(above) = position(trace, trace[at].parent) {
                    trace[at].above = above as u32;
                }
            }
            self.traces.push((trace[0].key.trace, offset..offset + trace.len()));
            offset += trace.len();
        }
    }

    /// Returns `key` and the spans above it. The last one may not have been exported.
    pub(super) fn lineage(&self, key: SpanKey) -> impl Iterator<Item = SpanKey> {
        let parents = self.chain(key).map(move |span| SpanKey { id: span.parent, ..key });
        std::iter::once(key).chain(parents).filter(|span| span.id != 0)
    }

    /// Returns the names of the jobs that have spans in `traces`.
    pub(super) fn jobs_in(&self, traces: &HashSet<u128>) -> HashSet<&Name> {
        let spans = self.spans.iter().filter(|span| traces.contains(&span.key.trace));
        spans.filter_map(|span| self.class(span).authority.job.as_ref()).collect()
    }

    fn class(&self, span: &Entry) -> &Class {
        &self.classes[span.class as usize]
    }

    /// Returns the span `key` and its exported ancestors, the nearest first.
    fn chain(&self, key: SpanKey) -> impl Iterator<Item = &Entry> {
        let trace = self.traces.binary_search_by_key(&key.trace, |(trace, _)| *trace);
        let spans = &self.spans[trace.map_or(0..0, |at| self.traces[at].1.clone())];
        let first = position(spans, key.id).map(|at| &spans[at]);
        successors(first, |span| spans.get(span.above as usize)).take(DEPTH_MAX)
    }
}

/// Finds the span `id` among the sorted spans of one trace. The id 0 means no span.
fn position(trace: &[Entry], id: u64) -> Option<usize> {
    if id == 0 {
        return None;
    }
    trace.binary_search_by_key(&id, |span| span.key.id).ok()
}
