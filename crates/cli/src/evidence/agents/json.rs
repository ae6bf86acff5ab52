//! `--json` of the commands that analyze traces of AI agents. A value that they lack is `null`.

use std::collections::BTreeMap;

use hustings_trace::Name;
use hustings_trace::agents::{Act, Cascades, Kind, RepeatedStep, Request};
use hustings_trace::internal::agents::{Edge, Graph, Node, RequestDetails};
use serde_json::{Value, json};

use super::CallTotals;

/// Returns one named row of a table of totals.
pub(crate) fn row(name: Option<&Name>, totals: &CallTotals) -> Value {
    let mut row = sum(totals);
    row["name"] = json!(name.map(|name| &**name));
    row
}

pub(crate) fn sum(totals: &CallTotals) -> Value {
    let CallTotals { cost, without_usage, is_sampled, .. } = totals;
    let [input, output] = known_tokens(cost.tokens);
    let money = cost.money.iter().map(|(currency, amount)| (&**currency, amount));
    json!({
        "calls": cost.calls,
        "failed": cost.failed,
        "input_tokens": input,
        "output_tokens": output,
        "calls_without_usage": without_usage,
        "lower_bound": totals.is_lower_bound(),
        "sampled": is_sampled,
        "took_s": cost.took.as_secs_f64(),
        "cost": money.collect::<BTreeMap<_, _>>(),
    })
}

/// Maps unrecorded counts to `None`. No call has 0 input tokens, but an embedding has 0 output.
fn known_tokens([input, output]: [u64; 2]) -> [Option<u64>; 2] {
    [(input > 0).then_some(input), (input > 0 || output > 0).then_some(output)]
}

/// Returns one request in full, with the requests that it triggered.
pub(crate) fn details(found: &Request, details: &RequestDetails<'_>) -> Value {
    let triggered: Vec<Value> = details.triggered().iter().copied().map(request).collect();
    merge(merge(request(found), details.to_json()), json!({ "triggered": triggered }))
}

fn merge(mut object: Value, more: Value) -> Value {
    if let (Value::Object(fields), Value::Object(more)) = (&mut object, more) {
        fields.extend(more);
    }
    object
}

fn request(request: &Request) -> Value {
    json!({
        "trace": format!("{:032x}", request.trace),
        "task": request.task.as_deref(),
        "from": request.from.to_string(),
        "took_s": request.lasted.as_secs_f64(),
        "waited_s": request.waited.as_secs_f64(),
        "unknown_gaps": request.unknown_gaps(),
        "worked_s": request.worked.as_secs_f64(),
        "shares": request.shares().to_json(),
        "waiting": request.is_waiting(),
        "resumed": request.resumed,
        "repeated_steps": request.repeated_steps().iter().map(repeated_step).collect::<Vec<_>>(),
        "outcome": request.outcome().map(|outcome| &**outcome),
        "error": request.error().map(|error| &**error),
        "total": sum(&CallTotals::of(&request.acts)),
        "acts": request.acts.iter().map(|each| act(each, request.from.0)).collect::<Vec<_>>(),
    })
}

fn repeated_step(step: &RepeatedStep) -> Value {
    json!({
        "step": &*step.step,
        "worker": &*step.worker,
        "lost": step.is_lost,
        "ran_s": step.ran.map(|ran| ran.as_secs_f64()),
    })
}

/// `from` is the start of the request, in Unix nanoseconds.
fn act(act: &Act, from: u64) -> Value {
    let kind = match act.kind {
        Kind::Announced => "announced",
        Kind::Awarded => "awarded",
        Kind::Waited => "waited",
        Kind::Resumed => "resumed",
        Kind::Reported => "reported",
        Kind::Worked => "worked",
        Kind::Asked => "asked",
        Kind::Model => "model",
        Kind::Tool => "tool",
    };
    let [input, output] = known_tokens(act.tokens);
    let money = act.cost.iter().map(|(amount, currency)| (&**currency, amount));
    json!({
        "kind": kind,
        "span": format!("{:016x}", act.id),
        "parent": (act.parent != 0).then(|| format!("{:016x}", act.parent)),
        "offset_s": act.start.saturating_sub(from) as f64 / 1e9,
        "took_s": act.took().as_secs_f64(),
        "by": act.by.as_deref(),
        "about": act.about.as_deref(),
        "detail": act.detail.as_deref(),
        "input_tokens": input,
        "output_tokens": output,
        "cost": money.collect::<BTreeMap<_, _>>(),
        "error": act.error.as_deref(),
        "error_message": act.error_message(),
        "job": act.job(),
        "election": act.election.as_deref(),
    })
}

/// Returns who calls whom. `cascades` adds the agents in which errors and slowdowns began.
pub(crate) fn graph(
    graph: &Graph,
    cascades: &Cascades,
    is_lower_bound: bool,
    is_sampled: bool,
) -> Value {
    let bottleneck = graph.bottleneck();
    let graph = json!({
        "requests": graph.requests,
        "lower_bound": is_lower_bound,
        "sampled": is_sampled,
        "leader": graph.leader.as_deref(),
        "nodes": graph.nodes.iter().map(|(name, it)| node(name, it)).collect::<Vec<_>>(),
        "edges": graph.edges.iter().map(|((from, to), it)| edge(from, to, it)).collect::<Vec<_>>(),
        "single_points": graph.single_points().map(|name| &**name).collect::<Vec<_>>(),
        "bottleneck": bottleneck
            .map(|((from, to), share)| json!({ "from": &**from, "to": &**to, "share": share })),
    });
    merge(graph, cascades.to_json())
}

fn node(name: &Name, node: &Node) -> Value {
    json!({
        "name": &**name,
        "kind": if node.is_asked { "model_or_tool" } else { "agent" },
        "requests": node.requests,
        "terms_led": node.led,
    })
}

fn edge(from: &Name, to: &Name, edge: &Edge) -> Value {
    let at = |percent| edge.took.percentile(percent).map(|took| took.as_secs_f64());
    json!({
        "from": &**from,
        "to": &**to,
        "calls": edge.cost.calls,
        "failed": edge.cost.failed,
        "triggered": edge.triggered,
        "took_s": edge.cost.took.as_secs_f64(),
        "p50_s": at(50),
        "p99_s": at(99),
    })
}
