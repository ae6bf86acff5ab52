//! The text of `hustings why`, for incidents of three members with the default settings.

use hustings_trace::internal::explain::{Moment, Review, Wanted, review};

use super::incidents::{findings, history, records, whole};

/// A terminal of 24 rows also shows the line `Trace` and the next prompt.
const ROWS_MAX: usize = 22;

/// Returns the review of what one member had recorded by the time of day `until`.
fn seen_by(sample: &str, node: &str, until: &str) -> Review {
    let mut records = records(sample);
    let clock = |nanos| Moment(nanos).clock();
    let is_early = |wall: Option<u64>| wall.is_none_or(|wall| clock(wall).as_str() < until);
    records.retain(|record| &*record.who.node == node && is_early(record.wall));
    review(&history(records).expect("a group"), Wanted::Newest).expect("a review")
}

/// Returns the review of what all members had recorded by that time of day.
fn until(sample: &str, time: &str) -> Review {
    let mut records = records(sample);
    records.retain(|it| it.wall.is_none_or(|wall| Moment(wall).clock().as_str() < time));
    review(&history(records).expect("a group"), Wanted::Newest).expect("a review")
}

#[test]
fn a_usual_incident_fits_one_screen_with_its_cause_and_each_vote() {
    for (sample, cause) in [
        ("default_deploy.journal", "planned"),
        ("default_crash.journal", "crash n0"),
        ("default_freeze.journal", "paused n0"),
        ("default_partition.journal", "cut n0"),
    ] {
        let (_, review) = whole(sample);
        let text = review.brief();

        let rows: usize = text.lines().map(|line| line.len().div_ceil(80).max(1)).sum();
        assert!(rows <= ROWS_MAX, "{rows} rows:\n{text}");
        assert!(findings(&review)[0].starts_with(cause), "{text}");
        assert!(text.contains("Won T2: n1 requested votes; n2 granted, n0 "), "{text}");
        assert!(!text.contains("signal 15"), "{text}");
    }
}

#[test]
fn an_unknown_cause_leaves_no_advice_without_a_subject() {
    let review = seen_by("default_freeze.journal", "n1", "02:05:08");

    assert!(!review.brief().contains("Do: to find "), "{}", review.brief());
    assert!(review.to_string().contains("Do: to find out what happened to n0, "), "{review}");
}

#[test]
fn a_minority_does_not_say_what_blocks_the_work() {
    let review = seen_by("default_partition.journal", "n0", "02:05:13");

    assert_eq!(review.to_json()["state"]["status"], "unknown");
    assert!(review.brief().contains("\nGap: "), "{review}");
    assert!(!review.brief().contains("Blocked by") && !review.to_string().contains("Blocked by"));
}

#[test]
fn a_past_incident_nearby_is_named_once() {
    let (_, review) = whole("default_crash_then_freeze.journal");
    let text = review.brief();

    assert!(text.contains("Cause: PAUSED PROCESS of a") && text.contains("A stall of"), "{text}");
    assert_eq!(text.matches("CRASH of b").count(), 1, "{text}");
    assert!(review.to_string().contains("Also at 02:41:48.555: CRASH of b"), "{review}");
}

#[test]
fn an_older_pause_does_not_stand_in_for_the_silence_of_the_last_leader() {
    let (_, review) = whole("second_leader_frozen.journal");
    let brief = review.brief();

    assert!(brief.contains("Do: start n1, ") && !brief.contains("what paused n2"), "{brief}");
    assert!(brief.contains("1 other incident: PAUSED PROCESS of n2"), "{brief}");
    assert!(!brief.contains("A stall of") && review.to_string().contains("A stall of"), "{brief}");
}

#[test]
fn no_rollback_is_advised_for_work_that_has_recovered() {
    // In the first, `work_failing` still holds.
    for (sample, expected) in [
        ("frozen_job_holder.journal", "wait: each job that failed has succeeded since"),
        ("report_fails.journal", "if the failures return, repair"),
        ("follower_copied.journal", "find out what ended the work's process on n1"),
        ("report_hangs.journal", "find out what the job on n2 waited for"),
    ] {
        let brief = whole(sample).1.brief();
        assert!(brief.contains(expected) && !brief.contains("roll "), "{brief}");
    }
}

#[test]
fn a_pause_is_advised_only_while_a_job_may_keep_killing_its_process() {
    let (_, review) = whole("job_kills_its_process.journal");
    let expected = "Only job report was in progress each time. `hustings job pause ADDRESS report`";
    assert!(review.advice().contains(expected), "{review}");
    assert!(review.advice().contains("Resume it if the exits go on"), "{review}");

    // One death may hit any job by chance.
    let first = until("job_kills_its_process.journal", "19:05:55.070");
    assert!(first.advice().contains("what ended the work's process"), "{first}");
    assert!(!first.advice().contains("job pause"), "{first}");
}

/// Each run kills the leader's member, until an operator pauses the job.
#[test]
fn a_restart_loop_names_its_job_before_the_last_death_is_recorded() {
    let during = until("job_kills_its_member.journal", "05:52:24.400");
    assert!(during.brief().contains("job command was running when the process ended"), "{during}");
    assert!(during.advice().contains("`hustings job pause ADDRESS command`"), "{during}");
    assert!(during.brief().contains("RESTART LOOP of n1 and n2."), "{during}");

    let after = whole("job_kills_its_member.journal").1.brief();
    assert!(!after.contains("job pause ADDRESS") && !after.contains("keeps exiting"), "{after}");
}

/// `job retry --all` makes up ten of 13 losses. The job table has dropped the first three.
#[test]
fn the_remedy_says_when_a_retry_has_left_losses_that_the_table_may_lack() {
    let limit = "The job table keeps ten losses of a job";
    let before = until("job_kills_its_member.journal", "05:52:50").brief();
    assert!(before.contains("job retry ADDRESS command") && !before.contains(limit), "{before}");

    let after = whole("job_kills_its_member.journal").1.brief();
    assert!(after.contains("10 made up") && after.contains(limit), "{after}");
}

/// n1 has restarted on a backup, and its disk still has no vote.
#[test]
fn the_fault_that_began_a_present_problem_is_not_earlier() {
    let text = whole("restored_follower.journal").1.brief();
    assert!(text.contains("LOST DISK of n1") && !text.contains("Earlier"), "{text}");
}

/// Two days after the crash of m1, a deploy adds two jobs, and another drops one of them.
#[test]
fn recent_changes_and_a_dropped_job_come_before_an_old_crash() {
    let (history, newest) = whole("job_dropped_days_after_a_crash.journal");
    let text = newest.brief();

    let places = [
        "\nJobs (2) on record: 1 continuous, 1 succeeded last time\n",
        "  export  not declared since 21:32:15.380\n",
        "m1, m2 and m3 shut down (SIGTERM), and started (21:32:11 to 21:32:18)",
        "m1 does not declare job export (21:32:15)",
        "\nEarlier: CRASH of m1 at 2027-01-02 21:31:26, 2 days ago",
    ];
    let places = places.map(|it| text.find(it));
    assert!(places[0].is_some() && places.is_sorted(), "{text}");
    assert_eq!(newest.to_json()["cause"]["cause"], "crash");

    // Whoever asks for the crash gets it in full.
    let asked = review(&history, Wanted::Term(2)).expect("a review").brief();
    assert!(asked.contains("\nCause: CRASH of m1") && !asked.contains("SIGTERM"), "{asked}");
}

#[test]
fn an_old_crash_is_not_earlier_if_nothing_has_changed() {
    let mut records = records("job_dropped_days_after_a_crash.journal");
    let deploy = Moment::parse("2027-01-04T21:31:39Z", Moment(0)).expect("a time");
    records.retain(|record| record.wall.is_none_or(|wall| wall < deploy.0));
    let history = history(records).expect("a group");

    let text = review(&history, Wanted::Newest).expect("a review").brief();
    assert!(text.contains("\nCause: CRASH of m1") && !text.contains("Earlier"), "{text}");
}

/// A deploy restarts the members around 03:53:07, and its handovers cost a few milliseconds.
#[test]
fn missing_records_are_no_time_without_a_leader() {
    let mut records = records("morning_after.journal");
    let end = Moment(records.iter().filter_map(|record| record.wall).max().expect("a time"));
    let at = |time| Moment::parse(time, end).expect("a time");
    let missing = at("03:52:55").0..at("03:53:20").0;
    records.retain(|record| record.wall.is_none_or(|wall| !missing.contains(&wall)));

    let review = review(&history(records).expect("a group"), Wanted::At(at("03:53:07")));
    let json = review.as_ref().expect("a review").to_json();

    let stretches = json["stretches"].as_array().expect("stretches");
    let longest = stretches.iter().find(|it| it["length_s"].as_f64() > Some(20.0));
    assert_eq!(longest.expect("the missing time")["blocked_by"], "unobserved", "{json}");
    assert_ne!(json["cause"]["cause"], "crash", "{json}");
    assert!(!review.expect("a review").brief().contains("Blocked by"), "{json}");
}

#[test]
fn members_that_were_all_down_are_still_an_outage() {
    for sample in ["all_killed_and_restarted.journal", "power_loss.journal"] {
        let (_, review) = whole(sample);
        assert!(review.brief().contains(" no quorum for "), "{review}");
    }
}

/// A rollout has replaced `n2` and `n3` by `new2` and `new3` on empty disks. With TLS, they wait
/// for `new1`, and cannot see the cluster that `n1` still has.
#[test]
fn no_remedy_starts_the_member_that_would_found_a_second_cluster() {
    let (_, review) = whole("renamed_members.journal");
    let remedies = review.remedies();

    assert!(remedies.starts_with("Do: start no more new members"), "{review}");
    assert!(remedies.contains("bring back n2 and n3") && !remedies.contains("new1"), "{review}");
}
