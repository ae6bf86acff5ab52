//! The short form of the table of changes: one line, in which the members that did the same share
//! an entry. A *round* is such a series with each member at most once, as a deploy is.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use super::{Change, Line, Step, when};
use crate::Name;
use crate::explain::diagnosis::ranking::JUST_NOW;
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
    pub(super) incident: (Moment, Moment),
    /// The end of the evidence, if the report is about the present too.
    pub(super) now: Option<Moment>,
}

struct Entry<'c> {
    changes: Vec<&'c Change>,
    distance: Duration,
    /// Whether another entry of its kind is nearer.
    is_further: bool,
}

/// Counts all changes, and describes those near the `focus`.
pub(super) fn line(history: &History, all: &[Change], focus: Focus) -> Line {
    // The changes of an old incident share no entry with the recent ones.
    let period = |it: &Change| focus.distances(it).iter().position(|it| *it <= JUST_NOW);
    let kinds = grouped(all, |it| (&it.kind, period(it)));
    let mut entries = Vec::from_iter(kinds.iter().flat_map(|kind| entries(kind, focus)));
    entries.order_by_key(|it| (!it.is_near(), it.is_first_start(), it.rank()));

    if !entries.first().is_some_and(Entry::is_near) {
        return Line::new(format!("Changes ({}): none near the incident.", all.len()));
    }

    // A single further entry takes little more room than its count.
    let notable = entries.iter().filter(|it| it.is_near() && !it.is_first_start()).count();
    let mut shown = notable.clamp(1, ENTRIES_MAX);
    shown += usize::from(entries.len() == shown + 1);
    let more: usize = entries.split_off(shown).iter().map(|it| it.changes.len()).sum();
    entries.order_by_key(|it| it.changes[0].at);

    let mut parts = Vec::new();
    for alike in entries.chunk_by(|one, next| one.describe() == next.describe()) {
        let times = Vec::from_iter(alike.iter().map(|it| it.times(history))).join("), and again (");
        parts.push(match entries.len() > 1 && alike[0].is_start_of_all(history) {
            true => "all started".to_owned(),
            false => format!("{} ({times})", alike[0].describe()),
        });
    }
    parts.extend((more > 0).then(|| format!("and {more} more")));
    Line::new(format!("Changes ({}): {}.", all.len(), parts.join("; ")))
}

/// Returns an entry for each round of one kind of change. One member's repetitions share an entry.
/// So do the rounds of a loop, except for the nearest and the last.
fn entries<'c>(kind: &[&'c Change], focus: Focus) -> Vec<Entry<'c>> {
    let rounds = rounds(kind);
    let distance = |round: &[&Change]| round.iter().flat_map(|it| focus.distances(it)).min();
    let nearest = (0..rounds.len()).min_by_key(|at| (distance(rounds[*at]), Reverse(*at)));
    let is_loose = |at: usize| Some(at) != nearest && at + 1 < rounds.len();

    let mut entries = Vec::<Entry<'_>>::new();
    for (at, round) in rounds.iter().enumerate() {
        let distance = distance(round).unwrap_or_default();
        let is_further = Some(at) != nearest;
        let is_joined = at.checked_sub(1).is_some_and(|before| {
            matches!((rounds[before], *round), ([one], [next]) if one.nodes == next.nodes)
                || (rounds.len() > ROUNDS_MAX && is_loose(before) && is_loose(at))
        });

        match entries.last_mut().filter(|_| is_joined) {
            Some(entry) => {
                entry.changes.extend_from_slice(round);
                entry.distance = entry.distance.min(distance);
                entry.is_further &= is_further;
            }
            None => entries.push(Entry { changes: round.to_vec(), distance, is_further }),
        }
    }
    entries
}

/// Divides the changes of one kind where a member repeats its change, and at unusual pauses.
fn rounds<'k, 'c>(kind: &'k [&'c Change]) -> Vec<&'k [&'c Change]> {
    let pause_before = |at: usize| kind[at].at.since(kind[at - 1].span.1);

    let mut rounds = Vec::new();
    let mut first = 0;
    for (at, change) in kind.iter().enumerate().skip(1) {
        let shares_member = |it: &usize| kind[*it].nodes.iter().any(|it| change.nodes.contains(it));
        let usual = (first + 1..at).map(pause_before).max();
        let next = match (first..at).rfind(shares_member) {
            // The longest pause shows which of the member's two changes belongs to the others.
            Some(former) => (former + 1..=at).max_by_key(|it| pause_before(*it)),
            None => usual.filter(|usual| pause_before(at) > PAUSE_MIN.max(4 * *usual)).map(|_| at),
        };

        if let Some(next) = next {
            rounds.push(&kind[first..next]);
            first = next;
        }
    }
    rounds.push(&kind[first..]);
    rounds
}

impl Focus {
    /// Returns the time from the incident to `change`, and that from `change` to the present.
    fn distances(self, change: &Change) -> [Duration; 2] {
        let (from, until) = self.incident;
        let age = self.now.map_or(Duration::MAX, |now| now.since(change.at));
        [from.since(change.at).max(change.at.since(until)), age]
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

    /// Each kind gets an entry before any gets a second.
    fn rank(&self) -> (bool, Step, Duration) {
        (self.is_further, self.changes[0].step, self.distance)
    }

    fn nodes(&self) -> BTreeSet<&Name> {
        self.changes.iter().flat_map(|it| &it.nodes).collect()
    }

    /// Says who did what.
    fn describe(&self) -> String {
        let (first, nodes) = (self.changes[0], self.nodes());
        let what = first.plural.filter(|_| nodes.len() > 1).unwrap_or(&first.kind);
        format!("{} {what}", short_list(nodes.iter()))
    }

    /// Says when, and how often if a member has repeated the change.
    fn times(&self, history: &History) -> String {
        let (first, last) = (self.changes[0], self.changes[self.changes.len() - 1]);
        let second = |at| when(history, at).split('.').next().unwrap_or_default().to_owned();
        let mut ends = vec![second(first.span.0), second(last.span.1)];
        ends.dedup();

        let count: usize = self.changes.iter().map(|it| it.nodes.len() * (it.repeats + 1)).sum();
        let total = (count > self.nodes().len()).then(|| format!("{count} in all, "));
        total.unwrap_or_default() + &ends.join(" to ")
    }
}
