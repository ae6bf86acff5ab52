//! Builds a group's reports for the journal and other observers: conditions that begin or end, and
//! *signs of life*, which are periodic reports of the member's state, its peers and its work.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::member::driver::peers::ROUND_TRIPS_MAX;
use crate::observe::conditions::{Condition, ConditionKind, ConditionNews, ConditionStage};
use crate::observe::gauges::RunningWork;
use crate::observe::journal::{self};
use crate::observe::reports::ALIVE_INTERVAL;
use crate::observe::reports::member::SignOfLife;
use crate::observe::reports::progress::Progress;
use crate::observe::reports::{MemberReport, PeerContact, ReportKind};
use crate::raft::config::Config;
use crate::raft::event::{Event, EventKind, Role};
use crate::raft::message::{Request, Willingness};
use crate::raft::node::Node;
use crate::raft::types::{Time, whole_millis};

/// The delay between a change and the sign of life that shows the resulting state.
const SETTLE_DELAY: Duration = Duration::from_secs(1);
/// The journal budget for the signs of life of a whole process.
const BYTES_PER_HOUR: u64 = 300_000;
/// The longest interval between signs of life, even if they then exceed the budget.
const INTERVAL_MAX: Duration = Duration::from_secs(300);

#[derive(Debug, Default)]
pub(crate) struct Reports {
    /// The number of groups in this process, which share the journal's budget.
    groups: u32,
    /// This member leads, and its work has finished.
    pub(super) has_finished: bool,
    /// When the next sign of life is due.
    alive_at: Time,
    /// When round trips are measured next.
    next_sample_at: Time,
    /// The longest delay in serving a deadline since the last sign of life.
    stall: Duration,
    /// The conditions that hold, as they were reported last.
    conditions: Vec<Condition>,
    /// The settings, until the first sign of life has taken them.
    settings: Vec<String>,
}

impl Reports {
    pub(super) fn new(groups: u32) -> Reports {
        Reports { groups, ..Reports::default() }
    }

    /// Notes the settings whose change `hustings why` shows.
    pub(crate) fn record_settings(&mut self, config: &Config, drain_limit: Duration) {
        let peers = BTreeSet::from_iter(config.members.iter().map(ToString::to_string));
        self.settings = vec![
            format!("release={}", env!("CARGO_PKG_VERSION")),
            format!("heartbeat={:?}", config.timing.heartbeat),
            format!("peers={}", Vec::from_iter(peers).join(",")),
            format!("tolerate_pauses={:?}", config.timing.tolerance.unwrap_or_default()),
            format!("priority={}", config.priority),
            format!("drain_limit={drain_limit:?}"),
        ];
    }

    pub(crate) fn alive_at(&self) -> Time {
        self.alive_at
    }

    /// Brings the next sign of life forward if an event changes what it would show.
    pub(super) fn record_events(&mut self, now: Time, events: &[Event]) {
        if events.iter().any(changes_state) {
            self.alive_at = self.alive_at.min(now + SETTLE_DELAY);
        }
    }

    /// Returns whether the round trips of the heartbeats among `requests` are to be measured.
    pub(crate) fn starts_timing(&mut self, now: Time, node: &Node, requests: &[Request]) -> bool {
        let is_timed = now >= self.next_sample_at && requests.iter().any(Request::is_heartbeat);
        if is_timed {
            // Take up to `ROUND_TRIPS_MAX` samples per sign of life. Only one heartbeat per peer is
            // timed at once, so wait at least a lease grant, after which no reply is delivered.
            self.next_sample_at =
                now + (self.interval() / ROUND_TRIPS_MAX).max(node.timing().promise);
        }
        is_timed
    }

    pub(crate) fn record_lag(&mut self, lag: Duration) {
        self.stall = self.stall.max(lag);
    }

    /// Appends reports of conditions to `kinds`, which holds those of lost and regained peers. They
    /// cover the `updates` that begin or end a condition and, if a sign of life is due, the
    /// `active` conditions that differ from their last report.
    pub(super) fn add_conditions(
        &mut self,
        now: Time,
        mut kinds: Vec<ReportKind>,
        updates: &[ConditionNews],
        active: &[Condition],
    ) -> Vec<ReportKind> {
        if !kinds.is_empty() {
            self.alive_at = self.alive_at.min(now + SETTLE_DELAY);
        }

        for update in updates.iter().filter(|update| update.stage != ConditionStage::Lasts) {
            kinds.push(self.condition(&update.condition, update.stage == ConditionStage::Began));
        }

        if now >= self.alive_at {
            for condition in active {
                if !self.conditions.iter().any(|reported| is_same(reported, condition)) {
                    kinds.push(self.condition(condition, true));
                }
            }
        }
        kinds
    }

    /// Returns the report that a condition holds or has ended, and remembers it as reported.
    fn condition(&mut self, condition: &Condition, holds: bool) -> ReportKind {
        self.conditions.retain(|reported| reported.kind != condition.kind);
        if holds {
            self.conditions.push(condition.clone());
        }
        self.conditions.shrink_to_fit();
        ReportKind::Condition { condition: condition.clone(), holds }
    }

    /// Returns a sign of life, and schedules the next one within [`BYTES_PER_HOUR`].
    pub(crate) fn sign_of_life(
        &mut self,
        now: Time,
        node: &Node,
        peers: Vec<PeerContact>,
        work: &RunningWork,
        has_custom_transport: bool,
    ) -> MemberReport {
        let is_working = node.role() == Role::Leader && node.working() == Some(node.term());
        let led = (node.role() == Role::Leader).then_some((node.term(), now));
        let requests = led.and_then(|_| work.requests_in(led)).map(|log| log.reported(now));
        let has_check_error = matches!(requests, Some((_, Some(_))));

        let mut sign = SignOfLife {
            interval: self.interval(),
            is_exclusive: node.lease().is_some_and(|lease| lease.is_exclusive(now)),
            is_working,
            // Work of an earlier term may still be ending.
            progress: if is_working { work.progress(now) } else { Progress::default() },
            continuous_jobs: if is_working { work.continuous_count() } else { 0 },
            requests: requests.map(|(state, error)| (state.code(), error)),
            idle: match node.willingness() {
                standby @ (Willingness::Drained | Willingness::Witness) => Some(standby.code()),
                _ => self.has_finished.then_some("finished"),
            },
            peers,
            has_custom_transport,
            settings: Vec::new(),
            election_timeout: whole_millis(node.timing().election_timeout_min),
            stall: whole_millis(std::mem::take(&mut self.stall)),
            conditions: self.conditions.iter().map(|condition| condition.kind).collect(),
            minor_conditions: self.conditions.iter().filter_map(kind_if_minor).collect(),
        };

        // Lengthen the interval to fit the budget, except in an outage: that is worth the bytes.
        let is_outage = node.leader().is_none() || has_check_error;
        loop {
            let usual = report(now, node, ReportKind::Alive(sign.clone()));
            let bytes = journal::line_len(&usual) as u64 * u64::from(self.groups);
            let needed = Duration::from_secs((bytes * 3600).div_ceil(BYTES_PER_HOUR));
            if needed.min(INTERVAL_MAX) <= sign.interval || is_outage {
                self.alive_at = now + sign.interval;
                self.next_sample_at = now;
                sign.settings = std::mem::take(&mut self.settings);
                return report(now, node, ReportKind::Alive(sign));
            }

            // The line includes the interval, and may grow by a digit, so measure it again.
            sign.interval = needed.min(INTERVAL_MAX);
        }
    }

    /// The interval between signs of life. It grows with the groups, which share one journal.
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

/// Returns the condition's kind if this member rates it lower than that kind's default.
fn kind_if_minor(condition: &Condition) -> Option<ConditionKind> {
    let Condition { kind, severity, blocks_rollout, .. } = *condition;
    ((severity, blocks_rollout) != (kind.severity(), kind.blocks_rollout())).then_some(kind)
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

/// Whether two conditions are equal, ignoring details that are counts or measurements.
fn is_same(one: &Condition, other: &Condition) -> bool {
    use ConditionKind::{NoLeader, NoQuorum, StorageSlow, TooFar, WorkSilent};
    let causes = |condition: &Condition| -> Vec<_> {
        condition.peers.iter().map(|peer| (peer.node.clone(), peer.cause.code())).collect()
    };
    let is_measured = matches!(one.kind, NoLeader | NoQuorum | StorageSlow | TooFar | WorkSilent);
    one.kind == other.kind
        && (one.severity, one.blocks_rollout) == (other.severity, other.blocks_rollout)
        && (&one.jobs, &one.blocked_jobs) == (&other.jobs, &other.blocked_jobs)
        && causes(one) == causes(other)
        && (is_measured || one.detail == other.detail)
}
