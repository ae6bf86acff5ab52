//! The timeline of the work: when it ran, when it did not, and when the records do not say.

use std::time::Duration;

use super::codes::{JobOutcome, RequestsState};
use super::eras::Era;
use super::intervals::{Interval, IntervalKind};
use super::job_failures::FailingJob;
use super::leaderships::Leaderships;
use super::members::Members;
use super::requests::{self, Serving};
use super::runs::{End, Run};
use super::series::{PAIR_WITHIN, Proof, STREAK_WITHIN, unproven};
use super::thinned::ThinnedLoop;
use crate::Fact;
use crate::event::Event;
use crate::moment::Moment;

/// The state of the work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    Running,
    /// The work ran, but close to a failure, and no reported progress covers this time.
    Unproven,
    /// Somebody led, and that leader's records are missing.
    Unrecorded,
    /// Work may have outlasted the last evidence of its leader, or too few members have records.
    Unobserved,
    Idle,
}

/// A time in which the work had one state.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stretch {
    pub(crate) from: Moment,
    pub(crate) until: Moment,
    pub(crate) work: Work,
}

/// The times in which each state applies. They may overlap.
#[derive(Default)]
struct Ranges(Vec<Stretch>);

/// The number of ranges of each state that cover a moment.
#[derive(Default)]
struct Coverage {
    running: i32,
    unproven: i32,
    unrecorded: i32,
    unobserved: i32,
}

/// The start of a range, with the `step` 1, or its end, with -1.
struct Edge {
    at: Moment,
    work: Work,
    step: i32,
}

/// Consecutive stretches from `first` on.
struct Stretches {
    first: Moment,
    all: Vec<Stretch>,
}

/// Returns consecutive stretches from the first record to the last.
pub(crate) fn timeline(
    known: Leaderships<'_>,
    intervals: &[Interval],
    jobs: &[FailingJob],
) -> Vec<Stretch> {
    let (first, last) = known.span();
    let proof = proof(known.eras);
    let mut ranges = Ranges::default();

    let mut runs = Vec::new();
    for era in known.eras.iter().filter(|era| era.is_established()) {
        runs.extend(&era.runs.all);
        ranges.add_doubts_of_era(era, known.members, proof);
    }
    ranges.add_runs(&runs, known.eras);

    // Work is unproven around failures, unless another job worked, and while it is silent.
    for (from, until) in unproven(&runs, proof, &crashed_attempts(known.events)) {
        ranges.add(Work::Unproven, from, until);
    }
    for job in jobs.iter().filter(|job| !job.others_worked) {
        let until = job.next_success.map_or(job.until, |at| at.min(job.until));
        ranges.add(Work::Unproven, job.from, until);
    }
    for silence in known.conditions.iter().filter(|it| it.silences_work()) {
        ranges.add(Work::Unproven, silence.from, silence.until.unwrap_or(last));
    }

    for blind in intervals.iter().filter(|one| one.kind == IntervalKind::Unobserved) {
        ranges.add(Work::Unobserved, blind.from, blind.until);
    }
    ranges.add_thinned_loops(&runs, known);

    ranges.flatten(first, last)
}

impl Ranges {
    fn add(&mut self, work: Work, from: Moment, until: Moment) {
        self.0.push(Stretch { from, until, work });
    }

    /// Adds the times that the records of an era (leadership) leave open.
    fn add_doubts_of_era(&mut self, era: &Era, members: &Members, proof: Proof) {
        for (from, until) in &era.runs.unrecorded {
            self.add(Work::Unrecorded, *from, *until);
        }
        self.add(Work::Unobserved, era.led_until(), era.may_work_until);
        if let Some((from, until)) = unproven_end(era, members, proof) {
            self.add(Work::Unproven, from, until);
        }
    }

    /// A run counts only outside the holes in its leader's records, where it may have failed.
    fn add_runs(&mut self, runs: &[&Run], eras: &[Era]) {
        let holes = Vec::from_iter(eras.iter().flat_map(|era| era.holes.iter().copied()));
        for (from, until) in &holes {
            self.add(Work::Unrecorded, *from, *until);
        }

        for run in runs.iter().filter(|run| run.is_work()) {
            let mut from = run.from;
            let later = &holes[holes.partition_point(|(_, end)| *end <= run.from)..];
            for (start, end) in later.iter().take_while(|(start, _)| *start < run.until) {
                self.add(Work::Running, from, *start);
                from = *end;
            }
            self.add(Work::Running, from, run.until);
        }
    }

    /// A journal thins a loop of failures or elections: it replaces the middle with a summary.
    fn add_thinned_loops(&mut self, runs: &[&Run], known: Leaderships<'_>) {
        let failed_runs = Vec::from_iter(runs.iter().filter(|run| run.has_failed()));
        for thinned in &known.members.thinned {
            if thinned.has_elections {
                self.add(Work::Unrecorded, thinned.from, thinned.until);
            }

            // Require a failed run, because `failures` also counts those that stopped no work.
            let earlier = failed_runs.partition_point(|run| run.from < thinned.until);
            if thinned.failures > 0
                && let Some(failed) = failed_runs[..earlier].last()
                && follows_failure(known, failed, thinned)
            {
                // The runs next to the omitted range are only partly recorded. Include them, up to
                // the distance at which two failures count as one series.
                let from = thinned.from.before(PAIR_WITHIN);
                self.add(Work::Unproven, from, thinned.until.after(PAIR_WITHIN));
            }
        }
    }

    /// Turns the ranges into consecutive stretches from `first` to `last`.
    fn flatten(self, first: Moment, last: Moment) -> Vec<Stretch> {
        let mut edges = Vec::new();
        for Stretch { from, until, work } in self.0 {
            let (from, until) = (from.max(first), until.min(last));
            if from < until {
                edges.push(Edge { at: from, work, step: 1 });
                edges.push(Edge { at: until, work, step: -1 });
            }
        }
        edges.sort_unstable_by_key(|edge| edge.at);

        let mut stretches = Stretches { first, all: Vec::new() };
        let mut coverage = Coverage::default();
        for edge in edges {
            stretches.extend(edge.at, coverage.prevailing());
            coverage.apply(&edge);
        }
        stretches.extend(last, Work::Idle);
        stretches.all
    }
}

impl Coverage {
    fn apply(&mut self, edge: &Edge) {
        match edge.work {
            Work::Running => self.running += edge.step,
            Work::Unproven => self.unproven += edge.step,
            Work::Unrecorded => self.unrecorded += edge.step,
            Work::Unobserved => self.unobserved += edge.step,
            Work::Idle => {}
        }
    }

    /// `Unproven` counts only where work ran or may have run unrecorded: the pause between two
    /// failed runs stays idle.
    fn prevailing(&self) -> Work {
        if self.unproven > 0 && (self.running > 0 || self.unrecorded > 0) {
            Work::Unproven
        } else if self.running > 0 {
            Work::Running
        } else if self.unrecorded > 0 {
            Work::Unrecorded
        } else if self.unobserved > 0 {
            Work::Unobserved
        } else {
            Work::Idle
        }
    }
}

impl Stretches {
    /// Gives the time from the end of the last stretch to `until`, if there is any, this state.
    fn extend(&mut self, until: Moment, work: Work) {
        let from = self.all.last().map_or(self.first, |last| last.until);
        if until <= from {
            return;
        }

        match self.all.last_mut() {
            Some(last) if last.work == work => last.until = until,
            _ => self.all.push(Stretch { from, until, work }),
        }
    }
}

/// Lets the admission of requests decide, wherever the work of a leader with a `Requests` ran.
pub(crate) fn with_requests(work: &[Stretch], servings: &[Serving]) -> Vec<Stretch> {
    let first = work.first().map_or(Moment(0), |it| it.from);
    let mut stretches = Stretches { first, all: Vec::new() };

    for &Stretch { from, until, work } in work {
        if matches!(work, Work::Running | Work::Unproven) {
            for serving in requests::during(servings, from, until) {
                let decided = match serving.state {
                    RequestsState::Admitted => Work::Running,
                    RequestsState::CheckFlapping => Work::Unproven,
                    _ => Work::Idle,
                };
                stretches.extend(serving.from, work);
                stretches.extend(serving.until.min(until), decided);
            }
        }
        stretches.extend(until, work);
    }

    // The last record of all may be the one that ends a gap.
    let mut stretches = stretches.all;
    let resumed = servings.last().filter(|it| it.state == RequestsState::Admitted);
    if let Some((last, resumed)) = stretches.last().zip(resumed)
        && last.work == Work::Idle
        && last.until == resumed.from
    {
        stretches.push(Stretch { from: resumed.from, until: resumed.from, work: Work::Running });
    }
    stretches
}

/// Returns the times at which a leader found that a scheduled attempt had crashed.
fn crashed_attempts(events: &[Event]) -> Vec<Moment> {
    events.iter().filter(|event| is_crash(&event.record.fact)).map(|event| event.at).collect()
}

fn is_crash(fact: &Fact) -> bool {
    let Fact::JobAttempt(attempt) = fact else { return false };
    let reason = attempt.reason.as_ref().map(JobOutcome::of);
    attempt.due.is_some() && reason == Some(JobOutcome::Crashed)
}

/// Returns the time before a forced end in which the work may already have been stuck. An end is
/// forced if the lease lapsed, the work was dropped, or the era ended with no end of its last run
/// recorded. The time begins at the run's last progress or renewal (`quiet_since`), or an election
/// timeout before the lapse, whichever applies and is earlier.
fn unproven_end(era: &Era, members: &Members, proof: Proof) -> Option<(Moment, Moment)> {
    let run = era.runs.all.last()?;
    let is_lost = run.end == End::Open && era.until.is_some();
    if era.lapsed.is_none() && era.dropped.is_none() && !is_lost {
        return None;
    }

    // What took the quorum may have stopped the work too. A job cannot even start without one.
    let without_quorum = match era.lapsed {
        Some(lapsed) if proof != Proof::None && !is_lost => {
            Some(lapsed.before(members.timeout(lapsed)))
        }
        _ => None,
    };
    Some((without_quorum.into_iter().chain(run.quiet_since).min()?, run.until))
}

/// Whether the thinned loop continues the failure of `failed`: no run that began between them
/// outlasted the loop, or ran long enough to end a series of failures (`STREAK_WITHIN`).
fn follows_failure(known: Leaderships<'_>, failed: &Run, thinned: &ThinnedLoop) -> bool {
    let runs = known
        .eras_until(thinned.until)
        .iter()
        .rev()
        .take_while(|era| era.led_until() >= failed.until)
        .flat_map(|era| &era.runs.all);
    let mut later = runs.filter(|run| (failed.until..thinned.until).contains(&run.from));
    later.all(|run| {
        run.from > thinned.from || (run.until < thinned.until && run.lasted() <= STREAK_WITHIN)
    })
}

/// Returns how this group's work shows that it succeeds.
fn proof(eras: &[Era]) -> Proof {
    if eras.iter().any(|era| era.runs.has_jobs()) {
        Proof::Jobs
    } else if eras.iter().flat_map(|era| &era.runs.all).any(|run| run.progress.is_some()) {
        Proof::Reports
    } else {
        Proof::None
    }
}

impl Stretch {
    pub(crate) fn is_gap(&self) -> bool {
        matches!(self.work, Work::Idle | Work::Unobserved | Work::Unproven)
    }

    pub(crate) fn lasted(&self) -> Duration {
        self.until.since(self.from)
    }
}
