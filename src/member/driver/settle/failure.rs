//! Moves the leadership after failed work. `work/lifecycle.rs` has the failures and the backoff.

use super::policy::Policy;
use crate::member::driver::group::Group;
use crate::member::driver::policy::succession;
use crate::member::driver::step::GroupMut;
use crate::member::work::loss_cause::LossCause;
use crate::observe::observer::HandoverReason;
use crate::raft::event::Revocation;
use crate::raft::node::{Control, Input};
use crate::raft::types::Time;

/// Forgets failures that are no longer recent.
pub(super) struct Forgetting;

impl Policy for Forgetting {
    fn next_input(&mut self, group: &mut GroupMut<'_>, now: Time) -> Option<Input> {
        group.group.work.lifecycle.expire(now);
        None
    }

    fn due_at(&self, group: &Group, _: Time) -> Time {
        group.work.lifecycle.expires_at()
    }

    fn heeds_heartbeats(&self, _: &Group) -> bool {
        false
    }
}

/// Ends a leadership whose work has failed, once the successor is known.
pub(super) struct AfterFailure;

impl Policy for AfterFailure {
    fn next_input(&mut self, group: &mut GroupMut<'_>, now: Time) -> Option<Input> {
        let group = &mut *group.group;
        if !group.work.has_unhandled_failure(&group.node) {
            return None;
        }
        let successor = group.successor_after_failure();
        if !group.is_final_choice(now, successor.as_ref()) {
            return None;
        }

        group.control(now, Control::SuccessorAfterFailure(successor));
        group.work.lease_in(None)?.revoke(LossCause::WorkEnded);
        Some(Input::RevokeFor(Revocation::WorkEnded, HandoverReason::Failure))
    }

    fn due_at(&self, group: &Group, _: Time) -> Time {
        if group.work.has_unhandled_failure(&group.node) {
            group.replies_due_at()
        } else {
            Time::NEVER
        }
    }

    fn heeds_heartbeats(&self, group: &Group) -> bool {
        group.work.has_unhandled_failure(&group.node)
    }
}

/// Instead of waiting out its backoff, a leader yields to a member without a failure.
pub(super) struct InsteadOfBackoff;

impl Policy for InsteadOfBackoff {
    fn next_input(&mut self, group: &mut GroupMut<'_>, now: Time) -> Option<Input> {
        let Group { node, peers, work, .. } = &*group.group;
        let backs_off =
            node.working().is_none() && work.lifecycle.may_yield(now, node.lease()?.committed_at);
        if !backs_off || !group.group.leads_to_work() {
            return None;
        }

        let to = group.group.successor_after_failure()?;
        if !succession::is_willing(node, peers, &to) {
            return None;
        }
        group.group.work.lifecycle.record_yield();
        Some(group.hand_over(to, HandoverReason::Failure))
    }

    fn heeds_heartbeats(&self, group: &Group) -> bool {
        group.node.working().is_none() && group.node.lease().is_some()
    }
}
