//! Tells the Raft core whether this member is willing to lead: the application reports itself fit,
//! and an API call waits for leadership or runs work under it.

use std::time::Duration;

use crate::member::driver::standby::Standby;
use crate::member::work::restart::RUNTIME_BLOCKED;
use crate::raft::message::Willingness;
use crate::raft::node::Input;
use crate::raft::types::Time;

#[derive(Debug)]
pub(crate) struct WillingnessTracker {
    /// The value that the core was last given.
    reported: Willingness,
    /// The reason, while the application is unfit.
    unfit: Option<String>,
    /// The reason, while the health check of a `Requests` makes the member unfit.
    pub(crate) check_failure: Option<String>,
    /// Set on a drained member or a witness. It overrides whatever the application wants.
    standby: Option<Standby>,
    /// This member's work has failed recently.
    pub(crate) has_failed: bool,
    /// The work of this member's `Service` has given up.
    pub(crate) has_given_up: bool,
    pub(crate) is_runtime_blocked: bool,
    /// The member was told to stop, and only stays for its answers.
    has_withdrawn: bool,
    idle_report: IdleReport,
}

/// When a willing member reports `Idle`, once no call waits or works.
#[derive(Debug, Clone, Copy)]
enum IdleReport {
    /// At the start, when there is no gap between two calls to hide.
    Immediately,
    /// After a delay that has not begun yet. It hides a short gap between two calls.
    AfterDelay,
    /// At this time, unless a call arrives first.
    At(Time),
}

impl WillingnessTracker {
    pub(crate) fn new() -> WillingnessTracker {
        WillingnessTracker {
            reported: Willingness::Willing,
            unfit: None,
            check_failure: None,
            standby: None,
            has_failed: false,
            has_given_up: false,
            is_runtime_blocked: false,
            has_withdrawn: false,
            idle_report: IdleReport::Immediately,
        }
    }

    pub(crate) fn set_fit(&mut self, fit: bool, why: String) {
        self.unfit = (!fit).then_some(why);
    }

    pub(crate) fn set_standby(&mut self, standby: Option<Standby>) {
        self.standby = standby;
    }

    /// Reports `Idle` without delay, because the waiting call did not accept the leadership.
    pub(crate) fn decline(&mut self, now: Time) {
        self.idle_report = IdleReport::At(now);
    }

    /// Reports `Idle` from now on, although calls wait for leadership.
    pub(crate) fn withdraw(&mut self, now: Time) {
        self.has_withdrawn = true;
        self.decline(now);
    }

    /// Whether the member is unfit for a reason other than its health check.
    pub(crate) fn has_other_fault(&self) -> bool {
        self.unfit.is_some() || self.is_runtime_blocked || self.has_given_up
    }

    /// When a delayed `Idle` is due. The first needs no deadline: `Driver::add_group` reports it.
    pub(crate) fn due(&self) -> Time {
        match self.idle_report {
            IdleReport::At(due) if self.reported.is_willing() => due,
            _ => Time::NEVER,
        }
    }

    /// Returns an input if the core's value is outdated. `wanted`: a call waits or works.
    pub(crate) fn next_input(
        &mut self,
        now: Time,
        wanted: bool,
        idle_delay: Duration,
    ) -> Option<Input> {
        let willingness = self.current(wanted);

        // A willing member becomes idle only after the delay. Every other change is immediate.
        if willingness == Willingness::Idle && self.reported.is_willing() {
            let due = match self.idle_report {
                IdleReport::Immediately => now,
                IdleReport::AfterDelay => now + idle_delay,
                IdleReport::At(due) => due,
            };
            if now < due {
                self.idle_report = IdleReport::At(due);
                return None;
            }
        }
        self.idle_report = IdleReport::AfterDelay;

        if willingness == self.reported {
            return None;
        }
        self.reported = willingness;

        let why = match willingness {
            Willingness::Unfit if self.is_runtime_blocked => Some(RUNTIME_BLOCKED.to_owned()),
            Willingness::Unfit if self.unfit().is_none() => Some("its work gave up".to_owned()),
            Willingness::Unfit => self.unfit().filter(|why| !why.is_empty()).cloned(),
            _ => None,
        };
        Some(Input::SetWillingness(willingness, why))
    }

    fn unfit(&self) -> Option<&String> {
        self.unfit.as_ref().or(self.check_failure.as_ref())
    }

    fn current(&self, wanted: bool) -> Willingness {
        if let Some(standby) = self.standby {
            return standby.willingness();
        }
        match (self.unfit(), wanted && !self.has_withdrawn) {
            _ if self.is_runtime_blocked => Willingness::Unfit,
            (Some(_), _) => Willingness::Unfit,
            // Only a side task wants to lead. Unlike an idle leader, an unfit one hands over even
            // while that task runs.
            (None, true) if self.has_given_up => Willingness::Unfit,
            (None, true) if self.has_failed => Willingness::WorkFailed,
            (None, true) => Willingness::Willing,
            (None, false) => Willingness::Idle,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const IDLE_DELAY: Duration = Duration::from_nanos(50);

    fn reported(
        willingness: &mut WillingnessTracker,
        now: u64,
        wanted: bool,
    ) -> Option<Willingness> {
        match willingness.next_input(Time(now), wanted, IDLE_DELAY) {
            Some(Input::SetWillingness(willingness, _)) => Some(willingness),
            _ => None,
        }
    }

    #[test]
    fn a_member_is_willing_once_a_call_waits() {
        let mut willingness = WillingnessTracker::new();
        assert_eq!(willingness.due(), Time::NEVER, "a driver that begins is not late");
        assert_eq!(
            reported(&mut willingness, 1, false),
            Some(Willingness::Idle),
            "a start waits for nothing"
        );
        assert_eq!((reported(&mut willingness, 2, false), willingness.due()), (None, Time::NEVER));
        assert_eq!(reported(&mut willingness, 3, true), Some(Willingness::Willing));
    }

    #[test]
    fn a_short_gap_between_calls_does_not_make_a_member_idle() {
        let mut willingness = WillingnessTracker::new();
        assert_eq!(reported(&mut willingness, 1, true), None);
        assert_eq!((reported(&mut willingness, 100, false), willingness.due()), (None, Time(150)));
        assert_eq!((reported(&mut willingness, 149, true), willingness.due()), (None, Time::NEVER));
        assert_eq!((reported(&mut willingness, 200, false), willingness.due()), (None, Time(250)));
        assert_eq!(
            (reported(&mut willingness, 250, false), willingness.due()),
            (Some(Willingness::Idle), Time::NEVER)
        );
    }

    #[test]
    fn declined_leadership_makes_a_member_idle_at_once() {
        let mut willingness = WillingnessTracker::new();
        assert_eq!(reported(&mut willingness, 1, true), None);
        willingness.decline(Time(100));
        assert_eq!(reported(&mut willingness, 100, false), Some(Willingness::Idle));
        assert_eq!(reported(&mut willingness, 110, true), Some(Willingness::Willing));
        willingness.decline(Time(120));
        assert_eq!(
            (reported(&mut willingness, 120, true), willingness.due()),
            (None, Time::NEVER),
            "another one waits"
        );
    }

    #[test]
    fn an_unfit_member_is_unfit_even_if_a_call_waits() {
        let mut willingness = WillingnessTracker::new();
        assert_eq!(reported(&mut willingness, 1, true), None);
        willingness.set_fit(false, "warming up".to_owned());
        let input = willingness.next_input(Time(2), true, IDLE_DELAY);
        assert_matches!(
            input,
            Some(Input::SetWillingness(Willingness::Unfit, Some(why))) if why == "warming up"
        );
        willingness.set_fit(true, String::new());
        assert_eq!(reported(&mut willingness, 3, true), Some(Willingness::Willing));
    }
}
