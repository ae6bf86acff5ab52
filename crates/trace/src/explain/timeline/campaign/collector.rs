//! Assigns each record of an election to its campaign and round.

use std::collections::BTreeMap;

use super::{Answer, Campaign, Round};
use crate::event::Event;
use crate::explain::timeline::codes::Problem;
use crate::moment::Moment;
use crate::{Ballot, Fact, Name, OrderBy};

/// The most rounds searched, in each direction, for the round of a response.
const NEAR: usize = 32;

#[derive(Default)]
pub(super) struct Collector<'h> {
    campaigns: Vec<Campaign>,
    /// The position in `campaigns` of each node's newest one.
    newest: BTreeMap<&'h Name, usize>,
    /// The rounds of each node, in time order.
    rounds: BTreeMap<&'h Name, Vec<RoundPlace>>,
    /// The last term that each node has recorded so far.
    terms: BTreeMap<&'h Name, u64>,
}

/// The start of a round, and its position: `campaigns[campaign].rounds[round]`.
struct RoundPlace {
    began: Moment,
    campaign: usize,
    round: usize,
}

impl<'h> Collector<'h> {
    /// Applies a candidate's record of its campaign, unless that began before these events.
    pub(super) fn add_request(&mut self, event: &'h Event) {
        let (me, at) = (event.node(), event.at);
        match &event.record.fact {
            Fact::ElectionStarted { trigger, attempt, .. } => {
                self.begin(me, at, Some(trigger.clone()), *attempt);
            }
            Fact::RoundStarted { ballot, term, quorum, voters, .. } => {
                let quorum = Some((*quorum, *voters));
                self.begin_round(me, Round { quorum, ..Round::new(me, *ballot, *term, at) });
            }
            Fact::VoteRequested { voter, request, .. } => {
                let Some(round) = self.open(me).and_then(|it| it.rounds.last_mut()) else { return };
                round.request = round.request.or(*request);
                round.vote(voter, Answer::Unanswered).asked.get_or_insert(at);
            }
            Fact::RoundEnded { ballot, won, granted, .. } => {
                let Some(round) = self.open_round(me, *ballot) else { return };
                round.ended = Some(at);
                round.won = *won;
                round.granted = *granted;
            }
            Fact::Elected { .. } => {
                let Some(campaign) = self.open(me) else { return };
                campaign.elected = Some(at);
            }
            Fact::ElectionEnded { outcome, .. } => {
                let Some(campaign) = self.open(me) else { return };
                campaign.ended = Some(at);
                campaign.outcome = Some(outcome.clone());
            }
            _ => {}
        }
    }

    /// Adds a vote, its receipt or a failed call to its round, if that is found.
    pub(super) fn add_response(&mut self, event: &'h Event) {
        if let Some(term) = event.record.term {
            self.terms.insert(event.node(), term);
        }

        match &event.record.fact {
            Fact::VoteCast { .. } => self.add_cast_vote(event),
            Fact::VoteCounted { .. } => self.add_counted_vote(event),
            Fact::CallFailed { to, ballot: Some(ballot), error }
                if Problem::of(error) != Problem::Unanswered =>
            {
                let round = self.find(event.node(), event.at, |round| {
                    round.ballot == *ballot && round.has_asked(to)
                });
                if let Some(round) = round {
                    round.vote(to, Answer::Failed(error.clone()));
                }
            }
            _ => {}
        }
    }

    /// Returns the campaigns in time order.
    pub(super) fn finish(mut self) -> Vec<Campaign> {
        self.campaigns.order_by_key(|campaign| campaign.at);
        self.campaigns
    }

    /// Adds a voter's record of its answer.
    fn add_cast_vote(&mut self, event: &'h Event) {
        let Fact::VoteCast { ballot, candidate, term, granted, reason, took, voted_for, .. } =
            &event.record.fact
        else {
            return;
        };
        let (voter, at) = (event.node(), event.at);
        let received = at.before(took.unwrap_or_default());
        let fits = |round: &Round| round.ballot == *ballot && round.term == *term;

        // If no round matches, infer one from this vote. Not so if the candidate has recorded that
        // term already: its round then began before these events.
        let is_old = self.terms.get(candidate).is_some_and(|own| own >= term);
        if !is_old && self.find(candidate, received, fits).is_none() {
            self.begin_round(candidate, Round::new(candidate, *ballot, *term, received));
        }
        let Some(round) = self.find(candidate, received, fits) else { return };

        // If the candidate recorded the round, only its `VoteCounted` makes this `Granted`.
        let answer = if !granted {
            Answer::Refused(reason.clone(), voted_for.clone())
        } else if let Some(ended) = round.ended
            && round.has_asked(voter)
        {
            if ended < at { Answer::Late } else { Answer::Uncounted }
        } else {
            Answer::Granted
        };
        round.vote(voter, answer).handled = Some((received, at));
    }

    /// Adds a candidate's record of a voter's answer.
    fn add_counted_vote(&mut self, event: &Event) {
        let Fact::VoteCounted {
            ballot,
            voter,
            term,
            granted,
            reason,
            counted,
            peer_took,
            request,
            ..
        } = &event.record.fact
        else {
            return;
        };
        let at = event.at;
        let round = self.find(event.node(), at, |round| {
            round.ballot == *ballot && may_have_sent(round, *request, *term)
        });
        let Some(round) = round else { return };

        let is_in_time = counted.unwrap_or(round.ended.is_none_or(|ended| at <= ended));
        let answer = if !granted {
            Answer::Refused(reason.clone(), None)
        } else if is_in_time {
            Answer::Granted
        } else {
            Answer::Late
        };

        let vote = round.vote(voter, answer.clone());
        vote.settle(answer);
        vote.apply_return(at, peer_took.unwrap_or_default());
    }

    /// Adds a campaign, and returns its position.
    fn begin(&mut self, node: &'h Name, at: Moment, trigger: Option<Name>, attempt: u64) -> usize {
        let place = self.campaigns.len();
        self.campaigns.push(Campaign {
            candidate: node.clone(),
            at,
            attempt,
            trigger,
            outcome: None,
            elected: None,
            ended: None,
            rounds: Vec::new(),
        });
        self.newest.insert(node, place);
        place
    }

    /// Adds a round to the node's newest campaign, or to one whose start is not recorded.
    fn begin_round(&mut self, node: &'h Name, round: Round) {
        let campaign = match self.newest.get(node) {
            Some(&newest) if self.campaigns[newest].may_have(&round) => newest,
            _ => self.begin(node, round.at, None, 0),
        };

        let rounds = &mut self.campaigns[campaign].rounds;
        let place = RoundPlace { began: round.at, campaign, round: rounds.len() };
        rounds.push(round);

        let places = self.rounds.entry(node).or_default();
        places.insert(places.partition_point(|it| it.began <= place.began), place);
    }

    /// Returns the node's newest campaign, unless it has ended.
    fn open(&mut self, node: &Name) -> Option<&mut Campaign> {
        self.campaigns.get_mut(*self.newest.get(node)?).filter(|own| own.ended.is_none())
    }

    /// Returns the last undecided round of `ballot` in the node's newest campaign.
    fn open_round(&mut self, node: &Name, ballot: Ballot) -> Option<&mut Round> {
        let campaign = self.campaigns.get_mut(*self.newest.get(node)?)?;
        campaign.rounds.iter_mut().rfind(|round| round.ballot == ballot && round.ended.is_none())
    }

    /// Returns the newest matching round before `at`, or else, as clocks differ, the next.
    fn find(&mut self, of: &Name, at: Moment, fits: impl Fn(&Round) -> bool) -> Option<&mut Round> {
        let places = self.rounds.get(of)?;
        let (before, after) = places.split_at(places.partition_point(|it| it.began < at));
        let mut near = before.iter().rev().take(NEAR).chain(after.iter().take(NEAR));

        let place = near.find(|it| fits(&self.campaigns[it.campaign].rounds[it.round]))?;
        Some(&mut self.campaigns[place.campaign].rounds[place.round])
    }
}

/// Whether `round` may have sent the answered request. Request numbers rise, so a reply is for the
/// newest round that began at or below its number. Without numbers, the term decides.
fn may_have_sent(round: &Round, request: Option<u64>, term: Option<u64>) -> bool {
    match (round.request, request) {
        (Some(first), Some(request)) => first <= request,
        _ => term.is_none_or(|term| round.term == term),
    }
}
