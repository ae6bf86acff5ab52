//! Reports on agent requests, from a trace that `examples/agents` exported to Jaeger. It has one
//! task whose leader was killed, and one that ran normally.
//!
//! An `Act` is one operation of an agent, such as a model call, as read from its spans.

use crate::support::agent_spans as spans;
use std::time::Duration;

use hustings_trace::Reader;
use hustings_trace::agents::{Act, Kind, requests};
use hustings_trace::internal::agents::{Costs, Graph};

use crate::support::samples;

mod cascades;
mod failures;
mod kills;
mod libraries;
mod links;
mod nesting;
mod orphans;
mod steps;
mod tasks;
mod workers;
mod workflows;

/// Reads the sample `times` times, and returns its agent spans.
fn acts(times: usize) -> Vec<Act> {
    let mut reader = Reader::new().with_acts();
    for _ in 0..times {
        let mut discard = |read: Result<_, _>| drop(read.expect("it can be read"));
        reader.read_file(samples::path("delegation.json.gz"), &mut discard);
    }
    reader.take_acts()
}

#[test]
fn a_request_lists_its_steps_and_waiting_times() {
    let found = requests(&acts(1));
    assert_eq!(found.iter().map(|request| request.resumed).collect::<Vec<_>>(), [1, 0]);

    let report = found[0].to_string();
    let steps: Vec<&str> =
        report.lines().filter_map(|line| line.split_once(" ms  ")).map(|(_, step)| step).collect();
    let expected = [
        "the task is announced",
        "assigns research to researcher (elected in T",
        "stalled for ",
        "researcher works for ",
        "researcher calls the model small: ",
        "takes over from orchestrator-",
        "assigns research to researcher (elected in T",
        "researcher works for ",
        "assigns write to writer (elected in T",
        "writer works for ",
        "writer calls the model small: ",
        "reports: done (elected in T",
    ];

    assert_eq!(steps.len(), expected.len(), "{report}");
    for part in expected {
        assert!(steps.iter().any(|step| step.contains(part)), "{part}: {report}");
    }
    assert!(
        report.contains("resumed by another leader")
            && report.contains("1910 tokens, 0.000880 EUR"),
        "{report}"
    );

    assert!(found[0].waited > Duration::from_millis(100) && found[0].worked < found[0].waited);
    let shares = found[1].shares();
    assert_eq!((shares.no_leader, shares.queued), (Duration::ZERO, found[1].waited));
}

/// Jaeger drops a link's attributes, so the relation is also an attribute of the span.
#[test]
fn span_links_are_read_from_every_format() {
    let mut otlp = Reader::new().with_acts();
    let mut discard = |read: Result<_, _>| drop(read.expect("it can be read"));
    otlp.read_file(samples::path("agents.jsonl.gz"), &mut discard);

    for acts in [acts(1), otlp.take_acts()] {
        let awards = acts.iter().filter(|act| act.kind == Kind::Awarded);
        assert!(awards.clone().count() > 1);
        for act in awards {
            let relations: Vec<&str> = act.links.iter().map(|link| &*link.relation).collect();
            assert_eq!(relations, ["authorized_by"], "{act:?}");
            assert!(act.links[0].trace != act.trace && act.links[0].id != 0);
        }
    }
}

/// A backend gives a trace once for each of its services.
#[test]
fn duplicate_agent_spans_count_once() {
    assert_eq!(acts(2), acts(1));
    let costs = Costs::of(&acts(2));
    assert_eq!(costs.tokens(), [2 * 1680, 2 * 230]);
    assert_eq!(costs.rows.iter().map(|row| row.cost.calls).sum::<u64>(), 4);
    assert!(costs.rows.iter().all(|row| row.agent.is_some() && row.election.is_some()));
}

#[test]
fn the_graph_shows_leaders_and_single_points_of_failure() {
    let graph = Graph::of(&acts(1));
    let leaders = graph.nodes.iter().filter(|(_, node)| node.led > 0);
    assert!(
        leaders.clone().count() >= 2
            && leaders.clone().all(|(name, _)| name.starts_with("orchestrator-"))
    );
    assert!(
        graph
            .edges
            .keys()
            .any(|(from, to)| from.starts_with("orchestrator-") && *to == "researcher")
    );
    assert!(graph.single_points().any(|name| *name == "small"));

    let (mermaid, dot) = (graph.mermaid(), graph.dot());
    assert!(
        mermaid.contains("([\"small\"])")
            && dot.contains("\"small\" [label=\"small\" shape=ellipse]")
    );
}

#[test]
fn the_svg_graph_has_separate_boxes_arrows_and_findings() {
    let graph = Graph::of(&acts(1));
    let leader = graph.leader.as_ref().expect("a leader");
    assert!(graph.nodes[leader].led > 0);

    let svg = graph.svg();
    let boxes: Vec<[f64; 4]> =
        svg.lines().filter(|line| line.contains("class=\"box")).map(bounds).collect();
    assert_eq!(boxes.len(), graph.nodes.len());
    for (at, [x, y, width, height]) in boxes.iter().enumerate() {
        for [left, top, other_width, other_height] in &boxes[at + 1..] {
            let apart = x + width < *left
                || left + other_width < *x
                || y + height < *top
                || top + other_height < *y;
            assert!(apart, "two boxes meet: {svg}");
        }
    }

    assert_eq!(svg.matches("class=\"way").count(), 2 * graph.edges.len(), "a line and its tip");
    assert!(svg.contains("class=\"box leads\"") && svg.contains("p99 "));
    let findings = graph.findings();
    assert!(
        findings.len() == 2 && findings.iter().all(|finding| svg.contains(finding)),
        "{findings:?}"
    );
}

/// Parses the x, y, width and height of an SVG element.
fn bounds(line: &str) -> [f64; 4] {
    ["x", "y", "width", "height"].map(|key| {
        let (_, value) = line.split_once(&format!(" {key}=\"")).expect(key);
        value.split('"').next().and_then(|value| value.parse().ok()).expect(key)
    })
}

/// Covers a name that would break a diagram, a cycle of spans, and huge numbers.
#[test]
fn markup_cycles_and_huge_numbers_in_a_trace_break_no_report() {
    let span = |id: u64, parent: u64, name: &str, tags: &str| {
        format!(
            r#"{{"operationName":"{name}","traceID":"ab","spanID":"{id:x}","startTime":{id},"duration":18446744073709,
                "references":[{{"refType":"CHILD_OF","spanID":"{parent:x}"}}],"tags":[{tags}]}}"#
        )
    };
    let tag = |key: &str, value: &str| format!(r#"{{"key":"{key}","value":{value}}}"#);
    let model = [
        tag("gen_ai.request.model", r#""a\"]; <script>""#),
        tag("gen_ai.usage.input_tokens", "18446744073709551615"),
        tag("gen_ai.usage.output_tokens", "18446744073709551615"),
        tag("agent.cost.amount", "-1e308"),
        tag("agent.cost.currency", r#""""#),
    ];
    let spans = [span(1, 2, "chat x", &model.join(",")), span(2, 1, "chat x", &model.join(","))];
    let text = format!(r#"{{"data":[{{"spans":[{}]}}]}}"#, spans.join(",")).replace('\n', "");

    let mut reader = Reader::new().with_acts();
    reader.read("hostile", text.as_bytes(), &mut |read| drop(read.expect("it can be read")));
    let acts = reader.take_acts();

    assert_eq!(acts.iter().map(|act| act.kind).collect::<Vec<_>>(), [Kind::Model, Kind::Model]);
    assert!(requests(&acts)[0].to_string().contains("tokens"));
    let graph = Graph::of(&acts);
    assert!(!graph.svg().contains("<script"));
    assert!(!graph.mermaid().contains("a\"]") && graph.dot().contains("a\\\"]"));
    assert!(graph.bottleneck().is_none() && Costs::of(&acts).total().len() == 1);
}
