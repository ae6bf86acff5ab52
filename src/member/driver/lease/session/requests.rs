//! Reports whether the leader admits requests, for the log, the status and the observers.

use super::Session;

/// Whether a leader with a [`Requests`](crate::jobs::Requests) admits requests, and if not, why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RequestsState {
    Admitted,
    /// Its lease is not exclusive yet, or its first health check has not ended.
    Starting,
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
        let text = match state {
            RequestsState::Admitted => "this member admits requests",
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
