//! Campaigns, with each round and each answer, joined from what candidates and voters recorded.
//!
//! One exchange leaves up to three facts: the candidate's `VoteRequested`, the voter's `VoteCast`,
//! and the candidate's `VoteCounted`. Either side's records may be missing.

use std::collections::BTreeMap;
use std::time::Duration;

use super::codes::Problem;
use crate::event::Event;
use crate::fact::may_discard_vote;
use crate::moment::Moment;
use crate::{Ballot, Fact, Name, OrderBy};

/// The most rounds searched, in each direction, for the round of a response.
const NEAR: usize = 32;
/// Rounds that only voters recorded are of one campaign if they are closer than this.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Campaign {
    pub(crate) candidate: Name,
    pub(crate) at: Moment,
    /// The attempt number since a leader was known, from 1; 0 if its start was not recorded.
    pub(crate) attempt: u64,
    pub(crate) trigger: Option<Name>,
    pub(crate) outcome: Option<Name>,
    pub(crate) elected: Option<Moment>,
    ended: Option<Moment>,
    pub(crate) rounds: Vec<Round>,
}

#[derive(Debug)]
pub(crate) struct Round {
    pub(crate) candidate: Name,
    pub(crate) ballot: Ballot,
    pub(crate) term: u64,
    /// The quorum size and the number of voters; `None` if only voters recorded the round.
    pub(crate) quorum: Option<(u64, u64)>,
    pub(crate) at: Moment,
    ended: Option<Moment>,
    pub(crate) won: Option<bool>,
    /// The votes that the candidate had counted when the round ended, its own included.
    pub(crate) granted: Option<u64>,
    /// The number of its first request.
    request: Option<u64>,
    pub(crate) votes: Vec<Vote>,
}

#[derive(Debug)]
pub(crate) struct Vote {
    pub(crate) voter: Name,
    pub(crate) asked: Option<Moment>,
    /// When the voter received the request, and when it responded.
    pub(crate) handled: Option<(Moment, Moment)>,
    pub(crate) returned: Option<Moment>,
    pub(crate) answer: Answer,
    /// The candidate has counted or discarded the vote, whatever the voter recorded.
    is_settled: bool,
}

/// The result of a vote request. If records disagree, the later variant wins, until the candidate
/// has settled it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Answer {
    Unanswered,
    Failed(Name),
    /// With the reason, and for whom the voter had voted.
    Refused(Name, Option<Name>),
    /// Granted in time, but no record shows that it reached the candidate.
    Uncounted,
    /// Granted, or received, after the round had ended.
    Late,
    Granted,
}

/// Reconstructs the campaigns in `events`, in time order.
pub(crate) fn campaigns(events: &[Event]) -> Vec<Campaign> {
    let mut all = Campaigns::default();
    // Requests come first: clocks are not so exact that each answer follows its request.
    events.iter().for_each(|event| _ = all.add_request(event));
    events.iter().for_each(|event| _ = all.add_response(event));
    all.campaigns.order_by_key(|campaign| campaign.at);
    all.campaigns
}

impl Campaign {
    pub(crate) fn term(&self) -> Option<u64> {
        self.rounds.last().map(|round| round.term)
    }

    pub(crate) fn end(&self) -> Moment {
        let votes = self.rounds.iter().flat_map(|round| &round.votes);
        let signs = votes.filter_map(|vote| vote.returned.or(vote.handled.map(|(_, at)| at)));
        self.ended.or(self.elected).or_else(|| signs.max()).unwrap_or(self.at)
    }

    /// Whether `round` belongs here. Without the candidate's records, time and term decide.
    fn may_have(&self, round: &Round) -> bool {
        let last = self.rounds.last().map_or(self.at, |last| last.at);
        let is_near = round.at.since(last).max(last.since(round.at)) < PAUSE;
        let is_recorded = self.trigger.is_some() && round.quorum.is_some();
        self.ended.is_none() && (is_recorded || (is_near && self.term() == Some(round.term)))
    }
}

impl Round {
    fn new(candidate: &Name, ballot: Ballot, term: u64, at: Moment) -> Round {
        let (candidate, votes) = (candidate.clone(), Vec::new());
        let (quorum, ended, won, granted, request) = Default::default();
        Round { candidate, ballot, term, quorum, at, ended, won, granted, request, votes }
    }

    /// Returns the voter's entry, after raising its answer to at least `answer`.
    fn vote(&mut self, voter: &Name, answer: Answer) -> &mut Vote {
        let place = self.votes.binary_search_by_key(&voter, |vote| &vote.voter);
        let place = place.unwrap_or_else(|place| {
            let (voter, answer) = (voter.clone(), Answer::Unanswered);
            let (asked, handled, returned, is_settled) = Default::default();
            let vote = Vote { voter, asked, handled, returned, answer, is_settled };
            self.votes.insert(place, vote);
            place
        });
        let vote = &mut self.votes[place];
        if !vote.is_settled {
            vote.answer = answer.max(vote.answer.clone());
        }
        vote
    }

    fn has_asked(&self, voter: &Name) -> bool {
        self.votes.iter().any(|vote| vote.voter == *voter && vote.asked.is_some())
    }
}

impl Vote {
    pub(crate) fn took(&self) -> Option<Duration> {
        Some(self.returned?.since(self.asked?))
    }

    /// Applies the candidate's own record of the answer. A grant that it has counted is final.
    fn settle(&mut self, answer: Answer) {
        let is_discarded =
            matches!(&answer, Answer::Refused(reason, _) if may_discard_vote(reason));
        if answer == Answer::Granted || (is_discarded && !self.is_settled) {
            self.answer = answer;
            self.is_settled = true;
        }
    }
}

#[derive(Default)]
struct Campaigns<'h> {
    campaigns: Vec<Campaign>,
    /// The position in `campaigns` of each node's newest one.
    newest: BTreeMap<&'h Name, usize>,
    /// The rounds of each node: the start, the campaign, and the place in it.
    rounds: BTreeMap<&'h Name, Vec<(Moment, usize, usize)>>,
    /// The last term that each node has recorded so far.
    terms: BTreeMap<&'h Name, u64>,
}

impl<'h> Campaigns<'h> {
    fn begin(&mut self, node: &'h Name, at: Moment, trigger: Option<Name>, attempt: u64) -> usize {
        let (candidate, rounds, place) = (node.clone(), Vec::new(), self.campaigns.len());
        let (outcome, elected, ended) = Default::default();
        let new = Campaign { candidate, at, attempt, trigger, outcome, elected, ended, rounds };
        self.campaigns.push(new);
        self.newest.insert(node, place);
        place
    }

    fn begin_round(&mut self, node: &'h Name, round: Round) {
        let newest = self.newest.get(node).filter(|at| self.campaigns[**at].may_have(&round));
        let campaign = newest.copied().unwrap_or_else(|| self.begin(node, round.at, None, 0));
        let (all, own) = (self.rounds.entry(node).or_default(), &mut self.campaigns[campaign]);
        let after = all.partition_point(|(began, ..)| *began <= round.at);
        all.insert(after, (round.at, campaign, own.rounds.len()));
        own.rounds.push(round);
    }

    /// Returns the node's newest campaign, unless it has ended.
    fn open(&mut self, node: &Name) -> Option<&mut Campaign> {
        self.campaigns.get_mut(*self.newest.get(node)?).filter(|own| own.ended.is_none())
    }

    /// Returns the newest matching round before `at`, or else, as clocks differ, the next.
    fn find(&mut self, of: &Name, at: Moment, fits: impl Fn(&Round) -> bool) -> Option<&mut Round> {
        let all = self.rounds.get(of)?;
        let (before, after) = all.split_at(all.partition_point(|(began, ..)| *began < at));
        let mut near = before.iter().rev().take(NEAR).chain(after.iter().take(NEAR));
        let (_, own, round) = near.find(|(_, own, at)| fits(&self.campaigns[*own].rounds[*at]))?;
        Some(&mut self.campaigns[*own].rounds[*round])
    }

    /// Applies a candidate's record of its campaign. Returns `None` if that is not found.
    fn add_request(&mut self, event: &'h Event) -> Option<()> {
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
                let round = self.open(me)?.rounds.last_mut()?;
                round.request = round.request.or(*request);
                round.vote(voter, Answer::Unanswered).asked.get_or_insert(at);
            }
            Fact::RoundEnded { ballot, won, granted, .. } => {
                let own = self.campaigns.get_mut(*self.newest.get(me)?)?;
                let is_open = |round: &&mut Round| round.ballot == *ballot && round.ended.is_none();
                let round = own.rounds.iter_mut().rfind(is_open)?;
                (round.ended, round.won, round.granted) = (Some(at), *won, *granted);
            }
            Fact::Elected { .. } => self.open(me)?.elected = Some(at),
            Fact::ElectionEnded { outcome, .. } => {
                let own = self.open(me)?;
                (own.ended, own.outcome) = (Some(at), Some(outcome.clone()));
            }
            _ => {}
        }
        Some(())
    }

    /// Adds a vote, its receipt or a failed call to its round. `None` only ends this early.
    fn add_response(&mut self, event: &'h Event) -> Option<()> {
        let (me, at) = (event.node(), event.at);
        self.terms.extend(event.record.term.map(|term| (me, term)));
        match &event.record.fact {
            Fact::VoteCast {
                ballot, candidate, term, granted, reason, took, voted_for, ..
            } => {
                let received = at.before(took.unwrap_or_default());
                let fits = |round: &Round| (round.ballot, round.term) == (*ballot, *term);
                // If no round matches, infer one from this vote. Not so if the candidate has
                // recorded that term already: its round then began before these events.
                let is_old = self.terms.get(candidate).is_some_and(|own| own >= term);
                if !is_old && self.find(candidate, received, fits).is_none() {
                    self.begin_round(candidate, Round::new(candidate, *ballot, *term, received));
                }
                let round = self.find(candidate, received, fits)?;

                // If the candidate recorded the round, only its `VoteCounted` makes this `Granted`.
                let answer = match round.ended.filter(|_| round.has_asked(me)) {
                    _ if !granted => Answer::Refused(reason.clone(), voted_for.clone()),
                    Some(ended) if ended < at => Answer::Late,
                    Some(_) => Answer::Uncounted,
                    None => Answer::Granted,
                };
                round.vote(me, answer).handled = Some((received, at));
            }
            Fact::VoteCounted {
                ballot,
                voter,
                term,
                granted,
                reason,
                counted,
                peer_took,
                request,
                ..
            } => {
                // Request numbers rise, so the reply is for the newest round that began at or below
                // its number. Without numbers, the term decides.
                let round = self.find(me, at, |round| match (round.request, request) {
                    (Some(first), Some(request)) => round.ballot == *ballot && first <= *request,
                    _ => round.ballot == *ballot && term.is_none_or(|term| round.term == term),
                })?;
                let answer = match counted.unwrap_or(round.ended.is_none_or(|ended| at <= ended)) {
                    _ if !granted => Answer::Refused(reason.clone(), None),
                    true => Answer::Granted,
                    false => Answer::Late,
                };
                let vote = round.vote(voter, answer.clone());
                vote.settle(answer);
                vote.returned = Some(at);
                // Without the voter's record, assume equal latency in both directions.
                let way = at.since(vote.asked?).saturating_sub(peer_took.unwrap_or_default()) / 2;
                vote.handled.get_or_insert((vote.asked?.after(way), at.before(way)));
            }
            Fact::CallFailed { to, ballot: Some(ballot), error }
                if Problem::of(error) != Problem::Unanswered =>
            {
                let round = self.find(me, at, |own| own.ballot == *ballot && own.has_asked(to))?;
                round.vote(to, Answer::Failed(error.clone()));
            }
            _ => {}
        }
        Some(())
    }
}
