//! Lets the core act on the controls that it has got. A `Control` only sets a value, and the core
//! reads that in a tick.

use super::policy::Policy;
use crate::member::driver::group::Group;
use crate::member::driver::step::GroupMut;
use crate::raft::node::Input;
use crate::raft::types::Time;

pub(super) struct Controls;

impl Policy for Controls {
    fn next_input(&mut self, group: &mut GroupMut<'_>, _: Time) -> Option<Input> {
        std::mem::take(&mut group.group.switches.awaits_tick).then_some(Input::Tick)
    }

    fn heeds_heartbeats(&self, _: &Group) -> bool {
        false
    }
}
