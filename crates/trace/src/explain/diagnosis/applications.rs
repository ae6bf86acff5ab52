//! Finds the members that vote but cannot run the work, because their application is down.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::explain::timeline::{Event, History, Moment};
use crate::legacy::{self, CommandStatus};
use crate::{Fact, Name};
use hustings::internal::conditions::ConditionKind::{self, CommandFailing, WorkAbsent};

/// Longer than the time between two exits of a crash loop.
const LOOKBACK: Duration = Duration::from_mins(10);
/// An application that has not come back within this time is more than restarting.
const ABSENT_AFTER: Duration = Duration::from_secs(15);

/// The members whose application is down at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DownApplications(pub(crate) BTreeMap<Name, Application>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Application {
    pub(crate) fault: ConditionKind,
    /// The last exit status or signal of its standby command.
    pub(crate) last_exit: Option<Box<str>>,
}

/// One exit of a standby command.
struct CommandExit {
    status: Box<str>,
    /// The restarts so far, if the record counts them.
    restarts: Option<u64>,
}

impl DownApplications {
    pub(crate) fn at(history: &History, at: Moment) -> DownApplications {
        let mut down = BTreeMap::new();
        for node in history.members.nodes() {
            if let Some(application) = Application::if_down(history, node, at) {
                down.insert(node.clone(), application);
            }
        }
        DownApplications(down)
    }

    pub(crate) fn nodes(&self) -> Vec<Name> {
        self.0.keys().cloned().collect()
    }
}

impl Application {
    fn if_down(history: &History, node: &Name, at: Moment) -> Option<Application> {
        let members = &history.members;
        let process = members.process(node, at)?;
        if process.is_overdue(at) || (process.is_stopped && process.last <= at) {
            return None;
        }

        let recent = history.during(at.before(LOOKBACK).max(process.first), at).iter().rev();
        let exit = recent.filter(|event| event.node() == node).find_map(CommandExit::of);
        let restarts = exit.as_ref().and_then(|exit| exit.restarts);
        let last_exit = exit.map(|exit| exit.status);

        for fault in [CommandFailing, WorkAbsent] {
            if history.reports(fault, at, at).any(|it| it.node == *node) {
                return Some(Application { fault, last_exit });
            }
        }

        // A drained member or a witness is idle on purpose.
        if members.standby(node, at).is_some() {
            return None;
        }

        let since = members.idle_since(node, at)?;
        let is_absent = at.since(since) >= ABSENT_AFTER && members.had_application(node, since);
        let fault = legacy::application_fault(restarts, is_absent)?;
        Some(Application { fault, last_exit })
    }
}

impl CommandExit {
    fn of(event: &Event) -> Option<CommandExit> {
        if let Fact::CommandExited { exit } = &event.record.fact {
            return Some(CommandExit { status: exit.clone(), restarts: None });
        }
        let CommandStatus::Restarted { count, exit } = CommandStatus::of(&event.record)? else {
            return None;
        };
        Some(CommandExit { status: exit, restarts: Some(count) })
    }
}
