//! Stops waiting for the work of a `Service` that has outlasted its leadership and a drain limit.
//! Another drain limit would only delay a restart or a stop.

use super::policy::Policy;
use crate::member::driver::step::GroupMut;
use crate::member::work::running::Overrun;
use crate::raft::node::{Control, Input};
use crate::raft::types::{Term, Time};

#[derive(Default)]
pub(super) struct Abandonment {
    /// The term whose work the core no longer waits for.
    abandoned: Option<Term>,
}

impl Policy for Abandonment {
    fn next_input(&mut self, group: &mut GroupMut<'_>, now: Time) -> Option<Input> {
        let term = group.former_work()?;
        let group = &mut *group.group;
        if self.abandoned == Some(term) || !group.running_work.is_service() {
            return None;
        }

        let has_overrun = [Overrun::Overdue, Overrun::Stuck]
            .into_iter()
            .any(|overrun| group.running_work.names_of(overrun).is_some());
        if has_overrun || group.failed_runtime.is_some() {
            self.abandoned = Some(term);
            group.control(now, Control::AbandonWork);
        }
        None
    }
}
