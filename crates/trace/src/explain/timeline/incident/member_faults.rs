//! Finds the times in which single members were down, stalled or out of contact, or had a bad disk.

use std::collections::BTreeMap;

use super::{Incident, IncidentKind};
use crate::event::Event;
use crate::explain::timeline::codes::Trigger;
use crate::explain::timeline::eras::Era;
use crate::explain::timeline::leaderships::Leaderships;
use crate::explain::timeline::members::CLOCK_ERROR;
use crate::moment::Moment;
use crate::{Fact, Name, Role, SignOfLife};
use hustings::internal::conditions::ConditionKind::StorageFailed;

struct MemberIncidents<'h> {
    known: Leaderships<'h>,
    found: Vec<Incident>,
    /// The index in `found` of the newest incident of each part.
    newest: BTreeMap<Part<'h>, usize>,
}

/// A member's disk has incidents of its own, which may overlap those of its process and links.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Part<'h> {
    Node(&'h Name),
    Disk(&'h Name),
}

impl<'h> Part<'h> {
    fn member(self) -> &'h Name {
        match self {
            Part::Node(member) | Part::Disk(member) => member,
        }
    }
}

/// Returns the incidents of all voters, even those that belong to a leader change.
pub(super) fn find(known: Leaderships<'_>) -> Vec<Incident> {
    let mut incidents = MemberIncidents { known, found: Vec::new(), newest: BTreeMap::new() };
    for event in known.events {
        incidents.apply_own(event);
        incidents.apply_leader_view(event);
    }

    // A member that was removed is not absent at the end.
    let voters = known.members.voters(known.span().1);
    for (part, place) in incidents.newest {
        if !voters.contains(part.member()) {
            let incident = &mut incidents.found[place];
            incident.until.get_or_insert(incident.from);
        }
    }
    incidents.found
}

impl<'h> MemberIncidents<'h> {
    /// Opens or closes incidents by what a member records about itself and its leader.
    fn apply_own(&mut self, event: &'h Event) {
        let (me, at) = (event.node(), event.at);
        let (node, disk) = (Part::Node(me), Part::Disk(me));
        match &event.record.fact {
            Fact::LeaderLost { leader, contact_age, cause, term }
                if leader != me
                    && matches!(Trigger::of(cause), Trigger::Timeout | Trigger::ConnectionLost) =>
            {
                // If the leader had vanished by then, the incident is the leader's.
                match self.vanished_at(*term) {
                    Some(vanished) if vanished <= at => self.open(Part::Node(leader), vanished),
                    _ => self.open_apart(me, at.before(*contact_age)),
                }
            }
            Fact::LeaderKnown { .. } | Fact::Elected { .. } => self.close(node, at),
            Fact::Stopped { .. } => self.open(node, at),
            Fact::Started { .. } => self.apply_start(me, at),
            Fact::Paused { lag } if !self.is_open(node) => {
                self.open(node, at.before(*lag));
                self.close(node, at);
            }
            Fact::PersistStalled { outstanding } => self.open(disk, at.before(*outstanding)),
            Fact::PersistEnded { error: Some(_), .. } => self.open(disk, at),
            Fact::PersistEnded { .. } => self.close(disk, at),
            // A failed write that no operation waited for has no span of its own.
            Fact::Condition(it) if it.condition == StorageFailed.code() => {
                if it.holds {
                    self.open(disk, at);
                } else {
                    self.close(disk, at);
                }
            }
            _ => {}
        }
    }

    /// Returns the end of the era of `term`, if its leader recorded no step-down.
    fn vanished_at(&self, term: u64) -> Option<Moment> {
        let eras = self.known.eras;
        let era = eras.get(eras.partition_point(|era| era.term < term))?;
        if era.end.is_some() { None } else { era.until }
    }

    /// A start that follows another process shows that the member was down in between.
    fn apply_start(&mut self, me: &'h Name, at: Moment) {
        let Some(former) = self.known.members.former(me, at) else { return };

        // Its leader may have recorded the return first, by a slightly different clock.
        let back = self.last(Part::Node(me)).and_then(|last| last.until);
        if back.is_some_and(|back| former.last < back && at.since(back) <= CLOCK_ERROR) {
            return;
        }

        // Without signs of life, its last record may be long before its exit.
        let from = if former.interval.is_some() { former.last } else { at };
        self.open(Part::Node(me), from);
    }

    /// Opens or closes the incidents of followers by their leader's contact with them.
    fn apply_leader_view(&mut self, event: &'h Event) {
        let at = event.at;
        match &event.record.fact {
            Fact::PeerLost { peer, silent_for, .. } => {
                let Some(era) = self.led_era(event) else { return };
                let from = silent_for.map_or(era.since, |silent| at.before(silent).max(era.since));
                self.open(Part::Node(peer), from);
            }
            Fact::PeerRegained { peer } if self.led_era(event).is_some() => {
                self.close(Part::Node(peer), at);
            }
            Fact::Alive(sign) if sign.role == Role::Leader => {
                let Some(era) = self.led_era(event) else { return };
                self.apply_leader_sign(era, at, sign);
            }
            _ => {}
        }
    }

    /// Returns the era that the event's member led at the time.
    fn led_era(&self, event: &Event) -> Option<&'h Era> {
        let era = self.known.eras_until(event.at).last()?;
        (era.leader == *event.node() && event.at <= era.led_until()).then_some(era)
    }

    fn apply_leader_sign(&mut self, era: &Era, at: Moment, sign: &'h SignOfLife) {
        // A leader does not repeat the lost peers that it reported as a candidate.
        let from = if at.since(era.since) <= sign.interval { era.since } else { at };

        for peer in &sign.peers {
            let part = Part::Node(&peer.node);
            match peer.in_contact {
                Some(false) => {
                    // A member follows its leader before the leader has its answer.
                    if let Some(last) = self.last(part) {
                        last.until.take_if(|until| at.since(*until) < sign.election_timeout);
                    }
                    self.open(part, from);
                }
                // A peer counts as in contact for a moment after its end, and after an election.
                Some(true) if peer.round_trip.is_some() => {
                    let process = self.known.members.process(&peer.node, at);
                    if process.is_none_or(|process| at <= process.last) {
                        self.close(part, at);
                    }
                }
                _ => {}
            }
        }
    }

    fn last(&mut self, part: Part<'h>) -> Option<&mut Incident> {
        self.found.get_mut(*self.newest.get(&part)?)
    }

    fn is_open(&self, part: Part<'h>) -> bool {
        self.newest.get(&part).is_some_and(|place| self.found[*place].until.is_none())
    }

    fn is_voter(&self, member: &Name, at: Moment) -> bool {
        self.known.members.voters(at).contains(member)
    }

    /// Begins an incident of a voter, unless one is open: the member and its leader both record
    /// the same incident.
    fn open(&mut self, part: Part<'h>, from: Moment) {
        if self.is_voter(part.member(), from) && !self.is_open(part) {
            self.push(part, IncidentKind::Member(part.member().clone()), from);
        }
    }

    /// Begins an incident of a voter that recorded the loss of its leader. If it has not heard that
    /// leader since its last incident ended, that incident goes on instead.
    fn open_apart(&mut self, member: &'h Name, from: Moment) {
        if !self.is_voter(member, from) {
            return;
        }
        match self.last(Part::Node(member)) {
            Some(last) if last.until.is_none_or(|until| from < until) => last.until = None,
            _ => self.push(Part::Node(member), IncidentKind::Apart(member.clone()), from),
        }
    }

    /// Adds an incident, which begins no earlier than the end of the part's last one.
    fn push(&mut self, part: Part<'h>, kind: IncidentKind, from: Moment) {
        let from = self.last(part).map_or(from, |last| from.max(last.end()));
        self.newest.insert(part, self.found.len());
        self.found.push(Incident { kind, from, until: None });
    }

    fn close(&mut self, part: Part<'h>, at: Moment) {
        if let Some(last) = self.last(part) {
            last.until.get_or_insert(at);
        }
    }
}
