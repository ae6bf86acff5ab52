//! Inputs at and beyond the limits that `docs/limits.md` states.

use std::fs::File;
use std::io::Write;
use std::ops::Range;
use std::process::Command;

use serde_json::{Value, json};

use super::commands::{code_and_output, run};
use super::files::{journals, run_on, tar};
use crate::support::agent_spans::{EPOCH_MS, Span, agent, chat, span};

const MIB: usize = 1 << 20;

fn export(spans: &[Span]) -> String {
    json!({ "spans": Vec::from_iter(spans.iter().map(|span| &span.0)) }).to_string() + "\n"
}

/// Returns a span of its own trace for each second, with these further fields.
fn each_second(seconds: Range<u64>, fields: &str) -> String {
    let line = |second: u64| {
        let (id, at) = (second + 1000, (EPOCH_MS + second * 1000) * 1_000_000);
        let times = format!(r#""startTimeUnixNano":{at},"endTimeUnixNano":{at}"#);
        format!(r#"{{"spans":[{{"traceId":"{id:032x}","spanId":"{id:016x}",{times},{fields}}}]}}"#)
            + "\n"
    };
    seconds.map(line).collect()
}

fn calls(seconds: Range<u64>) -> String {
    let usage = r#"{"key":"gen_ai.usage.input_tokens","value":{"intValue":7}}"#;
    each_second(seconds, &format!(r#""name":"chat m","attributes":[{usage}]"#))
}

fn unix_time(second: u64) -> String {
    (EPOCH_MS / 1000 + second).to_string()
}

#[test]
fn a_large_file_is_refused_with_its_limit() {
    let folder = tempfile::tempdir().expect("a folder");
    let directory = folder.path().to_str().expect("UTF-8");
    let file = &format!("{directory}/ca.crt");

    for (command, mib) in [
        (&["sim", "run", file][..], 16),
        (&["stats", "--slo", file, "-"], 1),
        // The folder has no other certificate, so the command ends before it connects.
        (&["status", "--tls", directory, "127.0.0.1:0"], 16),
    ] {
        for excess in [0, 1] {
            // A comment, in the formats that have them.
            let text = "#".to_owned() + &" ".repeat(mib * MIB + excess - 1);
            std::fs::write(file, text).expect("a file");
            let (code, _, error) = run(command);
            assert_eq!(code, 2, "{error}");
            assert_eq!(error.contains(&format!("larger than {mib} MiB")), excess > 0, "{error}");
        }
    }
}

#[cfg(unix)]
#[test]
fn a_member_refuses_a_huge_file_of_addresses() {
    let data = tempfile::tempdir().expect("a directory");
    let file = File::create(data.path().join("addresses.json")).expect("a file");
    file.set_len(65 << 20).expect("a hole");

    let [a, b] = [(); 2].map(|()| crate::support::ports::free());
    let (peers, data) =
        ([format!("a={a}"), format!("b={b}")], data.path().to_str().expect("UTF-8"));
    let (code, _, err) = run(&[
        "run", "--id", "a", "--data", data, "--peer", &peers[0], "--peer", &peers[1], "--", "true",
    ]);

    assert!(code == 2 && err.contains("larger than 64 MiB"), "{code}: {err}");
}

#[test]
fn a_large_file_of_trusted_authorities_is_refused_only_if_a_backend_is_asked() {
    let folder = tempfile::tempdir().expect("a folder");
    let authorities = folder.path().join("ca.pem");
    File::create(&authorities).and_then(|file| file.set_len(17 << 20)).expect("a file");
    std::fs::write(folder.path().join("journal"), journals()).expect("a file");
    let terms = |input: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_hustings"));
        command.current_dir(&folder).env("SSL_CERT_FILE", &authorities).arg("terms").args(input);
        code_and_output(&command.output().expect("it runs"))
    };

    assert_eq!(terms(&["journal"]).0, 0);
    let (code, _, error) = terms(&["--jaeger", "https://127.0.0.1:0"]);
    assert!(code == 2 && error.contains("SSL_CERT_FILE is larger than 16 MiB"), "{error}");
}

#[cfg(unix)]
#[test]
fn the_exporter_refuses_a_large_file_of_trusted_authorities() {
    let folder = tempfile::tempdir().expect("a folder");
    let authorities = folder.path().join("ca.pem");
    File::create(&authorities).and_then(|file| file.set_len(17 << 20)).expect("a file");

    let mut command = Command::new(env!("CARGO_BIN_EXE_hustings"));
    command.current_dir(&folder).env_clear().env("SSL_CERT_FILE", &authorities);
    command.env("OTEL_EXPORTER_OTLP_ENDPOINT", "https://127.0.0.1:0");
    command.args(["run", "--single", "--listen", "127.0.0.1:0", "--data", "data", "--", "/bin/sh"]);
    let (code, _, error) = code_and_output(&command.output().expect("it runs"));

    assert!(code == 2 && error.contains("SSL_CERT_FILE is larger than 16 MiB"), "{error}");
}

#[test]
fn an_archive_may_have_large_files_and_long_names_but_no_huge_headers() {
    let (padding, journals) = ("\n".repeat(2 * MIB), journals());
    let terms = |name_len: usize| {
        let files = [("padding", padding.as_bytes()), (&"n".repeat(name_len), journals.as_bytes())];
        run_on(&["terms"], &[("all.tar", &tar(&files))])
    };

    assert_eq!(terms(4096).0, 0);
    for (name_len, limit) in [(4097, "longer than 4096 bytes"), (2 * MIB, "1 MiB of headers")] {
        let (code, _, error) = terms(name_len);
        assert!(code == 2 && error.contains(limit), "{error}");
    }
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn a_line_that_does_not_end_is_refused_and_a_shorter_hole_is_skipped() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("journal");
    let terms = |hole_mib: u64| {
        File::create(&path).and_then(|file| file.set_len(hole_mib << 20)).expect("a file");
        let mut file = File::options().append(true).open(&path).expect("a file");
        write!(file, "\n{}", journals()).expect("room");
        run(&["terms", path.to_str().expect("UTF-8")])
    };

    assert_eq!(terms(20).0, 0);
    let (code, _, error) = terms(300);
    assert!(code == 2 && error.contains("longer than 256 MiB"), "{error}");
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn a_span_between_two_agent_spans_is_found_behind_many_foreign_ones() {
    let between = export(&[span("POST /ask", [1, 2, 1], 10, 90)]);
    let agents = export(&[agent("writer", [1, 1, 0], 0, 100), chat(5, [1, 3, 2], 20, 80)]);
    let graph = |web: &str| {
        run_on(&["graph"], &[("web.json", web.as_bytes()), ("agents.json", agents.as_bytes())])
    };

    let alone = graph(&between);
    assert!(alone.1.contains("writer  ->  small"), "{alone:?}");
    assert_eq!(graph(&(between + &each_second(0..120_000, r#""name":"GET /""#))), alone);
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn a_window_of_a_long_export_has_exact_totals_and_an_empty_one_names_the_whole_input() {
    let spans = calls(0..70_000);
    let costs = |since| {
        run_on(&["costs", "--json", "--since", &unix_time(since)], &[("a.json", spans.as_bytes())])
    };

    let (code, report, warnings) = costs(69_000);
    assert_eq!((code, &*warnings), (0, ""));
    let total = &serde_json::from_str::<Value>(&report).expect("JSON")["total"];
    assert_eq!((&total["calls"], &total["lower_bound"]), (&json!(1000), &json!(false)));

    let (_, _, error) = costs(80_000);
    assert!(error.contains("the input covers 2027-01-15 08:00:00"), "{error}");
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn beyond_the_limit_the_newest_calls_are_a_lower_bound_and_decide_no_objective() {
    let spans = calls(0..1_050_000) + &export(&[chat(5, [1, 1, 0], 1 << 31, 1 << 31)]);
    let files = [("a.json", spans.as_bytes())];

    let (code, report, _) = run_on(&["costs"], &files);
    assert_eq!(code, 0);
    for wanted in ["small", "at least 5", "131073 agent spans were left out", "--since"] {
        assert!(report.contains(wanted), "{report}");
    }

    let objective = ("slo.toml", &b"[cheap]\ntokens = 100"[..]);
    let (code, _, error) = run_on(&["stats", "--slo"], &[objective, files[0]]);
    assert!(code == 2 && error.contains("[cheap] cannot be judged"), "{error}");
}
