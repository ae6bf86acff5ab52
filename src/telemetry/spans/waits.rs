//! Describes the wait before each campaign, so that an election's span explains its own delay.

use std::time::Duration;

use opentelemetry::KeyValue;

use crate::raft::event::{Event, EventKind, LossOfLeader, Trigger};
use crate::raft::types::Time;
use crate::telemetry::keys;

#[derive(Debug, Default)]
pub(super) struct Waits {
    /// The time of the last *evidence* of the leader's crash: a failed reconnect to it.
    evidence_at: Option<Time>,
    /// Kept until a leader is known, because the campaign that wins may be a retry.
    crash: Option<Crash>,
}

#[derive(Debug, Clone, Copy)]
struct Crash {
    /// From the last heartbeat to the evidence.
    detection: Duration,
    /// From the evidence until this node gave up its leader.
    tolerated: Duration,
}

impl Waits {
    pub(super) fn follow(&mut self, event: &Event) {
        match event.kind {
            EventKind::EvidenceFound { .. } => self.evidence_at = Some(event.at),
            EventKind::LeaderLost { last_contact, cause, .. } => {
                let has_crashed = cause == LossOfLeader::ConnectionLost;
                let found = self.evidence_at.take().filter(|at| has_crashed && *at >= last_contact);
                self.crash = found.map(|at| Crash {
                    detection: at.since(last_contact),
                    tolerated: event.at.since(at),
                });
            }
            EventKind::LeaderChanged { .. } => self.crash = None,
            _ => {}
        }
    }

    /// Returns the attributes of the wait that an `ElectionStarted` ends. Unknown values are left out.
    pub(super) fn describe(&self, event: &Event) -> Vec<KeyValue> {
        let EventKind::ElectionStarted { trigger, waited, retry_after, ref timing, .. } =
            event.kind
        else {
            return Vec::new();
        };
        let timing = timing.as_deref();
        let tolerated = self.crash.map(|crash| crash.tolerated);

        let (cause, lasted) = match (trigger, waited, retry_after) {
            (Trigger::ElectionTimeout | Trigger::Startup, Some(fired), _) => {
                ("election_timeout", Some(fired.elapsed))
            }
            (_, _, Some(_)) => ("retry", timing.map(|timing| timing.waited)),
            (Trigger::Transfer | Trigger::Manual, ..) => ("none", Some(Duration::ZERO)),
            (Trigger::ConnectionLost, ..) if tolerated > Some(Duration::ZERO) => {
                ("tolerate_pauses", tolerated)
            }
            _ => ("succession", timing.map(|timing| timing.waited)),
        };

        // If a timeout has expired (`waited`), the event's own attributes already have its range.
        let range = timing.filter(|_| waited.is_none());
        let durations = [
            ("raft.timeout.min", range.map(|timing| timing.timeout_min)),
            ("raft.timeout.max", range.map(|timing| timing.timeout_max)),
            ("raft.heartbeat.interval", timing.map(|timing| timing.heartbeat)),
            ("raft.wait.duration", lasted),
            ("raft.detection.duration", self.crash.map(|crash| crash.detection)),
            ("raft.tolerate_pauses", timing.and_then(|timing| timing.tolerance)),
            ("raft.tolerate_pauses.waited", tolerated),
        ];
        let known = durations.into_iter().filter_map(|(key, it)| Some(keys::seconds(key, it?)));
        known.chain([keys::code("raft.wait.cause", cause)]).collect()
    }
}
