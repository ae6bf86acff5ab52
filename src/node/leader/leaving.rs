//! Tells a follower that is shutting down whether the lease needs it: see `node/linger.rs`.

use super::Leader;
use super::followers::Leaving;
use crate::message::{Identity, Reason};
use crate::node::common::Common;

impl Leader {
    /// Records that the sender is shutting down. Returns why it should stay, if it should.
    pub(crate) fn receive_leave_request(
        &mut self,
        common: &mut Common,
        from: &Identity,
    ) -> Option<Reason> {
        let follower = self.followers.get_mut(&from.node).filter(|follower| follower.voter)?;
        let is_first = follower.leaving.is_none();
        let leaving = Leaving { since: common.now, incarnation: from.incarnation };
        let since = follower.leaving.get_or_insert(leaving).since;

        // Work that is about to start counts too.
        if common.working.is_none() && !common.wants_to_lead.is_willing() {
            return None;
        }

        // A voter that has just exited still has a lease grant, so only newer replies count.
        if self.followers.contact_with_staying_quorum() >= since {
            return None;
        }
        if is_first {
            self.send_heartbeats(common);
        }

        Some(if self.lease.revoked { Reason::WorkRunning } else { Reason::LeaderAlive })
    }
}
