//! Tests that the trace of a single election answers an operator's questions about an incident.
//!
//! Each test runs a simulator script (a story) that exports real spans. It summarizes one trace (a
//! [`Page`]) as questions and answers, and compares those with the expected text.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::internal::sim::story::Story;
use hustings::telemetry::Spans;
use hustings::types::NodeId;
use opentelemetry::trace::{SpanId, SpanKind, TraceId};
use opentelemetry_sdk::trace::SpanData;

use super::stage::*;

/// The telemetry of one story.
struct Incident {
    exported: Exported,
    /// The tracer of each member's last start.
    tracers: Arc<Mutex<BTreeMap<NodeId, Spans>>>,
}

fn play(story: &str) -> Incident {
    let exported = Exported::default();
    let tracers = Arc::new(Mutex::new(BTreeMap::new()));
    let (provider, known) = (exported.provider(), Arc::clone(&tracers));
    let story = Story::parse("an incident", story).expect("a story");
    let told = story.tell_to(move |node: &NodeId| {
        let spans = Spans::builder().provider(provider.clone()).without_metrics();
        let spans = spans.anchor(anchor).build();
        known.lock().unwrap().insert(node.clone(), spans.clone());
        spans
    });
    assert!(told.failures.is_empty(), "{:#?}\n{}", told.failures, told.text);
    Incident { exported, tracers }
}

impl Incident {
    /// Summarizes the trace of the election called `name`: the last one if won, otherwise the
    /// first.
    fn read(&self, name: &str) -> String {
        let mut found = self.exported.named("raft.election");
        found.retain(|span| span.name == name);
        let is_won = name == "raft.election.won";
        let root = if is_won { found.pop() } else { found.into_iter().next() };
        let root = root.unwrap_or_else(|| panic!("no {name}: {:#?}", self.names()));
        let page = Page::of(&self.exported, &root);
        let mut lines = vec![
            ("who asked whom", page.asked()),
            ("who answered what", page.answers()),
            ("what took the time", page.slowest()),
            ("what triggered it", text(&root, "raft.election.trigger")),
            ("what it leads to", self.leads_to(&page)),
            ("in one sentence", text(&root, "raft.summary")),
        ];
        if is_won {
            lines.push(("who works under it", self.works_under(root.span_context.trace_id())));
        }
        let lines = lines.into_iter().map(|(question, answer)| format!("{question}: {answer}"));
        lines.collect::<Vec<_>>().join("\n")
    }

    /// Lists the links from this trace, each with its type, target span and node.
    fn leads_to(&self, page: &Page) -> String {
        let all = self.exported.all();
        let name = |(relation, id): (String, SpanId)| {
            let to = all.iter().find(|span| span.span_context.span_id() == id);
            let to = to.unwrap_or_else(|| panic!("{relation} leads nowhere"));
            format!("{relation} {} of {}", to.name, text(to, "raft.node.id"))
        };
        let mut found: Vec<String> = page.spans.iter().flat_map(links).map(name).collect();
        found.sort();
        if found.is_empty() { "nothing".to_owned() } else { found.join(", ") }
    }

    fn names(&self) -> Vec<String> {
        self.exported.all().iter().map(|span| span.name.to_string()).collect()
    }

    /// Lists the members whose work would link to this election's trace.
    fn works_under(&self, trace: TraceId) -> String {
        let tracers = self.tracers.lock().unwrap();
        let election = |spans: &Spans| spans.election(&main_group()).trace_id;
        let names: Vec<&str> = tracers
            .iter()
            .filter(|(_, spans)| TraceId::from(election(spans)) == trace)
            .map(|(name, _)| name.as_str())
            .collect();
        if names.is_empty() { "nobody".to_owned() } else { names.join(", ") }
    }
}

/// All spans of one trace.
struct Page {
    spans: Vec<SpanData>,
    root: SpanId,
}

impl Page {
    fn of(exported: &Exported, root: &SpanData) -> Page {
        let trace = root.span_context.trace_id();
        let mut spans = exported.all();
        spans.retain(|span| span.span_context.trace_id() == trace);
        spans.sort_by_key(|span| span.start_time);
        Page { spans, root: root.span_context.span_id() }
    }

    /// The requests for a vote or a pre-vote.
    fn requests(&self) -> impl Iterator<Item = &SpanData> {
        let asks = |span: &&SpanData| {
            span.span_kind == SpanKind::Client && span.name.ends_with("vote.request")
        };
        self.spans.iter().filter(asks)
    }

    fn asked(&self) -> String {
        let mut asked: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for request in self.requests() {
            let peers = asked.entry(text(request, "raft.node.id")).or_default();
            let peer = text(request, "raft.peer.id");
            if !peers.contains(&peer) {
                peers.push(peer);
                peers.sort();
            }
        }
        let lines = asked.iter().map(|(who, peers)| format!("{who} asked {}", peers.join(" and ")));
        lines.collect::<Vec<_>>().join(", ")
    }

    /// The last answer of each voter, as the candidate saw it.
    fn answers(&self) -> String {
        let mut answers: BTreeMap<String, String> = BTreeMap::new();
        for request in self.requests() {
            let answer = ["error.type", "raft.vote.reason"];
            let answer = answer.into_iter().find_map(|key| attribute(request, key));
            let answer = answer.map_or("nothing".to_owned(), ToString::to_string);
            answers.insert(text(request, "raft.peer.id"), answer);
        }
        answers.iter().map(|(who, what)| format!("{who} {what}")).collect::<Vec<_>>().join(", ")
    }

    /// The longest phase, and the longest write in it.
    fn slowest(&self) -> String {
        let took = |span: &SpanData| span.end_time.duration_since(span.start_time).unwrap();
        let phases = self.spans.iter().filter(|span| span.parent_span_id == self.root);
        let Some(phase) = phases.max_by_key(|span| took(span)) else { return "nothing".to_owned() };
        let writes = self.spans.iter().filter(|span| span.name == "raft.hard_state.persist");
        let inside = |write: &&SpanData| write.start_time >= phase.start_time;
        let write = writes.filter(inside).max_by_key(|span| took(span));
        let ms = |took: Duration| format!("{} ms", took.as_millis());
        let write = write.map_or(String::new(), |write| {
            format!(", disk of {} {}", text(write, "raft.node.id"), ms(took(write)))
        });
        format!("{} {}{write}", phase.name, ms(took(phase)))
    }
}

/// Prefixes `story` with steps that start three members and wait until `a` is the exclusive leader.
fn led(story: &str) -> String {
    format!("nodes a b c\nstart a b c\nrun until exclusive a\nrun 100ms\n{story}")
}

fn assert_reads(story: &str, election: &str, expected: &str) {
    let read = play(story).read(election);
    assert!(read == expected, "the page says:\n{read}\n\nexpected:\n{expected}");
}

#[test]
fn the_trace_shows_a_first_election() {
    assert_reads(
        &led(""),
        "raft.election.won",
        "\
who asked whom: a asked b and c
who answered what: b ok, c unanswered
what took the time: raft.establish 3 ms, disk of c 1 ms
what triggered it: startup
what it leads to: leaderless raft.leaderless.startup of a
in one sentence: T1: no leader before; a asked; b granted; won 2 of 3 in 8ms
who works under it: a",
    );
}

#[test]
fn the_trace_shows_a_killed_leader() {
    assert_reads(&led("crash a\nrun until exclusive b\nrun 50ms"), "raft.election.won", "\
who asked whom: b asked a and c
who answered what: a connection_refused, c ok
what took the time: raft.establish 3 ms, disk of c 1 ms
what triggered it: connection_lost
what it leads to: leaderless raft.leaderless.failover of b, previous_election raft.election.won of a, triggered_by raft.transition of b
in one sentence: T2: leader a of T1 silent for 30ms, connection closed; b asked; a unreachable (connection refused), c granted; won 2 of 3 in 8ms
who works under it: b");
}

#[test]
fn the_trace_shows_a_leader_that_was_paused() {
    assert_reads(&led("pause a 1s\nrun until exclusive b\nrun 2s"), "raft.election.won", "\
who asked whom: b asked a and c
who answered what: a unanswered, c ok
what took the time: raft.establish 3 ms, disk of a 1 ms
what triggered it: election_timeout
what it leads to: leaderless raft.leaderless.failover of b, previous_election raft.election.won of a, triggered_by raft.transition of b
in one sentence: T2: leader a of T1 silent for 150ms; b asked; c granted; won 2 of 3 in 8ms
who works under it: b");
}

#[test]
fn the_trace_shows_a_leader_that_was_asked_to_leave() {
    assert_reads(&led("shutdown a\nrun until exclusive b\nrun 50ms"), "raft.election.won", "\
who asked whom: b asked a and c
who answered what: a ok, c unanswered
what took the time: raft.establish 3 ms, disk of c 1 ms
what triggered it: transfer
what it leads to: leaderless raft.leaderless.failover of b, previous_election raft.election.won of a, triggered_by raft.timeout_now of b
in one sentence: T2: leader a of T1 handed over; b asked; a granted; won 2 of 3 in 6ms
who works under it: b");
}

#[test]
fn the_trace_shows_a_follower_that_does_not_hear_the_leader() {
    assert_reads(&led("cut a -> c\nrun 1s"), "raft.election.pre_vote_refused", "\
who asked whom: c asked a and b
who answered what: a unanswered, b leader_alive
what took the time: raft.pre_vote 67 ms
what triggered it: election_timeout
what it leads to: previous_election raft.election.won of a, triggered_by raft.transition of c
in one sentence: T1: leader a of T1 silent for 165ms; c asked for a pre-vote; a silent, b refused (leader alive); pre-vote refused after 67.713ms, retry in 83.287ms");
}

#[test]
fn the_trace_shows_a_leader_whose_messages_are_lost() {
    assert_reads(&led("cut a -> b c\nrun until exclusive b\nrun 1s"), "raft.election.won", "\
who asked whom: b asked a and c
who answered what: a unanswered, c ok
what took the time: raft.establish 3 ms, disk of c 1 ms
what triggered it: election_timeout
what it leads to: leaderless raft.leaderless.failover of b, previous_election raft.election.won of a, triggered_by raft.transition of b
in one sentence: T2: leader a of T1 silent for 150ms; b asked; c granted; won 2 of 3 in 8ms
who works under it: b");
}

#[test]
fn the_trace_shows_a_slow_disk_of_the_last_voter() {
    let story = led("disk c 400ms\ncrash a\nrun 3s");
    assert_reads(&story, "raft.election.won", "\
who asked whom: b asked a and c
who answered what: a connection_refused, c ok
what took the time: raft.establish 402 ms, disk of c 400 ms
what triggered it: connection_lost
what it leads to: leaderless raft.leaderless.failover of b, previous_election raft.election.won of a, triggered_by raft.transition of b
in one sentence: T2: leader a of T1 silent for 30ms, connection closed; b asked; a unreachable (connection refused), c granted; won 2 of 3 in 806ms
who works under it: b");
}

#[test]
fn the_trace_shows_a_split_vote() {
    let story = "nodes a b c\ntiming slot=0ms\nstart a b c\nrun until exclusive a\nrun 100ms";
    assert_reads(story, "raft.election.split_vote", "\
who asked whom: a asked b and c
who answered what: b already_voted, c already_voted
what took the time: raft.vote 2 ms, disk of a 1 ms
what triggered it: startup
what it leads to: nothing
in one sentence: T1: no leader before; a asked; b voted for b, c voted for c; split vote after 4ms, retry in 28ms");
}

#[test]
fn the_trace_shows_a_long_time_without_a_leader() {
    let story = led("crash a c\nrun 45s\nstart c\nrun until exclusive b\nrun 50ms");
    assert_reads(&story, "raft.election.won", "\
who asked whom: b asked a and c
who answered what: a connection_refused, c ok
what took the time: raft.establish 3 ms, disk of c 1 ms
what triggered it: connection_lost
what it leads to: leaderless raft.leaderless.no_quorum of b, previous_attempt raft.election.pre_vote_refused of b, previous_election raft.election.won of a
in one sentence: T2: leader a of T1 silent for 45178ms, connection closed; b asked; a unreachable (connection refused), c granted; won 2 of 3 in 8ms
who works under it: b");
}

#[test]
fn the_trace_shows_a_failed_disk_of_the_leader() {
    let story = led("fail disk a\nproclaim a \"x\"\nrun until exclusive b\nrun 50ms");
    assert_reads(&story, "raft.election.won", "\
who asked whom: b asked a and c
who answered what: a storage_error, c ok
what took the time: raft.establish 3 ms, disk of c 1 ms
what triggered it: leader_resigned
what it leads to: leaderless raft.leaderless.failover of b, previous_election raft.election.won of a, triggered_by raft.resign of b
in one sentence: T2: leader a of T1 resigned; b asked; a refused (storage error), c granted; won 2 of 3 in 8ms
who works under it: b");
}

#[test]
fn a_restarted_winner_does_not_say_that_there_was_no_leader_before() {
    let incident = play(&led("crash a\ncrash b\ncrash c\nstart a b c\nrun until leader\nrun 1s"));

    for name in ["raft.election.won", "raft.leaderless.startup"] {
        let spans = incident.exported.all().into_iter().filter(|span| span.name == name);
        let summaries: Vec<String> = spans.map(|span| text(&span, "raft.summary")).collect();
        assert!(summaries[0].starts_with("T1: no leader before; "), "{summaries:?}");

        let last = summaries.last().expect("a span");
        assert!(last.starts_with("T2: no leader since its start; "), "{summaries:?}");
    }
}
