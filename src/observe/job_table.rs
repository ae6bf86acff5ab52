//! The job table: each job's last run and next due time. It is stored as the *proclaimed value*,
//! which a leader replicates to its group (`docs/internals/formats.md`). The module `jobs` writes
//! it. Every member reads it for its status, also in a build without that feature.

mod history;
mod order;
mod run;

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

pub(crate) use crate::observe::codes::{
    JobAction as Action, JobOutcome as Outcome, JobReason as Reason,
};
pub(crate) use history::{Loss, Success};
pub(crate) use order::{OrderRecord, Pause};
#[cfg(feature = "jobs")]
pub(crate) use run::AttemptDetails;
pub(crate) use run::RunDetails;

/// The first bytes of a table of any version. The version follows.
const PREFIX: &[u8] = br#"{"hustings_jobs":"#;
pub(crate) const VERSION: u64 = 1;

/// The bounds of the wait before a retry, which doubles. Readers need them to tell what is overdue.
pub(crate) const FIRST_BACKOFF_MAX: Duration = Duration::from_secs(10);
pub(crate) const BACKOFF_MAX: Duration = Duration::from_mins(5);
/// The longest time that a run's last attempt is delayed so that another member can make it.
pub(crate) const MOVE_WAIT_MAX: Duration = Duration::from_hours(1);
/// The longest time that a job which keeps crashing waits for a crashed member to return.
pub(crate) const VICTIM_WAIT_MAX: Duration = Duration::from_mins(1);

/// Fields that a later release added, which are written back unchanged.
type UnknownFields = serde_json::Map<String, serde_json::Value>;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Table {
    #[serde(rename = "hustings_jobs")]
    pub(crate) version: u64,
    /// The cluster hash of the writer. `disk recover` changes it, and may keep an outdated table.
    pub(crate) cluster: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) clock_fault: Option<ClockFault>,
    pub(crate) jobs: BTreeMap<String, Entry>,
    /// Operators' orders: those whose run has not ended, and the latest others, oldest first.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) orders: Vec<OrderRecord>,
    #[serde(flatten)]
    pub(crate) unknown: UnknownFields,
}

/// A leader found that a job had run for a time far ahead of its own clock.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct ClockFault {
    pub(crate) job: String,
    pub(crate) due: WallTime,
    /// That leader's clock at the time.
    pub(crate) found: WallTime,
    /// The condition `job_clock` holds until then.
    pub(crate) until: WallTime,
    #[serde(flatten)]
    pub(crate) unknown: UnknownFields,
}

/// The state of one job. `schedule`, `error` and `span` are left out of a table that is too large.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Entry {
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) schedule: Option<String>,
    /// The earliest due time that has not started; `None` for a continuous job.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) next: Option<WallTime>,
    /// The due time of the last run.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) due: Option<WallTime>,
    /// The attempts of that run. Readers use `Entry::starts`.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) attempt: u32,
    /// The last attempt's outcome. `Running` in an earlier term means that it is unknown.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) outcome: Option<Outcome>,
    /// The term in which the last attempt started.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) term: u64,
    /// When `outcome` was set.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) at: Option<WallTime>,
    /// The last failure's text, until the job succeeds or recovers.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) error: Option<String>,
    /// The unsuccessful attempts since the job last succeeded or recovered.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) failures: u32,
    /// The last run that ended without success. Readers use `Entry::given_up`.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) gave_up: Option<WallTime>,
    /// The number of due times that never started.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) missed: u64,
    /// Since when no leader has declared the job.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) undeclared: Option<WallTime>,
    /// The last time at which the job was behind only because of a handover.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) held: Option<WallTime>,
    /// The `traceparent` of the last attempt, while another may follow it.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) span: Option<String>,
    /// Sorted ranges that cover every due time that has started.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) ran: Vec<DueRange>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) run: Option<Box<RunDetails>>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) success: Option<Success>,
    /// The latest due times that did not succeed, oldest first.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) lost: Vec<Loss>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) paused: Option<Pause>,
    /// The run that an operator has ordered, until it ends. It has only the fields of a run, and is
    /// kept apart so that no leader takes it for a run of the schedule.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) ordered: Option<Box<Entry>>,
    #[serde(flatten)]
    pub(crate) unknown: UnknownFields,
}

/// A range of due times, both ends included. A run that starts very late begins a new range.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(from = "StoredRange", into = "StoredRange")]
pub(crate) struct DueRange {
    pub(crate) first: WallTime,
    pub(crate) last: WallTime,
    /// The term in which `first` started. Zero while the due times skipped before it may still run.
    pub(crate) term: u64,
    /// The due times that were counted as missed just before `first`.
    pub(crate) missed: u64,
}

type StoredRange = (WallTime, WallTime, u64, u64);

/// A time of the wall clock, in milliseconds since the Unix epoch. It displays as RFC 3339.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct WallTime(pub(crate) u64);

/// The reason why a proclaimed value is not a table that this release can use.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub(crate) enum Unreadable {
    #[error("the proclaimed value holds {0} bytes of an application")]
    Foreign(usize),
    #[error("the job table has version {0}, and this release reads version {VERSION}")]
    Version(u64),
    #[error("the job table is damaged: {0}")]
    Damaged(String),
}

/// Whether a proclaimed value is a job table, of any version.
pub(crate) fn is_table(value: &[u8]) -> bool {
    value.starts_with(PREFIX)
}

impl Table {
    pub(crate) fn decode(value: &[u8]) -> Result<Table, Unreadable> {
        #[derive(Deserialize)]
        struct Header {
            hustings_jobs: u64,
        }

        if !is_table(value) {
            return Err(Unreadable::Foreign(value.len()));
        }

        let damaged = |error: serde_json::Error| Unreadable::Damaged(error.to_string());
        match serde_json::from_slice::<Header>(value).map_err(damaged)?.hustings_jobs {
            VERSION => serde_json::from_slice(value).map_err(damaged),
            other => Err(Unreadable::Version(other)),
        }
    }
}

impl Entry {
    /// The due time of the last run, if that has neither succeeded nor given up.
    pub(crate) fn unfinished(&self) -> Option<WallTime> {
        let is_over = self.outcome == Some(Outcome::Succeeded) || self.gave_up == self.due;
        if is_over { None } else { self.due }
    }
}

impl WallTime {
    /// The last second of the year 9999, beyond which RFC 3339 has no notation.
    pub(crate) const MAX: WallTime = WallTime(253_402_300_799_000);

    /// The time since `earlier`, or zero if that is later.
    pub(crate) fn since(self, earlier: WallTime) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

impl std::ops::Add<Duration> for WallTime {
    type Output = WallTime;

    fn add(self, duration: Duration) -> WallTime {
        WallTime(self.0.saturating_add(duration.as_millis().try_into().unwrap_or(u64::MAX)))
    }
}

impl From<SystemTime> for WallTime {
    fn from(time: SystemTime) -> WallTime {
        WallTime(0) + time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
    }
}

impl From<WallTime> for SystemTime {
    fn from(time: WallTime) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(time.min(WallTime::MAX).0)
    }
}

impl fmt::Display for WallTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 % 1000 {
            0 => humantime::format_rfc3339_seconds((*self).into()).fmt(f),
            _ => humantime::format_rfc3339_millis((*self).into()).fmt(f),
        }
    }
}

impl From<StoredRange> for DueRange {
    fn from((first, last, term, missed): StoredRange) -> DueRange {
        DueRange { first, last, term, missed }
    }
}

impl From<DueRange> for StoredRange {
    fn from(range: DueRange) -> StoredRange {
        (range.first, range.last, range.term, range.missed)
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
