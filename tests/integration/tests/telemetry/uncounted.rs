//! Tests that no view shows a vote as a grant if its election did not count it.
//!
//! Each test runs a story that records spans, metrics and a journal for each process.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use hustings::event::Event;
use hustings::internal::sim::story::Story;
use hustings::message::RequestId;
use hustings::observer::journal::Journal;
use hustings::observer::{Notice, Observer, Propagator};
use hustings::telemetry::{Metrics, Spans};
use hustings::types::{GroupId, NodeId, TraceContext};
use hustings_trace::internal::Ballots;
use hustings_trace::internal::render::{Part, Timeline};
use hustings_trace::{Checker, Evidence, Reader, Record, Verdict};
use opentelemetry_sdk::trace::SpanData;

use super::metrics::{Measured, Seen, sum};
use super::stage::{Exported, anchor, text};
use crate::support::log::Buffer;

/// `e` returns to a replaced disk while `a` and `d` are down, so `b` and `c` cannot elect a leader.
const BLOCKED: &str = "nodes a b c d e
start a b c d e
run until exclusive a
run 1s
wipe e
start e
run 2s
crash a
crash d
return e
start e
run 1s
";

/// The observers of one process.
struct Recorders {
    spans: Spans,
    metrics: Option<Metrics>,
    journal: Journal,
}

impl Observer for Recorders {
    fn observe(&mut self, event: &Event) {
        self.spans.observe(event);
        self.metrics.iter().for_each(|metrics| metrics.record(event));
        self.journal.observe(event);
    }

    fn notice(&mut self, notice: &Notice) {
        self.spans.notice(notice);
    }
}

impl Propagator for Recorders {
    fn request(&mut self, group: &GroupId, id: RequestId) -> TraceContext {
        Propagator::request(&mut self.spans, group, id)
    }

    fn election(&mut self, group: &GroupId) -> TraceContext {
        Propagator::election(&mut self.spans, group)
    }
}

struct Recorded {
    exported: Exported,
    metrics_of_b: BTreeMap<String, Seen>,
    /// The records of the journals, and those of the spans.
    records: [Vec<Record>; 2],
}

fn play(story: &str) -> Recorded {
    let (exported, measured) = (Exported::default(), Measured::default());
    let journals = Arc::new(Mutex::new(Vec::new()));
    let meters = measured.provider();
    let (provider, of_b, kept) = (exported.provider(), meters.clone(), Arc::clone(&journals));
    let told = Story::parse("votes", story).expect("a story").tell_to(move |node: &NodeId| {
        let lines = Buffer::default();
        let journal = Journal::to_writer(lines.clone(), 1 << 16).expect("a thread");
        kept.lock().unwrap().push((journal.clone(), lines));

        let spans = Spans::builder().provider(provider.clone()).without_metrics().anchor(anchor);
        let metrics = (node.as_str() == "b").then(|| Metrics::with_provider(of_b.clone()));
        Recorders { spans: spans.build(), metrics, journal }
    });
    assert!(told.failures.is_empty(), "{:#?}\n{}", told.failures, told.text);

    let (mut of_journals, mut of_spans) = (Vec::new(), Vec::new());
    for (journal, lines) in journals.lock().unwrap().iter() {
        journal.flush().expect("it is written");
        let keep = &mut |read: Result<Record, _>| of_journals.push(read.expect("a line"));
        Reader::new().read("journal", lines.text().as_bytes(), keep);
    }
    exported.all().read(&mut Reader::new(), &mut |read| of_spans.push(read.expect("a span")));
    Recorded { exported, metrics_of_b: measured.read(&meters), records: [of_journals, of_spans] }
}

impl Recorded {
    /// Returns the spans of this name whose peer is `e`.
    fn requests_to_e(&self, name: &str) -> Vec<SpanData> {
        let mut requests = self.exported.named(name);
        requests.retain(|it| text(it, "raft.peer.id") == "e");
        requests
    }

    /// Returns the votes of `term` from the journals and from the spans, which break no rule.
    fn ballots(&self, term: u64) -> [Ballots; 2] {
        self.records.each_ref().map(|records| {
            let mut checker = Checker::new();
            records.iter().for_each(|record| checker.add(record));
            let ballots = Ballots::of(&checker, term).remove(0);

            for judgement in checker.finish().iter().flat_map(|report| &report.judgements) {
                assert!(!matches!(judgement.verdict, Verdict::Violated { .. }), "{judgement:?}");
            }
            ballots
        })
    }

    /// Asserts that `b`, `c` and `d` have elected the leader of term 2, although `e` has voted too.
    fn assert_elected_without_e(&self) {
        let grants = self.exported.named("raft.vote.grant");
        let is_of_e =
            |it: &SpanData| text(it, "raft.node.id") == "e" && text(it, "raft.term") == "2";
        assert!(grants.iter().any(is_of_e));

        let won = self.exported.named("raft.election.won").pop().expect("an election");
        assert!(text(&won, "raft.summary").contains("won 3 of 5"));
        for ballots in self.ballots(2) {
            let voters: Vec<&str> = ballots.votes.iter().map(|vote| &*vote.voter).collect();
            assert_eq!(voters, ["b", "c", "d"], "{ballots}");
            assert!(ballots.to_string().contains(" leads by 3 of 5 votes"), "{ballots}");
        }
    }
}

#[test]
fn the_pre_vote_of_a_replaced_disk_is_a_refusal_in_spans_and_metrics() {
    let recorded = play(BLOCKED);

    let requests = recorded.requests_to_e("raft.pre_vote.request");
    let answer = |it: &SpanData| [text(it, "raft.vote.granted"), text(it, "raft.vote.reason")];
    assert_eq!(answer(requests.last().expect("a request")), ["false", "amnesiac"]);

    let labels = [("raft.vote.reason", "amnesiac"), ("raft.vote.role", "candidate")];
    assert!(sum(&recorded.metrics_of_b, "raft.votes", &labels) > 0.0);
}

#[test]
fn the_vote_of_a_replaced_disk_is_a_refusal_in_every_view() {
    let recorded = play(&format!("{BLOCKED}disk d 20ms\nstart d\nrun until leader\nrun 1s"));
    recorded.assert_elected_without_e();

    let request = recorded.requests_to_e("raft.vote.request").pop().expect("a request");
    assert_eq!(text(&request, "raft.vote.reason"), "amnesiac");

    for records in recorded.records {
        let mut timeline = Timeline::new(Part::Term(2));
        records.into_iter().for_each(|record| timeline.add(record));
        let diagram = timeline.finish().expect("an election").mermaid();

        // `e` is the fifth participant.
        let answer = diagram.lines().rfind(|line| line.contains("g0n4-->>")).expect("an answer");
        assert!(answer.contains(": amnesiac"), "{diagram}");
    }
}

/// Spans have no record of a reply that comes after its round.
#[test]
fn the_late_vote_of_a_replaced_disk_is_not_counted() {
    let story = format!("{BLOCKED}disk e 20ms\nstart d\nrun until leader\nrun 1s");
    play(&story).assert_elected_without_e();
}

#[test]
fn a_vote_that_arrives_after_a_lost_election_elects_nobody() {
    let recorded = play(
        "nodes a b c
start a b c
run until exclusive a
run 100ms
crash a
run until role b candidate
delay c -> b 2s
run 3s
expect changes = 1",
    );

    let grants = recorded.exported.named("raft.vote.grant");
    assert!(grants.iter().any(|it| text(it, "raft.term") == "2"));
    for ballots in recorded.ballots(2) {
        assert!(ballots.elected.is_empty() && ballots.votes.len() == 1, "{ballots}");
    }
}
