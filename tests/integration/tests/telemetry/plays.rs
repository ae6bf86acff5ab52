//! Scripts that emit the spans and events that no other test does, to cover the whole registry.

use hustings::event::{
    Alarm, Ballot, Change, ChangeOutcome, ElectionEvidence, EventKind, LeadershipEnd, LossOfLeader,
    Outcome, RecordCause, Revocation, Role, RoundOutcome, TransferCause, TransferOutcome, Trigger,
};
use hustings::internal::{HeartbeatSample, InternalNotice, SampleKind, UserCommandKind};
use hustings::message::{CallError, Reason, RequestId, RequestKind, Verdict, Willingness};
use hustings::observer::{ClockOffset, Notice, Observer};
use hustings::record::RecordId;
use hustings::types::{ClusterHash, DiskId, Term, Time, TraceContext};

use super::elections::elect;
use super::stage::*;

/// Emits the rarer kinds of event, one a second.
pub(crate) fn rare_events() {
    let exported = Exported::default();
    let mut a = Player::new("a", &exported);
    let b = node("b");
    let id = RecordId { term: Term(4), index: 9 };
    let parent = RecordId { term: Term(4), index: 8 };
    let since = Time::ZERO;
    let start_round = |ballot| {
        let asked_term = Term(5);
        let last = Some(id);
        EventKind::RoundStarted { ballot, round: 1, asked_term, last, quorum: 2, voters: 3 }
    };

    let kinds = [
        EventKind::Started { amnesiac: true, quarantine: us(150_000), record: Some(id) },
        EventKind::MembersAwaited { missing: vec![b.clone()] },
        EventKind::Bootstrapped { cluster_hash: ClusterHash(7), members: 3 },
        EventKind::DiskAdmitted { votes_above: Term(4) },
        EventKind::EvidenceFound { leader: b.clone(), refused: true },
        EventKind::LeaderLost {
            leader: b.clone(),
            leader_term: Term(3),
            last_contact: since,
            cause: LossOfLeader::Timeout,
        },
        EventKind::LeaderResigned { leader: b.clone(), resigned_term: Term(3) },
        EventKind::Paused { duration: us(900_000) },
        EventKind::Alarmed { alarm: Alarm::WrongCluster, about: Some(b.clone()) },
        EventKind::RecordAccepted { id, parent, from: b.clone() },
        EventKind::RecordAdopted { id, from: b.clone() },
        EventKind::RecordAppended { id, parent, cause: RecordCause::AddVoter },
        EventKind::MembersChanged {
            id,
            voters: vec![node("a"), b.clone()],
            non_voters: vec![node("c")],
        },
        EventKind::ChangeStarted { change: Change::Add, node: b.clone() },
        EventKind::ChangeEnded {
            change: Change::Add,
            node: b.clone(),
            outcome: ChangeOutcome::Completed,
        },
        EventKind::BecameExclusive { after: us(140_000) },
        EventKind::GuardRevoked {
            cause: Revocation::Resigning,
            work_running: true,
            handover: None,
        },
        EventKind::WorkStarted,
        EventKind::WorkEnded { work_term: Term(4) },
        EventKind::QuorumReached { ballot: Ballot::PreVote, granted: 2, quorum: 2 },
        EventKind::Elected { barrier: us(1_000) },
        EventKind::Established {
            time_to_election: us(1),
            time_to_leadership: us(1),
            leaderless: None,
            lost: None,
        },
        start_round(Ballot::PreVote),
        start_round(Ballot::Vote),
        EventKind::RoundEnded {
            ballot: Ballot::PreVote,
            round: 1,
            outcome: RoundOutcome::Won,
            granted: 2,
            denied: 0,
            unanswered: Vec::new(),
        },
        EventKind::ElectionEnded {
            outcome: Outcome::Cancelled,
            trigger: Trigger::Manual,
            took: us(1),
            rounds: 1,
            retry_in: None,
            evidence: ElectionEvidence { lost_to: Some(b.clone()), ..ElectionEvidence::default() },
        },
        EventKind::TransferEnded { to: b.clone(), outcome: TransferOutcome::Completed },
        EventKind::PaceChanged { heartbeat: us(15_000), promise: us(45_000) },
        EventKind::WillingnessChanged {
            willingness: Willingness::Unfit,
            why: Some("warming up".to_owned()),
        },
        EventKind::LeaderIdled { willingness: Willingness::Idle, since },
        EventKind::PersistStalled {
            write: hustings::event::WriteId(1),
            outstanding: us(1_000_000),
        },
        EventKind::PersistFailed {
            write: hustings::event::WriteId(1),
            took: us(1),
            error: "full".to_owned(),
        },
        EventKind::StorageHealed { failed_for: us(50_000), attempts: 1 },
        EventKind::LeadershipEnded {
            cause: LeadershipEnd::Removed,
            since,
            work_running: false,
            missing: Vec::new(),
        },
    ];

    for (at, kind) in (1..).zip(kinds) {
        a.emit(at * 1_000_000, kind);
    }
    a.become_role(90_000_000, Role::Candidate);
    a.emit(
        91_000_000,
        EventKind::Stopped { disk: DiskId(1), cause: hustings::event::StopCause::Shutdown },
    );
}

/// Emits granted, refused and unanswered requests that carry no trace context.
pub(crate) fn requests_of_strangers() {
    use RequestKind::{AppendEntries, PreVote, RequestVote, Resign, TimeoutNow};
    let exported = Exported::default();
    let a = Player::new("a", &exported);
    let mut b = Player::new("b", &exported);
    let durable = Some(RecordId { term: Term(4), index: 9 });

    let mut at = 10;
    for kind in [PreVote, RequestVote, AppendEntries, TimeoutNow, Resign] {
        for verdict in
            [Verdict::Granted, refused(Reason::AlreadyVoted), refused(Reason::LeaderAlive)]
        {
            b.leader = Some(node("y"));
            b.voted_for = Some(node("z"));
            let id = RequestId(at);
            let call = b.receive_with(at, &a, id, kind, 5, TraceContext::NONE);
            let to = node("a");
            let asked_term = Term(5);
            let remainder = us(1_500);
            b.emit(
                at + 1,
                EventKind::RequestAnswered {
                    call,
                    id,
                    to,
                    kind,
                    asked_term,
                    verdict,
                    remainder,
                    processing_time: us(1),
                    durable,
                },
            );
            at += 10;
        }
    }

    b.receive_with(at, &a, RequestId(at), RequestVote, 5, TraceContext::NONE);
    b.emit(
        at + 10,
        EventKind::Stopped { disk: DiskId(1), cause: hustings::event::StopCause::Shutdown },
    );
}

/// Emits application commands, a second attempt without a pre-vote, and an append to a lagging
/// member.
pub(crate) fn application_commands() {
    let exported = Exported::default();
    let names = ["a", "b", "c"];
    let [mut a, mut b, mut c] = names.map(|name| Player::new(name, &exported));
    elect(&mut a, &mut b, &mut c);
    let caller = TraceContext { trace_id: 0xabc, span_id: 0xdef, flags: 1 };

    let lagging = a.send_request(300_000, "c", RequestKind::AppendEntries, 5);
    a.receive_reply(300_100, "c", lagging, RequestKind::AppendEntries, Verdict::Granted);

    a.command(UserCommandKind::Transfer, caller);
    a.emit(400_000, EventKind::TransferStarted { to: node("b"), cause: TransferCause::Api });
    let id = a.send_request(400_000, "b", RequestKind::TimeoutNow, 5);
    let failed = EventKind::CallFailed {
        id,
        to: node("b"),
        kind: RequestKind::TimeoutNow,
        error: CallError::Closed,
    };
    a.emit(401_000, failed);
    a.emit(401_000, EventKind::TransferEnded { to: node("b"), outcome: TransferOutcome::Failed });

    for attempt in 1..3 {
        let at = 500_000 + attempt * 10_000;
        b.command(UserCommandKind::Campaign, caller);
        let trigger = if attempt == 1 { Trigger::Manual } else { Trigger::Transfer };
        b.emit(
            at,
            EventKind::ElectionStarted {
                attempt,
                trigger,
                waited: None,
                retry_after: Some(us(7)),
                previous: Some((node("a"), Term(5))),
                last_contact: Some(Time::ZERO),
                call: None,
                timing: None,
            },
        );
        b.start_round(at, Ballot::Vote, 1, 6);
        b.end_round(at + 1_000, Ballot::Vote, 1, (1, 0), &names);
        b.emit(
            at + 1_000,
            EventKind::ElectionEnded {
                outcome: Outcome::SplitVote,
                trigger,
                took: us(1_000),
                rounds: 1,
                retry_in: Some(us(5)),
                evidence: ElectionEvidence::default(),
            },
        );
    }

    for player in [&mut a, &mut b, &mut c] {
        player.emit(
            900_000,
            EventKind::Stopped { disk: DiskId(1), cause: hustings::event::StopCause::Shutdown },
        );
    }
}

/// Emits a heartbeat round that ends a gap, with one reply and one timeout.
pub(crate) fn heartbeats() {
    let exported = Exported::default();
    let names = ["a", "b", "c"];
    let [mut a, mut b, mut c] = names.map(|name| Player::new(name, &exported));
    elect(&mut a, &mut b, &mut c);
    let sample = |player: &Player, kind| {
        let sample = HeartbeatSample {
            at: Time::ZERO + us(300_000),
            who: player.who.clone(),
            term: Term(5),
            kind,
        };
        player.spans.clone().notice(&Notice::Internal(InternalNotice::Heartbeat(sample)));
    };

    sample(&a, SampleKind::Round { number: 2, gap: Some(us(120_000)) });
    let to_b = RequestId(90);
    let to_c = RequestId(91);
    sample(&a, SampleKind::Sent { id: to_b, to: node("b") });
    sample(&a, SampleKind::Sent { id: to_c, to: node("c") });

    let served = |context| SampleKind::Received {
        from: node("a"),
        id: to_b,
        context,
        verdict: Verdict::Granted,
        interval: Some(us(120_000)),
        ends_gap: true,
    };
    sample(&b, served(a.context(to_b)));
    sample(&b, served(TraceContext::NONE));

    let verdict = Verdict::Granted;
    let processing_time = us(10);
    let round_trip = us(200);
    sample(
        &a,
        SampleKind::Answered {
            id: to_b,
            from: node("b"),
            verdict,
            processing_time,
            round_trip,
            clock_offset: Some(ClockOffset::between(us(2_000_000), us(0))),
        },
    );
    sample(&a, SampleKind::Failed { id: to_c, to: node("c"), error: CallError::Timeout });

    for player in [&mut a, &mut b, &mut c] {
        player.emit(
            900_000,
            EventKind::Stopped { disk: DiskId(1), cause: hustings::event::StopCause::Shutdown },
        );
    }
}
