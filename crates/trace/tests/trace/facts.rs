//! The tables of `why`, for recorded incidents whose truth is known.

use serde_json::Value;

use super::incidents::{findings, whole};

fn table(sample: &str, name: &str) -> Vec<Value> {
    let (_, review) = whole(sample);
    review.to_json()["facts"][name].as_array().expect("rows").clone()
}

fn column(rows: &[Value], key: &str) -> Vec<String> {
    rows.iter().map(|row| row[key].as_str().expect("a text").to_owned()).collect()
}

#[test]
fn each_voter_has_its_state_and_the_spare_ones_are_counted() {
    for (sample, states, counts) in [
        ("healthy.journal", ["running"; 3], "3, needed 2, spare 1"),
        ("kill_follower.journal", ["running", "stopped", "running"], "3, needed 2, spare 0"),
        ("kill_follower.spans", ["running", "stopped", "running"], "3, needed 2, spare 0"),
    ] {
        assert_eq!(column(&table(sample, "voters"), "state"), states, "{sample}");
        assert!(whole(sample).1.brief().contains(&format!("\nVoters: {counts}\n")), "{sample}");
    }
}

#[test]
fn a_frozen_member_is_silent_and_a_removed_one_is_not_a_member() {
    let frozen = column(&table("followers_still_frozen.journal", "voters"), "state");
    assert_eq!(frozen.iter().filter(|state| *state == "silent").count(), 2, "{frozen:?}");

    let replaced = column(&table("follower_replaced.journal", "voters"), "state");
    assert_eq!(replaced, ["running", "running", "running", "not_a_member"]);
}

#[test]
fn a_link_is_broken_only_if_both_of_its_ends_ran() {
    for sample in ["cut_leader.journal", "cut_leader.spans", "wrong_peer_port.journal"] {
        assert!(!table(sample, "links").is_empty(), "{sample}");
    }
    for sample in [
        "healthy.journal",
        "kill_follower.journal",
        "kill_leader_restart.spans",
        "follower_replaced.journal",
        "followers_paused.journal",
        "followers_still_frozen.journal",
        "leaders_disk_hangs.journal",
        "power_loss.journal",
        "rolling_restart.journal",
    ] {
        assert_eq!(table(sample, "links"), [] as [Value; 0], "{sample}");
    }
}

#[test]
fn the_facts_precede_the_cause_and_the_steps_follow_their_order() {
    for sample in ["deploy_with_a_member_down.journal", "jobs_without_quorum.journal"] {
        let (_, review) = whole(sample);
        let text = review.to_string();
        let places = ["\nVoters: ", "\nGap: ", "\nChanges", "\nCause: "].map(|it| text.find(it));
        assert!(places[0].is_some() && places.is_sorted(), "{text}");

        let printed = text.lines().filter_map(|line| line.trim().strip_prefix("Do: "));
        assert_eq!(review.to_json()["steps"], Value::from_iter(printed), "{text}");
    }
}

#[test]
fn an_ordinary_incident_fits_in_30_lines_and_lists_no_guesses() {
    for sample in [
        "busy_failover.journal",
        "cut_leader.journal",
        "followers_still_frozen.journal",
        "kill_follower.journal",
        "report_fails.journal",
        "rolling_restart.journal",
    ] {
        let text = whole(sample).1.brief();
        assert!(text.lines().count() <= 30 && !text.contains("possible causes"), "{text}");
    }
}

/// n2 is killed, and n3 loses its disk with its journal. At the end n1 and n3 are shut down.
#[test]
fn an_empty_disk_is_a_change_and_the_last_shutdown_is_no_lost_quorum() {
    let (_, review) = whole("wiped_beside_crash.journal");
    let changes = column(&table("wiped_beside_crash.journal", "changes"), "what");

    assert_eq!(changes[0], "n1 and n2 started");
    assert_eq!(changes[2], "n3 started with an empty disk");
    assert_eq!(findings(&review), ["crash n2", "planned n1 n3"]);
}

/// Each member was started with `--join`, within 70 ms of the others.
#[test]
fn members_that_all_wait_to_be_added_cannot_vote_and_are_not_called_absent() {
    let (_, review) = whole("all_join.journal");
    let notes = column(&table("all_join.journal", "voters"), "note");

    assert_eq!(notes, ["cannot vote: not a member"; 3]);
    assert_eq!(findings(&review), ["unknown"]);
    assert!(review.advice().contains("without join"), "{review}");
}

/// n2 and n3 can write no file, so their journals end before the fault.
#[test]
fn a_refused_vote_shows_a_failed_disk_that_its_own_journal_cannot() {
    let (_, review) = whole("disks_cannot_write.journal");

    assert_eq!(findings(&review)[0], "failed_disk n2 n3");
    assert!(review.brief().contains("\nVoters: 3, needed 2\n"), "{review}");
}

/// All links become slow at 17:00:22. The followers had last heard each other at their start.
#[test]
fn a_link_between_followers_is_not_dated_by_their_last_message() {
    let began = column(&table("links_too_slow.journal", "links"), "from");

    assert_eq!(began.len(), 6);
    assert!(began.iter().all(|at| at.as_str() > "2026-12-31T17:00:22"), "{began:?}");
}

/// Every run waits for the database. Three leaders are killed during one, and two more runs fail.
#[test]
fn crashes_that_interrupt_a_run_are_part_of_its_gap() {
    let (_, review) = whole("killed_during_runs.journal");

    assert_eq!(review.to_json()["from"], "2026-12-31T17:31:44.312Z", "{review}");
    assert!(!review.is_nothing_to_do(), "{review}");
}

#[test]
fn a_start_a_planned_change_and_an_unknown_cause_have_no_line_but_stay_in_the_json() {
    for (sample, cause) in [
        ("healthy.journal", "cold_start"),
        ("rolling_restart.journal", "planned"),
        ("all_join.journal", "unknown"),
    ] {
        let (_, review) = whole(sample);
        assert_eq!(review.to_json()["cause"]["cause"], cause);
        assert!(!review.to_string().contains("Cause: "), "{review}");
    }
}

#[test]
fn a_crash_that_no_member_saw_has_a_range_of_time() {
    let is_range = |what: &String| what.contains("without a recorded shutdown, between ");
    assert!(column(&table("power_loss.journal", "changes"), "what").iter().any(is_range));
    assert!(!column(&table("kill_follower.journal", "changes"), "what").iter().any(is_range));
}

/// The leader heard m1 for 17 ms after its last record, and nobody found its port closed.
#[test]
fn a_crash_is_not_listed_before_its_range_of_time() {
    let rows = table("crash_after_last_record.journal", "changes");
    let is_crash = |row: &&Value| row["what"].as_str().unwrap().contains("between 12:42:23.444");

    assert_eq!(rows.iter().find(is_crash).expect("a crash")["at"], "2027-01-03T12:42:23.444Z");
}
