//! What a failed export says of its route, and the routes through a proxy.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc;
use std::{io, thread};

use super::By;
use super::certificates::Authority;
use super::proxy::html;
use super::receiver::{Mode, Page, Receiver};
use super::variables::{ENDPOINT, PROTOCOL, exported, run, warnings};

const NO_METRICS: (&str, &str) = ("OTEL_METRICS_EXPORTER", "none");

fn failure(log: &str) -> &str {
    let found = warnings(log).into_iter().find(|line| line.contains("cannot be exported"));
    found.unwrap_or_else(|| panic!("no failure: {log}"))
}

#[test]
fn a_wrong_protocol_is_named_with_its_variable() {
    if exported() {
        return;
    }

    let own = "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL";
    for (collector, setting, named) in [
        (
            By::Http,
            (PROTOCOL, ""),
            format!("the protocol is grpc, which {PROTOCOL}=http/protobuf changes"),
        ),
        (
            By::Grpc,
            (own, "http/json"),
            format!("the protocol is http/json, which {own}=grpc changes"),
        ),
    ] {
        let receiver = collector.receiver();
        let log =
            run(&[(ENDPOINT, &format!("http://{}", receiver.address())), setting, NO_METRICS]);
        assert!(failure(&log).contains(&named), "{log}");
    }
}

#[test]
fn a_hint_is_given_only_for_the_answer_that_it_fits() {
    if exported() {
        return;
    }

    let parts = ["turns gzip off", "check the path", "the proxy answers"];
    for (status, expected) in
        [(415, Some(parts[0])), (404, Some(parts[1])), (407, Some(parts[2])), (403, None)]
    {
        let receiver = Receiver::http(None);
        receiver.set(Mode::Page(html(status, &[])));

        let log = run(&[(ENDPOINT, &receiver.address()), (PROTOCOL, "http/protobuf"), NO_METRICS]);

        let found = Vec::from_iter(parts.into_iter().filter(|part| failure(&log).contains(part)));
        assert_eq!(found, Vec::from_iter(expected), "{log}");
    }
}

#[test]
fn a_refusal_by_way_of_a_proxy_names_that_proxy() {
    if exported() {
        return;
    }
    let proxy = Receiver::http(None);
    proxy.set(Mode::Page(html(403, &[])));

    let log = run(&[
        (ENDPOINT, "http://collector.invalid:4318"),
        ("http_proxy", &format!("me:s3cret@{}", proxy.address())),
        NO_METRICS,
    ]);

    let named = format!("403 Forbidden; it goes through the proxy http://***@{}", proxy.address());
    assert!(failure(&log).contains(&named) && failure(&log).contains("from http_proxy"), "{log}");
    assert!(!log.contains("s3cret"), "{log}");
}

#[test]
fn a_path_is_shown_only_if_it_has_nothing_but_the_segments_of_otlp() {
    if exported() {
        return;
    }
    let receiver = Receiver::http(None);
    let body = b"Cannot POST /t0ken/v1/traces";
    receiver.set(Mode::Page(Page { status: 404, headers: &[], content_type: "text/plain", body }));
    let origin = format!("http://{}", receiver.address());

    let log = run(&[(ENDPOINT, &format!("{origin}/v1/traces")), NO_METRICS]);
    assert!(failure(&log).contains(&format!("{origin}/v1/traces/v1/traces")), "{log}");

    let log = run(&[(ENDPOINT, &format!("{origin}/t0ken")), NO_METRICS]);
    assert!(failure(&log).contains(&format!("{origin}/***")), "{log}");
    // The test's own line prints the endpoint that the API returns.
    assert!(
        log.lines().all(|line| !line.contains("t0ken") || line.contains("Exporter {")),
        "{log}"
    );
}

#[test]
fn exports_are_compressed_unless_that_is_turned_off() {
    if exported() {
        return;
    }

    for (by, protocol, header) in
        [(By::Grpc, "grpc", "grpc-encoding"), (By::Http, "http/protobuf", "content-encoding")]
    {
        for compression in ["", "none"] {
            let receiver = by.receiver();
            let compression = ("OTEL_EXPORTER_OTLP_COMPRESSION", compression);
            run(&[(ENDPOINT, &receiver.address()), (PROTOCOL, protocol), compression]);

            assert!(receiver.spans().len() == 1 && !receiver.metrics().is_empty());
            for post in receiver.posts() {
                assert_eq!(post.headers.contains_key(header), compression.1.is_empty(), "{post:?}");
            }
        }
    }
}

#[test]
fn a_limit_on_the_batches_of_metrics_is_not_ignored_silently() {
    if exported() {
        return;
    }
    let (receiver, variable) = (Receiver::grpc(None), "OTEL_METRIC_EXPORT_MAX_BATCH_SIZE");

    let log = run(&[(ENDPOINT, &receiver.address()), (variable, "10")]);

    assert!(warnings(&log).iter().any(|line| line.contains(variable)), "{log}");
}

/// Starts a proxy that tunnels one connection to `collector`. Returns its address, and the head of
/// the request.
fn tunnel_to(collector: String) -> (String, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (heads, head) = mpsc::channel();
    let address = listener.local_addr().unwrap().to_string();

    thread::spawn(move || {
        let (mut client, _) = listener.accept().unwrap();
        let lines = BufReader::new(&client).lines().map(Result::unwrap);
        heads.send(lines.take_while(|line| !line.is_empty()).collect()).unwrap();
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();

        let server = TcpStream::connect(collector).unwrap();
        thread::scope(|scope| {
            scope.spawn(|| io::copy(&mut &server, &mut &client));
            io::copy(&mut &client, &mut &server)
        })
    });
    (address, head)
}

#[test]
fn tls_passes_a_proxy_in_a_tunnel_and_each_gets_only_its_own_credentials() {
    if exported() {
        return;
    }
    let authority = Authority::new();
    let receiver = Receiver::http(Some(&authority));
    let (proxy, head) = tunnel_to(receiver.address());
    let [certificate, key] = authority.client();

    let log = run(&[
        (ENDPOINT, &format!("https://{}/otlp", receiver.address())),
        ("HTTPS_PROXY", &format!("http://me:s3cret@{proxy}")),
        ("OTEL_EXPORTER_OTLP_HEADERS", "key=h1dden"),
        ("OTEL_EXPORTER_OTLP_CERTIFICATE", &authority.file()),
        ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", &certificate),
        ("OTEL_EXPORTER_OTLP_CLIENT_KEY", &key),
        NO_METRICS,
    ]);

    assert_eq!(receiver.spans().len(), 1, "{log}");
    let head = head.try_recv().expect("the proxy was asked");
    assert!(head.starts_with(&format!("CONNECT {} HTTP/1.1", receiver.address())), "{head}");
    assert!(head.contains("Basic bWU6czNjcmV0") && !head.contains("h1dden"), "{head}");
    let post = &receiver.posts()[0];
    assert_eq!(post.uri, "/otlp/v1/traces");
    assert!(post.headers.contains_key("key") && !post.headers.contains_key("proxy-authorization"));
}
