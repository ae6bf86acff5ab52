//! A voter is not spare while its restart quarantine outlasts the present lease (V15).

use std::fs;

use super::cluster::RunCluster;
use super::metrics::scrape;
use crate::support::waiting::wait_for;

/// Restarts `c`, and waits until it has answered the leader `a`.
fn restart(cluster: &mut RunCluster, flags: &[&str]) {
    cluster.start("c", flags, "work");
    cluster.wait_until_listening("c");
    wait_for("its leader", || {
        let status = cluster.get("c", "/status").1;
        status["leader"] == "a" && status["members"][2]["disk"] == "good"
    });
}

fn stop(cluster: &mut RunCluster) {
    cluster.terminate("c");
    cluster.wait_for_exit("c");
}

/// Returns the output of `status`, of `status --alone` and of `why`.
fn reports(cluster: &RunCluster) -> [String; 3] {
    [("status", &[][..]), ("status", &["--alone"]), ("why", &[])].map(|(command, flags)| {
        let output = cluster.admin(command, "a", flags).output().unwrap();
        String::from_utf8_lossy(&output.stdout).into_owned()
    })
}

#[test]
fn a_voter_whose_tolerance_was_lowered_is_not_spare() {
    let mut cluster = RunCluster::three(&[], "work");
    cluster.move_to("a");

    // A new disk stores the longest lease that its settings allow, and a restart waits that long.
    stop(&mut cluster);
    fs::remove_dir_all(cluster.path("c")).unwrap();
    restart(&mut cluster, &["--join", "--tolerate-pauses", "60s"]);
    stop(&mut cluster);
    restart(&mut cluster, &[]);

    wait_for("the leader's row", || {
        cluster.get("a", "/status").1["members"][2]["long_quarantine"] == true
    });
    assert_eq!(scrape(&cluster, "raft_members_can_vote"), Some(2.0));
    for report in reports(&cluster) {
        assert!(report.contains("spare 0") && report.contains("quarantine"), "{report}");
    }
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn a_voter_in_an_ordinary_quarantine_is_spare() {
    let mut cluster = RunCluster::three(&[], "work");
    cluster.move_to("a");

    stop(&mut cluster);
    restart(&mut cluster, &[]);

    wait_for("the metric", || scrape(&cluster, "raft_members_can_vote") == Some(3.0));
    for report in reports(&cluster) {
        assert!(report.contains("spare 1"), "{report}");
    }
}
