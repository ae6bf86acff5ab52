//! Tests that jobs which fail together with one error are one incident, and that others are not.

use serde_json::json;

use super::*;

/// A job whose attempts fail with `error` in these seconds of the test.
fn failing(name: &str, schedule: &str, seconds: std::ops::Range<u64>, error: &'static str) -> Job {
    let start = tokio::time::Instant::now();
    let work = move |_, _| {
        let fails = seconds.contains(&start.elapsed().as_secs());
        async move { if fails { Err(error.into()) } else { Ok(()) } }
    };
    Job::scheduled(name, schedule, work).attempts(1)
}

/// Runs the jobs beside a healthy one for 50 s, and returns the review of their journal.
async fn review_of(jobs: impl IntoIterator<Item = Job>) -> Review {
    let jobs = jobs.into_iter().chain([stopping_in("relay", MS)]);
    let group = Recorded::start(1, jobs).await;
    sleep(50 * SECOND).await;
    why(&group.journal())
}

#[tokio::test(start_paused = true)]
async fn jobs_that_fail_with_one_error_are_one_incident_whatever_their_periods() {
    for seconds in [5..40, 5..100] {
        let is_over = seconds.end < 50;
        let jobs = [("billing", "2s"), ("cleanup", "2s"), ("export", "30s")];
        let jobs = jobs.map(|(name, period)| failing(name, period, seconds.clone(), "no database"));
        let review = review_of(jobs).await;

        let (brief, json) = (review.brief(), review.to_json());
        assert!(brief.contains("jobs billing, cleanup and export on"), "{review}");
        assert_eq!(json["incidents"], json!([]), "{review}");
        // The gap lasts until the last job has recovered, but each job's own failure ends sooner.
        assert!(json["gap"]["to"].is_null(), "{review}");
        assert_eq!(json["state"]["jobs"]["failures"][0]["cleared"].is_string(), is_over);
    }
}

#[tokio::test(start_paused = true)]
async fn another_error_or_another_time_is_another_incident() {
    for (case, billing, export, error) in [
        ("another error", 5..20, 5..20, "no mail server"),
        ("after the recovery", 5..10, 15..20, "no database"),
        ("it worked well into the other's failures", 5..45, 30..40, "no database"),
    ] {
        let billing = failing("billing", "2s", billing, "no database");
        let review = review_of([billing, failing("export", "2s", export, error)]).await;

        let others = review.to_json()["incidents"].as_array().map(Vec::len);
        assert_eq!(others, Some(1), "{case}: {review}");
    }
}
