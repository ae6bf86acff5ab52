//! `--jaeger` against a stub of Jaeger 2.21, which has only the v3 API for searches. A test in
//! `windows.rs` compares its searches with those of the real Jaeger.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Router;
use axum::http::{HeaderMap, StatusCode, Uri};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::commands::ask;
use super::recording::{Span, load};
use super::tempo::RECORDED;
use crate::support::samples;

const SAMPLE: &str = "otlp.jsonl.gz";
const UNLIMITED: Limits = Limits { depth: usize::MAX, is_cassandra: false };

#[tokio::test]
#[ignore = "slow: .ci/faults runs it"]
async fn jaeger_without_the_old_routes_gives_the_same_answers_as_the_file() {
    let url = format!("http://me:secret@{}", serve(load(SAMPLE), UNLIMITED).await);
    let file = samples::path(SAMPLE).display().to_string();
    for (command, expected) in
        [("terms", "demo/main"), ("check", "  holds       S1"), ("stats", "473")]
    {
        let answer = ask(&[&[command, "--jaeger", &url][..], &RECORDED].concat()).await;
        assert!(answer.1.contains(expected), "{command}: {answer:?}");
        assert_eq!(answer, ask(&[command, &file]).await);
    }
}

#[tokio::test]
async fn a_trace_is_found_by_its_id_and_its_link_has_no_credentials() {
    let spans = load(SAMPLE);
    let address = serve(spans.clone(), UNLIMITED).await;
    let id = &spans.iter().rfind(|span| span.name == "raft.election.won").expect("one").trace;
    let (status, out, err) =
        ask(&["why", id, "--jaeger", &format!("http://me:secret@{address}")]).await;
    assert!(status == 0 && out.contains(&format!("http://{address}/trace/{id}")), "{out}{err}");
    assert!(!format!("{out}{err}").contains("secret"), "{out}{err}");

    let (status, _, err) = ask(&["why", "--jaeger", &format!("http://me:wrong@{address}")]).await;
    assert!(status == 2 && err.contains("401") && !err.contains("wrong"), "{err}");
}

#[tokio::test]
async fn a_proxy_is_used_unless_the_backend_is_local() {
    let address = serve(load(SAMPLE), UNLIMITED).await;
    let terms = async |backend: &str, proxy: &str| {
        let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_hustings"));
        command.args(["terms", "--jaeger", &format!("http://me:secret@{backend}")]).args(RECORDED);
        command.env_clear().env("HTTP_PROXY", format!("me:secret@{proxy}"));
        let output = command.output().await.expect("it runs");
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let closed = crate::support::ports::free();

    // As a proxy, the stub answers for any host.
    assert_eq!(terms("jaeger.invalid", &address).await, (Some(0), String::new()));
    assert_eq!(terms(&address, &closed).await, (Some(0), String::new()));
    let (status, err) = terms("jaeger.invalid", &closed).await;
    assert!(status == Some(2) && err.contains("through the proxy in HTTP_PROXY"), "{err}");
    assert!(!err.contains("secret"), "{err}");
}

/// Five calls of a model in each trace use up Cassandra's index entries before a page is full.
#[tokio::test]
async fn a_page_that_cassandra_cuts_off_is_completed() {
    let call = |at: u64| {
        let text = |key, value| json!({ "key": key, "value": { "stringValue": value } });
        let time = |offset: u64| ((1_797_765_000 + at) * 1_000_000_000 + offset).to_string();
        let span = json!({
            "traceId": format!("{:032x}", at / 5 + 1), "spanId": format!("{:016x}", at + 1),
            "name": "chat small", "startTimeUnixNano": time(0), "endTimeUnixNano": time(9),
            "attributes": [text("gen_ai.operation.name", "chat"), text("gen_ai.agent.name", "a")],
        });
        Span::new("writer", span)
    };
    let costs = async |limits| {
        let url = format!("me:secret@{}", serve((0..200).map(call).collect(), limits).await);
        ask(&[&["costs", "--jaeger", &url][..], &RECORDED].concat()).await
    };

    let whole = costs(UNLIMITED).await;
    assert!(whole.0 == 0 && whole.1.contains("200"), "{whole:?}");
    assert_eq!(costs(Limits { depth: 20, is_cassandra: true }).await, whole);
}

/// How the store behind the stub limits a search.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// A search for more traces is refused.
    pub(super) depth: usize,
    /// Whether the store acts like Cassandra: it rounds starts to microseconds, excludes the ends
    /// of a range, and reads only three spans for each trace that is asked for.
    pub(super) is_cassandra: bool,
}

struct Stub {
    /// Each span with its OTLP JSON, the newest first.
    spans: Vec<(Span, String)>,
    limits: Limits,
}

type Query<'q> = BTreeMap<&'q str, std::borrow::Cow<'q, str>>;

/// Serves until the test ends, to `me:secret`, and returns `host:port`.
pub(super) async fn serve(mut spans: Vec<Span>, limits: Limits) -> String {
    spans.sort_by_key(|span| std::cmp::Reverse(span.start));
    let texts: Vec<String> = spans.iter().map(Span::batch).collect();
    let stub = Arc::new(Stub { spans: spans.into_iter().zip(texts).collect(), limits });
    let routes = Router::new().fallback(async move |uri: Uri, headers: HeaderMap| {
        if headers.get("authorization").is_none_or(|it| it != "Basic bWU6c2VjcmV0") {
            return Err((StatusCode::UNAUTHORIZED, ""));
        }
        stub.answer(&uri)
    });

    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    tokio::spawn(axum::serve(listener, routes).into_future());
    address
}

impl Stub {
    fn answer(&self, uri: &Uri) -> Result<String, (StatusCode, &'static str)> {
        const NO_ROUTE: (StatusCode, &str) = (StatusCode::NOT_FOUND, "404 page not found");
        let pairs = uri.query().unwrap_or_default().split('&').filter_map(|it| it.split_once('='));
        let query: Query<'_> =
            pairs.map(|(name, it)| (name, percent_decode_str(it).decode_utf8_lossy())).collect();

        let spans = self.spans.iter().map(|(span, _)| span);
        let ids = match uri.path().strip_prefix("/api/v3/").ok_or(NO_ROUTE)? {
            "services" => {
                let services: BTreeSet<&String> = spans.map(|span| &span.service).collect();
                return Ok(json!({ "services": services }).to_string());
            }
            "operations" => {
                let own = spans.filter(|span| span.service == query["service"]);
                let names: BTreeSet<&String> = own.map(|span| &span.name).collect();
                let operations: Value = names.iter().map(|name| json!({ "name": name })).collect();
                return Ok(json!({ "operations": operations }).to_string());
            }
            "traces" => {
                let depth = query["query.search_depth"].parse().expect("a number");
                if depth > self.limits.depth {
                    let error = "search depth must be greater than 0 and less than max traces";
                    return Err((StatusCode::INTERNAL_SERVER_ERROR, error));
                }
                self.search(&query, depth)
            }
            path => {
                assert_eq!([&query["raw_traces"], &query["rawTraces"]], ["true"; 2]);
                [path.strip_prefix("traces/").ok_or(NO_ROUTE)?].into()
            }
        };
        let found = self.spans.iter().filter(|(span, _)| ids.contains(span.trace.as_str()));
        match found.map(|(_, text)| text.as_str()).collect::<Vec<_>>().join(",").as_str() {
            "" => Err((StatusCode::NOT_FOUND, r#"{"error":{"httpCode":404}}"#)),
            batches => Ok(format!(r#"{{"result":{{"resourceSpans":[{batches}]}}}}"#)),
        }
    }

    /// The newest traces with a span that starts in the range and meets all other conditions.
    fn search(&self, query: &Query<'_>, depth: usize) -> BTreeSet<&str> {
        for (old, new) in [
            ("service_name", "serviceName"),
            ("operation_name", "operationName"),
            ("duration_min", "durationMin"),
            ("start_time_min", "startTimeMin"),
            ("start_time_max", "startTimeMax"),
            ("search_depth", "searchDepth"),
            ("raw_traces", "rawTraces"),
        ] {
            let value = |name| query.get(format!("query.{name}").as_str());
            assert_eq!(value(old), value(new), "a release may know only one of {old} and {new}");
        }

        assert_eq!(query["query.raw_traces"], "true");
        let tags = query.get("query.attributes").map_or("{}", |tags| tags);
        let tags: BTreeMap<String, Value> = serde_json::from_str(tags).expect("an object");
        let has_raft_tag = tags.keys().any(|key| key.starts_with("raft."));
        assert!(!has_raft_tag, "Cassandra would lose older traces");

        let [from, until] = ["query.start_time_min", "query.start_time_max"].map(|name| {
            let time: jiff::Timestamp = query[name].parse().expect("RFC 3339");
            u64::try_from(time.as_nanosecond()).expect("after 1970")
        });
        let duration_min = query.get("query.duration_min").map(|it| humantime::parse_duration(it));
        let duration_min =
            duration_min.transpose().expect("a duration").unwrap_or_default().as_nanos();
        let (service, operation) =
            (&query["query.service_name"], query.get("query.operation_name"));

        let is_in_range = |start: u64| match self.limits.is_cassandra {
            true => from / 1000 < start / 1000 && start / 1000 < until / 1000,
            false => (from..=until).contains(&start),
        };
        let found = self.spans.iter().map(|(span, _)| span).filter(|span| {
            is_in_range(span.start)
                && u128::from(span.end - span.start) >= duration_min
                && span.service == *service
                && tags.iter().all(|(key, value)| span.attribute(key) == Some(value))
                && operation.is_none_or(|operation| span.name == *operation)
        });

        let is_truncated = self.limits.is_cassandra && duration_min == 0;
        let mut ids = BTreeSet::new();
        for span in found.take(if is_truncated { 3 * depth } else { usize::MAX }) {
            if ids.len() < depth {
                ids.insert(span.trace.as_str());
            }
        }
        ids
    }
}
