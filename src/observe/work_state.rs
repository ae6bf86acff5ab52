//! The states and failures of the work, as the API, the status and the metrics name them.

use std::error::Error;
use std::fmt;
use std::sync::Arc;

use crate::host::error_text;
use crate::host::secrets::without_passwords;
use crate::observe::codes::WorkCode;
use crate::observe::reports::Failure;
use crate::raft::codes::codes;
use crate::raft::message::STATUS_LEN_MAX;

/// The state of a member's work in one group.
///
/// ```text
/// idle -> waiting -> running -> stopping -> waiting
///                       |           `-----> killed
///                       |-> stalled ------> failed
///                       |-----------------> failed
///                       `-----------------> finished
/// ```
///
/// `Finished`, `Failed` and `Killed` last until the work starts again, or until the member has
/// given up leadership and the application is waiting to lead again.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum WorkState {
    /// The application is not waiting to lead, or the member runs no work (drained, or a witness).
    #[default]
    Idle,
    /// The application is waiting to lead.
    Waiting,
    /// The work runs.
    Running,
    /// The work was asked to stop, and has not ended yet.
    Stopping,
    /// The work runs, and has shown no progress within the `work_timeout`.
    Stalled,
    /// The work ended by itself, without an error.
    Finished,
    /// The work failed. A leader that waits out the backoff is in this state, too.
    Failed(WorkFailure),
    /// The work was ended by force: it outlasted the lease, or the time allowed for stopping.
    Killed,
}

impl WorkState {
    #[cfg(feature = "telemetry")]
    pub(crate) const CODES: &[&str] =
        &["idle", "waiting", "running", "stopping", "stalled", "finished", "failed", "killed"];

    /// Returns a stable, machine-readable name for this variant.
    #[must_use]
    pub fn code(&self) -> &'static str {
        self.without_details().code()
    }

    pub(crate) fn without_details(&self) -> WorkCode {
        match self {
            WorkState::Idle => WorkCode::Idle,
            WorkState::Waiting => WorkCode::Waiting,
            WorkState::Running => WorkCode::Running,
            WorkState::Stopping => WorkCode::Stopping,
            WorkState::Stalled => WorkCode::Stalled,
            WorkState::Finished => WorkCode::Finished,
            WorkState::Failed(_) => WorkCode::Failed,
            WorkState::Killed => WorkCode::Killed,
        }
    }
}

/// The way in which the work failed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum WorkFailure {
    /// The work returned this error, panicked, or could not be started. The text includes the
    /// error's sources, and the passwords of URLs are masked. Except in the log, it is shortened to
    /// [`STATUS_LEN_MAX`] bytes.
    Error(Arc<str>),
    /// The command exited with this status.
    Exit(i32),
    /// The command was ended by this signal.
    Signal(i32),
    /// The work showed no progress within the `work_timeout`, and was stopped.
    Stalled,
    /// The process that held the lease on the socket of `hustings run` ended without a release.
    HolderDied,
}

codes! {
    impl WorkFailure {
        Error => "error",
        Exit => "exit",
        Signal => "signal",
        Stalled => "stalled",
        HolderDied => "error",
    }
}

impl WorkFailure {
    /// Records an error and its chain of sources, in full for the log.
    pub(crate) fn with_causes(error: &(dyn Error + 'static)) -> WorkFailure {
        WorkFailure::of_error(error_text::with_causes(error))
    }

    /// Records a message, in full for the log. For an `Error`, use `with_causes`.
    pub(crate) fn of_error(error: impl fmt::Display) -> WorkFailure {
        let text = without_passwords(&error.to_string());
        WorkFailure::Error(error_text::without_repeated_root(&text).into())
    }

    /// Masks a text that did not come through `of_error`, such as one of `hustings run`.
    pub(crate) fn mask(&mut self) {
        if let WorkFailure::Error(text) = self {
            *text = without_passwords(text).into();
        }
    }

    /// Shortens the text for the status, the journal and spans.
    pub(crate) fn shorten(&mut self) {
        if let WorkFailure::Error(text) = self {
            *text = error_text::shortened(text, STATUS_LEN_MAX).into();
        }
    }

    /// Returns the failure as reports have it.
    pub(crate) fn report(&self) -> Failure {
        Failure {
            code: Some(self.code().into()),
            exit_status: self.exit_status(),
            signal: self.signal(),
            text: self.to_string(),
            has_died: Some(self.is_death()),
        }
    }

    /// Whether a process died, as opposed to reporting an error.
    pub(crate) fn is_death(&self) -> bool {
        matches!(self, WorkFailure::Signal(_) | WorkFailure::HolderDied)
    }

    pub(crate) fn exit_status(&self) -> Option<i32> {
        if let WorkFailure::Exit(status) = self { Some(*status) } else { None }
    }

    pub(crate) fn signal(&self) -> Option<i32> {
        if let WorkFailure::Signal(signal) = self { Some(*signal) } else { None }
    }
}

/// `exit status 3`, `signal 9, SIGKILL`, or the error's text.
impl fmt::Display for WorkFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WorkFailure::Error(text) => f.write_str(text),
            WorkFailure::Exit(status) => write!(f, "exit status {status}"),
            WorkFailure::Signal(signal) => {
                write!(f, "signal {signal}")?;
                signal_name(*signal).map_or(Ok(()), |name| write!(f, ", SIG{name}"))
            }
            WorkFailure::Stalled => f.write_str("stalled: no progress within its time limit"),
            WorkFailure::HolderDied => f.write_str("the holder's process ended without a release"),
        }
    }
}

/// The names of the signals that have the same number on every Unix.
fn signal_name(signal: i32) -> Option<&'static str> {
    Some(match signal {
        1 => "HUP",
        2 => "INT",
        3 => "QUIT",
        4 => "ILL",
        6 => "ABRT",
        8 => "FPE",
        9 => "KILL",
        11 => "SEGV",
        13 => "PIPE",
        14 => "ALRM",
        15 => "TERM",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_masked_before_the_error_is_shortened() {
        for padding in 80..130 {
            let text =
                format!("{} redis://:hunter2@cache {}", "x".repeat(padding), "x".repeat(500));
            let error = std::io::Error::other(text.clone());

            for mut failure in [WorkFailure::of_error(text), WorkFailure::with_causes(&error)] {
                failure.shorten();
                assert!(!failure.to_string().contains(":h"), "{failure}");
            }
        }
    }

    #[test]
    fn a_report_has_the_code_and_says_whether_a_process_died() {
        let reported = |failure: WorkFailure| {
            let Failure { code, exit_status, signal, has_died, .. } = failure.report();
            (code.expect("a code"), exit_status, signal, has_died.expect("a flag"))
        };

        assert_eq!(reported(WorkFailure::Exit(-3)), ("exit".into(), Some(-3), None, false));
        assert_eq!(reported(WorkFailure::Signal(9)), ("signal".into(), None, Some(9), true));
        assert_eq!(reported(WorkFailure::HolderDied), ("error".into(), None, None, true));
        assert_eq!(reported(WorkFailure::of_error("signal")), ("error".into(), None, None, false));
    }

    #[test]
    fn a_long_error_is_cut_between_characters() {
        let mut failure = WorkFailure::of_error(format!("x{}y", "é".repeat(500)));
        failure.shorten();
        assert_eq!(failure.to_string(), format!("x{}…{}y", "é".repeat(62), "é".repeat(63)));
    }
}
