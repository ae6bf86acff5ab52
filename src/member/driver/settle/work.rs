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
        let GroupMut { group, io } = group;
        if group.can_start_work(now) {
            return Some(Input::WorkStarted);
        }
        if group.can_join_work(now) {
            group.deliver_guard(now, &io.mail);
        }

        // The core was told that work had started when the guard was made, so undo that.
        group.decline_unclaimed(now).then_some(Input::WorkEnded)
    }

    fn after_step(&mut self, group: &mut GroupMut<'_>, now: Time) {
        group.group.deliver_guard(now, &group.io.mail);
    }

    fn due_at(&self, group: &Group, now: Time) -> Time {
        group.work_due(now)
    }
}
