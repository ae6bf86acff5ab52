//! No successor begins before any `valid_until` that the former leader has handed out.

use hustings::internal::LeadershipInternals;
use hustings::message::{Request, RequestBody, RequestId};
use hustings::types::{Term, TraceContext};

use super::*;

const LEASE: Duration = Duration::from_millis(2600);

type NewRequests = fn(&World, &NodeId, &hustings::Elector) -> Requests;
const DEFAULT: NewRequests = |_, _, elector| Requests::new(elector);
const QUICK: NewRequests = |_, _, elector| Requests::new(elector).finish_within(SECOND / 2);

fn time_left(lead: &Leadership) -> Duration {
    lead.valid_until().since(lead.now())
}

/// Returns by how much the successor's first request precedes the latest deadline of the leader's
/// requests and of its run, if that has one. The newest request stays open.
async fn overlap(site: &Site, disturb: impl Future<Output = ()>) -> Duration {
    let fence = site.guard().await.fence().get();
    let run = site.world.state().nightly.clone();

    let watch = async {
        let (mut deadline, mut _open) = (Instant::now(), None);
        loop {
            let now = Instant::now();
            if let Some(run) = &run {
                deadline = deadline.max(now + time_left(run));
            }

            match site.ask() {
                Some(guard) if guard.fence().get() > fence => return deadline - now,
                Some(guard) => {
                    deadline = deadline.max(now + time_left(&guard));
                    _open = Some(guard);
                }
                None => {}
            }
            sleep(SECOND / 100).await;
        }
    };
    site.cluster.within(10 * MINUTE, async { tokio::join!(biased; watch, disturb).0 }).await
}

#[tokio::test(start_paused = true)]
async fn no_successor_begins_before_a_deadline() {
    for (drain_limit, requests, has_run) in
        [(10, DEFAULT, true), (1, DEFAULT, true), (1, DEFAULT, false), (10, QUICK, false)]
    {
        for fault in ["transfer", "stop", "partition"] {
            let builder = builder(drain_limit * SECOND);
            let site = Site::start_with(builder, |world| vec![world.nightly()], requests).await;
            if has_run {
                site.order(JobOrder::run("nightly")).await;
                sleep(SECOND).await;
            }

            let leader = site.server().await;
            let disturb = async {
                match fault {
                    "transfer" => drop(site.cluster.elector(&leader).transfer_to(None).await),
                    "stop" => site.cluster.stop(&leader).await.unwrap(),
                    _ => site.cluster.partition([&leader]),
                }
            };
            let early = overlap(&site, disturb).await;
            assert_eq!(early, Duration::ZERO, "{fault}, drain limit {drain_limit}, run {has_run}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_deadline_is_about_one_lease_ahead_until_the_run_is_about_to_time_out() {
    let jobs = |world: &World| vec![world.nightly().timeout(10 * SECOND)];
    let site = Site::start_with(builder(10 * SECOND), jobs, DEFAULT).await;
    site.order(JobOrder::run("nightly")).await;
    sleep(SECOND).await;
    let run = site.world.state().nightly.clone().expect("the run has begun");

    for left in [time_left(&run), time_left(&*site.guard().await)] {
        assert!((LEASE - SECOND / 2..=LEASE).contains(&left), "{left:?}");
    }

    sleep(8 * SECOND).await;
    assert!((SECOND / 2..=SECOND + SECOND / 10).contains(&time_left(&run)));
}

/// Shows `leader` a later term, while its lease has time left.
async fn depose(site: &Site, leader: &NodeId) {
    let other = site.others(leader).remove(0);
    let follower = site.cluster.elector(&other);
    let mut events = follower.events();
    follower.set_fit(false, "").unwrap();
    let from = events.next().await.expect("it becomes unfit").who.clone();

    let body = RequestBody::AppendEntries {
        promise: SECOND / 2,
        record: None,
        committed: None,
        rank: None,
        election: TraceContext::NONE,
        advertised: None,
        timing: None,
    };
    let request = Request::new(from, leader.clone(), RequestId(1), Term(site.term() + 1), body);
    site.cluster.elector(leader).handle(request, TraceContext::NONE, Some(other)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_keeps_its_lease_for_an_open_request() {
    let site = Site::start_with(builder(10 * SECOND), no_jobs, DEFAULT).await;
    let leader = site.server().await;
    let later = async {
        sleep(SECOND).await;
        depose(&site, &leader).await;
    };
    assert_eq!(overlap(&site, later).await, Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_without_an_open_request_releases_its_lease() {
    let site = Site::start_with(builder(10 * SECOND), no_jobs, DEFAULT).await;
    let leader = site.server().await;
    let gap = site.longest_gap(depose(&site, &leader)).await;
    assert!(gap < LEASE / 2, "{gap:?}");
}
