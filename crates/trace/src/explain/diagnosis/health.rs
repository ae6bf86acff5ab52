//! The state of a group at the end of the evidence, as its members reported it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::applications::DownApplications;
use super::jobs::JobProblems;
use super::work_status::WorkStatus;
use crate::explain::timeline::{Era, Event, History, IntervalKind, Moment, Reported, SILENCE_MAX};
use crate::{Fact, Name};
use hustings::internal::conditions::ConditionKind::{NoLeader, StorageSlow};
use hustings::internal::conditions::Severity;

/// The health of a group at the time of its last record. Its `Display` is one sentence.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// The time of the last record.
    pub at: Moment,
    /// The overall status.
    pub status: Status,
    /// The leader, and its term.
    pub leader: Option<(Name, u64)>,
    /// The voters that are down, silent or out of contact.
    pub missing: Vec<Name>,
    /// The active conditions, each with the members that report it.
    pub conditions: BTreeMap<Name, Vec<Name>>,
    /// The time since the last record, if signs of life are
    /// [overdue](crate::explain::Review::observed_until).
    pub silent_for: Option<Duration>,
    /// The conditions with their details, the oldest first.
    pub(crate) reported: Vec<Reported>,
    /// Those of `missing` that run, and lack only the contact with the leader.
    pub(crate) apart: Vec<Name>,
    /// The longest interval between a member's signs of life.
    pub(crate) interval: Option<Duration>,
    pub(crate) work: WorkStatus,
    /// Shared, because it can be large, and the review of each incident has a copy of the health.
    pub(crate) jobs: Arc<JobProblems>,
    pub(crate) down: DownApplications,
    pub(crate) drained: Vec<Name>,
    /// The members whose last process stopped because of an error or a panic.
    pub(crate) failed: Vec<Name>,
    /// The member whose clock is furthest from the others, if the evidence shows it.
    pub(crate) wrong_clock: Option<Name>,
    /// The group has a single voter.
    pub(crate) is_alone: bool,
}

/// The overall status of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Status {
    /// There is a leader, every voter is in contact, and no member reports a condition.
    Healthy,
    /// There is a leader, but a voter is missing, a member reports a condition, or the leader
    /// admits no requests.
    Degraded,
    /// There is no leader.
    Leaderless,
    /// Every member has shut down.
    Stopped,
    /// The evidence does not show the status.
    Unknown,
}

impl Status {
    /// Returns the stable machine-readable name.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Status::Healthy => "healthy",
            Status::Degraded => "degraded",
            Status::Leaderless => "leaderless",
            Status::Stopped => "stopped",
            Status::Unknown => "unknown",
        }
    }
}

impl Health {
    /// Returns the worst alert severity. A missing leader or a voter that is down rates a page.
    pub(crate) fn severity(&self) -> Option<Severity> {
        match self.status {
            // No voter is down. Only the faults of releases up to 0.1.1 have no severity.
            Status::Degraded if self.missing == self.apart => {
                let of_links = self.apart.first().map(|_| Severity::Ticket);
                // A check that keeps failing pages as `job_failing`.
                let of_requests = self.work.refusal.as_ref().map(|_| Severity::Ticket);
                let reported = self.reported.iter().map(|it| it.severity);
                reported.chain(of_links).chain(of_requests).max().or(Some(Severity::Page))
            }
            Status::Degraded | Status::Leaderless => Some(Severity::Page),
            Status::Unknown if self.leader.is_none() && !self.reported.is_empty() => {
                Some(Severity::Page)
            }
            _ => None,
        }
    }
}

impl History {
    /// Returns the group's health at the time of its last record.
    #[must_use]
    pub fn health(&self) -> Health {
        let (at, interval) = (self.span().1, self.members.interval());
        let era = self.eras().last().filter(|era| era.until.is_none() && era.is_established());
        let recent = self.during(at.before(interval.map_or(SILENCE_MAX, |i| 2 * i)), at);
        let voters = self.members.voters(at);

        let missing = self.missing_voters(era, recent);
        let is_apart = |node: &&Name| era.is_some() && self.runs_apart(node);
        let apart = Vec::from_iter(missing.iter().copied().filter(is_apart).cloned());
        let reported = self.open_conditions(&apart);
        let mut conditions = BTreeMap::<Name, Vec<Name>>::new();
        for condition in &reported {
            conditions.entry(condition.code.clone()).or_default().push(condition.node.clone());
        }
        conditions.values_mut().for_each(|nodes| nodes.sort());

        let work = WorkStatus::of(self);
        let jobs = Arc::new(JobProblems::of(self));
        let down = DownApplications::at(self, at);

        // Up to release 0.1.1, failing work and a down application raised no condition. The spans
        // of those releases have no monotonic time.
        let is_legacy = recent.iter().any(|Event { record, .. }| match &record.fact {
            Fact::Alive(sign) => {
                matches!(sign.release.as_deref(), Some("0.1.0" | "0.1.1")) || record.local.is_none()
            }
            _ => false,
        });
        let status = match era {
            _ if self.is_stopped() && self.silent().is_empty() => Status::Stopped,
            Some(_) if !missing.is_empty() || !reported.is_empty() => Status::Degraded,
            Some(_) if work.refusal.is_some() => Status::Degraded,
            Some(_) if is_legacy && (work.needs_action() || !down.0.is_empty()) => Status::Degraded,
            Some(era) if are_in_contact(voters, era, recent) => Status::Healthy,
            None if self.ends_leaderless() => Status::Leaderless,
            _ => Status::Unknown,
        };

        let leader = era.map(|era| (era.leader.clone(), era.term));
        let missing = missing.into_iter().cloned().collect();
        let drained = self.members.drained_voters(at).into_iter().cloned().collect();
        let has_failed = |node: &&Name| {
            self.members.processes(node).last().is_some_and(|process| process.has_failed())
        };
        Health {
            at,
            status,
            leader,
            missing,
            conditions,
            silent_for: None,
            reported,
            apart,
            interval,
            work,
            jobs,
            down,
            drained,
            failed: self.members.nodes().filter(has_failed).cloned().collect(),
            wrong_clock: self.offsets(at).largest().map(|(node, _)| node.clone()),
            is_alone: voters.len() == 1,
        }
    }

    /// Returns the voters that are down or out of contact. `era` is the current leadership.
    fn missing_voters(&self, era: Option<&Era>, recent: &[Event]) -> BTreeSet<&Name> {
        let at = self.span().1;
        let Some(era) = era else {
            return self.members.voters(at).iter().filter(|it| self.is_down(it, recent)).collect();
        };

        // A voter with a slow disk is shown by its condition instead.
        let is_slow = |node| self.reports(StorageSlow, at, at).any(|it| &it.node == node);
        let absent = self.absent.iter().map(|(node, _)| node);
        let absent = absent.filter(|node| **node != era.leader && !is_slow(*node));

        // Only the leader records a follower's return. Without its records, ask for fresh evidence.
        let has_leader_records = !self.silent().contains(&era.leader);
        absent.filter(|node| has_leader_records || self.is_down(node, recent)).collect()
    }

    /// Whether `node` runs, and its last sign of life shows that it knows no leader.
    fn runs_apart(&self, node: &Name) -> bool {
        let Some(process) = self.members.processes(node).last() else { return false };
        let mut own =
            self.during(process.first, process.last).iter().filter(|it| it.node() == node);
        let has_no_leader =
            own.rfind(|event| matches!(event.record.fact, Fact::Alive(_))).is_some_and(
                |event| matches!(&event.record.fact, Fact::Alive(sign) if sign.leader.is_none()),
            );
        has_no_leader && !process.has_exited() && !process.is_overdue(self.span().1)
    }

    /// Returns the conditions that hold, except those about jobs from a member that is `apart` or
    /// removed, whose job table is old. Lowers `no_leader` to a ticket for a member that is
    /// `apart`, which release 0.1.3 recorded as a page although the group had a leader.
    fn open_conditions(&self, apart: &[Name]) -> Vec<Reported> {
        let mut open =
            Vec::from_iter(self.conditions.iter().filter(|it| it.until.is_none()).cloned());
        let is_outside = |node: &Name| {
            apart.contains(node) || !self.members.voters(self.span().1).contains(node)
        };
        open.retain(|it| !(it.code.starts_with("job_") && is_outside(&it.node)));
        for condition in open.iter_mut().filter(|it| apart.contains(&it.node) && it.is(NoLeader)) {
            condition.severity = Severity::Ticket;
        }
        open
    }

    /// Whether the group was seen without a leader in the last status interval, and not led since.
    fn ends_leaderless(&self) -> bool {
        let (at, recent) = (self.span().1, self.members.interval().unwrap_or(SILENCE_MAX));
        let outage = self.intervals().iter().rev().take_while(|one| one.kind != IntervalKind::Led);
        outage
            .take_while(|one| at.since(one.until) <= recent)
            .any(|one| one.kind == IntervalKind::Leaderless)
    }

    /// Whether `node` has exited, or a peer failed to reach it while it recorded nothing.
    fn is_down(&self, node: &Name, recent: &[Event]) -> bool {
        let process = self.members.processes(node).last();
        let mut is_missed = false;
        for event in
            recent.iter().filter(|event| process.is_none_or(|process| process.is_overdue(event.at)))
        {
            event.record.fact.misses(|peer, _| is_missed |= peer == node);
        }
        is_missed || process.is_some_and(|process| process.has_exited())
    }
}

fn are_in_contact(voters: &BTreeSet<Name>, era: &Era, recent: &[Event]) -> bool {
    let mut in_contact = BTreeSet::new();
    for event in recent {
        match &event.record.fact {
            Fact::Alive(sign) if event.at >= era.since && sign.leader.is_some() => {
                let peers = sign.peers.iter().filter(|peer| peer.in_contact == Some(true));
                in_contact.extend(peers.map(|peer| &peer.node).chain([event.node()]));
            }
            // The first signs of life come a second after an election.
            Fact::LeaderKnown { leader, .. } if event.record.term == Some(era.term) => {
                in_contact.extend([event.node(), leader]);
            }
            _ => {}
        }
    }
    voters.iter().all(|node| in_contact.contains(node))
}
