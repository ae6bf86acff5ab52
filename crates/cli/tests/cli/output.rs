//! Output rules for every command: reports have a JSON form, and untrusted text is escaped.

use serde_json::{Value, json};

use super::commands::run;
use super::help;
use crate::support::samples;

/// These change a cluster, fill the screen or print a script. Every other command reports.
const NO_REPORT: [&str; 11] = [
    "completions",
    "trial",
    "run",
    "drain",
    "undrain",
    "transfer",
    "resign",
    "campaign",
    "add-member",
    "remove-member",
    "sim watch",
];
/// The 7-bit and 8-bit sequences that clear a screen, a right-to-left override, and a forged line.
const HOSTILE: &str = "\x1b[2J\u{9b}2J\u{202e}\r\nforged";

#[test]
fn every_reporting_command_has_json() {
    let mut commands = help::all(&[]);
    commands.retain(|(_, text)| help::listed(text).is_empty());
    let without = commands.iter().filter(|(_, help)| {
        !help.lines().any(|line| line.split_whitespace().next() == Some("--json"))
    });
    let mut without: Vec<&str> = without.map(|(name, _)| name.as_str()).collect();
    assert!(NO_REPORT.iter().all(|name| without.contains(name)), "{without:?}");
    without.retain(|name| !NO_REPORT.contains(name));
    assert!(without.is_empty(), "these report, and have no --json: {without:?}");
}

#[test]
fn check_and_who_print_json() {
    let files = samples::JOURNALS.iter().map(|file| samples::path(file).display().to_string());
    let files: Vec<String> = files.collect();
    let with = |command: &[&str]| run(&[command, &[&files[0], &files[1], &files[2]]].concat());
    let checked = with(&["check", "--json"]);
    assert!(serde_json::from_str::<Value>(&checked.1).expect("JSON").is_object());
    assert_eq!(checked, with(&["check", "--format", "json"]));
    assert_eq!(with(&["check", "--json", "--format", "junit"]).0, 2);

    let (status, out, _) = with(&["who", "--term", "3", "--json"]);
    let who: Value = serde_json::from_str(&out).expect("JSON");
    assert_eq!((status, &who["elected"], &who["voters"]), (0, &json!(["b"]), &json!(3)));
    let vote = &who["votes"][0];
    assert!(
        vote["voter"] == "a" && vote["candidate"] == "b" && vote["confirmed"] == true,
        "{vote}"
    );
    let (status, out, err) = with(&["who", "--term", "9", "--json"]);
    assert!(status == 2 && out.is_empty() && err.contains("no votes"), "{out}{err}");
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn simulations_print_the_same_figures_as_json() {
    let json = |command: &[&str]| {
        let (status, out, _) = run(&[command, &["--json"]].concat());
        (status, serde_json::from_str::<Value>(&out).expect("JSON"))
    };

    let hunt = ["sim", "hunt", "--seeds", "0..3"];
    let ((status, report), text) = (json(&hunt), run(&hunt).1);
    assert!(status == 0 && report["verdict"] == "holds" && report["seeds"] == 3, "{report}");
    assert!(text.contains(&format!(" {}  elections", report["elections"])), "{report}{text}");

    let (status, report) = json(&["sim", "graph", "--nodes", "3"]);
    assert!(status == 0 && report["cases"] == 96 && report["quorum_connected"] == 84, "{report}");
    let (_, report) = json(&["sim", "graph", "--nodes", "3", "--directed", "--case", "518"]);
    assert_eq!(report["case"], "a->b a->c b-c, a led, stale: c, seed 518");

    let story = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&story, "nodes a b c\nstart a\nrun 1s\nexpect leader a\n").expect("written");
    let (status, report) = json(&["sim", "run", story.path().to_str().expect("UTF-8")]);
    let failure = json!([{ "line": 4, "text": "expected leader a, seen: leader none" }]);
    assert!(
        status == 1 && report["verdict"] == "failed" && report["failures"] == failure,
        "{report}"
    );
}

#[test]
fn names_from_files_and_arguments_are_escaped() {
    let name = format!("b{HOSTILE}");
    let journals: String = samples::JOURNALS.iter().copied().map(samples::plain).collect();
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, journals.replace("\"b\"", &json!(name).to_string())).expect("written");
    let path = file.path().to_str().expect("UTF-8");

    for command in [
        &["check", path][..],
        &["check", "--json", path],
        &["check", "--format", "junit", &name, path],
        &["check", &name],
        &["who", "--term", "3", path],
        &["who", "--term", "3", &name],
    ] {
        let (_, out, err) = run(command);
        assert!(!(out.clone() + &err).contains("\nforged"), "{command:?}: {out}{err}");
        assert_no_control_characters(&(out + &err));
    }

    for command in [&["disk", "show", &name][..], &[&name]] {
        let (_, _, err) = run(command);
        assert!(err.contains("forged"), "{command:?}: {err}");
        assert_no_control_characters(&err);
    }

    let (_, out, _) = run(&["who", "--term", "3", "--json", path]);
    assert_no_control_characters(&out);
    assert_eq!(serde_json::from_str::<Value>(&out).expect("JSON")["elected"], json!([name]));
}

fn assert_no_control_characters(output: &str) {
    assert!(
        !output.contains(|c: char| c.is_control() && c != '\n' || c == '\u{202e}'),
        "{output:?}"
    );
}
