//! Divides a gap (a time without work) into *stretches*, by what blocked the work. At each moment
//! it asks in order: was there a quorum, a leader, a lease, a member able to work, running work,
//! progress? A leader's own reason to admit no requests comes after the lease. An *era* is one
//! leadership, and `PASSING` (2 s) is the time allowed for a handover.
//!
//! A `usize` that stands for a fault is its position in `Stretches::faults`.

mod blocker;
mod idleness;

use std::collections::BTreeSet;
use std::time::Duration;

use self::blocker::Blame;
use super::cause::Cause;
use super::context::IncidentContext;
use super::diagnose::Findings;
use super::episode::Episode;
use super::fault::Fault;
use super::quorum::{Shortage, shortages};
use super::refusals::{check_fault, pause_fault, set_up_fault, wait_fault};
use super::sign::Sign;
use super::work_causes::{PASSING, errors_of, reported_fault, stalls_of};
use crate::explain::timeline::{
    End, Era, Gap, History, Incident, Interval, IntervalKind, Moment, Reason, Run, SILENCE_MAX,
};

/// The first thing that the work lacked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Blocker {
    Quorum,
    Leader,
    Lease,
    Worker,
    Work,
    Progress,
    /// The leader's health check failed, so it admitted no requests.
    Check,
    /// A handover admitted no more requests, and waited for the open ones.
    OpenRequests,
    /// The leader ran the set-up of its `Requests`.
    SetUp,
    /// An operator had paused the job that admits requests.
    Pause,
    /// Too few members recorded anything to say.
    Unobserved,
}

/// A stretch of a gap.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Blocked {
    pub(crate) from: Moment,
    pub(crate) until: Moment,
    pub(crate) by: Blocker,
    /// The position of the fault behind it; `None` if the evidence shows none.
    pub(crate) fault: Option<usize>,
}

/// The stretches of a gap, and the faults behind them.
pub(crate) struct Stretches<'h> {
    history: &'h History,
    gap: &'h Gap,
    /// Whether `gap` only stands for the time of an incident that cost no work.
    is_incident: bool,
    pub(crate) all: Vec<Blocked>,
    pub(crate) faults: Vec<Fault>,
    pub(crate) changes: Vec<Change<'h>>,
    summaries: Summaries,
}

/// The faults that sum up what the gap itself records. Several stretches may share each.
#[derive(Default)]
struct Summaries {
    /// The faults of `gap.failures`.
    errors: Option<usize>,
    stalls: Option<usize>,
    /// The fault of `gap.condition`.
    reported: Option<usize>,
    /// The faults of `gap.refusals`.
    check: Option<usize>,
    pause: Option<usize>,
    wait: Option<usize>,
    set_up: Option<usize>,
}

/// A diagnosed leader change.
pub(crate) struct Change<'h> {
    pub(crate) incident: &'h Incident,
    /// The fault that began the change.
    pub(crate) opening: usize,
    /// The obstacle that took over from `opening`, or else `opening` itself.
    pub(crate) closing: usize,
    shortages: Vec<Shortage<'h>>,
}

impl Blocked {
    pub(crate) fn lasted(&self) -> Duration {
        self.until.since(self.from)
    }
}

impl Summaries {
    /// Returns the fault that includes this failed run.
    fn of_run(&self, run: &Run) -> Option<usize> {
        if run.end == End::Stalled { self.stalls } else { self.errors }
    }
}

impl<'h> Stretches<'h> {
    /// Divides `gap`, which is the time of `episode`.
    pub(crate) fn of(history: &'h History, episode: &Episode<'h>, gap: &'h Gap) -> Stretches<'h> {
        let mut stretches = Stretches {
            history,
            gap,
            is_incident: episode.gap.is_none(),
            all: Vec::new(),
            faults: Vec::new(),
            changes: Vec::new(),
            summaries: Summaries::default(),
        };
        stretches.add_summaries();

        // Other jobs worked meanwhile, so only this job's progress was lacking.
        if gap.job.is_some() {
            stretches.all.push(Blocked {
                from: gap.from,
                until: gap.until,
                by: Blocker::Progress,
                fault: stretches.summaries.reported.or(stretches.failure_near(gap.until)),
            });
            return stretches;
        }

        for incident in &episode.incidents {
            stretches.add_change(incident);
        }

        let edges = stretches.edges();
        for (&from, &until) in edges.iter().zip(edges.iter().skip(1)) {
            stretches.add_stretch(from, until);
        }
        stretches.explain_idleness();
        stretches
    }

    fn add_summaries(&mut self) {
        let gap = self.gap;
        self.summaries.errors = errors_of(self.history, gap).map(|fault| self.add(fault));
        self.summaries.stalls = stalls_of(self.history, gap).map(|fault| self.add(fault));
        self.summaries.reported = reported_fault(gap).map(|fault| self.add(fault));
        self.summaries.check = check_fault(gap).map(|fault| self.add(fault));
        self.summaries.pause = pause_fault(gap).map(|fault| self.add(fault));
        self.summaries.wait = wait_fault(gap).map(|fault| self.add(fault));

        // A set-up that ended in a failure has that failure as its fault.
        let not_failed = gap.refusals.iter().filter(|it| self.failure_at(it.until).is_none());
        self.summaries.set_up = set_up_fault(not_failed).map(|fault| self.add(fault));
    }

    /// Stores a fault, and returns its position or that of the summary that covers it.
    fn add(&mut self, fault: Fault) -> usize {
        if let Some(summary) = self.summary_that_covers(&fault) {
            return summary;
        }
        self.faults.push(fault);
        self.faults.len() - 1
    }

    fn summary_that_covers(&self, fault: &Fault) -> Option<usize> {
        let Summaries { errors, stalls, check, .. } = self.summaries;
        match &fault.signs[0] {
            // A failing check makes its leader unfit.
            Sign::HandedOver { node, reason: Reason::Unfit, .. } => {
                check.filter(|at| self.faults[*at].members.contains(node))
            }
            // The failure behind a handover is one of those that are summed up.
            Sign::WorkFailed(_) | Sign::HandoverReceived { .. } => {
                errors.into_iter().chain(stalls).find(|at| self.faults[*at].cause == fault.cause)
            }
            _ => None,
        }
    }

    /// Diagnoses a leader change, and stores it with its faults.
    fn add_change(&mut self, incident: &'h Incident) {
        // A contested election only completes the one before.
        if let Some(last) = self.changes.last()
            && incident.is_runoff(self.history)
        {
            return self.changes.push(Change { incident, shortages: Vec::new(), ..*last });
        }

        let context = IncidentContext::new(self.history, incident);
        let Findings { opening, obstacle, others } = context.diagnose();

        // A leader that cannot work hands over at once, and its successor waits for the same former
        // lease. So the cause of the previous change is also the cause of this one.
        let is_passed_on = obstacle.is_none()
            && (opening.is_handover_only() || opening.cause == Cause::NoWorker)
            && context.before.is_some_and(is_brief_and_idle);
        let own = self.add(opening);
        let opening = match self.changes.last() {
            Some(last) if is_passed_on => last.closing,
            _ => own,
        };

        let closing = obstacle.map_or(opening, |fault| self.add(fault));
        for fault in others {
            self.add(fault);
        }
        self.changes.push(Change { incident, opening, closing, shortages: shortages(&context) });
    }

    /// Returns the moments at which an answer can change.
    fn edges(&self) -> BTreeSet<Moment> {
        let Gap { from, until, .. } = *self.gap;
        let mut edges = BTreeSet::from([from, until]);
        edges.extend(self.history.work_during(from, until).iter().map(|stretch| stretch.from));
        edges.extend(self.gap.failures.iter().map(|(_, run)| run.until));
        edges.extend(self.gap.refusals.iter().flat_map(|it| [it.from, it.until]));
        edges.extend(self.gap.condition.as_ref().map(|it| it.from));
        edges.extend(self.unobserved(from, until).flat_map(|it| [it.from, it.until]));

        for change in &self.changes {
            edges.extend([change.incident.from, change.incident.end()]);
            edges.insert(self.faults[change.closing].at);
            edges.extend(change.shortages.iter().flat_map(|it| [it.from, it.until]));
        }

        let members = &self.history.members;
        let eras = self.history.eras_until(until).iter().rev();
        for era in eras.take_while(|era| era.led_until() >= from) {
            edges.extend(era.exclusive);
            edges.extend(members.readiness_changes(&era.leader, era.since, era.led_until()));
        }

        edges.retain(|at| (from..=until).contains(at));
        edges
    }

    fn add_stretch(&mut self, from: Moment, until: Moment) {
        let Some(Blame { mut by, fault }) = self.blame(from, until) else { return };

        // Members that are down record nothing either, but their next records prove that.
        if by != Blocker::Quorum && self.unobserved(from, until).next().is_some() {
            by = Blocker::Unobserved;
        }

        match self.all.last_mut() {
            Some(last) if last.until == from && last.by == by && last.fault == fault => {
                last.until = until;
            }
            _ => self.all.push(Blocked { from, until, by, fault }),
        }
    }

    /// Returns the unobserved intervals in that time in which running members would have recorded
    /// something. A shorter one is the usual time until a leader's loss is noticed.
    fn unobserved(&self, from: Moment, until: Moment) -> impl Iterator<Item = &'h Interval> {
        let silence_max = self.history.members.interval().map_or(SILENCE_MAX, |it| 2 * it);
        let all = self.history.intervals();
        let overlapping = all[all.partition_point(|it| it.until <= from)..].iter();
        overlapping
            .take_while(move |it| it.from < until)
            .filter(move |it| it.kind == IntervalKind::Unobserved && it.lasted() > silence_max)
    }
}

fn is_brief_and_idle(era: &Era) -> bool {
    era.runs.all.is_empty() && era.led_until().since(era.since) < PASSING
}
