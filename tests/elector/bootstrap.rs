//! Tests that members with empty disks do not bootstrap a second cluster while another member still
//! holds the state of the first.
//!
//! A *founder* is a member that took part in the bootstrap. `site.member(at, peers)` configures
//! member `at` with those indexes on its peer list. An `admit` rule lets a member that is on no
//! list join automatically.
#![cfg(feature = "grpc")]

use hustings::elector::{ConditionKind, Elector, ElectorBuilder};
use hustings::internal::recovery;
use hustings::types::NodeId;

use crate::support::electors::node;
use crate::support::site::{Site, condition, lead, ready, start_one, stop};
use crate::support::virtual_time;
use crate::support::waiting::until;
use crate::support::{log, process};

/// Restarts the first members with empty disks, and expects that they report this and elect nobody.
async fn wipe_founders(
    (site, old): (&Site, &[Elector]),
    builder: impl Fn(usize) -> ElectorBuilder,
    reported: ConditionKind,
) -> Vec<Elector> {
    stop(old).await;
    let mut wiped = Vec::new();
    for at in 0..old.len() {
        site.wipe(at);
        wiped.push(start_one(builder(at)).await);
    }
    condition(&wiped[0], reported).await;
    // A wrong bootstrap would take an election timeout, or two seconds with an `admit` rule.
    tokio::time::sleep(virtual_time::timing().election_timeout_max).await;
    for elector in &wiped {
        assert_eq!((elector.leader(), elector.readiness().is_ready()), (None, false));
    }
    wiped
}

async fn members_joined_by_a_rule(founders: usize, replicas: usize) {
    let site = Site::in_virtual_time();
    let list: Vec<usize> = (0..founders).collect();
    let builder = |at: usize| {
        let later = site.addresses.clone();
        let rule = move |name: &NodeId| {
            (founders..replicas).find(|at| node(*at) == *name).map(|at| later[at].clone())
        };
        let builder = site.member(at, &list).admit(rule);
        if at < founders { builder } else { builder.join_existing() }
    };
    let mut all = Vec::new();
    for at in 0..replicas {
        all.push(start_one(builder(at)).await);
    }
    ready(&all).await;
    lead(&all[replicas - 1]).await;
    wipe_founders((&site, &all[..founders]), builder, ConditionKind::DiskNotAdmitted).await;
    let conditions = all[replicas - 1].conditions();
    let misleads = |kind| matches!(kind, ConditionKind::OtherBootstrap | ConditionKind::NotAMember);
    assert!(!conditions.iter().any(|found| misleads(found.kind)), "{conditions:?}");
}

#[tokio::test]
async fn one_wiped_founder_waits_beside_a_member_that_joined() {
    members_joined_by_a_rule(1, 2).await;
}

#[tokio::test]
async fn three_wiped_founders_wait_beside_two_members_that_joined() {
    members_joined_by_a_rule(3, 5).await;
}

#[tokio::test]
async fn a_member_that_listens_before_its_bootstrap_reports_nothing() {
    let site = Site::in_virtual_time();
    let alone = start_one(site.member(0, &[]).admit(|_| None)).await;
    until("it is ready", || {
        assert_eq!(alone.conditions(), []);
        alone.readiness().is_ready()
    })
    .await;
}

#[tokio::test]
async fn a_member_without_join_warns_after_a_lost_disk_or_an_added_member() {
    if process::passed_in_child() {
        return;
    }
    log::start();
    let site = Site::in_virtual_time();
    let mut all = site.three().await;
    let leader = all[0].clone();
    lead(&leader).await;

    let mut warnings_after_restart = async |is_wiped: bool, joins: bool| {
        stop([&all[2]]).await;
        if is_wiped {
            site.wipe(2);
        }
        let builder = site.member(2, &[0, 1, 2]);
        all[2] = start_one(if joins { builder.join_existing() } else { builder }).await;
        ready(&all).await;
        log::all().matches("without join").count()
    };

    assert_eq!(warnings_after_restart(false, false).await, 0);
    assert_eq!(warnings_after_restart(true, true).await, 0);
    assert_eq!(warnings_after_restart(true, false).await, 1);

    let _added = site.add(&leader, 3, &[0, 1, 2]).await;
    assert_eq!(warnings_after_restart(false, true).await, 1);
    assert_eq!(warnings_after_restart(false, false).await, 2);
}

/// The founders have neither an `admit` rule nor a peer list that names the added member `n3`.
#[tokio::test]
async fn wiped_founders_with_their_first_list_wait_until_the_added_member_is_wiped_too() {
    let site = Site::in_virtual_time();
    let founders = site.three().await;
    lead(&founders[0]).await;
    let added = site.add(&founders[0], 3, &[0, 1, 2]).await;
    let wiped = wipe_founders(
        (&site, &founders),
        |at| site.member(at, &[0, 1, 2]),
        ConditionKind::ClusterExists,
    )
    .await;

    stop([&added]).await;
    site.wipe(3);
    let _blank = start_one(site.member(3, &[0, 1, 2]).join_existing()).await;
    ready(&wiped).await;
}

#[tokio::test]
async fn a_wiped_founder_is_added_by_a_recovered_member_that_only_its_rule_names() {
    let site = Site::in_virtual_time();
    let later = site.addresses[1].clone();
    let builder = |at| {
        let later = later.clone();
        site.member(at, &[0]).admit(move |name| (*name == node(1)).then(|| later.clone()))
    };
    let all = [start_one(builder(0)).await, start_one(builder(1).join_existing()).await];
    ready(&all).await;
    stop(&all).await;
    site.wipe(0);
    recovery::recover(&site.disk(1), 0).expect("it is recovered");
    let recovered = start_one(builder(1).join_existing()).await;
    lead(&recovered).await;
    let founder = start_one(builder(0)).await;
    recovered.add_member(node(0), &site.addresses[0]).await.expect("it is added");
    ready([&founder]).await;
}

#[tokio::test]
async fn members_that_were_each_recovered_report_each_other() {
    let site = Site::in_virtual_time();
    stop(&site.three().await).await;
    let mut recovered = Vec::new();
    for at in 0..2 {
        recovery::recover(&site.disk(at), 0).expect("it is recovered");
        recovered.push(start_one(site.member(at, &[0, 1, 2])).await);
    }
    for (at, elector) in recovered.iter().enumerate() {
        condition(elector, ConditionKind::OtherBootstrap).await;
        assert_eq!(elector.status().await.other_clusters, [site.addresses[1 - at].clone()]);
    }

    // The remedy ends the condition at once.
    stop([&recovered[1]]).await;
    site.wipe(1);
    lead(&recovered[0]).await;
    site.add(&recovered[0], 1, &[0]).await;
    let begun = tokio::time::Instant::now();
    until("no condition is left", || recovered[0].conditions().is_empty()).await;
    assert!(begun.elapsed().as_secs() < 5, "it has only expired");
}

#[tokio::test]
async fn a_wiped_member_without_a_leader_notices_that_a_peer_is_back() {
    let site = Site::in_virtual_time();
    let old = site.three().await;
    stop(&old[1..]).await;
    let restart_wiped = async |at| {
        site.wipe(at);
        start_one(site.member(at, &[0, 1, 2])).await
    };

    let first = restart_wiped(1).await;
    let said = condition(&first, ConditionKind::DiskNotAdmitted).await;
    assert!(said.contains("connection refused"), "{said}");

    let _second = restart_wiped(2).await;
    let answer = format!("({}): answers", site.addresses[2]);
    let is_reported = || first.conditions().iter().any(|it| it.to_string().contains(&answer));
    until("the peer is reported to answer", is_reported).await;
}
