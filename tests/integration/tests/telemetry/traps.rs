//! Spans under adverse conditions: a missing provider, an invalid trace context, unanswered
//! requests, failed writes and size limits.
//!
//! A `Player` (see `stage.rs`) emits the scripted events of one node. The first argument of its
//! calls is the time in microseconds.

use hustings::event::{Ballot, EventKind, Outcome, PersistCause, TransferCause, WriteId};
use hustings::message::{RequestKind, Verdict};
use hustings::telemetry::Spans;
use hustings::types::{DiskId, TraceContext};
use opentelemetry::trace::{SpanId, Status};

use super::elections::elect;
use super::stage::*;

const VOTE: RequestKind = RequestKind::RequestVote;

#[test]
pub(crate) fn without_a_provider_no_invalid_context_is_propagated() {
    let exported = Exported::default();
    let mut a = Player::with("a", Spans::builder().anchor(anchor).build());
    let (mut b, mut c) = (Player::new("b", &exported), Player::new("c", &exported));

    elect(&mut a, &mut b, &mut c);

    assert_eq!(a.spans.election(&main_group()), TraceContext::NONE);
    exported.assert_sound();
    let grant = exported.one("raft.vote.grant");
    assert_eq!(grant.parent_span_id, SpanId::INVALID);
    assert_eq!(text(&grant, "raft.trace.context"), "absent");
    assert_eq!(exported.below(&grant).len(), 1, "its write is still its own");
    let gap = exported.on("b", "raft.leaderless");
    assert_eq!(links(&gap), []);
}

/// Without a provider, the OpenTelemetry API gives a span its parent's context. Here that is
/// another node's context, which b must not propagate as its own.
#[test]
pub(crate) fn a_follower_without_a_provider_does_not_pose_as_its_candidate() {
    let exported = Exported::default();
    let mut a = Player::new("a", &exported);
    let mut b = Player::with("b", Spans::builder().anchor(anchor).build());
    a.emit(10, EventKind::TransferStarted { to: node("b"), cause: TransferCause::Api });
    let id = a.send_request(20, "b", RequestKind::TimeoutNow, 4);
    let call = b.receive(30, &a, id, RequestKind::TimeoutNow, 4);
    b.send_reply(30, call, id, "a", RequestKind::TimeoutNow, Verdict::Granted);

    b.start_election(40, 1);
    b.start_round(40, Ballot::Vote, 1, 5);
    let vote = b.send_request(40, "a", VOTE, 5);
    assert_eq!(b.context(vote), TraceContext::NONE);
    assert_eq!(b.spans.election(&main_group()), TraceContext::NONE);

    let call = a.receive(50, &b, vote, VOTE, 5);
    a.send_reply(50, call, vote, "b", VOTE, Verdict::Granted);
    a.emit(60, EventKind::Stopped { disk: DiskId(1), cause: hustings::event::StopCause::Shutdown });

    exported.assert_sound();
    assert_eq!(text(&exported.one("raft.vote.grant"), "raft.trace.context"), "absent");
}

/// A context with a zero span id counts as absent, and a term beyond `i64::MAX` saturates.
#[test]
pub(crate) fn an_invalid_context_is_ignored_and_a_huge_term_saturates() {
    let exported = Exported::default();
    let (a, mut b) = (Player::new("a", &exported), Player::new("b", &exported));
    let hostile = TraceContext { trace_id: u128::MAX, span_id: 0, flags: 0xff };
    let id = hustings::message::RequestId(u64::MAX);

    let call = b.receive_with(10, &a, id, VOTE, u64::MAX, hostile);
    b.send_reply(20, call, id, "a", VOTE, Verdict::Granted);

    exported.assert_sound();
    let grant = exported.one("raft.vote.grant");
    assert_eq!(text(&grant, "raft.trace.context"), "absent");
    assert_eq!(number(&grant, "raft.term"), i64::MAX, "never a text, whatever the number");
}

#[test]
pub(crate) fn a_node_that_stops_ends_its_open_request_spans() {
    let exported = Exported::default();
    let (mut a, mut b) = (Player::new("a", &exported), Player::new("b", &exported));
    a.start_election(0, 1);
    a.start_round(0, Ballot::Vote, 1, 5);
    let id = a.send_request(0, "b", VOTE, 5);
    let call = b.receive(10, &a, id, VOTE, 5);
    b.emit(
        10,
        EventKind::PersistStarted { write: WriteId(1), causes: vec![PersistCause::Vote { call }] },
    );

    b.emit(20, EventKind::Stopped { disk: DiskId(1), cause: hustings::event::StopCause::Shutdown });
    a.emit(30, EventKind::Stopped { disk: DiskId(1), cause: hustings::event::StopCause::Shutdown });

    exported.assert_sound();
    let unanswered = exported.on("b", "raft.vote");
    assert_eq!(text(&unanswered, "raft.vote.reason"), "unanswered");
    assert_eq!(micros(unanswered.end_time), 20);
    let write = exported.one("raft.hard_state.persist");
    assert_eq!(text(&write, "raft.hard_state.unfinished"), "true");
    assert_eq!(exported.named("raft.election").len(), 1);
}

#[test]
pub(crate) fn a_repeated_request_ends_the_span_of_the_earlier_one() {
    let exported = Exported::default();
    let (mut a, mut b) = (Player::new("a", &exported), Player::new("b", &exported));
    a.start_election(0, 1);
    a.start_round(0, Ballot::Vote, 1, 5);
    let first = a.send_request(0, "b", VOTE, 5);
    b.receive(10, &a, first, VOTE, 5);

    a.start_round(100, Ballot::Vote, 2, 6);
    let second = a.send_request(100, "b", VOTE, 6);
    let call = b.receive(110, &a, second, VOTE, 6);
    b.emit(
        110,
        EventKind::PersistStarted { write: WriteId(1), causes: vec![PersistCause::Vote { call }] },
    );
    b.end_write(119, 1);
    b.send_reply(120, call, second, "a", VOTE, Verdict::Granted);
    a.end_election(130, Outcome::Lost, 2, None);
    drop((a, b));

    exported.assert_sound();
    let unanswered =
        &exported.named("raft.vote").into_iter().find(|s| text(s, "raft.node.id") == "b").unwrap();
    assert_eq!(micros(unanswered.end_time), 110);
}

#[test]
fn a_queued_write_appears_under_the_retry_of_its_request() {
    for kind in [VOTE, RequestKind::AppendEntries] {
        let exported = Exported::default();
        let (a, mut b) = (Player::new("a", &exported), Player::new("b", &exported));
        let context = |span_id| TraceContext { trace_id: 1, span_id, flags: 1 };
        let [first_id, retry_id] = [1, 2].map(hustings::message::RequestId);
        let call = b.receive_with(10, &a, first_id, kind, 5, context(2));
        let retry = b.receive_with(110, &a, retry_id, kind, 5, context(3));

        // The disk was busy until now, and the write still names the first request as its cause.
        let cause = match kind {
            VOTE => PersistCause::Vote { call },
            _ => PersistCause::Record { call },
        };
        b.emit(150, EventKind::PersistStarted { write: WriteId(2), causes: vec![cause] });
        b.end_write(160, 2);
        b.send_reply(160, retry, retry_id, "a", kind, Verdict::Granted);

        let answered = exported.all().into_iter().find(|it| it.parent_span_id == SpanId::from(3));
        let write = exported.one("raft.hard_state.persist");
        assert_eq!(write.parent_span_id, answered.unwrap().span_context.span_id(), "{kind:?}");
    }
}

#[test]
pub(crate) fn a_failed_write_marks_the_waiting_span_as_an_error() {
    let exported = Exported::default();
    let (a, mut b) = (Player::new("a", &exported), Player::new("b", &exported));
    let id = hustings::message::RequestId(1);
    let context = TraceContext { trace_id: 1, span_id: 2, flags: 1 };
    let call = b.receive_with(10, &a, id, VOTE, 5, context);
    let causes = vec![PersistCause::Vote { call }, PersistCause::Term];
    b.emit(10, EventKind::PersistStarted { write: WriteId(1), causes });

    b.emit(
        900,
        EventKind::PersistFailed {
            write: WriteId(1),
            took: us(1),
            error: "no space left on device".to_owned(),
        },
    );

    let write = exported.one("raft.hard_state.persist");
    assert_eq!(write.status, Status::error("no space left on device"));
    assert_eq!(text(&write, "error.type"), "storage_error");
    assert_eq!(text(&write, "raft.hard_state.causes"), "[\"vote\",\"term\"]");

    b.send_reply(910, call, id, "a", VOTE, refused(hustings::message::Reason::StorageError));
    assert_eq!(exported.one("raft.vote.deny").status, Status::Unset);
}

#[test]
pub(crate) fn one_write_appears_under_each_span_that_waits_for_it() {
    let exported = Exported::default();
    let (a, mut b) = (Player::new("a", &exported), Player::new("b", &exported));
    let context = |span_id| TraceContext { trace_id: 1, span_id, flags: 1 };
    let id = hustings::message::RequestId(1);
    let one = b.receive_with(10, &a, id, VOTE, 5, context(2));
    let other = b.receive_with(10, &a, id, RequestKind::AppendEntries, 5, context(3));

    let causes = vec![PersistCause::Vote { call: one }, PersistCause::Record { call: other }];
    b.emit(10, EventKind::PersistStarted { write: WriteId(7), causes });
    b.end_write(50, 8);

    let writes = exported.named("raft.hard_state.persist");
    assert_eq!(writes.len(), 2);
    assert_ne!(writes[0].parent_span_id, writes[1].parent_span_id);
    assert!(writes.iter().all(|write| micros(write.end_time) == 50));
}

#[test]
pub(crate) fn a_span_holds_sixty_events_and_counts_the_rest() {
    let exported = Exported::default();
    let mut a = Player::new("a", &exported);
    a.start_election(0, 1);

    for n in 0..200 {
        a.emit(n, EventKind::EvidenceFound { leader: node("z"), refused: true });
    }
    a.end_election(300, Outcome::Cancelled, 0, None);
    drop(a);

    exported.assert_sound();
    let root = exported.one("raft.election");
    assert_eq!(root.events.len(), 60);
    // The start of the election adds two events to the 200.
    assert_eq!(number(&root, "raft.events.dropped"), 202 - 60);
}

#[test]
pub(crate) fn open_spans_are_bounded_and_evicted_ones_are_marked() {
    let exported = Exported::default();
    let (a, mut b) = (Player::new("a", &exported), Player::new("b", &exported));
    let context = TraceContext { trace_id: 1, span_id: 2, flags: 1 };

    // Request ids descend, because a request would end the span of a lower id from the same node.
    let receive_append = |b: &mut Player, at, n: u64| {
        let n = 10_000 - n;
        b.receive_with(
            at,
            &a,
            hustings::message::RequestId(n),
            RequestKind::AppendEntries,
            5,
            context,
        );
    };

    for n in 0..1500 {
        receive_append(&mut b, n, n);
    }
    // At most 1024 spans stay open, so the oldest ones have been evicted.
    assert_eq!(exported.named("raft.append_entries").len(), 1500 - 1024);

    // A request more than ten minutes later evicts all the idle spans.
    receive_append(&mut b, 700_000_000, 1500);
    let abandoned = exported.named("raft.append_entries");
    assert_eq!(abandoned.len(), 1500, "ten minutes without news");
    assert!(abandoned.iter().all(|span| text(span, "raft.span.abandoned") == "true"));
    assert_eq!(micros(abandoned[0].end_time), 0, "it ends with the last that was heard of it");

    drop(b);
    assert_eq!(
        exported.named("raft.append_entries").len(),
        1501,
        "the last handle ends what is open"
    );
    exported.all().iter().for_each(|span| assert!(span.end_time >= span.start_time));
}

#[test]
pub(crate) fn a_provider_that_was_shut_down_counts_as_missing() {
    let exported = Exported::default();
    let provider = exported.provider();
    let mut a =
        Player::with("a", Spans::builder().provider(provider.clone()).anchor(anchor).build());
    provider.shutdown().unwrap();

    a.start_election(0, 1);
    a.start_round(0, Ballot::PreVote, 1, 5);
    let id = a.send_request(0, "b", RequestKind::PreVote, 5);

    assert_eq!(a.context(id), TraceContext::NONE);
    a.emit(10, EventKind::Stopped { disk: DiskId(1), cause: hustings::event::StopCause::Shutdown });
}
