//! `--tempo` against a stub of Tempo's documented HTTP API, which serves traces recorded from a real
//! Tempo. Of TraceQL it knows only what the command sends.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::http::{HeaderMap, StatusCode, Uri};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::commands::ask;
use super::recording::{Span, export, list, spans_of};
use crate::support::samples;

/// The samples were recorded in this range.
pub(super) const RECORDED: [&str; 4] =
    ["--since", "2026-12-20T11:00:00Z", "--until", "2026-12-20T12:00:00Z"];
pub(super) const TENANT: [&str; 2] = ["--header", "X-Scope-OrgID: agents"];
/// The route for one trace, and the sample with its answers. An older Tempo has no v2.
const V1: (&str, &str) = ("/api/traces/", "tempo-v1.jsonl.gz");
const V2: (&str, &str) = ("/api/v2/traces/", "tempo-v2.jsonl.gz");
/// The TraceQL filter that excludes routine spans: signs of life, and heartbeats without a gap.
const NOT_ROUTINE: &str = r#"name != "raft.alive" && name != "raft.heartbeat.request" && (name != "raft.heartbeat" || span.raft.heartbeat.gap != nil)"#;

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

#[tokio::test]
async fn a_liveness_record_from_a_search_reads_like_its_span() {
    let text = |key: &str, value: &str| json!({ "key": key, "value": { "stringValue": value } });
    let of = |key: &str, kind: &str, value: Value| json!({ "key": key, "value": { kind: value } });
    let span = json!({
        "traceId": "AAAAAAAAAAAAAAAAAAAABw==", "spanId": "AAAAAAAAAAg=", "name": "raft.alive",
        "startTimeUnixNano": "1797765300000000000", "endTimeUnixNano": "1797765300000000001",
        "attributes": [
            text("raft.cluster.id", "demo"), text("raft.group.id", "main"), text("raft.node.id", "b"),
            text("raft.role", "leader"), text("raft.leader.id", "b"), text("raft.peers", "a=silent"),
            of("raft.node.incarnation", "intValue", json!("1")), of("raft.term", "intValue", json!("3")),
            of("raft.alive.interval", "doubleValue", json!(5)), of("raft.driver.lag", "doubleValue", json!(0)),
            of("raft.timeout.min", "doubleValue", json!(0.15)),
            of("raft.alive.exclusive", "boolValue", json!(true)),
            of("raft.work.running", "boolValue", json!(false)),
        ],
    });

    let line = json!({ "batches": [{ "scopeSpans": [{ "spans": [span] }] }] }).to_string();
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, &line).expect("it is written");

    // This route serves no trace by id, so the answer must come from the search result.
    let url =
        Stub { route: "/nowhere/", traces: vec![Trace::parse(&line)], limit: 1000 }.listen().await;
    let answer = ask(&[&["merge", "--tempo", &url][..], &RECORDED, &TENANT].concat()).await;
    assert!(answer.0 == 0 && answer.1.contains("b#1"), "{answer:?}");
    assert_eq!(answer, ask(&["merge", file.path().to_str().expect("UTF-8")]).await);

    let (_, _, err) = ask(&[&["merge", "--tempo", &url][..], &TENANT].concat()).await;
    assert!(err.contains("Tempo 3 hides the last 30 s"), "{err}");
}

pub(super) struct Stub {
    route: &'static str,
    traces: Vec<Trace>,
    /// A search for more traces is refused.
    limit: usize,
}

struct Trace {
    id: u128,
    body: String,
    spans: Vec<Span>,
}

impl Stub {
    /// Serves until the test ends, and returns the URL.
    async fn serve((route, sample): (&'static str, &str)) -> String {
        let traces = samples::plain(sample).lines().map(Trace::parse).collect();
        Stub { route, traces, limit: 1000 }.listen().await
    }

    pub(super) fn of(spans: &[Span], limit: usize) -> Stub {
        let mut traces: BTreeMap<u128, Vec<Span>> = BTreeMap::new();
        for span in spans {
            traces.entry(id_of(&span.trace)).or_default().push(span.clone());
        }
        let trace = |(id, spans): (u128, Vec<Span>)| Trace {
            id,
            body: format!(r#"{{"trace":{}}}"#, export(&spans)),
            spans,
        };
        Stub { route: V2.0, traces: traces.into_iter().map(trace).collect(), limit }
    }

    pub(super) async fn listen(self) -> String {
        let stub = Arc::new(self);
        let routes = Router::new()
            .fallback(async move |uri: Uri, headers: HeaderMap| stub.answer(&uri, &headers));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");

        let url = format!("http://{}", listener.local_addr().expect("bound"));
        tokio::spawn(axum::serve(listener, routes).into_future());
        url
    }

    fn answer(&self, uri: &Uri, headers: &HeaderMap) -> Result<String, (StatusCode, &'static str)> {
        const NOT_FOUND: (StatusCode, &str) = (StatusCode::NOT_FOUND, "");
        if headers.get("x-scope-orgid").is_none_or(|tenant| tenant != "agents") {
            return Err((StatusCode::UNAUTHORIZED, ""));
        }
        if uri.path() == "/api/search" {
            let found = self.search(uri.query().unwrap_or_default());
            return found.map_err(|error| (StatusCode::BAD_REQUEST, error));
        }
        let id = id_of(uri.path().strip_prefix(self.route).ok_or(NOT_FOUND)?);
        let trace = self.traces.iter().find(|trace| trace.id == id);
        trace.map(|trace| trace.body.clone()).ok_or(NOT_FOUND)
    }

    /// Selects spans by their start. `start` and `end` are Unix seconds.
    fn search(&self, query: &str) -> Result<String, &'static str> {
        let query: BTreeMap<_, _> =
            query.split('&').filter_map(|pair| pair.split_once('=')).collect();
        let [start, end, limit] =
            ["start", "end", "limit"].map(|name| query[name].parse::<u64>().expect("a number"));
        if end - start > 168 * 3600 {
            return Err("range specified by start and end exceeds 168h0m0s");
        }
        if limit as usize > self.limit {
            return Err("limit exceeds max limit");
        }

        let traceql = percent_decode_str(query["q"]).decode_utf8_lossy();
        let search = Search::parse(&traceql).ok_or("invalid TraceQL query")?;
        let range = start * 1_000_000_000..=end * 1_000_000_000;
        let is_found = |span: &&Span| range.contains(&span.start) && search.matches(span);

        let found = self.traces.iter().filter_map(|trace| {
            let spans: Vec<&Span> = trace.spans.iter().filter(is_found).collect();
            let first: Value = spans.iter().take(3).map(|span| search.search_entry(span)).collect();
            // Tempo leaves out the leading zeros of an id.
            let (id, matched) = (format!("{:x}", trace.id), spans.len());
            (matched > 0).then(
                || json!({ "traceID": id, "spanSets": [{ "spans": first, "matched": matched }] }),
            )
        });
        let found: Value = found.take(limit as usize).collect();
        Ok(json!({ "traces": found, "metrics": { "completedJobs": 1, "totalJobs": 1 } })
            .to_string())
    }
}

impl Trace {
    fn parse(body: &str) -> Trace {
        let spans = spans_of(body);
        Trace { id: id_of(&spans[0].trace), body: body.to_owned(), spans }
    }
}

/// A TraceQL query.
#[derive(Default)]
struct Search<'q> {
    /// A span has one of these attributes.
    any_of: Vec<&'q str>,
    cluster: Option<&'q str>,
    /// Whether the query has the filter [`NOT_ROUTINE`].
    excludes_routine: bool,
    /// In a search for signs of life, the attributes that its `select` names.
    selected: Option<Vec<&'q str>>,
    duration_min_s: u64,
}

impl<'q> Search<'q> {
    fn parse(traceql: &'q str) -> Option<Search<'q>> {
        let (conditions, pipe) = traceql.strip_prefix("{ ")?.split_once(" }")?;
        let (conditions, duration_min) =
            conditions.split_once(" && duration >= ").unwrap_or((conditions, "0s"));
        let mut search = Search {
            duration_min_s: duration_min.strip_suffix('s')?.parse().ok()?,
            ..Search::default()
        };

        let key = |condition: &'q str| condition.strip_prefix("span.")?.strip_suffix(" != nil");
        if let Some(any) = conditions.strip_prefix('(') {
            search.any_of = any.strip_suffix(')')?.split(" || ").map(key).collect::<Option<_>>()?;
            return Some(search);
        }

        let (cluster, rest) =
            conditions.strip_prefix("span.raft.cluster.id ")?.split_once(" && ")?;
        search.any_of = vec!["raft.cluster.id"];
        if cluster != "!= nil" {
            search.cluster = Some(cluster.strip_prefix("= \"")?.strip_suffix('"')?);
        }

        search.excludes_routine = rest == NOT_ROUTINE;
        if rest == r#"name = "raft.alive""# {
            let keys = pipe.strip_prefix(" | select(")?.strip_suffix(')')?.split(", ");
            search.selected = keys.map(|key| key.strip_prefix("span.")).collect();
        }
        (search.excludes_routine || search.selected.is_some()).then_some(search)
    }

    fn matches(&self, span: &Span) -> bool {
        let is_notable = match span.name.as_str() {
            "raft.alive" | "raft.heartbeat.request" => false,
            "raft.heartbeat" => span.attribute("raft.heartbeat.gap").is_some(),
            _ => true,
        };
        span.end - span.start >= self.duration_min_s * 1_000_000_000
            && self.any_of.iter().any(|key| span.attribute(key).is_some())
            && self
                .cluster
                .is_none_or(|name| span.attribute("raft.cluster.id") == Some(&json!(name)))
            && (is_notable || !self.excludes_routine)
            && (span.name == "raft.alive" || self.selected.is_none())
    }

    /// Returns the span as it appears in a search result.
    fn search_entry(&self, span: &Span) -> Value {
        let is_selected =
            |pair: &&Value| self.selected.iter().flatten().any(|key| pair["key"] == *key);
        let attributes: Vec<&Value> =
            list(&span.json["attributes"]).iter().filter(is_selected).collect();
        json!({
            "spanID": format!("{:x}", id_of(span.json["spanId"].as_str().expect("an id"))),
            "startTimeUnixNano": span.start.to_string(),
            "durationNanos": (span.end - span.start).to_string(),
            "attributes": attributes,
        })
    }
}

/// The number of an id. Tempo's own answers have it in base64.
fn id_of(id: &str) -> u128 {
    u128::from_str_radix(id, 16).unwrap_or_else(|_| {
        let bytes = STANDARD.decode(id).expect("an id");
        bytes.iter().fold(0, |id, byte| id << 8 | u128::from(*byte))
    })
}
