//! Tests how `hustings run` reacts to a command that fails or hangs, on one member or on all.
//!
//! The scripts use shell functions from `cluster.rs`: `note` records a line that the test can wait
//! for, `work` notes `start` and runs until it is stopped, and `await` waits for a file.

use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::LONG_LEASE;
use super::cluster::{RunCluster, exists, signal};
use crate::support::waiting::wait_for;

fn nodes_in_start_order(cluster: &RunCluster) -> Vec<String> {
    cluster.notes("start").into_iter().map(|note| note.node).collect()
}

#[test]
fn one_failure_ends_all_descendants_hands_over_at_once_and_is_no_fault() {
    let cluster = RunCluster::three(&LONG_LEASE, "setsid sh -c 'sleep 600 & sleep 600' & work");
    let first = cluster.settle();

    let began = Instant::now();
    signal(first.pid, Signal::KILL);
    let second = cluster.note("start", 1);
    assert!(began.elapsed() < Duration::from_secs(6));
    assert!(second.node != first.node && second.fence > first.fence, "{second:?}");

    cluster.wait_for_log(&first.node, ": signal 9, SIGKILL");
    let work = &cluster.get(&first.node, "/status").1["work"];
    assert_eq!((&work["failures"], &work["last_failure"]["signal"]), (&1.into(), &9.into()));

    wait_for("a healthy status", || cluster.status_code(&first.node) == Some(0));
    let status = cluster.status(&first.node);
    assert!(status.contains(&format!("the work failed on {} once", first.node)), "{status}");
}

#[test]
fn the_healthy_member_is_tried_after_the_two_broken_ones() {
    let script =
        "note start; await go; [ $HUSTINGS_NODE = c ] && exec sleep 600; sleep 1.2; exit 1";
    let cluster = RunCluster::three(&[], script);
    cluster.move_to("a");
    cluster.touch("go");
    cluster.note("start", 2);
    assert_eq!(nodes_in_start_order(&cluster), ["a", "b", "c"]);
}

#[test]
fn a_command_that_fails_everywhere_fails_the_status_backs_off_and_is_in_the_journal() {
    let mut cluster = RunCluster::of(&["a", "b", "c"]);
    for node in ["a", "b", "c"] {
        cluster.start(
            node,
            &["--journal", &format!("{node}.journal")],
            "note start; await go; exit 3",
        );
    }
    cluster.move_to("a");

    let began = Instant::now();
    cluster.touch("go");
    // The backoffs add up to 3.1 s, less the runs, which a busy machine makes long.
    cluster.note("start", 7);
    assert!(began.elapsed() >= Duration::from_millis(1500));
    assert_eq!(nodes_in_start_order(&cluster)[..8], ["a", "b", "c", "a", "b", "c", "a", "b"]);
    for node in ["a", "b", "c"] {
        assert_eq!(cluster.status_code(node), Some(1));
        assert_eq!(cluster.get(node, "/ready").0, 200);
    }

    let status = wait_for("a status during the backoff", || {
        Some(cluster.status("a"))
            .filter(|status| status.contains("no work is running: it has failed"))
    });
    let condition = "(last failure: exit status 3; ends when one leader has lasted ";
    assert!(status.contains(condition), "{status}");

    wait_for("the journal", || {
        let journal = cluster.read("b.journal");
        journal.contains(r#""failure":"exit","exit_status":3"#)
            && journal.contains(r#""handover":"failure""#)
    });
}

#[test]
fn a_single_member_starts_its_failing_command_again_under_rising_fences() {
    let began = Instant::now();
    let cluster = RunCluster::single(&[], "note start; exit 7");
    cluster.note("start", 4);
    assert!(began.elapsed() >= Duration::from_millis(100 + 200 + 400 + 800));
    assert!(cluster.notes("start").is_sorted_by(|a, b| a.fence < b.fence));
}

#[test]
fn a_command_that_stops_touching_its_file_is_stopped_and_handed_over() {
    let script = r#"note start $HUSTINGS_ALIVE_FILE; n=0
        until [ -e hang-$HUSTINGS_NODE ]; do
            touch "$HUSTINGS_ALIVE_FILE"; sleep 0.1; n=$((n + 1)); [ $n = 45 ] && note outlasted
        done
        trap '' TERM; exec sleep 600"#;
    let mut cluster =
        RunCluster::three(&["--work-timeout", "1s", "--drain-limit", "200ms"], script);
    let first = cluster.settle();
    assert_eq!(cluster.note("outlasted", 0).pid, first.pid, "progress keeps it running");

    cluster.touch(&format!("hang-{}", first.node));
    assert_ne!(cluster.note("start", 1).node, first.node);
    assert!(!exists(first.pid));
    let failure = &cluster.get(&first.node, "/status").1["work"]["last_failure"];
    assert_eq!(failure["kind"], "stalled");

    let file = std::path::Path::new(&first.text["start ".len()..]);
    assert!(file.exists());
    cluster.signal(&first.node, Signal::KILL);
    cluster.exit_code(&first.node);
    wait_for("the guard to remove the file", || !file.parent().unwrap().exists());
}
