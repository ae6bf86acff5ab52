//! Tests that jobs which a crash has interrupted (*suspects*) take turns, so that one which kills
//! its process does not use up the others' attempts: see `isolation.rs`. Here `elect` acts as a
//! crash, and `Start::job` is the job's index in the plan.

use super::*;
use crate::observe::codes::WaitCode;

/// Starts the due runs, and interrupts them. Returns the numbers of their attempts.
fn crash(leaders: &mut Leaders, plan: &Plan) -> Vec<u32> {
    let attempts = leaders.start().iter().map(|start| start.attempt).collect();
    leaders.elect(plan);
    attempts
}

#[test]
fn a_run_starts_at_once_after_one_crash_and_waits_after_two_under_any_leader() {
    for (schedule, retry_for, delay) in
        [("1d", None, MINUTE * 5), ("1d", Some(HOUR), MINUTE * 5), ("10m", None, MINUTE)]
    {
        let mut plan = Plan::default();
        plan.add_retrying("a", Some(schedule), None, None, retry_for).unwrap();
        let mut leaders = Leaders::new(&plan);
        leaders.advance(DAY);
        assert_eq!(crash(&mut leaders, &plan), [1]);
        assert_eq!(crash(&mut leaders, &plan), [2]);

        // Further leaders neither end the delay nor begin it again.
        let retry_at = Some(leaders.now.wall + delay);
        for _ in 0..4 {
            assert!(leaders.start().is_empty(), "{schedule}, {retry_for:?}");
            let wait = leaders.machine.wait_of(0, leaders.now, Admission::All, false);
            assert_eq!(wait, Some((WaitCode::Backoff, retry_at)));
            assert_eq!(leaders.committed.jobs["a"].attempt_details().unwrap().retry_at, retry_at);

            leaders.advance(delay / 4);
            leaders.elect(&plan);
        }
        assert_eq!(crash(&mut leaders, &plan), [3]);
        assert!(leaders.committed.jobs["a"].gave_up.is_some());
    }
}

#[test]
fn an_ordered_run_waits_after_a_second_crash_that_its_own_leader_has_seen() {
    let mut leaders = Leaders::new(&plan(&[("a", "1d")]));
    leaders.order("a", Action::Run).unwrap();
    for _ in 0..2 {
        let start = leaders.start().remove(0);
        leaders.end(&start, Outcome::Interrupted);
    }

    leaders.advance(MINUTE * 5 - SECOND);
    assert!(leaders.start().is_empty());
    leaders.advance(SECOND);
    assert_eq!(leaders.start()[0].attempt, 3);
}

#[test]
fn planned_stops_are_no_crashes_and_add_no_delay() {
    let mut plan = Plan::default();
    plan.add("a", Some("1d"), None, Some(9)).unwrap();
    let mut leaders = Leaders::new(&plan);
    leaders.advance(DAY);

    for (attempt, is_planned) in (1..).zip([true, true, false, true, true]) {
        assert_eq!(leaders.start()[0].attempt, attempt);
        if is_planned {
            leaders.machine.plan_stop(SECOND);
            leaders.commit();
        }
        leaders.elect(&plan);
    }
}

#[test]
fn a_run_that_waits_after_two_crashes_holds_up_no_other_job() {
    let mut plan = plan(&[("deadly", "1h"), ("nightly", "1d")]);
    plan.add("relay", None, None, None).unwrap();
    let mut leaders = Leaders::new(&plan);
    leaders.advance(DAY);
    assert_eq!(crash(&mut leaders, &plan), [1, 1, 1]);
    assert_eq!(crash(&mut leaders, &plan).len(), 2, "the nightly run waits for its turn");

    assert_eq!(Vec::from_iter(leaders.start().iter().map(|start| start.job)), [1, 2]);
}

#[test]
fn a_continuous_job_that_kills_its_process_does_not_hit_the_last_attempt_of_a_run() {
    let mut plan = plan(&[("nightly", "1d")]);
    plan.add("deadly", None, None, None).unwrap();
    let mut leaders = Leaders::new(&plan);
    leaders.advance(DAY);

    // The continuous job dies after 7 s, so the delay of the run ends while it is running.
    let mut last_attempt = Vec::new();
    for _ in 0..50 {
        let mut starts = leaders.start();
        leaders.advance(SECOND * 7);
        starts.extend(leaders.start());
        if starts.iter().any(|start| start.job == 0 && start.attempt == 3) {
            last_attempt = starts;
            break;
        }
        leaders.elect(&plan);
    }

    assert_eq!(last_attempt.len(), 1, "{last_attempt:?}");
}

#[test]
fn due_times_that_pass_during_the_delay_after_a_crash_are_lost_as_retrying() {
    let mut plan = Plan::default();
    plan.add("a", Some("1m"), None, Some(9)).unwrap();
    let mut leaders = Leaders::new(&plan);
    leaders.advance(MINUTE);
    for delay in [0, 6, 12, 24, 48] {
        assert_eq!(crash(&mut leaders, &plan).len(), 1);
        leaders.advance(SECOND * delay);
    }
    assert_eq!(crash(&mut leaders, &plan), [6]);

    assert_eq!(leaders.run(97, SECOND).len(), 2);

    let lost = &leaders.committed.jobs["a"].lost;
    assert_eq!(Vec::from_iter(lost.iter().map(|loss| loss.reason)), [Reason::Retrying; 2]);
}

#[test]
fn a_job_that_kills_its_process_gives_up_alone() {
    let plan = plan(&[("deadly", "1s"), ("long", "1h"), ("longer", "1h")]);
    let mut leaders = Leaders::new(&plan);
    leaders.advance(HOUR);

    let mut finished = Vec::new();
    for _ in 0..10 {
        let starts = leaders.start();
        leaders.advance(SECOND * 3);
        if starts.iter().chain(&leaders.start()).any(|start| start.job == 0) {
            leaders.elect(&plan);
            continue;
        }
        for start in starts {
            leaders.end(&start, Outcome::Succeeded);
            finished.push((start.job, start.attempt));
        }
    }

    // The other two jobs succeed on their second attempt.
    assert_eq!(finished, [(1, 2), (2, 2)]);
    assert!(leaders.committed.jobs["deadly"].gave_up.is_some());
}

#[test]
fn a_suspect_waits_30_s_for_a_hung_one_and_longer_on_its_last_attempt() {
    let plan = plan(&[("hung", "1h"), ("other", "2h")]);
    let mut leaders = Leaders::new(&plan);
    leaders.advance(HOUR * 2);
    leaders.start();

    // Each crash interrupts both runs. The second leaves each one attempt, so they never overlap.
    for (delay, starts_after_30_s) in [(SECOND, 1), (MINUTE * 5, 0)] {
        leaders.elect(&plan);
        leaders.advance(delay);
        assert_eq!(leaders.start().len(), 1);
        leaders.advance(SECOND * 29);
        assert_eq!(leaders.start().len(), 0);
        leaders.advance(SECOND);
        assert_eq!(leaders.start().len(), starts_after_30_s);
    }
}

#[test]
fn after_two_crashes_a_run_is_kept_apart_from_continuous_jobs_and_last_attempts() {
    let mut plan = plan(&[("bill", "1h")]);
    plan.add("relay", None, None, None).unwrap(); // Without a schedule, it is continuous.
    plan.add("once", Some("61m"), None, Some(1)).unwrap(); // Its only attempt is its last.
    let mut leaders = Leaders::new(&plan);
    leaders.advance(HOUR);
    leaders.start();

    leaders.elect(&plan);
    assert_eq!(leaders.start().len(), 2, "one crash does not delay the continuous job");

    leaders.advance(HOUR * 2);
    leaders.elect(&plan);
    leaders.advance(MINUTE * 5);
    let [alone] = &leaders.start()[..] else { panic!("several jobs started") };
    assert_eq!((alone.job, alone.attempt), (0, 3)); // This is the third attempt of "bill".

    leaders.end(alone, Outcome::Succeeded);
    assert_eq!(leaders.start().len(), 3, "no job waits once the suspect has succeeded");
}

#[test]
fn overlapping_last_attempts_hold_up_a_suspect_for_only_half_a_minute() {
    let mut plan = plan(&[("suspect", "1h")]);
    let mut leaders = Leaders::new(&plan);
    leaders.advance(HOUR);
    leaders.start();
    plan.add("early", Some("1s"), None, Some(1)).unwrap();
    plan.add("late", Some("20s"), None, Some(1)).unwrap();
    leaders.elect(&plan);
    leaders.start();
    leaders.advance(SECOND);
    leaders.elect(&plan); // After its second crash, "suspect" waits for others' last attempts.

    // Both others start a second before its backoff ends. Only then does the half minute begin.
    leaders.run(298, SECOND);
    leaders.advance(SECOND);
    let [_, late] = &leaders.start()[..] else { panic!("the others have not started") };
    leaders.end(late, Outcome::Succeeded);

    for (seconds, jobs) in [(1, &[][..]), (19, &["late"]), (10, &[]), (1, &["suspect"])] {
        leaders.advance(SECOND * seconds);
        let starts = leaders.start();
        assert_eq!(Vec::from_iter(starts.iter().map(|it| plan.jobs[it.job].name.as_str())), jobs);
    }
}

#[test]
fn continuous_jobs_wait_only_for_a_run_that_an_earlier_crash_has_interrupted_too() {
    for (first_end, starts) in [(Outcome::Failed, 2), (Outcome::TimedOut, 2), (Outcome::Unknown, 1)]
    {
        let mut plan = Plan::default();
        plan.add("digest", Some("1h"), None, Some(5)).unwrap();
        plan.add("relay", None, None, None).unwrap();
        let mut leaders = Leaders::new(&plan);
        leaders.advance(HOUR);
        let first = leaders.start().remove(0);
        leaders.end(&first, first_end);
        leaders.advance(MINUTE * 5);
        assert_eq!(leaders.start()[0].attempt, 2);

        leaders.elect(&plan);

        assert_eq!(leaders.start().len(), starts, "after {first_end:?}");
    }
}

#[test]
fn continuous_jobs_wait_for_a_job_whose_single_attempts_keep_crashing() {
    let mut plan = Plan::default();
    plan.add("deadly", Some("1m"), None, Some(1)).unwrap();
    plan.add("relay", None, None, None).unwrap();
    let mut leaders = Leaders::new(&plan);

    for starts in [2, 2, 1] {
        leaders.advance(MINUTE);
        leaders.elect(&plan);
        assert_eq!(leaders.start().len(), starts);
    }
}
