//! Tests that the addresses of added and moved members are stored and passed on.
//!
//! `site.member(at, peers)` configures member `at` with a peer list of itself and those indexes, at
//! their current `site.addresses`. `lead` starts work on a member, and returns a list with the
//! fencing token of each start. A length of 1 shows that the work was never interrupted.
#![cfg(feature = "grpc")]

use std::assert_matches;

use hustings::elector::{Elector, MembershipError};
use hustings::node::MembershipRefused;

use crate::support::electors::node;
use crate::support::site::{Site, exclusively, lead, ready, remove, start_one, stop, voters};
use crate::support::waiting::until_told;
use crate::support::{ports, virtual_time};

async fn address_of(elector: &Elector, at: usize) -> Option<String> {
    elector.status().await.member(&node(at))?.address.clone()
}

#[tokio::test]
async fn an_added_member_is_found_after_a_restart_of_all_with_stale_lists() {
    let site = Site::in_virtual_time();
    let old = site.three().await;
    lead(&old[0]).await;
    let added = site.add(&old[0], 3, &[0]).await;
    remove(&old[0], 2).await;
    assert_eq!(address_of(&added, 1).await.as_ref(), Some(&site.addresses[1]), "not on its list");
    stop(old.iter().chain([&added])).await;

    // These two are a quorum, and neither lists the other.
    let n1 = start_one(site.member(1, &[0, 1, 2])).await;
    let n3 = start_one(site.member(3, &[0]).join_existing()).await;
    ready([&n1, &n3]).await;
    assert_eq!(voters(&n1), ["n0", "n1", "n3"]);
}

#[tokio::test]
async fn a_member_that_was_down_learns_the_new_address_of_a_moved_peer() {
    let mut site = Site::in_virtual_time();
    let all = site.three().await;
    lead(&all[0]).await;
    stop([&all[2]]).await;
    let stale = site.member(1, &[0, 1, 2]);
    site.addresses[2] = ports::free();
    let moved = start_one(site.member(2, &[0, 1, 2])).await;
    all[0].add_member(node(2), &site.addresses[2]).await.expect("it has moved");
    ready([&moved]).await;
    let again = all[0].add_member(node(2), &site.addresses[2]).await;
    assert_eq!(again, Err(MembershipError::Refused(MembershipRefused::AlreadyMember)));

    stop([&all[1]]).await;
    std::fs::remove_file(site.disk(1).join("addresses.json")).expect("it was stored");
    let returned = start_one(stale).await;
    let new = Some(site.addresses[2].clone());
    until_told("it learns the address", async || address_of(&returned, 2).await == new).await;
    ready([&returned]).await;
    stop([&all[0]]).await;
    lead(&returned).await;
}

#[tokio::test]
async fn a_moved_leader_announces_its_new_address() {
    let mut site = Site::in_virtual_time();
    let old = site.three().await;
    lead(&old[2]).await;
    let same = old[2].add_member(node(2), &site.addresses[2]).await;
    assert_eq!(same, Err(MembershipError::Refused(MembershipRefused::AlreadyMember)));
    stop(&old).await;
    let stale = start_one(site.member(0, &[0, 1, 2])).await;
    site.addresses[2] = ports::free();
    let moved = start_one(site.member(2, &[0, 1, 2])).await;
    lead(&moved).await;
    moved.add_member(node(2), &site.addresses[2]).await.expect("it has moved");
    assert_eq!(address_of(&stale, 2).await.as_ref(), Some(&site.addresses[2]));
}

#[tokio::test]
async fn a_member_that_was_removed_is_added_at_another_address_than_the_listed_one() {
    let mut site = Site::in_virtual_time();
    let all = site.three().await;
    lead(&all[0]).await;
    remove(&all[0], 2).await;
    stop([&all[2]]).await;
    site.wipe(2);
    site.addresses[2] = ports::free();
    let back = site.add(&all[0], 2, &[0, 1]).await;
    for elector in [&all[0], &all[1], &back] {
        assert_eq!(elector.conditions(), [], "admission ends what was reported before");
    }
    stop([&all[0]]).await;
    lead(&all[1]).await;
}

#[tokio::test]
async fn a_wrong_address_for_a_member_changes_nothing() {
    let site = Site::in_virtual_time();
    let all = site.three().await;
    let fences = lead(&all[0]).await;
    // The leader's lease now depends on the member whose address is mistyped below.
    stop([&all[1]]).await;
    for (address, cause) in [
        (&*site.addresses[5], "connection refused"),
        (&site.addresses[0], "answered by n0"),
        ("nowhere", "not an address"),
    ] {
        let refused = exclusively(async || all[0].add_member(node(2), address).await).await;
        assert_matches!(&refused, Err(MembershipError::Address(why)) if why.contains(cause));
    }
    assert_eq!(address_of(&all[0], 2).await.as_ref(), Some(&site.addresses[2]));
    all[0].proclaim("still here").await.expect("a quorum answers");
    assert_eq!(fences.lock().expect("unpoisoned").len(), 1);
    assert!(!site.disk(0).join("addresses.json").exists());
}

#[tokio::test]
async fn edited_lists_win_over_stored_addresses() {
    let mut site = Site::in_virtual_time();
    let first = start_one(site.member(0, &[])).await;
    lead(&first).await;
    let second = site.add(&first, 1, &[0]).await;
    stop([&first, &second]).await;
    (site.addresses[0], site.addresses[1]) = (ports::free(), ports::free());
    let all = [start_one(site.member(0, &[1])).await, start_one(site.member(1, &[0])).await];
    ready(&all).await;
}

#[tokio::test]
async fn a_removal_right_after_a_death_is_refused() {
    let site = Site::in_virtual_time();
    let all = site.three().await;
    let fences = lead(&all[0]).await;
    stop([&all[2]]).await;
    let refused = all[0].remove_member(node(1)).await;
    assert_eq!(refused, Err(MembershipError::Refused(MembershipRefused::WouldLoseQuorum)));
    all[0].remove_member(node(2)).await.expect("the dead one is removed");
    assert_eq!(voters(&all[0]), ["n0", "n1"]);
    assert_eq!(fences.lock().expect("unpoisoned").len(), 1);
}

#[tokio::test]
async fn a_version_1_address_file_loads_and_a_damaged_one_fails_the_start() {
    let site = Site::in_virtual_time();
    let fixture = include_str!("../storage/formats/addresses-v1/addresses.json");
    let file = site.disk(0).join("addresses.json");
    std::fs::create_dir(site.disk(0)).expect("a directory");
    let builder =
        || site.member(0, &[1]).peers([("n0", &*site.addresses[0]), ("n1", "127.0.0.1:1")]);
    for text in [fixture.to_owned(), format!("\u{feff}{}", fixture.replace('\n', "\r\n"))] {
        std::fs::write(&file, text).expect("a file");
        let elector = start_one(builder()).await;
        assert_eq!(address_of(&elector, 1).await.as_deref(), Some("127.0.0.1:2"));
        stop([&elector]).await;
    }
    for (text, cause) in [(&fixture[..40], "EOF"), (r#"{"version":2,"members":{}}"#, "version 2")] {
        std::fs::write(&file, text).expect("a file");
        let error = builder().start().await.expect_err("it cannot be read").to_string();
        assert!(error.contains("addresses.json") && error.contains(cause), "{error}");
        assert_eq!(std::fs::read_to_string(&file).expect("it is kept"), text);
    }
}

#[tokio::test]
async fn a_reverted_peer_list_applies_after_it_matched_the_stored_address() {
    let mut site = Site::in_virtual_time();
    let (all, first) = (site.three().await, site.addresses[2].clone());
    lead(&all[0]).await;
    stop([&all[2]]).await;
    site.addresses[2] = ports::free();
    let moved = start_one(site.member(2, &[0, 1, 2])).await;
    all[0].add_member(node(2), &site.addresses[2]).await.expect("it has moved");
    stop([&all[0], &all[1], &moved]).await;
    stop(&site.three().await).await;

    site.addresses[2] = first;
    let n0 = start_one(site.member(0, &[0, 1, 2])).await;
    assert_eq!(address_of(&n0, 2).await.as_ref(), Some(&site.addresses[2]));
    ready([&n0, &start_one(site.member(2, &[0, 1, 2])).await]).await;
}

#[tokio::test]
async fn a_loopback_address_is_refused_while_a_peer_is_on_another_host() {
    let site = Site::in_virtual_time();
    let all = site.three().await;
    stop([&all[0]]).await;
    let peers =
        [("n0", &*site.addresses[0]), ("n1", &site.addresses[1]), ("n2", "n2.invalid:7300")];
    let leader = Elector::builder().cluster("site").node("n0").listen(&site.addresses[0]);
    let leader =
        leader.peers(peers).insecure().timing(virtual_time::timing()).data_dir(site.disk(0));
    let leader = start_one(virtual_time::apply(leader)).await;
    lead(&leader).await;
    for (at, address) in [(0, &*site.addresses[0]), (3, &site.addresses[3]), (3, "0.0.0.0:7300")] {
        let refused = exclusively(async || leader.add_member(node(at), address).await).await;
        assert_matches!(
            &refused,
            Err(MembershipError::Address(why)) if why.contains("at which n2")
        );
    }
    assert!(!site.disk(0).join("addresses.json").exists());
}

#[tokio::test]
async fn a_namesake_of_a_live_leader_or_follower_is_refused() {
    for at in [0, 1] {
        let mut site = Site::in_virtual_time();
        let all = site.three().await;
        let fences = lead(&all[0]).await;
        let real = std::mem::replace(&mut site.addresses[at], ports::free());
        let namesake = site.member(at, &[0, 1, 2]).data_dir(site.disk(3)).join_existing();
        let _namesake = start_one(namesake).await;

        let add = async || all[0].add_member(node(at), &site.addresses[at]).await;
        let refused = exclusively(add).await;

        assert_matches!(
            &refused,
            Err(MembershipError::Address(why)) if why.contains("still runs"),
            "n{at}"
        );
        assert_eq!(address_of(&all[2], at).await, Some(real));
        assert_eq!(fences.lock().expect("unpoisoned").len(), 1);
    }
}

#[tokio::test]
async fn a_stopped_member_is_replaced_under_its_name_on_a_new_host_and_disk() {
    let mut site = Site::in_virtual_time();
    let all = site.three().await;
    lead(&all[0]).await;
    stop([&all[2]]).await;
    site.wipe(2);
    site.addresses[2] = ports::free();

    let _replacement = site.add(&all[0], 2, &[0, 1]).await;

    stop([&all[1]]).await;
    all[0].proclaim("needs the replacement").await.expect("a quorum answers");
}
