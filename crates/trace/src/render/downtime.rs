//! Prepares the times without work for display, and assigns each election to the one it lies in.

use std::cmp::Reverse;
use std::time::Duration;

use super::election::Election;
use super::review::Reviewed;
use crate::OrderBy;
use crate::explain::{
    Cause, Era, Gap, History, Moment, Reviewer, Status, Work, named_jobs, spoken,
};
use crate::time::Band;

/// An election accounts for a gap that extends at most this far beyond it and the former lease.
const ELECTION_MARGIN: Duration = Duration::from_secs(1);
/// The most downtimes that are diagnosed.
const REVIEWS_MAX: usize = 50;
/// The most downtimes without an election that are listed. Short work in a loop has one per run.
const LISTED_MAX: usize = 1_000;

/// A time without work. A run of failures is one downtime.
#[derive(Debug)]
pub(super) struct Downtime {
    pub(super) time: Band,
    /// The upper bound of the time without work.
    pub(super) lasted: Duration,
    /// The length with its bound, such as `up to 2.64 s`.
    pub(super) figure: String,
    /// Set if only some jobs failed: `job a`, or `jobs a and b`.
    pub(super) jobs: Option<String>,
    /// What the whole group lacked, such as `no work`.
    lack: &'static str,
    pub(super) failures: usize,
    pub(super) leader_changes: usize,
    /// Whether no work is recorded before it, as at a first start.
    pub(super) is_first: bool,
    /// Whether it lasts until the end of the evidence.
    pub(super) is_open: bool,
    /// False if one election accounts for it, and so stands for it in lists.
    pub(super) has_own_row: bool,
    pub(super) is_diagnosed: bool,
    /// The diagnosis, if it found a cause.
    pub(super) review: Option<Reviewed>,
}

/// Whether any work is recorded. A group may only elect a leader, as a simulated one does.
pub(super) fn has_work(history: &History) -> bool {
    history.work.iter().any(|stretch| matches!(stretch.work, Work::Running | Work::Unproven))
        || history.gaps.iter().any(|gap| !gap.failures.is_empty())
}

/// Returns the downtimes in order, and sets `downtime` in the elections that they contain.
pub(super) fn downtimes(history: &History, elections: &mut [Election]) -> Vec<Downtime> {
    let mut contained: Vec<Vec<&mut Election>> = history.gaps.iter().map(|_| Vec::new()).collect();
    for election in elections {
        if let Some(at) = containing_gap(&history.gaps, election) {
            contained[at].push(election);
        }
    }

    let has_work = has_work(history);
    let mut downtimes = Vec::new();
    for (gap, elections) in history.gaps.iter().zip(contained) {
        let changes: Vec<&Election> =
            elections.iter().map(|one| &**one).filter(|one| one.outage.is_some()).collect();

        // A group that never runs work has one long gap. Omit it, or all of its elections would be
        // listed as one downtime.
        let is_shown = if changes.is_empty() { !is_shutdown(history, gap) } else { has_work };
        if !is_shown {
            continue;
        }

        let downtime = Downtime::of(gap, &changes);
        for election in elections {
            if downtime.has_own_row || election.outage.is_some() {
                election.downtime = Some(downtime.time);
            }
        }
        downtimes.push(downtime);
    }

    downtimes.extend(history.job_outages().map(|gap| Downtime::of(gap, &[])));
    downtimes.order_by_key(|downtime| downtime.time.from);
    downtimes
}

/// Diagnoses the most important downtimes, and drops the least. Returns how many it dropped.
pub(super) fn diagnose(reviewer: &Reviewer<'_>, downtimes: &mut Vec<Downtime>) -> usize {
    downtimes.order_by_key(Downtime::rank);
    for downtime in downtimes.iter_mut().filter(|one| one.has_own_row).take(REVIEWS_MAX) {
        downtime.is_diagnosed = true;

        // A review is that of the nearest incident, which need not be this gap.
        let review = reviewer.at(Moment(downtime.time.from));
        let gap = review.gap.as_ref().filter(|gap| gap.from.0 == downtime.time.from);
        downtime.review = gap.map(|gap| Reviewed::of(&review, &gap.length()));
    }

    // The list is still in the order of rank, so the least important are dropped.
    let mut without_election = 0;
    downtimes.retain(|downtime| {
        without_election += usize::from(downtime.leader_changes == 0);
        downtime.leader_changes > 0 || without_election <= LISTED_MAX
    });
    downtimes.order_by_key(|downtime| downtime.time.from);
    without_election.saturating_sub(LISTED_MAX)
}

/// Returns when the work first began, if the evidence opens with a cold start that had no fault.
pub(super) fn first_start_end(history: &History, reviewer: &Reviewer<'_>) -> Option<Moment> {
    let gap = history.gaps.first()?;
    let is_first_and_over = gap.before.is_none() && gap.after.is_some();
    if !is_first_and_over || gap.has_fault() {
        return None;
    }

    // A review is that of the nearest incident, which need not be this gap.
    let review = reviewer.at(gap.from);
    let is_of_gap = review.gap?.from == gap.from;
    let is_cold_start = review.explanation?.cause.cause == Cause::ColdStart;
    (is_of_gap && is_cold_start).then_some(gap.until)
}

impl Downtime {
    fn of(gap: &Gap, changes: &[&Election]) -> Downtime {
        Downtime {
            time: Band::new(gap.from.0, gap.until.0),
            lasted: gap.downtime_max,
            figure: figure(gap),
            jobs: named_jobs(gap.jobs()),
            lack: gap.lack(),
            failures: gap.failures.len(),
            leader_changes: changes.len(),
            is_first: gap.before.is_none(),
            is_open: gap.after.is_none(),
            has_own_row: !matches!(changes, [only] if accounts_for(only, gap)),
            is_diagnosed: false,
            review: None,
        }
    }

    /// Sorts an ongoing downtime first, and then the longest.
    pub(super) fn rank(&self) -> Reverse<(bool, Duration)> {
        Reverse((self.is_open, self.lasted))
    }

    pub(super) fn label(&self) -> String {
        match &self.jobs {
            Some(jobs) => format!("no success of {jobs} for {}", self.figure),
            None => format!("{} for {}", self.lack, self.figure),
        }
    }
}

/// Formats the gap's length. It is only a lower bound if its start or end is not recorded, or if
/// the work may have waited for an unknown time before it failed.
fn figure(gap: &Gap) -> String {
    let least = spoken(gap.downtime_min);
    let most = spoken(gap.downtime_max);
    let suffix = match gap.after {
        None => " so far",
        // Work ran between the failures.
        Some(_) if gap.downtime_max < gap.until.since(gap.from) => " in total",
        Some(_) => "",
    };

    if gap.recorded_downtime().is_none() || gap.follows_unknown_wait() {
        format!("at least {least}{suffix}")
    } else if least == most {
        format!("{most}{suffix}")
    } else {
        format!("up to {most}{suffix}")
    }
}

/// Returns the index of the gap that a leader change overlaps, or in which another incident begins.
fn containing_gap(gaps: &[Gap], election: &Election) -> Option<usize> {
    let start = Band::new(election.time.from, election.time.from);
    let time = election.leaderless().unwrap_or(start);
    let last = gaps.partition_point(|gap| gap.from.0 <= time.to).checked_sub(1)?;
    (gaps[last].until.0 >= time.from).then_some(last)
}

/// Whether the election, with the wait for former leases, explains the whole gap.
fn accounts_for(election: &Election, gap: &Gap) -> bool {
    let time = election.whole();
    let may_work = election.won.as_ref().and_then(|era| era.exclusive).unwrap_or(Moment(time.to));
    gap.failures.is_empty()
        && Moment(time.from).since(gap.from) <= ELECTION_MARGIN
        && gap.until.since(may_work) <= ELECTION_MARGIN
}

/// Whether the gap is the final, orderly shutdown of the whole group, which is no outage.
fn is_shutdown(history: &History, gap: &Gap) -> bool {
    let last_led = history.eras().last().map_or(gap.from, Era::led_until);
    gap.after.is_none()
        && gap.failures.is_empty()
        && last_led.since(gap.from) <= ELECTION_MARGIN
        && history.health().status == Status::Stopped
}
