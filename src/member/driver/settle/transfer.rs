//! Decides a requested transfer, unless a reply that could change the decision may yet come.
//! `step/transfer.rs` has the rules.

use super::policy::Policy;
use crate::member::driver::group::Group;
use crate::member::driver::step::GroupMut;
use crate::raft::node::Input;
use crate::raft::types::Time;

pub(super) struct RequestedTransfer;

impl Policy for RequestedTransfer {
    fn next_input(&mut self, group: &mut GroupMut<'_>, now: Time) -> Option<Input> {
        if group.awaits_reply(now, group.group.plans.maintenance.requested.as_ref()?) {
            return None;
        }

        let requested = group.group.plans.maintenance.requested.take()?;
        group.decide_transfer(requested.transfer, Some(requested.asked_after))
    }

    fn due_at(&self, group: &Group, _: Time) -> Time {
        let requested = group.plans.maintenance.requested.as_ref();
        requested.map_or(Time::NEVER, |requested| requested.deadline)
    }

    fn heeds_heartbeats(&self, _: &Group) -> bool {
        false
    }
}
