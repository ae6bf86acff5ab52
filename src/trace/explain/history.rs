//! Merges the records of all members into one ordered history per group. A record is one event from
//! a journal or span. A *sign of life* is a periodic status report.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use super::eras::{self, Era};
use super::event::Event;
use super::incident::{self, Incident};
use super::intervals::{self, Interval};
use super::members::{Members, Process};
use super::moment::Moment;
use super::work::{self, Gap, Stretch};
use super::{Clocks, Evidence, Fact, Flaw, Name, Offsets, Reader, Record, Role, Source};

/// The most records kept per group. A thousand elections of five members have fewer.
const RECORDS_MAX: usize = 500_000;
const SPANS_MAX: usize = 4_000_000;
const CLOCKS_EVERY: Duration = Duration::from_secs(600);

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

/// The merged records of one group, with its leaderships and incidents.
#[derive(Debug)]
pub struct History {
    /// The cluster.
    pub cluster: Name,
    /// The group.
    pub group: Name,
    /// The events, in order of corrected time.
    pub events: Vec<Event>,
    /// The number of records dropped: those without a time, and the oldest if there were too many.
    pub left_out: u64,
    clocks: Clocks,
    traces: BTreeMap<u128, (Name, u64)>,
    pub(super) members: Members,
    eras: Vec<Era>,
    intervals: Vec<Interval>,
    incidents: Vec<Incident>,
    pub(in crate::trace) work: Vec<Stretch>,
    pub(super) gaps: Vec<Gap>,
    /// The voters that are down or out of contact at the end, each since when.
    pub(super) absent: Vec<(Name, Moment)>,
}

impl Histories {
    /// Returns an empty collector that saves memory by dropping records such as role and term
    /// changes. Do not use it if you will call [`states`](super::states), which needs them.
    #[must_use]
    pub fn lean() -> Histories {
        Histories::without(|fact| match fact {
            Fact::RoleChanged { to, .. } => *to != Role::Stopped,
            Fact::TermAdvanced { .. } => true,
            _ => matches!(fact, Fact::Other { .. } | Fact::PersistStarted { .. }),
        })
    }

    pub(in crate::trace) fn without(skips: fn(&Fact) -> bool) -> Histories {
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
        groups.map(|((cluster, group), records)| History::of(cluster, group, records)).collect()
    }
}

impl GroupRecords {
    /// Thins out old signs of life under a leader and old successes of jobs, and drops the older
    /// half if still too many.
    fn make_room(&mut self) {
        const THINNED_TO: u64 = 600_000_000_000;
        self.events.sort_unstable_by_key(|event| std::cmp::Reverse(event.at));
        let recent = self.events[RECORDS_MAX / 10].at;
        let mut kept = HashSet::new();
        let mut kept_jobs = HashSet::new();
        self.events.retain(|Event { at, record }| match &record.fact {
            Fact::JobAttempt(attempt) if *at < recent && attempt.outcome == "succeeded" => {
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

    fn of(cluster: Name, group: Name, records: GroupRecords) -> History {
        let GroupRecords { mut events, clocks, left_out, traces } = records;
        remove_duplicate_spans(&mut events);
        correct_times(&mut events, &clocks);
        order_by_sequence(&mut events);
        events.sort_unstable_by(|a, b| {
            order(a).cmp(&order(b)).then_with(|| tie_break(a).cmp(&tie_break(b)))
        });
        events.dedup_by(|a, b| order(a) == order(b) && a.record.fact == b.record.fact);
        let members = Members::of(&events);
        let eras = eras::reconstruct(&events, &members);
        let (intervals, incidents, absent, work, gaps) = Default::default();
        let mut history = History {
            cluster,
            group,
            events,
            left_out,
            clocks,
            traces,
            members,
            eras,
            intervals,
            incidents,
            work,
            gaps,
            absent,
        };
        (history.incidents, history.absent) = incident::find(&history);
        history.intervals = intervals::divide(&history);
        history.work = work::timeline(&history);
        history.gaps = work::gaps(&history);
        history
    }

    /// Returns every term that had a leader, in order.
    #[must_use]
    pub fn eras(&self) -> &[Era] {
        &self.eras
    }

    /// Returns the recorded time, divided into led, leaderless and unobserved intervals.
    #[must_use]
    pub fn intervals(&self) -> &[Interval] {
        &self.intervals
    }

    /// Returns all leader changes and member faults, in time order.
    #[must_use]
    pub fn incidents(&self) -> &[Incident] {
        &self.incidents
    }

    pub(super) fn is_stopped(&self) -> bool {
        let is_stopped =
            |node| self.members.processes(node).last().is_none_or(|process| process.is_stopped);
        self.members.voters(self.span().1).iter().all(is_stopped)
    }

    pub(in crate::trace) fn processes(&self) -> impl Iterator<Item = &Process> {
        self.members.nodes().flat_map(|node| self.members.processes(node))
    }

    /// Returns the times of the first and the last event.
    #[must_use]
    pub fn span(&self) -> (Moment, Moment) {
        let at = |event: Option<&Event>| event.map_or(Moment(0), |event| event.at);
        (at(self.events.first()), at(self.events.last()))
    }

    /// Estimates how far each member's clock was from the median clock at the time `at`.
    #[must_use]
    pub fn offsets(&self, at: Moment) -> Offsets {
        self.clocks.at(at.0)
    }

    /// Returns the time of the first record read from the trace `id`; `None` if that id is unknown.
    #[must_use]
    pub fn trace(&self, id: u128) -> Option<Moment> {
        let (node, wall) = self.traces.get(&id)?;
        Some(Moment(self.clocks.at(*wall).correct(node, *wall)))
    }

    /// Returns the voters that have no records of their own.
    #[must_use]
    pub fn silent(&self) -> Vec<Name> {
        let voters = self.members.voters(self.span().1).iter();
        voters.filter(|node| self.members.processes(node).is_empty()).cloned().collect()
    }

    /// Returns the members that have records.
    #[must_use]
    pub fn nodes(&self) -> Vec<Name> {
        self.members.nodes().cloned().collect()
    }

    /// Returns the group's events from `from` to `until`, both included, in time order.
    #[must_use]
    pub fn during(&self, from: Moment, until: Moment) -> &[Event] {
        let start = self.events.partition_point(|event| event.at < from);
        let end = self.events.partition_point(|event| event.at <= until);
        self.events.get(start..end).unwrap_or_default()
    }
}

fn order(event: &Event) -> (Moment, &Name, u64, Option<u64>) {
    let who = &event.record.who;
    (event.at, &who.node, who.incarnation, event.record.sequence)
}

/// Orders simultaneous records without a sequence: request, response, end of the round.
fn tie_break(event: &Event) -> (u8, Option<(u128, u64)>, u64) {
    let stage = match event.record.fact {
        Fact::ElectionStarted { .. } => 0,
        Fact::RoundStarted { .. } => 1,
        Fact::VoteRequested { .. } => 2,
        Fact::RoundEnded { .. } => 4,
        Fact::Established { .. } => 5,
        Fact::ElectionEnded { .. } => 6,
        _ => 3,
    };
    (stage, event.record.source.span, event.record.source.line)
}

fn remove_duplicate_spans(events: &mut Vec<Event>) {
    const NEAR: Duration = Duration::from_secs(1);
    let mut journals: BTreeMap<(Name, u64), (Moment, Moment)> = BTreeMap::new();
    let key = |event: &Event| (event.node().clone(), event.record.who.incarnation);
    for event in events.iter().filter(|event| event.record.local.is_some()) {
        let (first, last) = journals.entry(key(event)).or_insert((event.at, event.at));
        (*first, *last) = (event.at.min(*first), event.at.max(*last));
    }
    events.retain(|event| {
        let is_in_journal = |(first, last): &(Moment, Moment)| {
            first.before(NEAR) <= event.at && event.at <= last.after(NEAR)
        };
        event.record.local.is_some()
            || !journals.get(&key(event)).is_some_and(is_in_journal)
            || matches!(
                event.record.fact,
                Fact::HeartbeatGap { .. } | Fact::CollectiveState { .. } | Fact::Leaderless { .. }
            )
    });
}

fn correct_times(events: &mut [Event], clocks: &Clocks) {
    events.sort_unstable_by_key(|event| event.at);
    let mut offsets: Option<(Moment, Offsets)> = None;
    for event in events {
        let wall = event.at;
        let known = offsets.take().filter(|(at, _)| wall.since(*at) < CLOCKS_EVERY);
        let (_, offsets) = offsets.insert(known.unwrap_or_else(|| (wall, clocks.at(wall.0))));
        event.at = Moment(offsets.correct(&event.record.who.node, wall.0));
    }
}

/// Makes times follow each process's sequence numbers, even if its clock was set back.
fn order_by_sequence(events: &mut [Event]) {
    // Older spans do not tell two processes with one incarnation apart, except by their starts.
    let mut processes: BTreeMap<_, (Moment, Vec<(u64, usize)>)> = BTreeMap::new();
    let mut starts = BTreeMap::new();
    for (place, event) in events.iter().enumerate() {
        let (who, Some(sequence)) = (&event.record.who, event.record.sequence) else { continue };
        let key = (&who.node, who.incarnation, who.start);
        if who.start.is_none() && matches!(event.record.fact, Fact::Started { .. }) {
            starts.insert(key, event.at);
        }
        processes.entry((key, starts.get(&key).copied())).or_default().1.push((sequence, place));
    }
    let processes: Vec<_> = processes.into_values().collect();
    for (mut latest, mut places) in processes {
        places.sort_unstable();
        for (_, place) in places {
            latest = latest.max(events[place].at);
            events[place].at = latest;
        }
    }
}

/// Returns every term that had a leader, in order.
#[must_use]
pub fn eras(history: &History) -> Vec<Era> {
    history.eras().to_vec()
}
