//! The exporter's variables, as a collector and a proxy see them. Each run is a child process whose
//! proxy variables are the test's own.

use hustings::telemetry::{Init, init};
use opentelemetry::global;
use opentelemetry_proto::tonic::common::v1::any_value::Value;

use super::By;
use super::outage::emit;
use super::receiver::{Mode, Receiver, Refusal};
use crate::support::process;

pub(super) const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";
pub(super) const PROTOCOL: &str = "OTEL_EXPORTER_OTLP_PROTOCOL";

/// In the child process, exports a span and a metric, and returns true so that the test ends there.
/// In the parent, returns false.
pub(super) fn exported() -> bool {
    if process::is_child() {
        let guard = init("planner").expect("the settings will do");
        tracing::info!("{guard:?} {:?}", guard.resolved().endpoint());
        emit("task", 1, 20);
        global::meter("test").u64_counter("tasks").build().add(1, &[]);
        guard.shutdown();
    }
    process::is_child()
}

/// Runs the child, and returns its log.
pub(super) fn run(variables: &[(&str, &str)]) -> String {
    let mut child = process::child();
    for name in ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY"] {
        child.env_remove(name).env_remove(name.to_lowercase());
    }
    let done = child.env("RUST_LOG", "debug").envs(variables.iter().copied()).output().unwrap();
    assert!(done.status.success(), "{done:?}");
    String::from_utf8(done.stderr).expect("text")
}

pub(super) fn warnings(log: &str) -> Vec<&str> {
    log.lines().filter(|line| line.contains(" WARN ")).collect()
}

#[test]
fn credentials_are_sent_and_never_printed() {
    if exported() {
        return;
    }
    let init = Init::new("planner").endpoint("http://me:s3cret@a");
    assert!(!format!("{init:?}").contains("s3cret"));
    for (by, protocol) in [(By::Grpc, "GRPC"), (By::Http, "HTTP/PROTOBUF"), (By::Http, "http/json")]
    {
        let receiver = by.receiver();
        receiver.set(Mode::Rejecting(1));
        let log = run(&[
            (ENDPOINT, &format!("me:s3cret@{}?token=t0ken", receiver.address())),
            (PROTOCOL, protocol),
            ("OTEL_EXPORTER_OTLP_HEADERS", "key=h1dden%2541"),
            ("OTEL_EXPORTER_OTLP_TRACES_HEADERS", ""),
        ]);
        // The last one is `me:s3cret` in Base64, as in the `authorization` header.
        for secret in ["s3cret", "t0ken", "h1dden", "bWU6czNjcmV0"] {
            assert!(!log.contains(secret), "{secret}: {log}");
        }
        let warned = |text| warnings(&log).iter().filter(|line| line.contains(text)).count();
        assert_eq!(warned("1 spans for"), 1, "{log}");
        assert_eq!(receiver.spans().len(), 1);
        for post in receiver.posts() {
            assert_eq!(post.headers["authorization"], "Basic bWU6czNjcmV0");
            assert_eq!(post.headers["key"], "h1dden%41");
            assert_eq!(post.content_type == "application/json", protocol == "http/json");
            assert!(by == By::Grpc || post.uri.ends_with("s?token=t0ken"), "{post:?}");
        }
    }
}

#[test]
fn a_header_entry_that_is_logged_as_ignored_is_not_sent() {
    if exported() {
        return;
    }
    let receiver = By::Http.receiver();
    let log = run(&[
        (ENDPOINT, &format!("http://{}", receiver.address())),
        (PROTOCOL, "http/protobuf"),
        ("OTEL_EXPORTER_OTLP_HEADERS", "dg9rzw4==,team=billing"),
    ]);

    assert_eq!(warnings(&log).len(), 1, "{log}");
    assert_eq!(receiver.spans().len(), 1);
    for post in receiver.posts() {
        assert_eq!(post.headers["team"], "billing");
        assert!(!post.headers.contains_key("dg9rzw4"), "{post:?}");
    }
}

#[test]
fn a_standard_variable_that_is_not_read_is_a_warning() {
    if exported() {
        return;
    }
    let unread = [
        ("OTEL_CONFIG_FILE", "otel.yaml"),
        ("OTEL_METRIC_EXPORT_TIMEOUT", "500"),
        ("OTEL_EXPORTER_OTLP_METRICS_DEFAULT_HISTOGRAM_AGGREGATION", "explicit_bucket_histogram"),
        ("OTEL_EXPORTER_ZIPKIN_ENDPOINT", "http://user:s3cret@zipkin"),
    ];
    let receiver = By::Grpc.receiver();
    let endpoint = format!("http://{}", receiver.address());
    let unremarkable = [
        (ENDPOINT, &*endpoint),
        ("OTEL_LOG_LEVEL", ""),
        ("OTEL_PYTHON_LOG_CORRELATION", "true"),
        ("OTEL_LOGS_EXPORTER", "otlp"),
        ("OTEL_EXPORTER_OTLP_LOGS_HEADERS", "key=s3cret"),
    ];
    let log = run(&[&unread[..], &unremarkable].concat());

    let warnings = warnings(&log);
    assert_eq!(warnings.len(), unread.len(), "{log}");
    for (name, _) in unread {
        assert!(warnings.iter().any(|line| line.contains(name)), "{name}: {log}");
    }
    assert!(!log.contains("s3cret"), "{log}");
    assert_eq!(receiver.spans().len(), 1);
}

#[test]
fn http_goes_through_the_proxy_and_grpc_warns_that_it_does_not() {
    if exported() {
        return;
    }
    for (by, exempt) in [(By::Http, ""), (By::Http, "127.0.0.1"), (By::Grpc, "")] {
        let (proxy, receiver) = (Receiver::http(None), by.receiver());
        let endpoint = format!("http://{}", receiver.address());
        let log = run(&[
            (ENDPOINT, &endpoint),
            (PROTOCOL, if by == By::Http { "http/protobuf" } else { "" }),
            ("HTTP_PROXY", &format!("http://me:s3cret@{}", proxy.address())),
            ("NO_PROXY", exempt),
        ]);
        let proxied = usize::from(by == By::Http && exempt.is_empty());
        assert_eq!((proxy.spans().len(), receiver.spans().len()), (proxied, 1 - proxied), "{log}");
        for post in proxy.posts() {
            assert!(post.uri.starts_with(&endpoint), "{post:?}");
            assert_eq!(post.headers["proxy-authorization"], "Basic bWU6czNjcmV0");
        }
        assert_eq!(log.contains("HTTP_PROXY is not used"), by == By::Grpc, "{log}");
        assert!(!log.contains("s3cret"), "{log}");
    }
}

#[test]
fn long_attribute_values_are_cut() {
    if exported() {
        return;
    }
    let receiver = Receiver::grpc(None);
    run(&[(ENDPOINT, &receiver.address()), ("OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT", "3")]);
    let value = receiver.whole_spans()[0].attributes[0].value.clone().and_then(|any| any.value);
    assert_eq!(value, Some(Value::StringValue("ééé".to_owned())));
}

#[test]
fn resource_attributes_are_percent_decoded() {
    if exported() {
        return;
    }
    let receiver = Receiver::grpc(None);
    let endpoint = format!("http://{}", receiver.address());
    let attributes = "service.version=1.2%2Bbuild,a%3Db=c%2Cd%20e,share=5%,bad=%ff,bare";
    let log = run(&[(ENDPOINT, &endpoint), ("OTEL_RESOURCE_ATTRIBUTES", attributes)]);
    let mut resource = receiver.resource();
    assert_eq!(resource["telemetry.sdk.language"], "rust");
    resource.retain(|key, _| !key.starts_with("telemetry.") && key != "service.instance.id");
    let pairs: Vec<String> =
        resource.iter().map(|(key, value)| format!("{key}: {value}")).collect();
    let expected =
        ["a=b: c,d e", "service.name: planner", "service.version: 1.2+build", "share: 5%"];
    assert_eq!(pairs, expected);
    let warnings = warnings(&log).concat();
    assert!(warnings.contains("`bad=%ff` is not") && warnings.contains("`bare` is not"), "{log}");
}

#[test]
fn a_mistyped_metrics_path_is_a_warning() {
    if exported() {
        return;
    }
    let receiver = Receiver::without_metrics(false, Refusal::Unknown);
    let endpoint = format!("http://{}", receiver.address());
    let shared = [(ENDPOINT, endpoint.as_str()), (PROTOCOL, "http/protobuf")];
    assert_eq!(warnings(&run(&shared)), [""; 0], "a collector for traces only");
    let own = format!("{endpoint}/v2/metrics");
    let log = run(&[shared[0], shared[1], ("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT", &own)]);
    assert!(warnings(&log).concat().contains("404 Not Found; check the path"), "{log}");
}
