//! Tracks each member's processes, stalls and drains, the voters, and the election timeout.

mod contact;
mod reading;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::process::Process;
use super::range_index::RangeIndex;
use super::thinned::ThinnedLoop;
use crate::event::Event;
use crate::moment::Moment;
use crate::{LogId, Name};

/// The smallest election timeout, where the evidence shows none.
pub(crate) const TIMEOUT_DEFAULT: Duration = Duration::from_millis(150);
/// The error that may remain between two corrected clocks.
pub(crate) const CLOCK_ERROR: Duration = Duration::from_millis(50);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Stall {
    /// The bounds of the stall, which may be shorter.
    pub(crate) from: Moment,
    pub(crate) until: Moment,
    /// How late its timers fired.
    pub(crate) lag: Duration,
    /// Whether it has its own record. A shorter one shows only in a status report (sign of life).
    pub(crate) is_exact: bool,
}

/// The reason why a member votes, but runs no work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standby {
    Drained,
    Witness,
}

/// An operator's change to a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Maintenance {
    Added,
    Drained,
    Removed,
    Undrained,
}

/// Each member's processes and stalls. A `Vec<(Moment, _)>` lists a value's changes in time order.
#[derive(Debug, Default)]
pub(crate) struct Members {
    processes: BTreeMap<Name, Vec<Process>>,
    stalls: BTreeMap<Name, Vec<Stall>>,
    voters: Vec<(Moment, BTreeSet<Name>)>,
    /// The log entry of the newest membership seen.
    entry: Option<LogId>,
    /// The nodes that have records, or that others name in an election.
    named: BTreeSet<Name>,
    timeouts: Vec<(Moment, Duration)>,

    standby: BTreeMap<Name, Vec<(Moment, Option<Standby>)>>,
    /// Whether no application asked for leadership on each member.
    idle: BTreeMap<Name, Vec<(Moment, bool)>>,
    /// The ranges in which a journal has omitted the middle of a long repetition.
    pub(crate) thinned: Vec<ThinnedLoop>,
    thinned_index: RangeIndex,
    pub(crate) has_custom_transport: bool,
}

impl Members {
    pub(crate) fn of(events: &[Event]) -> Members {
        let mut members = Members::default();
        for event in events.iter().filter(|event| event.has_process()) {
            members.add(event);
        }
        members.thinned_index =
            RangeIndex::of(members.thinned.iter().map(|it| (it.from, it.until)));
        members.named.extend(members.processes.keys().cloned());

        // This needs each process's last record, and so a pass of its own.
        members.apply_views_of_peers(events);
        members
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Name> {
        self.processes.keys()
    }

    pub(crate) fn processes(&self, node: &Name) -> &[Process] {
        self.processes.get(node).map_or(&[], Vec::as_slice)
    }

    /// The newest process of a member that had begun by then, and the one after it.
    pub(crate) fn process_at(
        &self,
        node: &Name,
        at: Moment,
    ) -> (Option<&Process>, Option<&Process>) {
        let processes = self.processes(node);
        let (before, after) =
            processes.split_at(processes.partition_point(|process| process.first <= at));
        (before.last(), after.first())
    }

    pub(crate) fn process(&self, node: &Name, at: Moment) -> Option<&Process> {
        self.process_at(node, at).0
    }

    /// Returns the process that recorded `event`. Two overlap if a data directory was copied.
    pub(crate) fn process_of(&self, event: &Event) -> Option<&Process> {
        let (who, at) = (&event.record.who, event.at);
        let is_author = |it: &&Process| at <= it.last && it.incarnation == who.incarnation;
        self.former(&who.node, at).filter(is_author).or_else(|| self.process(&who.node, at))
    }

    /// Returns the process before the one that ran at `at`.
    pub(crate) fn former(&self, node: &Name, at: Moment) -> Option<&Process> {
        let processes = self.processes(node);
        processes.get(processes.partition_point(|process| process.first <= at).checked_sub(2)?)
    }

    /// Returns the member's stalls that overlap a time range.
    pub(crate) fn stalls(&self, node: &Name, from: Moment, until: Moment) -> &[Stall] {
        let stalls = self.stalls.get(node).map_or(&[][..], Vec::as_slice);
        let stalls = &stalls[stalls.partition_point(|stall| stall.until < from)..];
        &stalls[..stalls.iter().take_while(|stall| stall.from <= until).count()]
    }

    /// Returns the first exactly recorded stall of `node` in the time `within` before `at`.
    pub(crate) fn stall_before(&self, node: &Name, at: Moment, within: Duration) -> Option<&Stall> {
        self.stalls(node, at.before(within), at).iter().find(|stall| stall.is_exact)
    }

    /// Returns the voters at `at`, or all known nodes if no membership is recorded.
    pub(crate) fn voters(&self, at: Moment) -> &BTreeSet<Name> {
        in_force(&self.voters, at).unwrap_or(&self.named)
    }

    pub(crate) fn standby(&self, node: &Name, at: Moment) -> Option<Standby> {
        let (_, standby) = last_change(self.standby.get(node)?, at)?;
        *standby
    }

    pub(crate) fn drained_voters(&self, at: Moment) -> Vec<&Name> {
        let voters = self.voters(at).iter();
        voters.filter(|node| self.standby(node, at) == Some(Standby::Drained)).collect()
    }

    /// Returns since when no application had asked for leadership on `node`, if none did at `at`.
    pub(crate) fn idle_since(&self, node: &Name, at: Moment) -> Option<Moment> {
        let (since, is_idle) = last_change(self.idle.get(node)?, at)?;
        // A new process records its own state.
        let is_current = self.process(node, at).is_some_and(|process| process.first <= *since);
        (*is_idle && is_current).then_some(*since)
    }

    /// Whether an application had ever asked for leadership on `node` before `at`.
    pub(crate) fn had_application(&self, node: &Name, at: Moment) -> bool {
        self.idle.get(node).into_iter().flatten().any(|(since, is_idle)| *since < at && !is_idle)
    }

    /// Returns the times in a range at which `node` became able to run the work, or unable.
    pub(crate) fn readiness_changes(
        &self,
        node: &Name,
        from: Moment,
        until: Moment,
    ) -> Vec<Moment> {
        let idle = self.idle.get(node).map(|changes| times_within(changes, from, until));
        let standby = self.standby.get(node).map(|changes| times_within(changes, from, until));
        idle.into_iter().flatten().chain(standby.into_iter().flatten()).collect()
    }

    /// Whether a journal has omitted elections in this time range.
    pub(crate) fn hides_elections(&self, from: Moment, until: Moment) -> bool {
        self.thinned_during(from, until).any(|it| it.has_elections)
    }

    /// Whether a journal has omitted failures in this time range.
    pub(crate) fn hides_failures(&self, from: Moment, until: Moment) -> bool {
        self.thinned_during(from, until).any(|it| it.failures > 0)
    }

    fn thinned_during(&self, from: Moment, until: Moment) -> impl Iterator<Item = &ThinnedLoop> {
        let near = self.thinned_index.meeting(from, until).into_iter().map(|at| &self.thinned[at]);
        near.filter(move |it| it.overlaps(from, until))
    }

    /// Returns the voter changes, drains and undrains in a time range.
    pub(crate) fn maintenance(
        &self,
        from: Moment,
        until: Moment,
    ) -> Vec<(Moment, Name, Maintenance)> {
        let mut found = Vec::new();
        for [(_, old), (at, new)] in self.voters.array_windows() {
            found.extend(new.difference(old).map(|node| (*at, node.clone(), Maintenance::Added)));
            found.extend(old.difference(new).map(|node| (*at, node.clone(), Maintenance::Removed)));
        }

        for (node, changes) in &self.standby {
            for [(_, old), (at, new)] in changes.array_windows() {
                // A process that starts reports the drain that it has stored.
                if self.process(node, *at).is_some_and(|it| at.since(it.first).as_secs() < 1) {
                    continue;
                }
                if *new == Some(Standby::Drained) {
                    found.push((*at, node.clone(), Maintenance::Drained));
                } else if *old == Some(Standby::Drained) {
                    found.push((*at, node.clone(), Maintenance::Undrained));
                }
            }
        }

        found.retain(|(at, ..)| (from..=until).contains(at));
        found.sort();
        found
    }

    /// Whether losing this many voters leaves no quorum.
    pub(crate) fn blocks_quorum(&self, members: usize, at: Moment) -> bool {
        members * 2 >= self.voters(at).len()
    }

    /// Returns the smallest election timeout in force at `at`.
    pub(crate) fn timeout(&self, at: Moment) -> Duration {
        in_force(&self.timeouts, at).copied().unwrap_or(TIMEOUT_DEFAULT)
    }

    /// The longest interval between signs of life; `None` in a recording without them.
    pub(crate) fn interval(&self) -> Option<Duration> {
        self.processes.values().filter_map(|processes| processes.last()?.interval).max()
    }
}

/// Returns the last change up to `at`, with its time.
fn last_change<T>(values: &[(Moment, T)], at: Moment) -> Option<&(Moment, T)> {
    values[..values.partition_point(|(since, _)| *since <= at)].last()
}

/// Returns the value at `at`, or the first value if `at` precedes all changes.
fn in_force<T>(values: &[(Moment, T)], at: Moment) -> Option<&T> {
    last_change(values, at).or(values.first()).map(|(_, value)| value)
}

fn times_within<T>(
    values: &[(Moment, T)],
    from: Moment,
    until: Moment,
) -> impl Iterator<Item = Moment> {
    let later = &values[values.partition_point(|(since, _)| *since <= from)..];
    later.iter().map(|(since, _)| *since).take_while(move |since| *since < until)
}
