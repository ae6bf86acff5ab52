//! Finds the election, leader and job of each agent operation (`Act`) from span parents and links.

use std::collections::{HashMap, HashSet};
use std::iter::successors;
use std::ops::Range;

use super::bounded::Period;
use super::spool::{Ids, Key, Spool};
use super::{Act, DEPTH_MAX, Kind, marks};
use crate::name::{Name, Names};
use crate::span::{self, Span};
use crate::value::Fields;

/// The most spans in the traces that have acts. They take about 250 MB.
const SPANS_MAX: usize = 5 << 20;
/// A span farther from the window than this is no ancestor of one inside, unless it names a
/// leadership. A task may wait for days between its steps.
const DISTANCE_MAX: u64 = 7 * 86_400 * 1_000_000_000;

/// The leadership that a span names. `leader` and `job` include their prefixes from `marks.rs`.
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
    key: Key,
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
    links: HashMap<Key, Vec<Key>>,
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
        let links = span::links(fields).filter(|_| election.is_none());
        let links = links.map(|link| (link.trace, link.id)).collect();

        let mut mark = |prefix, key| Some(names.get(&[prefix, text(key)?].concat()));
        let authority = Authority {
            leader: mark(marks::LEADER, "raft.node.id"),
            job: mark(marks::JOB, "raft.job.name"),
            election: election.map(|id| names.get(id)),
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
        self.spool.add(&Ids { key: (span.trace, span.id), parent: span.parent, class, links });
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

        let targets = self.links.values().flatten().map(|(trace, _)| *trace);
        let targets = targets.filter(|trace| !traces.contains(trace)).collect();
        self.load_from(&spool, &targets);
        self.sort();
    }

    fn load_from(&mut self, spool: &Spool, traces: &HashSet<u128>) {
        if traces.is_empty() {
            return;
        }

        let read = spool.read(|Ids { key, parent, class, links }| {
            if !traces.contains(&key.0) {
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

    fn sort(&mut self) {
        self.spans.sort_unstable_by_key(|span| span.key.0);
        let mut offset = 0;
        for trace in self.spans.chunk_by_mut(|one, next| one.key.0 == next.key.0) {
            trace.sort_unstable_by_key(|span| span.key.1);
            for at in 0..trace.len() {
                if let Some(above) = position(trace, trace[at].parent) {
                    trace[at].above = above as u32;
                }
            }
            self.traces.push((trace[0].key.0, offset..offset + trace.len()));
            offset += trace.len();
        }
    }

    /// Returns `id` and the ids above it. The last one may be of a span that was not exported.
    pub(super) fn ids(&self, trace: u128, id: u64) -> impl Iterator<Item = u64> {
        let parents = self.chain((trace, id));
        std::iter::once(id).chain(parents.map(|span| span.parent)).filter(|id| *id != 0)
    }

    /// Returns the names of the jobs that have spans in `traces`.
    pub(super) fn jobs_in(&self, traces: &HashSet<u128>) -> HashSet<&str> {
        let spans = self.spans.iter().filter(|span| traces.contains(&span.key.0));
        let jobs = spans.filter_map(|span| self.class(span).authority.job.as_ref());
        jobs.filter_map(|job| job.strip_prefix(marks::JOB)).collect()
    }

    /// Gives the acts their election and job, and marks those that lost an ancestor. `parents` has
    /// the position of the nearest act above each.
    pub(super) fn attribute(&self, acts: &mut [Act], parents: &[Option<usize>]) {
        let has_jobs = self.classes.iter().any(|class| class.authority.job.is_some());
        let mut detached = Vec::new();
        for at in 0..acts.len() {
            // Skip waits and events of tasks. Also skip a nested act that has nothing to inherit:
            // it names its election and who performed it (`by`), and there are no jobs.
            let is_complete = acts[at].election.is_some() && acts[at].by.is_some() && !has_jobs;
            if !acts[at].is_work() || is_complete && parents[at].is_some() {
                continue;
            }

            // A task outlives the leadership in which it was announced, so nothing is inherited
            // from the announcement or from the spans above it.
            let above = successors(parents[at], |at| parents[*at]).take(DEPTH_MAX);
            let announcement = above.map(|at| &acts[at]).find(|act| act.kind == Kind::Announced);
            let limit = announcement.map(Act::key);
            let act = &mut acts[at];
            let chain = self.chain(act.key()).take_while(|span| Some(span.key) != limit);
            let chain: Vec<&Entry> = chain.collect();

            let Authority { election, leader, job } = self.authority(&chain);
            act.election = election;
            if let Some(job) = job {
                act.mark(job);
            }
            let is_topmost = parents[at].is_none() && act.task.is_none();
            if let Some(leader) = leader.filter(|_| is_topmost || act.by.is_none()) {
                act.mark(leader);
            }
            if let Some(top) = chain.last().filter(|top| is_topmost && top.parent != 0) {
                detached.push((at, *top));
            }
        }
        self.mark_orphans(acts, &detached);
    }

    /// Marks as orphans the acts whose missing ancestor was lost, and not just exported elsewhere.
    /// `detached` pairs each act with its topmost exported ancestor, if that still has a parent.
    fn mark_orphans(&self, acts: &mut [Act], detached: &[(usize, &Entry)]) {
        let traces: HashSet<u128> = detached.iter().map(|(_, top)| top.key.0).collect();
        let of_tasks = acts.iter().filter(|act| act.task.is_some() && traces.contains(&act.trace));

        // A missing span above a task is its announcement or its submitter, and hides no call.
        let mut above_tasks: HashMap<u128, HashSet<u64>> = HashMap::new();
        for act in of_tasks {
            above_tasks.entry(act.trace).or_default().extend(self.ids(act.trace, act.id).last());
        }

        let orphan = Name::from(marks::ORPHAN);
        for (at, top) in detached {
            let class = self.class(top);
            let is_lost = match above_tasks.get(&top.key.0) {
                Some(harmless) => !harmless.contains(&top.parent),
                // The missing parent is a member's span, and the input has none of those at all.
                None if !self.has_members && class.is_below_member => false,
                None if class.authority.election.is_some() => true,
                // Outside a leader's work, an agent's caller may simply export elsewhere.
                None => {
                    self.has_members
                        && !class.is_receiver
                        && matches!(acts[*at].kind, Kind::Model | Kind::Tool)
                }
            };
            if is_lost {
                acts[*at].mark(orphan.clone());
            }
        }
    }

    /// The nearest span with an election decides, and an ancestor comes before any link.
    fn authority(&self, chain: &[&Entry]) -> Authority {
        let mut found = Authority::default();
        for span in chain {
            found.inherit_from(&self.class(span).authority);
        }
        if found.election.is_none() {
            let targets = chain.iter().filter_map(|span| self.links.get(&span.key)).flatten();
            for span in targets.flat_map(|target| self.chain(*target)) {
                found.inherit_from(&self.class(span).authority);
            }
        }
        found
    }

    fn class(&self, span: &Entry) -> &Class {
        &self.classes[span.class as usize]
    }

    /// Returns the span `key` and its exported ancestors, the nearest first.
    fn chain(&self, key: Key) -> impl Iterator<Item = &Entry> {
        let trace = self.traces.binary_search_by_key(&key.0, |(trace, _)| *trace);
        let spans = &self.spans[trace.map_or(0..0, |at| self.traces[at].1.clone())];
        let first = position(spans, key.1).map(|at| &spans[at]);
        successors(first, |span| spans.get(span.above as usize)).take(DEPTH_MAX)
    }
}

/// Finds the span `id` among the sorted spans of one trace. The id 0 means no span.
fn position(trace: &[Entry], id: u64) -> Option<usize> {
    trace.binary_search_by_key(&id, |span| span.key.1).ok().filter(|_| id != 0)
}

impl Authority {
    /// Fills the gaps from `outer`, unless that belongs to another leadership.
    fn inherit_from(&mut self, outer: &Authority) {
        if self.election.is_none() {
            self.election.clone_from(&outer.election);
        }
        if outer.election.is_none() || outer.election == self.election {
            self.leader = self.leader.take().or_else(|| outer.leader.clone());
            self.job = self.job.take().or_else(|| outer.job.clone());
        }
    }
}
