//! Converts the messages of an election to arrows between lanes.

use std::collections::HashMap;

use super::describe;
use super::election::Election;
use super::group::GroupChart;
use super::svg::Verdict;
use crate::explain::{Answer, Event, Moment, Trigger, Vote};
use crate::{Fact, Name, OrderBy};

/// An arrow between the lanes with the indexes `from` and `to`.
#[derive(Debug)]
pub(super) struct Message {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) sent: u64,
    /// `None` if no arrival is recorded.
    pub(super) arrived: Option<u64>,
    pub(super) kind: MessageKind,
    pub(super) note: String,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum MessageKind {
    VoteRequest,
    VoteResponse(Verdict),
    /// A transfer, a new leader's first message, or an acknowledgement of that.
    Other,
}

/// The sender of a message, and the time at which it sent it.
#[derive(Clone, Copy)]
struct Departure<'h> {
    node: &'h Name,
    at: Moment,
}

/// The messages other than votes that have been sent. Each is drawn at the event of its arrival.
#[derive(Default)]
struct InFlight<'h> {
    transfer: Option<Departure<'h>>,
    /// When each leader was elected, and so sent its first message.
    elected: HashMap<&'h Name, Moment>,
    /// By follower and leader.
    acknowledged: HashMap<(&'h Name, &'h Name), Moment>,
}

struct Arrows<'g> {
    group: &'g GroupChart,
    all: Vec<Message>,
}

/// Returns the election's arrows in the order of sending. Nodes without a lane are skipped.
pub(super) fn messages(group: &GroupChart, election: &Election) -> Vec<Message> {
    let mut arrows = Arrows { group, all: Vec::new() };
    for round in election.rounds() {
        for vote in &round.votes {
            arrows.add_request(&round.candidate, vote);
            arrows.add_response(&round.candidate, vote);
        }
    }

    let mut in_flight = InFlight::default();
    for event in group.events(election.whole().widened()) {
        if let Some(departure) = in_flight.apply(event) {
            arrows.add(departure, event.node(), Some(event.at), MessageKind::Other, String::new());
        }
    }

    arrows.all.order_by_key(|message| message.sent);
    arrows.all
}

/// Returns what an answer meant for the candidate.
pub(super) fn verdict(answer: &Answer) -> Verdict {
    match answer {
        Answer::Granted => Verdict::Granted,
        Answer::Refused(..) => Verdict::Refused,
        Answer::Late | Answer::Uncounted | Answer::Failed(_) | Answer::Unanswered => Verdict::Lost,
    }
}

impl MessageKind {
    pub(super) fn css(self) -> &'static str {
        match self {
            MessageKind::VoteRequest => "ask",
            MessageKind::VoteResponse(verdict) => verdict.css(),
            MessageKind::Other => "say",
        }
    }
}

impl Arrows<'_> {
    fn add_request(&mut self, candidate: &Name, vote: &Vote) {
        let Some(asked) = vote.asked else { return };
        let received = vote.handled.map(|(received, _)| received);

        // Without the voter's record there is no arrow back, so the request carries the answer.
        let note = if received.is_none() { describe::answer(&vote.answer) } else { String::new() };
        let departure = Departure { node: candidate, at: asked };
        self.add(departure, &vote.voter, received, MessageKind::VoteRequest, note);
    }

    fn add_response(&mut self, candidate: &Name, vote: &Vote) {
        let Some((_, answered)) = vote.handled else { return };

        // The arrow shows what the voter said, even if the candidate did not count it.
        let (verdict, note) = match vote.answer {
            Answer::Refused(..) => (Verdict::Refused, describe::answer(&vote.answer)),
            _ => (Verdict::Granted, String::new()),
        };
        let departure = Departure { node: &vote.voter, at: answered };
        self.add(departure, candidate, vote.returned, MessageKind::VoteResponse(verdict), note);
    }

    fn add(
        &mut self,
        departure: Departure<'_>,
        receiver: &Name,
        arrived: Option<Moment>,
        kind: MessageKind,
        note: String,
    ) {
        let Some(from) = self.group.node(departure.node) else { return };
        let Some(to) = self.group.node(receiver) else { return };

        // The two times are of different clocks, and no arrow may point backwards.
        let sent = departure.at.0;
        let arrived = arrived.map(|at| at.0.max(sent));
        self.all.push(Message { from, to, sent, arrived, kind, note });
    }
}

impl<'h> InFlight<'h> {
    /// Notes a message that `event` sends, or returns the departure of the one that it receives.
    fn apply(&mut self, event: &'h Event) -> Option<Departure<'h>> {
        let node = event.node();
        match &event.record.fact {
            Fact::TransferStarted { .. } => {
                self.transfer = Some(Departure { node, at: event.at });
                None
            }
            Fact::ElectionStarted { trigger, .. } if Trigger::of(trigger) == Trigger::Transfer => {
                self.transfer.take()
            }
            Fact::Elected { .. } => {
                self.elected.insert(node, event.at);
                None
            }
            Fact::LeaderKnown { leader, .. } if leader != node => {
                Some(Departure { node: leader, at: *self.elected.get(leader)? })
            }
            Fact::Acknowledged { leader, .. } => {
                self.acknowledged.insert((node, leader), event.at);
                None
            }
            Fact::AcknowledgementReceived { follower, .. } => {
                Some(Departure { node: follower, at: self.acknowledged.remove(&(follower, node))? })
            }
            _ => None,
        }
    }
}
