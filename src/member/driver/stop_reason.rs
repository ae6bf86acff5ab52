//! The reasons for which a member stops.

use crate::host::error_text;
use crate::host::secrets::without_passwords;
use crate::observe::codes::StopCode;
use crate::observe::reports::Stopping;
use crate::observe::work_state::WorkFailure;
use crate::raft::message::STATUS_LEN_MAX;

/// The reason for which a member stops. For `hustings run`, and not part of the API.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum StopReason {
    /// The process received this signal.
    Signal(i32),
    /// The application asked for it.
    Shutdown,
    /// The application dropped its last handle.
    Dropped,
    /// The work returned.
    WorkEnded,
    /// The work gave up with this error, or panicked.
    WorkFailed(String),
    /// The member was removed from the cluster.
    Removed,
    /// Another process runs on a copy of its data directory.
    DuplicateNode,
    /// It cannot go on after this error.
    Error(String),
}

impl StopReason {
    pub(super) fn into_report(self) -> Stopping {
        let (reason, detail) = match self {
            StopReason::Signal(signal) => {
                (StopCode::Signal, Some(WorkFailure::Signal(signal).to_string()))
            }
            StopReason::Shutdown => (StopCode::Shutdown, None),
            StopReason::Dropped => (StopCode::Dropped, None),
            StopReason::WorkEnded => (StopCode::WorkEnded, None),
            StopReason::WorkFailed(error) => (StopCode::WorkFailed, Some(error)),
            StopReason::Removed => (StopCode::Removed, None),
            StopReason::DuplicateNode => (StopCode::DuplicateNode, None),
            StopReason::Error(error) => (StopCode::Error, Some(error)),
        };
        let detail =
            detail.map(|text| error_text::shortened(&without_passwords(&text), STATUS_LEN_MAX));
        Stopping { reason: reason.code().into(), detail }
    }
}
