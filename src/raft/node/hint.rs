//! Leader hints: a leader that a peer can reach and this node cannot (V6 in `src/properties.md`). A
//! hint only informs the user. It neither refuses a vote nor delays a campaign.
//!
//! For example, `a` leads, and `c` can reach only `b`. Without a hint, `c` would know of no leader.
//! `b` refuses `c`'s pre-vote and names `a`, so `c` can report that `a` leads. The hint's age
//! counts from `b`'s last contact with `a`. So members cannot keep a dead leader's name alive by
//! repeating it to each other.

use std::cmp::Reverse;
use std::time::Duration;

use super::common::Common;
use crate::raft::message::{LeaderHint, Reply, ReplyBody};
use crate::raft::types::Time;

/// A leader that only a peer is in contact with.
#[derive(Debug)]
pub(super) struct ReceivedHint {
    hint: LeaderHint,
    received: Time,
    /// The length of the peer's lease grant, which may exceed this node's own.
    granted_for: Duration,
}

impl Common {
    /// The newest hint, unless it has outlived [`Common::hint_lifetime`].
    pub(super) fn leader_hint(&self) -> Option<LeaderHint> {
        let ReceivedHint { hint, received, granted_for } = self.leader_hint.as_ref()?;
        let age = hint.age.saturating_add(self.now.since(*received));
        if age >= self.hint_lifetime(*granted_for) {
            return None;
        }
        Some(LeaderHint { age, ..hint.clone() })
    }

    /// An election timeout, or the time until the next pre-vote can renew the hint if that is
    /// longer: the voter's lease grant, this node's place among the successors, and the way there
    /// and back.
    fn hint_lifetime(&self, granted_for: Duration) -> Duration {
        let timing = &self.timing;
        let delay = self.all_slots() + self.unwilling_delay() + timing.round_trip_max * 2;
        timing.election_timeout_max.max(timing.promise.max(granted_for).saturating_add(delay))
    }

    /// Keeps the hint of the latest term, and of those the freshest.
    pub(super) fn remember_leader_hint(&mut self, reply: &Reply) {
        let ReplyBody::Vote { leader_hint: Some(hint), remainder, .. } = &reply.body else {
            return;
        };
        let key = |hint: &LeaderHint| (hint.term, Reverse(hint.age));
        let is_better = self.leader_hint().is_none_or(|known| key(hint) > key(&known));
        if is_better && hint.leader != self.config.node {
            let granted_for = hint.age.saturating_add(*remainder);
            self.leader_hint =
                Some(ReceivedHint { hint: hint.clone(), received: self.now, granted_for });
        }
    }
}
