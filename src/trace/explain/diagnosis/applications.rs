//! Finds the members that vote but cannot run the work, because their application is down.
//!
//! A *sign of life* is a member's periodic status report. A *standby command* runs on every member,
//! and asks for leadership on the member's socket.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::trace::explain::timeline::codes::{CommandStatus, Problem};
use crate::trace::explain::timeline::history::History;
use crate::trace::explain::timeline::moment::Moment;
use crate::trace::{Fact, Name};

/// Longer than the time between two signs of life, or between two exits of a crash loop.
const LOOKBACK: Duration = Duration::from_secs(600);
/// An application that has not come back within this time is more than restarting.
const ABSENT_AFTER: Duration = Duration::from_secs(15);

/// The members whose application is down at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DownApplications(pub(crate) BTreeMap<Name, Application>);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Application {
    pub(crate) fault: Option<Absence>,
    /// The member has lost its socket and cannot create it again, so no application can connect.
    pub(crate) is_socket_lost: bool,
    /// The restarts of its standby command, in the spans of release 0.1.1.
    restarts: u64,
    /// The last exit status or signal of its standby command.
    pub(crate) last_exit: Option<Box<str>>,
}

/// The condition that says why an application is down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Absence {
    CommandFailing,
    WorkAbsent,
}

impl Absence {
    pub(crate) fn of(condition: &Name) -> Option<Absence> {
        match Problem::of(condition) {
            Problem::CommandFailing => Some(Absence::CommandFailing),
            Problem::WorkAbsent => Some(Absence::WorkAbsent),
            _ => None,
        }
    }
}

impl DownApplications {
    /// Replays the last `LOOKBACK` of each process that runs at `at`, and keeps the members that
    /// are left with a fault.
    pub(crate) fn at(history: &History, at: Moment) -> DownApplications {
        let mut applications = BTreeMap::<Name, Application>::new();
        for event in history.during(at.before(LOOKBACK), at) {
            // The faults of a process end with it: at its shutdown, or once its sign of life is
            // overdue.
            let Some(process) = history.members.process(event.node(), at) else { continue };
            let has_ended = process.is_overdue(at) || process.is_stopped && process.last <= at;
            if event.at >= process.first && !has_ended {
                applications.entry(event.node().clone()).or_default().apply(&event.record.fact);
            }
        }

        // Release 0.1.1 has no conditions for this, but records that nothing asks for leadership.
        for (node, application) in &mut applications {
            let Some(since) = history.members.idle_since(node, at) else { continue };
            // Here `standby` means drained or a witness. Such a member is idle on purpose.
            if history.members.standby(node, at).is_some() {
                continue;
            }
            if application.restarts > 1 {
                application.fault.get_or_insert(Absence::CommandFailing);
            } else if at.since(since) >= ABSENT_AFTER
                && history.members.had_application(node, since)
            {
                application.fault.get_or_insert(Absence::WorkAbsent);
            }
        }

        applications.retain(|_, application| application.fault.is_some());
        DownApplications(applications)
    }

    pub(crate) fn nodes(&self) -> Vec<Name> {
        self.0.keys().cloned().collect()
    }
}

impl Application {
    /// Applies the member's next event. A sign of life lists all conditions in force, and a
    /// `Condition` reports that one `holds` or has ended.
    fn apply(&mut self, fact: &Fact) {
        match fact {
            Fact::Alive(sign) => self.fault = sign.conditions.iter().find_map(Absence::of),
            Fact::Condition { condition, holds: true, text, .. }
                if Absence::of(condition).is_some() =>
            {
                self.fault = Absence::of(condition);
                self.is_socket_lost = text.contains("its socket cannot be made again");
            }
            Fact::Condition { condition, .. } if Absence::of(condition) == self.fault => {
                self.fault = None;
            }
            Fact::CollectiveState { status: Some(status), .. } => {
                if let Some(CommandStatus::Restarted { count, exit }) = CommandStatus::parse(status)
                {
                    self.restarts = count;
                    self.last_exit = Some(exit);
                }
            }
            Fact::CommandExited { exit } => self.last_exit = Some(exit.clone()),
            _ => {}
        }
    }
}
