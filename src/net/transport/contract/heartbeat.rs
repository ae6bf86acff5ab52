//! The conformance test for [`Transport::send_heartbeat`].

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use super::{Cluster, PATIENCE, Peer, request, stop, wait_until, with_timeout};
use crate::net::transport::{HeartbeatSender, PendingHeartbeat, Transport};
use crate::raft::message::{CallError, Reply, Request, RequestBody};
use crate::raft::types::{NodeId, Time};

/// Returns `request` as a heartbeat to pass to [`Transport::send_heartbeat`] in a test, and a
/// future of the reply or error that the transport reports. The future yields `None` if the
/// transport drops the heartbeat, which asks for a resend through [`Transport::call`].
pub fn heartbeat(
    request: Request,
) -> (PendingHeartbeat, impl Future<Output = Option<Result<Reply, CallError>>> + Send) {
    let (sender, mut outcome) = mpsc::unbounded_channel();
    let heartbeat = PendingHeartbeat::new(request, Time::NEVER, Arc::new(Sender(sender)));
    (heartbeat, async move { outcome.recv().await })
}

struct Sender(mpsc::UnboundedSender<Result<Reply, CallError>>);

impl HeartbeatSender for Sender {
    fn complete(&self, _: &Request, outcome: Result<Reply, CallError>) {
        let _ = self.0.send(outcome);
    }

    fn resend(&self, _: &Request, _: Time) {}
}

/// Checks that each heartbeat is answered or dropped for resending, and that an unanswered one ends
/// by its deadline or with its connection.
///
/// # Panics
/// When the transport breaks its contract.
pub async fn a_heartbeat_is_answered_or_given_back<C: Cluster>(cluster: &mut C) {
    let a = Peer::start(cluster, "a").await;
    let b = Peer::start(cluster, "b").await;
    a.wait_for(&b).await;

    for id in 0..20 {
        let reply = match with_timeout(send(&a, &b.node, id, PATIENCE)).await {
            Some(outcome) => outcome,
            None => a.call(&b, id).await,
        };
        assert_eq!(reply.expect("a live peer answers").id.0, id, "the answer to another one");
    }

    b.hold(true);
    let mut first = Box::pin(send(&a, &b.node, 20, Duration::from_millis(50)));
    wait_until("a heartbeat without an answer is given up", async || {
        drop(send(&a, &b.node, 21, Duration::from_millis(50)));
        tokio::select! {
            biased;
            outcome = &mut first => {
                assert_matches!(outcome, None | Some(Err(CallError::Timeout)));
                true
            }
            () = tokio::time::sleep(Duration::from_millis(10)) => false,
        }
    })
    .await;

    let last = send(&a, &b.node, 22, PATIENCE * 3);
    stop([b]).await;
    let outcome = with_timeout(last).await;
    assert_matches!(outcome, None | Some(Err(_)));
    stop([a]).await;
}

/// Sends a heartbeat immediately, not when the future is first polled.
fn send<T: Transport>(
    from: &Peer<T>,
    to: &NodeId,
    id: u64,
    deadline: Duration,
) -> impl Future<Output = Option<Result<Reply, CallError>>> + use<T> {
    let body = RequestBody::heartbeat(Duration::from_secs(1));
    let (heartbeat, outcome) = heartbeat(Request { body, ..request(&from.node, to, id) });
    from.transport.send_heartbeat(heartbeat, deadline);
    outcome
}
