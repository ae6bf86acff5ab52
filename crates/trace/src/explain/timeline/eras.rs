//! Reconstructs each era (one leadership) from the members' records: its leader, start and end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::codes::{Reason, Trigger};
use super::members::Members;
use super::process::Process;
use super::runs::{End, Run, Runs};
use super::thinned::ThinnedLoop;
use crate::event::Event;
use crate::legacy::{CommandStatus, is_death};
use crate::moment::Moment;
use crate::{Ballot, Fact, Name, Role};

/// One leadership: a term that had a leader.
#[derive(Debug, Clone)]
pub struct Era {
    /// The term.
    pub term: u64,
    /// The leader.
    pub leader: Name,
    /// The time of its election, or of the first heartbeat that a follower recorded.
    pub since: Moment,
    /// The time at which its first log entry was committed.
    pub established: Option<Moment>,
    /// The time at which all lease grants to former leaders had expired.
    pub exclusive: Option<Moment>,
    /// The time at which the work began in this term.
    pub work_began: Option<Moment>,
    /// The time at which the work ended in this term.
    pub work_ended: Option<Moment>,
    /// The time of its step-down, or else its last evidence. `None` if nothing shows an end.
    pub until: Option<Moment>,
    /// The cause of its end, as the leader recorded it: `lease_lapsed`.
    pub end: Option<Name>,
    /// The last contact that a follower had with it, for followers that lost it.
    pub last_contact: Option<Moment>,
    /// Whether the leader's own records cover this term.
    pub is_told: bool,
    /// The reason for its handover: `drain`. `None` if none is recorded.
    pub(crate) handover: Option<Reason>,
    /// `end`, parsed.
    pub(crate) step_down: Option<Reason>,
    /// That reason as a follower received it, and whether the work had stalled.
    pub(crate) received_handover: Option<(Reason, bool)>,
    pub(crate) runs: Runs,
    /// The times without records of the leader. The unchanged term shows that it led, but nothing
    /// shows its lease or its work.
    pub(crate) holes: Vec<(Moment, Moment)>,
    /// The latest time at which its work may still have run.
    pub(crate) may_work_until: Moment,
    pub(crate) lasted: Option<Duration>, // Its length, as the leader recorded it at its end.
    /// Whether its election is in the records.
    pub(crate) has_beginning: bool,
    /// Whether its election is in the leader's own records.
    pub(super) has_own_beginning: bool,
    /// When and why it revoked its work's permission to act (the guard), such as `transferring`.
    pub(crate) revoked: Option<(Moment, Reason)>,
    /// The time at which the leader noticed that its lease had lapsed.
    pub(crate) lapsed: Option<Moment>,
    /// The time and cause of dropping its work, and the drain limit.
    pub(crate) dropped: Option<(Moment, Reason, Duration)>,
    /// The target and cause of its leadership transfer.
    pub(crate) transfer: Option<(Name, Option<Reason>)>,
    /// The voters whose missing acknowledgements ended it.
    pub(crate) missing: Box<[Name]>,
    /// Whether followers found the leader's process gone.
    pub(crate) is_gone: bool,
    led_until: Moment,
}

impl Era {
    fn new(term: u64, leader: &Name, since: Moment) -> Era {
        Era {
            term,
            leader: leader.clone(),
            since,
            established: None,
            exclusive: None,
            work_began: None,
            work_ended: None,
            until: None,
            end: None,
            step_down: None,
            last_contact: None,
            is_told: false,
            handover: None,
            received_handover: None,
            runs: Runs::default(),
            holes: Vec::new(),
            may_work_until: since,
            lasted: None,
            has_beginning: false,
            has_own_beginning: false,
            revoked: None,
            lapsed: None,
            dropped: None,
            transfer: None,
            missing: Box::default(),
            is_gone: false,
            led_until: since,
        }
    }

    /// Whether the leader committed an entry. Also `true` if only followers recorded this term.
    #[must_use]
    pub fn is_established(&self) -> bool {
        self.established.is_some() || !self.is_told
    }

    /// Returns the last time at which the records prove that this leader led, and no successor did.
    #[must_use]
    pub fn led_until(&self) -> Moment {
        self.led_until
    }

    pub(crate) fn lasted(&self) -> Option<Duration> {
        let until = self.until.filter(|_| self.has_beginning);
        until.map(|until| until.since(self.since)).or(self.lasted)
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.runs.all.last().is_some_and(Run::has_failed)
    }

    /// Whether it handed over because its work failed, but the failed run is not in the records.
    pub(crate) fn hides_failure(&self) -> bool {
        self.handover == Some(Reason::Failure) && !self.has_own_beginning && !self.has_failed()
    }

    /// Whether its end was no fault, by the leader's records or by the reason that it sent.
    pub(crate) fn ended_as_planned(&self) -> bool {
        match self.received_handover.as_ref().filter(|_| self.end.is_none()) {
            Some((reason, _)) => {
                !matches!(reason, Reason::Failure | Reason::Storage | Reason::CommitStalled)
            }
            None if self.handover == Some(Reason::CommitStalled) => false,
            None => self.ended_voluntarily() && self.dropped.is_none() && !self.has_failed(),
        }
    }

    /// Whether the leader stepped down cleanly, without a storage or lease fault.
    pub(crate) fn ended_voluntarily(&self) -> bool {
        use Reason::{LeaseLapsed, Removed, Resigned, Shutdown, StorageStalled, Transferred};
        matches!(self.step_down, Some(Transferred | Resigned | Shutdown | Removed)) && !matches!(self.revoked, Some((_, StorageStalled | LeaseLapsed)))
            // The guard of `hustings run` ends the command just before the lease lapses.
            && self.dropped.as_ref().is_none_or(|(_, cause, _)| *cause == Reason::DrainLimit)
    }

    /// Closes the runs, and sets the times of the work. `own`: the leader's newest record.
    /// `stopped`: when its process or its lease had surely ended.
    fn finish_work(&mut self, process: Option<&Process>, own: Moment, stopped: Moment) {
        // A batch of spans is lost with its process, and may have held the start of the work.
        let is_complete = process.is_some_and(|process| {
            !process.is_overdue(self.led_until)
                && (process.is_journal
                    || self.runs.is_open()
                    || self.end.is_some()
                    || self.until.is_none())
        });
        let recorded = if is_complete { self.led_until } else { own };
        self.runs.finish(self.since, recorded, self.led_until);
        self.holes = process.map_or(Vec::new(), |it| it.holes(self.since, self.led_until));

        // Work that ended without a handover or a shutdown returned by itself.
        let is_unasked = self.handover.is_none()
            && self.revoked.as_ref().is_some_and(|(_, cause)| *cause == Reason::WorkEnded)
            && process.is_some_and(|process| {
                !process.is_stopped || process.last.since(self.led_until).as_secs() > 1
            });
        if let Some(run) =
            self.runs.all.last_mut().filter(|run| is_unasked && run.end == End::Stopped)
        {
            run.end = End::Returned;
        }

        // Work whose end is not recorded may have outlasted the leadership.
        let is_open = self.runs.is_open();
        if self.until.is_some() && (is_open || (self.end.is_none() && !is_complete)) {
            self.may_work_until = stopped;
        }
        self.work_began = self.runs.all.first().map(|run| run.from);
        self.work_ended =
            self.runs.all.last().map(|run| run.until).filter(|_| !is_open || self.until.is_some());
    }
}

impl Fact {
    fn work_term(&self) -> Option<u64> {
        match self {
            Fact::WorkEnded { term }
            | Fact::WorkOutcome { term, .. }
            | Fact::WorkStalled { term, .. }
            | Fact::WorkDropped { term, .. } => Some(*term),
            _ => None,
        }
    }
}

struct EraBuilder<'h> {
    era: Era,
    /// The leader's last record in this term. `heard` has each follower's last contact with it.
    own: Moment,
    heard: BTreeMap<&'h Name, Moment>,
    /// The followers that lost the leader for good: when, and whether by a lost connection.
    lost: BTreeMap<&'h Name, (Moment, bool)>,
}

struct EraBuilders<'h> {
    members: &'h Members,
    by_term: BTreeMap<u64, EraBuilder<'h>>,
    /// The term in which each member leads or follows now, and the start of that process.
    present: BTreeMap<&'h Name, (u64, Moment)>,
    /// The newest term that each member led. Spans record some events without their term.
    led: BTreeMap<&'h Name, u64>,
    /// The terms in which a granted vote is recorded.
    voted: BTreeSet<u64>,
    /// The attempts of jobs that precede every sign of a leader. They show no leader by
    /// themselves, because a deposed one may report them in its successor's term.
    early_attempts: Vec<&'h Event>,
}

/// Returns the eras in the order of their terms.
pub(crate) fn reconstruct(events: &[Event], members: &Members) -> Vec<Era> {
    let (by_term, present, led, voted) = Default::default();
    let mut builders =
        EraBuilders { members, by_term, present, led, voted, early_attempts: Vec::new() };
    events.iter().filter(|event| event.has_process()).for_each(|event| builders.apply(event));

    // Finish the newest first, since an era's successor bounds its end.
    let end = events.last().map(|event| event.at).unwrap_or_default();
    let mut eras: Vec<Era> = Vec::new();
    let mut successor = None;
    for builder in builders.by_term.into_values().rev() {
        let mut era = builder.finish(!eras.is_empty(), successor, end, members);
        era.has_beginning = era.has_own_beginning || builders.voted.contains(&era.term);
        // Dropping a scheduler cuts off its runs. They start again, or are recorded as lost.
        if eras.last().into_iter().chain([&era]).any(|it| it.runs.has_cut_off_run) {
            era.dropped.take_if(|(_, cause, _)| *cause == Reason::DrainLimit);
        }

        let next = eras.last().and_then(|next| next.exclusive);
        era.may_work_until = era.may_work_until.min(next.unwrap_or(end));
        successor = era.is_established().then_some(era.since).or(successor);
        eras.push(era);
    }
    eras.reverse();
    eras
}

impl<'h> EraBuilders<'h> {
    fn apply(&mut self, event: &'h Event) {
        let (me, at, fact) = (event.node(), event.at, &event.record.fact);
        let process = self.members.process_of(event).map_or(at, |process| process.first);
        if ThinnedLoop::of(event).is_some_and(|it| it.hides_state()) {
            self.present.remove(me);
            return;
        }

        // Find the leader that this record shows, if any.
        let leader = match fact {
            Fact::LeaderLost { leader, term, contact_age, cause } if leader != me => {
                self.present.remove(me);
                let contact = at.before(*contact_age);
                return self.apply_leader_loss(event, leader, *term, contact, cause);
            }
            // Sampled spans may lack the record of the loss itself.
            Fact::ElectionStarted {
                previous: Some((leader, term)),
                contact_age: Some(age),
                trigger,
                ..
            } if leader != me && self.present.remove(me) == Some((*term, process)) => {
                return self.apply_leader_loss(event, leader, *term, at.before(*age), trigger);
            }
            // A voter that grants a vote has lost its leader since its last sign of life.
            Fact::VoteCast { granted: true, .. } => {
                let present = self.present.remove(me).filter(|(_, since)| *since == process);
                if let Some(builder) = present.and_then(|(term, _)| self.by_term.get_mut(&term)) {
                    builder.heard.remove(me);
                }
                None
            }
            Fact::Elected { .. } => Some(me),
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
            Fact::JobAttempt(_) if self.by_term.is_empty() => {
                self.early_attempts.push(event);
                None
            }
            Fact::LeaderKnown { leader, .. } => Some(leader),
            Fact::Alive(sign) if sign.role == Role::Leader => Some(me),
            // The records may lack the loss of the leader, as in a filtered journal.
            Fact::Alive(sign) if sign.leader.is_none() => {
                self.present.remove(me);
                None
            }
            Fact::Alive(sign) => sign.leader.as_ref(),
            _ => None,
        };

        if let (Some(leader), Some(term)) = (leader, fact.work_term().or(event.record.term)) {
            // A report made just after a stall describes the time when the stall began.
            let stall = self.members.stall_before(me, at, self.members.timeout(at));
            let stall =
                stall.filter(|_| !matches!(fact, Fact::Elected { .. } | Fact::LeaderKnown { .. }));
            self.builder(term, leader, stall.map_or(at, |stall| stall.from)).lost.remove(me);
            self.present.insert(me, (term, process));
            self.led.extend((leader == me).then_some((me, term)));
        }
        self.apply_to_era(event, process);
        self.apply_vote_or_status(event);
    }

    /// Extends the era that the member leads or follows. `process` is the start of its process.
    fn apply_to_era(&mut self, event: &'h Event, process: Moment) {
        let (me, at, fact) = (event.node(), event.at, &event.record.fact);
        // Just after a stall, a process reads stale heartbeats from its sockets.
        let is_fresh = self.members.stall_before(me, at, self.members.timeout(at)).is_none()
            || self.led.get(me).is_some_and(|term| self.is_elected_since_stall(*term, at));
        let present = self.present.get(me).filter(|(_, since)| *since == process);
        if let Some(builder) = present.and_then(|(term, _)| self.by_term.get_mut(term))
            && is_fresh
        {
            if builder.era.leader == *me {
                builder.own = if builder.has_left(event) { builder.own } else { at };
            } else if !fact.finds_gone(&builder.era.leader) {
                builder.heard.extend((!builder.has_left(event)).then_some((me, at)));
            } else if let Fact::PeerLost { silent_for: Some(silence), .. } = fact {
                builder.heard.insert(me, at.before(*silence));
            }
        }

        let term = match fact {
            Fact::LeadershipEnded { term, .. } => Some(*term),
            _ => fact.work_term().or(event.record.term).or(self.led.get(me).copied()),
        };
        let own = term.and_then(|term| self.by_term.get_mut(&term));
        if let Some(builder) = own.filter(|builder| builder.era.leader == *me) {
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
                let Some(CommandStatus::Failed { term, exit }) = CommandStatus::of(&event.record)
                else {
                    return;
                };
                let builder =
                    self.by_term.get_mut(&term).filter(|it| it.era.leader == *event.node());
                let Some(runs) = builder.map(|it| &mut it.era.runs) else { return };
                let Some(run) = runs.all.last_mut() else { return };
                run.has_died |= is_death(&exit);
                runs.apply_outcome(event.at, Duration::MAX, End::Failed(exit));
            }
            _ => {}
        }
    }

    fn builder(&mut self, term: u64, leader: &Name, since: Moment) -> &mut EraBuilder<'h> {
        self.by_term.entry(term).or_insert_with(|| {
            let mut attempts = std::mem::take(&mut self.early_attempts);
            attempts.retain(|event| event.node() == leader && event.record.term == Some(term));

            let since = attempts.first().map_or(since, |first| since.min(first.at));
            let mut era = Era::new(term, leader, since);
            for attempt in attempts {
                era.runs.apply(since, attempt.at, &attempt.record.fact);
            }
            EraBuilder { era, own: since, heard: BTreeMap::new(), lost: BTreeMap::new() }
        })
    }

    fn is_elected_since_stall(&self, term: u64, at: Moment) -> bool {
        let era = self.by_term.get(&term).map(|builder| &builder.era);
        era.is_some_and(|era| {
            era.until.is_none() && self.members.stalls(&era.leader, era.since, at).is_empty()
        })
    }

    /// Records that a follower lost `leader`, which it had last heard at `contact`.
    fn apply_leader_loss(
        &mut self,
        event: &'h Event,
        leader: &Name,
        term: u64,
        contact: Moment,
        how: &Name,
    ) {
        let (me, timeout) = (event.node(), self.members.timeout(contact));
        let stall = self.members.stall_before(me, contact, timeout);
        // A follower's stall shows only from its election deadline on.
        let before_stall = stall.map_or(contact, |stall| stall.from.before(timeout));
        let builder = self.builder(term, leader, before_stall);
        let heard = builder.heard.entry(me).or_insert(before_stall);
        *heard = if stall.is_none() { contact } else { contact.min(*heard) };
        builder.lost.insert(me, (event.at, Trigger::of(how) == Trigger::ConnectionLost));
    }
}

impl EraBuilder<'_> {
    /// Whether the record shows that its member is in a later term, or knows no leader.
    fn has_left(&self, event: &Event) -> bool {
        let record = &event.record;
        record.term > Some(self.era.term)
            || record.state.as_ref().is_some_and(|it| it.leader.is_none())
    }

    /// Applies a record of the era's leader.
    fn apply_own(&mut self, event: &Event) {
        let (at, fact) = (event.at, &event.record.fact);
        let era = &mut self.era;
        era.runs.apply(era.since, at, fact);
        if let Fact::GuardRevoked { cause, .. } | Fact::LeadershipEnded { cause, .. } = fact
            && matches!(Reason::of(cause), Reason::LeaseLapsed | Reason::Paused)
        {
            era.lapsed.get_or_insert(at);
        }

        match fact {
            Fact::Elected { .. } => {
                (era.since, era.is_told, era.has_own_beginning) = (at, true, true);
            }
            Fact::Established { .. } => era.established = era.established.or(Some(at)),
            Fact::Exclusive { .. } => era.exclusive = era.exclusive.or(Some(at)),
            Fact::CollectiveState { .. }
                if CommandStatus::of(&event.record) == Some(CommandStatus::Finished) =>
            {
                era.runs.apply_finished(at);
            }
            Fact::WorkDropped { cause, drain_limit, .. } => {
                era.dropped = Some((at, Reason::of(cause), *drain_limit));
            }
            Fact::Handover { reason } => era.handover = Some(Reason::of(reason)),
            // The evidence may begin after the establishment and exclusivity.
            Fact::Alive(sign) if sign.role == Role::Leader && sign.is_exclusive => {
                era.established = era.established.or(Some(era.since));
                era.exclusive = era.exclusive.or(Some(at));
                era.is_told = true;
            }
            Fact::GuardRevoked { cause, .. } if era.revoked.is_none() => {
                era.revoked = Some((at, Reason::of(cause)));
            }
            Fact::TransferStarted { to, cause } => {
                era.transfer = Some((to.clone(), cause.as_ref().map(Reason::of)));
            }
            Fact::LeadershipEnded { cause, missing, lasted, .. } => {
                (era.until, era.end, era.lasted) = (Some(at), Some(cause.clone()), Some(*lasted));
                era.step_down = Some(Reason::of(cause));
                era.missing.clone_from(missing);
            }
            _ => {}
        }
    }

    /// Decides whether and when the era ended. `successor` is the start of the next established
    /// era, and `end` is the time of the last record.
    fn finish(
        self,
        has_next: bool,
        successor: Option<Moment>,
        end: Moment,
        members: &Members,
    ) -> Era {
        let EraBuilder { mut era, own, heard, lost } = self;
        let last_heard = heard.values().copied().max().unwrap_or_default();
        let seen = own.max(last_heard).max(era.since);
        let timeout = members.timeout(seen);
        // A leader whose first entry is not committed within an election timeout steps down.
        if era.is_told && era.end.is_none() && seen.since(era.since) > 2 * timeout {
            era.established = era.established.or(Some(era.since));
        }

        // Without a recorded step-down, the era is over if another followed, or if its leader
        // exited, fell silent or lost too many followers for a quorum.
        era.last_contact = lost.keys().filter_map(|node| heard.get(node)).copied().max();
        era.is_gone = lost.values().any(|(at, refused)| *refused && seen <= at.after(timeout));
        let (process, next_process) = members.process_at(&era.leader, own);
        let interval = process.map_or(members.interval(), |process| process.interval);
        let is_overdue = interval.is_some_and(|interval| end.since(seen) > 2 * interval);
        let is_abandoned =
            lost.values().any(|(at, _)| *at >= seen) && members.blocks_quorum(lost.len(), seen);
        let is_dead =
            next_process.is_some() || process.is_some_and(|process| process.refused_at.is_some());
        let is_over = has_next || is_dead || era.is_gone || is_overdue || is_abandoned;

        if let Some(until) = era.until {
            // A leader that stalled past its lease records the end when it wakes.
            let stalls = members.stalls(&era.leader, until.before(timeout), until).iter();
            let stall = stalls.filter(|stall| stall.is_exact).map(|stall| stall.from).min();
            let is_stalled = !era.ended_voluntarily()
                && (stall.is_some() || era.step_down == Some(Reason::Paused));
            // A stall shows only from the next heartbeat on, so the last contact may be earlier.
            let began = stall.into_iter().chain(era.last_contact).min().filter(|_| is_stalled);
            let led = began.map_or(until, |from| from.min(until).max(era.since));
            if led < until {
                era.runs.cut(led);
            }
            era.until = Some(led);
        } else if is_over {
            era.until = Some(seen);
        }
        let until = era.until.unwrap_or(seen);
        era.led_until = successor.map_or(until, |next| next.min(until)).max(era.since);

        // A follower that shut down without losing the leader may have renewed its lease till then.
        let renewed = heard
            .iter()
            .filter(|(node, _)| era.end.is_none() && !lost.contains_key(*node))
            .filter_map(|(node, at)| members.process(node, *at))
            .filter(|it| it.is_stopped && successor.is_none_or(|next| it.last < next))
            .map(|it| it.last)
            .fold(era.led_until, Moment::max);

        // The work had stopped when its process was found gone, or else when its lease had ended.
        let gone = lost.values().filter(|(_, refused)| *refused && era.is_gone).map(|(at, _)| *at);
        let gone = gone
            .chain(process.and_then(|process| process.refused_at))
            .chain(next_process.map(|it| it.first));
        let stopped = gone.fold(renewed.after(timeout), Moment::min);
        era.finish_work(process, own, stopped);
        era
    }
}
