//! The set-up of a new leader: its place before the first request, its failures, and its limit.

use hustings::elector::OnStall;
use hustings::jobs::Jobs;

use super::*;

fn healthy_jobs(world: &World) -> Vec<Job> {
    vec![world.planner(), world.short("frequent", "2s"), world.nightly()]
}

/// Transfers the leadership to a member whose set-up has that fault, and returns that member.
async fn move_to_broken(site: &Site, fault: Database) -> NodeId {
    let leader = site.server().await;
    let broken = site.others(&leader).remove(0);
    site.world.state().broken_set_ups.insert(broken.clone(), fault);
    site.cluster.elector(&leader).transfer_to(Some(broken.clone())).await.unwrap();
    broken
}

async fn last_failure(site: &Site, node: &NodeId) -> String {
    let work = site.cluster.elector(node).status().await.work.unwrap();
    work.last_failure.map(|failure| failure.message).unwrap_or_default()
}

#[tokio::test(start_paused = true)]
async fn each_leader_sets_up_once_before_it_admits_or_passes_its_probe() {
    let site = Site::start_with(builder(MINUTE), no_jobs, with_set_up).await;
    let first = site.server().await;

    site.cluster.elector(&first).transfer_to(None).await.unwrap();
    sleep(SET_UP / 2).await;
    let second = site.cluster.leader().await;
    let elector = site.cluster.elector(&second);
    assert!(site.ask().is_none() && !elector.readiness().leads);
    assert_eq!(elector.status().await.requests.unwrap().state, "setting_up");

    // A check that fails for a moment does not repeat it.
    assert_eq!(site.server().await, second);
    site.set_database([second.clone()], Database::Down);
    sleep(SECOND * 3 / 2).await;
    site.set_database([second.clone()], Database::Up);
    site.wait(5 * SECOND).await;
    assert_eq!(site.world.state().set_ups, [first, second]);
}

#[tokio::test(start_paused = true)]
async fn a_set_up_that_fails_or_hangs_moves_the_work_although_other_jobs_succeed() {
    for (fault, limit, text) in [
        (Database::Down, 3, "the state is unreadable"),
        (Database::Hung, 32, "no progress for 30s"),
    ] {
        let site = Site::start_with(builder(MINUTE), healthy_jobs, with_set_up).await;
        let broken = move_to_broken(&site, fault).await;

        let gap = site.wait(Duration::ZERO).await;

        assert!(gap <= limit * SECOND, "{fault:?}: {gap:?}");
        assert_ne!(site.server().await, broken);
        let failure = last_failure(&site, &broken).await;
        assert!(failure.contains("set-up") && failure.contains(text), "{failure}");
        site.wait(5 * SECOND).await;
        assert_eq!(site.conditions(&site.server().await), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_run_survives_one_failed_set_up_but_does_not_hold_the_requests_on_a_broken_member() {
    for (recovers, starts) in [(true, 1), (false, 2)] {
        let site = Site::start_with(builder(10 * SECOND), healthy_jobs, with_set_up).await;
        let broken = move_to_broken(&site, Database::Down).await;
        sleep(SET_UP / 4).await;
        site.order(JobOrder::run("nightly")).await;

        sleep(SET_UP).await;
        if recovers {
            site.world.state().broken_set_ups.clear();
        }
        let gap = site.wait(MINUTE).await;

        assert!(gap <= 13 * SECOND, "{gap:?}");
        assert_eq!(site.server().await == broken, recovers);
        assert_eq!(site.world.state().nightly_starts, starts);
    }
}

#[tokio::test(start_paused = true)]
async fn a_set_up_that_fails_everywhere_tries_each_member_once_and_pages() {
    let site = Site::start_with(builder(MINUTE), healthy_jobs, with_set_up).await;
    let everywhere = site.cluster.members().into_iter().map(|node| (node, Database::Down));
    site.world.state().broken_set_ups.extend(everywhere);
    let term = site.term();

    move_to_broken(&site, Database::Down).await;
    sleep(2 * MINUTE).await;

    assert_eq!(site.term(), term + 3);
    let leader = site.cluster.leader().await;
    assert!(site.ask().is_none() && site.conditions(&leader).contains(&"job_failing"));

    site.world.state().broken_set_ups.clear();
    site.wait(5 * SECOND).await;
    assert_eq!(site.server().await, leader);
    assert!(!site.conditions(&leader).contains(&"job_failing"));
}

#[tokio::test(start_paused = true)]
async fn a_long_set_up_needs_progress_or_a_timeout() {
    for (reports_progress, timeout, work_timeout, passes) in [
        (false, None, None, false),
        (true, None, None, true),
        (false, Some(MINUTE), Some(SECOND), true),
        (false, None, Some(MINUTE), true),
        (true, None, Some(SECOND), false),
    ] {
        let set_up = move |lead: Leadership| async move {
            for _ in 0..9 {
                sleep(5 * SECOND).await;
                if reports_progress {
                    lead.alive();
                }
            }
            Ok(())
        };
        let builder = TestCluster::builder(1).configure(move |_, builder| match work_timeout {
            Some(limit) => builder.work_timeout(limit, OnStall::HandOver),
            None => builder,
        });
        let cluster = builder.start_jobs(move |_, elector| {
            let job = Requests::new(elector).with_set_up(set_up).job();
            [timeout.into_iter().fold(job, Job::timeout)]
        });
        let cluster = cluster.await.unwrap();
        let elector = cluster.elector(cluster.leader().await);

        // The limit ends with the set-up.
        sleep(5 * MINUTE).await;

        let case = (reports_progress, timeout, work_timeout);
        assert_eq!(elector.readiness().leads, passes, "{case:?}");
        assert_eq!(elector.conditions().is_empty(), passes, "{case:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deploy_does_not_wait_for_a_set_up() {
    let site = Site::start_with(builder(MINUTE), no_jobs, with_set_up).await;
    let broken = move_to_broken(&site, Database::Hung).await;
    sleep(2 * SET_UP).await;

    site.cluster.within(SECOND, site.cluster.stop(&broken)).await.unwrap();

    assert!(site.wait(Duration::ZERO).await <= SET_UP + HANDOVER_MAX);
}

#[tokio::test(start_paused = true)]
async fn a_job_that_would_skip_the_set_up_is_refused() {
    let cluster = TestCluster::builder(1).start(|_| pending()).await.unwrap();
    let plain = Requests::new(&cluster.elector(cluster.leader().await));
    let prepared = plain.clone().with_set_up(async |_| Ok(()));

    let refusal = Jobs::new([plain.job()]).unwrap_err().to_string();

    assert!(refusal.contains("with_set_up"), "{refusal}");
    Jobs::new([prepared.job()]).unwrap();
}
