//! Divides a group's history into episodes (outages and faults).

use std::collections::BTreeMap;
use std::time::Duration;

use super::cause::Cause;
use super::fault::Fault;
use super::ranking::Severity;
use super::sign::Sign;
use super::work_causes::PASSING;
use crate::explain::timeline::{
    Gap, History, Incident, JobOutcome, LostRuns, Moment, RangeIndex, STREAK_WITHIN,
};
use crate::{Fact, Name, OrderBy};
use hustings::internal::conditions::ConditionKind::{CommandFailing, WorkAbsent};

/// A gap of this length is an outage, even if it was planned.
pub(crate) const OUTAGE_MIN: Duration = Duration::from_secs(1);

/// A gap (a time without work) with the leader changes in it, or a fault that cost no work.
#[derive(Debug, Default)]
pub(crate) struct Episode<'h> {
    pub(crate) from: Moment,
    pub(crate) until: Moment,
    pub(crate) is_over: bool,
    pub(crate) gap: Option<&'h Gap>,
    /// The leader changes in the gap, or else the one incident.
    pub(crate) incidents: Vec<&'h Incident>,
    pub(crate) severity: Severity,
    /// A fault that a member recorded as such, and that needs no diagnosis.
    pub(crate) recorded: Option<Fault>,
}

/// Returns all episodes, by their beginning.
pub(crate) fn episodes(history: &History) -> Vec<Episode<'_>> {
    let mut found: Vec<Episode<'_>> = history.gaps.iter().map(Episode::of_gap).collect();
    let mut others: Vec<Episode<'_>> = history.job_outages().map(Episode::of_gap).collect();

    // If no leadership (era) records work or an idle leader, the whole history is one gap. Drop
    // it, so that each election becomes an episode.
    let has_work = history.eras().iter().any(|era| !era.runs.all.is_empty());
    if !has_work
        && history.eras().iter().all(|era| era.runs.idle.is_empty())
        && found.len() == 1
        && !history.eras().is_empty()
    {
        found.clear();
    }

    // A leader change joins the last gap that it overlaps. Any other incident is its own episode.
    for incident in history.incidents().iter().filter(|it| !it.is_thinned(&history.members)) {
        let next =
            found.partition_point(|episode| episode.is_over && episode.until <= incident.from);
        let overlapping =
            found[next..].iter_mut().take_while(|episode| episode.from <= incident.end());
        match overlapping.last() {
            Some(episode) if incident.is_change() => episode.incidents.push(incident),
            _ => others.push(Episode::of_incident(history, incident)),
        }
    }

    found.append(&mut others);
    found.retain_mut(|episode| episode.rate(history));
    found.extend(of_lost_runs(history, &found));
    found.extend(of_failed_starts(history));
    found.extend(of_absent_work(history, &found));

    found.order_by_key(|episode| episode.from);
    found
}

/// Returns an episode for each series of losses that is part of no other episode.
fn of_lost_runs<'h>(history: &History, others: &[Episode<'_>]) -> Vec<Episode<'h>> {
    let index = index_of(others);
    let mut lost = Vec::new();
    for runs in history.lost.iter().filter(|runs| !runs.is_intended()) {
        let near = index.meeting(runs.at.before(PASSING), runs.at.after(PASSING));
        if !near.into_iter().any(|at| others[at].includes(runs)) {
            lost.push(runs.clone());
        }
    }
    lost.order_by_key(|it| (it.job.clone(), it.reason.clone(), it.at));

    let series =
        lost.chunk_by(|one, next| one.is_like(next) && next.at.since(one.at) <= STREAK_WITHIN);
    series.map(Episode::of_losses).collect()
}

/// Returns an episode for each report that a member cannot work, unless a fault is known by then.
fn of_absent_work<'h>(history: &History, others: &[Episode<'_>]) -> Vec<Episode<'h>> {
    let reports = history.conditions.iter().filter(|it| it.is(CommandFailing) || it.is(WorkAbsent));
    let mut reports = Vec::from_iter(reports);
    reports.order_by_key(|it| it.from);

    let index = index_of(others);
    let mut found = Vec::<Episode<'h>>::new();
    for down in reports {
        let until = down.until.unwrap_or(history.span().1);
        let near = index.meeting(down.from, until).into_iter().map(|at| &others[at]);
        let is_known = near
            .chain(found.last())
            .any(|it| it.severity >= Severity::Fault && down.overlaps(it.from, it.until));
        if !is_known {
            let sign = Sign::Condition(down.clone(), until);
            let fault = Fault::new(Cause::NoWorker, &[&down.node], down.from, sign);
            found.push(Episode::of_record(fault, until, down.until.is_some()));
        }
    }
    found
}

fn index_of(episodes: &[Episode<'_>]) -> RangeIndex {
    RangeIndex::of(episodes.iter().map(|it| (it.from, it.until)))
}

/// Returns an episode for each time from a member's failed start until it runs.
fn of_failed_starts<'h>(history: &History) -> Vec<Episode<'h>> {
    let mut found = Vec::new();
    let mut open = BTreeMap::<&Name, Fault>::new();
    for event in &history.events {
        let node = event.node();
        if let Fact::StartFailed { error, .. } = &event.record.fact {
            let from = open.get(node).map_or(event.at, |fault| fault.at);
            let sign = Sign::StartFailed { node: node.clone(), error: error.clone() };
            open.insert(node, Fault::new(Cause::StartFailed, &[node], from, sign));
        } else if let Some(fault) = open.remove(node) {
            found.push(Episode::of_record(fault, event.at, true));
        }
    }
    found.extend(open.into_values().map(|it| Episode::of_record(it, history.span().1, false)));
    found
}

impl<'h> Episode<'h> {
    fn of_gap(gap: &'h Gap) -> Episode<'h> {
        Episode {
            from: gap.from,
            until: gap.until,
            is_over: gap.after.is_some(),
            gap: Some(gap),
            ..Episode::default()
        }
    }

    fn of_incident(history: &History, incident: &'h Incident) -> Episode<'h> {
        Episode {
            from: incident.from,
            until: incident.until.unwrap_or(history.span().1),
            is_over: incident.until.is_some(),
            incidents: vec![incident],
            ..Episode::default()
        }
    }

    /// `series` is not empty, and in time order.
    fn of_losses(series: &[LostRuns]) -> Episode<'h> {
        let fault = Fault::new(Cause::JobLost, &[], series[0].at, Sign::RunsLost(series.to_vec()));
        Episode::of_record(fault, series[series.len() - 1].at, true)
    }

    fn of_record(fault: Fault, until: Moment, is_over: bool) -> Episode<'h> {
        Episode {
            from: fault.at,
            until,
            is_over,
            severity: Severity::Fault,
            recorded: Some(fault),
            ..Episode::default()
        }
    }

    /// Whether runs that were lost near this episode are due to it.
    fn includes(&self, lost: &LostRuns) -> bool {
        let is_fault = self.severity >= Severity::MemberFault;
        let Some(gap) = self.gap else {
            // A fault that cost no work can only delay runs.
            return is_fault && matches!(lost.reason, JobOutcome::Delayed | JobOutcome::Missed);
        };

        let is_planned_outage =
            self.severity == Severity::Planned && gap.downtime_min >= OUTAGE_MIN;
        (is_fault || is_planned_outage) && gap.stops(&lost.job)
    }

    /// Sets the severity. Returns false for a pause between two runs that needs no explanation.
    fn rate(&mut self, history: &History) -> bool {
        let of_incidents = self.incidents.iter().map(|incident| incident.severity(history)).max();
        let severity =
            of_incidents.max(self.gap.and_then(|gap| gap_severity(history, gap, of_incidents)));
        self.severity = severity.unwrap_or(Severity::Start);
        severity.is_some()
    }

    /// Whether the group was without work or without a leader.
    pub(crate) fn is_outage(&self) -> bool {
        self.gap.is_some() || self.incidents.iter().any(|incident| incident.is_change())
    }

    /// Whether it is an outage of all the work, and not of some jobs.
    pub(super) fn stops_group(&self) -> bool {
        self.is_outage() && self.gap.is_none_or(|gap| gap.job.is_none())
    }

    /// Returns the most time for which the group was without work or without a leader.
    pub(crate) fn cost(&self) -> Duration {
        match self.gap {
            Some(gap) => gap.downtime_max,
            None if self.is_outage() => self.until.since(self.from),
            None => Duration::ZERO,
        }
    }

    /// Returns the time between this episode and a range; zero if they overlap.
    pub(crate) fn distance(&self, from: Moment, until: Moment) -> Duration {
        self.from.since(until).max(from.since(self.until))
    }
}

/// Rates a gap by its failed runs, an idle leader and its length; `None` if these show no fault.
/// `of_incidents` is the highest severity of the leader changes in it.
fn gap_severity(history: &History, gap: &Gap, of_incidents: Option<Severity>) -> Option<Severity> {
    let is_open = gap.after.is_none() && !history.is_stopped(); // The gap is still going on.
    if gap.has_fault() {
        let goes_on = gap.job.is_none() && (is_open || history.is_failing(gap));
        return Some(if goes_on { Severity::Ongoing } else { Severity::Fault });
    }

    // The gap's last leader is idle if it was exclusive without work for `PASSING` (2 s), reported
    // idleness, or is drained or a witness while the gap is still open. A shorter time is no fault:
    // the work may be about to start.
    let led = history.eras_until(gap.until).last().filter(|era| era.led_until() > gap.from);
    let is_idle = led.is_some_and(|era| {
        let since = era.exclusive.unwrap_or(era.led_until()).max(gap.from);
        gap.until.min(era.led_until()).since(since) >= PASSING
            || era.runs.reports_idleness(since, gap.until)
            || (is_open && history.members.standby(&era.leader, gap.until).is_some())
    });

    // At a first start, a service may load for a while before it asks for leadership.
    let is_start = gap.before.is_none()
        && (of_incidents.is_some() || led.is_none_or(|era| era.runs.idle.is_empty()));

    // Every restart of a single voter stops the work, so a clean one is no fault however long.
    let is_alone = history.members.voters(gap.from).len() == 1;
    let is_long = gap.downtime_min >= OUTAGE_MIN
        && gap.after.is_some()
        && of_incidents.is_some_and(|severity| !(is_alone && severity == Severity::Planned));
    match (is_idle, is_open) {
        (true, true) => Some(Severity::Ongoing),
        _ if is_start => None,
        _ => (is_idle || is_long).then_some(Severity::Fault),
    }
}
