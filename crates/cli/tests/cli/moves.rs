//! `hustings transfer` and `hustings drain` wait for the runs, against members with real sockets.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::jobs::{Job, JobOrder, Jobs};
use hustings::{Elector, ElectorBuilder, NodeId};
use tokio::sync::watch;
use tokio::time::sleep;

use super::commands::run;
use super::job_orders::{Background, cutting_proxy};
use crate::support::electors::node;
use crate::support::site::{Site, stop};
use crate::support::waiting::until;

const DRAIN_LIMIT: Duration = Duration::from_secs(1);

/// Three members with the job `report` in each group. `n0` leads them all at first.
struct Scene {
    site: Site,
    /// Each member's groups.
    members: Vec<Vec<Elector>>,
    /// The member of each attempt.
    starts: Arc<Mutex<Vec<NodeId>>>,
    may_end: watch::Sender<bool>,
}

impl Scene {
    /// Returns once a run is in progress in the last group.
    async fn start(groups: &[&str], change: fn(usize, ElectorBuilder) -> ElectorBuilder) -> Scene {
        let site = Site::new();
        let members =
            site.three_changed(groups, |at, it| change(at, it.drain_limit(DRAIN_LIMIT))).await;
        let scene =
            Scene { site, members, starts: Arc::default(), may_end: watch::channel(false).0 };

        for member in &scene.members {
            member.iter().for_each(|group| scene.work_in(group));
            let all_work = || scene.members[0].iter().all(|it| it.leadership().is_some());
            until("n0 works in all groups", all_work).await;
        }

        let last = scene.members[0].last().unwrap();
        last.order_job(JobOrder::run("report")).await.unwrap();
        until("the run is in progress", || scene.starts() == [node(0)]).await;
        scene
    }

    async fn with_one_group() -> Scene {
        Scene::start(&["main"], |_, builder| builder).await
    }

    fn work_in(&self, group: &Elector) {
        let (starts, may_end) = (self.starts.clone(), self.may_end.subscribe());
        // It is due only on 29 February.
        let job = Job::scheduled("report", "17 3 29 2 *", move |lead, _| {
            starts.lock().unwrap().push(lead.node().clone());
            let mut may_end = may_end.clone();
            async move {
                may_end.wait_for(|may_end| *may_end).await?;
                Ok(())
            }
        });

        let (group, jobs) = (group.clone(), Jobs::new([job]).unwrap());
        let never = std::future::pending::<()>();
        tokio::spawn(async move { group.while_leader_until(never, |lead| jobs.run(lead)).await });
    }

    fn address(&self, at: usize) -> &str {
        &self.site.addresses[at]
    }

    fn starts(&self) -> Vec<NodeId> {
        self.starts.lock().unwrap().clone()
    }

    /// Starts a command, and returns once it has waited for longer than the drain limit.
    fn begin(arguments: &[&str]) -> Background {
        let mut command = Background::start(arguments);
        command.await_progress("--now cuts the jobs off");
        command.await_progress("s so far");
        command
    }

    fn end_run(&self) {
        self.may_end.send_replace(true);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_through_a_follower_waits_and_names_the_run() {
    let scene = Scene::with_one_group().await;
    let mut transfer = Background::start(&["transfer", scene.address(2), "--to-member", "n1"]);
    transfer.await_progress("Ctrl-C calls the move off");
    transfer.await_progress("n0 waits for job report (due ");

    scene.end_run();
    transfer.await_progress("attempt 1) has succeeded");
    assert_eq!(transfer.succeed(), "n1 leads\n");
    assert_eq!(scene.starts(), [node(0)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_shows_a_waiting_drain_and_undrain_does_not_claim_to_end_it() {
    let scene = Scene::with_one_group().await;
    assert!(!run(&["status", scene.address(1)]).1.contains("waits"));
    assert_eq!(run(&["undrain", scene.address(0)]).1, "n0 may run work again\n");
    let drain = Scene::begin(&["drain", scene.address(0)]);

    let status = run(&["status", scene.address(1)]).1;
    assert!(status.contains("a drain waits for job report: "), "{status}");
    let undrain = run(&["undrain", scene.address(0)]).1;
    assert!(undrain.contains("does not call off the drain"), "{undrain}");

    scene.end_run();
    assert!(drain.succeed().starts_with("n0 is drained"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_command_moves_nothing_when_the_run_ends() {
    for verb in ["transfer", "drain"] {
        let scene = Scene::with_one_group().await;
        let leader = &scene.members[0][0];
        let term = leader.view().term;

        // The member is still working on the command's last request when the run ends.
        Scene::begin(&[verb, scene.address(0)]).kill();
        assert_eq!(run(&["job", "cancel", scene.address(0), "report", "--wait"]).0, 0);

        scene.end_run();
        assert_eq!(run(&["job", "run", scene.address(0), "report", "--wait"]).0, 0);
        assert_eq!((leader.view().term, leader.is_drained()), (term, false), "{verb}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_outlasts_a_proxy_that_ends_each_request() {
    for verb in ["transfer", "drain"] {
        let scene = Scene::with_one_group().await;
        let (proxy, cuts) = cutting_proxy(scene.address(0), Duration::from_secs(1)).await;
        let command = Background::start(&[verb, &proxy]);

        until("three requests are cut", || *cuts.borrow() >= 3).await;
        scene.end_run();

        assert!(command.succeed().ends_with(" leads\n"));
        assert_eq!(scene.starts(), [node(0)]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_succeeds_if_the_leader_stops_during_its_wait() {
    let scene = Scene::with_one_group().await;
    let transfer = Scene::begin(&["transfer", scene.address(0)]);

    stop(&scene.members[0]).await;

    let reply = transfer.succeed();
    until("the run begins again", || scene.starts().len() == 2).await;
    assert_eq!(reply, format!("{} leads\n", scene.starts()[1]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_follows_leadership_to_a_third_member_and_waits_there() {
    let scene = Scene::with_one_group().await;
    let mut transfer = Scene::begin(&["transfer", scene.address(0), "--to-member", "n2"]);

    scene.members[0][0].transfer_to(Some(node(1))).await.unwrap();
    transfer.await_progress("n1 was elected meanwhile");

    // The transfer may reach n1 before the run begins again there, but then it begins on n2.
    until("the run begins again", || scene.starts().len() == 2).await;
    scene.end_run();
    assert_eq!(transfer.succeed(), "n2 leads\n");
    assert_eq!(scene.starts().len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_stops_during_a_drain_is_drained() {
    let scene = Scene::with_one_group().await;
    let drain = Scene::begin(&["drain", scene.address(0)]);

    stop(&scene.members[0]).await;

    let reply = drain.succeed();
    assert!(reply.starts_with("n0 ") && reply.contains(" drained"), "{reply}");
    assert!(scene.members[0][0].is_drained());
}

/// `n0` is preferred in every group, and the others would give it each group after a moment.
fn attracts_groups(at: usize, builder: ElectorBuilder) -> ElectorBuilder {
    let moment = Duration::from_secs(1);
    builder.priority(if at == 0 { 200 } else { 1 }).failback_after(moment).rebalance_after(moment)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drain_hands_over_each_group_as_it_becomes_idle_and_none_comes_back() {
    let scene = Scene::start(&["idle", "busy"], attracts_groups).await;
    let [idle, busy] = &scene.members[0][..] else { panic!("two groups") };
    let has_moved = || scene.members[1..].iter().any(|member| member[0].leadership().is_some());

    // An abandoned drain ends by itself.
    let drain = Scene::begin(&["drain", scene.address(0)]);
    until("the idle group has moved", has_moved).await;
    drain.kill();
    until("failback returns it", || idle.leadership().is_some()).await;

    let mut drain = Background::start(&["drain", scene.address(0)]);
    until("the idle group has moved again", has_moved).await;
    let term = idle.view().term;
    drain.await_progress("Ctrl-C leaves the member undrained");
    drain.await_progress("busy: n0 waits for job report");

    // Failback would have acted by now, even if the drain had been recorded only once.
    sleep(Duration::from_secs(12)).await;
    assert_eq!(idle.view().term, term);
    assert!(busy.leadership().is_some() && !busy.is_drained());

    scene.end_run();
    assert!(drain.succeed().starts_with("n0 is drained; "));
    assert_eq!(scene.starts(), [node(0)]);
}
