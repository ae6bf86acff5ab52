//! What `why` and a member's status say of the time in which no member admitted requests.

use std::collections::BTreeSet;

use hustings::jobs::{Admission, Requests};
use serde_json::Value;

use super::*;

type Broken = Arc<Mutex<BTreeSet<NodeId>>>;

/// Three members that serve requests, beside a planner.
struct Desk {
    group: Recorded,
    /// The members whose check fails.
    broken: Broken,
    requests: Arc<Mutex<BTreeMap<NodeId, Requests>>>,
    /// How long the next set-up takes.
    set_up: Arc<Mutex<Duration>>,
}

impl Desk {
    /// A handover waits for the planner's `step`.
    async fn start(step: Duration) -> Desk {
        Desk::start_with(move |_| stopping_in("planner", step)).await
    }

    async fn start_with(planner: impl Fn(Broken) -> Job + Send + Sync + 'static) -> Desk {
        let broken = Broken::default();
        let requests = Arc::<Mutex<BTreeMap<NodeId, Requests>>>::default();

        let set_up = Arc::<Mutex<Duration>>::default();

        let shared = (broken.clone(), requests.clone(), set_up.clone());
        let jobs = move |node: &NodeId, elector: &hustings::Elector| {
            let (broken, me) = (shared.0.clone(), node.clone());
            let requests = Requests::with_check(elector, move || {
                let is_broken = broken.lock().unwrap().contains(&me);
                async move { if is_broken { Err("no database".into()) } else { Ok(()) } }
            });
            let set_up = shared.2.clone();
            let requests = requests.with_set_up(move |_| {
                let takes = std::mem::take(&mut *set_up.lock().unwrap());
                async move {
                    sleep(takes).await;
                    Ok(())
                }
            });
            shared.1.lock().unwrap().insert(node.clone(), requests.clone());
            [requests.job(), planner(shared.0.clone())]
        };

        let start = async |builder: TestClusterBuilder| builder.start_jobs(jobs).await;
        let group = Recorded::start_with(3, Some(60 * SECOND), start).await;
        group.cluster.network().shape_all(|link| link.delay = MS..2 * MS);
        sleep(10 * SECOND).await;
        Desk { group, broken, requests, set_up }
    }

    fn set_broken(&self, members: impl IntoIterator<Item = NodeId>) {
        *self.broken.lock().unwrap() = members.into_iter().collect();
    }

    async fn admit(&self) -> Admission {
        let leader = self.group.cluster.leader().await;
        self.requests.lock().unwrap()[&leader].admit()
    }

    /// Makes exactly one check of the leader fail.
    async fn fail_once(&self) {
        self.set_broken([self.group.cluster.leader().await]);
        while matches!(self.admit().await, Admission::Here(_)) {
            sleep(50 * MS).await;
        }
        self.set_broken([]);
        sleep(300 * MS).await;
    }

    async fn status(&self) -> Value {
        let leader = self.group.cluster.elector(self.group.cluster.leader().await);
        serde_json::to_value(leader.status().await).expect("JSON")
    }

    /// Reviews the records of the last 12 s only.
    fn recent_review(&self) -> Review {
        let mut all = records(&self.group.journal());
        let end = all.iter().filter_map(|record| record.wall).max().expect("a time");
        all.retain(|record| record.wall > Some(end - 12_000_000_000));
        review(&history(all).expect("a group"), Wanted::Newest).expect("a review")
    }
}

#[track_caller]
fn assert_gap(review: &Review, cause: &str, seconds: std::ops::Range<f64>) {
    let json = review.to_json();
    let length = json["gap"]["length_s"].as_f64().unwrap_or(-1.0);
    assert!(json["gap"]["requests"] == true && seconds.contains(&length), "{review}");
    assert_eq!(json["cause"]["cause"], cause, "{review}");

    let advice = review.advice();
    assert!(!advice.contains("job pause") && !advice.contains("roll"), "{review}");
}

#[track_caller]
fn assert_says(review: &Review, parts: &[&str]) {
    let brief = review.brief();
    parts.iter().for_each(|part| assert!(brief.contains(part), "{part}: {brief}"));
}

#[tokio::test(start_paused = true)]
async fn a_deploy_that_waits_for_a_step_has_only_its_short_gap() {
    let desk = Desk::start(25 * SECOND).await;

    desk.group.deploy_leader().await;
    sleep(10 * SECOND).await;

    for review in desk.group.reviews() {
        assert_gap(&review, "planned", 0.0..0.5);
        assert_says(&review, &["No incident", "Gap: no requests admitted", "Do: nothing"]);
    }
    assert_eq!(check(&desk.group.journal()).overall(false), Overall::Holds);
}

#[tokio::test(start_paused = true)]
async fn a_handover_that_waits_for_an_open_request_is_an_incident() {
    let desk = Desk::start(MS).await;
    let guard = desk.admit().await;
    let leader = desk.group.cluster.elector(desk.group.cluster.leader().await);

    let answer = async {
        sleep(12 * SECOND).await;
        desk.group.assert_degraded(&["no member admits requests", "waits for the open ones"]);
        assert_eq!(leader.status().await.requests.expect("it leads").state, "stopping");
        sleep(8 * SECOND).await;
        drop(guard);
    };
    tokio::join!(desk.group.deploy_leader(), answer);
    sleep(10 * SECOND).await;

    for review in desk.group.reviews() {
        assert_gap(&review, "planned", 19.9..20.5);
        assert_says(
            &review,
            &["HEALTHY", "Incident", "wait for open requests for 20", "finish_within"],
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_set_up_is_named_and_a_hung_one_is_a_failure() {
    for (seconds, cause, advice) in
        [(10, "planned", "shorten it"), (400, "work_stalled", "timed out")]
    {
        let desk = Desk::start(MS).await;
        *desk.set_up.lock().unwrap() = seconds * SECOND;

        desk.group.deploy_leader().await;
        sleep((seconds + 30).min(310) * SECOND).await;

        for review in desk.group.reviews() {
            assert_eq!(review.to_json()["cause"]["cause"], cause, "{review}");
            assert_says(&review, &["Blocked by: the leader's set-up", advice]);
            assert!(!review.advice().contains("one member at a time"), "{review}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn members_that_stop_together_and_lead_in_turn_blame_no_probe() {
    let desk = Desk::start(MS).await;
    let cluster = &desk.group.cluster;
    let leader = cluster.leader().await;
    let mut members = cluster.members();
    members.sort_by_key(|node| *node != leader);

    // The others are told a moment later, so leadership passes from one to the next.
    let stop = async |at: usize| {
        let kept = desk.requests.lock().unwrap()[&members[at]].keep_member();
        sleep(at as u32 * 300 * MS).await;
        let answer = async {
            sleep(2 * SECOND - at as u32 * 300 * MS).await;
            drop(kept);
        };
        tokio::join!(cluster.stop(&members[at]), answer).0.expect("it stops");
    };
    tokio::join!(stop(0), stop(1), stop(2));

    for review in desk.group.reviews() {
        assert!(!review.advice().contains("liveness probe"), "{review}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_crash_and_a_pause_keep_their_causes() {
    let desk = Desk::start(MS).await;
    desk.group.crash_leader().await;
    sleep(70 * SECOND).await;
    desk.group.reviews().iter().for_each(|review| assert_gap(review, "crash", 0.1..2.0));

    desk.group.cluster.pause(desk.group.cluster.leader().await, 5 * SECOND);
    sleep(15 * SECOND).await;
    desk.group.reviews().iter().for_each(|review| assert_gap(review, "paused", 0.5..2.0));
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_check_fails_is_the_cause_of_the_whole_gap() {
    let desk = Desk::start(8 * SECOND).await;
    let leader = desk.group.cluster.leader().await;

    desk.set_broken([leader.clone()]);
    sleep(30 * SECOND).await;

    for review in desk.group.reviews() {
        assert_gap(&review, "work_failed", 10.0..13.0);
        assert_says(
            &review,
            &["HEALTHY", &format!("check on {leader} failed for"), "(no database)."],
        );
        assert!(review.to_json()["trigger"].is_null() && review.also.is_empty(), "{review}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_check_that_fails_on_all_members_is_an_open_gap_until_it_passes() {
    let desk = Desk::start(MS).await;

    desk.set_broken(desk.group.cluster.members());
    sleep(60 * SECOND).await;

    let open = ["DEGRADED (page): no member admits requests", "fails (no database)"];
    for review in desk.group.reviews() {
        assert_gap(&review, "work_failed", 54.0..60.0);
        assert_says(&review, &[open[0], open[1], "were unfit too", "to the end of the evidence"]);
    }
    assert_gap(&desk.recent_review(), "work_failed", 5.0..12.0);
    assert_says(&desk.recent_review(), &[open[0], open[1], "admitted for at least"]);

    let status = desk.status().await;
    assert_eq!(status["requests"]["error"], "no database", "{status}");
    assert!(!status["conditions"].to_string().contains("pause"), "{status}");

    desk.set_broken([]);
    sleep(15 * SECOND).await;
    for review in desk.group.reviews() {
        assert_gap(&review, "work_failed", 59.0..61.0);
        assert_says(&review, &["HEALTHY"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_that_fails_with_the_check_does_not_hide_the_gap_in_requests() {
    let desk = Desk::start_with(|broken| {
        Job::continuous("planner", move |lead: Leadership| {
            let broken = broken.clone();
            async move {
                while lead.sleep(200 * MS).await.is_ok() {
                    if broken.lock().unwrap().contains(lead.node()) {
                        return Err("connection closed".into());
                    }
                    lead.alive();
                }
                Ok(())
            }
        })
    })
    .await;

    desk.set_broken(desk.group.cluster.members());
    sleep(25 * SECOND).await;
    desk.set_broken([]);

    for _ in 0..3 {
        sleep(6 * SECOND).await;
        for review in desk.group.reviews() {
            assert_says(&review, &["Gap: no requests admitted for 24.", "the health check on"]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn one_failed_check_is_no_incident() {
    let desk = Desk::start(MS).await;

    desk.fail_once().await;
    sleep(10 * SECOND).await;

    desk.group.reviews().iter().for_each(|it| assert_says(it, &["No incident", "Do: nothing"]));
    assert_eq!(desk.status().await["requests"]["gap_cause"], "check_failing");
}

#[tokio::test(start_paused = true)]
async fn a_check_that_flaps_is_one_incident_of_few_lines() {
    let desk = Desk::start(MS).await;

    for _ in 0..100 {
        desk.fail_once().await;
    }

    assert!(desk.group.journal().matches(r#""admission":"#).count() < 12);
    for review in desk.group.reviews() {
        assert_gap(&review, "work_failed", 100.0..130.0);
        assert_says(&review, &["DEGRADED", "admitted only at times", "failed repeatedly"]);
    }

    sleep(40 * SECOND).await;
    desk.group.reviews().iter().for_each(|review| assert_says(review, &["HEALTHY", "Incident"]));
}

#[tokio::test(start_paused = true)]
async fn a_paused_job_is_a_gap_under_every_leader() {
    let desk = Desk::start(MS).await;
    let open = ["DEGRADED", "job requests is paused", "job resume ADDRESS requests"];

    desk.group.order(JobOrder::pause("requests")).await;
    sleep(20 * SECOND).await;
    desk.group.deploy_leader().await;
    sleep(20 * SECOND).await;

    assert_eq!(desk.status().await["requests"]["state"], "paused");
    for review in desk.group.reviews().iter().chain([&desk.recent_review()]) {
        assert_gap(review, "job_paused", 5.0..41.0);
        assert_says(review, &open);
    }

    desk.group.order(JobOrder::resume("requests")).await;
    sleep(10 * SECOND).await;
    for review in desk.group.reviews() {
        assert_gap(&review, "job_paused", 40.0..40.5);
        assert_says(&review, &["HEALTHY"]);
    }

    for order in [JobOrder::pause("requests"), JobOrder::resume("requests")] {
        desk.group.order(order).await;
        sleep(SECOND).await;
    }
    assert_eq!(desk.status().await["requests"]["gap_cause"], "paused");
}

#[tokio::test(start_paused = true)]
async fn a_resumed_job_waits_for_its_open_request_and_then_ends_the_gap() {
    let desk = Desk::start(MS).await;
    let guard = desk.admit().await;
    let leader = desk.group.cluster.elector(desk.group.cluster.leader().await);

    for order in [JobOrder::pause("requests"), JobOrder::resume("requests")] {
        leader.order_job(order).await.expect("it leads");
        sleep(6 * SECOND).await;
    }
    assert_eq!(desk.status().await["requests"]["state"], "stopping");
    desk.group.reviews().iter().for_each(|it| assert_says(it, &["waits for the open ones"]));

    // The end of the gap is the last record.
    drop(guard);
    while !matches!(desk.admit().await, Admission::Here(_)) {
        sleep(10 * MS).await;
    }
    sleep(10 * MS).await;
    for review in desk.group.reviews() {
        assert!(review.to_json()["gap"]["to"].is_string(), "{review}");
        assert!(!review.advice().contains("job resume"), "{review}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_thinned_journal_keeps_a_gap_and_its_cause() {
    static IS_BROKEN: AtomicBool = AtomicBool::new(false);
    let check = || async {
        if IS_BROKEN.load(Ordering::Relaxed) { Err("no database".into()) } else { Ok(()) }
    };
    let directory = tempfile::TempDir::new().expect("a directory");
    let journal = Journal::create_within(directory.path().join("a"), 96 * 1024).expect("it opens");
    let observer = journal.clone();
    let _cluster = TestCluster::builder(1)
        .configure(move |_, builder| builder.observer(observer.clone()))
        .start_jobs(move |_, elector| [Requests::with_check(elector, check).job()])
        .await
        .expect("it starts");

    for minute in 0..70 {
        IS_BROKEN.store((10..30).contains(&minute), Ordering::Relaxed);
        sleep(60 * SECOND).await;
        journal.flush().expect("a sound disk");
    }

    let (mut reader, mut all) = (Reader::new(), Vec::new());
    for file in std::fs::read_dir(directory.path()).expect("a directory") {
        let path = file.expect("a file").path();
        reader.read_file(path, &mut |read| all.push(read.expect("no flaw")));
    }
    assert!(all.iter().any(|record| matches!(record.fact, Fact::Thinned { .. })));

    let review = review(&history(all).expect("a group"), Wanted::Newest).expect("a review");
    assert_gap(&review, "work_failed", 1199.0..1201.0);
    assert_says(&review, &["HEALTHY", "(no database)"]);
}
