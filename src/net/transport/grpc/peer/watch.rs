//! Watches a connection that is in use for silence, a wrong peer and an outdated address.
//!
//! A vanished host or a NAT that forgets closes nothing, and TCP would take minutes to notice.

use std::future::pending;
use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout};

use super::super::activity::{Activity, KEEPALIVE};
use super::super::link::{Connection, Link};
use super::Peer;

/// The longest time for which a reply, a ping or the keepalive may be overdue.
const OVERDUE_MAX: Duration = Duration::from_secs(1);

/// Returns the silence after which a call with this deadline has its connection checked. It leaves
/// the time to repeat the call on another connection.
pub(super) fn overdue_after(deadline: Duration) -> Duration {
    (deadline / 4).min(OVERDUE_MAX)
}

impl Peer {
    /// Returns when a ping has gone unanswered, or a wrong peer has answered.
    pub(super) async fn until_suspect(&self, connection: &Connection) {
        let Connection { protocol, activity } = connection;
        loop {
            let ping_time = tokio::select! {
                biased;
                () = self.suspect.notified() => match activity.silence(Instant::now()) {
                    _ if activity.is_wrong_peer() => return,
                    Duration::ZERO => continue,
                    // The reply may be waiting for the peer's disk, but the answer to a ping is not.
                    silence => self.ping_timeout(silence),
                },
                // Followers send each other nothing, so only these show that their link is dead.
                () = self.reconnected.notified() => OVERDUE_MAX,
                () = until_keepalive_is_overdue(activity) => OVERDUE_MAX,
            };

            let received = activity.next_bytes();
            activity.record_request(Instant::now());
            let answer = async {
                tokio::select! {
                    biased;
                    () = received => {}
                    // A ping ends without a byte only with the connection.
                    () = async { protocol.ping().await; pending().await } => {}
                }
            };
            if timeout(ping_time, answer).await.is_err() {
                return;
            }
        }
    }

    /// Returns the wait for a ping's answer, on a connection that has been silent for `silence`.
    fn ping_timeout(&self, silence: Duration) -> Duration {
        self.backoff_max.max(silence.min(OVERDUE_MAX) / 2)
    }

    /// Returns if a dial has reached a former address of the peer. Another member may be there now,
    /// and on a follower's idle connection no reply would show that. Unless it `may_end`, it only
    /// repeats the lookup.
    pub(super) fn until_outdated(
        &self,
        link: &Link,
        may_end: bool,
    ) -> impl Future<Output = ()> + use<'_> {
        let address = link.route.address;
        let activity = link.connection.activity.clone();

        async move {
            let is_outdated = tokio::select! {
                biased;
                () = self.resolver.until_outdated(address), if may_end => true,
                () = self.resolver.recheck(address, || activity.is_verified()) => false,
            };
            if !is_outdated || activity.is_verified() {
                pending::<()>().await;
            }
        }
    }
}

async fn until_keepalive_is_overdue(activity: &Activity) {
    let overdue_at = || activity.received_at() + KEEPALIVE + OVERDUE_MAX;
    while Instant::now() < overdue_at() {
        sleep_until(overdue_at()).await;
    }
}
