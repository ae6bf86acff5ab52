//! `hustings drain` and `undrain` against members with real sockets and data directories.

use std::time::Duration;

use hustings::Elector;

use super::commands::run;
use crate::support::electors::shipped;
use crate::support::site::{Site, ready, start_one, stop};
use crate::support::waiting::until;

fn work(elector: &Elector) {
    let elector = elector.clone();
    let work = async |lead: hustings::Leadership| {
        lead.lost().await;
        Ok(())
    };
    tokio::spawn(async move { elector.while_leader(work).await });
}

async fn wait_until_working(elector: &Elector) {
    until("its work runs", || elector.leadership().is_some()).await;
}

fn assert_succeeds(arguments: &[&str]) -> String {
    let (status, out, err) = run(arguments);
    assert_eq!(status, 0, "{arguments:?}: {out}{err}");
    out
}

fn assert_refused(arguments: &[&str], reason: &str) {
    let (status, out, err) = run(arguments);
    assert!(status == 1 && err.contains(reason), "{arguments:?}: {status}: {out}{err}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/faults runs it"]
async fn two_replicas_and_a_witness_are_drained_restarted_and_undrained() {
    let site = Site::new();
    let member = |at| site.member(at, &[0, 1, 2]);
    let [n0, n1, n2] = [0, 1, 2].map(|at| site.addresses[at].as_str());
    let mut all = vec![start_one(member(0)).await, start_one(member(1)).await];
    all.push(start_one(member(2).witness()).await);
    ready(&all).await;
    [0, 2].into_iter().for_each(|at| work(&all[at]));
    wait_until_working(&all[0]).await;

    let term = all[0].view().term;
    assert_refused(&["drain", n0], "n1 is idle");
    assert_refused(&["transfer", n0, "--to-member", "n1"], "start the application");

    all[1].set_fit(false, "warming up").expect("it runs");
    work(&all[1]);
    assert_refused(&["transfer", n0], "no member can take over: n1 is unfit");
    assert_eq!(all[0].view().term, term, "a refusal leaves the work alone");
    all[1].set_fit(true, "").expect("it runs");

    for _ in 0..2 {
        assert_eq!(assert_succeeds(&["drain", n2, "n0"]), "n0 is drained; n1 leads\n");
        assert!(all[0].leadership().is_none());
    }

    assert_refused(&["transfer", n1, "--to-member", "n0"], "n0 is drained");
    assert_refused(&["transfer", n1, "--to-member", "n2"], "n2 is a witness");
    assert_refused(&["transfer", n1], "no member can take over");
    assert_refused(&["campaign", n0], "n0 is drained");
    assert_refused(&["campaign", n2], "n2 is a witness");
    assert_refused(&["drain", n1], "--force");
    assert_refused(&["drain", n1, "n7"], "n7 is not a member");

    stop([&all[0]]).await;
    assert_refused(&["undrain", n1, "n0"], "use an address that reaches n0 directly");
    assert!(
        assert_succeeds(&["disk", "show", &site.disk(0).to_string_lossy()]).contains("node n0")
    );

    all[0] = start_one(member(0)).await;
    assert!(all[0].is_drained());
    work(&all[0]);
    let table = until("nothing is wrong", || {
        let (status, out, _) = run(&["status", n1]);
        (status == 0).then_some(out)
    });
    let table = table.await;
    assert!(table.contains("[drained]") && table.contains("[witness]"), "{table}");

    assert!(
        assert_succeeds(&["drain", n1, "--force"]).contains("no other member that can run work")
    );
    until("status says why no work runs", || {
        let (status, out, _) = run(&["status", n1]);
        status == 1 && out.contains("no other member can take over")
    })
    .await;

    for _ in 0..2 {
        assert_eq!(assert_succeeds(&["undrain", n0]), "n0 may run work again\n");
    }
    wait_until_working(&all[0]).await;
    assert!(!site.disk(0).join("drained").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drain_covers_all_groups_and_equal_priorities_do_not_fail_back() {
    let site = Site::new();
    let groups = ["main", "job"];

    // After a first start, the members spread the groups by themselves. So use a second start.
    let first = site.three_with(&groups).await;
    stop(first.iter().flatten()).await;
    let all = site.three_changed(&groups, |_, it| it.failback_after(Duration::ZERO)).await;

    all[0].iter().for_each(work);
    for group in &all[0] {
        wait_until_working(group).await;
    }
    // Spreading the groups has given n1 the higher priority in `main`.
    all[1].iter().for_each(work);

    let term = all[0][0].view().term;
    tokio::time::sleep(shipped().election_timeout_max * 2).await;
    assert_eq!(all[0][0].view().term, term);

    assert_eq!(
        assert_succeeds(&["drain", &site.addresses[0]]),
        "n0 is drained; n1 leads in main, job\n"
    );
    assert!(all[0].iter().all(|group| group.is_drained() && group.leadership().is_none()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drain_that_cannot_be_stored_is_reported() {
    let site = Site::new();
    let volatile = start_one(site.member(0, &[]).volatile()).await;
    ready([&volatile]).await;
    assert!(
        assert_succeeds(&["drain", &site.addresses[0], "--force"])
            .contains("will not survive a restart")
    );

    std::fs::create_dir_all(site.disk(1).join("drained")).expect("a marker that cannot be removed");
    let member = start_one(site.member(1, &[])).await;
    assert_refused(&["undrain", &site.addresses[1]], "could not be stored");
    assert!(member.is_drained());
}
