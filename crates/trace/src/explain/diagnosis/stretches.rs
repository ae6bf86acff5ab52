//! Divides a gap (a time without work) into *stretches*, by what blocked the work. At each moment
//! it asks in order: was there a quorum, a leader, a lease, a member able to work, running work,
//! progress? A leader's own reason to admit no requests comes after the lease. An *era* is one
//! leadership, and `PASSING` (2 s) is the time allowed for a handover.
//!
//! A `usize` that stands for a fault is its position in `Stretches::faults`.

use std::collections::BTreeSet;
use std::time::Duration;

use super::cause::Cause;
use super::context::IncidentContext;
use super::diagnose::Findings;
use super::episode::Episode;
use super::fault::{Fault, Remedy};
use super::quorum::shortages;
use super::refusals::{check_fault, pause_fault, set_up_fault, wait_fault};
use super::sign::Sign;
use super::work_causes::{PASSING, failures_of, idleness, last_run, reported_fault};
use crate::explain::timeline::{
    BACKOFF_MAX, End, Gap, History, Incident, Interval, IntervalKind, Moment, Reason,
    RequestsState, Run, SILENCE_MAX, Serving, Work,
};
use hustings::internal::conditions::ConditionKind::WorkStalled;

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
    /// The faults that sum up the gap's errors, and its stalls.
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
    pub(crate) opening: usize, // The fault that began the change.
    /// The obstacle that took over from `opening`, or else `opening` itself.
    pub(crate) closing: usize,
    without_quorum: Vec<(Moment, Moment)>,
}

impl Blocked {
    pub(crate) fn lasted(&self) -> Duration {
        self.until.since(self.from)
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
            errors: None,
            stalls: None,
            reported: None,
            check: None,
            pause: None,
            wait: None,
            set_up: None,
        };
        stretches.errors = failures_of(history, gap, false).map(|fault| stretches.add(fault));
        stretches.stalls = failures_of(history, gap, true).map(|fault| stretches.add(fault));
        stretches.reported = reported_fault(gap).map(|fault| stretches.add(fault));
        stretches.check = check_fault(gap).map(|fault| stretches.add(fault));
        stretches.pause = pause_fault(gap).map(|fault| stretches.add(fault));
        stretches.wait = wait_fault(gap).map(|fault| stretches.add(fault));

        // A set-up that ended in a failure has that failure as its fault.
        let has_not_failed = |it: &&Serving| stretches.failure_at(it.until).is_none();
        let set_up = set_up_fault(gap.refusals.iter().filter(has_not_failed));
        stretches.set_up = set_up.map(|fault| stretches.add(fault));

        // Other jobs worked meanwhile, so only this job's progress was lacking.
        if gap.job.is_some() {
            stretches.all.push(Blocked {
                from: gap.from,
                until: gap.until,
                by: Blocker::Progress,
                fault: stretches.reported.or(stretches.failure_near(gap.until)),
            });
            return stretches;
        }

        episode.incidents.iter().for_each(|incident| stretches.add_change(incident));
        let edges = stretches.edges();
        for (&from, &until) in edges.iter().zip(edges.iter().skip(1)) {
            stretches.add_stretch(from, until);
        }
        stretches.explain_idleness();
        stretches
    }

    /// Stores a fault, and returns its position or that of the summary that covers it.
    fn add(&mut self, fault: Fault) -> usize {
        // A failing check makes its leader unfit.
        if let (Some(check), Sign::HandedOver { node, reason: Reason::Unfit, .. }) =
            (self.check, &fault.signs[0])
            && self.faults[check].members.contains(node)
        {
            return check;
        }

        // The failure behind a handover is one of those that are summed up.
        let mut summaries = [self.errors, self.stalls].into_iter().flatten();
        let is_covered = |at: &usize| {
            self.faults[*at].cause == fault.cause
                && matches!(fault.signs[0], Sign::WorkFailed(_) | Sign::HandoverReceived { .. })
        };
        summaries.find(is_covered).unwrap_or_else(|| {
            self.faults.push(fault);
            self.faults.len() - 1
        })
    }

    /// Diagnoses a leader change, and stores it with its faults.
    fn add_change(&mut self, incident: &'h Incident) {
        // A contested election only completes the one before.
        if let Some(last) = self.changes.last()
            && incident.is_runoff(self.history)
        {
            return self.changes.push(Change { incident, without_quorum: Vec::new(), ..*last });
        }

        let context = IncidentContext::new(self.history, incident);
        let Findings { opening, obstacle, others } = context.diagnose();
        let is_passed_on = obstacle.is_none()
            && (opening.is_handover_only() || opening.cause == Cause::NoWorker)
            && context.before.is_some_and(|era| {
                era.runs.all.is_empty() && era.led_until().since(era.since) < PASSING
            });
        let own = self.add(opening);
        // A leader that cannot work hands over at once, and its successor waits for the same former
        // lease. So the cause of the previous change is also the cause of this one.
        let opening = match self.changes.last() {
            Some(last) if is_passed_on => last.closing,
            _ => own,
        };
        let closing = obstacle.map_or(opening, |fault| self.add(fault));
        others.into_iter().for_each(|fault| _ = self.add(fault));

        let without_quorum = shortages(&context).iter().map(|it| (it.from, it.until)).collect();
        self.changes.push(Change { incident, opening, closing, without_quorum });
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
            edges.extend(change.without_quorum.iter().flat_map(|(from, until)| [*from, *until]));
        }
        for era in
            self.history.eras_until(until).iter().rev().take_while(|era| era.led_until() >= from)
        {
            edges.extend(era.exclusive);
            edges.extend(self.history.members.readiness_changes(
                &era.leader,
                era.since,
                era.led_until(),
            ));
        }

        edges.retain(|at| (from..=until).contains(at));
        edges
    }

    fn add_stretch(&mut self, from: Moment, until: Moment) {
        let Some((mut by, fault)) = self.blocker(from, until) else { return };
        // Members that are down record nothing either, but their next records prove that.
        if by != Blocker::Quorum && self.unobserved(from, until).next().is_some() {
            by = Blocker::Unobserved;
        }

        match self.all.last_mut() {
            Some(last) if (last.until, last.by, last.fault) == (from, by, fault) => {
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

    /// Returns what blocked the work between two neighbouring edges; `None` if it was not blocked.
    fn blocker(&self, from: Moment, until: Moment) -> Option<(Blocker, Option<usize>)> {
        let stretch = self.history.work_during(from, until).first();
        let work = stretch.filter(|it| it.is_gap() || self.is_incident)?.work;
        let begun = self.changes.partition_point(|change| change.incident.from <= from);
        let change = self.changes[..begun].last();

        // A leader change is under way.
        if let Some(change) = change.filter(|change| from < change.incident.end()) {
            let has_no_quorum =
                change.without_quorum.iter().any(|it| it.0 <= from && until <= it.1);
            let by = if has_no_quorum { Blocker::Quorum } else { Blocker::Leader };
            let is_obstructed = self.faults[change.closing].at <= from;
            return Some((by, Some(if is_obstructed { change.closing } else { change.opening })));
        }

        let Some(era) = self.history.eras_until(from).iter().rfind(|era| era.is_established())
        else {
            // The evidence begins before the first sign of its leader.
            let failure = self.reported.or(self.failure_near(from));
            return Some((failure.map_or(Blocker::Leader, |_| Blocker::Progress), failure));
        };

        // The new leader waits for the former lease to end. Only its own records show that.
        if change.is_some() && era.is_told && era.exclusive.is_none_or(|exclusive| from < exclusive)
        {
            return Some((Blocker::Lease, change.map(|change| change.closing)));
        }

        let next = self.changes.get(begun).map(|next| next.opening);
        if let Some(refusal) = self.refusal(from, next) {
            return Some(refusal);
        }

        // Work that stops just before the era ends is blamed on the `next` leader change: a leader
        // stops its work before it steps down, and a lease ends before its leader notices.
        let run = era.runs.all[..era.runs.all.partition_point(|run| run.from <= from)].last();
        if work != Work::Unproven
            && next.is_some()
            && run.is_some_and(|run| matches!(run.end, End::Stopped | End::Open))
            && era.led_until().since(from) < PASSING
        {
            return Some((Blocker::Lease, next));
        }

        // The leader is drained or a witness, or no application asks for leadership on it.
        let members = &self.history.members;
        let is_stalled = run.is_some_and(|run| run.end == End::Stalled);
        let is_unable = members.standby(&era.leader, from).is_some()
            || members.idle_since(&era.leader, from).is_some();
        let mut stalls = self.history.reports(WorkStalled, until.before(PASSING).max(from), until);
        if is_unable && work != Work::Unproven && !(is_stalled && stalls.next().is_some()) {
            return Some((Blocker::Worker, None));
        }

        // The work ran without progress. Blame the next leader change if the lease was about to
        // lapse or the run was lost with its leader, and otherwise the nearest failure.
        if work == Work::Unproven {
            if self.gap.condition.as_ref().is_some_and(|it| it.overlaps(from, from)) {
                return Some((Blocker::Progress, self.reported));
            }
            let timeout = members.timeout(from);
            if era.lapsed.is_some_and(|lapsed| lapsed.since(from) <= timeout) && next.is_some() {
                return Some((Blocker::Quorum, next));
            }
            if run.is_some_and(|run| run.end == End::Open)
                && next.is_some()
                && self.gap.failures.first().is_none_or(|(_, first)| until <= first.from)
            {
                return Some((Blocker::Progress, next));
            }
            let last = change.map(|change| change.closing);
            return Some((Blocker::Progress, self.failure_near(until).or(next).or(last)));
        }
        if is_stalled {
            return Some((Blocker::Progress, self.stalls));
        }

        // The work waits for the end of its backoff.
        let failed = self.gap.failures.partition_point(|(_, run)| run.until <= from);
        let fault = self.gap.failures[..failed].last().and_then(|(_, run)| self.summary_of(run));
        let has_finished =
            last_run(self.history, from).is_some_and(|(_, run)| run.end == End::Finished);
        Some((Blocker::Work, if has_finished { None } else { fault }))
    }

    /// Returns the leader's own reason to admit no requests at `at`, if it had one. `next` is the
    /// fault that began the next leader change.
    fn refusal(&self, at: Moment, next: Option<usize>) -> Option<(Blocker, Option<usize>)> {
        let refusals = &self.gap.refusals;
        let refusal = refusals.get(refusals.partition_point(|it| it.until <= at));
        let refusal = refusal.filter(|it| it.from <= at)?;
        Some(match refusal.state {
            RequestsState::SettingUp => {
                (Blocker::SetUp, self.failure_at(refusal.until).or(self.set_up))
            }
            RequestsState::Paused => (Blocker::Pause, self.pause),
            // If a fault forced the handover, its wait is due to that fault.
            RequestsState::Stopping => {
                let forced = next.filter(|at| !self.faults[*at].is_routine());
                (Blocker::OpenRequests, forced.or(self.wait).or(next))
            }
            _ => (Blocker::Check, self.check),
        })
    }

    /// Returns the fault of a failure that happened at `at`.
    fn failure_at(&self, at: Moment) -> Option<usize> {
        let is_then = |run: &Run| run.until.since(at).max(at.since(run.until)) < PASSING;
        let (_, run) = self.gap.failures.iter().find(|(_, run)| is_then(run))?;
        self.summary_of(run)
    }

    /// Returns the fault of the failure that is nearest to `at`.
    fn failure_near(&self, at: Moment) -> Option<usize> {
        let failures = &self.gap.failures;
        let (before, after) = failures.split_at(failures.partition_point(|(_, it)| it.until < at));
        let neighbours = after.first().into_iter().chain(before.last());
        let (_, run) = neighbours.min_by_key(|(_, run)| run.until.0.abs_diff(at.0))?;
        self.summary_of(run)
    }

    fn summary_of(&self, run: &Run) -> Option<usize> {
        if run.end == End::Stalled { self.stalls } else { self.errors }
    }

    /// Gives a fault to each stretch in which a leader ran no work, although none had failed.
    fn explain_idleness(&mut self) {
        for at in 0..self.all.len() {
            let stretch = self.all[at];
            if stretch.fault.is_some() {
                continue;
            }

            // A leader needs a moment to start the work or to hand over. Such a stretch has no
            // fault of its own, and inherits that of the stretch before it.
            let previous = at.checked_sub(1).and_then(|at| self.all[at].fault);
            let fault = self.idleness(stretch).map(|fault| self.add(fault));
            self.all[at].fault =
                fault.or(previous).or(self.changes.first().map(|change| change.closing));
        }
    }

    /// Returns why the leader was idle; `None` if that was brief, in a cold start or in a backoff.
    fn idleness(&self, stretch: Blocked) -> Option<Fault> {
        let Blocked { from, until, by, .. } = stretch;
        let era = self.history.eras_until(until.before(Duration::from_nanos(1))).last()?;
        let is_over = self.gap.after.is_some() || until < self.gap.until;

        let is_standby = self.history.members.standby(&era.leader, from).is_some();
        let is_passing = stretch.lasted() < PASSING
            && (is_over || !is_standby)
            && !era.runs.reports_idleness(from, until);
        let is_loading = self.gap.before.is_none()
            && self.gap.after.is_some()
            && self
                .changes
                .first()
                .is_some_and(|first| self.faults[first.closing].cause == Cause::ColdStart);
        // An application can back off by itself, and asks for no leadership meanwhile.
        let failures = self.gap.failures.first().zip(self.gap.failures.last());
        let is_backoff = !is_standby
            && stretch.lasted() <= BACKOFF_MAX + PASSING / 2
            && failures
                .is_some_and(|((_, first), (_, last))| first.until <= from && until <= last.until);
        if is_passing || is_loading || is_backoff {
            return None;
        }

        let fault = idleness(self.history, era, from, until, is_over);
        // Work that finished twice in one term is periodic, and waits for its next restart.
        let restarts = era.runs.all.iter().filter(|run| run.end == End::Finished).nth(1).is_some();
        if by == Blocker::Work && fault.cause == Cause::WorkFinished && restarts {
            let sign = Sign::RestartDelayed { node: era.leader.clone() };
            return Some(Fault { signs: vec![sign], ..fault.with_remedy(Remedy::UseSchedule) });
        }

        // Without a record that the leader was idle, the reason may lie before the evidence.
        let is_shown = by == Blocker::Worker
            || !era.runs.idle.is_empty()
            || fault.cause == Cause::WorkFinished;
        is_shown.then_some(fault)
    }
}
