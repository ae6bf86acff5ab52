//! Elections of three real processes, read back from the real Jaeger, Tempo, collector and
//! Prometheus, started from the files in `examples/backends`.
//!
//! Each test is ignored by default, and fails if its program is not on PATH.

mod agents;
mod alerts;
mod causes;
mod dashboard;
mod names;
mod night;
pub(super) mod queries;
mod read;
mod replay;
mod sampling;
mod tool;

use std::collections::BTreeSet;

use crate::processes::member::{NodeCluster, wait_for};
use crate::support::backends::jaeger as api;
use crate::support::backends::program::{Program, addresses, config, escaped, get_json, port};
use crate::support::backends::servers::{jaeger, otelcol, tempo};
use crate::support::process::find;
use hustings::internal::registry;
use read::{Span, of_otlp, of_tempo, of_zipkin};

const MEMBERS: [&str; 3] = ["a", "b", "c"];

/// The root of an election that was won.
const WON: &str = "raft.election.won";

/// Returns the first trace of a won election whose id is not in `known`.
fn new_won_election(traces: Vec<Vec<Span>>, known: &[&str]) -> Option<Vec<Span>> {
    let is_new = |span: &Span| span.name == WON && !known.contains(&span.trace.as_str());
    traces.into_iter().find(|trace| trace.iter().any(is_new))
}

fn root(trace: &[Span]) -> &Span {
    trace.iter().find(|span| span.name == WON).expect("a root")
}

/// Whether the trace has a vote that a member other than the winner granted.
fn has_verdict(trace: &[Span]) -> bool {
    let winner = &root(trace).service;
    trace.iter().any(|span| span.name == "raft.vote.grant" && span.service != *winner)
}

/// The tree is whole: each span has its parent, rounds are below the election, verdicts below
/// requests.
fn assert_tree(trace: &[Span]) {
    let parent =
        |span: &Span| trace.iter().find(|other| Some(&other.id) == span.parent.as_ref()).cloned();
    // A snapshot arrives before its parent, such as a slow voter's write.
    for span in trace.iter().filter(|span| span.name != "raft.snapshot") {
        assert!(
            span.parent.is_none() || parent(span).is_some(),
            "{} has lost its parent",
            span.name
        );
        let expected = match span.name.as_str() {
            WON => None,
            "raft.pre_vote" | "raft.vote" | "raft.establish" => Some(WON),
            "raft.pre_vote.request" => Some("raft.pre_vote"),
            "raft.vote.request" => Some("raft.vote"),
            "raft.pre_vote.grant" | "raft.pre_vote.deny" => Some("raft.pre_vote.request"),
            "raft.vote.grant" | "raft.vote.deny" => Some("raft.vote.request"),
            _ => continue,
        };
        assert_eq!(
            parent(span).map(|parent| parent.name).as_deref(),
            expected,
            "the parent of {}",
            span.name
        );
        assert_eq!(
            span.kind_of("raft.term"),
            Some("int"),
            "the term of {} is an integer",
            span.name
        );
    }

    let verdicts: Vec<&Span> = trace.iter().filter(|span| span.name == "raft.vote.grant").collect();
    assert!(
        verdicts.iter().any(|span| span.text("raft.vote.reason") == Some("ok")),
        "{verdicts:?}"
    );
}

/// Starts three members, kills their first leader, and returns the traces of both elections.
/// `ahead` names a member whose clock is 2 s ahead. `traces` fetches a service's traces from the
/// backend.
fn two_elections(
    endpoint: &str,
    ahead: Option<&str>,
    variables: &[(&str, &str)],
    mut traces: impl FnMut(&str) -> Option<Vec<Vec<Span>>>,
) -> (Vec<Span>, Vec<Span>) {
    let mut cluster = NodeCluster::plain(&MEMBERS).exporting_to(endpoint);
    for (name, value) in variables {
        cluster.set(name, *value);
    }
    for id in MEMBERS {
        let skew: &[&str] = if ahead == Some(id) { &["--clock-ahead", "2000"] } else { &[] };
        cluster.start_with(id, &[skew, &["--tolerate-pauses", "2000"]].concat());
    }

    let first_leader = wait_for("a first leader", || cluster.leader(&[]));
    let first = wait_for("the first election", || {
        new_won_election(traces(&service(&first_leader))?, &[]).filter(|trace| has_verdict(trace))
    });

    cluster.kill(&first_leader);
    let second_leader = wait_for("a second leader", || cluster.leader(&[&first_leader]));
    let second = wait_for("the second election", || {
        new_won_election(traces(&service(&second_leader))?, &[&root(&first).trace])
            .filter(|trace| has_verdict(trace))
    });

    assert_eq!((&root(&first).service, &root(&second).service), (&first_leader, &second_leader));
    assert_tree(&first);
    assert_tree(&second);
    (first, second)
}

/// Returns the `service.name` of a node's spans.
fn service(node: &str) -> String {
    format!("demo/{node}")
}

/// Asserts that the second election names the first in a span attribute, which also shows in a
/// viewer that hides the attributes of links.
fn assert_links_to_previous(first: &[Span], second: &[Span]) {
    let before = root(second).text("raft.link.previous_election");
    assert_eq!(before, Some(root(first).trace.as_str()), "{second:?}");
}

/// Whether a span may have that name, its outcome included.
fn is_emitted(name: &str) -> bool {
    let is_value = |attribute: &str, value: &str| {
        let entry = registry::ATTRIBUTES.iter().find(|entry| entry.name == attribute);
        entry.is_some_and(|entry| entry.values.contains(&value))
    };
    registry::SPANS.iter().any(|span| {
        let outcome = name.strip_prefix(span.name).and_then(|rest| rest.strip_prefix('.'));
        span.name == name || outcome.is_some_and(|outcome| is_value(span.named_by, outcome))
    })
}

fn jaeger_traces(address: &str, service: &str) -> Option<Vec<Vec<Span>>> {
    Some(api::search(address, service, Some(WON))?.iter().map(of_otlp).collect())
}

#[test]
#[ignore = "needs jaeger"]
fn jaeger_shows_each_vote_request_with_its_voter_and_reason() {
    let (_jaeger, address, [endpoint, _]) = jaeger();

    let (first, second) =
        two_elections(&endpoint, None, &[], |service| jaeger_traces(&address, service));
    assert_links_to_previous(&first, &second);
    tool::assert_explains(["--jaeger", &address], &first, &second);

    // The trace can also be fetched by its id.
    let by_id = api::trace(&address, &root(&second).trace).expect("the trace");
    assert!(of_otlp(&by_id).len() >= second.len());

    // The service of the elections lists nothing else, and the failover first.
    wait_for("the failover in the first row", || {
        let listed =
            Vec::from_iter(api::search(&address, "demo/elections", None)?.iter().map(of_otlp));
        let has_election = |trace: &Vec<Span>| trace.iter().any(|span| span.is_a("raft.election"));
        let mut won = listed.iter().flatten().filter(|span| span.name == WON);
        (listed.iter().all(has_election) && won.next()?.trace == root(&second).trace).then_some(())
    });

    // The manual's searches name real spans, and those with tags find a trace.
    let won = root(&second);
    assert_eq!(won.text("raft.wait.cause"), Some("tolerate_pauses"), "{won:?}");
    for (operation, tags) in queries::searches_of_jaeger() {
        assert!(operation.as_deref().is_none_or(is_emitted), "no span is called {operation:?}");
        if tags.is_empty() {
            continue;
        }

        // Early releases of Jaeger 2 cannot search for attributes in v3, so this compares them.
        let is_found = |span: &serde_json::Value| {
            let attributes = api::attributes(span);
            operation.as_ref().is_none_or(|name| span["name"] == **name)
                && tags.iter().all(|(key, value)| attributes.get(key) == Some(value))
        };
        wait_for(&format!("an answer to {operation:?} {tags:?}"), || {
            let search = |id: &&str| api::search(&address, &service(id), operation.as_deref());
            let mut traces = MEMBERS.iter().filter_map(search).flatten();
            traces.any(|trace| api::spans(&trace).any(is_found)).then_some(())
        });
    }

    // The dead leader was asked: the call failed, or was still open when the round was decided.
    let dead = &root(&first).service;
    let requests = second
        .iter()
        .filter(|span| span.text("raft.peer.id") == Some(dead) && span.name.ends_with(".request"));
    let is_unanswered = |span: &Span| {
        span.text("raft.vote.reason") == Some("unanswered") || span.text("error.type").is_some()
    };
    assert!(
        requests.clone().count() > 0 && requests.clone().all(is_unanswered),
        "{:?}",
        requests.collect::<Vec<_>>()
    );
}

/// A calm cluster must keep its signs of life, or nothing shows that it has died.
#[test]
#[ignore = "needs jaeger"]
fn a_calm_cluster_that_is_killed_does_not_read_as_healthy() {
    let (_jaeger, address, [endpoint, _]) = jaeger();
    let mut cluster = NodeCluster::plain(&MEMBERS).exporting_to(&endpoint);
    for id in MEMBERS {
        cluster.start_with(id, &["--tolerate-pauses", "2000"]);
    }

    // That takes 75 s.
    for count in 1..=15 {
        let signs = || api::search(&address, &service("a"), Some("raft.alive"));
        wait_for("a sign of life", || signs().filter(|all| all.len() >= count));
    }
    for id in MEMBERS {
        cluster.kill(id);
    }

    let silent_for = wait_for("the silence", || {
        let why = tool::run(&["why", "--json", "--jaeger", &address]);
        let why: serde_json::Value = serde_json::from_slice(&why.stdout).expect("JSON");
        why["state"]["silent_for_s"].as_f64()
    });
    assert!(silent_for < 30.0, "noticed only after {silent_for} s");
}

/// One member's wall clock is 2 s ahead, and Jaeger shows its spans there. If it moved them, it
/// would also move a frozen member's late vote into the election. The test exports once by gRPC, and once by HTTP.
#[test]
#[ignore = "needs jaeger"]
fn jaeger_keeps_the_times_that_the_members_recorded() {
    let http = [("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf")];
    for (protocol, (ahead, variables)) in [("a", &[][..]), ("b", &http)].into_iter().enumerate() {
        // Both clusters have the same service names, so a shared Jaeger would mix their elections.
        let (_jaeger, address, endpoints) = jaeger();
        let endpoint = &endpoints[protocol];
        let (first, second) = two_elections(endpoint, Some(ahead), variables, |service| {
            jaeger_traces(&address, service)
        });

        // That member voted or campaigned in at least one of the elections.
        let is_outside_its_parent = |trace: &Vec<Span>| {
            trace.iter().any(|span| {
                let parent = trace.iter().find(|other| Some(&other.id) == span.parent.as_ref());
                parent.is_some_and(|parent| span.start > parent.end || span.end < parent.start)
            })
        };
        assert!([&first, &second].into_iter().any(is_outside_its_parent), "{first:?} {second:?}");
    }
}

/// The ids of the traces that a query finds.
fn tempo_search(address: &str, query: &str) -> Option<BTreeSet<String>> {
    let found = get_json(address, &format!("/api/search?limit=100&q={}", escaped(query)))?;
    let ids = found["traces"].as_array()?.iter().filter_map(|trace| trace["traceID"].as_str());
    // Tempo leaves leading zeros out.
    Some(ids.map(|id| format!("{id:0>32}")).collect())
}

#[test]
#[ignore = "needs tempo"]
fn live_tempo_finds_elections_by_term_and_by_reason() {
    let (_tempo, address, endpoint) = tempo();

    let by_id = |id: &str| Some(of_tempo(id, &get_json(&address, &format!("/api/traces/{id}"))?));
    let search = |query: &str| tempo_search(&address, query);

    let (first, second) = two_elections(&endpoint, None, &[], |service| {
        let query = format!("{{ resource.service.name = \"{service}\" && name = \"{WON}\" }}");
        Some(search(&query)?.iter().filter_map(|id| by_id(id)).collect())
    });
    assert_links_to_previous(&first, &second);
    tool::assert_explains(["--tempo", &address], &first, &second);

    // Numbers are found by number, reasons by text.
    let term = root(&second).int("raft.term").expect("a term");
    for query in [
        format!("{{ name =~ \"raft.election.*\" && span.raft.term = {term} }}"),
        format!("{{ span.raft.term > {} && span.raft.vote.reason = \"ok\" }}", term - 1),
    ] {
        wait_for(&query, || search(&query)?.contains(&root(&second).trace).then_some(()));
    }

    let others =
        search(&format!("{{ name =~ \"raft.election.*\" && span.raft.term = {} }}", term + 7))
            .expect("an answer");
    assert!(others.is_empty(), "{others:?}");
}

/// Stops the leader with SIGTERM, and returns its name. `gone` lists those stopped before.
fn stop_leader(cluster: &mut NodeCluster, gone: &[&str]) -> String {
    let leader = wait_for("a leader", || cluster.leader(gone));
    cluster.terminate(&leader);
    cluster.wait_for_exit(&leader);
    leader
}

/// Two leaders hand over, and the collector keeps 0% of uneventful traces. Heartbeats to the first
/// leader fail once it has stopped, but only a heartbeat trace that ends a gap may be kept.
#[test]
#[ignore = "needs otelcol"]
fn the_collector_keeps_elections_and_drops_routine_heartbeats() {
    let (collector, [endpoint, _]) = otelcol(&["otelcol.yaml"], "0", None);
    let file = collector.folder().join("traces.jsonl");
    let kept = || -> Vec<Span> {
        let text = std::fs::read_to_string(&file).unwrap_or_default();
        // The last line may still be under way.
        text.lines()
            .filter_map(|line| serde_json::from_str(line).ok())
            .flat_map(|line| of_otlp(&line))
            .collect()
    };

    let mut cluster = NodeCluster::new(&MEMBERS, &endpoint).with_short_lease();
    cluster.start_all(&[]);
    let first = stop_leader(&mut cluster, &[]);
    let leaders = [first.clone(), stop_leader(&mut cluster, &[&first])];
    // The second leadership ends last, so by its arrival the earlier spans have been sampled.
    let spans = wait_for("the second leadership", || {
        let spans = kept();
        let ended = |span: &Span| span.is_a("raft.leadership") && span.service == leaders[1];
        spans.iter().any(ended).then_some(spans)
    });

    let of_leader = |name: &str, leader: &String| {
        spans.iter().find(|span| span.is_a(name) && span.service == *leader).cloned()
    };
    for leader in &leaders {
        for name in ["raft.election", "raft.leaderless", "raft.transfer", "raft.leadership"] {
            assert!(of_leader(name, leader).is_some(), "{leader} lacks its {name}: {spans:?}");
        }
        let election = of_leader("raft.election", leader).expect("it was found").trace;
        let voters = spans.iter().filter(|span| span.trace == election && span.service != *leader);
        assert!(voters.count() > 0, "each member exports by itself");
    }

    let gaps = spans.iter().filter(|span| span.kind_of("raft.heartbeat.gap").is_some());
    let gaps: BTreeSet<_> = gaps.map(|span| &span.trace).collect();
    let is_noise =
        |span: &&Span| span.name.starts_with("raft.heartbeat") && !gaps.contains(&span.trace);
    let noise: Vec<_> = spans.iter().filter(is_noise).collect();
    assert!(noise.is_empty(), "{noise:?}");
}

#[test]
#[ignore = "needs promtool"]
fn the_alert_rules_pass_their_promtool_tests() {
    let promtool = find("promtool");
    let tests = ["rules_test.yaml", "rules_restarts_test.yaml", "rules_duplicates_test.yaml"]
        .map(|file| ("test", file));
    for (what, file) in [("check", "rules.yaml")].into_iter().chain(tests) {
        let mut command = std::process::Command::new(&promtool);
        let output =
            command.args([what, "rules"]).arg(config(file)).output().expect("promtool runs");
        let printed = String::from_utf8_lossy(&output.stdout).into_owned()
            + &String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && printed.contains("SUCCESS"), "{what}: {printed}");
    }
}

/// Zipkin does not accept OTLP, so the collector converts the spans.
#[test]
#[ignore = "needs otelcol, java and HUSTINGS_ZIPKIN_JAR"]
fn zipkin_shows_the_span_tree_through_the_collector() {
    let jar = std::env::var_os("HUSTINGS_ZIPKIN_JAR")
        .expect("set HUSTINGS_ZIPKIN_JAR to Zipkin's server jar");
    let java = find("java");
    let [address] = addresses();
    let mut zipkin = Program::start("zipkin", &java, |command, _| {
        command.arg("-Xmx256m").arg("-jar").arg(jar).env("QUERY_PORT", port(&address));
    });
    zipkin.ready(&address, "/health");
    let (_collector, [endpoint, _]) =
        otelcol(&["otelcol.yaml", "otelcol-zipkin.yaml"], "100", Some(&address));

    let by_id = |id: &str| Some(of_zipkin(&get_json(&address, &format!("/api/v2/trace/{id}"))?));

    let (first, second) = two_elections(&endpoint, None, &[], |service| {
        let found = get_json(
            &address,
            &format!("/api/v2/traces?serviceName={service}&spanName={WON}&limit=50"),
        )?;
        let ids = found.as_array()?.iter().filter_map(|trace| trace[0]["traceId"].as_str());
        Some(ids.filter_map(by_id).collect())
    });
    assert_links_to_previous(&first, &second);
}
