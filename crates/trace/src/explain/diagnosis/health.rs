//! The state of a group at the end of the evidence, as its members reported it.

mod contact;
mod state;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hustings::internal::conditions::{Area, ConditionKind, Severity};

use self::contact::Contact;
use super::applications::DownApplications;
use super::jobs::JobProblems;
use super::work_status::WorkStatus;
use crate::Name;
use crate::explain::timeline::{History, Moment, Reported};
use crate::judge::{Judgement, Status, judge};

/// The health of a group at the time of its last record. Its `Display` is one sentence.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// The time of the last record.
    pub at: Moment,
    /// The overall status.
    pub status: Status,
    /// That status with its problems and their remedies, as `hustings status` would give them.
    pub judgement: Arc<Judgement>,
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

impl History {
    /// Returns the group's health at the time of its last record.
    #[must_use]
    pub fn health(&self) -> Health {
        let at = self.span().1;
        let contact = Contact::of(self);
        let reported = self.open_conditions(&contact);
        let work = WorkStatus::of(self);
        let jobs = Arc::new(JobProblems::of(self));
        let down = DownApplications::at(self, at);

        let judgement = judge(&state::of(&contact, &reported, &work, &jobs, &down));

        let failed = self.members.nodes().filter(|node| {
            self.members.processes(node).last().is_some_and(|process| process.has_failed())
        });
        Health {
            at,
            status: judgement.status,
            judgement: Arc::new(judgement),
            leader: contact.era.map(|era| (era.leader.clone(), era.term)),
            missing: contact.missing.iter().copied().cloned().collect(),
            conditions: reporters_by_code(&reported),
            silent_for: None,
            reported,
            apart: contact.apart.iter().copied().cloned().collect(),
            interval: self.members.interval(),
            work,
            jobs,
            down,
            drained: self.members.drained_voters(at).into_iter().cloned().collect(),
            failed: failed.cloned().collect(),
            wrong_clock: self.offsets(at).largest().map(|(node, _)| node.clone()),
            is_alone: self.members.voters(at).len() == 1,
        }
    }

    /// Returns the conditions that hold, except those about jobs from a member whose job table is
    /// old, because it is apart or removed.
    fn open_conditions(&self, contact: &Contact<'_>) -> Vec<Reported> {
        let voters = self.members.voters(self.span().1);

        let mut open = Vec::new();
        for condition in self.conditions.iter().filter(|it| it.until.is_none()) {
            let kind = ConditionKind::from_code(&condition.code);
            let is_apart = contact.apart.contains(&condition.node);
            let is_of_jobs = kind.is_some_and(|kind| Area::of(kind) == Area::Jobs);
            if is_of_jobs && (is_apart || !voters.contains(&condition.node)) {
                continue;
            }

            // The member may not have learned yet that the others have a leader.
            let mut condition = condition.clone();
            if is_apart && kind == Some(ConditionKind::NoLeader) {
                condition.severity = Severity::Ticket;
            }
            open.push(condition);
        }
        open
    }
}

fn reporters_by_code(reported: &[Reported]) -> BTreeMap<Name, Vec<Name>> {
    let mut reporters = BTreeMap::<Name, Vec<Name>>::new();
    for condition in reported {
        reporters.entry(condition.code.clone()).or_default().push(condition.node.clone());
    }
    reporters.values_mut().for_each(|nodes| nodes.sort());
    reporters
}
