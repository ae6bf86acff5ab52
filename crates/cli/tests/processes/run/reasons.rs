//! The journal says why a member stopped or could not start.

use std::net::TcpListener;
use std::process::Command;

use rustix::process::Signal;
use serde_json::Value;

use super::cluster::{HUSTINGS, RunCluster, with_script};
use crate::support::waiting::wait_for;

/// Returns the values of `key` in a member's default journal.
pub(super) fn recorded(cluster: &RunCluster, node: &str, key: &str) -> Vec<String> {
    let journal = cluster.read(&format!("{node}/hustings.journal"));
    let lines = journal.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    lines.filter_map(|line| Some(line[key].as_str()?.to_owned())).collect()
}

fn running(flags: &[&str]) -> RunCluster {
    let mut cluster = RunCluster::of(&["a"]);
    cluster.start("a", &[&["--single"], flags].concat(), "work");
    wait_for("the command", || cluster.log("a").contains("the command started"));
    cluster
}

fn stop(cluster: &mut RunCluster) {
    cluster.signal("a", Signal::TERM);
    assert_eq!(cluster.exit_code("a"), Some(0));
}

fn fail_to_start(cluster: &RunCluster, flags: &[&str]) {
    let mut command = cluster.member(Command::new(HUSTINGS), "a");
    let output = with_script(command.arg("--single").args(flags), "work").output().unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
}

#[test]
fn a_signal_is_recorded_in_every_mode() {
    for flags in [&[][..], &["--standby"], &["--schedule", "1s", "--drain-limit", "100ms"]] {
        let mut cluster = running(flags);

        stop(&mut cluster);

        assert_eq!(recorded(&cluster, "a", "stopping"), ["signal"], "{flags:?}");
        assert!(recorded(&cluster, "a", "text").contains(&"signal 15, SIGTERM".to_owned()));
    }
}

#[test]
fn failed_starts_are_recorded_unless_the_member_runs() {
    let mut cluster = running(&[]);
    fail_to_start(&cluster, &["--priority", "high"]);
    fail_to_start(&cluster, &[]);
    stop(&mut cluster);

    let port = TcpListener::bind(cluster.address("a")).unwrap();
    fail_to_start(&cluster, &[]);
    drop(port);
    fail_to_start(&cluster, &["--tls", "nowhere"]);
    fail_to_start(&cluster, &["--cluster", "renamed"]);
    fail_to_start(&cluster, &["--drain-limit", "long"]);

    let reasons = recorded(&cluster, "a", "start_failed");
    assert_eq!(reasons, ["transport", "certificate", "settings", "settings"]);
}
