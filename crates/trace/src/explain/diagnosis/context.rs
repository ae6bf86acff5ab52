//! The events and contact failures around one incident, from which it is diagnosed.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use std::time::Duration;

use super::cause::Cause;
use super::fault::Fault;
use super::link::Link;
use super::sign::Sign;
use crate::explain::timeline::{
    CLOCK_ERROR, ElectionOutcome, Era, Event, History, Incident, IncidentKind, Members, Moment,
    Problem, Process, Trigger,
};
use crate::{Fact, Name};

/// Records of an incident may come this long after its end.
const MARGIN: Duration = Duration::from_millis(100);
/// The cause of a member's incident shows within this time.
const MEMBER_FAULT_WINDOW: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct IncidentContext<'h> {
    pub(crate) history: &'h History,
    pub(crate) members: &'h Members,
    pub(crate) incident: &'h Incident,
    /// The leaderships before and after the incident, if it is a leader change.
    pub(crate) before: Option<&'h Era>,
    pub(crate) after: Option<&'h Era>,
    /// When the fault began: a leader steps down some time after that.
    pub(crate) from: Moment,
    pub(crate) until: Moment,
    pub(crate) events: &'h [Event],
    /// The smallest election timeout.
    pub(crate) timeout: Duration,
    /// In time order, and extending past `until`: a new leader takes time to notice lost peers.
    pub(crate) misses: Vec<ContactFailure<'h>>,
}

/// A miss: the member `by` did not reach or hear `peer`.
#[derive(Debug, Clone)]
pub(crate) struct ContactFailure<'h> {
    pub(crate) by: &'h Name,
    pub(crate) peer: &'h Name,
    pub(crate) at: Moment,
    pub(crate) cause: Problem,
}

/// An alarm, a condition or a call error that the member `by` reported.
pub(super) struct ReportedProblem<'h> {
    pub(super) by: &'h Name,
    pub(super) problem: Problem,
    pub(super) peer: Option<&'h Name>,
}

impl<'h> ContactFailure<'h> {
    pub(super) fn link(&self) -> Link<'h> {
        Link::between(self.by, self.peer)
    }
}

impl<'h> IncidentContext<'h> {
    pub(crate) fn new(history: &'h History, incident: &'h Incident) -> IncidentContext<'h> {
        let members = &history.members;
        let timeout = members.timeout(incident.from);

        let mut before = None;
        let mut after = None;
        let mut until = incident.end().min(history.span().1);
        if let IncidentKind::Change { before: ended, after: next } = incident.kind {
            before = ended.map(|at| &history.eras()[at]);
            after = next.map(|at| &history.eras()[at]);
        } else {
            until = until.min(incident.from.after(MEMBER_FAULT_WINDOW));
        }

        let from = match before.and_then(first_sign_of_end) {
            Some(at) => at.clamp(incident.from.before(2 * timeout), incident.from),
            None => incident.from,
        };

        let mut context = IncidentContext {
            history,
            members,
            incident,
            before,
            after,
            from,
            until,
            events: history.during(from, until.after(MARGIN)),
            timeout,
            misses: Vec::new(),
        };
        context.misses = context.find_misses();
        context
    }

    fn find_misses(&self) -> Vec<ContactFailure<'h>> {
        let mut misses = Vec::new();
        for event in self.history.during(self.from, self.until.after(2 * self.timeout)) {
            if event.at > self.until && is_of_other_time(event, self.incident) {
                continue;
            }
            event.record.fact.misses(|peer, cause| {
                misses.push(ContactFailure { by: event.node(), peer, at: event.at, cause });
            });
        }

        misses.retain(|miss| !self.is_due_to_own_stall(miss) && !self.is_due_to_later_exit(miss));
        misses
    }

    /// A member that stalls misses replies and heartbeats. That does not get its connection
    /// refused.
    fn is_due_to_own_stall(&self, miss: &ContactFailure<'_>) -> bool {
        miss.cause != Problem::Refused
            && self.members.stall_before(miss.by, miss.at, self.timeout).is_some()
    }

    /// Whether the peer had exited, but only after the incident, as in a rolling restart.
    fn is_due_to_later_exit(&self, miss: &ContactFailure<'_>) -> bool {
        self.members.process(miss.peer, self.until).is_some_and(|process| {
            process.has_exited()
                && process.last > self.until.after(CLOCK_ERROR)
                && process.last <= miss.at.after(CLOCK_ERROR)
        })
    }

    pub(crate) fn is_change(&self) -> bool {
        self.incident.is_change()
    }

    /// Returns a fault of the members `about` that began at `self.from`.
    pub(crate) fn finding(&self, cause: Cause, about: &[&Name], sign: Sign) -> Fault {
        Fault::new(cause, about, self.from, sign)
    }

    pub(crate) fn voters(&self) -> &'h BTreeSet<Name> {
        self.members.voters(self.from)
    }

    pub(crate) fn failures_to_reach(
        &self,
        peer: &Name,
    ) -> impl Iterator<Item = &ContactFailure<'h>> {
        self.misses.iter().filter(move |miss| miss.peer == peer)
    }

    pub(super) fn was_missed(&self, node: &Name) -> bool {
        self.failures_to_reach(node).next().is_some()
    }

    pub(super) fn refused_connections(
        &self,
        peer: &Name,
    ) -> impl Iterator<Item = &ContactFailure<'h>> {
        self.failures_to_reach(peer).filter(|miss| miss.cause == Problem::Refused)
    }

    /// Whether peers were refused connections to `node` after its last record, if it has any.
    pub(crate) fn is_refusing(&self, node: &Name) -> bool {
        let mut refused = self.refused_connections(node);
        match self.process(node) {
            Some(process) => process.refused_at.is_some_and(|at| refused.any(|miss| miss.at >= at)),
            None => refused.next().is_some(),
        }
    }

    /// Whether the process of any voter has ever heard from `node`.
    pub(crate) fn was_reached(&self, node: &Name) -> bool {
        let mut processes = self.voters().iter().filter_map(|voter| self.process(voter));
        processes.any(|process| process.reached.contains(node))
    }

    /// Returns the process that ran when the incident began, or else the first one in it.
    pub(super) fn process(&self, node: &Name) -> Option<&'h Process> {
        self.process_and_next(node).map(|(process, _)| process)
    }

    pub(super) fn process_and_next(
        &self,
        node: &Name,
    ) -> Option<(&'h Process, Option<&'h Process>)> {
        let processes = self.members.processes(node);
        let at = processes.partition_point(|process| process.first < self.from).saturating_sub(1);
        let process = processes.get(at)?;
        if process.first > self.until.after(self.timeout) {
            return None;
        }
        Some((process, processes.get(at + 1)))
    }

    /// Whether the followers saw a resignation or transfer, which rules out a crash.
    pub(crate) fn has_resigned(&self) -> bool {
        // Later terms are ignored: a successor that is a witness resigns at once.
        let last_term = self.before.map_or(u64::MAX, |era| era.term);
        self.events.iter().any(|event| match &event.record.fact {
            Fact::LeaderLost { cause, term, .. } => {
                *term <= last_term && Trigger::of(cause) == Trigger::Resigned
            }
            Fact::ElectionStarted { previous: Some((_, term)), .. } if *term > last_term => false,
            Fact::ElectionStarted { trigger, .. } => {
                matches!(Trigger::of(trigger), Trigger::Transfer | Trigger::LeaderResigned)
            }
            _ => false,
        })
    }

    /// Returns each alarm and condition that is reported in the incident.
    pub(super) fn alarms(&self) -> impl Iterator<Item = ReportedProblem<'h>> {
        self.events.iter().flat_map(alarms_in)
    }

    pub(super) fn has_alarm(&self, problem: &Problem) -> bool {
        self.alarms().any(|alarm| alarm.problem == *problem)
    }

    /// Whether `node` led before the incident, and recorded no step-down.
    pub(crate) fn is_lost_leader(&self, node: &Name) -> bool {
        self.before.is_some_and(|era| era.leader == *node && era.end.is_none())
    }

    /// Half of the shortest round trip, if at least two links were measured.
    pub(crate) fn min_latency(&self) -> Option<Duration> {
        let mut sent = BTreeMap::new();
        let mut took: BTreeMap<(&Name, &Name), Duration> = BTreeMap::new();
        for event in self.events {
            event.round_trips(&mut sent, |peer, round_trip| {
                if self.has_met_stall(event, peer, round_trip) {
                    return;
                }
                let known = took.entry((event.node(), peer)).or_insert(round_trip / 2);
                *known = (round_trip / 2).min(*known);
            });
        }
        if took.len() < 2 {
            return None;
        }
        took.into_values().min()
    }

    /// Whether a stall at either end explains a round trip that `event` completes or reports.
    fn has_met_stall(&self, event: &Event, peer: &Name, round_trip: Duration) -> bool {
        // A sign of life (a periodic status report) has the round trips of its whole interval.
        let age = match &event.record.fact {
            Fact::Alive(sign) => sign.interval + round_trip,
            _ => round_trip,
        };
        let ends = [event.node(), peer].into_iter();
        let mut stalls =
            ends.flat_map(|node| self.members.stalls(node, event.at.before(age), event.at));
        stalls.any(|stall| stall.is_exact && stall.lag >= round_trip / 2)
    }

    /// Returns each member's longest disk write, if it took a third of an election timeout or more.
    pub(crate) fn slow_writes(&self) -> BTreeMap<&'h Name, Duration> {
        let mut slow: BTreeMap<&Name, Duration> = BTreeMap::new();
        for event in self.events {
            let took = match &event.record.fact {
                Fact::PersistEnded { took, error: None, .. } => *took,
                Fact::PersistStalled { outstanding } => *outstanding,
                _ => continue,
            };
            if took >= self.timeout / 3 {
                let longest = slow.entry(event.node()).or_default();
                *longest = took.max(*longest);
            }
        }
        slow
    }

    /// Counts the failed elections by their outcome.
    pub(crate) fn failures(&self) -> BTreeMap<ElectionOutcome, u64> {
        use ElectionOutcome::{Cancelled, HigherTerm, Superseded, Won};
        let mut failures = BTreeMap::new();
        for event in self.events.iter().filter(|event| event.at <= self.until) {
            match &event.record.fact {
                Fact::ElectionEnded { outcome, .. } => {
                    *failures.entry(ElectionOutcome::of(outcome)).or_default() += 1;
                }
                Fact::Repeated { elections, .. } => {
                    for (outcome, count) in elections {
                        *failures.entry(ElectionOutcome::of(outcome)).or_default() += count;
                    }
                }
                _ => {}
            }
        }
        failures.retain(|outcome, _| !matches!(outcome, Won | Superseded | HigherTerm | Cancelled));
        failures
    }
}

/// Returns when the fault that ended a leadership began: when a follower last heard the leader, or
/// when the leader revoked its work's permission to act.
fn first_sign_of_end(era: &Era) -> Option<Moment> {
    let revoked = era.revoked.as_ref().map(|(at, _)| *at);
    era.last_contact.into_iter().chain(revoked).min()
}

fn alarms_in(event: &Event) -> impl Iterator<Item = ReportedProblem<'_>> {
    let (codes, peer): (&[Name], _) = match &event.record.fact {
        Fact::Alarm { alarm, about } => (slice::from_ref(alarm), about.as_ref()),
        Fact::Condition(it) if it.holds => (slice::from_ref(&it.condition), None),
        Fact::Alive(sign) => (&sign.conditions, None),
        _ => (&[], None),
    };
    let by = event.node();
    codes.iter().map(move |code| ReportedProblem { by, problem: Problem::of(code), peer })
}

/// Whether a contact failure that is recorded after an incident says nothing about that incident.
fn is_of_other_time(event: &Event, incident: &Incident) -> bool {
    let end = incident.end().after(MARGIN);
    match &event.record.fact {
        // The peer was still heard after the election.
        Fact::LeaderLost { contact_age: silent, .. }
        | Fact::PeerLost { silent_for: Some(silent), .. } => {
            incident.is_change() && event.at.before(*silent) > end
        }
        // A call from before a repair times out after it, and a sign of life repeats old news.
        Fact::CallFailed { .. } => !incident.is_change() && event.at > end,
        Fact::Alive(_) => event.at > end,
        _ => false,
    }
}
