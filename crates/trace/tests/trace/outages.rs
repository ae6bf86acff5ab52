//! Tests `hustings why` and `stats` on recordings of everyday outages of real services. The
//! expected values come from what the services' work wrote meanwhile.
//!
//! `whole` returns a sample's history and the review of its newest incident. `findings` lists that
//! review's causes, each with its members. In a *thinned* journal, a marker replaces a series of
//! repetitive lines.

use std::time::Duration;

use hustings_trace::internal::explain::{Histories, Moment, Review, Status, Wanted, review, stats};
use serde_json::{Value, json};

use super::incidents::{findings, history, records, whole};

/// The sample, its cause and trigger, the seconds without work, and what blocked longest.
const OUTAGES: [(&str, &[&str], f64, &str); 14] = [
    ("db_timeouts_5s", &["work_failed m1 m2 m3"], 36.5, "progress"),
    ("apps_killed_and_back", &["no_worker", "work_failed m1"], 27.0, "worker"),
    ("restart_during_db_outage", &["work_failed m1 m2 m3"], 44.0, "work"),
    ("oom_follows_the_leader", &["crash m3"], 10.5, "lease"),
    ("deploy_with_a_member_down", &["no_quorum m1 m3", "crash m1"], 13.0, "quorum"),
    ("lost_lease_as_request", &["no_quorum m2 m3", "crash m2"], 15.0, "quorum"),
    ("morning_after", &["work_failed planner-0 planner-1 planner-2"], 31.5, "work"),
    ("frozen_job_holder", &["work_stalled c"], 11.4, "progress"),
    ("jobs_without_quorum", &["no_quorum a b", "planned a b"], 10.7, "quorum"),
    ("jobs_time_out", &["work_stalled a b"], 8.4, "progress"),
    ("hang_then_restart", &["work_stalled b c"], 10.3, "progress"),
    ("frozen_then_drained", &["drained a b c"], 6.4, "worker"),
    ("timeout_then_no_quorum", &["no_quorum b c", "crash b c"], 17.4, "quorum"),
    ("all_links_cut", &["cut a b c"], 10.3, "leader"),
];

fn seconds(value: &Value) -> f64 {
    value.as_f64().expect("seconds")
}

/// Returns the time of day of a timestamp, in whole seconds.
fn time(value: &Value) -> &str {
    &value.as_str().expect("a timestamp")[11..19]
}

#[test]
fn an_outage_is_explained_by_what_blocked_the_work() {
    for (sample, causes, truth, blocker) in OUTAGES {
        let (_, review) = whole(&format!("{sample}.journal"));
        let json = review.to_json();
        assert_eq!(findings(&review)[..causes.len()], *causes, "{sample}\n{review}");

        let most = seconds(&json["gap"]["max_s"]);
        assert!(seconds(&json["gap"]["min_s"]) < truth + 0.5, "{sample}\n{review}");
        assert!(truth - 0.5 < most && most < truth + 6.0, "{sample}\n{review}");

        let stretches = json["stretches"].as_array().expect("stretches");
        let length = |stretch: &Value| seconds(&stretch["length_s"]);
        assert!((stretches.iter().map(length).sum::<f64>() - most).abs() < 0.001, "{sample}");
        let blocked = stretches.iter().filter(|stretch| stretch["blocked_by"] == blocker);
        assert!(blocked.map(length).sum::<f64>() > most / 2.0, "{sample}\n{review}");

        assert!(!review.is_nothing_to_do(), "{sample}\n{review}");
    }
}

#[test]
fn nothing_is_named_that_did_not_happen() {
    for (sample, invention) in [
        ("restart_during_db_outage", "stalled"),
        ("restart_during_db_outage", "(failure)"),
        ("lost_lease_as_request", "on request"),
        ("jobs_time_out", "WORK FAILED on a"),
        ("all_links_cut", "ONE-WAY"),
        ("job_leader_thaws", "WORK STALLED"),
        ("shutdown_on_slow_disk", "CRASH"),
        ("inbound_firewall", "FLAPPING"),
        ("certificates_expire", "tolerate_pauses"),
    ] {
        let text = whole(&format!("{sample}.journal")).1.to_string();
        assert!(!text.contains(invention), "{text}");
    }
}

/// The links of `a` lost packets for 15 s. One of the breaks, seen alone, looks like a one-way cut.
#[test]
fn the_breaks_of_a_lossy_link_are_one_fault_even_if_the_cause_is_unknown() {
    let (_, review) = whole("lossy_leader.journal");
    assert_eq!(findings(&review), ["unknown a", "flapping_link a"], "{review}");
}

/// The work wrote rows for half of the time.
#[test]
fn attempts_that_time_out_do_not_count_as_availability() {
    let stats = stats(&whole("db_timeouts_5s.journal").0);
    let proven = stats.share(stats.worked);
    assert!(0.35 < proven && proven <= 0.5, "{proven}");
    assert!(proven + stats.share(stats.work_unobserved()) >= 0.5);
}

#[test]
fn a_lost_quorum_is_named_without_the_dead_members_journal() {
    let mut survivors = records("deploy_with_a_member_down.journal");
    survivors.retain(|record| record.who.node != "m1");

    let review = review(&history(survivors).expect("a group"), Wanted::Newest).expect("a review");
    assert_eq!(findings(&review)[0], "no_quorum m1 m3", "{review}");
}

#[test]
fn successive_crashes_of_leaders_are_each_listed() {
    let (_, review) = whole("oom_follows_the_leader.journal");
    let mut crashes = findings(&review);
    crashes.sort();
    assert_eq!(crashes, ["crash m1", "crash m1", "crash m2", "crash m3"], "{review}");
}

#[test]
fn standbys_that_cannot_take_over_need_action_also_in_release_0_1_1() {
    for (sample, last_exit) in
        [("standbys_broken.journal", None), ("standbys_broken.spans", Some("exit status 1"))]
    {
        let (_, review) = whole(sample);
        let down = &review.to_json()["state"]["applications_down"];
        assert_eq!(down[0], json!({"node": "m1", "last_exit": last_exit}), "{review}");
        assert!(review.advice().contains("on m1 and m2"), "{review}");
    }
}

#[test]
fn a_clean_deploy_lists_the_outages_before_it_with_their_commands() {
    let (history, _) = whole("morning_after.journal");
    let at = |time: &str| Wanted::At(Moment::parse(time, history.span().1).expect("a time"));
    let mut deploy = review(&history, at("03:53:07.082")).expect("a review");
    deploy.set_arguments("planner-0:7300");
    assert!(!deploy.brief().contains("No incident"), "{deploy}");
    assert!(deploy.brief().contains("`hustings explain planner-0:7300` lists them."), "{deploy}");

    let json = deploy.to_json();
    let listed = json["incidents"].as_array().expect("incidents");
    assert_eq!(Vec::from_iter(listed.iter().map(|it| seconds(&it["max_s"]) as u64)), [31, 15]);
    for incident in listed {
        let from = incident["from"].as_str().expect("a time");
        let command = format!("hustings why --at {from} planner-0:7300");
        assert!(deploy.to_string().lines().any(|line| line.trim() == command));

        let explained = review(&history, at(from)).expect("a review").to_json();
        assert_eq!(explained["cause"]["cause"], incident["cause"]);
        assert_eq!(explained["gap"]["max_s"], incident["max_s"]);
    }
}

#[test]
fn a_time_outside_the_evidence_is_unknown() {
    let (history, _) = whole("healthy.journal");
    let (first, last) = history.span();
    let distance = Duration::from_secs(30);

    for at in [first.before(distance), last.after(distance)] {
        let review = review(&history, Wanted::At(at)).expect("a review");
        assert_eq!(findings(&review), ["unknown"]);
        assert_eq!(review.state.status, Status::Unknown);

        let brief = review.brief();
        assert!(
            brief.contains(&format!("from {first} UTC")) && !brief.contains("HEALTHY"),
            "{brief}"
        );
        assert!(!review.is_nothing_to_do(), "{brief}");
    }
}

/// The work ran for two minutes, failed on each leader for 844 s, and ran for two more.
fn thinned_loop(since: Option<&str>, until: Option<&str>) -> Review {
    window("thinned_loop.journal", since, until)
}

fn window(sample: &str, since: Option<&str>, until: Option<&str>) -> Review {
    let all = records(sample);
    let day = Moment(all[0].wall.expect("a time"));
    let parse = |time| Moment::parse(time, day).expect("a time");

    let mut histories = Histories::lean();
    histories.set_window(since.map(parse), until.map(parse));
    all.into_iter().for_each(|record| histories.add(record));
    review(&histories.finish()[0], Wanted::Newest).expect("a review")
}

#[test]
fn a_thinned_loop_is_one_incident_of_its_whole_length() {
    let review = thinned_loop(None, None);
    let json = review.to_json();

    assert_eq!(findings(&review)[0], "work_failed a b c", "{review}");
    assert_eq!(seconds(&json["gap"]["max_s"]) as u64, 844, "{review}");
    assert_eq!(json["incidents"], json!([]), "{review}");
    assert!(review.brief().contains("at least 58 times"), "{review}");
}

#[test]
fn a_window_within_a_thinned_range_keeps_what_the_marker_shows() {
    let steady = thinned_loop(Some("23:41:00"), Some("23:41:30"));
    assert!(steady.is_nothing_to_do(), "{steady}");
    let covers = &steady.to_json()["covers"];
    assert_eq!([time(&covers["from"]), time(&covers["to"])], ["23:41:00", "23:41:30"], "{steady}");

    let failing = thinned_loop(Some("23:47:00"), Some("23:49:00"));
    assert_eq!(failing.state.status, Status::Unknown, "{failing}");
    assert!(failing.advice().starts_with("read a longer period"), "{failing}");
}

/// The service has the continuous job `relay`, and `report`, which is due every five seconds.
#[test]
fn the_outage_of_one_job_is_told_apart_from_the_work_of_another() {
    for (sample, job, cause, truth) in [
        ("report_hangs.journal", "report", "work_stalled", 45.0),
        ("report_fails.journal", "report", "work_failed", 45.0),
        ("relay_fails.journal", "relay", "work_failed", 30.5),
    ] {
        let (history, review) = whole(sample);
        let json = review.to_json();
        assert_eq!(json["gap"]["job"], job, "{review}");
        assert_eq!(json["cause"]["cause"], cause, "{review}");
        assert!((seconds(&json["gap"]["max_s"]) - truth).abs() < 1.0, "{review}");

        let stats = stats(&history);
        assert!(stats.share(stats.work_unobserved()) < 0.02, "{sample}");
    }
}

#[test]
fn a_shared_outage_ends_when_one_job_works_again() {
    let (_, review) = whole("one_job_recovers.spans");

    // The database and the model hung for about 16 s in all.
    assert!(review.brief().contains("no work for up to 17.46 s"), "{review}");
    assert_eq!(review.to_json()["gap"]["job"], "triage", "{review}");
}

#[test]
fn the_handover_of_a_leader_whose_application_is_down_is_not_planned() {
    let (history, newest) = whole("idle_successor.journal");
    assert_eq!(findings(&newest)[0], "failed_disk c", "{newest}");

    let text = review(&history, Wanted::Term(3)).expect("a review").to_string();
    assert!(text.contains("NO WORKER") && !text.contains("PLANNED"), "{text}");
}

/// The job failed in a trial at 03:09:05, wrote its reports until 03:09:55, and then failed everywhere.
#[test]
fn work_that_ran_between_two_failures_is_absent_only_since_the_second() {
    let (_, review) = whole("bad_release_twice.journal");
    let work = &review.to_json()["state"]["work"];
    assert!(work["state"] == "none" && time(&work["since"]) == "03:09:55", "{review}");
}

/// Both jobs failed until 10:38:40, the last 28 s under one leader.
#[test]
fn work_runs_only_since_its_jobs_recovered() {
    let review = window("jobs_recover_in_place.journal", Some("10:38:22"), Some("10:38:58"));
    let work = &review.to_json()["state"]["work"];
    assert!(work["state"] == "running" && work["node"] == "n3", "{review}");
    assert_eq!(time(&work["since"]), "10:38:40", "{review}");
}

/// Three attempts failed before the first sign of life in this window.
#[test]
fn a_window_that_begins_in_an_outage_has_all_its_failures_and_no_upper_bound() {
    let review = window("jobs_recover_in_place.journal", Some("10:38:20"), Some("10:38:58"));
    let gap = &review.to_json()["gap"];

    assert_eq!((&gap["failures"], &gap["max_s"]), (&12.into(), &Value::Null), "{review}");
    assert!((20.0..20.1).contains(&seconds(&gap["length_s"])), "{review}");
    assert!(!review.brief().contains("no leader"), "{review}");
}

/// The window begins with a failed attempt, which then ends the work.
#[test]
fn the_first_failure_in_a_window_is_counted_once() {
    let review = window("bad_release_twice.journal", Some("03:10:24.3"), Some("03:10:24.35"));
    assert_eq!(review.to_json()["gap"]["failures"], 1, "{review}");
}

#[test]
fn a_restart_during_an_outage_is_not_its_beginning() {
    let (_, review) = whole("scaled_down_to_one.journal");
    assert_eq!(findings(&review), ["no_quorum m1 m3", "unknown m1 m3", "planned m2"], "{review}");
}

/// No run succeeded for 18.6 s.
#[test]
fn successes_that_an_archive_omits_still_prove_work() {
    let (history, _) = whole("thinned_outage.journal");
    let at = Moment::parse("14:15:00", history.span().1).expect("a time");

    let review = review(&history, Wanted::At(at)).expect("a review");
    assert_eq!(findings(&review)[0], "no_quorum m0 m1", "{review}");
    assert!((18.0..20.0).contains(&seconds(&review.to_json()["gap"]["max_s"])), "{review}");
}

#[test]
fn runs_that_release_0_1_2_lost_are_an_incident() {
    for (sample, cause, advice) in [
        ("deploy_cancels_long_run", "job_lost", "drain_limit"),
        ("job_overruns", "job_lost", "period longer"),
        ("jobs_on_slow_disks", "slow_disk m1 m2 m3", "job retry"),
    ] {
        let (_, review) = whole(&format!("{sample}.journal"));
        assert_eq!(findings(&review)[0], cause, "{review}");
        assert!(review.advice().contains(advice), "{review}");
    }
}

#[test]
fn what_a_member_recorded_stays_the_cause_after_the_repair() {
    for (sample, cause, text) in [
        ("loop_falls_silent", "work_silent", "reported no progress for"),
        ("port_in_use", "start_failed", "could not start: "),
        ("port_in_use", "start_failed", "b shut down (SIGTERM)"),
        ("release_crashes", "no_worker", "keeps exiting"),
        ("service_exits_at_start", "restart_loop", "restarted"),
    ] {
        let (_, review) = whole(&format!("{sample}.journal"));
        assert_eq!(review.to_json()["cause"]["cause"], cause, "{review}");
        assert!(review.brief().contains(text) && !review.is_nothing_to_do(), "{review}");
    }
}
