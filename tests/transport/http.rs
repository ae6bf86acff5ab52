//! HTTP/1.1 on a member's port.

use std::process::Command;

use hustings::internal::Order;
use hustings::internal::grpc::{GrpcConfig, GrpcTransport, Security, status};
use hustings::{Elector, ElectorBuilder};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};

use crate::support::electors::{node, shipped};
use crate::support::http::Http;
use crate::support::site::{Site, lead, ready, start, start_one, stop};
use crate::support::waiting::{PATIENCE, patiently, until_told};
use crate::support::{ports, process};

/// Sends `request`, and returns all that the member sends until it closes the connection.
async fn raw(address: &str, request: &str) -> String {
    let mut stream = TcpStream::connect(address).await.expect("it listens");
    // The member may close the connection before it has read the whole request.
    let _ = stream.write_all(request.as_bytes()).await;
    let mut answer = Vec::new();
    let _ = patiently(stream.read_to_end(&mut answer)).await;
    String::from_utf8(answer).expect("a text")
}

/// Starts a single-member cluster that runs work.
pub(super) async fn leader(
    site: &Site,
    change: impl Fn(ElectorBuilder) -> ElectorBuilder,
) -> Elector {
    let elector = start_one(change(site.member(0, &[]))).await;
    lead(&elector).await;
    ready([&elector]).await;
    elector
}

#[tokio::test]
async fn leader_is_200_only_where_work_may_act() {
    let (site, mut all) = (Site::new(), Vec::new());
    for at in 0..3 {
        all.push(start_one(site.member(at, &[0, 1, 2]).advertise(format!("app-{at}:80"))).await);
    }
    ready(&all).await;
    for address in &site.addresses[..3] {
        assert_eq!(Http::One.get(address, "/leader").await.code, 503, "no work runs");
    }
    let held = patiently(all[1].campaign()).await.expect("it leads");
    let fence = held.fence().get();
    for http in Http::BOTH {
        let answer = http.get(&site.addresses[1], "/leader").await;
        assert_eq!(
            (answer.code, &answer.headers["cache-control"]),
            (200, &"no-store".parse().unwrap())
        );
        let mut told = answer.json();
        assert!(told["lease_ms"].take().as_u64().is_some_and(|ms| ms <= 10_000), "{answer:?}");
        let expected = json!({
            "leads": true, "cluster": "site", "group": "main", "node": "n1", "leader": "n1", "term": fence,
            "fence": fence, "advertised": "app-1:80", "exclusive": true, "lease_ms": null, "work": "running",
        });
        assert_eq!(told, expected);
        let answer = until_told("the follower knows the leader", async || {
            Some(http.get(&site.addresses[2], "/leader").await)
                .filter(|answer| answer.json()["advertised"] == "app-1:80")
        })
        .await;
        let told = answer.json();
        assert_eq!(
            (answer.code, &told["leader"], &told["fence"]),
            (503, &json!("n1"), &Value::Null)
        );
    }
    // The leader loses its quorum while its `Leadership` is still held.
    stop([&all[0], &all[2]]).await;
    patiently(held.lost()).await;
    assert_eq!(Http::One.get(&site.addresses[1], "/leader").await.code, 503);
}

#[tokio::test]
async fn a_member_without_a_quorum_is_live_and_not_ready() {
    let site = Site::new();
    let _elector = start_one(site.member(0, &[1, 2])).await;
    for http in Http::BOTH {
        let live = http.get(&site.addresses[0], "/live").await;
        assert_eq!((live.code, live.json()), (200, json!({ "live": true, "health": "serving" })));
        let ready = http.get(&site.addresses[0], "/ready").await;
        assert_eq!((ready.code, &ready.json()["ready"]), (503, &json!(false)));
        assert!(ready.json()["reason"].is_string(), "{ready:?}");
    }
}

#[tokio::test]
async fn paths_methods_and_groups_have_their_codes() {
    let site = Site::new();
    let groups = start(site.member(0, &[]), &["main", "r&d"]).await;
    lead(&groups[1]).await;
    ready(&groups).await;
    let address = &site.addresses[0];
    for http in Http::BOTH {
        for (line, code) in [
            ("GET /leader", 503),
            ("GET /leader?group=r%26d", 200),
            ("OPTIONS /leader", 503),
            ("OPTIONS /leader?group=r%26d", 200),
            ("HEAD /leader", 503),
            ("GET /leader?group=mail", 503),
            ("GET /ready", 200),
            ("GET /ready?group=mail", 503),
            ("GET /status?group=r%26d", 200),
            ("GET /journal?group=mail", 503),
            ("POST /journal", 405),
            ("GET /", 404),
            ("GET /leader/", 404),
            ("POST /other.Service/Method", 404),
            ("GET /hustings.v1.Election/PreVote", 404),
            ("GET /grpc.health.v1.Health/Check", 404),
            ("POST /leader", 405),
            ("DELETE /live", 405),
        ] {
            let answer = http.ask(address, line, &[]).await;
            assert_eq!(answer.code, code, "{http:?} {line}: {answer:?}");
            assert_eq!(answer.headers.contains_key("allow"), code == 405, "{line}");
        }
        let (head, get) =
            (http.ask(address, "HEAD /live", &[]).await, http.get(address, "/live").await);
        assert_eq!((head.code, head.text.as_str()), (200, ""));
        assert_eq!(head.headers["content-length"], get.text.len().to_string());
    }
    let grpc = [("content-type", "application/grpc")];
    let unknown = Http::Two.ask(address, "POST /other.Service/Method", &grpc).await;
    assert_eq!(unknown.headers["grpc-status"], "12", "UNIMPLEMENTED");
    assert_eq!(Http::One.ask(address, "POST /hustings.v1.Election/Resign", &grpc).await.code, 404);
    // HAProxy's default check.
    let answer = raw(address, "OPTIONS /ready HTTP/1.0\r\n\r\n").await;
    assert!(answer.starts_with("HTTP/1.0 200 "), "{answer}");
}

#[tokio::test]
async fn a_web_page_can_neither_command_nor_read_a_loopback_member() {
    let site = Site::new();
    let elector = leader(&site, |it| it.journal(site.disk(0).join("journal"))).await;
    let (held, address) = (elector.leadership().expect("it leads"), &site.addresses[0]);
    let refused = Http::One.ask(address, "POST /order", &[("content-type", "text/plain")]).await;
    assert!(refused.code == 403 && refused.text.contains("`hustings` command"), "{refused:?}");
    for http in Http::BOTH {
        for line in [
            "POST /order",
            "OPTIONS /order",
            "GET /status",
            "GET /journal",
            "POST /hustings.v1.Election/Resign",
        ] {
            let refused = http.ask(address, line, &[("origin", "null")]).await;
            assert!(refused.code == 403 && refused.text.contains("Origin"), "{line}: {refused:?}");
            assert!(!refused.headers.contains_key("access-control-allow-origin"));
        }
    }
    for host in ["page.example:7300", "127.0.0.1.page.example", "localhost.page.example", ""] {
        for line in ["GET /status", "GET /journal"] {
            assert_eq!(Http::One.ask(address, line, &[("host", host)]).await.code, 403, "{host}");
        }
        let probe = Http::One.ask(address, "GET /leader", &[("host", host)]).await;
        assert_eq!((probe.code, probe.json()), (200, json!({ "leads": true })));
    }
    for host in ["LocalHost:1", "127.0.0.1", "[::1]:7300"] {
        for line in ["GET /status", "GET /journal"] {
            assert_eq!(Http::One.ask(address, line, &[("host", host)]).await.code, 200, "{host}");
        }
    }
    assert!(held.is_valid());
    assert_eq!(Http::Two.ask(address, "POST /order", &[]).await.code, 200, "the same from a tool");
    assert!(!held.is_valid());
}

#[tokio::test]
async fn an_insecure_member_answers_under_any_host_name() {
    let site = Site::new();
    let _elector = leader(&site, |it| it.insecure().journal(site.disk(0).join("journal"))).await;
    let answer = Http::One.ask(&site.addresses[0], "GET /status", &[("host", "planner-0")]).await;
    assert_eq!(answer.json()["node"], "n0");
    let answer = Http::One.ask(&site.addresses[0], "GET /journal", &[("host", "planner-0")]).await;
    assert!(answer.text.contains(r#""node":"n0""#), "{answer:?}");
}

#[tokio::test]
async fn local_admin_takes_commands_from_127_0_0_1_only() {
    let address = ports::free();
    let transport = GrpcTransport::new(GrpcConfig {
        node: node(0),
        listen: address.clone(),
        peers: Vec::new(),
        security: Security::InsecureLocalAdmin,
        backoff_max: shipped().heartbeat,
    });
    let builder =
        Elector::builder().cluster("site").node("n0").members(["n0"]).expect_members(1).volatile();
    let _elector = start_one(builder.transport(transport)).await;
    let done = status::order(&address, None, &Security::Insecure, &Order::Campaign, PATIENCE).await;
    assert_eq!(done.as_deref(), Ok("n0 campaigns"));
    assert_eq!(Http::One.ask(&address, "POST /order", &[]).await.code, 403);
    if cfg!(target_os = "linux") {
        let sidecar = TcpSocket::new_v4().expect("a socket");
        sidecar.bind(([127, 0, 0, 6], 0).into()).expect("a loopback address");
        let stream = sidecar.connect(address.parse().expect("an address")).await;
        let refused = Http::Two.ask_on(stream.expect("it listens"), "POST /order", &[]).await;
        assert!(refused.code == 403 && refused.text.contains("::1 only"), "{refused:?}");
    }
}

#[tokio::test]
async fn idle_slow_and_oversized_requests_end_their_connections() {
    let site = Site::new();
    let (_elector, address) = (leader(&site, |it| it).await, &site.addresses[0]);
    let large = format!("GET /live HTTP/1.1\r\nx: {}\r\n\r\n", "x".repeat(9_000));
    let kept = "GET /live HTTP/1.1\r\n\r\n".repeat(3);
    let (idle, slow, large, body) = tokio::join!(
        raw(address, &kept),
        raw(address, "GET /live HTTP/1.1\r\nx: "),
        raw(address, &large),
        raw(address, "POST /order HTTP/1.1\r\ncontent-length: 1000000000000\r\n\r\n"),
    );
    assert_eq!(idle.matches("HTTP/1.1 200 ").count(), 3, "{idle}");
    assert_eq!(slow, "");
    assert!(large.starts_with("HTTP/1.1 431 "), "{large}");
    assert!(body.starts_with("HTTP/1.1 403 "), "{body}");
}

/// Over HTTP/2, gRPC's refusal would have the status 200.
#[tokio::test]
#[ignore = "slow: .ci/faults runs it"]
async fn a_busy_member_does_not_seem_to_lead() {
    let site = Site::new();
    let (_elector, address) = (start_one(site.member(0, &[1, 2])).await, &site.addresses[0]);
    let mut held = Vec::new();
    for watchers in [250, 8] {
        let stream = TcpStream::connect(address).await.expect("it listens");
        // Otherwise each request waits for a delayed ACK.
        stream.set_nodelay(true).expect("a socket");
        let stream = TokioIo::new(stream);
        let greeted = hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await;
        let (mut sender, connection) = greeted.expect("a connection");
        tokio::spawn(connection);
        for _ in 0..watchers {
            let watch = hyper::Request::post("http://member/grpc.health.v1.Health/Watch");
            let watch = watch.body("\0".repeat(5)).expect("a request");
            held.push((
                patiently(sender.send_request(watch)).await.expect("a stream"),
                sender.clone(),
            ));
        }
    }
    let (_, sender) = held.last_mut().expect("a connection");
    let ask = hyper::Request::get("http://member/live").body(String::new()).expect("a request");
    assert_eq!(patiently(sender.send_request(ask)).await.expect("an answer").status(), 503);
    assert_eq!(Http::One.get(address, "/live").await.code, 200, "a new connection has room");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs curl, python3 and node"]
async fn curl_python_and_node_read_the_fence() {
    let site = Site::new();
    let fence = leader(&site, |it| it).await.leadership().expect("it leads").fence().get();
    let url = format!("http://{}/leader", site.addresses[0]);
    let python = "import sys, urllib.request as r; print(r.urlopen(sys.argv[1]).read().decode())";
    for (program, arguments) in [
        ("curl", &["-fsS"][..]),
        ("curl", &["-fsS", "--http1.0"]),
        ("curl", &["-fsS", "--http2"]),
        ("curl", &["-fsS", "--http2-prior-knowledge"]),
        ("python3", &["-c", python]),
        ("node", &["-e", "fetch(process.argv[1]).then(it => it.text()).then(console.log)"]),
    ] {
        let mut command = Command::new(process::find(program));
        let output =
            command.args(arguments).arg(&url).env("no_proxy", "*").output().expect("it runs");
        let told: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        assert_eq!(told["fence"], fence, "{program} {arguments:?}: {output:?}");
    }
}
