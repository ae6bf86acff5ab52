//! Turns the members' events into a short story in plain English.

use std::collections::BTreeMap;
use std::time::Duration;

use hustings::event::{Ballot, Event, EventKind, LeadershipEnd, RoundOutcome, Trigger};
use hustings::message::{CallError, Reason, RequestId, Verdict};
use hustings::types::{NodeId, Term, Time};

/// The state that is carried from one event to the next.
#[derive(Default)]
pub(crate) struct Story {
    members: BTreeMap<NodeId, Member>,
    /// The newest term in which work has started.
    working_term: Term,
    /// A member has campaigned since then.
    is_contested: bool,
}

/// One member's state, reconstructed from its events.
#[derive(Default)]
struct Member {
    /// Its campaign repeats one that failed.
    is_retry: bool,
    /// The sentence on why it campaigns, held back because another member campaigned first. It is
    /// printed only if this member wins a round.
    deferred_reason: Option<String>,
    /// The application asked for its campaign. The leader's next heartbeat can end that before any
    /// refusal arrives, so the story waits for all answers.
    is_manual: bool,
    round: Option<Round>,
    /// The newest term in which it has known a leader.
    followed_term: Term,
    /// How long it waited for earlier leases after its election, if there were any.
    lease_wait: Option<Duration>,
}

/// One round of pre-votes or votes.
struct Round {
    started: Time,
    is_lost: bool,
    ballot: Ballot,
    term: Term,
    voters: usize,
    /// The voter of each request, and its answer once that has arrived.
    answers: BTreeMap<RequestId, (NodeId, Option<String>)>,
}

impl Story {
    /// The lines that an event adds to the story. Most add none. An indented line continues the one
    /// before it.
    pub(crate) fn describe(&mut self, event: &Event) -> Option<String> {
        let node = &event.who.node;
        let term = event.term;
        let member = self.members.entry(node.clone()).or_default();
        member.update(event);

        let text = match &event.kind {
            EventKind::ElectionStarted { attempt: 1, trigger, previous, last_contact, .. } => {
                let silence = last_contact.map(|at| event.at.since(at));
                let leader = previous.as_ref().map(|(leader, _)| leader).filter(|it| *it != node);
                let text = format!("campaigns: {}.", campaign_reason(*trigger, leader, silence));

                member.deferred_reason = None;
                if !member.is_manual {
                    if self.is_contested {
                        member.deferred_reason = Some(text);
                        return None;
                    }
                    self.is_contested = true;
                }
                text
            }
            EventKind::RoundEnded { outcome: RoundOutcome::Won, granted, .. } => {
                let summary = member.round.take()?.summary(event.at, Some(*granted));
                match member.deferred_reason.take() {
                    Some(reason) => format!("{reason}\n{node} {summary}"),
                    None => summary,
                }
            }
            EventKind::RoundEnded { .. }
            | EventKind::ReplyReceived { .. }
            | EventKind::CallFailed { .. } => member.lost_round(event.at)?,
            EventKind::Established { leaderless: Some(gap), .. } => {
                format!("is confirmed by a majority. The cluster had no leader for {}.", ms(*gap))
            }
            EventKind::Established { .. } => "is confirmed by a majority.".to_owned(),
            EventKind::WorkStarted => {
                self.working_term = term;
                self.is_contested = false;
                match member.lease_wait.take() {
                    Some(wait) => {
                        format!("starts work. It waited {} for any old lease to expire.", ms(wait))
                    }
                    None => "starts work.".to_owned(),
                }
            }
            EventKind::WorkEnded { .. } => "stops work.".to_owned(),
            EventKind::LeadershipEnded { cause: LeadershipEnd::LeaseLapsed, .. } => {
                "steps down: no majority renewed its lease in time.".to_owned()
            }
            EventKind::LeadershipEnded { cause, .. } => format!("steps down ({}).", cause.code()),
            EventKind::LeaderChanged { leader, .. } => {
                let is_new_term = std::mem::replace(&mut member.followed_term, term) != term;
                // Mention only members that learn of the leader after it has started work.
                if !is_new_term || term != self.working_term || leader == node {
                    return None;
                }
                format!("hears from {leader}, the leader of term {}, and follows it.", term.0)
            }
            _ => return None,
        };
        Some(format!("{node} {text}"))
    }
}

impl Member {
    fn update(&mut self, event: &Event) {
        match &event.kind {
            EventKind::Started { .. } => *self = Member::default(),
            EventKind::ElectionStarted { attempt, trigger, .. } => {
                self.is_retry = *attempt > 1;
                self.is_manual = *trigger == Trigger::Manual;
            }
            &EventKind::RoundStarted { ballot, asked_term: term, voters, .. } => {
                let started = event.at;
                let answers = BTreeMap::new();
                self.round = Some(Round { started, is_lost: false, ballot, term, voters, answers });
            }
            EventKind::RoundEnded { outcome: RoundOutcome::NotWon, .. } => {
                if let Some(round) = &mut self.round {
                    round.is_lost = true;
                }
            }
            EventKind::RequestSent { id, to, kind, .. } => {
                if let Some(round) = self.round.as_mut().filter(|it| it.ballot.kind() == *kind) {
                    // A repeated request replaces the earlier one to that voter.
                    round.answers.retain(|_, (voter, _)| voter != to);
                    round.answers.insert(*id, (to.clone(), None));
                }
            }
            EventKind::ReplyReceived { id, verdict, .. } => {
                self.record_answer(*id, answer(verdict));
            }
            EventKind::CallFailed { id, error: CallError::Timeout, .. } => {
                self.record_answer(*id, "timed out".to_owned());
            }
            EventKind::CallFailed { id, error, .. } => {
                self.record_answer(*id, format!("unreachable ({error})"));
            }
            EventKind::Elected { barrier } => {
                self.lease_wait = Some(*barrier).filter(|barrier| !barrier.is_zero());
            }
            EventKind::BecameExclusive { after } => {
                self.lease_wait = self.lease_wait.and(Some(*after));
            }
            _ => {}
        }
    }

    /// Returns the summary of a lost round. For a manual campaign, it waits for all answers.
    fn lost_round(&mut self, now: Time) -> Option<String> {
        let round = self.round.as_ref()?;
        let is_answered = round.answers.values().all(|(_, answer)| answer.is_some());
        if !round.is_lost || (self.is_manual && !is_answered) {
            return None;
        }
        let round = self.round.take()?;

        // A partitioned member loses one pre-vote after another. Report only the first.
        let is_first = !self.is_retry && self.deferred_reason.is_none();
        if round.ballot == Ballot::PreVote && !is_first {
            return None;
        }
        Some(round.summary(now, None))
    }

    /// Notes the answer to a request of the current round.
    fn record_answer(&mut self, id: RequestId, text: String) {
        if let Some((_, answer)) = self.round.as_mut().and_then(|it| it.answers.get_mut(&id)) {
            *answer = Some(text);
        }
    }
}

impl Round {
    /// The question and the result, and on a second line the voters, grouped by their answer.
    /// `granted` is the number of votes, if the round was won.
    fn summary(&self, ended: Time, granted: Option<usize>) -> String {
        let voters = self.voters;
        let took = ms(ended.since(self.started));
        let question = match self.ballot {
            Ballot::PreVote => "the others whether they would vote for it".to_owned(),
            Ballot::Vote => format!("for votes in term {}", self.term.0),
        };
        let result = match (self.ballot, granted) {
            (Ballot::PreVote, Some(count)) => format!("{count} of {voters} agreed within {took}"),
            (Ballot::Vote, Some(count)) => format!("elected by {count} of {voters} within {took}"),
            (_, None) => format!("no majority after {took}"),
        };

        let mut groups: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (voter, answer) in self.answers.values() {
            let answer = answer.as_deref().unwrap_or("no answer yet");
            groups.entry(answer).or_default().push(voter.as_str());
        }
        let answers = groups.iter().rev().map(|(text, who)| format!("{}: {text}", who.join(", ")));
        format!("asked {question}: {result}.\n  {}.", answers.collect::<Vec<_>>().join(". "))
    }
}

/// Describes why a member campaigns. `silence` is the time since it last heard from `leader`.
fn campaign_reason(trigger: Trigger, leader: Option<&NodeId>, silence: Option<Duration>) -> String {
    match (trigger, leader, silence) {
        (Trigger::ConnectionLost, Some(leader), _) => {
            format!("its connection to leader {leader} closed, and it cannot reconnect")
        }
        (Trigger::ElectionTimeout, Some(leader), Some(silence)) => {
            format!("it has not heard from leader {leader} for {}", ms(silence))
        }
        (Trigger::Manual, ..) => "the application asked it to".to_owned(),
        (Trigger::LeaderResigned, ..) => "the leader has stepped down".to_owned(),
        (Trigger::Transfer, ..) => "the leader is handing over to it".to_owned(),
        _ => "it knows of no leader".to_owned(),
    }
}

fn answer(verdict: &Verdict) -> String {
    let Verdict::Refused(reason) = verdict else { return "yes".to_owned() };
    let why = match reason {
        Reason::LeaderAlive => "the leader's lease is still running",
        Reason::AlreadyVoted => "already voted for another member",
        Reason::StaleTerm => "that term is over",
        Reason::RestartQuarantine => "only just started",
        Reason::RecordBehind => "the candidate is not up to date",
        Reason::Amnesiac => "a new disk has not been admitted to the cluster yet",
        other => other.words(),
    };
    format!("no ({why})")
}

pub(crate) fn ms(duration: Duration) -> String {
    format!("{:.1} ms", duration.as_secs_f64() * 1000.0)
}
