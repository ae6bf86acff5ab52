//! The state of a group at the end of the evidence (the records read), from the members' signs of
//! life (periodic status reports) and the conditions (lasting problems) that those list.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use serde_json::{Value, json};

use super::applications::{DownApplications, Fault};
use super::cause::list;
use super::eras::Era;
use super::history::History;
use super::intervals::IntervalKind;
use super::jobs::{JobProblems, is_job_condition};
use super::members::SILENCE_MAX;
use super::moment::{Moment, iso, spoken};
use super::work::WorkStatus;
use super::{Event, Fact, Name, plain};

/// Conditions under which a group with a leader tolerates fewer failures than it should.
const FAULTS: [&str; 6] = [
    "wrong_address",
    "other_bootstrap",
    "storage_failed",
    "storage_slow",
    "disk_not_admitted",
    "work_stalled",
];

const EXPIRING: &str = "certificate_expiring";
/// Conditions that the state of the work or of the applications covers.
const OF_WORK: [&str; 5] =
    ["command_failing", "work_absent", "leads_without_work", "work_failing", "work_stalled"];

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
    /// [overdue](super::Review::observed_until).
    pub silent_for: Option<Duration>,
    pub(super) interval: Option<Duration>,
    pub(super) work: WorkStatus,
    pub(super) jobs: JobProblems,
    pub(super) down: DownApplications,
    drained: Vec<Name>,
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
                    || work.state == "failing"
                    || work.advice().is_some()
                    || jobs.need_action()
                    || !down.nodes().is_empty()
                    || FAULTS.iter().any(|code| conditions.contains_key(*code)) =>
            {
                Status::Degraded
            }
            Some(_) if voters.iter().all(|node| in_contact.contains(node)) => Status::Healthy,
            None if self.ends_leaderless() => Status::Leaderless,
            _ => Status::Unknown,
        };
        let leader = era.map(|era| (era.leader.clone(), era.term));
        let missing = missing.into_iter().cloned().collect();
        let is_drained = |node: &&Name| self.members.standby(node, at) == Some("drained");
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
        }
    }

    fn ends_leaderless(&self) -> bool {
        let (at, recent) = (self.span().1, self.members.interval().unwrap_or(SILENCE_MAX));
        let outage = self.intervals().iter().rev().take_while(|one| one.kind != IntervalKind::Led);
        outage
            .take_while(|one| at.since(one.until) <= recent)
            .any(|one| one.kind == IntervalKind::Leaderless)
    }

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
                } else if FAULTS.contains(&&**condition) || Fault::of(condition).is_some() {
                    codes.insert(condition);
                }
            }
            _ => {}
        }
    }
    let mut conditions = BTreeMap::<Name, Vec<Name>>::new();
    for (node, (when, sign, codes)) in signs {
        if era.is_some_and(|era| era.since > when || gone.contains(node)) {
            continue;
        }
        // A member measures long round trips also on a link that has just healed.
        for code in codes.into_iter().filter(|code| era.is_none() || **code != "too_far") {
            conditions.entry(code.clone()).or_default().push(node.clone());
        }
        let peers = sign.peers.iter().filter(|peer| peer.in_contact == Some(true));
        in_contact.extend(peers.map(|peer| &peer.node).chain(sign.leader.as_ref().map(|_| node)));
    }
    (conditions, in_contact)
}

impl Health {
    pub(super) fn advice(&self) -> Option<String> {
        if self.status == Status::Stopped {
            return Some("start the members when the service is needed again.".to_owned());
        }
        let conditions: Vec<&Name> = self
            .conditions
            .keys()
            .filter(|code| !OF_WORK.contains(&&***code) && !is_job_condition(code))
            .collect();
        let mut new_disks = self.conditions.get("disk_not_admitted").into_iter().flatten();
        let awaits_admission = new_disks.any(|node| !self.missing.contains(node));
        Some(match (self.silent_for, self.status) {
            _ if self.conditions.contains_key("disk_admission_impossible") => return None,
            (_, Status::Degraded) if !self.missing.is_empty() => format!("bring {} back: until then the group tolerates fewer failures.", list(&self.missing)),
            (_, Status::Leaderless) if !self.missing.is_empty() && awaits_admission => format!("bring {} back: a disk has no vote until a leader admits it.", list(&self.missing)),
            (_, Status::Leaderless) => return None,
            (Some(_), _) => "run `hustings status`: if this evidence is current, every member is down or has stopped recording.".to_owned(),
            (_, Status::Unknown) => "run `hustings status`: the evidence does not show whether all members run.".to_owned(),
            _ if conditions.is_empty() => return None,
            _ if self.conditions.contains_key(EXPIRING) => format!("renew the certificates of {}.", list(&self.conditions[EXPIRING])),
            _ => format!("read the members' logs about {}.", list(&conditions)),
        })
    }

    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let names = |names: &[Name]| -> Value { names.iter().map(|name| &**name).collect() };
        let conditions =
            self.conditions.iter().map(|(code, nodes)| ((**code).to_owned(), names(nodes)));
        json!({
            "at": iso(self.at),
            "status": self.status.code(),
            "leader": self.leader.as_ref().map(|(leader, _)| &**leader),
            "term": self.leader.as_ref().map(|(_, term)| term),
            "missing": names(&self.missing),
            "drained": names(&self.drained),
            "work": self.work.to_json(),
            "jobs": self.jobs.to_json(),
            "applications_down": self.down.to_json(),
            "conditions": conditions.collect::<Value>(),
            "silent_for_s": self.silent_for.map(|silent| silent.as_secs_f64()),
        })
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((silent, interval)) = self.silent_for.zip(self.interval) {
            let (silent, interval) = (spoken(silent), spoken(interval));
            write!(
                f,
                "NO SIGN OF LIFE for {silent} since then (running members record one every {interval}). Last known state: "
            )?;
        }
        write!(f, "{}: ", self.status.code().to_uppercase())?;
        if self.status == Status::Stopped {
            return f.write_str("every member shut down cleanly.");
        }
        write!(f, "{}; ", self.work)?;
        match (&self.leader, self.status) {
            (Some((leader, term)), Status::Healthy) => {
                write!(f, "{leader} leads T{term}, and all voters are in contact")?;
            }
            (Some((leader, term)), Status::Degraded) => write!(f, "{leader} leads T{term}")?,
            (Some((leader, term)), _) => write!(
                f,
                "the last known leader is {leader} in T{term}, but not every voter has a recent sign of life"
            )?,
            (None, Status::Leaderless) => f.write_str("there is no leader")?,
            (None, _) => f.write_str("no member with recent records knows a leader")?,
        }
        if !self.missing.is_empty() {
            write!(f, "; missing: {}", list(&self.missing))?;
        }
        if !self.drained.is_empty() {
            write!(f, "; drained: {}", list(&self.drained))?;
        }
        self.down.fmt(f)?;
        let is_covered = |code: &Name| {
            **code == *"no_leader" || OF_WORK.contains(&&**code) || is_job_condition(code)
        };
        for (code, nodes) in self.conditions.iter().filter(|(code, _)| !is_covered(code)) {
            let or_worse = if *code == EXPIRING { " or expired" } else { "" };
            write!(f, "; {}{or_worse} on {}", plain(code), list(nodes))?;
        }
        if self.jobs.need_action() {
            f.write_str("; a job needs attention")?;
        }

        f.write_str(".")
    }
}
