//! Compares the text of `status` with its JSON, over random surveys: it may count, but not omit.

use std::collections::BTreeSet;

use hustings::message::CallError;
use hustings::observer::ConditionKind;
use hustings::status::Status;
use rand::rngs::Xoshiro256PlusPlus as Random;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use crate::cluster::survey::{Group, Survey};
use crate::commands::status::{print, print_json};

type Check = fn(&str, &[Value]) -> bool;

#[test]
fn the_text_names_or_counts_all_that_the_json_has() {
    let checks: [(&str, Check); 6] = [
        ("a problem lacks its one entry, a member or a remedy", has_each_problem),
        ("a message or an error is missing", has_each_message),
        ("an absent voter is missing", has_each_absent_voter),
        ("a broken link is missing", has_each_link),
        ("the lost runs are miscounted", counts_lost_runs),
        ("the table of jobs is too wide, or lacks a job", has_narrow_jobs),
    ];

    for seed in 0..150 {
        let (text, json) = outputs(seed);
        for (fault, holds) in checks {
            assert!(holds(&text, &json), "seed {seed}: {fault}\n{text}");
        }
    }
}

fn has_each_problem(text: &str, json: &[Value]) -> bool {
    let codes = items(&json[0]["group_verdict"]["problems"]);
    codes.iter().map(string).all(|code| {
        let mut lines = text.lines().skip_while(|line| !is_head_of(code, line));
        let head = lines.next().unwrap_or_default();
        let has_remedy = lines.take_while(|it| it.starts_with("  ")).any(|it| it.contains("Do: "));

        // All members read one table of jobs.
        let has_it = |it: &&Value| items(&it["conditions"]).iter().any(|it| it["kind"] == code);
        let members = Vec::from_iter(json.iter().filter(has_it).map(|it| string(&it["node"])));
        let has_members = code.starts_with("job_") || names_or_counts(head, &members);

        let heads = text.lines().filter(|line| is_head_of(code, line)).count();
        heads == 1 && has_members && has_remedy && !text.contains("ADDRESS")
    })
}

fn is_head_of(code: &str, line: &str) -> bool {
    !line.starts_with(' ') && line.split([' ', ',']).any(|word| word == code)
}

/// A problem that follows from another has only its code. An entry counts its fifth message and on.
fn has_each_message(text: &str, json: &[Value]) -> bool {
    let mut errors = items(&json[0]["jobs"]).iter().filter_map(|job| job["error"].as_str());
    let has_errors = errors.all(|it| text.contains(it));

    let all = json.iter().flat_map(|status| items(&status["conditions"]));
    let mut roots =
        all.filter(|it| ["work_failing", "storage_slow"].contains(&string(&it["kind"])));
    let has_roots = roots.all(|it| text.contains(string(&it["message"])));

    (has_errors && has_roots) || text.contains("more messages are in --json")
}

fn has_each_absent_voter(text: &str, json: &[Value]) -> bool {
    let absent = json.iter().filter(|line| line["address"].is_string()).count();
    let rows = text.lines().filter(|line| line.ends_with("does not answer: connection refused"));
    rows.count() == absent
}

fn has_each_link(text: &str, json: &[Value]) -> bool {
    let answers = |node: &Value| json.iter().any(|status| status["node"] == *node);
    let mut links = Vec::new();
    for status in json {
        for to in items(&status["members"]).iter().filter(|to| answers(&to["node"])) {
            let link = format!("from {} to {}", string(&status["node"]), string(&to["node"]));
            links.extend(to["connection_error"].as_str().map(|error| (error, link)));
        }
    }

    BTreeSet::from_iter(links.iter().map(|it| it.0)).into_iter().all(|error| {
        let alike = Vec::from_iter(links.iter().filter(|it| it.0 == error).map(|it| &*it.1));
        text.lines().any(|line| line.ends_with(error) && names_or_counts(line, &alike))
    })
}

fn counts_lost_runs(text: &str, json: &[Value]) -> bool {
    let jobs = items(&json[0]["jobs"]).iter().filter(|job| !items(&job["lost"]).is_empty());
    let losses = jobs.clone().flat_map(|job| items(&job["lost"]));
    let count: u64 = losses.filter_map(|loss| loss["count"].as_u64()).sum();
    let names = Vec::from_iter(jobs.map(|job| string(&job["name"])));

    let counted = format!(" {count} run");
    count == 0 || text.lines().any(|line| line.contains(&counted) && names_or_counts(line, &names))
}

fn has_narrow_jobs(text: &str, json: &[Value]) -> bool {
    let table = text.lines().skip_while(|line| !line.starts_with("  job  "));
    let table = Vec::from_iter(table.take_while(|line| !line.is_empty()));
    table.len().saturating_sub(1) == items(&json[0]["jobs"]).len()
        && table.iter().all(|row| row.chars().count() <= 80)
}

fn names_or_counts(line: &str, names: &[&str]) -> bool {
    let more = line.split_once(" more").and_then(|it| it.0.rsplit(' ').next()?.parse().ok());
    names.iter().filter(|name| !line.contains(**name)).count() <= more.unwrap_or(0)
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], |items| items)
}

fn string(value: &Value) -> &str {
    value.as_str().expect("a string")
}

/// Returns the text and the lines of JSON for a random group. `n0` answers, and leads if any does.
fn outputs(seed: u64) -> (String, Vec<Value>) {
    let random = &mut Random::seed_from_u64(seed);
    let nodes = Vec::from_iter((0..random.random_range(3..=9)).map(|at| format!("n{at}")));
    let jobs = Vec::from_iter((0..random.random_range(0..=12)).map(|at| job(at, random)));
    let leader = random.random_bool(0.8).then_some("n0");

    let mut group = Group::default();
    for node in &nodes {
        let status = status(node, leader, &nodes, &jobs, random);
        let address = format!("{node}:7300");
        if node != "n0" && random.random_bool(0.2) {
            group.unreachable.insert(status.node, (address, CallError::Refused));
        } else {
            group.reached_at.insert(status.node.clone(), address);
            group.statuses.insert(status.node.clone(), status);
        }
    }

    let survey = Survey { groups: [("demo/main".into(), group)].into(), ..Survey::default() };
    let (mut text, mut json) = (Vec::new(), Vec::new());
    print(&survey, false, &mut text).and(print_json(&survey, &mut json)).expect("memory");
    let json = serde_json::Deserializer::from_slice(&json).into_iter().map(|it| it.expect("JSON"));
    (String::from_utf8(text).expect("UTF-8"), json.collect())
}

fn status(
    node: &str,
    leader: Option<&str>,
    nodes: &[String],
    jobs: &[Value],
    random: &mut Random,
) -> Status {
    let members = Vec::from_iter(nodes.iter().map(|to| {
        let is_broken = to != node && random.random_bool(0.2);
        let error = is_broken.then(|| format!("link error {}", random.random_range(0..3)));
        json!({"node": to, "voter": true, "disk": "good", "connection_error": error})
    }));

    let mut conditions = Vec::new();
    for kind in ConditionKind::ALL {
        let is_common = ["work_failing", "job_gave_up"].contains(&kind.code());
        if random.random_bool(if is_common { 0.6 } else { 0.03 }) {
            let named = jobs.choose(random).filter(|_| kind.code().starts_with("job_"));
            conditions.push(json!({
                "kind": kind.code(), "for_ms": 5_000, "advice": kind.advice(),
                "severity": kind.severity().code(), "blocks_rollout": kind.blocks_rollout(),
                "message": format!("{} (case {})", kind.words(), random.random_range(0..3)),
                "jobs": Vec::from_iter(named.map(|job| &job["name"])),
            }));
        }
    }

    let unready = random.random_bool(0.2).then_some("it is starting");
    let role = if leader == Some(node) { "leader" } else { "follower" };
    let status = json!({
        "version": "0.1.7", "cluster": "demo", "group": "main", "node": node, "role": role,
        "term": if node != "n0" && random.random_bool(0.1) { 2 } else { 3 }, "leader": leader,
        "health": "serving", "ready": unready.is_none(), "unready": unready, "working": "no",
        "members": members, "conditions": conditions, "elections": [], "jobs": jobs,
    });
    serde_json::from_value(status).expect("a status")
}

fn job(at: usize, random: &mut Random) -> Value {
    const DUE: &str = "2026-12-30T08:47:20Z";
    let lost = Vec::from_iter((0..random.random_range(0..4)).map(|_| {
        json!({"first": DUE, "due": DUE, "count": random.random_range(1..5), "reason": "failed"})
    }));
    let error = random.random_bool(0.3).then(|| format!("job error {}", random.random_range(0..3)));
    json!({
        "name": format!("{}{at:02}", "j".repeat(*[3, 3, 3, 20, 62].choose(random).expect("one"))),
        "schedule": (["5s", "0,15,30,45 8-18 * * MON-FRI Europe/Berlin"].choose(random)),
        "declared": random.random_bool(0.9), "due": DUE, "next_due": DUE, "attempt": 1,
        "outcome": if error.is_some() { "failed" } else { "interrupted" }, "missed": 0,
        "failures": u8::from(error.is_some()), "error": error, "lost": lost,
    })
}
