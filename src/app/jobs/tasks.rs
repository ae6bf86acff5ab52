//! Runs each attempt of a Rust job as a task or a thread, so that it leaves the others alone.
//!
//! Each attempt has its own `Leadership`, which shares the member's lease but can be cancelled
//! alone.

use std::future::pending;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tracing::instrument::WithSubscriber;

use super::attempt::{Attempt, Ending};
use super::runtime::{has_lost_runtime, while_runtime_lasts};
use super::scheduler::schedule;
use super::{Jobs, Run, Work};
use crate::host::clock::spawn_isolated;
use crate::host::panics::{catch_panic, panic_message};
use crate::member::elector::{BoxError, Leadership, LossCause, WorkFailure};
use crate::member::work::news::{WorkEnd, WorkEvent};
use crate::member::work::poll::{Outcome, drive, gives_up, mark_spans_dropped};
use crate::member::work::session::Session;
use crate::member::work::watchdog;
use crate::observe::job_table::WallTime;

/// The longest time between two reports that the scheduler is alive.
const PROGRESS_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// Returns the session to the application if that drops [`run`] to do something else.
struct BorrowedSession(Arc<Session>);

impl Drop for BorrowedSession {
    fn drop(&mut self) {
        // At the deadline, `while_leader` drops the application's code together with the scheduler.
        if !self.0.lease.has_expired() {
            self.0.return_to_application();
        }
    }
}

/// Runs the scheduler, and spawns its attempts. A failure is also reported to `lead`.
pub(super) async fn run(jobs: Jobs, lead: Leadership) -> Result<(), BoxError> {
    let _session = BorrowedSession(lead.session.clone());
    let (sender, mut attempts) = unbounded_channel::<Attempt>();
    let (fatal, mut fatal_errors) = unbounded_channel();
    let spawn_attempts = async {
        while let Some(attempt) = attempts.recv().await {
            if let Err(error) = spawn(&jobs.work[attempt.job], attempt, &fatal) {
                return Err(WorkFailure::of_error(format!("cannot start a job's thread: {error}")));
            }
        }
        pending().await
    };

    let result = tokio::select! {
        biased;
        result = schedule(&lead, &jobs.plan, sender) => result,
        failed = spawn_attempts => failed,
        never = excuse_waiting(&lead) => never,
    };
    lead.session.return_to_application();

    let error: BoxError = match (fatal_errors.try_recv(), result) {
        (Ok(error), _) => error,
        (Err(_), Err(failure)) => failure.to_string().into(),
        (Err(_), Ok(())) => return Ok(()),
    };
    // Report the failure explicitly: a `lead` from `Elector::campaign` that is only dropped would
    // count as finished work.
    lead.end(WorkEnd::Failed(WorkFailure::with_causes(&*error)));
    Err(error)
}

fn spawn(work: &Work, attempt: Attempt, fatal: &UnboundedSender<BoxError>) -> std::io::Result<()> {
    let session = attempt.lead.session.clone();
    let clock = session.lease.clock();
    let task = run_attempt(work.clone(), attempt, fatal.clone()).with_current_subscriber();

    if work.is_blocking {
        clock.spawn_blocking("hustings-job", task)
    } else if session.link.running_work.is_service() {
        spawn_isolated("hustings-job", task)
    } else {
        clock.spawn(task);
        Ok(())
    }
}

/// Keeps restarting the scheduler's `work_timeout`, so that its wait for a due time does not count
/// as a stall. Each attempt is timed separately. Never returns.
async fn excuse_waiting<T>(lead: &Leadership) -> T {
    let limit = lead.session.timeout.map_or(Duration::MAX, |(limit, _)| limit);
    let interval = (limit / 4).min(PROGRESS_INTERVAL_MAX);
    let clock = lead.session.lease.clock();
    loop {
        lead.report_work(WorkEvent::Excused);
        watchdog::until(clock.now() + interval, clock).await;
    }
}

/// Runs one attempt, and reports how it ended. A continuous job that gives up ends all jobs: its
/// error goes to `fatal`.
async fn run_attempt(work: Work, attempt: Attempt, fatal: UnboundedSender<BoxError>) {
    let lead = attempt.lead.clone();
    if !lead.is_valid() {
        return attempt.end(Ending::NotStarted);
    }

    let run = Run { due: attempt.due.unwrap_or(WallTime(0)).into(), attempt: attempt.number };
    let job = attempt.span.instrument(async { (work.call)(lead.clone(), run).await });
    let job = while_runtime_lasts(&lead, job);

    // `drive` (`member/work/poll.rs`) polls the job, and drops it when the lease expires.
    let outcome = tokio::select! {
        biased;
        () = cancelled(&lead) => Ok(Outcome::Dropped(LossCause::WorkEnded)),
        outcome = catch_panic(drive(&lead.session, job)) => outcome,
    };

    // The tasks that the job awaited were cancelled, so its result proves nothing. It is judged as
    // that of a job which was asked to stop.
    if !matches!(outcome, Ok(Outcome::Dropped(_))) && has_lost_runtime(&lead) {
        lead.lost().await;
    }

    let ending = match outcome {
        // The job may have reported a failure through its `Leadership`, and still returned `Ok`.
        Ok(Outcome::Returned(Ok(()))) => match lead.session.work_end() {
            Some(WorkEnd::Failed(failure)) => Ending::Failed(failure.clone()),
            _ => Ending::Returned,
        },
        Ok(Outcome::Returned(Err(error))) if gives_up(&error) => {
            let failure = WorkFailure::with_causes(&*error);
            if attempt.due.is_none() {
                let _ = fatal.send(error);
                lead.resign();
            }
            Ending::GaveUp(failure)
        }
        Ok(Outcome::Returned(Err(error))) => {
            Ending::Failed(lead.session.fences.failure(lead.session.lease.now(), &*error))
        }
        Ok(Outcome::Dropped(_)) => Ending::Interrupted,
        Err(panic) => {
            attempt.end(Ending::Failed(WorkFailure::of_error(panic_message(&*panic))));
            // This ends only the task or thread. A test cluster fails its test.
            resume_unwind(panic)
        }
    };
    attempt.end(ending);
}

/// Completes when the scheduler cancels the attempt. If the lease ends, `drive` drops the job.
async fn cancelled(lead: &Leadership) {
    // This wakes in both cases. Only a real end of the lease is recorded in the shared `lease`.
    lead.lease_lost().await;
    if lead.session.lease.loss().is_some() {
        pending::<()>().await;
    }
    mark_spans_dropped(&lead.session, "cancelled");
}
