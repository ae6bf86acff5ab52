//! Reads each view as its user does, and compares it with a row of the table.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use hustings::observer::ConditionKind;
use serde_json::Value;

use super::super::promtool::RuleTest;
use super::Row;
use super::stage::{HUSTINGS, Stage};
use crate::support::backends::program::{config, get};
use crate::support::process::find;
use crate::support::waiting::{PATIENCE, poll};

/// The time that the journals and the other members get to catch up with a condition.
const SETTLING: Duration = Duration::from_secs(20);

/// The error is what the view showed instead.
type Agreement = Result<(), String>;

pub(super) fn assert_agreement(row: &Row, stage: &Stage, node: &str) {
    if let Err(shown) = within(PATIENCE * 2, || member_status(row, stage, node)) {
        panic!("{}: the member's status has {shown}", row.name);
    }

    let views = [
        ("status", within(SETTLING, || status(row, stage))),
        ("watch", watch(row, stage)),
        ("why", within(SETTLING, || why(row, stage))),
        ("probes", within(SETTLING, || probes(row, stage, node))),
        ("metrics", metrics(row, stage, node)),
        ("rules", rules(row, stage)),
    ];
    let disagreements: Vec<_> = views
        .into_iter()
        .filter_map(|(view, result)| Some(format!("{} in {view}: {}", row.name, result.err()?)))
        .collect();
    assert!(disagreements.is_empty(), "{}", disagreements.join("\n"));
}

/// Scrapes each member once, and continues its series unchanged for that many seconds.
pub(super) fn scraped_rules(stage: &Stage, seconds: u32) -> RuleTest {
    let text = std::fs::read_to_string(config("rules.yaml")).expect("the rules");
    let mut rules = RuleTest::new(30, seconds);
    for node in &stage.watched {
        rules.add(&format!("up{{instance={node:?}}}"), |_| Some(1.0));
        let has_leader = !status_of(stage, node)["leader"].is_null();

        for (series, value) in scrape(stage, node) {
            let (name, labels) = series.split_once('{').expect("labels");
            let grows = name == "raft_leader_contact_age_seconds" && !has_leader;

            // Histograms and counters that no rule names would only cost time.
            if text.contains(name) || !(name.ends_with("_total") || name.ends_with("_bucket")) {
                let value_at = |at| Some(if grows { value + f64::from(at) } else { value });
                rules.add(&format!("{name}{{instance={node:?},{labels}"), value_at);
            }
        }
    }
    rules
}

pub(super) fn wait_for_series(stage: &Stage, node: &str, part: &str, value: f64) {
    poll(&format!("{part} to be {value} on {node}"), || {
        scrape(stage, node).into_iter().find(|it| it.0.contains(part) && it.1 == value)
    });
}

fn member_status(row: &Row, stage: &Stage, node: &str) -> Agreement {
    let status = status_of(stage, node);
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    let is_listed = conditions.any(|it| it["kind"] == row.kind() && has_rating(it, row));
    agrees(is_listed && status["verdict"] == "degraded", status["conditions"].to_string())
}

fn status(row: &Row, stage: &Stage) -> Agreement {
    let output = cli(stage, "status").output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout);

    // A group of one member has no rollouts.
    let is_single = text.contains("\n  Voters: 1. ") && !text.contains("a rollout");
    let rollout = if row.blocks_rollout && !is_single { ", blocks a rollout" } else { "" };
    let rating = format!("{}{rollout})", row.severity);
    let has_rating = |line: &str| {
        let after_code = line.split_once(row.kind()).and_then(|it| it.1.split_once(" ("));
        !line.starts_with(' ') && after_code.is_some_and(|it| it.1.starts_with(&rating))
    };

    // `status` chooses its own remedy from the members' answers.
    let mut entry = text.lines().skip_while(|line| !has_rating(line)).skip(1);
    let has_advice = entry.find(|it| !it.starts_with("  ") || it.starts_with("  Do: "));
    let has_advice = has_advice.is_some_and(|it| it.starts_with("  Do: "));
    let has_parts = text.contains(&format!("\n  {} ({})", row.verdict, row.worst))
        && text.lines().any(has_rating)
        && has_advice
        && !text.contains("ADDRESS");
    agrees(
        has_parts && output.status.code() == Some(row.exit),
        format!("{}\n{text}", output.status),
    )
}

fn watch(row: &Row, stage: &Stage) -> Agreement {
    let mut watch =
        cli(stage, "watch").arg("--json").stdout(Stdio::piped()).spawn().expect("it runs");
    let output = BufReader::new(watch.stdout.take().expect("a pipe"));
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|it| sender.send(it)));

    let mut seen = Vec::<Value>::new();
    let result = within(SETTLING, || {
        seen.extend(lines.try_iter().map(|line| line.parse::<Value>().expect("JSON")));
        let has_condition = seen.iter().any(|it| has_advice(it, row) && has_rating(it, row));
        let has_verdict = seen.iter().rfind(|it| it["verdict"].is_string()).is_some_and(|it| {
            it["verdict"] == row.verdict.to_lowercase()
                && it["severity"] == row.worst
                && it["blocks_rollout"] == (row.exit == 1)
        });
        agrees(has_condition && has_verdict, Value::from(seen.clone()).to_string())
    });

    watch.kill().and_then(|()| watch.wait()).expect("it ends");
    result
}

fn why(row: &Row, stage: &Stage) -> Agreement {
    let output = cli(stage, "why").output().expect("it runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let has_verdict = text.contains(&format!("{} ({})", row.verdict, row.worst));
    agrees(has_verdict && !text.contains("Do: nothing"), text)
}

fn probes(row: &Row, stage: &Stage, node: &str) -> Agreement {
    let passes = |path| get(&stage.addresses[node], path).is_some();
    let probes = [("/ready", 'R'), ("/ready/work", 'W'), ("/leader", 'L')];
    let shown =
        String::from_iter(probes.map(|(path, letter)| if passes(path) { letter } else { '-' }));

    agrees(passes("/live"), "/live fails".to_owned())?;
    agrees(shown == row.probes, shown)
}

fn metrics(row: &Row, stage: &Stage, node: &str) -> Agreement {
    let kind = format!("raft_condition_kind={:?}", row.kind());
    let mut active = scrape(stage, node);
    active.retain(|(series, value)| {
        series.starts_with("raft_condition_active{") && series.contains(&kind) && *value == 1.0
    });

    let is_rated = active.iter().all(|(series, _)| {
        series.contains(&format!("raft_condition_severity={:?}", row.severity))
            && series.contains(&format!("raft_condition_blocks_rollout=\"{}\"", row.blocks_rollout))
    });
    agrees(is_rated && !active.is_empty(), format!("{active:?}"))
}

fn rules(row: &Row, stage: &Stage) -> Agreement {
    let minutes = if row.alert == "RaftJobUndeclared" { 32 } else { 8 };
    let mut rules = scraped_rules(stage, minutes * 60);
    let own = format!(r#"raft_condition_kind={:?}, raft_job_name=~"report|""#, row.kind());
    rules.expect_fired(&own, 0, &[row.alert]);
    rules.expect_fired(r#"severity="page""#, 0, row.page.as_slice());
    rules.run()
}

fn has_rating(condition: &Value, row: &Row) -> bool {
    condition["severity"] == row.severity && condition["blocks_rollout"] == row.blocks_rollout
}

fn has_advice(condition: &Value, row: &Row) -> bool {
    condition["advice"].as_str().is_some_and(|text| text.contains(&advice(row)))
}

fn advice(row: &Row) -> String {
    ConditionKind::from_code(row.kind()).expect("a kind").advice()
}

fn agrees(is_right: bool, shown: String) -> Agreement {
    if is_right { Ok(()) } else { Err(shown) }
}

/// Waits for a view to agree. Each reading may start a process, so they are a second apart.
fn within(limit: Duration, mut read: impl FnMut() -> Agreement) -> Agreement {
    let began = Instant::now();
    loop {
        let result = read();
        if result.is_ok() || began.elapsed() > limit {
            return result;
        }
        thread::sleep(Duration::from_secs(1));
    }
}

fn cli(stage: &Stage, command: &str) -> Command {
    let mut cli = Command::new(HUSTINGS);
    cli.arg(command).args(stage.watched.iter().map(|node| &stage.addresses[node]));
    if let Some(directory) = &stage.tls {
        cli.arg("--tls").arg(directory);
    }
    cli
}

fn status_of(stage: &Stage, node: &str) -> Value {
    fetch(stage, node, "/status").parse().unwrap_or_default()
}

fn scrape(stage: &Stage, node: &str) -> Vec<(String, f64)> {
    let page = fetch(stage, node, "/metrics");
    let samples =
        page.lines().filter(|it| !it.starts_with('#')).filter_map(|it| it.rsplit_once(' '));
    samples.map(|(series, value)| (series.to_owned(), value.parse().expect("a number"))).collect()
}

/// Returns the body, which is empty if the request fails.
fn fetch(stage: &Stage, node: &str, path: &str) -> String {
    let address = &stage.addresses[node];
    let Some(directory) = &stage.tls else {
        return String::from_utf8(get(address, path).unwrap_or_default()).expect("text");
    };

    let mut curl = Command::new(find("curl"));
    curl.args(["--fail", "--noproxy", "*", "--connect-to", &format!("::{address}")]);
    curl.args(["--cacert", "ca.crt", "--cert", "tls.crt", "--key", "tls.key"]);
    let output = curl.arg(format!("https://{node}{path}")).current_dir(directory).output();
    String::from_utf8(output.expect("it runs").stdout).expect("text")
}
