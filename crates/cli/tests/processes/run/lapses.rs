//! A leader of jobs that loses its lease says that work still runs only if an attempt does.

use std::process::Command;

use rustix::process::Signal;
use serde_json::json;

use super::cluster::{HUSTINGS, RunCluster};
use super::socket::Client;
use crate::support::waiting::wait_for;

const MEMBERS: [&str; 3] = ["a", "b", "c"];
/// The claims of the log, and that of the journal. Spans have the journal's value.
const CLAIMS: [&str; 4] = [
    "work still runs",
    "still running after its lease",
    "its work may still run",
    r#""work_running":true"#,
];

/// The log and the journal of member `a`.
fn records(cluster: &RunCluster) -> [String; 2] {
    [cluster.log("a"), cluster.read("a/hustings.journal")]
}

/// Freezes the followers of `a`, calls `then`, and returns the claims until `a` has stopped.
fn claims_of_lapse(mut cluster: RunCluster, then: impl FnOnce(&RunCluster)) -> Vec<&'static str> {
    let before = records(&cluster).map(|text| text.len());
    let since = |cluster: &RunCluster| {
        let [log, journal] = records(cluster);
        format!("{}{}", &log[before[0]..], &journal[before[1]..])
    };

    MEMBERS[1..].iter().for_each(|node| cluster.signal(node, Signal::STOP));
    then(&cluster);
    wait_for("the end of the leadership", || since(&cluster).contains("no quorum is reachable"));
    cluster.signal("a", Signal::TERM);
    cluster.exit_code("a");

    let text = since(&cluster);
    CLAIMS.into_iter().filter(|claim| text.contains(claim)).collect()
}

#[test]
fn a_scheduled_command_that_has_ended_does_not_outlive_the_lease() {
    let mut cluster = RunCluster::of(&MEMBERS);
    cluster.start("a", &["--schedule", "1s"], "note start; await go");
    MEMBERS[1..].iter().for_each(|node| cluster.start(node, &["--witness"], "work"));
    cluster.note("start", 0);

    // The scheduler then waits in vain for the commit of the outcome.
    assert_eq!(claims_of_lapse(cluster, |cluster| cluster.touch("go")), [""; 0]);
}

fn sidecar() -> (RunCluster, Client) {
    let mut cluster = RunCluster::of(&MEMBERS);
    let mut member = cluster.member(Command::new(HUSTINGS), "a");
    cluster.spawn("a", member.args(["--socket", "a.sock", "--drain-limit", "1s"]));
    MEMBERS[1..].iter().for_each(|node| cluster.start(node, &["--witness"], "work"));

    let client = Client::of(&cluster.path("a.sock"));
    (cluster, client)
}

#[test]
fn a_client_whose_attempt_has_ended_does_not_outlive_the_lease() {
    let (cluster, mut client) = sidecar();
    let ended = [json!({ "id": client.start_job("1s") })];

    let end = json!({ "v": 1, "op": "renew", "ended": ended }).to_string();
    assert_eq!(claims_of_lapse(cluster, |_| client.send(&end)), [""; 0]);
}

#[test]
fn a_client_that_does_not_end_its_attempt_is_reported() {
    let (cluster, mut client) = sidecar();
    client.start_job("1s");

    let claims = claims_of_lapse(cluster, |_| {});
    assert!(claims.contains(&CLAIMS[2]) && claims.contains(&CLAIMS[3]), "{claims:?}");
}

#[test]
fn an_attempt_that_its_client_has_not_ended_still_runs_when_the_leadership_ends() {
    let (cluster, mut client) = sidecar();
    client.start_job("1s");
    MEMBERS[1..].iter().for_each(|node| cluster.signal(node, Signal::STOP));

    // The client keeps its lease for as long as the member has one.
    wait_for("the end of the lease", || client.ask("renew")["state"] != "leading");

    let is_end = |line: &&str| line.contains("leadership_ended") && line.contains("lease_lapsed");
    let end = wait_for("the end of the leadership", || {
        cluster.read("a/hustings.journal").lines().rfind(is_end).map(str::to_owned)
    });
    assert!(end.contains(CLAIMS[3]), "{end}");
}
