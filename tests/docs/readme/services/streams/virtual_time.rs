//! The routes and the job `requests` of the example `http` in a `TestCluster`, where a test can time each step.

use std::collections::BTreeMap;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use axum::response::Response;
use hustings::jobs::{Job, JobOrder, Jobs};
use hustings::testing::TestCluster;
use hustings::{BoxError, Leadership, NodeId};
use tokio::time::{Instant, sleep, timeout};
use tower_service::Service;
use tracing::span::{Attributes, Id};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

use super::examples::http::{self, App};
use crate::support::process::passed_in_child;
use crate::support::waiting::{PATIENCE, until_told};

const SECOND: Duration = Duration::from_secs(1);
/// The default.
const DRAIN_LIMIT: Duration = Duration::from_secs(10);
/// The number of words in an answer of 8 s.
const SHORT: u32 = 40;
const ENDLESS: u32 = u32::MAX;

struct Site {
    cluster: TestCluster,
    /// Each member's state, which it keeps for all of its leaderships.
    apps: BTreeMap<NodeId, App>,
    /// Has a folder for each member, with its database.
    folder: tempfile::TempDir,
}

impl Site {
    /// Returns the site and its leader.
    async fn start() -> (Site, NodeId) {
        Site::start_with(DRAIN_LIMIT, Vec::new()).await
    }

    async fn start_with(drain_limit: Duration, other_jobs: Vec<Job>) -> (Site, NodeId) {
        let jobs = Arc::new(OnceLock::<BTreeMap<NodeId, Jobs>>::new());
        let declared = jobs.clone();
        let cluster = TestCluster::builder(3).configure(move |node, builder| {
            let builder = builder.tolerate_pauses(2 * SECOND).drain_limit(drain_limit);
            builder.advertise(format!("http://{node}"))
        });
        let cluster = cluster.start(move |lead| declared.get().unwrap()[lead.node()].run(lead));
        let cluster = cluster.await.unwrap();

        let folder = tempfile::tempdir().unwrap();
        let (mut apps, mut lists) = (BTreeMap::new(), BTreeMap::new());
        for node in cluster.members() {
            let mount = folder.path().join(node.as_str());
            std::fs::create_dir(&mount).unwrap();
            let app = App::new(cluster.elector(&node), mount.join("database"));
            let list = other_jobs.iter().cloned().chain([http::requests_job(app.clone())]);
            lists.insert(node.clone(), Jobs::new(list).unwrap());
            apps.insert(node, app);
        }
        jobs.set(lists).unwrap();

        let site = Site { cluster, apps, folder };
        let leader = site.cluster.leader().await;
        site.until_it_answers(&leader).await;
        (site, leader)
    }

    /// Starts a site whose leader has just begun a run, which fails after `length`.
    async fn start_in_run(drain_limit: Duration, length: Duration) -> (Site, NodeId) {
        let run = move |lead: Leadership, _| async move {
            lead.sleep(length).await?;
            Err::<(), BoxError>("the database is gone".into())
        };
        let job = Job::scheduled("digest", "@yearly", run).attempts(1).timeout(2 * length);
        let (site, leader) = Site::start_with(drain_limit, vec![job]).await;
        site.cluster.elector(&leader).order_job(JobOrder::run("digest")).await.unwrap();
        (site, leader)
    }

    fn ask(&self, node: &NodeId, words: u32) -> impl Future<Output = Response> + use<> {
        let mut routes = http::routes(self.apps[node].clone());
        let request = Request::get(format!("/answer/{words}")).body(Body::empty()).unwrap();
        async move { routes.call(request).await.unwrap() }
    }

    async fn until_it_answers(&self, node: &NodeId) {
        let answer = until_told("an answer", async || {
            Some(self.ask(node, 0).await).filter(|answer| answer.status() == 200)
        });
        read(answer.await).await;
    }

    fn remove_database(&self, node: &NodeId) {
        std::fs::remove_dir_all(self.folder.path().join(node.as_str())).unwrap();
    }

    /// Stops the member as a deploy does, and returns how long that took.
    async fn deploy(&self, node: &NodeId) -> Duration {
        let began = Instant::now();
        self.cluster.stop(node).await.unwrap();
        began.elapsed()
    }
}

async fn read(answer: Response) -> String {
    let body = timeout(PATIENCE, to_bytes(answer.into_body(), usize::MAX)).await;
    let body = body.expect("the answer ends").unwrap();
    String::from_utf8(body.to_vec()).unwrap()
}

#[track_caller]
fn assert_complete(answer: &str) {
    assert_eq!(answer.matches("data: word ").count(), SHORT as usize, "{answer}");
    assert!(answer.contains("event: done"), "{answer}");
}

#[tokio::test(start_paused = true)]
async fn a_deploy_waits_for_an_open_answer_and_refuses_new_requests() {
    let (site, leader) = Site::start().await;
    let answer = site.ask(&leader, SHORT).await;

    let (took, answer, latecomer) = tokio::join!(site.deploy(&leader), read(answer), async {
        sleep(4 * SECOND).await;
        site.ask(&leader, SHORT).await
    });

    assert_complete(&answer);
    assert!((8 * SECOND..9 * SECOND).contains(&took), "{took:?}");
    // The member still leads, so a redirect would point at itself.
    assert_eq!(latecomer.status(), 503);
}

#[tokio::test(start_paused = true)]
async fn an_endless_answer_is_cut_off_at_the_drain_limit() {
    let (site, leader) = Site::start().await;
    let answer = site.ask(&leader, ENDLESS).await;

    let (took, answer) = tokio::join!(site.deploy(&leader), read(answer));

    assert!(answer.ends_with("event: error\ndata: drain_limit\n\n"), "{answer}");
    assert!((DRAIN_LIMIT..DRAIN_LIMIT + SECOND).contains(&took), "{took:?}");
    site.cluster.leader_other_than(&leader).await;
}

#[tokio::test(start_paused = true)]
async fn a_deploy_does_not_wait_for_a_client_that_has_left() {
    let (site, leader) = Site::start().await;
    drop(site.ask(&leader, ENDLESS).await);

    let took = site.deploy(&leader).await;

    assert!(took < SECOND, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_lost_lease_ends_the_requests_before_a_successor_works() {
    let (site, leader) = Site::start().await;
    let _unread = site.ask(&leader, ENDLESS).await;
    // By then, the task of that request waits for its client.
    sleep(8 * SECOND).await;
    let answer = tokio::spawn(read(site.ask(&leader, ENDLESS).await));
    assert_eq!(site.apps[&leader].requests.len(), 2);

    site.cluster.partition([&leader]);
    site.cluster.leader_other_than(&leader).await;

    assert!(site.apps[&leader].requests.is_empty());
    let answer = answer.await.unwrap();
    assert!(answer.contains("event: error") && !answer.contains("event: done"), "{answer}");
}

#[tokio::test(start_paused = true)]
async fn a_second_leadership_waits_for_its_answers_too() {
    let (site, leader) = Site::start().await;
    let elector = site.cluster.elector(&leader);
    let answer = site.ask(&leader, SHORT).await;
    let (moved, answer) = tokio::join!(elector.transfer_to(None), read(answer));
    moved.unwrap();
    assert_complete(&answer);

    let successor = site.cluster.leader_other_than(&leader).await;
    site.cluster.elector(&successor).transfer_to(Some(leader.clone())).await.unwrap();
    site.until_it_answers(&leader).await;
    let answer = site.ask(&leader, SHORT).await;
    let (_, answer) = tokio::join!(site.deploy(&leader), read(answer));

    assert_complete(&answer);
}

#[tokio::test(start_paused = true)]
async fn a_deploy_during_a_run_serves_requests_until_the_drain_limit_is_near() {
    for (limit, last_part) in [(10, 5), (20, 10), (120, 12)] {
        let (site, leader) = Site::start_in_run(limit * SECOND, 600 * SECOND).await;

        let (took, (late_answer, refusal)) = tokio::join!(site.deploy(&leader), async {
            sleep((limit - last_part) * SECOND - SECOND / 2).await;
            assert!(site.cluster.elector(&leader).leadership().is_none());
            let late_answer = site.ask(&leader, ENDLESS).await;
            sleep(SECOND).await;
            let refusal = site.ask(&leader, 0).await;
            (read(late_answer).await, refusal)
        });

        assert!(late_answer.contains("event: error"), "{limit}: {late_answer}");
        let served_for = late_answer.matches("data: word ").count() / 5;
        assert_eq!(served_for, last_part as usize, "{limit}: {late_answer}");
        assert_eq!(refusal.status(), 503, "{limit}");
        assert!((limit * SECOND..(limit + 1) * SECOND).contains(&took), "{took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_its_database_refuses_requests_until_its_run_has_ended() {
    let (site, leader) = Site::start_in_run(DRAIN_LIMIT, 30 * SECOND).await;

    site.remove_database(&leader);
    sleep(29 * SECOND).await;

    assert_eq!(site.cluster.leader().await, leader);
    assert_eq!(site.ask(&leader, 0).await.status(), 503);
    site.until_it_answers(&site.cluster.leader_other_than(&leader).await).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_its_database_stays_and_pages_beside_a_job_that_works() {
    let idle = Job::continuous("idle", |lead| async move { Ok(lead.sleep(PATIENCE).await?) });
    let tick = Job::scheduled("tick", "5s", |_, _| async { Ok(()) });
    for job in [idle, tick] {
        let (site, leader) = Site::start_with(DRAIN_LIMIT, vec![job]).await;
        let elector = site.cluster.elector(&leader);

        site.remove_database(&leader);
        sleep(30 * SECOND).await;

        assert_eq!(site.cluster.leader().await, leader);
        assert_eq!(site.ask(&leader, 0).await.status(), 503);
        assert!(elector.conditions().iter().any(|it| it.kind.code() == "job_failing"));

        elector.resign().await.unwrap();
        site.until_it_answers(&site.cluster.leader_other_than(&leader).await).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_endless_answer_does_not_use_up_a_long_drain_limit() {
    let (site, leader) = Site::start_with(3600 * SECOND, Vec::new()).await;
    let _unread = site.ask(&leader, ENDLESS).await;

    let took = site.deploy(&leader).await;

    assert!((30 * SECOND..31 * SECOND).contains(&took), "{took:?}");
}

/// Holds up the thread that makes a span, until the test has received two messages. The first says
/// that the thread has arrived.
struct HoldAtSpan(SyncSender<()>);

impl<S: tracing::Subscriber> Layer<S> for HoldAtSpan {
    fn on_new_span(&self, _: &Attributes<'_>, _: &Id, _: Context<'_, S>) {
        self.0.send(()).unwrap();
        self.0.send(()).unwrap();
    }
}

/// The handler makes its span after it has got the leadership, and before it spawns its task.
#[tokio::test(start_paused = true)]
async fn a_deploy_waits_for_a_request_that_is_admitted_but_has_no_task_yet() {
    // Another test's thread could disable the span for the whole process.
    if passed_in_child() {
        return;
    }
    let (site, leader) = Site::start().await;
    let (hold, held) = sync_channel(0);
    let subscriber = tracing_subscriber::registry().with(HoldAtSpan(hold));
    let request = site.ask(&leader, SHORT);
    let runtime = tokio::runtime::Handle::current();
    let handler = std::thread::spawn(move || {
        tracing::subscriber::with_default(subscriber, || runtime.block_on(request))
    });
    held.recv().expect("the handler makes a span");

    let (_, answer) = tokio::join!(site.deploy(&leader), async {
        sleep(SECOND).await;
        held.recv().unwrap();
        read(handler.join().unwrap()).await
    });

    assert_complete(&answer);
}
