//! The protocol and the encoding that reach a collector.

use super::receiver::Receiver;
use super::variables::{ENDPOINT, PROTOCOL, exported, run, warnings};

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
