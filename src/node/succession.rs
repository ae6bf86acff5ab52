//! Who campaigns, and when.
//!
//! Each heartbeat gives every member a rank. When the leader is gone, the first campaigns at once
//! and each next one a slot later, so that votes seldom split. Without a rank the slot is random.
//! Rank, priority and unwillingness delay a campaign and never forbid one.

use std::time::Duration;

use super::common::Common;
use crate::event::{Role, Trigger};
use crate::message::{Reason, Willingness};
use crate::types::{Term, Time};

/// A follower without a leader campaigns at this time, for this reason.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wait {
    pub(super) trigger: Trigger,
    pub(super) until: Time,
}

impl Wait {
    pub(super) fn until(trigger: Trigger, until: Time) -> Wait {
        Wait { trigger, until }
    }

    /// No campaign, until a leader has been heard again.
    pub(super) fn for_leader(trigger: Trigger) -> Wait {
        Wait { trigger, until: Time::NEVER }
    }
}

/// Who campaigns.
impl Common {
    /// Whether this node may campaign at all (etcd's word). A quarantine only delays it, and an
    /// obstacle passes.
    pub(super) fn is_promotable(&self) -> bool {
        let record = self.hard.record.as_ref();
        let is_voter =
            record.is_some_and(|record| record.has_voter(&self.config.node, self.identity.disk));
        is_voter && !self.is_amnesiac() && !self.storage.has_failed() && !self.stopping
    }

    /// Whether this node may campaign now.
    pub(super) fn can_campaign(&self) -> bool {
        self.is_promotable() && self.obstacle().is_none() && self.hard.term.next().is_some()
    }

    /// Whether this node wants to lead, or the strongest reason why it does not.
    pub(super) fn willingness(&self) -> Willingness {
        if self.storage.is_stalled() {
            return Willingness::StorageStalled;
        }
        let is_quarantined = self.promises.quarantine_until() > self.now;
        match (self.working, self.wants_to_lead) {
            (Some(term), _) if !self.leads(term) => Willingness::WorkRunning,
            (_, standby @ (Willingness::Drained | Willingness::Witness)) => standby,
            _ if is_quarantined && self.role != Role::Leader => Willingness::Quarantined,
            (_, wanted) => wanted,
        }
    }

    /// What keeps this node from campaigning for now: it could begin no work as a leader, or not
    /// make its own vote durable.
    pub(super) fn obstacle(&self) -> Option<Reason> {
        match self.willingness() {
            Willingness::WorkRunning => Some(Reason::WorkRunning),
            Willingness::StorageStalled => Some(Reason::StorageStalled),
            _ => None,
        }
    }

    /// Whether it is a follower that has no leader.
    pub(super) fn is_leaderless(&self) -> bool {
        self.role == Role::Follower && self.leader.is_none()
    }

    /// Whether this node is the leader of that term.
    pub(super) fn leads(&self, term: Term) -> bool {
        self.role == Role::Leader && self.hard.term == term
    }
}

/// When.
impl Common {
    /// Paper §5.2: a fresh random election timeout for each wait. After a restart the quarantine
    /// must be over, too (E3).
    pub(super) fn election_timeout(&mut self, trigger: Trigger) -> Wait {
        let drawn = self.draw_election_timeout();
        Wait { trigger, until: (self.now + drawn).max(self.after_quarantine()) }
    }

    /// A random election timeout of the timing in force.
    pub(super) fn draw_election_timeout(&mut self) -> Duration {
        self.draw(self.timing.election_timeout_min, self.timing.election_timeout_max)
    }

    /// This disk may vote from now on. Nobody has ranked the members of a new cluster yet: they
    /// campaign in the order of their names, a slot apart.
    pub(super) fn first_campaign(&mut self) -> Wait {
        let is_new_cluster = self.storage.durable.votes_above == Some(Term(0));
        if !is_new_cluster || self.config.volatile {
            return self.election_timeout(Trigger::Startup);
        }
        let place = self.members().iter().position(|member| member.node == self.config.node);
        let slots = u32::try_from(place.unwrap_or(0) + 1).unwrap_or(u32::MAX);
        Wait::until(Trigger::Startup, self.now + self.timing.succession_slot * slots)
    }

    /// When the leader is gone for a known reason, nobody waits for an election timeout: each node
    /// campaigns at its rank, and without a rank `within` this time.
    pub(super) fn next_campaign_time(&mut self, within: Duration) -> Time {
        let delay = match self.rank() {
            Some(rank) => self.timing.succession_slot * u32::from(rank),
            None => self.draw(Duration::ZERO, within),
        };
        (self.now + delay).max(self.after_quarantine())
    }

    /// A random slot behind the quarantine, so that the nodes of a cluster that restarts as a whole
    /// do not collide.
    fn after_quarantine(&mut self) -> Time {
        let until = self.promises.quarantine_until();
        if until <= self.now {
            return Time::ZERO;
        }
        until + self.random_slot()
    }

    /// How long this node lets those of a better rank go first.
    pub(super) fn succession_delay(&mut self) -> Duration {
        match self.rank() {
            Some(rank) => self.timing.succession_slot * u32::from(rank),
            None => self.random_slot(),
        }
    }

    /// A random place in a queue as long as the cluster.
    pub(super) fn random_slot(&mut self) -> Duration {
        self.draw(Duration::ZERO, self.all_slots())
    }

    /// How long an unwilling node lets the willing ones go first: a round timeout,
    /// and in later attempts of the same election a turn for each member.
    pub(super) fn unwilling_delay(&self) -> Duration {
        match self.history.attempts {
            _ if self.wants_to_lead.is_willing() => Duration::ZERO,
            0 => self.timing.round_timeout(),
            _ => self.all_slots(),
        }
    }

    fn all_slots(&self) -> Duration {
        self.timing.succession_slot * u32::try_from(self.voters()).unwrap_or(u32::MAX)
    }

    /// The rank counts only in the term of the leader that gave it: a later one may rank otherwise.
    fn rank(&self) -> Option<u8> {
        let lost = self.history.lost.as_ref();
        let of_this_term = lost.is_some_and(|lost| lost.term == self.hard.term);
        self.history.rank.filter(|_| of_this_term)
    }
}
