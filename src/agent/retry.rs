//! Retries of a step that fails, with a count that is stored with the task.

use std::future::Future;
use std::time::Duration;

use super::step::interruption;
use super::{Step, TARGET, Task};
use crate::clock;
use crate::elector::{BoxError, Leadership, catch_panic};
use crate::observer::WorkFailure;
use crate::types::Millis;

/// The retry policy of a step, for [`Task::attempt`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retry {
    retries: u32,
    first: Duration,
    longest: Duration,
}

/// The result of [`Task::attempt`].
#[derive(Debug)]
#[non_exhaustive]
#[must_use = "store the task after a failure, or its retries never end"]
pub enum Attempt<T> {
    /// The step succeeded.
    Done(T),
    /// The step failed with its own error, and has retries left. **Store the task again:** it now
    /// holds the count.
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
        Retry { retries, first: Duration::from_secs(1), longest: Duration::from_secs(60) }
    }

    /// Waits for `first` after the first failure, and twice as long after each further one, up to
    /// `longest`.
    #[must_use]
    pub const fn backoff(self, first: Duration, longest: Duration) -> Retry {
        Retry { first, longest, ..self }
    }

    fn wait_after(self, failures: u32) -> Duration {
        let factor = 2_u32.saturating_pow(failures.saturating_sub(1));
        self.first.saturating_mul(factor).min(self.longest)
    }
}

impl Task {
    /// Runs a step like [`run`](Task::run), unless it is waiting out a backoff, and counts its
    /// failures. It never sleeps, so other tasks can run meanwhile.
    ///
    /// If the step fails or panics, that is logged and returned as `Ok`, so the leader can go on.
    /// The failure count survives a failover if you store the task after [`Attempt::Failed`]. An
    /// attempt that is interrupted by the end of the leadership is not counted. [The
    /// guide](crate::guide::agents) has a whole loop.
    ///
    /// # Errors
    /// Fails only if the leadership is over; return the error from your leader-only code. It is, or
    /// has as a source, a [`StepError`](super::StepError), a
    /// [`LossCause`](crate::elector::LossCause) or an
    /// [`OutdatedFence`](crate::elector::OutdatedFence). If your store refuses the step's fence,
    /// have the step return [`StepError::FenceRefused`](super::StepError::FenceRefused).
    pub async fn attempt<T, F>(
        &self,
        lead: &Leadership,
        step: &str,
        retry: Retry,
        work: impl FnOnce(Step) -> F,
    ) -> Result<Attempt<T>, BoxError>
    where
        F: Future<Output = Result<T, BoxError>>,
    {
        self.attempt_on(lead, step, lead.node().as_str(), retry, work).await
    }

    /// Like [`attempt`](Task::attempt), for a step that `worker` does in another process: see
    /// [`run_on`](Task::run_on).
    ///
    /// # Errors
    /// As for [`attempt`](Task::attempt).
    pub async fn attempt_on<T, F>(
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
        let before = self.failures.lock().get(step).copied();
        if let Some((count, at)) = before {
            if count > retry.retries {
                let error = format!("the step has failed {count} times").into();
                return Ok(Attempt::GaveUp { error });
            }
            // A failure in the future comes from a clock that was ahead, and must not block the task.
            let waited = clock::wall().duration_since(at).unwrap_or(Duration::MAX);
            let wait = retry.wait_after(count).saturating_sub(waited);
            if !wait.is_zero() {
                return Ok(Attempt::NotDue { wait });
            }
        }
        let error = match catch_panic(self.run_on(lead, step, worker, call)).await {
            Ok(Ok(value)) => return Ok(Attempt::Done(value)),
            Ok(Err(error)) if interruption(lead, &*error).is_some() => return Err(error),
            Ok(Err(error)) => error,
            Err(_) => "the step panicked".into(),
        };
        let count = before.map_or(0, |(count, _)| count).saturating_add(1);
        self.failures.lock().insert(step.to_owned(), (count, clock::wall()));
        let wait = (count <= retry.retries).then(|| retry.wait_after(count));
        let next = wait.map_or("giving up".into(), |wait| format!("retrying in {}", Millis(wait)));
        tracing::warn!(
            name: "agent.task.step_failed", target: TARGET, parent: None,
            task = ?self.id(), ?step, attempt = count,
            error = ?WorkFailure::of_error(&error).to_string(),
            "a step failed; {next}"
        );
        Ok(match wait {
            Some(wait) => Attempt::Failed { error, wait },
            None => Attempt::GaveUp { error },
        })
    }
}
