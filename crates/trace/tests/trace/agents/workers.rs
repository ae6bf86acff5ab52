//! The states of workers that are no members.

use hustings_trace::internal::explain::{Moment, WorkerStates};

use super::spans::{EPOCH_MS, Span, read, span};

fn state(name: &str, instance: &str, second: u64, status: Option<&str>) -> Span {
    let span = span("agent.state", [1, 1, 0], 1000 * second, 1000 * second);
    let span = span.with("gen_ai.agent.name", name).with("agent.instance", instance);
    status.into_iter().fold(span.with("agent.status.interval", 10.0), |it, status| {
        it.with("agent.status", status)
    })
}

fn second(second: u64) -> Moment {
    Moment((EPOCH_MS + 1000 * second) * 1_000_000)
}

fn rows(workers: &WorkerStates, at: u64) -> Vec<String> {
    let workers = workers.at(second(at), workers.end().unwrap()).into_iter();
    workers.map(|it| format!("{} {}", it.name, it.state.map_or("-", |it| it.activity))).collect()
}

#[test]
fn a_worker_that_died_or_withdrew_is_not_shown_as_working() {
    let working = Some("working queue=1 done=0");
    let spans = [
        state("killed", "1", 0, working),
        state("killed", "1", 10, working),
        state("killed", "2", 50, Some("idle queue=0 done=0")),
        state("stopped", "3", 0, working),
        state("stopped", "3", 5, None),
    ];
    let workers = read(&spans).1.workers;
    assert_eq!(rows(&workers, 4), ["killed working", "stopped working"]);
    assert_eq!(rows(&workers, 11), ["killed -", "stopped -"]);
    assert_eq!(rows(&workers, 50), ["killed idle", "stopped -"]);
}

#[test]
fn workers_that_wait_for_each_other_are_a_deadlock_unless_a_replica_is_free() {
    let mut spans = vec![
        state("a", "1", 0, Some("waiting queue=1 done=0 for=b")),
        state("b", "2", 1, Some("waiting queue=1 done=0 for=a")),
    ];
    let found = |spans: &[Span]| read(spans).1.workers.impasses(None, second(5), second(5));
    assert!(found(&spans)[0].to_string().ends_with("a waits for b, b waits for a"));
    spans.push(state("b", "3", 2, Some("idle queue=0 done=0")));
    assert_eq!(found(&spans), []);
    assert_eq!(rows(&read(&spans).1.workers, 2), ["a waiting", "b#3 idle", "b#2 waiting"]);
}
