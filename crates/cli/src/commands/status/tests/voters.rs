//! Compares what `status` predicts with what happens when the leader is then killed.

use std::time::Duration;

use hustings::Leadership;
use hustings::observer::ConditionKind::FollowersDisconnected;
use hustings::testing::TestCluster;
use tokio::time::sleep;

use crate::cluster::health::Health;
use crate::cluster::survey::Group;
use crate::commands::status::voters::describe;

/// Starts members whose links are cut where `cuts` has a bit, and waits until that is reported.
async fn start(size: usize, cuts: u32) -> TestCluster {
    let work = |lead: Leadership| async move {
        lead.lost().await;
        Ok(())
    };
    let cluster = TestCluster::builder(size).start(work).await.expect("it starts");
    cluster.leader().await;
    sleep(Duration::from_secs(1)).await;

    // The network hides a cut from an open connection, so the members start anew.
    let members = cluster.members();
    for member in &members {
        cluster.kill(member).await;
    }
    let links = (0..size).flat_map(|one| (0..one).map(move |other| (one, other)));
    for (_, (one, other)) in links.enumerate().filter(|(bit, _)| cuts >> bit & 1 == 1) {
        cluster.network().isolate(&members[one], &members[other..=other]);
    }
    for member in &members {
        cluster.restart(member).await.expect("it restarts");
    }

    sleep(Duration::from_secs(50)).await;
    cluster
}

async fn survey(cluster: &TestCluster) -> Group {
    let mut group = Group::default();
    for member in cluster.members() {
        group.statuses.insert(member.clone(), cluster.elector(member).status().await);
    }
    group
}

/// Returns whether the failover succeeded; `None` if there was no leader to kill.
async fn check_prediction(size: usize, cuts: u32) -> Option<bool> {
    let cluster = start(size, cuts).await;
    let group = survey(&cluster).await;
    let health = Health::of(&group);
    let lines = describe(&group, &health).join("\n");
    let Some((leader, _)) = group.leader() else {
        assert!(!lines.contains("spare"), "{cuts:b}: {lines}");
        return None;
    };

    cluster.kill(leader).await;
    sleep(Duration::from_secs(15)).await;
    let mut survivors = cluster.members().into_iter().filter(|member| member != leader);
    let has_succeeded = survivors.any(|it| cluster.elector(it).leadership().is_some());

    assert_eq!(lines.contains("no successor is connected"), !has_succeeded, "{cuts:b}: {lines}");
    assert!(has_succeeded || lines.contains("spare 0"), "{cuts:b}: {lines}");

    // A member that lacks the leader, or is not ready, blocks a rollout for that reason.
    if group.statuses.values().all(|status| status.leader.is_some() && status.ready) {
        assert_eq!(health.judgement.blocks_rollout(), !has_succeeded, "{cuts:b}: {health:?}");
        assert_eq!(health.has_problem(), cuts != 0, "{cuts:b}: {health:?}");

        let mut reports = health.state.reports.iter();
        let is_reported = reports.any(|it| it.kind == FollowersDisconnected && it.blocks_rollout);
        assert_eq!(is_reported, !has_succeeded, "{cuts:b}: {health:?}");
    }
    Some(has_succeeded)
}

/// The four graphs differ in their number of links.
#[tokio::test(start_paused = true)]
async fn status_predicts_the_failover_on_each_shape_of_three() {
    check_graphs_of_three([0b000, 0b001, 0b011, 0b111]).await;
}

async fn check_graphs_of_three(graphs: impl IntoIterator<Item = u32>) {
    let mut outcomes = Vec::new();
    for cuts in graphs {
        outcomes.push(check_prediction(3, cuts).await);
    }
    assert!([None, Some(true), Some(false)].iter().all(|it| outcomes.contains(it)), "{outcomes:?}");
}

mod long {
    use rand::rngs::Xoshiro256PlusPlus;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[tokio::test(start_paused = true)]
    #[ignore = "slow: .ci/simulate runs it"]
    async fn status_predicts_the_failover_on_every_graph_of_three() {
        check_graphs_of_three(0..8).await;
    }

    #[tokio::test(start_paused = true)]
    #[ignore = "slow: .ci/simulate runs it"]
    async fn status_predicts_the_failover_on_a_sample_of_graphs_of_five() {
        // In a star, only the first member has links.
        let star = 0b11_1011_0100;
        let mut random = Xoshiro256PlusPlus::seed_from_u64(5);
        let sample = std::iter::repeat_with(|| random.random_range(0..1 << 10)).take(8);

        let mut outcomes = Vec::new();
        for cuts in [1, star].into_iter().chain(sample) {
            outcomes.push(check_prediction(5, cuts).await);
        }
        assert_eq!(outcomes[..2], [Some(true), Some(false)]);
    }
}
