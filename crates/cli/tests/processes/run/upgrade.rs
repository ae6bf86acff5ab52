//! A cluster of the released `hustings run` is upgraded one member at a time, and rolled back.

use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Signal;

use super::cluster::{HUSTINGS, RunCluster, with_script};
use crate::support::waiting::wait_for;

/// `a` works, `b` is drained and `w` is a witness. The leader and the others are upgraded first in turn.
#[test]
#[ignore = "needs HUSTINGS_RELEASED, a build of the released version: see .ci/compatibility"]
fn drains_and_witnesses_are_kept() {
    let released = std::env::var_os("HUSTINGS_RELEASED").expect("run this by .ci/compatibility");
    let released = PathBuf::from(released).join("hustings");
    for order in [["a", "b", "w"], ["w", "b", "a"]] {
        let mut cluster = RunCluster::of(&["a", "b", "w"]);
        order.into_iter().for_each(|node| start(&mut cluster, &released, node));
        cluster.move_to("a");
        assert!(cluster.admin("drain", "b", &[]).status().unwrap().success());
        roll_out(&mut cluster, Path::new(HUSTINGS), order);

        let before = reports(&cluster);
        assert!(cluster.admin("resign", "a", &[]).status().unwrap().success());
        wait_for("a report of this release", || reports(&cluster) > before);
        let mut check = Command::new(&released);
        let checked = check.arg("check").arg(cluster.path("a.journal")).output().unwrap();
        let said = String::from_utf8_lossy(&[checked.stdout, checked.stderr].concat()).into_owned();
        assert!(!said.contains("newer hustings") && !said.contains("violated"), "{said}");

        roll_out(&mut cluster, &released, order);
    }
}

/// Counts the reports in the journal of `a`, which both releases write.
fn reports(cluster: &RunCluster) -> usize {
    cluster.read("a.journal").matches("in_term").count()
}

fn start(cluster: &mut RunCluster, program: &Path, node: &str) {
    let mut member = cluster.member(Command::new(program), node);
    member
        .args(["--journal", &format!("{node}.journal")])
        .args((node == "w").then_some("--witness"));
    cluster.spawn(node, with_script(&mut member, "work"));
}

/// Restarts each member with `program`. Only `a` may work, and it must after each restart.
fn roll_out(cluster: &mut RunCluster, program: &Path, order: [&str; 3]) {
    for node in order {
        cluster.signal(node, Signal::TERM);
        assert_eq!(cluster.exit_code(node), Some(0));
        start(cluster, program, node);
        wait_for("a to work again", || {
            cluster.status_code("a") == Some(0) && cluster.get("a", "/leader").0 == 200
        });
        for (standby, reason) in [("b", "is drained"), ("w", "is a witness")] {
            let refused =
                cluster.admin("transfer", "a", &["--to-member", standby]).output().unwrap();
            assert!(String::from_utf8_lossy(&refused.stderr).contains(reason), "{refused:?}");
        }
    }
    assert!(cluster.notes("start").iter().all(|note| note.node == "a"));
}
