//! Gives a fault to each stretch in which a leader ran no work, although none had failed.

use std::time::Duration;

use super::{Blocked, Blocker, Stretches};
use crate::explain::diagnosis::cause::Cause;
use crate::explain::diagnosis::fault::{Fault, Remedy};
use crate::explain::diagnosis::sign::Sign;
use crate::explain::diagnosis::work_causes::{PASSING, idleness};
use crate::explain::timeline::{BACKOFF_MAX, End};

impl Stretches<'_> {
    pub(super) fn explain_idleness(&mut self) {
        for at in 0..self.all.len() {
            let stretch = self.all[at];
            if stretch.fault.is_some() {
                continue;
            }

            // A stretch without a fault of its own inherits that of the stretch before it.
            let previous = self.all[..at].last().and_then(|previous| previous.fault);
            let own = self.idleness(stretch).map(|fault| self.add(fault));
            self.all[at].fault =
                own.or(previous).or(self.changes.first().map(|change| change.closing));
        }
    }

    /// Returns why the leader was idle; `None` if that was brief, in a cold start or in a backoff.
    fn idleness(&self, stretch: Blocked) -> Option<Fault> {
        let Blocked { from, until, by, .. } = stretch;
        let era = self.history.eras_until(until.before(Duration::from_nanos(1))).last()?;
        let is_over = self.gap.after.is_some() || until < self.gap.until;
        let is_standby = self.history.members.standby(&era.leader, from).is_some();

        // A leader needs a moment to start the work or to hand over.
        let is_passing = stretch.lasted() < PASSING
            && (is_over || !is_standby)
            && !era.runs.reports_idleness(from, until);
        if is_passing || self.is_loading() || (!is_standby && self.is_backoff(stretch)) {
            return None;
        }

        // Work that finished twice in one term is periodic, and waits for its next restart.
        let fault = idleness(self.history, era, from, until, is_over);
        let has_finished = fault.cause == Cause::WorkFinished;
        let mut finished_runs = era.runs.all.iter().filter(|run| run.end == End::Finished);
        if by == Blocker::Work && has_finished && finished_runs.nth(1).is_some() {
            let sign = Sign::RestartDelayed { node: era.leader.clone() };
            return Some(Fault { signs: vec![sign], remedy: Remedy::UseSchedule, ..fault });
        }

        // Without a record that the leader was idle, the reason may lie before the evidence.
        let is_shown = by == Blocker::Worker || !era.runs.idle.is_empty() || has_finished;
        is_shown.then_some(fault)
    }

    /// Whether the gap lasts from a cold start until the first work.
    fn is_loading(&self) -> bool {
        let Some(first) = self.changes.first() else { return false };
        self.faults[first.closing].cause == Cause::ColdStart
            && self.gap.before.is_none()
            && self.gap.after.is_some()
    }

    /// An application can back off by itself between two failures, and asks for no leadership
    /// meanwhile.
    fn is_backoff(&self, stretch: Blocked) -> bool {
        let [(_, first), .., (_, last)] = &self.gap.failures[..] else { return false };
        stretch.lasted() <= BACKOFF_MAX + PASSING / 2
            && first.until <= stretch.from
            && stretch.until <= last.until
    }
}
