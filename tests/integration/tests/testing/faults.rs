//! Tests that each fault operation of `TestCluster` affects a member as the real fault affects a
//! process.
//!
//! `jobs::start` runs work that repeats a job of the given length, and records a *commit* after
//! each one without checking its leadership. `tolerant` builds three members that tolerate pauses
//! of 2 s.

use std::future::pending;
use std::sync::{Arc, Mutex};

use hustings::Timing;
use hustings::elector::{FenceGate, FenceRefusal, LossCause, StartWhen};
use hustings::testing::TestCluster;
use hustings::{Leadership, NodeId};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::jobs::{self, MS, SECOND, tolerant};

async fn kill_the_leader() {
    let (cluster, mut commits) = jobs::start(tolerant(), MS).await;
    let lead = commits.next(&cluster).await.lead;
    cluster.kill(lead.node()).await;
    let before = commits.by(lead.node()).len();
    assert!(!lead.is_valid());
    let successor = cluster.leader().await;
    assert_ne!(&successor, lead.node());
    assert!(commits.next(&cluster).await.lead.fence().get() > lead.fence().get());
    assert_eq!(commits.by(lead.node()).len(), before, "it committed after its death");
}

#[tokio::test(start_paused = true)]
async fn a_killed_leader_commits_nothing_more() {
    kill_the_leader().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_killed_leader_commits_nothing_more_on_several_threads_in_real_time() {
    kill_the_leader().await;
}

#[tokio::test(start_paused = true)]
async fn peers_notice_a_kill_at_once_but_get_no_hand_over() {
    let early = tolerant().configure(|_, member| member.early_election());
    let (cluster, _commits) = jobs::start(early, SECOND).await;
    let (killed, at) = (cluster.leader().await, Instant::now());
    cluster.kill(&killed).await;
    let survivor = cluster.members().into_iter().find(|node| *node != killed).expect("three");
    let mut view = cluster.elector(survivor).watch();
    let elected = view.wait_for(|view| view.leader.as_ref().is_some_and(|new| *new != killed));
    cluster.within(100 * MS, elected).await;
    cluster.leader().await;
    assert!(at.elapsed() > 2 * SECOND, "the successor waits out the lease: {:?}", at.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_spawned_task_outlives_a_kill_and_sees_an_invalid_leadership() {
    let (seen, mut sees) = mpsc::unbounded_channel();
    let work = move |lead: Leadership| {
        let seen = seen.clone();
        tokio::spawn(async move {
            sleep(10 * MS).await;
            seen.send(lead.is_valid())
        });
        pending()
    };
    let cluster = tolerant().start(work).await.expect("it starts");
    cluster.kill(cluster.leader().await).await;
    assert_eq!(cluster.within(SECOND, sees.recv()).await, Some(false));
}

#[tokio::test(start_paused = true)]
async fn after_a_restart_of_all_members_their_disks_are_as_they_were() {
    let (cluster, mut commits) = jobs::start(TestCluster::builder(3), 10 * MS).await;
    let before = commits.next(&cluster).await.lead;
    cluster.elector(before.node()).proclaim("kept").await.expect("it leads");
    for node in cluster.members() {
        cluster.kill(node).await;
    }
    for node in cluster.members() {
        cluster.restart(node).await.expect("it starts");
    }
    let after = commits.next(&cluster).await.lead;
    assert!(after.fence().get() > before.fence().get());
    assert_eq!(cluster.elector(after.node()).proclaimed().as_deref(), Some(&b"kept"[..]));
}

#[tokio::test(start_paused = true)]
async fn a_killed_member_releases_its_data_directory() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().to_owned();
    let builder = TestCluster::builder(1).configure(move |_, builder| builder.data_dir(&path));
    let (cluster, mut commits) = jobs::start(builder, 10 * MS).await;
    let before = commits.next(&cluster).await.lead.fence().get();
    cluster.kill("node-0").await;
    cluster.restart("node-0").await.expect("the lock is free");
    assert!(commits.next(&cluster).await.lead.fence().get() > before);
}

#[tokio::test(start_paused = true)]
async fn a_tolerated_pause_freezes_the_work_and_keeps_the_leadership() {
    let (cluster, mut commits) = jobs::start(tolerant(), 10 * MS).await;
    let before = commits.next(&cluster).await;
    cluster.pause(before.lead.node(), SECOND);
    cluster.pause(before.lead.node(), 1900 * MS);
    cluster.pause(before.lead.node(), MS);
    assert_eq!(&cluster.leader().await, before.lead.node());
    assert_eq!(before.at.elapsed(), 1900 * MS, "a paused member is no working leader");
    sleep(5 * SECOND).await;
    assert_eq!(commits.all()[1].at - before.at, 1900 * MS);
    assert!(before.lead.is_valid());
}

#[tokio::test(start_paused = true)]
async fn the_late_write_of_a_paused_leader_is_invalid_and_refused() {
    let (cluster, mut commits) = jobs::start(TestCluster::builder(3), 10 * MS).await;
    let (old, store) = (commits.next(&cluster).await.lead, FenceGate::new(()));
    drop(store.enter(old.fence()).await.expect("it leads"));
    cluster.pause(old.node(), 5 * SECOND);
    let new = commits.next(&cluster).await.lead;
    assert_ne!(new.node(), old.node());
    drop(store.enter(new.fence()).await.expect("it leads"));

    assert_eq!(cluster.elector(old.node()).view().leader.as_ref(), Some(old.node()));
    assert!(!old.is_valid());
    let refused = store.enter(old.fence()).await.expect_err("it is outdated");
    assert_eq!(refused.kind(), FenceRefusal::Outdated);

    let mut view = cluster.elector(old.node()).watch();
    let follows = view.wait_for(|view| view.leader.as_ref() == Some(new.node()));
    cluster.within(6 * SECOND, follows).await;
    assert!(old.token().is_cancelled());
    assert_eq!(commits.by(old.node()).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_cut_off_ends_its_work_first_and_follows_after_the_heal() {
    let (cluster, mut commits) = jobs::start(TestCluster::builder(5), 10 * MS).await;
    let old = cluster.leader().await;
    let friend = cluster.members().into_iter().find(|node| *node != old).expect("five");
    cluster.partition([&old, &friend]);
    let (new, began) = (cluster.leader_other_than(&old).await, Instant::now());
    assert_ne!(new, friend);
    sleep(SECOND).await;
    assert!(commits.by(&old).last().expect("it worked on at first").at < began);
    assert_ne!(cluster.elector(&old).view().leader.as_ref(), Some(&new));

    cluster.heal();
    let mut view = cluster.elector(&old).watch();
    cluster.within(SECOND, view.wait_for(|view| view.leader.as_ref() == Some(&new))).await;
    assert_eq!(commits.next(&cluster).await.lead.node(), &new);
}

#[tokio::test(start_paused = true)]
async fn a_stop_lets_the_job_finish_and_hands_over_at_once() {
    let (cluster, commits) = jobs::start(tolerant(), 5 * SECOND).await;
    let old = cluster.leader().await;
    cluster.stop(&old).await.expect("it leaves");
    assert_ne!(cluster.leader().await, old);
    let [commit] = &commits.by(&old)[..] else { panic!("one job: {commits:?}") };
    assert!(commit.at.elapsed() < 100 * MS, "{:?}", commit.at.elapsed());
    cluster.restart(&old).await.expect("it starts");
}

#[tokio::test(start_paused = true)]
async fn the_configuration_is_applied_to_each_start_of_each_member() {
    let starts = Arc::new(Mutex::new(Vec::<NodeId>::new()));
    let seen = starts.clone();
    let builder = TestCluster::builder(3)
        .configure(|node, builder| builder.advertise(format!("{node}:80")))
        .configure(move |node, builder| {
            seen.lock().expect("no panic").push(node.clone());
            builder
        });
    let (cluster, _commits) = jobs::start(builder, SECOND).await;
    cluster.kill("node-1").await;
    cluster.restart("node-1").await.expect("it starts");
    let starts = starts.lock().expect("no panic").clone();
    assert_eq!(format!("{starts:?}"), r#"["node-0", "node-1", "node-2", "node-1"]"#);
    let leader = cluster.leader().await;
    let known = cluster.elector(&leader).leader().expect("itself");
    assert_eq!(known.advertised, Some(format!("{leader}:80")));
}

#[tokio::test(start_paused = true)]
async fn dropping_the_cluster_ends_every_task() {
    let (cluster, mut commits) = jobs::start(TestCluster::builder(3), MS).await;
    let lead = commits.next(&cluster).await.lead;
    let follower = cluster.members().into_iter().find(|node| node != lead.node()).expect("three");
    cluster.pause(follower, 3600 * SECOND);
    let _held = cluster.elector(lead.node());
    let before = commits.all().len();
    drop(cluster);
    sleep(MS).await;
    assert_eq!(tokio::runtime::Handle::current().metrics().num_alive_tasks(), 0);
    assert_eq!(commits.all().len(), before);
    assert!(!lead.is_valid());
}

#[tokio::test(start_paused = true)]
async fn a_job_holds_its_lease_through_a_stop() {
    let (seen, mut sees) = mpsc::unbounded_channel();
    let work = move |lead: Leadership| {
        let seen = seen.clone();
        async move {
            sleep(5 * SECOND).await;
            Ok(seen.send((lead.is_valid(), lead.holds_lease()))?)
        }
    };
    let cluster = tolerant().start(work).await.expect("it starts");
    cluster.stop(cluster.leader().await).await.expect("it leaves");
    assert_eq!(sees.try_recv(), Ok((false, true)));
}

/// The test cluster must not tolerate longer pauses than production, or it would hide failures.
#[tokio::test(start_paused = true)]
async fn the_default_timing_keeps_its_work_through_a_pause_of_two_seconds() {
    let (cluster, mut commits) = jobs::start(TestCluster::builder(3), 11 * SECOND).await;
    let lead = commits.next(&cluster).await.lead;
    cluster.pause(lead.node(), 2 * SECOND);
    sleep(5 * SECOND).await;
    assert!(lead.is_valid());
}

#[tokio::test(start_paused = true)]
async fn the_fastest_timing_loses_its_work_to_a_short_pause() {
    let fastest = TestCluster::builder(3).configure(|_, it| it.fastest_heartbeat(10 * MS));
    let (cluster, mut commits) = jobs::start(fastest, 11 * SECOND).await;
    let lead = commits.next(&cluster).await.lead;
    cluster.pause(lead.node(), 40 * MS);
    cluster.within(SECOND, lead.lost()).await;
}

/// The test's own task stands for one that wakes from the pause before the watchdog does.
#[tokio::test(start_paused = true)]
async fn a_wait_for_the_loss_ends_at_its_first_poll_after_a_pause() {
    for kind in ["lost", "lease_lost", "token"] {
        let (cluster, mut commits) = jobs::start(TestCluster::builder(3), 10 * MS).await;
        let old = commits.next(&cluster).await.lead;
        let mut loss = std::pin::pin!(async {
            match kind {
                "lost" => assert_eq!(old.lost().await, LossCause::LeaseLapsed),
                "lease_lost" => assert_eq!(old.lease_lost().await, LossCause::LeaseLapsed),
                _ => old.token().cancelled().await,
            }
        });
        let mut has_ended = || {
            let mut context = std::task::Context::from_waker(std::task::Waker::noop());
            loss.as_mut().poll(&mut context).is_ready()
        };

        cluster.pause(old.node(), 60 * SECOND);
        sleep(2 * SECOND).await;
        assert!(!has_ended(), "{kind}: the lease still runs");
        cluster.leader_other_than(old.node()).await;
        assert!(has_ended(), "{kind}: a successor works");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_waits_one_lease_before_its_first_work_and_a_sole_member_does_not() {
    let lease = Timing::tolerating(2 * SECOND).expect("in range").promise;
    for (size, when) in [1, 3, 5]
        .into_iter()
        .flat_map(|size| [StartWhen::Exclusive, StartWhen::Elected].map(|when| (size, when)))
    {
        let began = tokio::time::Instant::now();
        let builder = TestCluster::builder(size).configure(move |_, it| it.start_when(when));
        let (cluster, mut commits) = jobs::start(builder, 10 * MS).await;
        let first = commits.next(&cluster).await;

        let waited = first.at - began;
        assert_eq!(waited >= lease, size > 1, "{size} members, {when:?}: {waited:?}");
        assert!(waited < lease + 500 * MS, "{size} members, {when:?}: {waited:?}");
        assert_eq!(first.lead.fence().get(), 1);
    }
}

#[test]
fn starts_stops_and_the_kill_of_a_whole_cluster_log_no_warning() {
    if crate::support::process::passed_in_child() {
        return;
    }
    let log = tempfile::NamedTempFile::new().expect("a file");
    let writer = Mutex::new(log.reopen().expect("a file"));
    tracing_subscriber::fmt().with_writer(writer).init();
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().expect("a runtime").block_on(async {
        let (cluster, mut commits) = jobs::start(tolerant(), 10 * MS).await;
        let first = commits.next(&cluster).await.lead;
        cluster.stop(first.node()).await.expect("it leaves");
        cluster.restart(first.node()).await.expect("it starts");
        sleep(30 * SECOND).await;
        drop(cluster);
        sleep(SECOND).await;
    });
    let log = std::fs::read_to_string(log.path()).expect("text");
    assert!(log.contains("INFO") && !log.contains("WARN") && !log.contains("ERROR"), "{log}");
}
