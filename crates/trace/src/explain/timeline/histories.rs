//! Collects the records of each group, within a bound on memory.

mod window;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use super::history::History;
use super::order::{arrange, correct_times, corrected};
use super::replaced;
use super::thinned::cut_ranges;
use crate::clocks::Stamp;
use crate::folding::Kept;
use crate::moment::Moment;
use crate::time::Band;
use crate::{Clocks, Evidence, Fact, Flaw, Name, Offsets, Reader, Record, Role, Source, Who};
use window::{Margin, Window};

/// The most records kept per group, apart from routine ones. A thousand elections of five members
/// have fewer.
const RECORDS_MAX: usize = 500_000;

/// The most span ids, and the most trace ids of a group's routine records, that are remembered.
const SPANS_MAX: usize = 4_000_000;

/// Collects records, and builds one [`History`] per group.
///
/// ```
/// use hustings_trace::Reader;
/// use hustings_trace::internal::explain::Histories;
///
/// let (mut reader, mut histories) = (Reader::new(), Histories::default());
/// reader.read("nothing", &b""[..], &mut |read| {
///     if let Ok(record) = read {
///         histories.add(record);
///     }
/// });
/// assert!(histories.finish().is_empty());
/// ```
#[derive(Debug, Default)]
pub struct Histories {
    groups: BTreeMap<(Name, Name), GroupRecords>,
    spans: HashSet<(u128, u64)>,
    /// The span whose records are being added. `spans` has the trace and span ids seen so far.
    span: Option<Source>,
    skips: Option<fn(&Fact) -> bool>,
    window: Window,
    /// The records outside `window`, which a clock correction may move into it.
    margin: Margin,
    /// Replaces `RECORDS_MAX` in tests.
    pub(crate) limit: Option<usize>,
}

#[derive(Debug, Default)]
struct GroupRecords {
    kept: Kept,
    clocks: Clocks,
    /// The number of records without a time.
    untimed: u64,
    /// By trace id: the author and the uncorrected time of its first record.
    traces: BTreeMap<u128, (Arc<Who>, Stamp)>,
    /// Whether the previous record was the marker of a thinned range, which the next one closes.
    follows_marker: bool,
}

impl Histories {
    /// Returns an empty collector that saves memory by dropping records such as role and term
    /// changes. Do not use it if you will call [`states`](crate::explain::states), which needs them.
    #[must_use]
    pub fn lean() -> Histories {
        Histories::without(|fact| match fact {
            Fact::RoleChanged { to, .. } => *to != Role::Stopped,
            Fact::TermAdvanced { .. } | Fact::PersistStarted { .. } => true,
            Fact::Other { .. } => !fact.is_crash_evidence(),
            _ => false,
        })
    }

    pub(crate) fn without(skips: fn(&Fact) -> bool) -> Histories {
        Histories { skips: Some(skips), ..Histories::default() }
    }

    /// Keeps only the records whose corrected time is from `since` to `until`. All records still
    /// serve to correct the clocks. Call it before [`add`](Histories::add) to bound the memory; a
    /// later call may move the window by the error of a clock.
    pub fn set_window(&mut self, since: Option<Moment>, until: Option<Moment>) {
        self.window = Window { since, until };
    }

    /// Estimates the offsets of each group's clocks at the corrected time `at`, from the records so
    /// far. Each comes with the name of the group's cluster.
    pub fn offsets(&self, at: Moment) -> impl Iterator<Item = (&Name, Offsets)> {
        self.groups.iter().map(move |((cluster, _), group)| (cluster, group.clocks.at(at.0)))
    }

    /// Returns whether no event so far is in the window.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let kept = self.groups.values().flat_map(|group| group.kept.records());
        let mut records = kept.chain(&self.margin.records);
        !records.any(|record| self.is_in_window(record))
    }

    fn is_in_window(&self, record: &Record) -> bool {
        let group = self.groups.get(&(record.who.cluster.clone(), record.who.group.clone()));
        let at = group.and_then(|group| corrected(record, &group.clocks));
        at.is_some_and(|at| self.window.distance(at.0) == 0)
    }

    /// Adds a record.
    pub fn add(&mut self, record: Record) {
        let group = self.group(&record.who);
        group.clocks.add(&record);

        // A thinned range (omitted repeated records) may reach into the window from far outside.
        let is_marker = matches!(record.fact, Fact::Thinned { .. });
        let closes_range = std::mem::replace(&mut group.follows_marker, is_marker);
        if is_marker
            || closes_range
            || record.wall.is_none_or(|wall| self.window.distance(wall) == 0)
        {
            self.keep(record);
        } else if !self.is_skipped(&record.fact) {
            self.margin.add(record, self.window);
        }
    }

    fn group(&mut self, who: &Who) -> &mut GroupRecords {
        let group = self.groups.entry((who.cluster.clone(), who.group.clone())).or_default();
        group.kept.limit = self.limit.unwrap_or(RECORDS_MAX);
        group
    }

    fn is_skipped(&self, fact: &Fact) -> bool {
        is_replication(fact) || self.skips.is_some_and(|skips| skips(fact))
    }

    fn keep(&mut self, record: Record) {
        // Most spans are routine, and need not be remembered: their copies do no harm.
        let is_skipped = self.is_skipped(&record.fact);
        let is_routine = is_skipped || record.fact.is_routine();
        if !is_routine && self.is_repeated(&record.source) {
            return;
        }

        // Routine records leave room for the traces of the others, which users look up.
        let traces_max = if is_routine { SPANS_MAX } else { SPANS_MAX + RECORDS_MAX };
        let group = self.group(&record.who);
        if let (Some((trace, _)), Some(stamp)) = (record.source.span, Stamp::of(&record))
            && group.traces.len() < traces_max
        {
            group.traces.entry(trace).or_insert_with(|| (Arc::clone(&record.who), stamp));
        }

        match record.wall {
            None => group.untimed += 1,
            Some(_) if is_skipped => {}
            Some(_) => group.kept.add(record),
        }
    }

    /// Whether the record is from another copy of a span that was read before.
    fn is_repeated(&mut self, source: &Source) -> bool {
        let Some(span) = source.span else { return false };
        if self.span.as_ref() == Some(source) {
            return false;
        }
        if self.spans.len() >= SPANS_MAX {
            self.spans.clear();
        }
        let is_new = self.spans.insert(span);
        // Forget a repeated span, so that its other records count as repeated too.
        self.span = is_new.then(|| source.clone());
        !is_new
    }

    /// Returns one history for each group that has events. A cluster that a newer one of the same
    /// name has replaced comes last.
    #[must_use]
    pub fn finish(mut self) -> Vec<History> {
        // A span may have records on both sides of the window's edge. Those are no repetitions.
        self.spans.clear();
        self.span = None;
        let reach = self.groups.values().map(|group| group.clocks.correction_max()).max();
        for record in std::mem::take(&mut self.margin.records) {
            let is_near = record.wall.map(|wall| self.window.distance(wall)) <= reach;
            if is_near && self.is_in_window(&record) {
                self.keep(record);
            }
        }

        let mut histories = Vec::new();
        for ((cluster, group), mut records) in self.groups {
            records.kept.dropped += self.margin.lost(self.window, &records.clocks);
            histories.extend(records.finish(cluster, group, self.window));
        }
        replaced::mark(&mut histories);
        histories
    }
}

impl AsMut<Histories> for Histories {
    fn as_mut(&mut self) -> &mut Histories {
        self
    }
}

impl GroupRecords {
    fn finish(self, cluster: Name, group: Name, window: Window) -> Option<History> {
        let GroupRecords { mut kept, clocks, untimed, traces, .. } = self;
        let period =
            Band::new(window.since.map_or(0, |at| at.0), window.until.map_or(u64::MAX, |at| at.0));
        let samples = kept.unfold(&clocks, period);

        let mut events = kept.events;
        correct_times(&mut events, &clocks);
        cut_ranges(&mut events, window.since, window.until);
        events.retain(|event| window.distance(event.at.0) == 0);
        if events.is_empty() {
            return None;
        }

        arrange(&mut events);
        let mut history = History::of(cluster, group, events, clocks, traces);
        history.left_out = untimed + kept.dropped;
        history.is_truncated = kept.dropped > 0;
        history.samples = samples;
        Some(history)
    }
}

/// Log replication matters here only for estimating clock offsets.
fn is_replication(fact: &Fact) -> bool {
    use Fact::{Accepted, Adopted, Appended, Committed, RoutineCommits};
    matches!(
        fact,
        Accepted { .. }
            | Appended { .. }
            | Committed { .. }
            | Adopted { .. }
            | RoutineCommits { .. }
    )
}

impl History {
    /// Reads a journal or trace, and returns one history per group. Meant for tests.
    ///
    /// # Errors
    /// The first read error.
    pub fn read(evidence: impl Evidence) -> Result<Vec<History>, Flaw> {
        let mut histories = Histories::default();
        let mut first_flaw = None;
        evidence.read(&mut Reader::new(), &mut |read| match read {
            Ok(record) => histories.add(record),
            Err(flaw) => first_flaw = first_flaw.take().or(Some(flaw)),
        });
        first_flaw.map_or_else(|| Ok(histories.finish()), Err)
    }
}
