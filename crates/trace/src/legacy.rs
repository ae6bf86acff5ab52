//! The rules for records of old releases. It completes reports as they are read, and offers a named
//! function for each rule that needs more than one record. `check` keeps its own rules.
//!
//! Release 0.1.2 and earlier recorded some facts only in English messages. Each parser here applies
//! only to a record that lacks the field of later releases.
//!
//! **Invariant:** no other reader parses a member's messages, and no parser is added here.

mod inference;

use std::time::Duration;

pub(crate) use self::inference::{
    QUORUM_LOST, UNDATED_LOSS_REASON, application_fault, handover_reason, is_same_process,
    lacks_progress, lacks_work_conditions, may_hide_lapse, records_lapse_as_request,
    starts_process_without_id, transfers_only_as_planned, willingness_reason,
};
use super::{Fact, Record, time};
use hustings::internal::conditions::ConditionKind;
use hustings::internal::reports::{Condition, Report};

/// The time that a scheduler waited for an attempt that it had cancelled.
const CANCEL_LIMIT: Duration = Duration::from_secs(10);

/// The end of the command of `hustings run`, which 0.1.1 and earlier record only as a status text.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum CommandStatus {
    Finished,
    Failed {
        term: u64,
        exit: Box<str>,
    },
    /// Of a standby command, in release 0.1.1.
    Restarted {
        count: u64,
        exit: Box<str>,
    },
}

impl CommandStatus {
    pub(crate) fn of(record: &Record) -> Option<CommandStatus> {
        // In later releases, a status has a monotonic time, and only the application sets such a text.
        let (Fact::CollectiveState { status: Some(status), .. }, None) =
            (&record.fact, record.local)
        else {
            return None;
        };
        if status == "the command exited with 0 and is not running" {
            return Some(CommandStatus::Finished);
        }

        if let Some(rest) = status.strip_prefix("the command ended (") {
            let (exit, count) = rest.rsplit_once("); restart ")?;
            return Some(CommandStatus::Restarted {
                count: count.parse().ok()?,
                exit: exit.into(),
            });
        }

        let rest = status.strip_prefix("the command failed (")?;
        let (exit, fence) = rest.rsplit_once(") at fence ")?;
        Some(CommandStatus::Failed {
            term: fence.parse().ok()?,
            exit: exit.replace(':', "").into(),
        })
    }
}

/// Fills in the fields that an older release's report lacks.
pub(super) fn complete(report: &mut Report) {
    match report {
        Report::Condition(condition) if condition.severity.is_none() => {
            complete_condition(condition);
        }
        Report::WorkFailed(failed) if failed.failure.has_died.is_none() => {
            failed.failure.has_died = Some(is_death(&failed.failure.text));
        }
        Report::JobAttempt(attempt) if attempt.has_died.is_none() => {
            let Some(error) = &attempt.error else { return };
            attempt.has_died = Some(is_death(error));
            attempt.silent_for = silence_in(error);
        }
        _ => {}
    }
}

/// Returns the random process id of a record. An early release writes 0 for none.
pub(super) fn process_id(recorded: Option<u64>) -> Option<u64> {
    recorded.filter(|id| *id != 0)
}

pub(super) fn is_death(failure: &str) -> bool {
    failure.starts_with("signal ") || failure.starts_with("the holder's process ended")
}

fn complete_condition(condition: &mut Condition) {
    let Some(kind) = ConditionKind::from_code(&condition.kind) else { return };
    condition.severity = Some(kind.severity().code().into());
    condition.blocks_rollout = kind.blocks_rollout();

    let text = &condition.text;
    match kind {
        ConditionKind::CertificateExpiring if text.contains("has expired") => {
            condition.cause = Some("expired".into());
        }
        ConditionKind::WorkAbsent if text.contains("its socket cannot be made again") => {
            condition.cause = Some("socket_lost".into());
        }
        ConditionKind::ClocksDiffer => {
            let offsets = condition.peers.iter().zip(text.split(": its clock is ").skip(1));
            condition.clocks_ahead_ms = offsets.map_while(clock_word).collect();
        }
        _ if condition.kind.starts_with("job_") => {
            let entries = text.split(['(', ';']);
            condition.jobs = entries.clone().filter_map(job_in).collect();
            let blocked = entries.filter(|entry| entry.contains("waits for the run before"));
            condition.blocked_jobs = blocked.filter_map(job_in).collect();
        }
        _ => {}
    }
}

/// Converts `b=clock` and `90ms behind` to `b=-90`.
fn clock_word((peer, offset): (&String, &str)) -> Option<String> {
    let (millis, side) = offset.split_once("ms ")?;
    let sign = if side.starts_with("behind") { "-" } else { "" };
    Some(format!("{}={sign}{millis}", peer.split_once('=')?.0))
}

/// Parses `job report, due ...` or `job report: ...`.
fn job_in(entry: &str) -> Option<String> {
    let name = entry.trim().strip_prefix("job ")?.split([',', ' ', ')']).next()?;
    Some(name.trim_end_matches(':').to_owned())
}

/// Returns how long a job's attempt had shown no progress, from the error text of its timeout.
fn silence_in(error: &str) -> Option<Duration> {
    let timeout = error.strip_prefix("it showed no progress for ")?;
    match timeout.strip_suffix(", and cannot be stopped") {
        Some(timeout) => Some(time::duration(timeout)?.saturating_add(CANCEL_LIMIT)),
        None => time::duration(timeout),
    }
}
