//! A command that outlives its killed member never runs beside the next member's command.
//!
//! The *guard* is the command's parent process, which ends the command unless the member renews the
//! lease. Each command writes a `start` note, and reading the notes fails the test if two commands
//! have overlapped (see `cluster.rs`). So a test may end by just waiting for the next start.

use std::fs;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::cluster::{RunCluster, is_running, signal, with_script, with_signals};
use crate::support::waiting::wait_for;

/// Ignores SIGTERM, so it runs until its lease ends.
const STUBBORN: &str = "trap '' TERM; work";
const NODES: [&str; 3] = ["a", "b", "c"];

fn kill(cluster: &mut RunCluster, node: &str) {
    cluster.signal(node, Signal::KILL);
    cluster.exit_code(node);
}

/// A member finds the old command by a lock in `TMPDIR`, or by one in its data directory. The guard
/// is suspended, so the old command runs until the test resumes it.
#[test]
fn a_single_member_waits_for_the_old_command_by_either_lock() {
    for (data, same_tmpdir) in [(&[][..], true), (&["--volatile=false", "--data", "a"], false)] {
        let mut cluster = RunCluster::of(&[]);
        let start = |cluster: &mut RunCluster, tmpdir: &str| {
            fs::create_dir_all(cluster.path(tmpdir)).expect("a directory");
            let mut member = cluster.member(with_signals("--default-signal"), "a");
            member.args(data).env("TMPDIR", cluster.path(tmpdir));
            cluster.spawn("a", with_script(&mut member, STUBBORN));
        };

        start(&mut cluster, "tmp");
        let first = cluster.note("start", 0);
        signal(first.guard, Signal::STOP);
        kill(&mut cluster, "a");

        start(&mut cluster, if same_tmpdir { "tmp" } else { "private" });
        cluster.wait_for_log("a", "waiting for the command of this member's previous process");
        cluster.signal("a", Signal::TERM);
        assert_eq!(cluster.exit_code("a"), Some(0));
        assert!(is_running(first.pid) && cluster.notes("start").len() == 1);

        start(&mut cluster, "tmp");
        signal(first.guard, Signal::CONT);
        cluster.note("start", 1);
    }
}

#[test]
fn the_files_of_a_member_that_was_killed_with_its_guard_are_removed_at_the_next_start() {
    let mut cluster = RunCluster::of(&[]);
    let script = "note start $HUSTINGS_ALIVE_FILE; exec sleep 600";
    cluster.start("a", &["--data", "a"], script);
    let first = cluster.note("start", 0);
    signal(first.guard, Signal::STOP);
    kill(&mut cluster, "a");
    signal(first.guard, Signal::KILL);
    wait_for("the command's end", || !is_running(first.pid));

    let file = std::path::Path::new(&first.text["start ".len()..]);
    assert!(file.exists());
    cluster.start("a", &["--data", "a"], script);
    cluster.note("start", 1);
    assert!(!file.parent().expect("a directory").exists());
}

#[test]
fn a_new_cluster_waits_for_the_command_of_the_one_that_was_wiped() {
    let mut cluster = RunCluster::three(&["--tolerate-pauses", "4s"], STUBBORN);
    cluster.settle();

    for node in NODES {
        kill(&mut cluster, node);
        fs::remove_dir_all(cluster.path(node)).expect("a data directory");
    }
    NODES.into_iter().for_each(|node| cluster.start(node, &["--tolerate-pauses", "1s"], STUBBORN));
    cluster.note("start", 1);
}

/// The old command may run on a host that is no longer a member.
#[test]
fn a_cluster_with_a_fence_floor_waits_for_a_whole_lease() {
    let began = Instant::now();
    let cluster = RunCluster::three(&["--fence-floor", "100", "--tolerate-pauses", "4s"], "work");
    assert!(cluster.note("start", 0).fence > 100);
    assert!(began.elapsed() >= Duration::from_secs(4));
}

#[test]
fn a_rolling_restart_can_change_the_tolerance() {
    let mut cluster = RunCluster::three(&[], "work");
    cluster.move_to("a");
    cluster.signal("c", Signal::TERM);
    cluster.exit_code("c");
    cluster.start("c", &["--tolerate-pauses", "1s"], "work");

    wait_for("a status that names the timing and passes", || {
        let status = cluster.admin("status", "a", &[]).output().expect("it runs");
        status.status.success()
            && String::from_utf8_lossy(&status.stdout).contains("configured with different timing")
    });
}

mod long {
    use super::*;

    #[test]
    #[ignore = "takes minutes"]
    fn single_members_are_killed_and_restarted_300_times() {
        for flags in [&["--data", "a"][..], &["--data", "a", "--heartbeat", "10ms"], &[]] {
            let mut cluster = RunCluster::single(flags, STUBBORN);
            for run in 0..100 {
                cluster.note("start", run);
                kill(&mut cluster, "a");
                cluster.start("a", flags, STUBBORN);
            }
            cluster.note("start", 100);
        }
    }

    /// The leader and a follower are killed. The third member has missed that leader's timing.
    #[test]
    #[ignore = "takes minutes"]
    fn leaders_are_killed_and_restarted_200_times_with_changing_tolerances() {
        let flags = |turn: usize| ["--tolerate-pauses", ["200ms", "1500ms", "200ms"][turn % 3]];
        let mut cluster = RunCluster::three(&flags(0), STUBBORN);
        let mut down = *NODES.iter().find(|it| **it != cluster.settle().node).expect("a follower");
        kill(&mut cluster, down);

        for turn in 0..200 {
            let newest = || cluster.notes("start").pop().filter(|note| is_running(note.guard));
            let leader = wait_for("a command", newest).node;
            let follower =
                *NODES.iter().find(|it| ![&*leader, down].contains(it)).expect("a third");
            kill(&mut cluster, follower);
            kill(&mut cluster, &leader);

            let runs = cluster.notes("start").len();
            cluster.start(&leader, &flags(turn), STUBBORN);
            cluster.start(down, &flags(turn / 3), STUBBORN);
            cluster.note("start", runs);
            down = follower;
        }
    }
}
