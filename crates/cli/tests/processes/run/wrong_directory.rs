//! A release with a wrong data directory is rolled out and rolled back (V17 in `src/properties.md`).

use std::fs;
use std::process::Command;

use rustix::process::Signal;

use super::cluster::{HUSTINGS, RunCluster};
use crate::support::waiting::wait_for;

const MEMBERS: [&str; 3] = ["a", "b", "c"];

/// Restarts the member on its other directory, which is empty at first, and waits until it is ready.
fn restart_on_other_directory(cluster: &mut RunCluster, node: &str) {
    cluster.signal(node, Signal::TERM);
    assert_eq!(cluster.exit_code(node), Some(0));

    let [data, other, spare] =
        ["", ".other", ".spare"].map(|end| cluster.path(&format!("{node}{end}")));
    fs::create_dir_all(&other).unwrap();
    for (from, to) in [(&data, &spare), (&other, &data), (&spare, &other)] {
        fs::rename(from, to).unwrap();
    }

    cluster.start(node, &["--join"], "work");
    wait_for("its readiness", || cluster.status_code(node) == Some(0));
}

#[test]
fn after_the_rollback_of_a_wrong_directory_a_crash_moves_the_work() {
    let mut cluster = RunCluster::three(&[], "work");
    cluster.settle();
    for node in [MEMBERS, MEMBERS].concat() {
        restart_on_other_directory(&mut cluster, node);
    }

    let starts = cluster.notes("start");
    let last = starts.last().unwrap();
    cluster.signal(&last.node, Signal::KILL);
    assert_ne!(cluster.note("start", starts.len()).node, last.node);

    let fences: Vec<u64> = cluster.notes("start").iter().map(|note| note.fence).collect();
    assert!(fences.is_sorted_by(|earlier, later| earlier < later), "{fences:?}");

    let mut check = Command::new(HUSTINGS);
    check.arg("check").args(MEMBERS).args(MEMBERS.map(|node| format!("{node}.other")));
    let verdict = check.current_dir(cluster.path("")).output().unwrap();
    assert!(verdict.status.success(), "{verdict:?}");
}
