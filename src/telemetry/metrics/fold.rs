//! Records events and sampled heartbeats in the counters and histograms.

use std::sync::Arc;

use opentelemetry::KeyValue;

use super::instruments::Instruments;
use super::observed::group_attributes;
use super::stopwatch::Stopwatch;
use crate::observe::observer::{HandoverReason, HeartbeatSample, SampleKind};
use crate::raft::event::{
    Alarm, Ballot, Counted, Event, EventKind, LeadershipEnd, Outcome, Trigger,
};
use crate::raft::message::{Identity, Reason, Verdict};
use crate::raft::types::{NodeId, Term, Time};
use crate::telemetry::downtime::Downtime;
use crate::telemetry::keys;

/// The state that one group's measurements need between events.
#[derive(Debug, Default)]
pub(super) struct Fold {
    attributes: Vec<KeyValue>,
    /// Whether the instruments belong to no provider, so that attributes need not be built.
    is_discarded: bool,
    /// When the node started, while no leader has been known since.
    started: Option<Time>,
    /// The total time without a known leader. `observed.rs` reads it at each export.
    leaderless: Arc<Stopwatch>,
    /// When this node last found evidence of its leader's crash.
    evidence_at: Option<Time>,
    /// On a leader: the start of the downtime, until work starts.
    workless_since: Option<Time>,
    /// Finds the start of the downtime, also on a node that never heard the old leader.
    downtime: Downtime,
    /// The newest leader that was counted.
    leader: Option<(NodeId, Term)>,
}

impl Fold {
    pub(super) fn leaderless(&self) -> &Arc<Stopwatch> {
        &self.leaderless
    }

    pub(super) fn set_identity(&mut self, who: &Identity) {
        self.attributes = group_attributes(who);
    }

    /// Adds 0 to the series whose first value an alert needs, however many groups there are: a
    /// member that has known no leader, and the handovers that do not count as flapping.
    pub(super) fn init_counters(&mut self, to: &Instruments) {
        self.is_discarded = to.are_noop;
        to.leader_changes.add(0, &self.attributes);
        for trigger in [Trigger::Transfer, Trigger::LeaderResigned] {
            to.elections.add(0, &self.election_attributes(Outcome::Won, trigger));
        }
    }

    /// Adds 0 to each counter with a closed attribute set. Otherwise a backend that compares
    /// samples misses the first increase.
    pub(super) fn init_closed_sets(&self, to: &Instruments) {
        for outcome in Outcome::ALL {
            for trigger in Trigger::ALL {
                to.elections.add(0, &self.election_attributes(*outcome, *trigger));
            }
        }
        for cause in LeadershipEnd::ALL {
            to.leadership_ends.add(0, &self.leadership_end_attributes(*cause));
        }
        for reason in HandoverReason::ALL {
            to.handovers.add(0, &self.with([keys::code("raft.handover.reason", reason.code())]));
        }
        for alarm in Alarm::ALL {
            to.alarms.add(0, &self.alarm_attributes(*alarm));
        }
    }

    /// Adds 0 to each answer that this node can give as a voter. A scraped series has no start
    /// time, so its rate would miss the first answer of each kind.
    pub(super) fn init_votes(&self, to: &Instruments) {
        for verdict in Reason::ALL.iter().copied().map(Verdict::Refused).chain([Verdict::Granted]) {
            for ballot in [Ballot::PreVote, Ballot::Vote] {
                let answer = self.vote_attributes(
                    "voter",
                    ballot,
                    verdict.is_granted(),
                    verdict.code(),
                    Counted::Yes,
                );
                to.votes.add(0, &answer);
            }
        }
    }

    pub(super) fn handover(&self, reason: &str, to: &Instruments) {
        to.handovers.add(1, &self.with([KeyValue::new("raft.handover.reason", reason.to_owned())]));
    }

    /// Records the time without a leader, without an exclusive lease and without work.
    fn record_gaps(&mut self, event: &Event, to: &Instruments) {
        match &event.kind {
            EventKind::Started { record, .. } => {
                self.leaderless.start(event.at);
                self.downtime.start_node(event.at, *record);
            }
            EventKind::EvidenceFound { .. } => self.evidence_at = Some(event.at),
            EventKind::LeaderLost { last_contact, .. } => {
                // Exclude the deliberate wait after evidence of a crash: it delays no work.
                let evidence_at = self.evidence_at.take().filter(|at| at >= last_contact);
                let tolerated = evidence_at.map(|at| event.at.since(at)).unwrap_or_default();
                self.leaderless.start(*last_contact + tolerated);
            }
            EventKind::LeaderChanged { .. } | EventKind::Stopped { .. } => {
                self.leaderless.stop(event.at);
            }
            EventKind::Established { leaderless, .. } => {
                self.leaderless.stop(event.at);
                self.workless_since = self.downtime.take_start(event.at, *leaderless);
            }
            EventKind::BecameExclusive { after } => {
                to.exclusive.record(after.as_secs_f64(), &self.attributes);
            }
            EventKind::WorkStarted => {
                if let Some(since) = self.workless_since.take() {
                    to.workless.record(event.at.since(since).as_secs_f64(), &self.attributes);
                }
            }
            EventKind::LeadershipEnded { .. } => self.workless_since = None,
            _ => {}
        }
    }

    pub(super) fn record(&mut self, event: &Event, to: &Instruments) {
        self.record_gaps(event, to);

        match &event.kind {
            EventKind::Started { .. } => self.started = Some(event.at),
            EventKind::ElectionEnded { outcome, trigger, took, rounds, .. } => {
                let ended = self.with([keys::code("raft.election.outcome", outcome.code())]);
                to.election_duration.record(took.as_secs_f64(), &ended);
                to.election_rounds.record(*rounds, &ended);
                to.elections.add(1, &self.election_attributes(*outcome, *trigger));
            }
            EventKind::RoundEnded { ballot, unanswered, .. } if !unanswered.is_empty() => {
                let count = u64::try_from(unanswered.len()).unwrap_or(u64::MAX);
                to.votes.add(
                    count,
                    &self.vote_attributes("candidate", *ballot, false, "unanswered", Counted::Yes),
                );
            }
            EventKind::RequestAnswered { kind, verdict, .. } => {
                if let Some(ballot) = Ballot::of(*kind) {
                    let (granted, reason) = (verdict.is_granted(), verdict.code());
                    to.votes.add(
                        1,
                        &self.vote_attributes("voter", ballot, granted, reason, Counted::Yes),
                    );
                }
            }
            EventKind::ReplyReceived { kind, verdict, counted, .. } => {
                if let Some(ballot) = Ballot::of(*kind) {
                    let (granted, reason) = (verdict.is_granted(), verdict.code());
                    to.votes.add(
                        1,
                        &self.vote_attributes("candidate", ballot, granted, reason, *counted),
                    );
                }
            }
            EventKind::LeaderChanged { leaderless_since, .. } => {
                self.started = None;
                self.count_leader(event, to);
                to.leaderless
                    .record(event.at.since(*leaderless_since).as_secs_f64(), &self.attributes);
            }
            // This node's own leadership counts once it is established.
            EventKind::Established { time_to_leadership, leaderless, .. } => {
                self.count_leader(event, to);
                to.time_to_leadership.record(time_to_leadership.as_secs_f64(), &self.attributes);
                // `leaderless` is the time since the last contact with the previous leader. If
                // there was none, count from this node's start.
                let began = self.started.take();
                if let Some(gap) = leaderless.or(began.map(|began| event.at.since(began))) {
                    to.leaderless.record(gap.as_secs_f64(), &self.attributes);
                }
            }
            EventKind::LeadershipEnded { cause, since, .. } => {
                let attributes = self.leadership_end_attributes(*cause);
                to.leadership.record(event.at.since(*since).as_secs_f64(), &attributes);
                to.leadership_ends.add(1, &attributes);
            }
            EventKind::Alarmed { alarm, .. } => to.alarms.add(1, &self.alarm_attributes(*alarm)),
            EventKind::PersistEnded { took, .. } => {
                to.persist.record(took.as_secs_f64(), &self.attributes);
            }
            EventKind::PersistFailed { took, .. } => {
                let failed = self.with([keys::code(keys::ERROR_TYPE, "storage_error")]);
                to.persist.record(took.as_secs_f64(), &failed);
            }
            _ => {}
        }
    }

    pub(super) fn sample(&self, sample: &HeartbeatSample, to: &Instruments) {
        match &sample.kind {
            SampleKind::Answered { from, round_trip, .. } => {
                let attributes = self.with([keys::node("raft.peer.id", from)]);
                to.round_trip.record(round_trip.as_secs_f64(), &attributes);
            }
            SampleKind::Received { interval: Some(interval), .. } => {
                to.interval.record(interval.as_secs_f64(), &self.attributes);
            }
            _ => {}
        }
    }

    /// Counts a leader change, unless the same leader was regained in the same term.
    fn count_leader(&mut self, event: &Event, to: &Instruments) {
        let leader = event.leader.clone().map(|leader| (leader, event.term));
        if self.leader != leader {
            self.leader = leader;
            to.leader_changes.add(1, &self.attributes);
        }
    }

    fn election_attributes(&self, outcome: Outcome, trigger: Trigger) -> Vec<KeyValue> {
        self.with([
            keys::code("raft.election.outcome", outcome.code()),
            keys::code("raft.election.trigger", trigger.code()),
        ])
    }

    fn leadership_end_attributes(&self, cause: LeadershipEnd) -> Vec<KeyValue> {
        self.with([keys::code("raft.leadership.end", cause.code())])
    }

    fn alarm_attributes(&self, alarm: Alarm) -> Vec<KeyValue> {
        self.with([keys::code("raft.alarm", alarm.code())])
    }

    /// `role` is this node's side of the vote: `voter` or `candidate`. `counted` is `No` only for a
    /// reply that the candidate ignored, such as a late one.
    fn vote_attributes(
        &self,
        role: &'static str,
        ballot: Ballot,
        granted: bool,
        reason: &'static str,
        counted: Counted,
    ) -> Vec<KeyValue> {
        self.with([
            keys::code("raft.vote.role", role),
            keys::flag("raft.vote.pre", ballot == Ballot::PreVote),
            keys::flag(keys::GRANTED, granted),
            keys::code(keys::REASON, reason),
            keys::flag("raft.vote.late", counted == Counted::No),
        ])
    }

    /// Returns the group's attributes, followed by `more`.
    fn with(&self, more: impl IntoIterator<Item = KeyValue>) -> Vec<KeyValue> {
        if self.is_discarded {
            return Vec::new();
        }
        self.attributes.iter().cloned().chain(more).collect()
    }
}
