//! Every query of the dashboard, the alert rules and the guide finds data in its backend.

use std::time::Duration;

use hustings::Elector;
use hustings::jobs::{Job, Jobs, Requests};
use hustings::transport::memory::MemoryNetwork;
use tokio::runtime::Runtime;

use super::queries::{self, Query};
use super::{MEMBERS, agents, tempo_search};
use crate::processes::member::{NodeCluster, wait_for};
use crate::support::backends::prometheus::Prometheus;
use crate::support::backends::servers::{jaeger, tempo};
use crate::support::electors::node;
use crate::support::process::passed_in_child;

#[test]
#[ignore = "needs jaeger, prometheus"]
fn prometheus_answers_every_query_of_dashboard_and_rules() {
    let prometheus = Prometheus::start(1);
    let (_jaeger, _, [traces, _]) = jaeger();
    let mut cluster = NodeCluster::new(&MEMBERS, &traces).with_short_lease();
    let suspended = assert_every_query_is_answered(&mut cluster, &prometheus);

    // `increase` must also count the first change of leader, just after the member's start.
    let first = format!(r#"increase(raft_leader_changes_total{{raft_node_id="{suspended}"}}[1h])"#);
    let changes = prometheus.answer(&first).expect("a series");
    assert!(changes[0] >= 1.5, "two leaders were known: {changes:?}");
}

#[test]
#[ignore = "needs prometheus"]
fn prometheus_answers_every_query_when_it_scrapes() {
    // The agents install a global meter provider.
    if passed_in_child() {
        return;
    }
    let prometheus = Prometheus::scraping(1, &["a", "b", "c", "agents"]);
    assert_every_query_is_answered(
        &mut NodeCluster::untraced(&MEMBERS).with_short_lease(),
        &prometheus,
    );
}

/// Returns the member that was suspended.
#[expect(clippy::print_stdout, reason = "the harness shows the values if the test fails")]
fn assert_every_query_is_answered(cluster: &mut NodeCluster, prometheus: &Prometheus) -> String {
    let _agents = agents::Workload::start(prometheus);
    let _jobs = run_jobs();
    let suspended = stage_incidents(cluster, prometheus);

    let mut query_count = 0;
    for query in queries::all() {
        // These members have no certificates.
        if let Query::Metrics { of, text } = &query
            && !of.contains("RaftCertificateExpires")
        {
            let mut shown = Vec::new();
            wait_for(&query.to_string(), || {
                let values = prometheus.answer(text)?;
                let is_right = queries::is_right(of, &values);
                // NaN is unequal to itself, so compare the text.
                let line = format!("{of}: {values:?}");
                if !shown.contains(&line) {
                    println!("{line}");
                    shown.push(line);
                }
                is_right.then_some(())
            });
            query_count += 1;
        }
    }

    assert!(query_count > 25, "only {query_count} queries were found");
    prometheus.assert_no_rule_failed();
    suspended
}

#[test]
#[ignore = "needs tempo, prometheus"]
fn live_tempo_answers_every_query_of_dashboard_and_guide() {
    let (_tempo, address, traces) = tempo();
    let prometheus = Prometheus::start(1);
    let mut cluster = NodeCluster::new(&MEMBERS, &traces).with_short_lease();
    stage_incidents(&mut cluster, &prometheus);
    for query in queries::all() {
        let Query::Traces { text, .. } = &query else { continue };
        // A vote may have been split, so that nobody won the term of the example.
        wait_for(&query.to_string(), || {
            (2..9).find(|term| {
                let text = text.replace("term = 2", &format!("term = {term}"));
                tempo_search(&address, &text).is_some_and(|found| !found.is_empty())
            })
        });
    }
}

/// Runs a member with jobs and one with requests, until the result is dropped. They use the agents' global meter provider.
fn run_jobs() -> Runtime {
    let jobs = Jobs::new([
        Job::scheduled("report", "@daily", |_, _| async { Ok(()) }),
        Job::continuous("relay", |_| std::future::pending()),
    ])
    .expect("valid jobs");

    let runtime = Runtime::new().expect("a runtime");
    runtime.spawn(async move { single("jobs").await.while_leader(|lead| jobs.run(lead)).await });

    // Nobody runs its job, so each request waits in vain.
    runtime.spawn(async {
        let requests = Requests::new(&single("requests").await);
        loop {
            drop(requests.admit_within(Duration::from_millis(20)).await);
        }
    });
    runtime
}

async fn single(cluster: &str) -> Elector {
    let name = node(0);
    let builder = Elector::builder().cluster(cluster).node(name.as_str()).members([name.as_str()]);
    let builder = builder.transport(MemoryNetwork::new(0).transport(&name)).volatile();
    builder.start().await.expect("it starts")
}

/// Kills a leader, starts a member with the wrong cluster name, and suspends the second leader, whose
/// name it returns. The killed member comes back with another `service.instance.id`.
fn stage_incidents(cluster: &mut NodeCluster, prometheus: &Prometheus) -> String {
    cluster.report_to(prometheus);
    for id in MEMBERS {
        cluster.start(id);
    }
    let killed = wait_for("a first leader", || cluster.leader(&[]));
    let values_of = |query: &str| prometheus.answer(query);
    wait_for("the first election to be measured", || {
        values_of("raft_elections_total")?.first().copied()
    });

    // Suspend a follower for a while, to cause a heartbeat gap.
    let silent = MEMBERS.into_iter().find(|id| *id != killed).expect("a follower");
    cluster.suspend(silent);
    let failed_heartbeats = r#"raft_heartbeats_total{error_type!=""}"#;
    wait_for("heartbeats that nobody answers", || {
        values_of(failed_heartbeats)?.iter().any(|v| *v >= 3.0).then_some(())
    });
    cluster.resume(silent);
    wait_for("the silence to have ended", || values_of("raft_heartbeat_gaps_total"));

    let killed = cluster.leader(&[]).unwrap_or(killed);
    cluster.kill(&killed);
    let suspended = wait_for("a second leader", || cluster.leader(&[&killed]));

    let elsewhere = tempfile::tempdir().expect("a temporary folder");
    let directory = elsewhere.path().to_str().expect("UTF-8");
    cluster.start_with(&killed, &["--cluster", "other", "--data", directory]);
    wait_for("an alarm", || values_of("raft_alarms_total"));
    cluster.kill(&killed);

    // On a port that its peers do not know, it gets no heartbeats and loses its campaigns.
    cluster.start_with(&killed, &["--listen", "127.0.0.1:0"]);
    wait_for("elections that nobody wins", || {
        let lost = r#"raft_elections_total{raft_election_outcome!="won"}"#;
        values_of(lost)?.iter().any(|value| *value >= 2.0).then_some(())
    });
    cluster.kill(&killed);

    cluster.set("OTEL_RESOURCE_ATTRIBUTES", "service.instance.id=restarted");
    cluster.start(&killed);
    cluster.suspend(&suspended);
    wait_for("a third leader", || cluster.leader(&[&suspended]));
    cluster.resume(&suspended);
    suspended
}
