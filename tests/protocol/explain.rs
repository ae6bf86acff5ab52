//! Tests `observer::explain::Recent`, the observer that summarizes a node's last elections.
//! Each test feeds it scripted events, and checks the summary or the tree that it prints.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hustings::event::{
    Ballot, CallId, Counted, ElectionEvidence, Event, EventKind, LeadershipEnd, LossOfLeader,
    LostLeader, Outcome, PersistCause, Role, RoundOutcome, Trigger, Vote, VoterAnswer, WriteId,
};
use hustings::internal::Recent;
use hustings::message::{CallError, Identity, Instance, Reason, RequestId, RequestKind, Verdict};
use hustings::observer::Observer;
use hustings::observer::explain::{ElectionSummary, Perspective, PhaseName};
use hustings::record::RecordId;
use hustings::types::{
    ClusterHash, ClusterId, DiskId, GroupId, Incarnation, NodeId, StartId, Term, Time, TraceContext,
};

fn node(name: &str) -> NodeId {
    NodeId::new(name).expect("a name")
}

fn us(us: u64) -> Duration {
    Duration::from_micros(us)
}

fn evidence(votes: &[(&str, VoterAnswer)]) -> ElectionEvidence {
    let (last_contact, cause) = (Time(8_700_000), LossOfLeader::ConnectionLost);
    let vote =
        |(voter, answer): &(&str, VoterAnswer)| Vote { voter: node(voter), answer: answer.clone() };
    ElectionEvidence {
        lost: Some(LostLeader { leader: node("n1"), term: Term(3), last_contact, cause }),
        votes: votes.iter().map(vote).collect(),
        lost_to: None,
    }
}

/// Feeds events as one node would, with times in microseconds.
struct Feeder {
    recent: Recent,
    who: Arc<Identity>,
    term: u64,
    sequence: u64,
    /// The arrival time of each call.
    calls: BTreeMap<u64, u64>,
}

impl Feeder {
    fn new(name: &str, capacity: usize) -> Feeder {
        let mut who = Identity::new(ClusterId::new("test").expect("a name"), node(name));
        who.cluster_hash = ClusterHash(7);
        who.disk = DiskId(2);
        who.priority = 100;
        Feeder {
            recent: Recent::new(capacity),
            who: Arc::new(who),
            term: 3,
            sequence: 0,
            calls: BTreeMap::new(),
        }
    }

    fn emit(&mut self, at: u64, kind: EventKind) {
        self.sequence += 1;
        let event = Event {
            at: Time(at * 1000),
            sequence: self.sequence,
            who: Arc::clone(&self.who),
            term: Term(self.term),
            role: Role::Follower,
            leader: None,
            voted_for: None,
            kind,
        };
        self.recent.observe(&event);
    }

    fn campaign(&mut self, at: u64, attempt: u64, trigger: Trigger) {
        let previous = Some((node("n1"), Term(3)));
        let last_contact = Some(Time((at - 1300) * 1000));
        self.emit(
            at,
            EventKind::ElectionStarted {
                attempt,
                trigger,
                waited: None,
                retry_after: None,
                previous,
                last_contact,
                call: None,
                timing: None,
            },
        );
    }

    fn round(&mut self, at: u64, ballot: Ballot, round: u64) {
        let asked_term = Term(4);
        let last = Some(RecordId { term: Term(3), index: 2 });
        self.emit(
            at,
            EventKind::RoundStarted { ballot, round, asked_term, last, quorum: 2, voters: 3 },
        );
    }

    fn send_request(&mut self, at: u64, id: u64, to: &str, kind: RequestKind) {
        self.emit(
            at,
            EventKind::RequestSent { id: RequestId(id), to: node(to), kind, asked_term: Term(4) },
        );
    }

    fn receive_reply(
        &mut self,
        at: u64,
        id: u64,
        from: &str,
        verdict: Verdict,
        processing_time: u64,
        counted: Counted,
    ) {
        let remainder = if verdict.is_granted() { Duration::ZERO } else { us(42_000) };
        let (kind, reply_term) = (RequestKind::PreVote, Term(3));
        let (id, from, processing_time) = (RequestId(id), node(from), us(processing_time));
        self.emit(
            at,
            EventKind::ReplyReceived {
                id,
                from,
                kind,
                verdict,
                reply_term,
                remainder,
                processing_time,
                counted,
            },
        );
    }

    fn end_round(
        &mut self,
        at: u64,
        ballot: Ballot,
        round: u64,
        outcome: RoundOutcome,
        granted: usize,
        denied: usize,
    ) {
        self.emit(
            at,
            EventKind::RoundEnded { ballot, round, outcome, granted, denied, unanswered: vec![] },
        );
    }

    fn receive_request(&mut self, at: u64, call: u64, from: &str, kind: RequestKind) {
        let from = Instance {
            node: node(from),
            disk: DiskId(9),
            incarnation: Incarnation(1),
            start_id: StartId(0),
        };
        self.calls.insert(call, at);
        let (call, id) = (CallId(call), RequestId(call));
        let (asked_term, last, context) = (Term(4), None, TraceContext::NONE);
        let event = EventKind::RequestReceived { call, id, from, kind, asked_term, last, context };
        self.emit(at, event);
    }

    fn answer(
        &mut self,
        at: u64,
        call: u64,
        to: &str,
        kind: RequestKind,
        verdict: Verdict,
        remainder: u64,
    ) {
        let processing_time = us(at - self.calls.remove(&call).unwrap_or(at));
        let (call, id, to, remainder) = (CallId(call), RequestId(call), node(to), us(remainder));
        let asked_term = Term(4);
        self.emit(
            at,
            EventKind::RequestAnswered {
                call,
                id,
                to,
                kind,
                asked_term,
                verdict,
                remainder,
                processing_time,
                durable: None,
            },
        );
    }

    fn leader(&mut self, at: u64, leader: &str) {
        let (leader, election) = (node(leader), TraceContext::NONE);
        self.emit(
            at,
            EventKind::LeaderChanged { leader, election, leaderless_since: Time(0), lost: None },
        );
    }

    fn elections(&self) -> Vec<ElectionSummary> {
        self.recent.elections(&GroupId::default())
    }

    fn only(&self) -> ElectionSummary {
        let mut elections = self.elections();
        assert_eq!(elections.len(), 1, "{elections:?}");
        elections.remove(0)
    }
}

/// n2 wins T4 after the connection to n1 closed: the shape of the project's example election.
fn a_won_election() -> Feeder {
    let mut n2 = Feeder::new("n2", 16);
    n2.campaign(10_000, 1, Trigger::ConnectionLost);

    n2.round(10_010, Ballot::PreVote, 1);
    n2.send_request(10_020, 1, "n0", RequestKind::PreVote);
    n2.send_request(10_020, 2, "n1", RequestKind::PreVote);
    n2.send_request(10_020, 3, "n3", RequestKind::PreVote);
    n2.emit(
        10_220,
        EventKind::CallFailed {
            id: RequestId(2),
            to: node("n1"),
            kind: RequestKind::PreVote,
            error: CallError::Refused,
        },
    );
    n2.receive_reply(10_660, 1, "n0", Verdict::Granted, 400, Counted::Yes);
    n2.end_round(11_040, Ballot::PreVote, 1, RoundOutcome::Won, 2, 0);

    n2.term = 4;
    n2.emit(
        11_050,
        EventKind::PersistStarted { write: WriteId(5), causes: vec![PersistCause::OwnVote] },
    );
    n2.round(11_060, Ballot::Vote, 1);
    n2.send_request(11_070, 4, "n0", RequestKind::RequestVote);
    n2.send_request(11_070, 5, "n3", RequestKind::RequestVote);
    n2.receive_reply(11_100, 3, "n3", Verdict::Refused(Reason::LeaderAlive), 600, Counted::No);
    n2.emit(11_340, EventKind::PersistEnded { write: WriteId(5), took: us(290) });
    n2.receive_reply(12_940, 4, "n0", Verdict::Granted, 1570, Counted::Yes);
    n2.end_round(13_260, Ballot::Vote, 1, RoundOutcome::Won, 2, 0);

    n2.emit(13_260, EventKind::Elected { barrier: us(9000) });
    n2.emit(
        13_270,
        EventKind::PersistStarted { write: WriteId(6), causes: vec![PersistCause::OwnRecord] },
    );
    n2.send_request(13_280, 6, "n0", RequestKind::AppendEntries);
    n2.send_request(13_280, 7, "n3", RequestKind::AppendEntries);
    n2.emit(13_770, EventKind::PersistEnded { write: WriteId(6), took: us(500) });
    n2.receive_reply(14_840, 6, "n0", Verdict::Granted, 1300, Counted::Yes);

    let (time_to_election, time_to_leadership) = (us(3260), us(3770));
    let leaderless = Some(us(6200));
    n2.emit(
        14_900,
        EventKind::Established { time_to_election, time_to_leadership, leaderless, lost: None },
    );
    n2.emit(
        14_900,
        EventKind::ElectionEnded {
            outcome: Outcome::Won,
            trigger: Trigger::ConnectionLost,
            took: us(4900),
            rounds: 2,
            retry_in: None,
            evidence: evidence(&[("n0", VoterAnswer::Granted), ("n3", VoterAnswer::Late)]),
        },
    );

    n2.send_request(15_000, 8, "n0", RequestKind::AppendEntries);
    n2.emit(22_260, EventKind::BecameExclusive { after: us(9000) });

    // A later leader must not change this election's summary.
    n2.term = 5;
    n2.leader(900_000, "n0");
    n2
}

fn assert_tree(election: &ElectionSummary, expected: &str) {
    let shown = election.to_string();
    assert!(shown == expected.trim(), "shown:\n{shown}\nexpected:\n{}", expected.trim());
}

#[test]
fn a_won_election_shows_its_phases_in_order() {
    assert_tree(
        &a_won_election().only(),
        "
election T4: leader n1 of T3 silent for 1.3ms, connection closed; n2 asked; n0 granted; won 2 of 3 in 4.9ms (leaderless 6.2ms)
├─ pre-vote T4  1.03ms  won: 2 granted, 0 refused, 2 of 3 needed
│  ├─ n0  granted                                               0.64ms (processed in 0.4ms)
│  ├─ n1  no answer: connection refused                         0.2ms
│  └─ n3  refused: leader alive, for another 42ms, not counted  1.08ms (processed in 0.6ms)
├─ vote T4      2.2ms   won: 2 granted, 0 refused, 2 of 3 needed
│  ├─ n2  own vote on disk  0.29ms
│  ├─ n0  granted           1.87ms (processed in 1.57ms)
│  └─ n3  no answer
├─ establish    1.64ms  no-op committed
│  ├─ n2  own record on disk  0.5ms
│  ├─ n0  accepted            1.56ms (processed in 1.3ms)
│  └─ n3  no answer
└─ exclusive    9ms     since the election; former leases ended after 9ms
");
}

#[test]
fn the_phases_of_a_campaign_add_up() {
    let phases: Vec<(PhaseName, Duration)> = a_won_election()
        .only()
        .phases()
        .into_iter()
        .map(|phase| (phase.name, phase.took))
        .collect();
    assert_eq!(
        phases,
        [
            (PhaseName::Detection, us(1300)),
            (PhaseName::PreVote, us(1030)),
            (PhaseName::Vote, us(2200)),
            (PhaseName::Establish, us(1640)),
            (PhaseName::Exclusive, us(7360)),
        ]
    );
}

#[test]
fn a_refused_campaign_shows_the_refusals_and_the_next_leader() {
    let mut n2 = Feeder::new("n2", 16);
    n2.campaign(10_000, 2, Trigger::ElectionTimeout);

    n2.round(10_000, Ballot::PreVote, 1);
    n2.send_request(10_000, 1, "n0", RequestKind::PreVote);
    n2.send_request(10_000, 2, "n1", RequestKind::PreVote);
    n2.receive_reply(10_500, 1, "n0", Verdict::Refused(Reason::RecordBehind), 100, Counted::Yes);
    n2.emit(
        10_500,
        EventKind::RecordAdopted { id: RecordId { term: Term(3), index: 3 }, from: node("n0") },
    );
    n2.receive_reply(10_600, 2, "n1", Verdict::Refused(Reason::LeaderAlive), 100, Counted::Yes);
    n2.end_round(10_600, Ballot::PreVote, 1, RoundOutcome::NotWon, 1, 2);

    let retry_in = Some(us(42_000));
    let refused = |reason| VoterAnswer::Refused { reason, voted_for: None };
    n2.emit(
        10_600,
        EventKind::ElectionEnded {
            outcome: Outcome::PreVoteRefused,
            trigger: Trigger::ElectionTimeout,
            took: us(600),
            rounds: 1,
            retry_in,
            evidence: evidence(&[
                ("n0", refused(Reason::RecordBehind)),
                ("n1", refused(Reason::LeaderAlive)),
            ]),
        },
    );
    n2.leader(12_000, "n0");

    assert_tree(
        &n2.only(),
        "
election T3: leader n1 of T3 silent for 1.3ms, connection closed; n2 asked; n0 refused (record behind), \
n1 refused (leader alive); pre-vote refused after 0.6ms, retry in 42ms (attempt 2; election timeout), \
n0 leads T3 after 2ms
└─ pre-vote T4  0.6ms  not won: 1 granted, 2 refused, 2 of 3 needed
   ├─ n0  refused: record behind, for another 42ms  0.5ms (processed in 0.1ms)
   ├─ n1  refused: leader alive, for another 42ms   0.6ms (processed in 0.1ms)
   └─ n0  sent record 3 of T3
");
}

#[test]
fn an_open_campaign_and_a_lost_leadership_are_shown() {
    let mut n2 = Feeder::new("n2", 16);
    n2.campaign(10_000, 1, Trigger::LeaderResigned);
    n2.round(10_000, Ballot::Vote, 1);
    n2.send_request(10_000, 1, "n0", RequestKind::RequestVote);
    let head = "election T4 of n2: open (leader resigned; leader n1 of T3 last heard 1.3ms before)";
    assert_tree(&n2.only(), &format!("{head}\n└─ vote T4    open: 2 of 3 needed\n   └─ n0  open"));

    n2.end_round(11_000, Ballot::Vote, 1, RoundOutcome::Won, 2, 0);
    n2.emit(11_000, EventKind::Elected { barrier: Duration::ZERO });
    let (cause, since) = (LeadershipEnd::NotEstablished, Time(11_000_000));
    let event = EventKind::LeadershipEnded { cause, since, work_running: false, missing: vec![] };
    n2.emit(161_000, event);
    assert_tree(
        &n2.only(),
        &format!(
            "{head}
├─ vote T4           1ms    won: 2 granted, 0 refused, 2 of 3 needed
│  └─ n0  no answer
├─ establish                no-op not committed
└─ leadership ended  150ms  not established in time"
        ),
    );
}

#[test]
fn a_voter_shows_its_answers_and_reasons() {
    let mut n3 = Feeder::new("n3", 16);
    n3.receive_request(10_000, 1, "n2", RequestKind::PreVote);
    n3.answer(10_100, 1, "n2", RequestKind::PreVote, Verdict::Refused(Reason::LeaderAlive), 42_000);

    n3.term = 4;
    n3.receive_request(52_000, 2, "n2", RequestKind::RequestVote);
    n3.emit(
        52_100,
        EventKind::PersistStarted {
            write: WriteId(1),
            causes: vec![PersistCause::Vote { call: CallId(2) }],
        },
    );
    n3.emit(53_300, EventKind::PersistEnded { write: WriteId(1), took: us(1200) });
    n3.answer(53_400, 2, "n2", RequestKind::RequestVote, Verdict::Granted, 0);
    n3.leader(54_000, "n2");

    assert_tree(
        &n3.only(),
        "
election T4 of n2, seen by n3: n2 leads after 44ms
├─ pre-vote  0.1ms  refused: leader alive, for another 42ms
└─ vote      1.4ms  granted (disk 1.2ms)
",
    );
}

#[test]
fn rivals_of_one_term_are_two_elections() {
    let mut n3 = Feeder::new("n3", 16);
    n3.term = 4;
    n3.answer(10_000, 1, "n1", RequestKind::RequestVote, Verdict::Granted, 0);
    n3.answer(10_000, 2, "n2", RequestKind::RequestVote, Verdict::Refused(Reason::AlreadyVoted), 0);
    let heads: Vec<String> = n3
        .elections()
        .iter()
        .map(|e| e.to_string().lines().next().unwrap_or("").to_owned())
        .collect();
    assert_eq!(
        heads,
        [
            "election T4 of n1, seen by n3: no leader of T4 heard",
            "election T4 of n2, seen by n3: no leader of T4 heard"
        ]
    );
}

#[test]
fn the_own_campaign_is_updated_until_it_is_evicted() {
    let mut n2 = Feeder::new("n2", 2);
    n2.campaign(10_000, 1, Trigger::Manual);
    n2.answer(10_100, 1, "n1", RequestKind::PreVote, Verdict::Granted, 0);
    n2.round(10_200, Ballot::PreVote, 1);
    assert_eq!(n2.elections()[0].campaign().expect("its own").rounds.len(), 1);
    n2.answer(10_300, 2, "n3", RequestKind::PreVote, Verdict::Granted, 0);
    let candidates: Vec<String> = n2.elections().iter().map(|e| e.candidate.to_string()).collect();
    assert_eq!(candidates, ["n1", "n3"]);
    n2.round(10_400, Ballot::PreVote, 2);
    assert_eq!(n2.elections().len(), 2, "an event of an election that is gone changes nothing");
}

#[test]
fn rounds_requests_and_answers_are_bounded() {
    let mut n2 = Feeder::new("n2", 1);
    n2.campaign(10_000, 1, Trigger::Manual);
    for round in 1..=40 {
        n2.round(10_000 + round, Ballot::PreVote, round);
        for id in 0..400 {
            n2.send_request(10_000 + round, round * 1000 + id, "n1", RequestKind::PreVote);
        }
    }

    let election = n2.only();
    let campaign = election.campaign().expect("its own");
    assert_eq!((campaign.rounds.len() as u64, campaign.rounds_left_out), (16, 24));
    assert!(campaign.rounds.iter().all(|round| round.requests.len() <= 128));
    assert_eq!((campaign.rounds[0].round, campaign.rounds[15].round), (1, 40));
    assert!(election.to_string().contains("24 in between"));

    let mut n3 = Feeder::new("n3", 1);
    for call in 0..1000 {
        n3.receive_request(10_000, call, "n2", RequestKind::PreVote);
    }
    for call in 900..1000 {
        n3.answer(10_000, call, "n2", RequestKind::PreVote, Verdict::Granted, 0);
    }

    let election = n3.only();
    let Perspective::Voter(asked) = &election.perspective else { panic!("{election}") };
    assert_eq!((asked.answers.len() as u64, asked.answers_left_out), (16, 84));
}

#[test]
fn each_group_has_its_own_elections() {
    let feeder = a_won_election();
    assert!(feeder.recent.elections(&GroupId::new("other").expect("a name")).is_empty());
    assert_eq!(
        feeder.recent.clone().elections(&GroupId::default()).len(),
        1,
        "a clone sees the same"
    );
}
