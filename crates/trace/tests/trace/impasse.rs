//! Detection of deadlocks and livelocks among agents, from the statuses in their members' spans.

use std::time::Duration;

use hustings_trace::Reader;
use hustings_trace::internal::explain::{
    Histories, History, Impasse, ImpasseKind, Moment, impasses, states,
};

/// In nanoseconds since 1970.
const BEGIN: u64 = 1_797_794_808_000_000_000;

fn second(at: f64) -> Moment {
    Moment(BEGIN).after(Duration::from_secs_f64(at))
}

/// A status report: (time in seconds, node, incarnation, status). An empty status clears the last
/// one.
type Report<'w> = (f64, &'w str, u64, &'w str);

/// Builds a history from one OTLP span per report.
fn history(reports: &[Report<'_>]) -> History {
    let (mut reader, mut histories) = (Reader::new(), Histories::default());
    for (number, (at, node, incarnation, status_text)) in (1..).zip(reports) {
        let text = |key: &str, value: &str| {
            format!(r#"{{"key":"{key}","value":{{"stringValue":"{value}"}}}}"#)
        };
        let count = |key: &str, value: u64| {
            format!(r#"{{"key":"{key}","value":{{"intValue":"{value}"}}}}"#)
        };

        let status =
            (!status_text.is_empty()).then(|| text("raft.application.status", status_text));
        let event: Vec<String> =
            status.into_iter().chain([count("raft.event.sequence", number)]).collect();
        let who = [
            text("raft.cluster.id", "demo"),
            text("raft.group.id", "main"),
            text("raft.node.id", node),
            count("raft.node.incarnation", *incarnation),
        ];

        let time = second(*at).0;
        let line = format!(
            r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{{"traceId":"{number:032x}","spanId":"{number:016x}",
            "name":"raft.transition","startTimeUnixNano":"{time}","endTimeUnixNano":"{time}","attributes":[{}],
            "events":[{{"name":"raft.collective_state","timeUnixNano":"{time}","attributes":[{}]}}]}}]}}]}}]}}"#,
            who.join(","),
            event.join(",")
        );

        reader.read("play", line.replace('\n', "").as_bytes(), &mut |read| {
            histories.add(read.expect("a record"));
        });
    }
    histories.finish().remove(0)
}

fn found(reports: &[Report<'_>], at: f64) -> Vec<Impasse> {
    impasses(&history(reports), second(at))
}

const WAIT_CYCLE: [Report<'_>; 4] = [
    (1.0, "a", 1, "waiting queue=2 done=7 for=b goal=book trip-44"),
    (2.0, "b", 1, "waiting queue=1 done=3 for=c"),
    (3.0, "c", 1, "waiting queue=1 done=5 for=a"),
    (3.5, "d", 1, "waiting queue=1 done=0 for=a"),
];

#[test]
fn members_that_wait_for_each_other_are_a_deadlock() {
    let found = found(&WAIT_CYCLE, 15.0);

    let [deadlock] = &found[..] else { panic!("one: {found:?}") };
    assert_eq!((deadlock.kind, deadlock.since), (ImpasseKind::Deadlock, second(3.0)));
    assert_eq!(deadlock.members, ["a", "b", "c"], "d only waits for one of them");
    assert_eq!(
        deadlock.to_string(),
        "deadlock since 2026-12-20 19:26:51.000: a waits for b (book trip-44), b waits for c, c waits for a"
    );
}

#[test]
fn members_that_wait_are_not_always_in_a_deadlock() {
    let with = |report: Report<'static>| found(&[&WAIT_CYCLE[..], &[report]].concat(), 15.0);

    assert_eq!(found(&WAIT_CYCLE, 4.0), [], "a cycle of one second is too recent to count");
    assert_eq!(found(&WAIT_CYCLE[..2], 15.0), [], "a chain has an end");
    assert_eq!(with((9.0, "c", 1, "working queue=1 done=5")), [], "c goes on");
    assert_eq!(with((9.0, "c", 1, "waiting queue=1 done=5 for=e")), [], "e may go on");
    assert_eq!(with((9.0, "c", 1, "")), [], "c has cleared its status");
    assert_eq!(with((9.0, "c", 2, "idle queue=0 done=0")), [], "c has started again");
    assert_eq!(with((9.0, "c", 1, "I am waiting for=a")), [], "free text is not read as a wait");

    let late = with((9.0, "c", 1, "waiting queue=2 done=5 for=a"));
    assert_eq!(late[0].since, second(3.0), "it waits as before, with a longer queue");
}

/// Reports of two agents that keep yielding to each other. `change` maps the step number to their
/// (queue, done, beliefs).
fn give_way(change: impl Fn(usize) -> (u32, u32, u32)) -> Vec<(f64, &'static str, u64, String)> {
    let mut reports = Vec::new();
    for at in 0..10 {
        for (late, node) in [(0.0, "a"), (0.5, "b")] {
            let goal = if at % 2 == 0 { "take the desk" } else { "give way" };
            let (queue, done, beliefs) = change(at);
            let status_text =
                format!("working queue={queue} done={done} beliefs={beliefs:016x} goal={goal}");
            reports.push((at as f64 * 2.0 + late, node, 1, status_text));
        }
    }
    reports
}

fn found_in(reports: &[(f64, &'static str, u64, String)], at: f64) -> Vec<Impasse> {
    let reports: Vec<Report<'_>> = reports
        .iter()
        .map(|(at, node, incarnation, status_text)| (*at, *node, *incarnation, &**status_text))
        .collect();
    found(&reports, at)
}

#[test]
fn members_that_repeat_a_cycle_without_progress_are_a_livelock() {
    let found = found_in(&give_way(|_| (1, 4, 0)), 20.0);

    let [livelock] = &found[..] else { panic!("one: {found:?}") };
    assert_eq!((livelock.kind, livelock.since), (ImpasseKind::Livelock, second(2.0)));
    assert_eq!(livelock.members, ["a", "b"]);

    let message = livelock.to_string();
    let round = "repeated a cycle 4 times (working: give way > working: take the desk)";
    assert!(message.contains(&format!("a {round}, b {round}; no task was completed")), "{message}");
}

#[test]
fn members_that_are_busy_are_not_always_in_a_livelock() {
    let play = |change: fn(usize) -> (u32, u32, u32)| found_in(&give_way(change), 20.0);

    assert_eq!(play(|at| (1, at as u32 / 3, 0)), [], "tasks are completed");
    assert_eq!(play(|_| (0, 4, 0)), [], "there is no task: they look for one");
    assert_eq!(play(|at| (1, 4, at as u32)), [], "changing beliefs count as progress");
    assert_eq!(found_in(&give_way(|_| (1, 4, 0)), 7.0), [], "too few repetitions so far");
    assert_eq!(found_in(&give_way(|_| (1, 4, 0)), 60.0), [], "the last repetition is too old");
    assert!(!play(|at| (1 + at as u32, 4, 0)).is_empty(), "a queue that grows is no progress");
}

#[test]
fn the_state_of_an_agent_is_its_latest_report() {
    let history = history(&WAIT_CYCLE);
    let agent = |at: f64| states(&history, second(at))[0].agent.clone();

    let known = agent(5.0).expect("a state");
    assert_eq!((known.activity, known.queue, known.done), ("waiting", 2, 7));
    assert_eq!(
        (known.waits_for.as_deref(), known.goal.as_deref()),
        (Some("b"), Some("book trip-44"))
    );
    assert!(states(&history, second(0.5)).is_empty());
}
