//! Tests of the Jaeger and Tempo clients against fake HTTP servers.
//!
//! A running member exports a `raft.alive` span every 5 s, so a day has 17,280.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::*;

const SECOND: u64 = 1_000_000_000;
const DAY: u64 = 86_400;
const ELECTIONS: TraceKind<'static> = TraceKind::Elections(None);

/// A server on loopback, until the test ends.
struct Server {
    url: String,
    /// The head of each request.
    requests: Arc<Mutex<Vec<String>>>,
}

/// `reply` maps the decoded path and query to a status (with optional headers) and a body.
fn serve(mut reply: impl FnMut(&str) -> (&'static str, String) + Send + 'static) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    let requests = Arc::new(Mutex::new(Vec::new()));
    let received = Arc::clone(&requests);
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.expect("a connection");
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head = lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>().join("\n");
            let path = percent_decode_str(head.split(' ').nth(1).expect("a path"));
            let (status, body) = reply(&path.decode_utf8_lossy());
            received.lock().expect("no panic").push(head);
            let len = body.len();
            let head = format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {len}");
            // The client may have disconnected.
            let _ = stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes());
        }
    });
    Server { url, requests }
}

impl Server {
    fn requests(&self) -> Vec<String> {
        self.requests.lock().expect("no panic").clone()
    }
}

fn ok(body: &Value) -> (&'static str, String) {
    ("200 OK", body.to_string())
}

/// Searches `seconds` seconds from Unix time 1000. Returns the results and the retry delays.
fn search(
    store: &Store,
    subject: TraceKind<'_>,
    seconds: u64,
) -> (Result<Vec<Value>, String>, Vec<Duration>) {
    let (mut client, waits) = (Client::new(&[]).expect("no headers"), Rc::new(RefCell::default()));
    let noted: Rc<RefCell<Vec<Duration>>> = Rc::clone(&waits);
    client.sleep = Box::new(move |wait| noted.borrow_mut().push(wait));
    let range = Range { from: Moment(1000 * SECOND), until: Moment((1000 + seconds) * SECOND) };
    let mut found = Vec::new();
    let done = store.search(&client, subject, range, &mut |reply| {
        found.push(serde_json::from_slice(reply).expect("JSON"));
    });
    (done.map(|_| found), waits.take())
}

fn parameter<'p>(path: &'p str, name: &str) -> &'p str {
    let mut pairs = path.split(['?', '&']).filter_map(|pair| pair.split_once('='));
    pairs.find(|(known, _)| *known == name).unwrap_or_else(|| panic!("no {name} in {path}")).1
}

fn number(path: &str, name: &str) -> u64 {
    parameter(path, name).parse().expect("a number")
}

/// Collects the values of `field` at any depth.
fn all<'v>(value: &'v Value, field: &str) -> Vec<&'v Value> {
    match value {
        Value::Array(items) => items.iter().flat_map(|item| all(item, field)).collect(),
        Value::Object(fields) => {
            let below = fields.values().flat_map(|value| all(value, field));
            fields.get(field).into_iter().chain(below).collect()
        }
        _ => Vec::new(),
    }
}

/// Counts the field's values, and its distinct values.
fn count(replies: Vec<Value>, field: &str) -> (usize, usize) {
    let replies = Value::from(replies);
    let values = all(&replies, field);
    (values.len(), values.iter().map(ToString::to_string).collect::<BTreeSet<_>>().len())
}

/// Jaeger 2.21 with a day of `raft.alive` spans (every 5 s, newest first) and an empty operation.
fn jaeger_with_a_day(depth_max: u64) -> Server {
    serve(move |path| {
        let nothing = json!({ "error": { "httpCode": 404, "message": "No traces found" } });
        match path.split('?').next() {
            Some("/api/v3/services") => return ok(&json!({ "services": ["demo/a"] })),
            Some("/api/v3/operations") => {
                let names = [ALIVE_SPAN, "raft.transition", HEARTBEAT, "GET /"];
                return ok(&json!({ "operations": names.map(|name| json!({ "name": name })) }));
            }
            Some("/api/v3/traces") => {}
            _ => return ("404 Not Found", "404 page not found".to_owned()),
        }
        let depth = number(path, "query.search_depth");
        if depth > depth_max {
            let error = "search depth must be greater than 0 and less than max traces";
            return ("500 Internal Server Error", error.to_owned());
        }
        let second = |name| {
            let time: jiff::Timestamp = parameter(path, name).parse().expect("RFC 3339");
            time.as_second().unsigned_abs()
        };
        let range = second("query.start_time_min")..=second("query.start_time_max");
        let is_asked = path.contains("operation_name=raft.alive&");
        let seconds =
            (1000..1000 + DAY).rev().step_by(5).filter(|at| is_asked && range.contains(at));
        let batch = |at: u64| {
            let start = (at * SECOND).to_string();
            let span =
                json!({ "traceId": format!("{at:x}"), "spanId": "1", "startTimeUnixNano": start });
            json!({ "scopeSpans": [{ "spans": [span] }] })
        };
        match seconds.take(depth as usize).map(batch).collect::<Vec<_>>() {
            batches if batches.is_empty() => ("404 Not Found", nothing.to_string()),
            batches => ok(&json!({ "result": { "resourceSpans": batches } })),
        }
    })
}

#[test]
fn a_day_of_alive_spans_is_fetched_from_jaeger_once_in_few_requests() {
    let server = jaeger_with_a_day(u64::MAX);
    let found = search(&Store::jaeger(&server.url), ELECTIONS, DAY).0.expect("answers");
    assert_eq!(count(found, "traceId"), (17_280, 17_280));
    let requests = server.requests();
    assert!(requests.len() <= 30, "{}", requests.len());
    assert!(!requests.concat().contains("heartbeat"));

    search(&Store::jaeger(&server.url), TraceKind::HeartbeatGaps, 60).0.expect("answers");
    assert!(server.requests().concat().contains("operation_name=raft%2Eheartbeat&"));
}

#[test]
fn a_jaeger_that_limits_the_search_depth_gets_smaller_pages() {
    let server = jaeger_with_a_day(100);
    let (found, waits) = search(&Store::jaeger(&server.url), ELECTIONS, 3600);
    assert_eq!((count(found.expect("answers"), "traceId"), waits), ((720, 720), vec![]));
}

#[test]
fn a_v3_that_fails_is_not_taken_for_absent_or_empty() {
    let server = serve(|_| ("403 Forbidden", "no\x1b[2J\n entry".to_owned()));
    let error = search(&Store::jaeger(&server.url), ELECTIONS, 60).0.expect_err("refused");
    assert!(error.ends_with(r"/api/v3/services: 403 Forbidden: no\u{1b}[2J entry"), "{error}");
    assert_eq!(server.requests().len(), 1);

    let server = serve(|_| ("404 Not Found", String::new()));
    let error = search(&Store::jaeger(&server.url), ELECTIONS, 60).0.expect_err("no Jaeger");
    assert!(error.contains("found no /api/v3/services"), "{error}");

    // Jaeger and Grafana answer an unknown path with their page.
    let server = serve(|_| ("200 OK", "<!DOCTYPE html><html></html>".to_owned()));
    let page = format!("{}/search", server.url);
    for store in [Store::jaeger(&page), Store::tempo(&page)] {
        let error = search(&store, ELECTIONS, 60).0.expect_err("a page");
        assert!(error.contains("web page") && error.contains("base address"), "{error}");
    }

    for (status, body, expected) in [
        ("404 Not Found", "no route", "404 Not Found: no route"),
        ("200 OK", r#"{"result":{}} {"error":{"message":"shard 3"}}"#, "partial response"),
        ("200 OK", r#"{"result":{"resourceSpans":["#, "unrecognized response"),
    ] {
        let server = serve(move |path| match path.starts_with("/api/v3/traces") {
            true => (status, body.to_owned()),
            false if path.contains("operations") => ok(&json!({ "operations": ["raft.vote"] })),
            false => ok(&json!({ "services": ["demo"] })),
        });
        let error = search(&Store::jaeger(&server.url), ELECTIONS, 60).0.expect_err(body);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_partial_response_is_an_error() {
    let server = serve(|path| match path.split('?').next() {
        Some("/api/v3/services") => ok(&json!({ "services": ["shop"] })),
        Some("/api/v3/operations") => ok(&json!({ "operations": [{ "name": "POST" }] })),
        Some("/api/traces") => ok(&json!({ "data": null, "errors": [{ "msg": "shard 3" }] })),
        _ => ("404 Not Found", String::new()),
    });
    let error = search(&Store::jaeger(&server.url), TraceKind::Agents, 60).0.expect_err("a part");
    assert!(error.contains("partial response") && error.contains("shard 3"), "{error}");

    for (status, trace, expected) in [
        ("200 OK", r#"{"status":"PARTIAL","message":"max size"}"#, "1: partial response: max size"),
        ("206 X", r#"{"trace":{"batches":[{}]}}"#, "1: partial response: 206"),
        ("200 OK", r#"{"trace":{},"metrics":{}}"#, "1: Tempo has no spans of this trace"),
        ("200 OK", "{}", "1: Tempo has no spans of this trace"),
        // The trace is complete, but the search for `raft.alive` lists it without spans.
        (
            "200 OK",
            r#"{"trace":{"batches":[{}]}}"#,
            "/api/search: partial response: no spans for trace",
        ),
    ] {
        let server = serve(move |path| match path.starts_with("/api/search") {
            true => ok(&json!({ "traces": [{ "traceID": "1" }] })),
            false => (status, trace.to_owned()),
        });
        let error = search(&Store::tempo(&server.url), ELECTIONS, 60).0.expect_err(trace);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_search_that_tempo_does_not_finish_is_repeated_in_parts_or_is_an_error() {
    let finishing = |seconds_max: u64| {
        let server = serve(move |path| {
            if !path.starts_with("/api/search") {
                return ok(&json!({ "trace": { "batches": [path] } }));
            }
            let (start, end) = (number(path, "start"), number(path, "end"));
            let done = u64::from(end - start <= seconds_max);
            let is_found = done == 1 && !path.contains("select(");
            let found = (start..=end).filter(|at| is_found && *at == 1030);
            let found: Value = found.map(|at| json!({ "traceID": at.to_string() })).collect();
            ok(&json!({ "traces": found, "metrics": { "completedJobs": done, "totalJobs": 1 } }))
        });
        search(&Store::tempo(&server.url), TraceKind::Agents, 60).0
    };
    assert_eq!(count(finishing(100).expect("answers"), "batches"), (1, 1));
    let error = finishing(0).expect_err("never finished");
    assert!(error.contains("partial response: Tempo completed 0 of 1 search jobs"), "{error}");
}

#[test]
fn only_the_backends_own_origin_gets_headers_and_credentials() {
    let other = serve(|_| ("401 Unauthorized", String::new()));
    let away = &*format!("307 X\r\nLocation: {}/login", other.url).leak();
    let server = serve(move |path| match path {
        "/moved" => (away, String::new()),
        path if path.starts_with("/loop") => ("302 X\r\nLocation: /loop", String::new()),
        _ => ("301 X\r\nLocation: /moved", String::new()),
    });
    let client = Client::new(&["X-Api-Key: k".to_owned()]).expect("a header");
    let ask = |url: &str| Store::tempo(url).trace(&client, 1).expect_err("no trace");
    let error = ask(&server.url.replace("//", "//me:pw@"));
    let expected = format!("(redirected to {}, which gets no --header", other.url);
    assert!(error.contains(&expected) && error.contains("401"), "{error}");
    // Counts the requests with the API key, and those with credentials.
    let secrets = |server: &Server| {
        ["\nx-api-key: k", "\nauthorization: "]
            .map(|it| server.requests().concat().matches(it).count())
    };
    assert_eq!((secrets(&server), secrets(&other), other.requests().len()), ([2, 2], [0, 0], 1));
    assert!(ask(&format!("{}/loop", server.url)).ends_with("more than 10 redirects"));
}

#[test]
fn an_error_does_not_repeat_the_secrets_that_were_sent() {
    let server = serve(|_| {
        ("401 Unauthorized", "bad: Basic bWU6c2VjcmV0, hunter2, hunter2x, c00kie, tenant 1".into())
    });
    let headers = ["X-Api-Key: hunter2", "Cookie: a=hunter2x; b=c00kie; c=1", "X-Scope-OrgID: 1"]
        .map(str::to_owned);
    let client = Client::new(&headers).expect("headers");

    let error = Store::tempo(&server.url.replace("//", "//me:secret@")).trace(&client, 1);

    assert!(error.expect_err("no trace").ends_with("bad: Basic ***, ***, ***, ***, tenant 1"));
}

#[test]
fn an_address_with_a_query_is_refused_without_showing_it() {
    let server = serve(|_| ("200 OK", "{}".into()));
    let client = Client::new(&[]).expect("no headers");

    let error = Store::tempo(&format!("{}/?token=hunter2", server.url)).trace(&client, 1);

    let error = error.expect_err("no trace");
    assert!(error.contains("base address") && !error.contains("hunter2"), "{error}");
    assert!(server.requests().is_empty());
}

/// A fake Tempo with one trace per `every` seconds, and limits on the range and size of a search.
fn tempo(every: u64, seconds_max: u64, limit_max: u64) -> Server {
    serve(move |path| {
        if let Some(id) = path.strip_prefix("/api/v2/traces/") {
            assert_eq!(id.find('?'), Some(32));
            return ok(&json!({ "trace": { "resourceSpans": [id] } }));
        }
        let [start, end, limit] = ["start", "end", "limit"].map(|name| number(path, name));
        if end - start > seconds_max {
            return ("400 Bad Request", "range specified by start and end exceeds it".to_owned());
        }
        if limit > limit_max {
            return ("400 Bad Request", format!("limit {limit} exceeds max limit {limit_max}"));
        }
        let is_asked = !path.contains("select(") && !path.contains("duration");
        let found = (start.max(1000)..=end).filter(|at| at % every == 0 && is_asked);
        let found = found.take(limit as usize).map(|at| json!({ "traceID": format!("{at:x}") }));
        ok(&json!({ "traces": found.collect::<Value>() }))
    })
}

#[test]
fn tempo_is_asked_within_its_limits_and_for_each_trace_once() {
    let server = tempo(DAY, 7 * DAY, u64::MAX);
    let found = search(&Store::tempo(&server.url), ELECTIONS, 8 * DAY).0.expect("answers");
    assert_eq!(count(found, "trace"), (8, 8));
    // 8 fetches, and 5 queries in 2 parts each. Two of the queries also search for earlier spans.
    assert_eq!(server.requests().len(), 8 + 2 * (2 + 1) + 3 * 2, "no search was refused");

    let server = tempo(1, 100, 20);
    let found = search(&Store::tempo(&server.url), ELECTIONS, 300).0.expect("answers");
    assert_eq!(count(found, "trace"), (301, 301));
}

#[test]
fn a_full_page_in_the_shortest_range_is_an_error() {
    let traces: Value = (0..1000).map(|id| json!({ "traceID": id.to_string() })).collect();
    let server = serve(move |_| ok(&json!({ "traces": traces })));
    let error = search(&Store::tempo(&server.url), ELECTIONS, 4).0.expect_err("always more");
    assert!(error.contains("more than 1000 traces start at this time"), "{error}");
}

#[test]
fn alive_spans_are_read_from_tempo_search_results() {
    let server = serve(|path| {
        let range = number(path, "start")..=number(path, "end");
        let seconds = (1000..1000 + DAY).step_by(5).filter(|at| range.contains(at));
        let trace = |at: u64| {
            let start = (at * SECOND).to_string();
            let attribute = json!({ "key": "raft.term", "value": { "intValue": "7" } });
            let span =
                json!({ "spanID": "2a", "startTimeUnixNano": start, "attributes": [attribute] });
            let sets = json!([{ "spans": [span] }]);
            json!({ "traceID": format!("{at:x}"), "startTimeUnixNano": start, "spanSets": sets })
        };
        let found = seconds.filter(|_| path.contains("name = \"raft.alive")).take(1000).map(trace);
        ok(&json!({ "traces": found.collect::<Value>() }))
    });
    let found = search(&Store::tempo(&server.url), ELECTIONS, DAY).0.expect("answers");
    let first = &all(&found[0], "spans")[0][0];
    assert_eq!(first["traceId"], format!("{:032x}", 1000));
    assert_eq!(first["spanId"], "000000000000002a");
    assert_eq!(first["attributes"][0]["value"]["intValue"], "7");
    assert_eq!(count(found, "traceId"), (17_280, 17_280));
    assert!(server.requests().len() <= 34, "{}", server.requests().len());
}

#[test]
fn the_names_in_queries_are_those_of_the_registry() {
    use hustings::internal::registry::SPANS;
    let named = |name: &'static str| SPANS.iter().filter(move |span| span.name == name);
    for name in tempo::FREQUENT_REPORTS.into_iter().chain([tempo::JOB_SPAN]) {
        assert_eq!(named(name).count(), 1, "{name}");
    }
    assert!(named(HEARTBEAT).any(|span| span.attributes.contains(&"raft.heartbeat.gap")));
}

#[test]
fn jaeger_is_searched_for_every_span_with_records() {
    let names = BTreeSet::from_iter(hustings::internal::registry::SPANS.iter().map(|it| it.name));
    let operations = json!({ "operations": names });
    let server = serve(move |path| match path.split('?').next() {
        Some("/api/v3/services") => ok(&json!({ "services": ["demo/a"] })),
        Some("/api/v3/operations") => ok(&operations),
        _ => ok(&json!({ "result": {} })),
    });
    search(&Store::jaeger(&server.url), ELECTIONS, 60).0.expect("answers");
    let requests = server.requests().concat().replace("%2E", ".").replace("%5F", "_");
    let is_left_out = |name: &&str| !requests.contains(&format!("operation_name={name}&"));
    let left_out: Vec<&str> = names.into_iter().filter(is_left_out).collect();
    assert_eq!(left_out, ["raft.detect", HEARTBEAT, "raft.heartbeat.request", "raft.links"]);
    assert_eq!(requests.matches("duration_min").count(), 1);
}

#[test]
fn a_busy_backend_is_retried_for_a_bounded_time() {
    let ask = |refusals: &[&'static str]| {
        let mut refusals = Vec::from(refusals).into_iter();
        let server = serve(move |_| (refusals.next().unwrap_or("200 OK"), "{}".to_owned()));
        let (found, waits) = search(&Store::tempo(&server.url), TraceKind::Agents, 60);
        (found.err().unwrap_or_default(), waits.iter().map(Duration::as_millis).collect::<Vec<_>>())
    };
    let past = "503 X\r\nRetry-After: Sun, 06 Nov 1994 08:49:37 GMT";
    // The waits are in ms: a backoff that doubles from 250, or `Retry-After` if that is longer.
    let passing = ask(&["429 X", "429 X\r\nRetry-After: 7", past, "500 X"]);
    assert_eq!(passing, (String::new(), vec![250, 7000, 1000, 2000]));

    let (error, waits) = ask(&["502 X"; 6]);
    assert!(error.ends_with("502 Bad Gateway (5 attempts): {}") && waits.len() == 4, "{error}");
    let (error, waits) = ask(&["429 X\r\nRetry-After: 40"; 2]);
    assert!(error.ends_with("try again in 40 s") && waits == [40_000], "{error}");
    let (error, waits) = ask(&["429 X\r\nRetry-After: Fri, 01 Jan 2100 00:00:00 GMT"]);
    assert!(error.contains("try again in") && waits.is_empty(), "{error}");
    let (error, waits) = ask(&["401 X"]);
    assert!(error.contains("401") && waits.is_empty(), "{error}");
}

#[test]
fn credentials_are_sent_and_never_printed() {
    let server = serve(|_| ("401 Unauthorized", String::new()));
    let host = server.url.trim_start_matches("http://");
    // Each is `me:s/c@t`.
    for given in ["http://me:s%2Fc%40t@", "http://me:s/c@t@", "me:s%2Fc@t@"] {
        for store in [Store::jaeger, Store::tempo].map(|new| new(&format!("{given}{host}/"))) {
            assert_eq!(store.url(), server.url);
            let error = search(&store, ELECTIONS, 60).0.expect_err("refused");
            assert!(!format!("{error} {store:?}").contains("me:"), "{error}");
            let request = server.requests().pop().expect("a request");
            assert!(request.contains("\nauthorization: Basic bWU6cy9jQHQ="), "{request}");
            assert!(!request.contains("me:"), "{request}");
        }
    }
    for plain in ["https://dev.example/@me/jaeger", "http://[::1]/a@b", "http://[::1]:80/a@b"] {
        assert_eq!(Store::jaeger(plain).url(), plain);
    }
}

#[test]
fn credentials_for_another_host_need_a_scheme() {
    for (address, has_headers) in [("me:s3cret@jaeger:1", false), ("jaeger:1", true)] {
        let error = Address::new(address).check_scheme(has_headers).expect_err("refused");
        assert!(error.starts_with("jaeger:1 has no scheme"), "{error}");
    }

    assert_eq!(Address::new("jaeger:1").check_scheme(false), Ok(()));
    for address in ["http://me:pw@jaeger", "https://jaeger", "me:pw@localhost:1", "[::1]:1"] {
        assert_eq!(Address::new(address).check_scheme(true), Ok(()), "{address}");
    }
}

#[test]
fn a_header_may_have_text_beyond_ascii() {
    let server = serve(|_| ("401 Unauthorized", String::new()));
    let client = Client::new(&["X-Scope-OrgID: büro".to_owned()]).expect("a header");

    Store::tempo(&server.url).trace(&client, 1).expect_err("no trace");

    assert!(server.requests().concat().contains("x-scope-orgid: büro"));
}

#[test]
fn a_malformed_header_is_not_echoed() {
    let error = Client::new(&["secret".to_owned()]).err().expect("no colon");
    assert!(!error.contains("secret"));
    assert!(Client::new(&["Authorization: Bearer secret".to_owned()]).is_ok());
}
