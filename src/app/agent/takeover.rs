//! A leader resumes a task, and records the time in which the task had no leader.

use super::{Task, setup};
use crate::member::elector::Leadership;
use crate::member::work::takeover::Predecessor;

impl Task {
    /// Records in the trace that the leader `lead` continues this stored task; it runs no step.
    /// Call it before the steps, each time you load the task. Once per task and term, it records
    /// the spans in the table. `task.wait` covers the time without a leader: from the former
    /// leader's resignation or last contact with this member until this member's work began.
    ///
    /// | the task was announced | `task.resume` | `task.wait` |
    /// |---|---|---|
    /// | before the former leader was lost | yes | the time without a leader |
    /// | while there was no leader | no | from the announcement |
    /// | after this leadership's work began, or before the group's first leader | no | no |
    /// | before its work began, if this member has heard no leader since it restarted | yes | no: the time is unknown |
    /// | at an unknown time | if there was a former leader | no, and a warning says so once |
    ///
    /// A task is announced when `Task::announce` creates it, and serde preserves that time. After
    /// [`recall`](Task::recall), set it with [`announced_at`](Task::announced_at).
    pub fn take_over(&self, lead: &Leadership) {
        let takeover = lead.takeover();

        // The start of this leader's work, on the monotonic clock and on the wall clock.
        let Some(&(began, began_at)) = takeover.work_began.get() else { return };
        if self.announcement().is_some_and(|at| at >= began_at) {
            return;
        }

        // The former leader, and the wall-clock time of its loss, if this member heard from it.
        let (former, lost_at) = match takeover.predecessor.get() {
            None | Some(Predecessor::None) => return,
            Some(Predecessor::Unheard) => (None, None),
            Some(Predecessor::Heard { lost, until }) => (
                Some(format!("{}/fence {}", lost.leader, lost.term.0)),
                began_at.checked_sub(began.since(*until)),
            ),
        };

        let is_announced_after_loss =
            self.announcement().zip(lost_at).is_some_and(|(at, lost_at)| at > lost_at);
        if !is_announced_after_loss {
            // Until then the former leader has measured the task. An unknown time is left out.
            self.progress().account_from(lost_at.unwrap_or(began_at));
        }

        if !takeover.is_first_for((self.id(), self.traceparent())) {
            return;
        }
        match (self.announcement(), lost_at) {
            (Some(at), Some(lost_at)) => self.record_wait("leader", at.max(lost_at), began_at),
            (None, Some(_)) => setup::warn_unknown_announcement(),
            (_, None) => {}
        }
        if !is_announced_after_loss {
            lead.link(&self.resumption(former.as_deref()));
        }
    }
}
