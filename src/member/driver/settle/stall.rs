//! Tracks a stall that asks for a handover, and resigns for one of commits. The core itself resigns
//! for one of the disk, and hands over for a failing health check.

use super::policy::Policy;
use crate::member::driver::group::Group;
use crate::member::driver::policy::succession;
use crate::member::driver::step::GroupMut;
use crate::member::work::supervisor::stall::Stalls;
use crate::observe::observer::HandoverReason;
use crate::raft::event::Revocation;
use crate::raft::node::{Control, Input};
use crate::raft::types::Time;

pub(super) struct Stall;

impl Policy for Stall {
    fn next_input(&mut self, group: &mut GroupMut<'_>, now: Time) -> Option<Input> {
        let group = &mut *group.group;
        if group.work.has_unhandled_failure(&group.node) {
            return None;
        }

        let Group { node, peers, plans, .. } = &*group;
        let leads = node.lease().is_some_and(|lease| !lease.revoked);
        let cannot_commit = leads && plans.commits.should_resign(now, node, peers);
        let has_stalled_disk = leads && node.should_yield_for_stall();
        let fails_check_alone = leads
            && plans.willingness.check_failure.is_some()
            && succession::voters_in_rotation(node)
                .any(|name| peers.can_lead(node, name) && succession::wants_work(node, name));

        let stalls =
            Stalls { disk: has_stalled_disk, commits: cannot_commit, check: fails_check_alone };
        if group.work.record_stall(now, stalls) {
            // The deadlines and the rest that short steps rely on have changed.
            group.steady = None;
        }
        if !cannot_commit || group.work.defers_stall_handover(now) {
            return None;
        }

        // A transfer needs the last record to be committed, so this leader can only resign.
        group.plans.commits.record_resignation(now, &group.node);
        group.control(now, Control::AbandonCommit);
        Some(Input::RevokeFor(Revocation::Resigning, HandoverReason::CommitStalled))
    }

    fn after_step(&mut self, group: &mut GroupMut<'_>, _: Time) {
        group.group.work.limit_stall_drain();
    }

    fn heeds_heartbeats(&self, group: &Group) -> bool {
        let fails_check = group.plans.willingness.check_failure.is_some();
        group.node.uncommitted().is_some() || group.node.has_stalled_write() || fails_check
    }
}
