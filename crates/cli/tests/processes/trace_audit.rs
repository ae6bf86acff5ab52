//! Stages over 100 elections of real processes, and looks in Jaeger for each of their events.

mod cluster;
mod member;

use std::collections::BTreeMap;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::Value;

use crate::support::backends::jaeger::{self as api, attributes, list};
use crate::support::backends::servers::jaeger;
use crate::support::process;
use crate::support::proxy::Cut;
use crate::support::trace_audit::{Span, elections_won, faults};
use cluster::{AuditedCluster, MEMBERS};

mod long {
    use super::member::Provider;

    #[test]
    #[ignore = "needs jaeger"]
    fn every_event_is_traced_under_init() {
        super::audit(Provider::Init);
    }

    #[test]
    #[ignore = "needs jaeger"]
    fn every_event_is_traced_under_an_own_provider() {
        super::audit(Provider::Own);
    }
}

fn audit(provider: member::Provider) {
    if process::is_child() {
        return member::run(provider).expect("the member runs");
    }
    let (_jaeger, query, [endpoint, _]) = jaeger();
    let mut cluster = AuditedCluster::new(endpoint);
    let mut random = StdRng::seed_from_u64(0);

    // The recommended tolerance makes rounds last seconds. A short one makes many elections.
    for (tolerance_ms, rounds) in [(2_000, 1), (300, 9)] {
        cluster.tolerance = Duration::from_millis(tolerance_ms);
        MEMBERS.into_iter().for_each(|node| cluster.start(node));
        (0..rounds).for_each(|_| stage_faults(&mut cluster, &mut random));
        MEMBERS.into_iter().for_each(|node| cluster.stop(node));
    }

    let processes = cluster.processes();
    let spans = download(&query);
    let faults = faults(&processes, &spans);
    let won = elections_won(&processes);
    assert!(faults.is_empty(), "{} faults in {won} elections\n{}", faults.len(), faults.join("\n"));
    assert!(won > 100, "only {won} elections");

    let mut check = Command::new(env!("CARGO_BIN_EXE_hustings"));
    let output = check.args(["check", "--jaeger", &format!("http://{query}")]).output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains("S1") && !report.contains("violated"), "{output:?}");
}

/// Causes at least 11 elections. The sleeps only choose the moment of the next fault.
fn stage_faults(cluster: &mut AuditedCluster, random: &mut StdRng) {
    let mut wait_up_to = |limit| sleep(random.random_range(Duration::ZERO..limit));

    // A crash loop.
    for _ in 0..5 {
        wait_up_to(Duration::from_millis(700));
        cluster.depose(AuditedCluster::crash);
    }

    let frozen = cluster.depose(AuditedCluster::freeze);
    cluster.thaw(frozen);
    cluster.depose(AuditedCluster::restart);

    cluster.depose(|cluster, leader| cluster.proxies.cut_off(leader, Cut::Silent));
    cluster.proxies.heal();
    cluster.depose(AuditedCluster::restart);

    // A member dies in a campaign that nobody answers, and a leader whose follower is silent.
    let isolated = cluster.depose(|cluster, leader| cluster.proxies.cut_off(leader, Cut::Silent));
    sleep(cluster.tolerance * 2);
    wait_up_to(cluster.tolerance * 2);
    cluster.depose(|cluster, leader| {
        cluster.crash(isolated);
        cluster.crash(leader);
        cluster.proxies.heal();
    });
}

/// Returns every span in Jaeger, once.
fn download(query: &str) -> Vec<Span> {
    let mut spans = BTreeMap::new();
    for service in api::services(query).expect("services") {
        for trace in api::search(query, &service, None).expect("traces") {
            spans.extend(api::spans(&trace).map(convert).map(|span| (span.id, span)));
        }
    }

    // The index only lists an election. It has no event and no member.
    let is_of_member = |span: &Span| span.name.starts_with("raft.") && span.name != "raft.index";
    spans.into_values().filter(is_of_member).collect()
}

fn convert(span: &Value) -> Span {
    let id = |hex: &Value| u128::from_str_radix(hex.as_str().unwrap_or("0"), 16).unwrap_or(0);
    let event = |event: &Value| {
        let sequence = attributes(event).get("raft.event.sequence")?.parse().ok()?;
        Some((event["name"].as_str()?.to_owned(), sequence))
    };

    Span {
        name: span["name"].as_str().expect("a name").to_owned(),
        trace: id(&span["traceId"]),
        id: id(&span["spanId"]) as u64,
        parent: id(&span["parentSpanId"]) as u64,
        attributes: attributes(span),
        events: list(&span["events"]).filter_map(event).collect(),
        links: list(&span["links"]).map(|link| id(&link["traceId"])).collect(),
    }
}
