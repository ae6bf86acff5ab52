//! Diagnoses network faults and misconfiguration. The network is blamed only if both ends ran.
//! A *miss* is one member's failure to reach or hear another, and an *era* is one leadership.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::cause::Cause;
use super::context::{ContactFailure, IncidentContext};
use super::fault::{Check, Fault, Remedy, owned};
use super::sign::Sign;
use crate::explain::timeline::{CLOCK_ERROR, Moment, Problem};
use crate::{Fact, Name};
use hustings::internal::conditions::ConditionKind;

/// Call errors that only misconfiguration produces.
const MISMATCHES: [Problem; 7] = [
    Problem::Tls,
    Problem::AnsweredByAnother,
    Problem::OtherCluster,
    Problem::OtherBootstrap,
    Problem::NoAddress,
    Problem::NoSuchGroup,
    Problem::MalformedReply,
];
/// Alarms and conditions that always show a misconfiguration.
const ALARMS: [Problem; 6] = [
    Problem::WrongCluster,
    Problem::Misaddressed,
    Problem::OtherBootstrap,
    Problem::DifferentTiming,
    Problem::UnsupportedVersion,
    Problem::DuplicateNode,
];

/// Conditions whose text adds details: addresses, and the names of other clusters.
const CONDITIONS: [Problem; 4] =
    [Problem::WrongAddress, Problem::OtherCluster, Problem::OtherBootstrap, Problem::ClusterExists];

/// Stored incarnations count up from 1. A volatile one is the Unix time in nanoseconds.
const VOLATILE_INCARNATION_MIN: u64 = 1_000_000_000_000_000_000;

/// Two members, in the order of their names unless stated otherwise.
type Link<'h> = (&'h Name, &'h Name);

impl<'h> IncidentContext<'h> {
    /// Finds a misconfiguration or an expired certificate, from call errors and alarms.
    pub(crate) fn misconfiguration(&self) -> Option<Fault> {
        if let Some(mixed) = self.mixed_storage() {
            return Some(mixed);
        }

        // By problem and reporter: the peers that it is about.
        let mut evidence: BTreeMap<(Problem, &Name), BTreeSet<&Name>> = BTreeMap::new();
        let misses = self.misses.iter().filter(|miss| MISMATCHES.contains(&miss.cause));
        let alarms = self.alarms().filter(|(by, alarm, _)| self.is_misconfiguration(by, alarm));
        let all = misses.map(|miss| (miss.by, miss.cause.clone(), Some(miss.peer))).chain(alarms);

        // Some problems show which member is wrong. Others only show a link whose ends disagree.
        let (mut links, mut certain) = (BTreeSet::new(), BTreeSet::new());
        for (by, what, peer) in all {
            evidence.entry((what.clone(), by)).or_default().extend(peer);
            match (what, peer) {
                // The caller's list of addresses is the wrong one.
                (
                    Problem::AnsweredByAnother
                    | Problem::NoAddress
                    | Problem::ClusterExists
                    | Problem::DuplicateNode,
                    _,
                ) => certain.insert(by),
                (Problem::Misaddressed, Some(caller)) => certain.insert(caller),
                (_, Some(peer)) => links.insert((by.min(peer), by.max(peer))),
                _ => false,
            };
        }

        // An expired certificate explains TLS errors better.
        if let Some(expired) =
            self.expired_certificates().filter(|_| evidence.keys().any(|it| it.0 == Problem::Tls))
        {
            return Some(expired);
        }

        // Quote up to four reports, and one condition for its details.
        let mut lines = evidence.into_iter().map(|((problem, by), peers)| Sign::ProblemReported {
            by: by.clone(),
            peers: peers.into_iter().cloned().collect(),
            problem,
        });
        let about: Vec<&Name> = certain.union(&vertex_cover(&links, None)).copied().collect();
        let finding = self.finding(Cause::Misconfigured, &about, lines.next()?);
        let mut reports = self.history.conditions.during(self.from, self.until);
        let report = reports.find(|it| CONDITIONS.contains(&Problem::of(&it.code)));
        let sign = report.map(|it| Sign::Condition(it.clone(), self.until));
        Some(lines.take(3).fold(finding, Fault::and).and(sign))
    }

    /// Finds a volatile voter that a member with stored state refused. A volatile member forms a
    /// cluster of its own, so the others report it as `other_bootstrap`, or wait for it forever.
    fn mixed_storage(&self) -> Option<Fault> {
        let is_volatile = |incarnation: u64| incarnation >= VOLATILE_INCARNATION_MIN;
        self.events.iter().find_map(|event| match &event.record.fact {
            Fact::VoteCast { candidate, candidate_incarnation, granted: false, .. }
                if candidate_incarnation.is_some_and(is_volatile)
                    && !is_volatile(event.record.who.incarnation)
                    && self.voters().contains(candidate) =>
            {
                let sign = Sign::Volatile { node: candidate.clone(), peer: event.node().clone() };
                let finding = self.finding(Cause::Misconfigured, &[candidate], sign);
                Some(finding.with_remedy(Remedy::StoreState))
            }
            _ => None,
        })
    }

    /// A slow first start raises `cluster_exists` too, but there it ends without a restart.
    fn is_misconfiguration(&self, by: &Name, alarm: &Problem) -> bool {
        if *alarm != Problem::ClusterExists {
            return ALARMS.contains(alarm);
        }

        let end = self.history.span().1;
        let reports = self.history.reports(ConditionKind::ClusterExists, self.from, end);
        reports.filter(|it| it.node == *by).last().is_none_or(|it| !it.is_cleared)
    }

    fn expired_certificates(&self) -> Option<Fault> {
        let until = self.until.after(2 * self.timeout);
        let reports = self.history.reports(ConditionKind::CertificateExpiring, self.from, until);
        let expired = reports.filter(|it| it.has_cause("expired")).map(|it| &it.node);
        let expired = Vec::from_iter(BTreeSet::from_iter(expired));
        let sign = Sign::CertificatesExpired(owned(&expired));
        (!expired.is_empty()).then(|| self.finding(Cause::CertificateExpired, &expired, sign))
    }

    /// Detects a network that is too slow for acknowledgements to renew a lease.
    pub(crate) fn slow_network(&self) -> Option<Fault> {
        // A single member may report `too_far` on a link that has just healed, so two must agree.
        let too_far: BTreeSet<&Name> = self
            .alarms()
            .filter(|(_, alarm, _)| *alarm == Problem::TooFar)
            .map(|(by, ..)| by)
            .collect();
        let sign = match self.min_latency().filter(|min_latency| *min_latency >= self.timeout / 4) {
            Some(min_latency) => Sign::LeastLatency(min_latency),
            None if too_far.len() < 2 => return None,
            None => Sign::TooFar(too_far.into_iter().cloned().collect()),
        };
        Some(self.finding(Cause::ShortTimeouts, &[], sign).and(Sign::ElectionTimeout(self.timeout)))
    }

    /// Whether `node` ran from `since` until `at`, neither stalled nor just started. If so, the
    /// member itself does not explain a miss at `at`.
    fn ran(&self, node: &Name, at: Moment, since: Moment) -> bool {
        let Some(process) = self.members.process(node, since) else { return false };
        // A process that records no periodic signs of life is quiet under a stable leader, so it
        // may have run beyond its `last` record.
        let is_quiet = process.interval.is_none() && !self.is_change() && !process.is_stopped;
        let is_same = self.members.process(node, at).is_some_and(|it| it.first == process.first);
        let needed_until = if process.is_stopped { at.after(CLOCK_ERROR) } else { at };
        let is_up = process.last >= needed_until || (is_quiet && is_same);
        // Connections take a while after a start within the incident.
        let is_settled = !process.has_start
            || process.first.after(2 * self.timeout) < self.from
            || at.since(process.first) > (5 * self.timeout).max(Duration::from_secs(1));
        is_up
            && is_settled
            && self.members.stalls(node, since, at.after(2 * self.timeout)).is_empty()
    }

    /// Returns the lasting misses between running members, except those of `faulty` members.
    fn lasting_misses(&self, faulty: &[&Name]) -> Vec<ContactFailure<'h>> {
        // A node that is refused as a non-member has had an answer, so its links work.
        let refused = self.misses.iter().filter(|miss| miss.cause == Problem::NotAMember);
        let refusals = BTreeSet::from_iter(refused.map(ContactFailure::link));
        let outsiders = self.history.reports(ConditionKind::NotAMember, self.from, self.until);
        let faulty = Vec::from_iter(faulty.iter().copied().chain(outsiders.map(|it| &it.node)));

        let is_broken = |miss: &&ContactFailure<'h>| {
            // A leader that has stepped down sends no heartbeats.
            let had_ended = self.before.is_some_and(|era| {
                era.leader == *miss.peer && era.missing.is_empty() && era.end.is_some()
            });
            // The leader may take another timeout to reconnect to a member that was paused.
            let has_woken = self.members.stall_before(miss.by, miss.at, 2 * self.timeout).is_some();
            let is_explained = faulty.contains(&miss.peer)
                || faulty.contains(&miss.by)
                || refusals.contains(&miss.link())
                || (miss.cause == Problem::Unheard && (had_ended || has_woken));
            !is_explained
                && miss.cause != Problem::Untried
                && self.voters().contains(miss.peer)
                && self.ran(miss.by, miss.at, miss.at)
                && self.ran(miss.peer, miss.at, miss.at.before(2 * self.timeout))
        };
        let mut broken: Vec<ContactFailure<'h>> =
            self.misses.iter().filter(is_broken).cloned().collect();

        // A few calls may fail on a busy host. So a link counts only if a leader's contact was lost
        // on it, if both ends missed each other in a longer incident, or if its misses span an
        // election timeout.
        let is_quick = self.after.is_some() && self.until.since(self.from) < 2 * self.timeout;
        let mut lasting = BTreeSet::new();
        let mut first: BTreeMap<Link<'h>, &ContactFailure<'h>> = BTreeMap::new();
        for miss in &broken {
            let first = first.entry(miss.link()).or_insert(miss);
            let mut leaders = self.before.iter().chain(&self.after).map(|era| &era.leader);
            let is_leaders =
                !self.is_change() || leaders.any(|node| [miss.by, miss.peer].contains(&node));
            let is_loss = is_leaders
                && matches!(miss.cause, Problem::Silent | Problem::Unheard | Problem::Refused);
            let is_mutual = miss.by != first.by && !is_quick;
            if is_loss || is_mutual || miss.at.since(first.at) >= self.timeout {
                lasting.insert(miss.link());
            }
        }
        broken.retain(|miss| lasting.contains(&miss.link()));
        broken
    }

    /// Diagnoses the broken links as a cut, a one-way cut or a flapping link. The misses of
    /// `faulty` members have another explanation.
    pub(crate) fn cut(&self, faulty: &[&Name]) -> Option<Fault> {
        let broken = self.lasting_misses(faulty);
        let (first, last) = (broken.first()?, broken.last()?);
        let links: BTreeSet<Link<'h>> = broken.iter().map(ContactFailure::link).collect();
        let side = self.isolated(&links);
        let all: BTreeSet<&Name> = links.iter().flat_map(|(one, other)| [*one, *other]).collect();
        let others: Vec<&Name> = all.into_iter().filter(|node| !side.contains(node)).collect();

        // The two sides of the cut. If `side` has all ends, its first member alone is one side.
        let (one, other) = if others.is_empty() { side.split_at(1) } else { (&*side, &*others) };
        let sign = Sign::LostContact { near: owned(one), far: owned(other) };

        // The leader's misses at a single moment do not tell a cut from a pause.
        if last.at == first.at && self.before.is_some_and(|era| era.leader == *first.by) {
            let sign = Sign::Unacknowledged(first.by.clone());
            let finding = self.finding(Cause::Unknown, &side, sign);
            let candidates = [Cause::Cut, Cause::FlappingLink, Cause::Paused];
            return Some(finding.one_of(&candidates, Check::Load));
        }

        // The directions in which messages still arrived tell the kind of fault. In a one-way cut,
        // those from `from` to `to` were lost.
        let finding = |cause| self.finding(cause, &side, sign.clone());
        let (from, to) = match self.directions(&links, one, first.at, last.at) {
            (true, true) => {
                let support = Sign::ArrivedBothWays;
                if self.had_quick_round_trip(&links) {
                    return Some(finding(Cause::FlappingLink).and(support));
                }
                let candidates = [Cause::FlappingLink, Cause::ShortTimeouts];
                let check = Check::RoundTrip;
                return Some(finding(Cause::Unknown).and(support).one_of(&candidates, check));
            }
            (true, false) => (other, one),
            (false, true) => (one, other),
            (false, false) => {
                return Some(
                    self.refusal_finding(&broken, &side).unwrap_or_else(|| finding(Cause::Cut)),
                );
            }
        };
        let mut finding = finding(Cause::OneWayCut).and(Sign::ArrivedFrom(owned(to)));
        finding.direction = Some([from, to].map(owned));
        Some(finding)
    }

    /// Whether these links were fast at some time, which tells a flapping link from a constantly
    /// slow one. That is assumed if the members write signs of life.
    fn had_quick_round_trip(&self, links: &BTreeSet<Link<'h>>) -> bool {
        let (mut sent, mut was_quick) = (BTreeMap::new(), false);
        for event in
            self.history.during(self.from.after(self.timeout), self.until.after(2 * self.timeout))
        {
            let me = event.node();
            event.round_trips(&mut sent, |peer, took| {
                was_quick |=
                    took < self.timeout / 4 && links.contains(&(me.min(peer), me.max(peer)));
            });
        }
        was_quick || self.members.interval().is_some()
    }

    /// Returns the members that are cut off: for a single link both ends, unless one of them also
    /// fails to reach a third member that is provably reachable.
    fn isolated(&self, links: &BTreeSet<Link<'h>>) -> Vec<&'h Name> {
        let side = Vec::from_iter(vertex_cover(links, self.before.map(|era| &era.leader)));

        // By caller and third member: whether the first miss between them points to a cut.
        let mut first: BTreeMap<Link<'h>, bool> = BTreeMap::new();
        for event in self.history.during(self.from, self.until.after(6 * self.timeout)) {
            event.record.fact.misses(|third, cause| {
                let answers = || self.is_refusing(third) || self.ran(third, event.at, self.from);
                if side.contains(&event.node()) && !side.contains(&third) {
                    first
                        .entry((event.node(), third))
                        .or_insert_with(|| cause != Problem::Refused && answers());
                }
            });
        }
        let cut_off: BTreeSet<&Name> =
            first.into_iter().filter_map(|((by, _), is_cut)| is_cut.then_some(by)).collect();
        if links.len() == 1 && cut_off.len() == 1 { Vec::from_iter(cut_off) } else { side }
    }

    /// Finds refused connections between two running processes that never reached each other. A
    /// wrong address and a firewall both look like that.
    fn refusal_finding(&self, broken: &[ContactFailure<'h>], side: &[&Name]) -> Option<Fault> {
        let has_reached = |one: &Name, other: &Name, at| {
            self.members.process(one, at).is_some_and(|process| process.reached.contains(other))
        };
        let is_refused = |miss: &ContactFailure<'h>| {
            miss.cause == Problem::Refused
                && !has_reached(miss.by, miss.peer, miss.at)
                && !has_reached(miss.peer, miss.by, miss.at)
        };
        let miss = broken.iter().find(|miss| is_refused(miss))?;
        let sign = Sign::RefusedWhileRunning { by: miss.by.clone(), peer: miss.peer.clone() };
        let finding = self.finding(Cause::Unknown, side, sign).with_remedy(Remedy::CheckAddresses);
        Some(finding.one_of(&[Cause::Misconfigured, Cause::Cut], Check::Addresses))
    }

    /// Returns whether messages from the side `one` crossed these links, and whether those from the
    /// other side did. `first` and `last` are the times of the first and the last miss.
    fn directions(
        &self,
        links: &BTreeSet<Link<'h>>,
        one: &[&Name],
        first: Moment,
        last: Moment,
    ) -> (bool, bool) {
        let delivered = self.delivered(links, first);
        let answered = delivered.iter().find(|(.., is_answer)| *is_answer).map(|(at, ..)| *at);

        // Misses went on long after the first answer, so that answer was not the end of the fault.
        // Here and below, a side is `true` for the members in `one`.
        if answered.is_some_and(|answered| last > answered.after(2 * self.timeout)) {
            // A stateful firewall blocks the calls of one side, and lets its answers through.
            let during = delivered.iter().filter(|(at, ..)| *at < last.before(self.timeout));
            let callers: BTreeSet<bool> =
                during.map(|(_, from, is_answer)| one.contains(from) != *is_answer).collect();
            let has_failed_call = |side: bool| {
                self.misses.iter().any(|miss| {
                    links.contains(&miss.link())
                        && one.contains(&miss.by) == side
                        && miss.cause != Problem::Unheard
                })
            };
            return match *Vec::from_iter(callers) {
                [side] if !has_failed_call(side) => (side, !side),
                _ => (true, true),
            };
        }

        // A link that heals lets the stale messages of one direction through first. So only
        // messages from well before the healing count.
        let is_long = |until: &Moment| !self.is_change() || until.since(first) > 4 * self.timeout;
        let healed = answered.or(self.incident.until.filter(is_long));
        let limit =
            healed.map(|at| first.after(at.since(first) / 2).min(at.before(self.timeout * 2 / 3)));
        let limit = limit.unwrap_or(self.until.after(self.timeout / 2));
        let early = delivered.iter().filter(|(at, ..)| *at <= limit);
        let senders: Vec<&Name> =
            early.map(|(_, from, _)| *from).chain(self.leader_heard_until_lapse()).collect();
        let has_sent = |side: bool| senders.iter().any(|from| one.contains(from) == side);
        (has_sent(true), has_sent(false))
    }

    /// The messages that crossed these links: when, from whom, and whether it answered a request.
    fn delivered(
        &self,
        links: &BTreeSet<Link<'h>>,
        since: Moment,
    ) -> Vec<(Moment, &'h Name, bool)> {
        let events = self.history.during(since, self.until.after(2 * self.timeout)).iter();
        let delivered = events.filter_map(|event| {
            let (from, is_answer) = match &event.record.fact {
                Fact::VoteCast { candidate: from, .. } | Fact::LeaderKnown { leader: from, .. } => {
                    (from, false)
                }
                Fact::VoteCounted { voter: from, .. }
                | Fact::AcknowledgementReceived { follower: from, .. }
                | Fact::PeerRegained { peer: from } => (from, true),
                _ => return None,
            };
            let to = event.node();
            links.contains(&(from.min(to), from.max(to))).then_some((event.at, from, is_answer))
        });
        delivered.collect()
    }

    /// Returns the former leader, if a voter whose acknowledgements it missed still heard it when
    /// its leadership ended.
    fn leader_heard_until_lapse(&self) -> Option<&'h Name> {
        let era = self.before.filter(|era| !era.missing.is_empty())?;
        let mut contacts = self.events.iter().filter_map(|event| match &event.record.fact {
            Fact::LeaderLost { leader, contact_age, .. }
                if *leader == era.leader && era.missing.contains(event.node()) =>
            {
                Some(event.at.before(*contact_age))
            }
            _ => None,
        });
        let is_recent = |contact: Moment| {
            // A link that heals delivers old heartbeats much later.
            self.incident.from.since(contact) < self.timeout / 2
                && contact.since(self.incident.from) < self.timeout / 2
        };
        contacts.any(is_recent).then_some(&era.leader)
    }
}

/// Returns a small set of members that touches every link, chosen greedily, with `suspect` winning
/// ties. An isolated link contributes both ends.
fn vertex_cover<'h>(all: &BTreeSet<Link<'h>>, suspect: Option<&Name>) -> BTreeSet<&'h Name> {
    let mut links = all.clone();
    let mut ends = BTreeSet::<&'h Name>::new();
    loop {
        let mut degrees: BTreeMap<&Name, usize> = BTreeMap::new();
        let nodes = links.iter().flat_map(|(one, other)| [one, other]);
        nodes.for_each(|node| *degrees.entry(node).or_default() += 1);

        match degrees.iter().max_by_key(|(node, degree)| (**degree, Some(**node) == suspect)) {
            Some((node, 2..)) => {
                links.retain(|(one, other)| one != node && other != node);
                ends.insert(*node);
            }
            _ => {
                // A member with a broken link to one of `ends` is on the other side of the cut.
                let is_across = |node: &'h Name| {
                    ends.iter().any(|end| all.contains(&(node.min(*end), node.max(*end))))
                };
                let near = |&(one, other): &Link<'h>| {
                    let pairs = [(one, other), (other, one)].into_iter();
                    pairs.filter(|(node, far)| !is_across(node) || is_across(far))
                };
                let rest = links.iter().flat_map(near).map(|(node, _)| node);
                return rest.chain(ends.iter().copied()).collect();
            }
        }
    }
}

impl<'h> ContactFailure<'h> {
    fn link(&self) -> Link<'h> {
        (self.by.min(self.peer), self.by.max(self.peer))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broken_links_are_blamed_on_the_fewest_members() {
        for (broken, expected) in [
            ("a-b", "ab"),
            ("a-b a-c", "a"),
            ("a-c b-c", "c"),
            ("a-c a-d a-e b-c b-d b-e", "ab"),
            ("a-c a-d a-e b-c", "ab"),
        ] {
            let ends = broken.split([' ', '-']).map(Name::from).collect::<Vec<_>>();
            let links = ends.chunks(2).map(|pair| (&pair[0], &pair[1])).collect();

            let blamed: String =
                vertex_cover(&links, None).iter().map(ToString::to_string).collect();
            assert_eq!(blamed, expected, "{broken}");
        }
    }
}
