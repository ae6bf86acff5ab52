//! Tells the core when this member's willingness to lead has changed.

use super::policy::Policy;
use crate::member::driver::group::Group;
use crate::member::driver::step::GroupMut;
use crate::raft::node::Input;
use crate::raft::types::Time;

pub(super) struct Willingness;

impl Policy for Willingness {
    fn next_input(&mut self, group: &mut GroupMut<'_>, now: Time) -> Option<Input> {
        group.group.willingness_input(now)
    }

    fn due_at(&self, group: &Group, _: Time) -> Time {
        group.willingness.due()
    }
}
