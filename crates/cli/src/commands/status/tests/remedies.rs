//! Tests that `status` prints the one remedy that fits, for the member that it concerns.

use std::time::SystemTime;

use hustings::message::CallError;
use hustings::status::Status;
use serde_json::{Value, json};

use super::screen::{condition, job, printed, survey};

fn remedies(change: impl Fn(&mut Value)) -> Vec<String> {
    let text = printed(&survey(change));
    text.lines().filter_map(|line| Some(line.strip_prefix("  Do: ")?.to_owned())).collect()
}

#[test]
fn a_stray_node_is_stopped_and_not_the_voters_that_report_it() {
    let all = remedies(|status| {
        status["conditions"] = json!([condition("unknown_node")]);
        status["conditions"][0]["peers"] = json!(["n4"]);
    });

    let expected = "Stop n4, or add it with `hustings add-member 127.0.0.1:7301 n4 HOST:PORT`.";
    assert!(all.len() == 1 && all[0].starts_with(expected), "{all:?}");
}

#[test]
fn two_emptied_disks_have_one_remedy() {
    let all = remedies(|status| {
        (status["role"], status["leader"]) = ("follower".into(), Value::Null);
        (status["ready"], status["unready"]) = (false.into(), "no leader".into());
        let own =
            if status["node"] == "n1" { "disk_admission_impossible" } else { "disk_not_admitted" };
        status["conditions"] =
            json!([own, "no_leader", "job_overdue", "job_gave_up"].map(condition));
    });

    assert!(all.len() == 1 && all[0].starts_with("Reattach a lost disk"), "{all:?}");
}

#[test]
fn work_is_moved_only_if_no_other_member_has_failed_and_one_is_able() {
    for (failed_on, drained, moves) in
        [("n1", "", true), ("n1 n3", "", false), ("n1", "n2", true), ("n1", "n2 n3", false)]
    {
        let all = remedies(|status| {
            let node = status["node"].as_str().expect("a name").to_owned();
            let own = json!({"failed_ago_ms": failed_on.contains(&node).then_some(1_000)});
            status["work"] = json!({"state": "waiting", "failures": 0, "jobs": {"report": own}});
            status["drained"] = drained.contains(&node).into();
            status["conditions"] = json!([condition("job_failing")]);
            status["jobs"] = json!([job("report")]);
            status["jobs"][0]["error"] = "no route".into();
        });

        assert_eq!(all[0].contains("`hustings transfer 127.0.0.1:7301`"), moves, "{all:?}");
    }
}

#[test]
fn the_jobs_are_discarded_only_if_every_application_runs_and_declares_none() {
    for (application, jobs, discards) in [
        ("ready", json!({}), true),
        ("absent", json!({}), false),
        ("ready", json!({"report": {}}), false),
    ] {
        let all = remedies(|status| {
            status["work"] = json!({"state": "waiting", "failures": 0, "application": "ready"});
            if status["node"] == "n3" {
                (status["work"]["application"], status["work"]["jobs"]) =
                    (application.into(), jobs.clone());
            }
            status["conditions"] = json!([condition("job_overdue")]);
            status["jobs"] = json!([job("report")]);
        });

        assert_eq!(all.concat().contains("--clear-jobs"), discards, "{all:?}");
    }
}

#[test]
fn runs_that_an_operator_has_skipped_are_not_repeated_with_the_others() {
    for (reason, expected) in [("downtime", "report --all`"), ("paused", "report --due TIME`")] {
        let all = remedies(|status| {
            let loss =
                |reason| json!({"first": "noon", "due": "noon", "count": 1, "reason": reason});
            status["conditions"] = json!([condition("job_gave_up")]);
            status["jobs"] = json!([job("report")]);
            status["jobs"][0]["lost"] = json!([loss(reason), loss("failed"), loss("failed")]);
        });

        assert!(all[0].contains(expected), "{all:?}");
    }
}

#[test]
fn a_paused_job_is_not_paused_again() {
    let all = remedies(|status| {
        status["conditions"] = json!([condition("work_failing")]);
        status["jobs"] = json!([job("report")]);
        status["jobs"][0]["error"] = "no table".into();
        status["jobs"][0]["paused"] = json!({"by": "ops", "at": "noon"});
    });

    assert!(all.len() == 1 && all[0].contains("repair that first, and then run"), "{all:?}");
}

#[test]
fn a_job_is_paused_only_if_it_alone_was_in_progress_at_every_death() {
    for (on_n1, on_n2, expected) in [
        ("export", "export", "`hustings job pause 127.0.0.1:7301 export`"),
        ("export backup", "export", "`hustings job pause 127.0.0.1:7301 export`"),
        ("export backup", "export backup", "In progress then: backup and export."),
        ("export", "backup", "roll it back."),
        ("", "", "roll it back."),
    ] {
        let all = remedies(|status| {
            let in_progress = if status["node"] == "n1" { on_n1 } else { on_n2 };
            status["conditions"] = json!([condition("work_failing")]);
            status["conditions"][0]["cause"] = "died".into();
            status["conditions"][0]["in_progress"] = in_progress.split_whitespace().collect();
            status["jobs"] = json!([job("backup"), job("export"), job("report")]);
        });

        assert!(all.len() == 1 && all[0].contains(expected), "{all:?}");
        assert_eq!(all[0].contains("job pause"), expected.contains("job pause"), "{all:?}");
    }
}

#[test]
fn a_blocked_client_does_not_blame_the_job_that_timed_out() {
    let all = remedies(|status| {
        status["conditions"] = json!(["work_failing", "job_failing"].map(condition));
        status["conditions"][0]["cause"] = "blocked".into();
        status["conditions"][0]["in_progress"] = json!(["export", "report"]);
        status["jobs"] = json!([job("export"), job("report")]);
    });

    assert!(all.len() == 1 && all[0].ends_with("In progress then: export and report."), "{all:?}");
    assert!(!all[0].contains("`hustings"), "{all:?}");
}

#[test]
fn the_remedy_for_a_blocked_client_has_its_deadline_and_the_way_to_end_it() {
    let all = remedies(|status| {
        status["conditions"] = json!([condition("work_stalled")]);
        status["conditions"][0]["cause"] = "blocked".into();
        status["conditions"][0]["until"] = "2027-01-10T02:30:00Z".into();
    });

    assert!(all.len() == 1 && all[0].contains("2027-01-10T02:30:00Z"), "{all:?}");
    assert!(all[0].contains("`hustings resign 127.0.0.1:7301`"), "{all:?}");
}

#[test]
fn new_nodes_beside_a_cluster_are_not_told_to_found_another() {
    let mut survey =
        survey(|status| (status["role"], status["leader"]) = ("follower".into(), Value::Null));
    let group = survey.groups.get_mut("demo/main").expect("the group");
    let (_, n3) = group.statuses.pop_last().expect("n3");
    group.unreachable.insert(n3.node.clone(), ("127.0.0.1:7303".to_owned(), CallError::Refused));

    let mut newcomer = serde_json::to_value(n3).expect("JSON");
    newcomer["node"] = "new1".into();
    newcomer["term"] = 0.into();
    newcomer["members"] = json!([]);
    newcomer["conditions"] = json!([condition("waits_for_members")]);
    newcomer["conditions"][0]["peers"] = json!(["new2", "new3"]);
    let newcomer: Status = serde_json::from_value(newcomer).expect("a status");
    group.statuses.insert(newcomer.node.clone(), newcomer);

    let text = printed(&survey);
    assert!(text.contains("Do: Start no more new members"), "{text}");
    assert_eq!(text.matches("Do: ").count(), 1, "{text}");
}

#[test]
fn a_crash_of_one_job_does_not_hide_the_error_of_another() {
    let due = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
    let all = remedies(|status| {
        status["conditions"] = json!([condition("work_failing")]);
        status["jobs"] = json!([job("monthly"), job("report")]);
        status["jobs"][0]["gave_up"] = json!(due);
        status["jobs"][0]["lost"] =
            json!([{"first": due, "due": due, "count": 1, "reason": "crashed"}]);
        status["jobs"][1]["error"] = "no table".into();
    });

    assert!(all[0].contains("what the error names") && !all[0].contains("monthly"), "{all:?}");
}

#[test]
fn a_rollback_is_advised_until_the_failed_job_has_succeeded() {
    for (cause, is_over) in [(Some("recovered"), true), (Some("died"), false), (None, false)] {
        let all = remedies(|status| {
            status["conditions"] = json!([condition("work_failing")]);
            status["conditions"][0]["cause"] = cause.into();
            status["jobs"] = json!([job("report")]);
        });

        assert_eq!(all[0].starts_with("Wait: "), is_over, "{all:?}");
        assert_eq!(all[0].contains("roll"), !is_over, "{all:?}");
    }
}

#[test]
fn the_due_times_of_a_pause_are_lost_only_when_it_has_ended() {
    for (paused_at, expected) in [
        (Some("2020-01-04T10:00:00.500Z"), "lost 1 run of report"),
        (Some("2020-01-04T12:00:00.500Z"), "lost 5 runs of report"),
        (None, "lost 5 runs of report"),
    ] {
        let text = printed(&survey(|status| {
            let loss = |due, count, reason| json!({"first": due, "due": due, "count": count, "reason": reason});
            let (failed, skipped) = ("2020-01-04T09:00:00Z", "2020-01-04T11:00:00Z");
            status["jobs"] = json!([job("report")]);
            status["jobs"][0]["lost"] =
                json!([loss(failed, 1, "failed"), loss(skipped, 4, "paused")]);
            status["jobs"][0]["paused"] = paused_at.map(|at| json!({"by": "ops", "at": at})).into();
        }));

        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn a_member_that_does_not_answer_in_time_may_be_frozen() {
    for (error, expected) in [(CallError::Refused, "Do: Start n3,"), (CallError::Timeout, "frozen")]
    {
        let mut survey = survey(|_| {});
        let group = survey.groups.get_mut("demo/main").expect("the group");
        let (node, _) = group.statuses.pop_last().expect("n3");
        group.unreachable.insert(node, ("127.0.0.1:7303".to_owned(), error));

        assert!(printed(&survey).contains(expected), "{}", printed(&survey));
    }
}

#[test]
fn the_wrong_clock_is_that_which_differs_from_all_others() {
    let all = remedies(|status| {
        status["conditions"] = json!([condition("clocks_differ")]);
        let peers = if status["node"] == "n1" { json!(["n2", "n3"]) } else { json!(["n1"]) };
        status["conditions"][0]["peers"] = peers;
    });

    assert!(all.len() == 1 && all[0].starts_with("On n1: repair time"), "{all:?}");
}

#[test]
fn a_member_whose_certificate_has_expired_is_renewed_and_not_restarted() {
    let mut survey = survey(|_| {});
    let group = survey.groups.get_mut("demo/main").expect("the group");
    let (node, _) = group.statuses.pop_last().expect("n3");
    let error = CallError::Tls("its certificate has expired".to_owned());
    group.unreachable.insert(node, ("127.0.0.1:7303".to_owned(), error));

    let text = printed(&survey);
    assert!(text.contains("Do: Renew or replace") && text.contains("restart none"), "{text}");
}

#[test]
fn after_every_member_was_renamed_none_is_told_to_start_again() {
    let all = remedies(|status| {
        (status["role"], status["leader"]) = ("follower".into(), Value::Null);
        status["term"] = 0.into();
        for member in status["members"].as_array_mut().expect("members") {
            member["disk"] = "amnesiac".into();
        }
        let own = if status["node"] == "n1" { "waits_for_members" } else { "cluster_exists" };
        status["conditions"] = json!([condition(own)]);
    });

    assert!(all.len() == 1 && all[0].starts_with("Stop n1, n2 and n3: a plain restart"), "{all:?}");
}
