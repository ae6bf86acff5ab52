//! Creates and stops a member.

use std::sync::atomic::Ordering;

use super::{Elector, ElectorBuilder, StopReason};
use crate::member::driver::Command;
use crate::member::work::current;

impl Elector {
    /// Use this instead of [`Settings`](crate::Settings) to configure a member in code, as for a
    /// custom transport.
    pub fn builder() -> ElectorBuilder {
        ElectorBuilder::new()
    }

    /// Stops this member: asks its work to end, waits for that while still sending heartbeats,
    /// hands over, closes the port, releases the storage, and then returns.
    ///
    /// A follower that the quorum needs stays while the leader's work is stopping, for at most its
    /// own drain limit. If that work is not asked to stop too, it leaves within a second.
    ///
    /// Keep polling the work meanwhile, or this call waits until the drain limit and logs why. A
    /// `select!` that calls `shutdown` in one branch no longer polls `while_leader` in the other:
    /// use [`Elector::while_leader_until`] instead.
    ///
    /// This call waits for the work and for a pending storage write for at most the drain limit
    /// plus two election timeouts. Open connections and a hung write then get two seconds each
    /// before they are abandoned. The storage stays locked for as long as its write hangs.
    ///
    /// If the work of [`Elector::while_leader`] itself calls this, the call returns at once, and
    /// the work should then return. Other code can wait for the end with [`Elector::stopped`].
    ///
    /// # Cancel safety
    /// Cancel safe: after the first poll, the shutdown goes on without this future. Call it again
    /// to wait for the end.
    pub async fn shutdown(&self) {
        self.begin_shutdown(StopReason::Shutdown);

        // The shutdown waits for the work, so the work must not wait for the shutdown.
        if current::of(&self.shared.handle.link).is_some() {
            return;
        }
        self.stopped().await;
    }

    /// For `hustings run`, and not part of the API: requests the shutdown without waiting for it.
    /// The member records the first reason.
    pub(crate) fn begin_shutdown(&self, reason: StopReason) {
        self.shared.is_leaving.store(true, Ordering::Relaxed);
        self.shared.handle.send(Command::Shutdown(reason));
    }

    /// Waits until this elector has stopped, for whatever reason. The port and the storage are
    /// released then, unless other groups of the member use them
    /// ([`ElectorBuilder::start_groups`]).
    ///
    /// # Cancel safety
    /// Cancel safe: it only waits.
    pub async fn stopped(&self) {
        self.shared.handle.ended.cancelled().await;
    }
}
