//! Tests of what `status` and `watch` print for voters that cannot vote. `a` leads `b` and `c`.

use std::time::Duration;

use hustings::status::Status;
use serde_json::{Value, json};

use crate::cluster::health::disks::REPLACED_REMEDY;
use crate::cluster::survey::{Group, PartialView, Survey, find_replaced};
use crate::commands::watch::ChangeLog;

/// The readiness reason of release 0.1.6.
const NOT_ADMITTED: &str = "its disk has no vote until a leader has admitted it";

fn healthy(node: &str) -> Value {
    let members = ["a", "b", "c"].map(|node| {
        json!({"node": node, "voter": true, "heard_ms": 5, "disk": "good", "willingness": "willing"})
    });
    json!({
        "version": "0.1.6", "cluster": "demo", "group": "main", "node": node, "term": 3,
        "role": if node == "a" { "leader" } else { "follower" }, "leader": "a",
        "health": "serving", "ready": true, "working": if node == "a" { "yes" } else { "no" },
        "members": members, "conditions": [], "elections": [],
    })
}

fn unready_b(disk: &str) -> Value {
    let mut b = healthy("b");
    b["ready"] = false.into();
    b["unready"] = NOT_ADMITTED.into();
    b["members"][1]["disk"] = disk.into();
    b
}

/// The status of `node`, with one field changed in its view of `b`.
fn seeing_b(node: &str, field: &str, value: &str) -> Value {
    let mut status = healthy(node);
    status["members"][1][field] = value.into();
    status
}

fn reporting_leader() -> Value {
    let mut a = seeing_b("a", "disk", "amnesiac");
    a["conditions"] = json!([
        {"kind": "disk_not_admitted", "for_ms": 0, "message": "b cannot vote", "advice": "Upgrade b."}
    ]);
    a
}

fn group(statuses: impl IntoIterator<Item = Value>) -> Group {
    let mut group = Group::default();
    for status in statuses {
        let status: Status = serde_json::from_value(status).expect("a status");
        group.statuses.insert(status.node.clone(), status);
    }
    group.partial = (!group.absent().is_empty()).then_some(PartialView::NotQueried);
    group
}

fn survey(groups: impl IntoIterator<Item = Group>) -> Survey {
    let named = groups.into_iter().enumerate().map(|(at, group)| (format!("demo/{at}"), group));
    let mut survey = Survey { groups: named.collect(), unanswered: Vec::new() };
    find_replaced(&mut survey);
    survey
}

fn printed(survey: &Survey) -> String {
    let mut out = Vec::new();
    crate::commands::status::print(survey, false, &mut out).expect("it is written");
    String::from_utf8(out).expect("text")
}

fn status_of(statuses: impl IntoIterator<Item = Value>) -> String {
    printed(&survey([group(statuses)]))
}

#[test]
fn an_old_member_on_a_replaced_disk_is_found_by_its_readiness() {
    let survey = survey([group([healthy("a"), unready_b("good"), healthy("c")])]);
    let status = printed(&survey);
    assert!(status.contains("spare 0") && status.contains("amnesiac"), "{status}");

    let watch = ChangeLog::default().lines(&survey, Duration::ZERO).join("\n");
    for text in [status, watch] {
        assert!(text.contains("(ticket): disk_not_admitted; a rollout must wait"), "{text}");
        assert!(text.contains("b cannot vote") && text.contains(REPLACED_REMEDY), "{text}");
        assert!(!text.contains(NOT_ADMITTED), "{text}");
    }
}

#[test]
fn a_leader_that_reports_a_follower_still_counts_and_has_the_only_remedy() {
    let five = |mut status: Value| {
        let others = ["d", "e"].map(|node| json!({"node": node, "voter": true, "disk": "good"}));
        status["members"].as_array_mut().expect("members").extend(others);
        status
    };
    let all = [reporting_leader(), unready_b("good"), healthy("c"), healthy("d"), healthy("e")];

    let views =
        [(status_of(all.map(five)), "spare 1"), (status_of([reporting_leader()]), "spare 0")];
    for (text, spare) in views {
        assert!(text.contains(spare) && text.contains("Upgrade b."), "{text}");
        for other in [NOT_ADMITTED, REPLACED_REMEDY, "Wait"] {
            assert!(!text.contains(other), "{text}");
        }
    }
}

#[test]
fn a_disk_without_a_vote_is_no_spare_before_any_condition_and_in_the_leaders_view() {
    for (field, value) in
        [("disk", "amnesiac"), ("disk", "failed"), ("willingness", "storage_stalled")]
    {
        let by_itself = status_of([healthy("a"), seeing_b("b", field, value), healthy("c")]);
        let by_leader = status_of([seeing_b("a", field, value)]);
        for text in [by_itself, by_leader] {
            assert!(text.contains("spare 0"), "{value}: {text}");
        }
    }
}

#[test]
fn a_followers_old_view_of_another_costs_no_spare() {
    let text = status_of([healthy("a"), healthy("b"), seeing_b("c", "disk", "amnesiac")]);
    assert!(text.contains("HEALTHY") && text.contains("spare 1"), "{text}");
}

#[test]
fn a_new_disk_in_one_group_is_not_taken_for_a_replaced_one_in_another() {
    let groups = ["good", "amnesiac"].map(|it| group([healthy("a"), unready_b(it), healthy("c")]));
    let text = printed(&survey(groups));

    let (admitted, waiting) = text.split_once("demo/1").expect("two groups");
    assert!(admitted.contains("spare 1") && waiting.contains("spare 0"), "{text}");
    assert!(!text.contains(REPLACED_REMEDY), "{text}");
}

#[test]
fn watch_gives_no_all_clear_when_the_leader_begins_to_report_a_replaced_disk() {
    let mut log = ChangeLog::default();
    for leader in [healthy("a"), reporting_leader()] {
        let survey = survey([group([leader, unready_b("good"), healthy("c")])]);
        let lines = log.lines(&survey, Duration::ZERO).join("\n");
        assert!(lines.contains("b cannot vote") && !lines.contains("no longer"), "{lines}");
    }
}
