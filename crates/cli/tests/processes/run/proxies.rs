//! Members behind TCP proxies that restart, or lose large packets.

use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;

use super::cluster::{HUSTINGS, RunCluster, is_running, with_script};
use super::metrics::scrape;
use super::socket::Client;
use crate::support::authority::Authority;
use crate::support::proxy::Proxies;
use crate::support::waiting::wait_for;

const NODES: [&str; 3] = ["a", "b", "c"];

/// Starts three members, and waits until each knows a leader and may vote.
fn start(configure: impl Fn(&RunCluster, &str, &mut Command)) -> (RunCluster, Proxies) {
    let mut cluster = RunCluster::of(&NODES);
    let proxies = Proxies::between(&NODES.map(|node| (node, cluster.address(node).to_owned())));

    for node in NODES {
        let mut member = Command::new(HUSTINGS);
        member.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        member.args(["run", "--id", node, "--data", node, "--listen", cluster.address(node)]);
        member.args(proxies.peers_of(node).iter().map(|(to, at)| format!("--peer={to}={at}")));
        configure(&cluster, node, member.current_dir(cluster.path("")));
        cluster.spawn(node, &mut member);
    }

    for node in NODES {
        cluster.wait_until_listening(node);
        wait_for("readiness", || cluster.get(node, "/ready").0 == 200);
    }
    (cluster, proxies)
}

fn why(cluster: &RunCluster) -> String {
    let output =
        Command::new(HUSTINGS).arg("why").args(NODES).current_dir(cluster.path("")).output();
    String::from_utf8_lossy(&output.expect("it runs").stdout).into_owned()
}

fn count_in_journal(cluster: &RunCluster, node: &str, text: &str) -> usize {
    cluster.read(&format!("{node}/hustings.journal")).matches(text).count()
}

/// Kills the leader, and returns the report of `why`, which must name the crash.
fn explain_crash(cluster: &RunCluster, leader: &str) -> String {
    let count_starts = || NODES.map(|node| count_in_journal(cluster, node, "work_started"));
    let starts = count_starts();
    cluster.signal(leader, Signal::KILL);
    wait_for("a successor's work", || count_starts() != starts);

    let report = why(cluster);
    assert!(report.contains(&format!("Cause: CRASH of {leader}")), "{report}");
    report
}

fn follower_of(leader: &str) -> &'static str {
    if leader == "a" { "b" } else { "a" }
}

#[test]
fn with_tls_the_command_survives_a_sidecars_restart_and_a_crash_reads_as_one() {
    let authority = Authority::new();
    let (cluster, mut proxies) = start(|cluster, node, member| {
        let directory = cluster.path(&format!("{node}.tls"));
        authority.write(&directory, &authority.pem(), node);
        with_script(member.arg("--tls").arg(directory), "work");
    });
    let first = cluster.note("start", 0);
    let regained = count_in_journal(&cluster, &first.node, "regained");

    proxies.restart(Duration::from_secs(1), |from, to| from == first.node || to == first.node);
    wait_for("both followers", || {
        count_in_journal(&cluster, &first.node, "regained") >= regained + 2
    });

    assert_eq!(cluster.get(&first.node, "/leader").0, 200);
    assert!(is_running(first.pid) && cluster.notes("start").len() == 1);

    wait_for("new connections", || proxies.are_connected_to(&first.node));
    let report = explain_crash(&cluster, &first.node);
    assert!(!report.contains("MISCONFIGURATION"), "{report}");
}

#[test]
fn a_proxy_restart_is_no_incident_and_a_crash_after_it_is_one() {
    let (cluster, mut proxies) = start(|_, _, member| _ = with_script(member, "work"));
    let first = cluster.move_to("b");
    wait_for("connections", || proxies.are_connected_to(&first.node));
    let leaderless = || scrape(&cluster, "raft_leaderless_time_seconds_total").unwrap();
    let leaderless_before = leaderless();

    proxies.restart(Duration::from_secs(1), |_, to| to == first.node);
    wait_for("the evidence", || count_in_journal(&cluster, "a", "evidence_found") > 0);
    let report = why(&cluster);
    assert!(report.contains(&format!("HEALTHY: work is running on {}", first.node)), "{report}");
    assert!(is_running(first.pid));

    wait_for("new connections", || proxies.are_connected_to(&first.node));
    let killed = Instant::now();
    let report = explain_crash(&cluster, &first.node);
    let failover = killed.elapsed().as_secs_f64();
    let gap = report.split_once("(at least ").and_then(|(_, rest)| rest.split_once(" s)"));
    let gap: f64 = gap.expect(&report).0.parse().expect(&report);
    assert!((2.0..failover).contains(&gap), "the crash is dated by the evidence: {report}");

    // The metric counts the election, however slow, but not the deliberate wait of 2 s before it.
    let counted = leaderless() - leaderless_before;
    assert!(counted < failover - 1.0, "{counted} s of {failover} s count toward an alert");
}

#[test]
fn early_election_replaces_a_crashed_leader_before_the_tolerance_ends() {
    let (cluster, proxies) = start(|_, _, member| {
        with_script(member.args(["--tolerate-pauses", "6s", "--early-election"]), "work");
    });
    let leader = cluster.settle().node;
    wait_for("connections", || proxies.are_connected_to(&leader));

    let killed_at = Instant::now();
    cluster.signal(&leader, Signal::KILL);
    wait_for("a new leader", || {
        cluster.get(follower_of(&leader), "/status").1["leader"]
            .as_str()
            .is_some_and(|it| it != leader)
    });
    assert!(killed_at.elapsed() < Duration::from_secs(5));
}

#[test]
fn a_leader_that_cannot_commit_its_job_table_yields_and_why_says_so() {
    let (cluster, proxies) =
        start(|_, node, member| _ = member.args(["--socket", &format!("{node}.sock")]));
    let [mut a, mut b] = ["a", "b"].map(|node| Client::of(&cluster.path(&format!("{node}.sock"))));
    for at in 0..50 {
        let name = format!("yearly-report-{at:030}");
        a.send(&json!({ "v": 1, "op": "job", "name": name, "schedule": "@yearly" }).to_string());
        a.read();
    }
    proxies.lose_large_packets_of("a");

    let first = a.lead();
    b.send(r#"{"v":1,"op":"lead"}"#);
    wait_for("the end of the jobs", || a.ask("renew")["done"] == true);
    a.send(r#"{"v":1,"op":"release"}"#);

    assert!(b.read()["fence"].as_u64() > Some(first));
    cluster.wait_for_log("a", "commit_stalled");
    wait_for("the cause", || why(&cluster).contains("COMMIT STALLED on a"));
}
