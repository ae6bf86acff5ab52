//! The remedy for lost runs.

use std::collections::BTreeSet;

use hustings::internal::codes::JobReason;
use hustings::internal::conditions::LOSSES_MAX;

use super::situation::only;
use super::{Advice, Command};
use crate::Name;

/// A run that ended without success, or consecutive due times that never started.
#[derive(Debug, Clone)]
pub struct Loss {
    /// The number of due times.
    pub count: u64,
    /// The last of them.
    pub due: Option<Name>,
    /// The reason.
    pub reason: JobReason,
    /// Whether the last attempt may have done all its work.
    pub is_uncertain: bool,
}

/// The sum of lost runs that a retry could make up.
#[derive(Debug, Clone, Default)]
pub struct Losses<'a> {
    /// Their jobs.
    pub jobs: BTreeSet<&'a str>,
    /// The number of runs, or 0 if it is unknown.
    pub count: u64,
    /// The due time of the last.
    pub due: Option<&'a str>,
    /// Whether a run has failed, timed out or crashed.
    pub has_failed: bool,
    /// Whether one may have done its work.
    pub is_uncertain: bool,
    /// Whether `job retry --all` would also repeat runs that an operator has paused or cancelled.
    pub has_intended: bool,
    /// Whether a planned stop has cut one off.
    pub has_planned_stop: bool,
    /// Whether the last due times that never started have waited for the run before.
    pub has_overrun: bool,
}

impl<'a> Losses<'a> {
    /// Adds a loss of `job`. Add the oldest first.
    pub fn add(&mut self, job: &'a str, loss: &'a Loss) {
        match loss.reason {
            JobReason::Paused | JobReason::Cancelled => {
                self.has_intended = true;
                return;
            }
            JobReason::Failed | JobReason::TimedOut | JobReason::Crashed => self.has_failed = true,
            JobReason::PlannedStop => self.has_planned_stop = true,
            JobReason::Overrun => self.has_overrun = true,
            JobReason::Retrying | JobReason::Downtime | JobReason::Delayed => {
                self.has_overrun = false;
            }
            _ => {}
        }

        self.jobs.insert(job);
        self.count = self.count.saturating_add(loss.count);
        self.due = loss.due.as_deref();
        self.is_uncertain |= loss.is_uncertain;
    }
}

/// Returns the remedy for lost runs. `list` is the command that shows their due times.
///
/// Only the operator knows whether a run still matters. `--all` starts at once, and a night of
/// missed runs would take hours. So it is offered only for a few runs that have failed.
#[must_use]
pub fn repeat(losses: &Losses<'_>, list: Command) -> Advice {
    let job = only(&losses.jobs);
    let retry = Command::on_group("job retry");
    let when = if losses.has_failed { "after the repair, " } else { "" };
    let are_few = (1..=LOSSES_MAX as u64).contains(&losses.count);

    let mut advice = if losses.count == 1 {
        let mut retry = retry.operand(job, "NAME");
        if losses.due.is_some() {
            retry = retry.option("--due", losses.due, "TIME");
        }
        Advice::new(format!("{when}repeat the lost run if it still matters: ")) + retry + "."
    } else {
        let retry = match job {
            _ if !are_few || !losses.has_failed || losses.has_intended => {
                retry.operand(job, "NAME").option("--due", None, "TIME")
            }
            Some(_) => retry.operand(job, "NAME").flag("--all"),
            None => retry.flag("--all"),
        };
        Advice::new(format!("{when}repeat lost runs if they still matter: "))
            + retry
            + ". "
            + list
            + " has the due times."
    };

    if losses.is_uncertain {
        advice = advice + " A run may have done its work: check, then add --force.";
    }
    if losses.has_planned_stop {
        advice = advice
            + " If planned stops cut runs off, raise `drain_limit`; a deploy may then wait that long.";
    }
    if losses.has_overrun {
        advice = advice + " After an `overrun`, make the job faster or its period longer.";
    }
    advice
}
