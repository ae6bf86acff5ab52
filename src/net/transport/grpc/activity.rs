//! Tracks whether the other end of a connection responds, and whether it is the expected peer.
//!
//! `peer/watch.rs` acts on this for outbound connections.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::time::Instant;

use crate::observe::conditions::PeerCause;
use crate::raft::message::{Identity, Reason, Reply, Verdict};
use crate::raft::types::{ClusterHash, NodeId, nanos};

/// The interval and timeout of the server's keepalive pings.
pub(super) const KEEPALIVE: Duration = Duration::from_secs(20);
/// The number of consecutive invalid replies after which the other end counts as a wrong peer.
const INVALID_REPLIES_MAX: u32 = 8;

/// The liveness and identity of the other end of a connection.
#[derive(Debug)]
pub(super) struct Activity {
    /// The time at which the connection was opened.
    since: Instant,
    has_received: AtomicBool,
    /// The arrival of the last bytes, in nanoseconds after `since`.
    received_at: AtomicU64,
    /// The send time of the first request since the last received byte, in nanoseconds after
    /// `since`; 0 if there is none.
    unanswered_since: AtomicU64,
    has_requested: AtomicBool,
    /// The number of consecutive replies that were malformed or did not prove the peer's identity.
    invalid_replies: AtomicU32,
    /// Whether the expected peer has replied.
    is_verified: AtomicBool,
    /// Whether this node runs several election groups, which all use this connection.
    is_shared: AtomicBool,
    received: Notify,
}

impl Activity {
    pub(super) fn new() -> Activity {
        Activity {
            since: Instant::now(),
            has_received: AtomicBool::new(false),
            received_at: AtomicU64::new(0),
            unanswered_since: AtomicU64::new(0),
            has_requested: AtomicBool::new(false),
            invalid_replies: AtomicU32::new(0),
            is_verified: AtomicBool::new(false),
            is_shared: AtomicBool::new(false),
            received: Notify::new(),
        }
    }

    pub(super) fn has_received(&self) -> bool {
        self.has_received.load(Ordering::Relaxed)
    }

    pub(super) fn received_at(&self) -> Instant {
        self.since + Duration::from_nanos(self.received_at.load(Ordering::Relaxed))
    }

    pub(super) fn has_requested(&self) -> bool {
        self.has_requested.load(Ordering::Relaxed)
    }

    /// The time for which a request has been outstanding without any byte arriving.
    pub(super) fn silence(&self, now: Instant) -> Duration {
        match self.unanswered_since.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            at => (now - self.since).saturating_sub(Duration::from_nanos(at)),
        }
    }

    /// Returns a future that completes with the first bytes after this call.
    pub(super) fn next_bytes(&self) -> Notified<'_> {
        self.received.notified()
    }

    pub(super) fn record_request(&self, now: Instant) {
        self.has_requested.store(true, Ordering::Relaxed);

        // Only the first unanswered request sets the time, and 0 is reserved for none.
        let now = nanos(now - self.since).max(1);
        let _ =
            self.unanswered_since.compare_exchange(0, now, Ordering::Relaxed, Ordering::Relaxed);
    }

    pub(super) fn record_received(&self) {
        self.unanswered_since.store(0, Ordering::Relaxed);
        self.received_at.store(nanos(self.since.elapsed()), Ordering::Relaxed);
        self.has_received.store(true, Ordering::Relaxed);
        self.received.notify_waiters();
    }

    pub(super) fn mark_shared(&self) {
        self.is_shared.store(true, Ordering::Relaxed);
    }

    /// Records whether the reply to a request from `me` came from the `expected` peer.
    pub(super) fn check_responder(&self, me: &Identity, expected: &NodeId, reply: &Reply) {
        // A cluster hash of 0 means that the responder has no membership record. If it also refuses
        // this node as unverified, it may belong to any cluster.
        let is_unproven = reply.verdict == Verdict::Refused(Reason::Unverified)
            && reply.from.cluster_hash == ClusterHash(0)
            && me.cluster_hash != ClusterHash(0);

        // A wrong node or cluster counts as a wrong peer at once. `OtherBootstrap` has the right
        // names but another cluster hash, which may concern this group only.
        match PeerCause::of_wrong_identity(me, expected, &reply.from) {
            Some(PeerCause::OtherBootstrap) if self.serves_other_groups() => {}
            Some(_) => self.invalid_replies.store(INVALID_REPLIES_MAX, Ordering::Relaxed),
            None if is_unproven && self.serves_other_groups() => {}
            None if is_unproven => self.record_invalid_reply(),
            None => {
                self.invalid_replies.store(0, Ordering::Relaxed);
                self.is_verified.store(true, Ordering::Relaxed);
            }
        }
    }

    /// Whether the connection works for another group. One group's mismatch must then not close it.
    fn serves_other_groups(&self) -> bool {
        self.is_shared.load(Ordering::Relaxed) && self.is_verified()
    }

    pub(super) fn is_verified(&self) -> bool {
        self.is_verified.load(Ordering::Relaxed) && !self.is_wrong_peer()
    }

    /// Counts an invalid reply. A few are tolerated, since a later release may send them.
    pub(super) fn record_invalid_reply(&self) {
        self.invalid_replies.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether the other end is another node, cluster or program than the expected peer.
    pub(super) fn is_wrong_peer(&self) -> bool {
        self.invalid_replies.load(Ordering::Relaxed) >= INVALID_REPLIES_MAX
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::raft::config::Config;
    use crate::raft::message::{ReplyBody, RequestId, RequestKind};
    use crate::raft::record::HardState;
    use crate::raft::types::{ClusterId, DiskId, StartId, Term};

    fn identity(node: &str, hash: u64) -> Identity {
        let node = NodeId::new(node).expect("a name");
        let config = Config::new(ClusterId::new("c").expect("a name"), node, Vec::new());
        let identity =
            Identity::of(&config, &HardState::new(DiskId(1), Duration::ZERO), StartId(1));
        Identity { cluster_hash: ClusterHash(hash), ..identity }
    }

    /// Records `times` replies from `b` with cluster hash `hash`. The local hash is 7.
    fn answer(activity: &Activity, times: u32, hash: u64, verdict: Verdict) {
        let (me, from) = (identity("a", 7), Arc::new(identity("b", hash)));
        let reply = Reply::new(
            from.clone(),
            me.instance(),
            RequestId(1),
            RequestKind::AppendEntries,
            Term(0),
            verdict,
            ReplyBody::None,
        );
        (0..times).for_each(|_| activity.check_responder(&me, &from.node, &reply));
    }

    #[test]
    fn another_cluster_is_a_wrong_peer_unless_the_connection_is_shared() {
        for (hash, reason) in [(8, Reason::WrongCluster), (0, Reason::Unverified)] {
            for is_shared in [false, true] {
                let activity = Activity::new();
                if is_shared {
                    activity.mark_shared();
                }
                answer(&activity, 1, 7, Verdict::Granted);
                answer(&activity, INVALID_REPLIES_MAX, hash, Verdict::Refused(reason));
                assert_eq!(activity.is_wrong_peer(), !is_shared, "{reason:?}");
            }
        }
    }
}
