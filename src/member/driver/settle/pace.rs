//! Changes the heartbeat interval as `policy/pace.rs` chooses.

use super::policy::Policy;
use crate::member::driver::group::Group;
use crate::member::driver::step::GroupMut;
use crate::raft::node::Input;
use crate::raft::types::Time;

pub(super) struct Pacing;

impl Policy for Pacing {
    fn next_input(&mut self, group: &mut GroupMut<'_>, now: Time) -> Option<Input> {
        let Group { node, plans, .. } = &mut *group.group;
        plans.pace.as_mut()?.change(now, node)
    }

    fn heeds_heartbeats(&self, group: &Group) -> bool {
        group.plans.pace.is_some() && group.node.lease().is_some()
    }
}
