//! Tests how `why` reports continuous jobs that were idle or running while another job failed or ran.

use serde_json::json;

use super::*;

/// A run of ten minutes, whose first attempts fail at once.
fn digest(failures: u32) -> Job {
    let work = move |_, run: Run| async move {
        if run.attempt <= failures {
            return Err("429".into());
        }
        sleep(600 * SECOND).await;
        Ok(())
    };
    Job::scheduled("digest", "30 2 * * *", work).retry_for(3600 * SECOND)
}

#[tokio::test(start_paused = true)]
async fn a_wait_for_a_turn_after_a_crash_is_named_with_its_length() {
    let export = Job::scheduled("export", "30 2 * * *", async |lead, _| {
        Ok(lead.sleep(600 * SECOND).await?)
    });
    let group = Recorded::start(3, [digest(0), export, stopping_in("planner", MS)]).await;
    sleep(5 * SECOND).await;

    // Nothing waits after a crash that has interrupted no run.
    group.crash_leader().await;
    sleep(70 * SECOND).await;
    for review in group.reviews() {
        assert_eq!(review.to_json()["idle_jobs"], json!([]), "{review}");
    }

    group.order(JobOrder::run("digest")).await;
    group.order(JobOrder::run("export")).await;
    sleep(5 * SECOND).await;
    group.crash_leader().await;
    sleep(12 * SECOND).await;
    for review in group.reviews() {
        assert!(review.brief().contains("s so far for a turn"), "{review}");
    }

    sleep(35 * SECOND).await;
    for review in group.reviews() {
        let (brief, wait) = (review.brief(), &review.to_json()["idle_jobs"][0]);
        assert!(brief.contains("then waited") && !brief.contains("so far"), "{brief}");
        assert!((28.5..31.0).contains(&wait["length_s"].as_f64().unwrap()), "{wait}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_that_runs_leaves_no_open_gap() {
    for others in [vec![], vec![stopping_in("planner", MS)]] {
        let has_others = !others.is_empty();
        let group = Recorded::start(3, others.into_iter().chain([digest(1)])).await;
        group.order(JobOrder::run("digest")).await;
        sleep(4 * SECOND).await;

        group.crash_leader().await;
        sleep(15 * SECOND).await;

        for review in group.reviews() {
            let (text, json) = (review.to_string(), review.to_json());
            assert!(!text.contains("to the end of the evidence"), "{text}");
            assert_eq!(review.state.status, Status::Healthy, "{text}");
            assert_eq!(json["cause"]["cause"], "crash", "{text}");
            assert!(!has_others || json["incidents"][0]["job"] == "digest", "{text}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_run_that_waits_for_its_retry_has_an_open_gap_of_its_own() {
    let group = Recorded::start(3, [digest(8), stopping_in("planner", MS)]).await;
    group.order(JobOrder::run("digest")).await;

    sleep(60 * SECOND).await;

    for review in group.reviews() {
        let gap = &review.to_json()["gap"];
        assert!(gap["job"] == "digest" && gap["to"].is_null(), "{review}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_that_stopped_long_before_the_handover_is_named() {
    for (step, is_named) in [(25 * SECOND, true), (100 * MS, false)] {
        let jobs = [stopping_in("requests", MS), stopping_in("planner", step)];
        let jobs = Jobs::new(jobs).expect("valid jobs");
        let start =
            async |builder: TestClusterBuilder| builder.start(move |lead| jobs.run(lead)).await;
        let group = Recorded::start_with(3, Some(60 * SECOND), start).await;

        group.cluster.network().shape_all(|link| link.delay = MS..2 * MS);
        group.deploy_leader().await;
        sleep(10 * SECOND).await;

        let brief = why(&group.journal()).brief();
        let named = "Job requests had stopped earlier, and did not run for 25.";
        assert_eq!(brief.contains(named), is_named, "{brief}");
        assert!(brief.contains("Gap: no work") && !brief.contains("Job planner"), "{brief}");
    }
}
