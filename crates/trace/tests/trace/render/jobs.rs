//! The lanes of jobs.

use hustings_trace::internal::explain::{Wanted, review};
use hustings_trace::internal::render::Chart;
use hustings_trace::{Fact, Record};
use serde_json::Value;

use super::figures::{both, list};
use super::{chart, data_of};
use crate::support::{browser, samples};

const HANG: &[&str] = &["incidents/report_hangs.journal.gz"];
const LOSSES: &[&str] = &["incidents/report_fails.journal.gz"];
/// The leader freezes for 10 s, and is replaced. Its job `relay` is continuous.
const FREEZE: &[&str] = &["frozen_scheduler.journal.gz"];
/// The positions of marks in a job's lane, and in the work's.
const UNOBSERVED: usize = 0;
const WORKED: usize = 1;
const FAILED: usize = 2;
const INTERRUPTED: usize = 3;
const HUNG: usize = 4;
const TROUBLED: usize = 5;

#[test]
fn a_hung_job_is_marked_in_its_lane_and_in_that_of_the_work() {
    let chart = chart(HANG);
    let page = data_of(&chart);

    let hung = list(&page["jobs"]).iter().filter(|job| !list(&job[1][HUNG]).is_empty());
    assert_eq!(Vec::from_iter(hung.map(|job| &job[0])), ["report"]);
    assert!(!list(&page["work"][TROUBLED]).is_empty());
    assert!(chart.svg().contains(">report</text>") && chart.svg().contains("job hangs"));
}

#[test]
fn a_job_that_its_neighbours_crash_interrupts_is_not_marked_as_failing() {
    let chart = chart(&["incidents/job_kills_its_process.journal.gz"]);
    let page = data_of(&chart);

    let neighbour = list(&page["jobs"]).iter().find(|job| job[0] == "tick").expect("a lane");
    assert!(list(&neighbour[1][FAILED]).is_empty(), "{neighbour}");
    assert!(!list(&neighbour[1][INTERRUPTED]).is_empty(), "{neighbour}");
    assert!(chart.svg().contains("interrupted attempt"));
}

#[test]
fn an_attempt_that_fails_or_times_out_is_not_marked_as_interrupted() {
    let outcomes = ["failed", "timed_out", "interrupted", "unknown"];
    let attempts = outcomes.into_iter().zip(0..).map(|(it, second)| (it.to_owned(), second, it));
    let page = data_of(&chart_of_attempts(attempts));

    let jobs_with = |mark: usize| {
        let marked = list(&page["jobs"]).iter().filter(|job| !list(&job[1][mark]).is_empty());
        Vec::from_iter(marked.map(|job| job[0].clone()))
    };
    assert_eq!(jobs_with(FAILED), ["failed", "timed_out"]);
    assert_eq!(jobs_with(INTERRUPTED), ["interrupted", "unknown"]);
}

#[test]
fn a_continuous_job_works_under_both_leaders_and_not_while_the_first_is_frozen() {
    let page = data_of(&chart(FREEZE));
    let millis = |bands: &Value| {
        let times = list(bands).iter().flat_map(list);
        Vec::from_iter(times.map(|time| time.as_u64().expect("a time") / 1000))
    };

    assert_eq!(page["jobs"][1][0], "relay");
    assert_eq!(millis(&page["jobs"][1][1][WORKED]), millis(&page["work"][0]));
    assert_eq!(list(&page["work"][0]).len(), 2);
    assert!(list(&page["jobs"][1][1][UNOBSERVED]).is_empty());
}

#[test]
fn a_continuous_job_is_unobserved_if_no_sign_of_life_counts_it() {
    let mut records = samples::read(FREEZE).0;
    records.retain(|it| !matches!(it.fact, Fact::Alive(_)) || it.term < Some(2));
    let page = data_of(&both(records).0);

    let relay = &page["jobs"][1][1];
    assert_eq!(list(&relay[WORKED]).len(), 1, "{relay}");
    assert!(!list(&relay[UNOBSERVED]).is_empty(), "{relay}");
}

#[test]
fn the_page_counts_the_lost_runs_that_why_lists() {
    let (chart, history) = both(samples::read(LOSSES).0);
    let json = review(&history, Wanted::Newest).expect("a review").to_json();
    let lost = list(&json["state"]["jobs"]["lost"]).iter().filter_map(|it| it["count"].as_u64());

    let lost: u64 = lost.sum();
    assert!(lost > 0);
    assert_eq!(data_of(&chart)["lost_runs"], lost);
}

#[test]
#[ignore = "needs Chromium"]
fn the_headline_has_the_lost_runs_and_not_the_first_start() {
    let script = "return document.getElementById('totals').textContent;";

    let totals = browser::ask("losses", &chart(LOSSES).html(), script);
    assert!(totals.contains(" without work, 9 lost runs, "), "{totals}");

    // The first start took 2.66 s, and the failover up to 2.64 s.
    let totals = browser::ask("freeze", &chart(FREEZE).html(), script);
    assert!(totals.starts_with("7.1 ms to 2.64 s without work, 2 elections"), "{totals}");
}

#[test]
fn of_a_hundred_jobs_the_failing_one_has_a_lane_and_its_name_is_escaped() {
    let hostile = "z<b>\x1b</script>";
    let healthy = (0..99).map(|number| (format!("job{number}"), number, "succeeded"));
    let chart = chart_of_attempts(healthy.chain([(hostile.to_owned(), 99, "failed")]));

    let page = data_of(&chart);
    assert_eq!(list(&page["jobs"]).len(), 16);
    assert_eq!(page["jobs"][15][0], r"z<b>\u{1b}</script>");
    assert!(chart.remarks().concat().contains("84 jobs have no lane"));
    assert!(!chart.html().contains("z<b>") && !chart.html().contains('\x1b'));
}

#[test]
fn the_lane_of_a_frequent_job_is_bounded_and_keeps_its_outage() {
    let seconds = (0..6_000).step_by(2).filter(|second| !(4_000..4_010).contains(second));
    let page = data_of(&chart_of_attempts(seconds.map(|at| ("sync".to_owned(), at, "succeeded"))));

    let bands = list(&page["jobs"][0][1][WORKED]);
    let micros = |time: &Value| time.as_u64().expect("a time");
    assert!(bands.len() <= 1_000, "{}", bands.len());
    assert!(bands.windows(2).any(|pair| micros(&pair[1][0]) - micros(&pair[0][1]) > 10_000_000));
}

#[test]
#[ignore = "needs Chromium"]
fn the_page_draws_a_hang_in_the_overview() {
    let script = r#"return [...document.querySelectorAll('#overview .job:has(.hung:not([d=""])) text')]
        .map(label => label.textContent).join();"#;
    assert_eq!(browser::ask("jobs", &chart(HANG).html(), script), "report");
}

/// Draws copies of a recorded attempt, each with its job, second and outcome.
fn chart_of_attempts(attempts: impl Iterator<Item = (String, u64, &'static str)>) -> Chart {
    let mut recorded = samples::read(HANG).0.into_iter();
    let model = recorded.find(|it| matches!(it.fact, Fact::JobAttempt(_))).expect("an attempt");

    let records = attempts.map(|(job, second, outcome)| {
        let later = |time: Option<u64>| Some(time? + second * 1_000_000_000);
        let mut record =
            Record { wall: later(model.wall), local: later(model.local), ..model.clone() };
        if let Fact::JobAttempt(attempt) = &mut record.fact {
            let clock = format!("{:02}:{:02}:{:02}", second / 3600, second / 60 % 60, second % 60);
            attempt.due = Some(format!("2026-12-29T{clock}Z").into());
            attempt.job = job.as_str().into();
            attempt.outcome = outcome.into();
        }
        record
    });
    both(records.collect()).0
}
