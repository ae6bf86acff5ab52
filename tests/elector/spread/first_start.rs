//! After a cluster's first start, the leaders of its groups are balanced across the members, even
//! without `rebalance_after`: the numbers of groups that they lead differ by at most one.

use std::time::Duration;

use hustings::config::Timing;
use rand::RngExt;
use rand::seq::SliceRandom;
use tokio::time::sleep;

use super::shards::{Shards, sleep_seconds};
use crate::support::electors::node;

#[tokio::test]
#[ignore = "slow: .ci/simulate runs it"]
async fn members_that_start_together_are_even_without_a_restart_of_work() {
    for (size, groups) in [(3, 1), (3, 7), (5, 5)] {
        for is_volatile in [false, true] {
            let mut shards = Shards::new(1, size, groups, |_, it| it);
            shards.is_volatile = is_volatile;
            let shards = shards.running().await;

            shards.until_balanced().await;
            assert_eq!(shards.work_starts(), groups, "{size} members, volatile: {is_volatile}");
            shards.stop_all().await;
        }
    }
}

/// The last member is ready several slots after the others.
#[tokio::test]
async fn the_last_member_to_start_gets_its_groups_without_a_restart_of_work() {
    const DELAY: Duration = Duration::from_millis(20);

    let mut shards = Shards::new(1, 3, 6, |_, it| {
        it.timing(Timing::tolerating(Duration::from_secs(2)).expect("in range"))
    });
    for (from, to) in [(0, 2), (2, 0), (1, 2), (2, 1)] {
        shards.network.shape(&node(from), &node(to), |link| link.delay = DELAY..DELAY);
    }

    for at in 0..3 {
        sleep_seconds(3).await;
        shards.start(at).await;
        shards.work(at);
    }

    shards.until_all_work().await;
    shards.until_balanced().await;
    assert_eq!(shards.work_starts(), 6);
    shards.stop_all().await;
}

/// The seed's lowest bits choose the storage, the cluster's size, and whether n1 is a witness.
async fn start_apart(seed: u64, groups: usize) {
    println!("seed {seed}, {groups} groups");
    let size = if seed & 2 == 0 { 3 } else { 5 };
    let witness = (seed & 4 != 0).then_some(1);
    let mut shards = match witness {
        Some(_) => {
            Shards::new(seed, size, groups, |at, it| if at == 1 { it.witness() } else { it })
        }
        None => Shards::new(seed, size, groups, |_, it| it),
    };
    shards.is_volatile = seed & 1 != 0;

    // Each member appears twice: to start, and to ask for work.
    let mut steps: Vec<usize> = (0..size).chain(0..size).collect();
    steps.shuffle(&mut shards.random);
    for at in steps {
        if shards.members[at].is_empty() {
            shards.start(at).await;
        } else {
            shards.work(at);
        }
        sleep(Duration::from_millis(shards.random.random_range(0..2_000))).await;
    }

    shards.until_balanced_excluding(witness).await;
    shards.assert_no_restart_for_seconds(6).await;
    assert!(shards.work_starts() <= groups * 5 / 2, "{} starts", shards.work_starts());
    shards.stop_all().await;
}

#[tokio::test]
async fn members_that_start_and_ask_for_work_seconds_apart_become_even() {
    for seed in [1, 4] {
        start_apart(seed, 6).await;
    }
}

#[tokio::test]
async fn a_transfer_right_after_the_start_is_not_undone() {
    let shards = Shards::new(1, 3, 6, |_, it| it).running().await;
    for elector in shards.members[1].iter().filter(|elector| elector.view().works) {
        elector.transfer_to(Some(node(0))).await.expect("n0 can work");
    }

    sleep_seconds(10).await;
    assert_eq!(shards.loads(), [4, 0, 2]);
}

#[tokio::test]
async fn a_restarted_member_gets_no_group_back() {
    for is_volatile in [false, true] {
        let mut shards = Shards::new(1, 3, 6, |_, it| it);
        shards.is_volatile = is_volatile;
        let mut shards = shards.running().await;

        shards.crash(0).await;
        shards.start(0).await;
        shards.work(0);
        shards.assert_no_restart_for_seconds(10).await;
        shards.stop_all().await;
    }
}

#[tokio::test]
async fn a_member_of_low_priority_gets_no_group() {
    let shards = Shards::new(1, 3, 6, |at, it| if at == 0 { it.priority(10) } else { it });
    let shards = shards.running().await;

    shards.until_balanced_excluding(Some(0)).await;
    shards.assert_no_restart_for_seconds(10).await;
    assert_eq!(shards.work_starts_on(0), 0);
}

mod long {
    use super::*;

    #[tokio::test]
    #[ignore = "slow: .ci/simulate runs it"]
    async fn many_seeds_become_even() {
        for (seed, groups) in (0..48).zip((1..20).cycle()) {
            start_apart(seed, groups).await;
        }
    }

    #[tokio::test]
    #[ignore = "slow: .ci/simulate runs it"]
    async fn a_thousand_groups_become_even() {
        start_apart(1, 1_000).await;
    }
}
