//! What `why` and `stats` say about the work. The recordings are of `hustings run`, most of them at
//! release b7a8ccd, and the right answers are what the commands wrote meanwhile.
//!
//! `whole` returns a sample's history and the review of its newest incident. `findings` lists that
//! review's causes, each with its members. A *gap* is a time without work.

use std::collections::BTreeSet;
use std::time::Duration;

use hustings_trace::internal::explain::{
    Objective, ObjectiveVerdict, Status, Wanted, review, states, stats,
};
use hustings_trace::{Fact, Record};

use super::incidents::{findings, history, records, whole};

#[test]
fn each_gap_has_its_cause_its_length_and_its_remedy() {
    use Status::{Degraded, Healthy, Leaderless};
    for (sample, cause, status, seconds, remedy) in [
        ("bad_deploy.spans", "work_failed m1 m2 m3", Degraded, 22.1, "roll it back"),
        ("child_exits_0.spans", "work_finished m1", Degraded, 24.6, "`--restart always`"),
        ("all_drained.journal", "drained m1 m2 m3", Degraded, 16.0, "undrain ADDRESS m1`"),
        ("certificates_expire.journal", "certificate_expired m1 m2 m3", Leaderless, 11.2, "renew"),
        ("rolling_restart.journal", "planned m1", Healthy, 0.1, "nothing."),
        ("survivors_process_dead.journal", "unknown m3", Degraded, 2.6, "why its process ended"),
    ] {
        let (_, review) = whole(sample);
        assert_eq!((&*findings(&review)[0], review.state.status), (cause, status), "{review}");
        let workless = review.to_json()["workless_s"].as_f64().expect("a gap");
        assert!((workless - seconds).abs() < 0.1, "{review}");
        assert!(review.advice().contains(remedy), "{review}");
        assert_eq!(review.is_nothing_to_do(), status == Healthy, "{review}");
    }
}

#[test]
fn a_run_of_failures_is_one_incident_at_any_moment_of_it() {
    let (history, newest) = whole("bad_deploy.spans");
    let json = newest.to_json();
    let state = &json["state"];
    assert!(state["status"] == "degraded" && state["severity"] == "page", "{newest}");
    assert!(state["work"]["state"] == "failing" && json["gap"]["failures"] == 29, "{newest}");
    assert_eq!(state["work"]["since"], "2026-12-26T15:22:14.571Z", "{newest}");
    assert!(newest.brief().contains("failed (exit status 3) 29 times"), "{newest}");

    let from = newest.explanation.expect("an incident").from;
    for seconds in 0..22 {
        let then = review(&history, Wanted::At(from.after(Duration::from_secs(seconds))));
        assert_eq!(then.expect("a review").explanation.expect("an incident").from, from);
    }
}

#[test]
fn a_journal_that_does_not_say_how_the_work_ended_is_not_reported_as_healthy() {
    let json = whole("bad_deploy.journal").1.to_json();
    assert_eq!(json["cause"]["candidates"], serde_json::json!(["work_failed", "work_finished"]));
    assert_eq!((&json["gap"]["failures"], &json["nothing_to_do"]), (&29.into(), &false.into()));
}

#[test]
fn a_finished_command_is_no_work_in_any_command() {
    let (history, _) = whole("child_exits_0.spans");
    let stats = stats(&history);
    assert!((stats.share(stats.worked) - 0.30).abs() < 0.01);
    assert!(states(&history, history.span().1).iter().all(|state| !state.is_working));
    assert!(history.eras()[0].work_ended.is_some());
}

#[test]
fn the_gap_after_a_frozen_member_is_a_bound() {
    let (_, review) = whole("supervisor_frozen.journal");
    let gap = &review.to_json()["gap"];
    assert!(gap["min_s"].as_f64() < Some(0.4) && Some(0.4) < gap["max_s"].as_f64(), "{gap}");
    let brief = review.brief();
    assert!(brief.contains("Gap: no work for up to 2.65 s.\n"), "{brief}");
    assert!(
        review.to_string().contains("No leader for up to 2.65 s (detection up to 2.64 s"),
        "{review}"
    );
}

/// Release 0.1.3 recorded this crash.
#[test]
fn the_wait_for_the_tolerance_is_shown_only_if_its_start_was_recorded() {
    let mut records = records("tolerated_crash.journal");
    let explain = |records: &[Record]| {
        let history = history(records.to_vec()).expect("a group");
        review(&history, Wanted::Term(2)).expect("a term").to_string()
    };
    let whole = explain(&records);
    assert!(whole.contains("213 ms later (connection lost), and waited 2.27 s for"), "{whole}");
    assert!(
        whole.contains("(detection up to 213 ms, wait for `tolerate_pauses` 2.27 s"),
        "{whole}"
    );

    records.retain(|record| !matches!(record.fact, Fact::Other { .. }));
    let partial = explain(&records);
    assert!(partial.contains("(detection up to 2.48 s, pre-vote"), "{partial}");
}

/// The commands ran for 78 % of the time.
#[test]
fn the_term_of_a_leader_without_records_decides_no_objective() {
    use ObjectiveVerdict::{Fail, Pass, Undecided};
    let (history, review) = whole("survivors_process_dead.journal");
    assert_eq!(review.to_json()["cause"]["candidates"], serde_json::json!(["crash", "cut"]));
    for of in ["work", "exclusive"] {
        let verdicts = [0.3, 0.75, 0.9].map(|share| {
            let objective =
                Objective::parse(&format!("[a]\navailability = '{of}'\nshare = {share}"));
            objective.expect("an objective")[0].judge(&stats(&history)).verdict()
        });
        assert_eq!(verdicts, [Pass, Undecided, Fail], "{of}");
    }
}

#[test]
fn a_leadership_whose_beginning_was_removed_keeps_its_length() {
    let all = records("rolling_restart.journal");
    let is_end = |record: &&Record| matches!(record.fact, Fact::GuardRevoked { .. });
    let end = all.iter().find(is_end).expect("a handover").wall;
    let history =
        history(all.iter().filter(|record| record.wall >= end).cloned()).expect("a group");
    let text = review(&history, Wanted::Term(2)).expect("a review").to_string();
    assert!(text.contains("of T1 (led for 18.13 s)"), "{text}");
}

// The recordings below are of `tests/chaos/work`.

#[test]
fn a_contested_first_election_or_a_quick_restart_is_no_alarm() {
    for (sample, expected) in [
        ("contested_start.journal", &["planned b"][..]),
        ("split_start.journal", &["work_stalled a b c"]),
        ("split_drain.journal", &["drained a b c"]),
        ("quick_restart.journal", &["planned b", "planned a", "planned c"]),
    ] {
        assert_eq!(findings(&whole(sample).1), expected, "{sample}");
    }
}

#[test]
fn work_that_was_killed_at_the_drain_limit_has_its_gap() {
    let json = whole("contested_start.journal").1.to_json();
    assert_eq!(json["dropped_work"][0]["workless_s"], json["gap"]["max_s"]);
}

#[test]
fn neither_a_transfer_nor_an_early_liveness_record_splits_a_run_of_failures() {
    for (sample, failures) in [("fails_on_one.journal", 2), ("early_sign.journal", 9)] {
        assert_eq!(whole(sample).1.to_json()["gap"]["failures"], failures, "{sample}");
    }
}

#[test]
fn a_command_that_its_guard_ended_is_no_planned_handover() {
    assert_eq!(findings(&whole("guard_ends_command.journal").1), ["cut b"]);
}

fn part(sample: &str, keep: impl FnMut(&Record) -> bool) -> serde_json::Value {
    let history = history(records(sample).into_iter().filter(keep)).expect("a group");
    review(&history, Wanted::Newest).expect("a review").to_json()
}

#[test]
fn a_window_that_begins_with_a_failure_shows_it() {
    let all = records("fails_on_one.journal");
    let walls = |is_it: fn(&Fact) -> bool| {
        all.iter().filter(move |record| is_it(&record.fact)).map(|record| record.wall)
    };
    let failure = walls(|fact| matches!(fact, Fact::WorkOutcome { .. })).min().expect("a failure");
    let end = walls(|fact| matches!(fact, Fact::Handover { .. })).max().expect("a handover");

    let json = part("fails_on_one.journal", |record| failure <= record.wall);
    assert!(json["gap"]["failures"] == 2 && json["gap"]["max_s"].is_number(), "{json}");
    let json = part("fails_on_one.journal", |record| end <= record.wall);
    assert_eq!(json["cause"]["candidates"], serde_json::json!(["work_failed", "work_stalled"]));
}

#[test]
fn without_its_journal_a_leader_that_handed_over_may_have_failed() {
    let json = part("contested_start.journal", |record| &*record.who.node != "b");
    let candidates = json["cause"]["candidates"].as_array().expect("candidates");
    assert!(candidates.contains(&"work_failed".into()), "{json}");
}

#[test]
fn calls_that_fail_briefly_during_a_failover_are_no_cut() {
    assert_eq!(findings(&whole("busy_failover.journal").1), ["crash a"]);
}

#[test]
fn the_handover_of_a_witness_does_not_hide_the_crash_before_it() {
    assert_eq!(findings(&whole("witness_succeeds.journal").1)[0], "crash b");
}

#[test]
fn a_replaced_member_is_no_fault_with_or_without_its_journal() {
    assert!(whole("follower_replaced.journal").1.is_nothing_to_do());
    let json = part("follower_replaced.journal", |record| &*record.who.node != "a");
    assert_eq!(json["nothing_to_do"], true, "{json}");
}

/// The commands' own log shows 12 failures, and no work for 28.2 s but their few milliseconds.
#[test]
fn the_terms_of_a_leader_without_records_widen_the_bound_of_a_crash_loop() {
    let gap = &whole("survivors_of_crash_loop.journal").1.to_json()["gap"];
    assert!(gap["min_s"].as_f64() < Some(27.8) && Some(27.8) < gap["max_s"].as_f64(), "{gap}");
}

#[test]
fn a_prompt_first_start_is_no_fault_when_journals_are_missing() {
    for (sample, only) in [("crash_loop", None), ("drain", None), ("restart", Some("a"))] {
        let mut records = records(&format!("survivors_of_{sample}.journal"));
        records.retain(|record| only.is_none_or(|node| *record.who.node == *node));
        let history = history(records).expect("a group");
        let start = review(&history, Wanted::Term(1)).expect("a term").to_json();
        assert_eq!(start["cause"]["cause"], "cold_start", "{start}");
        let elected = start["to"].as_str().expect("an end");
        let also = start["also"].as_array().expect("a list");
        assert!(also.iter().all(|other| other["at"].as_str() > Some(elected)), "{start}");
    }
}

#[test]
fn a_planned_handover_without_its_journal_does_not_hide_an_earlier_failure() {
    let found = findings(&whole("survivors_of_failure_then_shutdown.journal").1);
    assert_eq!(found[0], "work_failed a");
    assert!(found[1..].iter().all(|other| other.starts_with("planned")), "{found:?}");
}

#[test]
fn a_follower_alone_does_not_call_a_restarted_member_missing() {
    let running =
        |record: &Record| *record.who.node == *"b" && !matches!(record.fact, Fact::Stopped { .. });
    let state = &part("survivors_of_restart.journal", running)["state"];
    assert_eq!((&state["status"], &state["missing"]), (&"unknown".into(), &serde_json::json!([])));
}

/// a woke from 7 s of SIGSTOP, and timed out once before its successor had reconnected.
#[test]
fn a_late_reconnect_after_a_pause_is_no_network_cut() {
    let (_, review) = whole("late_reconnect_after_pause.journal");
    assert_eq!(findings(&review), ["paused a"], "{review}");
}

/// All were killed and restarted. b then led T2 for 24 ms, and c won T4.
#[test]
fn a_contested_election_does_not_hide_the_crash_before_it() {
    let (history, newest) = whole("contested_restart.journal");
    assert_eq!(findings(&newest), ["crash a b c"], "{newest}");
    let runoff = review(&history, Wanted::Term(4)).expect("a term");
    assert_eq!(findings(&runoff)[0], "split_vote", "{runoff}");
}

#[test]
fn copied_directories_and_rotated_journals_are_not_blamed_on_the_network() {
    for (sample, expected, text) in [
        ("leader_copied.journal", "misconfigured n2", "copies of the data directory of n2"),
        ("follower_copied.journal", "misconfigured n2", "Never start a copy"),
        ("rotated_at_handover.journal", "unknown n1", "Do: to find out what happened to n1"),
        ("old_copy_restored.journal", "lost_disk", "with an old copy of its data"),
        ("old_copy_restored.journal", "lost_disk", "from a backup or snapshot"),
        ("leader_copied_late_exit.journal", "misconfigured n1", "Do: stop every process of n1"),
        ("leader_copied_late_exit.journal", "misconfigured n1", "Gap: no work for 2.4"),
        ("crash_beside_copy.journal", "crash n1", "Gap: no work for up to 2.6"),
        ("restored_follower.journal", "lost_disk n1", "DEGRADED (ticket): work is running"),
        ("crash_after_restore.journal", "crash n2", "Do: start n2, "),
    ] {
        let (_, review) = whole(sample);
        let has = |cause| findings(&review).iter().any(|it| it.contains(cause));
        assert!(has(expected) && !has("cut") && review.to_string().contains(text), "{review}");
    }
}

#[test]
fn a_failure_that_rotation_removed_is_not_called_planned() {
    let (_, review) = whole("rotated_at_failure.journal");
    assert_eq!(findings(&review), ["work_failed n1 n2 n3"], "{review}");
}

/// The command had failed nine times, and journals of 8 KiB kept only the last election.
#[test]
fn a_crash_loop_that_rotation_removed_is_still_reported() {
    let (_, review) = whole("rotated_in_crash_loop.journal");
    let candidates = &review.to_json()["cause"]["candidates"];
    assert!(review.state.conditions.contains_key("work_failing"), "{review}");
    assert!(candidates.as_array().unwrap().contains(&"work_failed".into()), "{review}");
}

/// The members were restarted 1.3 s apart, and the command wrote nothing for 9.4 s.
#[test]
fn restarts_that_do_not_wait_for_readiness_are_an_incident() {
    let (_, review) = whole("hasty_restarts.journal");
    assert!(review.advice().starts_with("wait until a restarted member is ready"), "{review}");
    assert!(!review.brief().contains("No incident"), "{review}");
}

/// A member that was paused, cut off or down hears of the next leader long after its election. A
/// follower that shuts down has renewed the leader's lease since its last sign of life. A leader
/// whose port is found closed may have led until then.
#[test]
fn one_journal_proves_no_longer_gap_than_all_journals() {
    for sample in [
        "late_reconnect_after_pause",
        "cut_leader",
        "rolling_restart",
        "lost_lease_as_request",
        "crash_beside_copy",
    ] {
        let all = records(&format!("{sample}.journal"));
        let whole = history(all.clone()).expect("a group");

        for node in BTreeSet::from_iter(all.iter().map(|record| &record.who.node)) {
            let own = all.iter().filter(|record| record.who.node == *node).cloned();
            let part = history(own).expect("a group");
            for term in part.eras().iter().skip(1).map(|era| era.term) {
                let [part, whole] = [&part, &whole].map(|it| review(it, Wanted::Term(term)));
                let (Ok(part), Ok(whole)) = (part, whole) else { continue };
                let least = part.to_json()["gap"]["min_s"].as_f64().unwrap_or_default();
                let most = whole.to_json()["gap"]["max_s"].as_f64().unwrap_or(f64::MAX);

                // The members' clocks agree only to within a few milliseconds.
                assert!(least <= most + 0.02, "{sample}, {node}, T{term}\n{part}\n{whole}");
            }
        }
    }
}
