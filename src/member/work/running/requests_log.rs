//! Tracks whether a leader admits requests, for its reports and its status.
//!
//! Each change is reported, unless the health check *flaps*. Every sign of life repeats the state,
//! so a reader knows it wherever its evidence begins.

use std::time::Duration;

use crate::observe::codes::RequestsCode;
use crate::observe::status::RequestsStatus;
use crate::raft::types::{Term, Time, millis};

/// The check flaps once it has changed more often than this, with no quiet time in between.
const CHANGES_MAX: u32 = 6;
/// A check that keeps its result for this long no longer flaps.
const QUIET_TIME: Duration = Duration::from_secs(30);

/// The states of the job `requests` in the last term in which it ran on this member.
#[derive(Debug, Clone)]
pub(crate) struct RequestsLog {
    pub(crate) term: Term,
    pub(crate) state: RequestsCode,
    pub(crate) gap: RequestsGap,
    changed_at: Time,
    /// The changes of the check's result since its last quiet time.
    changes: u32,
}

/// The present or last time in which this leader admitted no requests.
#[derive(Debug, Clone)]
pub(crate) struct RequestsGap {
    pub(crate) from: Time,
    pub(crate) until: Option<Time>,
    pub(crate) cause: RequestsCode,
    /// The error of the check, if that is the cause.
    pub(crate) error: Option<String>,
}

impl RequestsCode {
    fn is_result_of_check(self) -> bool {
        matches!(self, RequestsCode::Admitted | RequestsCode::CheckFailing)
    }
}

impl RequestsLog {
    pub(crate) fn new(term: Term, now: Time) -> RequestsLog {
        let state = RequestsCode::Starting;
        let gap = RequestsGap { from: now, until: None, cause: state, error: None };
        RequestsLog { term, state, gap, changed_at: now, changes: 0 }
    }

    /// Applies a change, and returns whether to report it.
    pub(crate) fn record(&mut self, now: Time, state: RequestsCode, error: Option<&str>) -> bool {
        let was_flapping = self.is_flapping(now);
        if now.since(self.changed_at) >= QUIET_TIME || !state.is_result_of_check() {
            self.changes = 0;
        }
        if state != self.state {
            self.changes += u32::from(state.is_result_of_check());
            self.changed_at = now;
        }

        self.update_gap(now, state, error);
        self.state = state;
        !(was_flapping && self.is_flapping(now))
    }

    fn update_gap(&mut self, now: Time, state: RequestsCode, error: Option<&str>) {
        let error = error.map(str::to_owned);
        match (state, self.gap.until) {
            (RequestsCode::Admitted, _) => _ = self.gap.until.get_or_insert(now),
            (cause, Some(_)) => self.gap = RequestsGap { from: now, until: None, cause, error },
            (cause @ (RequestsCode::CheckFailing | RequestsCode::Paused), None) => {
                (self.gap.cause, self.gap.error) = (cause, error);
            }
            // A start or a stop within a gap is not its cause.
            (_, None) => {}
        }
    }

    /// Returns the state as reports have it, and the error of a check that fails or flaps.
    pub(crate) fn reported(&self, now: Time) -> (RequestsCode, Option<String>) {
        match self.state {
            _ if self.is_flapping(now) => (RequestsCode::CheckFlapping, self.gap.error.clone()),
            RequestsCode::CheckFailing => (self.state, self.gap.error.clone()),
            state => (state, None),
        }
    }

    pub(crate) fn into_status(self, now: Time) -> RequestsStatus {
        RequestsStatus {
            term: self.term.0,
            state: self.reported(now).0.into(),
            gap_cause: self.gap.cause.into(),
            error: self.gap.error,
            gap_began_ago_ms: millis(now.since(self.gap.from)),
            gap_ended_ago_ms: self.gap.until.map(|at| millis(now.since(at))),
        }
    }

    fn is_flapping(&self, now: Time) -> bool {
        self.changes > CHANGES_MAX && now.since(self.changed_at) < QUIET_TIME
    }
}
