//! Serves a group's deadline: those of its lease, its shutdown and its core.

use super::{GroupMut, HasLeft};
use crate::raft::node::Input;
use crate::raft::types::{Term, Time};

impl GroupMut<'_> {
    pub(in crate::member::driver) fn serve_deadline(&mut self) -> Result<(), HasLeft> {
        let now = self.io.clock.now();
        if let Some(Term(term)) = self.group.work.tick(now) {
            let group = self.group.id.clone();
            self.io.observers.log(move || {
                tracing::warn!(
                    target: "hustings::election", %group, term,
                    "the work is still running after its lease ended: only the fencing token protects its writes"
                );
            });
        }

        if self.group.shutdown.deadline <= now {
            let group = self.group.id.clone();
            self.io.observers.log(move || {
                tracing::error!(target: "hustings::election", %group, "the work did not end in time: shutting down anyway");
            });
            return Err(HasLeft);
        }

        // A deadline that is served much too late shows that this process was paused.
        // `Pause::notice` tells the core.
        let deadline = self.io.deadlines.get(self.group.index);
        if self.group.pause.notice(now, deadline, &mut self.group.node, &mut self.io.out) {
            self.io.has_paused = true;
            self.process_output(now)?;
        }

        // If too many groups campaign at once, every reply comes too late. So a follower without
        // work is queued while many groups await their first reply.
        if self.group.can_wait() && self.io.calls.is_saturated() {
            self.io.deadlines.enqueue(self.group.index);
            return Ok(());
        }

        if now >= self.group.work.drained_at(&self.group.node) {
            self.step(Input::DrainExpired)?;
        }
        // A core without a record must know before the tick whether it may bootstrap.
        self.update_consent(now);
        self.tick_if_due(now)
    }

    /// This is no policy, because a follower must read the waiting heartbeats before it campaigns.
    pub(super) fn tick_if_due(&mut self, now: Time) -> Result<(), HasLeft> {
        if self.group.node_deadline() <= now { self.step(Input::Tick) } else { Ok(()) }
    }

    /// Sets the time at which the loop next serves this group.
    pub(in crate::member::driver) fn schedule(&mut self, now: Time, deadline: Time) {
        let GroupMut { group, io } = self;
        group.pause.record_deadline(now, deadline);

        // The first step after a pause serves the missed deadline, so record the lag here.
        let before = io.deadlines.get(group.index);
        if before != deadline && before <= now {
            io.gauges.record_lag(now, now.since(before));
        }

        // A group that queues to campaign is served from that queue, and not by the timer.
        let waits = deadline <= now && io.deadlines.is_queued(group.index) && group.can_wait();
        io.deadlines.set(group.index, if waits { Time::NEVER } else { deadline });
    }
}
