//! Collects the evidence of one era, and decides when that era and its work ended.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Era;
use crate::event::Event;
use crate::explain::timeline::codes::{Reason, Trigger};
use crate::explain::timeline::members::Members;
use crate::explain::timeline::process::Process;
use crate::explain::timeline::runs::End;
use crate::legacy::{CommandStatus, is_death};
use crate::moment::Moment;
use crate::{Fact, Name, Role};

pub(super) struct EraBuilder<'h> {
    pub(super) era: Era,
    /// The leader's last record in this term.
    last_own: Moment,
    /// Each follower's last contact with the leader.
    heard: BTreeMap<&'h Name, Moment>,
    /// The followers that lost the leader for good.
    lost: BTreeMap<&'h Name, Loss>,
}

/// A follower's record that it lost its leader.
pub(super) struct LostLeader<'h> {
    pub(super) leader: &'h Name,
    pub(super) term: u64,
    /// When the follower last heard the leader.
    pub(super) contact: Moment,
    /// The code of a `Trigger`.
    pub(super) cause: &'h Name,
}

/// When and how a follower lost the leader.
struct Loss {
    at: Moment,
    /// Whether its connection closed, and a reconnect failed.
    is_refused: bool,
}

/// The evidence after an era, which bounds its end.
#[derive(Clone, Copy)]
pub(super) struct Later {
    /// Whether another era followed, established or not.
    pub(super) has_era: bool,
    /// The start of the next established era.
    pub(super) successor: Option<Moment>,
    /// The time of the last record.
    pub(super) end: Moment,
}

impl<'h> EraBuilder<'h> {
    pub(super) fn new(era: Era) -> EraBuilder<'h> {
        EraBuilder { last_own: era.since, era, heard: BTreeMap::new(), lost: BTreeMap::new() }
    }

    /// Takes a record of the leader or of a follower as evidence that the era went on.
    pub(super) fn extend(&mut self, event: &'h Event) {
        let (me, at, fact) = (event.node(), event.at, &event.record.fact);
        if self.era.leader == *me {
            if !self.has_left(event) {
                self.last_own = at;
            }
        } else if fact.finds_gone(&self.era.leader) {
            // This is no contact, but it may date the last one.
            if let Fact::PeerLost { silent_for: Some(silence), .. } = fact {
                self.heard.insert(me, at.before(*silence));
            }
        } else if !self.has_left(event) {
            self.heard.insert(me, at);
        }
    }

    /// Whether the record shows that its member is in a later term, or knows no leader.
    fn has_left(&self, event: &Event) -> bool {
        let record = &event.record;
        record.term > Some(self.era.term)
            || record.state.as_ref().is_some_and(|it| it.leader.is_none())
    }

    /// Notes that the event's member lost the leader. If it had stalled, it may have read its last
    /// heartbeat late, so that only the contact `before_stall`, or one already known, is certain.
    pub(super) fn lose_follower(
        &mut self,
        event: &'h Event,
        lost: &LostLeader<'_>,
        before_stall: Option<Moment>,
    ) {
        let me = event.node();
        let contact = match before_stall {
            Some(before_stall) => lost.contact.min(*self.heard.get(me).unwrap_or(&before_stall)),
            None => lost.contact,
        };
        self.heard.insert(me, contact);

        let is_refused = Trigger::of(lost.cause) == Trigger::ConnectionLost;
        self.lost.insert(me, Loss { at: event.at, is_refused });
    }

    pub(super) fn regain_follower(&mut self, follower: &Name) {
        self.lost.remove(follower);
    }

    pub(super) fn forget_contact(&mut self, follower: &Name) {
        self.heard.remove(follower);
    }

    /// Applies a record of the era's leader.
    pub(super) fn apply_own(&mut self, event: &Event) {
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
                era.since = at;
                era.is_told = true;
                era.has_own_beginning = true;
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
                era.until = Some(at);
                era.end = Some(cause.clone());
                era.step_down = Some(Reason::of(cause));
                era.lasted = Some(*lasted);
                era.missing.clone_from(missing);
            }
            _ => {}
        }
    }

    /// Marks the last run as failed, by a status of the leader that does not say how long it ran.
    pub(super) fn apply_failed_command(&mut self, at: Moment, exit: Box<str>) {
        let runs = &mut self.era.runs;
        let Some(run) = runs.all.last_mut() else { return };
        run.has_died |= is_death(&exit);
        runs.apply_outcome(at, Duration::MAX, End::Failed(exit));
    }

    /// Decides whether and when the era ended.
    pub(super) fn finish(mut self, later: Later, members: &Members) -> Era {
        let last_heard = self.heard.values().copied().max().unwrap_or_default();
        let seen = self.last_own.max(last_heard).max(self.era.since);
        let timeout = members.timeout(seen);

        // A leader whose first entry is not committed within an election timeout steps down.
        let era = &mut self.era;
        if era.is_told && era.end.is_none() && seen.since(era.since) > 2 * timeout {
            era.established = era.established.or(Some(era.since));
        }

        // Add what the followers that lost the leader had found.
        era.last_contact = self.lost.keys().filter_map(|node| self.heard.get(node)).copied().max();
        era.is_gone = self.lost.values().any(|it| it.is_refused && seen <= it.at.after(timeout));

        if let Some(stepped_down) = self.era.until {
            self.backdate_step_down(stepped_down, timeout, members);
        } else if later.has_era || self.has_vanished(seen, later.end, members) {
            self.era.until = Some(seen);
        }

        let until = self.era.until.unwrap_or(seen);
        let until = later.successor.map_or(until, |next| next.min(until));
        self.era.led_until = until.max(self.era.since);

        let lease_end = self.last_renewal(later.successor, members).after(timeout);
        let stopped = self.exit_time(members).map_or(lease_end, |exit| exit.min(lease_end));
        self.finish_work(members.process(&self.era.leader, self.last_own), stopped);
        self.era
    }

    /// Moves the end back to the start of a stall. A leader that stalled past its lease records its
    /// step-down only when it wakes.
    fn backdate_step_down(&mut self, recorded: Moment, timeout: Duration, members: &Members) {
        let era = &mut self.era;
        let stalls = members.stalls(&era.leader, recorded.before(timeout), recorded);
        let stall = stalls.iter().filter(|stall| stall.is_exact).map(|stall| stall.from).min();
        let has_stalled = stall.is_some() || era.step_down == Some(Reason::Paused);
        if !has_stalled || era.ended_voluntarily() {
            return;
        }

        // A stall shows only from the next heartbeat on, so the last contact may be earlier.
        let Some(began) = stall.into_iter().chain(era.last_contact).min() else { return };
        let led = began.min(recorded).max(era.since);
        if led < recorded {
            era.runs.cut(led);
        }
        era.until = Some(led);
    }

    /// Whether a leader without a recorded step-down has exited, fallen silent, or lost too many
    /// followers for a quorum. `seen` is its last evidence, and `end` the time of the last record.
    fn has_vanished(&self, seen: Moment, end: Moment, members: &Members) -> bool {
        let process = members.process(&self.era.leader, self.last_own);
        let interval = process.map_or(members.interval(), |process| process.interval);
        let is_overdue = interval.is_some_and(|interval| end.since(seen) > 2 * interval);
        let is_abandoned = self.lost.values().any(|loss| loss.at >= seen)
            && members.blocks_quorum(self.lost.len(), seen);

        self.exit_time(members).is_some() || is_overdue || is_abandoned
    }

    /// Returns when the leader's process was first found gone, or was followed by another.
    fn exit_time(&self, members: &Members) -> Option<Moment> {
        let (process, next) = members.process_at(&self.era.leader, self.last_own);
        let refused = process.and_then(|process| process.refused_at);
        let restarted = next.map(|next| next.first);
        let disconnected = if self.era.is_gone {
            self.lost.values().filter(|loss| loss.is_refused).map(|loss| loss.at).min()
        } else {
            None
        };

        [refused, restarted, disconnected].into_iter().flatten().min()
    }

    /// Returns the last time at which the leader may have renewed its lease. A follower that shut
    /// down without losing the leader may have renewed it until then.
    fn last_renewal(&self, successor: Option<Moment>, members: &Members) -> Moment {
        if self.era.end.is_some() {
            return self.era.led_until;
        }

        self.heard
            .iter()
            .filter(|(node, _)| !self.lost.contains_key(*node))
            .filter_map(|(node, at)| members.process(node, *at))
            .filter(|it| it.is_stopped && successor.is_none_or(|next| it.last < next))
            .map(|it| it.last)
            .fold(self.era.led_until, Moment::max)
    }

    /// Closes the runs, and sets the times of the work. `process` is the leader's, and `stopped`
    /// the time by which that process or its lease had surely ended.
    fn finish_work(&mut self, process: Option<&Process>, stopped: Moment) {
        let era = &mut self.era;
        let is_complete = process.is_some_and(|process| has_all_records(era, process));
        let recorded = if is_complete { era.led_until } else { self.last_own };
        era.runs.finish(era.since, recorded, era.led_until);

        if let Some(process) = process {
            era.holes = process.holes(era.since, era.led_until);
            if has_work_returned(era, process)
                && let Some(run) = era.runs.all.last_mut()
                && run.end == End::Stopped
            {
                run.end = End::Returned;
            }
        }

        // Work whose end is not recorded may have outlasted the leadership.
        let is_open = era.runs.is_open();
        let is_over = era.until.is_some();
        if is_over && (is_open || (era.end.is_none() && !is_complete)) {
            era.may_work_until = stopped;
        }

        era.work_began = era.runs.all.first().map(|run| run.from);
        if is_over || !is_open {
            era.work_ended = era.runs.all.last().map(|run| run.until);
        }
    }
}

/// Whether the records of the leader's `process` show its work up to the end of the era.
fn has_all_records(era: &Era, process: &Process) -> bool {
    // A batch of spans is lost with its process, and may have held the start of the work.
    let has_vanished = era.until.is_some() && era.end.is_none();
    let may_lack_start = has_vanished && !process.is_journal && !era.runs.is_open();

    !may_lack_start && !process.is_overdue(era.led_until)
}

/// Whether the work ended by itself: without a handover, and without a shutdown of its `process`.
fn has_work_returned(era: &Era, process: &Process) -> bool {
    let is_shutdown = process.is_stopped && process.last.since(era.led_until).as_secs() <= 1;
    era.handover.is_none() && matches!(era.revoked, Some((_, Reason::WorkEnded))) && !is_shutdown
}
