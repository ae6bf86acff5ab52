//! Tests which past due times are made up (run late), and the reasons of those that are missed.
//! `propose` with `Admission::Nothing` acts as a handover, which *holds* due times back for the
//! next leader. `elect` (`jobs/tests.rs`) replaces the leader. A loss is a (reason, count) pair.

use super::*;

#[test]
fn the_due_times_that_a_handover_held_back_all_run_even_if_that_is_slow() {
    let plan = plan(&[("a", "1s")]);
    let mut leaders = Leaders::new(&plan);
    let began = leaders.now.wall;
    leaders.advance(SECOND * 3);
    leaders.machine.propose(leaders.now, Admission::Nothing);
    leaders.commit();
    leaders.elect(&plan);

    let mut seconds = Vec::new();
    for _ in 0..5 {
        let start = leaders.start().remove(0);
        leaders.advance(SECOND * 4);
        leaders.end(&start, Outcome::Succeeded);
        seconds.push(start.due.unwrap().since(began).as_secs());
    }

    // The three held due times run late. After that, only the newest due time runs.
    assert_eq!(seconds, [1, 2, 3, 15, 19]);
}

/// Returns a leader whose job is due every 2 s, and was held for the last 20 s.
fn with_a_backlog(plan: &Plan) -> Leaders {
    let mut leaders = Leaders::new(plan);
    for _ in 0..20 {
        leaders.advance(SECOND);
        leaders.machine.propose(leaders.now, Admission::Nothing);
    }
    leaders.commit();
    leaders.elect(plan);
    leaders
}

fn run_for(leaders: &mut Leaders, millis: u64) {
    let start = leaders.start().remove(0);
    leaders.advance(Duration::from_millis(millis));
    leaders.end(&start, Outcome::Succeeded);
    leaders.commit();
}

#[test]
fn one_slow_run_does_not_end_a_catch_up_that_gains() {
    let mut leaders = with_a_backlog(&plan(&[("a", "2s")]));

    for run in 0..35 {
        run_for(&mut leaders, if run == 15 { 4000 } else { 1500 });
    }

    assert_eq!(leaders.committed.jobs["a"].missed, 0);
}

#[test]
fn a_backlog_that_stays_the_same_is_given_up_and_is_no_downtime() {
    let plan = plan(&[("a", "2s")]);
    let mut leaders = with_a_backlog(&plan);
    for _ in 0..30 {
        run_for(&mut leaders, 2000);
    }

    leaders.elect(&plan);
    run_for(&mut leaders, 2000);

    let lost = &leaders.committed.jobs["a"].lost;
    let losses = Vec::from_iter(lost.iter().map(|loss| (loss.reason, loss.count)));
    assert_eq!(losses, [(Reason::Delayed, 9)]); // The due times from 62 s to 78 s are skipped.
}

#[test]
fn a_handover_that_begins_between_runs_and_outlasts_the_period_skips_none() {
    let plan = plan(&[("a", "2s")]);
    let mut leaders = Leaders::new(&plan);
    let began = leaders.now.wall;
    leaders.advance(SECOND);
    leaders.machine.propose(leaders.now, Admission::Nothing);
    leaders.commit();

    leaders.advance(SECOND * 4);
    leaders.elect(&plan);

    assert_eq!(leaders.run(3, Duration::ZERO), [began + SECOND * 2, began + SECOND * 4]);
}

#[test]
fn a_hang_or_downtime_after_a_handover_ends_the_making_up_of_due_times() {
    for hangs in [true, false] {
        let plan = plan(&[("a", "10s")]);
        let mut leaders = Leaders::new(&plan);
        leaders.advance(SECOND * 10);
        leaders.machine.propose(leaders.now, Admission::Nothing);
        leaders.advance(SECOND * 12);
        leaders.machine.propose(leaders.now, Admission::Nothing);
        leaders.commit();
        leaders.elect(&plan);

        let held_back = leaders.start().remove(0);
        leaders.advance(HOUR);
        if hangs {
            leaders.end(&held_back, Outcome::TimedOut);
            leaders.commit();
        }
        leaders.elect(&plan);

        let [retry, held, next] = leaders.run(3, SECOND)[..] else { panic!("three runs") };
        assert_eq!((Some(retry), held), (held_back.due, retry + SECOND * 10));
        assert!(leaders.now.wall.since(next) < SECOND * 10, "{next}, hangs: {hangs}");
    }
}

#[test]
fn held_due_times_run_although_the_first_hangs() {
    let plan = plan(&[("a", "10s")]);
    let mut leaders = Leaders::new(&plan);
    let began = leaders.now.wall;
    for _ in 0..30 {
        leaders.advance(SECOND);
        leaders.machine.propose(leaders.now, Admission::Nothing);
    }
    leaders.commit();
    leaders.elect(&plan);

    let first = leaders.start().remove(0);
    leaders.advance(HOUR);
    leaders.end(&first, Outcome::TimedOut); // Its retry is the first of the runs below.

    let seconds = leaders.run(4, SECOND).into_iter().map(|due| due.since(began).as_secs());
    assert_eq!(Vec::from_iter(seconds), [10, 20, 30, 3630]);
}

/// A run is in progress for `ran`, and the next leader takes over after `downtime`.
fn reasons_after_a_crash(ran: Duration, downtime: Duration) -> Vec<(Reason, u64)> {
    let plan = plan(&[("a", "10s")]);
    let mut leaders = Leaders::new(&plan);
    leaders.advance(SECOND * 10);
    leaders.start();
    leaders.advance(ran);
    leaders.start();

    leaders.advance(downtime);
    leaders.elect(&plan);
    leaders.run(2, Duration::ZERO);
    leaders.committed.jobs["a"].lost.iter().map(|loss| (loss.reason, loss.count)).collect()
}

#[test]
fn the_table_tells_a_hung_run_from_downtime() {
    assert_eq!(reasons_after_a_crash(MINUTE, SECOND * 3), [(Reason::Overrun, 5)]);
    assert_eq!(reasons_after_a_crash(SECOND * 3, MINUTE), [(Reason::Downtime, 5)]);

    let [(Reason::Overrun, 6..=12), (Reason::Downtime, 300..)] =
        reasons_after_a_crash(MINUTE, HOUR)[..]
    else {
        panic!("an outage after a hang is not told from it");
    };
}

#[test]
fn downtime_after_an_overrun_is_a_loss_of_its_own() {
    let plan = plan(&[("a", "10s")]);
    let mut leaders = Leaders::new(&plan);
    leaders.advance(SECOND * 10);
    let slow = leaders.start().remove(0);
    leaders.advance(SECOND * 35); // The run outlasts the due times at 20, 30 and 40 s.
    leaders.end(&slow, Outcome::Succeeded);
    leaders.commit();

    leaders.advance(MINUTE); // No leader runs those from 50 to 90 s.
    leaders.elect(&plan);
    leaders.start();

    let entry = &leaders.committed.jobs["a"];
    let losses = Vec::from_iter(entry.lost.iter().map(|loss| (loss.reason, loss.count)));
    assert_eq!((losses, entry.missed), (vec![(Reason::Overrun, 3), (Reason::Downtime, 5)], 8));
}

fn seconds_since(began: WallTime, due_times: Vec<WallTime>) -> Vec<u64> {
    due_times.into_iter().map(|due| due.since(began).as_secs()).collect()
}

#[test]
fn held_due_times_run_after_any_gap_and_those_of_the_gap_do_not() {
    for (gap, newest) in [(SECOND * 6, 26), (DAY, 86_420)] {
        let plan = plan(&[("a", "2s")]);
        let mut leaders = with_a_backlog(&plan);
        let began = WallTime(leaders.now.wall.0 - 20_000);
        leaders.advance(gap);
        leaders.elect(&plan);

        // The second leader is replaced too, in the middle of the held runs.
        let mut due_times = leaders.run(4, Duration::ZERO);
        leaders.elect(&plan);
        due_times.extend(leaders.run(20, Duration::ZERO));

        let held = (1..=10).map(|run| run * 2);
        assert_eq!(seconds_since(began, due_times), Vec::from_iter(held.chain([newest])));
        let lost = &leaders.committed.jobs["a"].lost;
        assert!(matches!(&lost[..], [loss] if loss.reason == Reason::Downtime), "{lost:?}");
    }
}

#[test]
fn making_up_held_runs_after_a_gap_costs_no_later_run() {
    let plan = plan(&[("a", "2s")]);
    let mut leaders = with_a_backlog(&plan);
    leaders.advance(MINUTE);
    leaders.elect(&plan);

    for _ in 0..15 {
        run_for(&mut leaders, 1000);
    }

    assert_eq!(leaders.committed.jobs["a"].missed, 29); // Those from 22 s to 78 s.
}

#[test]
fn a_hold_outlasts_a_stall_of_its_leader_but_not_a_step_of_the_clock() {
    for (is_stall, runs) in [(true, 40), (false, 11)] {
        let plan = plan(&[("a", "2s")]);
        let mut leaders = with_a_backlog(&plan);
        leaders.machine.propose(leaders.now, Admission::Nothing);
        leaders.advance(SECOND);
        leaders.machine.propose(leaders.now, Admission::Nothing);

        match is_stall {
            true => leaders.advance(SECOND * 59),
            false => leaders.now.wall = leaders.now.wall + SECOND * 59,
        }
        leaders.machine.propose(leaders.now, Admission::Nothing);
        leaders.commit();
        leaders.elect(&plan);

        assert_eq!(leaders.run(50, Duration::ZERO).len(), runs, "stall: {is_stall}");
    }
}

#[test]
fn a_retry_that_was_held_past_the_next_due_time_starts_once() {
    let mut plan = Plan::default();
    plan.add_retrying("a", Some("10m"), None, None, Some(MINUTE * 10)).unwrap();
    let mut leaders = Leaders::new(&plan);
    let began = leaders.now.wall;
    leaders.advance(MINUTE * 9);
    for _ in 0..3 {
        leaders.advance(MINUTE);
        let start = leaders.start().remove(0);
        leaders.end(&start, Outcome::Failed);
    }

    for _ in 0..600 {
        leaders.advance(SECOND);
        leaders.machine.propose(leaders.now, Admission::ShorterThan(Duration::ZERO));
    }
    leaders.commit();
    leaders.elect(&plan);

    assert_eq!(seconds_since(began, leaders.run(3, Duration::ZERO)), [600, 1200]);
    assert!(leaders.committed.jobs["a"].lost.is_empty());
}

#[test]
fn a_delay_after_a_run_has_given_up_is_not_put_down_to_its_retries() {
    let mut leaders = Leaders::new(&plan(&[("a", "2s")]));
    leaders.advance(SECOND);
    for _ in 0..3 {
        leaders.advance(SECOND);
        let start = leaders.start().remove(0);
        leaders.end(&start, Outcome::Failed);
    }

    leaders.advance(SECOND * 4);
    leaders.start();

    let lost = &leaders.committed.jobs["a"].lost;
    let reasons = Vec::from_iter(lost.iter().map(|loss| loss.reason));
    assert_eq!(reasons, [Reason::Failed, Reason::Retrying, Reason::Delayed]);
}
