//! Tests which undeclared jobs a full table evicts, and that it keeps all others for a rollback.
//! The table has room for about 250 jobs, so the third release of 128 new names fills it.

use super::*;

fn count(leaders: &Leaders, prefix: &str) -> usize {
    leaders.committed.jobs.keys().filter(|name| name.starts_with(prefix)).count()
}

/// Deploys 128 jobs with this prefix, and runs each once.
fn deploy(leaders: &mut Leaders, prefix: &str) {
    leaders.elect(&many(prefix, 128));
    assert_eq!(leaders.run(1, MINUTE).len(), 128, "{prefix}");
}

#[test]
fn a_release_that_renames_every_job_runs_them_all_and_takes_orders() {
    let mut leaders = Leaders::new(&Plan::default());
    for letter in ["a", "b", "c"] {
        let prefix = letter.repeat(61);
        deploy(&mut leaders, &prefix);

        for action in [Action::Pause, Action::Resume] {
            leaders.order(&format!("{prefix}000"), action).unwrap();
        }
    }
}

#[test]
fn the_jobs_that_have_been_undeclared_longest_go_first_and_only_as_many_as_needed() {
    let mut leaders = Leaders::new(&Plan::default());
    deploy(&mut leaders, "zeroth-");
    deploy(&mut leaders, "first-");
    assert_eq!(count(&leaders, "zeroth-"), 128);

    leaders.elect(&many("later-", 10));

    assert_eq!([count(&leaders, "zeroth-"), count(&leaders, "first-")], [119, 128]);
}

#[test]
fn a_rollback_after_an_outage_finds_every_job_while_there_is_room() {
    let mut leaders = Leaders::new(&Plan::default());
    deploy(&mut leaders, "old-");
    leaders.order("old-000", Action::Pause).unwrap();

    // The errors of the new release do not fit, and a month passes.
    leaders.elect(&many("new-", 80));
    leaders.advance(DAY * 30);
    for start in leaders.start() {
        let error = Some("x".repeat(256));
        leaders.machine.end(start.job, End { error, ..end(Outcome::Failed) }, leaders.now);
    }
    leaders.commit();
    assert_eq!(count(&leaders, "old-"), 128);

    leaders.elect(&many("old-", 128));
    assert_eq!(leaders.start().len(), 127, "the pause is lost");
}

#[test]
fn losses_that_cannot_fit_anyway_evict_no_job() {
    let mut leaders = Leaders::new(&plan(&[("gone", "1d")]));
    leaders.elect(&many("new-", 128));

    // Each round loses a run and misses another, and those losses cannot be joined.
    for _ in 0..6 {
        leaders.advance(MINUTE * 2);
        leaders.start().iter().for_each(|start| leaders.end(start, Outcome::Failed));
        leaders.commit();
    }

    assert!(leaders.committed.jobs["new-000"].lost.len() < 10);
    assert_eq!(count(&leaders, "gone"), 1);
}

#[test]
fn a_pause_and_an_unfinished_run_outlast_the_idle_jobs_of_their_release() {
    let mut leaders = Leaders::new(&many("first-", 128));
    leaders.order("first-000", Action::Pause).unwrap();
    leaders.order("first-001", Action::Run).unwrap();
    leaders.elect(&many("second-", 100));
    leaders.advance(MINUTE);

    leaders.elect(&many("third-", 100));

    assert!(count(&leaders, "first-") < 64);
    assert_eq!(count(&leaders, "first-000") + count(&leaders, "first-001"), 2);
}

#[test]
fn an_evicted_job_closes_its_order() {
    let mut leaders = Leaders::new(&plan(&[("gone", "1d")]));
    leaders.order("gone", Action::Run).unwrap();
    deploy(&mut leaders, "first-");
    leaders.elect(&many("second-", 120));
    assert!(leaders.committed.orders[0].is_open());

    for job in ["second-000", "second-001", "second-002"] {
        leaders.order(job, Action::Pause).unwrap();
    }

    assert_eq!(count(&leaders, "gone"), 0);
    assert_eq!(leaders.committed.orders[0].result, Some(Reason::Downtime));
}

#[test]
fn a_job_that_a_fast_clock_has_run_is_kept_so_that_its_success_is_not_repeated() {
    let early = plan(&[("early", "1d")]);
    let mut leaders = Leaders::new(&early);
    assert_eq!(leaders.run(1, DAY), [at("2026-01-02T00:00:00Z")]);
    leaders.step_back(HOUR);

    for prefix in ["first-", "second-", "third-"] {
        deploy(&mut leaders, prefix);
    }
    leaders.elect(&early);

    assert_eq!(leaders.run(25, HOUR), [at("2026-01-03T00:00:00Z")]);
}

#[test]
fn only_an_accepted_order_that_needs_room_evicts() {
    let mut leaders = Leaders::new(&many("first-", 128));
    leaders.elect(&many("second-", 128));

    leaders.order("second-000", Action::Retry).unwrap_err();
    leaders.order("second-000", Action::Resume).unwrap();
    assert_eq!(count(&leaders, "first-"), 128);

    leaders.order("second-000", Action::Run).unwrap();
    assert_eq!(count(&leaders, "first-"), 121);
}

#[test]
fn a_table_that_orders_fill_says_so_and_evicts_nothing_in_vain() {
    let prefix = "a".repeat(61);
    let mut first = many(&prefix, 60);
    first.add("gone", Some("1d"), None, None).unwrap();
    let mut leaders = Leaders::new(&first);
    leaders.elect(&many(&prefix, 60));

    let names = (0..60).map(|number| format!("{prefix}{number:03}"));
    let accepted = names.filter(|name| leaders.order(name, Action::Run).is_ok()).count();
    assert_eq!((accepted, count(&leaders, "gone")), (45, 1));

    // The jobs that a release adds then lack room too, until those runs have ended.
    leaders.elect(&many(&prefix, 128));
    let excluded = leaders.machine.excluded()[0].to_owned();
    let refusal = leaders.order(&excluded, Action::Pause).unwrap_err();
    assert!(refusal.contains("does not run, because ordered runs and pauses"), "{refusal}");

    leaders.run(1, SECOND);
    leaders.elect(&many(&prefix, 128));
    assert!(leaders.machine.excluded().is_empty());
}
