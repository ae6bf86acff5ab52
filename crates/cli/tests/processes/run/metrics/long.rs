//! The shipped rules and dashboard, on a real Prometheus that scrapes `hustings run`.

use std::process::Command;

use rustix::process::Signal;

use super::super::cluster::{HUSTINGS, RunCluster, with_script};
use crate::processes::backends::queries::{self, Query};
use crate::support::backends::prometheus::Prometheus;
use crate::support::waiting::poll;

const MEMBERS: [&str; 3] = ["a", "b", "c"];

/// Starts three members at the targets of `prometheus`, and returns when all have been scraped.
fn start(prometheus: &Prometheus, flags: &[&str], script: &str, also_pushes: bool) -> RunCluster {
    let addresses = MEMBERS.map(|node| (node, prometheus.target(node).unwrap().to_owned()));
    let mut cluster = RunCluster::of(&MEMBERS);
    cluster.addresses = addresses.to_vec();
    for node in MEMBERS {
        let mut member = cluster.member(Command::new(HUSTINGS), node);
        member.args(["--cluster", "demo", "--heartbeats-per-trace", "2"]).args(flags);
        if also_pushes {
            // Pushed series then have the same `job` as scraped ones.
            member.envs(prometheus.push_variables()).env("OTEL_SERVICE_NAME", "hustings");
        }
        cluster.spawn(node, with_script(&mut member, script));
    }

    let series = MEMBERS.len() * if also_pushes { 2 } else { 1 };
    wait_for_answer(prometheus, &format!("count(raft_node_term > 0) == {series}"));
    cluster
}

fn wait_for_answer(prometheus: &Prometheus, query: &str) -> Vec<f64> {
    poll(query, || prometheus.answer(query).filter(|values| values.iter().any(|v| v.is_finite())))
}

/// The shipped queries about members of `hustings run`, each with the name of its panel or alert.
fn member_queries() -> impl Iterator<Item = (String, String)> {
    queries::all().into_iter().filter_map(|query| match query {
        Query::Metrics { of, text }
            if text.contains("raft") && !text.contains("raft_requests_") =>
        {
            Some((of, text))
        }
        _ => None,
    })
}

#[test]
#[ignore = "needs prometheus"]
fn every_query_is_answered_for_scraped_members() {
    let prometheus = Prometheus::scraping(1, &MEMBERS);
    let cluster = start(&prometheus, &["--schedule", "1s"], "note start", false);
    let leader = cluster.note("start", 0).node;
    assert!(cluster.admin("transfer", &leader, &[]).status().unwrap().success());

    // These members have no certificates.
    for (_, query) in member_queries().filter(|(of, _)| !of.contains("RaftCertificateExpires")) {
        wait_for_answer(&prometheus, &query);
    }
    prometheus.assert_no_rule_failed();
}

#[test]
#[ignore = "needs prometheus"]
fn a_member_that_is_scraped_and_pushed_counts_once() {
    let prometheus = Prometheus::scraping(10, &MEMBERS);
    let cluster = start(&prometheus, &[], "work", true);
    let leader = cluster.settle().node;
    assert!(cluster.admin("transfer", &leader, &[]).status().unwrap().success());
    wait_for_answer(&prometheus, "count(increase(raft_leadership_ends_total[1m]) > 0) >= 2");

    // Pushed series begin at the start of their process, so they are complete. The two copies are
    // sampled at different times, which makes their rates differ a little.
    for (of, query) in
        member_queries().filter(|(of, text)| of.starts_with("panel") && text.contains("sum by"))
    {
        let pushed = query.replace("{raft_cluster_id", r#"{otel_scope_name="",raft_cluster_id"#);
        let total = |query: &str| format!("sum(({query}) >= 0)");
        let excess = format!("{} - 1.3 * {}", total(&query), total(&pushed));
        poll(&of, || prometheus.answer(&format!("{excess} <= 0")));
    }
    assert_eq!(wait_for_answer(&prometheus, "max_over_time(count(raft:leads)[1m:1s])"), [1.0]);
    prometheus.assert_no_rule_failed();
}

#[test]
#[ignore = "needs prometheus"]
fn scraped_members_alert_as_they_die() {
    kill_all(false);
}

#[test]
#[ignore = "needs prometheus"]
fn scraped_and_pushed_members_alert_as_they_die() {
    kill_all(true);
}

fn kill_all(also_pushes: bool) {
    let prometheus = Prometheus::scraping(10, &MEMBERS);
    let cluster = start(&prometheus, &[], "work", also_pushes);
    let leader = cluster.settle().node;
    let no_leader = r#"ALERTS{alertname="RaftNoLeader", alertstate="firing"}"#;

    cluster.signal(&leader, Signal::KILL);
    prometheus.wait_for_alert("RaftMemberSilent", "demo");
    prometheus.wait_for_alert("RaftNoSpare", "demo");
    assert!(prometheus.has_no_series(no_leader));

    // Both die at once, so no member is left to report the outage.
    for node in MEMBERS.into_iter().filter(|node| *node != leader) {
        cluster.signal(node, Signal::KILL);
    }
    wait_for_answer(&prometheus, &format!("{no_leader} and on () absent(raft_node_term)"));
    prometheus.assert_no_rule_failed();
}
