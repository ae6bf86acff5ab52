//! Tests of what `status` says of a service that serves requests.

use hustings::internal::conditions::REQUESTS_ADVICE;
use serde_json::{Value, json};

use super::screen::{condition, job, printed, survey};

fn requests(term: u64, state: &str, cause: &str, gap: (u64, Option<u64>)) -> Value {
    json!({
        "term": term, "state": state, "gap_cause": cause,
        "error": (cause == "check_failing").then_some("no database"),
        "gap_began_ago_ms": gap.0, "gap_ended_ago_ms": gap.1,
    })
}

/// Prints the status of a group whose first members, beginning with the leader, have `all`.
fn printed_with(all: &[Value]) -> String {
    printed(&survey(|status| {
        let at = ["n1", "n2", "n3"].iter().position(|node| status["node"] == *node);
        status["requests"] = at.and_then(|at| all.get(at)).cloned().into();
    }))
}

#[test]
fn a_check_that_fails_on_all_members_has_its_error_and_no_harmful_remedy() {
    let text = printed(&survey(|status| {
        if status["role"] == "leader" {
            status["requests"] = requests(2, "check_failing", "check_failing", (26_000, None));
        }
        for member in status["members"].as_array_mut().expect("members") {
            member["willingness"] = "unfit".into();
        }

        let (mut job, mut failing) = (job("requests"), condition("job_failing"));
        (job["error"], job["failures"]) = ("no database".into(), 2.into());
        (failing["jobs"], failing["advice"]) = (json!(["requests"]), REQUESTS_ADVICE.into());
        (status["jobs"], status["conditions"]) = (json!([job]), json!([failing]));
    }));

    for part in ["no requests are admitted", "for 26s", "check fails: no database", "Do: "] {
        assert_eq!(text.matches(part).count(), 1, "{part}: {text}");
    }
    assert_eq!(text.matches("[unfit]").count(), 3, "{text}");
    for part in ["work is running", "job pause", "roll it back", "attempts"] {
        assert!(!text.contains(part), "{part}: {text}");
    }
}

#[test]
fn a_failed_set_up_is_not_taken_for_a_missing_job() {
    let text = printed(&survey(|status| {
        status["requests"] = requests(2, "ended", "setting_up", (7_000, None));
        let mut job = job("requests");
        (job["outcome"], job["error"]) = ("failed".into(), "its set-up failed".into());
        status["jobs"] = json!([job]);
    }));

    assert!(text.contains("job requests has failed") && !text.contains("Requests::job"), "{text}");
}

#[test]
fn a_leader_that_admits_no_requests_is_not_healthy() {
    for (state, part) in [
        ("starting", "has not begun"),
        ("stopping", "finish_within"),
        ("paused", "job resume 127.0.0.1:7301 requests"),
        ("ended", "does not run"),
    ] {
        let text = printed_with(&[requests(2, state, state, (9_000, None))]);

        assert!(text.contains("DEGRADED (ticket): requests_refused"), "{text}");
        assert!(text.contains(part) && !text.contains("work is running"), "{text}");
    }
}

#[test]
fn the_last_gap_is_shown_if_a_member_knows_its_beginning() {
    let elected = requests(2, "admitted", "starting", (40_100, Some(40_000)));
    let former = |term, cause| requests(term, "ended", cause, (43_000, None));
    let own = requests(2, "admitted", "check_failing", (43_000, Some(40_000)));

    let failed = "last gap in requests: 3s, until 40s ago: the health check failed: no database";
    let unknown = "requests admitted for 40s";
    for (all, expected) in [
        (vec![own], failed),
        (vec![elected.clone(), former(1, "check_failing")], failed),
        (vec![elected.clone(), former(1, "stopping")], "3s, until 40s ago: a handover"),
        (vec![elected.clone(), former(1, "ended")], unknown),
        (vec![elected.clone(), former(0, "stopping")], unknown),
        (vec![elected], unknown),
    ] {
        let text = printed_with(&all);

        assert!(text.contains(expected) && text.contains("HEALTHY"), "{expected}: {text}");
    }
}
