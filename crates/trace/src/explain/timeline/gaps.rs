//! Finds the times without work, and joins those in which one fault repeats.

use std::collections::BTreeSet;
use std::time::Duration;

use super::codes::RequestsState;
use super::conditions::Reported;
use super::eras::Era;
use super::job_failures::FailingJob;
use super::leaderships::Leaderships;
use super::members::{CLOCK_ERROR, Members};
use super::process::SILENCE_MAX;
use super::requests::{self, REFUSAL_MIN, Serving};
use super::runs::{End, Run};
use super::series::{PAIR_WITHIN, STREAK_WITHIN};
use super::work::{Stretch, Work};
use crate::moment::Moment;
use crate::{Name, OrderBy};

/// A time without work. A series of failures is one gap, with the runs between them.
#[derive(Debug, Clone)]
pub(crate) struct Gap {
    pub(crate) from: Moment,
    pub(crate) until: Moment,
    /// The state of the work just before and after it; `None` at an end of the evidence. After the
    /// gap of one job, `Unproven` means that its retry still runs.
    pub(crate) before: Option<Work>,
    pub(crate) after: Option<Work>,
    /// The time in which the work was provably down.
    pub(crate) downtime_min: Duration,
    /// `downtime_min` plus the unobserved and unproven time.
    pub(crate) downtime_max: Duration,
    /// The runs that failed, each with the index of its era (leadership) in `History::eras`.
    pub(crate) failures: Vec<(usize, Run)>,
    /// How each leader was lost that ran the work at the time.
    pub(crate) losses: Vec<Loss>,
    /// Set if this job failed while others worked. Of several, it is the last to recover.
    pub(crate) job: Option<Name>,
    /// The jobs that failed together with `job`.
    pub(crate) other_jobs: BTreeSet<Name>,
    /// The last time before the gap at which `job` is known to have worked; zero if there is none.
    pub(super) worked_until: Moment,
    /// Whether another gap stands for this job and those that failed together with it.
    pub(super) is_joined: bool,
    /// The report that the work is silent, or that the leader lacks the job.
    pub(crate) condition: Option<Reported>,
    /// Whether it is a time in which no requests were admitted. Other work may have run.
    pub(crate) is_of_requests: bool,
    /// The times in which a leader refused requests, with its reasons.
    pub(crate) refusals: Vec<Serving>,
}

/// How a leader was lost while its work ran. The work itself can cause either fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Loss {
    Exit,
    Stall,
}

/// Returns the gaps in time order, with their failed runs and lost leaders.
pub(crate) fn find(
    known: Leaderships<'_>,
    work: &[Stretch],
    jobs: &[FailingJob],
    servings: &[Serving],
) -> Vec<Gap> {
    let mut gaps = single_gaps(known, work);
    for gap in &mut gaps {
        gap.add_refusals(servings);
    }
    add_failures(&mut gaps, known, jobs);
    add_losses(&mut gaps, known);
    add_silences(&mut gaps, known);

    gaps.retain(|gap| !gap.is_edge_artifact(known.members));
    join_repeats(&gaps, work)
}

/// Adds each lost leader to the gap that follows its era.
fn add_losses(gaps: &mut [Gap], known: Leaderships<'_>) {
    for era in known.eras {
        let at = gaps.partition_point(|gap| gap.until <= era.led_until());
        if let Some(gap) = gaps.get_mut(at) {
            gap.losses.extend(Loss::of(era, known.members));
        }
    }
}

/// Adds each report that all the work is silent to the first gap that it overlaps.
fn add_silences(gaps: &mut [Gap], known: Leaderships<'_>) {
    for silence in known.conditions.iter().filter(|it| it.silences_work()) {
        let at = gaps.partition_point(|gap| gap.until < silence.from);
        if let Some(gap) = gaps.get_mut(at)
            && silence.overlaps(gap.from, gap.until)
        {
            gap.condition = Some(silence.clone());
        }
    }
}

/// Joins the gaps in which one fault repeats.
fn join_repeats(gaps: &[Gap], work: &[Stretch]) -> Vec<Gap> {
    // Three or more repeats are joined across longer pauses than two are.
    let mut joined = Vec::new();
    for streak in gaps.chunk_by(|one, next| one.repeats_in(next, STREAK_WITHIN)) {
        let count: usize = streak.iter().map(|gap| gap.failures.len().max(1)).sum();
        let within = if count > 2 { STREAK_WITHIN } else { PAIR_WITHIN };
        for series in streak.chunk_by(|one, next| one.repeats_in(next, within)) {
            joined.extend(series.iter().cloned().reduce(|one, next| one.join(next, work)));
        }
    }
    joined
}

/// Returns one gap for each sequence of stretches without proven work.
fn single_gaps(known: Leaderships<'_>, work: &[Stretch]) -> Vec<Gap> {
    // The recorded end of a run shows that work ran just before, even if nothing else does. That
    // excludes an era whose failed run is missing, and a run that failed at once.
    let eras = known.eras.iter().filter(|era| !era.hides_failure());
    let runs = eras.flat_map(|era| &era.runs.all);
    let ended = runs.filter(|run| run.end != End::Open && run.has_exact_until);
    let ends: BTreeSet<_> = ended.filter(|run| run.is_work()).map(|run| run.until).collect();

    let mut gaps = Vec::new();
    let mut at = 0;
    for part in work.chunk_by(|one, next| one.is_gap() == next.is_gap()) {
        let before = work[..at].last().map(|one| one.work);
        at += part.len();
        if !part[0].is_gap() {
            continue;
        }

        let from = part[0].from;
        let idle = part.iter().filter(|one| one.work == Work::Idle);
        gaps.push(Gap {
            before: if ends.contains(&from) { Some(Work::Running) } else { before },
            after: work.get(at).map(|one| one.work),
            downtime_min: idle.map(Stretch::lasted).sum(),
            ..Gap::new(from, part[part.len() - 1].until)
        });
    }
    gaps
}

/// Adds each failed run to the gap at its end. Skips a job that failed while others worked,
/// because `job_gaps.rs` makes a separate gap for it.
fn add_failures(gaps: &mut [Gap], known: Leaderships<'_>, jobs: &[FailingJob]) {
    let mut failures = Vec::new();
    for (at, era) in known.eras.iter().enumerate() {
        let failed = era.runs.all.iter().filter(|run| run.has_failed() && run.job.is_none());
        failures.extend(failed.map(|run| (at, run.clone())));
    }
    for job in jobs.iter().filter(|job| !job.others_worked) {
        failures.extend_from_slice(&job.failures);
    }
    failures.order_by_key(|(_, run)| run.until);

    for (era, run) in failures {
        let at = gaps.partition_point(|gap| gap.until < run.until);
        let Some(gap) = gaps.get_mut(at) else { continue };
        // A job can fail while its scheduler runs on, so a later gap is not due to that failure.
        if run.job.is_none() || gap.from <= run.until {
            gap.failures.push((era, run));
        }
    }
}

impl Loss {
    /// Returns how the leader was lost, if it crashed or stalled while its work ran.
    fn of(era: &Era, members: &Members) -> Option<Loss> {
        // A journal may omit repetitive elections, and then does not show how this era ended.
        let is_thinned = members.hides_elections(era.since, era.led_until().after(CLOCK_ERROR));
        if era.until.is_none() || !era.runs.is_open() || is_thinned {
            return None;
        }
        let (process, next) = members.process_at(&era.leader, era.since);
        let process = process?;

        // Look up to one election timeout past the era.
        let horizon = era.led_until().after(members.timeout(era.since));
        if members.stalls(&era.leader, era.led_until(), horizon).iter().any(|stall| stall.is_exact)
        {
            return Some(Loss::Stall);
        }
        // Its records end, and it was restarted or its port refused connections. A recorded
        // shutdown (`is_stopped`) is no crash.
        let has_exited =
            process.last <= horizon && (next.is_some() || process.refused_at.is_some());
        (has_exited && !process.is_stopped).then_some(Loss::Exit)
    }
}

impl Gap {
    pub(crate) fn new(from: Moment, until: Moment) -> Gap {
        Gap {
            from,
            until,
            before: Some(Work::Running),
            after: None,
            downtime_min: Duration::ZERO,
            downtime_max: until.since(from),
            failures: Vec::new(),
            losses: Vec::new(),
            job: None,
            other_jobs: BTreeSet::new(),
            worked_until: from,
            is_joined: false,
            condition: None,
            is_of_requests: false,
            refusals: Vec::new(),
        }
    }

    fn add_refusals(&mut self, servings: &[Serving]) {
        let near = requests::during(servings, self.from, self.until).iter();
        let near = near.filter(|it| it.from < self.until);

        // The start of a leader says nothing of the one before, which may have had no `Requests`.
        self.is_of_requests = near
            .clone()
            .any(|it| !matches!(it.state, RequestsState::Starting | RequestsState::SettingUp));
        self.refusals =
            near.filter(|it| it.is_refusal() && it.until > self.from).cloned().collect();
    }

    /// Returns the jobs that failed while others worked; none if this is a gap of all the work.
    pub(crate) fn jobs(&self) -> impl Iterator<Item = &Name> {
        self.job.iter().chain(&self.other_jobs)
    }

    /// Whether the job had no success in this gap.
    pub(crate) fn stops(&self, job: &Name) -> bool {
        self.job.as_ref().is_none_or(|own| own == job) || self.other_jobs.contains(job)
    }

    pub(crate) fn has_fault(&self) -> bool {
        let refused: Duration = self.refusals.iter().map(Serving::lasted).sum();
        !self.failures.is_empty() || self.condition.is_some() || refused >= REFUSAL_MIN
    }

    /// Whether the gap exists only because the members' records begin or end at different times.
    fn is_edge_artifact(&self, members: &Members) -> bool {
        let lag_max = members.interval().map_or(SILENCE_MAX, |interval| 2 * interval);
        let is_at_start = self.before.is_none();
        let is_brief_at_end = self.after.is_none() && self.downtime_max <= lag_max;
        (is_at_start || is_brief_at_end) && self.downtime_min.is_zero() && !self.has_fault()
    }

    /// Whether `next` begins `within` this time, and has the same fault: the work or its check
    /// failed again, or another leader was lost in the same way.
    fn repeats_in(&self, next: &Gap, within: Duration) -> bool {
        let pause = next.from.since(self.until);
        if pause > within {
            return false;
        }

        let fails_again = match (self.failures.last(), next.failures.first()) {
            // After steady work, another error is another incident.
            (Some((_, one)), Some((_, other))) => {
                pause <= PAIR_WITHIN || one.end.is_like(&other.end)
            }
            _ => false,
        };
        let is_lost_again = self.losses.last().is_some_and(|it| next.losses.first() == Some(it));
        let check_fails_again =
            pause <= PAIR_WITHIN && self.has_failed_check() && next.has_failed_check();

        fails_again || is_lost_again || check_fails_again
    }

    fn has_failed_check(&self) -> bool {
        self.refusals.iter().any(Serving::is_of_check)
    }

    /// Adds the next gap. A leader without records in between may have run no work either.
    fn join(mut self, next: Gap, work: &[Stretch]) -> Gap {
        let from = work.partition_point(|one| one.from < self.until);
        let until = work.partition_point(|one| one.from < next.from);
        let between = work[from..until].iter();
        let unknown: Duration =
            between.filter(|it| it.work != Work::Running).map(Stretch::lasted).sum();

        self.until = next.until;
        self.after = next.after;
        self.downtime_min += next.downtime_min;
        self.downtime_max += next.downtime_max + unknown;
        self.failures.extend(next.failures);
        self.losses.extend(next.losses);
        self.condition = next.condition.or(self.condition);
        self.refusals.extend(next.refusals);
        self
    }

    /// Returns `downtime_max`, unless the records lack the gap's start or the work after it.
    pub(crate) fn recorded_downtime(&self) -> Option<Duration> {
        let has_end = !matches!(self.after, Some(Work::Unrecorded | Work::Unproven));
        (self.before.is_some() && has_end).then_some(self.downtime_max)
    }

    /// Returns `downtime_max` if the evidence shows that the work cannot have been down for longer.
    pub(crate) fn proven_downtime_max(&self) -> Option<Duration> {
        if self.before != Some(Work::Running) || self.follows_unknown_wait() {
            return None;
        }
        self.recorded_downtime()
    }

    /// Whether the gap begins with a single error of work that reported no progress. That work may
    /// have been blocked for any length of time before it failed, unlike a process that died.
    pub(crate) fn follows_unknown_wait(&self) -> bool {
        let [(_, run)] = &*self.failures else { return false };
        let is_error = matches!(&run.end, End::Failed(_)) && !run.has_died;
        is_error && run.job.is_none() && run.progress.is_none() && run.until <= self.from
    }
}
