//! Builds a group's reports for the journal and other observers: conditions that begin or end, and
//! *signs of life*, which are periodic reports of the member's state, its peers and its work.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::member::driver::peers::ROUND_TRIPS_MAX;
use crate::member::work::running::RunningWork;
use crate::observe::codes::ApplicationCode;
use crate::observe::conditions::{
    Condition, ConditionKind, ConditionNews, ConditionStage, PeerCause, PeerState,
};
use crate::observe::gauges::DriverGauges;
use crate::observe::journal;
use crate::observe::reports::{self, ALIVE_INTERVAL, Alive, MemberReport, Progress, Report};
use crate::raft::config::Config;
use crate::raft::event::{Event, EventKind, Role};
use crate::raft::message::{Request, Willingness};
use crate::raft::node::Node;
use crate::raft::types::{Time, TraceContext, whole_millis};

/// The delay between a change and the sign of life that shows the resulting state.
const SETTLE_DELAY: Duration = Duration::from_secs(1);
/// The journal budget for the signs of life of a whole process.
const BYTES_PER_HOUR: u64 = 300_000;
/// The longest interval between signs of life, even if they then exceed the budget.
const INTERVAL_MAX: Duration = Duration::from_mins(5);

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

    /// Appends reports of conditions to `reports`, which holds those of lost and regained peers. They
    /// cover the `updates` that begin or end a condition and, if a sign of life is due, the
    /// `active` conditions that differ from their last report.
    pub(super) fn add_conditions(
        &mut self,
        now: Time,
        mut reports: Vec<Report>,
        updates: &[ConditionNews],
        active: &[Condition],
    ) -> Vec<Report> {
        if !reports.is_empty() {
            self.alive_at = self.alive_at.min(now + SETTLE_DELAY);
        }

        for update in updates.iter().filter(|update| update.stage != ConditionStage::Lasts) {
            reports.push(self.condition(
                now,
                &update.condition,
                update.stage == ConditionStage::Began,
            ));
        }

        if now >= self.alive_at {
            for condition in active {
                if !self.conditions.iter().any(|reported| is_same(reported, condition)) {
                    reports.push(self.condition(now, condition, true));
                }
            }
        }
        reports
    }

    /// Returns the report that a condition holds or has ended, and remembers it as reported.
    fn condition(&mut self, now: Time, condition: &Condition, holds: bool) -> Report {
        self.conditions.retain(|reported| reported.kind != condition.kind);
        if holds {
            self.conditions.push(condition.clone());
        }
        self.conditions.shrink_to_fit();
        condition_report(now, condition, holds).into()
    }

    /// Returns a sign of life, and schedules the next one within [`BYTES_PER_HOUR`].
    pub(crate) fn sign_of_life(
        &mut self,
        now: Time,
        node: &Node,
        peers: Vec<String>,
        barred: Vec<String>,
        work: &RunningWork,
        gauges: &DriverGauges,
    ) -> MemberReport {
        let is_working = node.role() == Role::Leader && node.working() == Some(node.term());
        let led = (node.role() == Role::Leader).then_some((node.term(), now));
        let requests = led.and_then(|_| work.requests_in(led)).map(|log| log.reported(now));
        let (requests, check_error) = requests.unzip();
        let check_error = check_error.flatten();

        // Work of an earlier term may still be ending.
        let progress = if is_working { work.progress(now) } else { Progress::default() };
        let continuous_jobs = if is_working { work.continuous_count() } else { 0 };

        let is_outage = node.leader().is_none() || check_error.is_some();
        let mut interval = self.interval();
        let mut sign = Alive {
            is_exclusive: Some(node.lease().is_some_and(|lease| lease.is_exclusive(now))),
            is_working: Some(is_working),
            idle: match node.willingness() {
                standby @ (Willingness::Drained | Willingness::Witness) => {
                    Some(standby.code().into())
                }
                _ => self.has_finished.then(|| "finished".into()),
            },
            interval: Some(interval),
            election_timeout: whole_millis(node.timing().election_timeout_min),
            stall: whole_millis(std::mem::take(&mut self.stall)),
            peers,
            conditions: self.conditions.iter().map(|it| it.kind.code().into()).collect(),
            minor_conditions: self.conditions.iter().filter_map(code_if_minor).collect(),
            cannot_vote: barred,
            declares_no_job: declares_no_job(work),
            journal_error: gauges.journal_error(),
            has_custom_transport: gauges.has_custom_transport().then_some(true),
            settings: Vec::new(),
            continuous_jobs: (continuous_jobs > 0).then_some(continuous_jobs as u64),
            requests: requests.map(|state| state.code().into()),
            check_error,
            progress,
        };

        // Lengthen the interval to fit the budget, except in an outage: that is worth the bytes.
        loop {
            let usual = report(now, node, sign.clone().into());
            let bytes = journal::line_len(&usual) as u64 * u64::from(self.groups);
            let needed = Duration::from_secs((bytes * 3600).div_ceil(BYTES_PER_HOUR));
            if needed.min(INTERVAL_MAX) <= interval || is_outage {
                self.alive_at = now + interval;
                self.next_sample_at = now;
                sign.settings = std::mem::take(&mut self.settings);
                return report(now, node, sign.into());
            }

            // The line includes the interval, and may grow by a digit, so measure it again.
            interval = needed.min(INTERVAL_MAX);
            sign.interval = Some(interval);
        }
    }

    /// The interval between signs of life. It grows with the groups, which share one journal.
    fn interval(&self) -> Duration {
        (ALIVE_INTERVAL * self.groups).min(INTERVAL_MAX)
    }
}

pub(crate) fn report(at: Time, node: &Node, content: Report) -> MemberReport {
    MemberReport {
        at,
        who: node.identity().clone(),
        term: node.term(),
        role: node.role(),
        leader: node.leader().cloned(),
        voted_for: node.hard_state().voted_for.clone(),
        trigger: TraceContext::NONE,
        content,
    }
}

fn declares_no_job(work: &RunningWork) -> bool {
    let has_table = work.jobs().stored.is_some();
    has_table
        && work.own_jobs().is_empty()
        && work.summary().application == Some(ApplicationCode::Ready)
}

fn condition_report(now: Time, condition: &Condition, holds: bool) -> reports::Condition {
    // The count of campaigns is not reported again as it grows, so it would be wrong when read.
    let text = match condition.kind {
        ConditionKind::NoLeader | ConditionKind::NoQuorum => {
            Condition { detail: String::new(), ..condition.clone() }.to_string()
        }
        _ => condition.to_string(),
    };

    reports::Condition {
        kind: condition.kind.code().into(),
        holds,
        peers: condition.peers.iter().map(cause_word).collect(),
        text,
        severity: Some(condition.severity.code().into()),
        blocks_rollout: condition.blocks_rollout,
        lasted: Some(whole_millis(now.since(condition.since))),
        cause: condition.cause.map(|cause| cause.code().into()),
        jobs: condition.jobs.clone(),
        blocked_jobs: condition.blocked_jobs.clone(),
        in_progress: condition.in_progress.clone(),
        until: condition.until.map(|until| until.to_string()),
        links: condition.links.iter().map(|(from, to)| format!("{from}={to}")).collect(),
        clocks_ahead_ms: condition.peers.iter().filter_map(clock_word).collect(),
    }
}

/// Formats a peer of a condition: `b=connection_refused`.
fn cause_word(peer: &PeerState) -> String {
    format!("{}={}", peer.node, peer.cause.code())
}

/// Formats the milliseconds by which a peer's clock is ahead: `b=-90`.
fn clock_word(peer: &PeerState) -> Option<String> {
    let PeerCause::Clock(offset) = peer.cause else { return None };
    let sign = if offset.as_secs_f64() < 0.0 { "-" } else { "" };
    Some(format!("{}={sign}{}", peer.node, offset.size().as_millis()))
}

/// Returns the condition's code if this member rates it lower than its kind's default.
fn code_if_minor(condition: &Condition) -> Option<String> {
    let Condition { kind, severity, blocks_rollout, .. } = *condition;
    ((severity, blocks_rollout) != (kind.severity(), kind.blocks_rollout()))
        .then(|| kind.code().into())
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
        && (one.cause, &one.in_progress, one.until)
            == (other.cause, &other.in_progress, other.until)
        && causes(one) == causes(other)
        && (is_measured || one.detail == other.detail)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observe::conditions::Severity;
    use crate::observe::observer::ClockOffset;
    use crate::raft::types::NodeId;

    #[test]
    fn the_report_of_a_condition_has_its_peers_and_their_clocks_as_words() {
        let ms = Duration::from_millis;
        let cause = PeerCause::Clock(ClockOffset::between(ms(900), ms(100)));
        let node = NodeId::new("b").expect("a name");
        let condition = Condition {
            kind: ConditionKind::ClocksDiffer,
            links: Vec::new(),
            since: Time::ZERO,
            peers: vec![PeerState { node, address: None, cause }],
            detail: String::new(),
            severity: Severity::Page,
            blocks_rollout: true,
            jobs: Vec::new(),
            blocked_jobs: Vec::new(),
            in_progress: Vec::new(),
            cause: None,
            until: None,
        };

        let report = condition_report(Time(7_654_321), &condition, true);
        assert_eq!(report.peers, ["b=clock_offset"]);
        assert_eq!(report.clocks_ahead_ms, ["b=-800"]);
        assert_eq!(report.lasted, Some(ms(7)));
        assert!(report.text.ends_with(": b: its clock is 800ms behind"), "{}", report.text);
    }
}
