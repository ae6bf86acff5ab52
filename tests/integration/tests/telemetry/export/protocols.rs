//! The protocol and the encoding that reach a collector, from hustings and from the application.

use opentelemetry::trace::{Tracer as _, TracerProvider as _};
use opentelemetry_otlp::{SpanExporter, WithExportConfig as _, WithHttpConfig as _};
use opentelemetry_sdk::trace::Sampler;
use tokio_rustls::rustls::crypto::ring;

use super::receiver::Receiver;
use super::variables::{ENDPOINT, PROTOCOL, exported, run, warnings};
use crate::support::process;

fn assert_both_arrived(receiver: &Receiver, content_type: &str, log: &str) {
    assert_eq!(warnings(log), [""; 0]);
    assert_eq!(receiver.spans(), [("planner".to_owned(), "task".to_owned())]);
    assert!(receiver.metrics().contains(&"tasks".to_owned()), "{:?}", receiver.metrics());
    for post in receiver.posts() {
        assert_eq!(post.content_type, content_type);
    }
}

/// Only Linux has many loopback addresses, so that a real collector may keep its port.
#[test]
#[cfg(target_os = "linux")]
fn the_port_4318_needs_no_protocol() {
    if exported() {
        return;
    }

    let bind =
        |host| std::net::TcpListener::bind((std::net::Ipv4Addr::new(127, 43, 18, host), 4318));
    let listener = (1..255).find_map(|host| bind(host).ok());
    let listener = listener.expect("no program listens on port 4318 of all addresses");
    let receiver = Receiver::on(listener, false, None);

    let log = run(&[(ENDPOINT, &format!("http://{}", receiver.address()))]);
    assert_both_arrived(&receiver, "application/x-protobuf", &log);
}

#[test]
fn a_path_needs_no_protocol() {
    if exported() {
        return;
    }

    let receiver = Receiver::http(None);
    let log = run(&[(ENDPOINT, &format!("http://{}/otlp", receiver.address()))]);
    assert_both_arrived(&receiver, "application/x-protobuf", &log);
    assert!(receiver.posts().iter().all(|post| post.path.starts_with("/otlp/v1/")));
}

#[test]
fn both_encodings_arrive_with_and_without_gzip() {
    if exported() {
        return;
    }

    let encodings =
        [("http/json", "application/json"), ("http/protobuf", "application/x-protobuf")];
    for (protocol, content_type) in encodings {
        for compression in ["gzip", "none"] {
            let receiver = Receiver::http(None);
            let log = run(&[
                (ENDPOINT, &receiver.address()),
                (PROTOCOL, protocol),
                ("OTEL_EXPORTER_OTLP_COMPRESSION", compression),
            ]);

            assert_both_arrived(&receiver, content_type, &log);
            for post in receiver.posts() {
                assert_eq!(post.headers.contains_key("content-encoding"), compression == "gzip");
            }
        }
    }
}

/// Cargo gives the application's `opentelemetry-otlp` every feature that hustings enables.
#[tokio::test]
async fn the_applications_own_http_exporter_sends_protobuf() {
    if process::passed_in_child() {
        return;
    }

    let receiver = Receiver::http(None);
    #[allow(deprecated, reason = "rustls deprecates ring, which the feature `tls` promises")]
    ring::default_provider().install_default().expect("the first one");
    let exporter = SpanExporter::builder()
        .with_http()
        .with_endpoint(format!("http://{}/v1/traces", receiver.address()))
        .with_http_client(reqwest::Client::builder().no_proxy().build().expect("a client"));
    let exporter = exporter.build().expect("an exporter");
    let provider = hustings::telemetry::tracer_provider(exporter, Sampler::AlwaysOn).build();
    drop(provider.tracer("test").start("task"));

    // The receiver's runtime cannot be dropped inside this one.
    let posts = tokio::task::spawn_blocking(move || {
        provider.shutdown().expect("the span is exported");
        receiver.posts()
    });
    assert_eq!(posts.await.expect("no panic")[0].content_type, "application/x-protobuf");
}
