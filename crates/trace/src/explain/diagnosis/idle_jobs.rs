//! Finds the jobs that did not run for longer than a gap, while other work ran: before it in a
//! handover, or after it for their turn.

use std::collections::BTreeMap;
use std::time::Duration;

use super::episode::{Episode, OUTAGE_MIN};
use super::work_causes::PASSING;
use crate::explain::timeline::{Gap, History, JobOutcome, Moment, Wait};
use crate::{Fact, Name};

/// The scheduler reports a wait once it has lasted this long.
const REPORTED_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub(crate) struct IdleJob {
    pub(crate) job: Name,
    pub(crate) reason: IdleReason,
    pub(crate) from: Moment,
    pub(crate) until: Moment,
    pub(crate) is_over: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum IdleReason {
    /// A continuous job had stopped, and the handover waited for other work.
    Handover,
    /// After a crash, it waited for another job that may have caused the crash.
    Turn,
}

pub(super) fn idle_jobs(history: &History, episode: &Episode<'_>) -> Vec<IdleJob> {
    let Some(gap) = episode.gap.filter(|gap| gap.job.is_none()) else { return Vec::new() };
    let mut found = stopped_early(history, gap);
    found.extend(awaited_turn(history, gap));
    found
}

/// Returns the continuous jobs that a handover stopped well before `gap`.
fn stopped_early(history: &History, gap: &Gap) -> Vec<IdleJob> {
    let Some(era) = history.eras_until(gap.from).last() else { return Vec::new() };
    let Some((asked, _)) = &era.revoked else { return Vec::new() };
    if era.led_until() > gap.until {
        return Vec::new();
    }

    let stops = history.during(*asked, gap.from.before(OUTAGE_MIN)).iter().filter_map(|event| {
        let Fact::JobAttempt(attempt) = &event.record.fact else { return None };
        (attempt.due.is_none() && attempt.ending() == JobOutcome::Stopped).then(|| IdleJob {
            job: attempt.job.clone(),
            reason: IdleReason::Handover,
            from: event.at,
            until: gap.until,
            is_over: gap.after.is_some(),
        })
    });
    stops.collect()
}

/// Returns the jobs that began to wait for their turn when `gap` ended.
fn awaited_turn(history: &History, gap: &Gap) -> Vec<IdleJob> {
    let era = history.eras_until(gap.until).last();
    let Some(era) = era.filter(|era| era.led_until() > gap.until) else { return Vec::new() };
    let reported_by = gap.until.after(REPORTED_AFTER + PASSING);

    let mut waits = BTreeMap::<&Name, IdleJob>::new();
    for event in history.during(gap.from.max(era.since), era.led_until()) {
        if event.at > reported_by && waits.values().all(|wait| wait.is_over) {
            break;
        }
        let Fact::JobWaiting { job, waits_for, .. } = &event.record.fact else { continue };

        if let Some(wait) = waits.get_mut(job).filter(|wait| !wait.is_over) {
            wait.until = event.at;
            wait.is_over = true;
        } else if Wait::of(waits_for) == Wait::Turn && event.at <= reported_by {
            let wait = IdleJob {
                job: job.clone(),
                reason: IdleReason::Turn,
                from: event.at.before(REPORTED_AFTER),
                until: era.led_until(),
                is_over: false,
            };
            waits.insert(job, wait);
        }
    }

    // A wait ends with its leader.
    for wait in waits.values_mut() {
        wait.is_over |= era.until.is_some();
    }
    waits.into_values().collect()
}
