//! Admin commands against running members.

use hustings::Elector;
use hustings::internal::recovery;

use super::commands::run;
use crate::support::site::{Site, lead, ready, start, start_one, stop, voters};
use crate::support::waiting::{patiently, until, until_told};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_at_any_one_of_several_leaders_names_them_all() {
    let site = Site::new();
    // Recovering every disk splits the cluster into three, each with a leader.
    stop(&site.three().await).await;
    let mut all = Vec::new();
    for at in 0..3 {
        recovery::recover(&site.disk(at), 0).expect("it is recovered");
        all.push(start_one(site.member(at, &[0, 1, 2])).await);
    }
    for elector in &all {
        lead(elector).await;
        until_told("it has found the others", async || {
            elector.status().await.other_clusters.len() == 2
        })
        .await;
    }

    let (status, out, _) = run(&["status", &site.addresses[1]]);
    assert_eq!(status, 1);
    assert!(out.starts_with("site/main: 3 leaders: n0 (term "), "{out}");
    assert!(!out.contains("follows"), "{out}");
}

/// Leads until the first handover, and is unfit from then on. A member that stayed willing would
/// soon get leadership back from an idle successor.
async fn lead_once(elector: &Elector) {
    let leadership = patiently(elector.campaign()).await.expect("it leads");
    let elector = elector.clone();
    tokio::spawn(async move {
        leadership.lost().await;
        elector.set_fit(false, "it has led once").expect("a short reason");
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn membership_commands_name_their_groups_and_work_through_an_added_member() {
    let (site, groups) = (Site::new(), ["main", "job"]);
    let all = site.three_with(&groups).await;
    lead(&all[1][0]).await;
    lead_once(&all[2][1]).await;
    let newcomer = start(site.member(3, &[0, 1, 2]).join_existing(), &groups).await;
    let add = ["add-member", &site.addresses[0], "n3", &site.addresses[3]];

    let (status, out, _) = run(&add);
    assert_eq!(status, 0);
    assert!(out.starts_with("changed: main (n3 votes); not changed: job"), "{out}");

    let (status, out, _) = run(&[&add[..], &["--all-groups"]].concat());
    assert_eq!((status, out.lines().last()), (0, Some("changed: job; not changed: main")), "{out}");
    ready(&newcomer).await;

    // The member to remove, n2, leads the group `job`.
    let remove = ["remove-member", &site.addresses[3], "n2", "--all-groups"];

    let (status, out, err) = run(&remove);
    assert_eq!((status, out.lines().last()), (0, Some("changed: main, job")), "{out}{err}");
    for group in &newcomer {
        until("it is gone", || voters(group) == ["n0", "n1", "n3"]).await;
    }

    let (status, _, err) = run(&remove);
    assert_eq!((status, err.trim()), (1, "error: not changed: main, job"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_hands_over_before_its_removal() {
    let site = Site::new();
    let all = site.three().await;
    lead_once(&all[2]).await;
    let remove = ["remove-member", &site.addresses[2], "n2"];

    let (status, _, err) = run(&[&remove[..], &["--alone"]].concat());
    assert!(status == 1 && err.contains("cannot remove itself"), "{err}");

    let (status, out, err) = run(&remove);
    assert_eq!((status, out.lines().last()), (0, Some("n2 is no longer a member")), "{out}{err}");
    assert!(out.starts_with("handed over, n"), "{out}");
    until("it is gone", || voters(&all[0]) == ["n0", "n1"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_a_successor_is_not_removed() {
    let site = Site::new();
    let only = start_one(site.member(0, &[0])).await;
    let fences = lead(&only).await;

    let (status, out, err) = run(&["remove-member", &site.addresses[0], "n0"]);
    assert!(status == 1 && out.is_empty() && err.contains("take over"), "{out}{err}");
    assert!(only.leadership().is_some() && fences.lock().expect("unpoisoned").len() == 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volatile_leader_refuses_its_removal_without_a_handover() {
    let site = Site::new();
    let all = site.three_changed(&["main"], |_, member| member.volatile()).await.concat();
    lead(&all[0]).await;
    let held = all[0].leadership().expect("it leads");

    let (status, out, err) = run(&["remove-member", &site.addresses[0], "n0"]);
    assert!(status == 1 && out.is_empty() && err.contains("volatile"), "{out}{err}");
    assert!(held.is_valid());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_says_for_each_member_why_its_elections_are_not_exported() {
    let site = Site::new();
    let member = |at| site.member(at, &[0, 1, 2]);
    let mut all = vec![start_one(member(0).without_telemetry()).await];
    all.extend([start_one(member(1)).await, start_one(member(2)).await]);
    ready(&all).await;

    let out = until("the members agree", || {
        let (status, out, _) = run(&["status", &site.addresses[0]]);
        (status == 0).then_some(out)
    })
    .await;
    assert!(out.contains("no traces from n0: telemetry is off: set OTEL_"), "{out}");
    assert!(out.contains("no traces from n1 and n2: no global tracer provider"), "{out}");
    super::advice::assert_no_rust(&out);
}
