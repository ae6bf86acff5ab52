//! Tests the workload's jobs during outages, on broken hosts and across crashes.
//!
//! A *broken host* is a member that cannot reach the database. A *rare* run is one of a job whose
//! period is at least an hour. A *victim* is a member on which a run crashed. The workload and its
//! helpers are in `../workload.rs`.

use super::*;

#[tokio::test(start_paused = true)]
async fn idle_jobs_do_not_keep_the_others_on_a_broken_host() {
    let work = Workload::default();
    let jobs = [work.frequent(), work.consumer(SECOND), work.nightly(SECOND), work.monthly()];
    let cluster = start(builder(), jobs).await;
    sleep(NIGHT + SECOND * 4 + SECOND / 2).await;

    let broken = cluster.leader().await;
    work.cut_database_from([broken.clone()]);
    sleep(SECOND * 20).await;

    assert_ne!(cluster.leader().await, broken);
    work.assert_no_frequent_run_is_lost(38);
}

#[tokio::test(start_paused = true)]
async fn an_earlier_run_does_not_keep_a_failing_consumer_on_a_broken_host() {
    let work = Workload::default();
    let cluster = start(slow_builder(), [work.consumer(SECOND), work.nightly(SECOND)]).await;
    sleep(NIGHT + MINUTE).await;
    assert_eq!(work.done("nightly"), [NIGHT]);

    let broken = cluster.leader().await;
    work.cut_database_from([broken.clone()]);
    sleep(SECOND * 5).await;

    assert_ne!(cluster.leader().await, broken);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_job_that_is_broken_for_good_does_not_hide_a_broken_host() {
    let work = Workload::default();
    let bad = Job::scheduled("bad", "2s", |_, _| async { Err("a bug".into()) });
    let cluster = start(builder(), [bad, work.frequent(), work.nightly(SECOND)]).await;
    sleep(NIGHT + SECOND * 4 + SECOND).await;
    assert_eq!(work.nodes("frequent").len(), 1);

    work.cut_database_from([cluster.leader().await]);
    sleep(SECOND * 20).await;

    work.assert_no_frequent_run_is_lost(38);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_rare_run_gets_its_last_attempt_elsewhere_once_a_healthy_run_has_ended() {
    for attempts in [None, Some(2)] {
        let (work, healthy) = (Workload::default(), Workload::default());
        let nightly = attempts.into_iter().fold(work.nightly(SECOND), Job::attempts);
        let jobs =
            [nightly, relay(), healthy.job("long", "1 0 * * *", MINUTE * 11), healthy.frequent()];
        let cluster = start(slow_builder(), jobs).await;

        work.cut_database_from([cluster.leader().await]);
        sleep(NIGHT + MINUTE * 11 + SECOND * 10).await;

        assert_eq!(work.done("nightly"), [NIGHT]);
        assert_eq!((healthy.attempts("long").len(), healthy.done("long").len()), (1, 1));
        assert!(healthy.frequent_gap() < SECOND * 3);
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_run_that_never_ends_delays_the_last_attempt_of_a_rare_run_by_an_hour() {
    let (work, hung) = (Workload::default(), Workload::default());
    let jobs = [work.nightly(SECOND), relay(), hung.job("hung", "1 0 * * *", HOUR * 100)];
    let cluster = start(slow_builder(), jobs).await;
    work.cut_database_from([cluster.leader().await]);
    // The second attempt fails after five minutes.
    sleep(NIGHT + MINUTE * 5 + HOUR - MINUTE).await;
    assert_eq!(work.attempts("nightly").len(), 2);

    work.cut_database_from([]);
    sleep(MINUTE * 8).await;

    assert_eq!(work.done("nightly"), [NIGHT]);
    assert_eq!(hung.attempts("hung").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn retry_for_survives_any_shorter_outage_and_moves_once_to_each_member() {
    for (outage, is_done) in [(MINUTE * 4 - SECOND, true), (MINUTE * 4 + SECOND, false)] {
        let work = Workload::default();
        let cluster =
            start(slow_builder(), [work.nightly(SECOND).retry_for(MINUTE * 4), relay()]).await;
        let outage = sleep(NIGHT + outage);
        let first_term = term(&cluster).await;

        work.cut_database_from(cluster.members());
        outage.await;
        work.cut_database_from([]);
        sleep(MINUTE).await;

        assert_eq!(work.done("nightly").len(), usize::from(is_done));
        assert_eq!(losses(&cluster, "nightly").await.len(), usize::from(!is_done));
        assert_eq!(work.nodes("nightly").len(), 3);
        assert_eq!(term(&cluster).await, first_term + 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rare_run_that_an_outage_has_left_on_the_broken_host_is_not_lost() {
    let work = Workload::default();
    let cluster =
        start(slow_builder(), [work.nightly(SECOND).retry_for(MINUTE * 4), relay()]).await;
    work.cut_database_from(cluster.members());
    sleep(NIGHT + MINUTE * 3).await;

    work.cut_database_from([cluster.leader().await]);
    sleep(MINUTE * 2).await;

    assert_eq!(work.done("nightly"), [NIGHT]);
}

#[tokio::test(start_paused = true)]
async fn retry_for_ends_at_the_next_due_time_and_never_gives_fewer_than_three_attempts() {
    for (retry_for, attempts) in [(HOUR, 6), (SECOND / 1000, 3)] {
        let work = Workload::default();
        let jobs = [work.job("job", "1m", SECOND).retry_for(retry_for), relay()];
        let cluster = start(slow_builder(), jobs).await;

        work.cut_database_from(cluster.members());
        sleep(MINUTE * 2 + SECOND).await;

        let numbers: Vec<_> = work.attempts("job").iter().map(|attempt| attempt.number).collect();
        assert_eq!(numbers, (1..=attempts).chain([1]).collect::<Vec<_>>());
    }
}

#[tokio::test(start_paused = true)]
async fn retry_for_survives_an_outage_that_ends_shortly_before_the_next_due_time() {
    let work = Workload::default();
    let jobs = [work.job("job", "1m", SECOND * 3).retry_for(HOUR), relay()];
    let cluster = start(slow_builder(), jobs).await;
    work.cut_database_from(cluster.members());
    sleep(MINUTE + SECOND * 50).await;

    work.cut_database_from([]);
    sleep(SECOND * 30).await;

    assert_eq!(work.done("job"), [MINUTE, MINUTE * 2]);
}

#[tokio::test(start_paused = true)]
async fn three_crashes_end_a_run_under_retry_for() {
    let work = Workload::default();
    let cluster = start(builder(), [work.nightly(HOUR).retry_for(HOUR)]).await;
    work.cut_database_from(cluster.members());
    sleep(NIGHT + SECOND).await;
    work.cut_database_from([]);
    sleep(MINUTE).await;

    for _ in 0..2 {
        crash_leader(&cluster).await;
    }
    let waiting = status(&cluster, "nightly").await;
    assert_eq!((waiting.attempt, waiting.waits_for.as_deref()), (3, Some("backoff")));
    assert!(waiting.retry_at.is_some());

    sleep(MINUTE * 5).await;
    crash_leader(&cluster).await;

    assert_eq!(work.attempts("nightly").len(), 4);
    assert_eq!(losses(&cluster, "nightly").await, ["crashed"]);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn after_two_crashes_a_run_waits_up_to_a_minute_for_a_victim() {
    for is_restarted in [true, false] {
        let work = Workload::default();
        let builder = TestCluster::builder(5).configure(|_, it| it.tolerate_pauses(SECOND * 2));
        // The period is short, so that the backoff ends long before the wait for a victim.
        let cluster = start(builder, [work.job("job", "1m", HOUR)]).await;
        sleep(MINUTE + SECOND).await;

        for _ in 0..2 {
            cluster.kill(cluster.leader().await).await;
            sleep(SECOND * 30).await;
        }
        assert_eq!(work.attempts("job").len(), 2);

        if is_restarted {
            cluster.restart(&work.attempts("job")[0].node).await.unwrap();
        }
        sleep(SECOND * if is_restarted { 10 } else { 40 }).await;
        assert_eq!(work.attempts("job").len(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn the_due_times_of_an_outage_are_not_made_up_in_a_burst() {
    let work = Workload::default();
    let cluster = start(builder(), [work.frequent()]).await;
    work.cut_database_from(cluster.members());
    sleep(MINUTE).await;

    work.cut_database_from([]);
    sleep(SECOND * 20).await;

    let done = work.done("frequent");
    assert!(done.iter().filter(|due| **due < MINUTE).count() <= 1, "{done:?}");
    assert!(done.len() >= 7);
}

#[tokio::test(start_paused = true)]
async fn missed_due_times_are_recorded_with_what_blocked_them() {
    let (work, failing) = (Workload::default(), Workload::default());
    let slow = work.job("slow", "10s", SECOND * 25);
    let retried = failing.job("retried", "10s", SECOND).attempts(7);
    let cluster = start(builder(), [slow, retried, work.frequent()]).await;
    failing.cut_database_from(cluster.members());
    sleep(SECOND * 45).await;
    assert_eq!(losses(&cluster, "slow").await, ["overrun"]);
    assert_eq!(losses(&cluster, "retried").await, ["failed", "retrying"]);

    for member in cluster.members() {
        cluster.pause(member, MINUTE);
    }
    sleep(MINUTE * 2).await;
    assert_eq!(losses(&cluster, "frequent").await, ["downtime"]);
}

/// Real time, since the job blocks a thread.
#[tokio::test]
async fn a_return_after_the_timeout_is_no_success_and_is_marked_as_late() {
    let job = Job::blocking("slow", "@yearly", |lead, _| {
        while lead.is_valid() {
            std::thread::yield_now();
        }
        Ok(())
    });
    let cluster =
        start(TestCluster::builder(1), [job.timeout(SECOND / 2).attempts(1), relay()]).await;

    let result = orders::run_to_end(&cluster, hustings::status::JobOrder::run("slow")).await;

    assert_eq!(result, "timed_out");
    assert!(status(&cluster, "slow").await.lost[0].uncertain);
}

#[tokio::test(start_paused = true)]
async fn a_nightly_run_outlasts_an_outage_of_nine_minutes_without_a_page() {
    for outage in [SECOND * 50, MINUTE * 9] {
        let work = Workload::default();
        let cluster = start(slow_builder(), [work.nightly(SECOND), relay()]).await;
        work.cut_database_from(cluster.members());
        sleep(NIGHT + outage).await;
        work.cut_database_from([]);

        while work.done("nightly").is_empty() {
            let status = cluster.elector(cluster.leader().await).status().await;
            assert!(status.conditions.is_empty(), "{outage:?}: {:?}", status.conditions);
            assert!(work.attempts("nightly").len() <= 3, "{outage:?}");
            sleep(SECOND * 20).await;
        }
        assert_eq!(work.done("nightly"), [NIGHT]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_nightly_run_with_retry_for_is_retried_soon() {
    let work = Workload::default();
    let jobs = [work.nightly(SECOND).retry_for(HOUR), relay()];
    let cluster = start(slow_builder(), jobs).await;
    work.cut_database_from(cluster.members());
    sleep(NIGHT + SECOND * 5).await;
    work.cut_database_from([]);

    sleep(SECOND * 10).await;
    assert_eq!(work.done("nightly"), [NIGHT]);
}
