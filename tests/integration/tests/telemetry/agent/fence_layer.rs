//! `FenceLayer`: an HTTP service that accepts requests only from the newest leader.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::{Request, Response, StatusCode};
use axum::routing::post;
use axum::{Extension, Router};
use hustings::agent::FenceLayer;
use hustings::elector::Fence;
use tokio::sync::{Notify, mpsc};
use tower_service::Service;

/// Lets the test see a request begin, and decide when it continues.
#[derive(Clone)]
struct Orders {
    begun: mpsc::UnboundedSender<u64>,
    resume: Arc<Notify>,
}

async fn ship(Extension(fence): Extension<Fence>, State(orders): State<Orders>) -> &'static str {
    orders.begun.send(fence.get()).expect("the test listens");
    orders.resume.notified().await;
    "shipped"
}

fn service(newest: u64) -> (Router, mpsc::UnboundedReceiver<u64>, Arc<Notify>) {
    let (begun, begun_rx) = mpsc::unbounded_channel();
    let resume = Arc::new(Notify::new());
    let orders = Orders { begun, resume: Arc::clone(&resume) };
    let fence_layer = FenceLayer::stored(newest, "planner", "main", async |_| Ok(()));
    (Router::new().route("/", post(ship)).with_state(orders).layer(fence_layer), begun_rx, resume)
}

fn order(baggage: &str) -> Request<Body> {
    let request = Request::post("/");
    let request = if baggage.is_empty() { request } else { request.header("baggage", baggage) };
    request.body(Body::empty()).expect("a request")
}

async fn ask(service: &Router, baggage: &str) -> Response<Body> {
    service.clone().call(order(baggage)).await.expect("an answer")
}

#[tokio::test]
async fn a_missing_malformed_or_outdated_fence_is_refused() {
    let (service, mut begun, _) = service(4);

    for (baggage, status) in [
        ("", StatusCode::PRECONDITION_REQUIRED),
        ("user=alice", StatusCode::PRECONDITION_REQUIRED),
        ("raft.fence.planner.main=x", StatusCode::BAD_REQUEST),
        ("raft.fence.planner.main=4,raft.fence.planner.main=5", StatusCode::BAD_REQUEST),
        ("raft.fence.other.main=9", StatusCode::BAD_REQUEST),
        ("raft.fence.planner.main=3", StatusCode::CONFLICT),
    ] {
        let answer = ask(&service, baggage).await;
        assert_eq!(answer.status(), status, "{baggage}");
        let newest = answer.headers().get("raft-fence").map(|fence| fence.as_bytes().to_vec());
        assert_eq!(newest, (status == StatusCode::CONFLICT).then(|| b"4".to_vec()));
    }
    assert!(begun.try_recv().is_err(), "none of them came through");
}

/// The requests of two leaders never run concurrently. Once the newer one has begun, the older
/// fence is refused.
#[tokio::test]
async fn a_newer_fence_waits_for_the_running_request_of_an_older_one() {
    let (service, mut begun, resume) = service(0);
    let ask = |fence: u64| {
        let service = service.clone();
        tokio::spawn(async move {
            ask(&service, &format!("raft.fence.planner.main={fence}")).await.status()
        })
    };

    let old = [ask(1), ask(1)];
    assert_eq!([begun.recv().await, begun.recv().await], [Some(1), Some(1)]);

    let new = ask(2);

    // The runtime has one thread, so these yields let every runnable task finish its step.
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert!(
        begun.try_recv().is_err(),
        "the newer leader acts while an order of the former one is open"
    );

    resume.notify_waiters();
    for answer in old {
        assert_eq!(answer.await.expect("it ran"), StatusCode::OK);
    }
    assert_eq!(begun.recv().await, Some(2));

    assert_eq!(ask(1).await.expect("it ran"), StatusCode::CONFLICT);
    resume.notify_one();
    assert_eq!(new.await.expect("it ran"), StatusCode::OK);
}
