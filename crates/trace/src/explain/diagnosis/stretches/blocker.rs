//! Decides what blocked the work in one stretch. `from` and `until` are neighbouring edges, so no
//! answer changes between them.

use super::{Blocker, Change, Stretches};
use crate::explain::diagnosis::work_causes::{PASSING, last_run};
use crate::explain::timeline::{End, Era, Moment, RequestsState, Run, Work};
use hustings::internal::conditions::ConditionKind;

/// The first thing that the work lacked, and the position of the fault behind that.
pub(super) struct Blame {
    pub(super) by: Blocker,
    pub(super) fault: Option<usize>,
}

/// A stretch in which a leader was established.
struct LedStretch<'h> {
    from: Moment,
    until: Moment,
    era: &'h Era,
    /// The leader's newest run that had begun.
    run: Option<&'h Run>,
    /// The fault that closed the leader change before it.
    previous_fault: Option<usize>,
    /// The fault that opened the leader change after it.
    next_fault: Option<usize>,
}

impl Stretches<'_> {
    /// Returns `None` if the work was not blocked.
    pub(super) fn blame(&self, from: Moment, until: Moment) -> Option<Blame> {
        let stretch = self.history.work_during(from, until).first()?;
        if !stretch.is_gap() && !self.is_incident {
            return None;
        }

        let begun = self.changes.partition_point(|change| change.incident.from <= from);
        let change = self.changes[..begun].last();
        if let Some(change) = change
            && from < change.incident.end()
        {
            return Some(self.during_change(change, from, until));
        }

        let Some(era) = self.history.eras_until(from).iter().rfind(|era| era.is_established())
        else {
            // The evidence begins before the first sign of its leader.
            let fault = self.summaries.reported.or(self.failure_near(from));
            let by = if fault.is_some() { Blocker::Progress } else { Blocker::Leader };
            return Some(Blame { by, fault });
        };

        let runs = &era.runs.all;
        let led = LedStretch {
            from,
            until,
            era,
            run: runs[..runs.partition_point(|run| run.from <= from)].last(),
            previous_fault: change.map(|change| change.closing),
            next_fault: self.changes.get(begun).map(|next| next.opening),
        };
        Some(self.under_leader(&led, stretch.work))
    }

    fn during_change(&self, change: &Change<'_>, from: Moment, until: Moment) -> Blame {
        let lacks_quorum = change.shortages.iter().any(|it| it.from <= from && until <= it.until);
        let by = if lacks_quorum { Blocker::Quorum } else { Blocker::Leader };

        let is_obstructed = self.faults[change.closing].at <= from;
        let fault = if is_obstructed { change.closing } else { change.opening };
        Blame { by, fault: Some(fault) }
    }

    fn under_leader(&self, led: &LedStretch<'_>, work: Work) -> Blame {
        if led.awaits_former_lease() {
            return Blame { by: Blocker::Lease, fault: led.previous_fault };
        }
        if let Some(refusal) = self.refusal(led) {
            return refusal;
        }
        if work == Work::Unproven {
            return self.without_progress(led);
        }
        if led.is_stopping_for_next_change() {
            return Blame { by: Blocker::Lease, fault: led.next_fault };
        }
        if self.is_unable_to_work(led) {
            return Blame { by: Blocker::Worker, fault: None };
        }
        if led.has_stalled() {
            return Blame { by: Blocker::Progress, fault: self.summaries.stalls };
        }

        // The work waits for the end of its backoff.
        Blame { by: Blocker::Work, fault: self.failure_before(led.from) }
    }

    /// Returns the leader's own reason to admit no requests, if it had one.
    fn refusal(&self, led: &LedStretch<'_>) -> Option<Blame> {
        let refusals = &self.gap.refusals;
        let refusal = refusals.get(refusals.partition_point(|it| it.until <= led.from));
        let refusal = refusal.filter(|it| it.from <= led.from)?;

        Some(match refusal.state {
            RequestsState::SettingUp => {
                let fault = self.failure_at(refusal.until).or(self.summaries.set_up);
                Blame { by: Blocker::SetUp, fault }
            }
            RequestsState::Paused => Blame { by: Blocker::Pause, fault: self.summaries.pause },
            RequestsState::Stopping => {
                // If a fault forced the handover, its wait is due to that fault.
                let forced = led.next_fault.filter(|at| !self.faults[*at].is_routine());
                let fault = forced.or(self.summaries.wait).or(led.next_fault);
                Blame { by: Blocker::OpenRequests, fault }
            }
            _ => Blame { by: Blocker::Check, fault: self.summaries.check },
        })
    }

    /// Explains work that ran without progress.
    fn without_progress(&self, led: &LedStretch<'_>) -> Blame {
        let LedStretch { from, until, era, run, previous_fault, next_fault } = *led;
        if self.gap.condition.as_ref().is_some_and(|it| it.overlaps(from, from)) {
            return Blame { by: Blocker::Progress, fault: self.summaries.reported };
        }

        if next_fault.is_some() {
            // The lease was about to lapse.
            let timeout = self.history.members.timeout(from);
            if era.lapsed.is_some_and(|lapsed| lapsed.since(from) <= timeout) {
                return Blame { by: Blocker::Quorum, fault: next_fault };
            }

            // The run was lost with its leader, before any run had failed.
            let is_lost = run.is_some_and(|run| run.end == End::Open);
            if is_lost && self.gap.failures.first().is_none_or(|(_, first)| until <= first.from) {
                return Blame { by: Blocker::Progress, fault: next_fault };
            }
        }

        let fault = self.failure_near(until).or(next_fault).or(previous_fault);
        Blame { by: Blocker::Progress, fault }
    }

    /// Whether the leader is drained or a witness, or no application asks for leadership on it.
    fn is_unable_to_work(&self, led: &LedStretch<'_>) -> bool {
        let LedStretch { from, until, era, .. } = *led;

        // While a stalled run is still reported, the stall is what blocks the work.
        let recently = until.before(PASSING).max(from);
        let mut stalls = self.history.reports(ConditionKind::WorkStalled, recently, until);
        if led.has_stalled() && stalls.next().is_some() {
            return false;
        }

        let members = &self.history.members;
        members.standby(&era.leader, from).is_some()
            || members.idle_since(&era.leader, from).is_some()
    }

    /// Returns the fault of the last failure before `at`, unless a run has finished since.
    fn failure_before(&self, at: Moment) -> Option<usize> {
        if last_run(self.history, at).is_some_and(|(_, run)| run.end == End::Finished) {
            return None;
        }
        let failures = &self.gap.failures;
        let (_, run) = failures[..failures.partition_point(|(_, run)| run.until <= at)].last()?;
        self.summaries.of_run(run)
    }

    /// Returns the fault of a failure that happened at `at`.
    pub(super) fn failure_at(&self, at: Moment) -> Option<usize> {
        let mut runs = self.gap.failures.iter().map(|(_, run)| run);
        let run = runs.find(|run| run.until.since(at).max(at.since(run.until)) < PASSING)?;
        self.summaries.of_run(run)
    }

    /// Returns the fault of the failure that is nearest to `at`.
    pub(super) fn failure_near(&self, at: Moment) -> Option<usize> {
        let failures = &self.gap.failures;
        let (before, after) = failures.split_at(failures.partition_point(|(_, it)| it.until < at));
        let neighbours = after.first().into_iter().chain(before.last());
        let (_, run) = neighbours.min_by_key(|(_, run)| run.until.0.abs_diff(at.0))?;
        self.summaries.of_run(run)
    }
}

impl LedStretch<'_> {
    /// Whether a new leader waits for the former lease to end. Only its own records show that.
    fn awaits_former_lease(&self) -> bool {
        self.previous_fault.is_some()
            && self.era.is_told
            && self.era.exclusive.is_none_or(|exclusive| self.from < exclusive)
    }

    /// Whether the work stopped just before the leadership ended. A leader stops its work before it
    /// steps down, and a lease ends before its leader notices.
    fn is_stopping_for_next_change(&self) -> bool {
        self.next_fault.is_some()
            && self.run.is_some_and(|run| matches!(run.end, End::Stopped | End::Open))
            && self.era.led_until().since(self.from) < PASSING
    }

    fn has_stalled(&self) -> bool {
        self.run.is_some_and(|run| run.end == End::Stalled)
    }
}
