//! What the member and the readers say after a restart with a floor, and after `disk recover`.

use std::process::Command;

use rustix::process::Signal;

use super::cluster::{HUSTINGS, RunCluster};
use crate::support::waiting::wait_for;

fn ask(cluster: &RunCluster, words: &[&str]) -> String {
    let output = Command::new(HUSTINGS).args(words).current_dir(cluster.path("")).output().unwrap();
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn a_floor_above_the_stored_term_warns_and_one_that_was_applied_does_not() {
    let mut cluster = RunCluster::of(&[]);
    for (start, floor) in ["100", "100", "5000"].into_iter().enumerate() {
        cluster.start("a", &["--data", "data", "--fence-floor", floor], "work");
        cluster.note("start", start);
        cluster.signal("a", Signal::TERM);
        assert_eq!(cluster.exit_code("a"), Some(0));

        assert_eq!(cluster.log("a").contains("fence_floor has no effect"), floor == "5000");
    }
}

#[test]
fn after_a_recovery_the_readers_open_with_the_running_cluster_and_advise_nothing() {
    let mut cluster = RunCluster::three(&[], "work");
    let former_term = cluster.settle().fence.to_string();
    for node in ["b", "c", "a"] {
        cluster.signal(node, Signal::KILL);
        cluster.exit_code(node);
    }

    assert!(ask(&cluster, &["disk", "recover", "a"]).contains("with their pauses"));
    ask(&cluster, &["disk", "recover", "a", "--yes"]);
    cluster.start("a", &[], "work");

    // Until the new cluster has a leader, `why` reports both, and the former ends healthy.
    let why = wait_for("the new cluster's work", || {
        let why = ask(&cluster, &["why", "a", "b", "c"]);
        (why.contains("HEALTHY") && why.contains("and was replaced")).then_some(why)
    });

    assert!(why.lines().nth(1).is_some_and(|verdict| verdict.starts_with("HEALTHY")), "{why}");
    assert!(why.contains("Voters: 1") && !why.contains("back"), "{why}");
    assert!(why.contains("Do: nothing"), "{why}");
    for reader in ["terms", "stats", "state"] {
        let text = ask(&cluster, &[reader, "a", "b", "c"]);
        assert!(text.starts_with("jobs/main (founding ") && text.contains("replaced"), "{text}");
    }

    let former = ask(&cluster, &["why", "--term", &former_term, "a", "b", "c"]);
    assert!(former.contains("REPLACED") && !former.contains("Do: "), "{former}");
}
