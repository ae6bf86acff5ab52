//! Determines whether the leader's work is running, failing or absent at the end of the records.

use std::time::Duration;

use crate::Name;
use crate::explain::timeline::{End, Gap, History, Moment, RequestsState, Run, Serving, Work};

/// Work that takes longer to stop needs a look.
const SLOW_STOP: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WorkState {
    Running,
    Failing,
    Absent,
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WorkStatus {
    pub(crate) state: WorkState,
    /// The leader on which the work runs.
    pub(crate) node: Option<Name>,
    /// When `state` began.
    pub(crate) since: Option<Moment>,
    /// False if the state began before `since`.
    pub(crate) has_beginning: bool,
    pub(crate) lasted: Duration,
    pub(crate) failures: usize,
    /// Whether the runs ended by themselves, in a release that does not record how.
    pub(crate) has_returned: bool,
    /// Whether further failures may be missing from the records.
    pub(crate) is_partial: bool,
    /// When the running work was asked to stop, and how long ago.
    pub(crate) stopping: Option<(Moment, Duration)>,
    /// The age of the last progress that the running work is recorded to have made.
    pub(crate) progress_ago: Option<Duration>,
    /// Set if the leader admits no requests, or only at times.
    pub(crate) refusal: Option<Refusal>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Refusal {
    /// The leader's present state.
    pub(crate) serving: Serving,
    /// Since when no leader has admitted requests.
    pub(crate) since: Moment,
    /// False if that began before `since`.
    pub(crate) has_beginning: bool,
}

impl WorkStatus {
    pub(crate) fn of(history: &History) -> WorkStatus {
        let (end, gap) = (history.span().1, history.gaps.last()); // The latest time without work.

        // The work runs if the current leader's last run has no recorded end, and was seen for as
        // long as that leader is known to have led.
        let era = history.eras().last().filter(|era| era.until.is_none() && era.runs.is_open());
        let run =
            era.and_then(|era| era.runs.all.last().filter(|run| run.until >= era.led_until()));
        let node = era.filter(|_| run.is_some()).map(|era| era.leader.clone());

        // `began` has the values of `since` and `has_beginning`. Repeated failures come first,
        // because a retry may be running at the moment.
        let (state, began) = match (gap, run) {
            (Some(gap), _) if history.is_failing(gap) => {
                (WorkState::Failing, Some((gap.from, true)))
            }
            (Some(gap), Some(run)) if has_recovered_within(gap, run) => {
                (WorkState::Running, Some((gap.until, true)))
            }
            (_, Some(run)) => (WorkState::Running, Some((run.from, run.has_start))),
            (Some(gap), None) if gap.after.is_none() && is_proven(history, gap) => {
                (WorkState::Absent, Some(absent_since(history, gap)))
            }
            (_, None) if history.is_stopped() && history.silent().is_empty() => {
                (WorkState::Absent, Some((end, false)))
            }
            _ => (WorkState::Unknown, None),
        };

        // A leader asks its work to stop by revoking its permission to act.
        let stop_request =
            era.and_then(|era| era.revoked.as_ref()).filter(|_| state == WorkState::Running);
        let has_returned = |gap: &Gap| gap.failures.iter().all(|(_, run)| run.end == End::Returned);
        let failing = if state == WorkState::Failing { gap } else { None };

        WorkStatus {
            stopping: stop_request.map(|(at, _)| (*at, end.since(*at))),
            progress_ago: run.and_then(|run| run.progress).map(|(_, last)| end.since(last)),
            refusal: Refusal::of(history),
            state,
            node,
            since: began.map(|(since, _)| since),
            has_beginning: began.is_some_and(|(_, has_beginning)| has_beginning),
            lasted: began.map_or(Duration::ZERO, |(since, _)| end.since(since)),
            failures: failing.map_or(0, |gap| gap.failures.len()),
            has_returned: gap.is_some_and(has_returned),
            is_partial: gap.is_some_and(|gap| history.may_lack_failures(gap)),
        }
    }

    pub(crate) fn needs_action(&self) -> bool {
        matches!(self.state, WorkState::Failing | WorkState::Absent) || self.is_slow_to_stop()
    }

    pub(crate) fn is_slow_to_stop(&self) -> bool {
        self.stopping.is_some_and(|(_, lasted)| lasted > SLOW_STOP)
    }
}

impl Refusal {
    fn of(history: &History) -> Option<Refusal> {
        let era = history.eras().last().filter(|era| era.until.is_none())?;
        let serving = history.servings.last().filter(|it| it.from >= era.since)?;
        let gap = history.gaps.last().filter(|gap| gap.after.is_none());
        let (since, has_beginning) =
            gap.map_or((serving.from, true), |gap| absent_since(history, gap));

        let is_refusing = serving.state != RequestsState::Admitted;
        is_refusing.then(|| Refusal { serving: serving.clone(), since, has_beginning })
    }
}

/// Whether all jobs failed, and then worked again, during this one run of their scheduler.
fn has_recovered_within(gap: &Gap, run: &Run) -> bool {
    let is_within = |(_, failed): &(usize, Run)| failed.job.is_some() && failed.until > run.from;
    gap.job.is_none() && gap.after.is_some() && gap.failures.last().is_some_and(is_within)
}

/// Whether the records prove that no work ran. A gap can also come from missing records.
fn is_proven(history: &History, gap: &Gap) -> bool {
    !gap.downtime_min.is_zero() || !gap.failures.is_empty() || history.is_stopped()
}

/// Returns since when no work has run, and whether it is known to have run until then. A gap can
/// join failures between which the work ran for a while.
fn absent_since(history: &History, gap: &Gap) -> (Moment, bool) {
    match history.work.iter().rfind(|stretch| stretch.work == Work::Running) {
        Some(last) if last.until > gap.from => (last.until, true),
        _ => (gap.from, gap.before == Some(Work::Running)),
    }
}
