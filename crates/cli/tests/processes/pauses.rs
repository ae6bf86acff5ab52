//! `--tolerate-pauses` on real processes that are suspended, killed and restarted.

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::member::{NodeCluster, wait_for};

const IDS: [&str; 3] = ["a", "b", "c"];

/// Starts three members with these options, and returns them with their exclusive leader's name.
fn cluster_with_leader(options: &[&str]) -> (NodeCluster, String) {
    let mut cluster = NodeCluster::plain(&IDS);
    cluster.start_all(options);
    let leader = wait_for("a leader", || cluster.leader(&[]));
    (cluster, leader)
}

fn line_with(cluster: &NodeCluster, id: &str, text: &str) -> String {
    wait_for(text, || cluster.lines_after(id, 0).into_iter().find(|line| line.contains(text)))
}

/// A run does not count if a busy machine has stretched a pause beyond the tolerance.
#[test]
fn pauses_within_the_tolerance_do_not_interrupt_the_work() {
    let lines = wait_for("pauses within the tolerance", lines_during_pauses);

    let troubles = ["leadership ended", "no longer leading", "campaign", "raft.condition"];
    for (id, lines) in IDS.into_iter().zip(lines) {
        let is_trouble = |line: &String| troubles.iter().any(|text| line.contains(text));
        assert!(!lines.iter().any(is_trouble), "{id}: {lines:#?}");
    }
}

/// Pauses the leader, one follower, both followers and then all. Returns each member's output since
/// the first pause, or `None` if a pause may have reached the tolerance.
fn lines_during_pauses() -> Option<Vec<Vec<String>>> {
    let (cluster, leader) = cluster_with_leader(&["--tolerate-pauses", "2000"]);
    let followers: Vec<&str> = IDS.into_iter().filter(|id| *id != leader).collect();
    for id in &followers {
        line_with(&cluster, id, &format!("leader {leader} of T"));
    }

    let before = IDS.map(|id| cluster.lines_after(id, 0).len());
    for paused in [&[leader.as_str()][..], &followers[..1], &followers, &IDS] {
        if cluster.pause(paused, Duration::from_millis(1500)) >= Duration::from_millis(2000) {
            return None;
        }
        // Until the lease from before the pause has run out.
        sleep(Duration::from_millis(1200));
    }
    Some(IDS.into_iter().zip(before).map(|(id, before)| cluster.lines_after(id, before)).collect())
}

/// The tolerance is only 6 s, because the cluster's first start can take that long.
#[test]
fn fenced_work_does_not_wait_for_the_tolerance_after_a_kill() {
    let mut cluster = NodeCluster::plain(&IDS);
    let options = ["--tolerate-pauses", "6000", "--start-when", "elected"];
    cluster.start_all(&options);
    let worker_other_than = |cluster: &NodeCluster, excluded: &str| {
        IDS.into_iter().find(|id| *id != excluded && cluster.has_printed(id, "leading as elected"))
    };
    let leader = wait_for("a leader", || worker_other_than(&cluster, ""));

    for id in IDS {
        wait_for("every member to be ready", || cluster.status(id).filter(|status| status.ready));
    }

    let killed = Instant::now();
    cluster.kill(leader);
    wait_for("a successor", || worker_other_than(&cluster, leader));
    assert!(killed.elapsed() < Duration::from_secs(5), "{:?}", killed.elapsed());
}

#[test]
fn a_lease_lost_to_a_stall_logs_a_sufficient_tolerance() {
    for pauses_leader in [true, false] {
        let (cluster, leader) = cluster_with_leader(&[]);
        let paused: Vec<&str> =
            IDS.into_iter().filter(|id| (*id == leader) == pauses_leader).collect();
        cluster.pause(&paused, Duration::from_secs(4));

        let line = line_with(&cluster, &leader, "the lease was lost");
        let cause =
            if pauses_leader { "this process stalled for" } else { "no quorum answered for" };
        assert!(line.contains("WARN") && line.contains(cause), "{line}");

        let advised = line.split("_pauses` to ").nth(1).and_then(|rest| rest.split('s').next());
        let advised = advised.map(|it| it.parse::<u64>().expect("a number"));
        // The leader cannot tell paused followers from stopped ones.
        assert_eq!(advised.is_some(), pauses_leader, "{line}");
        assert!(advised.is_none_or(|it| (4..20).contains(&it)), "{line}");
    }
}
