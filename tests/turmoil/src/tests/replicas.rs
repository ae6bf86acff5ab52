//! Tests scaling a `StatefulSet` by changing only `replicas`. Pods must join and leave the cluster
//! without admin commands.

use std::assert_matches;
use std::time::Duration;

use crate::cluster::{Plan, TurmoilCluster};
use crate::member::{Leaks, REMOVE_AFTER};
use hustings::elector::Elector;

use super::check;

const SEEDS: std::ops::Range<u64> = 0..1;
/// The time limit for a new pod to become a voter.
const JOINS: Duration = Duration::from_secs(15);
/// The time limit for two stopped pods to be removed from the cluster.
const LEAVES: Duration = Duration::from_secs(20 + 10);

fn elector(cluster: &TurmoilCluster, at: usize) -> Elector {
    cluster.member(at).elector().expect("it runs")
}

/// Whether every running pod lists exactly `pods` as the voters.
fn votes(cluster: &TurmoilCluster, pods: &[usize]) -> bool {
    let running = (0..cluster.len()).filter(|at| cluster.is_up(*at));
    running.map(|at| cluster.member(at)).all(|member| {
        let Some(elector) = member.elector() else { return false };
        let voters = elector.members().into_iter().filter(|member| member.voter);
        voters
            .map(|voter| voter.node.to_string())
            .eq(pods.iter().map(|at| member.names[*at].clone()))
    })
}

fn until_votes(cluster: &mut TurmoilCluster, limit: Duration, pods: &[usize]) {
    let took = cluster.until(limit, |cluster| votes(cluster, pods));
    assert!(took.is_ok(), "{pods:?}: {took:?}, {:?}", elector(cluster, pods[0]).members());
}

/// Starts only the three bootstrap members, and waits until one of them leads and works.
fn founded(seed: u64, pods: usize) -> TurmoilCluster {
    let mut cluster = TurmoilCluster::new(&Plan::of_pods(seed, pods, 3));
    (0..3).for_each(|at| cluster.start(at));
    cluster.settle(Duration::from_secs(5)).expect("three are a cluster");
    cluster
}

#[test]
fn scaling_from_three_to_five_and_back_keeps_the_leader() {
    for seed in SEEDS {
        let mut cluster = founded(seed, 5);
        let leader = cluster.leader();
        cluster.start(3);
        cluster.start(4);
        until_votes(&mut cluster, JOINS, &[0, 1, 2, 3, 4]);
        cluster.run(Duration::from_secs(1));
        assert_eq!(cluster.leader(), leader, "seed {seed}: nobody was disturbed");

        // Scale down to three: both new pods stop, and never return.
        for at in [3, 4] {
            assert_eq!(cluster.shut_down(at), Ok(Leaks::NOTHING));
        }
        cluster.run(REMOVE_AFTER / 2);
        assert!(votes(&cluster, &[0, 1, 2, 3, 4]), "seed {seed}: they may be back");
        until_votes(&mut cluster, LEAVES, &[0, 1, 2]);
        assert_eq!(cluster.leader(), leader, "seed {seed}");

        // The two survivors are a majority only if the cluster has really shrunk to three voters.
        cluster.kill(leader.expect("somebody leads").0);
        cluster.settle(Duration::from_secs(5)).expect("another one leads");
        check(&cluster);
    }
}

#[test]
fn a_rolling_restart_removes_nobody_and_newcomers_count() {
    for seed in SEEDS {
        let mut cluster = founded(seed, 5);
        (3..5).for_each(|at| cluster.start(at));
        until_votes(&mut cluster, JOINS, &[0, 1, 2, 3, 4]);
        for at in (0..5).rev() {
            assert_eq!(cluster.shut_down(at), Ok(Leaks::NOTHING));
            cluster.run(Duration::from_secs(2));
            cluster.start(at);
            let ready = |cluster: &TurmoilCluster| cluster.member(at).is_ready();
            cluster.until(JOINS, ready).expect("it is ready again");
        }
        cluster.run(REMOVE_AFTER + Duration::from_secs(5));
        assert!(votes(&cluster, &[0, 1, 2, 3, 4]), "seed {seed}");
        // The remaining bootstrap member needs both new pods for a majority. It must reach them
        // although its configured peer list has neither.
        cluster.kill(0);
        cluster.kill(1);
        cluster.settle(Duration::from_secs(5)).expect("the last founder and the newcomers");
        check(&cluster);
    }
}

#[test]
fn joining_members_do_not_bootstrap_a_cluster() {
    for seed in SEEDS {
        let mut cluster = TurmoilCluster::new(&Plan::of_pods(seed, 6, 3));
        (3..6).for_each(|at| cluster.start(at));
        cluster.run(Duration::from_secs(10));
        for at in 3..6 {
            assert!(elector(&cluster, at).members().is_empty(), "seed {seed}");
            assert_eq!(elector(&cluster, at).view().term.0, 0, "seed {seed}");
        }
        (0..3).for_each(|at| cluster.start(at));
        until_votes(&mut cluster, JOINS * 2, &[0, 1, 2, 3, 4, 5]);
        check(&cluster);
    }
}

/// Pods may start in any order, so a joining pod must find the leader whatever its ordinal is.
#[test]
fn a_pod_joins_while_a_pod_with_a_higher_ordinal_leads() {
    for seed in SEEDS {
        let mut cluster = founded(seed, 5);
        cluster.start(4);
        until_votes(&mut cluster, JOINS, &[0, 1, 2, 4]);
        let to = elector(&cluster, 4).view();
        assert!(to.leader.is_some());
        let leads = |cluster: &TurmoilCluster| cluster.leader().is_some_and(|(at, _)| at == 4);
        while !leads(&cluster) {
            let (at, _) = cluster.leader().expect("somebody leads");
            cluster.kill(at);
            cluster.settle(Duration::from_secs(5)).expect("another one leads");
            cluster.start(at);
            cluster.settle(Duration::from_secs(5)).expect("it follows");
        }
        cluster.start(3);
        until_votes(&mut cluster, JOINS, &[0, 1, 2, 3, 4]);
        check(&cluster);
    }
}

#[test]
fn a_pod_that_was_away_for_too_long_joins_again() {
    for seed in SEEDS {
        let mut cluster = founded(seed, 4);
        cluster.start(3);
        until_votes(&mut cluster, JOINS, &[0, 1, 2, 3]);
        cluster.isolate(3);
        let others_removed_it = |cluster: &TurmoilCluster| elector(cluster, 0).members().len() == 3;
        cluster.until(LEAVES, others_removed_it).expect("it is gone");
        let working = Vec::from_iter(cluster.history().running().iter().map(|work| work.member));
        assert_matches!(working[..], [0..3], "one of the other pods must work");

        cluster.network().release();
        until_votes(&mut cluster, JOINS, &[0, 1, 2, 3]);
        cluster.kill(3);
        cluster.until(LEAVES, others_removed_it).expect("it is gone again");
        cluster.start(3);
        until_votes(&mut cluster, JOINS, &[0, 1, 2, 3]);
        check(&cluster);
    }
}

/// The bootstrap members' lists do not name the later pods, which they must find by their names.
#[test]
fn wiped_bootstrap_members_start_no_cluster_beside_later_pods() {
    for (founders, pods) in [(1, 2), (3, 4), (3, 5)] {
        let mut cluster = TurmoilCluster::new(&Plan::of_pods(0, pods, founders));
        let all: Vec<usize> = (0..pods).collect();
        all.iter().for_each(|at| cluster.start(*at));
        until_votes(&mut cluster, JOINS, &all);
        cluster.settle(Duration::from_secs(5)).expect("one cluster");
        let (wiped, begun) = (&all[..founders as usize], cluster.history().begun());
        wiped.iter().for_each(|at| cluster.wipe(*at));
        wiped.iter().for_each(|at| cluster.start(*at));
        cluster.run(Duration::from_secs(5));
        check(&cluster);
        assert_eq!(cluster.history().begun(), begun, "{founders} of {pods} disks are lost");
    }
}
