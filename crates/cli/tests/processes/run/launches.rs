//! Launches of the command that fail or are slow.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use super::cluster::{HUSTINGS, RunCluster, with_script};
use crate::support::waiting::wait_for;

#[test]
fn a_command_that_cannot_start_has_the_error_of_the_operating_system() {
    let mut cluster = RunCluster::of(&[]);
    let script = cluster.path("script");
    fs::write(&script, "#!/bin/sh\nenv >environment; chmod -x script\n").unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();

    let mut member = cluster.member(Command::new(HUSTINGS), "a");
    member.arg("--volatile=false");
    cluster.spawn("a", member.args(["--data", "data", "--schedule", "1s", "--", "./script"]));

    wait_for("the error", || cluster.read("data/hustings.journal").contains("Permission denied"));
    assert!(!cluster.read("environment").contains("LAUNCHER"));
}

/// Delays the launcher for longer than a lease, once after the file `slow` is created.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
const SLOW_LAUNCHER: &str = r#"
#include <string.h>
#include <unistd.h>
__attribute__((constructor)) static void delay(int count, char **words) {
    if (count > 1 && !strcmp(words[1], "__exec") && !unlink("slow")) sleep(3);
}"#;

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[test]
fn a_launch_that_outlasts_a_lease_that_was_renewed_starts_the_command() {
    let mut cluster = RunCluster::of(&["a", "b", "c"]);
    fs::write(cluster.path("slow.c"), SLOW_LAUNCHER).unwrap();
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "slow.c", "-o", "slow.so"]).current_dir(cluster.path(""));
    assert!(compiler.status().unwrap().success());

    cluster.touch("slow");
    for node in ["a", "b", "c"] {
        let mut member = cluster.member(Command::new(HUSTINGS), node);
        member.args(["--tolerate-pauses", "2s"]).env("LD_PRELOAD", "./slow.so");
        cluster.spawn(node, with_script(&mut member, "work"));
    }

    let first = cluster.note("start", 0);
    assert!(!cluster.path("slow").exists());
    for node in ["a", "b", "c"] {
        assert!(!cluster.log(node).contains("was not started"), "{first:?}: {}", cluster.log(node));
    }
}

#[test]
fn a_command_without_the_separator_gets_a_tip() {
    let output = Command::new(HUSTINGS)
        .args(["run", "--single", "--volatile", "echo", "hi"])
        .output()
        .unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("hustings run ... -- echo"));
}

#[test]
fn a_file_with_the_settings_in_a_table_is_recognized() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "database = \"db\"\n\n[election]\nsingle = true\n").unwrap();

    let output =
        Command::new(HUSTINGS).args(["run", "--config"]).arg(file.path()).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains(":3: ") && error.contains("in the table [election]"), "{error}");
}
