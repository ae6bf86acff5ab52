//! Diagnoses network faults. The network is blamed only if both ends ran. A *miss* is one member's
//! failure to reach or hear another.

mod direction;
mod misses;

use std::collections::{BTreeMap, BTreeSet};

use self::direction::Crossing;
use super::cause::Cause;
use super::context::{ContactFailure, IncidentContext};
use super::fault::{Check, Fault, Remedy, owned};
use super::link::{Link, vertex_cover};
use super::sign::Sign;
use crate::Name;
use crate::explain::timeline::{Moment, Problem};

impl<'h> IncidentContext<'h> {
    /// Detects a network that is too slow for acknowledgements to renew a lease.
    pub(super) fn slow_network(&self) -> Option<Fault> {
        let sign = self.sign_of_slow_network()?;
        Some(self.finding(Cause::ShortTimeouts, &[], sign).and(Sign::ElectionTimeout(self.timeout)))
    }

    fn sign_of_slow_network(&self) -> Option<Sign> {
        if let Some(latency) = self.min_latency()
            && latency >= self.timeout / 4
        {
            return Some(Sign::LeastLatency(latency));
        }

        // A single member may report `too_far` on a link that has just healed, so two must agree.
        let alarms = self.alarms().filter(|alarm| alarm.problem == Problem::TooFar);
        let reporters: BTreeSet<&Name> = alarms.map(|alarm| alarm.by).collect();
        (reporters.len() >= 2).then(|| Sign::TooFar(reporters.into_iter().cloned().collect()))
    }

    /// Diagnoses the broken links as a cut, a one-way cut or a flapping link. The misses of
    /// `faulty` members have another explanation.
    pub(super) fn cut(&self, faulty: &[&Name]) -> Option<Fault> {
        let misses = self.lasting_misses(faulty);
        let first = misses.first()?;
        let last = misses.last()?;
        let links: BTreeSet<Link<'h>> = misses.iter().map(ContactFailure::link).collect();
        let isolated = self.isolated(&links);

        // The leader's misses at a single moment do not tell a cut from a pause.
        if last.at == first.at && self.before.is_some_and(|era| era.leader == *first.by) {
            let sign = Sign::Unacknowledged(first.by.clone());
            let fault = self.finding(Cause::Unknown, &isolated, sign);
            let candidates = [Cause::Cut, Cause::FlappingLink, Cause::Paused];
            return Some(fault.one_of(&candidates, Check::Load));
        }

        // The two sides of the cut. If all ends are isolated, the first of them alone is one side.
        let ends: BTreeSet<&Name> = links.iter().flat_map(|link| link.ends).collect();
        let rest: Vec<&Name> = ends.into_iter().filter(|node| !isolated.contains(node)).collect();
        let (near, far) = if rest.is_empty() { isolated.split_at(1) } else { (&*isolated, &*rest) };
        let sign = Sign::LostContact { near: owned(near), far: owned(far) };
        let cut = self.finding(Cause::Cut, &isolated, sign);

        // The directions in which messages still arrived tell the kind of fault.
        Some(match self.crossing(&links, near, first.at, last.at) {
            Crossing::Neither => self.refusal_finding(&misses, &isolated).unwrap_or(cut),
            Crossing::FromNear => one_way(cut, far, near),
            Crossing::FromFar => one_way(cut, near, far),
            Crossing::Both => self.flapping_or_slow(cut, &links),
        })
    }

    /// Reclassifies a cut that some messages crossed in each direction.
    fn flapping_or_slow(&self, cut: Fault, links: &BTreeSet<Link<'h>>) -> Fault {
        let cut = cut.and(Sign::ArrivedBothWays);
        if self.had_quick_round_trip(links) {
            return Fault { cause: Cause::FlappingLink, ..cut };
        }
        let candidates = [Cause::FlappingLink, Cause::ShortTimeouts];
        Fault { cause: Cause::Unknown, ..cut }.one_of(&candidates, Check::RoundTrip)
    }

    /// Whether these links were fast at some time, which tells a flapping link from a constantly
    /// slow one. That is assumed if the members write signs of life.
    fn had_quick_round_trip(&self, links: &BTreeSet<Link<'h>>) -> bool {
        if self.members.interval().is_some() {
            return true;
        }

        let mut sent = BTreeMap::new();
        let mut was_quick = false;
        let from = self.from.after(self.timeout);
        for event in self.history.during(from, self.until.after(2 * self.timeout)) {
            event.round_trips(&mut sent, |peer, took| {
                if took < self.timeout / 4 && links.contains(&Link::between(event.node(), peer)) {
                    was_quick = true;
                }
            });
        }
        was_quick
    }

    /// Returns the members that are cut off: for a single link both ends, unless only one of them
    /// also fails to reach a third member that is provably reachable.
    fn isolated(&self, links: &BTreeSet<Link<'h>>) -> Vec<&'h Name> {
        let side = Vec::from_iter(vertex_cover(links, self.before.map(|era| &era.leader)));
        if links.len() != 1 {
            return side;
        }

        // Only the first miss between a caller and a third member counts.
        let mut seen = BTreeSet::new();
        let mut cut_off = BTreeSet::new();
        for event in self.history.during(self.from, self.until.after(6 * self.timeout)) {
            let caller = event.node();
            if !side.contains(&caller) {
                continue;
            }
            event.record.fact.misses(|third, cause| {
                let is_first = !side.contains(&third) && seen.insert((caller, third));
                if is_first && cause != Problem::Refused && self.host_answers(third, event.at) {
                    cut_off.insert(caller);
                }
            });
        }
        if cut_off.len() == 1 { Vec::from_iter(cut_off) } else { side }
    }

    /// Whether a call to `node` at `at` would have had an answer or a refusal over a working link.
    fn host_answers(&self, node: &Name, at: Moment) -> bool {
        self.is_refusing(node) || self.ran(node, self.from, at)
    }

    /// Finds refused connections between two running processes that never reached each other. A
    /// wrong address and a firewall both look like that.
    fn refusal_finding(&self, misses: &[ContactFailure<'h>], isolated: &[&Name]) -> Option<Fault> {
        let miss = misses.iter().find(|miss| {
            miss.cause == Problem::Refused
                && !self.has_reached(miss.by, miss.peer, miss.at)
                && !self.has_reached(miss.peer, miss.by, miss.at)
        })?;

        let sign = Sign::RefusedWhileRunning { by: miss.by.clone(), peer: miss.peer.clone() };
        let fault =
            self.finding(Cause::Unknown, isolated, sign).with_remedy(Remedy::CheckAddresses);
        Some(fault.one_of(&[Cause::Misconfigured, Cause::Cut], Check::Addresses))
    }

    /// Whether the process that `node` had at `at` ever heard from `peer`.
    fn has_reached(&self, node: &Name, peer: &Name, at: Moment) -> bool {
        self.members.process(node, at).is_some_and(|process| process.reached.contains(peer))
    }
}

/// Reclassifies a cut in which only the messages from `senders` to `receivers` were lost.
fn one_way(cut: Fault, senders: &[&Name], receivers: &[&Name]) -> Fault {
    let direction = Some([owned(senders), owned(receivers)]);
    Fault { cause: Cause::OneWayCut, direction, ..cut }.and(Sign::ArrivedFrom(owned(receivers)))
}
