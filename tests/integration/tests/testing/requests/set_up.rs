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
        (Database::Hung, 302, "no progress for 5m"),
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
async fn a_run_waits_for_a_member_whose_set_up_passes() {
    let site = Site::start_with(builder(10 * SECOND), healthy_jobs, with_set_up).await;
    let broken = move_to_broken(&site, Database::Down).await;
    sleep(SET_UP / 4).await;
    site.order(JobOrder::run("nightly")).await;

    let gap = site.wait(MINUTE).await;

    let state = site.world.state();
    assert!(gap <= 3 * SECOND, "{gap:?}");
    assert_eq!(state.nightly_starts, 1);
    assert_ne!(*state.nightly.as_ref().unwrap().node(), broken);
}

/// Starts members whose set-up takes 35 s, and whose jobs record whether their leader's has ended.
async fn start_with_slow_set_up(starts: &Arc<Mutex<Vec<bool>>>) -> TestCluster {
    let starts = starts.clone();
    let cluster = builder(MINUTE).start_jobs(move |_, elector| {
        let loaded_in = Arc::new(Mutex::new(None));
        let (loaded, starts) = (loaded_in.clone(), starts.clone());
        let set_up = move |lead: Leadership| {
            let loaded = loaded.clone();
            async move {
                sleep(35 * SECOND).await;
                *loaded.lock().unwrap() = Some(lead.fence());
                Ok(())
            }
        };

        let record = move |lead: &Leadership| {
            starts.lock().unwrap().push(*loaded_in.lock().unwrap() == Some(lead.fence()));
        };
        let record_run = record.clone();
        let tally = Job::scheduled("tally", "2s", move |lead, _| {
            record_run(&lead);
            async { Ok(()) }
        });
        let consumer = Job::continuous("consumer", move |lead| {
            record(&lead);
            async move { Ok(lead.sleep(Duration::MAX).await?) }
        });
        [tally.timeout(SECOND), consumer, Requests::new(elector).with_set_up(set_up).job()]
    });
    cluster.await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn no_job_starts_before_the_set_up_and_the_wait_costs_no_run() {
    let starts = Arc::default();
    let cluster = start_with_slow_set_up(&starts).await;
    sleep(MINUTE).await;
    cluster.elector(cluster.leader().await).transfer_to(None).await.unwrap();

    sleep(30 * SECOND).await;
    let leader = cluster.elector(cluster.leader().await);
    let tally = async || leader.status().await.jobs.into_iter().find(|it| it.name == "tally");
    assert_eq!(tally().await.unwrap().waits_for.unwrap(), "set_up");
    assert_eq!(leader.conditions(), []);

    sleep(30 * SECOND).await;
    let tally = tally().await.unwrap();
    assert_eq!((tally.failures, tally.lost.len()), (0, 0));
    let starts = starts.lock().unwrap();
    assert!(starts.len() >= 60 && !starts.contains(&false), "{starts:?}");
}

#[tokio::test(start_paused = true)]
async fn jobs_behind_a_paused_set_up_page_and_make_up_no_run() {
    let starts = Arc::default();
    let cluster = start_with_slow_set_up(&starts).await;
    sleep(MINUTE).await;

    // This leader has loaded its state, so its jobs go on.
    let first = cluster.elector(cluster.leader().await);
    first.order_job(JobOrder::pause("requests")).await.unwrap();
    starts.lock().unwrap().clear();
    sleep(11 * SECOND).await;
    assert_eq!(starts.lock().unwrap()[..5], [true; 5]);
    starts.lock().unwrap().clear();

    first.transfer_to(None).await.unwrap();
    sleep(5 * MINUTE).await;
    let leader = cluster.elector(cluster.leader().await);
    assert!(leader.conditions().iter().any(|it| it.kind.code() == "job_overdue"));

    leader.order_job(JobOrder::resume("requests")).await.unwrap();
    sleep(40 * SECOND).await;
    let starts = starts.lock().unwrap();
    assert!((2..10).contains(&starts.len()) && !starts.contains(&false), "{starts:?}");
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
        (false, Some(7 * MINUTE), Some(SECOND), true),
        (false, None, Some(7 * MINUTE), true),
        (true, None, Some(SECOND), false),
    ] {
        let set_up = move |lead: Leadership| async move {
            for _ in 0..9 {
                sleep(40 * SECOND).await;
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
        sleep(15 * MINUTE).await;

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
