//! What the log and `why` say about members and jobs that are lost.

use std::future::pending;
use std::time::Duration;

use hustings::jobs::{Job, Jobs};
use hustings::observer::journal::Journal;
use hustings::testing::TestCluster;
use hustings::transport::memory::MemoryNetwork;
use hustings::{NodeId, Timing};
use hustings_trace::internal::explain::{History, Wanted, review};
use tokio::time::sleep;

use crate::support::electors::node;
use crate::support::{log, process, virtual_time};

const SECOND: Duration = Duration::from_secs(1);

async fn idle_cluster(size: usize, journal: Option<Journal>) -> TestCluster {
    let builder = TestCluster::builder(size).configure(move |_, builder| match &journal {
        Some(journal) => builder.tolerate_pauses(SECOND * 2).observer(journal.clone()),
        None => builder.tolerate_pauses(SECOND * 2),
    });
    builder.start(|_| pending()).await.expect("it starts")
}

fn followers(cluster: &TestCluster, leader: &NodeId) -> Vec<NodeId> {
    cluster.members().into_iter().filter(|member| member != leader).collect()
}

#[tokio::test(start_paused = true)]
async fn an_outage_of_the_followers_gets_no_advice_on_the_tolerance() {
    if process::passed_in_child() {
        return;
    }
    log::start();
    let cluster = idle_cluster(3, None).await;
    let followers = followers(&cluster, &cluster.leader().await);

    for follower in &followers {
        cluster.kill(follower).await;
    }
    sleep(SECOND * 30).await;
    for follower in &followers {
        cluster.restart(follower).await.expect("it starts");
    }
    sleep(SECOND * 10).await;

    let log = log::all();
    assert!(log.contains("no quorum answered") && !log.contains("tolerate_pauses"), "{log}");
}

#[tokio::test]
async fn a_leader_of_several_groups_logs_a_lost_follower_and_its_return_once() {
    if process::passed_in_child() {
        return;
    }
    log::start();
    let network = MemoryNetwork::new(1);
    let mut members = Vec::new();
    for at in 0..3 {
        let builder = virtual_time::builder(&network, 3, at);
        let builder = builder.timing(Timing::tolerating(SECOND * 2).expect("in range"));
        members.push(builder.start_groups(["a", "b", "c"]).await.expect("it starts"));
    }
    let mut leads = Vec::new();
    for elector in &members[0] {
        leads.push(elector.campaign().await.expect("it leads"));
    }
    let counts = || {
        ["lost contact with the follower n2", "the follower n2 is back"]
            .map(|line| log::all().matches(line).count())
    };

    // A pause within the tolerance loses nobody.
    let all = [0, 1, 2].map(node);
    for (cut, expected) in [(SECOND, [0, 0]), (SECOND * 75, [1, 1]), (SECOND * 10, [2, 2])] {
        network.isolate(&node(2), &all);
        sleep(cut).await;
        network.heal_all();
        sleep(SECOND * 5).await;
        assert_eq!(counts(), expected, "{}", log::all());
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_lost_with_its_leader_is_not_dated_earlier() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let journal = Journal::create(file.path()).expect("a journal");
    let cluster = idle_cluster(5, Some(journal.clone())).await;

    // The next leader but one has heard the follower in this election, and not since.
    let first = cluster.leader().await;
    cluster.elector(&first).transfer_to(None).await.expect("it hands over");
    let leader = cluster.leader_other_than(&first).await;
    let follower = followers(&cluster, &leader).pop().expect("a follower");
    sleep(SECOND * 60).await;
    cluster.partition([&leader, &follower]);
    sleep(SECOND * 15).await;

    journal.flush().expect("it is written");
    let text = std::fs::read_to_string(file.path()).expect("the journal");
    let is_lost = |line: &&str| {
        [&leader, &follower].iter().any(|node| line.contains(&format!(r#""node":"{node}""#)))
    };
    let kept = Vec::from_iter(text.lines().filter(|line| !is_lost(line)));
    std::fs::write(file.path(), kept.join("\n") + "\n").expect("it is written");
    let history = History::read(file.path()).expect("records").remove(0);
    let json = review(&history, Wanted::Newest).expect("a review").to_json();

    let voters = json["facts"]["voters"].as_array().expect("voters");
    let silent = voters.iter().find(|it| it["node"] == follower.as_str()).expect("its row");
    assert_eq!(silent["state"], "silent", "{json:#}");
    assert!(silent["since"].as_str() >= json["from"].as_str(), "{json:#}");
}

#[tokio::test(start_paused = true)]
async fn the_error_of_a_job_starts_no_line_of_the_log() {
    if process::passed_in_child() {
        return;
    }
    log::start();
    let job = Job::scheduled("report", "2s", |_, _| async {
        Err("duplicate key\nDETAIL: it exists".into())
    });
    let jobs = Jobs::new([job.attempts(1)]).expect("a valid job");

    let _cluster =
        TestCluster::builder(1).start(move |lead| jobs.run(lead)).await.expect("it starts");
    sleep(SECOND * 30).await;

    let log = log::all();
    assert!(log.contains("the work keeps failing") && log.contains("DETAIL"), "{log}");
    assert!(!log.contains("\nDETAIL"), "{log}");
}
