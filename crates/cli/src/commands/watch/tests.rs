//! Tests of plain `hustings watch`, and the fabricated surveys that the screen's tests share.

use std::assert_matches;

use hustings::NodeId;
use hustings::message::CallError;
use hustings::status::{ConditionStatus, Status};

use super::*;

const NODES: [&str; 3] = ["planner-0", "planner-1", "planner-2"];
pub(crate) const REMEDY: &str =
    "and restart a process that keeps a broken connection. Its log has more.";

/// The members lead in turn. The work runs in `term`, and failed with `error` in each earlier one.
pub(crate) fn attempt(term: u64, error: &str) -> Survey {
    let leader_of = |term: u64| NODES[usize::try_from(term % 3).expect("an index")];
    let members = NODES.map(|node| json!({"node": node, "voter": true, "disk": "good"}));

    let mut group = Group::default();
    for node in NODES {
        let leads = node == leader_of(term);
        let failed: Vec<u64> = (1..term).filter(|term| leader_of(*term) == node).collect();
        let last_failure = failed.last().map(|last| {
            json!({"kind": "error", "message": error, "term": last, "ago_ms": (term - last) * 3_000})
        });
        let failing = (failed.last() > Some(&1)).then(
            || json!({"kind": "work_failing", "for_ms": 0, "message": error, "advice": REMEDY}),
        );
        let status = json!({
            "version": "0.1.1", "cluster": "demo", "group": "main", "node": node, "term": term,
            "role": if leads { "leader" } else { "follower" }, "leader": leader_of(term),
            "health": "healthy", "ready": true, "working": if leads { "yes" } else { "no" },
            "work": {"state": "waiting", "failures": failed.len(), "last_failure": last_failure},
            "members": members, "conditions": Vec::from_iter(failing),
            "elections": [{"candidate": node, "term": term, "ago_ms": 0, "told": "won ".repeat(50)}],
        });
        let status: Status = serde_json::from_value(status).expect("a status");
        group.statuses.insert(status.node.clone(), status);
    }
    Survey { groups: [("demo/main".to_owned(), group)].into(), ..Survey::default() }
}

pub(crate) fn changed(mut survey: Survey, change: impl FnMut(&mut Status)) -> Survey {
    survey.groups.values_mut().flat_map(|group| group.statuses.values_mut()).for_each(change);
    survey
}

/// Makes `nodes` unreachable with `error`.
fn without(mut survey: Survey, nodes: &[&str], error: &CallError) -> Survey {
    let group = survey.groups.get_mut("demo/main").expect("the group");
    for node in nodes {
        let node = NodeId::new(*node).expect("a name");
        group.statuses.remove(&node);
        group.unreachable.insert(node, (String::new(), error.clone()));
    }
    survey
}

/// A log that has seen a run of failures up to term 5, and so *folds* retries into a summary.
fn folding() -> ChangeLog {
    let mut log = ChangeLog::default();
    let first = log.lines(&attempt(5, "request 5 timed out"), Duration::ZERO).join("\n");
    assert!(first.contains("leads term 5") && first.contains("timed out"), "{first}");
    log
}

#[test]
fn retries_are_counted_in_text_and_listed_in_json() {
    let mut log = folding();
    for term in 6..20 {
        let survey = attempt(term, &format!("request {term} timed out"));
        assert_eq!(log.lines(&survey, Duration::from_secs(term)), [""; 0]);
    }
    let summary = log.lines(&attempt(20, "request 5 timed out"), Duration::from_secs(30));
    assert_matches!(&summary[..], [line] if line.contains("15 more failures"));

    let json = changes_json(&facts(&attempt(6, "error")), &facts(&attempt(7, "error")));
    assert_eq!(json.len(), 3, "{json:?}"); // The leader and two members' roles have changed.
}

#[test]
fn a_job_that_is_overdue_in_each_backoff_is_printed_once_per_member() {
    let retry = |term| attempt(term, "request 5 timed out");
    let overdue = json!({"kind": "job_overdue", "for_ms": 0, "message": "overdue", "advice": ""});
    let overdue: ConditionStatus = serde_json::from_value(overdue).expect("a condition");
    let backoff = |term| changed(retry(term), |status| status.conditions.push(overdue.clone()));

    let mut log = folding();
    let polls = [backoff(6), retry(6), backoff(7), retry(7)];
    assert_eq!(polls.map(|survey| log.lines(&survey, Duration::ZERO).len()), [3, 0, 0, 0]);
}

#[test]
fn other_changes_during_retries_are_printed_at_once() {
    let retry = || attempt(6, "request 6 timed out");
    for (survey, expected) in [
        (attempt(6, "disk full"), "disk full"),
        (without(retry(), &["planner-1"], &CallError::Refused), "planner-1: does not answer"),
        (changed(retry(), |status| status.ready = false), "not ready"),
        (changed(retry(), |status| status.leader = None), "main: no leader"),
        (changed(retry(), |status| status.term = 7), "main: planner-0 leads term 7"),
        (changed(retry(), |status| status.conditions.clear()), "leader, ready, work is running"),
    ] {
        let lines = folding().lines(&survey, Duration::from_secs(1)).join("\n");
        assert!(lines.contains(expected), "{expected}: {lines}");
    }
}

#[test]
fn a_new_rating_is_printed_at_once_and_ageing_progress_is_no_change() {
    let retry = || attempt(5, "request 5 timed out");
    let lowered = changed(retry(), |status| {
        status.conditions[0].severity = Some("ticket".into());
        status.conditions[0].blocks_rollout = Some(false);
    });
    let lines = folding().lines(&lowered, Duration::ZERO).join("\n");
    assert!(lines.contains("DEGRADED (ticket)") && lines.contains("timed out [ticket]"));

    let aged = changed(retry(), |it| it.work.as_mut().expect("work").progress_ago_ms = Some(9));
    assert_eq!(folding().lines(&aged, Duration::ZERO), [""; 0]);
    assert_eq!(changes_json(&facts(&retry()), &facts(&aged)), [""; 0]);
}

#[test]
fn a_pause_is_printed_once() {
    let paused = |count: u64| {
        let jobs = json!([{
            "name": "report", "declared": true, "attempt": 2, "failures": 2, "missed": 0,
            "outcome": "failed", "error": "error", "paused": {"at": "12:00", "by": "ann"},
            "lost": [{"first": "12:05", "due": "13:00", "count": count, "reason": "paused"}],
        }]);
        changed(attempt(1, ""), |it| it.jobs = serde_json::from_value(jobs.clone()).expect("jobs"))
    };

    let first = facts(&paused(1));
    assert_eq!(first["demo/main job report"].state, "paused by ann at 12:00");
    assert_eq!(first, facts(&paused(2)));
}

#[test]
fn status_and_watch_print_a_remedy_once_for_all_members() {
    let survey = attempt(6, "no database");
    let mut status = Vec::new();
    crate::commands::status::print(&survey, false, &mut status).expect("it is printed");
    let watched = ChangeLog::default().lines(&survey, Duration::ZERO).join("\n");

    for (text, ratings) in [(String::from_utf8(status).expect("UTF-8"), 1), (watched, 3)] {
        assert_eq!(
            (text.matches("page, blocks").count(), text.matches(REMEDY).count()),
            (ratings, 1),
            "{text}"
        );
    }
}

#[test]
fn a_line_of_a_later_day_has_its_date() {
    use hustings_trace::internal::explain::Moment;
    let began = Moment::parse("2026-12-20T23:59:58.853", Moment(0)).expect("a time");
    let after = |seconds| change_log::timestamp(began.after(Duration::from_secs(seconds)), began);

    assert_eq!([after(1), after(2)], ["23:59:59", "2026-12-21 00:00:00"]);
}
