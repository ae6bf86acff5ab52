//! The log, the conditions, `why` and `stats` give the same advice about timing.

use std::path::Path;
use std::time::Duration;

use hustings::testing::TestCluster;
use hustings_trace::Reader;
use hustings_trace::internal::explain::{Histories, History, Wanted, review, stats};
use tokio::time::sleep;

use super::jobs::{self, MS, SECOND};
use crate::support::{log, process};

#[derive(Debug, Clone, Copy)]
enum Paused {
    Leader,
    Followers,
    All,
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn the_log_why_and_stats_advise_the_same_tolerance_and_it_suffices() {
    if process::passed_in_child() {
        return;
    }
    log::start();

    // The configured tolerance, the length of the pause, and the least advice in seconds.
    let cases = [(None, 400 * MS, 2), (None, 3200 * MS, 4), (Some(2 * SECOND), 5400 * MS, 6)];
    for (tolerance, pause, at_least) in cases {
        for who in [Paused::Leader, Paused::Followers, Paused::All] {
            let (logged, history) = pause_members(tolerance, who, pause).await;
            let why = review(&history, Wanted::Newest).expect("an incident").advice();
            let stats = stats(&history).advice().join("\n");
            let all = format!("{who:?} for {pause:?}\nlog: {logged}\nwhy: {why}\nstats: {stats}");

            let seconds = advised_seconds(&why).expect(&all);
            assert!((at_least..at_least * 2).contains(&seconds), "{all}");
            // A leader measures only its own stall.
            let has_stalled = !matches!(who, Paused::Followers);
            assert_eq!(advised_seconds(&logged), has_stalled.then_some(seconds), "{all}");
            assert_eq!(advised_seconds(&stats), Some(seconds), "{all}");
            assert!(!all.contains("`heartbeat`") && !all.contains("long enough"), "{all}");

            let (logged, history) = pause_members(Some(seconds * SECOND), who, pause).await;
            assert_eq!(history.eras().len(), 1, "{logged}");
        }
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn late_replies_call_for_a_longer_heartbeat_only_without_a_stall() {
    let journals = tempfile::tempdir().expect("a directory");
    let cluster = start(None, journals.path()).await;
    let member = cluster.leader().await;
    let too_far = || {
        let conditions = cluster.elector(&member).conditions();
        conditions.into_iter().find(|it| it.kind.code() == "too_far").expect("too_far").detail
    };

    cluster.network().shape_all(|link| link.delay = 100 * MS..101 * MS);
    sleep(10 * SECOND).await;
    assert!(too_far().contains("`heartbeat`"), "{}", too_far());

    cluster.pause(&member, SECOND);
    sleep(3 * SECOND).await;
    assert_eq!(advised_seconds(&too_far()), Some(2));
    assert!(!too_far().contains("`heartbeat`"), "{}", too_far());

    sleep(65 * SECOND).await;
    assert!(too_far().contains("`heartbeat`"), "{}", too_far());
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn too_far_lasts_while_the_network_is_slow_and_ends_once_a_leader_lasts() {
    let journals = tempfile::tempdir().expect("a directory");
    let cluster = start(None, journals.path()).await;
    let reporting_members = || {
        let conditions =
            cluster.members().into_iter().flat_map(|it| cluster.elector(&it).conditions());
        conditions.filter(|condition| condition.kind.code() == "too_far").count()
    };

    cluster.network().shape_all(|link| link.delay = 100 * MS..101 * MS);
    sleep(10 * SECOND).await;
    for _ in 0..50 {
        assert_eq!(reporting_members(), 3);
        sleep(70 * MS).await;
    }

    cluster.network().shape_all(|link| link.delay = MS..2 * MS);
    sleep(4 * SECOND).await;
    assert_eq!(reporting_members(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_long_partition_is_no_reason_for_a_long_tolerance() {
    let journals = tempfile::tempdir().expect("a directory");
    let cluster = start(None, journals.path()).await;
    let leader = cluster.leader().await;

    cluster.partition([&leader]);
    sleep(10 * SECOND).await;
    cluster.pause(&leader, SECOND);
    sleep(10 * SECOND).await;
    cluster.heal();
    sleep(2 * SECOND).await;

    let advice = stats(&stop(cluster, journals.path()).await).advice().join("\n");
    assert_eq!(advised_seconds(&advice), None, "{advice}");
}

#[tokio::test(start_paused = true)]
async fn stats_advises_a_tolerance_only_beyond_the_longest_round_trip() {
    for (one_way, advised) in [(250 * MS, None), (350 * MS, Some(4))] {
        let journals = tempfile::tempdir().expect("a directory");
        let cluster = start(Some(2 * SECOND), journals.path()).await;
        cluster.leader().await;

        cluster.network().shape_all(|link| link.delay = one_way..one_way + MS);
        sleep(70 * SECOND).await;

        let advice = stats(&stop(cluster, journals.path()).await).advice().join("\n");
        assert_eq!(advised_seconds(&advice), advised, "{advice}");
        assert_eq!(advice.contains("is long enough"), advised.is_none(), "{advice}");
    }
}

/// Returns the log and the journals of a cluster in which these members were paused once.
async fn pause_members(
    tolerance: Option<Duration>,
    who: Paused,
    pause: Duration,
) -> (String, History) {
    let journals = tempfile::tempdir().expect("a directory");
    let cluster = start(tolerance, journals.path()).await;
    let leader = cluster.leader().await;
    // By then a member without a tolerance has shortened its heartbeat interval.
    sleep(10_500 * MS).await;
    let logged_before = log::all().len();

    for member in cluster.members() {
        let is_paused = match who {
            Paused::Leader => member == leader,
            Paused::Followers => member != leader,
            Paused::All => true,
        };
        if is_paused {
            cluster.pause(member, pause);
        }
    }
    sleep(pause + SECOND + tolerance.unwrap_or_default()).await;

    let history = stop(cluster, journals.path()).await;
    (log::all().split_off(logged_before), history)
}

async fn start(tolerance: Option<Duration>, journals: &Path) -> TestCluster {
    let journals = journals.to_owned();
    let cluster = TestCluster::builder(3).configure(move |node, builder| {
        let builder = builder.journal(journals.join(node.as_str()));
        match tolerance {
            Some(tolerance) => builder.tolerate_pauses(tolerance),
            None => builder.fastest_heartbeat(10 * MS),
        }
    });
    jobs::start(cluster, SECOND).await.0
}

/// Stops the leader last, so that no handover follows, and reads the journals.
async fn stop(cluster: TestCluster, journals: &Path) -> History {
    let leader = cluster.leader().await;
    let mut members = cluster.members();
    members.sort_by_key(|member| *member == leader);

    let mut histories = Histories::lean();
    for member in members {
        cluster.stop(&member).await.expect("it stops");
        let lines = std::fs::read(journals.join(member.as_str())).expect("a journal");
        Reader::new().read("journal", &lines[..], &mut |line| histories.add(line.expect("a line")));
    }
    histories.finish().remove(0)
}

fn advised_seconds(text: &str) -> Option<u32> {
    let (_, rest) = text.split_once("set `tolerate_pauses` to ")?;
    rest.split_once("s on all members")?.0.parse().ok()
}
