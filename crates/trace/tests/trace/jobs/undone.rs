//! Tests what `hustings why` reports about work that was due and did not get done, although nothing
//! failed. `Recorded::reviews` (see `../jobs.rs`) runs it on the journal and on the spans.

use super::*;

#[tokio::test(start_paused = true)]
async fn an_overrun_is_an_incident_until_and_after_a_retry_makes_it_up() {
    static IS_SLOW: AtomicBool = AtomicBool::new(true);
    let report = Job::scheduled("report", "4s", |_, _| async {
        if IS_SLOW.swap(false, Ordering::Relaxed) {
            sleep(9 * SECOND).await;
        }
        Ok(())
    });
    let group = Recorded::start(1, [report]).await;
    sleep(20 * SECOND).await;

    for review in group.reviews() {
        let json = review.to_json();
        let lost = &json["state"]["jobs"]["lost"];
        assert_eq!(json["cause"]["cause"], "job_lost", "{review}");
        assert!(lost[0]["reason"] == "overrun" && lost[1].is_null(), "{review}");
        let command = format!("retry ADDRESS report --due {}", lost[0]["last"].as_str().unwrap());
        assert!(review.advice().contains(&command), "{review}");
    }

    order(&group, JobOrder::retry("report")).await;
    let review = why(&group.journal());
    assert!(review.brief().contains("Incident at"), "{review}");
    let made_up = &review.to_json()["state"]["jobs"]["lost"][0]["made_up"];
    assert!(
        made_up.as_array().expect("a list").len() == 1 && review.is_nothing_to_do(),
        "{review}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_run_that_a_deploy_cuts_off_is_an_incident_even_if_it_is_not_lost() {
    for (attempts, cause) in [(1, "job_lost"), (2, "planned")] {
        let nightly = Job::scheduled("nightly", "30 2 * * *", |_, run: Run| async move {
            if run.attempt == 1 { std::future::pending().await } else { Ok(()) }
        });
        let group = Recorded::start(3, [nightly.attempts(attempts)]).await;
        group.cluster.network().shape_all(|link| link.delay = MS..2 * MS);
        order(&group, JobOrder::run("nightly")).await;

        let leader = group.cluster.leader().await;
        group.cluster.stop(&leader).await.expect("it stops");
        sleep(SECOND).await;
        group.cluster.restart(&leader).await.expect("it restarts");
        sleep(6 * SECOND).await;

        for review in group.reviews() {
            assert_eq!(review.to_json()["cause"]["cause"], cause, "{review}");
            assert!(review.brief().contains("\nIncident at"), "{review}");
            assert!(review.advice().contains("drain_limit"), "{review}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_job_is_an_incident_from_its_last_progress_to_its_next() {
    let relay = Job::continuous("relay", |lead: Leadership| async move {
        for second in 0..100 {
            if !(10..40).contains(&second) {
                lead.alive();
            }
            sleep(SECOND).await;
        }
        Ok(())
    });
    let group = Recorded::start(1, [relay]).await;

    sleep(35 * SECOND).await;
    group.assert_degraded(&[
        "DEGRADED (ticket)",
        "WORK SILENT",
        "job relay on",
        "job pause ADDRESS relay",
    ]);

    sleep(15 * SECOND).await;
    for review in group.reviews() {
        let json = review.to_json();
        assert_eq!(review.state.status, Status::Healthy, "{review}");
        assert!(json["cause"]["cause"] == "work_silent" && !review.is_nothing_to_do(), "{review}");
        assert!((30.5..33.0).contains(&json["gap"]["max_s"].as_f64().unwrap()), "{review}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_that_only_a_follower_declares_is_an_incident() {
    let group = Recorded::start(2, [Job::scheduled("report", "1h", succeed)]).await;
    let jobs = Jobs::new([Job::scheduled("mail", "1h", succeed)]).expect("valid jobs");
    jobs.declare(&group.cluster.elector(group.follower().await));

    sleep(40 * SECOND).await;

    group.assert_degraded(&["DEGRADED (ticket)", "JOB UNDECLARED"]);
    for review in group.reviews() {
        assert_eq!(review.to_json()["gap"]["job"], "mail", "{review}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_run_that_hangs_beside_a_working_job_is_a_gap_of_its_job_alone() {
    let nightly = Job::scheduled("nightly", "30 2 * * *", |_, run: Run| async move {
        if run.attempt == 1 { std::future::pending().await } else { Ok(()) }
    });
    let group = Recorded::start(1, [working_relay(), nightly.timeout(14 * SECOND)]).await;
    sleep(10 * SECOND).await;

    order(&group, JobOrder::run("nightly")).await;
    sleep(30 * SECOND).await;

    for review in group.reviews() {
        assert_eq!(review.to_json()["gap"]["job"], "nightly", "{review}");
    }
}

#[tokio::test(start_paused = true)]
async fn runs_that_fail_slowly_beside_a_working_job_are_a_gap_of_their_job_alone() {
    let blocked = Job::scheduled("blocked", "2s", |_, _| async {
        sleep(4 * SECOND).await;
        Err("statement timeout".into())
    });
    let group = Recorded::start(1, [working_relay(), blocked]).await;

    sleep(30 * SECOND).await;

    for review in group.reviews() {
        assert_eq!(review.to_json()["gap"]["job"], "blocked", "{review}");
    }
}

fn working_relay() -> Job {
    Job::continuous("relay", |lead: Leadership| async move {
        while lead.sleep(SECOND / 5).await.is_ok() {
            lead.alive();
        }
        Ok(())
    })
}

#[tokio::test(start_paused = true)]
async fn the_first_step_ends_a_hang() {
    let group =
        Recorded::start(1, [Job::scheduled("report", "2s", |_, _| std::future::pending())]).await;

    sleep(20 * SECOND).await;

    for review in group.reviews() {
        assert!(
            review.to_json()["steps"][0].to_string().contains("job cancel ADDRESS report"),
            "{review}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_pause_is_healthy_but_is_shown_with_its_way_back() {
    let group = Recorded::start(1, [Job::scheduled("report", "2s", succeed)]).await;

    order(&group, JobOrder::pause("report")).await;

    for review in group.reviews() {
        assert_eq!(review.state.status, Status::Healthy, "{review}");
        assert!(review.state.to_string().contains("paused: report"), "{review}");
        assert!(review.advice().contains("job resume ADDRESS report"), "{review}");
    }
}

pub(super) async fn order(group: &Recorded, order: JobOrder) {
    let leader = group.cluster.elector(group.cluster.leader().await);
    leader.order_job(order).await.expect("it is committed");
    sleep(SECOND).await;
}
