//! `why` on evidence that is cut by a window, by rotation or by a lost disk, or that ends at a bad
//! moment. The recordings are of `hustings run`, and the right answers are what its commands wrote.

use hustings::trace::explain::{Moment, Review, Status, Wanted, review};

use super::incidents::{findings, history, records, whole};

fn window(sample: &str, since: &str, until: &str) -> Review {
    let at = |time| Moment::parse(&format!("2026-12-26T{time}Z"), Moment(0)).expect("a time").0;
    let is_within = |wall| (at(since)..=at(until)).contains(&wall);
    let records = records(sample).into_iter().filter(|record| record.wall.is_some_and(is_within));
    review(&history(records).expect("a group"), Wanted::Newest).expect("a review")
}

#[test]
fn an_outage_that_began_before_the_window_is_no_cold_start() {
    let review = window("quorum_lost_then_failures.journal", "20:22:30", "20:23:10");
    assert_eq!(findings(&review)[0], "no_quorum a c", "{review}");
}

#[test]
fn a_window_that_ends_without_work_is_not_healthy() {
    let review = window("quorum_lost_then_failures.journal", "20:23:28", "20:23:32");
    assert_eq!((review.state.status, review.is_nothing_to_do()), (Status::Degraded, false));
}

#[test]
fn dropped_work_has_the_gap_that_followed() {
    let review = window("quorum_lost_then_failures.journal", "20:22:00", "20:23:10");
    assert!(review.brief().contains("lost its lease in T2; no work for 30.44 s"), "{review}");
}

#[test]
fn a_wiped_member_that_repeats_a_pre_vote_has_no_clock_skew() {
    let review = window("wiped_leader_asks_again.journal", "20:21:00", "20:21:44.3");
    assert!(!review.to_string().contains("the clock of"), "{review}");
}

#[test]
fn a_wiped_member_that_has_returned_is_not_said_to_have_no_records() {
    let brief = whole("wiped_leader_returns.journal").1.brief();
    assert!(brief.contains("its records begin") && !brief.contains("no records"), "{brief}");
}

#[test]
fn work_that_is_slow_to_stop_is_reported() {
    let review = window("killed_while_stopping.journal", "20:23:00", "20:23:50");
    assert!(review.state.to_string().contains("was asked to stop 21.86 s ago"), "{review}");
    assert!(review.advice().contains("drain_limit"), "{review}");
    let brief = whole("killed_while_stopping.journal").1.brief();
    assert!(brief.contains("whose work was asked to stop at 20:23:26.849"), "{brief}");
}

#[test]
fn work_that_keeps_exiting_with_0_is_reported() {
    let review = window("exits_0_repeatedly.journal", "20:21:00", "20:22:01");
    assert_eq!(review.state.status, Status::Degraded);
    assert!(review.advice().contains("ended without an error"), "{review}");
}

#[test]
fn a_stall_that_began_before_the_window_keeps_its_time() {
    let brief = window("stalled_then_killed.journal", "20:21:15", "20:21:41").brief();
    assert!(brief.contains("stopped showing progress at 20:21:14.531"), "{brief}");
    assert!(brief.contains("Gap: no work for at least"), "{brief}");
}

#[test]
fn a_crash_after_a_stall_did_not_begin_the_incident() {
    let (_, review) = whole("stalled_then_killed.journal");
    assert_eq!(findings(&review), ["work_stalled a", "crash a"]);
    assert!(!review.brief().contains("It began with"), "{review}");
}

#[test]
fn the_first_record_after_a_rotation_is_no_election_and_no_start_of_work() {
    let brief = whole("rotated_election.journal").1.brief();
    assert!(
        brief.contains("a leads T2, since an election that is not in the evidence."),
        "{brief}"
    );
    assert!(brief.contains("were rotated away"), "{brief}");
}

#[test]
fn a_resignation_whose_reason_was_rotated_away_is_no_crash() {
    let (_, review) = whole("rotated_resignation.journal");
    let candidates =
        serde_json::json!(["planned", "work_failed", "work_stalled", "slow_disk", "failed_disk"]);
    assert_eq!(review.to_json()["cause"]["candidates"], candidates, "{review}");
    assert!(!review.brief().contains("at least 0.00 ms)"), "{review}");
}
