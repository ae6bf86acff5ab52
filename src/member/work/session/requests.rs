//! Reports whether the leader admits requests, for the log, the status and the observers.

use std::sync::atomic::Ordering;

use crate::member::work::running::requests_log::RequestsLog;
use crate::member::work::session::Session;
use crate::observe::codes::RequestsCode;
use crate::observe::reports::Requests;
use crate::raft::types::Time;

/// Whether a leader with a [`Requests`](crate::jobs::Requests) admits requests, and if not, why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RequestsState {
    Admitted,
    /// Its lease is not exclusive yet, or its first health check has not ended.
    Starting,
    SettingUp,
    /// Its health check fails with this error.
    CheckFailing(String),
    /// It was asked to stop, and waits for the open requests.
    Stopping,
    /// It has lost the lease, or has stopped and waits for nothing.
    Ended,
}

impl Session {
    /// Called by the attempt that serves requests, at its start and at each change.
    pub(crate) fn report_requests(&self, state: &RequestsState) {
        *self.set_up_alive_at.lock() =
            (*state == RequestsState::SettingUp).then(|| self.lease.now());

        if let Some(report) = self.record_requests(state) {
            self.report(report);
            self.log_requests(state);
        }
    }

    /// While the set-up runs: when it last reported progress, or else when it began.
    pub(crate) fn set_up_alive_at(&self) -> Option<Time> {
        *self.set_up_alive_at.lock()
    }

    pub(crate) fn end_set_up(&self) {
        self.has_set_up.store(true, Ordering::Release);
    }

    /// Whether the set-up has ended without an error.
    pub(crate) fn has_set_up(&self) -> bool {
        self.has_set_up.load(Ordering::Acquire)
    }

    /// Publishes the state, and returns its report unless the check flaps.
    fn record_requests(&self, state: &RequestsState) -> Option<Requests> {
        let (code, error) = match state {
            RequestsState::Admitted => (RequestsCode::Admitted, None),
            RequestsState::Starting => (RequestsCode::Starting, None),
            RequestsState::SettingUp => (RequestsCode::SettingUp, None),
            RequestsState::CheckFailing(error) => (RequestsCode::CheckFailing, Some(&**error)),
            _ if self.link.running_work.are_requests_paused() => (RequestsCode::Paused, None),
            RequestsState::Stopping => (RequestsCode::Stopping, None),
            RequestsState::Ended => (RequestsCode::Ended, None),
        };

        let (work_term, now) = (self.lease.term, self.lease.now());
        let mut log = self.link.running_work.requests();
        log.take_if(|log| log.term < work_term);
        let log = log.get_or_insert_with(|| Box::new(RequestsLog::new(work_term, now)));

        // The attempt of an earlier term may end late.
        let is_news = log.term == work_term && log.record(now, code, error);
        let (state, error) = log.reported(now);
        is_news.then(|| Requests { state: state.code().into(), term: work_term.0, error })
    }

    fn log_requests(&self, state: &RequestsState) {
        let text = match state {
            RequestsState::Admitted => "this member admits requests",
            RequestsState::SettingUp => "this member runs its set-up, and then admits requests",
            RequestsState::Stopping => {
                "this member admits no more requests, and waits for the open ones"
            }
            RequestsState::Starting | RequestsState::CheckFailing(_) | RequestsState::Ended => {
                return;
            }
        };

        let (who, term) = (self.who.clone(), self.lease.term.0);
        crate::host::logging::defer(move || {
            tracing::info!(target: "hustings::jobs", group = %who.group, node = %who.node, term, "{text}");
        });
    }
}
