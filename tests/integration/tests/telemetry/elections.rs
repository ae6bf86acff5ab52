//! The spans of won, lost and failed elections, built from scripted events. The first argument of
//! each `Player` call is the time in microseconds.

use std::time::SystemTime;

use hustings::event::{
    Ballot, Counted, ElectionEvidence, EventKind, Outcome, PersistCause, RecordCause, Role,
    TransferCause, Trigger, WriteId,
};
use hustings::message::{CallError, Reason, RequestKind, Verdict};
use hustings::record::RecordId;
use hustings::types::{Term, Time, TraceContext};
use opentelemetry::trace::{SpanKind, Status};
use opentelemetry_sdk::trace::SpanData;

use super::stage::*;

const PRE_VOTE: RequestKind = RequestKind::PreVote;
const VOTE: RequestKind = RequestKind::RequestVote;
const APPEND: RequestKind = RequestKind::AppendEntries;

/// `a` is elected in term 5: `b` grants, `c` refuses the pre-vote and never answers the vote.
pub(crate) fn elect(a: &mut Player, b: &mut Player, c: &mut Player) {
    elect_after(Some(us(155_850)), a, b, c);
}

/// Like `elect`, with the given leaderless time. `None` means that no previous leader is known.
pub(crate) fn elect_after(
    leaderless: Option<std::time::Duration>,
    a: &mut Player,
    b: &mut Player,
    c: &mut Player,
) {
    pre_vote(a, b, c);
    vote(a, b);
    establish(a, b, leaderless);
}

fn pre_vote(a: &mut Player, b: &mut Player, c: &mut Player) {
    a.start_election(200_000, 1);
    a.start_round(200_010, Ballot::PreVote, 1, 5);
    let (to_b, to_c) =
        (a.send_request(200_020, "b", PRE_VOTE, 5), a.send_request(200_020, "c", PRE_VOTE, 5));

    let call = b.receive(200_150, a, to_b, PRE_VOTE, 5);
    b.send_reply(200_160, call, to_b, "a", PRE_VOTE, Verdict::Granted);
    c.leader = Some(node("z"));
    let call = c.receive(200_150, a, to_c, PRE_VOTE, 5);
    c.send_reply(200_170, call, to_c, "a", PRE_VOTE, refused(Reason::LeaderAlive));

    a.receive_reply(200_300, "c", to_c, PRE_VOTE, refused(Reason::LeaderAlive));
    a.receive_reply(200_310, "b", to_b, PRE_VOTE, Verdict::Granted);
    a.emit(200_310, EventKind::QuorumReached { ballot: Ballot::PreVote, granted: 2, quorum: 2 });
    a.end_round(200_310, Ballot::PreVote, 1, (2, 1), &[]);
}

fn vote(a: &mut Player, b: &mut Player) {
    a.advance_term(200_310, 5);
    a.become_role(200_310, Role::Candidate);
    a.start_round(200_310, Ballot::Vote, 2, 5);
    a.emit(
        200_310,
        EventKind::PersistStarted { write: WriteId(1), causes: vec![PersistCause::OwnVote] },
    );
    let (to_b, _to_c) =
        (a.send_request(200_320, "b", VOTE, 5), a.send_request(200_320, "c", VOTE, 5));

    let call = b.receive(200_450, a, to_b, VOTE, 5);
    b.advance_term(200_450, 5);
    b.emit(
        200_450,
        EventKind::PersistStarted { write: WriteId(1), causes: vec![PersistCause::Vote { call }] },
    );
    a.end_write(200_600, 1);
    b.end_write(201_400, 1);
    b.send_reply(201_410, call, to_b, "a", VOTE, Verdict::Granted);

    a.receive_reply(201_550, "b", to_b, VOTE, Verdict::Granted);
    a.emit(201_550, EventKind::QuorumReached { ballot: Ballot::Vote, granted: 2, quorum: 2 });
    a.end_round(201_550, Ballot::Vote, 2, (2, 0), &["c"]);
}

fn establish(a: &mut Player, b: &mut Player, leaderless: Option<std::time::Duration>) {
    a.leader = Some(node("a"));
    a.become_role(201_550, Role::Leader);
    a.emit(201_550, EventKind::Elected { barrier: us(1_500) });
    let (id, parent) =
        (RecordId { term: Term(5), index: 10 }, RecordId { term: Term(4), index: 9 });
    a.emit(201_550, EventKind::RecordAppended { id, parent, cause: RecordCause::NoOp });
    a.emit(
        201_550,
        EventKind::PersistStarted { write: WriteId(2), causes: vec![PersistCause::OwnRecord] },
    );
    let (to_b, to_c) =
        (a.send_request(201_560, "b", APPEND, 5), a.send_request(201_560, "c", APPEND, 5));

    let call = b.receive(201_700, a, to_b, APPEND, 5);
    b.leader = Some(node("a"));
    let election = a.spans.election(&main_group());
    let leaderless_since = Time::ZERO + us(47_000);
    b.emit(
        201_700,
        EventKind::LeaderChanged { leader: node("a"), election, leaderless_since, lost: None },
    );
    b.emit(201_700, EventKind::RecordAccepted { id, parent, from: node("a") });
    b.emit(
        201_700,
        EventKind::PersistStarted {
            write: WriteId(2),
            causes: vec![PersistCause::Record { call }],
        },
    );
    b.end_write(202_500, 2);
    b.send_reply(202_500, call, to_b, "a", APPEND, Verdict::Granted);

    a.end_write(202_400, 2);
    a.receive_reply(202_650, "b", to_b, APPEND, Verdict::Granted);
    a.emit(202_650, EventKind::Committed { id });
    let (time_to_election, time_to_leadership) = (us(1_550), us(2_330));
    a.emit(
        202_650,
        EventKind::Established { time_to_election, time_to_leadership, leaderless, lost: None },
    );
    a.end_election(202_650, Outcome::Won, 2, None);
    a.receive_reply(203_000, "c", to_c, APPEND, Verdict::Granted);
}

fn three_players(exported: &Exported) -> (Player, Player, Player) {
    (Player::new("a", exported), Player::new("b", exported), Player::new("c", exported))
}

#[test]
pub(crate) fn a_won_election_is_one_trace_across_the_nodes() {
    let exported = Exported::default();
    let (mut a, mut b, mut c) = three_players(&exported);

    elect(&mut a, &mut b, &mut c);
    exported.assert_sound();

    let root = exported.one("raft.election");
    let expected = "\
a: raft.election.won
  a: raft.pre_vote
    a: raft.pre_vote.request
      b: raft.pre_vote.grant
    a: raft.pre_vote.request
      c: raft.pre_vote.deny
  a: raft.vote
    a: raft.hard_state.persist
    a: raft.vote.request
      b: raft.vote.grant
        b: raft.hard_state.persist
    a: raft.vote.request
  a: raft.establish
    a: raft.hard_state.persist
    a: raft.append_entries
      b: raft.append_entries
        b: raft.hard_state.persist
    a: raft.append_entries";
    let tree = exported.tree(&root);

    // Requests sent at the same instant have no defined order.
    let sorted = |text: &str| {
        let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    assert_eq!(sorted(&tree), sorted(expected), "\n{tree}");
    assert_eq!(micros(root.start_time), 200_000);
    assert_eq!(micros(root.end_time), 202_650);

    let traces = exported.named("raft.leaderless").len() + 1;
    let roots = exported
        .all()
        .iter()
        .filter(|s| s.parent_span_id == opentelemetry::trace::SpanId::INVALID)
        .count();
    assert_eq!(roots, traces, "an election that goes well leaves no loose transition");
}

#[test]
pub(crate) fn an_election_span_has_its_summary_attributes() {
    let exported = Exported::default();
    let (mut a, mut b, mut c) = three_players(&exported);
    elect(&mut a, &mut b, &mut c);

    let root = exported.one("raft.election");
    assert_eq!(text(&root, "raft.cluster.id"), "planner");
    assert_eq!(text(&root, "raft.group.id"), "main");
    assert_eq!(number(&root, "raft.node.incarnation"), 3);
    assert_eq!(number(&root, "raft.term"), 5);
    assert_eq!(text(&root, "raft.election.id"), "planner/main/5");
    assert_eq!(number(&root, "raft.election.attempt"), 1);
    assert_eq!(number(&root, "raft.election.rounds"), 2);
    assert_eq!(text(&root, "raft.election.trigger"), "election_timeout");
    assert_eq!(text(&root, "raft.election.outcome"), "won");
    assert_eq!(text(&root, "raft.leader.previous"), "z");
    assert_eq!(seconds(&root, "raft.timeout.min"), 0.15);
    assert_eq!(seconds(&root, "raft.timeout.max"), 0.3);
    assert_eq!(seconds(&root, "raft.timeout.drawn"), 0.153);
    assert_eq!(seconds(&root, "raft.timeout.elapsed"), 0.153_2);
    assert_eq!(seconds(&root, "raft.time_to_election"), 0.001_55);
    assert_eq!(seconds(&root, "raft.time_to_leadership"), 0.002_33);
    assert_eq!(seconds(&root, "raft.leaderless.duration"), 0.155_85);
    assert_eq!(root.status, Status::Unset);

    let expected = [
        "raft.timeout.fired",
        "raft.role.changed",
        "raft.vote.received",
        "raft.vote.received",
        "raft.quorum.reached",
        "raft.term.advanced",
        "raft.role.changed",
        "raft.vote.received",
        "raft.quorum.reached",
        "raft.role.changed",
        "raft.elected",
    ];
    assert_eq!(events(&root), expected);

    assert_eq!(root.instrumentation_scope.name(), "hustings");
    assert_eq!(root.instrumentation_scope.version(), Some(env!("CARGO_PKG_VERSION")));
    assert!(root.instrumentation_scope.schema_url().is_some());

    let round = exported.on("a", "raft.vote");
    assert_eq!(number(&round, "raft.term"), 5);
    assert_eq!(number(&round, "raft.round"), 2);
    assert_eq!(number(&round, "raft.quorum.required"), 2);
    assert_eq!(number(&round, "raft.voters"), 3);
    assert_eq!(number(&round, "raft.log.last_index"), 9);
    assert_eq!(number(&round, "raft.log.last_term"), 4);
    assert_eq!((number(&round, "raft.votes.granted"), number(&round, "raft.votes.denied")), (2, 0));
    assert_eq!(number(&round, "raft.votes.unanswered"), 1);
}

fn request_to<'a>(spans: &'a [SpanData], peer: &str) -> &'a SpanData {
    spans.iter().find(|span| text(span, "raft.peer.id") == peer).expect("a request to that peer")
}

#[test]
pub(crate) fn requests_name_their_peer_and_voters_their_verdict() {
    let exported = Exported::default();
    let (mut a, mut b, mut c) = three_players(&exported);
    elect(&mut a, &mut b, &mut c);

    let requests = exported.named("raft.pre_vote.request");
    let denied = request_to(&requests, "c");
    assert_eq!(denied.span_kind, SpanKind::Client);
    assert_eq!(text(denied, "service.peer.name"), "c");
    assert_eq!(text(denied, "peer.service"), "c");
    assert_eq!(text(denied, "server.address"), "c.local");
    assert_eq!(number(denied, "server.port"), 7300);
    assert_eq!(text(denied, "rpc.system.name"), "grpc");
    assert_eq!(text(denied, "rpc.method"), "hustings.v1.Election/PreVote");
    assert_eq!(text(denied, "raft.vote.granted"), "false");
    assert_eq!(text(denied, "raft.vote.reason"), "leader_alive");
    assert_eq!(seconds(denied, "raft.rpc.peer_duration"), 0.000_4);
    assert_eq!(denied.status, Status::Unset, "a refusal is an outcome");

    let deny = exported.one("raft.pre_vote.deny");
    assert_eq!(deny.span_kind, SpanKind::Server);
    assert!(deny.parent_span_is_remote);
    assert_eq!(text(&deny, "raft.leader.id"), "z");
    assert_eq!(text(&deny, "raft.candidate.id"), "a");
    assert_eq!(text(&deny, "raft.vote.reason"), "leader_alive");
    assert_eq!(seconds(&deny, "raft.vote.lease_remaining"), 0.001_5);
    assert_eq!(events(&deny), Vec::<String>::new(), "a pre-vote casts no vote");

    let grant = exported.one("raft.vote.grant");
    assert_eq!(events(&grant), ["raft.term.advanced", "raft.vote.cast"]);
    assert_eq!((micros(grant.start_time), micros(grant.end_time)), (200_450, 201_410));
    assert_eq!(text(&grant, "raft.vote.granted"), "true");
    assert_eq!(text(&grant, "raft.vote.reason"), "ok");
    assert_eq!(number(&grant, "raft.term"), 5);
}

#[test]
pub(crate) fn an_unanswered_request_span_ends_with_its_round() {
    let exported = Exported::default();
    let (mut a, mut b, mut c) = three_players(&exported);
    elect(&mut a, &mut b, &mut c);

    let requests = exported.named("raft.vote.request");
    let straggler = request_to(&requests, "c");
    assert_eq!(text(straggler, "raft.vote.reason"), "unanswered");
    assert_eq!(straggler.status, Status::Unset);
    assert_eq!(micros(straggler.end_time), 201_550);
    assert_eq!(straggler.end_time, exported.on("a", "raft.vote").end_time);
    assert_eq!(micros(request_to(&exported.named("raft.append_entries"), "c").end_time), 202_650);

    // A late reply creates no further span.
    let late = EventKind::ReplyReceived {
        id: hustings::message::RequestId(4),
        from: node("c"),
        kind: VOTE,
        verdict: Verdict::Granted,
        reply_term: Term(5),
        remainder: us(0),
        processing_time: us(40_000),
        counted: Counted::No,
    };
    a.emit(240_000, late);

    exported.assert_sound();
    assert_eq!(exported.named("raft.vote.request").len(), 2);
    assert_eq!(exported.named("raft.election").len(), 1);
}

#[test]
pub(crate) fn a_call_that_failed_is_an_error_with_a_type() {
    let exported = Exported::default();
    let mut a = Player::new("a", &exported);
    a.start_election(200_000, 1);
    a.start_round(200_000, Ballot::PreVote, 1, 5);
    let (id, other) =
        (a.send_request(200_000, "b", PRE_VOTE, 5), a.send_request(200_000, "c", PRE_VOTE, 5));

    a.emit(
        200_100,
        EventKind::CallFailed { id, to: node("b"), kind: PRE_VOTE, error: CallError::Refused },
    );
    a.end_round(350_000, Ballot::PreVote, 1, (1, 0), &["b", "c"]);
    a.emit(
        350_000,
        EventKind::CallFailed {
            id: other,
            to: node("c"),
            kind: PRE_VOTE,
            error: CallError::Timeout,
        },
    );
    let outcome = Outcome::QuorumUnreachable;
    a.emit(
        350_000,
        EventKind::ElectionEnded {
            outcome,
            trigger: Trigger::ElectionTimeout,
            took: us(150_000),
            rounds: 1,
            retry_in: Some(us(90_000)),
            evidence: ElectionEvidence::default(),
        },
    );
    a.become_role(350_000, Role::Follower);
    drop(a);

    exported.assert_sound();
    let requests = exported.named("raft.pre_vote.request");
    let failed = request_to(&requests, "b");
    assert_eq!(failed.status, Status::error("connection refused"));
    assert_eq!(text(failed, "error.type"), "connection_refused");
    assert_eq!(micros(failed.end_time), 200_100);
    assert_eq!(
        request_to(&requests, "c").status,
        Status::Unset,
        "its round was over when the call was"
    );

    let root = exported.one("raft.election");
    assert_eq!(root.status, Status::Unset);
    assert_eq!(
        events(&root).last().map(String::as_str),
        Some("raft.role.changed"),
        "its own instant belongs to it"
    );
    assert_eq!(text(&root, "raft.election.outcome"), "quorum_unreachable");
    assert_eq!(seconds(&root, "raft.election.retry_in"), 0.09);
}

/// Both voters deny the first attempt, and a second attempt follows.
#[test]
pub(crate) fn a_lost_election_is_no_error_and_the_next_links_to_it() {
    let exported = Exported::default();
    let (mut a, mut b, mut c) = three_players(&exported);
    let previous_election = TraceContext { trace_id: 0xabc, span_id: 0xdef, flags: 1 };
    let leaderless_since = Time::ZERO;
    a.emit(
        1_000,
        EventKind::LeaderChanged {
            leader: node("z"),
            election: previous_election,
            leaderless_since,
            lost: None,
        },
    );

    a.start_election(200_000, 1);
    a.advance_term(200_000, 5);
    a.role = Role::Candidate;
    a.start_round(200_000, Ballot::Vote, 1, 5);
    for voter in [&mut b, &mut c] {
        let name = voter.who.node.to_string();
        let id = a.send_request(200_000, &name, VOTE, 5);
        let call = voter.receive(200_100, &a, id, VOTE, 5);
        voter.voted_for = Some(node("z"));
        voter.send_reply(200_110, call, id, "a", VOTE, refused(Reason::AlreadyVoted));
        a.receive_reply(200_200, &name, id, VOTE, refused(Reason::AlreadyVoted));
    }
    a.end_round(200_200, Ballot::Vote, 1, (1, 2), &[]);
    let evidence = ElectionEvidence { lost_to: Some(node("z")), ..ElectionEvidence::default() };
    a.end_election_for(200_200, Outcome::Lost, 1, None, evidence);

    a.start_election(300_000, 2);
    a.start_round(300_000, Ballot::PreVote, 1, 6);
    a.end_round(300_100, Ballot::PreVote, 1, (1, 0), &["b", "c"]);
    a.start_round(300_100, Ballot::PreVote, 2, 6);
    a.end_election(300_200, Outcome::Superseded, 2, None);
    drop(a);
    exported.assert_sound();

    let denials = exported.named("raft.vote.deny");
    assert_eq!(denials.len(), 2);
    assert!(
        denials
            .iter()
            .all(|span| span.status == Status::Unset && text(span, "raft.vote.for") == "z")
    );

    let roots = exported.named("raft.election");
    assert_eq!(text(&roots[0], "raft.election.outcome"), "lost");
    assert_eq!(text(&roots[0], "raft.election.lost_to"), "z");
    assert_eq!(
        text(&roots[0], "raft.summary"),
        "T5: no leader since its start; a asked; lost to z after 0.2ms"
    );
    assert_eq!(number(&roots[0], "raft.votes.denied"), 2);
    assert!(roots.iter().all(|root| root.links.links.is_empty() && root.status == Status::Unset));

    let first = exported.one("raft.vote");
    assert_eq!(links(&first), [("previous_election".to_owned(), 0xdef_u64.into())]);
    let rounds = exported.named("raft.pre_vote");
    let expected = [
        ("previous_election".to_owned(), 0xdef_u64.into()),
        ("previous_attempt".to_owned(), roots[0].span_context.span_id()),
    ];
    assert_eq!(links(&rounds[0]), expected);
    assert_eq!(links(&rounds[1]), [], "on the first round alone");
}

#[test]
pub(crate) fn spans_record_the_leaderless_time_of_a_voter_and_the_wait_of_a_candidate() {
    let exported = Exported::default();
    let (mut a, mut b, mut c) = three_players(&exported);
    elect(&mut a, &mut b, &mut c);

    let election = exported.one("raft.election").span_context.trace_id();
    let gaps = exported.named("raft.leaderless");
    assert_eq!(gaps.len(), 2);
    for gap in &gaps {
        assert_eq!(leads_to(gap), [("elected_by".to_owned(), election)]);
        assert_eq!(text(gap, "raft.leader.id"), "a");
        assert!(text(gap, "raft.summary").contains("a leads after"));
    }

    let on_b = exported.on("b", "raft.leaderless");
    assert_eq!((micros(on_b.start_time), micros(on_b.end_time)), (47_000, 201_700));
    assert_eq!(seconds(&on_b, "raft.leaderless.duration"), 0.154_7);
    assert_eq!(exported.below(&on_b).len(), 0, "it did not campaign");

    let on_a = exported.on("a", "raft.leaderless");
    let won = exported.one("raft.election");
    assert_eq!(text(&won, "raft.link.leaderless"), on_a.span_context.trace_id().to_string());
    let detect = exported.one("raft.detect");
    assert_eq!(detect.parent_span_id, on_a.span_context.span_id());
    assert_eq!((micros(detect.start_time), micros(detect.end_time)), (46_800, 200_000));
    assert_eq!(seconds(&detect, "raft.timeout.drawn"), 0.153);
    assert_eq!(text(&detect, "raft.election.trigger"), "election_timeout");
}

#[test]
pub(crate) fn an_election_by_transfer_links_to_the_timeout_now_request() {
    let exported = Exported::default();
    let (mut a, mut b, _) = three_players(&exported);
    a.role = Role::Leader;
    a.emit(10, EventKind::TransferStarted { to: node("b"), cause: TransferCause::Api });
    let id = a.send_request(20, "b", RequestKind::TimeoutNow, 4);
    let call = b.receive(30, &a, id, RequestKind::TimeoutNow, 4);
    b.send_reply(30, call, id, "a", RequestKind::TimeoutNow, Verdict::Granted);

    let ordered = EventKind::ElectionStarted {
        attempt: 1,
        trigger: Trigger::Transfer,
        waited: None,
        retry_after: None,
        previous: Some((node("a"), Term(4))),
        last_contact: Some(Time::ZERO + us(10)),
        call: Some(call),
        timing: None,
    };
    b.emit(30, ordered);
    b.advance_term(30, 5);
    b.start_round(30, Ballot::Vote, 1, 5);

    a.receive_reply(60, "b", id, RequestKind::TimeoutNow, Verdict::Granted);
    let election = b.spans.election(&main_group());
    assert!(election.is_valid());
    a.leader = Some(node("b"));
    a.emit(
        90,
        EventKind::TransferEnded {
            to: node("b"),
            outcome: hustings::event::TransferOutcome::Completed,
        },
    );
    let leaderless_since = Time::ZERO + us(20);
    a.emit(
        90,
        EventKind::LeaderChanged { leader: node("b"), election, leaderless_since, lost: None },
    );
    b.end_election(100, Outcome::Won, 1, None);
    drop((a, b));
    exported.assert_sound();

    let transfer = exported.one("raft.transfer");
    let children = exported.below(&transfer);
    let (link_spans, client_spans): (Vec<_>, Vec<_>) =
        children.into_iter().partition(|it| it.name == "raft.links");
    assert_eq!(links(&link_spans[0]), [("elected_by".to_owned(), election.span_id.into())]);
    assert_eq!(client_spans.len(), 1);
    assert_eq!(
        (client_spans[0].name.as_ref(), &client_spans[0].span_kind),
        ("raft.timeout_now", &SpanKind::Client)
    );

    let server = exported.on("b", "raft.timeout_now");
    assert_eq!(server.parent_span_id, client_spans[0].span_context.span_id());
    let round = exported.one("raft.vote");
    assert_eq!(links(&round), [("triggered_by".to_owned(), server.span_context.span_id())]);

    let root = exported.one("raft.election");
    assert_ne!(root.span_context.trace_id(), transfer.span_context.trace_id());
    assert_eq!(leads_to(&transfer), [("elected_by".to_owned(), root.span_context.trace_id())]);
    assert_eq!(text(&transfer, "raft.transfer.outcome"), "completed");
    assert_eq!(micros(transfer.end_time), 90);
    assert!(transfer.end_time > SystemTime::UNIX_EPOCH);
    let fired = events(&root).iter().filter(|name| *name == "raft.timeout.fired").count();
    assert_eq!(fired, 0, "no timeout was waited for");
}

/// Retries to the voter share one span, and only a new failure is marked as an error.
#[test]
pub(crate) fn a_voter_that_is_down_is_asked_again_in_one_span_and_is_an_error_once() {
    let exported = Exported::default();
    let mut a = Player::new("a", &exported);
    let fail = |a: &mut Player, at, id| {
        let (to, kind, error) = (node("b"), VOTE, CallError::Refused);
        a.emit(at, EventKind::CallFailed { id, to, kind, error });
    };

    a.start_election(0, 1);
    a.start_round(0, Ballot::Vote, 1, 5);
    for n in 0..3 {
        let id = a.send_request(100 * n, "b", VOTE, 5);
        fail(&mut a, 100 * n + 10, id);
    }

    a.start_round(1_000, Ballot::Vote, 2, 6);
    let id = a.send_request(1_000, "b", VOTE, 6);
    fail(&mut a, 1_010, id);

    a.start_round(2_000, Ballot::Vote, 3, 7);
    let id = a.send_request(2_000, "b", VOTE, 7);
    fail(&mut a, 2_010, id);
    let id = a.send_request(2_100, "b", VOTE, 7);
    a.receive_reply(2_200, "b", id, VOTE, Verdict::Granted);

    a.start_round(3_000, Ballot::Vote, 4, 8);
    let id = a.send_request(3_000, "b", VOTE, 8);
    fail(&mut a, 3_010, id);
    a.end_election(4_000, Outcome::QuorumUnreachable, 4, None);
    a.become_role(4_000, Role::Follower);
    exported.assert_sound();

    let requests = exported.named("raft.vote.request");
    let refused = Status::error("connection refused");
    let statuses: Vec<_> = requests.iter().map(|span| span.status.clone()).collect();
    assert_eq!(statuses, [refused.clone(), Status::Unset, Status::Unset, refused]);
    assert_eq!((number(&requests[0], "raft.rpc.retries"), micros(requests[0].end_time)), (2, 210));
    assert_eq!(text(&requests[1], "error.type"), "connection_refused");
    assert_eq!(text(&requests[2], "raft.vote.granted"), "true");
    assert_eq!(number(&requests[2], "raft.rpc.retries"), 1);
    assert!(attribute(&requests[2], "error.type").is_none(), "it answered after all");
}

/// The voter's write takes 300 ms, and outlasts the request that caused it.
#[test]
pub(crate) fn the_span_of_a_slow_write_covers_the_whole_write() {
    let exported = Exported::default();
    let (mut a, mut c) = (Player::new("a", &exported), Player::new("c", &exported));
    a.start_election(0, 1);
    a.start_round(0, Ballot::Vote, 1, 5);
    let id = a.send_request(0, "c", VOTE, 5);
    let call = c.receive(100, &a, id, VOTE, 5);
    let causes = vec![PersistCause::Vote { call }];
    c.emit(100, EventKind::PersistStarted { write: WriteId(1), causes });

    a.start_round(150_000, Ballot::Vote, 2, 6);
    let id = a.send_request(150_000, "c", VOTE, 6);
    c.receive(150_100, &a, id, VOTE, 6);
    c.emit(150_200, EventKind::PersistStarted { write: WriteId(2), causes: Vec::new() });
    c.end_write(300_100, 1);

    let write = exported.one("raft.hard_state.persist");
    assert_eq!((micros(write.start_time), micros(write.end_time)), (100, 300_100));
    assert!(attribute(&write, "raft.hard_state.unfinished").is_none());
}

/// One span summarizes an outage, however many elections it had.
#[test]
pub(crate) fn the_leaderless_span_records_why_it_lasted() {
    let causes = [(4, "isolated", "z"), (5, "no_quorum", "b")];
    for (term, cause, leader) in causes {
        let exported = Exported::default();
        let mut a = Player::new("a", &exported);
        let lost = EventKind::LeaderLost {
            leader: node("z"),
            leader_term: Term(4),
            last_contact: Time::ZERO,
            cause: hustings::event::LossOfLeader::Timeout,
        };
        a.emit(1_000, lost);

        for n in 1..=3 {
            let at = 10_000 * n;
            a.start_election(at, n);
            a.start_round(at, Ballot::PreVote, 1, 5);
            let (to_b, to_z) =
                (a.send_request(at, "b", PRE_VOTE, 5), a.send_request(at, "z", PRE_VOTE, 5));
            a.receive_reply(at + 10, "b", to_b, PRE_VOTE, refused(Reason::LeaderAlive));
            let (to, kind, error) = (node("z"), PRE_VOTE, CallError::Refused);
            a.emit(at + 20, EventKind::CallFailed { id: to_z, to, kind, error });
            let outcome = match cause {
                "isolated" => Outcome::PreVoteRefused,
                _ => Outcome::QuorumUnreachable,
            };
            a.end_election(at + 30, outcome, 1, None);
            a.become_role(at + 30, Role::Follower);
        }

        a.term = term;
        let (leader, election) = (node(leader), TraceContext::NONE);
        let leaderless_since = Time::ZERO + us(1_000);
        a.emit(50_000, EventKind::LeaderChanged { leader, election, leaderless_since, lost: None });

        exported.assert_sound();
        let gap = exported.one("raft.leaderless");
        assert_eq!(text(&gap, "raft.leaderless.cause"), cause);
        assert_eq!(number(&gap, "raft.leaderless.attempts"), 3);
        assert_eq!(text(&gap, "raft.leaderless.refused_by"), "[\"b leader_alive x3\"]");
        assert_eq!(text(&gap, "raft.leaderless.unreachable"), "[\"z\"]");
    }
}
