//! Applies a [`Control`], by which a driver sets what only it can know. None has an output: the next
//! step acts on the change.

use std::sync::Arc;

use super::Node;
use super::io::{Consent, Control};
use super::linger::Linger;
use super::role::Role;
use crate::raft::message::MemberHealth;
use crate::raft::types::Time;

// These are private, because they take their values on trust.
impl Node {
    /// Sets whether a node without a record may bootstrap. The next tick, due at once, acts on it.
    pub(crate) fn set_consent(&mut self, now: Time, consent: Consent) {
        self.common.now = self.common.now.max(now);
        let now = self.common.now;
        self.bootstrap.set_consent(&mut self.common, now, consent);
    }

    /// Sets this node's place in the order of a new cluster's first campaigns; 0 is first.
    pub(crate) fn set_first_place(&mut self, place: usize) {
        self.common.first_place = Some(place);
    }

    /// Sets this member's problems, for the leader.
    pub(crate) fn set_health(&mut self, health: Arc<MemberHealth>) {
        self.common.report.set_health(health);
    }
}

impl Node {
    pub(super) fn apply_control(&mut self, control: Control) {
        let common = &mut self.common;
        let now = common.now;
        match (control, &mut self.role) {
            (Control::EarlyElection(is_early), _) => common.early_election = is_early,

            (Control::SuccessorAfterFailure(successor), Role::Leader(leader)) => {
                leader.successor_after_failure = successor;
            }
            (Control::AbandonCommit, Role::Leader(leader)) => leader.cannot_commit = true,
            (Control::SuccessorAfterFailure(_) | Control::AbandonCommit, _) => {}
            (Control::DeferStallResignation(defers), _) => common.defers_stall_resignation = defers,
            (Control::StorageBlocked(is_blocked), _) => {
                common.storage.is_blocked = is_blocked;
                self.campaign_after_obstacle();
            }

            (Control::AbandonWork, _) => common.abandoned_work = common.working,
            (Control::Linger { signalled_ago, limit }, _) => {
                let signalled_at = Time::ZERO + now.since(Time::ZERO).saturating_sub(signalled_ago);
                common.linger.get_or_insert(Linger::new(signalled_at, now + limit));
            }
            (Control::LimitLinger(limit), _) => {
                if let Some(linger) = &mut common.linger {
                    linger.leave_by(now + limit);
                }
            }

            (Control::WorkIsIdle(is_idle), _) => common.is_work_idle = is_idle,
            (Control::AvoidSuccession(avoids), _) => common.report.avoids_succession = avoids,
            (Control::Status(status), _) => common.report.set_status(status),
            (Control::Standing(standing), _) => common.report.standing = Some(standing),
        }
    }
}
