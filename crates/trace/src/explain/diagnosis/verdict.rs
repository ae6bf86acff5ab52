//! Names the cause of an episode (an outage or a fault): what blocks the work now, or else what
//! blocked it longest. What blocked it first is the trigger. A *gap* is a time without work.

use std::collections::BTreeMap;
use std::time::Duration;

use super::cause::{Cause, HANDOVER_CAUSES};
use super::episode::{Episode, OUTAGE_MIN};
use super::fault::{Check, Fault, Remedy};
use super::lost_steps::{LostStep, lost_steps};
use super::ranking::Severity;
use super::sign::Sign;
use super::stretches::{Blocked, Change, Stretches};
use crate::explain::timeline::{Gap, History, Incident};

#[derive(Debug, Clone, Default)]
pub(crate) struct Verdict {
    /// The cause, followed by the trigger if there is one.
    pub(crate) causes: Vec<Fault>,
    /// The faults that are neither the cause nor the trigger.
    pub(crate) others: Vec<Fault>,
    /// The parts of the gap, each with what blocked the work.
    pub(crate) stretches: Vec<Blocked>,
    /// The faults that the stretches refer to.
    pub(crate) faults: Vec<Fault>,
    /// The election or member fault that shows the cause best.
    pub(crate) incident: Option<Incident>,
}

impl Verdict {
    pub(crate) fn of(history: &History, episode: &Episode<'_>) -> Verdict {
        if let Some(fault) = &episode.recorded {
            return Verdict::of_fault(fault.clone());
        }

        let time = Gap::new(episode.from, episode.until);
        let mut verdict = Verdict::choose(history, episode, episode.gap.unwrap_or(&time));
        match episode.gap {
            Some(gap) => verdict.name_lost_steps(lost_steps(history, gap)),
            None => verdict.stretches.clear(),
        }

        // A planned change needs a remedy too if it caused an outage, or cut off a run.
        let is_costly = episode.severity >= Severity::Fault
            && episode.gap.is_some_and(|gap| gap.downtime_min >= OUTAGE_MIN);
        let cause = &mut verdict.causes[0];
        if cause.cause == Cause::Planned && cause.is_routine() {
            if is_costly {
                cause.remedy = Remedy::ShortenDowntime;
            } else if episode.incidents.iter().any(|it| it.has_cut_off_run(history)) {
                cause.remedy = Remedy::LetRunsFinish;
            }
        }
        verdict
    }

    pub(crate) fn of_fault(fault: Fault) -> Verdict {
        Verdict { causes: vec![fault], ..Verdict::default() }
    }

    /// Picks the cause and the trigger from the faults behind the stretches of `gap`.
    fn choose(history: &History, episode: &Episode<'_>, gap: &Gap) -> Verdict {
        // `all` has the stretches, and `changes` the diagnosed leader changes. Both refer to
        // `faults` by index, as do `cause` and `trigger` below.
        let Stretches { all, faults, changes, .. } = Stretches::of(history, episode, gap);
        let momentary = changes.first().map(|change| change.closing);
        let Some(cause) = main_fault(&all, &faults, !episode.is_over).or(momentary) else {
            return Verdict::of_fault(
                Fault::new(Cause::Unknown, &[], gap.from, Sign::NoWorkRecorded)
                    .one_of(&HANDOVER_CAUSES, Check::EarlierJournals),
            );
        };

        let trigger = trigger(&all, &faults, &changes, &faults[cause]);
        let chosen = Vec::from_iter([cause].into_iter().chain(trigger));
        let others = (0..faults.len()).filter(|at| !chosen.contains(at));
        let change = changes.iter().find(|change| change.closing == cause).or(changes.first());
        Verdict {
            causes: chosen.iter().map(|at| faults[*at].clone()).collect(),
            others: others.map(|at| faults[at].clone()).collect(),
            incident: change.map(|change| change.incident.clone()),
            stretches: all,
            faults,
        }
    }

    /// Adds the interrupted steps of agents' tasks as evidence: to the cause or trigger that is a
    /// crash or a failure of the work, or else to the cause.
    fn name_lost_steps(&mut self, steps: Vec<LostStep>) {
        use Cause::{Crash, RestartLoop, WorkFailed};
        let exit =
            self.causes.iter().position(|it| matches!(it.cause, Crash | RestartLoop | WorkFailed));
        let fault = &mut self.causes[exit.unwrap_or(0)];

        // One crash may hit any step by chance. A step is suspected of causing the crashes if no
        // other was lost as often, and it was lost repeatedly or given up.
        if let [step] = &*steps
            && (step.count > 1 || step.gave_up)
            && (exit.is_some() || fault.cause == Cause::Unknown)
        {
            fault.remedy = Remedy::InspectTask(step.clone());
        }
        fault.signs.extend(steps.into_iter().map(Sign::StepLost));
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Fault> {
        self.causes.iter().chain(&self.others)
    }
}

/// Returns the index of the main fault: that of the last stretch if the gap is open, or else the
/// longest fault of the cause that blocked longest in total.
fn main_fault(stretches: &[Blocked], faults: &[Fault], is_open: bool) -> Option<usize> {
    let mut by_fault = BTreeMap::<usize, Duration>::new();
    let mut by_cause = BTreeMap::<Cause, Duration>::new();
    for stretch in stretches {
        let Some(at) = stretch.fault else { continue };
        *by_fault.entry(at).or_default() += stretch.lasted();
        *by_cause.entry(faults[at].cause).or_default() += stretch.lasted();
    }

    // A routine or brief last fault is not the cause: the evidence may just end in a handover, or
    // in the shutdown of a group that was already failing.
    let last = stretches.last().and_then(|stretch| stretch.fault);
    if is_open
        && let Some(at) = last
        && !faults[at].is_routine()
        && by_cause[&faults[at].cause] >= OUTAGE_MIN
    {
        return last;
    }

    let heaviest = by_fault.into_iter().max_by_key(|(at, lasted)| {
        let cause = faults[*at].cause;
        (Weight::of(cause, by_cause[&cause]), by_cause[&cause], *lasted)
    });
    heaviest.map(|(at, _)| at)
}

/// The rank of a cause, which counts before its duration. A start, or the moment that a handover
/// takes, does not outweigh a fault.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Weight {
    Start,
    BriefHandover,
    Fault,
}

impl Weight {
    fn of(cause: Cause, lasted: Duration) -> Weight {
        match cause {
            Cause::ColdStart => Weight::Start,
            Cause::Planned if lasted < OUTAGE_MIN => Weight::BriefHandover,
            _ => Weight::Fault,
        }
    }
}

/// Returns the index of the gap's first fault, if it is to be named beside `cause`. A cold start
/// neither has a trigger nor is one.
fn trigger(
    stretches: &[Blocked],
    faults: &[Fault],
    changes: &[Change<'_>],
    cause: &Fault,
) -> Option<usize> {
    if cause.cause == Cause::ColdStart {
        return None;
    }
    let mut blocking = stretches.iter().filter_map(|stretch| stretch.fault);
    let mut first = blocking.find(|at| faults[*at].cause != Cause::ColdStart)?;

    // A fault that opened a leader change has no stretch if an obstacle took over at once.
    if let Some(change) = changes.first()
        && change.closing == first
        && faults[change.opening].cause != Cause::ColdStart
    {
        first = change.opening;
    }
    is_trigger(&faults[first], cause).then_some(first)
}

/// Whether the gap's first fault differs enough from its cause to be named too: it is of another
/// kind, or is not routine and concerns further members. A drain's own handover does not count.
fn is_trigger(first: &Fault, cause: &Fault) -> bool {
    if cause.cause == Cause::Drained && first.is_handover_only() {
        return false;
    }
    first.cause != cause.cause || (!first.is_about_part_of(cause) && !first.is_routine())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::explain::diagnosis::stretches::Blocker;
    use crate::moment::Moment;

    #[test]
    fn the_cause_is_what_blocks_now_or_else_what_blocked_longest() {
        use Cause::{ColdStart, Crash, NoQuorum, NoWorker, Planned, WorkFailed};
        for (blocked_ms, is_open, expected) in [
            (vec![(WorkFailed, 50), (NoWorker, 27_000)], false, NoWorker),
            (vec![(WorkFailed, 30_000), (NoQuorum, 4000)], false, WorkFailed),
            (vec![(WorkFailed, 30_000), (NoQuorum, 4000)], true, NoQuorum),
            (vec![(Crash, 2500), (NoWorker, 4000), (Crash, 2500)], false, Crash),
            (vec![(WorkFailed, 30_000), (NoQuorum, 20)], true, WorkFailed),
            (vec![(WorkFailed, 30_000), (Planned, 20)], true, WorkFailed),
            (vec![(WorkFailed, 10), (Planned, 200)], false, WorkFailed),
            (vec![(WorkFailed, 10), (Planned, 60_000)], false, Planned),
            (vec![(ColdStart, 9000), (WorkFailed, 10)], false, WorkFailed),
        ] {
            let mut faults = Vec::new();
            let mut stretches = Vec::new();
            for (cause, ms) in &blocked_ms {
                stretches.push(Blocked {
                    from: Moment(0),
                    until: Moment(ms * 1_000_000),
                    by: Blocker::Work,
                    fault: Some(faults.len()),
                });
                faults.push(Fault::new(*cause, &[], Moment(0), Sign::NoElectionRecorded));
            }

            let found = main_fault(&stretches, &faults, is_open).map(|at| faults[at].cause);
            assert_eq!(found, Some(expected), "{blocked_ms:?}, open: {is_open}");
        }
    }
}
