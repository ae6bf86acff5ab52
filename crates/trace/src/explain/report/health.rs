//! The text and JSON of a group's state at the end of the evidence.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::{Value, json};

use super::remedies::ask_status;
use super::words::{grouped, list, short_list};
use crate::advice::Advice;
use crate::explain::diagnosis::{DownApplications, Health, Status};
use crate::explain::timeline::{Reported, iso, spoken};
use crate::{Name, plain, printable};
use hustings::internal::conditions::{Area, ConditionKind, Severity};

impl Health {
    /// Returns the remedy for a problem that only the status line shows, as when the records stop.
    pub(super) fn advice(&self) -> Option<Advice> {
        let advice = match (self.status, self.silent_for) {
            (Status::Stopped, _) if !self.failed.is_empty() && self.is_alone => {
                "fix that failure, and restart the member."
            }
            (Status::Stopped, _) if !self.failed.is_empty() => {
                "fix that failure, and restart the members."
            }
            (Status::Stopped, _) if self.is_alone => {
                "start the member when the service is needed again."
            }
            (Status::Stopped, _) => "start the members when the service is needed again.",
            (_, Some(_)) => {
                let who = if self.is_alone { "the" } else { "every" };
                return Some(ask_status(&format!(
                    ": if this evidence is current, {who} member is down or has stopped recording."
                )));
            }
            _ => return None,
        };
        Some(Advice::new(advice))
    }

    /// Returns the newest report of each condition, by code. A replaced disk comes before a new
    /// one, because waiting does not help it.
    pub(super) fn newest_reports(&self) -> BTreeMap<&str, &Reported> {
        let detailed = self.reported.iter().filter(|it| it.details.is_some());
        let replaced = self.reported.iter().filter(|it| it.is_of_follower_disks);
        self.reported.iter().chain(detailed).chain(replaced).map(|it| (&*it.code, it)).collect()
    }

    fn is_of_second_processes(&self, code: &Name) -> bool {
        let mut reports = self.reported.iter().filter(|it| it.code == *code).peekable();
        reports.peek().is_some() && reports.all(|it| it.is_of_second_process)
    }

    /// Says after `name` which members have the condition's problem.
    pub(super) fn locate(&self, code: &Name, name: &str) -> String {
        let reports = self.reported.iter().filter(|it| it.code == *code);
        let nodes = short_list(reports.flat_map(Reported::affected));
        let nodes = if nodes.is_empty() { "a follower" } else { &nodes };
        match (*code == ConditionKind::ClocksDiffer.code(), &self.wrong_clock) {
            (true, Some(node)) => format!("{name}: the clock of {node} is off"),
            _ if self.is_of_second_processes(code) => {
                format!("{name}: a second process of {nodes}")
            }
            (false, _) if !is_of_job_table(code) => format!("{name} on {nodes}"),
            _ => name.to_owned(),
        }
    }

    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let names = |names: &[Name]| -> Value { names.iter().map(|name| &**name).collect() };
        let conditions =
            self.conditions.iter().map(|(code, nodes)| ((**code).to_owned(), names(nodes)));
        let of_jobs = self.newest_reports().into_iter().filter(|(code, _)| is_of_jobs(code));
        let texts = of_jobs.map(|(code, it)| (code, it.details.as_ref().map(|it| &*it.text)));
        json!({
            "at": iso(self.at),
            "problems": self.judgement.codes(),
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
        self.summarize(f)?;
        for (code, nodes) in &self.conditions {
            if *code != ConditionKind::NoLeader.code() || *nodes != self.apart {
                write!(f, "; {}", self.locate(code, &plain(code)))?;
            }
        }
        f.write_str(".")
    }
}

impl Health {
    /// The judgement is of the end of the evidence, so it does not rate any other time.
    fn severity(&self) -> Option<Severity> {
        if self.status == self.judgement.status { self.judgement.severity } else { None }
    }

    /// `DEGRADED (page)`
    pub(super) fn rating(&self) -> String {
        let severity = self.severity().map(|it| format!(" ({})", it.code())).unwrap_or_default();
        format!("{}{severity}", self.status.code().to_uppercase())
    }

    /// Writes the state without its conditions and its full stop.
    pub(super) fn summarize(&self, f: &mut dyn fmt::Write) -> fmt::Result {
        if let Some((silent, interval)) = self.silent_for.zip(self.interval) {
            let (silent, interval) = (spoken(silent), spoken(interval));
            write!(
                f,
                "NO SIGN OF LIFE for {silent} since then (running members record one every {interval}). Last known state: "
            )?;
        }

        write!(f, "{}: ", self.rating())?;
        if self.status == Status::Stopped {
            return match &*self.failed {
                [] if self.is_alone => f.write_str("the member shut down cleanly"),
                _ if self.is_alone => f.write_str("the member has stopped after a failure"),
                [] => f.write_str("every member shut down cleanly"),
                failed => write!(f, "every member has stopped, {} after a failure", list(failed)),
            };
        }

        write!(f, "{}; ", self.work)?;
        match (&self.leader, self.status) {
            (Some((leader, term)), Status::Healthy) if !self.is_alone => {
                write!(f, "{leader} leads T{term}, and all voters are in contact")?;
            }
            (Some((leader, term)), Status::Healthy | Status::Degraded) => {
                write!(f, "{leader} leads T{term}")?;
            }
            (Some((leader, term)), _) if self.judgement.voters.unknown.is_empty() => {
                write!(
                    f,
                    "{leader} leads T{term}, but the conditions of some voters are not recorded"
                )?;
            }
            (Some((leader, term)), _) => write!(
                f,
                "the last known leader is {leader} in T{term}, but not every voter has a recent sign of life"
            )?,
            (None, Status::Leaderless) => f.write_str("there is no leader")?,
            (None, _) => f.write_str("no member with recent records knows a leader")?,
        }

        let down = Vec::from_iter(self.missing.iter().filter(|node| !self.apart.contains(node)));
        if !down.is_empty() {
            write!(f, "; missing: {}", list(&down))?;
        }
        if !self.apart.is_empty() {
            write!(f, "; out of contact with the leader: {}", list(&self.apart))?;
        }
        if !self.drained.is_empty() {
            write!(f, "; drained: {}", list(&self.drained))?;
        }
        write!(f, "{}", self.down)?;
        if !self.jobs.paused.is_empty() {
            write!(f, "; paused: {}", short_list(self.jobs.paused.iter()))?;
        }
        Ok(())
    }
}

pub(super) fn is_of_jobs(code: &str) -> bool {
    ConditionKind::from_code(code).is_some_and(|kind| Area::of(kind) == Area::Jobs)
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
        for alike in grouped(&self.0, |(_, it)| (it.fault, &it.last_exit)) {
            let (nodes, application) = (short_list(alike.iter().map(|it| it.0)), alike[0].1);
            match application.fault {
                ConditionKind::CommandFailing => {
                    write!(f, "; the command keeps exiting on {nodes}")?;
                }
                _ => write!(f, "; no application asks for leadership on {nodes}")?,
            }
            if let Some(exit) = &application.last_exit {
                write!(f, " (last ended by {})", printable(exit))?;
            }
        }
        Ok(())
    }
}
