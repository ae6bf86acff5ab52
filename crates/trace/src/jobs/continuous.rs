//! Finds when continuous jobs ran without a record. An attempt is recorded only when it ends, so
//! the current one has none, and neither has that of a leader that was killed.

use std::collections::BTreeMap;

use super::JobHistory;
use crate::explain::{Era, History};
use crate::time::{Band, joined};
use crate::{Fact, Name};

/// Adds the times in which the leader's signs of life count all continuous jobs as running. They
/// name no job, so a lower count shows nothing about any of them.
pub(super) fn add(history: &History, jobs: &mut BTreeMap<Name, JobHistory>) {
    let mut all = jobs.values().filter(|job| job.is_continuous).count() as u64;
    if all == 0 {
        return;
    }

    // By job: the time in which it was declared, as of the last change of its schedule.
    let mut declared = BTreeMap::new();
    for event in &history.events {
        match &event.record.fact {
            Fact::Alive(sign) => all = all.max(sign.continuous_jobs),
            Fact::JobDeclared { job, schedule: Some(_), .. } => {
                declared.insert(job, Band::new(event.at.0, u64::MAX));
            }
            Fact::JobDeclared { job, .. } => _ = declared.insert(job, Band::new(0, event.at.0)),
            _ => {}
        }
    }

    let running = joined(history.eras().iter().flat_map(|era| ran(history, era, all)).collect());
    for (name, job) in jobs.iter_mut().filter(|(_, job)| job.is_continuous) {
        let declared = declared.get(name).copied().unwrap_or(Band::new(0, u64::MAX));
        let own = running.iter().filter(|band| band.meets(declared));
        job.times.worked.extend(
            own.map(|band| Band::new(band.from.max(declared.from), band.to.min(declared.to))),
        );
    }
}

/// Returns the times in which `all` continuous jobs ran in one era (leadership).
fn ran(history: &History, era: &Era, all: u64) -> Vec<Band> {
    let Some(began) = era.work_began else { return Vec::new() };
    let ended = era.work_ended.unwrap_or(era.led_until());

    // `since` is the start of the work or the last full count, unless an attempt has ended since.
    let (mut times, mut since) = (Vec::<Band>::new(), Some(began));
    for event in history.during(began, ended).iter().filter(|it| *it.node() == era.leader) {
        match &event.record.fact {
            Fact::Alive(sign) if sign.continuous_jobs == all => {
                times.push(Band::new(since.unwrap_or(event.at).0, event.at.0));
                since = Some(event.at);
            }
            Fact::Alive(_) => since = None,
            Fact::JobAttempt(attempt) if attempt.due.is_none() => since = None,
            _ => {}
        }
    }

    // No record of an end follows the last count.
    if let Some(last) = times.last_mut().filter(|_| since.is_some()) {
        last.to = ended.0;
    }

    // An attempt may have ended in a hole in the leader's records.
    times.retain(|it| !era.holes.iter().any(|(from, until)| from.0 < it.to && it.from < until.0));
    times
}
