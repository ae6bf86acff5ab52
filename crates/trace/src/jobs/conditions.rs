//! Finds the times in which the members' conditions named each job.

use std::collections::BTreeMap;

use super::JobHistory;
use crate::explain::{Event, History, Moment};
use crate::fact::Condition;
use crate::time::Band;
use crate::{Fact, Name};
use hustings::internal::conditions::ConditionKind::{self, WorkSilent, WorkStalled, WorkStuck};

/// The conditions under which the attempts of the named jobs make no progress.
const HANGS: [ConditionKind; 3] = [WorkSilent, WorkStalled, WorkStuck];

/// One member's conditions that hold, each with its start.
#[derive(Default)]
struct ActiveConditions<'h> {
    conditions: Vec<(Moment, &'h Condition)>,
    last_record: Moment,
}

pub(super) fn add(history: &History, jobs: &mut BTreeMap<Name, JobHistory>) {
    let mut members: BTreeMap<&Name, ActiveConditions<'_>> = BTreeMap::new();
    for event in &history.events {
        members.entry(event.node()).or_default().apply(event, jobs);
    }

    // The last reports of a member that is down are out of date.
    let current = history.health().conditions;
    for (node, member) in members {
        for (since, details) in member.conditions {
            let holds = current.get(&details.condition).is_some_and(|nodes| nodes.contains(node));
            let until = if holds { history.span().1 } else { member.last_record };
            add_interval(jobs, details, Band::new(since.0, until.0));

            for job in details.jobs.iter().filter(|_| holds) {
                jobs.entry(job.clone()).or_default().conditions.insert(details.condition.clone());
            }
        }
    }
}

impl<'h> ActiveConditions<'h> {
    fn apply(&mut self, event: &'h Event, jobs: &mut BTreeMap<Name, JobHistory>) {
        // A former process's conditions end with its last record.
        let fact = &event.record.fact;
        if !matches!(fact, Fact::Started { .. } | Fact::StartFailed { .. }) {
            self.last_record = event.at;
        }

        let ended = self.conditions.extract_if(.., |(_, held)| match fact {
            Fact::Condition(details) => details.condition == held.condition,
            Fact::Alive(sign) => !sign.conditions.contains(&held.condition),
            _ => matches!(fact, Fact::Started { .. }),
        });
        let mut is_update = false;
        for (since, details) in ended {
            is_update = true;
            add_interval(jobs, details, Band::new(since.0, self.last_record.0));
        }

        if let Fact::Condition(details) = fact
            && details.holds
        {
            // Backdate a new condition to its start. Not so an update, which may name further jobs.
            let lasted = details.lasted.filter(|_| !is_update).unwrap_or_default();
            self.conditions.push((event.at.before(lasted), details));
        }
    }
}

fn add_interval(jobs: &mut BTreeMap<Name, JobHistory>, details: &Condition, time: Band) {
    let is_hang = HANGS.iter().any(|kind| details.condition == kind.code());
    for job in &details.jobs {
        let times = &mut jobs.entry(job.clone()).or_default().times;
        if is_hang || details.blocked_jobs.contains(job) {
            times.hung.push(time);
        } else {
            times.degraded.push(time);
        }
    }
}
