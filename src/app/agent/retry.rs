//! Retries of a step that fails, with a count that is stored with the task.

use std::time::Duration;

use super::step::interruption;
use super::{Step, TARGET, Task};
use crate::host::panics::catch_panic;
use crate::member::elector::{BoxError, Leadership};
use crate::observe::work_state::WorkFailure;
use crate::raft::types::Millis;

/// The retry policy of a step, for [`Task::attempt_stored`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retry {
    retries: u32,
    first: Duration,
    longest: Duration,
}

/// The result of [`Task::attempt_stored`].
#[derive(Debug)]
#[non_exhaustive]
#[must_use = "the step may have failed or given up"]
pub enum Attempt<T> {
    /// The step succeeded.
    Done(T),
    /// The step failed with its own error, and has retries left.
    #[non_exhaustive]
    Failed {
        /// The step's error.
        error: BoxError,
        /// The time until the next attempt is due.
        wait: Duration,
    },
    /// The step did not run, because the backoff after its last failure is not over.
    #[non_exhaustive]
    NotDue {
        /// The rest of the backoff.
        wait: Duration,
    },
    /// The step has no retries left. End the task, and report it as failed.
    #[non_exhaustive]
    GaveUp {
        /// The step's last error.
        error: BoxError,
    },
}

impl Retry {
    /// Allows `retries` retries after the first attempt. The backoff starts at 1 s, and doubles
    /// after each further failure, up to 60 s.
    #[must_use]
    pub const fn times(retries: u32) -> Retry {
        Retry { retries, first: Duration::from_secs(1), longest: Duration::from_mins(1) }
    }

    /// Waits for `first` after the first failure, and twice as long after each further one, up to
    /// `longest`.
    #[must_use]
    pub const fn backoff(self, first: Duration, longest: Duration) -> Retry {
        Retry { first, longest, ..self }
    }

    /// The number of lost attempts to retry. At least one, since a loss may be an ordinary failover.
    pub(super) fn losses_max(self) -> u32 {
        self.retries.max(1)
    }

    fn wait_after(self, failures: u32) -> Duration {
        let factor = 2_u32.saturating_pow(failures.saturating_sub(1));
        self.first.saturating_mul(factor).min(self.longest)
    }
}

impl Task {
    /// Returns `GaveUp` or `NotDue` if the step must not run now.
    pub(super) fn refuse_attempt<T>(&self, step: &str, retry: Retry) -> Option<Attempt<T>> {
        let history = self.failures.of(step);
        if history.failed_count() > retry.retries {
            let error = format!("the step has failed {} times", history.failed_count());
            return Some(Attempt::GaveUp { error: error.into() });
        }
        if history.lost_count() > retry.losses_max() {
            let error = format!(
                "{} leaders were lost during the step: check whether it crashes its process or \
                 exhausts its memory",
                history.lost_count()
            );
            return Some(Attempt::GaveUp { error: error.into() });
        }

        // A single loss is an ordinary failover, which a backoff would only make longer.
        let repeated_losses = history.lost.filter(|lost| lost.count > 1);
        let tallies = history.failed.into_iter().chain(repeated_losses);
        let wait = tallies.map(|tally| tally.rest_of(retry.wait_after(tally.count))).max()?;
        (!wait.is_zero()).then_some(Attempt::NotDue { wait })
    }

    /// Runs the step, and counts and logs its failure.
    pub(super) async fn run_counted<T, F>(
        &self,
        lead: &Leadership,
        step: &str,
        worker: &str,
        retry: Retry,
        call: impl FnOnce(Step) -> F,
    ) -> Result<Attempt<T>, BoxError>
    where
        F: Future<Output = Result<T, BoxError>>,
    {
        let error = match catch_panic(self.run_on(lead, step, worker, call)).await {
            Ok(Ok(value)) => {
                self.failures.clear_losses(step);
                return Ok(Attempt::Done(value));
            }
            Ok(Err(error)) if interruption(lead, &*error).is_some() => return Err(error),
            Ok(Err(error)) => error,
            Err(_) => "the step panicked".into(),
        };

        let history = self.failures.add_failure(step);
        let count = history.failed_count();
        let wait = (count <= retry.retries).then(|| retry.wait_after(count));
        let next = wait.map_or("giving up".into(), |wait| format!("retrying in {}", Millis(wait)));
        tracing::warn!(
            name: "agent.task.step_failed", target: TARGET, parent: None,
            task = ?self.id(), ?step, attempt = history.attempts(), trace_id = self.trace_id(),
            error = ?WorkFailure::with_causes(&*error).to_string(),
            "a step failed; {next}"
        );
        Ok(match wait {
            Some(wait) => Attempt::Failed { error, wait },
            None => Attempt::GaveUp { error },
        })
    }
}
