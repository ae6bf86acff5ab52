//! The calls with which a `Service` drives its member.

use super::{ApplicationEvent, Elector, WorkFailure};
use crate::member::work::link::Message;
use crate::member::work::news::RuntimeState;
use crate::member::work::restart::RUNTIME_BLOCKED;
use crate::member::work::running::RunningWork;
use crate::observe::journal::{self};
use crate::raft::types::Time;

impl Elector {
    pub(crate) fn mark_as_service(&self) {
        self.running_work().mark_as_service();
        self.report_application(ApplicationEvent::ServiceStarted);
    }

    /// Has the work check from now on whether its runtime has shut down.
    pub(crate) fn mark_service_stopping(&self) {
        self.running_work().mark_service_stopping();
    }

    pub(crate) fn journal(&self) -> Option<journal::Source> {
        self.shared.journal.clone()
    }

    /// Whether `shutdown` was called.
    pub(crate) fn is_leaving(&self) -> bool {
        self.shared.is_leaving()
    }

    pub(crate) fn report_runtime(&self, state: RuntimeState) {
        if let (RuntimeState::Failed(_), Some(session)) =
            (state, self.shared.sessions.find(|_| true))
            && !session.lease.is_stop_planned()
        {
            session.hand_over_stalled(WorkFailure::of_error(RUNTIME_BLOCKED));
        }
        self.shared.handle.link.send(Message::Runtime(state));
    }

    pub(crate) fn running_work(&self) -> &RunningWork {
        &self.shared.handle.running_work
    }

    pub(crate) fn now(&self) -> Time {
        self.shared.clock.now()
    }

    /// Names the application's code that runs now. A scheduler without attempts does not count.
    pub(crate) fn describe_running_work(&self) -> Option<String> {
        let running = self.running_work();
        let jobs: Vec<String> =
            running.job_names().iter().map(|job| format!("job {job}")).collect();
        if !jobs.is_empty() {
            return Some(jobs.join(", "));
        }

        self.shared.sessions.find(|session| !session.runs_jobs()).map(|_| "the work".to_owned())
    }
}
