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

/// The beginning of a state.
#[derive(Clone, Copy)]
struct Onset {
    at: Moment,
    /// False if the state began before `at`.
    is_exact: bool,
}

impl WorkStatus {
    pub(crate) fn of(history: &History) -> WorkStatus {
        let end = history.span().1;
        let gap = history.gaps.last();

        // The work runs if the current leader's last run has no recorded end, and was seen for as
        // long as that leader is known to have led.
        let era = history.eras().last().filter(|era| era.until.is_none() && era.runs.is_open());
        let run =
            era.and_then(|era| era.runs.all.last().filter(|run| run.until >= era.led_until()));
        let (state, onset) = state_and_onset(history, gap, run);

        // A leader asks its work to stop by revoking its permission to act.
        let mut stopping = None;
        if state == WorkState::Running
            && let Some(era) = era
            && let Some((at, _)) = era.revoked
        {
            stopping = Some((at, end.since(at)));
        }

        let failures = gap.map_or(&[][..], |gap| &gap.failures);
        WorkStatus {
            state,
            node: run.and(era).map(|era| era.leader.clone()),
            since: onset.map(|onset| onset.at),
            has_beginning: onset.is_some_and(|onset| onset.is_exact),
            lasted: onset.map_or(Duration::ZERO, |onset| end.since(onset.at)),
            failures: if state == WorkState::Failing { failures.len() } else { 0 },
            has_returned: gap.is_some() && failures.iter().all(|(_, run)| run.end == End::Returned),
            is_partial: gap.is_some_and(|gap| history.may_lack_failures(gap)),
            stopping,
            progress_ago: run.and_then(|run| run.progress).map(|(_, last)| end.since(last)),
            refusal: Refusal::of(history),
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
        if serving.state == RequestsState::Admitted {
            return None;
        }

        let onset = match history.gaps.last() {
            Some(gap) if gap.after.is_none() => absent_since(history, gap),
            _ => Onset::exactly(serving.from),
        };
        Some(Refusal { serving: serving.clone(), since: onset.at, has_beginning: onset.is_exact })
    }
}

impl Onset {
    fn exactly(at: Moment) -> Onset {
        Onset { at, is_exact: true }
    }
}

/// Judges the work by the latest `gap`, and by the `run` that is still going on.
fn state_and_onset(
    history: &History,
    gap: Option<&Gap>,
    run: Option<&Run>,
) -> (WorkState, Option<Onset>) {
    let (state, onset) = match (gap, run) {
        // Repeated failures come first, because a retry may be running at the moment.
        (Some(gap), _) if history.is_failing(gap) => (WorkState::Failing, Onset::exactly(gap.from)),
        (Some(gap), Some(run)) if has_recovered_within(gap, run) => {
            (WorkState::Running, Onset::exactly(gap.until))
        }
        (_, Some(run)) => (WorkState::Running, Onset { at: run.from, is_exact: run.has_start }),
        (Some(gap), None) if gap.after.is_none() && is_proven(history, gap) => {
            (WorkState::Absent, absent_since(history, gap))
        }
        (_, None) if history.is_stopped() && history.silent().is_empty() => {
            (WorkState::Absent, Onset { at: history.span().1, is_exact: false })
        }
        _ => return (WorkState::Unknown, None),
    };
    (state, Some(onset))
}

/// Whether all jobs failed, and then worked again, during this one run of their scheduler.
fn has_recovered_within(gap: &Gap, run: &Run) -> bool {
    let Some((_, failed)) = gap.failures.last() else { return false };
    gap.job.is_none() && gap.after.is_some() && failed.job.is_some() && failed.until > run.from
}

/// Whether the records prove that no work ran. A gap can also come from missing records.
fn is_proven(history: &History, gap: &Gap) -> bool {
    !gap.downtime_min.is_zero() || !gap.failures.is_empty() || history.is_stopped()
}

/// Returns since when no work has run. A gap can join failures between which the work ran for a
/// while.
fn absent_since(history: &History, gap: &Gap) -> Onset {
    match history.work.iter().rfind(|stretch| stretch.work == Work::Running) {
        Some(last) if last.until > gap.from => Onset::exactly(last.until),
        _ => Onset { at: gap.from, is_exact: gap.before == Some(Work::Running) },
    }
}
