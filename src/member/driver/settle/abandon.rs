//! Tells the core when to stop waiting for work that has outlasted its leadership.

use super::policy::Policy;
use crate::member::driver::group::Group;
use crate::member::driver::step::GroupMut;
use crate::raft::node::{Control, Input};
use crate::raft::types::Time;

pub(super) struct Abandonment;

impl Policy for Abandonment {
    fn next_input(&mut self, group: &mut GroupMut<'_>, now: Time) -> Option<Input> {
        if group.group.work.take_abandonment(&group.group.node) {
            // The core may stop with its next tick, and a group that has stopped reports nothing.
            group.diagnose(now);
            group.group.control(now, Control::AbandonWork);
        }
        None
    }

    fn heeds_heartbeats(&self, _: &Group) -> bool {
        false
    }
}
