//! The command ends before its successor starts, whichever process is stopped or killed.
//!
//! The *supervisor* is the main process of `hustings run`. The *guard* is the command's parent
//! process, which ends the command unless the supervisor renews the lease.
//!
//! The scripts use shell functions from `cluster.rs`: `note` records a line that the test can wait
//! for, `work` notes `start` and runs until it is stopped, and `await` waits for a file. Reading
//! the notes fails the test if two commands have overlapped.

use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::cluster::{RunCluster, exists, is_running, signal};
use crate::support::waiting::wait_for;

/// Survives SIGTERM, and has a descendant outside its process group.
const STUBBORN: &str = "trap 'note term' TERM; setsid sleep 600 & work";

#[test]
fn the_command_of_a_killed_supervisor_gets_sigterm_and_then_sigkill() {
    let cluster = RunCluster::three(&[], STUBBORN);
    let first = cluster.settle();

    cluster.signal(&first.node, Signal::KILL);
    assert_eq!(cluster.note("term", 0).pid, first.pid);
    assert!(cluster.note("start", 1).fence > first.fence);
    wait_for("the guard ends", || !is_running(first.guard));
}

#[test]
fn a_killed_single_member_leaves_no_process() {
    let cluster = RunCluster::single(&["--drain-limit", "10m"], STUBBORN);
    let first = cluster.note("start", 0);
    cluster.signal("a", Signal::KILL);
    wait_for("command and guard end", || !exists(first.pid) && !is_running(first.guard));
}

#[test]
fn a_stopped_supervisor_loses_its_command_even_if_that_is_stopped_too() {
    let cluster = RunCluster::three(&[], STUBBORN);
    let first = cluster.settle();

    signal(first.pid, Signal::STOP);
    cluster.signal(&first.node, Signal::STOP);
    assert_ne!(cluster.note("start", 1).node, first.node);
    assert!(!exists(first.pid));
    cluster.signal(&first.node, Signal::CONT);
    cluster.wait_for_log(&first.node, "the lease was not renewed");
    assert_eq!(cluster.notes("start").len(), 2);
}

#[test]
fn a_leader_without_a_quorum_ends_its_command() {
    let cluster = RunCluster::three(&[], STUBBORN);
    let first = cluster.settle();

    for other in ["a", "b", "c"].into_iter().filter(|node| *node != first.node) {
        cluster.signal(other, Signal::STOP);
    }
    wait_for("the command ends", || !exists(first.pid));
    assert!(is_running(cluster.pid(&first.node)));
}

#[test]
fn a_pause_within_the_tolerance_keeps_the_command_running() {
    let cluster = RunCluster::three(&["--tolerate-pauses", "4s"], STUBBORN);
    let first = cluster.settle();

    // Together the pauses are longer than the lease.
    for pid in [cluster.pid(&first.node), first.guard] {
        signal(pid, Signal::STOP);
        sleep(Duration::from_millis(2500));
        signal(pid, Signal::CONT);
        sleep(Duration::from_millis(700));
    }

    assert!(is_running(first.pid));
    assert_eq!(cluster.notes(""), [first]);
}

#[test]
fn a_killed_guard_is_replaced_and_its_command_killed() {
    let cluster = RunCluster::single(&[], STUBBORN);
    let first = cluster.note("start", 0);

    signal(first.guard, Signal::KILL);
    let second = cluster.note("start", 1);
    assert!(second.guard != first.guard && second.fence > first.fence);
    assert!(!exists(first.pid) && !exists(first.guard));
}

#[test]
fn a_stopped_guard_is_replaced_and_its_command_killed() {
    let cluster = RunCluster::three(&[], STUBBORN);
    let first = cluster.settle();
    signal(first.guard, Signal::STOP);
    cluster.note("start", 1);
    assert!(!exists(first.pid) && !exists(first.guard));
    cluster.wait_for_log(&first.node, "its guard stalled");
}

#[test]
fn a_guard_that_was_paused_starts_nothing_under_a_lapsed_lease() {
    let cluster = RunCluster::three(&["--restart", "always"], "note start; await go");
    let first = cluster.settle();

    // After these short runs the member waits seconds, which is long enough to stop the guard.
    cluster.touch("go");
    cluster.note("start", 7);
    let state = || cluster.get(&first.node, "/leader").1["work"].take();
    wait_for("the backoff", || state() == "finished");
    signal(first.guard, Signal::STOP);
    std::fs::remove_file(cluster.path("go")).expect("it exists");
    let before = cluster.notes("start").len();

    wait_for("the order to start", || state() == "running");
    cluster.signal(&first.node, Signal::STOP);
    assert_ne!(cluster.note("start", before).node, first.node);

    signal(first.guard, Signal::CONT);
    cluster.signal(&first.node, Signal::CONT);
    cluster.wait_for_log(&first.node, "the lease was not renewed");
    assert_eq!(cluster.notes("start").len(), before + 1);
}

#[test]
fn the_command_dies_with_supervisor_and_guard() {
    let cluster = RunCluster::single(&[], "trap '' TERM HUP; note start; exec sleep 600");
    let first = cluster.note("start", 0);

    for sent in [Signal::STOP, Signal::KILL] {
        signal(first.guard, sent);
        cluster.signal("a", sent);
    }
    wait_for("the command ends", || !is_running(first.pid));
}

#[test]
fn stop_signals_are_forwarded_and_end_the_member_with_0() {
    for (sent, name) in [(Signal::TERM, "TERM"), (Signal::INT, "INT"), (Signal::QUIT, "QUIT")] {
        let script = format!("trap 'note got; exit 1' {name}; note start; await never");
        let mut cluster = RunCluster::single(&[], &script);
        let first = cluster.note("start", 0);
        cluster.signal("a", sent);
        assert_eq!(cluster.exit_code("a"), Some(0));
        assert_eq!(cluster.notes("got").len(), 1, "{name}");
        assert!(!exists(first.pid) && !exists(first.guard));
    }
}

#[test]
fn other_signals_reach_the_command_and_end_nothing() {
    let script = r#"for s in HUP USR1 USR2 WINCH; do trap "note $s" $s; done; work"#;
    let cluster = RunCluster::single(&[], script);
    let first = cluster.note("start", 0);

    let all = [Signal::HUP, Signal::USR1, Signal::USR2, Signal::WINCH];
    for (sent, name) in all.into_iter().zip(["HUP", "USR1", "USR2", "WINCH"]) {
        signal(first.guard, sent);
        cluster.signal("a", sent);
        assert_eq!(cluster.note(name, 0).pid, first.pid);
    }
}

#[test]
fn the_whole_group_may_drain_for_longer_than_a_lease() {
    // The wrapper dies of SIGTERM at once.
    let script = "(trap 'sleep 3.5; note drained; exit' TERM; work) & wait";
    let mut cluster = RunCluster::three(&["--drain-limit", "50s"], script);
    let first = cluster.settle();

    cluster.signal(&first.node, Signal::TERM);
    assert_ne!(cluster.note("start", 1).node, first.node);
    assert_eq!(cluster.notes("drained").len(), 1);
    assert_eq!(cluster.exit_code(&first.node), Some(0));
}

#[test]
fn admin_commands_and_shutdown_kill_at_the_drain_limit_and_hand_over() {
    let mut cluster = RunCluster::three(&["--drain-limit", "1s"], STUBBORN);
    cluster.settle();
    for (index, order) in ["transfer", "resign", "drain", "shutdown"].into_iter().enumerate() {
        let (leader, began) = (cluster.note("start", index), Instant::now());
        if order == "shutdown" {
            cluster.signal(&leader.node, Signal::TERM);
            assert_eq!(cluster.exit_code(&leader.node), Some(0));
        } else {
            let output = cluster.admin(order, &leader.node, &[]).output().expect("it runs");
            assert!(output.status.success(), "{output:?}");
            let work = || cluster.get(&leader.node, "/status").1["work"].clone();
            wait_for("the kill in the status", || work()["killed_ago_ms"].is_u64());
        }

        cluster.note("start", index + 1);
        assert!(began.elapsed() >= Duration::from_secs(1));
        assert_eq!(cluster.note("term", index).pid, leader.pid);
        cluster.wait_for_log(&leader.node, "the command was killed");
    }
}
