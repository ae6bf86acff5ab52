//! Merges the records of all members into one ordered history per group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::codes::{Problem, Reason};
use super::conditions::{Conditions, Reported};
use super::eras::{self, Era};
use super::gaps::{self, Gap};
use super::incident::{self, Incident, IncidentKind};
use super::intervals::{self, Interval, IntervalKind, Outage};
use super::job_failures::failing_jobs;
use super::job_gaps;
use super::leaderships::Leaderships;
use super::lost_runs::{LostRuns, lost_runs};
use super::members::Members;
use super::process::Process;
use super::requests::{self, Serving};
use super::series::PAIR_WITHIN;
use super::work::{self, Stretch};
use crate::clocks::Stamp;
use crate::event::Event;
use crate::folding::Samples;
use crate::moment::Moment;
use crate::{Clocks, Fact, Founding, Name, Offsets, Who};
use hustings::internal::conditions::{ConditionKind, REQUESTS_JOB};

/// The merged records of one group, with its leaderships and incidents.
#[derive(Debug)]
pub struct History {
    /// The cluster.
    pub cluster: Name,
    /// The group's label, as in [`Who::group`].
    pub group: Name,
    /// The events, in order of corrected time. Of more than 500,000, the routine ones are replaced
    /// by [`Fact::Thinned`](crate::Fact::Thinned).
    pub events: Vec<Event>,
    /// The number of records dropped: those without a time, and the oldest if there were too many.
    pub left_out: u64,
    /// Whether some of those were dropped because there were too many.
    pub(crate) is_truncated: bool,
    /// When a newer cluster of the same name took over, as after a recovery.
    pub(crate) replaced_at: Option<Moment>,
    /// Whether it took over from an older one, so that it has no earlier records.
    pub(crate) is_replacement: bool,
    /// The measures in the routine records that are folded into ranges.
    pub(crate) samples: Samples,
    clocks: Clocks,
    traces: BTreeMap<u128, (Arc<Who>, Stamp)>,
    pub(crate) members: Members,
    pub(crate) conditions: Conditions,
    pub(crate) lost: Vec<LostRuns>,
    eras: Vec<Era>,
    intervals: Vec<Interval>,
    incidents: Vec<Incident>,
    pub(crate) work: Vec<Stretch>,
    pub(crate) gaps: Vec<Gap>,
    /// When the leaders admitted requests. Empty for a service without a `Requests`.
    pub(crate) servings: Vec<Serving>,
    /// The times in which single jobs failed, while others worked.
    pub(crate) job_gaps: Vec<Gap>,
    /// One gap for each set of `job_gaps` that have one fault.
    shared_gaps: Vec<Gap>,
    /// The voters that are down or out of contact at the end, each since when.
    pub(crate) absent: Vec<(Name, Moment)>,
}

impl History {
    /// `events` must be in order.
    pub(super) fn of(
        cluster: Name,
        group: Name,
        events: Vec<Event>,
        clocks: Clocks,
        traces: BTreeMap<u128, (Arc<Who>, Stamp)>,
    ) -> History {
        let members = Members::of(&events);
        let eras = eras::reconstruct(&events, &members);
        let conditions = Conditions::of(&events, &members);

        let known = Leaderships {
            events: &events,
            members: &members,
            eras: &eras,
            conditions: &conditions,
        };
        let (incidents, absent) = incident::find(known);
        let intervals = intervals::divide(known, &incidents);
        let mut jobs = failing_jobs(known);
        let servings = requests::servings(known);
        let work = work::with_requests(&work::timeline(known, &intervals, &jobs), &servings);

        // The leaders record when they admit requests, so that job needs no gaps of its own.
        for failing in jobs.iter_mut().filter(|it| it.job == REQUESTS_JOB) {
            failing.others_worked &= servings.is_empty();
        }
        let gaps = gaps::find(known, &work, &jobs, &servings);
        let mut job_gaps = job_gaps::find(known, jobs);
        let shared_gaps = job_gaps::join(&mut job_gaps);

        History {
            cluster,
            group,
            lost: lost_runs(&events),
            conditions,
            events,
            left_out: 0,
            is_truncated: false,
            replaced_at: None,
            is_replacement: false,
            samples: Samples::new(),
            clocks,
            traces,
            members,
            eras,
            intervals,
            incidents,
            work,
            gaps,
            servings,
            job_gaps,
            shared_gaps,
            absent,
        }
    }

    /// Returns a history without members, for the traces of agents that have no elections.
    pub(crate) fn empty() -> History {
        History::of("".into(), "".into(), Vec::new(), Clocks::default(), BTreeMap::new())
    }

    /// Describes the records that were left out, if any.
    #[must_use]
    pub fn left_out_note(&self) -> Option<String> {
        let (count, first) = (self.left_out, self.span().0);
        if self.is_truncated {
            return Some(format!(
                "at least {count} records were left out, because there are too many: this report \
                 begins at {first} UTC; read shorter periods with --since and --until"
            ));
        }
        (count > 0).then(|| format!("{count} records were left out, because they have no time"))
    }

    /// Returns the group's name as its members know it, which all its bootstraps share.
    #[must_use]
    pub fn plain_group(&self) -> &Name {
        self.founding().map_or(&self.group, |founding| &founding.group)
    }

    pub(super) fn founding(&self) -> Option<&Founding> {
        self.events.first()?.record.who.founding.as_deref()
    }

    /// Returns when a newer cluster of the same name replaced this one.
    #[must_use]
    pub fn replaced_at(&self) -> Option<Moment> {
        self.replaced_at
    }

    /// Whether spans are among the evidence, which omit repeated elections.
    #[must_use]
    pub fn has_spans(&self) -> bool {
        self.events.iter().any(|event| event.record.source.span.is_some())
    }

    fn leaderships(&self) -> Leaderships<'_> {
        let History { events, members, eras, conditions, .. } = self;
        Leaderships { events, members, eras, conditions }
    }

    /// Returns every term that had a leader, in order.
    #[must_use]
    pub fn eras(&self) -> &[Era] {
        &self.eras
    }

    /// Returns the recorded time, divided into led, leaderless and unobserved intervals.
    #[must_use]
    pub fn intervals(&self) -> &[Interval] {
        &self.intervals
    }

    /// Returns all leader changes and member faults, in time order.
    #[must_use]
    pub fn incidents(&self) -> &[Incident] {
        &self.incidents
    }

    /// Whether every voter that has records has shut down cleanly.
    pub(crate) fn is_stopped(&self) -> bool {
        let voters = self.members.voters(self.span().1);
        let mut newest = voters.iter().filter_map(|node| self.members.processes(node).last());
        newest.all(|process| process.is_stopped)
    }

    pub(crate) fn processes(&self) -> impl Iterator<Item = &Process> {
        self.members.nodes().flat_map(|node| self.members.processes(node))
    }

    /// Returns the times of the first and the last event.
    #[must_use]
    pub fn span(&self) -> (Moment, Moment) {
        self.leaderships().span()
    }

    /// Estimates how far each member's clock was from the median clock at the time `at`.
    #[must_use]
    pub fn offsets(&self, at: Moment) -> Offsets {
        self.clocks.at(at.0)
    }

    /// Returns the time of the first record read from the trace `id`; `None` if that id is unknown.
    #[must_use]
    pub fn trace(&self, id: u128) -> Option<Moment> {
        let (who, stamp) = self.traces.get(&id)?;
        Some(Moment(self.clocks.correct(who, *stamp)))
    }

    /// Returns the voters that have no records of their own.
    #[must_use]
    pub fn silent(&self) -> Vec<Name> {
        let voters = self.members.voters(self.span().1).iter();
        voters.filter(|node| self.members.processes(node).is_empty()).cloned().collect()
    }

    /// Returns bounds on the time without a leader in `incident`; `None` if it is no leader change.
    #[must_use]
    pub fn outage(&self, incident: &Incident) -> Option<Outage> {
        let IncidentKind::Change { before, .. } = incident.kind else { return None };
        let until = incident.until.unwrap_or(self.span().1);
        let at_most = until.since(incident.from);

        let earlier = self.intervals.partition_point(|interval| interval.from < incident.from);
        let later = &self.intervals[earlier..];
        let within = later.iter().take_while(|interval| interval.until <= until);
        let unobserved =
            within.filter(|it| it.kind == IntervalKind::Unobserved).map(Interval::lasted).sum();

        // The former leader may have led for the rest of its lease. Where that time is unobserved
        // too, do not subtract it twice.
        let lease = before.map_or(Duration::ZERO, |at| self.lease_after(at, incident.from));
        let opening = later.first().filter(|it| it.kind == IntervalKind::Unobserved);
        let lease = lease.saturating_sub(opening.map_or(Duration::ZERO, Interval::lasted));

        Some(Outage {
            at_least: at_most.saturating_sub(unobserved + lease),
            at_most,
            unobserved,
            has_beginning: before.is_some() || self.begins_with_first_start(),
            is_over: incident.until.is_some(),
        })
    }

    /// Returns how long the leader of an era may have held its lease after its `last_evidence`: not
    /// at all if it recorded its end in time, and else until it expired or its process was gone.
    fn lease_after(&self, era: usize, last_evidence: Moment) -> Duration {
        let era = &self.eras[era];
        if !matches!(era.step_down, None | Some(Reason::Paused)) {
            return Duration::ZERO;
        }

        let expiry = last_evidence.after(self.members.timeout(last_evidence));
        let mut events = self.during(last_evidence, expiry).iter();
        let gone = events.find(|event| event.record.fact.finds_gone(&era.leader));
        gone.map_or(expiry, |event| event.at).since(last_evidence)
    }

    /// Whether the evidence begins with a member's first start on its disk.
    fn begins_with_first_start(&self) -> bool {
        let Some(event) = self.events.first() else { return false };
        let process = self.members.processes(event.node()).first();
        process.is_some_and(|process| process.has_start && process.incarnation == 1)
    }

    /// Returns the conditions of one kind that held at any time in this range.
    pub(crate) fn reports(
        &self,
        kind: ConditionKind,
        from: Moment,
        until: Moment,
    ) -> impl Iterator<Item = &Reported> {
        self.conditions.during(from, until).filter(move |it| it.is(kind))
    }

    /// Returns the gaps of single jobs, with one gap for all the jobs that failed together.
    pub(crate) fn job_outages(&self) -> impl Iterator<Item = &Gap> {
        self.job_gaps.iter().filter(|gap| !gap.is_joined).chain(&self.shared_gaps)
    }

    pub(crate) fn failures(&self) -> impl Iterator<Item = Moment> {
        self.gaps.iter().flat_map(|gap| &gap.failures).map(|(_, run)| run.until)
    }

    /// Whether a member's records are missing, or begin too late to hold all failures of `gap`.
    pub(crate) fn may_lack_failures(&self, gap: &Gap) -> bool {
        let begins_too_late =
            self.processes().any(|it| !it.has_start && gap.from <= it.first.after(PAIR_WITHIN));
        !self.silent().is_empty()
            || begins_too_late
            || self.members.hides_failures(gap.from, gap.until)
    }

    pub(crate) fn gaps_during(&self, from: Moment, until: Moment) -> &[Gap] {
        let gaps = &self.gaps[self.gaps.partition_point(|gap| gap.until < from)..];
        &gaps[..gaps.partition_point(|gap| gap.from <= until)]
    }

    pub(crate) fn work_during(&self, from: Moment, until: Moment) -> &[Stretch] {
        let work = &self.work[self.work.partition_point(|one| one.until <= from)..];
        &work[..work.partition_point(|one| one.from < until)]
    }

    /// Returns the eras that had begun by `at`.
    pub(crate) fn eras_until(&self, at: Moment) -> &[Era] {
        self.leaderships().eras_until(at)
    }

    /// Whether the last answer of `node` to a request for votes in that time blamed its own disk.
    pub(crate) fn refuses_for_storage(&self, node: &Name, from: Moment, until: Moment) -> bool {
        let answer = self.last_answer(node, from, until);
        answer.is_some_and(|(_, reason)| reason == Problem::StorageError)
    }

    /// Whether the voter `node` last told another voter that it has no vote. Its record then names
    /// another disk for it.
    pub(crate) fn refuses_for_replaced_disk(
        &self,
        node: &Name,
        from: Moment,
        until: Moment,
    ) -> bool {
        self.last_answer(node, from, until).is_some_and(|(candidate, reason)| {
            reason == Problem::NotAVoter && self.members.voters(until).contains(candidate)
        })
    }

    /// Returns the candidate that `node` answered last in that time, and the reason that it gave.
    fn last_answer(&self, node: &Name, from: Moment, until: Moment) -> Option<(&Name, Problem)> {
        self.during(from, until).iter().rev().find_map(|event| match &event.record.fact {
            Fact::VoteCounted { voter, reason, .. } if voter == node => {
                Some((event.node(), Problem::of(reason)))
            }
            _ => None,
        })
    }

    /// Returns the members that have records.
    #[must_use]
    pub fn nodes(&self) -> Vec<Name> {
        self.members.nodes().cloned().collect()
    }

    /// Returns the group's events from `from` to `until`, both included, in time order.
    #[must_use]
    pub fn during(&self, from: Moment, until: Moment) -> &[Event] {
        self.leaderships().during(from, until)
    }
}

/// Returns every term that had a leader, in order.
#[must_use]
pub fn eras(history: &History) -> Vec<Era> {
    history.eras().to_vec()
}

/// Returns the leader changes and member faults of `history`, in order. `_eras` is ignored.
#[must_use]
pub fn incidents(history: &History, _eras: &[Era]) -> Vec<Incident> {
    history.incidents().to_vec()
}
