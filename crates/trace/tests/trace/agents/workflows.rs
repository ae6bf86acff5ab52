//! How the workflow, chain and retrieval spans of AI frameworks set a request's duration and error.
//!
//! The span builders take `[trace id, span id, parent id]`, and then the start and the end in
//! milliseconds. The first argument of `chat` is its number of input tokens.

use hustings_trace::agents::{Act, Cascades, Kind, Request, requests};
use hustings_trace::internal::agents::{Graph, TaskStats};

use super::libraries::{edges, rows};
use super::spans::{Span, agent, chat, read, span};

const GEN_AI: &str = "gen_ai.operation.name";
const OPEN_INFERENCE: &str = "openinference.span.kind";

fn workflow(ids: [u64; 3], from: u64, to: u64) -> Span {
    span("invoke_workflow trip", ids, from, to).with(GEN_AI, "invoke_workflow")
}

fn chain(ids: [u64; 3], from: u64, to: u64) -> Span {
    span("RunnableSequence", ids, from, to).with(OPEN_INFERENCE, "CHAIN")
}

/// A run as LangSmith exports it: with its own kind, and the nearest operation of GenAI.
fn langsmith(kind: &str, operation: &str, ids: [u64; 3], from: u64, to: u64) -> Span {
    span("Run", ids, from, to).with("langsmith.span.kind", kind).with(GEN_AI, operation)
}

fn only_request(spans: &[Span]) -> Request {
    let [request] = requests(&read(spans).0).try_into().expect("one request");
    request
}

/// The length in milliseconds, and the error.
fn result(request: &Request) -> (u128, Option<&str>) {
    (request.lasted.as_millis(), request.error().map(|error| &**error))
}

#[test]
fn the_outermost_workflow_or_chain_gives_the_length_and_the_outcome() {
    let other = |key, operation| span("answer", [1, 1, 0], 0, 10_000).with(key, operation);
    for outer in [
        workflow([1, 1, 0], 0, 10_000).with("gen_ai.request.model", "small"),
        chain([1, 1, 0], 0, 10_000),
        other(GEN_AI, "chain").with("gen_ai.request.model", "small"),
        other("traceloop.span.kind", "workflow"),
        other("traceloop.span.kind", "task"),
        other("ai.operationId", "ai.generateText"),
    ] {
        let inner = [chain([1, 2, 1], 400, 2000), chat(100, [1, 3, 2], 500, 1500)];
        let request = only_request(&[&[outer.failed("timeout")], &inner[..]].concat());

        assert_eq!(result(&request), (10_000, Some("timeout")), "{request}");
        // The acts are the outer span and the chat. Only the chat counts as time worked.
        assert_eq!((request.acts.len(), request.worked.as_millis()), (2, 1000), "{request}");
        assert_eq!(TaskStats::of(&[&request]).outcomes.get("failed"), Some(&1));
    }
}

#[test]
fn of_langsmiths_runs_only_models_tools_and_retrievers_are_calls() {
    let request = only_request(&[
        langsmith("chain", "chain", [1, 1, 0], 0, 3000),
        langsmith("retriever", "embeddings", [1, 2, 1], 10, 20),
        langsmith("prompt", "chat", [1, 3, 1], 20, 30),
        langsmith("llm", "chat", [1, 4, 1], 30, 35),
        langsmith("parser", "parser", [1, 5, 1], 40, 50).with("gen_ai.request.model", "small"),
        langsmith("tool", "execute_tool", [1, 6, 1], 50, 60),
    ]);

    assert_eq!(result(&request), (3000, None), "{request}");
    let calls = request.acts.iter().filter(|act| act.id != 1).map(|act| (act.id, act.kind));
    assert_eq!(Vec::from_iter(calls), [(2, Kind::Tool), (4, Kind::Model), (6, Kind::Tool)]);
}

/// `chain` is the default kind of a traced function, which may call a model that has no span.
#[test]
fn a_langsmith_chain_keeps_its_tokens() {
    let run = langsmith("chain", "chain", [1, 1, 0], 0, 900).with("gen_ai.usage.input_tokens", 7);
    let request = only_request(&[run]);
    assert_eq!(Vec::from_iter(request.acts.iter().map(|act| act.tokens)), [[7, 0]]);
}

#[test]
fn a_call_changes_neither_the_duration_nor_the_error_of_its_workflow() {
    let outliving = chat(100, [1, 2, 1], 0, 12_000);
    let timed_out = [workflow([1, 1, 0], 0, 10_000).failed("timeout"), outliving];
    assert_eq!(result(&only_request(&timed_out)), (10_000, Some("timeout")));

    let recovered = [chain([1, 1, 0], 0, 900), chat(0, [1, 2, 1], 0, 900).failed("429")];
    assert_eq!(result(&only_request(&recovered)), (900, None));
}

#[test]
fn a_chain_without_calls_is_a_request_only_if_it_failed() {
    assert_eq!(read(&[chain([1, 1, 0], 0, 5)]).0, []);
    let failed = only_request(&[chain([1, 1, 0], 0, 5).failed("KeyError")]);
    assert_eq!(result(&failed), (5, Some("KeyError")));
    assert_eq!(result(&only_request(&[workflow([1, 1, 0], 0, 5)])), (5, None));
}

#[test]
fn an_agent_a_task_or_a_failed_job_overrides_the_result_of_a_workflow() {
    let inner = || workflow([1, 2, 1], 10, 20);
    let in_agent = [agent("writer", [1, 1, 0], 0, 100), inner().failed("timeout")];
    assert_eq!(result(&only_request(&in_agent)), (100, None));

    let job = span("raft.job", [1, 1, 0], 0, 100).led(1).with("raft.job.name", "digest");
    assert_eq!(result(&only_request(&[job.failed("OSError"), inner()])), (100, Some("OSError")));

    // In a trace with a task, the workflow is left out, and only the announcement remains.
    let around_task = [workflow([1, 1, 0], 0, 100), span("task.announce", [1, 2, 1], 5, 5).of("t")];
    assert_eq!(only_request(&around_task).acts.len(), 1);
}

#[test]
fn a_workflow_is_no_agent_in_costs_and_graphs() {
    let reports_with_root = |outer: Span| {
        let calls = [
            agent("writer", [1, 2, 1], 10, 50).led(1).failed("KeyError"),
            chat(100, [1, 3, 2], 20, 40),
            chat(7, [1, 4, 1], 60, 70),
        ];

        // The root is given twice, because the same span can be read from two sources.
        let outer = outer.led(1).failed("KeyError");
        let (acts, _) = read(&[&[outer.clone(), outer], &calls[..]].concat());
        assert!(requests(&acts)[0].to_string().contains("Leader: n1"));
        (rows(&acts), edges(&acts), Graph::of(&acts).nodes.len(), Cascades::of(&acts).to_json())
    };

    // 107 is the sum of both chats, and must not be counted again.
    let with_usage = workflow([1, 1, 0], 0, 100).with("gen_ai.usage.input_tokens", 107);
    let plain = span("handle", [1, 1, 0], 0, 100);
    assert_eq!(reports_with_root(with_usage), reports_with_root(plain));
}

#[test]
fn retrieval_is_a_call_of_its_own() {
    let call = |name, key, operation| span(name, [1, 2, 1], 0, 9000).with(key, operation);
    let of_docs = call("search", GEN_AI, "retrieval").with("gen_ai.data_source.id", "docs");
    for (retrieval, name) in [
        (of_docs.clone(), "retrieval docs"),
        (of_docs.with("gen_ai.request.model", "small"), "retrieval docs"),
        (call("search_memory notes", GEN_AI, "search_memory"), "search_memory notes"),
        (call("VectorStoreRetriever", OPEN_INFERENCE, "RETRIEVER"), "VectorStoreRetriever"),
    ] {
        let librarian = agent("librarian", [1, 1, 0], 0, 10_000);
        let (acts, _) = read(&[librarian, retrieval, chat(100, [1, 3, 1], 9000, 10_000)]);

        let graph = Graph::of(&acts);
        let ((_, slowest), share) = graph.bottleneck().unwrap();
        assert_eq!((&**slowest, share), (name, 0.9));
        assert!(!acts.iter().any(Act::lacks_usage), "{name}");
    }
}

#[test]
fn retrieval_within_a_model_call_does_not_shorten_it() {
    let retrieval = span("retrieval docs", [1, 2, 1], 10, 20).with(GEN_AI, "retrieval");
    let request = only_request(&[chat(100, [1, 1, 0], 0, 900), retrieval]);
    assert_eq!(result(&request), (900, None));
}
