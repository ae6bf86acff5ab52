//! A member with a custom transport: bad bytes, authentication, and its admin port.
#![cfg(feature = "grpc")]

use std::assert_matches;
use std::time::Duration;

use hustings::internal::grpc::{GrpcConfig, GrpcTransport, Security};
use hustings::message::{CallError, Reply, ReplyBody, Request, Verdict};
use hustings::transport::{ByteTransport, HandleError, ReceiveError, Transport, contract};
use hustings::types::TraceContext;
use hustings::wire::{self, FRAME_LEN_MAX};
use hustings::{Elector, ElectorBuilder};

use crate::support::electors::{node, request, shipped};
use crate::support::waiting::{PATIENCE, until, until_told};
use crate::support::{log, ports};

fn offline() -> ByteTransport {
    ByteTransport::new(async |_, _| Err("no network".into()))
}

fn builder(transport: &ByteTransport) -> ElectorBuilder {
    let builder = Elector::builder().cluster("test").node("n0").members(["n0", "n1", "n2"]);
    builder.volatile().timing(shipped()).transport(transport.clone())
}

/// A request as a transport that uses `wire` encodes it.
fn plain_bytes() -> Vec<u8> {
    let mut bytes = Vec::new();
    wire::encode_request(&request("test", "n1", 0), &mut bytes);
    bytes
}

fn reply_to(request: &Request, body: ReplyBody) -> Reply {
    Reply::new(
        request.from.clone(),
        request.from.instance(),
        request.id,
        request.body.kind(),
        request.term,
        Verdict::Granted,
        body,
    )
}

#[tokio::test]
async fn bad_bytes_get_a_typed_error_and_never_reach_the_member() {
    let transport = offline();
    let (inbox, mut receiver) = contract::inbox();
    transport.start(inbox).await.unwrap();
    let valid = plain_bytes();
    // Field 65, with 5,000 bytes.
    let long_addresses = [&valid[..], &[0x8a, 0x04, 0x88, 0x27], &[b'a'; 5000]].concat();

    for (bytes, code) in [
        (&[][..], "missing"),
        (br#"{"term":1}"#, "malformed"),
        (&valid[..valid.len() - 1], "malformed"),
        (&long_addresses, "too_long"),
        (&vec![0; FRAME_LEN_MAX + 1], "frame_too_long"),
    ] {
        let error = transport.receive(bytes, Some(node(1))).await.unwrap_err();
        assert_matches!(&error, ReceiveError::Invalid(it) if it.code() == code);
        assert!(receiver.try_next().is_none());
    }
}

#[tokio::test]
async fn earlier_and_later_encodings_are_answered() {
    let transport = offline();
    let _member = builder(&transport).start().await.unwrap();

    // No further field, the unknown field 100, and an unknown reason for a handover.
    for suffix in [&b""[..], b"\xa2\x06\x03new", b"\x92\x04\x03new"] {
        let bytes = [&plain_bytes(), suffix].concat();
        let answer = transport.receive(&bytes, Some(node(1))).await.unwrap();
        assert_eq!(wire::decode_reply(&answer).unwrap().from.node, node(0));
    }
}

#[tokio::test]
async fn wire_decodes_what_a_byte_transport_sends() {
    let transport = ByteTransport::new(async |_, bytes| {
        assert_eq!(
            wire::decode_context(&bytes)?,
            TraceContext { trace_id: 1, span_id: 2, flags: 1 }
        );
        let mut answer = Vec::new();
        wire::encode_reply(&reply_to(&wire::decode_request(&bytes)?, ReplyBody::None), &mut answer);
        Ok(answer.into())
    });
    transport.start(contract::inbox().0).await.unwrap();
    let sent = request("test", "n0", 1);
    let context = TraceContext { trace_id: 1, span_id: 2, flags: 1 };

    let reply = transport.call(sent.clone(), context, PATIENCE).await;

    assert_eq!(reply, Ok(reply_to(&sent, ReplyBody::None)));
}

#[tokio::test]
async fn an_unauthenticated_sender_needs_insecure_or_is_logged_once() {
    log::start();
    let warnings = || log::all().matches("accepted a request whose sender").count();
    let transport = offline();
    let by_the_inbox = async || {
        let inbox = transport.inbox().unwrap();
        inbox.handle(request("test", "n1", 0), TraceContext::NONE, None).await.unwrap();
    };

    let member = builder(&transport).insecure().start().await.unwrap();
    transport.receive(&plain_bytes(), None).await.unwrap();
    by_the_inbox().await;
    assert_eq!(warnings(), 0);
    member.shutdown().await;

    let _member = builder(&transport).start().await.unwrap();
    by_the_inbox().await;
    by_the_inbox().await;
    assert_eq!(warnings(), 1);
    let refused = transport.receive(&plain_bytes(), None).await;
    assert_eq!(refused, Err(HandleError::Unauthenticated.into()));
}

#[cfg(feature = "sim")]
#[tokio::test]
async fn an_error_that_lasts_is_logged_once_a_minute() {
    log::start();
    let transport = ByteTransport::new(async |_, _| Err("429 from the limiter".into()));
    let _member = crate::support::virtual_time::apply(builder(&transport)).start().await.unwrap();

    for (seconds, lines) in [(4, 0), (40, 1), (40, 2)] {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        assert_eq!(log::all().matches("cannot send to n1: 429 from the limiter").count(), lines);
    }
}

#[tokio::test]
async fn a_transport_serves_one_member_at_a_time() {
    let transport = offline();
    let _member = builder(&transport).start().await.unwrap();

    let error = builder(&transport).group("other").start().await.unwrap_err();

    assert!(error.to_string().contains("already serves a member"), "{error}");
    transport.receive(&plain_bytes(), Some(node(1))).await.unwrap();
}

#[tokio::test]
async fn without_serve_admin_a_listen_address_is_logged_and_not_opened() {
    log::start();
    let address = ports::free();

    let _member = builder(&offline()).listen(&address).start().await.unwrap();

    assert!(std::net::TcpStream::connect(&address).is_err());
    until("the warning", || log::all().contains(&format!("listen address {address:?}"))).await;
}

#[tokio::test]
async fn an_admin_port_that_would_be_open_or_unfindable_is_refused() {
    let one_host = [("n0", "host:1"), ("n1", "host:2"), ("n2", "host:3")];
    for (builder, expected) in [
        (builder(&offline()), ".listen("),
        (builder(&offline()).listen("0.0.0.0:0"), "not a loopback address"),
        (builder(&offline()).listen(ports::free()), ".admin_addresses("),
        (builder(&offline()).listen(ports::free()).peers(one_host), ".admin_addresses("),
    ] {
        let error = builder.serve_admin().start().await.unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[tokio::test]
async fn the_admin_port_lists_the_others_and_refuses_election_requests() {
    let address = ports::free();
    let peers = [("n0", "a:80"), ("n1", "https://b/raft"), ("n2", "[::1]:80/raft")];
    let builder = builder(&offline()).peers(peers).listen(&address).serve_admin();
    let member = builder.start().await.unwrap();

    let listed = member.status().await.members.into_iter().filter_map(|member| member.address);
    let expected = ["a", "b", "[::1]"].map(|host| address.replace("127.0.0.1", host));
    assert_eq!(listed.collect::<Vec<_>>(), expected);

    let peer = GrpcTransport::new(GrpcConfig {
        node: node(1),
        listen: ports::free(),
        peers: vec![(node(0), address.clone())],
        security: Security::Loopback,
        backoff_max: Duration::from_millis(50),
    });
    peer.start(contract::inbox().0).await.unwrap();
    until_told("it is connected, and refused", async || {
        let error = peer.call(request("test", "n1", 0), TraceContext::NONE, PATIENCE).await;
        matches!(error.unwrap_err(), CallError::Unreachable(text) if text.contains("admin port"))
    })
    .await;

    member.shutdown().await;
    assert!(std::net::TcpStream::connect(&address).is_err());
}
