//! The forms of a schedule, and daylight saving.
//!
//! `at` parses a UTC time, and `plan` declares jobs by name and schedule (`jobs/tests.rs`).
//! `Schedule::after` is the next due time, and `newest` the last one that has been reached.

use std::collections::BTreeMap;

use super::*;
use crate::app::jobs::schedule::Schedule;

fn due_times(text: &str, after: &str, count: usize) -> Vec<WallTime> {
    let schedule = Schedule::parse(text).unwrap();
    let times = std::iter::successors(Some(at(after)), |time| Some(schedule.after(*time)));
    times.skip(1).take(count).collect()
}

#[test]
fn each_form_is_read_in_any_case_and_with_extra_spaces() {
    for (text, due) in [
        ("15m", "2026-01-01T00:15:00Z"),
        ("1h 30m", "2026-01-01T01:30:00Z"),
        ("@every 2 hours", "2026-01-01T02:00:00Z"),
        ("1500ms", "2026-01-01T00:07:01.500Z"),
        ("@daily", "2026-01-02T00:00:00Z"),
        ("@weekly utc", "2026-01-04T00:00:00Z"),
        ("30 2 * * *", "2026-01-01T02:30:00Z"),
        ("0 9 * feb sat-sun", "2026-02-01T09:00:00Z"),
        ("0 0 13 * fri", "2026-01-02T00:00:00Z"),
        ("0 0 29 2 *", "2028-02-29T00:00:00Z"),
        ("30 2 * * * europe/berlin", "2026-01-01T01:30:00Z"),
        ("cron_tz=asia/tokyo @daily", "2026-01-01T15:00:00Z"),
    ] {
        let untidy = format!("\t{} \r\n", text.to_uppercase().replace(' ', " \u{a0} "));
        for text in [text, &untidy] {
            assert_eq!(due_times(text, "2026-01-01T00:07:00.001Z", 1), [at(due)], "{text:?}");
        }
    }
}

#[test]
fn a_fixed_time_runs_once_when_daylight_saving_changes() {
    for text in ["30 2 * * * Europe/Berlin", "30 2,14 * * * Europe/Berlin"] {
        assert_eq!(due_times(text, "2026-03-28T20:00:00Z", 1), [at("2026-03-29T01:00:00Z")]);

        let autumn = due_times(text, "2026-10-24T20:00:00Z", 2);
        assert_eq!(autumn[0], at("2026-10-25T00:30:00Z"));
        assert!(autumn[1] > at("2026-10-25T12:00:00Z"));
    }
}

/// A leader may take over at any minute, also within an hour that is repeated.
#[test]
fn searches_from_any_time_agree_around_daylight_saving() {
    for (zone, eve) in [
        ("Europe/Berlin", "2026-03-28T22:00:00Z"),
        ("Europe/Berlin", "2026-10-24T22:00:00Z"),
        ("America/Santiago", "2026-04-05T00:00:00Z"),
        ("America/Santiago", "2026-09-06T00:00:00Z"),
        ("Australia/Lord_Howe", "2026-04-04T12:00:00Z"),
        ("Australia/Lord_Howe", "2026-10-03T12:00:00Z"),
    ] {
        for cron in ["30 2 * * *", "@daily", "45 23,1 * * *", "0,15 1-3 * * *", "*/20 * * * *"] {
            let text = format!("{cron} {zone}");
            let schedule = Schedule::parse(&text).unwrap();
            let all = due_times(&text, eve, 30);

            for now in (0..84).map(|step| at(eve) + MINUTE * 5 * step) {
                let passed = all.partition_point(|due| *due <= now);
                assert_eq!(schedule.after(now), all[passed], "{text} after {now}");
                if passed > 0 {
                    assert_eq!(schedule.newest(now), all[passed - 1], "{text} at {now}");
                }
            }
        }
    }
}

#[test]
fn a_day_that_an_older_leader_misread_starts_no_run() {
    let plan = plan(&[("a", "0 9 */1 * mon")]);
    let mut leaders = Leaders::new(&plan);
    leaders.committed.jobs.get_mut("a").unwrap().next = Some(at("2026-01-01T09:00:00Z"));

    leaders.advance(HOUR * 10);
    leaders.elect(&plan);

    assert_eq!(leaders.run(7 * 24, HOUR), [at("2026-01-05T09:00:00Z")]);
}

/// The clients' test doubles compute the same due times from this file.
#[test]
fn the_cases_of_the_clients_agree() {
    #[derive(serde::Deserialize)]
    struct Case {
        schedule: String,
        after: String,
        next: Vec<String>,
        /// The environment of the process that declares it.
        #[serde(default)]
        variables: BTreeMap<String, String>,
        /// A part of the error that a declaration gets, although a stored table may have the text.
        refusal: Option<String>,
    }

    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/clients/conformance/schedules.json");
    let cases: Vec<Case> = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    for Case { schedule, after, next, variables, refusal } in cases {
        let expected: Vec<WallTime> = next.iter().map(|due| at(due)).collect();
        assert_eq!(due_times(&schedule, &after, next.len()), expected, "{schedule}");

        let variable = |name: &str| variables.get(name).cloned();
        let error = Schedule::parse(&schedule).unwrap().check_clear(variable).err();
        assert_eq!(error.is_some(), refusal.is_some(), "{schedule} with {variables:?}");
        assert!(error.unwrap_or_default().contains(&refusal.unwrap_or_default()), "{schedule}");
    }
}
