//! The text and JSON of a group's state at the end of the evidence.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::{Value, json};

use super::remedies::table_advice;
use super::words::list;
use crate::observe::conditions::{ConditionKind, Severity};
use crate::tools::trace::explain::diagnosis::applications::DownApplications;
use crate::tools::trace::explain::diagnosis::health::{Health, Status};
use crate::tools::trace::explain::timeline::conditions::Reported;
use crate::tools::trace::explain::timeline::moment::{iso, spoken};
use crate::tools::trace::name::plain;
use crate::tools::trace::{Name, printable};

impl Health {
    /// Returns the step for missing members or missing records, if one is needed.
    pub(crate) fn advice(&self) -> Option<String> {
        let missing = list(&self.missing);
        let awaits_admission = self.reported.iter().any(|it| it.is(ConditionKind::DiskNotAdmitted));
        Some(match (self.silent_for, self.status) {
            (_, Status::Stopped) => "start the members when the service is needed again.".to_owned(),
            _ if self.conditions.contains_key(ConditionKind::DiskAdmissionImpossible.code()) => return None,
            (_, Status::Degraded) if !missing.is_empty() => format!("bring {missing} back: until then the group tolerates fewer failures."),
            (_, Status::Leaderless) if !missing.is_empty() && awaits_admission => format!("bring {missing} back: a disk has no vote until a leader admits it."),
            (_, Status::Leaderless) => return None,
            (Some(_), _) => "run `hustings status`: if this evidence is current, every member is down or has stopped recording.".to_owned(),
            (_, Status::Unknown) => "run `hustings status`: the evidence does not show whether all members run.".to_owned(),
            _ => return None,
        })
    }

    pub(super) fn remedy_for(&self, condition: &Reported) -> Option<String> {
        let kind = ConditionKind::from_code(&condition.code)?;
        // The member that reports a difference need not be the one that is wrong.
        let nodes = match kind {
            ConditionKind::ClocksDiffer => self.wrong_clock.as_slice(),
            _ if is_of_job_table(&condition.code) => &[],
            _ => &self.conditions[&condition.code],
        };
        Some(table_advice(kind, nodes))
    }

    /// Returns the newest report of each condition, by code.
    pub(super) fn newest_reports(&self) -> BTreeMap<&str, &Reported> {
        let detailed = self.reported.iter().filter(|it| it.details.is_some());
        self.reported.iter().chain(detailed).map(|it| (&*it.code, it)).collect()
    }

    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let names = |names: &[Name]| -> Value { names.iter().map(|name| &**name).collect() };
        let conditions =
            self.conditions.iter().map(|(code, nodes)| ((**code).to_owned(), names(nodes)));
        let of_jobs =
            self.newest_reports().into_iter().filter(|(code, _)| code.starts_with("job_"));
        let texts = of_jobs.map(|(code, it)| (code, it.details.as_ref().map(|it| &*it.text)));
        json!({
            "at": iso(self.at),
            "status": self.status.code(),
            "severity": self.severity().map(Severity::code),
            "leader": self.leader.as_ref().map(|(leader, _)| &**leader),
            "term": self.leader.as_ref().map(|(_, term)| term),
            "missing": names(&self.missing),
            "drained": names(&self.drained),
            "work": self.work.to_json(),
            "jobs": self.jobs.to_json(&texts.collect()),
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

        let severity = self.severity().map(|it| format!(" ({})", it.code())).unwrap_or_default();
        write!(f, "{}{severity}: ", self.status.code().to_uppercase())?;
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
        if !self.jobs.paused.is_empty() {
            write!(f, "; paused: {}", list(&Vec::from_iter(&self.jobs.paused)))?;
        }
        for (code, nodes) in &self.conditions {
            match (*code == ConditionKind::ClocksDiffer.code(), &self.wrong_clock) {
                (true, Some(node)) => write!(f, "; the clock of {node} is off")?,
                (true, None) => f.write_str("; the clocks differ")?,
                _ if is_of_job_table(code) => write!(f, "; {}", plain(code))?,
                _ => write!(f, "; {} on {}", plain(code), list(nodes))?,
            }
        }
        f.write_str(".")
    }
}

/// Every member reads these from the job table, wherever the job ran.
fn is_of_job_table(code: &str) -> bool {
    use ConditionKind::{JobFailing, JobGaveUp, JobMissed, JobPaused, JobRetrying};
    [JobFailing, JobGaveUp, JobMissed, JobPaused, JobRetrying].iter().any(|it| it.code() == code)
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
                ConditionKind::CommandFailing => {
                    write!(f, "; the command keeps exiting on {node}")?;
                }
                _ => write!(f, "; no application asks for leadership on {node}")?,
            }
            if let Some(exit) = &application.last_exit {
                write!(f, " (last ended by {})", printable(exit))?;
            }
        }
        Ok(())
    }
}
