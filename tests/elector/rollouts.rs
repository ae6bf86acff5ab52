//! Groups are added and removed by a rollout that waits for readiness, and disturb no other group.
#![cfg(feature = "grpc")]

use std::assert_matches;

use hustings::elector::{ConditionKind, Elector, Unready};
use hustings::internal::Order;
use hustings::internal::grpc::{Security, status};

use crate::support::electors::node;
use crate::support::site::{Site, condition, lead, ready, start, stop, voters};
use crate::support::virtual_time;
use crate::support::waiting::{PATIENCE, until};

/// Restarts the members in `order` with `groups`, and waits for each to become ready.
async fn roll(site: &Site, all: &mut [Vec<Elector>], order: &[usize], groups: &[&str]) {
    for at in order {
        stop(&all[*at]).await;
        all[*at] = start(site.member(*at, &[0, 1, 2]).join_existing(), groups).await;
        ready(&all[*at]).await;
    }
}

#[tokio::test]
async fn a_group_stopped_on_the_peers_does_not_affect_another_group() {
    // Stops either the first group or the last. The first is special, because it answers requests
    // for groups that the member does not run.
    for (groups, main, job) in [(["main", "job"], 0, 1), (["job", "main"], 1, 0)] {
        let all = Site::in_virtual_time();
        let (all, _site) = (all.three_with(&groups).await, all);
        let fences = lead(&all[0][main]).await;
        lead(&all[0][job]).await;
        stop([&all[1][job], &all[2][job]]).await;
        let text = condition(&all[0][job], ConditionKind::NoQuorum).await;
        assert!(text.contains("does not run this group"), "{text}");
        tokio::time::sleep(virtual_time::timing().election_timeout_max).await;
        assert_eq!(fences.lock().expect("unpoisoned").len(), 1);
        assert!(all[0][main].leadership().is_some());
        let kinds: Vec<_> =
            all[0].iter().flat_map(Elector::conditions).map(|found| found.kind).collect();
        assert_eq!(kinds, [ConditionKind::NoQuorum]);
        assert!(all.iter().all(|member| member[main].readiness().is_ready()));
    }
}

#[tokio::test]
async fn a_rollout_adds_a_group_removes_it_and_adds_it_again() {
    let site = Site::in_virtual_time();
    let mut all = site.three_with(&["main"]).await;
    roll(&site, &mut all, &[2, 1, 0], &["new", "main"]).await;
    let first = lead(&all[0][0]).await.lock().expect("unpoisoned")[0];
    roll(&site, &mut all, &[2, 1, 0], &["main"]).await;
    roll(&site, &mut all, &[2, 1, 0], &["main", "new"]).await;
    assert!(lead(&all[1][1]).await.lock().expect("unpoisoned")[0] > first);
}

#[tokio::test]
async fn a_new_group_gets_the_present_members_and_not_those_of_the_list() {
    let site = Site::in_virtual_time();
    let mut all = site.three_with(&["main"]).await;
    lead(&all[0][0]).await;
    all.push(vec![site.add(&all[0][0], 3, &[0, 1, 2]).await]);
    crate::support::site::remove(&all[0][0], 2).await;
    stop(&all[2]).await;
    roll(&site, &mut all, &[3, 1, 0], &["main", "new"]).await;
    lead(&all[3][1]).await;
    assert_eq!(voters(&all[3][1]), ["n0", "n1", "n3"]);
}

/// If the member reported ready, a rollout would go on to wipe the next member's disk.
#[tokio::test]
async fn a_group_that_exists_and_has_not_admitted_the_member_keeps_it_unready() {
    let site = Site::in_virtual_time();
    let all = site.three_with(&["main", "job"]).await;
    lead(&all[0][0]).await;
    let newcomer = start(site.member(3, &[0, 1, 2]).join_existing(), &["main", "job"]).await;
    all[0][0].add_member(node(3), &site.addresses[3]).await.expect("it is added to one group");
    until("it votes there", || voters(&newcomer[0]).len() == 4).await;
    condition(&newcomer[1], ConditionKind::NotAMember).await;
    assert_matches!(
        newcomer[0].readiness().reason,
        Some(Unready::NotAMember | Unready::WaitsForMembers)
    );
    assert_eq!(newcomer[1].members(), []);
}

#[tokio::test]
async fn an_order_without_a_group_changes_all_groups_or_none() {
    let site = Site::new();
    let all = site.three_with(&["main", "job"]).await;
    lead(&all[0][0]).await;
    lead(&all[1][1]).await;
    let order = Order::RemoveMember { node: node(2) };
    let give = async || {
        status::order(&site.addresses[0], None, &Security::Loopback, &order, PATIENCE).await
    };
    let refused = give().await.expect_err("another member leads one group").to_string();
    assert!(refused.contains("does not lead job"), "{refused}");
    assert_eq!(voters(&all[0][0]).len(), 3);

    all[1][1].set_fit(false, "making way").expect("it runs");
    lead(&all[0][1]).await;
    assert_eq!(give().await.as_deref(), Ok("n2 is no longer a member; changed: main, job"));
    assert!(all[0].iter().all(|group| voters(group) == ["n0", "n1"]));
}
