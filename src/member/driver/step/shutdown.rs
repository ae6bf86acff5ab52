//! Begins a group's shutdown: at once, or after a stay (`settle/stay.rs`).

use std::time::Duration;

use super::{GroupMut, HasLeft};
use crate::member::driver::StopReason;
use crate::raft::event::Revocation;
use crate::raft::node::{Control, Input};
use crate::raft::types::Time;

impl GroupMut<'_> {
    pub(super) fn shut_down(&mut self, reason: StopReason) -> Result<(), HasLeft> {
        self.report_stop(reason);
        self.decide_transfer_now()?;
        self.io.note_leaving(self.group.index);

        let now = self.io.clock.now();
        if self.group.shutdown.stay.is_some() {
            return Ok(());
        }
        if !self.group.shutdown.has_begun
            && let Some(limit) = self.group.work.link.running_work.stay.begin()
        {
            return self.begin_stay(now, limit);
        }
        self.begin_leaving(now).map_or(Ok(()), |input| self.step(input))
    }

    fn begin_stay(&mut self, now: Time, limit: Duration) -> Result<(), HasLeft> {
        self.group.shutdown.stay(now, limit);
        self.group.plans.willingness.withdraw(now);

        let who = self.group.node.identity().clone();
        self.io.observers.log(move || {
            tracing::info!(
                target: "hustings::election", group = %who.group, node = %who.node,
                "this member stays as a follower until its answers have ended, for at most {limit:?}"
            );
        });
        self.step(Input::Revoke(Revocation::ShuttingDown))
    }

    /// Ends the stay, if any, and returns the input that shuts the core down. If a member's new disk
    /// is being admitted to vote, that completes first, and there is no input yet.
    pub(in crate::member::driver) fn begin_leaving(&mut self, now: Time) -> Option<Input> {
        // The drain limit counts from the order to stop, so a stay adds nothing to it.
        let stay = self.group.shutdown.stay.take();
        let stayed = stay.map_or(Duration::ZERO, |stay| now.since(stay.since));
        let limit = self.group.options.drain_limit.saturating_sub(stayed);
        self.group.shutdown.begin(now, &self.group.node, limit);

        // A follower stays while the leader's work needs its lease grants (`raft/node/linger.rs`).
        let signalled_ago = now.since(self.io.note_stop_request(now)).max(stayed);
        self.group.control(now, Control::Linger { signalled_ago, limit });

        self.group.shutdown.deferred_until.is_none().then_some(Input::Shutdown)
    }

    /// Ends a stay now, because the application's runtime has gone, and its answers with it.
    pub(super) fn abandon_stay(&mut self, now: Time) -> Result<(), HasLeft> {
        if self.group.shutdown.stay.is_none() {
            return Ok(());
        }
        self.begin_leaving(now).map_or(Ok(()), |input| self.step(input))
    }
}
