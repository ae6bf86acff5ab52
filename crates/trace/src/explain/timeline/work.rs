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

/// The state of the work. `prevailing` relies on the order of the variants.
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

/// A state, and the start and end of a time in which it applies. Ranges may overlap.
type Range = (Work, Moment, Moment);

/// Returns consecutive stretches from the first record to the last.
pub(crate) fn timeline(
    known: Leaderships<'_>,
    intervals: &[Interval],
    jobs: &[FailingJob],
) -> Vec<Stretch> {
    let (first, last) = known.span();
    let proof = proof(known.eras);
    let mut ranges = Vec::new();
    let mut add = |work, from, until| ranges.push((work, from, until));

    // Collect the runs of each era (leadership), and the times that its records leave open.
    let mut runs = Vec::new();
    for era in known.eras.iter().filter(|era| era.is_established()) {
        runs.extend(&era.runs.all);
        era.runs.unrecorded.iter().for_each(|(from, until)| add(Work::Unrecorded, *from, *until));
        add(Work::Unobserved, era.led_until(), era.may_work_until);

        if let Some((from, until)) = unproven_end(era, known.members, proof) {
            add(Work::Unproven, from, until);
        }
    }

    // A run counts only outside the holes in its leader's records, where it may have failed.
    let holes = Vec::from_iter(known.eras.iter().flat_map(|era| era.holes.iter().copied()));
    holes.iter().for_each(|(from, until)| add(Work::Unrecorded, *from, *until));
    for run in runs.iter().filter(|run| run.is_work()) {
        let mut from = run.from;
        let later = &holes[holes.partition_point(|(_, end)| *end <= run.from)..];
        for (start, end) in later.iter().take_while(|(start, _)| *start < run.until) {
            add(Work::Running, from, *start);
            from = *end;
        }
        add(Work::Running, from, run.until);
    }

    // Work is unproven around failures, unless another job worked, and while it is silent.
    for (from, until) in unproven(&runs, proof, &crashed_attempts(known.events)) {
        add(Work::Unproven, from, until);
    }
    for job in jobs.iter().filter(|job| !job.others_worked) {
        add(Work::Unproven, job.from, job.next_success.map_or(job.until, |at| at.min(job.until)));
    }
    for silence in known.conditions.iter().filter(|it| it.silences_work()) {
        add(Work::Unproven, silence.from, silence.until.unwrap_or(last));
    }

    for blind in intervals.iter().filter(|one| one.kind == IntervalKind::Unobserved) {
        add(Work::Unobserved, blind.from, blind.until);
    }

    // A journal thins a loop of failures or elections: it replaces the middle with a summary.
    let failed_runs = Vec::from_iter(runs.iter().filter(|run| run.has_failed()));
    for thinned in &known.members.thinned {
        if thinned.has_elections {
            add(Work::Unrecorded, thinned.from, thinned.until);
        }

        // Require a failed run, because `failures` also counts those that stopped no work.
        let earlier = failed_runs.partition_point(|run| run.from < thinned.until);
        let failed = failed_runs[..earlier].last();
        if thinned.failures > 0 && failed.is_some_and(|run| follows_failure(known, run, thinned)) {
            // The runs next to the omitted range are only partly recorded. Include them, up to the
            // distance at which two failures count as one series.
            add(Work::Unproven, thinned.from.before(PAIR_WITHIN), thinned.until.after(PAIR_WITHIN));
        }
    }

    flatten(first, last, &ranges)
}

/// Lets the admission of requests decide, wherever the work of a leader with a `Requests` ran.
pub(crate) fn with_requests(work: &[Stretch], servings: &[Serving]) -> Vec<Stretch> {
    let mut stretches = Vec::<Stretch>::new();

    // Appends a stretch from the end of the last one, unless it would be empty.
    let first = work.first().map_or(Moment(0), |it| it.from);
    let mut extend = |until: Moment, work: Work| {
        let from = stretches.last().map_or(first, |last| last.until);
        match stretches.last_mut() {
            _ if until <= from => {}
            Some(last) if last.work == work => last.until = until,
            _ => stretches.push(Stretch { from, until, work }),
        }
    };

    for &Stretch { from, until, work } in work {
        if matches!(work, Work::Running | Work::Unproven) {
            for serving in requests::during(servings, from, until) {
                let decided = match serving.state {
                    RequestsState::Admitted => Work::Running,
                    RequestsState::CheckFlapping => Work::Unproven,
                    _ => Work::Idle,
                };
                extend(serving.from, work);
                extend(serving.until.min(until), decided);
            }
        }
        extend(until, work);
    }

    // The last record of all may be the one that ends a gap.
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
    let is_crash = |event: &&Event| {
        let Fact::JobAttempt(attempt) = &event.record.fact else { return false };
        let reason = attempt.reason.as_ref().map(JobOutcome::of);
        attempt.due.is_some() && reason == Some(JobOutcome::Crashed)
    };
    events.iter().filter(is_crash).map(|event| event.at).collect()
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

/// Turns overlapping ranges into consecutive stretches from `first` to `last`.
fn flatten(first: Moment, last: Moment, ranges: &[Range]) -> Vec<Stretch> {
    // An edge adds 1 or -1 to the open ranges of a state. The one at `last` only ends a stretch.
    let mut edges = vec![(last, Work::Running, 0)];
    for &(work, from, until) in ranges {
        if from.max(first) < until.min(last) {
            edges.extend([(from.max(first), work, 1), (until.min(last), work, -1)]);
        }
    }
    edges.sort_unstable_by_key(|(at, ..)| *at);

    let mut stretches = Vec::<Stretch>::new();
    let mut open = [0; 4];
    let mut from = first;
    for (until, kind, step) in edges {
        let work = prevailing(open.map(|count| count > 0));
        match stretches.last_mut() {
            _ if until == from => {}
            Some(last) if last.work == work => last.until = until,
            _ => stretches.push(Stretch { from, until, work }),
        }
        open[kind as usize] += step;
        from = until;
    }
    stretches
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

/// `applies` is `[Running, Unproven, Unrecorded, Unobserved]`. `Unproven` counts only where work
/// ran or may have run unrecorded: the pause between two failed runs stays idle.
fn prevailing(applies: [bool; 4]) -> Work {
    match applies {
        [true, false, ..] => Work::Running,
        [true, true, ..] | [_, true, true, _] => Work::Unproven,
        [_, _, true, _] => Work::Unrecorded,
        [.., true] => Work::Unobserved,
        _ => Work::Idle,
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
