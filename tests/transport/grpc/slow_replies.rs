//! Calls whose replies wait for a slow disk.

use std::time::Duration;

use hustings::internal::grpc::GrpcTransport;
use hustings::message::{CallError, Reply, RequestBody};
use hustings::transport::Transport;
use hustings::transport::contract::{self, Arrival, PendingRequest, Receiver};
use hustings::types::TraceContext;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpListener;
use tokio::time::sleep;

use super::{ACCEPT, News, Node, Speaks, answer, append, config, heartbeat, name, relay, request};
use crate::support::waiting::patiently;

const DEADLINE: Duration = Duration::from_secs(30);
const SYNC_TIME: Duration = Duration::from_secs(10);

#[tokio::test]
async fn a_slow_reply_arrives_and_holds_up_no_other_call() {
    tokio::join!(check_slow_reply(Speaks::Frames), check_slow_reply(Speaks::Grpc));
}

async fn check_slow_reply(speaks: Speaks) {
    let b = GrpcTransport::new(config("b", "127.0.0.1:0", std::iter::empty()));
    let (inbox, mut arrivals) = contract::inbox();
    b.start(inbox).await.expect("it starts");
    let (address, _) = relay(b.local_addr().expect("it listens"), speaks).await;
    let mut a = Node::start("a", &[("b", address)]).await;
    a.hear(News::Connected(name("b"))).await;

    let voter = async {
        // No other request is sent meanwhile, so no reply shows that the link works.
        let slow = next_request(&mut arrivals).await;
        sleep(SYNC_TIME).await;

        let (quick, ()) = tokio::join!(a.beat(request(&a.node, "b", heartbeat())), async {
            grant(next_request(&mut arrivals).await);
        });
        quick.expect("a heartbeat overtakes the slow call");
        grant(slow);
    };
    let (reply, ()) = tokio::join!(long_call(&a, append(0)), voter);

    reply.expect("the slow call is answered");
    assert_eq!(a.news.try_recv().ok(), None, "the connection stays open");
}

#[tokio::test]
async fn a_long_call_does_not_hide_a_dead_link() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let mut a = Node::start("a", &[("b", listener.local_addr().expect("its address"))]).await;
    let (mut vanished, _) = listener.accept().await.expect("a connects");
    vanished.write_all(ACCEPT).await.expect("a reads");
    a.hear(News::Connected(name("b"))).await;

    // Nothing more arrives, so virtual time cannot overtake any byte.
    tokio::time::pause();
    let outcome = tokio::time::timeout(Duration::from_secs(3), long_call(&a, append(0))).await;
    assert_eq!(outcome, Ok(Err(CallError::Closed)));
}

async fn long_call(from: &Node, body: RequestBody) -> Result<Reply, CallError> {
    from.transport.call(request(&from.node, "b", body), TraceContext::NONE, DEADLINE).await
}

async fn next_request(arrivals: &mut Receiver) -> PendingRequest {
    match patiently(arrivals.next()).await {
        Some(Arrival::Request(pending)) => pending,
        other => panic!("expected a request, got {other:?}"),
    }
}

fn grant(pending: PendingRequest) {
    let reply = answer(&name("b"), &pending.request);
    pending.answer(reply);
}
