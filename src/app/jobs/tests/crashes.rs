//! Tests that jobs which a crash has interrupted (*suspects*) take turns, so that one which kills
//! its process does not use up the others' attempts: see `isolation.rs`. Here `elect` acts as a
//! crash, and `Start::job` is the job's index in the plan.

use super::*;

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
    for starts_after_30_s in [1, 0] {
        leaders.elect(&plan);
        leaders.advance(SECOND);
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
    leaders.advance(SECOND);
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

    for (seconds, job) in [(0, "early"), (20, "late"), (10, "suspect")] {
        leaders.advance(SECOND * seconds);
        assert_eq!(Vec::from_iter(leaders.start().iter().map(|it| &plan.jobs[it.job].name)), [job]);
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
