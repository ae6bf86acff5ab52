//! Selects the episode (an outage or a fault) that a report explains, and the others that it lists.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use super::episode::{Episode, OUTAGE_MIN};
use super::ranking::{JUST_NOW, NEAR, Severity};
use super::verdict::Verdict;
use super::work_causes::PASSING;
use crate::Name;
use crate::explain::timeline::{History, Moment, STREAK_WITHIN};

/// A job may find its database gone this long before a health check that hangs has failed.
const CHECK_DELAY: Duration = Duration::from_secs(5);

/// Returns what the operator has just met: an ongoing outage, or else the loss of a voter that went
/// missing just now, or else the newest fault. Without any, it is the newest planned change.
pub(crate) fn just_met<'e, 'h>(
    history: &History,
    episodes: &'e [Episode<'h>],
) -> Option<&'e Episode<'h>> {
    let ongoing = episodes.iter().rfind(|it| it.severity == Severity::Ongoing);
    let met = ongoing
        .or_else(|| loss_of_missing_voter(history, episodes))
        .or_else(|| newest_fault(episodes, history.span().1))
        .or_else(|| newest_change(history, episodes))?;
    Some(failed_check_beside(met, episodes).unwrap_or(met))
}

/// Returns the outage of requests in which one job began to fail, unless the job's failure has
/// outlasted it by much. A job fails with the health check, and takes longer to prove its recovery.
fn failed_check_beside<'e, 'h>(
    met: &Episode<'_>,
    episodes: &'e [Episode<'h>],
) -> Option<&'e Episode<'h>> {
    if met.gap.is_none_or(|gap| gap.job.is_none()) {
        return None;
    }

    episodes.iter().rfind(|outage| {
        let has_failed_check = outage
            .gap
            .is_some_and(|gap| gap.has_fault() && gap.refusals.iter().any(|it| it.is_of_check()));
        has_failed_check
            && outage.distance(met.from, met.from) <= CHECK_DELAY
            && met.until <= outage.until.after(NEAR)
    })
}

/// Returns the episode in which the voter went missing, or the outage that its loss has caused.
fn loss_of_missing_voter<'e, 'h>(
    history: &History,
    episodes: &'e [Episode<'h>],
) -> Option<&'e Episode<'h>> {
    let (node, since) = history.absent.iter().max_by_key(|(_, since)| *since)?;
    if history.is_stopped() || history.span().1.since(*since) > JUST_NOW {
        return None;
    }

    let outages = episodes.iter().filter(|it| it.stops_group() && it.severity > Severity::Start);
    let mut later = outages.clone().filter(|it| since.since(it.until) <= PASSING);
    let caused = later.rfind(|it| {
        it.severity >= Severity::Fault && Verdict::of(history, it).causes[0].members.contains(node)
    });
    // The newest of its own may be a failed start, which says more than the stop before it.
    let own = episodes.iter().rfind(|it| {
        let is_named = it.recorded.as_ref().is_some_and(|fault| fault.members.contains(node));
        !it.is_over && (is_named || it.incidents.iter().any(|it| it.member() == Some(node)))
    });

    // A loss that began with a leader change has no episode of its own.
    let closest = outages.min_by_key(|it| it.distance(*since, *since));
    let change = closest.filter(|it| it.distance(*since, *since) <= NEAR);
    caused.or(own).or(change)
}

/// Returns the newest fault, or the outage from which that fault follows.
fn newest_fault<'e, 'h>(episodes: &'e [Episode<'h>], now: Moment) -> Option<&'e Episode<'h>> {
    let faults = episodes.iter().filter(|it| it.severity >= Severity::MemberFault);

    let mut fault = faults.clone().max_by_key(|it| recency(it, now))?;
    while let Some(outage) = faults.clone().rfind(|outage| follows_from(fault, outage)) {
        fault = outage;
    }
    Some(fault)
}

/// Returns the time by which a fault counts as newer than another: its end. One that never ends
/// would hide all later ones, so after a while its beginning counts.
fn recency(fault: &Episode<'_>, now: Moment) -> Moment {
    if !fault.is_over && now.since(fault.from) > JUST_NOW { fault.from } else { fault.until }
}

/// Whether `fault` came during `outage` or in the minute after it, is over, and is smaller. The
/// relation has no cycles, so the loop in `newest_fault` ends.
fn follows_from(fault: &Episode<'_>, outage: &Episode<'_>) -> bool {
    // The most that an outage may have cost includes the time in which its failed runs worked.
    let proven = outage.gap.map_or(outage.cost(), |gap| gap.downtime_min);
    let is_smaller = match (fault.stops_group(), outage.stops_group()) {
        (true, true) => fault.cost() * 2 < proven,
        (false, true) => !fault.is_outage() || proven >= OUTAGE_MIN,
        // A restart that ends one job's outage costs the other work a moment. A job's silence
        // proves no time without work, so its whole length counts.
        (_, false) => {
            fault.cost() < OUTAGE_MIN && outage.is_over && outage.cost() >= OUTAGE_MIN * 2
        }
    };
    is_smaller
        && fault.is_over
        && outage.from <= fault.until
        && fault.from <= outage.until.after(NEAR)
}

/// Returns a mere start only if there is nothing else. An outage counts as `NEAR` (a minute) newer,
/// so that a deploy's handover wins over the restarts of followers after it.
fn newest_change<'e, 'h>(
    history: &History,
    episodes: &'e [Episode<'h>],
) -> Option<&'e Episode<'h>> {
    // The state shows a single voter's last shutdown. The restart before it has a gap to tell of.
    let is_alone = history.members.voters(history.span().1).len() == 1;
    episodes.iter().max_by_key(|it| {
        let lead = if it.is_outage() { NEAR } else { Duration::ZERO };
        (it.severity > Severity::Start, is_alone && it.is_over, it.from.after(lead))
    })
}

/// Returns the faults other than `explained`. Of a member's repeated faults, only the first counts.
pub(crate) fn other_faults<'e, 'h>(
    episodes: &'e [Episode<'h>],
    explained: Option<&Episode<'_>>,
) -> Vec<&'e Episode<'h>> {
    let mut series = Vec::<Vec<&Episode<'_>>>::new();

    // By member: the position of its newest series, and when that ended.
    let mut newest = BTreeMap::<&Name, (usize, Moment)>::new();
    for episode in episodes.iter().filter(|it| it.severity >= Severity::MemberFault) {
        let Some(member) = episode.incidents.first().and_then(|incident| incident.member()) else {
            series.push(vec![episode]);
            continue;
        };

        match newest.get_mut(member) {
            Some((at, ended)) if episode.from.since(*ended) <= STREAK_WITHIN => {
                series[*at].push(episode);
                *ended = episode.until;
            }
            _ => {
                newest.insert(member, (series.len(), episode.until));
                series.push(vec![episode]);
            }
        }
    }

    if let Some(explained) = explained {
        series.retain(|series| !series.iter().any(|it| is_shown_with(it, explained)));
    }
    series.iter().map(|series| series[0]).collect()
}

/// Whether the report of `explained` shows `episode`. It includes the faults of members near it.
fn is_shown_with(episode: &Episode<'_>, explained: &Episode<'_>) -> bool {
    std::ptr::eq(episode, explained)
        || (!episode.is_outage() && explained.distance(episode.from, episode.from) <= NEAR)
}

/// Returns the episode that begins at `at`, or else the one in progress, or else the nearest.
pub(crate) fn nearest<'e, 'h>(episodes: &'e [Episode<'h>], at: Moment) -> Option<&'e Episode<'h>> {
    // Reports print times to the millisecond, and old ones to the second.
    let unit = if at.0.is_multiple_of(1_000_000_000) { 1_000_000_000 } else { 1_000_000 };

    // An outage comes first, so that a member that is down for good does not hide it.
    episodes.iter().min_by_key(|it| {
        let begins_then = it.from.0 / unit == at.0 / unit;
        (!begins_then, it.distance(at, at), !it.is_outage(), Reverse(it.from))
    })
}
