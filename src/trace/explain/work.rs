//! The timeline of the work (the application code that runs only on the leader): when it ran, when
//! it did not, and when the records do not say. An *era* is a term that had a leader.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use serde_json::{Value, json};

use super::Name;
use super::history::History;
use super::intervals::IntervalKind;
use super::members::Process;
use super::moment::{Moment, iso, spoken};
use super::runs::{End, Run};

/// Two failures belong together if the work ran no longer than this between them.
const PAIR_WITHIN: Duration = Duration::from_secs(15);
/// Replaces `PAIR_WITHIN` in a series of three or more failures.
const STREAK_WITHIN: Duration = Duration::from_secs(600);
/// Work that takes longer to stop needs a look.
const SLOW_STOP: Duration = Duration::from_secs(5);

/// The state of the work. If several apply, the first variant wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::trace) enum Work {
    Running,
    /// Somebody led, and that leader's records are missing.
    Unrecorded,
    /// Work may have outlasted its leader's last sign, or too few members recorded anything.
    Unobserved,
    Idle,
}

#[derive(Debug, Clone, Copy)]
pub(in crate::trace) struct Stretch {
    pub(in crate::trace) from: Moment,
    pub(in crate::trace) until: Moment,
    pub(in crate::trace) work: Work,
}

/// A time without work. A run of failures is one gap, with the runs between them.
#[derive(Debug, Clone)]
pub(super) struct Gap {
    pub(super) from: Moment,
    pub(super) until: Moment,
    /// The stretches before and after it; `None` at an end of the evidence.
    pub(super) before: Option<Work>,
    pub(super) after: Option<Work>,
    pub(super) at_least: Duration,
    pub(super) at_most: Duration,
    /// The runs that failed, each with the position of its era.
    pub(super) failures: Vec<(usize, Run)>,
}

pub(super) fn timeline(history: &History) -> Vec<Stretch> {
    const KINDS: [Work; 3] = [Work::Running, Work::Unrecorded, Work::Unobserved];
    let (first, last) = history.span();
    let mut edges = vec![(last, 0, 0)];
    let mut add = |work: Work, from: Moment, until: Moment| {
        let (from, until) = (from.max(first), until.min(last));
        if from < until {
            edges.extend([(from, work as usize, 1), (until, work as usize, -1)]);
        }
    };
    for era in history.eras().iter().filter(|era| era.is_established()) {
        let runs = era.runs.all.iter().filter(|run| run.is_work());
        runs.for_each(|run| add(Work::Running, run.from, run.until));
        era.runs.unrecorded.iter().for_each(|(from, until)| add(Work::Unrecorded, *from, *until));
        add(Work::Unobserved, era.led_until(), era.may_work_until);
    }
    let blind = history.intervals().iter().filter(|one| one.kind == IntervalKind::Unobserved);
    blind.for_each(|interval| add(Work::Unobserved, interval.from, interval.until));
    edges.sort_unstable();
    let (mut stretches, mut open, mut from) = (Vec::<Stretch>::new(), [0; 3], first);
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

pub(super) fn gaps(history: &History) -> Vec<Gap> {
    let eras = history.eras().iter().enumerate();
    let runs = eras.flat_map(|(at, era)| era.runs.all.iter().map(move |run| (at, run.clone())));
    let mut failures = runs.filter(|(_, run)| run.has_failed()).peekable();
    // The recorded end of a run shows that work ran just before, even if nothing else does.
    let eras = history.eras().iter().filter(|era| !era.hides_failure());
    let ended =
        eras.flat_map(|era| &era.runs.all).filter(|run| run.end != End::Open && run.has_end);
    let ends: BTreeSet<_> = ended.filter(|run| run.is_work()).map(|run| run.until).collect();
    let (all, mut gaps, mut at) = (&history.work, Vec::new(), 0);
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
    pub(super) fn lasted(&self) -> Duration {
        self.until.since(self.from)
    }

    pub(super) fn to_json(self) -> Value {
        let kind = match self.work {
            Work::Running => "running",
            Work::Idle => "none",
            Work::Unrecorded | Work::Unobserved => "unobserved",
        };
        json!({ "from": iso(self.from), "to": iso(self.until), "kind": kind })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct WorkStatus {
    /// `running`, `failing`, `none` or `unknown`.
    pub(super) state: &'static str,
    node: Option<Name>,
    since: Option<Moment>,
    /// False if the state began before `since`.
    has_beginning: bool,
    lasted: Duration,
    failures: usize,
    verb: &'static str,
    /// When the running work was asked to stop, and how long ago.
    stopping: Option<(Moment, Duration)>,
    /// The number of runs that ended without an error under the current leader.
    finished: usize,
}

impl WorkStatus {
    pub(super) fn of(history: &History) -> WorkStatus {
        let (end, gap) = (history.span().1, history.gaps.last());
        let era = history.eras().last().filter(|era| era.until.is_none() && era.runs.is_open());
        let run =
            era.and_then(|era| era.runs.all.last().filter(|run| run.until >= era.led_until()));
        let node = era.filter(|_| run.is_some()).map(|era| era.leader.clone());
        let (state, began) = match (gap, run) {
            (Some(gap), _) if history.is_failing(gap) => ("failing", Some((gap.from, true))),
            (_, Some(run)) => ("running", Some((run.from, run.has_start))),
            (Some(gap), None) if gap.after.is_none() => {
                ("none", Some((gap.from, gap.before == Some(Work::Running))))
            }
            _ => ("unknown", None),
        };
        let leading = history.eras().last().filter(|era| era.until.is_none());
        let runs = leading.iter().flat_map(|era| &era.runs.all);
        let asked = era.and_then(|era| era.revoked.as_ref()).filter(|_| state == "running");
        let has_returned = |gap: &Gap| gap.failures.iter().all(|(_, run)| run.end == End::Returned);
        let is_partial = gap.is_some_and(|gap| history.may_lack_failures(gap));
        let failed = if is_partial { "failed at least" } else { "failed" };
        WorkStatus {
            stopping: asked.map(|(at, _)| (*at, end.since(*at))),
            finished: runs.filter(|run| run.end == End::Finished).count(),
            state,
            node,
            since: began.map(|(since, _)| since),
            has_beginning: began.is_some_and(|(_, has_beginning)| has_beginning),
            lasted: began.map_or(Duration::ZERO, |(since, _)| end.since(since)),
            failures: gap.filter(|_| state == "failing").map_or(0, |gap| gap.failures.len()),
            verb: if gap.is_some_and(has_returned) { "ended" } else { failed },
        }
    }

    /// Returns advice if the work is absent or slow to stop, whatever the cause.
    pub(super) fn advice(&self) -> Option<String> {
        match (self.state, self.stopping) {
            (_, Some((_, lasted))) if lasted > SLOW_STOP => Some(
                "check whether the work is finishing its job: no successor starts until it returns or reaches `drain_limit`.".to_owned(),
            ),
            ("none", _) if self.finished > 1 => Some(format!(
                "the work has ended without an error {} times under this leader: if it should keep running, read its log.",
                self.finished
            )),
            ("none", _) => Some(
                "no work ran when the evidence ends: run this command again in a few seconds, or read a longer time.".to_owned(),
            ),
            _ => None,
        }
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "state": self.state,
            "node": self.node.as_deref(),
            "since": self.since.map(iso),
            "stopping_since": self.stopping.map(|(at, _)| iso(at)),
        })
    }
}

impl fmt::Display for WorkStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(since) = self.since else { return f.write_str("whether work runs is unknown") };
        match (self.state, &self.node) {
            ("failing", _) => write!(f, "the work has {} {} times", self.verb, self.failures)?,
            (_, Some(node)) => write!(f, "work is running on {node},")?,
            _ => f.write_str("no work is running,")?,
        }
        let bound = if self.has_beginning { "" } else { " at least" };
        write!(f, "{bound} since {} ({})", since.clock(), spoken(self.lasted))?;
        if let Some((_, lasted)) = self.stopping {
            write!(f, ", and was asked to stop {} ago", spoken(lasted))?;
        }
        match self.node.as_ref().filter(|_| self.state == "failing") {
            Some(node) => write!(f, ", and has started again on {node}"),
            None => Ok(()),
        }
    }
}

impl History {
    /// Returns a JSON array of the periods in which the leader-only application code was running,
    /// was not running, or was unobserved.
    #[must_use]
    pub fn work_to_json(&self) -> Value {
        self.work.iter().map(|stretch| stretch.to_json()).collect()
    }

    pub(in crate::trace) fn failures(&self) -> impl Iterator<Item = Moment> {
        self.gaps.iter().flat_map(|gap| &gap.failures).map(|(_, run)| run.until)
    }

    /// Whether a member's records are missing, or begin too late to hold all failures of `gap`.
    pub(super) fn may_lack_failures(&self, gap: &Gap) -> bool {
        let is_cut = |it: &Process| !it.has_start && gap.from <= it.first.after(PAIR_WITHIN);
        !self.silent().is_empty() || self.processes().any(is_cut)
    }

    pub(super) fn gaps_during(&self, from: Moment, until: Moment) -> &[Gap] {
        let gaps = &self.gaps[self.gaps.partition_point(|gap| gap.until < from)..];
        &gaps[..gaps.partition_point(|gap| gap.from <= until)]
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
    pub(super) fn workless(&self) -> Option<Duration> {
        (self.before.is_some() && self.after != Some(Work::Unrecorded)).then_some(self.at_most)
    }

    pub(super) fn length(&self) -> String {
        let (least, most) = (spoken(self.at_least), spoken(self.at_most));
        let mut text = match self.after {
            after if after == Some(Work::Unrecorded) || self.before.is_none() => {
                format!("no work for at least {least}")
            }
            _ if least == most => format!("no work for {most}"),
            _ if self.at_least.as_secs() == 0 => format!("no work for up to {most}"),
            _ => format!("no work for up to {most} (at least {least})"),
        };
        let whole = self.until.since(self.from);
        if whole > self.at_most {
            text += &format!(" in total, within {}", spoken(whole));
        }
        text += match self.before {
            None => " from the beginning of the evidence",
            Some(Work::Unrecorded) => " after the former leader, whose work may have ended earlier",
            Some(_) => "",
        };
        text + match self.after {
            None => ", to the end of the evidence",
            Some(Work::Unrecorded) => "; the next leader's work is unobserved",
            Some(_) => "",
        }
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "from": iso(self.from),
            "to": self.after.map(|_| iso(self.until)),
            "length_s": self.until.since(self.from).as_secs_f64(),
            "min_s": self.at_least.as_secs_f64(),
            "max_s": self.workless().filter(|_| self.before == Some(Work::Running)).map(|it| it.as_secs_f64()),
            "failures": self.failures.len(),
        })
    }
}
