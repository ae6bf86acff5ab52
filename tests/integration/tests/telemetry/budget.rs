//! The rate limit on election traces, and the elections that are exempt from it.
//!
//! A `Player` (see `stage.rs`) emits the scripted events of one node. The first argument of its
//! calls is the time in microseconds.

use hustings::event::{Ballot, EventKind, Outcome, Role, StopCause};
use hustings::message::{Reason, RequestKind, Verdict};
use hustings::telemetry::Spans;
use hustings::types::{DiskId, TraceContext};

use super::elections::elect;
use super::stage::*;

/// Returns a player that may start two traces at once, and then one a minute.
fn rate_limited(name: &str, exported: &Exported) -> Player {
    let spans = Spans::builder().provider(exported.provider()).anchor(anchor);
    Player::with(name, spans.elections_per_minute(1).build())
}

/// Emits a failed pre-vote with one request to `b`. Returns that request's trace context.
fn campaign(a: &mut Player, at: u64, refusal: Option<Reason>) -> TraceContext {
    a.start_election(at, 1);
    a.start_round(at, Ballot::PreVote, 1, 5);
    let id = a.send_request(at, "b", RequestKind::PreVote, 5);
    let context = a.context(id);
    if let Some(reason) = refusal {
        a.receive_reply(at + 5, "b", id, RequestKind::PreVote, refused(reason));
    }
    a.end_round(at + 10, Ballot::PreVote, 1, (1, 0), &["b", "c"]);
    a.end_election(at + 20, Outcome::QuorumUnreachable, 1, None);
    a.become_role(at + 20, Role::Follower);
    context
}

fn stop(a: &mut Player, at: u64) {
    a.emit(at, EventKind::Stopped { disk: DiskId(1), cause: StopCause::Shutdown });
}

#[test]
pub(crate) fn repeated_identical_failures_are_rate_limited() {
    let exported = Exported::default();
    let mut a = rate_limited("a", &exported);

    let contexts: Vec<_> = (0..20).map(|n| campaign(&mut a, 1_000 + n * 100, None)).collect();
    assert!(contexts.iter().all(TraceContext::is_valid));
    let sampled = contexts.iter().filter(|context| context.is_sampled()).count();
    assert_eq!(sampled, 2, "who is asked learns that nobody records it");
    assert_eq!(exported.named("raft.election").len(), 2, "each at its end");

    campaign(&mut a, 120_000_000, None);
    let elections = exported.named("raft.election");
    assert_eq!(elections.len(), 3);
    assert_eq!(number(&elections[2], "raft.elections.suppressed"), 18);
    exported.assert_sound();
}

#[test]
pub(crate) fn a_new_kind_of_failure_is_traced_despite_the_rate_limit() {
    let exported = Exported::default();
    let mut a = rate_limited("a", &exported);

    for n in 0..10 {
        campaign(&mut a, 1_000 + n * 100, None);
    }
    for n in 0..10 {
        campaign(&mut a, 3_000 + n * 100, Some(Reason::RecordBehind));
    }

    let elections = exported.named("raft.election");
    assert_eq!(elections.len(), 3);
    assert_eq!(micros(elections[2].start_time), 3_000);
    assert_eq!(number(&elections[2], "raft.elections.suppressed"), 8);
    let request = exported.named("raft.pre_vote.request").pop().expect("it was asked");
    assert_eq!(text(&request, "raft.vote.reason"), "record_behind");
    exported.assert_sound();
}

/// This is the election that an operator looks for.
#[test]
pub(crate) fn the_election_that_ends_an_outage_is_traced_despite_the_rate_limit() {
    let exported = Exported::default();
    let mut a = rate_limited("a", &exported);
    let (mut b, mut c) = (Player::new("b", &exported), Player::new("c", &exported));
    for n in 0..100 {
        campaign(&mut a, 1_000 + n * 100, None);
    }

    elect(&mut a, &mut b, &mut c);
    exported.assert_sound();

    let root = exported.named("raft.election").pop().expect("it was exported");
    assert_eq!(text(&root, "raft.election.outcome"), "won");
    assert_eq!(number(&root, "raft.elections.suppressed"), 98);
    assert_eq!(micros(root.start_time), 200_000, "from its start");
    let tree = exported.tree(&root);
    let expected = "\
a: raft.election.won
  a: raft.pre_vote
    a: raft.pre_vote.request
    a: raft.pre_vote.request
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
    assert_eq!(tree, expected, "voters tell their part from the vote on:\n{tree}");
    let gap = exported.on("b", "raft.leaderless");
    assert_eq!(leads_to(&gap), [("elected_by".to_owned(), root.span_context.trace_id())]);
}

/// Failed votes have used up the limit too. The winner's own spans are still exported.
#[test]
pub(crate) fn a_won_election_is_exported_after_many_failed_votes() {
    let exported = Exported::default();
    let mut a = rate_limited("a", &exported);
    let (mut b, mut c) = (Player::new("b", &exported), Player::new("c", &exported));

    for n in 0..100 {
        let at = 1_000 + n * 100;
        a.start_election(at, 1);
        a.start_round(at, Ballot::Vote, 1, 5);
        a.end_election(at + 20, Outcome::QuorumUnreachable, 1, None);
        a.become_role(at + 20, Role::Follower);
    }
    assert_eq!(exported.named("raft.election").len(), 2 + 2);

    elect(&mut a, &mut b, &mut c);
    exported.assert_sound();

    let root = exported.named("raft.election").pop().expect("it was exported");
    assert_eq!(text(&root, "raft.election.outcome"), "won");
    let below: Vec<_> = exported.below(&root).iter().map(|span| span.name.to_string()).collect();
    assert_eq!(below, ["raft.pre_vote", "raft.vote", "raft.establish"]);
    assert_eq!(
        a.spans.election(&main_group()).trace_id,
        u128::from_be_bytes(root.span_context.trace_id().to_bytes())
    );
}

/// A member that is cut off from its leader campaigns without end.
#[test]
pub(crate) fn the_rate_limit_of_a_voter_is_per_candidate() {
    let exported = Exported::default();
    let (a, q) = (Player::new("a", &exported), Player::new("q", &exported));
    let mut b = rate_limited("b", &exported);
    let mut ask = |from: &Player, at, trace_id| {
        let id = hustings::message::RequestId(at);
        let context = TraceContext { trace_id, span_id: 1, flags: 1 };
        let call = b.receive_with(at, from, id, RequestKind::PreVote, 5, context);
        b.send_reply(at, call, id, "x", RequestKind::PreVote, Verdict::Granted);
    };

    for n in 1..100 {
        ask(&q, n, u128::from(n));
    }
    assert_eq!(exported.named("raft.pre_vote.grant").len(), 2);

    ask(&a, 200, 1_000);
    let served = exported.named("raft.pre_vote.grant");
    assert_eq!((served.len(), text(&served[2], "raft.candidate.id")), (3, "a".to_owned()));

    // A vote may elect a leader, so the candidate's pre-votes do not count against it.
    let id = hustings::message::RequestId(250);
    let context = TraceContext { trace_id: 2_000, span_id: 1, flags: 1 };
    let call = b.receive_with(250, &q, id, RequestKind::RequestVote, 5, context);
    b.send_reply(250, call, id, "q", RequestKind::RequestVote, Verdict::Granted);
    assert_eq!(exported.named("raft.vote.grant").len(), 1);
    stop(&mut b, 300);
}
