//! The commands read journals of every released format.

use std::path::PathBuf;

use serde_json::Value;

use crate::support::root;

const JOURNALS: [&str; 5] =
    ["journal-v1", "journal-v2", "journal-v2-reports", "journal-v2-work", "journal-v2-jobs"];

/// A gap in the events that were read would leave `check` without a verdict.
#[test]
fn the_cli_checks_and_explains_an_archive() {
    for (command, expected) in [("check", "  holds       L4"), ("explain", "OSError: no database")]
    {
        let mut cli = std::process::Command::new(env!("CARGO_BIN_EXE_hustings"));
        let output =
            cli.arg(command).arg(fixture("journal-v2-archive")).output().expect("it starts");

        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stdout).contains(expected), "{output:?}");
    }
}

#[test]
fn the_cli_explains_each_journal_version() {
    for format in JOURNALS {
        for (command, expected) in
            [(&["why", "--term", "2"][..], "CRASH of "), (&["check"], "  holds       S1")]
        {
            let mut cli = std::process::Command::new(env!("CARGO_BIN_EXE_hustings"));
            let output = cli.args(command).args(journals(format)).output().expect("it starts");
            assert!(output.status.success() && output.stderr.is_empty(), "{format}: {output:?}");
            assert!(
                String::from_utf8_lossy(&output.stdout).contains(expected),
                "{format}: {output:?}"
            );
        }
    }
}

#[test]
fn the_cli_reads_the_reports_about_work() {
    let mut cli = std::process::Command::new(env!("CARGO_BIN_EXE_hustings"));
    let output = cli.args(["why", "--json"]).args(journals("journal-v2-work")).output();
    let report = String::from_utf8(output.expect("it starts").stdout).expect("UTF-8");
    for code in ["work_failed", "work_stalled", "work_finished", "drain_limit"] {
        assert!(report.contains(&format!("\"{code}\"")), "{code}: {report}");
    }
}

#[test]
fn the_cli_reads_the_attempts_of_jobs() {
    let mut cli = std::process::Command::new(env!("CARGO_BIN_EXE_hustings"));
    let output = cli.args(["why", "--json"]).args(journals("journal-v2-jobs")).output();
    let report: Value = serde_json::from_slice(&output.expect("it starts").stdout).expect("JSON");

    let failure = &report["state"]["jobs"]["failures"][0];
    assert_eq!(failure["outcome"], "unknown", "{report}");
    assert!(failure["gave_up"] == true && failure["cleared"].is_string(), "{report}");
}

fn fixture(format: &str) -> PathBuf {
    root().join("tests/storage/formats").join(format)
}

fn journals(format: &str) -> [PathBuf; 3] {
    ["a", "b", "c"].map(|node| fixture(format).join(format!("{node}.journal")))
}
