//! Runs the CLI's `why`, `explain` and `check` against a tracing backend.

use std::process::{Command, Output};

use super::{Span, root};
use crate::processes::member::wait_for;

pub(super) fn run(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_hustings")).args(arguments).output().expect("the tool runs")
}

/// Asserts that the CLI explains the first leader's crash from the backend alone, both by trace id
/// and as the newest incident, and that it finds no violation.
pub(crate) fn assert_explains(backend: [&str; 2], first: &[Span], second: &[Span]) {
    let dead = &root(first).service;
    let successor = &root(second);
    let expected_cause = format!("{dead} exited without recording a shutdown");
    let explains = |arguments: &[&str]| {
        let output = run(&[arguments, &backend, &["--cluster", "demo"]].concat());
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        // Members export independently, so some spans may still be missing.
        (output.status.success() && text.contains(&expected_cause)).then_some(text)
    };

    let leads = format!("{} leads T", successor.service);
    let by_trace = || explains(&["why", &successor.trace]).filter(|why| why.contains(&leads));
    let why = wait_for("the cause of the incident", by_trace);

    // The explanation points to the trace.
    let page = if backend[0] == "--jaeger" { "/trace/" } else { "" };
    assert!(why.contains(&format!("{page}{}\n", successor.trace)), "{why}");
    // The successor was killed as well, so that the newest incident names both.
    explains(&["explain"]).expect("the same, without its trace");

    let judged = run(&[&["check"][..], &backend].concat());
    let text = String::from_utf8_lossy(&judged.stdout);
    assert!(text.contains("  holds       S1") && !text.contains("violated"), "{text}");

    let nowhere = run(&[&["why"][..], &backend, &["--cluster", "nowhere"]].concat());
    let text = String::from_utf8_lossy(&nowhere.stderr);
    assert!(nowhere.status.code() == Some(2) && text.contains("`nowhere`"), "{text}");
}
