//! Tests the report on an agent's task: which spans belong to it, where its time went, and what it
//! triggered.
//!
//! The builders of `spans.rs` take `[trace, span, parent]` ids, and a start and an end in
//! milliseconds. `of` names a span's task, and `led` the term of its leader. The first argument of
//! `chat` is its input tokens.

use std::time::Duration;

use hustings_trace::agents::{Request, requests};
use hustings_trace::internal::agents::{Costs, Graph, RequestDetails, TaskStats};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::spans::{Span, agent, chat, read, span};

/// A task of one remote step. Its spans have the ids from `id` on.
fn task(name: &str, [trace, id, parent]: [u64; 3], at: u64, tokens: u64) -> Vec<Span> {
    let below = |n: u64| [trace, id + n, id];
    let report = span("task.report", below(4), at + 100, at + 100);
    vec![
        span("task.announce", [trace, id, parent], at, at).of(name),
        span("task.award", below(1), at + 60, at + 60).of(name).led(1).step("write", "writer"),
        agent("writer", below(2), at + 65, at + 95),
        chat(tokens, [trace, id + 3, id + 2], at + 70, at + 90),
        report.of(name).led(1).with("agent.task.outcome", "done"),
    ]
}

fn details(spans: &[Span], name: &str) -> String {
    let (acts, notes) = read(spans);
    let all = requests(&acts);
    let at = all.iter().position(|request| request.task.as_deref() == Some(name)).unwrap();
    RequestDetails::of(&all, at, &acts, &notes).to_string()
}

/// Returns the milliseconds spent queued, without a leader, working, and otherwise.
fn shares(request: &Request) -> [u128; 4] {
    let shares = request.shares();
    [shares.queued, shares.no_leader, shares.working, shares.other].map(|part| part.as_millis())
}

#[test]
fn two_tasks_of_one_trace_stay_two_even_without_their_announcements() {
    let mut spans = [task("a", [1, 10, 5], 0, 660), task("b", [1, 20, 5], 1, 880)].concat();
    for _ in 0..2 {
        let (a, b) = (details(&spans, "a"), details(&spans, "b"));
        assert!(a.contains("; 660 tokens") && a.contains("In the same trace: b"), "{a}");
        assert!(b.contains("; 880 tokens"), "{b}");
        assert_eq!(Graph::of(&read(&spans).0).requests, 2);
        spans.retain(|span| span.0["name"] != "task.announce");
    }
}

#[test]
fn a_repeated_submission_counts_once_and_a_reused_id_twice() {
    let again = |trace, at| vec![span("task.announce", [trace, 99, 0], at, at).of("a")];
    let spans = [again(7, 0), task("a", [1, 10, 0], 50, 5), again(1, 60), again(8, 9000)].concat();
    let all = requests(&read(&spans).0);
    assert_eq!((all.len(), all[0].lasted), (1, Duration::from_millis(100)));
    assert_eq!(details(&spans, "a").matches("Also submitted at").count(), 3);
    assert_eq!(requests(&read(&[again(7, 0), again(8, 5)].concat()).0).len(), 1);

    let nightly = [task("a", [1, 10, 0], 0, 5), task("a", [2, 10, 0], 86_400_000, 5)].concat();
    assert_eq!(requests(&read(&nightly).0).len(), 2);
    assert!(details(&nightly, "a").contains("Another task has this id"));
}

#[test]
fn time_in_the_queue_is_waiting() {
    let request = requests(&read(&task("a", [1, 10, 0], 0, 5)).0).remove(0);
    assert_eq!((shares(&request), request.waited.as_millis()), ([60, 0, 30, 10], 60));
    let expected = "Time: queued 60 ms (60 %), working 30 ms (30 %), other 10 ms (10 %); 5 tokens";
    assert_eq!(request.summary(), expected);
}

#[test]
fn a_frozen_or_killed_leaders_step_counts_until_the_leader_was_last_heard() {
    let of = |name, id, from, to| span(name, [1, id, 1], from, to).of("a");
    let mut spans = vec![
        span("task.announce", [1, 1, 0], 0, 0).of("a"),
        of("task.award", 2, 100, 100).led(1).step("write", "n1"),
        of("task.wait", 5, 730, 3400).with("agent.wait.for", "leader"),
        of("task.resume", 6, 3600, 3600).led(2).with("agent.task.resumed_from", "n1/fence 1"),
        of("task.award", 7, 3600, 3600).led(2).step("write", "n2"),
        of("task.step", 8, 3600, 4600).led(2).step("write", "n2"),
        of("task.report", 9, 4700, 4700).led(2).with("agent.task.outcome", "done"),
    ];
    let expected = [300, 2670, 1630, 100];
    assert_eq!(shares(&requests(&read(&spans).0)[0]), expected);
    let dropped = of("task.step", 3, 100, 5100).led(1).step("write", "n1");
    spans.extend([dropped.with("error.type", "dropped"), chat(5, [1, 4, 3], 110, 5100)]);
    assert_eq!(shares(&requests(&read(&spans).0)[0]), expected);
}

#[test]
fn an_agents_wait_is_no_work_and_a_backoff_is_queueing() {
    let wait = span("wait person", [1, 2, 1], 10, 90).with("gen_ai.agent.name", "a");
    let spans = [agent("a", [1, 1, 0], 0, 100), wait.with("agent.wait.for", "person")];
    let request = requests(&read(&spans).0).remove(0);
    assert_eq!((shares(&request), request.waited.as_millis()), ([0, 0, 20, 80], 80));

    let attempt = |id, at| {
        let part = |name, id, to| span(name, [1, id, 1], at, to).of("a").led(1).step("write", "n1");
        [part("task.award", id, at), part("task.step", id + 1, at + 10).with("error.type", "error")]
    };
    let request = requests(&read(&[attempt(2, 0), attempt(4, 1010)].concat()).0).remove(0);
    assert_eq!(shares(&request), [1000, 0, 20, 0]);
    assert!(request.to_string().contains("Retried: write failed on n1 after 10 ms"), "{request}");
}

#[test]
fn plans_reflections_and_compensations_are_shown() {
    let mut spans = task("a", [1, 10, 0], 0, 5);
    spans[1] = spans[1].clone().with("agent.task.compensates", "book\nhotel");
    spans[2] = spans[2].clone().event("agent.reflected", 92, "agent.verdict", "good");
    let plan = span("plan writer", [1, 30, 12], 66, 69).with("gen_ai.operation.name", "plan");
    spans.push(plan.event("agent.planned", 69, "agent.plan.steps", 3));
    // A backend returns a trace once for each service.
    let text = details(&[spans.clone(), spans].concat(), "a");
    let lines = [
        "(elected in T1), COMPENSATES book\\nhotel",
        "66.0 ms    writer plans for 3.0 ms",
        "69.0 ms    writer has made a plan of 3 steps",
        "92.0 ms    writer reflects: good",
    ];
    assert!(lines.iter().all(|line| text.matches(line).count() == 1), "{text}");
}

#[test]
fn triggered_work_is_costed_apart_and_cyclic_or_missing_links_give_a_note() {
    let mut spans = task("a", [1, 10, 0], 0, 100);
    spans.extend([
        agent("critic", [2, 1, 0], 200, 300).triggered_by(1, 12),
        chat(20, [2, 2, 1], 210, 220),
    ]);
    spans.extend([
        agent("editor", [3, 1, 0], 400, 500).triggered_by(2, 1),
        chat(3, [3, 2, 1], 410, 420),
    ]);
    spans.extend(task("child", [3, 10, 1], 450, 1000));
    let text = details(&spans, "a");
    assert!(
        text.contains("; 100 tokens\nTriggered, and not counted above: 3 requests, 1023 tokens"),
        "{text}"
    );
    assert!(!text.contains("cycle") && details(&spans, "child").contains("Triggered by editor"));

    spans[2] = spans[2].clone().triggered_by(3, 1).triggered_by(0xabc, 1);
    let text = details(&spans, "a");
    assert!(
        text.contains("3 requests, 1023 tokens") && text.contains("links form a cycle"),
        "{text}"
    );
    assert!(text.contains("abc that is not in the input"), "{text}");
}

/// A task with up to four attempts, failovers and waits, whose spans overlap in any way.
fn random_task(random: &mut StdRng, name: &str, [trace, id]: [u64; 2]) -> Vec<Span> {
    let mut at = random.random_range(0..1000);
    let mut spans = vec![span("task.announce", [trace, id, 1], at, at).of(name)];
    let (mut term, mut next) = (1, id);
    let mut ids = |parent| {
        next += 1;
        [trace, next, parent]
    };
    for _ in 0..random.random_range(0..5) {
        at += random.random_range(1..100);
        let (end, worker) = (at + random.random_range(0..300), format!("n{term}"));
        spans.push(span("task.award", ids(id), at, at).of(name).led(term).step("s", &worker));
        let own = ids(id);
        spans.push(match random.random_bool(0.5) {
            true => span("task.step", own, at, end).of(name).led(term).step("s", &worker),
            false => agent("writer", own, at, end),
        });
        spans.push(chat(random.random_range(1..999), ids(own[1]), at, end));
        let wait = span("wait x", ids(own[1]), at + 5, end + 9).with("gen_ai.agent.name", "writer");
        spans.extend(random.random_bool(0.3).then(|| wait.with("agent.wait.for", "x")));
        if random.random_bool(0.4) {
            let lost = at + random.random_range(0..50);
            (at, term) = (lost + random.random_range(0..200), term + 1);
            let wait =
                span("task.wait", ids(id), lost, at).of(name).with("agent.wait.for", "leader");
            spans.extend(random.random_bool(0.8).then_some(wait));
            spans.push(span("task.resume", ids(id), at, at).of(name).led(term));
        }
    }
    let report = span("task.report", ids(id), at + 50, at + 50).of(name).led(term);
    spans.extend(random.random_bool(0.8).then(|| report.with("agent.task.outcome", "done")));
    spans
}

#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn shares_add_up_and_totals_do_not_depend_on_how_tasks_are_spread_over_traces() {
    for seed in 0..40 {
        let totals = [1, 3, 1000].map(|traces| {
            let (mut random, mut layout) =
                (StdRng::seed_from_u64(seed), StdRng::seed_from_u64(traces));
            let mut spans = Vec::new();
            for n in 1..=12 {
                let (name, trace) = (format!("t{n}"), 1 + layout.random_range(0..traces));
                spans.extend(random_task(&mut random, &name, [trace, 100 * n]));
                let again = span(
                    "task.announce",
                    [1 + layout.random_range(0..traces), 100 * n + 99, 1],
                    2000,
                    2000,
                );
                spans.extend(layout.random_bool(0.3).then(|| again.of(&name)));
            }
            spans.shuffle(&mut layout);
            let acts = read(&spans).0;
            let mut all = requests(&acts);
            all.sort_by_key(|request| request.task.clone());
            for request in &all {
                assert_eq!(shares(request).iter().sum::<u128>(), request.lasted.as_millis());
                assert!(
                    request.waited + request.worked <= request.lasted,
                    "seed {seed}: {request}"
                );
                let summary = request.summary();
                let percent = summary
                    .split('(')
                    .filter_map(|part| part.split_once(" %")?.0.parse::<u32>().ok());
                assert!(request.lasted.is_zero() || percent.sum::<u32>() == 100, "{summary}");
            }
            let each: Vec<_> =
                all.iter().map(|it| (shares(it), Costs::of(&it.acts).tokens())).collect();
            assert_eq!(each.len(), 12, "seed {seed}");
            let stats = TaskStats::of(&all.iter().collect::<Vec<_>>()).to_json();
            (each, stats, Graph::of(&acts).mermaid())
        });
        assert!(totals[0] == totals[1] && totals[0] == totals[2], "seed {seed}: {totals:#?}");
    }
}

#[test]
fn a_call_below_a_killed_step_belongs_to_its_task_unless_two_tasks_could_own_it() {
    let killed = |name, id: u64| {
        let award = span("task.award", [1, id + 1, id], 100, 100).of(name).led(1);
        [span("task.announce", [1, id, 0], 0, 0).of(name), award.step("write", "n1")]
    };
    let mut spans = [&killed("a", 10)[..], &[chat(5, [1, 3, 99], 110, 120)]].concat();
    let told = details(&spans, "a");
    assert!(
        told.contains("; at least 5 tokens") && told.contains("with no recorded end"),
        "{told}"
    );
    spans.extend(killed("b", 20));
    assert!(["a", "b"].iter().all(|name| !details(&spans, name).contains("5 tokens")));
}

#[test]
fn a_task_without_its_announcement_has_no_duration() {
    let spans = &task("a", [1, 10, 0], 0, 5)[1..];
    assert!(details(spans, "a").contains("or more, as its announcement is not in the input"));
    let stats = TaskStats::of(&[&requests(&read(spans).0)[0]]);
    assert_eq!((stats.count(), stats.duration.len()), (1, 0));
}

#[test]
fn a_repeated_submission_belongs_to_the_task_before_it() {
    let repeat = span("task.announce", [2, 1, 0], 50, 50).of("a");
    let spans = [task("a", [1, 10, 0], 0, 5), vec![repeat], task("a", [3, 10, 0], 900, 5)].concat();
    let (acts, notes) = read(&spans);
    let all = requests(&acts);
    let is_repeated = |at| RequestDetails::of(&all, at, &acts, &notes).to_string().contains("Also");
    assert_eq!([0, 1].map(is_repeated), [true, false]);
}

#[test]
fn a_workers_call_under_the_leaders_election_is_no_call_of_the_leader() {
    let mut spans = task("a", [1, 10, 0], 0, 5);
    spans[2] = spans[2].clone().with("raft.election.id", "c/g/1");
    spans.push(agent("critic", [1, 20, 12], 70, 80).client());
    spans.push(agent("critic", [1, 21, 20], 71, 79).with("raft.election.id", "c/g/1"));
    let graph = Graph::of(&read(&spans).0);
    let edges: Vec<_> = graph.edges.keys().map(|(from, to)| format!("{from} {to}")).collect();
    assert_eq!(edges, ["n1 writer", "writer critic", "writer small"]);
}

#[test]
fn a_task_whose_step_hangs_is_stuck_although_its_leader_records_no_other() {
    let (history, _) = super::super::incidents::whole("child_exits_0.spans");
    let (mut acts, _) = read(&task("a", [1, 10, 0], 0, 5)[..2]);
    let began = history.eras()[0].since.0;
    acts.iter_mut().for_each(|act| (act.start, act.end) = (began, began));
    let task = &requests(&acts)[0];
    assert_eq!((TaskStats::of(&[task]).stuck, TaskStats::during(&[task], &history).stuck), (0, 1));
}
