//! Files and flags as users bring them: containers, encodings, other formats, and slices of time.

use std::fs;
use std::io::Write;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use hustings_trace::internal::explain::Moment;
use opentelemetry_proto::tonic::trace::v1::span::Link;
use opentelemetry_proto::tonic::trace::v1::{Span, TracesData};
use prost::Message;
use ruzstd::encoding::{CompressionLevel, compress_to_vec};

use super::commands::run;
use crate::support::samples::{self, JOURNALS, plain};

/// The exit code, standard output and standard error.
type Answer = (i32, String, String);

/// Runs a command on files with these names and contents. The folder's name is taken out of the answer.
pub(super) fn run_on(command: &[&str], files: &[(&str, &[u8])]) -> Answer {
    let folder = tempfile::tempdir().expect("a folder");
    let mut paths = Vec::new();
    for (name, bytes) in files {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
        fs::write(path, bytes).expect("a file");
        let top = Path::new(name).iter().next().expect("a name");
        paths.push(folder.path().join(top).display().to_string());
    }
    paths.dedup();
    let paths: Vec<&str> = paths.iter().map(String::as_str).collect();
    let (status, out, err) = run(&[command, &paths].concat());
    let folder = format!("{}{}", folder.path().display(), std::path::MAIN_SEPARATOR);
    (status, out.replace(&folder, ""), err.replace(&folder, ""))
}

pub(super) fn journals() -> String {
    JOURNALS.iter().copied().map(plain).collect()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packed = GzEncoder::new(Vec::new(), Compression::default());
    packed.write_all(bytes).expect("memory");
    packed.finish().expect("memory")
}

fn zstd(bytes: &[u8]) -> Vec<u8> {
    compress_to_vec(bytes, CompressionLevel::Fastest)
}

/// Prefixes each message with its length, as the collector's file exporter does.
fn framed(messages: impl Iterator<Item = Vec<u8>>) -> Vec<u8> {
    let frame = |message: Vec<u8>| [(message.len() as u32).to_be_bytes().to_vec(), message];
    messages.flat_map(frame).flatten().collect()
}

pub(super) fn tar(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, bytes) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        archive.append_data(&mut header, name, *bytes).expect("memory");
    }
    archive.into_inner().expect("memory")
}

fn protobuf(line: &str) -> Vec<u8> {
    serde_json::from_str::<TracesData>(line).expect("OTLP").encode_to_vec()
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn every_container_and_encoding_gives_the_same_events() {
    let text = plain("otlp.jsonl.gz");
    // Sort the lines: simultaneous events keep their input order, which differs for protobuf.
    let merged = |bytes: &[u8]| {
        let (status, out, err) = run_on(&["merge", "--strict"], &[("file", bytes)]);
        let mut events: Vec<&str> = out.lines().collect();
        events.sort_unstable();
        (status, events.join("\n"), err)
    };
    let expected = merged(text.as_bytes());
    assert!(expected.0 == 0 && expected.1.lines().count() > 100, "{expected:?}");

    let utf16 = |bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect()
    };
    let messages = || text.lines().map(protobuf);
    let forms = [
        ("UTF-8 of Windows", format!("\u{feff}{}", text.replace('\n', "\r\n")).into()),
        ("UTF-16 LE", utf16(u16::to_le_bytes)),
        ("UTF-16 BE", utf16(u16::to_be_bytes)),
        ("zstd", zstd(text.as_bytes())),
        ("framed zstd", framed(text.lines().map(|line| zstd(line.as_bytes())))),
        ("protobuf", messages().flatten().collect()),
        ("framed protobuf", framed(messages())),
        ("framed zstd of protobuf", framed(messages().map(|message| zstd(&message)))),
        ("tar", tar(&[("spans.jsonl", text.as_bytes())])),
        ("tar of gzip", tar(&[("spans.jsonl.gz", &gzip(text.as_bytes()))])),
    ];

    for (form, bytes) in forms {
        assert_eq!(merged(&bytes), expected, "{form}");
        assert_eq!(merged(&gzip(&bytes)), expected, "gzip of {form}");
    }
}

#[test]
fn a_truncated_file_is_read_up_to_the_cut_and_says_so() {
    let text = plain("otlp.jsonl.gz");
    for whole in
        [framed(text.lines().map(protobuf)), framed(text.lines().map(|line| zstd(line.as_bytes())))]
    {
        let (status, out, err) = run_on(&["terms"], &[("cut", &whole[..whole.len() - 20])]);
        assert!(
            status == 0 && out.contains("demo/main") && err.contains("truncated"),
            "{out}{err}"
        );
    }
}

#[test]
fn a_directory_is_read_whole_and_other_files_are_named() {
    let [a, b, c] = [0, 1, 2].map(|at| plain(JOURNALS[at]));
    let (older, newer) = a.split_at(a.match_indices('\n').nth(30).expect("lines").0 + 1);
    let files: [(&str, &[u8]); 6] = [
        ("data/a/journal", newer.as_bytes()),
        ("data/a/journal.1", older.as_bytes()),
        ("data/a/main.0", b"hustings\0\0\0\x01"),
        ("data/b/deep/journal", b.as_bytes()),
        ("data/c/journal", c.as_bytes()),
        ("data/notes.json", b"{\n  // no JSON\n}\n"),
    ];

    let (status, out, err) = run_on(&["merge"], &files);
    assert_eq!((status, out), (0, run_on(&["merge"], &[("all", journals().as_bytes())]).1));
    assert!(err.contains("main.0`, `") && err.contains("notes.json` (unknown format"), "{err}");
    assert_eq!(err.lines().count(), 1, "{err}");
    assert_eq!(run_on(&["check"], &files).0, 0);
}

#[test]
fn a_banner_is_one_warning_and_an_error_only_with_strict() {
    let text = format!("starting planner\n{}stopped\n", journals());
    let (status, _, err) = run_on(&["check"], &[("log", text.as_bytes())]);
    assert!(
        status == 0 && err.starts_with("warning: log:1: skipped") && err.lines().count() == 1,
        "{err}"
    );
    assert_eq!(run_on(&["terms", "--strict"], &[("log", text.as_bytes())]).0, 2);
}

#[test]
fn a_file_without_events_gets_the_reason_or_the_readable_formats() {
    let zipkin = br#"[{"traceId":"1f","id":"2a","name":"raft.vote","localEndpoint":{}}]"#;
    let (_, _, err) = run_on(&["why"], &[("a.log", &gzip(zipkin))]);
    let sentence = "no hustings events found in `a.log` (unknown format: pass journals, OTLP \
        protobuf, or the JSON of OTLP, Jaeger or Tempo in UTF-8, plain or in gzip, zstd or tar)";
    assert_eq!(err, format!("error: {sentence}\n"));

    let formats: [(&[u8], &str); 5] = [
        (b"PK\x03\x04\x14\0", "unknown format"),
        (b"12:00 INFO elected\n", "unknown format"),
        (b"{\"data\":[],\"total\":0}", "without spans"),
        (b"{\"v\":9,\"event\":{}}", "version 9"),
        (b"", "empty"),
    ];
    for (bytes, named) in formats {
        for command in ["terms", "check", "stats", "costs"] {
            let (status, _, err) = run_on(&[command], &[("file", bytes)]);
            assert!(
                status == 2 && err.contains("`file` (") && err.contains(named),
                "{command}: {err}"
            );
        }
    }

    let beside: [(&str, &[u8]); 2] = [("all", &journals().into_bytes()), ("more", zipkin)];
    assert_eq!(run_on(&["check"], &beside).0, 2, "evidence that was given is missing");
    let newer = [("d/a", beside[0].1), ("d/b", b"{\"v\":9,\"event\":{}}")];
    assert_eq!(run_on(&["check"], &newer).0, 2, "a journal in a directory is missing");
}

#[cfg(unix)]
#[test]
fn control_characters_in_a_file_name_are_escaped() {
    let (_, _, err) = run_on(&["why"], &[("a\x1b[2J", b"text")]);
    assert!(err.contains(r"a\u{1b}[2J") && !err.contains('\x1b'), "{err}");
}

#[test]
fn decompression_bombs_are_refused() {
    // A zstd frame of 100 GB: blocks of 128 KiB that repeat one byte.
    let blocks = b"\x02\0\x10x".repeat(800_000);
    let bomb = [b"\x28\xb5\x2f\xfd\0\x58", &blocks[..]].concat();
    let deep = (0..20).fold(journals().into_bytes(), |bytes, _| gzip(&bytes));
    let long = b"\x0a\xff\xff\xff\xff\x0f\x0a\0";
    for (bytes, reason) in
        [(&bomb[..], "times its size"), (&deep, "too many nested"), (long, "the limit is")]
    {
        let (status, _, err) = run_on(&["why"], &[("file", bytes)]);
        assert!(status == 2 && err.contains(reason), "{err}");
    }
}

#[test]
fn since_and_until_select_a_time_in_files() {
    let text = plain("a.journal.gz");
    let events = |flags: &[&str]| {
        let (status, out, err) = run_on(&[&["merge"], flags].concat(), &[("a", text.as_bytes())]);
        assert_eq!(status, 0, "{flags:?}: {err}");
        out.lines().count()
    };

    let (before, after) =
        (events(&["--until", "2026-12-20T11:14Z"]), events(&["--since", "2026-12-20T11:14Z"]));
    assert!(before > 0 && after > 0 && before + after == events(&[]), "{before} {after}");
    assert_eq!(events(&["--since", "11:14"]), after, "on the day of the file");
    assert_eq!(events(&["--since", "1h", "--until", "2026-12-20T14:14+02:00"]), after);
}

/// In these spans the clock of b is 2 s ahead.
#[test]
fn until_applies_to_corrected_times() {
    let text = plain("otlp.jsonl.gz");
    let events = |flags: &[&str]| -> Vec<serde_json::Value> {
        let (_, out, _) =
            run_on(&[&["merge", "--json"], flags].concat(), &[("a", text.as_bytes())]);
        out.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
    };
    let at = |event: &serde_json::Value| event["at_unix_ns"].as_u64().expect("a time");
    let all = events(&[]);
    let first_of_b = all.iter().find(|event| event["node"] == "b").expect("an event");

    let until = Moment(at(first_of_b) + 1_000_000_000).to_string();
    assert!(events(&["--until", &until]).iter().any(|event| event["node"] == "b"));
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn flags_that_select_nothing_are_errors() {
    let file = samples::path("agents.jsonl.gz").display().to_string();
    for command in [
        &["why"][..],
        &["check"],
        &["stats"],
        &["who", "--term", "1"],
        &["costs"],
        &["graph"],
        &["request"],
    ] {
        for (flags, error) in [
            (["--since", "garbage"], "--since \"garbage\" is not a valid time: write 08:18"),
            (["--until", "2026-02-31"], "is not a valid time"),
            (["--since", "2100-01-01"], "the input covers 2026-"),
            (["--until", "2020-01-01"], "the input covers 2026-"),
            (["--cluster", "nosuch"], "no such cluster `nosuch`; the input has "),
            (["--group", "nosuch"], "no such group; the input has "),
            (["--header", "a: b"], "add --jaeger or --tempo"),
        ] {
            let (status, _, err) = run(&[command, &flags, &[&file]].concat());
            assert!(status == 2 && err.contains(error), "{command:?} {flags:?}: {err}");
        }
    }
}

#[test]
fn a_cluster_or_group_is_selected_by_the_name_that_is_listed() {
    let run = r#"{"v":2,"run":{"cluster":"C","cluster_hash":H,"group":"main","node":"b","incarnation":H,"wall_unix_ns":1797765238853866526,"at":7}}
{"v":2,"event":{"at":7,"sequence":1,"who":{"cluster":"C","cluster_hash":H,"group":"main","node":"b","incarnation":H},"term":H,"role":"leader","leader":"b","voted_for":"b","kind":{"event":"elected","barrier":{"secs":0,"nanos":0}}}}
"#;
    let runs = [("one", "1"), ("one", "2"), ("two", "3")];
    let text = runs.map(|(cluster, hash)| run.replace('C', cluster).replace('H', hash)).concat();
    let merged =
        |flags: &[&str]| run_on(&[&["merge"], flags].concat(), &[("all", text.as_bytes())]);

    let (_, _, err) = merged(&["--group", "nosuch"]);
    let listed: Vec<&str> =
        err.split_once("the input has ").expect("a list").1.trim().split(", ").collect();
    assert_eq!(listed, ["one/main", "one/main (founding 0000000000000002)", "two/main"]);

    for (flags, events) in [
        (["--group", listed[0]], 2),
        (["--group", listed[1]], 1),
        (["--group", "main (founding 00000000…)"], 1),
        (["--group", "main"], 3),
        (["--cluster", "two"], 1),
    ] {
        assert_eq!(merged(&flags).1.lines().count(), events, "{flags:?}");
    }
}

/// The clock of b is 2 s ahead, so that a cut in time separates votes from their elections.
#[test]
#[ignore = "slow: .ci/faults runs it"]
fn no_time_window_of_a_correct_run_shows_a_violation() {
    for sample in [JOURNALS, &["otlp.jsonl.gz"]] {
        let files: Vec<String> =
            sample.iter().map(|file| samples::path(file).display().to_string()).collect();
        let files: Vec<&str> = files.iter().map(String::as_str).collect();
        let mut walls: Vec<u64> =
            samples::read(sample).0.iter().filter_map(|record| record.wall).collect();
        walls.sort_unstable();
        for wall in walls.iter().step_by(9) {
            for flag in ["--since", "--until"] {
                let (status, out, err) =
                    run(&[&["check", flag, &wall.to_string()], &files[..]].concat());
                assert!(status != 1 && err.is_empty(), "{flag} {}: {out}{err}", Moment(*wall));
            }
        }
    }
}

#[test]
fn a_trace_id_may_lack_its_leading_zeros() {
    let file = samples::path("otlp.jsonl.gz").display().to_string();
    let whole = run(&["why", "00727b2e6707835793b143dafca1e665", &file]);
    assert_eq!(whole.0, 0, "{whole:?}");
    assert_eq!(run(&["why", "727b2e6707835793b143dafca1e665", &file]), whole);
}

#[test]
fn the_help_lists_only_backend_flags_under_their_heading() {
    for command in ["why", "render", "costs", "check"] {
        let (_, help, _) = run(&[command, "--help"]);
        let section = help.split_once("Backends:").expect("a heading").1;
        let words = section.lines().filter_map(|line| line.split_whitespace().next());
        let flags: Vec<&str> = words.filter(|word| word.starts_with('-')).collect();
        assert_eq!(flags, ["--jaeger", "--tempo", "--header"], "{command}");
    }
}

#[test]
fn state_says_when_its_time_is_outside_the_evidence() {
    let journal = samples::path("incidents/jobs_recover_in_place.journal.gz");
    for (time, is_outside) in [("02:30:00", true), ("10:38:30", false), ("23:00:00", true)] {
        let at = format!("2026-12-29T{time}Z");
        let (_, out, err) = run(&["state", "--at", &at, &journal.to_string_lossy()]);
        assert_eq!(out.contains("the evidence covers only"), is_outside, "{out}{err}");

        let is_before = time == "02:30:00";
        assert_eq!(out.contains("No member has a record for this time"), is_before, "{out}{err}");
        assert_eq!(out.contains("last record"), !is_before, "{out}{err}");
        assert!(!(is_before && out.contains("agents")), "{out}{err}");
    }
}

#[test]
fn every_command_reports_an_invalid_id() {
    let valid = plain("otlp.jsonl.gz") + &plain("agents.jsonl.gz");
    let invalid = valid.replacen(r#""spanId":""#, r#""spanId":"f"#, 3);
    let commands = [
        "why",
        "explain",
        "terms",
        "who --term 1",
        "merge",
        "state",
        "stats",
        "check",
        "render -o page.html",
        "request",
        "costs",
        "graph",
    ];

    for command in commands {
        let command = Vec::from_iter(command.split(' '));
        for (text, expected) in [(&valid, 0), (&invalid, 1)] {
            let (_, out, err) = run_on(&command, &[("spans.json", text.as_bytes())]);
            let warnings = (out + &err).matches("has an invalid span id").count();
            assert_eq!(warnings, expected, "{command:?}: {err}");
        }
    }
}

fn link_to_trace(id: &[u8]) -> Link {
    Link { trace_id: id.to_vec(), span_id: vec![1; 8], ..Link::default() }
}

#[test]
fn an_invalid_id_in_protobuf_is_reported() {
    let text = plain("otlp.jsonl.gz");
    let read = |change: fn(&mut Span)| {
        let mut last: TracesData =
            serde_json::from_str(text.lines().last().expect("a line")).expect("OTLP");
        change(&mut last.resource_spans[0].scope_spans[0].spans[0]);
        let bytes = Vec::from_iter(text.lines().flat_map(protobuf).chain(last.encode_to_vec()));
        run_on(&["terms"], &[("spans", &bytes)]).2
    };

    assert_eq!(read(|span| span.parent_span_id.clear()), "");
    assert_eq!(read(|span| span.links.push(Link::default())), "");
    assert_eq!(read(|span| span.links.push(link_to_trace(&[1; 8]))), "");
    for (err, expected) in [
        (read(|span| span.span_id.push(1)), "invalid span id has 9 bytes instead of 8"),
        (read(|span| span.parent_span_id = vec![1; 4]), "invalid span id has 4 bytes"),
        (read(|span| span.trace_id.push(1)), "invalid trace id has 17 bytes"),
        (read(|span| span.trace_id.fill(0)), "invalid trace id: it is all zeros"),
        (read(|span| span.span_id.clear()), "invalid span id: it is missing"),
        (read(|span| span.links.push(link_to_trace(&[1; 4]))), "invalid trace id has 4 bytes"),
    ] {
        assert!(err.contains(expected), "{expected}: {err}");
    }
}

#[test]
fn a_story_passes_and_is_rewritten_however_it_was_saved() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("story.txt");
    let run_story = |text: &str, flags: &[&str]| {
        fs::write(&path, text).expect("a file");
        let (status, _, err) =
            run(&[&["sim", "run", path.to_str().expect("UTF-8")], flags].concat());
        (status, err, fs::read_to_string(&path).expect("the file"))
    };
    let script = "nodes a\n\nstart a\nrun 1s\n";
    let (.., story) = run_story(script, &["--rewrite"]);
    assert!(story.contains("\n| "), "{story}");

    let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let unterminated = story.trim_end().to_owned();
    for saved in [
        story.replace('\n', "\r\n"),
        story.replace('\n', "\r"),
        windows(&story),
        story.replace('\n', " \t\n"),
        unterminated,
    ] {
        assert_eq!(run_story(&saved, &[]), (0, String::new(), saved.clone()));
        assert_eq!(run_story(&saved, &["--rewrite"]), (0, String::new(), saved.clone()));

        let (status, err, _) = run_story(&saved.replacen("| ", "| wrong", 1), &[]);
        assert_eq!((status, err.lines().count()), (1, 3), "{err}");
    }
    assert_eq!(run_story(&windows(script), &["--rewrite"]).2, story);
}
