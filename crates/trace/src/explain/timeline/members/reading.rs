//! Reads what each member recorded about itself and the group.

use super::{CLOCK_ERROR, Members, Stall, Standby};
use crate::event::Event;
use crate::explain::timeline::codes::Reason;
use crate::explain::timeline::process::Process;
use crate::explain::timeline::thinned::ThinnedLoop;
use crate::moment::Moment;
use crate::{Fact, Name, Role, SignOfLife, legacy};

impl Members {
    /// Adds the next event in time order.
    pub(super) fn add(&mut self, event: &Event) {
        self.add_to_process(event);
        self.apply(event);
        self.thinned.extend(ThinnedLoop::of(event));
    }

    /// Adds the event to the process that recorded it, which may be a new one.
    fn add_to_process(&mut self, event: &Event) {
        let processes = self.processes.entry(event.node().clone()).or_default();

        // Two processes overlap if a data directory was copied.
        if let Some(author) = processes.iter_mut().rev().take(2).find(|it| it.has_recorded(event)) {
            return author.apply(event);
        }

        let mut process = Process::new(event);
        if let Some(former) = processes.last_mut() {
            // On an intact disk, every start raises the incarnation.
            process.has_lost_disk = former.incarnation >= process.incarnation;
            former.is_incomplete |= ThinnedLoop::of(event).is_some_and(|it| it.has_restarts);
        }
        process.apply(event);
        processes.push(process);
    }

    fn apply(&mut self, event: &Event) {
        let (me, at) = (event.node(), event.at);
        match &event.record.fact {
            Fact::WorkStarted => change(self.idle.entry(me.clone()).or_default(), at, false),
            Fact::Alive(sign) => self.apply_sign_of_life(me, at, sign),
            Fact::WillingnessChanged { willingness, why } => {
                let is_idle = Reason::of(willingness) == Reason::Idle;
                self.idle.entry(me.clone()).or_default().push((at, is_idle));
                self.apply_standby(me, at, legacy::willingness_reason(willingness, why.as_ref()));
            }
            Fact::Paused { lag } => {
                let stalls = self.stalls.entry(me.clone()).or_default();
                // The sign of life that reports this stall may have come first.
                stalls.pop_if(|last| !last.is_exact && at.since(last.until) <= CLOCK_ERROR);
                stalls.push(Stall { from: at.before(*lag), until: at, lag: *lag, is_exact: true });
            }
            // Each member records each change, and one that returns records old ones late.
            Fact::MembersChanged { voters, entry, .. }
                if entry.is_none() || *entry > self.entry =>
            {
                self.entry = *entry;
                change(&mut self.voters, at, voters.iter().cloned().collect());
            }
            Fact::ElectionStarted { timeout: Some(timeout), .. } => {
                change(&mut self.timeouts, at, timeout.min);
            }
            // Until a timeout is recorded, use the time for which a started node may not vote.
            Fact::Started { quarantine, .. }
                if self.timeouts.is_empty() && !quarantine.is_zero() =>
            {
                self.timeouts.push((at, *quarantine));
            }
            Fact::VoteRequested { voter: other, .. }
            | Fact::VoteCast { candidate: other, .. }
            | Fact::LeaderKnown { leader: other, .. }
            | Fact::LeaderLost { leader: other, .. } => {
                self.named.insert(other.clone());
            }
            _ => {}
        }
    }

    fn apply_standby(&mut self, me: &Name, at: Moment, reason: &Name) {
        let standby = match Reason::of(reason) {
            Reason::Drained => Some(Standby::Drained),
            Reason::Witness => Some(Standby::Witness),
            _ => None,
        };
        change(self.standby.entry(me.clone()).or_default(), at, standby);
    }

    fn apply_sign_of_life(&mut self, me: &Name, at: Moment, sign: &SignOfLife) {
        self.has_custom_transport |= sign.has_custom_transport;
        if let Some(reason) = &sign.idle {
            self.apply_standby(me, at, reason);
        }
        change(&mut self.timeouts, at, sign.election_timeout);

        // A follower's list of voters may be out of date, so it counts only if there is no other.
        if sign.role == Role::Leader || (self.voters.is_empty() && !sign.peers.is_empty()) {
            let others = sign.peers.iter().filter(|peer| peer.votes).map(|peer| &peer.node);
            change(&mut self.voters, at, others.chain([me]).cloned().collect());
        }

        // A sign of life does not say when in its interval the stall was.
        if sign.stall >= sign.election_timeout / 2 {
            let stalls = self.stalls.entry(me.clone()).or_default();
            let from = at.before(sign.interval + sign.stall);
            let has_own_record = stalls.last().is_some_and(|it| it.is_exact && from <= it.until);
            if !has_own_record {
                stalls.push(Stall { from, until: at, lag: sign.stall, is_exact: false });
            }
        }
    }
}

/// Appends `value` if it differs from the last.
fn change<T: PartialEq>(values: &mut Vec<(Moment, T)>, at: Moment, value: T) {
    if values.last().is_none_or(|(_, last)| *last != value) {
        values.push((at, value));
    }
}
