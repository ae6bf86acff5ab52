//! Tests of what `status` prints for voters that cannot vote. `a` leads `b` and `c`.

use hustings::status::Status;
use serde_json::{Value, json};

use crate::cluster::survey::{Group, PartialView, Survey};

fn healthy(node: &str) -> Value {
    let members = ["a", "b", "c"].map(|node| {
        json!({"node": node, "voter": true, "heard_ms": 5, "disk": "good", "willingness": "willing"})
    });
    json!({
        "version": "0.2.0", "cluster": "demo", "group": "main", "node": node, "term": 3,
        "role": if node == "a" { "leader" } else { "follower" }, "leader": "a",
        "health": "serving", "ready": true, "working": if node == "a" { "yes" } else { "no" },
        "members": members, "conditions": [], "elections": [],
    })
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
        {"kind": "disk_not_admitted", "for_ms": 0, "message": "b cannot vote", "advice": "", "peers": ["b"],
         "severity": "ticket", "blocks_rollout": true}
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

fn status_of(statuses: impl IntoIterator<Item = Value>) -> String {
    let groups = [("demo/main".to_owned(), group(statuses))].into();
    let mut out = Vec::new();
    crate::commands::status::print(&Survey { groups, ..Survey::default() }, false, &mut out)
        .expect("it is written");
    String::from_utf8(out).expect("text")
}

#[test]
fn a_leader_that_reports_a_follower_still_counts_and_has_the_only_remedy() {
    let five = |mut status: Value| {
        let others = ["d", "e"].map(|node| json!({"node": node, "voter": true, "disk": "good"}));
        status["members"].as_array_mut().expect("members").extend(others);
        status
    };
    let all = [reporting_leader(), healthy("b"), healthy("c"), healthy("d"), healthy("e")];

    let views =
        [(status_of(all.map(five)), "spare 1"), (status_of([reporting_leader()]), "spare 0")];
    for (text, spare) in views {
        assert!(
            text.contains(spare) && text.contains("Do: On b: stop any second process"),
            "{text}"
        );
        assert!(!text.contains("Wait"), "{text}");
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
