//! `--tempo` against a stub of Tempo's documented HTTP API, which serves traces recorded from a real
//! Tempo. Of TraceQL it knows only what the command sends for elections.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::http::{HeaderMap, StatusCode, Uri};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::commands::ask;
use crate::support::samples;

/// The samples were recorded in this range.
pub(super) const RECORDED: [&str; 4] =
    ["--since", "2026-12-20T11:00:00Z", "--until", "2026-12-20T12:00:00Z"];
const TENANT: [&str; 2] = ["--header", "X-Scope-OrgID: agents"];
/// The route for one trace, and the sample with its answers. An older Tempo has no v2.
const V1: (&str, &str) = ("/api/traces/", "tempo-v1.jsonl.gz");
const V2: (&str, &str) = ("/api/v2/traces/", "tempo-v2.jsonl.gz");

#[tokio::test]
async fn tempo_gives_the_same_answers_as_its_recorded_traces() {
    for version in [V1, V2] {
        let url = Stub::serve(version).await;
        let file = samples::path(version.1).display().to_string();
        for (command, expected) in [
            (&["why", "--term", "2"][..], "CRASH of c"),
            (&["terms"], "demo/main"),
            (&["check"], "  holds       S1"),
        ] {
            let answer = ask(&[command, &["--tempo", &url], &RECORDED, &TENANT].concat()).await;
            assert!(answer.1.contains(expected), "{version:?} {command:?}: {answer:?}");
            assert_eq!(answer, ask(&[command, &[&file]].concat()).await, "{version:?}");
        }
    }
}

#[tokio::test]
async fn tempo_is_asked_for_the_given_trace_cluster_time_and_tenant() {
    let url = Stub::serve(V2).await;
    let why = async |more: &[&[&str]]| {
        ask(&[&["why", "--tempo", &url], &more.concat()[..]].concat()).await
    };
    let (status, out, err) = why(&[&TENANT, &["134a91a58b21933a7ec0993e42a486fc"]]).await;
    assert!(status == 0 && out.contains("b leads T3"), "{out}{err}");
    assert_eq!(why(&[&RECORDED, &TENANT, &["--cluster", "demo"]]).await.0, 0);

    let day_before = ["--since", "2026-12-19T11:00:00Z", "--until", "2026-12-19T12:00:00Z"];
    for (arguments, error) in [
        (&[&RECORDED[..], &TENANT, &["--cluster", "other"]][..], "no election"),
        (&[&day_before, &TENANT], "no election"),
        (&[&RECORDED], "401 Unauthorized"),
    ] {
        let (status, _, err) = why(arguments).await;
        assert!(status == 2 && err.contains(error), "{arguments:?}: {err}");
    }
}

struct Stub {
    route: &'static str,
    traces: Vec<Trace>,
}

struct Trace {
    id: u128,
    unix_seconds: u64,
    body: String,
}

impl Stub {
    /// Serves until the test ends, and returns the URL.
    async fn serve((route, sample): (&'static str, &str)) -> String {
        let traces = samples::plain(sample).lines().map(Trace::parse).collect();
        let stub = Arc::new(Stub { route, traces });
        let routes = Router::new()
            .fallback(async move |uri: Uri, headers: HeaderMap| stub.answer(&uri, &headers));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("bound"));
        tokio::spawn(axum::serve(listener, routes).into_future());
        url
    }

    fn answer(&self, uri: &Uri, headers: &HeaderMap) -> Result<String, StatusCode> {
        if headers.get("x-scope-orgid").is_none_or(|tenant| tenant != "agents") {
            return Err(StatusCode::UNAUTHORIZED);
        }
        if uri.path() == "/api/search" {
            return self.search(uri.query().unwrap_or_default()).ok_or(StatusCode::BAD_REQUEST);
        }
        let id = uri.path().strip_prefix(self.route).ok_or(StatusCode::NOT_FOUND)?;
        let id = u128::from_str_radix(id, 16).map_err(|_| StatusCode::BAD_REQUEST)?;
        let trace = self.traces.iter().find(|trace| trace.id == id);
        trace.map(|trace| trace.body.clone()).ok_or(StatusCode::NOT_FOUND)
    }

    /// `start` and `end` are Unix seconds, and `limit` defaults to 20.
    fn search(&self, query: &str) -> Option<String> {
        let query: BTreeMap<_, _> =
            query.split('&').filter_map(|pair| pair.split_once('=')).collect();
        let seconds = |name| query.get(name)?.parse::<u32>().ok().map(u64::from);
        let range = seconds("start")?..=seconds("end")?;
        let limit = query.get("limit").unwrap_or(&"20").parse().ok()?;
        let traceql = percent_decode_str(query.get("q")?).decode_utf8().ok()?;
        let matches = match traceql.strip_prefix("{ span.raft.cluster.id ")?.strip_suffix(" }")? {
            "!= nil" => true,
            condition => condition.strip_prefix("= ")? == r#""demo""#,
        };
        let found =
            self.traces.iter().filter(|trace| matches && range.contains(&trace.unix_seconds));
        // Tempo leaves out the leading zeros of an id.
        let found: Value = found
            .take(limit)
            .map(|trace| json!({ "traceID": format!("{:x}", trace.id) }))
            .collect();
        Some(json!({ "traces": found, "metrics": {} }).to_string())
    }
}

impl Trace {
    fn parse(body: &str) -> Trace {
        const BASE64: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
        let answer: Value = serde_json::from_str(body).expect("JSON");
        let batches = answer.get("batches").unwrap_or(&answer["trace"]["resourceSpans"]);
        let field = |name| batches[0]["scopeSpans"][0]["spans"][0][name].as_str().expect(name);
        let digits = field("traceId").chars().filter_map(|digit| BASE64.find(digit));
        let bits = digits.map(|digit| format!("{digit:06b}")).collect::<Vec<_>>().concat();
        let nanos: u64 = field("startTimeUnixNano").parse().expect("a number");
        Trace {
            id: u128::from_str_radix(&bits[..128], 2).expect("16 bytes"),
            unix_seconds: nanos / 1_000_000_000,
            body: body.to_owned(),
        }
    }
}
