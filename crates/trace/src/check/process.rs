//! Tracks the terms, votes and disk writes of one process. Checks that its term never decreases
//! (rule S4), and that its vote does not change within a term (S5). It also answers whether a vote
//! was on disk before it counted (S3), and in which terms events are missing.
//!
//! A hole in the sequence numbers shows that events are missing. Journals also omit repetitive
//! events on purpose: `RoutineCommits` and `Thinned` give the omitted range, and a `repeated` line
//! only a count.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::findings::Findings;
use super::ranges::Ranges;
use crate::{Fact, LogId, Name, Record, Source, Who};

const WRITES_MAX: usize = 64;
const ADOPTED_MAX: usize = 1024;

/// One process, from either its journal or its spans: never both, since their clocks differ.
#[derive(Debug)]
pub(super) struct Process {
    pub(super) who: Arc<Who>,
    /// The sequence numbers seen. Only journals record every event.
    seen: Ranges,
    /// `seen` plus the events that `repeated` lines count. Filled in by `find_gaps`.
    accounted: Ranges,
    /// The event count of each `repeated` line, keyed by its monotonic end time in nanoseconds.
    repeated: BTreeMap<u64, u64>,
    is_journal: bool,
    /// Whether its events directly follow those that it recorded under its former disk id.
    is_continuation: bool,
    terms_seen: Vec<TermState>,
    writes: VecDeque<Write>,
    /// The log entries that it took over from voters as a candidate.
    pub(super) adopted: BTreeSet<LogId>,
    /// The number of `Started` records.
    pub(super) starts: u64,
    /// The trace id and span id of the election span read last.
    pub(super) election: Option<(u128, u64)>,
    pub(super) source: Source,
}

/// One process's events in one term. `first` and `last` are sequence numbers.
#[derive(Debug, Default)]
struct TermState {
    term: u64,
    first: u64,
    last: u64,
    /// Whether `first` is the event that began the term, or the process.
    from_start: bool,
    /// Whether it had no vote at `first`.
    had_no_vote: bool,
    /// The sequence number of the first write with this term's vote.
    vote_write: Option<u64>,
    vote: Option<(Name, Box<Source>)>,
    /// When the vote became durable, once per trace that records it.
    durable: Vec<When>,
}

/// A write of which only the start or only the end has been seen.
#[derive(Debug)]
struct Write {
    number: u64,
    trace: u128,
    phase: Phase,
}

#[derive(Debug, Clone, Copy)]
enum Phase {
    /// The term whose vote it holds, if any.
    Started(Option<u64>),
    /// When the write became durable; `None` if it failed.
    Ended(Option<When>),
}

/// A time on the clock of one process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct When {
    pub(super) sequence: Option<u64>,
    /// Nanoseconds: monotonic in journals, wall clock in spans.
    pub(super) time: Option<u64>,
    /// The trace that read the clock; 0 in journals.
    trace: u128,
}

impl When {
    pub(super) fn of(record: &Record) -> When {
        When {
            sequence: record.sequence,
            time: record.local.filter(|_| record.source.span.is_none()).or(record.wall),
            trace: record.source.span.map_or(0, |(trace, _)| trace),
        }
    }

    pub(super) fn is_of_journal(self) -> bool {
        self.trace == 0
    }

    /// Compares two moments of one process; `None` if they are not comparable.
    fn is_before(self, other: When) -> Option<bool> {
        if let (Some(own), Some(other)) = (self.sequence, other.sequence) {
            return Some(own < other);
        }
        // Jaeger has no more than microseconds, for the start and for the duration.
        const ROUNDING_ERROR: u64 = 2_000;
        let (own, later) = (self.time?, other.time?);
        (self.trace == other.trace).then(|| own <= later.saturating_add(ROUNDING_ERROR))
    }
}

impl Process {
    pub(super) fn new(record: &Record) -> Process {
        Process {
            who: Arc::clone(&record.who),
            source: record.source.clone(),
            seen: Ranges::default(),
            accounted: Ranges::default(),
            repeated: BTreeMap::new(),
            is_journal: record.source.span.is_none(),
            is_continuation: false,
            terms_seen: Vec::new(),
            writes: VecDeque::new(),
            adopted: BTreeSet::new(),
            starts: 0,
            election: None,
        }
    }

    /// Takes a record of this process, in any order, and reports violations of S4 and S5.
    pub(super) fn add(&mut self, record: &Record, findings: &mut Findings) {
        // A summary stands for a range of events, none of which concerns a vote.
        let first = match record.fact {
            Fact::RoutineCommits { first, .. } | Fact::Thinned { first, .. } => Some(first),
            _ => None,
        };
        if let Some(sequence) = record.sequence.filter(|_| self.is_journal) {
            let at = record.local.unwrap_or_default();
            self.seen.add((first.unwrap_or(sequence), at), (sequence, at));
        }
        if let (Some(term), Some(sequence)) = (record.term, record.sequence) {
            for sequence in first.into_iter().chain([sequence]) {
                self.note_term(record, term, sequence, findings);
            }
        }

        match &record.fact {
            Fact::Started { .. } => self.starts += 1,
            Fact::Repeated { events, .. } => self.repeated.extend(record.local.zip(Some(*events))),
            Fact::ElectionStarted { .. } => self.election = record.source.span,
            Fact::Adopted { entry, .. } if self.adopted.len() < ADOPTED_MAX => {
                self.adopted.insert(*entry);
            }
            Fact::PersistStarted { write, causes } => {
                let is_new_vote =
                    causes.iter().any(|cause| *cause == "vote" || *cause == "own_vote");
                // A storage restart rewrites all state. Spans would not show the earlier write.
                let is_rewrite =
                    self.is_journal && causes.iter().any(|it| *it == "storage_restart");
                let term = record.term.filter(|_| is_new_vote || is_rewrite);
                let is_vote_term = |entry: &&mut TermState| Some(entry.term) == term;
                if is_new_vote && let Some(entry) = self.terms_seen.iter_mut().rfind(is_vote_term) {
                    entry.vote_write = entry.vote_write.into_iter().chain(record.sequence).min();
                }
                self.pair_write(*write, When::of(record).trace, Phase::Started(term));
            }
            Fact::PersistEnded { write, error, .. } => {
                let ended = When::of(record);
                self.pair_write(
                    *write,
                    ended.trace,
                    Phase::Ended(error.is_none().then_some(ended)),
                );
            }
            _ => {}
        }
    }

    /// S4 and S5: terms rise with the sequence of events, and a vote stays as it is.
    fn note_term(&mut self, record: &Record, term: u64, sequence: u64, findings: &mut Findings) {
        let begins = matches!(record.fact, Fact::Started { .. } | Fact::TermAdvanced { .. });
        let vote = record.state.as_ref().map(|state| state.voted_for.as_ref());
        let had_no_vote = vote == Some(None);

        // Find or insert the term's entry. Records may come in any order.
        let at = match self.terms_seen.last() {
            Some(last) if last.term == term => self.terms_seen.len() - 1,
            _ => self.terms_seen.partition_point(|entry| entry.term < term),
        };
        if self.terms_seen.get(at).is_none_or(|entry| entry.term != term) {
            self.terms_seen.insert(at, TermState { term, first: sequence, ..TermState::default() });
        }

        // S4 is broken by a later event in a lower term, or an earlier event in a higher term.
        let who = &self.who;
        let former = at.checked_sub(1).and_then(|at| self.terms_seen.get(at));
        let in_lower =
            former.filter(|entry| entry.last > sequence).map(|entry| (entry.term, entry.last));
        let later = self.terms_seen.get(at + 1).filter(|later| later.first < sequence);
        for (other_term, number) in
            in_lower.into_iter().chain(later.map(|entry| (entry.term, entry.first)))
        {
            // A replacement disk restarts the incarnation count. Without a disk id, these events
            // may therefore be of two processes.
            if who.disk.is_none() {
                let what = format!("the disks of {}, which these spans do not name", who.node);
                findings.lack("S4", what, term);
                continue;
            }
            let says = format!(
                "{who} was in T{term} at its event {sequence}, and in T{other_term} at its event {number}"
            );
            findings.violate("S4", says, [&record.source]);
        }

        // Extend the term's range of events, and compare its vote (S5).
        let entry = &mut self.terms_seen[at];
        if sequence <= entry.first {
            (entry.first, entry.from_start, entry.had_no_vote) = (sequence, begins, had_no_vote);
        }
        entry.last = entry.last.max(sequence);
        match (&entry.vote, vote.flatten()) {
            (None, Some(vote)) => entry.vote = Some((vote.clone(), record.source.clone().into())),
            (Some((known, source)), Some(vote)) if known != vote => {
                let says =
                    format!("in T{term} the vote of {who} changed between {known} and {vote}");
                findings.violate("S5", says, [&**source, &record.source]);
            }
            _ => {}
        }
    }

    /// Pairs the start and the end of a write, which may come in either order.
    fn pair_write(&mut self, number: u64, trace: u128, phase: Phase) {
        let same = |write: &Write| (write.number, write.trace) == (number, trace);
        let known = self.writes.iter().position(same);
        let (term, durable) = match (known.map(|at| self.writes[at].phase), phase) {
            (Some(Phase::Started(term)), Phase::Ended(durable))
            | (Some(Phase::Ended(durable)), Phase::Started(term)) => (term, durable),
            (Some(_), _) => return,
            (None, phase) => {
                if self.writes.len() >= WRITES_MAX {
                    self.writes.pop_front();
                }
                return self.writes.push_back(Write { number, trace, phase });
            }
        };

        known.and_then(|at| self.writes.remove(at));
        let (Some(term), Some(durable)) = (term, durable) else { return };
        let entry = self.terms_seen.iter_mut().rev().find(|entry| entry.term == term);
        if let Some(entry) =
            entry.filter(|entry| entry.durable.iter().all(|known| known.trace != trace))
        {
            entry.durable.reserve_exact(1);
            entry.durable.push(durable);
        }
    }

    /// S3: whether the vote of `term` was durable at `at`; `None` if unknown. A durable later term
    /// also counts, since it voids earlier votes.
    pub(super) fn has_durable_vote(&self, term: u64, at: When) -> Option<bool> {
        let from = self.terms_seen.partition_point(|entry| entry.term < term);
        let mut is_proven_late = false;
        for entry in &self.terms_seen[from..] {
            for durable in &entry.durable {
                match durable.is_before(at) {
                    Some(true) => return Some(true),
                    // This write ended after `at`. If times within one trace say so, that is proof.
                    // Sequence numbers are judged below, as an earlier write may be missing.
                    Some(false) => {
                        is_proven_late |= entry.term == term && durable.sequence.is_none();
                    }
                    None => {}
                }
            }
        }

        // No write is known to have ended in time. That is a violation if the write began after
        // `at`, or if no event of the term up to `at` is missing.
        let entry = self.terms_seen.get(from).filter(|entry| entry.term == term);
        let written = entry.and_then(|entry| entry.vote_write);
        is_proven_late |= written.zip(at.sequence).is_some_and(|(written, at)| written > at);
        let has_all_events =
            |(entry, at): (&TermState, u64)| entry.from_start && self.seen.cover(entry.first, at);
        (is_proven_late || entry.zip(at.sequence).is_some_and(has_all_events)).then_some(false)
    }

    /// Whether the journal has every event of `term`. Always false for spans.
    pub(super) fn is_whole_journal_in(&self, term: u64) -> bool {
        let at = self.terms_seen.partition_point(|entry| entry.term < term);
        let entry = self.terms_seen.get(at).filter(|entry| entry.term == term && self.is_journal);
        let Some(entry) = entry else { return self.is_journal };

        // A gap directly before or after the term's known events may hide more of them.
        let begins = entry.from_start
            || entry.first <= 1
            || (self.is_continuation && at == 0)
            || self.accounted.cover(entry.first - 1, entry.first);
        let ends = self.accounted.last() == Some(entry.last)
            || self.accounted.cover(entry.last, entry.last + 1);
        begins && ends && self.accounted.cover(entry.first, entry.last)
    }

    /// Returns the ranges of terms with missing events. Call it after all records are added.
    pub(super) fn find_gaps(&mut self) -> Vec<(u64, u64)> {
        self.seen.join();
        self.accounted = self.seen.bridged(&self.repeated);
        // Events missing between two terms may belong to any term in between.
        let between = |pair: &[TermState]| match pair {
            [one, next]
                if next.term - one.term > 1 && !self.accounted.cover(one.last, next.first) =>
            {
                Some((one.term + 1, next.term - 1))
            }
            _ => None,
        };
        if !self.is_journal {
            return Vec::new();
        }
        let with_gaps =
            self.terms_seen.iter().filter(|entry| !self.is_whole_journal_in(entry.term));
        let with_gaps = with_gaps.map(|entry| (entry.term, entry.term));
        with_gaps.chain(self.terms_seen.windows(2).filter_map(between)).collect()
    }

    pub(super) fn has_all_between(&self, first: When, last: When) -> bool {
        first.sequence.zip(last.sequence).is_some_and(|(first, last)| self.seen.cover(first, last))
    }

    pub(super) fn first_term(&self) -> Option<u64> {
        self.terms_seen.first().map(|entry| entry.term)
    }

    pub(super) fn starts_unvoted(&self) -> bool {
        self.terms_seen.first().is_some_and(|entry| entry.had_no_vote)
    }

    pub(super) fn has_recorded_vote(&self) -> bool {
        self.terms_seen.iter().any(|entry| entry.vote.is_some())
    }

    /// Whether both processes ran on one disk; `None` if unknown. Several `starts` under one
    /// identity suggest that the records of several disks are mixed.
    pub(super) fn shares_disk_with(&self, other: &Process) -> Option<bool> {
        match (self.who.disk, other.who.disk) {
            // Volatile storage (disk 0) is not shared between processes.
            (Some(0), Some(0)) => Some(self.who == other.who),
            (Some(own), Some(disk)) => Some(own == disk),
            // Older spans have no disk id, and a new disk restarts the incarnation count.
            _ if self.starts.max(other.starts) >= 2 => None,
            _ => (self.who.incarnation == other.who.incarnation).then_some(true),
        }
    }
}

/// A process that takes a new disk id counts as two, since each id has its own votes. This marks
/// each second part that follows the first without a gap.
pub(super) fn mark_continuations(processes: &mut [Process]) {
    let end_of = |process: &Process| Some((process.who.start?, process.terms_seen.last()?.last));
    let journals = processes.iter().filter(|process| process.is_journal);
    let ends: BTreeSet<_> = journals.filter_map(end_of).collect();

    for process in processes {
        let before = process.terms_seen.first().and_then(|entry| entry.first.checked_sub(1));
        process.is_continuation =
            process.who.start.zip(before).is_some_and(|it| ends.contains(&it));
    }
}
