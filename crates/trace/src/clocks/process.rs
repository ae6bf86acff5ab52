//! Collects the evidence about clocks for each process of a group.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::exchanges::Messages;
use super::hints::Hints;
use super::steps::{Readings, Stamp};
use crate::{Name, OrderBy, Record, Who};

#[derive(Debug, Default)]
pub(super) struct Processes {
    pub(super) all: Vec<Process>,
    pub(super) by_node: BTreeMap<Name, Vec<usize>>,
    /// Indexes into `all`, by start id, incarnation, disk id and name. The numbers come first,
    /// since they are faster to compare.
    by_start: BTreeMap<(Option<u64>, u64, Option<u128>, Name), usize>,
    /// The process of the previous record, which is usually that of the next.
    recent: Option<(Arc<Who>, usize)>,
}

#[derive(Debug)]
pub(super) struct Process {
    pub(super) who: Arc<Who>,
    /// Its lowest and highest term, other than the 0 of an empty disk.
    pub(super) terms: Option<(u64, u64)>,
    /// Its own clock readings, which show when its wall clock jumped.
    pub(super) readings: Readings,
    /// The times of its election messages, which bound its offset from other clocks.
    pub(super) messages: Messages,
    /// Evidence of offsets between elections, such as those that a leader reports.
    pub(super) hints: Hints,
}

impl Processes {
    pub(super) fn entry(&mut self, who: &Arc<Who>) -> &mut Process {
        if let Some((recent, index)) = &self.recent
            && Arc::ptr_eq(recent, who)
        {
            return &mut self.all[*index];
        }

        let index = self.find(who).unwrap_or_else(|| self.insert(who));
        self.recent = Some((Arc::clone(who), index));
        &mut self.all[index]
    }

    pub(super) fn find(&self, who: &Who) -> Option<usize> {
        self.by_start.get(&(who.start, who.incarnation, who.disk, who.node.clone())).copied()
    }

    fn insert(&mut self, who: &Arc<Who>) -> usize {
        let index = self.all.len();
        self.by_start.insert((who.start, who.incarnation, who.disk, who.node.clone()), index);
        self.by_node.entry(who.node.clone()).or_default().push(index);
        self.all.push(Process {
            who: Arc::clone(who),
            terms: None,
            readings: Readings::default(),
            messages: Messages::default(),
            hints: Hints::default(),
        });
        index
    }

    /// Returns, for each process, the one that its node ran before it. This order needs no clock.
    pub(super) fn predecessors(&self) -> Vec<Option<usize>> {
        let mut predecessors = vec![None; self.all.len()];
        for processes in self.by_node.values() {
            let mut order = processes.clone();
            // By terms first, because incarnations start again on a new disk.
            order.order_by_key(|index| (self.all[*index].terms, self.all[*index].who.incarnation));
            for pair in order.windows(2) {
                predecessors[pair[1]] = Some(pair[0]);
            }
        }
        predecessors
    }
}

impl Process {
    pub(super) fn add(&mut self, record: &Record, stamp: Stamp) {
        if let Some(term @ 1..) = record.term {
            let (first, last) = self.terms.unwrap_or((term, term));
            self.terms = Some((first.min(term), last.max(term)));
        }
        self.readings.add(record, stamp);
        self.messages.add(record, stamp);
        self.hints.add(record, stamp);
    }
}
