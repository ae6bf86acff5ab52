//! Tests that each election event is exported in the trace of its cause or links to it, and that a
//! kill loses only the newest events. `support/trace_audit.rs` compares the events with the spans.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::event::{CallId, Counted, Event, EventKind, LeadershipEnd, Outcome, Role};
use hustings::jobs::{Job, Jobs};
use hustings::message::{Reason, RequestId, RequestKind, Verdict};
use hustings::telemetry::{Spans, tracer_provider};
use hustings::testing::TestCluster;
use hustings::types::{NodeId, Term, Time, TraceContext};
use hustings_trace::{Evidence, Fact, Reader};
use opentelemetry::KeyValue;
use opentelemetry::trace::SpanKind;
use opentelemetry_sdk::trace::{Sampler, SpanData};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, sleep};

use super::stage::*;
use crate::support::trace_audit::{self, Process, Span};

/// A killed member may lose the events of this last period. It is the documented 300 ms, less the
/// 100 ms of a real exporter and time for the network.
const LOSS_MAX: Duration = ms(110);

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// One start of a member.
struct Start {
    node: NodeId,
    began: Instant,
    killed: Option<Instant>,
    events: Arc<Mutex<Vec<Event>>>,
    /// Dropping it would export the open spans, which a kill does not.
    _spans: Spans,
}

/// Three members with a job, whose events and spans are recorded.
struct Audited {
    cluster: TestCluster,
    exported: Exported,
    starts: Arc<Mutex<Vec<Start>>>,
}

impl Audited {
    async fn start(seed: u64, tolerance: Duration) -> Audited {
        let exported = Exported::default();
        // Half of the seeds reserve their span ids.
        let provider = match seed % 4 {
            0 | 1 => exported.provider(),
            _ => tracer_provider(Exported::default(), Sampler::AlwaysOn)
                .with_simple_exporter(exported.clone())
                .build(),
        };
        let starts = Arc::new(Mutex::new(Vec::new()));
        let known = Arc::clone(&starts);
        let builder = TestCluster::builder(3).seed(seed).configure(move |node, builder| {
            let spans = virtual_spans(provider.clone());
            let events = Arc::<Mutex<Vec<Event>>>::default();
            known.lock().unwrap().push(Start {
                node: node.clone(),
                began: Instant::now(),
                killed: None,
                events: Arc::clone(&events),
                _spans: spans.clone(),
            });
            let record = move |event: &Event| events.lock().unwrap().push(event.clone());
            builder.tolerate_pauses(tolerance).observer(record).telemetry(spans)
        });

        let jobs = Jobs::new([Job::scheduled("tick", "5s", |_, _| async { Ok(()) })]).unwrap();
        let cluster = builder.start(move |lead| jobs.run(lead)).await.expect("it starts");
        let audited = Audited { cluster, exported, starts };
        audited.delay(ms(1));
        audited
    }

    fn delay(&self, delay: Duration) {
        self.cluster.network().shape_all(|link| link.delay = delay..delay + ms(3));
    }

    /// Waits for a leader, and returns it and its followers.
    async fn roles(&self) -> [NodeId; 3] {
        let leader = self.cluster.leader().await;
        let mut members = self.cluster.members();
        members.sort_by_key(|member| *member != leader);
        members.try_into().expect("three members")
    }

    async fn kill(&self, node: &NodeId) {
        self.cluster.kill(node).await;
        let mut starts = self.starts.lock().unwrap();
        starts.iter_mut().rfind(|start| start.node == *node).unwrap().killed = Some(Instant::now());
    }

    /// Begins a random fault, and often kills a member in the middle of it.
    async fn disturb(&self, random: &mut StdRng, tolerance: Duration) {
        let cluster = &self.cluster;
        let members = self.roles().await;
        let [leader, follower, _] = &members;
        let length = random.random_range(ms(1)..tolerance * 3);
        match random.random_range(0..8) {
            0 => cluster.pause(leader, length),
            1 => cluster.pause(follower, length),
            2 => cluster.partition([leader]),
            3 => cluster.partition([follower]),
            4 => cluster.network().cut(leader, follower),
            5 => drop(cluster.elector(leader).transfer_to(None).await),
            6 => {
                cluster.stop(leader).await.expect("it stops");
                cluster.restart(leader).await.expect("it starts");
            }
            _ => {
                self.delay(tolerance / 5);
                self.kill(leader).await;
                cluster.restart(leader).await.expect("it starts");
            }
        }
        sleep(length + LOSS_MAX).await;

        // Two of the five indices name no member, so that some faults end without a kill.
        if let Some(victim) = members.get(random.random_range(0..5)) {
            self.kill(victim).await;
            cluster.restart(victim).await.expect("it starts");
        }
        cluster.heal();
        self.delay(ms(1));
    }

    /// Judges the spans as if all members were killed now.
    fn assert_complete(&self, case: &str) -> Vec<Process> {
        let process = |start: &Start| {
            let events = start.events.lock().unwrap().clone();
            let lived = start.killed.unwrap_or_else(Instant::now) - start.began;
            let has_stopped = events.iter().any(|it| matches!(it.kind, EventKind::Stopped { .. }));
            let first = events.first().filter(|_| !has_stopped);
            let excused_from =
                first.map_or(Time::NEVER, |first| (first.at + lived).before(LOSS_MAX));
            Process { events, excused_from }
        };
        let processes = Vec::from_iter(self.starts.lock().unwrap().iter().map(process));
        let spans = Vec::from_iter(self.exported.all().iter().map(convert));

        let faults = trace_audit::faults(&processes, &spans);
        assert!(faults.is_empty(), "{case}: {} faults\n{}", faults.len(), faults.join("\n"));
        processes
    }
}

fn convert(span: &SpanData) -> Span {
    let texts = |pairs: &[KeyValue]| {
        BTreeMap::from_iter(pairs.iter().map(|it| (it.key.to_string(), it.value.to_string())))
    };
    let sequence = |pairs| texts(pairs)["raft.event.sequence"].parse().expect("a number");
    let links = span.links.iter().map(|link| link.span_context.trace_id().to_bytes());
    Span {
        name: span.name.to_string(),
        trace: u128::from_be_bytes(span.span_context.trace_id().to_bytes()),
        id: u64::from_be_bytes(span.span_context.span_id().to_bytes()),
        parent: u64::from_be_bytes(span.parent_span_id.to_bytes()),
        attributes: texts(&span.attributes),
        events: span
            .events
            .iter()
            .map(|it| (it.name.to_string(), sequence(&it.attributes)))
            .collect(),
        links: links.map(u128::from_be_bytes).collect(),
    }
}

fn facts(spans: &[SpanData]) -> Vec<Fact> {
    let mut facts = Vec::new();
    spans.read(&mut Reader::new(), &mut |read| facts.push(read.expect("a span").fact));
    facts
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn audit_random_faults(seed: u64) {
    let tolerance = if seed.is_multiple_of(2) { ms(2_000) } else { ms(200) };
    let audited = Audited::start(seed, tolerance).await;
    let mut random = StdRng::seed_from_u64(seed);
    for _ in 0..10 {
        audited.disturb(&mut random, tolerance).await;
    }
    audited.assert_complete(&format!("HUSTINGS_SEED={seed}"));
}

#[test]
fn no_event_is_missing_misplaced_or_unlinked_under_random_faults() {
    match std::env::var("HUSTINGS_SEED") {
        Ok(seed) => audit_random_faults(seed.parse().expect("a number")),
        Err(_) => (0..2).for_each(audit_random_faults),
    }
}

mod long {
    #[test]
    #[ignore = "slow: .ci/backends runs it"]
    fn no_event_is_missing_misplaced_or_unlinked_for_many_seeds() {
        (2..16).for_each(super::audit_random_faults);
    }
}

#[tokio::test(start_paused = true)]
async fn won_elections_are_never_rate_limited() {
    let audited = Audited::start(0, ms(200)).await;
    for _ in 0..150 {
        let leader = audited.cluster.leader().await;
        audited.cluster.elector(leader).resign().await.expect("it leads");
        sleep(ms(50)).await;
    }
    assert!(trace_audit::elections_won(&audited.assert_complete("handovers")) >= 150);
}

#[tokio::test(start_paused = true)]
async fn the_votes_that_end_a_long_outage_are_traced() {
    let audited = Audited::start(0, ms(50)).await;
    let [leader, one, other] = audited.roles().await;
    audited.kill(&leader).await;
    audited.cluster.network().cut(&one, &other);
    sleep(ms(20_000)).await;
    audited.cluster.heal();
    sleep(ms(1_000)).await;

    audited.assert_complete("outage");
    let won = audited.exported.named("raft.election.won").pop().expect("a winner");
    assert!(number(&won, "raft.election.attempt") > 100, "the rate limit applied");
}

#[tokio::test(start_paused = true)]
pub(crate) async fn a_snapshot_is_read_only_in_place_of_a_lost_span() {
    let audited = Audited::start(0, ms(2_000)).await;
    let [_, follower, _] = audited.roles().await;
    audited.cluster.partition([&follower]);
    sleep(ms(8_000)).await;
    let campaigning = audited.exported.all();
    let processes = audited.assert_complete("campaigning");

    let events = processes.iter().flat_map(|process| &process.events);
    let begun = events.filter(|it| matches!(it.kind, EventKind::ElectionStarted { .. })).count();
    assert_eq!(audited.exported.named("raft.election").len(), begun - 1, "one is open");
    let is_start = |fact: &&Fact| matches!(fact, Fact::ElectionStarted { .. });
    for spans in [campaigning.clone(), campaigning.into_iter().rev().collect()] {
        assert_eq!(facts(&spans).iter().filter(is_start).count(), begun);
    }

    audited.cluster.heal();
    sleep(ms(4_000)).await;
    let mut spans = audited.exported.all();
    let with_snapshots = facts(&spans);
    spans.retain(|span| span.name != "raft.snapshot");
    assert_eq!(with_snapshots, facts(&spans));
}

#[tokio::test(start_paused = true)]
async fn a_distant_request_has_no_snapshot() {
    let audited = Audited::start(0, ms(2_000)).await;
    audited.delay(ms(75));
    let [leader, ..] = audited.roles().await;
    audited.cluster.elector(&leader).transfer_to(None).await.expect("it leads");
    sleep(ms(2_000)).await;
    audited.kill(&audited.cluster.leader().await).await;
    sleep(ms(6_000)).await;
    assert_eq!(trace_audit::elections_won(&audited.assert_complete("distant")), 3);

    let mut requests = audited.exported.all();
    requests.retain(|span| span.span_kind == SpanKind::Client);
    for name in ["pre_vote.request", "vote.request", "append_entries", "timeout_now"] {
        let mut named = requests.iter().filter(|span| span.name == format!("raft.{name}"));
        assert!(named.any(|it| micros_of(it) > 150_000), "no {name} is slow enough for a copy");
    }
    for request in requests {
        assert_eq!(events(&request), [""; 0], "a kill would lose the events of {}", request.name);
        let has_snapshot =
            audited.exported.below(&request).iter().any(|it| it.name == "raft.snapshot");
        assert!(!has_snapshot, "{}", audited.exported.tree(&request));
    }
}

fn micros_of(span: &SpanData) -> u128 {
    span.end_time.duration_since(span.start_time).expect("it ends after its start").as_micros()
}

/// Each round takes 300 ms, so the kills fall into every round, with requests in flight.
#[test]
fn a_candidate_that_is_killed_in_any_round_loses_no_transition_vote_or_quorum() {
    #[tokio::main(flavor = "current_thread", start_paused = true)]
    async fn kill_candidate_after(time: Duration) -> Vec<String> {
        let audited = Audited::start(0, ms(2_000)).await;
        let [leader, ..] = audited.roles().await;
        audited.delay(ms(150));
        sleep(ms(2_000)).await;
        audited.kill(&leader).await;

        let before = audited.exported.all().len();
        let candidate = loop {
            sleep(ms(5)).await;
            let starts = audited.starts.lock().unwrap();
            let is_campaigning = |start: &&Start| {
                start.events.lock().unwrap().last().is_some_and(|it| it.role == Role::PreCandidate)
            };
            if let Some(start) = starts.iter().find(is_campaigning) {
                break start.node.clone();
            }
        };
        sleep(time).await;
        audited.kill(&candidate).await;
        sleep(ms(1_000)).await;
        audited.assert_complete(&format!("killed after {time:?}"));

        let spans = audited.exported.all().split_off(before);
        let own = spans.iter().filter(|it| text(it, "raft.node.id") == candidate.as_str());
        own.flat_map(events).collect()
    }

    for millis in (120..800).step_by(50) {
        let events = kill_candidate_after(ms(millis));
        for (due, event) in [
            (120, "raft.role.changed"),
            (420, "raft.term.advanced"),
            (420, "raft.vote.received"),
            (420, "raft.quorum.reached"),
            (770, "raft.elected"),
        ] {
            assert!(millis < due || events.iter().any(|it| it == event), "{millis} ms: no {event}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn slow_voters_are_not_called_unreachable_but_silent_ones_are() {
    let audited = Audited::start(0, ms(2_000)).await;
    let named = |name| audited.exported.named(name).len();
    let [leader, follower, _] = audited.roles().await;
    audited.delay(ms(225));
    audited.kill(&leader).await;
    sleep(ms(6_000)).await;
    audited.delay(ms(1));
    audited.cluster.leader().await;
    assert_eq!(named("raft.election.quorum_unreachable"), 0);
    assert_eq!(named("raft.leaderless.no_quorum"), 0);
    assert!(named("raft.election.timed_out") >= 3);

    audited.cluster.partition([&follower]);
    sleep(ms(10_000)).await;
    assert!(named("raft.election.quorum_unreachable") > 0);
}

#[test]
pub(crate) fn a_superseded_append_ends_and_links_to_its_leaders_election() {
    let exported = Exported::default();
    let [a, mut b] = ["a", "b"].map(|name| Player::new(name, &exported));
    let kind = RequestKind::AppendEntries;
    let call = b.receive_with(10, &a, RequestId(1), kind, 4, TraceContext::NONE);
    let election = TraceContext { trace_id: 7, span_id: 8, flags: 1 };
    b.emit(
        10,
        EventKind::LeaderChanged {
            leader: node("a"),
            election,
            leaderless_since: Time::ZERO,
            lost: None,
        },
    );

    // The next record is routine, so its arrival has no span.
    b.send_reply(20, CallId(call.0 + 1), RequestId(2), "a", kind, Verdict::Granted);

    assert_eq!(events(&exported.one("raft.append_entries")), ["raft.leader.changed"]);
    assert_eq!(links(&exported.one("raft.links")), [("elected_by".to_owned(), 8.into())]);
    exported.assert_sound();
}

#[test]
pub(crate) fn a_deposed_leader_links_to_the_reply_with_the_later_term() {
    let exported = Exported::default();
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(|name| Player::new(name, &exported));
    super::elections::elect(&mut a, &mut b, &mut c);
    let kind = RequestKind::AppendEntries;
    let id = a.send_request(300_000, "c", kind, 5);
    let request = ("triggered_by".to_owned(), a.context(id).trace_id.into());

    a.emit(
        301_000,
        EventKind::ReplyReceived {
            id,
            from: node("c"),
            kind,
            verdict: refused(Reason::StaleTerm),
            reply_term: Term(6),
            remainder: us(0),
            processing_time: us(1),
            counted: Counted::Yes,
        },
    );
    a.emit(
        301_000,
        EventKind::LeadershipEnded {
            cause: LeadershipEnd::HigherTerm,
            since: Time::ZERO,
            work_running: false,
            missing: Vec::new(),
        },
    );
    a.become_role(301_000, Role::Follower);
    drop(a);

    for name in ["raft.leadership", "raft.transition"] {
        assert!(leads_to(&exported.named(name).pop().unwrap()).contains(&request), "{name}");
    }
}

#[test]
pub(crate) fn a_handover_without_a_context_links_to_its_senders_election() {
    for kind in [RequestKind::TimeoutNow, RequestKind::Resign] {
        let exported = Exported::default();
        let [mut a, mut b, mut c] = ["a", "b", "c"].map(|name| Player::new(name, &exported));
        super::elections::elect(&mut a, &mut b, &mut c);

        let call = b.receive_with(300_000, &a, RequestId(90), kind, 5, TraceContext::NONE);
        b.send_reply(300_000, call, RequestId(90), "a", kind, Verdict::Granted);

        let election = exported.one("raft.election").span_context.trace_id();
        assert_eq!(leads_to(&exported.all().pop().unwrap()), [("elected_by".to_owned(), election)]);
    }
}

#[test]
fn a_full_span_passes_a_transition_to_a_child() {
    let exported = Exported::default();
    let mut a = Player::new("a", &exported);
    a.start_election(0, 1);
    (0..100).for_each(|at| a.emit(at, EventKind::Paused { duration: us(1) }));
    a.end_election(300, Outcome::Cancelled, 0, None);
    a.become_role(300, Role::Follower);

    let children = exported.below(&exported.one("raft.election"));
    assert_eq!(Vec::from_iter(children.iter().flat_map(events)), ["raft.role.changed"]);
    exported.assert_sound();
}
