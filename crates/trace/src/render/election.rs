//! Groups campaigns into elections for display, one per incident.

use std::cmp::Reverse;
use std::time::Duration;

use crate::explain::{
    Campaign, Cause, Era, History, Incident, IncidentKind, Moment, Reason, Reviewer, Round, Status,
    Vote,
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
    /// Set if this is a leader change.
    pub(super) outage: Option<Outage>,
    /// The time without work that this is part of.
    pub(super) downtime: Option<Band>,
    /// Whether this is only a member's orderly shutdown, and its restart if one followed.
    pub(super) is_clean_stop: bool,
    /// The headline of the cause that kept the group from electing a leader.
    pub(super) obstacle: Option<String>,
}

/// The leaderless time of a leader change.
#[derive(Debug)]
pub(super) struct Outage {
    pub(super) time: Band,
    /// The length with its bound, such as `up to 2.64 s`.
    pub(super) figure: String,
}

/// A row in the table of votes.
pub(super) struct Row<'e> {
    pub(super) round: &'e Round,
    /// How often the round occurred in succession with the same answers.
    pub(super) times: usize,
}

/// Assigns campaigns, which must come in the order of [`date`], to elections.
struct Assigner<'h> {
    incidents: &'h [Incident],
    /// One election for each incident, at the same index, and then those without an incident.
    elections: Vec<Election>,
    /// The number of incidents that have begun.
    begun: usize,
    /// The indexes of the incidents in progress.
    open: Vec<usize>,
    /// The index of the election of the previous campaign.
    previous: Option<usize>,
}

/// Returns the elections in time order, with each campaign that had a round assigned to one.
pub(super) fn elections(history: &History, mut campaigns: Vec<Campaign>) -> Vec<Election> {
    campaigns.retain(|campaign| !campaign.rounds.is_empty());
    campaigns.order_by_key(date);

    let mut assigner = Assigner::new(history);
    for campaign in campaigns {
        assigner.assign(campaign);
    }
    let mut all = assigner.elections;

    // After an orderly shutdown of the whole group, the lack of a leader is not an outage.
    if history.health().status == Status::Stopped {
        all.retain(|election| !election.is_open() || !election.campaigns.is_empty());
    }
    all.order_by_key(|election| election.time.from);
    all
}

/// Sets the `obstacle` of each lost quorum and each other long outage, among the longest.
pub(super) fn diagnose(reviewer: &Reviewer<'_>, elections: &mut [Election]) {
    let mut outages = Vec::new();
    for election in elections {
        let has_both_leaders = election.previous.is_some() && election.won.is_some();
        if has_both_leaders && let Some(time) = election.leaderless() {
            outages.push((time, election));
        }
    }
    outages.order_by_key(|(time, _)| Reverse(time.len()));

    for (time, election) in outages.into_iter().take(REVIEWS_MAX) {
        let Some(explanation) = reviewer.at(Moment(time.from)).explanation else { continue };
        if explanation.cause.cause == Cause::NoQuorum || time.len() > FAILOVER_MAX {
            election.obstacle = Some(explanation.cause.headline());
        }
    }
}

impl<'h> Assigner<'h> {
    fn new(history: &'h History) -> Assigner<'h> {
        let incidents = history.incidents();
        let elections = incidents.iter().map(|incident| Election::of(history, incident)).collect();
        Assigner { incidents, elections, begun: 0, open: Vec::new(), previous: None }
    }

    fn assign(&mut self, campaign: Campaign) {
        self.advance_to(date(&campaign));

        let time = Band::new(campaign.at.0, campaign.end().0);
        let known = self.in_progress().or_else(|| self.nearby(campaign.term(), time));
        let at = known.unwrap_or_else(|| {
            self.elections.push(Election { time, ..Election::default() });
            self.elections.len() - 1
        });

        self.elections[at].add(campaign, time);
        self.previous = Some(at);
    }

    fn advance_to(&mut self, now: Moment) {
        let begun = self.incidents.partition_point(|incident| incident.from <= now);
        self.open.extend(self.begun..begun);
        self.begun = begun;
        self.open.retain(|at| self.incidents[*at].until.is_none_or(|until| now <= until));
    }

    /// Returns an incident in progress, preferably a leader change.
    fn in_progress(&self) -> Option<usize> {
        self.open.iter().copied().max_by_key(|at| self.elections[*at].outage.is_some())
    }

    /// Returns the previous election or the next incident, if it is of `term` and close to `time`.
    fn nearby(&self, term: Option<u64>, time: Band) -> Option<usize> {
        let around = Band::new(time.from.saturating_sub(GAP_MAX), time.to.saturating_add(GAP_MAX));
        let next = (self.begun < self.incidents.len()).then_some(self.begun);
        [self.previous, next].into_iter().flatten().find(|at| {
            let election = &self.elections[*at];
            election.term() == term && election.time.meets(around)
        })
    }
}

impl Election {
    fn of(history: &History, incident: &Incident) -> Election {
        let (_, last) = history.span();
        let time = Band::new(incident.from.0, incident.until.unwrap_or(last).0);
        let mut election = Election {
            incident: Some(incident.clone()),
            time,
            is_clean_stop: is_clean_stop(history, incident),
            ..Election::default()
        };

        if let IncidentKind::Change { before, after } = incident.kind {
            election.previous = before.and_then(|at| history.eras().get(at)).cloned();
            election.won = after.and_then(|at| history.eras().get(at)).cloned();
            election.outage = Some(Outage::of(history, incident, time));
        }
        election
    }

    /// Adds a campaign that lasted for `time`. An election starts with its first campaign, and ends
    /// with its incident if it has one.
    fn add(&mut self, campaign: Campaign, time: Band) {
        if self.campaigns.is_empty() || time.from < self.time.from {
            self.time = Band::new(time.from, self.time.to);
        }
        if self.incident.is_none() {
            self.time = self.time.with(time);
        }
        self.campaigns.push(campaign);
    }

    pub(super) fn term(&self) -> Option<u64> {
        self.won.as_ref().map(|era| era.term).or_else(|| self.campaigns.last()?.term())
    }

    /// Whether this election is for `term`, or includes a failed vote in `term`.
    pub(super) fn is_of(&self, term: u64) -> bool {
        self.term() == Some(term)
            || self.rounds().any(|round| round.ballot == Ballot::Vote && round.term == term)
    }

    pub(super) fn is_open(&self) -> bool {
        self.incident.as_ref().is_some_and(|incident| incident.until.is_none())
    }

    /// Returns the time without a leader, if this is a leader change.
    pub(super) fn leaderless(&self) -> Option<Band> {
        self.outage.as_ref().map(|outage| outage.time)
    }

    /// Returns the time of the election together with its leaderless time.
    pub(super) fn whole(&self) -> Band {
        self.leaderless().map_or(self.time, |leaderless| leaderless.with(self.time))
    }

    pub(super) fn rounds(&self) -> impl Iterator<Item = &Round> {
        self.campaigns.iter().flat_map(|campaign| &campaign.rounds)
    }

    /// Returns the rounds in time order, with identical consecutive ones merged and counted.
    pub(super) fn rows(&self) -> Vec<Row<'_>> {
        let mut rounds: Vec<&Round> = self.rounds().collect();
        rounds.order_by_key(|round| round.at);
        let repeats = rounds.chunk_by(|one, other| is_repeat(one, other));
        repeats.map(|rounds| Row { round: rounds[0], times: rounds.len() }).collect()
    }
}

impl Outage {
    fn of(history: &History, incident: &Incident, time: Band) -> Outage {
        let is_exact = history.outage(incident).is_some_and(|of| of.at_least == of.at_most);
        let bound = if is_exact { "" } else { "up to " };
        let so_far = if incident.until.is_some() { "" } else { " so far" };
        Outage { time, figure: format!("{bound}{}{so_far}", length(time.len())) }
    }
}

/// Dates a winner by its election: it may have started while the former leader still led.
fn date(campaign: &Campaign) -> Moment {
    campaign.elected.unwrap_or(campaign.at)
}

/// Whether both rounds asked the same, and got the same answers.
fn is_repeat(one: &Round, other: &Round) -> bool {
    one.candidate == other.candidate
        && one.ballot == other.ballot
        && one.term == other.term
        && one.won == other.won
        && one.votes.len() == other.votes.len()
        && one.votes.iter().zip(&other.votes).all(|(one, other)| is_same_answer(one, other))
}

fn is_same_answer(one: &Vote, other: &Vote) -> bool {
    one.voter == other.voter && one.answer == other.answer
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
    let (_, last) = history.span();
    let has_lost_disk = own_facts(incident.until.unwrap_or(last))
        .any(|fact| matches!(fact, Fact::Started { amnesiac: true, .. }));
    has_shut_down && !has_lost_disk
}

/// Whether this is a requested shutdown, unlike the stop of a member that found a duplicate of
/// itself. Spans record no cause, so each of their stops counts.
fn is_orderly_stop(fact: &Fact) -> bool {
    let Fact::Stopped { cause } = fact else { return false };
    cause.as_ref().is_none_or(|it| Reason::of(it) == Reason::Shutdown)
}
