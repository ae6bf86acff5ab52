//! Every name listed in `released/*.txt` still exists. `HUSTINGS_REWRITE=1` adds the current names to
//! the lists, and never removes one. To remove a name, give the changelog its upgrade step, and
//! delete its line.

use std::collections::BTreeSet;
use std::future::pending;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use hustings::Elector;
use hustings::internal::Key;
use hustings::internal::conventions;
use hustings::internal::registry;
use hustings::jobs::{Job, Jobs};
use serde_json::Value;

use super::commands::{ask, run};
use crate::support::waiting::{patiently, until};
use crate::support::{ports, samples};

type Names = BTreeSet<String>;

#[test]
fn commands_flags_and_their_values_are_kept() {
    let mut names = Names::new();
    add_flags(&[], &mut names);

    // A hidden flag is still parsed.
    assert_eq!(run(&["run", "--trust-connection-refused=false", "-h"]).0, 0);
    names.insert("hustings run --trust-connection-refused[=<BOOL>]".to_owned());
    // This switch was released without its optional value.
    if names.contains("hustings run --standby[=<BOOL>]") {
        names.insert("hustings run --standby".to_owned());
    }
    assert_kept("flags.txt", &names);
}

#[test]
fn settings_and_their_variables_are_kept() {
    let names = Key::all().iter().flat_map(|key| [key.name.to_owned(), key.variable()]);
    assert_kept("settings.txt", &names.collect());
}

#[test]
fn cargo_features_are_kept() {
    let (_, features) =
        include_str!("../../../../Cargo.toml").split_once("[features]").expect("features");
    let lines = features.lines().take_while(|line| !line.starts_with('['));

    let mut names = Names::new();
    for (name, enabled) in lines.filter_map(|line| line.split_once(" = [")) {
        if name == "default" {
            names.extend(
                enabled.split('"').skip(1).step_by(2).map(|name| format!("default {name}")),
            );
        } else if !name.starts_with('_') {
            names.insert(name.to_owned());
        }
    }
    assert_kept("features.txt", &names);
}

#[test]
fn telemetry_names_are_kept() {
    let mut names = Names::new();
    names.extend(
        registry::SPANS
            .iter()
            .map(|it| format!("span {} {}", it.name, it.named_by).trim().to_owned()),
    );
    names.extend(registry::events().map(|it| format!("event {}", it.name)));
    names.extend(registry::log_lines().map(|it| format!("log {}", it.name)));
    names.extend(registry::LINKS.iter().map(|it| format!("link {}", it.name)));
    names.extend(registry::METRICS.iter().map(|it| format!("metric {} [{}]", it.name, it.unit)));
    for it in registry::ATTRIBUTES {
        names.insert(format!("attribute {}: {:?}", it.name, it.kind));
        names.extend(it.values.iter().map(|value| format!("attribute {} = {value}", it.name)));
    }
    names.extend(conventions::SPANS.iter().map(|it| format!("span {}", it.name)));
    names.extend(conventions::EVENTS.iter().map(|it| format!("event {}", it.name)));
    names.extend(conventions::ATTRIBUTES.iter().map(|it| format!("attribute {}", it.name)));
    names.extend(conventions::METRICS.iter().map(|it| format!("metric {} [{}]", it.name, it.unit)));
    assert_kept("telemetry.txt", &names);
}

#[test]
fn json_fields_of_reports_are_kept() {
    let mut names = Names::new();
    let mut report = |command: &[&str], files: &[PathBuf]| {
        let files: Vec<&str> = files.iter().map(|file| file.to_str().expect("UTF-8")).collect();
        let (status, out, err) = run(&[command, &["--json"], &files].concat());
        assert!(status < 2 && !out.is_empty(), "{command:?} {files:?}: {err}");
        add_json(command[0], &out, &mut names);
    };

    let slo = file("slo.toml").display().to_string();
    for sample in [samples::JOURNALS, &["otlp.jsonl.gz"], &["agents.jsonl.gz"]] {
        let files: Vec<PathBuf> = sample.iter().copied().map(samples::path).collect();
        for command in ["explain", "why", "terms", "merge", "state"] {
            report(&[command], &files);
        }
        report(&["explain", "--term", "2"], &files);
        report(&["stats", "--slo", &slo], &files);
    }
    for command in ["request", "costs", "graph"] {
        report(&[command], &[samples::path("delegation.json.gz")]);
    }
    report(&["who", "--term", "3"], &[samples::path("otlp.jsonl.gz")]);
    report(&["why"], &[samples::path("incidents/stalled_until_drain_limit.journal.gz")]);
    report(&["state", "--diff", "2026-12-20T19:26:05Z"], &[file("deadlock.jsonl")]);
    for journals in ["journal-v2-jobs", "journal-v2-archive"] {
        report(&["why"], &[crate::support::root().join("tests/storage/formats").join(journals)]);
    }

    // One journal proves too little, and one whose term falls shows a violation.
    let forged = tempfile::NamedTempFile::new().expect("a file");
    let text = samples::plain("a.journal.gz").replace(r#""term":3,"role""#, r#""term":1,"role""#);
    std::fs::write(&forged, text + "{\"v\":2,oops}\n").expect("it is written");
    for (journal, exit) in [(&*samples::path("a.journal.gz"), 2), (forged.path(), 1)] {
        let (status, out, err) =
            run(&["check", "--format", "json", journal.to_str().expect("UTF-8")]);
        assert_eq!(status, exit, "{out}{err}");
        add_fields("check ", &serde_json::from_str(&out).expect("JSON"), &mut names);
    }

    assert_kept("report_fields.txt", &names);
}

/// Collects the fields from a leader, and from a member whose peer is down.
#[tokio::test]
async fn json_fields_of_status_are_kept() {
    let [leader, lonely, down] = [(); 3].map(|()| ports::free());
    let start = async |peers: &[(&str, &str)]| {
        let builder = Elector::builder().cluster("test").node("a").listen(peers[0].1).volatile();
        let builder =
            builder.advertise("http://a").peers(peers.iter().copied()).expect_members(peers.len());
        builder.start().await.expect("it starts")
    };
    let electors = [start(&[("a", &leader)]).await, start(&[("a", &lonely), ("b", &down)]).await];
    let _lead = patiently(electors[0].campaign()).await.expect("it leads");
    until("an election to report", || !electors[0].explain().is_empty()).await;
    until("a condition to report", || !electors[1].conditions().is_empty()).await;

    let mut names = Names::new();
    for (elector, address) in electors.iter().zip([&leader, &lonely]) {
        add_json("status", &ask(&["status", address, "--json"]).await.1, &mut names);
        add_json("readiness", &elector.readiness().to_json(), &mut names);
    }
    assert_kept("status_fields.txt", &names);
}

/// Collects the fields from a job whose first run gave up, and whose second is still running.
#[tokio::test]
async fn json_fields_of_jobs_are_kept() {
    let address = ports::free();
    let builder = Elector::builder().cluster("test").node("a").listen(&*address).volatile();
    let elector =
        builder.peers([("a", &*address)]).expect_members(1).start().await.expect("it starts");

    let runs = Arc::new(AtomicU32::new(0));
    let counter = runs.clone();
    let report = Job::scheduled("report", "1s", move |_, _| {
        let is_first = counter.fetch_add(1, Ordering::Relaxed) == 0;
        async move { if is_first { Err("no database".into()) } else { pending().await } }
    });
    let jobs = Jobs::new([report.attempts(1)]).expect("valid");
    tokio::spawn(async move {
        elector.while_leader_until(pending::<()>(), |lead| jobs.run(lead)).await
    });
    until("the second run", || runs.load(Ordering::Relaxed) > 1).await;

    let mut names = Names::new();
    add_json("status", &ask(&["status", &address, "--json"]).await.1, &mut names);
    names.retain(|name| name.starts_with("status .jobs"));
    assert_kept("job_fields.txt", &names);
}

fn file(name: &str) -> PathBuf {
    crate::support::root().join("crates/cli/tests/cli/released").join(name)
}

fn assert_kept(list: &str, current: &Names) {
    let text = std::fs::read_to_string(file(list)).expect(list);
    let mut released: Names = text.lines().map(str::to_owned).collect();
    if std::env::var_os("HUSTINGS_REWRITE").is_some() {
        released.extend(current.iter().cloned());
        let text: String = released.iter().flat_map(|name| [name, "\n"]).collect();
        std::fs::write(file(list), text).expect(list);
    }

    assert!(!released.is_empty(), "{list} is empty");
    let gone: Vec<_> = released.difference(current).collect();
    assert!(
        gone.is_empty(),
        "released in {list}, so keep them, or delete their lines and give the changelog an \
         upgrade step: {gone:#?}"
    );
}

/// Adds what the help lists for this command and all its subcommands.
fn add_flags(command: &[&str], names: &mut Names) {
    let help = super::help::complete(command);
    let prefix = [&["hustings"], command].concat().join(" ");

    // A flag's values stand on its line or on a later one.
    let mut flags = Vec::new();
    for line in help.lines() {
        if super::help::declares_flag(line) {
            let words = line.split([' ', ',']).filter(|word| !word.is_empty());
            flags = words.take_while(|word| word.starts_with('-')).collect();
        }
        for flag in &flags {
            names.insert(format!("{prefix} {flag}"));
            if let Some((_, values)) = line.split_once("[possible values: ") {
                let values = values.trim_end_matches(']').split(", ");
                names.extend(values.map(|value| format!("{prefix} {flag} {value}")));
            }
        }
    }

    for name in super::help::listed(&help) {
        add_flags(&[command, &[name]].concat(), names);
    }
}

fn add_json(source: &str, lines: &str, names: &mut Names) {
    for line in lines.lines() {
        add_fields(&format!("{source} "), &serde_json::from_str(line).expect(line), names);
    }
}

/// Adds the path of each field, and its type where it is not null.
fn add_fields(path: &str, value: &Value, names: &mut Names) {
    let kind = match value {
        Value::Null => return,
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(items) => {
            return items.iter().for_each(|item| add_fields(&format!("{path}[]"), item, names));
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                let path = format!("{path}.{name}");
                add_fields(&path, field, names);
                names.insert(path);
            }
            return;
        }
    };
    names.insert(format!("{path}: {kind}"));
}
