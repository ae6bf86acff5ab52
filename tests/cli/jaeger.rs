//! `--jaeger` against a stub of Jaeger 2.21, which has only the v3 API for searches.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Router;
use axum::http::{HeaderMap, StatusCode, Uri};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::commands::ask;
use super::tempo::{RECORDED, list};
use crate::support::samples;

const SAMPLE: &str = "otlp.jsonl.gz";

#[tokio::test]
async fn jaeger_without_the_old_routes_gives_the_same_answers_as_the_file() {
    let url = format!("http://me:secret@{}", serve().await);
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
    let address = serve().await;
    let spans = spans();
    let won = spans.iter().rfind(|(_, span)| span["name"] == "raft.election.won");
    let id = won.expect("an election").1["traceId"].as_str().expect("an id");
    let (status, out, err) =
        ask(&["why", id, "--jaeger", &format!("http://me:secret@{address}")]).await;
    assert!(status == 0 && out.contains(&format!("http://{address}/trace/{id}")), "{out}{err}");
    assert!(!format!("{out}{err}").contains("secret"), "{out}{err}");

    let (status, _, err) = ask(&["why", "--jaeger", &format!("http://me:wrong@{address}")]).await;
    assert!(status == 2 && err.contains("401") && !err.contains("wrong"), "{err}");
}

/// Each span of the sample, with its service.
fn spans() -> Vec<(String, Value)> {
    let mut spans = Vec::new();
    for line in samples::plain(SAMPLE).lines() {
        for batch in list(&serde_json::from_str::<Value>(line).expect("JSON")["resourceSpans"]) {
            let attributes = list(&batch["resource"]["attributes"]);
            let name = attributes.iter().find(|it| it["key"] == "service.name").expect("a service");
            let service = name["value"]["stringValue"].as_str().expect("text");
            let all = list(&batch["scopeSpans"]).into_iter().flat_map(|it| list(&it["spans"]));
            spans.extend(all.map(|span| (service.to_owned(), span)));
        }
    }
    spans
}

/// Serves until the test ends, and returns `host:port`.
async fn serve() -> String {
    let spans = Arc::new(spans());
    let routes = Router::new().fallback(async move |uri: Uri, headers: HeaderMap| {
        if headers.get("authorization").is_none_or(|it| it != "Basic bWU6c2VjcmV0") {
            return (StatusCode::UNAUTHORIZED, String::new());
        }
        match answer(&spans, &uri) {
            Some(body) if body["error"].is_null() => (StatusCode::OK, body.to_string()),
            Some(error) => (StatusCode::NOT_FOUND, error.to_string()),
            None => (StatusCode::NOT_FOUND, "404 page not found".to_owned()),
        }
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    tokio::spawn(axum::serve(listener, routes).into_future());
    address
}

fn answer(spans: &[(String, Value)], uri: &Uri) -> Option<Value> {
    let pairs = uri.query().unwrap_or_default().split('&').filter_map(|it| it.split_once('='));
    let query: BTreeMap<_, _> =
        pairs.map(|(name, value)| (name, percent_decode_str(value).decode_utf8_lossy())).collect();
    let of = |service: &str| {
        let service = &query[service];
        spans.iter().filter(move |span| span.0 == *service).map(|span| &span.1)
    };
    let ids: BTreeSet<&str> = match uri.path().strip_prefix("/api/v3/")? {
        "services" => {
            let services: BTreeSet<&String> = spans.iter().map(|span| &span.0).collect();
            return Some(json!({ "services": services }));
        }
        "operations" => {
            let operations = of("service").map(|span| json!({ "name": span["name"] }));
            return Some(json!({ "operations": operations.collect::<Value>() }));
        }
        "traces" => {
            assert_eq!(query["query.raw_traces"], "true");
            let operation = &*query["query.operation_name"];
            let found = of("query.service_name").filter(|span| span["name"] == operation);
            found.filter_map(|span| span["traceId"].as_str()).collect()
        }
        path => {
            assert_eq!(query["raw_traces"], "true");
            [path.strip_prefix("traces/")?].into()
        }
    };
    let found = spans.iter().filter(|span| ids.iter().any(|id| span.1["traceId"] == *id));
    let batches: Vec<Value> =
        found.map(|(_, span)| json!({ "scopeSpans": [{ "spans": [span] }] })).collect();
    Some(match batches.is_empty() {
        true => json!({ "error": { "httpCode": 404, "message": "No traces found" } }),
        false => json!({ "result": { "resourceSpans": batches } }),
    })
}
