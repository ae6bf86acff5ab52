//! Collects the records of each group, within a bound on memory.

use std::collections::{BTreeMap, HashSet};

use super::codes::JobOutcome;
use super::event::Event;
use super::history::History;
use super::moment::Moment;
use super::order::arrange;
use crate::trace::{Clocks, Evidence, Fact, Flaw, Name, Reader, Record, Role, Source};

/// The most records kept per group. A thousand elections of five members have fewer.
const RECORDS_MAX: usize = 500_000;

const SPANS_MAX: usize = 4_000_000;

/// Collects records, and builds one [`History`] per group.
///
/// ```
/// use hustings::trace::Reader;
/// use hustings::trace::explain::Histories;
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
}

#[derive(Debug, Default)]
struct GroupRecords {
    events: Vec<Event>,
    clocks: Clocks,
    left_out: u64,
    traces: BTreeMap<u128, (Name, u64)>,
}

impl Histories {
    /// Returns an empty collector that saves memory by dropping records such as role and term
    /// changes. Do not use it if you will call [`states`](crate::trace::explain::states), which needs them.
    #[must_use]
    pub fn lean() -> Histories {
        Histories::without(|fact| match fact {
            Fact::RoleChanged { to, .. } => *to != Role::Stopped,
            Fact::TermAdvanced { .. } => true,
            _ => matches!(fact, Fact::Other { .. } | Fact::PersistStarted { .. }),
        })
    }

    pub(crate) fn without(skips: fn(&Fact) -> bool) -> Histories {
        Histories { skips: Some(skips), ..Histories::default() }
    }

    /// Adds a record.
    pub fn add(&mut self, record: Record) {
        if self.is_repeated(&record.source) {
            return;
        }
        let who = &record.who;
        let group = self.groups.entry((who.cluster.clone(), who.group.clone())).or_default();
        group.clocks.add(&record);
        if let (Some((trace, _)), Some(wall)) = (record.source.span, record.wall)
            && group.traces.len() < SPANS_MAX
        {
            group.traces.entry(trace).or_insert_with(|| (who.node.clone(), wall));
        }

        match record.wall {
            None => group.left_out += 1,
            Some(_)
                if is_replication(&record.fact)
                    || self.skips.is_some_and(|skips| skips(&record.fact)) => {}
            Some(wall) => group.events.push(Event { at: Moment(wall), record }),
        }
        if group.events.len() >= RECORDS_MAX {
            group.make_room();
        }
    }

    fn is_repeated(&mut self, source: &Source) -> bool {
        let Some(span) = source.span else { return false };
        if self.span.as_ref() == Some(source) {
            return false;
        }
        self.span = Some(source.clone());
        if self.spans.len() >= SPANS_MAX {
            self.spans.clear();
        }
        let is_new = self.spans.insert(span);
        if !is_new {
            // Its other records are repeated, too.
            self.span = None;
        }
        !is_new
    }

    /// Returns one history for each group that has events.
    #[must_use]
    pub fn finish(self) -> Vec<History> {
        let groups = self.groups.into_iter().filter(|(_, records)| !records.events.is_empty());
        groups.map(|((cluster, group), records)| records.finish(cluster, group)).collect()
    }
}

impl GroupRecords {
    fn finish(mut self, cluster: Name, group: Name) -> History {
        arrange(&mut self.events, &self.clocks);
        History::of(cluster, group, self.events, self.left_out, self.clocks, self.traces)
    }

    /// Thins out old signs of life under a leader and old successes of jobs, and drops the older
    /// half if still too many.
    fn make_room(&mut self) {
        const THINNED_TO: u64 = 600_000_000_000;
        self.events.sort_unstable_by_key(|event| std::cmp::Reverse(event.at));
        let recent = self.events[RECORDS_MAX / 10].at;
        let mut kept = HashSet::new();
        let mut kept_jobs = HashSet::new();
        self.events.retain(|Event { at, record }| match &record.fact {
            Fact::JobAttempt(attempt)
                if *at < recent && JobOutcome::of(&attempt.outcome) == JobOutcome::Succeeded =>
            {
                attempt.missed > 0 || kept_jobs.insert((attempt.job.clone(), at.0 / THINNED_TO))
            }
            Fact::Alive(sign) if *at < recent && sign.leader.is_some() => {
                kept.insert((record.who.clone(), record.term, at.0 / THINNED_TO))
            }
            _ => true,
        });
        if self.events.len() > RECORDS_MAX * 3 / 4 {
            self.left_out += (self.events.len() - RECORDS_MAX / 2) as u64;
            self.events.truncate(RECORDS_MAX / 2);
        }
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
        let (mut histories, mut wrong) = (Histories::default(), None);
        evidence.read(&mut Reader::new(), &mut |read| match read {
            Ok(record) => histories.add(record),
            Err(flaw) => wrong = wrong.take().or(Some(flaw)),
        });
        wrong.map_or_else(|| Ok(histories.finish()), Err)
    }
}
