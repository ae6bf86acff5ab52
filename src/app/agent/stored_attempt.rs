//! Attempts that are stored before they start, so that a step that kills its process gives up. A
//! later leader that finds a start in the store, and no outcome, counts the attempt as lost.

use std::time::Duration;

use tokio::sync::{RwLockReadGuard, RwLockWriteGuard};

use super::failures::Start;
use super::{Attempt, Retry, Step, StepError, TARGET, Task};
use crate::host::heap::boxed;
use crate::member::elector::{BoxError, Leadership};
use crate::member::work::takeover::Predecessor;
use crate::observe::work_state::WorkFailure;
use crate::raft::event::LossOfLeader;

/// The longest wait for other steps. Without it, steps that await each other would deadlock.
const TURN_WAIT_MAX: Duration = Duration::from_mins(10);

tokio::task_local! {
    /// Set while a step is polled, so that the steps inside it do not wait for it.
    static INSIDE_STEP: ();
}

/// A step's permission to run, until it is dropped.
enum Turn<'a> {
    Shared { _guard: RwLockReadGuard<'a, ()> },
    Alone { _guard: RwLockWriteGuard<'a, ()> },
}

impl Task {
    /// Runs a step with a limit on its retries. **This is the recommended way to run a step.** It
    /// calls `save` before and after, so even a step that kills its process ends in
    /// [`Attempt::GaveUp`].
    ///
    /// An error or a panic of the step is logged and returned as `Ok`, so the leader can go on. It
    /// does not sleep through a backoff. [`run`](Task::run) describes the step's name and its spans.
    ///
    /// `save` must update the stored task with serde, under the leader's fence, and return once
    /// that is durable. It must not insert the task, which the step may have deleted.
    ///
    /// An attempt is *lost* if its leader stored no outcome and did not hand over. Lost attempts
    /// are counted apart from failures. They are retried as often as `retry` allows, and at least
    /// once. The last retry runs alone, so that no step gives up because another one killed the
    /// process: it waits for this leader's other stored attempts, and they wait for it, each for at
    /// most 10 minutes.
    ///
    /// ```no_run
    /// # use hustings::{BoxError, Leadership, elector::Fence};
    /// # use hustings::agent::{Attempt, Retry, Step, Task};
    /// # async fn update(fence: Fence, id: &str, task: String) -> Result<(), BoxError> { Ok(()) }
    /// # async fn research(step: Step) -> Result<(), BoxError> { Ok(()) }
    /// # async fn example(lead: Leadership, task: Task) -> Result<(), BoxError> {
    /// let save =
    ///     async |task: Task| update(lead.fence(), task.id(), serde_json::to_string(&task)?).await;
    /// match task.attempt_stored(&lead, "research", Retry::times(2), save, research).await? {
    ///     Attempt::Done(()) => { /* go on with the next step */ }
    ///     Attempt::GaveUp { .. } => { /* end the task */ }
    ///     _ => { /* come back later */ }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The leadership is over, the fence was refused, or `save` has failed. Return that error from
    /// the work. A step does not run unless its start was saved. If `save` fails after a success,
    /// that is logged and the result is returned.
    ///
    /// # Cancel safety
    /// Not cancel safe: dropping the future drops the step or `save` where it stands. The stored
    /// attempt then has no outcome, and the next call runs the step again.
    pub async fn attempt_stored<T, F, S>(
        &self,
        lead: &Leadership,
        step: &str,
        retry: Retry,
        save: impl FnMut(Task) -> S,
        work: impl FnOnce(Step) -> F,
    ) -> Result<Attempt<T>, BoxError>
    where
        F: Future<Output = Result<T, BoxError>>,
        S: Future<Output = Result<(), BoxError>>,
    {
        self.attempt_stored_on(lead, step, lead.node().as_str(), retry, save, Box::new(work)).await
    }

    /// Use this instead of [`attempt_stored`](Task::attempt_stored) for a step that `worker` does in
    /// another process: see [`run_on`](Task::run_on). Have `call` fail if the worker dies.
    ///
    /// # Errors
    /// As for [`attempt_stored`](Task::attempt_stored).
    ///
    /// # Cancel safety
    /// Not cancel safe, like [`attempt_stored`](Task::attempt_stored). The worker may go on.
    pub async fn attempt_stored_on<T, F, S>(
        &self,
        lead: &Leadership,
        step: &str,
        worker: &str,
        retry: Retry,
        mut save: impl FnMut(Task) -> S,
        call: impl FnOnce(Step) -> F,
    ) -> Result<Attempt<T>, BoxError>
    where
        F: Future<Output = Result<T, BoxError>>,
        S: Future<Output = Result<(), BoxError>>,
    {
        // A former leader must not take its successor's running attempt for a lost one.
        if !lead.is_valid() {
            return Err(StepError::NotStarted(lead.loss_cause()).into());
        }

        // A stored start belongs to an earlier attempt that left no outcome.
        if let Some(start) = self.failures.take_start(step) {
            if !has_survived(start, lead) {
                self.count_loss(lead, step, retry);
            }
            self.save_with(&mut save).await?;
        }
        if let Some(refusal) = self.refuse_attempt(step, retry) {
            return Ok(refusal);
        }

        let is_last_retry = self.failures.of(step).lost_count() >= retry.losses_max();
        let _turn = wait_for_turn(lead, is_last_retry).await?;
        self.failures.set_start(step, start_by(lead));
        if let Err(error) = self.save_with(&mut save).await {
            self.failures.take_start(step);
            return Err(error);
        }

        let attempt = self.run_counted(lead, step, worker, retry, Box::new(call));
        let attempt = INSIDE_STEP.scope((), attempt).await;
        self.failures.take_start(step);
        let saved = self.save_with(&mut save).await;

        match (attempt?, saved) {
            (attempt, Ok(())) => Ok(attempt),
            // The result has been paid for, and the caller may still be able to store it.
            (Attempt::Done(value), Err(error)) => {
                tracing::warn!(
                    name: "agent.task.save_failed", target: TARGET, parent: None,
                    task = ?self.id(), ?step, trace_id = self.trace_id(),
                    error = ?WorkFailure::with_causes(&*error).to_string(),
                    "a step succeeded, but its task could not be saved; check the store"
                );
                Ok(Attempt::Done(value))
            }
            (_, Err(error)) => Err(error),
        }
    }

    async fn save_with<S: Future>(&self, save: &mut impl FnMut(Task) -> S) -> S::Output {
        // With concurrent steps of one task, an older copy must not overwrite a newer one.
        let _saving = self.failures.saving.lock().await;
        boxed(|| save(self.clone())).await
    }

    fn count_loss(&self, lead: &Leadership, step: &str, retry: Retry) {
        let history = self.failures.add_loss(step);
        let attempt = history.attempts();
        let gave_up = history.lost_count() > retry.losses_max();

        let next = if gave_up { "giving up" } else { "retrying" };
        tracing::warn!(
            name: "agent.task.step_lost", target: TARGET, parent: None,
            task = ?self.id(), ?step, attempt, trace_id = self.trace_id(),
            "a leader was lost during a step, which may have killed its process; {next}"
        );
        lead.report_lost_step(self.id(), step, attempt, gave_up);
    }
}

fn start_by(lead: &Leadership) -> Start {
    Start { term: lead.fence().term().0, process: lead.session.who.start_id.0 }
}

/// Whether the process that started an attempt is known to have outlived it. It stores no outcome
/// if the step is dropped, as at the drain limit.
fn has_survived(start: Start, lead: &Leadership) -> bool {
    if start.process == start_by(lead).process {
        return true;
    }

    let Some(Predecessor::Heard { lost, .. }) = lead.takeover().predecessor.get() else {
        return false;
    };
    lost.term.0 == start.term && lost.cause == LossOfLeader::Resigned
}

/// Locks `running_steps`, exclusively if `is_alone`. `None` for a nested step, or after a timeout.
async fn wait_for_turn(lead: &Leadership, is_alone: bool) -> Result<Option<Turn<'_>>, StepError> {
    if INSIDE_STEP.try_with(|()| ()).is_ok() {
        return Ok(None);
    }

    let steps = &lead.takeover().running_steps;
    tokio::select! {
        biased;
        guard = steps.write(), if is_alone => Ok(Some(Turn::Alone { _guard: guard })),
        guard = steps.read(), if !is_alone => Ok(Some(Turn::Shared { _guard: guard })),
        slept = lead.sleep(TURN_WAIT_MAX) => slept.map(|()| None).map_err(StepError::NotStarted),
    }
}
