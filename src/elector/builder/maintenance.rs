//! The builder's settings for vote-only members (witnesses) and for failback to a preferred leader.

use std::time::Duration;

use super::ElectorBuilder;
use crate::driver::Failback;

#[derive(Debug, Default)]
pub(super) struct Options {
    pub(super) is_witness: bool,
    failback_after: Option<Duration>,
    /// Whether `start_groups` has varied the priorities to spread the groups over the members.
    pub(super) is_spread: bool,
}

impl Options {
    pub(super) fn failback(&self) -> Option<Failback> {
        self.failback_after.map(|after| Failback { after, is_spread: self.is_spread })
    }
}

impl ElectorBuilder {
    /// Makes this member a witness, which votes but never runs leader-only code: for example, a
    /// small third machine beside two replicas. Its [`while_leader`](crate::Elector::while_leader)
    /// calls wait without running their closure, so that all three can run one program.
    ///
    /// A witness needs a data directory like any voter. It can win an election, and must if it
    /// alone has the newest membership record. It hands over once another member has the record.
    pub fn witness(mut self) -> Self {
        self.maintenance.is_witness = true;
        self
    }

    /// Enables failback: as leader, this member hands over to the member with the highest
    /// [`priority`](ElectorBuilder::priority) above its own, once that one has been in contact and
    /// willing to lead for `stable` without a break. Set it on every member. Off by default.
    ///
    /// `stable` is raised to the longest election timeout if it is shorter. The wait doubles, up to
    /// 32 times `stable`, each time a failback fails or this member soon becomes leader again.
    ///
    /// With [`start_groups`](ElectorBuilder::start_groups), which varies priorities per group, set
    /// the preferred member's priority higher than the others' by at least twice the member count.
    pub fn failback_after(mut self, stable: Duration) -> Self {
        self.maintenance.failback_after = Some(stable);
        self
    }
}
