//! The state of a group at the end of the evidence (the records read), from the members' signs of
//! life (periodic status reports) and the conditions (lasting problems) that those list.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::applications::{Absence, DownApplications};
use super::jobs::JobProblems;
use super::work_status::WorkStatus;
use crate::trace::explain::timeline::codes::Problem;
use crate::trace::explain::timeline::eras::Era;
use crate::trace::explain::timeline::event::Event;
use crate::trace::explain::timeline::history::History;
use crate::trace::explain::timeline::intervals::IntervalKind;
use crate::trace::explain::timeline::members::Standby;
use crate::trace::explain::timeline::moment::Moment;
use crate::trace::explain::timeline::process::SILENCE_MAX;
use crate::trace::{Fact, Name};

/// Conditions under which a group with a leader tolerates fewer failures than it should.
const FAULTS: [Problem; 9] = [
    Problem::CommitStalled,
    Problem::ReplicationStalled,
    Problem::WrongAddress,
    Problem::OtherBootstrap,
    Problem::StorageFailed,
    Problem::StorageSlow,
    Problem::DiskNotAdmitted,
    Problem::WorkStalled,
    Problem::WorkStuck,
];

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
    /// The time since the last record, if status reports are
    /// [overdue](crate::trace::explain::Review::observed_until).
    pub silent_for: Option<Duration>,
    pub(crate) interval: Option<Duration>,
    pub(crate) work: WorkStatus,
    pub(crate) jobs: JobProblems,
    pub(crate) down: DownApplications,
    pub(crate) drained: Vec<Name>,
    /// The member whose clock is furthest from the others, if the evidence shows it.
    pub(crate) wrong_clock: Option<Name>,
}

/// The overall status of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Status {
    /// There is a leader, and every voter is in contact.
    Healthy,
    /// There is a leader, but a voter is missing or faulty, or the work or a job fails or does not
    /// run.
    Degraded,
    /// There is no leader.
    Leaderless,
    /// Every member shut down cleanly.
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

impl History {
    /// Returns the group's health at the time of its last record.
    #[must_use]
    pub fn health(&self) -> Health {
        let (at, interval) = (self.span().1, self.members.interval());
        let era = self.eras().last().filter(|era| era.until.is_none() && era.is_established());
        let recent = self.during(at.before(interval.map_or(SILENCE_MAX, |i| 2 * i)), at);
        let voters = self.members.voters(at);

        let absent = self.absent.iter().map(|(node, _)| node);
        let missing: BTreeSet<&Name> = match era {
            // A follower does not record the return of another follower.
            Some(era) if self.silent().contains(&era.leader) => {
                absent.filter(|node| **node != era.leader && self.is_down(node, recent)).collect()
            }
            Some(era) => absent.filter(|node| **node != era.leader).collect(),
            None => voters.iter().filter(|node| self.is_down(node, recent)).collect(),
        };

        // The last reports of removed and missing members are out of date.
        let has_left = |node: &&Name| {
            !voters.contains(*node)
                && self.members.processes(node).last().is_some_and(|it| it.is_stopped)
        };
        let gone = self.members.nodes().filter(has_left).chain(missing.iter().copied()).collect();
        let (conditions, in_contact) = reported(recent, era, &gone);
        let work = WorkStatus::of(self);
        let jobs = JobProblems::of(self);
        let down = DownApplications::at(self, at);

        let status = match era {
            _ if self.is_stopped() && self.silent().is_empty() => Status::Stopped,
            Some(_)
                if !missing.is_empty()
                    || work.needs_action()
                    || jobs.need_action()
                    || !down.nodes().is_empty()
                    || FAULTS.iter().any(|code| conditions.contains_key(code.code())) =>
            {
                Status::Degraded
            }
            Some(_) if voters.iter().all(|node| in_contact.contains(node)) => Status::Healthy,
            None if self.ends_leaderless() => Status::Leaderless,
            _ => Status::Unknown,
        };

        let leader = era.map(|era| (era.leader.clone(), era.term));
        let missing = missing.into_iter().cloned().collect();
        let is_drained = |node: &&Name| self.members.standby(node, at) == Some(Standby::Drained);
        let drained = voters.iter().filter(is_drained).cloned().collect();
        Health {
            at,
            status,
            leader,
            missing,
            conditions,
            silent_for: None,
            interval,
            work,
            jobs,
            down,
            drained,
            wrong_clock: self.offsets(at).largest().map(|(node, _)| node.clone()),
        }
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
        is_missed
            || process.is_some_and(|process| process.is_stopped || process.refused_at.is_some())
    }
}

/// Returns the active conditions with their reporters, and the members that are in contact.
fn reported<'h>(
    recent: &'h [Event],
    era: Option<&'h Era>,
    gone: &BTreeSet<&Name>,
) -> (BTreeMap<Name, Vec<Name>>, BTreeSet<&'h Name>) {
    // `signs` has each member's last sign of life, its time, and the conditions that still hold.
    let (mut signs, mut in_contact) = (BTreeMap::new(), BTreeSet::new());
    for event in recent {
        match &event.record.fact {
            Fact::Alive(sign) => {
                signs.insert(event.node(), (event.at, sign, BTreeSet::from_iter(&sign.conditions)));
            }
            // The first signs of life come a second after an election.
            Fact::LeaderKnown { leader }
                if era.is_some_and(|era| event.record.term == Some(era.term)) =>
            {
                in_contact.extend([event.node(), leader]);
            }
            Fact::Condition { condition, holds, .. } => {
                let Some((_, _, codes)) = signs.get_mut(event.node()) else { continue };
                if !holds {
                    codes.remove(condition);
                } else if FAULTS.contains(&Problem::of(condition))
                    || Absence::of(condition).is_some()
                {
                    codes.insert(condition);
                }
            }
            _ => {}
        }
    }

    // Under a leader, only reports since its election count, and none of a member that is `gone`.
    let mut conditions = BTreeMap::<Name, Vec<Name>>::new();
    for (node, (when, sign, codes)) in signs {
        // Stuck work is what caused that election, and it lasts.
        let is_stuck = codes.iter().any(|code| Problem::of(code) == Problem::WorkStuck);
        if era.is_some_and(|era| (era.since > when && !is_stuck) || gone.contains(node)) {
            continue;
        }
        // A member measures long round trips also on a link that has just healed.
        for code in
            codes.into_iter().filter(|code| era.is_none() || Problem::of(code) != Problem::TooFar)
        {
            conditions.entry(code.clone()).or_default().push(node.clone());
        }
        let peers = sign.peers.iter().filter(|peer| peer.in_contact == Some(true));
        in_contact.extend(peers.map(|peer| &peer.node).chain(sign.leader.as_ref().map(|_| node)));
    }
    (conditions, in_contact)
}
