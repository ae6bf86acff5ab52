//! Says when and how a member's process ended.

use std::time::Duration;

use super::Remark;
use crate::explain::timeline::codes::Reason;
use crate::explain::timeline::process::Process;
use crate::moment::Moment;
use crate::{plain, printable};
use hustings::internal::codes::StopCode;

/// An exit whose time is known this closely gets no range.
const PRECISE: Duration = Duration::from_secs(1);

impl Process {
    /// Returns the time of its last record. After a crash, it is when a peer found its port closed,
    /// or else the last time at which it is known to have run.
    pub(super) fn ended_at(&self) -> Moment {
        if self.is_stopped || (self.is_incomplete && self.refused_at.is_none()) {
            return self.last;
        }
        self.refused_at.unwrap_or(self.last.max(self.heard_at))
    }

    /// Returns the earliest and the latest time of an exit that left no record, if both are known.
    /// `next` is the start of the process that replaced it.
    pub(super) fn exited_between(&self, next: Option<Moment>) -> Option<(Moment, Moment)> {
        if self.is_stopped || self.stop.is_some() || self.is_incomplete {
            return None;
        }
        let earliest = self.last.max(self.heard_at);
        let latest = self.refused_at.or(next)?;
        (earliest <= latest).then_some((earliest, latest))
    }

    /// `next` is the start of the process that replaced it.
    pub(super) fn describe_end(&self, next: Option<Moment>) -> Remark {
        if let Some((reason, detail)) = &self.stop {
            let what = match self.is_stopped {
                true => "shut down",
                false => "exited before it finished shutting down",
            };
            return Remark::new(format!("{what} ({})", describe_stop(reason, detail.as_deref())));
        }

        if self.is_stopped {
            Remark::new("shut down")
        } else if self.is_incomplete {
            Remark::new("ran on, but its records end here")
        } else {
            let range = self.exited_between(next);
            let between = range.filter(|(earliest, latest)| latest.since(*earliest) > PRECISE);
            Remark { between, ..Remark::new("exited without a recorded shutdown") }
        }
    }
}

fn describe_stop(reason: &Reason, detail: Option<&str>) -> String {
    let Some(detail) = detail else { return plain(reason.code()) };
    if reason.code() == StopCode::Signal.code() {
        // The record has no field for the signal, only the detail `signal 15, SIGTERM`.
        let name = detail.rsplit_once(", ").map_or(detail, |(_, name)| name);
        return printable(name).into_owned();
    }
    format!("{}: {}", plain(reason.code()), printable(detail))
}
