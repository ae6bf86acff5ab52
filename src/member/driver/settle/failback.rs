//! Hands over to a member of higher priority, once that has been healthy for long enough.

use super::policy::Policy;
use crate::member::driver::group::Group;
use crate::member::driver::step::GroupMut;
use crate::observe::observer::HandoverReason;
use crate::raft::node::Input;
use crate::raft::types::Time;

pub(super) struct Failback;

impl Policy for Failback {
    fn next_input(&mut self, group: &mut GroupMut<'_>, now: Time) -> Option<Input> {
        if !group.group.plans.maintenance.has_failback() || !group.group.leads_to_work() {
            return None;
        }

        let Group { node, peers, work, plans, .. } = &mut *group.group;
        let to = plans.maintenance.take_failback(now, node, peers, &work.run_gate)?;
        Some(group.hand_over(to, HandoverReason::Failback))
    }

    fn heeds_heartbeats(&self, group: &Group) -> bool {
        group.plans.maintenance.has_failback() && group.node.lease().is_some()
    }
}
