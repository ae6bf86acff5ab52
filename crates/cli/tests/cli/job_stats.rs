//! The figures of jobs in `hustings stats`. The expected counts are from the jobs' own logs.
//!
//! In the samples `jobs.*`, two runs of `billing` give up, and the second repeat of one succeeds.
//! After a transfer, `billing` is paused, `sync` hangs for 25 s, and the continuous `relay` is
//! silent. Then an ordered run of `mail` fails.

use serde_json::{Value, json};

use super::commands::run;
use crate::support::samples;

const SOURCES: [&str; 2] = ["jobs.journal.gz", "jobs.spans.gz"];
const COUNTS: [&str; 8] =
    ["name", "due", "succeeded", "lost", "missed", "paused", "made_up", "attempts"];

#[test]
fn journals_and_spans_give_the_same_figures() {
    // Each row has the columns of `COUNTS`. `lost` and `missed` are counted by reason.
    let expected = json!([
        ["billing", 17, 11, {"failed": 2}, {}, 4, 1, 18],
        ["mail", 1, 0, {"failed": 1}, {}, 0, 0, 1],
        ["relay", 0, 0, {}, {}, 0, 0, 2],
        ["sync", 42, 31, {}, {"overrun": 11}, 0, 0, 31],
    ]);
    let [journal, spans] = SOURCES.map(|source| stats(&[source], &[]));

    for stats in [&journal, &spans, &stats(&SOURCES, &[])] {
        assert_eq!(columns(stats, &COUNTS), expected);
        assert_eq!(columns(stats, &["duration"]), columns(&journal, &["duration"]));
        assert!(stats["jobs"][3]["last_success"].to_string().contains("T08:45:08.2"), "{stats}");
    }
    assert_eq!([&journal["jobs_caveats"], &spans["jobs_caveats"]], [&json!([]), &json!(["spans"])]);
}

#[test]
fn the_share_of_time_with_work_names_a_job_that_never_succeeded_or_hangs() {
    for (flags, warning) in [
        (&[][..], "but job mail never succeeded"),
        (&["--until", "2026-12-30T08:44:50Z"], "but job sync has the condition job_overdue"),
    ] {
        let out = output(&SOURCES[..1], flags);
        assert!(out.contains(&format!(" %\n    {warning}")), "{out}");
        assert!(out.contains("job billing: 2 lost (failed), 4 paused"), "{out}");
    }
}

#[test]
fn a_window_counts_a_repeat_without_the_loss_before_it() {
    let window = ["--since", "2026-12-30T08:44:11.2Z", "--until", "2026-12-30T08:44:28Z"];
    for source in SOURCES {
        let billing = &columns(&stats(&[source], &window), &COUNTS)[0];
        assert_eq!(*billing, json!(["billing", 3, 3, {}, {}, 0, 1, 6]), "{source}");
    }
}

#[test]
fn an_older_releases_losses_come_from_its_attempts() {
    let stats = stats(&["incidents/thinned_outage.journal.gz"], &[]);

    assert_eq!(columns(&stats, &["lost", "missed"]), json!([[{"failed": 2}, {"unknown": 17}]]));
    assert_eq!(stats["jobs_caveats"][0], "archived");
}

/// The job ran every second from 08:47:11 to 08:49:54.
#[test]
fn archived_runs_count_unless_the_window_cuts_their_range() {
    let archive = ["jobs-archived.journal.gz"];
    let whole = stats(&archive, &[]);
    assert_eq!(columns(&whole, &["succeeded", "attempts"]), json!([[164, 164]]));
    assert_eq!(whole["jobs_caveats"], json!(["archived"]));

    for (edge, runs) in [("--until", 49), ("--since", 115)] {
        let cut = stats(&archive, &[edge, "2026-12-30T08:48:00Z"]);
        let counted = cut["jobs"][0]["succeeded"].as_u64().expect("a count");
        assert!((1..runs).contains(&counted) && cut["jobs_caveats"][0] == "archived", "{cut}");
    }
}

#[test]
fn a_hole_in_the_spans_is_reported() {
    let spans = samples::plain(SOURCES[1]);
    let sampled = tempfile::NamedTempFile::new().expect("a file");
    let kept = spans.split_inclusive('\n').enumerate().filter(|(at, _)| at % 5 != 4);
    std::fs::write(&sampled, String::from_iter(kept.map(|(_, line)| line))).expect("it is written");

    let stats = stats(&[sampled.path().to_str().expect("UTF-8")], &[]);
    assert_eq!(stats["jobs_caveats"], json!(["records_missing", "spans"]));
}

fn output(files: &[&str], flags: &[&str]) -> String {
    let paths = Vec::from_iter(files.iter().map(|file| samples::path(file).display().to_string()));
    let paths = Vec::from_iter(paths.iter().map(String::as_str));
    let (exit, out, err) = run(&[&["stats"], flags, &paths].concat());
    assert_eq!(exit, 0, "{err}");
    out
}

fn stats(files: &[&str], flags: &[&str]) -> Value {
    serde_json::from_str(&output(files, &[flags, &["--json"]].concat())).expect("JSON")
}

fn columns(stats: &Value, keys: &[&str]) -> Value {
    let jobs = stats["jobs"].as_array().expect("a list").iter();
    jobs.map(|job| Value::from_iter(keys.iter().map(|key| job[key].clone()))).collect()
}

/// A journal with a success and a sign of life every 5 s. The range `archived` is summed up.
fn steady_journal(until: u64, archived: Option<(u64, u64)>) -> String {
    const START: u64 = 1_790_000_000;
    let line = |second: u64, ms: u64, mut fields: Value| {
        let at = second * 1_000_000_000 + ms * 1_000_000;
        fields["v"] = 2.into();
        fields["run"] = json!({
            "library": "0.1.4", "cluster": "p", "cluster_hash": 7, "group": "main", "node": "a",
            "incarnation": 1, "wall_unix_ns": START * 1_000_000_000 + at, "at": at,
        });
        format!("{fields}\n")
    };

    let mut text = String::new();
    for second in (5..=until).step_by(5) {
        let due = std::time::UNIX_EPOCH + std::time::Duration::from_secs(START + second);
        let due = humantime::format_rfc3339(due).to_string();
        text += &match archived {
            Some((from, to)) if from < second && second < to => continue,
            Some((from, to)) if second == to => {
                let attempts = json!([{"job": "report", "succeeded": (to - from) / 5, "failed": 0, "gave_up": 0, "missed": 0}]);
                line(
                    second,
                    500,
                    json!({
                        "thinned": "steady", "lasted_ns": (to - from) * 1_000_000_000, "lines": 1,
                        "failures": 0, "restarts": 0, "terms": [1, 1], "lacks_events": false, "attempts": attempts,
                    }),
                )
            }
            _ => line(
                second,
                20,
                json!({
                    "jobs_term": 1, "job": "report", "due": due, "attempt": 1, "outcome": "succeeded", "ran_ms": 7,
                }),
            ),
        };
        text += &line(
            second,
            500,
            json!({"alive": "leader", "peers": "", "timeout_ms": 2635, "stall_ms": 1, "term": 1}),
        );
    }
    text
}

#[test]
fn an_earlier_copy_of_a_journal_counts_no_archived_run_again() {
    let files = [steady_journal(300, None), steady_journal(500, Some((100, 400)))].map(|text| {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, text).expect("it is written");
        file
    });
    let paths = files.each_ref().map(|file| file.path().to_str().expect("UTF-8"));

    for paths in [&paths[1..], &paths] {
        assert_eq!(columns(&stats(paths, &[]), &["succeeded", "attempts"]), json!([[100, 100]]));
    }
}

#[test]
fn elections_that_are_counted_from_spans_are_a_lower_bound() {
    let is_bound = |source| output(&[source], &[]).contains("elections: at least ");
    assert_eq!(SOURCES.map(is_bound), [false, true]);
}
