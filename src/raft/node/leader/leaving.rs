//! Tells a follower that is shutting down whether the leader's lease still needs its grants. The
//! follower stays while it is needed, so that the work can finish. `node/linger.rs` is the
//! follower's side, and lists the answers.

use super::Leader;
use super::followers::Leaving;
use crate::raft::message::{Identity, Reason};
use crate::raft::node::common::Common;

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

        // No work needs the lease: none runs, and none is about to start.
        if common.working.is_none() && !common.wants_to_lead.is_willing() {
            return None;
        }

        // It may leave once a quorum without the leaving voters has been in contact since it first
        // asked. Older contact proves nothing: those voters may have exited meanwhile.
        if self.followers.contact_with_staying_quorum() >= since {
            return None;
        }
        // Ask for that contact now, instead of at the next heartbeat.
        if is_first {
            self.send_heartbeats(common);
        }

        // With a revoked lease the work is already stopping, and the follower waits for its end.
        // Otherwise the follower waits only briefly, in case this leader is being stopped too.
        Some(if self.lease.revoked { Reason::WorkRunning } else { Reason::LeaderAlive })
    }
}
