//! Dispatches the events of one group to trackers, each of which owns one kind of span.
//!
//! Events reach `observe` through `group/routine.rs`, which omits routine commits of the job table.
//! While no tracer provider records spans, the group is dormant: it `skips` the spans, and `follow`
//! only updates the state (`group/dormant.rs`).

mod dormant;
mod routine;

use std::sync::Arc;
use std::time::Duration;

use super::Setup;
use super::application::{self, Command};
use super::calls::{Answer, Calls, Received};
use super::elections::{Elections, Votes};
use super::handover::{self, Resignation, Transfer};
use super::heartbeats::Heartbeats;
use super::leaderless::{self, Leaderless};
use super::records::Replication;
use super::reports;
use super::requests::{Outgoing, Requests, verdict_of};
use super::trace::Trace;
use super::tree::{Key, Tree};
use super::waits::Waits;
use super::writes::Writes;
use crate::observe::observer::{
    CollectiveState, HeartbeatSample, LateRequest, UserCommand, UserCommandKind,
};
use crate::observe::reports::{MemberReport, Report};
use crate::raft::event::{CallId, Counted, Event, EventKind, PersistCause, Trigger};
use crate::raft::message::{RequestId, RequestKind};
use crate::raft::types::{Time, TraceContext};
use crate::telemetry::downtime::Downtime;
use crate::telemetry::keys::{self, link};

const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Group {
    trace: Trace,
    elections: Elections,
    leaderless: Leaderless,
    waits: Waits,
    downtime: Downtime,
    transfer: Transfer,
    resignation: Resignation,
    replication: Replication,
    heartbeats: Heartbeats,
    requests: Requests,
    calls: Calls,
    writes: Writes,
    command: Command,
    omitted: routine::Omitted,
    /// The span in which the leader was lost, until this node campaigns.
    lost_in: TraceContext,
    /// The time and the span of the last evidence of the leader's crash.
    evidence: Option<(Time, TraceContext)>,
    /// Whether the election in progress began while the group was [dormant].
    skips_election: bool,
    /// The time of the last sweep. `newest` is the time of the newest event.
    swept: Time,
    newest: Time,
}

impl Group {
    pub(super) fn new(tree: Tree, setup: Arc<Setup>) -> Group {
        Group::of(Trace::new(tree, setup))
    }

    fn of(trace: Trace) -> Group {
        Group {
            trace,
            elections: Elections::default(),
            leaderless: Leaderless::default(),
            waits: Waits::default(),
            downtime: Downtime::default(),
            transfer: Transfer::default(),
            resignation: Resignation::default(),
            replication: Replication::default(),
            heartbeats: Heartbeats::default(),
            requests: Requests::default(),
            calls: Calls::default(),
            writes: Writes::default(),
            command: Command::default(),
            omitted: routine::Omitted::default(),
            lost_in: TraceContext::NONE,
            evidence: None,
            skips_election: false,
            swept: Time::ZERO,
            newest: Time::ZERO,
        }
    }

    /// Takes the context of the newest root span, which shows whether the provider records spans.
    pub(super) fn take_newest_root(&mut self) -> Option<TraceContext> {
        self.trace.tree.newest_root.take()
    }

    pub(super) fn is_traced(&self) -> bool {
        self.trace.tree.has_contexts()
    }

    pub(super) fn set_reservation(&mut self, ids: Option<crate::observe::observer::Reservation>) {
        self.trace.reserved = ids;
    }

    pub(super) fn announce_late(&mut self, request: &LateRequest) {
        self.trace.late.announce(request);
    }

    pub(super) fn newest_election(&self) -> TraceContext {
        self.trace.newest_election
    }

    /// Returns the trace context to send with an outbound request.
    pub(super) fn request(&self, id: RequestId) -> TraceContext {
        self.requests.context(id)
    }

    /// Records the event, and returns the context of the span that its log line belongs to.
    #[allow(clippy::too_many_lines, reason = "a table")]
    fn observe(&mut self, event: &Event) -> TraceContext {
        use EventKind as E;
        self.settle(event);
        self.waits.follow(event);
        if self.skips(event) {
            self.follow(event);
            return TraceContext::NONE;
        }

        let Group { trace, elections, .. } = self;
        match &event.kind {
            E::ElectionStarted { .. } => self.start_election(event),
            E::RoundStarted { .. } => elections.start_round(trace, event),
            E::QuorumReached { .. } => elections.reach_quorum(trace, event),
            E::RoundEnded { granted, denied, unanswered, .. } => {
                let unanswered = unanswered.len();
                let votes = Votes { granted: *granted, denied: *denied, unanswered };
                elections.end_round(trace, event, votes)
            }
            E::Elected { .. } => elections.elect(trace, event),
            E::Established { .. } => self.establish(event),
            E::ElectionEnded { outcome, rounds, retry_in, evidence, .. } => {
                let suffix = self.leaderless.end_attempt(event.at, *outcome, &evidence.votes);
                let rounds = keys::count("raft.election.rounds", *rounds);
                let retry = retry_in.map(|wait| keys::seconds("raft.election.retry_in", wait));
                let winner = evidence.lost_to.as_ref();
                let lost_to = winner.map(|winner| keys::node("raft.election.lost_to", winner));
                let more =
                    [Some(rounds), retry, lost_to, keys::summary(event)].into_iter().flatten();
                elections.end(trace, event, *outcome, suffix, more)
            }
            E::LeaderChanged { leader, election, leaderless_since, .. } => {
                elections.clear_seen_outcomes();
                trace.budgets.record_leader(event.term);
                // If this node is the leader, `establish` ends the leaderless period instead.
                if *leader == event.who.node {
                    return trace.add_event(event);
                }

                trace.leaders_election = *election;
                let log_context = trace.add_event(event);
                elections.end_candidacy(trace, event);
                self.leaderless.end(trace, event, leader, *leaderless_since);
                self.transfer.link(trace, *election);
                self.resignation.link(trace, event.at, *election);
                log_context
            }
            E::TermAdvanced { .. } => {
                elections.enter_term(trace, event.at);
                trace.add_event(event)
            }
            E::BecameExclusive { after } => leaderless::end_lease_wait(trace, event, *after),
            E::WorkStarted => {
                if let Some(leadership) = &mut trace.leadership {
                    leadership.begin_work(event.at);
                }
                trace.add_event(event)
            }
            E::LeadershipEnded { .. } => {
                self.heartbeats.end_round(trace, event.at);
                let log_context = handover::end_leadership(trace, event);
                self.replication.end(trace, event.at);
                self.requests.end_catching_up(trace, event.at, |_| true);
                log_context
            }
            E::TransferStarted { to, cause } => {
                let caller = self.command.caller(UserCommandKind::Transfer);
                self.transfer.start(trace, event, to, *cause, caller)
            }
            E::TransferEnded { outcome, .. } => self.transfer.end(trace, event, *outcome),
            E::Resigned { .. } => self.resignation.start(trace, event),
            E::RecordAppended { id, cause, .. } => {
                self.replication.append(trace, event, *id, *cause)
            }
            E::MembersChanged { id, .. } => self.replication.change_members(trace, event, *id),
            E::Committed { id } => self.replication.commit(trace, event, *id),
            E::RequestSent { id, to, kind, asked_term } => {
                let last = elections.last_record().filter(|_| keys::is_vote_request(*kind));
                let request = Outgoing { id: *id, to, kind: *kind, term: *asked_term, last };
                self.send_request(event, request)
            }
            E::ReplyReceived { .. } | E::CallFailed { .. } => self.end_request(event),
            E::RequestReceived { call, id, from, kind, asked_term, last, context } => {
                let (id, kind, term, context) = (*id, *kind, *asked_term, *context);
                let request = Received { id, from, kind, term, last: *last, context };
                self.calls.receive(trace, event, *call, request)
            }
            E::RequestAnswered { call, kind, verdict, remainder, durable, .. } => {
                let (kind, remainder, durable) = (*kind, *remainder, *durable);
                let answer = Answer { kind, verdict, remainder, durable };
                self.calls.answer(trace, event, *call, answer).unwrap_or_default()
            }
            E::PersistStarted { write, causes } => {
                let with_operation =
                    |cause: &PersistCause| (*cause, waiting_operation(&self.calls, trace, *cause));
                let waiting: Vec<_> = causes.iter().map(with_operation).collect();
                self.writes.start(trace, event, *write, waiting)
            }
            E::PersistEnded { write, .. } => self.writes.end(trace, event, *write),
            E::PersistFailed { write, error, .. } => self.writes.fail(trace, event, *write, error),
            E::EvidenceFound { .. } => {
                let found_in = trace.add_event(event);
                self.evidence = Some((event.at, found_in));
                found_in
            }
            E::LeaderLost { leader, leader_term, last_contact, .. } => {
                // Evidence from before the last heartbeat is disproved.
                self.evidence.take_if(|(at, _)| *at < *last_contact);
                self.leaderless.record_leader_loss(leader, *leader_term);
                self.lost_in = trace.add_event(event);
                self.lost_in
            }
            E::RoleChanged { .. } => {
                let log_context = trace.add_event(event);
                elections.end_candidacy(trace, event);
                log_context
            }
            E::Started { record, .. } => {
                self.leaderless.start_node(event.at);
                self.downtime.start_node(event.at, *record);
                trace.add_event(event)
            }
            E::Stopped { .. } => self.stop(event),
            _ => trace.add_event(event),
        }
    }

    fn start_election(&mut self, event: &Event) -> TraceContext {
        let EventKind::ElectionStarted { attempt, trigger, waited, call, .. } = &event.kind else {
            return TraceContext::NONE;
        };
        self.elections.supersede(&mut self.trace, event.at);
        self.trace.open.call = None;
        let links = self.campaign_links(*attempt, *trigger, *call);
        let is_timeout = matches!(trigger, Trigger::ElectionTimeout | Trigger::Startup);
        // The wait before the campaign is reported as a fired timeout only if it was the trigger.
        let fired = waited.filter(|_| is_timeout);
        let wait = self.waits.describe(event);
        self.leaderless.detect(event, &wait);
        self.elections.start(&mut self.trace, event, links, fired, wait)
    }

    /// Returns links to the traces that led to an election.
    fn campaign_links(
        &mut self,
        attempt: u64,
        trigger: Trigger,
        call: Option<CallId>,
    ) -> Vec<(&'static str, TraceContext)> {
        let trace = &self.trace;
        let caller = self.command.caller(UserCommandKind::Campaign);
        let triggering_call = call.and_then(|call| self.calls.context(trace, call));

        let lost_in = std::mem::take(&mut self.lost_in);
        // With `tolerate_pauses`, the crash was seen in an earlier span: link to that one.
        let lost_in = match self.evidence.take() {
            Some((_, found_in)) if trigger == Trigger::ConnectionLost && attempt == 1 => found_in,
            _ => lost_in,
        };

        let triggered_by = match caller {
            Some(caller) if trigger == Trigger::Manual => caller,
            _ => (link::TRIGGERED_BY, triggering_call.unwrap_or(lost_in)),
        };
        let previous_attempt = if attempt > 1 { trace.newest_election } else { TraceContext::NONE };
        let mut links = vec![
            (link::PREVIOUS_ELECTION, trace.leaders_election),
            (link::PREVIOUS_ATTEMPT, previous_attempt),
            triggered_by,
        ];

        // A dropped trace cannot be linked to.
        links.retain(|(_, context)| context.is_valid() && context.is_sampled());
        links
    }

    /// Exports the leaderless period that this leadership ends, and adds the durations to the
    /// election's span.
    fn establish(&mut self, event: &Event) -> TraceContext {
        let EventKind::Established { time_to_election, time_to_leadership, leaderless, .. } =
            &event.kind
        else {
            return TraceContext::NONE;
        };
        self.record_established(event.at, *leaderless);

        // A node that has known no leader counts from its own start.
        let began = leaderless.map(|gap| event.at.before(gap)).or(self.leaderless.started());
        if let Some(began) = began {
            let gap = self.leaderless.end(&mut self.trace, event, &event.who.node, began);
            if let Some(election) = self.trace.open.election {
                self.trace.tree.link(election, link::LEADERLESS, gap);
            }
        }
        self.leaderless.forget_detection();

        let durations = [
            keys::seconds("raft.time_to_election", *time_to_election),
            keys::seconds("raft.time_to_leadership", *time_to_leadership),
        ];
        let leaderless = leaderless.map(|gap| keys::seconds("raft.leaderless.duration", gap));
        let durations = durations.into_iter().chain(leaderless);
        self.elections.establish(&mut self.trace, event, durations)
    }

    /// Notes the two times from which the leadership's delays are measured: its establishment, and
    /// the start of the time without work.
    fn record_established(&mut self, at: Time, leaderless: Option<Duration>) {
        if let Some(leadership) = &mut self.trace.leadership {
            leadership.established_at = Some(at);
            leadership.workless_since = self.downtime.take_start(at, leaderless).unwrap_or(at);
        }
    }

    fn send_request(&mut self, event: &Event, request: Outgoing<'_>) -> TraceContext {
        let trace = &mut self.trace;
        let parent = match request.kind {
            RequestKind::PreVote | RequestKind::RequestVote => trace.open.round,
            RequestKind::AppendEntries => trace.replication(),
            RequestKind::TimeoutNow => trace.open.transfer,
            RequestKind::Resign => Some(self.resignation.send(trace, event)),
        };
        self.requests.send(trace, event, request, parent)
    }

    /// Records the reply to an outbound request, or its failure.
    fn end_request(&mut self, event: &Event) -> TraceContext {
        self.leaderless.record_reply(event);
        let (trace, at) = (&mut self.trace, event.at);
        let (log_context, kind) = match &event.kind {
            EventKind::ReplyReceived {
                id,
                from,
                kind,
                verdict,
                reply_term,
                remainder,
                processing_time,
                counted,
            } => {
                let more = [
                    Some(keys::count("raft.peer.term", reply_term.0)),
                    Some(keys::seconds("raft.rpc.peer_duration", *processing_time)),
                    keys::is_vote_request(*kind)
                        .then(|| keys::seconds("raft.vote.lease_remaining", *remainder)),
                ];
                let more = more.into_iter().flatten();
                let log_context =
                    self.requests.answer(trace, *id, at, verdict_of(*kind, verdict), more);
                // A discarded pre-vote echoes the next term, but only a grant leads there.
                if verdict.is_granted() {
                    trace.later_term = None;
                } else if *reply_term > event.term {
                    trace.later_term = log_context.map(|request| (at, request));
                }
                // Record every counted vote, even if its request's span has already ended.
                if keys::is_vote_request(*kind) && *counted == Counted::Yes {
                    self.elections.receive_vote(trace, event, from, *kind, verdict);
                }
                (log_context, *kind)
            }
            EventKind::CallFailed { id, kind, error, .. } => {
                (self.requests.fail(trace, *id, at, error), *kind)
            }
            _ => return TraceContext::NONE,
        };

        if log_context.is_some() && kind == RequestKind::Resign {
            self.resignation.settle_request(trace, at);
        }
        log_context.unwrap_or_default()
    }

    pub(super) fn record_heartbeat(&mut self, sample: &HeartbeatSample) {
        if self.trace.is_of(&sample.who) && !self.trace.tree.stays_dormant() {
            self.heartbeats.record(&mut self.trace, &mut self.requests, sample);
        }
    }

    pub(super) fn record_command(&mut self, command: &UserCommand) {
        self.command.set(command);
    }

    pub(super) fn record_state(&mut self, state: &CollectiveState) {
        if self.trace.is_of(&state.who) && !self.trace.tree.stays_dormant() {
            application::record_state(&mut self.trace, state);
        }
    }

    /// Records a report. It also ends the spans that waited for more events of their instant,
    /// because the process may be killed before the next event.
    pub(super) fn record_report(&mut self, report: &MemberReport) {
        if self.trace.is_of(&report.who) && !self.trace.tree.stays_dormant() {
            if let Report::Alive(sign) = &report.content {
                self.leaderless.election_timeout = sign.election_timeout;
            }
            self.export_open(report.at);
            reports::record(&mut self.trace, report);
        }
    }

    /// Records the only report of a process that has no events.
    pub(super) fn record_failed_start(mut self, report: &MemberReport) {
        self.trace.tree.select_provider(&report.who);
        reports::record(&mut self.trace, report);
    }

    pub(super) fn export_due(&self) -> Time {
        self.trace.tree.export_due().min(self.trace.late.export_due())
    }

    /// Ends the spans of past instants, and exports the content of those that stay open.
    pub(super) fn export_open(&mut self, now: Time) {
        if now > self.newest {
            self.settle_instant(now);
        }
        self.trace.tree.export_open(now);
    }

    /// Advances to the event's time: resets after a restart, and ends finished and stale spans.
    fn settle(&mut self, event: &Event) {
        if !self.trace.is_of(&event.who) {
            self.reset();
        }
        self.trace.set_current_event(event);
        self.newest = event.at;
        self.settle_instant(event.at);
        if event.at.since(self.swept) >= SWEEP_INTERVAL || self.requests.are_too_many() {
            self.swept = event.at;
            self.sweep(event.at);
        }
    }

    /// Ends the spans that stayed open only for further events of an earlier instant.
    fn settle_instant(&mut self, now: Time) {
        let trace = &mut self.trace;
        self.command.settle(now);
        self.calls.settle(trace, now);
        self.elections.settle(trace, now);
        self.transfer.settle(trace, now);
        self.resignation.settle(trace, now);
        trace.late.settle(&mut trace.tree, now);
        trace.settle(now);
    }

    /// Ends stale spans, and makes the trackers forget them.
    fn sweep(&mut self, now: Time) {
        let trace = &mut self.trace;
        trace.sweep(now);
        self.requests.sweep(trace);
        self.calls.sweep(trace);
        self.writes.sweep(trace);
        self.elections.sweep(trace);
        self.transfer.sweep(trace);
        self.resignation.sweep(trace);
        self.replication.sweep(trace);
        self.heartbeats.sweep(trace);
    }

    fn stop(&mut self, event: &Event) -> TraceContext {
        self.calls.drop_all(&mut self.trace, event.at);
        let log_context = self.trace.add_event(event);
        self.trace.tree.end_all(event.at);
        // The node's last requests are still to be sent, and need their contexts.
        let requests = std::mem::take(&mut self.requests);
        self.reset();
        self.requests = requests;
        log_context
    }

    /// Ends all spans at their last activity, for a node that vanished at an unknown time.
    pub(super) fn abandon(&mut self) {
        self.settle_instant(Time::NEVER);
        self.trace.tree.abandon_all();
    }

    /// Abandons all spans, and starts afresh for the node's next incarnation.
    fn reset(&mut self) {
        self.abandon();
        *self = Group::of(self.trace.renewed());
    }
}

/// Returns the span of the operation that waits for a write with this cause.
fn waiting_operation(calls: &Calls, trace: &Trace, cause: PersistCause) -> Option<Key> {
    let open = &trace.open;
    match cause {
        PersistCause::Vote { call } | PersistCause::Record { call } => calls.waiting_span(call),
        PersistCause::OwnVote | PersistCause::Adoption => open.round.or(open.election),
        PersistCause::OwnRecord => open.establish.or(open.record),
        _ => None,
    }
}
