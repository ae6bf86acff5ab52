//! Explanations, statistics and objectives for a recorded sample run, in every input format.
//!
//! In that run, c was elected and killed, a succeeded it, c restarted, and a handed over to b.

use std::time::Duration;

use hustings_trace::agents::{Act, Kind, requests};
use hustings_trace::internal::agents::TaskStats;
use hustings_trace::internal::explain::{
    Cause, Histories, History, Moment, Objective, Stats, Wanted, eras, explain, spoken, states,
    stats,
};
use hustings_trace::{Fact, Reader, Role};

use crate::support::samples;
use crate::support::samples::{JOURNALS, SPANS, read};

fn history(files: &[&str]) -> History {
    let mut histories = Histories::default();
    read(files).0.into_iter().for_each(|record| histories.add(record));
    let mut histories = histories.finish();
    assert_eq!(histories.len(), 1);
    histories.remove(0)
}

fn formats() -> impl Iterator<Item = &'static [&'static str]> {
    std::iter::once(JOURNALS).chain(SPANS.iter().map(std::slice::from_ref))
}

#[test]
fn every_format_gives_the_same_causes() {
    for files in formats() {
        let history = history(files);
        let explained = |wanted| explain(&history, wanted).expect("an incident");

        let crash = explained(Wanted::Newest);
        assert_eq!(crash.cause.cause, Cause::Crash, "{files:?}\n{crash}");
        assert_eq!(crash.cause.about[0], "c", "{files:?}\n{crash}");

        let by_term = explained(Wanted::Term(2));
        assert_eq!(by_term.from, crash.from, "{files:?}");
        let lasted = crash.lasted().expect("a new leader");
        assert!(lasted < Duration::from_secs(1), "{files:?}: {lasted:?}");

        let planned = explained(Wanted::Term(3));
        assert_eq!(planned.cause.cause, Cause::Planned, "{files:?}\n{planned}");

        assert_eq!(explained(Wanted::Term(1)).cause.cause, Cause::ColdStart, "{files:?}");
        assert!(explain(&history, Wanted::Term(99)).is_err());
    }
}

/// A collector that samples may drop the transitions of followers, and keep their elections.
#[test]
fn a_campaign_dates_the_loss_of_the_leader_if_that_record_is_missing() {
    let lasted = |is_kept: fn(&Fact) -> bool| {
        let mut histories = Histories::default();
        let records = read(JOURNALS).0.into_iter().filter(|record| is_kept(&record.fact));
        records.for_each(|record| histories.add(record));
        explain(&histories.finish()[0], Wanted::Term(2)).expect("an incident").lasted()
    };

    let sampled = lasted(|fact| !matches!(fact, Fact::LeaderLost { .. })).expect("a new leader");
    let whole = lasted(|_| true).expect("a new leader");
    assert!(sampled.abs_diff(whole) < Duration::from_millis(5), "{sampled:?} for {whole:?}");
}

/// An unknown trace id is an error.
#[test]
fn a_trace_id_selects_its_incident() {
    let (records, _) = read(&["otlp.jsonl.gz"]);
    let elected = records
        .iter()
        .find(|record| record.term == Some(2) && matches!(record.fact, Fact::Elected { .. }));
    let (trace, _) = elected.expect("an election").source.span.expect("a span");
    let history = history(&["otlp.jsonl.gz"]);

    let explained = explain(&history, Wanted::Trace(trace)).expect("an incident");
    assert_eq!(explained.cause.cause, Cause::Crash);
    assert!(explain(&history, Wanted::Trace(7)).expect_err("no such trace").contains("no trace"));
}

/// A journal and the spans of the same run describe the same events.
#[test]
fn events_in_both_journals_and_spans_count_once() {
    let once = stats(&history(JOURNALS));
    let mixed: Vec<&str> = JOURNALS.iter().chain(SPANS).chain(JOURNALS).copied().collect();
    let twice = stats(&history(&mixed));

    assert_eq!((once.changes, &once.outcomes), (twice.changes, &twice.outcomes));
    assert_eq!(once.votes, twice.votes);
    assert_eq!(once.time_to_election.len(), twice.time_to_election.len());
}

#[test]
fn each_term_has_its_leader_and_its_end() {
    for files in formats() {
        let eras = eras(&history(files));
        let endings: Vec<String> = eras
            .iter()
            .map(|era| format!("T{} {}: {}", era.term, era.leader, era.ending()))
            .collect();

        assert_eq!(endings[..2], ["T1 c: process exited", "T2 a: transferred"], "{files:?}");
        assert!(endings[2].starts_with("T3 b: "), "{files:?}: {endings:?}");
        let in_order =
            eras.windows(2).all(|pair| pair[0].until.is_some_and(|end| end <= pair[1].since));
        assert!(in_order, "{files:?}: {eras:#?}");
    }
}

#[test]
fn the_state_at_a_given_time_shows_each_members_role() {
    let history = history(JOURNALS);
    let second = eras(&history).swap_remove(1);
    let at = second.established.expect("established").after(Duration::from_millis(100));
    let roles = |at| -> Vec<String> {
        let states = states(&history, at);
        states
            .iter()
            .map(|state| format!("{} {:?} {}", state.node, state.role, state.is_gone))
            .collect()
    };

    let (leads, follows) = (Some(Role::Leader), Some(Role::Follower));
    let expected =
        [format!("a {leads:?} false"), format!("b {follows:?} false"), format!("c {leads:?} true")];
    assert_eq!(roles(at), expected, "c is gone, and leads no more");
    assert_eq!(states(&history, Moment(1)), []);
}

#[test]
fn failover_and_availability_objectives_are_evaluated() {
    let text = "# ours\n[failover]\nleaderless = \"2.5s\" # each\nshare = 0.99\n\n[fast]\nleaderless = \"1ms\"\n\n\
                [up]\navailability = \"leader\"\nshare = 0.5\n";
    let stats = stats(&history(JOURNALS));

    let judged = Objective::parse(text).expect("objectives");
    let judged: Vec<_> = judged.iter().map(|objective| objective.judge(&stats)).collect();
    let met: Vec<bool> = judged.iter().map(|judged| judged.is_met).collect();
    assert_eq!(met, [true, false, true], "{judged:#?}");
    assert!(judged[1].budget_used > 1.0 && judged[2].budget_used < 1.0, "{judged:#?}");
}

/// Returns the statistics of `agents.jsonl.gz` after `change`. Four of its tasks are done, one has
/// no recorded end, and two span a leader change.
fn stats_of_tasks(change: impl FnOnce(&mut Vec<Act>)) -> Stats {
    let mut reader = Reader::new().with_acts();
    reader.read_file(samples::path("agents.jsonl.gz"), &mut |read| drop(read.expect("a record")));
    let mut acts = reader.take_acts();
    change(&mut acts);
    let (mut stats, requests) = (stats(&history(&["agents.jsonl.gz"])), requests(&acts));
    stats.tasks = TaskStats::of(&requests.iter().collect::<Vec<_>>());
    stats
}

fn judged(objective: &str, stats: &Stats) -> (bool, String) {
    let objectives = Objective::parse(&format!("[tasks]\n{objective}")).expect("an objective");
    let judged = objectives[0].judge(stats);
    (judged.is_met, judged.told)
}

#[test]
fn task_objectives_are_evaluated() {
    let stats = stats_of_tasks(|_| {});
    assert_eq!((stats.tasks.count(), stats.tasks.time_to_resume.len()), (5, 2));

    for (objective, is_met, expected) in [
        (
            "outcome = \"done\"",
            true,
            "4 of 4 tasks done; 1 more with no recorded end; the target is 100 %",
        ),
        ("outcome = \"booked\"\nshare = 0.5", false, "0 of 4 tasks booked, 4 done;"),
        ("task_duration = \"1s\"", true, "4 of 4 within 1.00 s"),
        ("task_duration = \"500ms\"\nshare = 0.9", false, "2 of 4 within 500 ms"),
        ("time_to_resume = \"1s\"", true, "2 of 2 within 1.00 s"),
        ("time_to_resume = \"1ms\"", false, "0 of 2 within 1.0 ms"),
        ("overhead = \"10%\"", false, "0 of 4 within 10 % overhead"),
        ("tokens = \"1909\"", false, "0 of 4 within 1909 tokens"),
        ("tokens = \"1910\"", true, "4 of 4 within 1910 tokens"),
        ("cost = \"0.001 EUR\"", true, "4 of 4 within 0.001 EUR"),
        ("cost = \"0.0008 EUR\"", false, "0 of 4 within 0.0008 EUR"),
        ("cost = \"0.001 USD\"", false, "undecided: nothing was measured in USD"),
    ] {
        let (met, actual) = judged(objective, &stats);
        assert!(met == is_met && actual.starts_with(expected), "{objective}: {actual}");
    }
}

/// A task without a report is not stuck if its leader died before it could report.
#[test]
fn a_task_is_stuck_only_if_its_leader_kept_running() {
    let all = stats_of_tasks(|_| {});
    assert_eq!((all.tasks.stuck, all.tasks.untold), (0, 1));
    // The last report is missing, and the same leader reports another task a minute later.
    let without_report = |another_took: u64| {
        stats_of_tasks(|acts| {
            let last =
                acts.iter().filter(|act| act.kind == Kind::Reported).max_by_key(|act| act.end);
            let last = last.cloned().expect("a report");
            acts.retain(|act| act.id != last.id);
            let mut report = last;
            report.task = Some("another".into());
            report.trace = 1;
            report.parent = 1;
            report.end += 60_000_000_000;
            report.start = report.end - another_took;
            let mut announcement = report.clone();
            announcement.kind = Kind::Announced;
            announcement.id = 1;
            announcement.parent = 0;
            announcement.end = report.start;
            acts.push(report);
            acts.push(announcement);
        })
    };

    let slow = without_report(70_000_000_000);
    assert_eq!(slow.tasks.stuck, 0, "another one took longer, and so may this one");

    let stuck = without_report(1_000_000);
    assert_eq!(stuck.tasks.stuck, 1);
    assert!(!judged("outcome = \"done\"", &stuck).0);
}

#[test]
fn a_wrong_objective_is_named_with_its_line() {
    let error = |text: &str| Objective::parse(text).expect_err("wrong");
    assert!(
        error("[a]\nleaderless = '1s'\nleaderless = '9s'").starts_with("line 3: expected TOML")
    );
    assert!(error("[a]\nleaderless = 3").starts_with("line 2: expected a duration"));
    assert!(error("[a]\nlatency = \"3s\"").starts_with("line 2: expected leaderless"));
    assert!(error("[a]\nleaderless = \"3 parsecs\"").starts_with("line 2: expected a duration"));
    assert!(error("[a]\navailability = \"all\"").starts_with("line 2: expected \"leader\""));
    assert!(error("[a]\nshare = 99").starts_with("line 2: expected a share"));
    assert!(error("leaderless = \"1s\"").starts_with("line 1: expected a table header"));

    for (wrong, right) in [
        ("cost = \"0.01\"", "a price such as \"0.01 EUR\""),
        ("cost = \"-1 EUR\"", "a price"),
        ("overhead = \"0.3\"", "a percentage such as \"80%\""),
        ("tokens = \"many\"", "a number such as \"2000\""),
        ("task_duration = \"2\"", "a duration such as"),
        ("outcome = \"\"", "a task outcome"),
    ] {
        let message = error(&format!("[a]\n{wrong}"));
        assert!(message.starts_with(&format!("line 2: expected {right}")), "{message}");
    }
    assert!(error("[a]").contains("[a] has no measure") && error("").contains("no objective"));
}

#[test]
fn times_and_durations_are_parsed_and_formatted() {
    let newest = Moment::parse("2026-12-20T11:13:58.853Z", Moment(0)).expect("a time");
    assert_eq!(newest.to_string(), "2026-12-20 11:13:58.853");

    let read = |text| Moment::parse(text, newest).map(|moment| moment.to_string());
    assert_eq!(read("11:13").as_deref(), Ok("2026-12-20 11:13:00.000"));
    assert_eq!(read("23:59:59").as_deref(), Ok("2026-12-19 23:59:59.000"), "the nearest");
    assert_eq!(read("2024-02-29 00:00").as_deref(), Ok("2024-02-29 00:00:00.000"));
    for wrong in ["", "25:00", "2025-13-01 00:00", "11:60", "11:13:-1", "11:13:1e1", "yesterday"] {
        assert!(read(wrong).is_err_and(|error| error.contains("is not a valid time")), "{wrong}");
    }

    let spoken = [2.44, 27.0, 6100.0, 223_000.0, 7_380_000.0]
        .map(|millis| spoken(Duration::from_secs_f64(millis / 1000.0)));
    assert_eq!(spoken, ["2.4 ms", "27 ms", "6.10 s", "3 min 43 s", "2 h 3 min"]);
}

/// Operators look up alerts in the guide, so its alert names must match the alerting rules.
#[test]
fn every_alert_in_the_incident_guide_is_a_rule() {
    let root = crate::support::root();
    let text = |file: &str| std::fs::read_to_string(root.join(file)).expect("a page");
    let (guide, rules) = (text("docs/incidents.md"), text("examples/backends/rules.yaml"));
    let (_, table) = guide.split_once("# Causes").expect("its causes");
    let (table, _) = table.split_once("\n## ").expect("another part");
    let quoted = |text: &str| -> Vec<String> {
        text.split('`').skip(1).step_by(2).map(str::to_owned).collect()
    };

    let mut alerts = 0;
    for row in table.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<&str> = row.split('|').collect();
        let [_, causes, _, alert_cell, _] = cells[..] else { panic!("three cells: {row}") };
        assert!(!quoted(causes).is_empty());
        for alert in quoted(alert_cell) {
            assert!(rules.contains(&format!("- alert: {alert}\n")), "{alert} is no rule");
            alerts += 1;
        }
    }
    assert!(alerts > 8, "the table is read");
}
