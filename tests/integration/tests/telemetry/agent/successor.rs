//! A change of leader at a `FenceLayer`, over real connections.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, RequestExt, Router};
use hustings::agent::{FenceLayer, Superseded};
use hustings::config::FENCE_FLOOR_MAX;
use hustings::elector::Fence;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use crate::support::waiting::{PATIENCE, patiently, until, until_told};

const SHORT: Duration = Duration::from_millis(100);

/// Where the old leader's request is when the leader stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    InHead,
    BeforeBody,
    InBody,
    Writing,
    Written,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// The connection is reset.
    Killed,
    /// The connection is closed.
    Disconnected,
    /// The connection stays open and silent, as it also does in a partition.
    Frozen,
}

struct Resource {
    events: Mutex<Vec<(&'static str, u64)>>,
    /// The write of fence 1 takes until this has a permit.
    disk: Semaphore,
}

struct Server {
    address: SocketAddr,
    resource: Arc<Resource>,
}

impl Resource {
    fn note(&self, what: &'static str, fence: Fence) {
        self.events.lock().unwrap().push((what, fence.get()));
    }

    fn fences(&self, what: &str) -> Vec<u64> {
        let events = self.events.lock().unwrap();
        events.iter().filter(|event| event.0 == what).map(|event| event.1).collect()
    }
}

async fn write(
    State(resource): State<Arc<Resource>>,
    Extension(fence): Extension<Fence>,
    request: Request,
) -> Response {
    resource.note("admitted", fence);
    if let Err(rejection) = request.extract::<String, _>().await {
        return rejection.into_response();
    }
    resource.note("writing", fence);
    // Like `tokio::fs` or a database, the write goes on if the handler is dropped.
    let write = tokio::spawn(async move {
        if fence.get() == 1 {
            drop(resource.disk.acquire().await);
        }
        resource.note("written", fence);
    });
    write.await.unwrap();
    StatusCode::OK.into_response()
}

async fn think(
    State(resource): State<Arc<Resource>>,
    Extension(fence): Extension<Fence>,
    Extension(superseded): Extension<Superseded>,
) -> StatusCode {
    resource.note("admitted", fence);
    superseded.wait().await;
    StatusCode::CONFLICT
}

async fn fail() -> StatusCode {
    panic!("the handler has a bug")
}

impl Server {
    async fn start(layer: FenceLayer) -> Server {
        let resource = Arc::new(Resource { events: Mutex::default(), disk: Semaphore::new(0) });
        let routes = Router::new()
            .route("/", post(write))
            .route("/think", post(think))
            .route("/fail", post(fail));
        let routes = routes.with_state(Arc::clone(&resource)).layer(layer);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async { axum::serve(listener, routes).await });
        Server { address, resource }
    }

    async fn send(&self, text: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(text.as_bytes()).await.unwrap();
        stream
    }

    async fn ask(&self, fence: u64) -> String {
        response(self.send(&request("/", fence)).await).await
    }

    async fn status(&self, fence: u64) -> u16 {
        status(&self.ask(fence).await)
    }

    async fn reaches(&self, what: &str) {
        until(what, || self.resource.fences(what).contains(&1)).await;
    }

    /// The connection of leader 1 at that step, and the rest of its request.
    async fn old_leader_at(&self, step: Step) -> (TcpStream, String) {
        let mut sent = request("/", 1);
        let (unsent, event) = match step {
            Step::InHead => (20, None),
            Step::BeforeBody => (7, Some("admitted")),
            Step::InBody => (3, Some("admitted")),
            Step::Writing => (0, Some("writing")),
            Step::Written => (0, Some("written")),
        };
        if step != Step::Writing {
            self.resource.disk.add_permits(1);
        }
        let rest = sent.split_off(sent.len() - unsent);
        let stream = self.send(&sent).await;
        if let Some(event) = event {
            self.reaches(event).await;
        }
        (stream, rest)
    }
}

fn layer() -> FenceLayer {
    FenceLayer::volatile("planner", "main")
}

fn request(path: &str, fence: u64) -> String {
    format!(
        "POST {path} HTTP/1.1\r\nhost: orders\r\nconnection: close\r\n\
         baggage: raft.fence.planner.main={fence}\r\ncontent-length: 7\r\n\r\nship 12"
    )
}

async fn response(mut stream: TcpStream) -> String {
    let mut bytes = Vec::new();
    // A server that leaves a body unread resets the connection after its response.
    let _ = patiently(stream.read_to_end(&mut bytes)).await;
    String::from_utf8(bytes).unwrap()
}

fn status(response: &str) -> u16 {
    response.split(' ').nth(1).expect("a status line").parse().unwrap()
}

#[tokio::test]
async fn an_old_leader_that_stops_at_any_step_is_ordered_before_its_successor() {
    for step in [Step::InHead, Step::BeforeBody, Step::InBody, Step::Writing, Step::Written] {
        for fault in [Fault::Killed, Fault::Disconnected, Fault::Frozen] {
            let case = format!("{fault:?} at {step:?}");
            let wait_max = if step == Step::Writing { SHORT } else { PATIENCE / 2 };
            let server = Server::start(layer().wait_max(wait_max)).await;
            let (old, rest) = server.old_leader_at(step).await;
            if fault == Fault::Killed {
                old.set_zero_linger().unwrap();
            }
            let frozen = (fault == Fault::Frozen).then_some(old);
            if step == Step::Writing {
                let busy = server.ask(2).await;
                assert_eq!(status(&busy), 503, "{case}");
                assert!(busy.contains("retry-after: 1\r\n"), "{case}: {busy}");
                assert_eq!(server.status(1).await, 409, "{case}");
                server.resource.disk.add_permits(1);
                server.reaches("written").await;
            }
            assert_eq!(server.status(2).await, 200, "{case}");
            if let Some(mut woken) = frozen {
                if step == Step::InHead {
                    woken.write_all(rest.as_bytes()).await.unwrap();
                }
                let answer = response(woken).await;
                let is_refused = step < Step::Writing;
                assert_eq!(status(&answer), if is_refused { 409 } else { 200 }, "{case}");
                assert_eq!(answer.contains("raft-fence: 2\r\n"), is_refused, "{case}: {answer}");
            }
            let expected: &[u64] = if step < Step::Writing { &[2] } else { &[1, 2] };
            assert_eq!(server.resource.fences("written"), expected, "{case}");
        }
    }
}

#[tokio::test]
async fn by_default_the_successor_waits_two_seconds() {
    let server = Server::start(layer()).await;
    let _old = server.old_leader_at(Step::Writing).await;
    let began = Instant::now();
    assert_eq!(server.status(2).await, 503);
    assert!(began.elapsed() >= Duration::from_secs(2));
}

#[tokio::test]
async fn a_handler_that_watches_for_a_successor_does_not_delay_it() {
    let server = Server::start(layer().wait_max(PATIENCE / 2)).await;
    let old = server.send(&request("/think", 1)).await;
    server.reaches("admitted").await;
    assert_eq!(server.status(2).await, 200);
    assert_eq!(status(&response(old).await), 409);
}

#[tokio::test]
async fn a_handler_that_panics_blocks_nobody() {
    let server = Server::start(layer()).await;
    assert_eq!(response(server.send(&request("/fail", 1)).await).await, "");
    assert_eq!(server.status(2).await, 200);
}

#[tokio::test]
async fn a_body_over_the_limit_of_an_outer_layer_is_still_too_large() {
    use tower_service::Service;
    let limit = async |request: Request| request.with_limited_body();
    let mut routes = Router::new()
        .route("/", post(async |_body: String| ()))
        .layer(layer())
        .layer(axum::middleware::map_request(limit))
        .layer(axum::extract::DefaultBodyLimit::max(3));
    let request = Request::post("/").header("baggage", "raft.fence.planner.main=1");
    let answer = routes.call(request.body("ship 12".to_owned()).unwrap()).await.unwrap();
    assert_eq!(answer.status(), StatusCode::PAYLOAD_TOO_LARGE);
}

#[tokio::test]
async fn a_wrong_fence_is_refused_or_can_be_reset() {
    let layer = layer();
    let server = Server::start(layer.clone()).await;
    let refused = server.ask(u64::MAX).await;
    assert!(status(&refused) == 400 && refused.contains("implausible"), "{refused}");
    assert_eq!(server.status(7).await, 200);
    assert_eq!(server.status(100 * FENCE_FLOOR_MAX).await, 200, "it could follow recoveries");
    assert_eq!(server.status(7).await, 409);
    layer.reset(7);
    assert_eq!([server.status(6).await, server.status(7).await], [409, 200]);
}

#[tokio::test]
async fn no_request_is_handled_before_its_fence_is_stored() {
    let (stored, is_full) = (Arc::new(Mutex::new(Vec::new())), Arc::new(AtomicBool::new(true)));
    let disk = Arc::new(Semaphore::new(0));
    let parts = (Arc::clone(&stored), Arc::clone(&is_full), Arc::clone(&disk));
    let layer = FenceLayer::stored(0, "planner", "main", move |fence| {
        let (stored, is_full, disk) = parts.clone();
        async move {
            if is_full.load(Ordering::Relaxed) {
                return Err("the disk is full".into());
            }
            drop(disk.acquire().await);
            stored.lock().unwrap().push(fence.get());
            Ok(())
        }
    });
    let server = Server::start(layer.wait_max(SHORT)).await;
    assert_eq!(server.status(2).await, 503, "storing fails");
    is_full.store(false, Ordering::Relaxed);
    assert_eq!([server.status(2).await, server.status(3).await], [503, 503], "storing stalls");
    assert!(server.resource.fences("admitted").is_empty());
    disk.add_permits(1);
    until_told("the retry succeeds", async || server.status(3).await == 200).await;
    assert_eq!([server.status(3).await, server.status(2).await], [200, 409]);
    assert_eq!(*stored.lock().unwrap(), [2, 3]);
}
