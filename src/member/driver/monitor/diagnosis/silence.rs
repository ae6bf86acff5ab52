//! Derives the condition `work_silent`: work that reported progress regularly has stopped.

use std::time::Duration;

use super::conditions::Finding;
use super::details::shortened;
use crate::member::work::running::{RunningWork, SilentWork};
use crate::observe::conditions::ConditionKind;
use crate::raft::types::Time;

/// A progress report does not wake the loop, so silent work is polled at this interval.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The detail names this many jobs.
const NAMED_MAX: usize = 5;

#[derive(Debug, Default)]
pub(super) struct Silence {
    silent: Vec<SilentWork>,
}

impl Silence {
    /// Returns whether the finding has changed.
    pub(super) fn update(&mut self, now: Time, work: &RunningWork) -> bool {
        let before = std::mem::replace(&mut self.silent, work.silent(now));
        before != self.silent
    }

    pub(super) fn next_at(&self, now: Time) -> Time {
        if self.silent.is_empty() { Time::NEVER } else { now + POLL_INTERVAL }
    }

    pub(super) fn finding(&self, now: Time) -> Option<Finding> {
        let since = self.silent.iter().map(|work| work.since).min()?;
        let jobs = self.silent.iter().filter_map(|work| work.job.clone()).collect();

        let parts = shortened(self.silent.iter().map(|work| describe(work, now)), NAMED_MAX);

        let finding = Finding::new(ConditionKind::WorkSilent).since(Some(since));
        Some(finding.about_jobs(jobs, Vec::new()).with_detail(parts.join("; ")))
    }
}

fn describe(work: &SilentWork, now: Time) -> String {
    let age = humantime::format_duration(Duration::from_secs(now.since(work.since).as_secs()));
    match &work.job {
        Some(job) => format!("job {job}, last progress {age} ago"),
        None => format!("last progress {age} ago"),
    }
}
