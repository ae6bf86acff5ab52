//! Tests how the report on an agent's request counts steps that had to be repeated.
//!
//! An attempt ran until its span ended or its leader was last heard, whichever came first. It is
//! lost work only if the leader ran it itself and was interrupted. That time does not count as
//! time without a leader.

use std::time::Duration;

use hustings_trace::Reader;
use hustings_trace::agents::{Request, requests};
use hustings_trace::internal::agents::TaskStats;
use serde_json::json;

/// A span's name, its start and end in ms, and its attributes.
type Span = (&'static str, u64, u64, Vec<(&'static str, String)>);

fn request(spans: &[Span]) -> Request {
    let spans = spans.iter().zip(1..).map(|((name, from, to, attributes), id): (_, u64)| {
        let attributes = attributes.iter().cloned().chain([("agent.task.id", "trip".into())]);
        let attributes = attributes.map(|(k, v)| json!({"key": k, "value": {"stringValue": v}}));
        let [from, to] = [from, to].map(|ms| ((1_800_000_000_000 + ms) * 1_000_000).to_string());
        json!({
            "traceId": format!("{:032x}", 1), "spanId": format!("{id:016x}"), "name": name,
            "startTimeUnixNano": from, "endTimeUnixNano": to,
            "attributes": attributes.collect::<Vec<_>>(),
        })
    });
    let file = json!({"resourceSpans": [{"scopeSpans": [{"spans": spans.collect::<Vec<_>>()}]}]});
    let mut reader = Reader::new().with_acts();
    reader.read("spans", file.to_string().as_bytes(), &mut |read| drop(read.expect("readable")));
    requests(&reader.take_acts()).remove(0)
}

/// A span of the leader `nTERM`.
fn of(term: u64, name: &'static str, at: u64, more: &[(&'static str, &str)]) -> Span {
    let mut attributes =
        vec![("raft.node.id", format!("n{term}")), ("raft.election.id", format!("c/main/{term}"))];
    attributes.extend(more.iter().map(|(key, value)| (*key, (*value).to_owned())));
    (name, at, at, attributes)
}

/// The leader of `term` assigns the step `write` to `worker`.
fn award(term: u64, at: u64, worker: &str) -> Span {
    of(term, "task.award", at, &[("agent.task.step", "write"), ("agent.task.worker", worker)])
}

/// The leader of `term` takes the task over from the leadership `from`.
fn resume(term: u64, at: u64, from: &str) -> Span {
    of(term, "task.resume", at, &[("agent.task.resumed_from", from)])
}

/// A wait for a leader. It begins when the former leader was last heard.
fn wait(from: u64, to: u64) -> Span {
    ("task.wait", from, to, vec![("agent.wait.for", "leader".into())])
}

/// Returns how many milliseconds each repeated attempt had run, if that is known.
fn ran(request: &Request) -> Vec<Option<u128>> {
    request.repeated_steps().iter().map(|step| step.ran.map(|ran| ran.as_millis())).collect()
}

#[test]
fn a_killed_step_is_lost_work_and_no_part_of_the_outage() {
    let failover = [wait(15_000, 15_600), resume(2, 15_600, "n1/fence 1"), award(2, 15_601, "n2")];
    let killed = request(&[&[award(1, 0, "n1")], &failover[..]].concat());
    assert_eq!(
        (killed.shares().no_leader, ran(&killed)),
        (Duration::from_millis(600), vec![Some(15_000)])
    );
    let told = killed.to_string();
    assert!(told.contains("n1 begins write") && told.contains("Lost work: write ran on n1 for 15"));

    let remote = request(&[&[award(1, 0, "writer")], &failover[..]].concat()).to_string();
    assert!(remote.contains("Repeated: write was assigned to writer") && !remote.contains("Lost"));
}

/// A provider from `tracer_provider` names the leader on every span of its work.
#[test]
fn a_wait_that_names_the_new_leader_is_time_without_a_leader() {
    let (name, from, _, attributes) = of(2, "task.wait", 700, &[("agent.wait.for", "leader")]);
    let with = |wait| {
        request(&[award(1, 0, "w"), wait, resume(2, 3340, "n1/fence 1"), award(2, 3341, "w")])
    };

    let stamped = with((name, from, 3340, attributes));
    assert_eq!(stamped.shares().no_leader, Duration::from_millis(2640));
    assert_eq!(stamped.unknown_gaps(), 0);
    assert_eq!(stamped.to_string(), with(wait(700, 3340)).to_string());
}

#[test]
fn a_dropped_step_ran_as_long_as_its_span() {
    let (_, _, _, mut attributes) = award(1, 0, "n1");
    attributes.push(("error.type", "dropped".into()));
    let retried =
        request(&[award(1, 0, "n1"), ("task.step", 1, 901, attributes), award(1, 950, "n1")]);
    assert_eq!(ran(&retried), [Some(900)]);
    assert!(retried.to_string().contains("n1 runs write for 900 ms, FAILED: dropped"));

    // A frozen leader ends the span when it wakes, long after it stopped working.
    let step = ("task.step", 1, 7000, award(1, 0, "n1").3);
    let failover = [wait(2000, 4500), resume(2, 4500, "n1/fence 1"), award(2, 4501, "n2")];
    assert_eq!(ran(&request(&[&[award(1, 0, "n1"), step], &failover[..]].concat())), [Some(2000)]);
}

#[test]
fn step_figures_without_evidence_are_unknown() {
    let restarted =
        request(&[award(1, 0, "n1"), of(2, "task.resume", 9000, &[]), award(2, 9001, "n2")]);
    assert_eq!((restarted.shares().no_leader, ran(&restarted)), (Duration::ZERO, vec![None]));
    assert!(restarted.summary().contains("includes an unknown time without a leader"));
    assert_eq!(TaskStats::of(&[&restarted]).time_to_resume.len(), 0);

    // The leader that was last heard at 8 s is not the one that had the step.
    let later =
        [award(1, 0, "n1"), wait(8000, 8100), resume(3, 8100, "n2/fence 2"), award(3, 8101, "n3")];
    assert_eq!(ran(&request(&later)), [None]);
}

#[test]
fn one_leadership_takes_over_once() {
    let twice = request(&[resume(2, 0, "n1/fence 1"), resume(2, 500, "n1/fence 1")]);
    assert_eq!(twice.resumed, 1);
}
