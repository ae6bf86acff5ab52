//! Stages several faults at once, and checks that Jaeger or Tempo, with Prometheus, answers an
//! operator's questions about them. Leaders crash in turn, one member cannot export spans, one
//! clock is ahead, and the quorum is lost.

use super::{MEMBERS, Span, api, jaeger, of_otlp, service, tempo, tempo_search};
use crate::processes::member::{NodeCluster, wait_for};
use crate::support::backends::prometheus::Prometheus;

/// The divisor of the durations in the alert rules.
const FACTOR: u64 = 20;
/// The number of leaders that are killed soon after their election.
const CRASHES: usize = 3;

const TRACES: &str = "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT";

/// Starts a member. The clock of `a` is 2 s ahead, and `c` exports its spans to a closed port.
fn start(cluster: &mut NodeCluster, id: &str, traces: &str) {
    cluster.set(TRACES, if id == "c" { "http://127.0.0.1:1" } else { traces });
    cluster.start_with(id, if id == "a" { &["--clock-ahead", "2000"] } else { &[] });
}

/// Returns the exclusive leader and its term.
fn leadership(cluster: &NodeCluster, excluded: &[&str]) -> Option<(String, u64)> {
    let leader = cluster.leader(excluded)?;
    let lines = cluster.lines_after(&leader, 0);
    let newest = lines.iter().rev().find_map(|line| line.split_once("fencing token "))?;
    Some((leader, newest.1.trim().parse().ok()?))
}

/// Stages the faults, and returns the running cluster and each leader with its term. `has_votes`
/// says whether the backend has a granted vote of a term.
fn stage_faults(
    prometheus: &Prometheus,
    traces: &str,
    has_votes: impl Fn(u64) -> bool,
) -> (NodeCluster, Vec<(String, u64)>) {
    let mut cluster = NodeCluster::new(&MEMBERS, traces).with_short_lease();
    cluster.report_to(prometheus);
    // Spans queue up while the collector is unreachable. This size makes `c` drop heartbeat spans.
    cluster.set("OTEL_BSP_MAX_QUEUE_SIZE", "1");
    MEMBERS.into_iter().for_each(|id| start(&mut cluster, id, traces));

    // Each leader dies as soon as it may work, and comes back.
    let mut leaderships = vec![wait_for("a first leader", || leadership(&cluster, &[]))];
    // The first leader works at once, so a kill could lose its election's spans. Its successors
    // wait for a lease to expire, which leaves time for the export.
    wait_for("its votes to be exported", || has_votes(leaderships[0].1).then_some(()));
    for _ in 0..CRASHES {
        let killed = leaderships.last().expect("the first").0.clone();
        cluster.kill(&killed);
        leaderships.push(wait_for("the next", || leadership(&cluster, &[&killed])));
        start(&mut cluster, &killed, traces);
        wait_for("it to be back", || cluster.has_printed(&killed, "leader ").then_some(()));
    }

    // Leave one member without a quorum until the alert fires.
    let survivor = if leaderships.last().expect("one").0 == "a" { "b" } else { "a" };
    MEMBERS.into_iter().filter(|id| *id != survivor).for_each(|id| cluster.kill(id));
    prometheus.wait_for_alert("RaftNoLeader", "demo");
    let restarted = MEMBERS.into_iter().find(|id| *id != survivor && *id != "c").expect("another");
    start(&mut cluster, restarted, traces);
    leaderships.push(wait_for("a leader again", || leadership(&cluster, &[])));
    (cluster, leaderships)
}

#[test]
#[ignore = "needs jaeger, prometheus"]
fn jaeger_and_prometheus_answer_each_question() {
    let prometheus = Prometheus::start(FACTOR);
    let (_jaeger, address, [traces, _]) = jaeger();
    let has_span = |wanted: &dyn Fn(&Span) -> bool| {
        let traces = MEMBERS.into_iter().filter_map(|id| api::search(&address, &service(id), None));
        traces.flatten().flat_map(|trace| of_otlp(&trace)).any(|span| wanted(&span))
    };
    let has_votes = |term| {
        let id = format!("demo/main/{term}");
        has_span(&|span| {
            span.text("raft.election.id") == Some(&id) && span.is_true("raft.vote.granted")
        })
    };

    let (mut cluster, leaderships) = stage_faults(&prometheus, &traces, has_votes);
    // `c` drops a span only after two sampled heartbeats, and may have been killed sooner so far.
    start(&mut cluster, "c", &traces);

    let assert_answered = |question, wanted: &dyn Fn(&Span) -> bool| {
        wait_for(question, || has_span(wanted).then_some(()));
    };
    for (leader, term) in &leaderships {
        assert_answered("who led?", &|span| {
            span.is_a("raft.leaderless")
                && span.int("raft.term") == Some(term.cast_signed())
                && span.text("raft.leader.id") == Some(leader)
        });
        wait_for("who voted for it?", || has_votes(*term).then_some(()));
    }

    assert_answered("who refused, and why?", &|span| {
        span.name.ends_with(".deny") && span.text("raft.vote.reason").is_some_and(|why| why != "ok")
    });
    assert_answered("what stopped the group?", &|span| {
        span.name == "raft.leaderless.no_quorum"
            && span.end - span.start > 1_000_000_000
            && span.int("raft.leaderless.attempts") > Some(1)
    });
    assert_answered("which election ended it?", &|span| {
        span.name == "raft.election.won" && span.text("raft.link.leaderless").is_some()
    });

    let lost = r#"raft_telemetry_dropped_total{raft_node_id="c", raft_telemetry_item="export"}"#;
    let lost = format!("max_over_time({lost}[1h]) > 0");
    wait_for("what is missing in the trace?", || prometheus.answer(&lost));
}

#[test]
#[ignore = "needs tempo, prometheus"]
fn live_tempo_answers_each_question() {
    let (_tempo, address, traces) = tempo();
    let prometheus = Prometheus::start(FACTOR);
    let (_cluster, leaderships) = stage_faults(&prometheus, &traces, |term| {
        let election = format!(r#"span.raft.election.id = "demo/main/{term}""#);
        let granted = format!("{{ {election} && span.raft.vote.granted = true }}");
        tempo_search(&address, &granted).is_some_and(|found| !found.is_empty())
    });

    let assert_answered = |question: &str, query: &str| {
        wait_for(&format!("{question} {query}"), || {
            (!tempo_search(&address, query)?.is_empty()).then_some(())
        });
    };
    for (leader, term) in &leaderships {
        // This holds even for a term that `c` won, although `c` exports nothing.
        let of_term = format!(r#"span.raft.term = {term} && span.raft.leader.id = "{leader}""#);
        assert_answered("who led?", &format!(r#"{{ name =~ "raft.leaderless.*" && {of_term} }}"#));
        // The voter's span has the vote. If the voter is `c`, only the candidate's has it.
        let votes = format!(r#"span.raft.election.id = "demo/main/{term}""#);
        let granted = format!("{{ {votes} && span.raft.vote.granted = true }}");
        assert_answered("who voted for it?", &granted);
    }

    assert_answered(
        "who refused, and why?",
        r#"{ name =~ "raft.*deny" && span.raft.vote.reason != "ok" }"#,
    );
    let no_quorum = r#"name = "raft.leaderless.no_quorum" && duration > 1s"#;
    assert_answered("what stopped the group?", &format!("{{ {no_quorum} }}"));
    assert_answered(
        "whom did it not reach?",
        &format!("{{ {no_quorum} && span.raft.leaderless.attempts > 1 }}"),
    );
    assert_answered(
        "which election ended it?",
        r#"{ name = "raft.election.won" && span.raft.link.leaderless != nil }"#,
    );
}
