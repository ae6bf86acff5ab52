//! Every window of a recording gets the same answer from a file and from a backend.

use std::collections::BTreeSet;
use std::ops::Range;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use super::commands::ask;
use super::recording::{Span, export, list, load};
use super::{jaeger, tempo};

const SECOND: u64 = 1_000_000_000;
const HOUR: u64 = 3600 * SECOND;
/// In this recording, the clock of b is 2 s ahead, and only its elections show that.
const SKEWED: &str = "otlp.jsonl.gz";
/// All but the first are of earlier releases.
const RECORDINGS: [&str; 7] = [
    "incidents/work_fails.spans.gz",
    "incidents/cut_leader.spans.gz",
    SKEWED,
    "agents.jsonl.gz",
    "incidents/pause_follower.spans.gz",
    "incidents/crash_loop.spans.gz",
    "incidents/power_loss.spans.gz",
];
/// The lengths of idle time that a seed can insert into its recording, in nanoseconds.
const PAUSES: [u64; 5] = [21 * 24 * HOUR, 0, 90 * SECOND, 20 * HOUR, 500 * SECOND];
/// How many seeds run at a time.
const THREADS: usize = 4;

#[test]
fn a_window_reads_the_same_from_a_file_jaeger_and_tempo() {
    compare_in_parallel(1..2);
}

mod long {
    #[test]
    #[ignore = "takes minutes"]
    fn a_window_reads_the_same_for_many_seeds() {
        super::compare_in_parallel(0..147);
    }
}

fn compare_in_parallel(seeds: Range<u64>) {
    let runtime = &tokio::runtime::Runtime::new().expect("a runtime");
    std::thread::scope(|scope| {
        for first in 0..THREADS {
            let seeds = seeds.clone().skip(first).step_by(THREADS);
            scope.spawn(move || runtime.block_on(compare_seeds(seeds)));
        }
    });
}

async fn compare_seeds(seeds: impl Iterator<Item = u64>) {
    for seed in seeds {
        let random = &mut StdRng::seed_from_u64(seed);
        let recording = RECORDINGS[seed as usize % RECORDINGS.len()];
        let mut spans = load(recording);
        // A backend is searched for clock skew only a minute beyond the window. A pause could move
        // all evidence of the skew further away.
        let length = if recording == SKEWED { 0 } else { PAUSES[seed as usize % PAUSES.len()] };
        let resumed = insert_pause(&mut spans, length, random);
        if random.random() {
            share_service(&mut spans);
        }

        let limits = jaeger::Limits { depth: 20, is_cassandra: random.random() };
        let jaeger = format!("http://me:secret@{}", jaeger::serve(spans.clone(), limits).await);
        let tempo = tempo::Stub::of(&spans, 2 * peak_traces(&spans) + 1).listen().await;
        let backends =
            [&["--jaeger", &jaeger][..], &[&["--tempo", &tempo][..], &tempo::TENANT].concat()];
        let file = write(&spans);

        // The first window begins within all spans that the pause has made long.
        for since in [Some(resumed), None] {
            let window = window(&spans, since, random);
            let cluster = spans.iter().find_map(|span| span.attribute("raft.cluster.id")?.as_str());
            let mut flags = flags(window);
            flags.extend(cluster.filter(|_| random.random()).map(|it| format!("--cluster={it}")));
            assert_same_answers(&file, &backends, &flags, &format!("seed {seed}")).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_election_next_to_the_window_corrects_the_clocks_of_a_backend() {
    let spans = load(SKEWED);

    let limits = jaeger::Limits { depth: 1000, is_cassandra: false };
    let jaeger = format!("http://me:secret@{}", jaeger::serve(spans.clone(), limits).await);
    let file = write(&spans);

    // By its own clock, b stopped in this window. By the others', it had stopped 2 s before.
    let end = spans.iter().map(|span| span.end).max().expect("spans");

    let window = flags([end - SECOND / 10, end]);
    for source in [&["--jaeger", &jaeger][..], &[file.path().to_str().expect("UTF-8")]] {
        let (status, out, err) = ask(&[&["terms", &window[0], &window[1]], source].concat()).await;
        assert_eq!(status, 2, "{source:?}: {out}{err}");
        assert!(err.contains("clocks are corrected: widen --since"), "{source:?}: {err}");
    }
}

/// Each backend returns its traces in an order of its own.
#[tokio::test]
async fn corrected_times_do_not_depend_on_the_order_of_the_spans() {
    let mut spans = load(SKEWED);
    let mut answers = BTreeSet::new();
    for seed in 0..12 {
        spans.shuffle(&mut StdRng::seed_from_u64(seed));
        let file = write(&spans);
        let (status, out, err) = ask(&["merge", file.path().to_str().expect("UTF-8")]).await;
        assert_eq!(status, 0, "{err}");
        answers.insert(out);
    }
    assert_eq!(answers.len(), 1, "{answers:#?}");
}

/// A backend selects spans by their start, and this leadership's span starts before the window.
#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_a_leadership_of_weeks_is_found() {
    let (spans, [_, end]) = long_leadership();

    let limits = jaeger::Limits { depth: 1000, is_cassandra: false };
    let jaeger = format!("http://me:secret@{}", jaeger::serve(spans.clone(), limits).await);
    let tempo = tempo::Stub::of(&spans, 1000).listen().await;

    let window = flags([end - 2 * SECOND, end + 60 * SECOND]);
    for backend in [["--jaeger", &jaeger], ["--tempo", &tempo]] {
        let arguments = [&["merge", &window[0], &window[1]][..], &backend, &tempo::TENANT].concat();
        let (status, out, err) = ask(&arguments).await;
        assert!(status == 0 && out.contains("lease lapsed"), "{backend:?}: {out}{err}");
    }
}

mod real {
    use super::super::recording::spans_of;
    use super::*;
    use crate::support::backends::servers;
    use crate::support::waiting::poll;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs jaeger"]
    async fn jaeger_selects_like_its_stub_and_reads_a_cut_leadership_like_the_file() {
        let (spans, [start, end]) = long_leadership();
        let (_jaeger, real, [_, otlp]) = servers::jaeger();
        let post = || ureq::post(format!("{otlp}/v1/traces")).content_type("application/json");
        poll("Jaeger to take spans", || post().send(export(&spans)).ok());
        let stored = |service: &&str| search(&real, service, "", [1, end + HOUR], 1000);
        let services: BTreeSet<&str> = spans.iter().map(|span| span.service.as_str()).collect();
        let count = || services.iter().flat_map(stored).collect::<BTreeSet<_>>().len();
        poll("Jaeger to store all spans", || (count() == spans.len()).then_some(()));

        let limits = jaeger::Limits { depth: 1000, is_cassandra: false };
        let stub = format!("me:secret@{}", jaeger::serve(spans.clone(), limits).await);
        let random = &mut StdRng::seed_from_u64(0);
        for _ in 0..100 {
            let Span { service, name, .. } = spans.choose(random).expect("spans");
            let operation = format!("&query.operation_name={name}&query.operationName={name}");
            let filters = [&operation, "&query.duration_min=1s&query.durationMin=1s", ""];
            let (filter, window) = (filters.choose(random).unwrap(), window(&spans, None, random));
            let found = |depth| [&real, &stub].map(|at| search(at, service, filter, window, depth));
            let [of_real, of_stub] = found(1000);
            assert_eq!(of_real, of_stub, "{service} {filter} {window:?}");
            // Which traces a full page has is up to the store.
            let traces = |spans: BTreeSet<(String, _)>| {
                BTreeSet::from_iter(spans.into_iter().map(|it| it.0))
            };
            let [of_real, of_stub] = found(3).map(|spans| traces(spans).len());
            assert_eq!(of_real, of_stub, "{service} {filter} {window:?}");
        }

        let file = write(&spans);
        let (before, after) = (end - 2 * SECOND, end + 60 * SECOND);
        for window in [[before, after], [start - 60 * SECOND, before], [start + SECOND, end]] {
            assert_same_answers(&file, &[&["--jaeger", &real]], &flags(window), "Jaeger").await;
        }
    }

    /// The ids of the trace and the span, of each span that a search returns.
    fn search(
        address: &str,
        service: &str,
        filter: &str,
        window: [u64; 2],
        depth: usize,
    ) -> BTreeSet<(String, String)> {
        let [from, until] = window.map(time);
        let url = format!(
            "http://{address}/api/v3/traces?query.service_name={service}{filter}\
             &query.start_time_min={from}&query.start_time_max={until}\
             &query.search_depth={depth}&query.num_traces={depth}&query.raw_traces=true\
             &query.serviceName={service}&query.startTimeMin={from}&query.startTimeMax={until}\
             &query.searchDepth={depth}&query.rawTraces=true"
        );
        let body = match ureq::get(url).call() {
            Err(ureq::Error::StatusCode(404)) => return BTreeSet::new(),
            answer => answer.expect("an answer").into_body().read_to_string().expect("text"),
        };
        spans_of(&body)
            .into_iter()
            .map(|span| (span.trace, span.json["spanId"].to_string()))
            .collect()
    }
}

async fn assert_same_answers(
    file: &tempfile::NamedTempFile,
    backends: &[&[&str]],
    flags: &[String],
    case: &str,
) {
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let compare = async |command: &str| {
        let answer =
            async |source: &[&str]| ask(&[&[command, "--json"][..], source, &flags].concat()).await;
        let file = [file.path().to_str().expect("UTF-8")];
        let (status, out, _) = answer(&file[..]).await;
        for backend in backends {
            let found = answer(backend).await;
            let case = format!("{case}: {command} {backend:?} {flags:?}: {}", found.2);
            assert_eq!(found.0, status, "{case}");
            assert_eq!(without_sources(&found.1), without_sources(&out), "{case}");
        }
    };
    tokio::join!(compare("why"), compare("terms"), compare("stats"));
}

/// Parses the answers, and cuts each suggested command after `hustings why --at TIME`: the rest
/// names the file or the backend.
fn without_sources(output: &str) -> Vec<Value> {
    let answers = serde_json::Deserializer::from_str(output).into_iter();
    let mut answers: Vec<Value> = answers.map(|answer| answer.expect("JSON")).collect();

    let lists = answers.iter_mut().filter_map(|answer| answer.get_mut("incidents")?.as_array_mut());
    for command in lists.flatten().filter_map(|incident| incident.get_mut("command")) {
        let words = command.as_str().expect("text").split(' ');
        *command = words.take(4).collect();
    }
    answers
}

/// A recording whose first leadership lasts three weeks, with its start and its end.
fn long_leadership() -> (Vec<Span>, [u64; 2]) {
    let mut spans = load("incidents/cut_leader.spans.gz");
    let leadership = spans.iter().find(|span| span.name == "raft.leadership.lease_lapsed");
    let Span { start, end, .. } = *leadership.expect("a leadership");
    shift(&mut spans, end - 3 * SECOND, PAUSES[0]);
    (spans, [start - PAUSES[0], end])
}

/// Inserts `length` nanoseconds at a random moment, and returns the end of that pause. A pause of a
/// day or more falls only within backdated spans, because no other stays open that long.
fn insert_pause(spans: &mut [Span], length: u64, random: &mut StdRng) -> u64 {
    let is_possible = |at: &u64| {
        let is_open = |span: &Span| (span.start..span.end).contains(at) && !is_backdated(span);
        length < 24 * HOUR || !spans.iter().any(is_open)
    };
    let moments: Vec<u64> = times(spans).into_iter().filter(is_possible).collect();
    let at = *moments.choose(random).expect("a moment");
    shift(spans, at, length);
    at
}

/// Moves everything up to `at` into the past, because Tempo shows no future. As in a member, a span
/// is backdated by at most an hour.
fn shift(spans: &mut [Span], at: u64, by: u64) {
    let shift = |time: &mut Value| {
        let nanos: u64 = time.as_str().and_then(|text| text.parse().ok()).expect("a time");
        *time = json!((if nanos > at { nanos } else { nanos - by }).to_string());
    };
    for span in spans {
        let mut json = span.json.take();
        shift(&mut json["startTimeUnixNano"]);
        shift(&mut json["endTimeUnixNano"]);
        let events = json.get_mut("events").and_then(Value::as_array_mut).into_iter().flatten();
        events.for_each(|event| shift(&mut event["timeUnixNano"]));
        *span = Span::new(&span.service, json);
        if is_backdated(span) {
            span.start = span.start.max(span.end - HOUR);
            span.json["startTimeUnixNano"] = json!(span.start.to_string());
        }
    }
}

/// Whether a member creates this span only at its end, with a start in the past.
fn is_backdated(span: &Span) -> bool {
    span.name.starts_with("raft.leadership") || span.name.starts_with("raft.leaderless")
}

/// Puts all members into one service with an application, as with `OTEL_SERVICE_NAME`.
fn share_service(spans: &mut Vec<Span>) {
    let time = spans[0].start.to_string();
    let request = json!({
        "traceId": format!("{:032}", 1), "spanId": format!("{:016}", 1), "name": "GET /",
        "startTimeUnixNano": time, "endTimeUnixNano": time,
    });
    spans.push(Span::new("", request));
    spans.iter_mut().for_each(|span| "planner".clone_into(&mut span.service));
}

/// Returns a random `[since, until]`. Each random end is at a recorded time, 1 ns from one, or up
/// to a second away.
fn window(spans: &[Span], since: Option<u64>, random: &mut StdRng) -> [u64; 2] {
    let times = times(spans);
    let mut after = |earliest: u64| {
        let later = &times[times.partition_point(|time| *time < earliest)..];
        let offsets = [-1, 0, 0, 1, random.random_range(-1_000_000_000..1_000_000_000)];
        let time = *later.choose(random).unwrap_or(&earliest);
        time.saturating_add_signed(*offsets.choose(random).expect("offsets")).max(earliest)
    };
    let since = since.unwrap_or_else(|| after(1));
    [since, after(since + 1)]
}

/// The most traces with a span that starts within two seconds. Tempo cannot be asked for less time.
fn peak_traces(spans: &[Span]) -> usize {
    let traces = |first: &Span| {
        let near =
            spans.iter().filter(|it| (first.start..=first.start + 2 * SECOND).contains(&it.start));
        near.map(|span| &span.trace).collect::<BTreeSet<_>>().len()
    };
    spans.iter().map(traces).max().unwrap_or_default()
}

/// When a span starts or ends, or has an event.
fn times(spans: &[Span]) -> Vec<u64> {
    let events = spans.iter().flat_map(|span| list(&span.json["events"]));
    let events = events.filter_map(|event| event["timeUnixNano"].as_str()?.parse().ok());
    let ends = spans.iter().flat_map(|span| [span.start, span.end]);
    Vec::from_iter(ends.chain(events).collect::<BTreeSet<u64>>())
}

fn flags([since, until]: [u64; 2]) -> Vec<String> {
    vec![format!("--since={}", time(since)), format!("--until={}", time(until))]
}

fn time(nanos: u64) -> jiff::Timestamp {
    jiff::Timestamp::UNIX_EPOCH + std::time::Duration::from_nanos(nanos)
}

fn write(spans: &[Span]) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, export(spans)).expect("it is written");
    file
}
