//! Decides which era each record belongs to, by the leader that its member had at the time.

use std::collections::{BTreeMap, BTreeSet};

use super::Era;
use super::builder::{EraBuilder, Later, LostLeader};
use crate::event::Event;
use crate::explain::timeline::codes::Reason;
use crate::explain::timeline::members::Members;
use crate::explain::timeline::thinned::ThinnedLoop;
use crate::legacy::CommandStatus;
use crate::moment::Moment;
use crate::{Ballot, Fact, Name, Role};

pub(super) struct EraBuilders<'h> {
    members: &'h Members,
    by_term: BTreeMap<u64, EraBuilder<'h>>,
    /// The era in which each member leads or follows now.
    present: BTreeMap<&'h Name, Presence>,
    /// The newest term that each member led. Spans record some events without their term.
    led: BTreeMap<&'h Name, u64>,
    /// The terms in which a granted vote is recorded.
    voted: BTreeSet<u64>,
    /// The attempts of jobs that precede every sign of a leader. They show no leader by
    /// themselves, because a deposed one may report them in its successor's term.
    early_attempts: Vec<&'h Event>,
}

/// A member's part in an era. It ends with the member's process.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Presence {
    term: u64,
    /// The start of that process.
    process: Moment,
}

impl<'h> EraBuilders<'h> {
    pub(super) fn new(members: &'h Members) -> EraBuilders<'h> {
        EraBuilders {
            members,
            by_term: BTreeMap::new(),
            present: BTreeMap::new(),
            led: BTreeMap::new(),
            voted: BTreeSet::new(),
            early_attempts: Vec::new(),
        }
    }

    /// Applies the next event in time order.
    pub(super) fn apply(&mut self, event: &'h Event) {
        if ThinnedLoop::of(event).is_some_and(|it| it.hides_state()) {
            self.present.remove(event.node());
            return;
        }

        let process = self.members.process_of(event).map_or(event.at, |process| process.first);
        if let Some(lost) = self.take_lost_leader(event, process) {
            return self.apply_leader_loss(event, &lost);
        }
        self.apply_implied_loss(event, process);

        if let Some(leader) = self.leader_shown_by(event) {
            self.join_era(event, leader, process);
        } else if self.by_term.is_empty() && matches!(event.record.fact, Fact::JobAttempt(_)) {
            self.early_attempts.push(event);
        }

        self.extend_present_era(event, process);
        self.apply_to_own_era(event);
        self.apply_vote_or_status(event);
    }

    /// Returns the eras in the order of their terms. `end` is the time of the last record.
    pub(super) fn finish(self, end: Moment) -> Vec<Era> {
        // Finish the newest first, since an era's successor bounds its end.
        let mut eras: Vec<Era> = Vec::new();
        let mut successor = None;
        for builder in self.by_term.into_values().rev() {
            let next = eras.last();
            let later = Later { has_era: next.is_some(), successor, end };
            let mut era = builder.finish(later, self.members);
            era.has_beginning = era.has_own_beginning || self.voted.contains(&era.term);

            // Dropping a scheduler cuts off its runs. They start again, or are recorded as lost.
            if era.runs.has_cut_off_run || next.is_some_and(|next| next.runs.has_cut_off_run) {
                era.dropped.take_if(|(_, cause, _)| *cause == Reason::DrainLimit);
            }

            let next_exclusive = next.and_then(|next| next.exclusive);
            era.may_work_until = era.may_work_until.min(next_exclusive.unwrap_or(end));

            if era.is_established() {
                successor = Some(era.since);
            }
            eras.push(era);
        }

        eras.reverse();
        eras
    }

    /// Ends a follower's presence if the record names a leader that it has lost.
    fn take_lost_leader(&mut self, event: &'h Event, process: Moment) -> Option<LostLeader<'h>> {
        let me = event.node();
        match &event.record.fact {
            Fact::LeaderLost { leader, term, contact_age, cause } if leader != me => {
                self.present.remove(me);
                let contact = event.at.before(*contact_age);
                Some(LostLeader { leader, term: *term, contact, cause })
            }
            // Sampled spans may lack the record of the loss itself.
            Fact::ElectionStarted {
                previous: Some((leader, term)),
                contact_age: Some(age),
                trigger,
                ..
            } if leader != me => {
                if self.present.remove(me) != Some(Presence { term: *term, process }) {
                    return None;
                }
                let contact = event.at.before(*age);
                Some(LostLeader { leader, term: *term, contact, cause: trigger })
            }
            _ => None,
        }
    }

    fn apply_leader_loss(&mut self, event: &'h Event, lost: &LostLeader<'_>) {
        let timeout = self.members.timeout(lost.contact);
        let stall = self.members.stall_before(event.node(), lost.contact, timeout);
        // A follower's stall shows only from its election deadline on.
        let before_stall = stall.map(|stall| stall.from.before(timeout));

        let builder = self.builder(lost.term, lost.leader, before_stall.unwrap_or(lost.contact));
        builder.lose_follower(event, lost, before_stall);
    }

    /// Ends a follower's presence if the record only implies that it has no leader.
    fn apply_implied_loss(&mut self, event: &Event, process: Moment) {
        let me = event.node();
        match &event.record.fact {
            // A voter that grants a vote has lost its leader since its last sign of life.
            Fact::VoteCast { granted: true, .. } => {
                if let Some(presence) = self.present.remove(me)
                    && presence.process == process
                    && let Some(builder) = self.by_term.get_mut(&presence.term)
                {
                    builder.forget_contact(me);
                }
            }
            // The records may lack the loss of the leader, as in a filtered journal.
            Fact::Alive(sign) if sign.role != Role::Leader && sign.leader.is_none() => {
                self.present.remove(me);
            }
            _ => {}
        }
    }

    fn leader_shown_by(&self, event: &'h Event) -> Option<&'h Name> {
        let me = event.node();
        match &event.record.fact {
            Fact::Elected { .. } => Some(me),
            Fact::LeaderKnown { leader, .. } => Some(leader),
            Fact::Alive(sign) if sign.role == Role::Leader => Some(me),
            Fact::Alive(sign) => sign.leader.as_ref(),
            // The evidence may begin with the end of a leadership.
            Fact::GuardRevoked { .. }
            | Fact::Handover { .. }
            | Fact::LeadershipEnded { .. }
            | Fact::WorkEnded { .. }
            | Fact::WorkOutcome { .. }
            | Fact::WorkStalled { .. }
                if self.by_term.is_empty() =>
            {
                Some(me)
            }
            _ => None,
        }
    }

    /// Makes the event's member present in the era of `leader`, and begins that era if it is new.
    fn join_era(&mut self, event: &'h Event, leader: &Name, process: Moment) {
        let (me, at, fact) = (event.node(), event.at, &event.record.fact);
        let Some(term) = work_term(fact).or(event.record.term) else { return };

        // A report made just after a stall describes the time when the stall began.
        let since = if matches!(fact, Fact::Elected { .. } | Fact::LeaderKnown { .. }) {
            at
        } else {
            let stall = self.members.stall_before(me, at, self.members.timeout(at));
            stall.map_or(at, |stall| stall.from)
        };

        self.builder(term, leader, since).regain_follower(me);
        self.present.insert(me, Presence { term, process });
        if leader == me {
            self.led.insert(me, term);
        }
    }

    /// Extends the era that the member leads or follows.
    fn extend_present_era(&mut self, event: &'h Event, process: Moment) {
        if let Some(presence) = self.present.get(event.node())
            && presence.process == process
            && self.is_fresh(event)
            && let Some(builder) = self.by_term.get_mut(&presence.term)
        {
            builder.extend(event);
        }
    }

    /// Whether the record shows the present. Just after a stall, a process reads stale heartbeats
    /// from its sockets, unless it has been elected since.
    fn is_fresh(&self, event: &Event) -> bool {
        let (me, at) = (event.node(), event.at);
        if self.members.stall_before(me, at, self.members.timeout(at)).is_none() {
            return true;
        }

        let led = self.led.get(me).and_then(|term| self.by_term.get(term));
        let Some(EraBuilder { era, .. }) = led else { return false };
        era.until.is_none() && self.members.stalls(&era.leader, era.since, at).is_empty()
    }

    /// Applies a record to the era that it is about, if its member led that era.
    fn apply_to_own_era(&mut self, event: &Event) {
        let me = event.node();
        let term = match &event.record.fact {
            Fact::LeadershipEnded { term, .. } => Some(*term),
            fact => work_term(fact).or(event.record.term).or_else(|| self.led.get(me).copied()),
        };

        if let Some(builder) = term.and_then(|term| self.led_by(me, term)) {
            builder.apply_own(event);
        }
    }

    fn apply_vote_or_status(&mut self, event: &Event) {
        match &event.record.fact {
            Fact::VoteCast { ballot: Ballot::Vote, granted: true, term, .. } => {
                self.voted.insert(*term);
            }
            Fact::HandoverReceived { from, reason, has_stalled } => {
                let Some(term) = event.record.term else { return };
                let era = &mut self.builder(term, from, event.at).era;
                era.received_handover = Some((Reason::of(reason), *has_stalled));
            }
            Fact::CollectiveState { .. } => {
                if let Some(CommandStatus::Failed { term, exit }) = CommandStatus::of(&event.record)
                    && let Some(builder) = self.led_by(event.node(), term)
                {
                    builder.apply_failed_command(event.at, exit);
                }
            }
            _ => {}
        }
    }

    fn led_by(&mut self, node: &Name, term: u64) -> Option<&mut EraBuilder<'h>> {
        self.by_term.get_mut(&term).filter(|builder| builder.era.leader == *node)
    }

    /// Returns the builder of `term`. A new one begins at `since`, or at an early attempt.
    fn builder(&mut self, term: u64, leader: &Name, since: Moment) -> &mut EraBuilder<'h> {
        self.by_term.entry(term).or_insert_with(|| {
            let mut attempts = std::mem::take(&mut self.early_attempts);
            attempts.retain(|event| event.node() == leader && event.record.term == Some(term));

            let since = attempts.first().map_or(since, |first| since.min(first.at));
            let mut era = Era::new(term, leader, since);
            for attempt in attempts {
                era.runs.apply(since, attempt.at, &attempt.record.fact);
            }
            EraBuilder::new(era)
        })
    }
}

/// Returns the term under which the work began, which a later term's record may report on.
fn work_term(fact: &Fact) -> Option<u64> {
    match fact {
        Fact::WorkEnded { term }
        | Fact::WorkOutcome { term, .. }
        | Fact::WorkStalled { term, .. }
        | Fact::WorkDropped { term, .. } => Some(*term),
        _ => None,
    }
}
