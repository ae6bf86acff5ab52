//! The witness `c` moves to a new machine, and its old process keeps running. The follower `b` is
//! still connected to that process.

use std::net::IpAddr;

use hustings::observer::ConditionKind::{self, DiskNotAdmitted, FollowersDisconnected};

use super::{check, ms};
use crate::cluster::{Plan, TurmoilCluster};
use crate::network::Resolves;

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

/// Returns when the leader `a` has admitted the new disk. Also returns the old machine's address.
fn moved_witness() -> (TurmoilCluster, IpAddr) {
    let plan = Plan { tolerance: Some(ms(2_000)), witnesses: vec![C], ..Plan::of(1, 3) };
    let mut cluster = TurmoilCluster::settled(&plan);
    assert_eq!(cluster.leader().unwrap().0, A);
    cluster.run(ms(6_000));

    // Only a broken connection makes the leader look up the name.
    let old = cluster.address(C);
    cluster.start_elsewhere(C);
    cluster.network().black_out(cluster.address(A), old);
    let has_new_disk = |cluster: &TurmoilCluster| {
        cluster.member(C).elector().is_some_and(|it| it.view().leader.is_some())
    };
    cluster.until(ms(10_000), has_new_disk).unwrap();
    (cluster, old)
}

fn assert_work_moves_to_b(cluster: &mut TurmoilCluster) {
    cluster.kill(A);
    cluster.settle(ms(6_000)).unwrap();
    assert_eq!(cluster.leader().unwrap().0, B);
    check(cluster);
}

fn conditions(cluster: &TurmoilCluster) -> Vec<(ConditionKind, bool)> {
    let conditions = cluster.member(A).elector().unwrap().conditions();
    conditions.iter().map(|it| (it.kind, it.blocks_rollout)).collect()
}

#[test]
fn the_follower_looks_up_the_name_again_before_an_election_needs_it() {
    let (mut cluster, old) = moved_witness();
    cluster.run(ms(15_000));
    assert_eq!(conditions(&cluster), []);

    // The leader hears the old process only now.
    cluster.network().release();
    cluster.run(ms(10_000));
    assert_eq!(conditions(&cluster), [(DiskNotAdmitted, false)]);

    // With the old machine out of the way, a connection that still led there would be needed first.
    assert_eq!(cluster.network().reset_from(cluster.address(B), old), 0);
    assert_work_moves_to_b(&mut cluster);
}

#[test]
fn a_name_with_both_addresses_leads_to_the_new_process() {
    let (mut cluster, old) = moved_witness();
    let both = Resolves::To(vec![old, cluster.address(C)]);
    cluster.network().set_name(&cluster.member(C).host(), both);

    cluster.run(ms(15_000));
    assert_eq!(conditions(&cluster), []);
    assert_work_moves_to_b(&mut cluster);
}

/// The leader never hears the old process, so only the follower's report shows it.
#[test]
fn a_stale_name_blocks_a_rollout_and_is_looked_up_again_in_the_election() {
    let (mut cluster, old) = moved_witness();
    let name = cluster.member(C).host();
    cluster.network().set_name(&name, Resolves::To(vec![old]));

    cluster.run(ms(15_000));
    let mut found = conditions(&cluster);
    found.sort();
    assert_eq!(found, [(DiskNotAdmitted, false), (FollowersDisconnected, true)]);

    // The name never moves: each new connection replaces another, and few are made.
    let before = cluster.network().ends();
    cluster.run(ms(60_000));
    let after = cluster.network().ends();
    assert!(after.len() <= before.len() + 2, "{before:?} {after:?}");

    cluster.network().set_name(&name, Resolves::To(vec![cluster.address(C)]));
    assert_work_moves_to_b(&mut cluster);
}
