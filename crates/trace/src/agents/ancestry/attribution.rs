//! Gives each act the election, leader and job of the spans above it, and finds the orphans.

use std::collections::{HashMap, HashSet};
use std::iter::successors;

use super::{Ancestry, Authority, Entry};
use crate::Name;
use crate::agents::act::SpanKey;
use crate::agents::{Act, DEPTH_MAX, Kind};

/// A span with more links than this has them followed once, and not for each act below it. The span
/// of a batch may have a link and a call for each of its messages.
const UNCACHED_LINKS_MAX: usize = 4;

/// The authority that a span's links lead to, by that span and the election known beforehand.
type LinkCache = HashMap<(SpanKey, Option<Name>), Authority>;

/// An act whose topmost exported ancestor still names a parent.
struct Detached<'a> {
    at: usize,
    top: &'a Entry,
}

impl Ancestry {
    /// Gives the acts their election and job, and marks those that lost an ancestor. `parents` has
    /// the position of the nearest act above each.
    pub(in crate::agents) fn attribute(&self, acts: &mut [Act], parents: &[Option<usize>]) {
        let has_jobs = self.classes.iter().any(|class| class.authority.job.is_some());
        let mut cache = LinkCache::new();
        let mut detached = Vec::new();
        for at in 0..acts.len() {
            let is_nested = parents[at].is_some();
            let is_complete = acts[at].election.is_some() && acts[at].by.is_some() && !has_jobs;
            let has_nothing_to_inherit = is_nested && is_complete;
            if !acts[at].is_work() || has_nothing_to_inherit {
                continue;
            }

            // A task outlives the leadership in which it was announced, so nothing is inherited
            // from the announcement or from the spans above it.
            let announcement = announcement_above(at, acts, parents);
            let act = &mut acts[at];
            let chain = self.chain(act.key()).take_while(|span| Some(span.key) != announcement);
            let chain: Vec<&Entry> = chain.collect();

            let is_topmost = !is_nested && act.task.is_none();
            let Authority { election, leader, job } = self.authority(&chain, &mut cache);
            act.election = election;
            if job.is_some() {
                act.labels_mut().job = job;
            }
            if leader.is_some() && (is_topmost || act.by.is_none()) {
                act.labels_mut().leader = leader;
            }

            if is_topmost
                && let Some(&top) = chain.last()
                && top.parent != 0
            {
                detached.push(Detached { at, top });
            }
        }
        self.mark_orphans(acts, &detached);
    }

    /// The nearest span with an election decides, and an ancestor comes before any link.
    fn authority(&self, chain: &[&Entry], cache: &mut LinkCache) -> Authority {
        let mut found = Authority::default();
        for span in chain {
            found.inherit_from(&self.class(span).authority);
        }
        if found.election.is_some() {
            return found;
        }

        for span in chain {
            let Some(targets) = self.links.get(&span.key) else { continue };
            let election = found.election.clone();
            if targets.len() <= UNCACHED_LINKS_MAX {
                found.inherit_from(&self.linked_authority(targets, election));
            } else {
                let cached = cache.entry((span.key, election.clone()));
                found.inherit_from(
                    cached.or_insert_with(|| self.linked_authority(targets, election)),
                );
            }
        }
        found
    }

    /// Returns the authority of `targets` and their ancestors. If `election` is known already, the
    /// spans of other elections add nothing.
    fn linked_authority(&self, targets: &[SpanKey], election: Option<Name>) -> Authority {
        let mut found = Authority { election, ..Authority::default() };
        for span in targets.iter().flat_map(|target| self.chain(*target)) {
            found.inherit_from(&self.class(span).authority);
        }
        found
    }

    /// Marks as orphans the acts whose missing ancestor was lost, and not just exported elsewhere.
    fn mark_orphans(&self, acts: &mut [Act], detached: &[Detached<'_>]) {
        let traces: HashSet<u128> = detached.iter().map(|it| it.top.key.trace).collect();

        // A missing span above a task is its announcement or its submitter, and hides no call.
        let mut above_tasks: HashMap<u128, HashSet<u64>> = HashMap::new();
        for act in acts.iter().filter(|act| act.task.is_some() && traces.contains(&act.trace)) {
            let root = self.lineage(act.key()).last();
            above_tasks.entry(act.trace).or_default().extend(root.map(|root| root.id));
        }

        for &Detached { at, top } in detached {
            acts[at].is_orphan = match above_tasks.get(&top.key.trace) {
                Some(harmless) => !harmless.contains(&top.parent),
                None => self.has_lost_parent(top, &acts[at]),
            };
        }
    }

    /// Whether the parent of `top` was lost. `top` is the topmost exported span at or above `act`,
    /// in a trace without tasks.
    fn has_lost_parent(&self, top: &Entry, act: &Act) -> bool {
        // The missing parent is a member's span, and the input has none of those at all.
        let class = self.class(top);
        if class.is_below_member && !self.has_members {
            return false;
        }
        if class.authority.election.is_some() {
            return true;
        }

        // Outside a leader's work, an agent's caller may simply export elsewhere.
        self.has_members && !class.is_receiver && act.is_model_or_tool()
    }
}

fn announcement_above(at: usize, acts: &[Act], parents: &[Option<usize>]) -> Option<SpanKey> {
    let above = successors(parents[at], |at| parents[*at]).take(DEPTH_MAX);
    above.map(|at| &acts[at]).find(|act| act.kind == Kind::Announced).map(Act::key)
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
