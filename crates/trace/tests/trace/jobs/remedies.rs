//! Tests the remedies of `hustings why` that depend on where, or to whom, something happened.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_job_that_fails_only_on_the_leader_is_moved_once() {
    static FAILS: AtomicBool = AtomicBool::new(false);
    let relay = Job::continuous("relay", |lead: Leadership| async move {
        loop {
            lead.alive();
            sleep(SECOND).await;
        }
    });
    let export = Job::scheduled("export", "5s", |_, _| async {
        if FAILS.load(Ordering::Relaxed) { Err("no route".into()) } else { Ok(()) }
    });
    let group = Recorded::start(3, [relay, export]).await;
    sleep(6 * SECOND).await;
    let leader = group.cluster.leader().await;

    FAILS.store(true, Ordering::Relaxed);
    sleep(15 * SECOND).await;
    for review in group.reviews() {
        let expected = format!("is on {leader} alone, move the work with `hustings transfer ");
        assert!(review.brief().contains(&expected), "{review}");
    }

    // The successor fails too, so another move would not help.
    group.cluster.elector(&leader).resign().await.expect("it resigns");
    sleep(15 * SECOND).await;
    assert_ne!(group.cluster.leader().await, leader);
    for review in group.reviews() {
        assert!(!review.brief().contains("transfer A"), "{review}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_hung_run_gets_the_remedy_for_that_wait() {
    let export = Job::scheduled("export", "5s", |_, _| std::future::pending());
    let group = Recorded::start(3, [export]).await;
    sleep(30 * SECOND).await;

    for review in group.reviews() {
        let advice = review.advice();
        assert!(advice.contains("`hustings job cancel ADDRESS export`"), "{review}");
        assert!(!advice.contains("--clear-jobs") && !advice.contains("NTP"), "{review}");
        assert_eq!(review.verdict_line(), "test/main: DEGRADED (page): job_overdue");
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_is_advised_only_while_a_leader_can_take_it() {
    let export = Job::scheduled("export", "5s", |_, _| async { Err("no table".into()) });
    let group = Recorded::start(3, [export.attempts(1)]).await;
    sleep(20 * SECOND).await;
    assert!(why(&group.journal()).brief().contains("job retry"));

    for member in &group.cluster.members()[1..] {
        group.cluster.kill(member).await;
    }
    sleep(20 * SECOND).await;

    let review = why(&group.journal());
    assert!(review.brief().contains("\nLost: "), "{review}");
    assert!(!(review.brief() + &review.advice()).contains("job retry"), "{review}");
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_of_each_leader_needs_action_but_a_deploy_does_not() {
    // Whom each restart hits: the leader, or the members in the order of their names.
    for (restarts, hits_leader, is_fine) in [(5, true, false), (2, true, true), (6, false, true)] {
        let group = Recorded::start(3, [Job::scheduled("report", "1h", succeed)]).await;
        for at in 0..restarts {
            sleep(20 * SECOND).await;
            let member = match hits_leader {
                true => group.cluster.leader().await,
                false => group.cluster.members()[at % 3].clone(),
            };
            group.cluster.stop(&member).await.expect("it stops");
            sleep(SECOND).await;
            group.cluster.restart(&member).await.expect("it restarts");
        }
        sleep(6 * SECOND).await;

        let review = why(&group.journal());
        assert_eq!(review.is_nothing_to_do(), is_fine, "{review}");
        assert_eq!(review.advice().contains("liveness probe"), !is_fine, "{review}");
    }
}
