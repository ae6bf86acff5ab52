//! Tests which of several incidents `hustings why` explains.

use std::sync::atomic::AtomicUsize;

use super::undone::order;
use super::*;
use crate::trace::incidents::{findings, whole};

/// A job whose ordered run never ends at its first attempt.
fn nightly() -> Job {
    Job::scheduled("nightly", "30 2 * * *", |_, run: Run| async move {
        if run.attempt == 1 { std::future::pending().await } else { Ok(()) }
    })
}

/// Stops the leader cleanly, and starts it again.
async fn deploy(group: &Recorded) {
    let leader = group.cluster.leader().await;
    group.cluster.stop(&leader).await.expect("it stops");
    sleep(SECOND).await;
    group.cluster.restart(&leader).await.expect("it restarts");
    sleep(6 * SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn a_handover_displaces_an_older_crash_only_if_it_cut_off_a_run() {
    let group = Recorded::start(3, [nightly().attempts(2)]).await;
    group.cluster.network().shape_all(|link| link.delay = MS..2 * MS);
    let explained = || {
        let of_review =
            |json: serde_json::Value| (json["cause"]["cause"].clone(), json["from"].clone());
        group.reviews().map(|review| of_review(review.to_json()))
    };

    let leader = group.cluster.leader().await;
    group.cluster.kill(&leader).await;
    sleep(3 * SECOND).await;
    group.cluster.restart(&leader).await.expect("it restarts");
    sleep(65 * SECOND).await;

    deploy(&group).await;
    assert_eq!(explained().map(|(cause, _)| cause), ["crash", "crash"]);

    order(&group, JobOrder::run("nightly")).await;
    deploy(&group).await;
    let cutting = explained();
    assert!(
        cutting.iter().all(|(cause, from)| cause == "planned" && from.is_string()),
        "{cutting:?}"
    );

    // The successor may be the one that records the cut. Its own clean handover is no fault.
    deploy(&group).await;
    assert_eq!(explained(), cutting);
}

/// Without reports of progress, the failed runs may have done no work at all. Nothing proves that.
#[tokio::test(start_paused = true)]
async fn failed_runs_do_not_outweigh_a_later_outage_by_the_time_for_which_they_ran() {
    static STARTS: AtomicUsize = AtomicUsize::new(0);
    let work = |lead: Leadership| async move {
        if STARTS.fetch_add(1, Ordering::Relaxed) >= 3 {
            lead.lost().await;
            return Ok(());
        }
        sleep(12 * SECOND).await;
        Err("it broke".into())
    };
    let file = tempfile::NamedTempFile::new().expect("a file");
    let journal = Journal::create(file.path()).expect("a journal");
    let builder = TestCluster::builder(3).configure({
        let journal = journal.clone();
        move |_, builder| builder.tolerate_pauses(600 * MS).observer(journal.clone())
    });
    let cluster = builder.start(work).await.expect("it starts");
    sleep(70 * SECOND).await;

    let leader = cluster.leader().await;
    let follower = cluster.members().into_iter().find(|it| *it != leader).expect("a follower");
    for member in [&leader, &follower] {
        cluster.kill(member).await;
    }
    sleep(6 * SECOND).await;
    for member in [&leader, &follower] {
        cluster.restart(member).await.expect("it restarts");
    }
    sleep(5 * SECOND).await;

    journal.flush().expect("it is written");
    let review = why(&std::fs::read_to_string(file.path()).expect("it is read"));
    assert_eq!(review.to_json()["cause"]["cause"], "no_quorum", "{review}");
}

/// A job hung for 30 s beside others that ran. The restart that ended this cost them 4 ms.
#[test]
fn a_silent_job_outweighs_the_restart_that_ended_it() {
    let (_, review) = whole("restart_ends_silent_job.journal");
    assert_eq!(findings(&review)[0], "work_silent b", "{review}");
}
