//! Reports do not overstate what happened when a killed process loses spans.
//!
//! The builders of `spans.rs` take `[trace, span, parent]` ids, and a start and an end in
//! milliseconds. `of` names a span's task, and `led` the term of its leader.

use hustings_trace::agents::{Act, Kind, requests};
use hustings_trace::internal::agents::{Costs, Graph};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::spans::{Span, agent, chat, read, span};

#[derive(Clone, Copy, PartialEq)]
enum Process {
    Submitter,
    Leader,
    Writer,
    Index,
}

/// A span, its process, and the time at which it ends. An earlier kill of that process loses it.
struct Ended {
    process: Process,
    at: u64,
    span: Span,
}

/// A task whose step runs `writer`, which calls a model, the agent `index`, and the model again.
fn task(trace: u64, number: u64, start: u64, is_local: bool) -> Vec<Ended> {
    use Process::{Index, Leader, Submitter, Writer};
    let name = format!("task-{number}");
    let ids = |own: u64, parent: u64| [trace, number * 100 + own, number * 100 + parent];
    let (worker, runner) = if is_local { ("n1", Leader) } else { ("writer", Writer) };
    let of_leader =
        |kind, id, from, to| span(kind, ids(id, 1), start + from, start + to).of(&name).led(1);
    let step = of_leader("task.step", 3, 2, 90).step("write", worker);
    let work = |name, ids, from, to| {
        agent(name, ids, start + from, start + to).with("raft.election.id", "c/g/1")
    };
    let call = |ids, from| chat(100, ids, start + from, start + from + 10);

    let spans = [
        (Submitter, 0, span("task.announce", ids(1, 0), start, start).of(&name)),
        (Leader, 1, of_leader("task.award", 2, 1, 1).step("write", worker)),
        (Leader, 90, if is_local { step } else { step.client() }),
        (runner, 80, work("writer", ids(4, 3), 5, 80)),
        (runner, 20, call(ids(5, 4), 10)),
        (Index, 50, work("index", ids(6, 4), 25, 50)),
        (Index, 40, call(ids(7, 6), 30)),
        (runner, 70, call(ids(8, 4), 60)),
        (Leader, 95, of_leader("task.report", 9, 95, 95).with("agent.task.outcome", "done")),
    ];
    spans.map(|(process, end, span)| Ended { process, at: start + end, span }).into()
}

fn acts(spans: &[Ended]) -> Vec<Act> {
    read(&spans.iter().map(|ended| ended.span.clone()).collect::<Vec<_>>()).0
}

#[test]
fn lost_spans_add_no_request_edge_or_token() {
    for seed in 0..200 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut spans = Vec::new();
        for number in 1..=random.random_range(1..=3) {
            let trace = random.random_range(1..=2);
            spans.extend(task(trace, number, random.random_range(0..150), random.random()));
        }
        let whole = acts(&spans);
        assert!(!whole.iter().any(Act::shows_loss), "seed {seed}");

        for victim in [Process::Submitter, Process::Leader, Process::Writer, Process::Index] {
            let killed = random.random_range(0..400);
            spans.retain(|span| span.process != victim || span.at < killed);
        }
        let rest = acts(&spans);

        assert!(requests(&rest).len() <= requests(&whole).len(), "seed {seed}");
        let exported = rest.iter().filter(|act| act.kind == Kind::Model).count() as u64;
        assert_eq!(Costs::of(&rest).tokens(), [exported * 100, 0], "seed {seed}");
        let (real, drawn) = (Graph::of(&whole).edges, Graph::of(&rest).edges);
        assert!(drawn.len() <= real.len(), "seed {seed}: {:?}", drawn.keys());
        for edge in drawn.keys() {
            assert!(real.contains_key(edge) || edge.0 == "(unknown)", "seed {seed}: {edge:?}");
        }
    }
}

#[test]
fn a_killed_workers_calls_stay_with_their_task_and_leader() {
    let mut spans = task(1, 1, 0, false);
    spans.retain(|span| span.process != Process::Writer || span.at < 60);
    let acts = acts(&spans);

    let found = requests(&acts);
    assert_eq!(found.len(), 1);
    assert!(found[0].summary().ends_with("at least 200 tokens"), "{}", found[0]);
    assert!(Costs::of(&acts).rows.iter().all(|row| row.election.as_deref() == Some("c/g/1")));
}
