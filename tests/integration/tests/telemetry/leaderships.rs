//! The spans of leaderships, resignations and record replication, and the `raft.transition` spans
//! of events outside an election.
//!
//! A `Player` (see `stage.rs`) emits the scripted events of one node. The first argument of its
//! calls is the time in microseconds. In the script `elect`, `a` is elected in term 5 at 201.55 ms.

use hustings::event::{
    Ballot, EventKind, LastContact, LeadershipEnd, LossOfLeader, Outcome, RecordCause, Role,
};
use hustings::message::{RequestKind, Verdict};
use hustings::record::RecordId;
use hustings::types::{DiskId, Term, Time};
use opentelemetry::trace::SpanKind;

use super::elections::elect;
use super::stage::*;

#[test]
pub(crate) fn a_leadership_span_is_exported_at_its_end() {
    let exported = Exported::default();
    let (mut a, mut b, mut c) = three_players(&exported);
    elect(&mut a, &mut b, &mut c);
    a.emit(250_000, EventKind::BecameExclusive { after: us(48_450) });
    a.emit(250_100, EventKind::WorkStarted);

    let since = Time::ZERO + us(201_550);
    let end = 7_200_000_000;
    a.emit(
        end,
        EventKind::LeadershipEnded {
            cause: LeadershipEnd::LeaseLapsed,
            since,
            work_running: true,
            missing: vec![LastContact { voter: node("b"), at: Some(since) }],
        },
    );
    a.become_role(end, Role::Follower);
    a.emit(end, leader_lost());
    a.emit(end + 1, EventKind::WorkEnded { work_term: Term(5) });
    a.emit(
        end + 1,
        EventKind::Stopped { disk: DiskId(1), cause: hustings::event::StopCause::Shutdown },
    );
    exported.assert_sound();

    let leadership = exported.one("raft.leadership");
    assert_eq!(micros(leadership.end_time), u128::from(end));
    assert_eq!(
        micros(leadership.start_time),
        u128::from(end) - 3_600_000_000,
        "searches miss what began long ago"
    );
    assert_eq!(seconds(&leadership, "raft.leadership.duration"), 7_199.798_45);
    let start = seconds(&leadership, "raft.leadership.start") - WALL as f64;
    assert!((start - 0.201_55).abs() < 1e-5, "{start}");
    assert_eq!(text(&leadership, "raft.leadership.end"), "lease_lapsed");
    assert!(text(&leadership, "raft.summary").contains("leadership ended: lease lapsed"));
    assert_eq!(seconds(&leadership, "raft.exclusive.after"), 0.048_45);

    // Counts from the last contact with the previous leader, at 46.8 ms.
    assert_eq!(seconds(&leadership, "raft.workless.duration"), 0.203_3);
    assert_eq!(number(&leadership, "raft.term"), 5);
    let election = exported.one("raft.election").span_context.trace_id();
    assert_eq!(leads_to(&leadership), [("elected_by".to_owned(), election)]);

    // The wait for the former lease begins where the leaderless span ends.
    let wait = exported.one("raft.lease_wait");
    assert_eq!(wait.start_time, exported.on("a", "raft.leaderless").end_time);
    assert_eq!(micros(wait.end_time), 250_000);
    assert_eq!(leads_to(&wait), [("elected_by".to_owned(), election)]);

    // Skips the first transition, which is the start of the work.
    let transitions = exported.named("raft.transition").split_off(1);
    assert_eq!(events(&transitions[0]), ["raft.role.changed", "raft.leader.lost"]);
    assert_eq!(
        events(&transitions[1]),
        ["raft.work.ended"],
        "told at once: nothing else may come for long"
    );
    assert_eq!(events(&transitions[2]), ["raft.stopped"]);
}

fn three_players(exported: &Exported) -> (Player, Player, Player) {
    (Player::new("a", exported), Player::new("b", exported), Player::new("c", exported))
}

fn leader_lost() -> EventKind {
    let (leader, leader_term, cause) = (node("a"), Term(5), LossOfLeader::SteppedDown);
    EventKind::LeaderLost { leader, leader_term, last_contact: Time::ZERO, cause }
}

/// Each peer gets a client span under the transition, and a server span if the request arrives.
#[test]
pub(crate) fn a_resignation_is_a_transition_with_a_request_span_for_each_peer() {
    let exported = Exported::default();
    let (mut a, mut b, _) = three_players(&exported);

    a.emit(10, EventKind::Resigned { resigned_term: Term(4) });
    let (to_b, to_c) = (
        a.send_request(10, "b", RequestKind::Resign, 4),
        a.send_request(10, "c", RequestKind::Resign, 4),
    );
    let call = b.receive(20, &a, to_b, RequestKind::Resign, 4);
    b.emit(20, EventKind::LeaderResigned { leader: node("a"), resigned_term: Term(4) });
    b.send_reply(20, call, to_b, "a", RequestKind::Resign, Verdict::Granted);
    a.receive_reply(30, "b", to_b, RequestKind::Resign, Verdict::Granted);
    assert_eq!(exported.named("raft.transition").len(), 0, "one peer is still out");

    let error = hustings::message::CallError::Closed;
    a.emit(40, EventKind::CallFailed { id: to_c, to: node("c"), kind: RequestKind::Resign, error });

    exported.assert_sound();
    let transition = exported.one("raft.transition");
    assert_eq!(events(&transition), ["raft.resigned"]);
    assert_eq!(micros(transition.end_time), 40);
    let client_spans = exported.below(&transition);
    assert_eq!(client_spans.len(), 2);
    assert!(
        client_spans
            .iter()
            .all(|span| span.name == "raft.resign" && span.span_kind == SpanKind::Client)
    );

    let server = exported.on("b", "raft.resign");
    assert_eq!(server.span_kind, SpanKind::Server);
    assert_eq!(events(&server), ["raft.leader.resigned"]);
}

#[test]
pub(crate) fn a_leader_that_stops_records_that_in_its_own_trace() {
    let exported = Exported::default();
    let (mut a, mut b, _) = three_players(&exported);

    a.emit(10, EventKind::Resigned { resigned_term: Term(4) });
    let id = a.send_request(10, "b", RequestKind::Resign, 4);
    a.become_role(10, Role::Stopped);
    a.emit(10, EventKind::Stopped { disk: DiskId(1), cause: hustings::event::StopCause::Shutdown });
    assert!(a.context(id).is_valid(), "messages leave after the events were told");

    let call = b.receive(20, &a, id, RequestKind::Resign, 4);
    b.send_reply(20, call, id, "a", RequestKind::Resign, Verdict::Granted);

    exported.assert_sound();
    assert_eq!(
        exported.on("b", "raft.resign").parent_span_id,
        exported.on("a", "raft.resign").span_context.span_id()
    );
}

#[test]
pub(crate) fn replicating_a_record_is_one_transition_until_the_commit() {
    let exported = Exported::default();
    let mut a = Player::new("a", &exported);
    let (id, parent) =
        (RecordId { term: Term(4), index: 10 }, RecordId { term: Term(4), index: 9 });

    a.emit(10, EventKind::RecordAppended { id, parent, cause: RecordCause::Proclaim });
    let request = a.send_request(10, "b", RequestKind::AppendEntries, 4);
    a.receive_reply(20, "b", request, RequestKind::AppendEntries, Verdict::Granted);
    a.emit(20, EventKind::Committed { id });

    exported.assert_sound();
    let transition = exported.one("raft.transition");
    assert_eq!(events(&transition), ["raft.record.appended", "raft.record.committed"]);
    assert_eq!(exported.below(&transition).len(), 1);
    assert_eq!((micros(transition.start_time), micros(transition.end_time)), (10, 20));
}

#[test]
pub(crate) fn a_campaign_links_to_the_loss_of_the_leader() {
    let exported = Exported::default();
    let mut a = Player::new("a", &exported);
    a.emit(500, leader_lost());

    // The campaign starts later than the loss, in the node's succession slot.
    a.start_election(900, 1);
    a.start_round(900, Ballot::PreVote, 1, 5);
    a.end_election(1_000, Outcome::Cancelled, 1, None);
    drop(a);

    exported.assert_sound();
    let lost = exported.one("raft.transition");
    assert_eq!(events(&lost), ["raft.leader.lost"]);
    let round = exported.one("raft.pre_vote");
    assert_eq!(links(&round), [("triggered_by".to_owned(), lost.span_context.span_id())]);
}

#[test]
pub(crate) fn an_election_after_a_restart_has_no_link_to_earlier_ones() {
    let exported = Exported::default();
    let (mut a, mut b, mut c) = three_players(&exported);
    elect(&mut a, &mut b, &mut c);

    let mut who = (*a.who).clone();
    who.incarnation.0 += 1;
    a.who = std::sync::Arc::new(who);
    a.emit(1_000_000, EventKind::Started { amnesiac: false, quarantine: us(1), record: None });
    assert!(!a.spans.election(&main_group()).is_valid(), "a new start has stood in no election");

    a.start_election(2_000_000, 1);
    a.start_round(2_000_000, Ballot::PreVote, 1, 6);
    a.emit(
        2_000_010,
        EventKind::Stopped { disk: DiskId(1), cause: hustings::event::StopCause::Shutdown },
    );

    exported.assert_sound();
    let rounds = exported.named("raft.pre_vote");
    assert_eq!(links(&rounds[1]), []);
}
