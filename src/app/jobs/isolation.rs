//! Keeps a job that kills its process from using up the attempts of the others. Nobody knows which
//! job caused a crash, so every job that it interrupted is a *suspect*, and suspects take turns. The
//! job that serves requests is none, because its wait would be an outage.
//!
//! Each interrupted run waits up to `TURN_MAX` for the run before it, and without a limit if either
//! is on its last attempt. Continuous jobs normally restart at once. But if two crashes in a row
//! have interrupted the same scheduled job, that job may be their cause. So if its retry starts
//! first, continuous jobs wait up to `TURN_MAX` for its end.

use std::time::Duration;

use super::plan::Spec;
use super::policy::Budget;
use crate::observe::job_table::{Entry, Outcome, Reason, WallTime};

/// Most crashes have another cause, so a long or hung attempt holds up the others only this long.
const TURN_MAX: Duration = Duration::from_secs(30);

/// How a job's next attempt could cause a crash, or suffer from one.
#[derive(Debug, Clone, Copy)]
pub(super) struct Risk {
    suspicion: Suspicion,
    pub(super) is_last_attempt: bool,
    period: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, PartialOrd)]
enum Suspicion {
    None,
    /// A continuous job was interrupted, as it is in every failover.
    Continuous,
    /// A scheduled run was interrupted.
    Once,
    /// A scheduled run was interrupted, and an earlier crash has interrupted it too, or the job's
    /// attempt before. This also applies to the next run, if the interrupted one has given up.
    Repeated,
}

impl Risk {
    /// Assesses a job from its declaration, and its `entry` in the replicated `job_table.rs`.
    pub(super) fn of(spec: &Spec, period: Duration, entry: &Entry, now: WallTime) -> Risk {
        let is_scheduled = spec.schedule.is_some();
        // A run is unfinished until it succeeds or gives up.
        let is_retry = entry.unfinished().is_some();

        // The table has no reason for a continuous job, or if it lacks the details.
        let has_crashed = match entry.reason() {
            Some(reason) => reason == Reason::Crashed,
            None => matches!(entry.outcome, Some(Outcome::Unknown | Outcome::Interrupted)),
        };

        // An ordinary failure is no sign that a run kills its process. `victims` spans runs.
        let has_crashed_before =
            entry.run_details().is_some_and(|run| run.crashes > 1 || run.victims.len() > 1);
        let suspicion = if !has_crashed || spec.serving.is_some() {
            Suspicion::None
        } else if !is_scheduled {
            Suspicion::Continuous
        } else if has_crashed_before {
            Suspicion::Repeated
        } else if is_retry {
            Suspicion::Once
        } else {
            Suspicion::None
        };

        let is_last_attempt = if is_retry {
            Budget::of(spec, entry).is_last(Reason::Crashed, now, period)
        } else {
            spec.attempts == Some(1)
        };
        Risk { suspicion, is_last_attempt, period }
    }

    /// Whether this attempt must wait for another, which has run for `elapsed`. If this is a
    /// retry, it has `waited` since the end of its backoff.
    pub(super) fn waits_for(self, running: Risk, elapsed: Duration, waited: Duration) -> bool {
        let other_has_turn = elapsed < TURN_MAX;

        // Two scheduled suspects do not overlap, so that the next crash hits only one. If either
        // has no attempt to spare, the wait outlasts `TURN_MAX`.
        if self.suspicion >= Suspicion::Once && running.suspicion >= Suspicion::Once {
            return other_has_turn || self.is_last_attempt || running.is_last_attempt;
        }

        // A continuous job uses all of `TURN_MAX`, in which a frequent job would miss a run.
        if running.suspicion == Suspicion::Continuous && elapsed >= self.period / 2 {
            return false;
        }

        // Limit the total wait, since other jobs' last attempts may follow each other forever.
        let gives_way = self.avoids(running) && waited < TURN_MAX;
        other_has_turn && (gives_way || running.avoids(self))
    }

    /// Whether this job has crashed repeatedly, and must not overlap with `other`: a continuous
    /// suspect may be the real cause, and a last attempt would be lost in the next crash.
    fn avoids(self, other: Risk) -> bool {
        self.suspicion == Suspicion::Repeated
            && (other.suspicion == Suspicion::Continuous || other.is_last_attempt)
    }
}
