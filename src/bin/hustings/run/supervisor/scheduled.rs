//! `hustings run --schedule`: runs the command once for each attempt that the scheduler hands out.
//!
//! A *run* is one due time of the schedule, and may take several *attempts*. There are three kinds
//! of outcome: `Ending` says how the command's process ended, `jobs::Ending` tells the scheduler
//! about one attempt, and `WorkEnd` tells the elector about the whole work of this leadership.
//! `attempt.lead` is a child of `lead` that is also lost if only the attempt is cancelled.

use std::time::Duration;

use hustings::elector::{Elector, Leadership, WorkEnd, WorkEvent, WorkFailure};
use hustings::jobs::internal::{self as jobs, Attempt, Plan};
use hustings::status::Status;
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::Supervisor;
use crate::run::attempt::{Purpose, RUN_CLEANUP};
use crate::run::channel::Ending;

/// Several reports fit into the shortest useful `work_timeout`.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

impl Supervisor {
    /// Runs the schedule under one leadership. The command has ended on return.
    pub(super) async fn run_schedule(
        &mut self,
        elector: &Elector,
        member: &Status,
        lead: &Leadership,
        plan: &Plan,
    ) -> WorkEnd {
        let (sender, mut attempts) = unbounded_channel();

        let run_attempts = async {
            let mut end = WorkEnd::Stopped;
            // `idle` handles signals while it waits, and returns `None` on shutdown.
            while let Some(attempt) = self.idle(attempts.recv()).await.flatten() {
                end = self.run_attempt(elector, member, lead, attempt).await;
            }

            if self.runner.is_shutting_down {
                self.runner.begin_shutdown(elector).await;
            }
            attempts.close();
            while let Some(attempt) = attempts.recv().await {
                attempt.end(jobs::Ending::NotStarted);
            }
            end
        };

        // Waiting for a due time is no stall, so `Excused` keeps restarting the leadership's
        // `work_timeout`. Each attempt is timed separately.
        let excuse_waiting = async {
            loop {
                lead.report_work(WorkEvent::Excused);
                sleep(PROGRESS_INTERVAL).await;
            }
        };

        let (result, end) = tokio::select! {
            ended = async { tokio::join!(jobs::schedule(lead, plan, sender), run_attempts) } => ended,
            never = excuse_waiting => never,
        };
        result.map_or_else(WorkEnd::Failed, |()| end)
    }

    /// Runs the command once, and reports the outcome to the scheduler. An attempt that is dropped
    /// without one counts as interrupted. The result is for the elector, if no attempt follows.
    async fn run_attempt(
        &mut self,
        elector: &Elector,
        member: &Status,
        lead: &Leadership,
        attempt: Attempt,
    ) -> WorkEnd {
        let due = attempt.due_text().unwrap_or_default();
        let mut launch = self.launch(member, lead, attempt.context);
        launch.environment.push(("HUSTINGS_DUE".into(), due.as_str().into()));
        launch.environment.push(("HUSTINGS_ATTEMPT".into(), attempt.number.to_string().into()));

        let ending = self.runner.run(elector, lead, Purpose::Run(&attempt.lead), launch).await;
        // A service manager may have signalled this process too. That begins the shutdown, and is
        // no failure of the command.
        if let Ending::Signaled(signal) = ending {
            self.notice_shared_signal(elector, signal).await;
        }

        let failure = match ending {
            Ending::Exited(0) => None,
            Ending::Exited(status) => Some(WorkFailure::Exit(status)),
            Ending::Signaled(signal) if !self.runner.is_shutting_down => {
                Some(WorkFailure::Signal(signal))
            }
            Ending::Error(text) => Some(WorkFailure::Error(text.into())),
            Ending::Signaled(_) => {
                warn!(
                    due,
                    "a signal ended the run while this member shut down. To let runs finish, signal only the \
                     hustings process: under systemd, set KillMode=mixed"
                );
                return WorkEnd::Stopped;
            }
            Ending::Stopped | Ending::Killed if attempt.lead.is_valid() => {
                drop(attempt);
                // The run may have been stopped at its drain limit. The elector's limit is
                // `RUN_CLEANUP` longer. Wait for it, so that the elector records the work as
                // dropped at the drain limit.
                let _ = timeout(RUN_CLEANUP, lead.lease_lost()).await;
                return if lead.holds_lease() { WorkEnd::Stopped } else { WorkEnd::Killed };
            }
            Ending::Stopped | Ending::Killed | Ending::Lapsed => {
                return self.work_end_of(lead, ending).await;
            }
        };

        attempt.end(failure.map_or(jobs::Ending::Returned, jobs::Ending::Failed));
        WorkEnd::Stopped
    }
}
