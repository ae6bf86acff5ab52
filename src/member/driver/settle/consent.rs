//! Tells a core without a record whether it may bootstrap. `policy/bootstrap.rs` decides, and its
//! deadline is shared by all groups.

use super::policy::Policy;
use crate::member::driver::group::Group;
use crate::member::driver::step::GroupMut;
use crate::raft::node::Input;
use crate::raft::types::Time;

pub(super) struct Consent;

impl Policy for Consent {
    fn next_input(&mut self, group: &mut GroupMut<'_>, now: Time) -> Option<Input> {
        group.update_consent(now);
        None
    }

    fn heeds_heartbeats(&self, _: &Group) -> bool {
        false
    }
}
