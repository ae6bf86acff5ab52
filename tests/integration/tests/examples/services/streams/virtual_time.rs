//! The routes of the redirecting service in a `TestCluster`, where a test can time each step.

use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use axum::response::Response;
use hustings::NodeId;
use hustings::jobs::Requests;
use hustings::testing::TestCluster;
use tokio::time::{Instant, sleep, timeout};
use tower_service::Service;

use super::examples::redirecting;
use crate::support::waiting::{PATIENCE, until_told};

const SECOND: Duration = Duration::from_secs(1);
/// The default.
const DRAIN_LIMIT: Duration = Duration::from_secs(10);
/// The number of words in an answer of 8 s.
const SHORT: u32 = 40;
const ENDLESS: u32 = u32::MAX;

struct Site {
    cluster: TestCluster,
}

impl Site {
    /// Returns the site and its leader.
    async fn start() -> (Site, NodeId) {
        let cluster = TestCluster::builder(3)
            .configure(|node, builder| builder.advertise(format!("http://{node}")))
            .start_jobs(|_, elector| [Requests::new(elector).job()]);

        let site = Site { cluster: cluster.await.unwrap() };
        let leader = site.cluster.leader().await;
        site.until_it_answers(&leader).await;
        (site, leader)
    }

    fn ask(&self, node: &NodeId, words: u32) -> impl Future<Output = Response> + use<> {
        let elector = self.cluster.elector(node);
        let mut routes = redirecting::routes(&elector, &Requests::new(&elector));
        let request = Request::get(format!("/answer/{words}?a=b")).body(Body::empty()).unwrap();
        async move { routes.call(request).await.unwrap() }
    }

    async fn until_it_answers(&self, node: &NodeId) {
        let answer = until_told("an answer", async || {
            Some(self.ask(node, 0).await).filter(|answer| answer.status() == 200)
        });
        read(answer.await).await;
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
async fn a_lost_lease_ends_an_answer_with_an_error() {
    let (site, leader) = Site::start().await;
    let answer = tokio::spawn(read(site.ask(&leader, ENDLESS).await));

    site.cluster.partition([&leader]);
    site.cluster.leader_other_than(&leader).await;

    assert!(answer.is_finished());
    let answer = answer.await.unwrap();
    assert!(answer.contains("event: error") && !answer.contains("event: done"), "{answer}");
}

#[tokio::test(start_paused = true)]
async fn a_follower_redirects_with_the_path_and_the_query() {
    let (site, leader) = Site::start().await;
    let follower = site.cluster.members().into_iter().find(|node| *node != leader).unwrap();

    let answer = site.ask(&follower, 3).await;

    assert_eq!(answer.status(), 307);
    assert_eq!(answer.headers()["location"], format!("http://{leader}/answer/3?a=b"));
}
