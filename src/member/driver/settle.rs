//! Settles a group after each event: runs its policies in one order, publishes the diagnosis, and
//! sets the next deadline.
//!
//! A handler in `step/` only changes the group's state or steps the core. It never asks what
//! follows from that. For example, `set_fit(false)` only stores the reason. `settle` then finds that
//! the policy `Willingness` has an input for the core.
//!
//! To add a policy, implement [`Policy`] in a new file of this folder, and list it in
//! [`Policies::new`].

mod abandon;
mod addresses;
mod consent;
mod controls;
mod failback;
mod failure;
mod pace;
mod policy;
mod shutdown;
mod stall;
mod standby;
mod stay;
mod steady;
mod transfer;
mod willingness;
mod work;

use self::policy::Policy;
use super::group::Group;
use super::step::{GroupMut, HasLeft};
use crate::raft::types::Time;

/// A bound on the inputs of one `settle`, so that a faulty policy cannot hold up the loop.
const INPUTS_MAX: usize = 32;

/// One group's policies, the most urgent first.
pub(super) struct Policies(Vec<Box<dyn Policy>>);

impl Policies {
    pub(super) fn new() -> Policies {
        Policies(vec![
            // What has run out. The others decide on the result.
            Box::new(failure::Forgetting),
            Box::new(standby::ProvisionalDrain),
            // What the core must know of this member.
            Box::new(willingness::Willingness),
            Box::new(consent::Consent),
            Box::new(abandon::Abandonment),
            Box::new(controls::Controls),
            Box::new(pace::Pacing),
            // What the peers must know.
            Box::new(addresses::MissedAddresses::default()),
            // Handovers. One that has begun leaves those below it nothing to do.
            Box::new(transfer::RequestedTransfer),
            Box::new(failure::AfterFailure),
            Box::new(stall::Stall),
            Box::new(standby::FromStandby),
            Box::new(stay::Stay),
            Box::new(failure::InsteadOfBackoff),
            Box::new(failback::Failback),
            Box::new(shutdown::DeferredShutdown),
            // Work starts only if nothing above has ended the leadership.
            Box::new(work::WorkStart),
        ])
    }

    /// Runs the handler of an event, and settles the group.
    pub(super) fn handle(
        &mut self,
        group: &mut GroupMut<'_>,
        handler: impl FnOnce(&mut GroupMut<'_>) -> Result<(), HasLeft>,
    ) -> Result<(), HasLeft> {
        group.group.steady = None;
        handler(group)?;
        self.settle(group).map(drop)
    }

    /// Returns the time as of which the group is settled.
    fn settle(&mut self, group: &mut GroupMut<'_>) -> Result<Time, HasLeft> {
        group.revoke_lapsed()?;

        let mut now = group.io.clock.now();
        let mut inputs = 0;
        while inputs < INPUTS_MAX && self.apply_first(group, now, 0..self.0.len())? {
            now = group.io.clock.now();
            inputs += 1;
        }
        debug_assert!(inputs < INPUTS_MAX, "a policy repeats an input that changes nothing");

        // One reading of the clock serves all three. With a later one, a policy's deadline could
        // pass between its last run and the schedule.
        group.diagnose(now);
        let bootstrap = group.io.bootstrap.deadline(now, &group.group.node);
        let deadline = self.deadline(group.group, now).min(group.group.heartbeat_deadline());
        group.schedule(now, deadline.min(bootstrap));

        // Last, so that work which begins on another thread finds its member's state published.
        group.group.work.send_deliveries();
        Ok(now)
    }

    /// Steps the core with the input of the first of these policies that has one. Returns whether
    /// any had.
    fn apply_first(
        &mut self,
        group: &mut GroupMut<'_>,
        now: Time,
        indexes: impl Iterator<Item = usize>,
    ) -> Result<bool, HasLeft> {
        for index in indexes {
            let policy = &mut self.0[index];
            if let Some(input) = policy.next_input(group, now) {
                group.step(input)?;
                policy.after_step(group, now);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The first of the group's deadlines that no heartbeat moves.
    fn deadline(&self, group: &Group, now: Time) -> Time {
        // A time that has passed would wake the loop again and again.
        let due = self.0.iter().map(|policy| policy.due_at(group, now)).filter(|at| *at > now);
        due.fold(group.fixed_deadline(now), Time::min)
    }
}
