//! Members whose data directory is empty at each start, operated as the manual says.

use std::fs;

use rustix::process::Signal;

use super::cluster::RunCluster;
use crate::support::waiting::{poll, wait_for};

const RECOVERY: &str = include_str!("../../../../../docs/recovery.md");
const NODES: [&str; 3] = ["a", "b", "c"];
/// The manual's example: the highest number that was found, and the floor that follows from it.
const EXAMPLE: [u64; 2] = [4711, 1_004_711];

/// Stores its fence in the file `resource`. While the file `crash` exists, it fails without storing
/// it.
const JOB: &str = r#"[ -e crash ] || echo "$HUSTINGS_FENCE" >>resource
    note start; await crash; exit 1"#;

/// The text between two marks in the manual's procedure, with this floor in place of the example's.
fn manual_excerpt(from: &str, to: &str, floor: u64) -> String {
    let (_, steps) = RECOVERY.split_once("\n## Bootstrap again").expect("the procedure");
    let (text, _) = steps.split_once(from).and_then(|(_, rest)| rest.split_once(to)).expect(from);
    text.replace(&EXAMPLE[1].to_string(), &floor.to_string())
}

fn floor_above(highest: u64) -> u64 {
    let [found, floor] = EXAMPLE;
    assert!(RECOVERY.contains(&format!("{found} gives {floor}")), "the manual has another margin");
    highest + floor - found
}

fn start_empty(cluster: &mut RunCluster, node: &str, flags: &str) {
    let _ = fs::remove_dir_all(cluster.path(node));
    let flags = format!("--config hustings.toml {flags}");
    cluster.start(node, &flags.split_whitespace().collect::<Vec<_>>(), JOB);
}

fn stop(cluster: &mut RunCluster, nodes: &[&str]) {
    // A member that has only just been spawned has no signal handler yet.
    nodes.iter().for_each(|node| cluster.wait_until_listening(node));
    nodes.iter().for_each(|node| cluster.signal(node, Signal::TERM));
    nodes.iter().for_each(|node| assert_eq!(cluster.exit_code(node), Some(0)));
}

fn replace(cluster: &mut RunCluster, nodes: &[&str]) {
    stop(cluster, nodes);
    nodes.iter().for_each(|node| start_empty(cluster, node, ""));
}

fn await_health(cluster: &RunCluster) {
    poll("status to exit with 0", || (cluster.status_code("a") == Some(0)).then_some(()));
}

/// All fences so far. Fails unless they have risen, or if two commands have overlapped.
fn fences(cluster: &RunCluster) -> Vec<u64> {
    let fences: Vec<u64> = cluster.notes("start").iter().map(|note| note.fence).collect();
    assert!(fences.is_sorted_by(|a, b| a < b), "{fences:?}");
    fences
}

/// Steps 3 to 6 of "Bootstrap again".
fn bootstrap(cluster: &mut RunCluster, floor: u64) {
    let (flags, starts) = (manual_excerpt("hustings.toml ", " -- ", floor), fences(cluster).len());
    NODES.iter().for_each(|node| start_empty(cluster, node, &flags));
    await_health(cluster);
    fs::write(cluster.path("hustings.toml"), manual_excerpt("```toml", "```", floor))
        .expect("a file");
    wait_for("work", || fences(cluster).len() > starts);
}

/// Waits until the status shows no leader, and this text.
fn await_report(cluster: &RunCluster, text: &str) {
    poll(text, || {
        fences(cluster);
        let status = cluster.status("c");
        (status.contains("no leader") && status.contains(text)).then_some(())
    });
}

fn started() -> RunCluster {
    let mut cluster = RunCluster::of(&NODES);
    cluster.touch("hustings.toml");
    bootstrap(&mut cluster, 0);
    cluster
}

#[test]
fn a_rollout_onto_empty_disks_keeps_the_work_going() {
    let mut cluster = started();
    for node in NODES {
        replace(&mut cluster, &[node]);
        await_health(&cluster);
    }
    wait_for("work on a new disk", || fences(&cluster).len() > 1);
}

#[test]
fn fences_rise_through_a_crash_loop_and_a_lost_majority() {
    let mut cluster = started();
    cluster.touch("crash");
    let starts = fences(&cluster).len();
    wait_for("a crash loop", || fences(&cluster).len() > starts + 5);
    replace(&mut cluster, &["a", "b"]);
    await_report(&cluster, "too few members with their disks");
    // The last disk goes too, so no term is left to read. The old record survives on the others.
    replace(&mut cluster, &["c"]);
    await_report(&cluster, "this disk has no vote");

    stop(&mut cluster, &NODES);
    fs::remove_file(cluster.path("crash")).expect("the job is repaired");
    let stored = cluster.read("resource").lines().filter_map(|line| line.parse().ok()).max();
    assert!(stored < fences(&cluster).pop(), "the crash loop is ahead of the resource");
    bootstrap(&mut cluster, floor_above(stored.expect("a stored fence")));
}

#[test]
fn fences_rise_without_a_resource_when_all_members_are_replaced_at_once() {
    let (mut cluster, mut floor) = (started(), 0);
    for _ in 0..2 {
        replace(&mut cluster, &NODES);
        await_report(&cluster, "this node is not a member");
        stop(&mut cluster, &NODES);
        floor = floor_above(floor);
        bootstrap(&mut cluster, floor);
    }
}
