//! Converts the messages of an election to arrows between lanes.

use std::collections::HashMap;

use super::election::Election;
use super::{GroupChart, describe};
use crate::explain::{Answer, Moment, Trigger};
use crate::{Fact, OrderBy};

/// An arrow between the lanes with the indexes `from` and `to`.
#[derive(Debug)]
pub(super) struct Message {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) sent: u64,
    /// `None` if no arrival is recorded.
    pub(super) arrived: Option<u64>,
    /// The CSS class: `ask` for a vote request, `yes` or `no` for its response, otherwise `say`.
    pub(super) class: &'static str,
    pub(super) note: String,
}

/// Returns the election's arrows in the order of sending. Nodes without a lane are skipped.
pub(super) fn messages(group: &GroupChart, election: &Election) -> Vec<Message> {
    let mut arrows = Vec::new();
    let mut add = |from, to, sent: Moment, arrived: Option<Moment>, class, note: &str| {
        let (Some(from), Some(to)) = (group.node(from), group.node(to)) else { return };
        let (arrived, note) = (arrived.map(|at| at.max(sent).0), note.to_owned());
        arrows.push(Message { from, to, sent: sent.0, arrived, class, note });
    };

    // Vote requests and their responses. `asked` and `returned` are the candidate's times, and
    // `handled` is when the voter received and answered, if that is recorded.
    for round in election.rounds() {
        for vote in &round.votes {
            let (received, (_, why)) =
                (vote.handled.map(|(at, _)| at), describe::answer(&vote.answer));
            if let Some(asked) = vote.asked {
                let note = if received.is_none() { &why } else { "" };
                add(&round.candidate, &vote.voter, asked, received, "ask", note);
            }
            if let Some((_, answered)) = vote.handled {
                let is_refused = matches!(vote.answer, Answer::Refused(..));
                let (class, note) = if is_refused { ("no", &*why) } else { ("yes", "") };
                add(&vote.voter, &round.candidate, answered, vote.returned, class, note);
            }
        }
    }

    // A transfer, the new leader's first message, and its acknowledgements.
    // Remember when each was sent, and draw it at the event that shows its arrival.
    let (mut elected_at, mut acked_at, mut handed) = (HashMap::new(), HashMap::new(), None);
    for event in group.events(election.whole().widened()) {
        let (node, at) = (event.node(), event.at);
        let mut sent = None;
        match &event.record.fact {
            Fact::TransferStarted { .. } => handed = Some((node, at)),
            Fact::ElectionStarted { trigger, .. } if Trigger::of(trigger) == Trigger::Transfer => {
                sent = handed.take();
            }
            Fact::Elected { .. } => _ = elected_at.insert(node, at),
            Fact::LeaderKnown { leader, .. } if leader != node => {
                sent = elected_at.get(leader).map(|at| (leader, *at));
            }
            Fact::Acknowledged { leader, .. } => _ = acked_at.insert((node, leader), at),
            Fact::AcknowledgementReceived { follower, .. } => {
                sent = acked_at.remove(&(follower, node)).map(|at| (follower, at));
            }
            _ => {}
        }
        if let Some((from, sent)) = sent {
            add(from, node, sent, Some(at), "say", "");
        }
    }
    arrows.order_by_key(|message| message.sent);
    arrows
}
