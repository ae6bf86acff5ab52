//! Checks the exact text of each event.

use std::sync::Arc;
use std::time::Duration;

use hustings::event::notation::Line;
use hustings::event::{
    Alarm, Ballot, CallId, Counted, ElectionEvidence, Event, EventKind, LastContact, LeadershipEnd,
    LossOfLeader, LostLeader, Outcome, PersistCause, RecordCause, Revocation, Role, RoundOutcome,
    StopCause, TimeoutWait, TransferCause, TransferOutcome, Trigger, Vote, VoterAnswer, WriteId,
};
use hustings::message::{CallError, Identity, Instance, Reason, RequestId, RequestKind, Verdict};
use hustings::record::RecordId;
use hustings::types::{
    ClusterHash, ClusterId, DiskId, Incarnation, NodeId, StartId, Term, Time, TraceContext,
};

fn node(name: &str) -> NodeId {
    NodeId::new(name).expect("a name")
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn at(ms: u64) -> Time {
    Time(ms * 1_000_000)
}

fn record(term: u64, index: u64) -> RecordId {
    RecordId { term: Term(term), index }
}

fn event(kind: EventKind) -> Event {
    let mut who = Identity::new(ClusterId::new("test").expect("a name"), node("n3"));
    who.cluster_hash = ClusterHash(7);
    who.disk = DiskId(0xd3);
    who.incarnation = Incarnation(2);
    who.priority = 100;
    Event {
        at: at(1153),
        sequence: 1,
        who: Arc::new(who),
        term: Term(4),
        role: Role::Candidate,
        leader: None,
        voted_for: None,
        kind,
    }
}

/// Returns the event's line without the time and node columns.
fn text(kind: EventKind) -> String {
    let event = event(kind);
    let line = Line { event: &event, origin: at(1000), width: 2 }.to_string();
    line.strip_prefix("       153ms n3  ").expect("the columns").to_owned()
}

fn waited(drawn: u64, elapsed: u64) -> TimeoutWait {
    TimeoutWait { min: ms(150), max: ms(300), drawn: ms(drawn), elapsed: ms(elapsed) }
}

#[test]
fn the_columns_line_up() {
    let event = event(EventKind::RoleChanged { from: Role::Follower });
    let line = |origin, width| Line { event: &event, origin, width }.to_string();
    assert_eq!(line(at(1000), 2), "       153ms n3  role follower => candidate");
    assert_eq!(line(Time(999_796_000), 5), "   153.204ms n3     role follower => candidate");
    assert_eq!(event.to_string(), "      1153ms n3  role follower => candidate");
}

#[test]
fn a_kind_without_its_event_omits_the_role_and_ages() {
    assert_eq!(EventKind::RoleChanged { from: Role::Follower }.to_string(), "role was follower");
    let lost = EventKind::LeaderLost {
        leader: node("n1"),
        leader_term: Term(3),
        last_contact: at(1000),
        cause: LossOfLeader::Timeout,
    };
    assert_eq!(lost.to_string(), "leader n1 of T3 lost: timeout, last heard at 1000ms");

    let (cause, since) = (LeadershipEnd::LeaseLapsed, at(153));
    let ended = EventKind::LeadershipEnded { cause, since, work_running: false, missing: vec![] };
    assert_eq!(ended.to_string(), "leadership ended: lease lapsed, led since 153ms");
}

#[test]
fn start_and_stop_events_have_their_lines() {
    let started =
        |amnesiac, quarantine, record| text(EventKind::Started { amnesiac, quarantine, record });
    assert_eq!(
        started(false, ms(150), Some(record(3, 2))),
        "started (incarnation 2) on disk 000000000000000000000000000000d3, record 2 of T3, refuses votes for 150ms"
    );
    assert_eq!(
        started(true, Duration::ZERO, None),
        "started (incarnation 2) on disk 000000000000000000000000000000d3, no record, disk not admitted: may not vote yet"
    );
    assert_eq!(
        text(EventKind::MembersAwaited { missing: vec![node("n1"), node("n2")] }),
        "waiting for members n1 n2"
    );
    assert_eq!(
        text(EventKind::Bootstrapped { cluster_hash: ClusterHash(7), members: 3 }),
        "cluster bootstrapped: 3 members, hash 7"
    );
    assert_eq!(
        text(EventKind::DiskAdmitted { votes_above: Term(3) }),
        "disk admitted, may vote in terms after T3"
    );
    assert_eq!(
        text(EventKind::Stopped { disk: DiskId(0xd3), cause: StopCause::Shutdown }),
        "stopped, disk 000000000000000000000000000000d3"
    );
}

#[test]
fn term_and_leader_events_have_their_lines() {
    assert_eq!(text(EventKind::TermAdvanced { from: Term(3) }), "term T3 => T4");
    let changed = |election| {
        text(EventKind::LeaderChanged {
            leader: node("n2"),
            election,
            leaderless_since: at(1141),
            lost: None,
        })
    };
    assert_eq!(changed(TraceContext::NONE), "leader n2 of T4 (leaderless 12ms)");
    assert_eq!(
        changed(TraceContext { trace_id: 0xabc, span_id: 1, flags: 1 }),
        "leader n2 of T4 (leaderless 12ms) trace 00000000000000000000000000000abc"
    );
    let lost = |cause| {
        let (leader, leader_term, last_contact) = (node("n1"), Term(3), at(1000));
        text(EventKind::LeaderLost { leader, leader_term, last_contact, cause })
    };
    assert_eq!(
        lost(LossOfLeader::ConnectionLost),
        "leader n1 of T3 lost: connection closed, last heard 153ms ago"
    );
    assert_eq!(lost(LossOfLeader::SteppedDown), "leader n1 of T3 lost: stepped down");
    assert_eq!(
        text(EventKind::EvidenceFound { leader: node("n1"), refused: true }),
        "connection to leader n1 closed, reconnect refused"
    );
    assert_eq!(
        text(EventKind::EvidenceFound { leader: node("n1"), refused: false }),
        "connection to leader n1 closed, reconnect failed"
    );
}

#[test]
fn a_campaign_line_gives_its_trigger() {
    let campaign = |trigger, waited, previous, last_contact| {
        text(EventKind::ElectionStarted {
            attempt: 1,
            trigger,
            waited,
            retry_after: None,
            previous,
            last_contact,
            call: None,
            timing: None,
        })
    };
    let n1 = Some((node("n1"), Term(3)));
    assert_eq!(
        campaign(Trigger::ElectionTimeout, Some(waited(153, 153)), n1.clone(), Some(at(1000))),
        "campaign 1 (election timeout 153ms of 150..300), leader n1 of T3 last heard 153ms ago"
    );
    assert_eq!(
        campaign(Trigger::ElectionTimeout, Some(waited(153, 170)), n1.clone(), None),
        "campaign 1 (election timeout 153ms of 150..300, waited 170ms), leader n1 of T3"
    );
    assert_eq!(
        campaign(Trigger::ConnectionLost, None, n1, Some(at(1150))),
        "campaign 1 (connection closed), leader n1 of T3 last heard 3ms ago"
    );
    assert_eq!(
        campaign(Trigger::Startup, Some(waited(15, 15)), None, None),
        "campaign 1 (no leader since start after 15ms of 150..300), no leader since its start"
    );
    assert_eq!(
        campaign(Trigger::Startup, None, None, None),
        "campaign 1 (no leader since start), no leader since its start"
    );
}

#[test]
fn round_events_have_their_lines() {
    let round = |ballot, last| {
        let asked_term = Term(5);
        text(EventKind::RoundStarted { ballot, round: 1, asked_term, last, quorum: 2, voters: 3 })
    };
    assert_eq!(
        round(Ballot::PreVote, Some(record(3, 2))),
        "pre-vote for T5: 2 of 3 needed, last record 2 of T3"
    );
    assert_eq!(round(Ballot::Vote, None), "vote for T5: 2 of 3 needed, no record");
    assert_eq!(
        text(EventKind::QuorumReached { ballot: Ballot::PreVote, granted: 2, quorum: 2 }),
        "pre-vote quorum: 2 granted, 2 needed"
    );
    let ended = |outcome, unanswered| {
        let (ballot, granted, denied) = (Ballot::Vote, 2, 1);
        text(EventKind::RoundEnded { ballot, round: 1, outcome, granted, denied, unanswered })
    };
    assert_eq!(ended(RoundOutcome::Won, vec![]), "vote round won: 2 granted, 1 refused");
    assert_eq!(
        ended(RoundOutcome::NotWon, vec![node("n4")]),
        "vote round not won: 2 granted, 1 refused, no answer from n4"
    );
}

/// Returns the end of a 13.4 ms election of n3 in T4, after its leader n1 was silent for 50 ms.
fn election(outcome: Outcome, votes: &[(&str, VoterAnswer)], lost_to: Option<&str>) -> EventKind {
    let took = Duration::from_micros(13_400);
    let last_contact = at(1153).before(took + ms(50));
    let (leader, term, cause) = (node("n1"), Term(3), LossOfLeader::ConnectionLost);
    let vote =
        |(voter, answer): &(&str, VoterAnswer)| Vote { voter: node(voter), answer: answer.clone() };
    let evidence = ElectionEvidence {
        lost: Some(LostLeader { leader, term, last_contact, cause }),
        votes: votes.iter().map(vote).collect(),
        lost_to: lost_to.map(node),
    };
    let (trigger, rounds, retry_in) = (Trigger::ConnectionLost, 2, None);
    EventKind::ElectionEnded { outcome, trigger, took, rounds, retry_in, evidence }
}

#[test]
fn an_election_summary_lists_the_answers_of_the_voters() {
    use VoterAnswer::{Failed, Granted, Late, Missing, Refused};
    let summary = |outcome, votes: &[(&str, VoterAnswer)], lost_to| {
        let summary = event(election(outcome, votes, lost_to)).summary().expect("it has ended");
        let before = "T4: leader n1 of T3 silent for 50ms, connection closed; n3 asked; ";
        summary.strip_prefix(before).expect("what led to it").to_owned()
    };
    let refused = || Failed { error: CallError::Refused };
    assert_eq!(
        summary(Outcome::Won, &[("n2", Granted), ("n1", refused())], None),
        "n2 granted, n1 unreachable (connection refused); won 2 of 3 in 13.4ms"
    );
    assert_eq!(
        summary(Outcome::VotesLate, &[("n2", Late), ("n1", Missing)], None),
        "n2 answered the pre-vote only, n1 silent; votes too late after 13.4ms"
    );
    let voted_for = |other| Refused { reason: Reason::AlreadyVoted, voted_for: Some(node(other)) };
    assert_eq!(
        summary(Outcome::Lost, &[("n2", voted_for("n2")), ("n1", voted_for("n2"))], Some("n2")),
        "n2 voted for n2, n1 voted for n2; lost to n2 after 13.4ms"
    );
    let behind = Refused { reason: Reason::RecordBehind, voted_for: None };
    assert_eq!(
        summary(Outcome::NotEstablished, &[("n2", Granted), ("n1", behind)], None),
        "n2 granted, n1 refused (record behind); won 2 of 3, not established after 13.4ms"
    );
}

#[test]
fn the_line_of_an_election_and_of_a_leadership_is_its_summary() {
    let ended = election(Outcome::Won, &[], None);
    let summary = event(ended.clone()).summary().expect("it has ended");
    assert_eq!(text(ended), format!("election ended, {summary}"));
    assert_eq!(event(EventKind::WorkStarted).summary(), None);
    let (leader, term, cause) = (node("n1"), Term(3), LossOfLeader::Timeout);
    let changed = EventKind::LeaderChanged {
        leader: node("n2"),
        election: TraceContext::NONE,
        leaderless_since: at(1141),
        lost: Some(LostLeader { leader, term, last_contact: at(1141), cause }),
    };
    assert_eq!(
        event(changed).summary().as_deref(),
        Some("T4: leader n1 of T3 lost (timeout); n2 leads after 12ms")
    );
}

#[test]
fn message_events_show_their_verdicts() {
    let (id, kind) = (RequestId(7), RequestKind::PreVote);
    assert_eq!(
        text(EventKind::RequestSent { id, to: node("n2"), kind, asked_term: Term(4) }),
        "-> n2  PreVote T4 #7"
    );
    let reply = |verdict, remainder, counted| {
        let (reply_term, processing_time) = (Term(3), Duration::from_micros(600));
        let from = node("n2");
        text(EventKind::ReplyReceived {
            id,
            from,
            kind,
            verdict,
            reply_term,
            remainder,
            processing_time,
            counted,
        })
    };
    let zero = Duration::ZERO;
    assert_eq!(
        reply(Verdict::Granted, zero, Counted::Yes),
        "<- n2  PreVote #7 granted (T3, processed in 0.6ms)"
    );
    assert_eq!(
        reply(Verdict::Granted, ms(42), Counted::No),
        "<- n2  PreVote #7 granted, former lease ends in 42ms (T3, processed in 0.6ms, not counted)"
    );
    assert_eq!(
        reply(Verdict::Refused(Reason::LeaderAlive), ms(42), Counted::Yes),
        "<- n2  PreVote #7 refused: leader alive, for another 42ms (T3, processed in 0.6ms)"
    );
    let failed = |error| text(EventKind::CallFailed { id, to: node("n1"), kind, error });
    assert_eq!(failed(CallError::Refused), "-> n1  PreVote #7 failed: connection refused");
    assert_eq!(failed(CallError::Tls("a\nb".into())), "-> n1  PreVote #7 failed: tls: a\\nb");
    let instance = Instance {
        node: node("n2"),
        disk: DiskId(2),
        incarnation: Incarnation(1),
        start_id: StartId(0),
    };
    assert_eq!(
        text(EventKind::RequestReceived {
            call: CallId(1),
            id,
            from: instance,
            kind,
            asked_term: Term(4),
            last: None,
            context: TraceContext::NONE,
        }),
        "<- n2/i1  PreVote T4 #7"
    );
    let answered = |verdict, remainder, durable| {
        let (call, to, asked_term) = (CallId(1), node("n2"), Term(4));
        text(EventKind::RequestAnswered {
            call,
            id,
            to,
            kind,
            asked_term,
            verdict,
            remainder,
            processing_time: ms(1),
            durable,
        })
    };
    assert_eq!(
        answered(Verdict::Refused(Reason::LeaderAlive), ms(42), None),
        "-> n2  PreVote T4 #7 refused: leader alive, for another 42ms"
    );
    assert_eq!(
        answered(Verdict::Granted, zero, Some(record(3, 2))),
        "-> n2  PreVote T4 #7 granted, has stored record 2 of T3"
    );
}

#[test]
fn record_events_have_their_lines() {
    let (id, parent) = (record(4, 3), record(3, 2));
    assert_eq!(
        text(EventKind::RecordAppended { id, parent, cause: RecordCause::NoOp }),
        "record 3 of T4 appended after record 2 of T3 (no-op)"
    );
    assert_eq!(
        text(EventKind::RecordAccepted { id, parent, from: node("n2") }),
        "record 3 of T4 accepted from n2, replaces record 2 of T3"
    );
    assert_eq!(
        text(EventKind::RecordAdopted { id, from: node("n2") }),
        "record 3 of T4 adopted from n2"
    );
    assert_eq!(text(EventKind::Committed { id }), "record 3 of T4 committed");
}

#[test]
fn leadership_events_have_their_lines() {
    assert_eq!(
        text(EventKind::Elected { barrier: Duration::ZERO }),
        "elected leader of T4, no former lease in force"
    );
    assert_eq!(
        text(EventKind::Elected { barrier: ms(42) }),
        "elected leader of T4, former leases end in 42ms"
    );
    let established = |leaderless| {
        let (time_to_election, time_to_leadership) = (ms(3), Duration::from_micros(2200));
        text(EventKind::Established {
            time_to_election,
            time_to_leadership,
            leaderless,
            lost: None,
        })
    };
    assert_eq!(
        established(None),
        "leadership established (election took 3ms, first append accepted 2.2ms after the vote request)"
    );
    assert_eq!(
        established(Some(Duration::from_micros(12_300))),
        "leadership established (election took 3ms, first append accepted 2.2ms after the vote request, leaderless 12.3ms)"
    );
    assert_eq!(text(EventKind::BecameExclusive { after: ms(42) }), "exclusive after 42ms");
    let ended = |missing, work_running| {
        let (cause, since) = (LeadershipEnd::LeaseLapsed, at(153));
        text(EventKind::LeadershipEnded { cause, since, work_running, missing })
    };
    assert_eq!(
        ended(vec![], true),
        "leadership ended: lease lapsed, led for 1000ms, work still runs"
    );
    let missing = [("n1", Some(at(1000))), ("n2", None)]
        .map(|(voter, at)| LastContact { voter: node(voter), at });
    assert_eq!(
        ended(missing.to_vec(), false),
        "leadership ended: lease lapsed, led for 1000ms, \
         not acknowledged by n1 (last heard 153ms ago), n2 (never heard)"
    );
    let revoked =
        |cause, work_running| text(EventKind::GuardRevoked { cause, work_running, handover: None });
    assert_eq!(revoked(Revocation::Resigning, true), "guard revoked, work still runs");
    assert_eq!(
        revoked(Revocation::LeaseLapsed, true),
        "guard revoked: the lease lapsed, work still runs"
    );
    assert_eq!(
        revoked(Revocation::WorkStalled, true),
        "guard revoked: the work stalled, work still runs"
    );
    assert_eq!(text(EventKind::Resigned { resigned_term: Term(4) }), "resigned T4");
    assert_eq!(
        text(EventKind::LeaderResigned { leader: node("n1"), resigned_term: Term(3) }),
        "leader n1 resigned T3"
    );
    assert_eq!(text(EventKind::WorkStarted), "work started under T4");
    assert_eq!(text(EventKind::WorkEnded { work_term: Term(4) }), "work ended under T4");
    assert_eq!(
        text(EventKind::TransferStarted { to: node("n1"), cause: TransferCause::Api }),
        "transfer to n1"
    );
    assert_eq!(
        text(EventKind::TransferEnded { to: node("n1"), outcome: TransferOutcome::CalledOff }),
        "transfer to n1 cancelled"
    );
}

#[test]
fn storage_pause_and_alarm_events_have_their_lines() {
    let write = WriteId(3);
    let causes = vec![PersistCause::Term, PersistCause::Vote { call: CallId(1) }];
    assert_eq!(text(EventKind::PersistStarted { write, causes }), "write 3 (term, vote)");
    let took = ms(2);
    assert_eq!(text(EventKind::PersistEnded { write, took }), "write 3 durable after 2ms");
    assert_eq!(
        text(EventKind::PersistFailed { write, took, error: "disk\tfull\r\n".into() }),
        "write 3 FAILED after 2ms: disk\\tfull\\r\\n"
    );
    let healed = EventKind::StorageHealed { failed_for: ms(150), attempts: 2 };
    assert_eq!(text(healed), "storage recovered after 150ms, attempt 2");
    assert_eq!(text(EventKind::Paused { duration: ms(1200) }), "paused for 1200ms");
    assert_eq!(
        text(EventKind::Alarmed { alarm: Alarm::UnknownNode, about: Some(node("n9")) }),
        "ALARM unknown node: n9"
    );
    assert_eq!(
        text(EventKind::Alarmed { alarm: Alarm::TermExhausted, about: None }),
        "ALARM term numbers exhausted"
    );
}

#[test]
fn votes_refusals_and_failures_are_not_routine() {
    let reply = |kind, verdict| EventKind::ReplyReceived {
        id: RequestId(1),
        from: node("n2"),
        kind,
        verdict,
        reply_term: Term(4),
        remainder: Duration::ZERO,
        processing_time: Duration::ZERO,
        counted: Counted::Yes,
    };
    assert!(!reply(RequestKind::RequestVote, Verdict::Granted).is_routine());
    assert!(reply(RequestKind::AppendEntries, Verdict::Granted).is_routine());
    assert!(!reply(RequestKind::AppendEntries, Verdict::Refused(Reason::StaleTerm)).is_routine());
    assert!(EventKind::PersistEnded { write: WriteId(1), took: ms(1) }.is_routine());
    assert!(
        !EventKind::PersistFailed { write: WriteId(1), took: ms(1), error: String::new() }
            .is_routine()
    );
}
