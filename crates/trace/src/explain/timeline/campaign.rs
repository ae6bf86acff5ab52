//! Campaigns, with each round and each answer, joined from what candidates and voters recorded.
//!
//! One exchange leaves up to three facts: the candidate's `VoteRequested`, the voter's `VoteCast`,
//! and the candidate's `VoteCounted`. Either side's records may be missing.

mod collector;

use std::time::Duration;

use self::collector::Collector;
use crate::event::Event;
use crate::fact::may_discard_vote;
use crate::moment::Moment;
use crate::{Ballot, Name};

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
    let mut collector = Collector::default();

    // Requests come first: clocks are not so exact that each answer follows its request.
    for event in events {
        collector.add_request(event);
    }
    for event in events {
        collector.add_response(event);
    }
    collector.finish()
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
        Round {
            candidate: candidate.clone(),
            ballot,
            term,
            quorum: None,
            at,
            ended: None,
            won: None,
            granted: None,
            request: None,
            votes: Vec::new(),
        }
    }

    /// Returns the voter's entry, after raising its answer to at least `answer`.
    fn vote(&mut self, voter: &Name, answer: Answer) -> &mut Vote {
        let place = self.votes.binary_search_by_key(&voter, |vote| &vote.voter);
        let place = place.unwrap_or_else(|place| {
            self.votes.insert(place, Vote::new(voter));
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
    fn new(voter: &Name) -> Vote {
        Vote {
            voter: voter.clone(),
            asked: None,
            handled: None,
            returned: None,
            answer: Answer::Unanswered,
            is_settled: false,
        }
    }

    /// Applies the time at which the answer reached the candidate. Without the voter's record, it
    /// estimates `handled` from the voter's processing time, and equal latency in both directions.
    fn apply_return(&mut self, at: Moment, peer_took: Duration) {
        self.returned = Some(at);
        if let Some(asked) = self.asked {
            let one_way = at.since(asked).saturating_sub(peer_took) / 2;
            self.handled.get_or_insert((asked.after(one_way), at.before(one_way)));
        }
    }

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
