//! Tells the core when this member's willingness to lead has changed.

use super::policy::Policy;
use crate::member::driver::group::Group;
use crate::member::driver::step::GroupMut;
use crate::raft::node::Input;
use crate::raft::types::Time;

pub(super) struct Willingness;

impl Policy for Willingness {
    fn next_input(&mut self, group: &mut GroupMut<'_>, now: Time) -> Option<Input> {
        let Group { node, work, plans, .. } = &mut *group.group;
        let tracker = &mut plans.willingness;
        tracker.has_failed = work.lifecycle.has_failed_recently();
        tracker.has_given_up = work.lifecycle.application.has_given_up;
        tracker.is_runtime_blocked = work.is_runtime_unfit();
        tracker.next_input(now, work.is_wanted(), node.timing().heartbeat)
    }

    fn due_at(&self, group: &Group, _: Time) -> Time {
        group.plans.willingness.due()
    }

    fn heeds_heartbeats(&self, _: &Group) -> bool {
        false
    }
}
