//! Replays what the leaders have recorded of each job, apart from its failures and lost runs.

use std::collections::{BTreeMap, BTreeSet};

use hustings::internal::codes::{Code, WaitCode};

use crate::explain::timeline::{Event, JobOutcome, Moment};
use crate::{Fact, JobAttempt, Name};

/// The schedule that a leader records for a job without one.
const CONTINUOUS: &str = "continuous";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct JobRecord {
    /// `None` if the records do not show whether it has a schedule.
    pub(crate) is_continuous: Option<bool>,
    /// Since when the leaders have not declared it.
    pub(crate) undeclared: Option<Moment>,
    pub(crate) last_success: Option<Moment>,
    /// Whether that success is known only from a summary of omitted records, and so came earlier.
    pub(crate) is_success_thinned: bool,
    /// The members on which it has failed or timed out since that success.
    pub(crate) failed_on: BTreeSet<Name>,
    /// What a leader last recorded, unless an attempt has ended since.
    wait: Option<JobWait>,
}

/// A wait for something other than the due time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct JobWait {
    pub(crate) at: Moment,
    pub(crate) code: Code<WaitCode>,
    pub(crate) until: Option<Name>,
    term: Option<u64>,
}

/// Applies one event. Call it in time order.
pub(super) fn replay(jobs: &mut BTreeMap<Name, JobRecord>, event: &Event) {
    match &event.record.fact {
        Fact::JobAttempt(attempt) => entry(jobs, &attempt.job).add_attempt(event, attempt),
        Fact::Thinned { jobs: omitted, .. } => {
            for attempts in omitted.iter().filter(|attempts| attempts.succeeded > 0) {
                let job = entry(jobs, &attempts.job);
                job.last_success = Some(event.at);
                job.is_success_thinned = true;
                job.is_continuous.get_or_insert(false);
            }
        }
        Fact::JobWaiting { job, waits_for, until } => {
            let code = Code::<WaitCode>::from(&**waits_for);

            // The wait for a due time is the usual one, and its end is not recorded.
            let is_usual = matches!(code.known(), Some(WaitCode::Nothing | WaitCode::DueTime));
            let wait =
                JobWait { at: event.at, code, until: until.clone(), term: event.record.term };
            entry(jobs, job).wait = (!is_usual).then_some(wait);
        }
        Fact::JobDeclared { job, schedule, .. } => {
            let job = entry(jobs, job);
            job.undeclared = schedule.is_none().then_some(event.at);
            job.is_continuous = schedule.as_ref().map(|it| *it == CONTINUOUS);
        }
        _ => {}
    }
}

fn entry<'j>(jobs: &'j mut BTreeMap<Name, JobRecord>, name: &Name) -> &'j mut JobRecord {
    jobs.entry(name.clone()).or_default()
}

impl JobRecord {
    /// Returns its wait, if the leader of `term` has recorded it.
    pub(crate) fn wait_under(&self, term: Option<u64>) -> Option<&JobWait> {
        self.wait.as_ref().filter(|wait| wait.term == term)
    }

    fn add_attempt(&mut self, event: &Event, attempt: &JobAttempt) {
        self.is_continuous = Some(attempt.due.is_none());
        self.wait = None;

        if attempt.has_succeeded() {
            self.last_success = Some(event.at);
            self.is_success_thinned = false;
            self.failed_on.clear();
        } else if matches!(attempt.ending(), JobOutcome::Failed | JobOutcome::TimedOut) {
            self.failed_on.insert(event.node().clone());
        }
    }
}
