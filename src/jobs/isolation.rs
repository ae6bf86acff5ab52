//! Keeps a job that kills its process from using up the attempts of the others. Nobody knows which
//! job caused a crash, so every job that it interrupted is a *suspect*, and suspects take turns.

use std::time::Duration;

use super::plan::Spec;
use crate::job_table::{Entry, Outcome};

/// Most crashes have another cause, so a long or hung attempt holds up the others only this long.
const TURN_MAX: Duration = Duration::from_secs(30);

/// How a job's next attempt could cause a crash, or suffer from one.
#[derive(Debug, Clone, Copy)]
pub(super) struct Risk {
    suspicion: Suspicion,
    is_last_attempt: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, PartialOrd)]
enum Suspicion {
    None,
    /// A continuous job was interrupted, as it is in every failover.
    Continuous,
    /// A scheduled run was interrupted.
    Once,
    /// It had been unsuccessful before, too. This outlasts a run that gives up.
    Repeated,
}

impl Risk {
    pub(super) fn of(spec: &Spec, entry: &Entry) -> Risk {
        let is_scheduled = spec.schedule.is_some();
        let is_retry = entry.unfinished().is_some();

        let suspicion = if !matches!(entry.outcome, Some(Outcome::Unknown | Outcome::Interrupted)) {
            Suspicion::None
        } else if !is_scheduled {
            Suspicion::Continuous
        } else if entry.failures > 1 {
            Suspicion::Repeated
        } else if is_retry {
            Suspicion::Once
        } else {
            Suspicion::None
        };

        let used = if is_retry { entry.attempt } else { 0 };
        Risk { suspicion, is_last_attempt: is_scheduled && used >= spec.attempts - 1 }
    }

    /// Whether this attempt must wait for another, which has run for `elapsed`.
    pub(super) fn waits_for(self, running: Risk, elapsed: Duration) -> bool {
        let has_turn = elapsed < TURN_MAX;
        if self.suspicion >= Suspicion::Once && running.suspicion >= Suspicion::Once {
            return has_turn || self.is_last_attempt || running.is_last_attempt;
        }
        has_turn && (self.avoids(running) || running.avoids(self))
    }

    /// After repeated crashes, a job may be the victim of a continuous one, or may cost another its
    /// last attempt.
    fn avoids(self, other: Risk) -> bool {
        self.suspicion == Suspicion::Repeated
            && (other.suspicion == Suspicion::Continuous || other.is_last_attempt)
    }
}
