//! Decides when this node reports a sign of life, a peer or a condition.

use std::time::Duration;

use super::contacts::Contacts;
use super::reach::{ROUND_TRIPS_MAX, Reach};
use crate::event::{Event, EventKind, Role};
use crate::message::{Request, Willingness};
use crate::node::{Node, Output};
use crate::observer::report::ALIVE_INTERVAL;
use crate::observer::{
    Condition, ConditionKind, ConditionNews, ConditionStage, MemberReport, ReportKind, SignOfLife,
    journal,
};
use crate::types::{Time, whole_millis};

/// How soon after a change a sign of life shows the resulting state.
const SETTLING: Duration = Duration::from_secs(1);
/// What the signs of life of a process may add to its journal.
const BYTES_PER_HOUR: u64 = 300_000;
const INTERVAL_MAX: Duration = Duration::from_secs(300);

#[derive(Debug)]
pub(super) struct Reports {
    pub(super) reach: Reach,
    /// How many groups this process runs.
    pub(super) groups: u32,
    /// This member leads, and its work has finished.
    pub(super) has_finished: bool,
    alive_at: Time,
    /// When round trips are measured next.
    timed_at: Time,
    stall: Duration,
    /// The conditions that hold, as they were reported last.
    conditions: Vec<Condition>,
}

impl Reports {
    pub(super) fn new() -> Reports {
        Reports {
            reach: Reach::default(),
            groups: 1,
            has_finished: false,
            alive_at: Time::ZERO,
            timed_at: Time::ZERO,
            stall: Duration::ZERO,
            conditions: Vec::new(),
        }
    }

    /// When the next sign of life is due.
    pub(super) fn next_at(&self) -> Time {
        self.alive_at
    }

    pub(super) fn record_output(&mut self, now: Time, node: &Node, out: &Output) {
        if !out.events.is_empty() {
            self.reach.record_step(now, node);
        }
        if out.events.iter().any(changes_state) {
            self.alive_at = self.alive_at.min(now + SETTLING);
        }
        let is_timed = now >= self.timed_at && out.requests.iter().any(Request::is_heartbeat);
        if is_timed {
            // An answer later than the promise is not delivered, so none is still under way then.
            self.timed_at = now + (self.interval() / ROUND_TRIPS_MAX).max(node.timing().promise);
        }
        self.reach.record_requests(now, &out.requests, is_timed);
    }

    /// Records how late the group's deadline is served.
    pub(super) fn record_lag(&mut self, now: Time, node: &Node, lag: Duration) {
        self.stall = self.stall.max(lag);
        if lag > node.timing().heartbeat {
            self.reach.record_stall(now);
        }
    }

    /// Whether [`Reports::take`] may have anything. A heartbeat costs this question alone.
    pub(super) fn is_due(&self, now: Time) -> bool {
        now >= self.alive_at || self.reach.is_stale()
    }

    /// What there is to report now. `holding`: the conditions that hold.
    pub(super) fn take(
        &mut self,
        now: Time,
        node: &Node,
        contacts: &Contacts,
        (news, holding): (&[ConditionNews], &[Condition]),
    ) -> Vec<MemberReport> {
        let mut kinds = self.reach.review(now, node, contacts);
        if !kinds.is_empty() {
            self.alive_at = self.alive_at.min(now + SETTLING);
        }
        for news in news.iter().filter(|news| news.stage != ConditionStage::Lasts) {
            kinds.push(self.condition(&news.condition, news.stage == ConditionStage::Began));
        }
        let is_alive_due = now >= self.alive_at;
        for condition in holding.iter().filter(|_| is_alive_due) {
            if !self.conditions.iter().any(|reported| is_same(reported, condition)) {
                kinds.push(self.condition(condition, true));
            }
        }
        let mut reports: Vec<_> = kinds.into_iter().map(|kind| report(now, node, kind)).collect();
        if is_alive_due {
            reports.push(self.sign_of_life(now, node));
        }
        reports
    }

    fn condition(&mut self, condition: &Condition, holds: bool) -> ReportKind {
        self.conditions.retain(|reported| reported.kind != condition.kind);
        self.conditions.extend(holds.then(|| condition.clone()));
        self.conditions.shrink_to_fit();
        ReportKind::Condition { condition: condition.clone(), holds }
    }

    fn sign_of_life(&mut self, now: Time, node: &Node) -> MemberReport {
        let leads = node.role() == Role::Leader;
        let mut sign = SignOfLife {
            interval: self.interval(),
            is_exclusive: node.lease().is_some_and(|lease| lease.is_exclusive(now)),
            is_working: leads && node.working() == Some(node.term()),
            idle: match node.willingness() {
                standby @ (Willingness::Drained | Willingness::Witness) => Some(standby.code()),
                _ => self.has_finished.then_some("finished"),
            },
            peers: self.reach.take_contacts(now, node),
            election_timeout: whole_millis(node.timing().election_timeout_min),
            stall: whole_millis(std::mem::take(&mut self.stall)),
            conditions: self.conditions.iter().map(|condition| condition.kind).collect(),
        };
        // Without a leader nothing is idle, and the length of the outage is worth the bytes.
        loop {
            let report = report(now, node, ReportKind::Alive(sign.clone()));
            let bytes = journal::line_len(&report) as u64 * u64::from(self.groups);
            let needed = Duration::from_secs((bytes * 3600).div_ceil(BYTES_PER_HOUR));
            if needed.min(INTERVAL_MAX) <= sign.interval || node.leader().is_none() {
                (self.alive_at, self.timed_at) = (now + sign.interval, now);
                return report;
            }
            // Another interval may make the line longer.
            sign.interval = needed.min(INTERVAL_MAX);
        }
    }

    fn interval(&self) -> Duration {
        (ALIVE_INTERVAL * self.groups).min(INTERVAL_MAX)
    }
}

pub(crate) fn report(at: Time, node: &Node, kind: ReportKind) -> MemberReport {
    MemberReport {
        at,
        who: node.identity().clone(),
        term: node.term(),
        role: node.role(),
        leader: node.leader().cloned(),
        voted_for: node.hard_state().voted_for.clone(),
        kind,
    }
}

fn changes_state(event: &Event) -> bool {
    matches!(
        event.kind,
        EventKind::Established { .. }
            | EventKind::LeaderChanged { .. }
            | EventKind::LeaderLost { .. }
            | EventKind::WorkStarted
            | EventKind::Paused { .. }
    )
}

/// Whether a condition is the same in substance. The details of some are counts and measurements.
fn is_same(one: &Condition, other: &Condition) -> bool {
    use ConditionKind::{NoLeader, NoQuorum, StorageSlow, TooFar};
    let causes = |condition: &Condition| -> Vec<_> {
        condition.peers.iter().map(|peer| (peer.node.clone(), peer.cause.code())).collect()
    };
    let is_measured = matches!(one.kind, NoLeader | NoQuorum | StorageSlow | TooFar);
    one.kind == other.kind
        && causes(one) == causes(other)
        && (is_measured || one.detail == other.detail)
}
