//! `why` on evidence that is cut by a window, by rotation or by a lost disk, or that ends at a bad
//! moment. The recordings are of `hustings run`, and the right answers are what its commands wrote.

use std::time::Duration;

use hustings_trace::internal::explain::{Moment, Review, Status, Wanted, review, stats};
use hustings_trace::{Fact, Record};

use super::incidents::{findings, history, records, whole};

fn window(sample: &str, since: &str, until: &str) -> Review {
    let records = records(sample);
    let newest = Moment(records.iter().filter_map(|record| record.wall).max().expect("a time"));
    let at = |time| {
        Moment::parse(&format!("{}T{time}Z", &newest.to_string()[..10]), newest).expect("a time").0
    };
    let is_within = |wall| (at(since)..=at(until)).contains(&wall);
    let records = records.into_iter().filter(|record| record.wall.is_some_and(is_within));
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
    let dropped = &review.to_json()["dropped_work"][0];
    assert!(dropped["cause"] == "lease_lost" && dropped["term"] == 2, "{dropped}");
    assert!((dropped["workless_s"].as_f64().expect("a gap") - 30.44).abs() < 0.005, "{dropped}");
}

#[test]
fn a_wiped_member_that_repeats_a_pre_vote_has_no_clock_skew() {
    let review = window("wiped_leader_asks_again.journal", "20:21:00", "20:21:44.3");
    assert!(!review.to_string().contains("the clock of"), "{review}");
}

#[test]
fn a_wiped_member_that_has_returned_is_not_said_to_have_no_records() {
    let json = whole("wiped_leader_returns.journal").1.to_json().to_string();
    assert!(json.contains("its records begin") && !json.contains("no records"), "{json}");
}

#[test]
fn work_that_is_slow_to_stop_is_reported() {
    let review = window("killed_while_stopping.journal", "20:23:00", "20:23:50");
    let stopping_since = &review.to_json()["state"]["work"]["stopping_since"];
    assert_eq!(stopping_since, "2026-12-26T20:23:26.849Z", "{review}");
    assert!(review.advice().contains("drain_limit"), "{review}");
    let text = whole("killed_while_stopping.journal").1.to_string();
    assert!(text.contains("whose work was asked to stop at 20:23:26.849"), "{text}");
}

#[test]
fn work_that_keeps_exiting_with_0_is_reported() {
    let review = window("exits_0_repeatedly.journal", "20:21:00", "20:22:01");
    assert_eq!(review.state.status, Status::Degraded);
    assert!(review.brief().contains("ended without an error several times"), "{review}");
}

#[test]
fn a_stall_that_began_before_the_window_keeps_its_time() {
    let review = window("stalled_then_killed.journal", "20:21:15", "20:21:41");
    let json = review.to_json();
    assert_eq!(json["cause"]["cause"], "work_stalled", "{review}");
    assert_eq!(json["cause"]["at"], "2026-12-26T20:21:14.531Z", "{review}");
    assert!(json["gap"]["min_s"].as_f64() > Some(0.0) && json["gap"]["max_s"].is_null(), "{json}");
}

#[test]
fn a_crash_after_a_stall_did_not_begin_the_incident() {
    let (_, review) = whole("stalled_then_killed.journal");
    assert_eq!(findings(&review), ["work_stalled a", "crash a"]);
}

#[test]
fn the_first_record_after_a_rotation_is_no_election_and_no_start_of_work() {
    let text = whole("rotated_election.journal").1.to_string();
    assert!(text.contains("a leads T2, since an election that is not in the evidence."), "{text}");
    assert!(text.contains("were rotated away"), "{text}");
}

#[test]
fn a_resignation_whose_reason_was_rotated_away_is_no_crash() {
    let (_, review) = whole("rotated_resignation.journal");
    let candidates =
        serde_json::json!(["planned", "work_failed", "work_stalled", "slow_disk", "failed_disk"]);
    assert_eq!(review.to_json()["cause"]["candidates"], candidates, "{review}");
    assert!(!review.brief().contains("at least 0.00 ms)"), "{review}");
}

/// b and c were frozen, and nobody led for 14.84 s, or 43 % of the time.
#[test]
fn a_pause_of_both_followers_is_an_outage_without_the_leaders_journal() {
    let records = records("followers_paused.journal").into_iter();
    let history = history(records.filter(|record| record.who.node != "a")).expect("a group");
    let review = review(&history, Wanted::Newest).expect("a review");
    assert_eq!(findings(&review), ["paused b c"], "{review}");
    let outage = review.outage.expect("an outage");
    assert!(outage.at_least.as_secs_f64() < 14.84, "{review}");
    assert!(outage.at_most.as_secs_f64() > 14.84, "{review}");
    let stats = stats(&history);
    assert!(stats.share(stats.led) < 0.57);
}

/// The last progress was at 05:34:13.9.
#[test]
fn a_stall_that_was_reported_before_the_window_has_no_exact_start() {
    let review = window("stalled_until_drain_limit.journal", "05:34:25", "05:34:40");
    assert!(review.brief().contains("stopped showing progress before 05:34:27"), "{review}");
    assert!(review.to_json()["gap"]["max_s"].is_null(), "{review}");
}

#[test]
fn stalled_work_is_not_advised_a_higher_drain_limit() {
    let advice = whole("stalled_until_drain_limit.journal").1.advice();
    assert!(advice.contains("lower `drain_limit`") && !advice.contains("above"), "{advice}");
}

#[test]
fn a_window_that_begins_without_work_asks_for_earlier_records() {
    for (sample, since) in [
        ("all_killed_and_restarted.journal", "05:34:25"),
        ("crash_loop_recovers.journal", "05:34:32"),
    ] {
        let review = window(sample, since, "05:34:55");
        assert!(review.advice().starts_with("read from an earlier time"), "{review}");
    }
}

#[test]
fn a_crash_loop_that_the_window_cuts_has_a_lower_bound_of_failures() {
    let review = window("crash_loop_recovers.journal", "05:34:18", "05:34:55");
    assert!(review.brief().contains(") at least "), "{review}");
    let (_, review) = whole("crash_loop_recovers.journal");
    assert!(review.brief().contains(") 11 times"), "{review}");
}

#[test]
fn followers_alone_do_not_show_that_there_is_nothing_to_do() {
    let records = records("exits_0_then_resigns.journal").into_iter();
    let resigned = Moment::parse("2026-12-27T05:34:36Z", Moment(0)).expect("a time").0;
    let records = records.filter(|it| it.who.node != "c" && it.wall < Some(resigned));
    let review = review(&history(records).expect("a group"), Wanted::Newest).expect("a review");
    assert!(review.advice().starts_with("add the journal of c"), "{review}");
}

#[test]
fn a_leader_that_exits_a_moment_after_its_handover_has_shut_down_as_planned() {
    let mut records = records("survivors_of_shutdown.journal");
    let is_exit = |it: &&mut Record| matches!(it.fact, Fact::PeerLost { silent_for: Some(_), .. });
    let exit = records.iter_mut().rfind(is_exit).expect("the successor misses the former leader");
    for time in [&mut exit.wall, &mut exit.local] {
        *time = time.map(|time| time + 200_000_000);
    }

    let review = review(&history(records).expect("a group"), Wanted::Newest).expect("a review");

    assert_eq!(findings(&review), ["planned a"], "{review}");
}

#[test]
fn a_former_leader_is_not_said_to_lead() {
    let brief = whole("exits_0_then_resigns.journal").1.brief();
    assert!(brief.contains("c led, and did not start it again"), "{brief}");
}

#[test]
fn a_crash_is_not_dated_before_the_leaders_last_heartbeat() {
    let (_, review) = whole("stalled_then_restarted.journal");
    assert_eq!(findings(&review).last().expect("a finding"), "crash a", "{review}");
    assert_eq!(review.to_json()["also"][0]["at"], "2026-12-27T05:34:28.006Z", "{review}");
}

/// Returns the signs of life of a healthy group, and then `later` for each member's last sign at
/// each of the `seconds` after it.
fn signs_and_then(
    seconds: impl Iterator<Item = u64>,
    later: impl Fn(Record) -> Option<Record>,
) -> Vec<Record> {
    let mut signs = records("healthy.journal");
    signs.retain(|record| matches!(record.fact, Fact::Alive(_)));
    let last = ["a", "b", "c"]
        .map(|node| signs.iter().rfind(|sign| sign.who.node == node).expect("a sign").clone());

    for second in seconds {
        let shift = |time: Option<u64>| time.map(|time| time + second * 1_000_000_000);
        let shifted = last.iter().map(|sign| Record {
            wall: shift(sign.wall),
            local: shift(sign.local),
            ..sign.clone()
        });
        signs.extend(shifted.filter_map(&later));
    }
    signs
}

/// Removes the leader from a follower's record. A leader records nothing.
fn without_leader(mut record: Record) -> Option<Record> {
    let Fact::Alive(sign) = &mut record.fact else { return None };
    if sign.leader.take()? == record.who.node {
        return None;
    }
    record.state.as_mut()?.leader = None;
    Some(record)
}

#[test]
fn records_of_members_without_a_leader_do_not_extend_a_leadership() {
    let led = |records| stats(&history(records).expect("a group")).led;
    let expected = led(signs_and_then(0..0, Some));
    let other = |record| {
        let fact = Fact::PeerRegained { peer: "d".into() };
        Some(Record { fact, ..without_leader(record)? })
    };

    assert_eq!(led(signs_and_then((5..600).step_by(5), without_leader)), expected);
    assert_eq!(led(signs_and_then(600..601, other)), expected);
}

#[test]
fn the_work_and_the_lease_are_unobserved_where_the_leaders_records_are_missing() {
    let before = stats(&history(signs_and_then(0..0, Some)).expect("a group"));

    let after = stats(&history(signs_and_then(3600..3601, Some)).expect("a group"));

    let slack = Duration::from_secs(10);
    assert!(after.work_unobserved() >= Duration::from_hours(1), "{after:?}");
    assert!(after.worked < before.worked + slack && after.exclusive < before.exclusive + slack);
    // A member cannot lead twice in one term.
    assert!(after.led >= Duration::from_hours(1));
}
