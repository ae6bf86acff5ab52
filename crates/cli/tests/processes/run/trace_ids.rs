//! The trace id of an election, in the log, in `status` and in `why`.

use std::process::Command;

use super::cluster::{HUSTINGS, RunCluster, with_script};
use crate::support::collector::Collector;
use crate::support::waiting::wait_for;

const NODES: [&str; 3] = ["a", "b", "c"];

fn why(cluster: &RunCluster, term: u64) -> String {
    let output = cluster.admin("why", "a", &["--term", &term.to_string()]).output().unwrap();
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn every_member_names_the_exported_trace_of_an_election() {
    let (collector, mut cluster) = (Collector::start(), RunCluster::of(&NODES));
    for node in NODES {
        let mut member = cluster.member(Command::new(HUSTINGS), node);
        member.env("OTEL_EXPORTER_OTLP_ENDPOINT", collector.endpoint());
        member.env("OTEL_METRICS_EXPORTER", "none");
        cluster.spawn(node, with_script(&mut member, r#"note "start $TRACEPARENT"; sleep 600"#));
    }
    let first = cluster.settle();

    let second = cluster.move_to(if first.node == "a" { "b" } else { "a" });

    let id = second.text.split('-').nth(1).unwrap();
    wait_for("the election's span", || {
        collector.spans().iter().any(|span| span.trace_id == id && span.name == "raft.election.won")
    });
    for node in NODES {
        cluster.wait_for_log(node, &format!("term={} trace_id={id:?}\n", second.fence));
    }
    assert!(cluster.status("c").contains(&format!("trace of the election: {id}")));
    wait_for("the id in `why`", || why(&cluster, second.fence).contains(id));
}

#[test]
fn a_trace_that_is_not_exported_is_not_named() {
    let cluster = RunCluster::three(&[], "work");
    let start = cluster.settle();

    let why = wait_for("the election", || {
        Some(why(&cluster, start.fence)).filter(|text| text.contains("requested votes"))
    });

    assert!(!why.contains("Trace"), "{why}");
    assert!(!cluster.status("a").contains("trace of"));
    assert!(NODES.iter().all(|node| !cluster.log(node).contains("trace_id")));
}
