//! The events and contact failures around one incident, from which it is diagnosed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::cause::Cause;
use super::fault::Fault;
use super::sign::Sign;
use crate::explain::timeline::{
    CLOCK_ERROR, ElectionOutcome, Era, Event, History, Incident, IncidentKind, Members, Moment,
    Problem,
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

impl<'h> IncidentContext<'h> {
    pub(crate) fn new(history: &'h History, incident: &'h Incident) -> IncidentContext<'h> {
        let members = &history.members;
        let timeout = members.timeout(incident.from);
        let era = |at: Option<usize>| at.map(|at| &history.eras()[at]);
        let (before, after, until) = match incident.kind {
            IncidentKind::Change { before, after } => (era(before), era(after), incident.end()),
            _ => (None, None, incident.end().min(incident.from.after(MEMBER_FAULT_WINDOW))),
        };

        // The fault began when a follower last heard the leader, or when the leader revoked its
        // work's permission to act, but at most two timeouts before the incident.
        let began = before.and_then(|era| {
            era.last_contact.into_iter().chain(era.revoked.as_ref().map(|r| r.0)).min()
        });
        let earliest = incident.from.before(2 * timeout);
        let from = began.map_or(incident.from, |at| at.clamp(earliest, incident.from));
        let until = until.min(history.span().1);

        let mut misses = Vec::new();
        for event in history.during(from, until.after(2 * timeout)) {
            let (by, at) = (event.node(), event.at);
            let fact = &event.record.fact;
            if at > until && is_of_other_time(event, incident) {
                continue;
            }
            fact.misses(|peer, cause| misses.push(ContactFailure { by, peer, at, cause }));
        }

        // Drop the misses that the member's own stall explains. A refused connection is not one.
        misses.retain(|miss| {
            miss.cause == Problem::Refused
                || members.stall_before(miss.by, miss.at, timeout).is_none()
        });
        // Drop the misses of a peer that ended only after the incident, as in a rolling restart.
        misses.retain(|miss| {
            members.process(miss.peer, until).is_none_or(|process| {
                !process.has_exited()
                    || process.last <= until.after(CLOCK_ERROR)
                    || miss.at.after(CLOCK_ERROR) < process.last
            })
        });

        let events = history.during(from, until.after(MARGIN));
        IncidentContext {
            history,
            members,
            incident,
            before,
            after,
            from,
            until,
            events,
            timeout,
            misses,
        }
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
        (took.len() >= 2).then(|| took.into_values().min()).flatten()
    }

    /// Whether a stall at either end explains a round trip that `event` completes or reports.
    fn has_met_stall(&self, event: &Event, peer: &Name, round_trip: Duration) -> bool {
        // A sign of life (a periodic status report) has the round trips of its whole interval.
        let age = match &event.record.fact {
            Fact::Alive(sign) => sign.interval + round_trip,
            _ => round_trip,
        };
        let stalls_of = |node| self.members.stalls(node, event.at.before(age), event.at);
        let mut stalls = [event.node(), peer].into_iter().flat_map(stalls_of);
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
