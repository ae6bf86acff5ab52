//! Gives the leadership to the waiting API calls, and tells the core if that starts the work.
//!
//! If work already runs, a call joins it: all work of a term shares one *guard*, whose drop reports
//! the end of the work (`work/guard.rs`).

use super::policy::Policy;
use crate::member::driver::group::Group;
use crate::member::driver::step::GroupMut;
use crate::raft::node::Input;
use crate::raft::types::Time;

pub(super) struct WorkStart;

impl Policy for WorkStart {
    fn next_input(&mut self, group: &mut GroupMut<'_>, now: Time) -> Option<Input> {
        let Group { node, work, plans, .. } = &mut *group.group;
        if work.can_start(now, node) {
            return Some(Input::WorkStarted);
        }
        if work.can_join(now, node) {
            work.hand_out_guard(now, node);
        }

        // The core was told that work had started when the guard was made, so undo that.
        if work.end_unclaimed() {
            plans.willingness.decline(now);
            return Some(Input::WorkEnded);
        }
        None
    }

    fn after_step(&mut self, group: &mut GroupMut<'_>, now: Time) {
        group.group.work.hand_out_guard(now, &group.group.node);
    }

    fn due_at(&self, group: &Group, now: Time) -> Time {
        group.work.start_due(now, &group.node)
    }

    fn heeds_heartbeats(&self, _: &Group) -> bool {
        false
    }
}
