//! `status` and `why` after one of a member's groups has ended.

use std::future::pending;

use hustings::elector::Elector;
use hustings::observer::journal::Journal;

use super::commands::run;
use crate::support::site::{Site, lead};
use crate::support::waiting::{patiently, until};

const GROUPS: [&str; 2] = ["billing", "search"];

/// Starts three members, of which the first works for `billing`. Returns each one's two electors.
async fn start(site: &Site, journal: &Journal) -> (Vec<Elector>, Vec<Elector>) {
    let all = site.three_changed(&GROUPS, |_, builder| builder.observer(journal.clone())).await;
    lead(&all[0][0]).await;
    all.into_iter().map(|groups| (groups[0].clone(), groups[1].clone())).unzip()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_that_a_panic_has_ended_fails_the_status_and_no_probe() {
    let site = Site::new();
    let file = tempfile::NamedTempFile::new().expect("a file");
    let journal = Journal::create(file.path()).expect("a journal");
    let (billing, search) = start(&site, &journal).await;

    // The last member has no quorum to lead with, so the test stops it.
    let mut tasks = tokio::task::JoinSet::new();
    for elector in &search[..2] {
        let elector = elector.clone();
        let work = |_| async { panic!("the tenant's data is bad") };
        tasks.spawn(async move { elector.while_leader_until(pending::<()>(), work).await });
    }
    while let Some(ended) = patiently(tasks.join_next()).await {
        assert!(ended.expect_err("it panics").is_panic());
    }
    search[2].shutdown().await;
    assert!(!search[0].status().await.ready);
    drop(search);

    let (code, out, _) = run(&["status", &site.addresses[0]]);
    assert_eq!(code, 1, "{out}");
    assert!(
        out.contains("site/billing: n0 leads") && out.contains("site/search: no leader"),
        "{out}"
    );
    assert!(out.contains("on n0 and n1\n  not ready: "), "{out}");
    assert_eq!(out.matches("it panicked: the tenant's data is bad").count(), 1, "{out}");
    assert!(billing.iter().all(|elector| elector.readiness().is_ready()));

    journal.flush().expect("it is written");
    let path = file.path().to_str().expect("UTF-8");
    let (_, out, _) = run(&["why", path, "--group", "search"]);
    assert!(out.contains("every member has stopped, n0 and n1 after a failure"), "{out}");
    assert!(!out.contains("cleanly") && out.contains("data is bad"), "{out}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_that_drops_the_last_handle_leaves_its_group_listed() {
    let site = Site::new();
    let all = site.member(0, &[]).start_groups(GROUPS).await.expect("it starts");
    let [billing, search] = <[Elector; 2]>::try_from(all).expect("two groups");
    lead(&billing).await;

    let task = async move { search.while_leader(|_| async { panic!("on purpose") }).await };
    assert!(patiently(tokio::spawn(task)).await.expect_err("it panics").is_panic());
    until("the member is ready again", || billing.readiness().is_ready()).await;

    let (code, out, _) = run(&["status", &site.addresses[0]]);
    assert!(code == 1 && out.contains("it panicked"), "{out}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_that_the_application_has_shut_down_raises_nothing() {
    let site = Site::new();
    let file = tempfile::NamedTempFile::new().expect("a file");
    let (_billing, search) = start(&site, &Journal::create(file.path()).expect("a journal")).await;

    for elector in &search {
        elector.shutdown().await;
    }

    let out = until("a healthy status", || {
        let (code, out, _) = run(&["status", &site.addresses[0]]);
        (code == 0).then_some(out)
    });
    assert!(!out.await.contains("search"));
}
