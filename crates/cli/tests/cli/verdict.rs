//! Tests the health verdict of `hustings status` and `watch`, against stubs that serve edited
//! statuses.
//!
//! `group` starts the stubs of a healthy group that `a` leads. An expected verdict such as
//! `degraded ticket unreachable` lists the verdict, the severity and the problems. Exit code 1
//! means that a rollout must wait. A voter is *spare* if the quorum would survive its loss.

use std::convert::Infallible;

use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::commands::ask;
use super::forwarded::{Watch, listen};
use crate::support::ports;

#[tokio::test]
async fn a_group_without_conditions_is_healthy_and_shows_its_last_progress() {
    let [a, ..] = group(|_| {}).await;

    let out = assert_headline(&[&a], 0, "HEALTHY").await;
    assert!(out.contains("work is running\n  HEALTHY\n  last progress 21s ago\n"), "{out}");
}

#[tokio::test]
async fn the_members_rating_counts_even_for_a_condition_of_a_later_release() {
    for (kind, severity, blocks, verdict) in [
        ("later", "ticket", false, "DEGRADED (ticket): later; a rollout may go on"),
        ("later", "page", false, "DEGRADED (page): later; a rollout may go on"),
        ("work_failing", "ticket", false, "DEGRADED (ticket): work_failing; a rollout may go on"),
        ("other_timing", "page", true, "DEGRADED (page): other_timing; a rollout must wait"),
    ] {
        let [a, ..] =
            group(|[_, b, _]| b["conditions"] = json!([condition(kind, severity, blocks)])).await;
        assert_headline(&[&a], blocks.into(), verdict).await;
    }
}

#[tokio::test]
async fn a_condition_without_a_rating_is_a_page_that_blocks_a_rollout() {
    let unrated = json!([{"kind": "other_timing", "for_ms": 0, "message": "", "advice": ""}]);
    let [a, ..] = group(|[_, b, _]| b["conditions"] = unrated).await;

    assert_verdict(&a, 1, "degraded page other_timing").await;
}

#[tokio::test]
async fn status_and_watch_show_one_verdict_and_the_worst_condition_first() {
    let [a, ..] = group(|[a, _, c]| {
        a["conditions"] = json!([condition("mild", "ticket", false)]);
        c["conditions"] = json!([condition("urgent", "page", true)]);
    })
    .await;
    let verdict = "DEGRADED (page): urgent, mild; a rollout must wait";

    let out = assert_headline(&[&a], 1, verdict).await;
    let problems = "urgent (page, blocks a rollout) on c, for 5s\n  trouble\n  Do: End urgent.\n\
                    mild (ticket) on a, for 5s\n  trouble\n  Do: End mild.\n";
    assert!(out.contains(problems), "{out}");

    let mut watch = Watch::start(&a);
    let change = watch.next("subject", "verdict of demo/main").await;
    assert!(change["state"] == verdict && change["progress_ago_ms"] == 21_000, "{change}");
    let worst = watch.next("state", "trouble").await;
    assert!(worst["severity"] == "page" && worst["advice"] == "End urgent.", "{worst}");

    let (_, out, _) = ask(&["status", "--json", &a]).await;
    let line: Value = serde_json::from_str(out.lines().next().unwrap()).unwrap();
    assert_eq!((out.lines().count(), &line["group_verdict"]["verdict"]), (3, &json!("degraded")));
    for key in ["verdict", "severity", "blocks_rollout", "problems"] {
        assert_eq!(line["group_verdict"][key], change[key], "{key}");
    }
}

#[tokio::test]
async fn hung_or_silent_work_is_not_called_running() {
    for kind in ["work_silent", "work_stuck", "job_overdue", "job_table"] {
        // As a ticket, `work_stuck` is a blocked runtime, whose work may well be running.
        let severity = if kind == "work_stuck" { "page" } else { "ticket" };
        let [a, ..] =
            group(|[a, ..]| a["conditions"] = json!([condition(kind, severity, false)])).await;

        let (_, out, _) = ask(&["status", &a]).await;
        let change = Watch::start(&a).next("subject", "demo/main a").await;
        assert!(!format!("{out}{change}").contains("work is running"), "{out}{change}");
    }
}

#[tokio::test]
async fn an_unreachable_member_blocks_a_rollout_and_only_a_voter_degrades_the_group() {
    for (voter, verdict) in [(true, "degraded page unreachable"), (false, "healthy")] {
        let down = json!({"node": "d", "address": ports::free(), "voter": voter, "disk": "good"});
        let [a, ..] = group(|[a, ..]| a["members"].as_array_mut().unwrap().push(down)).await;
        assert_verdict(&a, 1, verdict).await;
    }
}

#[tokio::test]
async fn a_restarted_leader_does_not_lead_although_its_followers_still_name_it() {
    // A candidate may have won between the queries.
    for (role, verdict) in
        [("follower", "leaderless page no_leader"), ("candidate", "degraded ticket other_leader")]
    {
        let [a, ..] = group(|[a, ..]| {
            a["role"] = role.into();
            a["leader"] = Value::Null;
        })
        .await;
        assert_verdict(&a, 1, verdict).await;
    }
}

#[tokio::test]
async fn a_voter_that_answers_the_tool_but_not_the_leader_is_unreachable() {
    // The leader `a` has led for `leader_ms`, and last heard from `b` `heard_ms` ago. `b` is
    // unreachable only if both exceed the lease (`promise_ms`).
    let unreachable = "degraded ticket unreachable";
    for (leader_ms, heard_ms, exit, verdict) in [
        (9_000, Some(8_000), 1, unreachable),
        (9_000, None, 1, unreachable),
        (9_000, Some(2_000), 0, "healthy"),
        (100, Some(8_000), 0, "healthy"),
    ] {
        let [a, ..] = group(|[a, ..]| {
            a["promise_ms"] = 2_600.into();
            a["leader_ms"] = leader_ms.into();
            a["members"][1]["heard_ms"] = json!(heard_ms);
        })
        .await;
        assert_verdict(&a, exit, verdict).await;
    }
}

#[tokio::test]
async fn a_voter_that_does_not_hear_the_leader_pages_only_if_it_reaches_no_quorum() {
    let page = |kind| condition(kind, "page", true);
    for (conditions, severity, codes) in [
        (json!([]), "ticket", "unreachable"),
        (json!([condition("no_leader", "ticket", true)]), "ticket", "no_leader"),
        // Its job table is old.
        (json!([page("job_gave_up")]), "ticket", "unreachable"),
        (json!([page("no_leader")]), "page", "no_leader"),
        (json!([page("no_quorum")]), "page", "no_quorum"),
    ] {
        let [a, ..] = group(|[a, b, _]| {
            a["promise_ms"] = 2_600.into();
            a["leader_ms"] = 9_000.into();
            a["members"][1]["heard_ms"] = 8_000.into();
            b["leader"] = Value::Null;
            b["conditions"] = conditions;
        })
        .await;

        let verdict = format!("degraded {severity} {codes}");
        assert_verdict(&a, 1, &verdict).await;
    }
}

#[tokio::test]
async fn the_view_from_behind_a_broken_link_has_the_members_rating() {
    for severity in ["ticket", "page"] {
        let [_, b, _] = group(|[_, b, _]| {
            b["leader"] = Value::Null;
            b["conditions"] = json!([condition("no_leader", severity, true)]);
        })
        .await;

        let unseen = "the conditions of a, c are not known from here";
        let verdict = format!("UNKNOWN ({severity}): no_leader; {unseen}; a rollout must wait");
        assert_headline(&[&b, "--alone"], 1, &verdict).await;
    }
}

#[tokio::test]
async fn a_leader_that_cannot_start_work_yet_is_not_healthy() {
    for (exclusive, working, exit, verdict) in [
        (false, "no", 1, "degraded ticket unready"),
        // Fenced work starts before the lease is exclusive.
        (false, "yes", 0, "healthy"),
        (true, "no", 0, "healthy"),
    ] {
        let [a, ..] = group(|[a, ..]| {
            a["exclusive"] = exclusive.into();
            a["working"] = working.into();
        })
        .await;
        assert_verdict(&a, exit, verdict).await;
    }
}

#[tokio::test]
async fn status_counts_the_voters_and_says_when_none_is_spare() {
    // Of the members a, b and c, the first `voters` vote. So do `down` further ones.
    for (voters, down, exit, lines) in [
        (3, 0, 0, "Voters: 3, needed 2, spare 1\n\n"),
        (2, 0, 0, "Voters: 2, needed 2, spare 0\n  No voter is spare"),
        (1, 0, 0, "Voters: 1. The work stops if this voter stops."),
        (3, 2, 1, "Voters: 5, needed 3, spare 0\n  No voter is spare"),
        (2, 2, 1, "Voters: 4, needed 3, spare 0\n  Too few voters"),
    ] {
        let [a, ..] = group(|[a, ..]| {
            let members = a["members"].as_array_mut().unwrap();
            members[voters..].iter_mut().for_each(|member| member["voter"] = false.into());
            for node in &["d", "e"][..down] {
                let address = ports::free();
                members
                    .push(json!({"node": node, "address": address, "voter": true, "disk": "good"}));
            }
        })
        .await;

        let (code, out, _) = ask(&["status", "--timeout", "60s", &a]).await;
        assert!(code == exit && out.contains(lines), "{code}: {out}");
    }
}

#[tokio::test]
async fn a_voter_that_does_not_hear_the_leader_is_no_spare() {
    let [a, ..] = group(|[.., c]| c["leader"] = Value::Null).await;

    let (_, out, _) = ask(&["status", &a]).await;

    assert!(out.contains("Voters: 3, needed 2, spare 0\n  No voter is spare"), "{out}");
}

#[tokio::test]
async fn a_partial_view_counts_the_voters_in_contact_and_names_the_unknown_ones() {
    let [a, b, _] = group(|_| {}).await;

    let (_, out, _) = ask(&["status", "--alone", &a]).await;
    assert!(out.contains("Voters: 3, needed 2, spare 1\n\n"), "{out}");

    let (_, out, _) = ask(&["status", "--alone", &b]).await;
    assert!(out.contains("Voters: 3, needed 2, spare 0\n  The count leaves out c,"), "{out}");
}

#[tokio::test]
async fn a_member_that_listens_on_all_interfaces_is_shown_at_an_address_that_can_be_dialled() {
    // The peers list its address, or else it is known only from the command line.
    for listing_wildcard in [1, 3] {
        let [a, ..] = group(|all| {
            for status in &mut all[..listing_wildcard] {
                let address = &mut status["members"][0]["address"];
                *address = address.as_str().unwrap().replace("127.0.0.1", "0.0.0.0").into();
            }
        })
        .await;

        let out = assert_headline(&[&a], 0, "HEALTHY").await;
        assert!(out.contains(&a) && !out.contains("0.0.0.0"), "{out}");
    }
}

#[tokio::test]
async fn the_gate_fails_at_its_deadline_only_if_the_member_reports_absent_work() {
    for (conditions, exit) in [(json!([condition("work_absent", "page", true)]), 1), (json!([]), 2)]
    {
        let [_, b, _] = group(|[_, b, _]| {
            b["work"] = json!({"state": "idle", "failures": 0, "application": "absent"});
            b["conditions"] = conditions;
        })
        .await;

        let gate = ["trial", &b, "--ready-only", "--watch", "1s", "--deadline", "3s"];
        let (code, out, err) = ask(&gate).await;
        assert_eq!(code, exit, "{out}{err}");
    }
}

#[tokio::test]
async fn a_partial_view_claims_neither_health_nor_the_lack_of_a_leader() {
    let unseen = "the conditions of b, c are not known from here";
    let [a, ..] = group(|_| {}).await;
    assert_headline(&[&a, "--alone"], 0, &format!("UNKNOWN: {unseen}")).await;

    let [a, ..] =
        group(|[a, ..]| a["conditions"] = json!([condition("mild", "ticket", false)])).await;
    assert_headline(&[&a, "--alone"], 0, &format!("DEGRADED (ticket): mild; {unseen}")).await;

    let [a, ..] = group(|all| all.iter_mut().for_each(|it| it["leader"] = Value::Null)).await;
    assert_verdict(&a, 1, "leaderless page no_leader").await;
    let verdict = format!("UNKNOWN (page): no_leader; {unseen}; a rollout must wait");
    assert_headline(&[&a, "--alone"], 1, &verdict).await;
}

#[tokio::test]
async fn a_majority_that_does_not_answer_may_have_a_leader() {
    let silent = [listen().await, listen().await];
    let [a, ..] = group(|[a, ..]| {
        a["leader"] = Value::Null;
        for (index, (_, address)) in silent.iter().enumerate() {
            a["members"][index + 1]["address"] = json!(address);
        }
    })
    .await;

    let (code, out, _) = ask(&["status", "--timeout", "2s", &a]).await;
    assert!(code == 1 && out.contains("UNKNOWN (page)"), "{out}");
}

#[tokio::test]
async fn a_closed_pipe_does_not_hide_the_verdict() {
    let [a, ..] = group(|[a, ..]| a["conditions"] = json!([condition("bad", "page", true)])).await;
    let (_, without_reader) = std::io::pipe().unwrap();

    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_hustings"));
    let exit = command.args(["status", &a]).stdout(without_reader).status().await.unwrap();

    assert_eq!(exit.code(), Some(1));
}

#[tokio::test]
#[ignore = "needs script (util-linux)"]
async fn a_terminal_gets_the_words_of_a_pipe_and_the_verdict_again_if_it_is_too_short() {
    crate::support::process::find("script");
    let mut urgent = condition("urgent", "page", true);
    urgent["message"] = "trouble ".repeat(30).into();
    let [a, ..] = group(|[a, ..]| a["conditions"] = json!([urgent])).await;
    let (_, piped, _) = ask(&["status", "--timeout", "60s", &a]).await;

    let verdict = "demo/main: DEGRADED (page): urgent; a rollout must wait";
    for (rows, repeated) in [(24, ""), (12, verdict)] {
        let tool = env!("CARGO_BIN_EXE_hustings");
        let line = format!("stty rows {rows} cols 80; '{tool}' status --timeout 60s {a}");
        let mut script = tokio::process::Command::new("script");
        let output = script.args(["-qec", &line, "/dev/null"]).output().await.unwrap();

        let screen = String::from_utf8(output.stdout).unwrap();
        let (tables, entry) = piped.split_at(piped.find("urgent (page").expect("its entry"));
        let expected = [tables, repeated, entry].into_iter().flat_map(str::split_whitespace);
        assert!(screen.split_whitespace().eq(expected), "{screen}");
        assert!(screen.lines().all(|row| row.len() <= 80), "{screen}");
    }
}

#[tokio::test]
async fn only_a_group_of_several_members_has_rollouts_and_former_leaders() {
    let told = "election T2: no leader before; a asked\n└─ vote T2 won";
    for members in [1, 3] {
        let [a, ..] = group(|[a, ..]| {
            a["members"].as_array_mut().unwrap().truncate(members);
            a["conditions"] = json!([condition("urgent", "page", true)]);
            a["elections"] = json!([{"candidate": "a", "term": 2, "ago_ms": 0, "told": told}]);
            a["heartbeat_ms"] = 50.into();
            a["promise_ms"] = 150.into();
        })
        .await;

        let (_, out, _) = ask(&["status", "--elections", "--timeout", "60s", &a]).await;
        for words in ["must wait", "blocks a rollout", "spare", "no leader before"] {
            assert_eq!(out.contains(words), members > 1, "{words}: {out}");
        }
        assert!(!out.contains("heartbeats"), "a routine line beside a problem: {out}");
        assert!(out.contains("End urgent.") && out.contains("\n└─ vote T2 won\n"), "{out}");
        assert_verdict(&a, 1, "degraded page urgent").await;
    }
}

#[tokio::test]
async fn the_remedy_for_an_overrun_is_given_only_after_one() {
    const REMEDY: &str = "After an `overrun`, make the job faster or its period longer.";
    let job = |name: &str, reasons: &[&str]| {
        let loss = |reason| json!({"first": "noon", "due": "noon", "count": 1, "reason": reason});
        let lost = Vec::from_iter(reasons.iter().map(loss));
        json!({"name": name, "declared": true, "attempt": 1, "failures": 0, "missed": 1, "lost": lost})
    };

    for (reasons, expected) in
        [(["downtime", "overrun"], 1), (["overrun", "failed"], 1), (["overrun", "downtime"], 0)]
    {
        let mut missed = condition("job_missed", "ticket", false);
        missed["jobs"] = json!(["report"]);
        let [a, ..] = group(|[a, ..]| {
            a["conditions"] = json!([missed]);
            a["jobs"] = json!([job("recovered", &["overrun"]), job("report", &reasons)]);
        })
        .await;

        let (_, out, _) = ask(&["status", "--timeout", "60s", &a]).await;
        assert!(out.contains(" report --"), "{out}");
        assert_eq!(out.matches(REMEDY).count(), expected, "{reasons:?}: {out}");
    }
}

#[tokio::test]
async fn the_attempts_that_were_cut_off_are_counted_apart_from_those_that_failed() {
    for (attempt, outcome, failures, gave_up, expected) in [
        (4, "running", 0, None, "3 attempts of backup were cut off"),
        (1, "interrupted", 0, None, "1 attempt of backup was cut off"),
        (5, "interrupted", 1, None, "1 attempt of backup failed, and 4 were cut off"),
        (1, "running", 0, Some("dawn"), "at least 1 attempt of backup was cut off"),
        (3, "running", 2, None, "2 attempts of backup failed"),
        (2, "failed", 5, Some("dawn"), "5 attempts of backup failed"),
    ] {
        let job = json!({
            "name": "backup", "declared": true, "due": "noon", "attempt": attempt, "missed": 0,
            "outcome": outcome, "failures": failures, "gave_up": gave_up, "error": "its error",
        });
        let [a, ..] = group(|[a, ..]| a["jobs"] = json!([job])).await;

        let (_, out, _) = ask(&["status", "--timeout", "60s", &a]).await;
        assert!(out.contains(&format!("\n{expected}: its error\n")), "{expected}: {out}");
    }
}

#[tokio::test]
async fn job_list_ends_with_the_problem_that_keeps_a_job_from_running() {
    let mut overdue = condition("job_overdue", "page", true);
    overdue["jobs"] = json!(["report"]);
    let job = json!({"name": "report", "declared": true, "attempt": 1, "failures": 0, "missed": 0});
    let [a, ..] = group(|[a, ..]| {
        a["conditions"] = json!([overdue, condition("leads_without_work", "page", true)]);
        a["jobs"] = json!([job]);
    })
    .await;

    let (_, list, _) = ask(&["job", "list", "--timeout", "60s", &a]).await;
    let (_, status, _) = ask(&["status", "--timeout", "60s", &a]).await;

    assert!(list.contains("state: overdue"), "{list}");
    assert!(list.lines().last().is_some_and(|it| it.starts_with("  Do: ")), "{list}");
    assert_eq!(list.lines().last(), status.lines().last());
}

#[tokio::test]
async fn the_gate_before_an_undrain_does_not_wait_for_that_undrain() {
    for (is_drained, exit) in [(true, 0), (false, 1)] {
        let [a, ..] = group(|[a, ..]| {
            a["drained"] = is_drained.into();
            a["work"] = json!({"state": "waiting", "failures": 0, "application": "ready"});
            a["conditions"] = json!([condition("leads_without_work", "page", true)]);
        })
        .await;

        let deadline = if is_drained { "60s" } else { "2s" };
        let (code, out, err) =
            ask(&["trial", "--ready-only", "--watch", "1s", "--deadline", deadline, &a]).await;
        assert_eq!(code.min(1), exit, "{out}{err}");
    }
}

/// Asserts the codes of the verdict, its severity and its problems. Exit status 1 blocks a rollout.
async fn assert_verdict(address: &str, exit: i32, expected: &str) {
    let (code, out, err) = ask(&["status", "--json", "--timeout", "60s", address]).await;
    let line: Value = serde_json::from_str(out.lines().next().expect(&err)).expect("JSON");
    let verdict = &line["group_verdict"];

    let problems = verdict["problems"].as_array().expect("a list");
    let codes = [&verdict["verdict"], &verdict["severity"]].into_iter().chain(problems);
    let codes = Vec::from_iter(codes.filter_map(Value::as_str)).join(" ");
    assert_eq!((code, codes.as_str()), (exit, expected), "{out}{err}");
    assert_eq!(verdict["blocks_rollout"], exit == 1, "{out}");
}

/// Asserts the verdict as a person reads it, and returns the whole report.
async fn assert_headline(arguments: &[&str], exit: i32, verdict: &str) -> String {
    let (code, out, err) = ask(&[&["status", "--timeout", "60s"], arguments].concat()).await;
    assert_eq!((code, out.lines().nth(1).map(str::trim)), (exit, Some(verdict)), "{out}{err}");
    out
}

fn condition(kind: &str, severity: &str, blocks_rollout: bool) -> Value {
    json!({
        "kind": kind, "for_ms": 5_000, "message": "trouble", "advice": format!("End {kind}."),
        "severity": severity, "blocks_rollout": blocks_rollout,
    })
}

/// Serves the statuses of a healthy group that `a` leads, after `change`. Returns the addresses.
async fn group(change: impl FnOnce(&mut [Value; 3])) -> [String; 3] {
    let ports = [("a", listen().await), ("b", listen().await), ("c", listen().await)];
    let members = ports.each_ref().map(|(node, (_, address))| {
        json!({"node": node, "address": address, "voter": true, "disk": "good", "heard_ms": 1})
    });
    let mut statuses = ports.each_ref().map(|(node, _)| {
        json!({
            "version": "9.0.0", "cluster": "demo", "group": "main", "node": node, "term": 1,
            "role": "follower", "leader": "a", "health": "healthy", "ready": true, "working": "no",
            "members": members, "conditions": [], "elections": [],
        })
    });
    statuses[0]["role"] = "leader".into();
    statuses[0]["working"] = "yes".into();
    statuses[0]["work"] = json!({"state": "running", "failures": 0, "progress_ago_ms": 21_000});
    change(&mut statuses);

    let mut statuses = statuses.into_iter();
    ports.map(|(_, (listener, address))| {
        tokio::spawn(serve(listener, statuses.next().expect("a status")));
        address
    })
}

async fn serve(listener: TcpListener, status: Value) {
    let reply = hyper::service::service_fn(move |_| {
        let reply = hyper::Response::builder().header("content-type", "application/json");
        std::future::ready(Ok::<_, Infallible>(reply.body(status.to_string()).expect("a reply")))
    });
    while let Ok((stream, _)) = listener.accept().await {
        let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        tokio::spawn(server.serve_connection(TokioIo::new(stream), reply.clone()));
    }
}
