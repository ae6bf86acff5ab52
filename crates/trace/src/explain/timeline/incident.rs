//! Finds incidents: leader changes, and members that lost contact, stalled or restarted.

use std::collections::BTreeMap;

use super::codes::{Reason, Trigger};
use super::leaderships::Leaderships;
use super::members::{CLOCK_ERROR, Members};
use crate::moment::Moment;
use crate::{Fact, Name, OrderBy, Role};
use hustings::internal::conditions::ConditionKind::StorageFailed;

/// A leader change or a member fault in a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incident {
    /// The kind of incident.
    pub kind: IncidentKind,
    /// The start time. For a leader change, the last evidence that the former leader led.
    pub from: Moment,
    /// The end time; `None` if it is ongoing at the end of the trace.
    pub until: Option<Moment>,
}

/// The kind of an [`Incident`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IncidentKind {
    /// A leader was lost or stepped down. The fields are indexes into [`History::eras`](crate::explain::History::eras).
    Change {
        /// The era that ended; `None` for the first leader.
        before: Option<usize>,
        /// The era that followed, if one did.
        after: Option<usize>,
    },
    /// A member lost contact with a leader that the others still followed.
    Apart(Name),
    /// A member was down, stalled or had a disk fault, and the leader stayed.
    Member(Name),
}

impl Incident {
    pub(crate) fn is_change(&self) -> bool {
        matches!(self.kind, IncidentKind::Change { .. })
    }

    /// Returns the member that it is about; `None` for a leader change.
    pub(crate) fn member(&self) -> Option<&Name> {
        match &self.kind {
            IncidentKind::Apart(member) | IncidentKind::Member(member) => Some(member),
            IncidentKind::Change { .. } => None,
        }
    }

    pub(crate) fn end(&self) -> Moment {
        self.until.unwrap_or(Moment(u64::MAX))
    }

    /// Whether a process of `node` started and crashed during it.
    pub(crate) fn has_failed_restart(&self, members: &Members, node: &Name) -> bool {
        members.former(node, self.end()).is_some_and(|it| it.first > self.from && !it.is_stopped)
    }

    /// Whether it is a leader change of which a journal has omitted records. It may stand for many.
    pub(crate) fn is_thinned(&self, members: &Members) -> bool {
        let margin = members.interval().unwrap_or_default();
        self.is_change()
            && members.hides_elections(self.from.before(margin), self.end().after(margin))
    }
}

/// Returns all incidents, and the voters that are still absent at the end, each since when.
pub(crate) fn find(known: Leaderships<'_>) -> (Vec<Incident>, Vec<(Name, Moment)>) {
    let mut found = changes(known);
    let mut incidents = MemberIncidents::of(known);
    let ongoing = incidents.iter().filter(|it| it.until.is_none());
    let absent = ongoing.filter_map(|it| Some((it.member()?.clone(), it.from))).collect();

    // A member incident that begins with a leader change is part of that change.
    let interval = known.members.interval().unwrap_or_default();
    let is_separate = |incident: &Incident| {
        let timeout = known.members.timeout(incident.from);
        let change =
            found.partition_point(|change| change.end().after(CLOCK_ERROR) < incident.from);
        found.get(change).is_none_or(|change| {
            incident.from.after(interval + 2 * timeout) < change.from
                || incident.end().after(timeout) < change.from
        })
    };
    incidents.retain(|it| is_separate(it) && !ends_handover(known, it));
    found.extend(incidents);
    found.order_by_key(|incident| incident.from);
    (found, absent)
}

/// Whether it is the exit of a leader that handed over in order to shut down. Its successor may
/// lead by then. Without the leader's own records, only an exit soon after the handover counts.
fn ends_handover(known: Leaderships<'_>, incident: &Incident) -> bool {
    let [.., former, _] = known.eras_until(incident.from) else { return false };

    let process = known.members.process(&former.leader, incident.from);
    let process = process.filter(|it| it.first <= former.led_until() && it.is_stopped);
    let is_recorded = former.handover == Some(Reason::Shutdown)
        && process.is_some_and(|it| it.last <= incident.from.after(CLOCK_ERROR))
        && !incident.has_failed_restart(known.members, &former.leader);
    let is_announced = former.end.is_none()
        && matches!(former.received_handover, Some((Reason::Shutdown, _)))
        && incident.from.since(former.led_until()) <= 2 * known.members.timeout(incident.from);

    incident.member() == Some(&former.leader) && (is_recorded || is_announced)
}

/// Returns the leader changes. Leaders that were never established are ignored.
fn changes(known: Leaderships<'_>) -> Vec<Incident> {
    let is_leaderless = |fact: &Fact| match fact {
        Fact::Alive(sign) => sign.leader.is_none(),
        Fact::Started { .. } | Fact::ElectionStarted { .. } | Fact::Elected { .. } => true,
        _ => false,
    };
    let first = known.events.iter().find(|event| is_leaderless(&event.record.fact));

    // `before` is the last established era, and `from` the start of the time without a leader.
    let (mut found, mut before, mut from) = (Vec::new(), None, first.map(|event| event.at));
    for (at, era) in known.eras.iter().enumerate().filter(|(_, era)| era.is_established()) {
        let kind = IncidentKind::Change { before, after: Some(at) };
        let until = Some(era.established.unwrap_or(era.since));
        // A slice of the evidence may begin under a leader.
        let began = from.filter(|from| before.is_some() || *from <= era.since);
        found.extend(began.map(|from| Incident { kind, from: from.min(era.since), until }));
        (before, from) = (Some(at), era.until.map(|_| era.led_until()));
    }
    let kind = IncidentKind::Change { before, after: None };
    found.extend(from.map(|from| Incident { kind, from, until: None }));
    found
}

/// The times in which single members were down, stalled, out of contact, or had a faulty disk.
struct MemberIncidents<'h> {
    known: Leaderships<'h>,
    found: Vec<Incident>,
    /// The index in `found` of the newest incident of each member and part.
    newest: BTreeMap<(&'h Name, Part), usize>,
}

/// A member's disk has incidents of its own, which may overlap those of its process and links.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Node,
    Disk,
}

impl<'h> MemberIncidents<'h> {
    fn of(known: Leaderships<'h>) -> Vec<Incident> {
        let mut incidents = MemberIncidents { known, found: Vec::new(), newest: BTreeMap::new() };
        for event in known.events {
            incidents.apply_own(event.node(), event.at, &event.record.fact);
            incidents.apply_leader_view(event.node(), event.at, &event.record.fact);
        }

        // A member that was removed is not absent at the end.
        let voters = known.members.voters(known.span().1);
        for ((node, _), place) in incidents.newest {
            let incident = &mut incidents.found[place];
            incident.until = incident.until.or((!voters.contains(node)).then_some(incident.from));
        }
        incidents.found
    }

    /// Opens or closes incidents by what a member records about itself and its leader.
    fn apply_own(&mut self, me: &'h Name, at: Moment, fact: &'h Fact) {
        let members = self.known.members;
        match fact {
            Fact::LeaderLost { leader, contact_age, cause, term }
                if leader != me
                    && matches!(Trigger::of(cause), Trigger::Timeout | Trigger::ConnectionLost) =>
            {
                let eras = self.known.eras;
                let era = eras.get(eras.partition_point(|era| era.term < *term));

                // If the leader had vanished by then, the incident is the leader's.
                match era.filter(|era| era.end.is_none()).and_then(|era| era.until) {
                    Some(until) if until <= at => self.open((leader, Part::Node), until, false),
                    _ => self.open((me, Part::Node), at.before(*contact_age), true),
                }
            }
            Fact::LeaderKnown { .. } | Fact::Elected { .. } => self.close((me, Part::Node), at),
            Fact::Stopped { .. } => self.open((me, Part::Node), at, false),
            Fact::Started { .. } => {
                let Some(former) = members.former(me, at) else {
                    return;
                };

                // Its leader may have recorded the return first, by a slightly different clock.
                let newest = self.newest.get(&(me, Part::Node));
                let back = newest.and_then(|place| self.found[*place].until);
                if back.is_some_and(|back| former.last < back && at.since(back) <= CLOCK_ERROR) {
                    return;
                }

                // Without signs of life, its last record may be long before its exit.
                self.open((me, Part::Node), former.interval.map_or(at, |_| former.last), false);
            }
            Fact::Paused { lag } if !self.is_open((me, Part::Node)) => {
                self.open((me, Part::Node), at.before(*lag), false);
                self.close((me, Part::Node), at);
            }
            Fact::PersistStalled { outstanding } => {
                self.open((me, Part::Disk), at.before(*outstanding), false);
            }
            Fact::PersistEnded { error: Some(_), .. } => self.open((me, Part::Disk), at, false),
            Fact::PersistEnded { .. } => self.close((me, Part::Disk), at),
            // A failed write that no operation waited for has no span of its own.
            Fact::Condition(it) if it.condition == StorageFailed.code() => match it.holds {
                true => self.open((me, Part::Disk), at, false),
                false => self.close((me, Part::Disk), at),
            },
            _ => {}
        }
    }

    /// Opens or closes the incidents of followers by their leader's contact with them.
    fn apply_leader_view(&mut self, me: &Name, at: Moment, fact: &'h Fact) {
        let known = self.known;
        let leads = || {
            let era = known.eras_until(at).last();
            era.filter(|era| era.leader == *me && at <= era.led_until())
        };

        match fact {
            Fact::PeerLost { peer, silent_for, .. } => {
                let Some(era) = leads() else { return };
                let from = silent_for.map_or(era.since, |silent| at.before(silent).max(era.since));
                self.open((peer, Part::Node), from, false);
            }
            Fact::PeerRegained { peer } if leads().is_some() => self.close((peer, Part::Node), at),
            Fact::Alive(sign) if sign.role == Role::Leader => {
                let Some(era) = leads() else { return };
                // A leader does not repeat the lost peers that it reported as a candidate.
                let from = if at.since(era.since) <= sign.interval { era.since } else { at };
                for peer in &sign.peers {
                    // A peer counts as in contact for a moment after its end, and after an election.
                    let process = self.known.members.process(&peer.node, at);
                    let has_answered = peer.round_trip.is_some()
                        && process.is_none_or(|process| at <= process.last);
                    match peer.in_contact {
                        Some(false) => {
                            // A member follows its leader before the leader has its answer.
                            let last = self.newest.get(&(&peer.node, Part::Node));
                            if let Some(last) = last.map(|place| &mut self.found[*place]) {
                                last.until
                                    .take_if(|until| at.since(*until) < sign.election_timeout);
                            }
                            self.open((&peer.node, Part::Node), from, false);
                        }
                        Some(true) if has_answered => self.close((&peer.node, Part::Node), at),
                        _ => {}
                    }
                }
            }
            _ => {}
        }
    }

    fn is_open(&self, key: (&'h Name, Part)) -> bool {
        self.newest.get(&key).is_some_and(|place| self.found[*place].until.is_none())
    }

    /// Begins an incident of a voter, or continues its last. `key` is as in `newest`. `is_apart`
    /// says that the member itself recorded the loss of its leader.
    fn open(&mut self, key: (&'h Name, Part), from: Moment, is_apart: bool) {
        if !self.known.members.voters(from).contains(key.0) {
            return;
        }
        // The member and its leader both record the same incident.
        let last = self.newest.get(&key).map(|place| &mut self.found[*place]);
        if let Some(last) =
            last.filter(|last| last.until.is_none() || (from < last.end() && is_apart))
        {
            last.until = None;
            return;
        }
        let from = self.newest.get(&key).map_or(from, |last| from.max(self.found[*last].end()));
        let kind = if is_apart { IncidentKind::Apart } else { IncidentKind::Member };
        self.newest.insert(key, self.found.len());
        self.found.push(Incident { kind: kind(key.0.clone()), from, until: None });
    }

    fn close(&mut self, key: (&'h Name, Part), at: Moment) {
        if let Some(place) = self.newest.get(&key) {
            self.found[*place].until.get_or_insert(at);
        }
    }
}
