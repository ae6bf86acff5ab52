//! Goes on with a shutdown that has waited for the admission of a member's new disk.

use super::policy::Policy;
use crate::member::driver::group::Group;
use crate::member::driver::step::GroupMut;
use crate::raft::node::Input;
use crate::raft::types::Time;

pub(super) struct DeferredShutdown;

impl Policy for DeferredShutdown {
    fn next_input(&mut self, group: &mut GroupMut<'_>, now: Time) -> Option<Input> {
        group.group.shutdown.resumes(now, &group.group.node).then_some(Input::Shutdown)
    }

    fn due_at(&self, group: &Group, _: Time) -> Time {
        group.shutdown.deferred_until.unwrap_or(Time::NEVER)
    }

    fn heeds_heartbeats(&self, _: &Group) -> bool {
        false
    }
}
