//! Compares exported spans with the events that an independent observer recorded.
//!
//! It excuses only what docs/traces.md does: the last moments and the open requests of a killed
//! process, routine commits of the job table, late replies, and pre-votes beyond the rate limit. A
//! leader's request may lack its context, but its transitions must then link to that leader's
//! election.
//!
//! `answers` checks that each election's span explains that election by itself.

mod answers;

use std::collections::{BTreeMap, BTreeSet};

use hustings::event::{
    CallId, Counted, Event, EventKind as E, LossOfLeader, PersistCause, RecordCause, Role,
};
use hustings::message::RequestKind::{AppendEntries, PreVote, RequestVote, Resign};
use hustings::record::RecordId;
use hustings::telemetry::ELECTIONS_PER_MINUTE;
use hustings::types::{NodeId, Term, Time};

/// The number of a candidate's campaigns that are always traced between two leaders.
const BURST: u32 = 2 * ELECTIONS_PER_MINUTE;

/// One start of a member.
pub struct Process {
    pub events: Vec<Event>,
    /// Events from this time on may be lost. `NEVER` unless the process was killed.
    pub excused_from: Time,
}

impl Process {
    /// Whether the first of `rest` sends a request whose span was still open at the kill.
    fn is_open_request(&self, rest: &[Event]) -> bool {
        let E::RequestSent { id: sent, to, kind: asked, .. } = &rest[0].kind else { return false };

        // The span of a vote request awaits a retry after a failure, until its round ends.
        let is_vote_request = matches!(asked, PreVote | RequestVote);
        let ends_span = |event: &Event| match &event.kind {
            E::ReplyReceived { from, kind, .. } if is_vote_request => from == to && kind == asked,
            E::RoundEnded { .. } => is_vote_request,
            E::ReplyReceived { id, .. } | E::CallFailed { id, .. } => {
                !is_vote_request && id == sent
            }
            _ => false,
        };
        let mut unexcused = rest.iter().take_while(|event| event.at < self.excused_from);
        self.excused_from != Time::NEVER && !unexcused.any(ends_span)
    }
}

#[derive(Debug)]
pub struct Span {
    pub name: String,
    pub trace: u128,
    pub id: u64,
    /// Zero for a root.
    pub parent: u64,
    pub attributes: BTreeMap<String, String>,
    /// The name and the sequence number of each span event.
    pub events: Vec<(String, u64)>,
    /// The traces of its links. An attribute that mirrors a link does not count.
    pub links: Vec<u128>,
}

impl Span {
    fn text(&self, key: &str) -> &str {
        self.attributes.get(key).map_or("", String::as_str)
    }

    fn is_snapshot(&self) -> bool {
        self.name == "raft.snapshot"
    }

    fn process(&self) -> (&str, u64) {
        (self.text("raft.node.id"), self.text("raft.node.incarnation").parse().expect("a number"))
    }

    fn start(&self) -> Time {
        let seconds: f64 = self.text("raft.clock.monotonic").parse().expect("a number");
        Time((seconds * 1e9) as u64)
    }
}

/// Returns a line for each event that is missing, misplaced or unlinked, and for each orphan.
pub fn faults(processes: &[Process], spans: &[Span]) -> Vec<String> {
    let index = Index::new(processes, spans);
    let mut faults = Vec::new();

    for process in processes {
        let mut open = OpenOperations::default();
        for (at, event) in process.events.iter().enumerate() {
            let rest = &process.events[at..];
            open.begin(rest);
            if event.at < process.excused_from
                && !open.is_rate_limited(event)
                && !process.is_open_request(rest)
                && let Err(fault) =
                    index.check(&open, rest).and_then(|()| index.check_answers(&open, event))
            {
                let Event { sequence, term, kind, .. } = event;
                let margin = process.excused_from.since(event.at);
                faults.push(format!(
                    "{fault}: {:?} #{sequence} {term} {kind:?}, {margin:?} before any excuse",
                    process_of(event)
                ));
            }
            open.end(event);
        }
    }

    let orphans = spans.iter().filter(|span| index.is_orphan(span));
    faults.extend(orphans.map(|span| format!("orphan: {span:?}")));
    faults
}

pub fn elections_won(processes: &[Process]) -> usize {
    let events = processes.iter().flat_map(|process| &process.events);
    events.filter(|event| matches!(event.kind, E::Elected { .. })).count()
}

fn process_of(event: &Event) -> (&str, u64) {
    (event.who.node.as_str(), event.who.incarnation.0)
}

/// The operations in progress as a process's events are replayed. Each is its starting event.
#[derive(Default)]
struct OpenOperations<'a> {
    campaign: Option<&'a Event>,
    round: Option<&'a Event>,
    /// The newest `RoundEnded`.
    tally: Option<&'a Event>,
    /// The newest `EvidenceFound`, and the `LeaderLost` that acted on it, until a leader is known.
    evidence: Option<&'a Event>,
    crash: Option<&'a Event>,
    transfer: Option<&'a Event>,
    calls: BTreeMap<CallId, &'a Event>,
    /// The voters whose next request is a retry, which continues the failed one's span.
    failed: BTreeSet<&'a NodeId>,
    /// The newest term with a known leader.
    leader_term: Term,
    /// The number of each candidate's campaigns since then.
    campaigns: BTreeMap<&'a NodeId, u32>,
    is_campaign_limited: bool,
}

impl<'a> OpenOperations<'a> {
    /// Notes the operation that the first of `rest` begins.
    fn begin(&mut self, rest: &'a [Event]) {
        let event = &rest[0];
        match &event.kind {
            E::ElectionStarted { .. } => {
                let campaigns = self.campaigns.entry(&event.who.node).or_default();
                *campaigns += 1;
                let mut own =
                    rest.iter().take_while(|it| !matches!(it.kind, E::ElectionEnded { .. }));
                self.is_campaign_limited =
                    *campaigns > BURST && own.all(|it| it.term == event.term);
                self.campaign = Some(event);
            }
            E::RoundStarted { .. } => {
                self.round = Some(event);
                self.failed.clear();
            }
            E::RequestReceived { call, from, kind, .. } => {
                *self.campaigns.entry(&from.node).or_default() += u32::from(*kind == PreVote);
                self.calls.insert(*call, event);
            }
            E::TransferStarted { .. } => self.transfer = Some(event),
            E::RoundEnded { .. } => self.tally = Some(event),
            E::EvidenceFound { .. } if self.crash.is_none() => self.evidence = Some(event),
            E::LeaderLost { cause: LossOfLeader::ConnectionLost, .. } => self.crash = Some(event),
            E::LeaderLost { .. } | E::LeaderChanged { .. } => self.crash = None,
            _ => {}
        }
    }

    fn end(&mut self, event: &'a Event) {
        match &event.kind {
            E::RoleChanged { .. } if event.role == Role::Follower => self.campaign = None,
            E::ElectionEnded { .. } if event.role == Role::Leader => self.campaign = None,
            E::RequestAnswered { call, .. } => drop(self.calls.remove(call)),
            E::CallFailed { to, kind: RequestVote, .. } => drop(self.failed.insert(to)),
            E::RequestSent { to, .. } => drop(self.failed.remove(to)),
            E::LeaderChanged { .. } | E::Elected { .. } if event.term > self.leader_term => {
                self.leader_term = event.term;
                self.campaigns.clear();
            }
            _ => {}
        }
    }

    /// Whether the event belongs to a pre-vote beyond the rate limit, which need not be traced.
    fn is_rate_limited(&self, event: &Event) -> bool {
        match &event.kind {
            E::RequestReceived { kind: PreVote, from, context, .. } => {
                context.is_valid() && !context.is_sampled() || self.campaigns[&from.node] > BURST
            }
            E::RequestAnswered { kind: PreVote, call, .. } => {
                self.is_rate_limited(self.calls[call])
            }
            E::ElectionStarted { .. }
            | E::ElectionEnded { .. }
            | E::RoundStarted { .. }
            | E::RoundEnded { .. }
            | E::RoleChanged { .. }
            | E::RequestSent { kind: PreVote, .. }
            | E::ReplyReceived { kind: PreVote, .. } => {
                self.campaign.is_some() && self.is_campaign_limited
            }
            _ => false,
        }
    }
}

/// The error names the fault, such as "missing".
type Verdict<T = ()> = Result<T, &'static str>;

fn require(holds: bool, fault: &'static str) -> Verdict {
    holds.then_some(()).ok_or(fault)
}

/// A node, its incarnation, and a sequence number.
type EventId<'a> = ((&'a str, u64), u64);

#[derive(Default)]
struct Index<'a> {
    processes: BTreeMap<(&'a str, u64), &'a Process>,
    /// The names of the spans and span events of each event. Originals precede snapshots.
    recorded: BTreeMap<EventId<'a>, Vec<(&'a str, &'a Span)>>,
    /// By id. A snapshot stands in for a lost span.
    spans: BTreeMap<u64, &'a Span>,
    /// Each span with the traces that it or a child links to.
    links: BTreeSet<(u64, u128)>,
    /// The traces whose root span was exported.
    rooted: BTreeSet<u128>,
    /// The traces of late answers.
    late: BTreeSet<u128>,
    /// The `ElectionStarted` of each term's winner.
    winners: BTreeMap<Term, &'a Event>,
    no_ops: BTreeSet<RecordId>,
}

impl<'a> Index<'a> {
    fn new(processes: &'a [Process], spans: &'a [Span]) -> Index<'a> {
        let mut index = Index::default();
        let (snapshots, originals): (Vec<_>, Vec<_>) =
            spans.iter().partition(|it| it.is_snapshot());
        originals.into_iter().chain(snapshots).for_each(|span| index.add(span));

        for process in processes {
            let mut campaign = None;
            for event in &process.events {
                match event.kind {
                    E::Started { .. } => drop(index.processes.insert(process_of(event), process)),
                    E::ElectionStarted { .. } => campaign = Some(event),
                    E::Elected { .. } => index.winners.extend(campaign.map(|it| (event.term, it))),
                    E::RecordAppended { id, cause: RecordCause::NoOp, .. } => {
                        index.no_ops.insert(id);
                    }
                    _ => {}
                }
            }
        }
        index
    }

    fn add(&mut self, span: &'a Span) {
        let (id, name) = match span.is_snapshot() {
            true => (span.parent, span.text("raft.snapshot.of")),
            false => (span.id, span.name.as_str()),
        };
        self.spans.entry(id).or_insert(span);
        self.links.extend(span.links.iter().flat_map(|to| [(span.id, *to), (span.parent, *to)]));
        self.rooted.extend((span.parent == 0).then_some(span.trace));
        self.late.extend((span.name == "raft.late_answers").then_some(span.trace));

        let own = span.text("raft.event.sequence").parse().ok().map(|sequence| (name, sequence));
        let events = span.events.iter().map(|(name, sequence)| (name.as_str(), *sequence));
        for (name, sequence) in events.chain(own) {
            self.recorded.entry((span.process(), sequence)).or_default().push((name, span));
        }
    }

    /// Returns the span that the event begins, or that holds it.
    fn find(&self, event: &'a Event) -> Verdict<&Span> {
        let prefixes: &[&str] = match event.kind {
            E::ElectionStarted { .. } => &["raft.election"],
            E::RoundStarted { .. } | E::RequestSent { .. } | E::RequestReceived { .. } => {
                &["raft.pre_vote", "raft.vote", "raft.append", "raft.timeout_now", "raft.resign"]
            }
            E::ReplyReceived { .. } => &["raft.vote.received"],
            E::LeadershipEnded { .. } => &["raft.leadership"],
            E::TransferStarted { .. } => &["raft.transfer"],
            E::PersistStarted { .. } => &["raft.hard_state.persist"],
            _ => &[event.kind.name()],
        };
        let mut recorded =
            self.recorded.get(&(process_of(event), event.sequence)).into_iter().flatten();
        let found = recorded.find(|(name, _)| prefixes.iter().any(|it| name.starts_with(it)));
        found.map(|(_, span)| *span).ok_or("missing")
    }

    /// Returns the span of an operation that is over, for which a snapshot is not enough.
    fn ended(&self, start: Option<&'a Event>) -> Verdict<&Span> {
        let span = self.find(start.expect("the operation began"))?;
        require(!span.is_snapshot(), "left open").map(|()| span)
    }

    /// Judges the first event of `rest`.
    fn check(&self, open: &OpenOperations<'a>, rest: &'a [Event]) -> Verdict {
        let event = &rest[0];
        match &event.kind {
            E::RoleChanged { .. }
            | E::TermAdvanced { .. }
            | E::LeaderChanged { .. }
            | E::LeaderLost { .. } => self.check_transition(open, rest),
            E::LeadershipEnded { .. } => {
                self.check_election_link(self.find(event)?, open.leader_term)
            }
            E::RequestSent { to, kind: RequestVote, .. } if open.failed.contains(to) => Ok(()),
            E::RoundStarted { .. }
            | E::QuorumReached { .. }
            | E::Elected { .. }
            | E::RequestSent { kind: PreVote | RequestVote, .. }
            | E::ReplyReceived { kind: PreVote | RequestVote, counted: Counted::Yes, .. } => {
                let campaign = self.find(open.campaign.expect("it campaigns"))?;
                require(self.find(event)?.trace == campaign.trace, "misplaced")
            }
            E::RoundEnded { .. } => self.ended(open.round).map(drop),
            E::TransferEnded { .. } => self.ended(open.transfer).map(drop),
            E::ElectionEnded { outcome, .. } => {
                let exported = self.ended(open.campaign)?.text("raft.election.outcome");
                require(exported == outcome.code(), "wrong outcome")
            }
            E::RequestReceived { .. } => self.check_request(event),
            E::RequestAnswered { .. } => self.check_answer(open, event),
            E::PersistStarted { causes, .. } if causes.iter().any(is_vote) => {
                self.find(event).map(drop)
            }
            E::RequestSent { kind: AppendEntries, .. } if open.campaign.is_none() => Ok(()),
            E::RecordAppended { id, .. } | E::RecordAccepted { id, .. } | E::Committed { id }
                if !self.no_ops.contains(id) =>
            {
                Ok(())
            }
            // These have no span or span event of their own.
            E::ReplyReceived { .. }
            | E::CallFailed { .. }
            | E::PersistStarted { .. }
            | E::PersistEnded { .. }
            | E::Established { .. } => Ok(()),
            _ => self.find(event).map(drop),
        }
    }

    fn check_transition(&self, open: &OpenOperations<'a>, rest: &'a [Event]) -> Verdict {
        let event = &rest[0];
        let span = self.find(event)?;

        // A new leader's message causes all transitions from its arrival to `LeaderChanged`.
        let mut step = rest.iter().take_while(|it| it.at == event.at && may_precede_leader(it));
        if let Some(changed) = step.find(|it| matches!(it.kind, E::LeaderChanged { .. })) {
            return self.check_election_link(span, changed.term);
        }

        let call = open.calls.values().copied().rfind(|call| call.at == event.at);
        match call.into_iter().chain(open.campaign).max_by_key(|cause| cause.sequence) {
            Some(Event { kind: E::RequestReceived { context, .. }, .. }) if !context.is_valid() => {
                self.check_election_link(span, open.leader_term)
            }
            Some(cause) => {
                require(self.is_in_or_links_to(span, self.find(cause)?.trace), "unlinked")
            }
            // A refusal has just ended the campaign, and its term follows.
            None if span.name == "raft.election.higher_term" => Ok(()),
            None => self.check_election_link(span, open.leader_term),
        }
    }

    fn check_election_link(&self, span: &Span, term: Term) -> Verdict {
        match self.winners.get(&term).map(|winner| self.find(winner)) {
            Some(Ok(election)) => require(self.is_in_or_links_to(span, election.trace), "unlinked"),
            // There was no leader yet, or its election's span is missing, which is a separate
            // fault.
            _ => Ok(()),
        }
    }

    fn is_in_or_links_to(&self, span: &Span, trace: u128) -> bool {
        span.trace == trace || self.links.contains(&(span.id, trace))
    }

    /// Checks that the receiver's span is a child of the sender's span for this request, or a late
    /// answer that links to it.
    fn check_request(&self, event: &'a Event) -> Verdict {
        let E::RequestReceived { kind, context, last, .. } = event.kind else { unreachable!() };
        if kind == AppendEntries && self.find(event).is_err() {
            // It is routine, or else its `RecordAccepted` is missing too.
            return Ok(());
        }

        require(context.is_valid() || !matches!(kind, PreVote | RequestVote), "no context")?;
        let span = self.find(event)?;
        let is_child = span.trace == context.trace_id
            && (span.parent == context.span_id || span.is_snapshot());
        let is_late = self.late.contains(&span.trace) && span.links.contains(&context.trace_id);
        require(is_child || is_late || !context.is_valid(), "misplaced")?;
        let request = self.spans.get(&context.span_id);
        if let Some(request) = request.filter(|_| matches!(kind, PreVote | RequestVote)) {
            answers::check_position(request, last)?;
        }
        require(
            request.is_none_or(|it| it.text("raft.peer.id") == event.who.node.as_str()),
            "misplaced",
        )
    }

    fn check_answer(&self, open: &OpenOperations<'a>, event: &Event) -> Verdict {
        let E::RequestAnswered { call, to, kind, verdict, .. } = &event.kind else {
            unreachable!()
        };
        if *kind != AppendEntries {
            let span = self.ended(open.calls.get(call).copied())?;
            let reasons = ["raft.vote.reason", "raft.rpc.reason"].map(|key| span.text(key));
            return require(reasons.contains(&verdict.code()), "wrong verdict");
        }

        // An acknowledgement also supersedes the leader's earlier records.
        let mut superseded = open.calls.range(..=call).filter_map(|(_, call)| self.find(call).ok());
        let is_open = |it: &Span| it.is_snapshot() && it.text("raft.leader.id") == to.as_str();
        require(!verdict.is_granted() || !superseded.any(is_open), "left open")
    }

    /// Whether the span lacks its parent, and no kill explains that.
    fn is_orphan(&self, span: &'a Span) -> bool {
        if span.parent == 0 {
            return false;
        }
        if let Some(parent) = self.spans.get(&span.parent) {
            return parent.is_snapshot()
                && self.processes[&parent.process()].excused_from == Time::NEVER;
        }

        let owner = if let Ok(incarnation) = span.text("raft.peer.incarnation").parse() {
            Some((span.text("raft.peer.id"), incarnation))
        } else if span.name == "raft.heartbeat" {
            let term = Term(span.text("raft.term").parse().expect("a number"));
            self.winners.get(&term).map(|winner| process_of(winner))
        } else {
            Some(span.process())
        };
        let Some(owner) = owner.and_then(|owner| self.processes.get(&owner)) else { return true };

        // A heartbeat that awaited its reply at the kill has no snapshot, but its round is there.
        let was_in_flight = span.name == "raft.heartbeat"
            && owner.excused_from != Time::NEVER
            && self.rooted.contains(&span.trace);
        span.start() < owner.excused_from
            && !was_in_flight
            && !self.serves_open_request(span, owner)
    }

    /// Whether the span serves a request that was still open when `sender` was killed.
    fn serves_open_request(&self, span: &'a Span, sender: &Process) -> bool {
        let events = &self.processes[&span.process()].events;
        let sequence = span.text("raft.event.sequence").parse();
        let first = events.iter().find(|event| Ok(event.sequence) == sequence);
        let Some(Event { kind: E::RequestReceived { id: received, .. }, .. }) = first else {
            return false;
        };

        let is_sent = |it: &Event| matches!(&it.kind, E::RequestSent { id, .. } if id == received);
        let sent = sender.events.iter().position(is_sent);
        sent.is_some_and(|sent| sender.is_open_request(&sender.events[sent..]))
    }
}

/// Whether one message can cause this event on the way to `LeaderChanged`.
fn may_precede_leader(event: &Event) -> bool {
    matches!(
        event.kind,
        E::RoleChanged { .. }
            | E::TermAdvanced { .. }
            | E::LeaderChanged { .. }
            | E::LeaderLost { .. }
            | E::Resigned { .. }
            | E::RequestSent { kind: Resign, .. }
    )
}

fn is_vote(cause: &PersistCause) -> bool {
    matches!(cause, PersistCause::OwnVote | PersistCause::Vote { .. })
}
