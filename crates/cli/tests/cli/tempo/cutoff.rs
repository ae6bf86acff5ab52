//! Reports on the present, from a Tempo that hides the newest traces from searches.

use std::time::Duration;

use hustings_trace::internal::explain::Moment;
use serde_json::{Value, json};

use super::{CUTOFF, Stub, TENANT, now};
use crate::cli::commands::ask;
use crate::cli::recording::{Span, export, load};

const SECOND: u64 = 1_000_000_000;

/// Three members run for 95 s. At 40 s, n2 hands over to n1, whose leadership is one long trace.
const JOBS: &str = "jobs.spans.gz";
/// The leader n0 is killed at 57 s, and restarted at 61 s.
const CRASH: &str = "incidents/one_job_recovers.spans.gz";
/// The records of three running members end at 37 s.
const CUT_OFF: &str = "incidents/child_exits_0.spans.gz";

/// A recording as far as it had got at one moment, which is moved to the present.
struct Replay {
    spans: Vec<Span>,
    /// The present, in nanoseconds since 1970.
    now: u64,
    cutoff: u64,
    refusal: Option<&'static str>,
    /// The members whose spans are in a file too.
    in_file: &'static [&'static str],
}

#[derive(Debug)]
struct Answer {
    status: i32,
    out: String,
    err: String,
    /// The present of the replay, and the time at which the command had ended.
    ran: (Moment, Moment),
}

impl Replay {
    fn at(sample: &str, second: u64) -> Replay {
        let mut spans = load(sample);
        let then = spans.iter().map(|span| span.start).min().expect("spans") + second * SECOND;
        spans.retain(|span| span.end <= then);
        Replay { spans, now: then, cutoff: CUTOFF, refusal: None, in_file: &[] }
    }

    /// Adds a worker that has published its state every 5 s.
    fn with_worker(mut self) -> Replay {
        let text = |key, value| json!({ "key": key, "value": { "stringValue": value } });
        for count in 1..=16 {
            let at = (self.now - 5 * count * SECOND).to_string();
            let span = json!({
                "traceId": format!("{count:032x}"), "spanId": format!("{count:016x}"),
                "name": "agent.state", "startTimeUnixNano": at, "endTimeUnixNano": at,
                "attributes": [
                    text("gen_ai.agent.name", "writer"), text("agent.instance", "1"),
                    text("agent.status", "working queue=1 done=2"),
                    { "key": "agent.status.interval", "value": { "doubleValue": 5.0 } },
                ],
            });
            self.spans.push(Span::new("writer", span));
        }
        self
    }

    /// Each call moves the recording anew, so that the time of earlier calls does not count.
    async fn ask(&self, arguments: &[&str]) -> Answer {
        let began = now();
        let spans = Vec::from_iter(self.spans.iter().map(|span| moved(span, self.now, began)));
        let stub = Stub::of(&spans, 1000);
        let refusal = self.refusal.unwrap_or(stub.refusal);
        let url = Stub { cutoff: self.cutoff, refusal, ..stub }.listen().await;
        let mut arguments = [arguments, &["--tempo", &url], &TENANT].concat();

        let file = tempfile::NamedTempFile::new().expect("a file");
        if !self.in_file.is_empty() {
            let is_in_file = |span: &&Span| {
                let node = span.attribute("raft.node.id").and_then(Value::as_str);
                node.is_some_and(|node| self.in_file.contains(&node))
            };
            std::fs::write(&file, export(spans.iter().filter(is_in_file))).expect("it is written");
            arguments.push(file.path().to_str().expect("UTF-8"));
        }

        let (status, out, err) = ask(&arguments).await;
        Answer { status, out, err, ran: (Moment(began), Moment(now())) }
    }
}

/// Moves a span and its events in time, so that the moment `from` becomes `to`.
fn moved(span: &Span, from: u64, to: u64) -> Span {
    let shift = |time: &mut Value| {
        let at: u64 = time.as_str().expect("a time").parse().expect("a number");
        *time = (at + to - from).to_string().into();
    };
    let mut json = span.json.clone();
    shift(&mut json["startTimeUnixNano"]);
    shift(&mut json["endTimeUnixNano"]);
    for event in json.get_mut("events").and_then(Value::as_array_mut).into_iter().flatten() {
        shift(&mut event["timeUnixNano"]);
    }
    Span::new(&span.service, json)
}

impl Answer {
    /// Returns the time that the note on Tempo names.
    fn as_of(&self) -> Moment {
        let time = self.err.split_once(" as of ").and_then(|(_, rest)| rest.split_once(" UTC"));
        moment(time.unwrap_or_else(|| panic!("no time is named: {self:#?}")).0)
    }

    /// Asserts that the note names a time that a default Tempo showed, and at most 40 s ago.
    fn assert_is_as_of_a_shown_time(&self) {
        let shown = self.ran.0.before(seconds(40))..=self.ran.1.before(seconds(CUTOFF));
        assert!(shown.contains(&self.as_of()), "{self:#?}");
    }

    /// Asserts that `why --json` finds n1 at work as the leader, and no member silent.
    fn assert_all_run(&self) {
        let report = self.json();
        let state = &report["state"];
        assert_eq!(state["silent_for_s"], Value::Null, "{self:#?}");
        assert_eq!((&state["leader"], &state["missing"]), (&json!("n1"), &json!([])), "{self:#?}");
        let voters = report["facts"]["voters"].to_string();
        assert!(voters.matches("running").count() >= 3 && !voters.contains("silent"), "{voters}");
    }

    fn json(&self) -> Value {
        assert_eq!(self.status, 0, "{self:#?}");
        serde_json::from_str(&self.out).expect("JSON")
    }

    fn end_of_evidence(&self) -> Moment {
        moment(self.json()["state"]["at"].as_str().expect("a time"))
    }
}

fn moment(text: &str) -> Moment {
    Moment::parse(&text.replace(' ', "T"), Moment(0)).expect("a time")
}

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

#[tokio::test]
async fn running_members_are_not_silent_in_the_hidden_time() {
    let replay = Replay::at(JOBS, 80);
    for arguments in [
        &["why", "--json"][..],
        &["explain", "--json"],
        &["why", "--json", "--until", "now-10s"],
        &["why", "--json", "--term", "2"],
    ] {
        let answer = replay.ask(arguments).await;
        answer.assert_all_run();
        answer.assert_is_as_of_a_shown_time();
    }
}

#[tokio::test]
async fn a_dead_cluster_is_silent_up_to_the_named_time() {
    for cutoff in [CUTOFF, 0] {
        let replay = Replay { cutoff, ..Replay::at(CUT_OFF, 37 + 55) };
        let answer = replay.ask(&["why", "--json"]).await;
        answer.assert_is_as_of_a_shown_time();

        let silent = answer.json()["state"]["silent_for_s"].as_f64().expect("silence");
        let expected = answer.as_of().since(answer.end_of_evidence());
        assert!((silent - expected.as_secs_f64()).abs() < 0.01, "{answer:#?}");
    }
}

/// The leader's trace began long ago, so it is fetched with its records of the hidden time.
#[tokio::test]
async fn a_long_trace_does_not_make_the_other_members_look_silent() {
    let replay = Replay::at(JOBS, 96);
    replay.ask(&["why", "--json"]).await.assert_all_run();

    let directory = tempfile::tempdir().expect("a directory");
    let page = directory.path().join("page.html").display().to_string();
    for (arguments, expected) in [
        (&["terms"][..], "still leader at the end of the evidence"),
        (&["state"], "follower  2     n1"),
        (&["stats"], "time as leader         1 "),
        (&["render", "-o", &page], "2 elections"),
        (&["check"], "  holds       S1"),
        (&["who", "--term", "2"], "n1"),
    ] {
        let answer = replay.ask(arguments).await;
        assert!(answer.out.contains(expected), "{arguments:?}: {answer:#?}");
        answer.assert_is_as_of_a_shown_time();
    }

    // A list of events judges nothing, so it has all that Tempo returned.
    let merged = replay.ask(&["merge"]).await;
    let last = merged.out.lines().last().expect("events");
    let late = (0..3).map(|ago| merged.ran.0.before(seconds(ago)).clock());
    assert!(late.into_iter().any(|clock| last.contains(&clock[..8])), "{last}");
}

#[tokio::test]
async fn state_shows_no_member_or_worker_as_gone_in_the_hidden_time() {
    let alone = Replay::at(JOBS, 80).with_worker();
    let answer = alone.ask(&["state", "--at", "now"]).await;
    assert_eq!(answer.out.matches("follower").count(), 2, "{answer:#?}");
    assert!(answer.out.contains("working") && !answer.out.contains("gone"), "{answer:#?}");
    let at = moment(alone.ask(&["state", "--json"]).await.json()["at"].as_str().expect("a time"));
    assert!(at < Moment(now()).before(seconds(CUTOFF - 2)), "{at}");

    let answer = Replay { in_file: &["n1", "n2", "n3"], ..alone }.ask(&["state"]).await;
    assert!(answer.out.contains("working") && !answer.out.contains("gone"), "{answer:#?}");
    assert!(answer.out.contains("Note: the workers are shown as of"), "{answer:#?}");
}

#[tokio::test]
async fn a_lower_cutoff_shows_the_newest_election() {
    let answer = Replay { cutoff: 1, ..Replay::at(JOBS, 48) }.ask(&["why", "--json"]).await;
    answer.assert_all_run();
    assert!(answer.as_of() > answer.ran.0.before(seconds(8)), "{answer:#?}");
}

#[tokio::test]
async fn a_period_in_the_hidden_time_is_empty_and_no_failure_of_tempo() {
    for refusal in [None, Some("the range is within query_end_cutoff")] {
        let replay = Replay { refusal, ..Replay::at(JOBS, 96) };
        for command in ["why", "state", "stats", "check"] {
            let answer = replay.ask(&[command, "--since", "10s"]).await;
            assert_eq!(answer.status, 2, "{command}: {answer:#?}");
            assert!(answer.err.contains("Tempo shows nothing since"), "{command}: {answer:#?}");
        }

        // Workers are searched for only within the period.
        let beside = Replay { in_file: &["n1", "n2", "n3"], ..replay };
        let answer = beside.ask(&["state", "--since", "25s"]).await;
        assert!(answer.status == 0 && answer.out.contains("n3#1"), "{answer:#?}");
    }
}

#[tokio::test]
async fn a_search_of_shown_time_that_tempo_refuses_is_an_error() {
    let url = Stub::of(&[], 0).listen().await;
    let (status, _, err) = ask(&[&["why", "--tempo", &url][..], &TENANT].concat()).await;
    assert!(status == 2 && err.contains("400 Bad Request"), "{err}");

    let refusal = Some("invalid query");
    let answer = Replay { cutoff: 7200, refusal, ..Replay::at(JOBS, 80) }.ask(&["why"]).await;
    assert!(answer.status == 2 && answer.err.contains("400 Bad Request"), "{answer:#?}");
}

#[tokio::test]
async fn beside_a_file_a_member_that_only_tempo_shows_is_not_silent() {
    let answer = Replay { in_file: &["n2"], ..Replay::at(JOBS, 94) }.ask(&["why", "--json"]).await;
    answer.assert_all_run();
    assert!(answer.end_of_evidence() <= answer.as_of().after(seconds(2)), "{answer:#?}");
    assert!(answer.err.contains("leave out --tempo to read them"), "{answer:#?}");
}

#[tokio::test]
async fn files_of_all_running_members_are_read_to_their_end() {
    let all = Replay { in_file: &["n1", "n2", "n3"], ..Replay::at(JOBS, 48) };
    all.ask(&["why", "--json"]).await.assert_all_run();

    let survivors = Replay { in_file: &["n1", "n2"], ..Replay::at(CRASH, 60) };
    let answer = survivors.ask(&["why", "--json"]).await;
    let state = &answer.json()["state"];
    assert_eq!((&state["leader"], &state["missing"]), (&json!("n1"), &json!(["n0"])), "{state}");

    // Once n0 is back, only Tempo could show that it runs.
    let restarted = Replay { in_file: &["n1", "n2"], ..Replay::at(CRASH, 66) };
    let answer = restarted.ask(&["why", "--json"]).await;
    assert_eq!(answer.json()["state"]["missing"], json!([]), "{answer:#?}");
    assert!(answer.end_of_evidence() <= answer.as_of().after(seconds(2)), "{answer:#?}");
}

/// Only ten minutes after the trace are searched, so the time since then shows nothing.
#[tokio::test]
async fn the_time_after_the_search_around_an_old_trace_is_no_silence() {
    let replay = Replay::at(CUT_OFF, 7200);
    let election = replay.spans.iter().find(|span| span.name == "raft.election.won");
    let answer = replay.ask(&["why", &election.expect("an election").trace, "--json"]).await;
    let silent = answer.json()["state"]["silent_for_s"].as_f64().expect("silence");
    assert!((500.0..=600.0).contains(&silent), "{answer:#?}");
}
