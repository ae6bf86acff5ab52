//! The timeline of the work (the application code that runs only on the leader): when it ran, when
//! it did not, and when the records do not say. An *era* is a term that had a leader.

use std::collections::BTreeSet;
use std::time::Duration;

use super::intervals::{Interval, IntervalKind};
use super::leaderships::Leaderships;
use super::moment::Moment;
use super::runs::{End, Run};

/// Two failures belong together if the work ran no longer than this between them.
pub(crate) const PAIR_WITHIN: Duration = Duration::from_secs(15);
/// Replaces `PAIR_WITHIN` in a series of three or more failures.
const STREAK_WITHIN: Duration = Duration::from_secs(600);

/// The state of the work. If several apply, the first variant wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    Running,
    /// An attempt in a run of failures, beyond the progress that it reported.
    #[allow(dead_code)]
    Unproven,
    /// Somebody led, and that leader's records are missing.
    Unrecorded,
    /// Work may have outlasted its leader's last sign, or too few members recorded anything.
    Unobserved,
    Idle,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Stretch {
    pub(crate) from: Moment,
    pub(crate) until: Moment,
    pub(crate) work: Work,
}

/// A time without work. A run of failures is one gap, with the runs between them.
#[derive(Debug, Clone)]
pub(crate) struct Gap {
    pub(crate) from: Moment,
    pub(crate) until: Moment,
    /// The stretches before and after it; `None` at an end of the evidence.
    pub(crate) before: Option<Work>,
    pub(crate) after: Option<Work>,
    pub(crate) at_least: Duration,
    pub(crate) at_most: Duration,
    /// The runs that failed, each with the position of its era.
    pub(crate) failures: Vec<(usize, Run)>,
}

pub(crate) fn timeline(known: Leaderships<'_>, intervals: &[Interval]) -> Vec<Stretch> {
    const KINDS: [Work; 4] = [Work::Running, Work::Unproven, Work::Unrecorded, Work::Unobserved];
    let (first, last) = known.span();
    let mut edges = vec![(last, 0, 0)];
    let mut add = |work: Work, from: Moment, until: Moment| {
        let (from, until) = (from.max(first), until.min(last));
        if from < until {
            edges.extend([(from, work as usize, 1), (until, work as usize, -1)]);
        }
    };
    for era in known.eras.iter().filter(|era| era.is_established()) {
        let runs = era.runs.all.iter().filter(|run| run.is_work());
        runs.for_each(|run| add(Work::Running, run.from, run.until));
        era.runs.unrecorded.iter().for_each(|(from, until)| add(Work::Unrecorded, *from, *until));
        add(Work::Unobserved, era.led_until(), era.may_work_until);
    }
    let blind = intervals.iter().filter(|one| one.kind == IntervalKind::Unobserved);
    blind.for_each(|interval| add(Work::Unobserved, interval.from, interval.until));
    edges.sort_unstable();
    let (mut stretches, mut open, mut from) = (Vec::<Stretch>::new(), [0; 4], first);
    for (until, kind, step) in edges {
        let work = open.iter().position(|count| *count > 0).map_or(Work::Idle, |at| KINDS[at]);
        match stretches.last_mut() {
            _ if until == from => {}
            Some(last) if last.work == work => last.until = until,
            _ => stretches.push(Stretch { from, until, work }),
        }
        (open[kind], from) = (open[kind] + step, until);
    }
    stretches
}

pub(crate) fn gaps(known: Leaderships<'_>, all: &[Stretch]) -> Vec<Gap> {
    let eras = known.eras.iter().enumerate();
    let runs = eras.flat_map(|(at, era)| era.runs.all.iter().map(move |run| (at, run.clone())));
    let mut failures = runs.filter(|(_, run)| run.has_failed()).peekable();
    // The recorded end of a run shows that work ran just before, even if nothing else does.
    let eras = known.eras.iter().filter(|era| !era.hides_failure());
    let ended =
        eras.flat_map(|era| &era.runs.all).filter(|run| run.end != End::Open && run.has_end);
    let ends: BTreeSet<_> = ended.filter(|run| run.is_work()).map(|run| run.until).collect();
    let mut gaps = Vec::new();
    let mut at = 0;
    let is_gap = |one: &Stretch| matches!(one.work, Work::Idle | Work::Unobserved);
    for part in all.chunk_by(|one, next| is_gap(one) == is_gap(next)) {
        let (before, after) = (all[..at].last(), all.get(at + part.len()));
        at += part.len();
        if !is_gap(&part[0]) {
            continue;
        }
        let (from, until) = (part[0].from, part[part.len() - 1].until);
        gaps.push(Gap {
            from,
            until,
            before: ends.contains(&from).then_some(Work::Running).or(before.map(|one| one.work)),
            after: after.map(|one| one.work),
            at_least: part.iter().filter(|one| one.work == Work::Idle).map(Stretch::lasted).sum(),
            at_most: until.since(from),
            failures: std::iter::from_fn(|| failures.next_if(|(_, run)| run.until <= until))
                .collect(),
        });
    }
    // The records of the members never begin and end at the same moment.
    gaps.retain(|gap| {
        gap.before.and(gap.after).is_some() || !gap.at_least.is_zero() || !gap.failures.is_empty()
    });
    let follows = |within| {
        move |one: &Gap, next: &Gap| {
            !one.failures.is_empty()
                && !next.failures.is_empty()
                && next.from.since(one.until) <= within
        }
    };
    let streaks = gaps.chunk_by(follows(STREAK_WITHIN)).flat_map(|streak| {
        let count: usize = streak.iter().map(|gap| gap.failures.len()).sum();
        streak.chunk_by(follows(if count > 2 { STREAK_WITHIN } else { PAIR_WITHIN }))
    });
    streaks.flat_map(|streak| streak.iter().cloned().reduce(|a, b| a.join(b, all))).collect()
}

impl Stretch {
    pub(crate) fn lasted(&self) -> Duration {
        self.until.since(self.from)
    }
}

impl Gap {
    /// Adds the next gap. A leader without records in between may have run no work either.
    fn join(mut self, next: Gap, all: &[Stretch]) -> Gap {
        let at = |moment| all.partition_point(|one| one.from < moment);
        let unknown =
            all[at(self.until)..at(next.from)].iter().filter(|it| it.work != Work::Running);
        (self.until, self.after) = (next.until, next.after);
        self.at_least += next.at_least;
        self.at_most += next.at_most + unknown.map(Stretch::lasted).sum::<Duration>();
        self.failures.extend(next.failures);
        self
    }

    /// Returns `at_most`, unless the gap begins the records or is followed by unrecorded work.
    pub(crate) fn workless(&self) -> Option<Duration> {
        (self.before.is_some() && self.after != Some(Work::Unrecorded)).then_some(self.at_most)
    }
}
