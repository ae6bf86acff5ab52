//! In a trace with several tasks, a call whose parent span was lost belongs to the task that had a
//! lost step open when the call began.

use hustings_trace::agents::{Kind, requests};

use super::spans::{Span, chat, read, span};

const LOST_PARENT: u64 = u64::MAX;

/// A task whose only step is assigned to `worker` at `from` and leaves no span. It ends at `to`.
fn task(number: u64, worker: &str, from: u64, to: u64) -> Vec<Span> {
    let name = format!("task-{number}");
    let root = 10 * number;
    let award = span("task.award", [1, root + 1, root], from, from).step("write", worker);
    vec![
        span("task.announce", [1, root, 0], from, from).of(&name),
        award.of(&name).led(1),
        span("task.report", [1, root + 2, root], to, to).of(&name).led(2),
    ]
}

fn orphan(id: u64, at: u64) -> Span {
    chat(100, [1, id, LOST_PARENT], at, at + 1)
}

/// Returns the tasks that `call` is assigned to.
fn owners(tasks: &[Vec<Span>], call: Span) -> Vec<String> {
    let mut spans = tasks.concat();
    spans.push(call);

    let mut found = requests(&read(&spans).0);
    assert_eq!(found.len(), tasks.len());
    found.retain(|request| request.acts.iter().any(|act| act.kind == Kind::Model));
    found.iter().map(|request| request.task.as_ref().expect("a task").to_string()).collect()
}

#[test]
fn an_orphan_that_fits_two_tasks_or_none_stays_unassigned() {
    let tasks = [task(1, "writer", 10, 30), task(2, "writer", 20, 40)];
    for at in [9, 20, 29, 40] {
        assert!(owners(&tasks, orphan(1, at)).is_empty(), "at {at} ms");
    }
    for (at, owner) in [(10, "task-1"), (19, "task-1"), (30, "task-2"), (39, "task-2")] {
        assert_eq!(owners(&tasks, orphan(1, at)), [owner], "at {at} ms");
    }
}

#[test]
fn a_step_of_the_orphans_own_agent_takes_precedence() {
    let tasks = [task(1, "writer", 10, 30), task(2, "editor", 20, 40)];
    let by_editor = |at| orphan(1, at).with("gen_ai.agent.name", "editor");

    assert_eq!(owners(&tasks, by_editor(25)), ["task-2"]);
    assert_eq!(owners(&tasks, by_editor(15)), ["task-1"]);
}

#[test]
fn each_task_of_a_batch_gets_its_own_orphan() {
    let mut spans = Vec::new();
    for number in 1..=200 {
        spans.extend(task(number, "writer", 10 * number, 10 * number + 8));
        spans.push(orphan(10 * number + 3, 10 * number + 4));
    }

    let found = requests(&read(&spans).0);
    assert_eq!(found.len(), 200);
    for request in found {
        let calls = request.acts.iter().filter(|act| act.kind == Kind::Model);
        assert_eq!(Vec::from_iter(calls.map(|call| call.id)), [request.acts[0].id + 3]);
    }
}
