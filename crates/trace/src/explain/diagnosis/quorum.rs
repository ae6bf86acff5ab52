//! Finds the times in a leader change at which too few voters ran for a quorum. `context.before`
//! is the leadership that ended, if one is known. A *miss* is a failure to reach or hear a peer.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use super::cause::Cause;
use super::context::IncidentContext;
use super::fault::Fault;
use super::sign::Sign;
use crate::Name;
use crate::explain::timeline::{Moment, Problem, Process};

/// Members that are started together are all up within this time.
const START_SPREAD: Duration = Duration::from_secs(5);

/// A time in which the same voters were down, and the rest were no quorum.
pub(crate) struct Shortage<'h> {
    pub(crate) from: Moment,
    pub(crate) until: Moment,
    down: Vec<&'h Name>,
}

/// Splits the incident wherever a voter left or returned, and returns the parts with too few.
pub(crate) fn shortages<'h>(context: &IncidentContext<'h>) -> Vec<Shortage<'h>> {
    let mut edges = BTreeSet::from([context.from, context.until]);
    let mut absences = BTreeMap::new();
    for node in context.voters() {
        let mut times = down_times(context, node);
        times.extend(silent_times(context, node));
        edges.extend(times.iter().flat_map(|time| [time.start, time.end]));
        absences.insert(node, times);
    }

    let needs_all = waits_for_bootstrap(context);
    let mut found = Vec::new();
    for (&from, &until) in edges.iter().zip(edges.iter().skip(1)) {
        let mut down = Vec::new();
        for (node, times) in &absences {
            if times.iter().any(|time| time.start <= from && until <= time.end) {
                down.push(*node);
            }
        }

        if !down.is_empty() && (needs_all || context.members.blocks_quorum(down.len(), from)) {
            found.push(Shortage { from, until, down });
        }
    }
    found
}

/// Reports the longest shortage during which some voter kept running. Returns `None` for a brief
/// outage, and if the whole group was shut down.
pub(crate) fn no_quorum(context: &IncidentContext<'_>) -> Option<Fault> {
    let outage = context.history.outage(context.incident)?;
    let is_brief = outage.is_over && outage.at_most < context.timeout;
    if is_brief || (!outage.is_over && context.history.is_stopped()) {
        return None;
    }

    let mut shortages = shortages(context);
    shortages.retain(|shortage| is_lived_through(context, shortage));
    let shortage = shortages.into_iter().max_by_key(|it| it.until.since(it.from))?;

    let voters = context.voters().len();
    let running = voters - shortage.down.len();

    // A majority is too few only for a bootstrap. Without proof that a voter was down, say only
    // that it did not answer.
    let sign = if running * 2 > voters {
        Sign::TooFewForBootstrap { running, voters }
    } else if context.before.is_some()
        && !shortage.down.iter().all(|node| is_proven_down(context, node))
    {
        Sign::TooFewAnswered { running, voters }
    } else {
        Sign::TooFewVoters { running, voters }
    };
    Some(context.finding(Cause::NoQuorum, &shortage.down, sign))
}

/// Whether the records of `node` show a time in the incident without a process.
fn is_proven_down(context: &IncidentContext<'_>, node: &Name) -> bool {
    !context.members.processes(node).is_empty() && !down_times(context, node).is_empty()
}

/// Whether a voter ran during the shortage, and the shortage was more than a staggered start.
fn is_lived_through(context: &IncidentContext<'_>, shortage: &Shortage<'_>) -> bool {
    let Shortage { from, until, down } = shortage;
    let lasted = until.since(*from);

    // If none is known to be down, their silence has its own diagnosis.
    if down.iter().all(|node| down_times(context, node).is_empty()) {
        return false;
    }

    // A brief shortage does not explain an outage that began long before it, or still goes on.
    let goes_on = context.incident.until.is_none() && context.until.since(*until) > START_SPREAD;
    if lasted < context.timeout && (*from > context.from.after(context.timeout) || goes_on) {
        return false;
    }

    // Unless a connection was refused in it, ignore a brief shortage or one at the first start.
    let is_noticed = context
        .misses
        .iter()
        .any(|miss| miss.cause == Problem::Refused && (from..=until).contains(&&miss.at));
    if !is_noticed && (lasted < context.timeout || is_first_start(context)) {
        return false;
    }

    if is_first_start(context) && context.incident.until.is_some() && lasted < START_SPREAD {
        return false;
    }

    // If all voters went down, the reason for that is the cause. They never return at the same
    // moment, so one that was down itself counts only if it then waited long for the others.
    let is_lasting = context.incident.until.is_none() || lasted > START_SPREAD;
    context.voters().iter().filter(|node| !down.contains(node)).any(|node| {
        let has_run =
            context.members.process(node, *from).is_some_and(|process| process.last > *from);
        let was_down = down_times(context, node).iter().any(|time| time.start <= *until);
        has_run && (is_lasting || !was_down)
    })
}

/// Returns the parts of the incident in which `node` provably had no process.
fn down_times(context: &IncidentContext<'_>, node: &Name) -> Vec<Range<Moment>> {
    let processes = context.members.processes(node);
    let begun = processes.partition_point(|process| process.first <= context.from);
    let mut times = Vec::new();

    if begun == 0
        && let Some(until) = down_before_records(context, node)
    {
        times.push(context.from..until.min(context.until));
    }

    for (at, process) in processes.iter().enumerate().skip(begun.saturating_sub(1)) {
        if process.last >= context.until {
            break;
        }
        let back = processes.get(at + 1).map(|next| next.first);
        // Proof of its end is a recorded shutdown, a refused connection or a later process.
        // Incomplete records do not date its end.
        if !process.is_incomplete && (process.has_exited() || back.is_some()) {
            let until = back.map_or(context.until, |back| back.min(context.until));
            times.push(end_of(context, process).max(context.from)..until);
        }
    }

    times.retain(|time| !time.is_empty());
    times
}

/// Returns the parts of the incident in which `node` was stalled, or has been silent ever since.
fn silent_times(context: &IncidentContext<'_>, node: &Name) -> Vec<Range<Moment>> {
    let mut times = Vec::new();
    for stall in context.members.stalls(node, context.from, context.until) {
        if stall.is_exact && stall.lag >= context.timeout {
            times.push(stall.from.max(context.from)..stall.until.min(context.until));
        }
    }

    // Silent ever since: its sign of life is overdue, and a call failed after its last record.
    let process = context.members.processes(node).last();
    let mut misses = context.failures_to_reach(node).filter(|miss| miss.cause != Problem::Refused);
    if context.incident.until.is_none()
        && process.is_none_or(|process| process.is_overdue(context.until))
        && let Some(miss) = misses.find(|miss| process.is_none_or(|process| process.last < miss.at))
    {
        times.push(miss.at..context.until);
    }
    times
}

/// Estimates when a process ended. A killed one may have run until its next status report was due.
fn end_of(context: &IncidentContext<'_>, process: &Process) -> Moment {
    if process.is_stopped || context.is_lost_leader(&process.node) {
        return process.last;
    }
    let overdue = process.last.after(process.interval.unwrap_or_default());
    process
        .refused_at
        .map_or(overdue, |refused| refused.before(context.timeout).clamp(process.last, overdue))
}

/// Returns until when a member was down whose records begin after the incident does, or are
/// missing.
fn down_before_records(context: &IncidentContext<'_>, node: &Name) -> Option<Moment> {
    let first = context.members.processes(node).first();
    if first.is_some_and(|process| !process.has_start) {
        return None;
    }
    // Its records begin with a restart, and no earlier leader is known: it was down until then.
    if let Some(first) = first
        && first.incarnation > 1
        && context.before.is_none()
    {
        return Some(first.first);
    }

    // Otherwise only a refused connection shows that it was down. A wrong address is refused too,
    // so except at the first start, the member must have been reached at some time.
    if !is_first_start(context) && !context.was_reached(node) {
        return None;
    }
    let refused = context.refused_connections(node).filter(|it| it.at <= context.until).last()?;
    let is_still_absent = context.incident.until.is_none()
        || context.history.absent.iter().any(|(absent, _)| absent == node);
    Some(match first {
        Some(first) => first.first,
        None if is_still_absent => context.until,
        None => refused.at,
    })
}

/// Whether the incident begins with a member's first start on its disk, before any leader.
fn is_first_start(context: &IncidentContext<'_>) -> bool {
    context.before.is_none()
        && context.history.outage(context.incident).is_some_and(|outage| outage.has_beginning)
}

fn waits_for_bootstrap(context: &IncidentContext<'_>) -> bool {
    context.incident.until.is_none()
        && is_first_start(context)
        && context.has_alarm(&Problem::WaitsForMembers)
}
