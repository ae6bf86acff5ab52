//! A member that has no others starts a cluster only if that is meant, and keeps its state.

use std::process::Command;

use rustix::process::Signal;

use super::cluster::{HUSTINGS, RunCluster, with_script};

const REFUSAL: &str = "set expect_members to 1";

/// Starts member `a` on TCP, with a list that names only itself.
fn start_alone(cluster: &mut RunCluster, flags: &[&str]) {
    let peer = format!("a={}", cluster.address("a"));
    let mut member = Command::new(HUSTINGS);
    member.current_dir(cluster.path("")).args(["run", "--id", "a", "--peer", &peer]).args(flags);
    cluster.spawn("a", with_script(&mut member, "work"));
}

#[test]
fn a_list_of_one_starts_no_cluster() {
    for storage in [&["--data", "a"][..], &["--volatile"]] {
        let mut cluster = RunCluster::of(&["a"]);
        // The first refusal leaves nothing that the second start could take for a cluster.
        for _ in 0..2 {
            start_alone(&mut cluster, storage);
            assert_eq!(cluster.exit_code("a"), Some(2));
            assert!(cluster.log("a").contains(REFUSAL), "{}", cluster.log("a"));
        }
        assert!(cluster.notes("start").is_empty());
    }
}

#[test]
fn a_stated_size_starts_the_cluster_and_a_stored_one_needs_none() {
    let mut cluster = RunCluster::of(&["a"]);
    start_alone(&mut cluster, &["--data", "a", "--expect-members", "1"]);
    assert_eq!(cluster.note("start", 0).fence, 1);
    cluster.signal("a", Signal::TERM);
    assert_eq!(cluster.exit_code("a"), Some(0));

    start_alone(&mut cluster, &["--data", "a"]);
    assert_eq!(cluster.note("start", 1).fence, 2);
}

#[test]
fn single_needs_data_or_volatile() {
    let output = Command::new(HUSTINGS).args(["run", "--single", "--", "true"]).output().unwrap();

    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2));
    assert!(error.contains("--data") && error.contains("--volatile"), "{error}");
}
