//! Finds the members that vote but cannot run the work, because their application is down.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde_json::{Value, json};

use super::cause::list;
use super::history::History;
use super::moment::Moment;
use super::{Fact, Name};
use crate::trace::printable;

/// Longer than the time between two signs of life, or between two exits of a crash loop.
const LOOKBACK: Duration = Duration::from_secs(600);

/// The members whose application is down at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct DownApplications(BTreeMap<Name, Application>);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Application {
    fault: Option<Fault>,
    is_socket_lost: bool,
    /// The last exit status or signal of its standby command.
    last_exit: Option<Box<str>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    CommandFailing,
    WorkAbsent,
}

impl Fault {
    pub(super) fn of(condition: &Name) -> Option<Fault> {
        match &**condition {
            "command_failing" => Some(Fault::CommandFailing),
            "work_absent" => Some(Fault::WorkAbsent),
            _ => None,
        }
    }
}

impl DownApplications {
    pub(super) fn at(history: &History, at: Moment) -> DownApplications {
        let mut applications = BTreeMap::<Name, Application>::new();
        for event in history.during(at.before(LOOKBACK), at) {
            // The faults of a process end with it.
            let Some(process) = history.members.process(event.node(), at) else { continue };
            let has_ended = process.is_overdue(at) || process.is_stopped && process.last <= at;
            if event.at >= process.first && !has_ended {
                applications.entry(event.node().clone()).or_default().apply(&event.record.fact);
            }
        }

        applications.retain(|_, application| application.fault.is_some());
        DownApplications(applications)
    }

    pub(super) fn nodes(&self) -> Vec<&Name> {
        self.0.keys().collect()
    }

    pub(super) fn advice(&self) -> Option<String> {
        (!self.0.is_empty()).then(|| {
            format!(
                "read the application's log on {}. If this began with a deploy, stop it and roll back.",
                list(&self.nodes())
            )
        })
    }

    pub(super) fn to_json(&self) -> Value {
        self.0
            .iter()
            .map(|(node, it)| json!({ "node": &**node, "last_exit": it.last_exit }))
            .collect()
    }
}

impl Application {
    fn apply(&mut self, fact: &Fact) {
        match fact {
            Fact::Alive(sign) => self.fault = sign.conditions.iter().find_map(Fault::of),
            Fact::Condition { condition, holds: true, text, .. }
                if Fault::of(condition).is_some() =>
            {
                self.fault = Fault::of(condition);
                self.is_socket_lost = text.contains("its socket cannot be made again");
            }
            Fact::Condition { condition, .. } if Fault::of(condition) == self.fault => {
                self.fault = None;
            }
            Fact::CommandExited { exit } => self.last_exit = Some(exit.clone()),
            _ => {}
        }
    }
}

/// One clause for each member, each with a leading semicolon.
impl fmt::Display for DownApplications {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (node, application) in &self.0 {
            match application.fault {
                Some(Fault::CommandFailing) if application.last_exit.is_none() => {
                    write!(f, "; the command or a worker keeps exiting on {node}")?;
                }
                Some(Fault::CommandFailing) => write!(f, "; the command keeps exiting on {node}")?,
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
