//! Tests that `Cascades` finds the agent in which a chain of errors or a slowdown began.
//!
//! The builders of `spans.rs` take `[trace, span, parent]` ids, and a start and an end in
//! milliseconds.

use hustings_trace::agents::Cascades;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::spans::{Span, agent, chat, read, span};

/// `gateway` calls `planner`, which calls `hotels`. `own` is the own time of each.
fn chain(n: u64, own: [u64; 3]) -> Vec<Span> {
    let at = 10_000 * n;
    let [gateway, planner, hotels] = [0, 1, 2].map(|first| at + own[first..].iter().sum::<u64>());
    vec![
        agent("gateway", [n, 1, 0], at, gateway),
        agent("planner", [n, 2, 1], at, planner).client(),
        agent("planner", [n, 3, 2], at, planner),
        agent("hotels", [n, 4, 3], at, hotels).client(),
        agent("hotels", [n, 5, 4], at, hotels),
        chat(9, [n, 6, 5], at, hotels),
    ]
}

/// Returns request `n` with errors on the spans at these positions of `chain`: 0 is `gateway`, 1
/// and 2 are the call and the run of `planner`, 3 and 4 those of `hotels`, and 5 is its model call.
fn failing(n: u64, failed: &[usize]) -> Vec<Span> {
    let spans = chain(n, [5; 3]).into_iter().enumerate();
    spans
        .map(|(at, it)| if failed.contains(&at) { it.with("error.type", "429") } else { it })
        .collect()
}

fn cascades(spans: &[Span]) -> Cascades {
    Cascades::of(&read(spans).0)
}

#[test]
fn errors_begin_in_the_agent_none_of_whose_calls_failed() {
    let all = [0, 1, 2, 3, 4, 5];
    let text =
        cascades(&[failing(1, &all), failing(2, &all), failing(3, &[5])].concat()).to_string();
    assert!(text.starts_with("origin of errors: hotels failed 2 times, first at "), "{text}");
    assert!(
        text.ends_with("in its call of small; that made gateway, planner fail too\n"),
        "{text}"
    );
    assert_eq!(text.lines().count(), 1);

    // `planner` recovers from the error of `hotels`, so that of `gateway` is its own.
    let text = cascades(&failing(1, &[0, 3, 4])).to_string();
    assert!(text.contains("hotels failed once") && text.contains("gateway failed once"), "{text}");
    assert!(!text.contains("fail too"), "{text}");
}

#[test]
fn a_failed_call_without_an_error_in_the_callee_blames_nobody() {
    let text = cascades(&failing(1, &[0, 1, 2, 3])).to_string();
    assert!(text.starts_with("calls to hotels failed once with no error recorded there"), "{text}");
    assert!(!text.contains("origin"), "{text}");
}

#[test]
fn a_step_fails_because_of_its_worker_and_a_lost_lease_is_no_agents_error() {
    let step = |id, error| {
        let step = span("task.step", [1, id, 1], 0, 9).of("a").led(1).step("book", "hotels");
        step.client().with("error.type", error)
    };
    let worker = agent("hotels", [1, 4, 1], 1, 8).with("error.type", "full");
    let text = cascades(&[step(2, "error"), worker]).to_string();
    assert!(text.starts_with("origin of errors: hotels") && text.lines().count() == 1, "{text}");
    assert_eq!(cascades(&[step(3, "lease_lost")]).to_string(), "");
}

#[test]
fn a_slowdown_begins_in_the_agent_whose_own_time_grew_first() {
    let own = |n| [5, if n > 25 { 400 } else { 5 }, if n > 20 { 300 } else { 5 }];
    let found = cascades(&(1..=40).flat_map(|n| chain(n, own(n))).collect::<Vec<_>>());
    let (agent, usual, slow) = found.first_slowdown().unwrap();
    assert_eq!((&**agent, usual.as_millis(), slow.as_millis()), ("hotels", 5, 300));
    let text = found.to_string();
    assert!(text.contains("slowed down later: planner") && !text.contains("gateway"), "{text}");
}

#[test]
fn requests_that_are_slow_now_and_then_are_no_slowdown() {
    let mut random = StdRng::seed_from_u64(1);
    let mut took = || if random.random_bool(0.15) { random.random_range(300..3000) } else { 50 };
    let spans = (1..3000).map(|n| agent("writer", [n, 1, 0], 10_000 * n, 10_000 * n + took()));
    assert_eq!(cascades(&spans.collect::<Vec<_>>()).to_string(), "");
}
