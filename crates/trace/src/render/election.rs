//! Groups campaigns into elections for display, one per incident.

use std::cmp::Reverse;
use std::time::Duration;

use crate::explain::{
    Campaign, Cause, Era, History, Incident, IncidentKind, Moment, Reason, Reviewer, Round, Status,
};
use crate::time::{Band, length};
use crate::{Ballot, Fact, OrderBy};

/// Nanoseconds within which a campaign outside any incident joins an election of its term.
const GAP_MAX: u64 = 1_000_000_000;
/// A member's incident begins at its last contact, up to this long before its recorded stop.
const LAST_CONTACT: Duration = Duration::from_secs(1);
/// A time without a leader of more nanoseconds than this is no ordinary failover.
const FAILOVER_MAX: u64 = 5_000_000_000;
/// The most leader changes that are diagnosed for their title.
const REVIEWS_MAX: usize = 50;

/// An incident with the campaigns that started in it, or campaigns outside of any incident.
#[derive(Debug, Default)]
pub(super) struct Election {
    pub(super) incident: Option<Incident>,
    pub(super) time: Band,
    pub(super) campaigns: Vec<Campaign>,
    /// The leaderships before and after, if this is a leader change.
    pub(super) previous: Option<Era>,
    pub(super) won: Option<Era>,
    /// The leaderless time of a leader change, and its length as text.
    pub(super) outage: Option<(Band, String)>,
    /// The time without work that this is part of.
    pub(super) downtime: Option<Band>,
    /// Whether this is only a member's orderly shutdown, and its restart if one followed.
    pub(super) is_clean_stop: bool,
    /// The headline of the cause that kept the group from electing a leader.
    pub(super) obstacle: Option<String>,
}

/// Returns the elections in time order, with each campaign that had a round assigned to one.
pub(super) fn elections(history: &History, mut campaigns: Vec<Campaign>) -> Vec<Election> {
    let incidents = history.incidents();
    let mut all: Vec<Election> = incidents.iter().map(|one| Election::of(history, one)).collect();

    // Date a winner by its election: it may have started while the former leader still led.
    let time_of = |campaign: &Campaign| campaign.elected.unwrap_or(campaign.at);
    campaigns.order_by_key(time_of);

    // Indexes into `all`, which begins with the incidents: the first incident not yet begun, those
    // in progress, and the election of the previous campaign.
    let (mut next, mut open, mut last) = (0, Vec::new(), None::<usize>);
    for campaign in campaigns.into_iter().filter(|campaign| !campaign.rounds.is_empty()) {
        // First choice: an incident in progress, preferably a leader change.
        let now = time_of(&campaign);
        let begun = incidents.partition_point(|incident| incident.from <= now);
        open.extend(std::mem::replace(&mut next, begun)..begun);
        open.retain(|at| incidents[*at].until.is_none_or(|until| now <= until));
        let within = open.iter().copied().max_by_key(|at| all[*at].outage.is_some());

        // Second choice: the previous election or the next incident, if close and of the same term.
        let time = Band::new(campaign.at.0, campaign.end().0);
        let around = Band::new(time.from.saturating_sub(GAP_MAX), time.to.saturating_add(GAP_MAX));
        let mut near = last.into_iter().chain(Some(begun).filter(|at| *at < incidents.len()));
        let near =
            near.find(|at| all[*at].term() == campaign.term() && all[*at].time.meets(around));

        // Otherwise the campaign starts an election without an incident.
        let at = within.or(near).unwrap_or_else(|| {
            all.push(Election { time, ..Election::default() });
            all.len() - 1
        });

        // An election starts with its first campaign, and ends with its incident if it has one.
        let election = &mut all[at];
        if election.campaigns.is_empty() || time.from < election.time.from {
            election.time = Band::new(time.from, election.time.to);
        }
        if election.incident.is_none() {
            election.time = election.time.with(time);
        }
        election.campaigns.push(campaign);
        last = Some(at);
    }

    // After an orderly shutdown of the whole group, the lack of a leader is not an outage.
    if history.health().status == Status::Stopped {
        all.retain(|election| !election.is_open() || !election.campaigns.is_empty());
    }
    all.order_by_key(|election| election.time.from);
    all
}

/// Sets the `obstacle` of each lost quorum and each other long outage, among the longest.
pub(super) fn diagnose(reviewer: &Reviewer<'_>, elections: &mut [Election]) {
    let changes = elections.iter_mut().filter(|one| one.previous.is_some() && one.won.is_some());
    let mut outages = Vec::from_iter(changes.filter_map(|one| Some((one.outage.as_ref()?.0, one))));
    outages.order_by_key(|(time, _)| Reverse(time.len()));

    for (time, election) in outages.into_iter().take(REVIEWS_MAX) {
        let Some(explanation) = reviewer.at(Moment(time.from)).explanation else { continue };
        if explanation.cause.cause == Cause::NoQuorum || time.len() > FAILOVER_MAX {
            election.obstacle = Some(explanation.cause.headline());
        }
    }
}

impl Election {
    fn of(history: &History, incident: &Incident) -> Election {
        let time = Band::new(incident.from.0, incident.until.unwrap_or(history.span().1).0);
        let era = |at: Option<usize>| history.eras().get(at?).cloned();

        let (mut previous, mut won, mut outage) = (None, None, None);
        if let IncidentKind::Change { before, after } = incident.kind {
            let is_exact = history.outage(incident).is_some_and(|of| of.at_least == of.at_most);
            let bound = if is_exact { "" } else { "up to " };
            let so_far = if incident.until.is_some() { "" } else { " so far" };
            (previous, won) = (era(before), era(after));
            outage = Some((time, format!("{bound}{}{so_far}", length(time.len()))));
        }

        let is_clean_stop = is_clean_stop(history, incident);
        let incident = Some(incident.clone());
        Election { incident, time, previous, won, outage, is_clean_stop, ..Election::default() }
    }

    pub(super) fn term(&self) -> Option<u64> {
        self.won.as_ref().map(|era| era.term).or_else(|| self.campaigns.last()?.term())
    }

    /// Whether this election is for `term`, or includes a failed vote in `term`.
    pub(super) fn is_of(&self, term: u64) -> bool {
        let is_vote = |round: &Round| (round.ballot, round.term) == (Ballot::Vote, term);
        self.term() == Some(term) || self.rounds().any(is_vote)
    }

    pub(super) fn is_open(&self) -> bool {
        self.incident.as_ref().is_some_and(|incident| incident.until.is_none())
    }

    /// Returns the time of the election together with its leaderless time.
    pub(super) fn whole(&self) -> Band {
        self.outage.as_ref().map_or(self.time, |(outage, _)| outage.with(self.time))
    }

    pub(super) fn rounds(&self) -> impl Iterator<Item = &Round> {
        self.campaigns.iter().flat_map(|campaign| &campaign.rounds)
    }

    /// Returns the rounds in time order, with identical consecutive ones merged and counted.
    pub(super) fn rows(&self) -> Vec<(&Round, usize)> {
        let mut rounds: Vec<&Round> = self.rounds().collect();
        rounds.order_by_key(|round| round.at);
        let alike = rounds.chunk_by(|one, other| {
            let [ones, others] = [one, other].map(|round| {
                let answers = round.votes.iter().map(|vote| (&vote.voter, &vote.answer));
                ((&round.candidate, round.ballot, round.term, round.won), answers)
            });
            ones.0 == others.0 && ones.1.eq(others.1)
        });
        alike.map(|alike| (alike[0], alike.len())).collect()
    }
}

/// Whether the incident is a member's recorded shutdown, after which it did not return with a lost
/// disk (`amnesiac`).
fn is_clean_stop(history: &History, incident: &Incident) -> bool {
    let IncidentKind::Member(member) = &incident.kind else { return false };
    let own_facts = |until| {
        let events = history.during(incident.from, until).iter();
        events.filter(|event| event.node() == member).map(|event| &event.record.fact)
    };

    let has_shut_down = own_facts(incident.from.after(LAST_CONTACT))
        .take_while(|fact| !matches!(fact, Fact::Started { .. }))
        .any(is_orderly_stop);
    let has_lost_disk = own_facts(incident.until.unwrap_or(history.span().1))
        .any(|fact| matches!(fact, Fact::Started { amnesiac: true, .. }));
    has_shut_down && !has_lost_disk
}

/// Whether this is a requested shutdown, unlike the stop of a member that found a duplicate of
/// itself. Spans record no cause, so each of their stops counts.
fn is_orderly_stop(fact: &Fact) -> bool {
    let Fact::Stopped { cause } = fact else { return false };
    cause.as_ref().is_none_or(|it| Reason::of(it) == Reason::Shutdown)
}
