//! Infers from other evidence what an old release did not record.

use std::time::Duration;

use crate::{Fact, Name, Progress, Record, Who};
use hustings::internal::codes::JobReason;
use hustings::internal::conditions::ConditionKind;

/// The reason to assume for missed runs without due times. Release 0.1.2 records only their number.
pub(crate) const UNDATED_LOSS_REASON: JobReason = JobReason::Overrun;

// The codes that the old releases wrote, whatever a later one calls them.
pub(crate) const QUORUM_LOST: &str = "quorum_lost"; // Now `lease_lapsed`.
const IDLE: &str = "idle";
const REQUEST: &str = "request";

/// Whether this record begins a process that has no random id, as in old spans. Only the times of
/// such records tell two processes of one incarnation apart.
pub(crate) fn starts_process_without_id(record: &Record) -> bool {
    record.who.start.is_none() && matches!(record.fact, Fact::Started { .. })
}

/// Whether `who` is a known process of this `incarnation`, if either lacks a random id. Old spans
/// have only the incarnation, which an empty disk resets. So a second start is another process.
pub(crate) fn is_same_process(who: &Who, incarnation: u64, is_second_start: bool) -> bool {
    who.incarnation == incarnation && !is_second_start
}

/// Returns the code for a member's availability to lead. Release 0.1.0 records a drained member or
/// a witness as idle, with that code as the explanation.
pub(crate) fn willingness_reason<'r>(willingness: &'r Name, why: Option<&'r Name>) -> &'r Name {
    match why {
        Some(why) if *willingness == IDLE => why,
        _ => willingness,
    }
}

/// Whether the report of a stall lacks the run's progress, as before release 0.1.2. The stall is
/// then the only evidence that the run had made any.
pub(crate) fn lacks_progress(progress: &Progress) -> bool {
    *progress == Progress::default()
}

/// Picks the reason for a handover that has none of its own, as in release 0.1.0. That release
/// records a drain as a transfer on request, so the leader's standby state comes first.
pub(crate) fn handover_reason<R>(
    standby: Option<R>,
    transfer_cause: Option<R>,
    revocation_cause: Option<R>,
) -> Option<R> {
    standby.or(transfer_cause).or(revocation_cause)
}

/// Whether a handover for `reason` may stand for a lost lease. A socket client may give its lease
/// back before its member sees it lapse, which release 0.1.1 records as a request without a target.
pub(crate) fn may_hide_lapse(reason: &str, has_transfer: bool) -> bool {
    reason == REQUEST && !has_transfer
}

/// Whether every transfer was planned, given the `interval` between the members' signs of life.
/// Releases without signs of life resigned after a failure, where later ones transfer.
pub(crate) fn transfers_only_as_planned(interval: Option<Duration>) -> bool {
    interval.is_none()
}

/// Whether `release` records a lost lease as a handover on request.
pub(crate) fn records_lapse_as_request(release: &str) -> bool {
    matches!(release, "0.1.0" | "0.1.1")
}

/// Returns the condition that a later release would raise for a member on which nothing asks for
/// leadership. Release 0.1.1 raises none. `restarts` is the count in its command's last status.
pub(crate) fn application_fault(restarts: Option<u64>, is_absent: bool) -> Option<ConditionKind> {
    if restarts > Some(1) {
        Some(ConditionKind::CommandFailing)
    } else if is_absent {
        Some(ConditionKind::WorkAbsent)
    } else {
        None
    }
}

/// Up to release 0.1.1, failing work and a down application raised no condition. The spans of those
/// releases have no monotonic time.
pub(crate) fn lacks_work_conditions(record: &crate::Record) -> bool {
    let crate::Fact::Alive(sign) = &record.fact else { return false };
    matches!(sign.release.as_deref(), Some("0.1.0" | "0.1.1")) || record.local.is_none()
}
