//! `--tempo` against a stub of Tempo's documented HTTP API, which serves traces recorded from a real
//! Tempo. Of TraceQL it knows only what the command sends.
//!
//! Like Tempo 3, the stub leaves the last 30 s out of searches, but not out of a trace that is
//! fetched. See `query_end_cutoff` in Tempo's upgrade guide and configuration reference.

mod cutoff;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use axum::Router;
use axum::http::{HeaderMap, StatusCode, Uri};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::commands::ask;
use super::recording::{Span, export, list, load, spans_of};
use crate::support::samples;

/// The samples were recorded in this range.
pub(super) const RECORDED: [&str; 4] =
    ["--since", "2026-12-20T11:00:00Z", "--until", "2026-12-20T12:00:00Z"];
pub(super) const TENANT: [&str; 2] = ["--header", "X-Scope-OrgID: agents"];
/// The route for one trace, and the sample with its answers.
const TRACE_ROUTE: &str = "/api/v2/traces/";
const ANSWERS: &str = "tempo-v2.jsonl.gz";
/// Tempo 3's default `query_end_cutoff`, in seconds.
const CUTOFF: u64 = 30;

#[tokio::test]
#[ignore = "slow: .ci/faults runs it"]
async fn tempo_gives_the_same_answers_as_its_recorded_traces() {
    let url = Stub::serve().await;
    let file = samples::path(ANSWERS).display().to_string();
    for (command, expected) in [
        (&["why", "--term", "2"][..], "CRASH of c"),
        (&["terms"], "demo/main"),
        (&["check"], "  holds       S1"),
    ] {
        let answer = ask(&[command, &["--tempo", &url], &RECORDED, &TENANT].concat()).await;
        assert!(answer.1.contains(expected), "{command:?}: {answer:?}");
        assert_eq!(answer, ask(&[command, &[&file]].concat()).await);
    }
}

#[tokio::test]
async fn tempo_is_asked_for_the_given_trace_cluster_time_and_tenant() {
    let url = Stub::serve().await;
    let why = async |more: &[&[&str]]| {
        ask(&[&["why", "--tempo", &url], &more.concat()[..]].concat()).await
    };
    let (status, out, err) = why(&[&TENANT, &["134a91a58b21933a7ec0993e42a486fc"]]).await;
    assert!(status == 0 && out.contains("Won T3: b "), "{out}{err}");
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
    let url = Stub::new("/nowhere/", vec![Trace::parse(&line)]).listen().await;
    let answer = ask(&[&["merge", "--tempo", &url][..], &RECORDED, &TENANT].concat()).await;
    assert!(answer.0 == 0 && answer.1.contains("b#1"), "{answer:?}");
    assert_eq!(answer, ask(&["merge", file.path().to_str().expect("UTF-8")]).await);

    let (_, _, err) = ask(&[&["merge", "--tempo", &url][..], &TENANT].concat()).await;
    assert!(err.contains("Tempo 3 hides the last 30 s"), "{err}");
}

#[tokio::test]
#[ignore = "slow: .ci/faults runs it"]
async fn runs_of_jobs_are_read_from_searches_and_other_traces_within_a_range() {
    const SAMPLE: &str = "incidents/one_job_recovers.spans.gz";
    let spans = load(SAMPLE);
    let stub = Stub::of(&spans, 1000);
    let fetched = Arc::clone(&stub.fetched);
    let url = stub.listen().await;

    let starts = || spans.iter().map(|span| span.start / 1_000_000_000);
    let time = |second: u64| jiff::Timestamp::from_second(second as i64).unwrap().to_string();
    let (since, until) = (time(starts().min().unwrap() - 9), time(starts().max().unwrap() + 9));
    let window = ["--since", &since, "--until", &until];
    let file = samples::path(SAMPLE).display().to_string();

    let succeeded = json!("succeeded");
    for command in ["explain", "merge", "check", "stats"] {
        let answer = ask(&[&[command, "--tempo", &url][..], &window, &TENANT].concat()).await;
        let expected = ask(&[&[command, &file][..], &window].concat()).await;
        assert_eq!(answer.0, expected.0, "{command}: {answer:?}");
        assert_eq!(sorted_lines(&answer.1), sorted_lines(&expected.1), "{command}");

        // Only `stats` reads the spans of agents, which include failed attempts.
        let is_searched = |span: &&Span| match command {
            "stats" => span.attribute("raft.job.outcome") == Some(&succeeded),
            _ => ["raft.job", "raft.job.failed", "raft.job.lost"].contains(&&*span.name),
        };
        let searched = Vec::from_iter(spans.iter().filter(is_searched).map(|it| id_of(&it.trace)));
        let fetched = std::mem::take(&mut *fetched.lock().unwrap());
        assert!(!searched.is_empty() && !fetched.is_empty());
        for (id, has_range) in fetched {
            assert!(has_range && !searched.contains(&id), "{command}: {id:x}");
        }
    }
}

/// Returns the lines of a report, except the suggested commands, which name the input. They are
/// sorted, because simultaneous records are listed in the order of the input.
fn sorted_lines(report: &str) -> Vec<&str> {
    let mut lines = Vec::from_iter(report.lines().filter(|it| !it.contains("hustings why --at")));
    lines.sort_unstable();
    lines
}

pub(super) struct Stub {
    route: &'static str,
    traces: Vec<Trace>,
    /// A search for more traces is refused.
    limit: usize,
    /// The seconds before now at which every search ends, at the latest.
    cutoff: u64,
    /// The error for a search of which the cutoff leaves nothing. Tempo's pages do not name one.
    refusal: &'static str,
    /// The id of each trace that was fetched, and whether the request had a time range.
    fetched: Arc<Mutex<Vec<(u128, bool)>>>,
}

struct Trace {
    id: u128,
    body: String,
    spans: Vec<Span>,
}

impl Stub {
    fn new(route: &'static str, traces: Vec<Trace>) -> Stub {
        let refusal = "http parameter start must be before end";
        Stub { route, traces, limit: 1000, cutoff: CUTOFF, refusal, fetched: Arc::default() }
    }

    /// Serves until the test ends, and returns the URL.
    async fn serve() -> String {
        let traces = samples::plain(ANSWERS).lines().map(Trace::parse).collect();
        Stub::new(TRACE_ROUTE, traces).listen().await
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
        Stub { limit, ..Stub::new(TRACE_ROUTE, traces.into_iter().map(trace).collect()) }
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
        let query = uri.query().and_then(|query| query.strip_suffix("span_pruning=false"));
        let range = query.expect("pruning is turned off").strip_suffix('&').map(range_of);
        self.fetched.lock().unwrap().push((id, range.is_some()));

        // Tempo may return only the spans within the range.
        let is_within = |span: &Span| range.as_ref().is_none_or(|it| it.contains(&span.start));
        let trace = self.traces.iter().find(|it| it.id == id && it.spans.iter().all(is_within));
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

        let end = end.min(now() / 1_000_000_000 - self.cutoff);
        if start >= end {
            return Err(self.refusal);
        }

        let traceql = percent_decode_str(query["q"]).decode_utf8_lossy();
        let search = Search::parse(&traceql).ok_or("invalid TraceQL query")?;
        let range = start * 1_000_000_000..=end * 1_000_000_000;
        let is_found = |span: &&Span| range.contains(&span.start) && meets(span, search.condition);

        let found = self.traces.iter().filter_map(|trace| {
            let spans: Vec<&Span> = trace.spans.iter().filter(is_found).collect();
            let first: Value = spans.iter().take(3).map(|span| search.search_entry(span)).collect();
            // Tempo leaves out the leading zeros of an id.
            let (id, matched) = (format!("{:x}", trace.id), spans.len());
            let start = trace.spans.iter().map(|span| span.start).min()?;
            let end = trace.spans.iter().map(|span| span.end).max()?;
            (matched > 0).then(|| {
                json!({
                    "traceID": id,
                    "startTimeUnixNano": start.to_string(),
                    "durationMs": (end - start) / 1_000_000,
                    "spanSets": [{ "spans": first, "matched": matched }],
                })
            })
        });
        let found: Value = found.take(limit as usize).collect();
        Ok(json!({ "traces": found, "metrics": { "completedJobs": 1, "totalJobs": 1 } })
            .to_string())
    }
}

/// Returns the nanoseconds since 1970.
fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().expect("after 1970").as_nanos() as u64
}

/// Parses the `start` and `end` of a request for one trace, as nanoseconds.
fn range_of(query: &str) -> RangeInclusive<u64> {
    let bounds = query.strip_prefix("start=").and_then(|rest| rest.split_once("&end="));
    let (start, end) = bounds.expect("a range");
    let nanos = |seconds: &str| seconds.parse::<u64>().expect("a number") * 1_000_000_000;
    nanos(start)..=nanos(end)
}

impl Trace {
    fn parse(body: &str) -> Trace {
        let spans = spans_of(body);
        Trace { id: id_of(&spans[0].trace), body: body.to_owned(), spans }
    }
}

/// A TraceQL query.
struct Search<'q> {
    condition: &'q str,
    /// The attributes that its `select` names.
    selected: Vec<&'q str>,
}

impl<'q> Search<'q> {
    fn parse(traceql: &'q str) -> Option<Search<'q>> {
        let (condition, pipe) = traceql.strip_prefix("{ ")?.split_once(" }")?;
        let mut selected = Vec::new();
        if !pipe.is_empty() {
            let keys = pipe.strip_prefix(" | select(")?.strip_suffix(')')?.split(", ");
            selected = keys.map(|key| key.strip_prefix("span.")).collect::<Option<_>>()?;
        }
        Some(Search { condition, selected })
    }

    /// Returns the span as it appears in a search result.
    fn search_entry(&self, span: &Span) -> Value {
        let is_selected = |pair: &&Value| self.selected.iter().any(|key| pair["key"] == *key);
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

/// Evaluates a TraceQL condition. As in Tempo, a missing attribute fails every comparison.
fn meets(span: &Span, condition: &str) -> bool {
    if let Some((left, right)) = split_outside_parentheses(condition, " || ") {
        return meets(span, left) || meets(span, right);
    }
    if let Some((left, right)) = split_outside_parentheses(condition, " && ") {
        return meets(span, left) && meets(span, right);
    }
    if let Some(inner) = condition.strip_prefix('(') {
        return meets(span, inner.strip_suffix(')').expect("a parenthesis"));
    }

    let words = Vec::from_iter(condition.splitn(3, ' '));
    let [field, operator, wanted] = words[..] else { panic!("invalid TraceQL: {condition}") };
    if (field, operator) == ("duration", ">=") {
        let seconds: u64 = wanted.trim_end_matches('s').parse().expect("a number");
        return span.end - span.start >= seconds * 1_000_000_000;
    }

    let value = match field {
        "name" => Some(json!(span.name)),
        _ => span.attribute(field.strip_prefix("span.").expect("a scope")).cloned(),
    };
    let wanted: Option<Value> = (wanted != "nil").then(|| wanted.parse().expect("a value"));
    match operator {
        "=" => value.is_some() && value == wanted,
        "!=" => value.is_some() && value != wanted,
        _ => panic!("invalid TraceQL: {condition}"),
    }
}

fn split_outside_parentheses<'q>(text: &'q str, operator: &str) -> Option<(&'q str, &'q str)> {
    let mut splits = text.match_indices(operator).map(|(at, _)| text.split_at(at));
    let (left, right) =
        splits.find(|(left, _)| left.matches('(').count() == left.matches(')').count())?;
    Some((left, &right[operator.len()..]))
}

/// The number of an id. Tempo's own answers have it in base64.
fn id_of(id: &str) -> u128 {
    u128::from_str_radix(id, 16).unwrap_or_else(|_| {
        let bytes = STANDARD.decode(id).expect("an id");
        bytes.iter().fold(0, |id, byte| id << 8 | u128::from(*byte))
    })
}
