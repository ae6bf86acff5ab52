//! Finds the directions in which messages still crossed a cut. `near` is one side of the cut, and
//! every other member is on the far side.

use std::collections::BTreeSet;

use crate::explain::diagnosis::context::IncidentContext;
use crate::explain::diagnosis::link::Link;
use crate::explain::timeline::{Moment, Problem};
use crate::{Fact, Name};

/// The sides from which messages arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Crossing {
    Neither,
    FromNear,
    FromFar,
    Both,
}

/// A message that crossed a broken link.
struct Delivery<'h> {
    at: Moment,
    from: &'h Name,
    /// Whether it answered a request.
    is_answer: bool,
}

impl Crossing {
    /// Sums up messages, each given as whether it came from the near side.
    fn of(from_near: impl Iterator<Item = bool>) -> Crossing {
        from_near.fold(Crossing::Neither, |so_far, is_from_near| match (so_far, is_from_near) {
            (Crossing::Neither | Crossing::FromNear, true) => Crossing::FromNear,
            (Crossing::Neither | Crossing::FromFar, false) => Crossing::FromFar,
            _ => Crossing::Both,
        })
    }
}

impl<'h> IncidentContext<'h> {
    pub(super) fn crossing(
        &self,
        links: &BTreeSet<Link<'h>>,
        near: &[&Name],
        first_miss: Moment,
        last_miss: Moment,
    ) -> Crossing {
        let deliveries = self.deliveries(links, first_miss);
        let first_answer = deliveries.iter().find(|it| it.is_answer).map(|it| it.at);

        // Misses went on long after the first answer, so that answer was not the end of the fault.
        if first_answer.is_some_and(|at| last_miss > at.after(2 * self.timeout)) {
            let during = deliveries.iter().filter(|it| it.at < last_miss.before(self.timeout));
            return self.crossing_of_calls(links, near, during);
        }

        let limit = self.well_before_healing(first_miss, first_answer);
        let senders = deliveries.iter().filter(|it| it.at <= limit).map(|it| it.from);
        let senders = senders.chain(self.leader_heard_until_lapse());
        Crossing::of(senders.map(|sender| near.contains(&sender)))
    }

    /// A stateful firewall blocks the calls of one side, and lets its answers through. So the cut
    /// is one-way if only one side's calls arrived, and none of that side's calls failed.
    fn crossing_of_calls<'d>(
        &self,
        links: &BTreeSet<Link<'h>>,
        near: &[&Name],
        deliveries: impl Iterator<Item = &'d Delivery<'d>>,
    ) -> Crossing {
        // An answer shows that a call from the opposite side arrived.
        let arrived = Crossing::of(deliveries.map(|it| near.contains(&it.from) != it.is_answer));

        let on_links = self.misses.iter().filter(|miss| links.contains(&miss.link()));
        let mut failed_calls = on_links.filter(|miss| miss.cause != Problem::Unheard);
        match arrived {
            Crossing::FromNear if failed_calls.all(|miss| !near.contains(&miss.by)) => arrived,
            Crossing::FromFar if failed_calls.all(|miss| near.contains(&miss.by)) => arrived,
            _ => Crossing::Both,
        }
    }

    /// Returns the time until which deliveries count. A link that heals lets the stale messages of
    /// one direction through first, which must not look like a one-way cut.
    fn well_before_healing(&self, first_miss: Moment, first_answer: Option<Moment>) -> Moment {
        // A quick election ends its incident while the cut goes on.
        let ended = self.incident.until;
        let ended = ended.filter(|at| !self.is_change() || at.since(first_miss) > 4 * self.timeout);
        let Some(healed) = first_answer.or(ended) else {
            return self.until.after(self.timeout / 2);
        };

        let halfway = first_miss.after(healed.since(first_miss) / 2);
        halfway.min(healed.before(self.timeout * 2 / 3))
    }

    fn deliveries(&self, links: &BTreeSet<Link<'h>>, since: Moment) -> Vec<Delivery<'h>> {
        let mut deliveries = Vec::new();
        for event in self.history.during(since, self.until.after(2 * self.timeout)) {
            let at = event.at;
            let delivery = match &event.record.fact {
                Fact::VoteCast { candidate: from, .. } | Fact::LeaderKnown { leader: from, .. } => {
                    Delivery { at, from, is_answer: false }
                }
                Fact::VoteCounted { voter: from, .. }
                | Fact::AcknowledgementReceived { follower: from, .. }
                | Fact::PeerRegained { peer: from } => Delivery { at, from, is_answer: true },
                _ => continue,
            };
            if links.contains(&Link::between(delivery.from, event.node())) {
                deliveries.push(delivery);
            }
        }
        deliveries
    }

    /// Returns the former leader, if a voter whose acknowledgements it missed still heard it when
    /// its leadership ended.
    fn leader_heard_until_lapse(&self) -> Option<&'h Name> {
        let era = self.before.filter(|era| !era.missing.is_empty())?;

        for event in self.events {
            let Fact::LeaderLost { leader, contact_age, .. } = &event.record.fact else { continue };
            if *leader != era.leader || !era.missing.contains(event.node()) {
                continue;
            }

            // A later contact does not count: a link that heals delivers old heartbeats.
            let contact = event.at.before(*contact_age);
            let ended = self.incident.from;
            if ended.since(contact).max(contact.since(ended)) < self.timeout / 2 {
                return Some(&era.leader);
            }
        }
        None
    }
}
