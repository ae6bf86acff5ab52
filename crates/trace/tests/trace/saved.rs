//! Tests that the reader accepts traces as users save them: in container logs, rewritten by `jq`,
//! or mixed with unrelated lines. Also tests the time formats that users can type.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use hustings_trace::internal::explain::Moment;
use hustings_trace::{Flaw, Reader, Record};
use serde_json::{Value, json};

use crate::support::samples::plain;

const SAMPLES: [&str; 3] = ["a.journal.gz", "otlp.jsonl.gz", "jaeger.json.gz"];
const TIME: &str = "2026-12-20T11:13:58.853866526Z";

/// Returns the records, with their line numbers set to zero for comparison, and the read errors.
fn read(text: &str) -> (Vec<Record>, Vec<Flaw>) {
    let (mut records, mut flaws) = (Vec::new(), Vec::new());
    Reader::new().read("text", text.as_bytes(), &mut |read| match read {
        Ok(record) => records.push(record),
        Err(flaw) => flaws.push(flaw),
    });
    records.iter_mut().for_each(|record| record.source.line = 0);
    (records, flaws)
}

fn assert_same(text: &str, clean: &str, form: &str) {
    let ((records, flaws), (expected, _)) = (read(text), read(clean));
    assert_eq!(flaws, [], "{form}");
    assert!(
        expected.len() > 50 && records == expected,
        "{form}: {} of {}",
        records.len(),
        expected.len()
    );
}

fn documents(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// Applies `change` to the name and value of each scalar field in these JSON lines.
fn changed(text: &str, change: &dyn Fn(&str, &mut Value)) -> String {
    fn walk(name: &str, value: &mut Value, change: &dyn Fn(&str, &mut Value)) {
        match value {
            Value::Object(all) => all.iter_mut().for_each(|(name, it)| walk(name, it, change)),
            Value::Array(all) => all.iter_mut().for_each(|it| walk(name, it, change)),
            value => change(name, value),
        }
    }
    let mut all = documents(text);
    all.iter_mut().for_each(|document| walk("", document, change));
    all.iter().map(|document| format!("{document}\n")).collect()
}

#[test]
fn a_prefix_before_each_line_is_skipped() {
    let prefixes = [
        "\u{feff}",
        "[pod/planner-0/app] ",
        &format!("[pod/planner-0/app] {TIME} "),
        &format!("{TIME} stdout F "),
        "planner-1  | ",
        "\x1b[36mplanner-1  | \x1b[0m",
        "Dec 20 11:13:58 host planner[812]: ",
        "\0\0\0",
    ];
    for clean in SAMPLES.map(plain) {
        for prefix in prefixes {
            let text: String = clean.lines().map(|line| format!("{prefix}{line}\r\n")).collect();
            assert_same(&text, &clean, prefix);
        }
    }
}

#[test]
fn lines_that_a_container_runtime_has_split_are_joined() {
    let docker = |part: &str, is_last: bool| {
        let log = format!("{part}{}", if is_last { "\n" } else { "" });
        format!("{}\n", json!({ "log": log, "stream": "stdout", "time": TIME }))
    };
    let cri = |part: &str, is_last: bool| {
        format!("{TIME} stdout {} {part}\n{TIME} stderr F \n", if is_last { 'F' } else { 'P' })
    };
    for clean in SAMPLES.map(plain) {
        for (form, wrap, len) in
            [("docker", &docker as &dyn Fn(&str, bool) -> String, 16_384), ("CRI", &cri, 100)]
        {
            let mut text = String::new();
            for line in clean.lines() {
                for at in (0..line.len()).step_by(len) {
                    text += &wrap(&line[at..line.len().min(at + len)], at + len >= line.len());
                }
            }
            assert_same(&text, &clean, form);
        }
        let journald: String =
            clean.lines().map(|line| format!("{}\n", json!({ "MESSAGE": line }))).collect();
        assert_same(&journald, &clean, "journalctl -o json");
    }
}

#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn files_rewritten_by_jq_read_the_same() {
    for clean in SAMPLES.map(plain) {
        let all = documents(&clean);
        let each = |write: fn(&Value) -> String| all.iter().map(write).collect::<String>();
        for (form, text) in [
            ("-c -S", each(|it| format!("{it}\n"))),
            (".", each(|it| format!("\n\n{it:#}\n"))),
            ("-j", each(|it| format!("{it:#}"))),
            ("-j -c", clean.replace('\n', "")),
            ("-s", format!("\u{feff}{:#}\r\n", json!(all))),
            ("-s -c", json!(all).to_string()),
        ] {
            assert_same(&text, &clean, form);
        }
    }
}

#[test]
fn foreign_lines_anywhere_are_one_flaw() {
    let foreign =
        "$ kubectl logs a\n[INFO] Config {\n{\"level\":\"info\",\"spans\":[]}\nsaw {\"a\": oops\n";
    for clean in SAMPLES.map(plain) {
        let all = documents(&clean);
        for write in [|it: &Value| format!("{it}"), |it: &Value| format!("{it:#}")] {
            let text: String = all.iter().map(|it| format!("{foreign}{}\n", write(it))).collect();
            let (records, flaws) = read(&text);
            assert!(records == read(&clean).0);
            let [flaw] = &flaws[..] else { panic!("{flaws:?}") };
            let last = text.lines().count() - write(all.last().expect("a line")).lines().count();
            let more = format!("{} more up to line {last}", 4 * all.len() - 1);
            assert!(flaw.is_foreign() && flaw.line == 1 && flaw.reason.ends_with(&more), "{flaw}");
        }
    }
}

#[test]
fn damaged_evidence_is_not_called_foreign() {
    let clean = plain("otlp.jsonl.gz");
    let (first, rest) = clean.split_once('\n').expect("lines");
    let torn = &first[..=first.find('[').expect("a list")];
    for damaged in [torn, &format!("a-1 | {}", &first[..first.len() - 9]), &first[40..]] {
        let (records, flaws) = read(&format!("{damaged}\n{rest}"));
        assert!(read(rest).0.iter().all(|one| records.contains(one)), "no other line is lost");
        assert!(flaws.iter().any(|flaw| flaw.line == 1 && !flaw.is_foreign()), "{flaws:?}");
    }
}

#[test]
fn numbers_may_be_text_and_text_may_be_numbers() {
    for sample in ["otlp.jsonl.gz", "jaeger.json.gz"] {
        let clean = plain(sample).replace(":\"a\"", ":\"1\"");
        let as_text = |_: &str, value: &mut Value| {
            if value.is_number() || value.is_boolean() {
                *value = value.to_string().into();
            }
        };
        let as_number = |_: &str, value: &mut Value| {
            let number = value.as_str().and_then(|text| text.parse::<u64>().ok());
            if let Some(number) = number.filter(|it| value.as_str() == Some(&it.to_string())) {
                *value = number.into();
            }
        };
        let as_float = |name: &str, value: &mut Value| {
            if name == "intValue" || name == "startTime" {
                *value =
                    value.to_string().trim_matches('"').parse::<f64>().expect("a number").into();
            }
        };
        let clean = changed(&clean, &|_, _| {});
        assert_same(&changed(&clean, &as_text), &clean, "as text");
        assert_same(&changed(&clean, &as_number), &clean, "as numbers");
        assert_same(&changed(&clean, &as_float), &clean, "as floats");
    }
}

#[test]
fn ids_may_be_unpadded_and_url_safe() {
    let clean = plain("tempo-v1.jsonl.gz");
    let text = changed(&clean, &|name, value| {
        if let Some(id) = value.as_str().filter(|_| name.ends_with("Id")) {
            *value = URL_SAFE_NO_PAD.encode(STANDARD.decode(id).expect("base64")).into();
        }
    });
    assert_same(&text, &clean, "base64url");
    let first = read(&text).0[0].source.span;
    assert_eq!(first, Some((0x0072_7b2e_6707_8357_93b1_43da_fca1_e665, 0x29ae_ed92_bb20_6c0d)));
}

#[test]
fn times_are_read_in_every_form() {
    let newest = Moment(1_797_765_238_000_000_000);
    for (forms, expected) in [
        (&["30m", "30min", "0.5h", ".5h", "1800 s", "30m ago"][..], "2026-12-20 10:43:58.000"),
        (&["1h30m", "1h 30m", "90min", "1.5h"], "2026-12-20 09:43:58.000"),
        (&["1.5d", "1d12h"], "2026-12-18 23:13:58.000"),
        (&["2026-12-20", "2026-12-20 UTC", "2026-12-20T02:00+02:00"], "2026-12-20 00:00:00.000"),
        (
            &["8:05", "08:05Z", "08:05 UTC", "10:05+02", "2026-12-20t03:05:00-0500"],
            "2026-12-20 08:05:00.000",
        ),
        (&["2026-1-5 8:05:3", "2026-01-05 08:05:03 +0000 UTC"], "2026-01-05 08:05:03.000"),
        (
            &["1797765238", "1797765238000", "1797765238000000", "1797765238000000000"],
            "2026-12-20 11:13:58.000",
        ),
        (&["1797765238.25", "2026-12-20T11:13:58.25+00:00"], "2026-12-20 11:13:58.250"),
    ] {
        for form in forms {
            let read = Moment::parse(form, newest).map(|moment| moment.to_string());
            assert_eq!(read.as_deref(), Ok(expected), "{form}");
        }
    }
    for wrong in [
        "2026-02-31",
        "2026-11-31 08:00",
        "30",
        "1mo",
        "now-",
        "08:18+",
        "08:18 CET",
        "1969-12-31",
        "9999-01-01",
        "NaNd",
    ] {
        assert!(
            Moment::parse(wrong, newest).is_err_and(|error| error.contains("1h30m")),
            "{wrong}"
        );
    }
}

#[test]
fn now_means_the_system_time_and_not_the_end_of_the_trace() {
    let now = || Moment(0).after(SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock"));
    for (text, before) in [("now", 0), ("now-1h", 3600), ("now - 2d", 172_800)] {
        let (first, read, last) = (now(), Moment::parse(text, Moment(0)).expect("a time"), now());
        assert!((first..=last).contains(&read.after(Duration::from_secs(before))), "{text}");
    }
}
