//! `hustings run --schedule`: runs the command once for each attempt that the scheduler hands out.
//!
//! An exit with 0 after the stop signal is late, and no success. A stop signal to all processes, as
//! under systemd's default `KillMode`, is a planned stop. On Linux, a command that ignores that
//! signal can still succeed.
//!
//! There are three kinds of outcome: `Ending` says how the command's process ended, `jobs::Ending`
//! tells the scheduler about one attempt, and `WorkEnd` tells the elector about the whole work of
//! this leadership. `attempt.lead` is a child of `lead` that is also lost if only the attempt is
//! cancelled.

use std::time::Duration;

use hustings::elector::{Elector, Leadership, WorkFailure};
use hustings::internal::{self as jobs, Attempt, LeadershipInternals, Plan};
use hustings::internal::{WorkEnd, WorkEvent};
use hustings::status::Status;
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::Supervisor;
use crate::commands::run::attempt::{Purpose, RUN_CLEANUP};
use crate::commands::run::channel::Ending;
use crate::commands::run::guard::LEFTOVER_LIMIT;

const LOG_TARGET: &str = "hustings::run::supervisor::scheduled";

/// How often the idle scheduler resets `work_timeout`: well below its shortest useful value.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
/// The longest wait for a stop signal that has already reached the guard.
const OWN_SIGNAL_LIMIT: Duration = Duration::from_secs(1);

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
                self.runner.begin_shutdown(elector);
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

    /// Runs the command once, and reports the outcome to the scheduler. The result is for the
    /// elector, if no attempt follows.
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
        let ending = self.settle_shared_signal(elector, lead, ending).await;
        let is_cancelled = !attempt.lead.is_valid();
        attempt.end(outcome_of(&ending));

        match ending {
            Ending::Exited(_) | Ending::Unfinished | Ending::Signaled(_) | Ending::Error(_) => {
                WorkEnd::Stopped
            }
            Ending::Unwatched(cause) => {
                warn!(target: LOG_TARGET, due, "the run was killed, and may have done its work: {cause}");
                WorkEnd::Stopped
            }
            Ending::Interrupted { .. } => {
                warn!(
                    target: LOG_TARGET,
                    due,
                    "a signal interrupted the run, whatever its exit status. To let runs finish, \
                     signal only the hustings process: under systemd, set KillMode=mixed"
                );
                WorkEnd::Stopped
            }
            Ending::Stopped { .. } | Ending::Killed { .. } if !is_cancelled => {
                // The run may have been stopped at its drain limit. The elector's limit is
                // `RUN_CLEANUP` longer. Wait for it, so that the elector records the work as
                // dropped at the drain limit.
                let _ = timeout(RUN_CLEANUP, lead.lease_lost()).await;
                if lead.holds_lease() { WorkEnd::Stopped } else { WorkEnd::Killed }
            }
            Ending::Killed { .. } if lead.holds_lease() => {
                warn!(target: LOG_TARGET, due, "the run was killed: it did not end after its stop signal");
                WorkEnd::Stopped
            }
            Ending::Stopped { .. } | Ending::Killed { .. } | Ending::Lapsed => {
                self.work_end_of(lead, ending).await
            }
        }
    }

    /// A service manager may signal every process at once. The shutdown must then begin before the
    /// attempt ends, so that the scheduler sees a planned stop. Returns the corrected ending.
    async fn settle_shared_signal(
        &mut self,
        elector: &Elector,
        lead: &Leadership,
        ending: Ending,
    ) -> Ending {
        match ending {
            Ending::Signaled(_) => self.notice_shared_signal(elector, &ending).await,
            Ending::Interrupted { .. } => {
                self.runner.unless_shutting_down(sleep(OWN_SIGNAL_LIMIT)).await;
            }
            _ => return ending,
        }
        if !self.runner.is_shutting_down {
            return ending;
        }

        self.runner.begin_shutdown(elector);
        lead.lost().await;
        match ending {
            Ending::Signaled(_) => Ending::Interrupted { is_late: false },
            ending => ending,
        }
    }
}

fn outcome_of(ending: &Ending) -> jobs::Ending {
    match ending {
        Ending::Exited(0) => jobs::Ending::Returned,
        Ending::Exited(status) => jobs::Ending::Failed(WorkFailure::Exit(*status)),
        Ending::Unfinished => {
            let text = format!(
                "it exited while its background processes ran, and they were killed after \
                 {LEFTOVER_LIMIT:?}. Make it `wait` for them, or end them"
            );
            jobs::Ending::Unfinished(WorkFailure::Error(text.as_str().into()))
        }
        Ending::Signaled(signal) => jobs::Ending::Failed(WorkFailure::Signal(*signal)),
        Ending::Error(text) => jobs::Ending::Failed(WorkFailure::Error(text.as_str().into())),
        Ending::Unwatched(text) => {
            jobs::Ending::Unseen(Some(WorkFailure::Error(text.as_str().into())))
        }
        // A lapse hides the exit status.
        Ending::Lapsed => jobs::Ending::Unseen(None),
        Ending::Stopped { is_late }
        | Ending::Interrupted { is_late }
        | Ending::Killed { is_late } => {
            if *is_late {
                jobs::Ending::Late
            } else {
                jobs::Ending::Interrupted
            }
        }
    }
}
