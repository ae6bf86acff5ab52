//! One cluster: members with empty disks bootstrap nothing beside members that remember.
#![cfg(feature = "grpc")]

use hustings::elector::{ConditionKind, Elector, ElectorBuilder};
use hustings::storage::file::recovery;
use hustings::types::NodeId;

use crate::support::electors::{node, steady};
use crate::support::site::{Site, condition, lead, ready, start_one, stop};
use crate::support::waiting::until;

/// Restarts the first members with empty disks, and expects that they bootstrap no cluster.
async fn wipe_founders(site: &Site, old: &[Elector], builder: impl Fn(usize) -> ElectorBuilder) -> Vec<Elector> {
    stop(old).await;
    let mut wiped = Vec::new();
    for at in 0..old.len() {
        site.wipe(at);
        wiped.push(start_one(builder(at)).await);
    }
    let text = condition(&wiped[0], ConditionKind::ClusterExists).await;
    assert!(text.contains("holds its record"), "{text}");
    // What must not happen takes an election timeout, or two seconds with a rule.
    tokio::time::sleep(steady().election_timeout_max).await;
    for elector in &wiped {
        assert_eq!((elector.members(), elector.view().term.0), (vec![], 0));
    }
    wiped
}

async fn members_joined_by_a_rule(founders: usize, replicas: usize) {
    let site = Site::new();
    let list: Vec<usize> = (0..founders).collect();
    let builder = |at: usize| {
        let later = site.addresses.clone();
        let rule = move |name: &NodeId| (founders..replicas).find(|at| node(*at) == *name).map(|at| later[at].clone());
        let builder = site.member(at, &list).admit(rule);
        if at < founders { builder } else { builder.join_existing() }
    };
    let mut all = Vec::new();
    for at in 0..replicas {
        all.push(start_one(builder(at)).await);
    }
    ready(&all).await;
    lead(&all[replicas - 1]).await;
    wipe_founders(&site, &all[..founders], builder).await;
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

/// No rule and no list tells the founders of `n3`.
#[tokio::test]
async fn wiped_founders_with_their_first_list_wait_until_the_added_member_is_wiped_too() {
    let site = Site::new();
    let founders = site.three().await;
    lead(&founders[0]).await;
    let added = site.add(&founders[0], 3, &[0, 1, 2]).await;
    let wiped = wipe_founders(&site, &founders, |at| site.member(at, &[0, 1, 2])).await;

    stop([&added]).await;
    site.wipe(3);
    let _blank = start_one(site.member(3, &[0, 1, 2]).join_existing()).await;
    ready(&wiped).await;
}

#[tokio::test]
async fn members_that_were_each_recovered_report_each_other() {
    let site = Site::new();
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
    let begun = std::time::Instant::now();
    until("no condition is left", || recovered[0].conditions().is_empty()).await;
    assert!(begun.elapsed().as_secs() < 5, "it has only expired");
}
