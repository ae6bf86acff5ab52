//! Runs the example `shards` as three replicas.

// It runs as a child of this binary, because cargo builds no examples for a filtered test run.
#[path = "../../../../examples/shards.rs"]
mod program;

use std::collections::BTreeSet;

use rustix::process::Signal;

use crate::support::members::{MemberProcesses, get};
use crate::support::process;
use crate::support::waiting::wait_for;

const NAMES: [&str; 3] = ["n0", "n1", "n2"];

#[test]
fn the_shards_are_handed_over_at_sigterm() {
    assert_hands_over(Signal::TERM);
}

#[test]
fn the_shards_are_handed_over_at_ctrl_c() {
    assert_hands_over(Signal::INT);
}

fn assert_hands_over(signal: Signal) {
    if process::is_child() {
        return program::main().expect("the program succeeds");
    }
    let mut members = MemberProcesses::of(&NAMES);
    for name in NAMES {
        let mut command = process::child();
        members.spawn_service(name, command.env("HUSTINGS_CLUSTER", "shards").env("NO_COLOR", "1"));
    }
    let is_ready = |name| get(members.address(name), "/ready").is_some_and(|it| it.0 == 200);
    wait_for("all to be ready", || NAMES.into_iter().all(is_ready));
    wait_for("all shards to be served", || served(&members, &NAMES).len() == 8);
    let stopped = NAMES.into_iter().max_by_key(|name| served(&members, &[name]).len()).unwrap();
    let others = Vec::from_iter(NAMES.into_iter().filter(|name| *name != stopped));

    members.signal(stopped, signal);

    let exit = members.wait_for_exit(stopped);
    assert!(exit.success(), "it ends with {exit}");
    wait_for("the others to serve all shards", || served(&members, &others).len() == 8);
    let journal = members.read(&format!("{stopped}/hustings.journal"));
    let is_handover = |line: &str| line.contains("transfer_started") && line.contains("shutdown");
    assert!(journal.lines().any(is_handover), "{journal}");
}

/// Returns the shards that the logs of these members name as served.
fn served(members: &MemberProcesses, names: &[&str]) -> BTreeSet<String> {
    let logs = String::from_iter(names.iter().map(|name| members.log(name)));
    let shards = logs.lines().filter_map(|line| Some(line.split_once("modulo 8 is ")?.1));
    shards.map(str::to_owned).collect()
}
