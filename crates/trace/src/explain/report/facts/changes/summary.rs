//! The short form of the table of changes: one line, in which the members that did the same share
//! an entry. A *round* is such a series with each member at most once, as a deploy is.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use super::{Change, Line, Step};
use crate::Name;
use crate::explain::diagnosis::ranking::{JUST_NOW, NEAR};
use crate::explain::report::facts::when_to_the_second;
use crate::explain::report::words::{grouped, short_list};
use crate::explain::timeline::history::History;
use crate::moment::Moment;
use crate::sorting::OrderBy;

/// The most entries before the other changes are counted.
const ENTRIES_MAX: usize = 4;
/// More rounds of one kind than this are a loop.
const ROUNDS_MAX: usize = 3;
/// A shorter pause does not end a round.
const PAUSE_MIN: Duration = Duration::from_secs(10);

/// The times whose changes the line describes.
#[derive(Clone, Copy)]
pub(super) struct Focus {
    /// The beginning and the end of the incident.
    pub(super) from: Moment,
    pub(super) until: Moment,
    /// The end of the evidence, if the report is about the present too.
    pub(super) now: Option<Moment>,
}

/// The part of the focus that a change is near to.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Near {
    Incident,
    Present,
    Neither,
}

/// One or more rounds of one kind of change.
struct Entry<'c> {
    changes: Vec<&'c Change>,
    /// The time between the focus and the nearest of the changes.
    distance: Duration,
    /// Whether another entry of its kind is nearer.
    is_further: bool,
}

/// Counts all changes, and describes those near the `focus`.
pub(super) fn line(history: &History, all: &[Change], focus: Focus) -> Line {
    // The changes of an old incident share no entry with the recent ones.
    let kinds = grouped(all, |it| (&it.kind, focus.near(it)));
    let mut entries = Vec::from_iter(kinds.iter().flat_map(|kind| entries(kind, focus)));
    entries.order_by_key(|it| (!it.is_near(), it.is_first_start(), it.rank()));

    if !entries.first().is_some_and(Entry::is_near) {
        return Line::new(format!("Changes ({}): none near the incident.", all.len()));
    }

    // A single further entry takes little more room than its count.
    let notable = entries.iter().filter(|it| it.is_near() && !it.is_first_start()).count();
    let mut shown = notable.clamp(1, ENTRIES_MAX);
    if entries.len() == shown + 1 {
        shown += 1;
    }
    let more: usize = entries.split_off(shown).iter().map(|it| it.changes.len()).sum();
    entries.order_by_key(|it| it.changes[0].at);

    let mut parts = Vec::new();
    for alike in entries.chunk_by(|one, next| one.describe() == next.describe()) {
        if entries.len() > 1 && alike[0].is_start_of_all(history) {
            parts.push("all started".to_owned());
        } else {
            let times = Vec::from_iter(alike.iter().map(|it| it.times(history)));
            parts.push(format!("{} ({})", alike[0].describe(), times.join("), and again (")));
        }
    }
    if more > 0 {
        parts.push(format!("and {more} more"));
    }
    Line::new(format!("Changes ({}): {}.", all.len(), parts.join("; ")))
}

/// Returns an entry for each round of one kind of change. One member's repetitions share an entry.
/// So do the rounds of a loop, except for the nearest and the last.
fn entries<'c>(kind: &[&'c Change], focus: Focus) -> Vec<Entry<'c>> {
    let rounds = rounds(kind);
    let distances = Vec::from_iter(rounds.iter().map(|round| focus.distance_of_round(round)));
    // Of rounds that are equally near, the later one counts.
    let nearest = (0..rounds.len()).min_by_key(|at| (distances[*at], Reverse(*at)));

    let mut entries = Vec::<Entry<'_>>::new();
    for (at, round) in rounds.iter().enumerate() {
        let distance = distances[at];
        let is_further = Some(at) != nearest;

        match entries.last_mut() {
            Some(entry) if joins_round_before(&rounds, at, nearest) => {
                entry.changes.extend_from_slice(round);
                entry.distance = entry.distance.min(distance);
                entry.is_further &= is_further;
            }
            _ => entries.push(Entry { changes: round.to_vec(), distance, is_further }),
        }
    }
    entries
}

/// Whether the round `at`, which is not the first, shares an entry with the round before it.
fn joins_round_before(rounds: &[&[&Change]], at: usize, nearest: Option<usize>) -> bool {
    if let ([one], [next]) = (rounds[at - 1], rounds[at])
        && one.nodes == next.nodes
    {
        return true;
    }

    let is_loop = rounds.len() > ROUNDS_MAX;
    let is_last = at + 1 == rounds.len();
    let is_either_nearest = nearest == Some(at - 1) || nearest == Some(at);
    is_loop && !is_last && !is_either_nearest
}

/// Divides the changes of one kind where a member repeats its change, and at unusual pauses.
fn rounds<'k, 'c>(kind: &'k [&'c Change]) -> Vec<&'k [&'c Change]> {
    let mut rounds = Vec::new();
    let mut first = 0;
    for at in 1..kind.len() {
        if let Some(length) = round_length(&kind[first..=at]) {
            rounds.push(&kind[first..first + length]);
            first += length;
        }
    }
    rounds.push(&kind[first..]);
    rounds
}

/// Returns how many of `changes` form a round, if the last of them shows that the round has ended.
fn round_length(changes: &[&Change]) -> Option<usize> {
    let (newest, earlier) = changes.split_last()?;
    let last = earlier.len();

    // The longest pause shows which of a member's two changes belongs to the others.
    if let Some(former) = earlier.iter().rposition(|it| share_a_member(it, newest)) {
        return (former + 1..=last).max_by_key(|at| pause_before(changes, *at));
    }

    let usual = (1..last).map(|at| pause_before(changes, at)).max()?;
    let is_unusual = pause_before(changes, last) > PAUSE_MIN.max(4 * usual);
    is_unusual.then_some(last)
}

fn pause_before(changes: &[&Change], at: usize) -> Duration {
    changes[at].at.since(changes[at - 1].latest)
}

fn share_a_member(one: &Change, other: &Change) -> bool {
    one.nodes.iter().any(|node| other.nodes.contains(node))
}

impl Focus {
    fn near(self, change: &Change) -> Near {
        if self.distance_from_incident(change) <= JUST_NOW {
            Near::Incident
        } else if self.age(change) <= JUST_NOW {
            Near::Present
        } else {
            Near::Neither
        }
    }

    /// Returns the least time between a change in `round` and the incident or the present.
    fn distance_of_round(self, round: &[&Change]) -> Duration {
        let distances = round.iter().map(|it| self.distance_from_incident(it).min(self.age(it)));
        distances.min().unwrap_or_default()
    }

    fn distance_from_incident(self, change: &Change) -> Duration {
        self.from.since(change.at).max(change.at.since(self.until))
    }

    fn age(self, change: &Change) -> Duration {
        self.now.map_or(Duration::MAX, |now| now.since(change.at))
    }
}

impl Entry<'_> {
    fn is_near(&self) -> bool {
        self.distance <= JUST_NOW
    }

    fn is_first_start(&self) -> bool {
        self.changes[0].step == Step::FirstStart
    }

    fn is_start_of_all(&self, history: &History) -> bool {
        let voters = history.members.voters(self.changes[self.changes.len() - 1].at);
        self.is_first_start() && voters.len() > 1 && self.nodes().into_iter().eq(voters)
    }

    /// Each kind gets an entry before any gets a second. Of those, a change within a minute of the
    /// focus comes first, because it may be the cause.
    fn rank(&self) -> (bool, bool, Step, Duration) {
        (self.is_further, self.distance > NEAR, self.changes[0].step, self.distance)
    }

    fn nodes(&self) -> BTreeSet<&Name> {
        self.changes.iter().flat_map(|it| &it.nodes).collect()
    }

    /// Says who did what.
    fn describe(&self) -> String {
        let first = self.changes[0];
        let nodes = self.nodes();
        let what = match first.plural {
            Some(plural) if nodes.len() > 1 => plural,
            _ => &first.kind,
        };
        format!("{} {what}", short_list(nodes.iter()))
    }

    /// Says when, and how often if a member has repeated the change.
    fn times(&self, history: &History) -> String {
        let from = when_to_the_second(history, self.changes[0].earliest);
        let until = when_to_the_second(history, self.changes[self.changes.len() - 1].latest);
        let times = if from == until { from } else { format!("{from} to {until}") };

        let count: usize = self.changes.iter().map(|it| it.nodes.len() * (it.repeats + 1)).sum();
        if count > self.nodes().len() { format!("{count} in all, {times}") } else { times }
    }
}
