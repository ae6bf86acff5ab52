//! Tests the job table, the jobs' replicated state: across releases, and at its size limit.
//!
//! `Leaders` (`jobs/tests.rs`) simulates successive leaders that share only the `committed` table.
//! `elect` begins a term with a `Plan`, the jobs that a release declares. `start` starts the due
//! attempts. `run(count, step)` advances the clock `count` times, lets each run succeed, and
//! returns the due times.

use std::assert_matches;

use super::*;
use crate::observe::job_table::Unreadable;

#[test]
fn a_release_without_a_job_keeps_its_unfinished_run_and_unknown_fields() {
    let (old, new) = (plan(&[("a", "1h")]), plan(&[("b", "1m"), ("a", "1h")]));
    let mut leaders = Leaders::new(&new);
    leaders.advance(MINUTE);
    let interrupted = leaders.start().remove(0);
    leaders.committed.unknown.insert("later".into(), 1.into());
    leaders.committed.jobs.get_mut("a").unwrap().unknown.insert("later".into(), 2.into());

    leaders.elect(&old);
    assert_eq!(leaders.run(30, DAY).len(), 30);
    leaders.elect(&new);

    let retry = leaders.start().remove(0);
    assert_eq!((retry.due, retry.attempt), (interrupted.due, 2));
    assert_eq!(leaders.committed.unknown["later"], 1);
    assert_eq!(leaders.committed.jobs["a"].unknown["later"], 2);
}

#[test]
fn a_changed_schedule_begins_at_its_next_due_time() {
    let mut leaders = Leaders::new(&plan(&[("a", "0 2 * * *")]));
    leaders.run(12, HOUR);

    leaders.elect(&plan(&[("a", "0 4 * * *")]));

    assert_eq!(leaders.run(24, HOUR), [at("2026-01-02T04:00:00Z")]);
}

#[test]
fn a_stored_schedule_that_is_now_refused_opens_and_its_correction_loses_no_run() {
    let mut leaders = Leaders::new(&plan(&[("a", "15m")]));
    leaders.advance(MINUTE * 15);
    let interrupted = leaders.start().remove(0);
    leaders.committed.jobs.get_mut("a").unwrap().schedule = Some("15M".to_owned());
    leaders.committed = Table::decode(&leaders.committed.encode(leaders.now.wall)).unwrap();

    leaders.elect(&plan(&[("a", "15m")]));

    let due_times = leaders.run(15, MINUTE);
    assert_eq!(due_times, [interrupted.due.unwrap(), at("2026-01-01T00:30:00Z")]);
    assert!(Plan::default().add("a", Some("15M"), None, None).is_err());
}

#[test]
fn stored_schedules_with_disputed_days_open_whole_and_their_runs_are_kept() {
    let stored = concat!(
        r#"{"hustings_jobs":1,"cluster":7,"jobs":{"#,
        r#""days":{"schedule":"0 0 1-7 * */7","next":1767312000000,"due":1767225600000,"#,
        r#""attempt":1,"outcome":"running","term":1,"at":1767225600000,"#,
        r#""ran":[[1767225600000,1767225600000,1,0]]},"#,
        r#""ends":{"schedule":"0 9-9 * * *","next":1767258000000}}}"#,
    );
    let mut table = Table::decode(stored.as_bytes()).unwrap();
    assert_eq!(table.encode(WallTime(0)), stored);

    let mut leaders = Leaders::new(&Plan::default());
    leaders.committed = table;
    leaders.elect(&plan(&[("days", "0 0 1-7 * +*/7 UTC")]));

    let due_times = leaders.run(10, DAY);
    assert_eq!(due_times, [at("2026-01-01T00:00:00Z"), at("2026-01-04T00:00:00Z")]);
    assert_eq!(leaders.committed.jobs["ends"].schedule.as_deref(), Some("0 9-9 * * *"));
}

#[test]
fn a_full_table_of_long_names_and_errors_fits_the_proclaimed_value() {
    let mut leaders = Leaders::new(&Plan::default());
    leaders.term = 1_000_000;
    for prefix in ["a".repeat(61), "b".repeat(61)] {
        leaders.elect(&many(&prefix, 128));
        for _ in 0..4 {
            leaders.advance(DAY);
            for Start { job, .. } in leaders.start() {
                let span = TraceContext { trace_id: 1, span_id: 1, flags: 1 };
                leaders.machine.set_span(job, span);
                let error = Some("\u{1}".repeat(256));
                let end = End { error, ..end(Outcome::Interrupted) };
                leaders.machine.end(job, end, leaders.now);
            }
            leaders.commit();
        }
    }

    assert!(leaders.committed.jobs.len() > 128);
    assert!(leaders.committed.jobs.values().all(|job| job.gave_up.is_some()));
}

#[test]
fn decoding_distinguishes_foreign_newer_and_damaged_values() {
    assert_eq!(Table::decode(b"{}"), Err(Unreadable::Foreign(2)));
    assert_eq!(Table::decode(br#"{"hustings_jobs":2,"jobs":7}"#), Err(Unreadable::Version(2)));
    assert_matches!(Table::decode(br#"{"hustings_jobs":1"#), Err(Unreadable::Damaged(_)));
}

#[test]
fn version_1_opens_whole_and_its_interrupted_run_is_retried() {
    assert_opens_and_retries(include_bytes!(
        "../../../../tests/storage/formats/jobs-v1/table.json"
    ));
}

#[test]
fn version_1_with_missed_runs_and_an_undeclared_job_opens_whole() {
    let stored = include_bytes!("../../../../tests/storage/formats/jobs-v1-restarted/table.json");
    assert_opens_and_retries(stored);
}

#[test]
fn version_1_with_orders_opens_whole_and_they_still_apply() {
    let stored = include_bytes!("../../../../tests/storage/formats/jobs-v1-orders/table.json");
    let mut table = Table::decode(stored).unwrap();
    assert_eq!(table.encode(WallTime(0)), stored[..]);

    let mut leaders = Leaders::new(&Plan::default());
    leaders.now.wall = table.jobs["report"].at.unwrap() + MINUTE;
    leaders.term = 2;
    leaders.committed = table;
    leaders.elect(&plan(&[("broken", "4s"), ("sync", "3s"), ("monthly", "30d")]));

    let starts: Vec<_> = leaders.start().iter().map(|it| (it.job, it.attempt)).collect();
    assert_eq!(starts, [(2, 3)], "the others are paused");
}

#[test]
fn version_1_with_an_overrun_opens_whole_and_names_it() {
    let stored = include_bytes!("../../../../tests/storage/formats/jobs-v1-overrun/table.json");
    let mut table = Table::decode(stored).unwrap();
    assert_eq!(table.encode(WallTime(0)), stored[..]);

    let mut leaders = Leaders::new(&Plan::default());
    leaders.now.wall = table.jobs["command"].at.unwrap() + SECOND * 8;
    leaders.term = 2;
    leaders.committed = table;
    leaders.elect(&plan(&[("command", "1s")]));
    leaders.run(2, Duration::ZERO);

    let lost = &leaders.committed.jobs["command"].lost;
    assert_eq!(Vec::from_iter(lost.iter().map(|loss| loss.reason)), [Reason::Overrun]);
}

fn assert_opens_and_retries(stored: &[u8]) {
    let mut table = Table::decode(stored).unwrap();
    assert_eq!(table.encode(WallTime(0)), stored[..]);
    assert!(table.jobs.values().all(|entry| entry.unknown.is_empty()));

    let mut leaders = Leaders::new(&Plan::default());
    leaders.now.wall = table.jobs["done"].at.unwrap();
    leaders.committed = table.clone();
    leaders.elect(&plan(&[("done", "1s"), ("slow", "1s")]));

    let starts: Vec<_> = leaders.start().iter().map(|it| (it.job, it.due, it.attempt)).collect();
    assert_eq!(starts, [(1, table.jobs["slow"].due, 2)]);
}

#[test]
fn starts_that_a_stored_table_has_left_uncharged_still_count() {
    let plan = plan(&[("a", "1d")]);
    let mut leaders = Leaders::new(&plan);
    leaders.advance(DAY);
    for _ in 0..2 {
        leaders.start();
        leaders.machine.plan_stop(SECOND);
        leaders.commit();
        leaders.elect(&plan);
    }
    leaders.commit();

    let entry = leaders.committed.jobs.get_mut("a").unwrap();
    assert_eq!((entry.attempt, entry.counted_starts()), (2, 0));
    entry.attempt = 0;
    entry.details_mut().uncharged = 2;
    leaders.elect(&plan);

    // The planned stops have used none of the three attempts.
    for attempt in 3..=5 {
        let start = leaders.start().remove(0);
        assert_eq!(start.attempt, attempt);
        leaders.end(&start, Outcome::Failed);
        leaders.advance(MINUTE * 10);
    }
    assert!(leaders.start().is_empty());
}

#[test]
fn a_planned_stop_does_not_excuse_the_crash_of_an_older_leader_after_it() {
    let plan = plan(&[("a", "1d")]);
    let mut leaders = Leaders::new(&plan);
    leaders.advance(DAY);
    leaders.start();
    leaders.machine.plan_stop(SECOND);
    leaders.commit();

    // The older leader starts an attempt, and leaves the details as they are.
    leaders.term += 1;
    let entry = leaders.committed.jobs.get_mut("a").unwrap();
    entry.attempt += 1;
    entry.term = leaders.term;
    leaders.elect(&plan);

    let details = leaders.committed.jobs["a"].run_details().unwrap();
    assert_eq!((details.stops, details.crashes), (1, 1));
    assert_eq!(leaders.start()[0].attempt, 3);
}

#[test]
fn the_longest_list_keeps_a_success_and_a_loss_of_each_job() {
    let mut leaders = Leaders::new(&many(&"a".repeat(61), 128));
    leaders.run(1, MINUTE);

    leaders.advance(MINUTE);
    leaders.start().iter().for_each(|start| leaders.end(start, Outcome::Failed));
    leaders.commit();

    for entry in leaders.committed.jobs.values() {
        assert!(entry.last_success().is_some() && entry.lost.len() == 1, "{entry:?}");
    }
}

#[test]
fn the_history_of_a_short_list_may_fill_the_table() {
    let mut leaders = Leaders::new(&many("a", 40));
    for _ in 0..9 {
        leaders.run(1, MINUTE);
        leaders.advance(MINUTE);
        leaders.start().iter().for_each(|start| leaders.end(start, Outcome::Failed));
    }
    leaders.commit();

    for entry in leaders.committed.jobs.values() {
        assert_eq!(entry.lost.len(), 9, "{entry:?}");
    }
}

#[test]
fn a_long_outage_keeps_all_its_lost_runs() {
    let mut leaders = Leaders::new(&many("a", 1));
    for _ in 0..50 {
        leaders.advance(MINUTE);
        leaders.start().iter().for_each(|start| leaders.end(start, Outcome::Failed));
    }
    leaders.commit();

    let lost = &leaders.committed.jobs["a000"].lost;
    assert_eq!(lost.iter().map(|loss| loss.count).sum::<u64>(), 50);
}
