//! The text and JSON of a group's state at the end of the evidence.

use std::fmt;

use serde_json::{Value, json};

use super::words::list;
use crate::trace::explain::diagnosis::applications::{Absence, DownApplications};
use crate::trace::explain::diagnosis::cause::Cause;
use crate::trace::explain::diagnosis::health::{Health, Status};
use crate::trace::explain::diagnosis::jobs::is_job_condition;
use crate::trace::explain::timeline::codes::Problem;
use crate::trace::explain::timeline::moment::{iso, spoken};
use crate::trace::name::plain;
use crate::trace::{Name, printable};

/// Conditions that the state of the work or of the applications covers.
const OF_WORK: [Problem; 5] = [
    Problem::CommandFailing,
    Problem::WorkAbsent,
    Problem::LeadsWithoutWork,
    Problem::WorkFailing,
    Problem::WorkStalled,
];

impl Health {
    /// Returns the step for missing members, missing records or a condition, if one is needed. The
    /// work, the jobs and the cause of an outage get their steps elsewhere.
    pub(crate) fn advice(&self) -> Option<String> {
        if self.status == Status::Stopped {
            return Some("start the members when the service is needed again.".to_owned());
        }
        let conditions: Vec<&Name> = self
            .conditions
            .keys()
            .filter(|code| !OF_WORK.contains(&Problem::of(code)) && !is_job_condition(code))
            .collect();
        let mut new_disks =
            self.conditions.get(Problem::DiskNotAdmitted.code()).into_iter().flatten();
        let awaits_admission = new_disks.any(|node| !self.missing.contains(node));
        Some(match (self.silent_for, self.status) {
            _ if self.conditions.contains_key(Problem::DiskAdmissionImpossible.code()) => return None,
            (_, Status::Degraded) if !self.missing.is_empty() => format!("bring {} back: until then the group tolerates fewer failures.", list(&self.missing)),
            (_, Status::Leaderless) if !self.missing.is_empty() && awaits_admission => format!("bring {} back: a disk has no vote until a leader admits it.", list(&self.missing)),
            (_, Status::Leaderless) => return None,
            (Some(_), _) => "run `hustings status`: if this evidence is current, every member is down or has stopped recording.".to_owned(),
            (_, Status::Unknown) => "run `hustings status`: the evidence does not show whether all members run.".to_owned(),
            _ if conditions.is_empty() => return None,
            _ if self.conditions.contains_key(Problem::CertificateExpiring.code()) => format!("renew the certificates of {}.", list(&self.conditions[Problem::CertificateExpiring.code()])),
            _ => self.remedy_for(conditions[0]),
        })
    }

    pub(super) fn remedy_for(&self, condition: &Name) -> String {
        let reporters = list(&self.conditions[condition]);
        match (Problem::of(condition), &self.wrong_clock) {
            (Problem::ClocksDiffer, Some(node)) => {
                format!("check time synchronization (NTP) on {node}.")
            }
            (Problem::ClocksDiffer, None) => {
                "check time synchronization (NTP) on all members.".to_owned()
            }
            (Problem::WorkStuck, _) => {
                format!(
                    "restart the process whose run is stuck on {reporters}, once what it calls, \
                     such as the database, is up."
                )
            }
            (Problem::StorageFailed, _) => Cause::FailedDisk.advice().replace("{}", &reporters),
            (Problem::CommitStalled, _) => Cause::CommitStalled.advice().replace("{}", &reporters),
            (Problem::StorageSlow, _) => Cause::SlowDisk.advice().replace("{}", &reporters),
            _ => format!(
                "run `hustings status` for the details and the remedy of the warning on {reporters} ({}).",
                plain(condition)
            ),
        }
    }

    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let names = |names: &[Name]| -> Value { names.iter().map(|name| &**name).collect() };
        let conditions =
            self.conditions.iter().map(|(code, nodes)| ((**code).to_owned(), names(nodes)));
        json!({
            "at": iso(self.at),
            "status": self.status.code(),
            "leader": self.leader.as_ref().map(|(leader, _)| &**leader),
            "term": self.leader.as_ref().map(|(_, term)| term),
            "missing": names(&self.missing),
            "drained": names(&self.drained),
            "work": self.work.to_json(),
            "jobs": self.jobs.to_json(),
            "applications_down": self.down.to_json(),
            "conditions": conditions.collect::<Value>(),
            "silent_for_s": self.silent_for.map(|silent| silent.as_secs_f64()),
        })
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((silent, interval)) = self.silent_for.zip(self.interval) {
            let (silent, interval) = (spoken(silent), spoken(interval));
            write!(
                f,
                "NO SIGN OF LIFE for {silent} since then (running members record one every {interval}). Last known state: "
            )?;
        }
        write!(f, "{}: ", self.status.code().to_uppercase())?;
        if self.status == Status::Stopped {
            return f.write_str("every member shut down cleanly.");
        }
        write!(f, "{}; ", self.work)?;
        match (&self.leader, self.status) {
            (Some((leader, term)), Status::Healthy) => {
                write!(f, "{leader} leads T{term}, and all voters are in contact")?;
            }
            (Some((leader, term)), Status::Degraded) => write!(f, "{leader} leads T{term}")?,
            (Some((leader, term)), _) => write!(
                f,
                "the last known leader is {leader} in T{term}, but not every voter has a recent sign of life"
            )?,
            (None, Status::Leaderless) => f.write_str("there is no leader")?,
            (None, _) => f.write_str("no member with recent records knows a leader")?,
        }
        if !self.missing.is_empty() {
            write!(f, "; missing: {}", list(&self.missing))?;
        }
        if !self.drained.is_empty() {
            write!(f, "; drained: {}", list(&self.drained))?;
        }
        self.down.fmt(f)?;
        let is_covered = |code: &Name| {
            Problem::of(code) == Problem::NoLeader
                || OF_WORK.contains(&Problem::of(code))
                || is_job_condition(code)
        };
        for (code, nodes) in self.conditions.iter().filter(|(code, _)| !is_covered(code)) {
            // The member that reports a difference need not be the one that is wrong.
            if Problem::of(code) == Problem::ClocksDiffer {
                match &self.wrong_clock {
                    Some(node) => write!(f, "; the clock of {node} is off")?,
                    None => f.write_str("; the clocks differ")?,
                }
                continue;
            }
            let or_worse =
                if *code == Problem::CertificateExpiring.code() { " or expired" } else { "" };
            write!(f, "; {}{or_worse} on {}", plain(code), list(nodes))?;
        }
        if self.jobs.need_action() {
            f.write_str("; a job needs attention")?;
        }

        f.write_str(".")
    }
}

impl DownApplications {
    pub(crate) fn to_json(&self) -> Value {
        self.0
            .iter()
            .map(|(node, it)| json!({ "node": &**node, "last_exit": it.last_exit }))
            .collect()
    }
}

/// One clause for each member, each with a leading semicolon.
impl fmt::Display for DownApplications {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (node, application) in &self.0 {
            match application.fault {
                Some(Absence::CommandFailing) if application.last_exit.is_none() => {
                    write!(f, "; the command or a worker keeps exiting on {node}")?;
                }
                Some(Absence::CommandFailing) => {
                    write!(f, "; the command keeps exiting on {node}")?;
                }
                _ if application.is_socket_lost => write!(f, "; the socket is gone on {node}")?,
                _ => write!(f, "; no application asks for leadership on {node}")?,
            }
            if let Some(exit) = &application.last_exit {
                write!(f, " (last ended by {})", printable(exit))?;
            }
        }
        Ok(())
    }
}
