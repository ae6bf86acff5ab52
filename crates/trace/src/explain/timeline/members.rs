//! Tracks each member's processes, stalls and drains, the voters, and the election timeout.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::codes::{Problem, Reason};
use super::contact::tolerated_refusals;
use super::process::{Process, SILENCE_MAX};
use super::range_index::RangeIndex;
use super::thinned::ThinnedLoop;
use crate::event::Event;
use crate::moment::Moment;
use crate::{Fact, LogId, Name, Role, SignOfLife, legacy};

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
            members.add_to_process(event);
            members.apply(event);
            members.thinned.extend(ThinnedLoop::of(event));
        }
        members.thinned_index =
            RangeIndex::of(members.thinned.iter().map(|it| (it.from, it.until)));
        members.named.extend(members.processes.keys().cloned());
        // Both passes need each process's last record, and the second needs the first's result.
        events.iter().for_each(|event| members.apply_contact(event));
        members.apply_refusals(events);
        members.processes.values_mut().for_each(|processes| mark_missing_restarts(processes));
        members
    }

    /// Marks a process as incomplete if a peer heard it well after its last record.
    fn apply_contact(&mut self, event: &Event) {
        let mut heard = |peer: &Name, at: Moment, within: Duration| {
            if let Some(process) = self.process_mut(peer, at) {
                process.is_incomplete |= process.is_overdue(at.before(within));
                process.heard_at = process.heard_at.max(at.before(within));
            }
        };
        match &event.record.fact {
            Fact::PeerLost { peer, silent_for: Some(silent), .. } => {
                heard(peer, event.at.before(*silent), Duration::ZERO);
            }
            Fact::Alive(sign) => {
                let peers = sign.peers.iter().filter(|peer| peer.round_trip.is_some());
                let peers = peers.filter(|peer| peer.in_contact == Some(true));
                peers.for_each(|peer| heard(&peer.node, event.at, sign.election_timeout));
            }
            _ => {}
        }
    }

    fn process_mut(&mut self, node: &Name, at: Moment) -> Option<&mut Process> {
        let processes = self.processes.get_mut(node)?;
        let begun = processes.partition_point(|process| process.first <= at);
        // A process whose start is not in the evidence may have run long before its first record.
        processes[..begun.max(1)].last_mut().filter(|process| begun > 0 || !process.has_start)
    }

    /// Sets each process's `refused_at`: the first refused connection after its last record, which
    /// shows that it exited. A caller that was also refused shortly before, while the process ran,
    /// does not count: that points to a wrong address or a firewall.
    fn apply_refusals(&mut self, events: &[Event]) {
        let mut refused_while_up: BTreeMap<(&Name, &Name), Moment> = BTreeMap::new();
        let tolerated = tolerated_refusals(events);
        for (_, event) in events.iter().enumerate().filter(|(at, _)| !tolerated.contains(at)) {
            let (by, at, timeout) = (event.node(), event.at, self.timeout(event.at));
            event.record.fact.misses(|peer, cause| {
                if cause != Problem::Refused {
                    return;
                }
                let Some(process) = self.process_mut(peer, at) else {
                    return;
                };

                // A sign of life repeats the outcome of an earlier attempt.
                let is_new = !matches!(event.record.fact, Fact::Alive(_)) || process.is_overdue(at);
                let was_refused = refused_while_up
                    .get(&(by, peer))
                    .filter(|when| **when >= process.first || !process.has_start);
                if at.after(CLOCK_ERROR) < process.last {
                    // The process still ran. Just after its start, its port may not be open yet.
                    let listens = !process.has_start || at > process.first.after(2 * timeout);
                    refused_while_up.extend(listens.then_some(((by, peer), at)));
                } else if is_new
                    && !process.is_incomplete
                    && was_refused.is_none_or(|when| process.last.since(*when) > SILENCE_MAX)
                {
                    process.refused_at.get_or_insert(at);
                }
            });
        }
    }

    /// Adds the event to the process that recorded it, which may be a new one.
    fn add_to_process(&mut self, event: &Event) {
        let (who, fact, at) = (&event.record.who, &event.record.fact, event.at);
        let processes = self.processes.entry(who.node.clone()).or_default();
        let is_start = matches!(fact, Fact::Started { .. });
        let is_same = |process: &Process| match process.start.zip(who.start) {
            Some((one, other)) => one == other,
            None => legacy::is_same_process(
                who,
                process.incarnation,
                is_start && process.began_before(at),
            ),
        };

        // Two processes overlap if a data directory was copied.
        let recent = processes.len().saturating_sub(2);
        let known = processes[recent..].iter().rposition(is_same).map(|at| recent + at);
        let place = known.unwrap_or_else(|| {
            // On an intact disk, every start raises the incarnation.
            let has_lost_disk = processes.last().is_some_and(|l| l.incarnation >= who.incarnation);
            if let Some(former) = processes.last_mut() {
                former.is_incomplete |= ThinnedLoop::of(event).is_some_and(|it| it.has_restarts);
            }
            processes.push(Process { has_lost_disk, ..Process::new(event) });
            processes.len() - 1
        });
        processes[place].apply(event);
    }

    fn apply(&mut self, event: &Event) {
        let (me, at) = (event.node(), event.at);
        match &event.record.fact {
            Fact::WorkStarted => change(self.idle.entry(me.clone()).or_default(), at, false),
            Fact::Alive(sign) => self.apply_sign_of_life(me, at, sign),
            Fact::WillingnessChanged { willingness, why } => {
                let is_idle = Reason::of(willingness) == Reason::Idle;
                self.idle.entry(me.clone()).or_default().push((at, is_idle));
                self.apply_standby(me, at, legacy::willingness_reason(willingness, why.as_ref()));
            }
            Fact::Paused { lag } => {
                let stall = Stall { from: at.before(*lag), until: at, lag: *lag, is_exact: true };
                let stalls = self.stalls.entry(me.clone()).or_default();
                // The sign of life that reports this stall may have come first.
                stalls.pop_if(|last| !last.is_exact && at.since(last.until) <= CLOCK_ERROR);
                stalls.push(stall);
            }
            // Each member records each change, and one that returns records old ones late.
            Fact::MembersChanged { voters, entry, .. }
                if entry.is_none() || *entry > self.entry =>
            {
                self.entry = *entry;
                change(&mut self.voters, at, voters.iter().cloned().collect());
            }
            Fact::ElectionStarted { timeout: Some(timeout), .. } => {
                change(&mut self.timeouts, at, timeout.min);
            }
            // Until a timeout is recorded, use the time for which a started node may not vote.
            Fact::Started { quarantine, .. } if self.timeouts.is_empty() => {
                self.timeouts.extend((!quarantine.is_zero()).then_some((at, *quarantine)));
            }
            Fact::VoteRequested { voter: other, .. }
            | Fact::VoteCast { candidate: other, .. }
            | Fact::LeaderKnown { leader: other, .. }
            | Fact::LeaderLost { leader: other, .. } => drop(self.named.insert(other.clone())),
            _ => {}
        }
    }

    fn apply_standby(&mut self, me: &Name, at: Moment, reason: &Name) {
        let standby = match Reason::of(reason) {
            Reason::Drained => Some(Standby::Drained),
            Reason::Witness => Some(Standby::Witness),
            _ => None,
        };
        change(self.standby.entry(me.clone()).or_default(), at, standby);
    }

    fn apply_sign_of_life(&mut self, me: &Name, at: Moment, sign: &SignOfLife) {
        self.has_custom_transport |= sign.has_custom_transport;
        sign.idle.iter().for_each(|idle| self.apply_standby(me, at, idle));
        change(&mut self.timeouts, at, sign.election_timeout);
        if sign.role == Role::Leader || (self.voters.is_empty() && !sign.peers.is_empty()) {
            let others = sign.peers.iter().filter(|peer| peer.votes).map(|peer| &peer.node);
            change(&mut self.voters, at, others.chain([me]).cloned().collect());
        }

        // A sign of life does not say when in its interval the stall was.
        if sign.stall >= sign.election_timeout / 2 {
            let stalls = self.stalls.entry(me.clone()).or_default();
            let from = at.before(sign.interval + sign.stall);
            if stalls.last().is_none_or(|last| !last.is_exact || last.until < from) {
                stalls.push(Stall { from, until: at, lag: sign.stall, is_exact: false });
            }
        }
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
        let changes = self.standby.get(node)?;
        changes[..changes.partition_point(|(since, _)| *since <= at)].last()?.1
    }

    pub(crate) fn drained_voters(&self, at: Moment) -> Vec<&Name> {
        let is_drained = |node: &&Name| self.standby(node, at) == Some(Standby::Drained);
        self.voters(at).iter().filter(is_drained).collect()
    }

    /// Returns since when no application had asked for leadership on `node`, if none did at `at`.
    pub(crate) fn idle_since(&self, node: &Name, at: Moment) -> Option<Moment> {
        let changes = self.idle.get(node)?;
        let (since, is_idle) =
            changes[..changes.partition_point(|(since, _)| *since <= at)].last()?;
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
        for ((_, old), (at, new)) in self.voters.iter().zip(self.voters.iter().skip(1)) {
            found.extend(new.difference(old).map(|node| (*at, node.clone(), Maintenance::Added)));
            found.extend(old.difference(new).map(|node| (*at, node.clone(), Maintenance::Removed)));
        }

        for (node, changes) in &self.standby {
            for ((_, old), (at, new)) in changes.iter().zip(changes.iter().skip(1)) {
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

/// Appends `value` if it differs from the last.
fn change<T: PartialEq>(values: &mut Vec<(Moment, T)>, at: Moment, value: T) {
    if values.last().is_none_or(|(_, last)| *last != value) {
        values.push((at, value));
    }
}

/// Returns the value at `at`, or the first value if `at` precedes all changes.
fn in_force<T>(values: &[(Moment, T)], at: Moment) -> Option<&T> {
    let later = values.partition_point(|(since, _)| *since <= at);
    values.get(later.saturating_sub(1)).map(|(_, value)| value)
}

fn times_within<T>(
    values: &[(Moment, T)],
    from: Moment,
    until: Moment,
) -> impl Iterator<Item = Moment> {
    let later = &values[values.partition_point(|(since, _)| *since <= from)..];
    later.iter().map(|(since, _)| *since).take_while(move |since| *since < until)
}

/// Marks a process as incomplete if neither its end nor the next start is recorded. The records of
/// that time are missing, so the restart may have been clean and quick.
fn mark_missing_restarts(processes: &mut [Process]) {
    for at in 1..processes.len() {
        let (has_start, first) = (processes[at].has_start, processes[at].first);
        let former = &mut processes[at - 1];
        former.is_incomplete |= !has_start && !former.has_exited() && former.is_overdue(first);
    }
}
