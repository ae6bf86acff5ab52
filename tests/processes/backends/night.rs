//! A bad night: leaders die one after another, a member's own exporter is away, a clock is ahead, and
//! for minutes there is no quorum. Minutes are seconds here. In the morning each question has its
//! answer in Jaeger or Tempo, or in Prometheus.

use super::{MEMBERS, Span, get_json, jaeger, of_jaeger, service, tempo, tempo_search};
use crate::processes::member::{Cluster, wait_for};
use crate::support::backends::prometheus::Prometheus;

/// The divisor of the durations in the alert rules.
const FACTOR: u64 = 20;
/// The number of leaders that are killed soon after their election.
const CRASHES: usize = 3;

const TRACES: &str = "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT";

/// The clock of a is ahead, and the collector of c is away.
fn start(cluster: &mut Cluster, id: &str, traces: &str) {
    cluster.set(TRACES, if id == "c" { "http://127.0.0.1:1" } else { traces });
    cluster.start_with(id, if id == "a" { &["--clock-ahead", "2000"] } else { &[] });
}

/// Returns the exclusive leader and its term.
fn leadership(cluster: &Cluster, but: &[&str]) -> Option<(String, u64)> {
    let leader = cluster.leader(but)?;
    let lines = cluster.lines_after(&leader, 0);
    let newest = lines.iter().rev().find_map(|line| line.split_once("fencing token "))?;
    Some((leader, newest.1.trim().parse().ok()?))
}

/// Stages the night, and returns the running cluster and each leader with its term.
fn stage(
    prometheus: &Prometheus,
    traces: &str,
    has_votes: impl Fn(u64) -> bool,
) -> (Cluster, Vec<(String, u64)>) {
    let mut cluster = Cluster::new(&MEMBERS, traces);
    cluster.report_to(prometheus);
    // Spans wait for a collector that is away. With so little room, those of heartbeats are dropped.
    cluster.set("OTEL_BSP_MAX_QUEUE_SIZE", "1");
    MEMBERS.into_iter().for_each(|id| start(&mut cluster, id, traces));

    // Each leader dies as soon as it may work, and comes back.
    let mut leaderships = vec![wait_for("a first leader", || leadership(&cluster, &[]))];
    // The first may work at once, before anything of its election was sent. The next ones wait for a lease.
    wait_for("its votes to be exported", || has_votes(leaderships[0].1).then_some(()));
    for _ in 0..CRASHES {
        let killed = leaderships.last().expect("the first").0.clone();
        cluster.kill(&killed);
        leaderships.push(wait_for("the next", || leadership(&cluster, &[&killed])));
        start(&mut cluster, &killed, traces);
        wait_for("it to be back", || cluster.has_printed(&killed, "leader ").then_some(()));
    }

    // Only one is left, and stands in vain, until the alert is there.
    let survivor = if leaderships.last().expect("one").0 == "a" { "b" } else { "a" };
    MEMBERS.into_iter().filter(|id| *id != survivor).for_each(|id| cluster.kill(id));
    prometheus.wait_for_alert("RaftNoLeader", "demo");
    let back = MEMBERS.into_iter().find(|id| *id != survivor && *id != "c").expect("another");
    start(&mut cluster, back, traces);
    leaderships.push(wait_for("a leader again", || leadership(&cluster, &[])));
    (cluster, leaderships)
}

#[test]
#[ignore = "needs jaeger, prometheus"]
fn jaeger_and_prometheus_answer_each_question() {
    let prometheus = Prometheus::start(FACTOR);
    let (_jaeger, page, [traces, _]) = jaeger();
    let has = |wanted: &dyn Fn(&Span) -> bool| {
        let search =
            |id| get_json(&page, &format!("/api/traces?service={}&limit=1000", service(id)));
        MEMBERS.into_iter().filter_map(search).any(|found| {
            found["data"]
                .as_array()
                .into_iter()
                .flatten()
                .flat_map(of_jaeger)
                .any(|span| wanted(&span))
        })
    };
    let has_votes = |term| {
        let id = format!("demo/main/{term}");
        has(&|span| span.text("raft.election.id") == Some(&id) && span.is_true("raft.vote.granted"))
    };
    let (mut cluster, leaderships) = stage(&prometheus, &traces, has_votes);
    // c drops a span only after two sampled heartbeats, and its earlier lives may have been shorter.
    start(&mut cluster, "c", &traces);

    let finds =
        |question, wanted: &dyn Fn(&Span) -> bool| wait_for(question, || has(wanted).then_some(()));
    for (leader, term) in &leaderships {
        finds("who led?", &|span| {
            span.is_a("raft.leaderless")
                && span.int("raft.term") == Some(term.cast_signed())
                && span.text("raft.leader.id") == Some(leader)
        });
        wait_for("who voted for it?", || has_votes(*term).then_some(()));
    }
    finds("who refused, and why?", &|span| {
        span.name.ends_with(".deny") && span.text("raft.vote.reason").is_some_and(|why| why != "ok")
    });
    finds("what stopped the group?", &|span| {
        span.name == "raft.leaderless.no_quorum"
            && span.end - span.start > 1_000_000
            && span.int("raft.leaderless.attempts") > Some(1)
    });
    finds("which election ended it?", &|span| {
        span.name == "raft.election.won" && span.text("raft.link.leaderless").is_some()
    });
    let lost = r#"raft_telemetry_dropped_total{raft_node_id="c", raft_telemetry_item="export"}"#;
    let lost = format!("max_over_time({lost}[1h]) > 0");
    wait_for("what is missing in the trace?", || prometheus.answer(&lost));
}

#[test]
#[ignore = "needs tempo, prometheus"]
fn live_tempo_answers_each_question() {
    let (_tempo, page, traces) = tempo();
    let prometheus = Prometheus::start(FACTOR);
    let (_cluster, leaderships) = stage(&prometheus, &traces, |term| {
        let election = format!(r#"span.raft.election.id = "demo/main/{term}""#);
        let granted = format!("{{ {election} && span.raft.vote.granted = true }}");
        tempo_search(&page, &granted).is_some_and(|found| !found.is_empty())
    });

    let finds = |question: &str, query: &str| {
        wait_for(&format!("{question} {query}"), || {
            (!tempo_search(&page, query)?.is_empty()).then_some(())
        });
    };
    for (leader, term) in &leaderships {
        // Also where c has won, which could not say so itself.
        let of_term = format!(r#"span.raft.term = {term} && span.raft.leader.id = "{leader}""#);
        finds("who led?", &format!(r#"{{ name =~ "raft.leaderless.*" && {of_term} }}"#));
        // As the voter says, or the candidate where the voter could not.
        let votes = format!(r#"span.raft.election.id = "demo/main/{term}""#);
        let granted = format!("{{ {votes} && span.raft.vote.granted = true }}");
        finds("who voted for it?", &granted);
    }
    finds("who refused, and why?", r#"{ name =~ "raft.*deny" && span.raft.vote.reason != "ok" }"#);
    let broke = r#"name = "raft.leaderless.no_quorum" && duration > 1s"#;
    finds("what stopped the group?", &format!("{{ {broke} }}"));
    finds("whom did it not reach?", &format!("{{ {broke} && span.raft.leaderless.attempts > 1 }}"));
    finds(
        "which election ended it?",
        r#"{ name = "raft.election.won" && span.raft.link.leaderless != nil }"#,
    );
}
