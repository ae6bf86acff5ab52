//! `Act::links` has the links of an act's spans, and other facts have fields of their own.

use hustings_trace::agents::{Act, Kind};

use super::spans::{agent, chat, read, span};

fn act(acts: &[Act], trace: u128) -> &Act {
    acts.iter().find(|act| act.trace == trace).expect("the trace has an act")
}

#[test]
fn links_hold_only_real_links() {
    let (acts, _) = read(&[
        // A sampled call in a leader's job, with the only link.
        span("raft.job", [1, 1, 0], 0, 50).led(1).with("raft.job.name", "digest"),
        chat(100, [1, 2, 1], 10, 20).with("raft.sampling.partial", true).triggered_by(9, 8),
        // A failed step.
        span("task.step", [2, 1, 0], 0, 10).of("a").led(1).with("error.type", "io").failed("full"),
        // An orphan, and an award whose attempt is lost.
        chat(100, [3, 2, 1], 10, 20).led(1),
        span("task.award", [4, 1, 0], 0, 0).of("b").led(1).step("write", "writer"),
        // A workflow, and a retrieval within it.
        span("invoke_workflow search", [5, 1, 0], 0, 50),
        span("retrieval", [5, 2, 1], 10, 20).with("gen_ai.data_source.id", "books"),
        // A job whose process died.
        span("raft.job", [6, 1, 0], 0, 50).led(1).with("raft.work.died", true).failed("killed"),
        agent("writer", [6, 2, 1], 10, 20),
    ]);

    let links = acts.iter().flat_map(|act| &act.links);
    let links: Vec<_> = links.map(|link| (&*link.relation, link.trace, link.id)).collect();
    assert_eq!(links, [("triggered_by", 9, 8)]);

    assert_eq!(act(&acts, 1).job(), Some("digest"));
    assert!(act(&acts, 1).is_sampled() && !act(&acts, 1).shows_loss());
    assert_eq!(act(&acts, 2).error_message(), Some("full"));
    for trace in [3, 4, 6] {
        assert!(acts.iter().any(|act| act.trace == trace && act.shows_loss()), "trace {trace}");
    }
}

#[test]
fn a_merged_call_keeps_the_facts_of_its_inner_span() {
    let inner = chat(100, [1, 2, 1], 10, 20).with("raft.sampling.partial", true);
    let (acts, _) = read(&[chat(100, [1, 1, 0], 0, 30), inner.with("raft.job.name", "digest")]);

    let [call] = &acts[..] else { panic!("not merged: {acts:?}") };
    assert!(call.is_sampled() && call.links.is_empty());
    assert_eq!(call.job(), Some("digest"));
}

#[test]
fn every_call_in_a_batch_inherits_the_election_that_the_batch_links_to() {
    let mut batch = span("process", [1, 1, 0], 10, 90);
    let mut spans = Vec::new();
    for message in 2..12 {
        batch = batch.triggered_by(message, 1);
        spans.push(span("send", [message, 1, 0], 0, 5).led(message));
        spans.push(chat(message, [1, message, 1], 10 + message, 11 + message));
    }
    spans.push(batch);

    let (acts, _) = read(&spans);
    assert_eq!(acts.len(), 10);
    for call in &acts {
        assert_eq!(call.kind, Kind::Model);
        assert_eq!((call.election.as_deref(), call.by.as_deref()), (Some("c/g/2"), Some("n2")));
    }
}
