//! Reading exported events back from each supported format.
//!
//! The samples record one run of three members, with b's wall clock 2 s ahead: c was elected and
//! killed, a succeeded it, c restarted, and a handed over to b. They consist of the journals, and
//! of the spans from the collector's file, Jaeger's API and Tempo's API.

use std::collections::BTreeMap;
use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use hustings_trace::{Ballot, Checker, Fact, Flaw, LogId, Reader, Record};
use serde_json::{Value, json};

use crate::support::samples::{JOURNALS, SPANS, plain, read};

/// Reads a text.
fn read_text(text: &[u8]) -> (Vec<Record>, Vec<Flaw>) {
    let (mut records, mut flaws) = (Vec::new(), Vec::new());
    Reader::new().read("text", text, &mut |read| match read {
        Ok(record) => records.push(record),
        Err(flaw) => flaws.push(flaw),
    });
    (records, flaws)
}

/// Returns the leader of each term.
fn leaders(records: &[Record]) -> BTreeMap<u64, String> {
    let elected = records.iter().filter(|record| matches!(record.fact, Fact::Elected { .. }));
    elected.map(|record| (record.term.expect("a term"), record.who.to_string())).collect()
}

/// Returns the term, voter, candidate and last log entry of each granted vote.
fn votes(records: &[Record]) -> Vec<(u64, String, String, Option<LogId>)> {
    let vote = |record: &Record| match &record.fact {
        Fact::VoteCast { ballot: Ballot::Vote, candidate, term, granted: true, last, .. } => {
            Some((*term, record.who.to_string(), candidate.to_string(), *last))
        }
        _ => None,
    };
    let mut votes: Vec<_> = records.iter().filter_map(vote).collect();
    votes.sort();
    votes
}

#[test]
fn each_format_gives_the_same_elections() {
    let (journals, flaws) = read(JOURNALS);
    assert_eq!(flaws, []);
    let expected = [(1, "c#1"), (2, "a#1"), (3, "b#1")].map(|(term, who)| (term, who.to_owned()));
    assert_eq!(leaders(&journals), BTreeMap::from(expected));
    assert_eq!(votes(&journals).len(), 4);
    for format in SPANS {
        let (spans, flaws) = read(&[format]);
        assert_eq!(flaws, [], "{format}");
        assert_eq!(leaders(&spans), leaders(&journals), "{format}");
        assert_eq!(votes(&spans), votes(&journals), "{format}");
    }
}

/// Normalizes records for comparison across formats, ignoring source location, order and fractions
/// of a millisecond.
fn essence(records: &[Record]) -> Vec<String> {
    let text = |record: &Record| {
        let wall = record.wall.expect("a time") / 1_000_000;
        let Record { who, sequence, term, fact, .. } = record;
        let fact = match fact {
            // Omit durations, because Jaeger's timestamps have only microsecond precision.
            Fact::VoteCast { candidate, granted, .. } => format!("{candidate} {granted}"),
            Fact::PersistEnded { write, .. } => format!("write {write}"),
            other => format!("{other:?}"),
        };
        format!("{wall} {who} {sequence:?} {term:?} {fact}")
    };
    let mut all: Vec<String> = records.iter().map(text).collect();
    all.sort();
    all
}

#[test]
fn backend_exports_give_the_same_records_as_otlp() {
    let (expected, _) = read(&["otlp.jsonl.gz"]);
    assert!(expected.len() > 200);
    for format in SPANS {
        let (records, _) = read(&[format]);
        assert_eq!(records.len(), expected.len(), "{format}");
        let differ =
            essence(&records).iter().zip(&essence(&expected)).filter(|(a, b)| a != b).count();
        // A time near the edge of a millisecond may be rounded to the other side.
        assert!(differ <= 4, "{format}: {differ} records differ");
    }
}

#[test]
fn journal_events_take_their_wall_clock_from_the_run_line() {
    let (records, _) = read(JOURNALS);
    let untimed = records.iter().filter(|record| record.wall.is_none()).count();
    assert_eq!(untimed, 0);
    // Without the journal's run header, a record has monotonic time but no wall-clock time.
    let text = plain("a.journal.gz");
    let rest = text.split_once('\n').expect("more lines").1;
    let (records, flaws) = read_text(rest.lines().next().expect("a line").as_bytes());
    assert_eq!((records.len(), flaws.len()), (1, 1));
    assert!(records[0].wall.is_none() && records[0].local.is_some());
}

#[test]
fn a_journal_line_may_have_escapes_and_must_be_valid_json() {
    let line = plain("a.journal.gz").lines().nth(1).expect("a line").to_owned();
    let odd = [
        plain("a.journal.gz").lines().next().expect("its run").to_owned(),
        line.replace("\"a\"", "\"\\u0061\""),
        line.replace("\"sequence\":1,", "\"sequence\":01,"),
        line.replace("\"sequence\":1,", "\"sequence\":1.5,"),
        line.replace("}}}", "}]}}"),
        line.replace("}}}", "}}"),
    ];
    let (records, flaws) = read_text(odd.join("\n").as_bytes());
    assert_eq!((records.len(), flaws.len()), (1, 4), "{flaws:?}");
    assert_eq!(records[0].who.node, "a");
}

#[test]
fn pretty_printed_json_reads_like_compact_json() {
    for format in ["jaeger.json.gz", "jaeger-v3.json.gz"] {
        let value: serde_json::Value = serde_json::from_str(&plain(format)).expect("JSON");
        let pretty = serde_json::to_string_pretty(&value).expect("JSON");
        let (records, flaws) = read_text(pretty.as_bytes());
        assert_eq!(flaws, []);
        assert_eq!(records.len(), read(&[format]).0.len());
        // One after another, as `jq . *.json` writes them.
        let (twice, flaws) = read_text(format!("{pretty}\n{pretty}\n").as_bytes());
        assert_eq!((twice.len(), flaws.len()), (2 * records.len(), 0));
    }
}

#[test]
fn one_compressed_file_may_mix_formats() {
    let mut zipped = GzEncoder::new(Vec::new(), Compression::fast());
    for file in ["b.journal.gz", "otlp.jsonl.gz", "tempo-v1.jsonl.gz"] {
        zipped.write_all(plain(file).as_bytes()).expect("memory");
    }
    let (records, flaws) = read_text(&zipped.finish().expect("memory"));
    assert_eq!(flaws, []);
    let apart =
        ["b.journal.gz", "otlp.jsonl.gz", "tempo-v1.jsonl.gz"].map(|file| read(&[file]).0.len());
    assert_eq!(records.len(), apart.iter().sum::<usize>());
}

#[test]
fn a_broken_line_is_named_and_the_others_are_read() {
    let journal = plain("a.journal.gz");
    let lines: Vec<&str> = journal.lines().collect();
    let broken = [
        lines[0],
        &lines[1][..lines[1].len() / 2],
        lines[2],
        "{\"v\":9,\"event\":{}}",
        "not JSON",
        "{\"level\":\"info\"}",
        "",
        lines[3],
    ];
    let (records, flaws) = read_text(broken.join("\n").as_bytes());
    assert_eq!(records.len(), 2);
    let told: Vec<String> = flaws.iter().map(ToString::to_string).collect();
    assert_eq!(flaws.iter().map(|flaw| flaw.line).collect::<Vec<_>>(), [2, 4, 5], "{told:?}");
    assert!(flaws[0].torn && told[0].starts_with("text:2: is truncated"), "{told:?}");
    assert!(told[1].contains("version 9") && told[2].ends_with("1 more up to line 6"), "{told:?}");
}

#[test]
fn a_file_that_is_missing_is_named() {
    let mut told = Vec::new();
    Reader::new()
        .read_file("nowhere.journal", &mut |read| told.push(read.expect_err("nothing there")));
    assert!(told[0].to_string().starts_with("nowhere.journal: cannot be opened"), "{told:?}");
}

/// Lines that are too deeply nested or too long are rejected, and later lines are still read.
#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn depth_and_length_are_bounded() {
    let deep = "[".repeat(100_000);
    let good = plain("a.journal.gz");
    let good = good.lines().take(2).collect::<Vec<_>>().join("\n");
    // This line exceeds the reader's length limit, and contains no span.
    let long = format!("{{\"data\":[\"{}\"]}}", "x".repeat(40 << 20));
    let (records, flaws) = read_text(format!("{{\"data\":{deep}\n{long}\n{good}\n").as_bytes());
    assert_eq!(records.len(), 1, "the last line is read");
    let told: Vec<String> = flaws.iter().map(ToString::to_string).collect();
    assert!(
        told[0].contains("recursion limit") && told[1].contains("without a complete span"),
        "{told:?}"
    );
}

/// A line of the collector with thousands of spans is read span by span.
#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn a_line_longer_than_the_buffer_is_read_span_by_span() {
    let line = plain("jaeger.json.gz");
    let traces = line
        .trim()
        .strip_prefix("{\"data\":[")
        .and_then(|rest| rest.split_once("],\"total\""))
        .expect("traces")
        .0;
    let copies = 9 * 1024 * 1024 / traces.len() + 1;
    let long = format!("{{\"data\":[{}]}}\n", vec![traces; copies].join(","));
    let (records, flaws) = read_text(format!("{long}{line}").as_bytes());
    assert_eq!(flaws, []);
    assert_eq!(records.len(), read(&["jaeger.json.gz"]).0.len() * (copies + 1));
}

/// The sample has every kind of event in the version 1 format, and the largest numeric values.
#[test]
fn a_journal_of_the_first_version_is_read() {
    let text = include_str!("../../../../tests/storage/journal/version_1.jsonl");
    let mut checker = Checker::new();
    let (records, flaws) = read_text(text.as_bytes());
    assert_eq!(flaws, []);
    assert!(records.len() > 50, "{}", records.len());
    records.iter().for_each(|record| checker.add(record));
    assert_eq!(checker.finish().len(), 1);
    let has = |wanted: fn(&Fact) -> bool| records.iter().any(|record| wanted(&record.fact));
    assert!(has(
        |fact| matches!(fact, Fact::WillingnessChanged { willingness, .. } if *willingness == "unfit")
    ));
    assert!(has(|fact| matches!(fact, Fact::RoundStarted { ballot: Ballot::PreVote, .. })));
    assert!(has(|fact| matches!(
        fact,
        Fact::VoteCast { .. } | Fact::Acknowledged { accepted: false, .. }
    )));
}

/// The undamaged part of the input is still read and checked.
#[test]
fn damaged_input_causes_no_panic() {
    for file in ["b.journal.gz", "jaeger-v3.json.gz"] {
        let text = plain(file).into_bytes();
        let mut state = 1_u64;
        let mut draw = |below: usize| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) as usize % below
        };
        for _ in 0..60 {
            let mut damaged = text.clone();
            for _ in 0..20 {
                let at = draw(damaged.len());
                damaged[at] = b"0123456789\"{}[],:-e\n"[draw(20)];
            }
            let (records, _) = read_text(&damaged);
            let mut checker = Checker::new();
            records.iter().for_each(|record| checker.add(record));
            assert!(checker.finish().len() < 20);
        }
    }
}

/// The kind tells an acknowledgement that was sent from one that was received.
#[test]
fn collected_spans_keep_their_kind_and_status() {
    use opentelemetry::trace::{Span, SpanKind, Status, Tracer, TracerProvider};
    use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider};

    let exporter = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build();
    let tracer = provider.tracer("test");
    tracer.span_builder("one").with_kind(SpanKind::Server).start(&tracer).end();
    tracer
        .span_builder("two")
        .with_kind(SpanKind::Client)
        .start(&tracer)
        .set_status(Status::error("no"));
    let text = hustings_trace::to_json(&exporter.get_finished_spans().expect("spans"));
    let export: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    let spans = &export["resourceSpans"][0]["scopeSpans"][0]["spans"];
    assert_eq!([&spans[0]["kind"], &spans[1]["kind"], &spans[1]["status"]["code"]], [2, 3, 2]);
}

/// Returns a span in OTLP's format and in Jaeger's for each place of a trace id, or of a span id.
fn spans_with_id(id: &Value, place: &str) -> [Value; 2] {
    let at = |name: &str, valid: &str| if name == place { id.clone() } else { valid.into() };
    let (trace, span, parent) =
        (at("trace id", "a1"), at("span id", "b1"), at("parent span id", "c1"));
    let (linked_trace, linked_span) = (at("linked trace id", "a2"), at("linked span id", "b2"));
    [
        json!({
            "name": "chat", "startTimeUnixNano": "1", "endTimeUnixNano": "2",
            "traceId": trace, "spanId": span, "parentSpanId": parent,
            "links": [{ "traceId": linked_trace, "spanId": linked_span }],
        }),
        json!({
            "operationName": "chat", "startTime": 1, "duration": 1, "traceID": trace, "spanID": span,
            "references": [
                { "refType": "CHILD_OF", "traceID": "a1", "spanID": parent },
                { "refType": "FOLLOWS_FROM", "traceID": linked_trace, "spanID": linked_span },
            ],
        }),
    ]
}

fn flaws_of_spans(spans: &[Value]) -> Vec<String> {
    let (_, flaws) = read_text(json!({ "spans": spans }).to_string().as_bytes());
    flaws.into_iter().map(|flaw| flaw.reason).collect()
}

const TRACE_ID_PLACES: [&str; 2] = ["trace id", "linked trace id"];
const SPAN_ID_PLACES: [&str; 3] = ["span id", "parent span id", "linked span id"];

#[test]
fn an_invalid_id_is_a_flaw_wherever_it_stands() {
    let too_long = |digits| json!("b".repeat(digits));
    let never_valid =
        [too_long(33), json!("xyz"), json!("+1"), json!("0x1f"), json!("AQID"), json!(1.5)];
    let no_span_ids = [too_long(17), too_long(32), json!("AQIDBAUGBwgJCgsMDQ4PEA==")];
    let absent = [json!(""), Value::Null, json!("0".repeat(16)), json!("AAAAAAAAAAA=")];

    for place in TRACE_ID_PLACES.into_iter().chain(SPAN_ID_PLACES) {
        let mut ids = never_valid.to_vec();
        ids.extend(no_span_ids.iter().filter(|_| SPAN_ID_PLACES.contains(&place)).cloned());
        ids.extend(absent.iter().filter(|_| ["trace id", "span id"].contains(&place)).cloned());

        for span in ids.iter().flat_map(|id| spans_with_id(id, place)) {
            let flaws = flaws_of_spans(&[span.clone(), span.clone()]);
            let [flaw] = &flaws[..] else { panic!("{span}: {flaws:?}") };
            assert!(flaw.starts_with(&format!("has an invalid {place}: ")), "{span}: {flaw}");
            assert!(flaw.contains("(2 here)"), "{flaw}");
        }
    }
}

#[test]
fn the_ids_that_backends_write_are_valid() {
    let of_64_bits = ["00f067aa0ba902b7", "F067AA0BA902B7", "+/8CAwQFBgc=", "-_8CAwQFBgc"];
    let of_128_bits = [
        "4bf92f3577b34da6a3ce929d0e0e4736",
        "bf92f3577b34da6a3ce929d0e0e4736",
        "AQIDBAUGBwgJCgsMDQ4PEA==",
    ];
    let of_no_span =
        [json!(""), Value::Null, json!("0"), json!("0".repeat(16)), json!("AAAAAAAAAAA=")];

    let mut spans = Vec::new();
    for place in TRACE_ID_PLACES.into_iter().chain(SPAN_ID_PLACES) {
        let long = of_128_bits.iter().filter(|_| TRACE_ID_PLACES.contains(&place));
        spans.extend(of_64_bits.iter().chain(long).flat_map(|id| spans_with_id(&json!(id), place)));
    }

    // A root has no parent, and SDKs keep a link to an untraced span.
    for place in ["parent span id", "linked trace id", "linked span id"] {
        spans.extend(of_no_span.iter().flat_map(|id| spans_with_id(id, place)));
    }

    assert_eq!(flaws_of_spans(&spans), [""; 0]);
}

#[test]
fn an_invalid_trace_id_in_a_journal_is_a_flaw_and_its_event_is_kept() {
    const KEY: &str = r#""election":""#;
    let journal = plain("a.journal.gz");
    let (before, rest) = journal.split_once(KEY).expect("a change of leader");
    let (_, after) = rest.split_once('"').expect("the end of the context");
    let read_with = |context: &str| {
        let (records, flaws) = read_text(format!("{before}{KEY}{context}\"{after}").as_bytes());
        let traced = records
            .iter()
            .filter(|it| matches!(it.fact, Fact::LeaderKnown { trace_id: Some(_), .. }));
        (records.len(), traced.count(), flaws.len())
    };
    let context = |trace: &str, flags: &str| format!("00-{trace}-00f067aa0ba902b7-{flags}");

    let (records, traced, flaws) = read_with("");
    assert_eq!(flaws, 0);
    assert_eq!(read_with(&context(&"a".repeat(32), "01")), (records, traced + 1, 0));
    assert_eq!(read_with(&context(&"a".repeat(32), "00")), (records, traced, 0));
    for trace in ["a".repeat(31), "a".repeat(33), "0".repeat(32), "z".repeat(32)] {
        assert_eq!(read_with(&context(&trace, "01")), (records, traced, 1), "{trace}");
    }
}
