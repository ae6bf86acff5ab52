//! Tracks unexpected messages: from another cluster, for another node, or with a different timing.

use std::time::Duration;

use crate::observe::conditions::{ConditionKind, PeerCause, TimingSeen, same_bootstrap};
use crate::raft::config::Timing;
use crate::raft::message::{Identity, Request};
use crate::raft::node::Node;
use crate::raft::types::{NodeId, Time};

/// An anomaly is reported as a condition for this long after it was last seen.
pub(super) const ANOMALY_TTL: Duration = Duration::from_secs(10);
/// The limit on the anomalies that are kept, one per kind and sender.
pub(super) const SENDERS_MAX: usize = 16;
/// The most timing fingerprints that `identify_timing` looks up and caches.
pub(super) const TIMINGS_MAX: usize = 4;
/// The largest plausible rise of the term in one message.
const TERM_JUMP_MAX: u64 = 1 << 32;

#[derive(Debug, Default)]
pub(super) struct Anomalies {
    seen: Vec<Anomaly>,
    timings: Vec<TimingSeen>,
}

/// One kind of unexpected message from the sender `node`, last seen at `newest`.
#[derive(Debug)]
pub(super) struct Anomaly {
    pub(super) kind: ConditionKind,
    pub(super) node: NodeId,
    pub(super) cause: PeerCause,
    newest: Time,
}

impl Anomalies {
    /// Records an anomaly. Returns whether it is the first of its kind, and so needs a report now.
    /// Further senders appear when that report is repeated, so a flood of names causes no flood of
    /// log lines.
    pub(super) fn record(
        &mut self,
        now: Time,
        kind: ConditionKind,
        node: &NodeId,
        cause: PeerCause,
    ) -> bool {
        let known =
            self.seen.iter_mut().find(|anomaly| anomaly.kind == kind && anomaly.node == *node);
        if let Some(known) = known {
            known.newest = now;
            known.cause = cause;
            return false;
        }

        let is_first = !self.has(kind);
        if self.seen.len() >= SENDERS_MAX {
            self.seen.remove(0);
        }
        self.seen.push(Anomaly { kind, node: node.clone(), cause, newest: now });
        is_first
    }

    /// Records the request's anomaly, if any. Returns whether that is the first of its kind.
    pub(super) fn check_request(&mut self, now: Time, node: &Node, request: &Request) -> bool {
        match self.classify(node, request) {
            Some((kind, cause)) => self.record(now, kind, &request.from.node, cause),
            None => false,
        }
    }

    /// Returns the first mismatch between the request and the local `node`: the condition to raise,
    /// and the detail to show for the sender.
    fn classify(&mut self, node: &Node, request: &Request) -> Option<(ConditionKind, PeerCause)> {
        let me: &Identity = node.identity();
        let from: &Identity = &request.from;
        if from.cluster != me.cluster {
            let cluster = from.cluster.clone();
            let node = from.node.clone();
            return Some((ConditionKind::OtherCluster, PeerCause::OtherCluster { cluster, node }));
        }
        if from.group != me.group {
            return None;
        }

        if request.to != me.node {
            return Some((ConditionKind::WrongAddress, PeerCause::Means(request.to.clone())));
        }
        // The cluster names match, but the two clusters were created separately.
        if !same_bootstrap(me, from) {
            return Some((ConditionKind::OtherBootstrap, PeerCause::OtherBootstrap));
        }
        if from.timing != me.timing {
            let seen = self.identify_timing(from.timing, &node.config().timing);
            return Some((ConditionKind::OtherTiming, PeerCause::OtherTiming(seen)));
        }

        let has_record = node.hard_state().record.is_some();
        if has_record && request.term.0 > node.term().0.saturating_add(TERM_JUMP_MAX) {
            return Some((ConditionKind::AbsurdTerm, PeerCause::AbsurdTerm));
        }
        None
    }

    /// Tries to recover a peer's heartbeat interval for the report. Messages carry only a hash of
    /// the timing settings, the *fingerprint* `theirs`, so `TimingSeen::of` searches for an
    /// interval with that hash. The searches are cached and limited, so that no sender can keep
    /// this node busy.
    pub(super) fn identify_timing(&mut self, theirs: u32, own: &Timing) -> TimingSeen {
        if let Some(known) = self.timings.iter().find(|seen| seen.theirs == theirs) {
            return *known;
        }
        if self.timings.len() >= TIMINGS_MAX {
            return TimingSeen { theirs, heartbeat: None, own_heartbeat: own.heartbeat };
        }

        let seen = TimingSeen::of(theirs, own);
        self.timings.push(seen);
        seen
    }

    pub(super) fn has(&self, kind: ConditionKind) -> bool {
        self.seen.iter().any(|anomaly| anomaly.kind == kind)
    }

    pub(super) fn of_kind(&self, kind: ConditionKind) -> impl Iterator<Item = &Anomaly> {
        self.seen.iter().filter(move |anomaly| anomaly.kind == kind)
    }

    /// Returns the largest offset of a peer's wall clock, or zero if none is reported.
    pub(super) fn clock_offset_max(&self) -> Duration {
        let offsets = self.seen.iter().filter_map(|anomaly| match anomaly.cause {
            PeerCause::Clock(offset) => Some(offset.size()),
            _ => None,
        });
        offsets.max().unwrap_or_default()
    }

    /// Forgets the `UnknownNode` and `OtherBootstrap` anomalies of nodes that are now members.
    pub(super) fn admit(&mut self, is_member: impl Fn(&NodeId) -> bool) {
        self.seen.retain(|anomaly| match anomaly.kind {
            ConditionKind::UnknownNode | ConditionKind::OtherBootstrap => !is_member(&anomaly.node),
            _ => true,
        });
    }

    pub(super) fn expire(&mut self, now: Time) {
        self.seen.retain(|anomaly| now.since(anomaly.newest) < ANOMALY_TTL);
    }

    pub(super) fn expires_at(&self) -> Time {
        let ends = self.seen.iter().map(|anomaly| anomaly.newest + ANOMALY_TTL);
        ends.min().unwrap_or(Time::NEVER)
    }

    #[cfg(test)]
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.seen.len(), self.timings.len())
    }
}
