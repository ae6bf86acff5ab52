//! Tests of the size and the wording of `status`.

use std::time::Duration;

use hustings::message::CallError;
use hustings::observer::ConditionKind;
use hustings::status::Status;
use hustings_trace::internal::explain::wrapped;
use serde_json::{Value, json};

use crate::cluster::summary::rounded;
use crate::cluster::survey::{Group, Survey};
use crate::commands::status::{print, verdicts};
use crate::commands::watch::ChangeLog;

const DUE: &str = "2020-01-04T16:54:42Z";
const ELECTION: &str = "election T2: leader n3 of T1 silent for 2483.258ms, connection closed; n1 asked; \
    n3 unreachable (connection refused), n2 granted; won 2 of 3 in 9.198ms (leaderless 2492.456ms)";
const NO_TRACES: &str = "telemetry is off: set OTEL_EXPORTER_OTLP_ENDPOINT for `hustings run`, \
    or enable it in the program that embeds the member";

/// Returns a healthy group of three that `n1` leads, after `change` to each status.
pub(super) fn survey(change: impl Fn(&mut Value)) -> Survey {
    let members =
        [1, 2, 3].map(|n| json!({"node": format!("n{n}"), "voter": true, "disk": "good"}));
    let mut group = Group::default();
    for n in 1..=3 {
        let mut status = json!({
            "version": "0.1.7", "cluster": "demo", "group": "main", "node": format!("n{n}"), "term": 2,
            "role": if n == 1 { "leader" } else { "follower" }, "leader": "n1", "health": "serving",
            "ready": true, "working": if n == 1 { "yes" } else { "no" }, "members": members,
            "heartbeat_ms": 250, "promise_ms": 2_635, "conditions": [],
            "elections": [{"candidate": "n1", "term": 2, "ago_ms": 1_000, "told": ELECTION}],
            "telemetry": {"exported": false, "state": "off", "message": NO_TRACES},
        });
        change(&mut status);

        let status: Status = serde_json::from_value(status).expect("a status");
        group.reached_at.insert(status.node.clone(), format!("127.0.0.1:730{n}"));
        group.statuses.insert(status.node.clone(), status);
    }
    Survey { groups: [("demo/main".to_owned(), group)].into(), ..Survey::default() }
}

pub(super) fn job(name: &str) -> Value {
    json!({
        "name": name, "declared": true, "schedule": "*/5 8-18 * * MON-FRI", "due": DUE, "next_due": DUE,
        "attempt": 1, "outcome": "succeeded", "failures": 0, "missed": 0,
        "last_success": {"due": DUE, "at": DUE},
    })
}

pub(super) fn condition(kind: &str) -> Value {
    let kind = ConditionKind::from_code(kind).expect("a kind");
    json!({
        "kind": kind.code(), "for_ms": 24_000, "message": kind.words(), "advice": kind.advice(),
        "severity": kind.severity().code(), "blocks_rollout": kind.blocks_rollout(), "jobs": ["report"],
    })
}

fn fail_everywhere(status: &mut Value) {
    let failure = json!({"kind": "exit", "message": "exit status 1", "term": 1, "ago_ms": 2_000});
    status["working"] = "no".into();
    status["work"] = json!({"state": "failed", "failures": 4, "last_failure": failure});
    status["conditions"] =
        json!(["work_failing", "job_gave_up", "job_failing", "job_missed"].map(condition));

    let mut job = job("report");
    (job["error"], job["failures"], job["gave_up"]) =
        ("exit status 1".into(), 12.into(), DUE.into());
    job["lost"] = json!([{"first": DUE, "due": DUE, "count": 7, "reason": "retrying"}]);
    status["jobs"] = json!([job]);
}

pub(super) fn printed(survey: &Survey) -> String {
    let mut out = Vec::new();
    print(survey, false, &mut out).expect("memory");
    String::from_utf8(out).expect("UTF-8")
}

/// Leaves a row for the prompt.
fn assert_fits(text: &str) {
    let screen = wrapped(text, 80);
    assert!(screen.lines().count() < 24, "{screen}");
    assert!(screen.lines().all(|row| row.chars().count() <= 80), "{screen}");
}

#[test]
fn a_healthy_cluster_with_four_jobs_fits_80_by_24() {
    let jobs = ["billing", "cleanup", "export", "invoices"].map(job);
    let text = printed(&survey(|status| status["jobs"] = json!(jobs)));

    assert_fits(&text);
    assert!(
        text.contains("silent for 2.5s, ") && text.contains(" 9.2ms (leaderless 2.5s), "),
        "{text}"
    );
}

#[test]
fn a_job_that_fails_on_every_member_fits_80_by_24() {
    let text = printed(&survey(fail_everywhere));

    assert_fits(&text);
    for part in ["on n1, n2 and n3", "exit status 1", "lost 7 runs", "pause 127.0.0.1:7301 report`"]
    {
        assert_eq!(text.matches(part).count(), 1, "{part}: {text}");
    }
}

#[test]
fn a_members_own_error_is_kept_beside_that_of_the_job() {
    let text = printed(&survey(|status| {
        fail_everywhere(status);
        if status["node"] == "n2" {
            status["work"]["jobs"] = json!({"report": {"failed_ago_ms": 1, "error": "disk full"}});
            status["conditions"][0]["message"] = "last failure: disk full".into();
        }
    }));
    assert!(
        text.contains("n2: last failure: disk full") && text.contains("exit status 1"),
        "{text}"
    );
}

#[test]
fn a_suggested_command_reaches_the_group_and_has_no_hostile_address() {
    for (address, expected) in [
        ("host:1", "host:1"),
        ("[::1]:1", "'[::1]:1'"),
        ("$(reboot)@host:1", "127.0.0.1:7302"),
        ("--force:1", "127.0.0.1:7302"),
    ] {
        let mut survey = survey(|status| {
            status["conditions"] = json!([condition("job_paused")]);
            status["groups"] = json!(["first", "main"]);
        });
        let group = survey.groups.get_mut("demo/main").expect("the group");
        address.clone_into(group.reached_at.values_mut().next().expect("an address"));
        " --tls ops".clone_into(&mut group.tls_flag);

        let command = format!("hustings job resume {expected} --group main --tls ops report`");
        for text in [printed(&survey), ChangeLog::default().lines(&survey, Duration::ZERO).concat()]
        {
            assert!(text.contains(&command), "{command}: {text}");
        }
    }
}

#[test]
fn an_address_that_does_not_answer_has_a_remedy() {
    let unanswered = vec![("x:1".to_owned(), CallError::Refused)];
    let text = printed(&Survey { unanswered, ..Survey::default() });
    assert!(text.starts_with("x:1: connection refused\n  Do: "), "{text}");
}

#[test]
fn the_worst_verdict_is_repeated_last() {
    let mut all = survey(fail_everywhere);
    for at in 0..8 {
        all.groups.extend(survey(|_| {}).groups.into_values().map(|it| (format!("g{at}"), it)));
    }

    let text = verdicts(&all);
    assert!(
        text.starts_with("\ng0, g1, g2, g3, g4 and 3 more: HEALTHY\ndemo/main: DEGRADED"),
        "{text}"
    );
}

#[test]
fn rounding_keeps_columns_and_names() {
    let text = "a1.25ms  3223.39ms  (0.917ms, 237.633ms) 50ms 10.0.0.1ms";
    assert_eq!(rounded(text), "a1.25ms  3.2s       (0.9ms, 238ms) 50ms 10.0.0.1ms");
}
