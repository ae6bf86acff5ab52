//! Tracks this node's own problems from its events, and derives the conditions that hold.
//!
//! The `record_*` methods collect facts, and `findings` turns them into one `Finding`
//! (`conditions.rs`) for each condition.

use std::time::Duration;

use super::anomalies::Anomalies;
use super::conditions::{Finding, REPORT_EVERY};
use super::disks;
use super::readiness::is_listed;
use crate::member::driver::disk_check::DiskCheck;
use crate::member::driver::monitor::stalls;
use crate::member::driver::peers::{Peers, judged_timeout};
use crate::member::driver::policy::bootstrap::Bootstrap;
use crate::member::driver::standby::NoWork;
use crate::member::work::running::{ApplicationFault, Circumstances, FailedRun};
use crate::observe::codes::ConditionCause;
use crate::observe::conditions::{ConditionKind, PeerCause, PeerState, Severity};
use crate::raft::config::{TOLERANCE_MAX, Timing};
use crate::raft::event::{Alarm, Event, EventKind, Outcome};
use crate::raft::node::Node;
use crate::raft::types::{NodeId, Term, Time};

/// For this long after a stall of this process, late replies are put down to a busy host.
const STALL_MEMORY: Duration = Duration::from_mins(1);

/// A leader is stable after this time at the earliest, since it may renew a few leases by luck.
const STABLE_LEADER_MIN: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Symptoms {
    /// When this process last resumed after a stall, within [`STALL_MEMORY`].
    stalled_at: Option<Time>,
    quorum_unreachable: bool,
    /// The leader that the voters named when a quorum of them answered the last campaign.
    unheard_leader: Option<NodeId>,
    disk_admission_impossible: bool,
    terms_exhausted: bool,
    /// The members say that this node is not a member.
    is_rejected: bool,
    storage_error: Option<String>,
    /// The durations of the last two writes to the storage, the older one first.
    writes: [Duration; 2],
    /// A call to the storage has not returned within this time, and still runs.
    hang: Option<Duration>,
    leaderless_since: Option<Time>,
    /// The term of the known leader, and since when this node has known it.
    leader_since: Option<(Term, Time)>,
    /// Since when this node has led without running work, and why.
    idle: Option<(Time, NoWork)>,
    work_stalled_since: Option<Time>,
    /// The circumstances of that stall.
    pub(super) stall: Option<Box<Circumstances>>,
    /// Campaigns of this node since a leader was known.
    campaigns: u64,
    /// While the work keeps failing: its last failure, and how long a leader must last to end that.
    pub(super) failing: Option<Box<(FailedRun, Duration)>>,
    /// Why the standby command or socket client of `hustings run` could not take over the work.
    pub(super) application: Option<ApplicationFault>,
    /// Work that runs on although it was cancelled, or as a ticket, a runtime that is only blocked.
    pub(super) stuck: Option<(Severity, String)>,
    /// The healthy voters that this leader's records do not reach.
    pub(super) unreplicated: Vec<NodeId>,
    pub(super) is_commit_stalled: bool,
}

impl Symptoms {
    pub(super) fn record_event(&mut self, node: &Node, event: &Event) {
        match &event.kind {
            EventKind::ElectionStarted { .. } => self.campaigns += 1,
            EventKind::ElectionEnded { outcome, .. } => {
                self.quorum_unreachable |= *outcome == Outcome::QuorumUnreachable;

                let hint = node.leader_hint().filter(|_| *outcome == Outcome::PreVoteRefused);
                self.unheard_leader = hint.map(|hint| hint.leader);
            }
            EventKind::Paused { .. } => self.stalled_at = Some(event.at),
            EventKind::PersistEnded { took, .. } => self.writes = [self.writes[1], *took],
            EventKind::PersistFailed { error, .. } => self.storage_error = Some(error.clone()),
            EventKind::StorageHealed { .. } => self.storage_error = None,
            EventKind::Alarmed { alarm: Alarm::DiskAdmissionImpossible, .. } => {
                self.disk_admission_impossible = true;
            }
            EventKind::Alarmed { alarm: Alarm::TermExhausted, .. } => self.terms_exhausted = true,
            EventKind::Alarmed { alarm: Alarm::NotAMember, .. } => self.is_rejected = true,
            _ => {}
        }
    }

    /// Clears the symptoms that time or a known leader has ended, after a step of the core.
    pub(super) fn record_step(&mut self, now: Time, node: &Node) {
        self.stalled_at.take_if(|at| now.since(*at) > STALL_MEMORY);

        if node.leader().is_some() {
            self.quorum_unreachable = false;
            self.unheard_leader = None;
            self.disk_admission_impossible = false;
            self.campaigns = 0;
            self.leaderless_since = None;
            self.leader_since.take_if(|(term, _)| *term != node.term());
            self.leader_since.get_or_insert((node.term(), now));
        } else {
            self.leader_since = None;
            self.leaderless_since.get_or_insert(now);
        }

        // Its own record may predate its removal, so only contact with a leader clears this.
        if is_listed(node) && node.leader().is_some() {
            self.is_rejected = false;
        }
    }

    /// Returns when the known leader will have lasted so long that it must have renewed its lease.
    pub(super) fn leader_stable_at(&self, node: &Node) -> Time {
        let needed = (node.timing().election_timeout_max * 3).max(STABLE_LEADER_MIN);
        self.leader_since.map_or(Time::NEVER, |(_, since)| since + needed)
    }

    /// Records a hung disk, or the duration of the periodic check in `driver/disk_check.rs`.
    pub(super) fn record_disk_check(&mut self, node: &Node, check: DiskCheck) {
        match check {
            DiskCheck::Hangs(limit) => self.hang = Some(limit),
            DiskCheck::Resumed => self.hang = None,
            DiskCheck::Took(took) => {
                // A check creates a file, and costs more than a write. So it stands for a write
                // only if it is clearly fast or clearly slow.
                let is_fast = took < judged_timeout(node) / 2;
                if is_fast || is_close_to_stalling(node, took) {
                    self.writes = [self.writes[1], took];
                }
            }
        }
    }

    /// Whether the last write was so slow that the leader should prefer other successors.
    pub(super) fn has_slow_disk(&self, node: &Node) -> bool {
        is_close_to_stalling(node, self.writes[1])
    }

    /// Returns whether a stall of the work has begun, changed or ended.
    pub(super) fn record_work(
        &mut self,
        since: Option<Time>,
        stall: Option<Circumstances>,
    ) -> bool {
        let is_new = self.stall.as_deref() != stall.as_ref();
        self.work_stalled_since = since;
        self.stall = stall.map(Box::new);
        is_new
    }

    pub(super) fn record_idleness(&mut self, now: Time, idle_reason: Option<NoWork>) {
        let since = self.idle.map_or(now, |(since, _)| since);
        self.idle = idle_reason.map(|why| (since, why));
    }

    pub(super) fn is_rejected(&self) -> bool {
        self.is_rejected
    }

    /// Whether this node reaches a quorum, and lacks only the link to the leader that they follow.
    pub(super) fn has_broken_link(&self) -> bool {
        self.unheard_leader.is_some()
    }

    /// Returns all conditions that hold now. `holders`: the nodes known to have a record.
    pub(super) fn findings(
        &self,
        now: Time,
        node: &Node,
        peers: &Peers,
        anomalies: &Anomalies,
        holders: &[NodeId],
    ) -> Vec<Finding> {
        let mut findings = Vec::new();
        findings.extend(self.membership(now, node, peers, holders));
        findings.extend(self.storage_failure());
        findings.extend(self.slowness(node));
        findings.extend(self.stalled_replication(node, peers));
        findings.extend(self.leaderlessness(node, peers));
        findings.extend(self.distance(node, peers, holders));
        if self.disk_admission_impossible {
            findings.push(Finding::new(ConditionKind::DiskAdmissionImpossible));
        }
        if self.terms_exhausted {
            findings.push(Finding::new(ConditionKind::TermExhausted));
        }

        findings.extend(self.idleness(node));
        findings.extend(self.failing_work());
        if let Some(fault) = &self.application {
            let cause =
                matches!(fault, ApplicationFault::SocketLost).then_some(ConditionCause::SocketLost);
            findings.push(Finding::new(fault.kind()).with_detail(fault.detail()).with_cause(cause));
        }
        if let Some((_, detail)) = &self.stuck {
            let finding = Finding::new(ConditionKind::WorkStuck).with_detail(detail.clone());
            findings.push(finding.on_change_or_every(REPORT_EVERY));
        }
        if let Some(stall) = &self.stall {
            let finding = Finding::new(ConditionKind::WorkStalled).since(self.work_stalled_since);
            findings.push(finding.amid(stall));
        }

        // An anomaly is an unexpected message from a peer: of another cluster, for another node, or
        // with a different timing.
        for kind in ConditionKind::ALL {
            let of_kind = anomalies.of_kind(*kind);
            let states: Vec<PeerState> = of_kind
                .map(|anomaly| peers.state_with(&anomaly.node, anomaly.cause.clone()))
                .collect();
            if !states.is_empty() {
                findings.push(Finding::new(*kind).about(states));
            }
        }
        findings
    }

    fn storage_failure(&self) -> Option<Finding> {
        let detail = match (&self.storage_error, self.hang) {
            (Some(error), _) => error.clone(),
            (None, Some(limit)) => format!("the disk has not answered for {limit:?}"),
            (None, None) => return None,
        };
        Some(Finding::new(ConditionKind::StorageFailed).with_detail(detail))
    }

    fn stalled_replication(&self, node: &Node, peers: &Peers) -> Option<Finding> {
        if self.unreplicated.is_empty() {
            return None;
        }

        let voters: Vec<&str> = self.unreplicated.iter().map(NodeId::as_str).collect();
        let seconds = node.commit_timeout().as_secs();
        let detail = format!("no record has reached {} for over {seconds} s", voters.join(", "));

        if self.is_commit_stalled {
            return Some(Finding::new(ConditionKind::CommitStalled).with_detail(detail));
        }
        let states = self.unreplicated.iter().map(|it| peers.state_with(it, PeerCause::Answers));
        let finding = Finding::new(ConditionKind::ReplicationStalled).about(states.collect());
        Some(finding.with_detail(detail))
    }

    fn failing_work(&self) -> Option<Finding> {
        let (FailedRun { failure, circumstances, .. }, recovery) = self.failing.as_deref()?;
        let seconds = recovery.as_secs_f64().ceil();
        let detail =
            format!("last failure: {failure}; ends when one leader has lasted {seconds} s");
        Some(Finding::new(ConditionKind::WorkFailing).with_detail(detail).amid(circumstances))
    }

    /// Returns `LeadsWithoutWork`. It has a grace period, unless the work has finished.
    fn idleness(&self, node: &Node) -> Option<Finding> {
        let (since, why) = self.idle?;
        let grace = match why {
            NoWork::Finished => Duration::ZERO,
            _ => (node.timing().election_timeout_max * 2).max(Duration::from_secs(1)),
        };
        let (cause, detail) = match why {
            NoWork::Standby(standby) => (
                Some(ConditionCause::Standby),
                format!("it is {standby}, and no other member can take over"),
            ),
            NoWork::Finished => {
                (Some(ConditionCause::Finished), "the work has finished".to_owned())
            }
            NoWork::Unwanted => (None, String::new()),
        };

        let finding = Finding::new(ConditionKind::LeadsWithoutWork).with_cause(cause);
        Some(finding.since(Some(since)).after(grace).with_detail(detail))
    }

    /// Returns the condition, if any, that keeps this node, or a follower of it, from voting.
    fn membership(
        &self,
        now: Time,
        node: &Node,
        peers: &Peers,
        holders: &[NodeId],
    ) -> Option<Finding> {
        let timing = node.timing();
        match &node.hard_state().record {
            None if node.config().join_existing || self.is_rejected => Some(
                Finding::new(ConditionKind::NotAMember)
                    .after(timing.election_timeout_max)
                    .about(peers.unresponsive_or_all(node)),
            ),
            // This node expected to bootstrap a cluster, but its peers already have one.
            None if !holders.is_empty() => {
                let states =
                    holders.iter().map(|holder| peers.state_with(holder, PeerCause::HoldsRecord));
                let finding =
                    Finding::new(ConditionKind::ClusterExists).after(timing.election_timeout_min);
                Some(finding.about(states.collect()))
            }
            None => {
                // The bootstrap is pending. If all peers answer, none is missing: allow for the
                // time in which they first listen for an existing cluster.
                let states = peers.unresponsive_or_all(node);
                let grace = if states.iter().all(|peer| peer.cause == PeerCause::Answers) {
                    Bootstrap::listen_time(timing, true) + timing.election_timeout_max
                } else {
                    timing.election_timeout_min / 2
                };
                Some(Finding::new(ConditionKind::WaitsForMembers).after(grace).about(states))
            }
            Some(_) if !is_listed(node) || self.is_rejected => {
                Some(Finding::new(ConditionKind::NotAMember))
            }
            Some(_) => disks::finding(now, node, peers),
        }
    }

    /// Returns `StorageSlow` if the last two writes were slow enough to delay elections.
    fn slowness(&self, node: &Node) -> Option<Finding> {
        let took = self.writes[0].min(self.writes[1]);
        if took < judged_timeout(node) / 2 {
            return None;
        }

        let detail = format!("a write takes {}ms", took.as_millis());
        Some(Finding::new(ConditionKind::StorageSlow).with_detail(detail))
    }

    /// Returns `NoQuorum` if a campaign has reached too few voters, unless all answer by now.
    /// Otherwise returns `NoLeader` while no leader is known, as a ticket if the group has one.
    fn leaderlessness(&self, node: &Node, peers: &Peers) -> Option<Finding> {
        let is_unreachable = self.quorum_unreachable
            && !self.has_broken_link()
            && peers.unresponsive_or_all(node).iter().any(|peer| peer.cause != PeerCause::Answers);
        let (kind, grace) = if is_unreachable {
            // A round can time out while the voters are in a pause that the timing tolerates. So
            // wait for the rest of the election timeout. Distance must not shorten that.
            let timing = node.timing();
            let round = match node.is_distant() {
                true => node.config().timing.round_timeout(),
                false => timing.round_timeout(),
            };
            (ConditionKind::NoQuorum, timing.election_timeout_min.saturating_sub(round))
        } else if node.hard_state().record.is_some() && self.leaderless_since.is_some() {
            (ConditionKind::NoLeader, node.timing().election_timeout_max * 10)
        } else {
            return None;
        };

        let mut finding = Finding::new(kind).since(self.leaderless_since).after(grace);
        if let Some(leader) = &self.unheard_leader {
            // It still blocks a rollout: the leader's quorum may need every other voter.
            finding.condition.severity = Severity::Ticket;
            return Some(finding.about(vec![peers.state_of(leader)]));
        }

        let plural = if self.campaigns == 1 { "" } else { "s" };
        let campaigns = format!("{} campaign{plural} since a leader was known", self.campaigns);
        Some(finding.about(peers.unresponsive_or_all(node)).with_detail(campaigns))
    }

    /// Returns `TooFar` if no leader could renew its lease in time, or if the distance keeps one
    /// from being elected. The detail names a setting that would work.
    fn distance(&self, node: &Node, peers: &Peers, holders: &[NodeId]) -> Option<Finding> {
        let timing = &node.config().timing;
        let mut far = peers.too_far(node);
        // Stalls lengthen round trips too, and a member knows only of its own.
        let may_be_stall = !far.is_empty() && self.stalled_at.is_some();

        // A tolerance lets a leader last at a distance at which its election is not certain.
        if far.is_empty() && timing.tolerance.is_some() && self.awaits_election(node, holders) {
            far = peers.too_far_to_elect(node);
        }

        let round_trips = far.iter().filter_map(|peer| match peer.cause {
            PeerCause::Far { round_trip, .. } => Some(round_trip),
            _ => None,
        });
        let round_trip = round_trips.max()?;
        let advice = if may_be_stall {
            format!(
                "this process has stalled, which delays replies; {}",
                stalls::remedy(round_trip)
            )
        } else {
            distance_remedy(timing, round_trip)
        };
        Some(Finding::new(ConditionKind::TooFar).about(far).with_detail(advice))
    }

    /// Whether this node is a member, or about to bootstrap, and knows of no leader.
    fn awaits_election(&self, node: &Node, holders: &[NodeId]) -> bool {
        let is_member = match node.hard_state().record {
            Some(_) => is_listed(node),
            None => holders.is_empty() && !node.config().join_existing,
        };
        is_member && !self.is_rejected && node.leader().is_none() && !self.has_broken_link()
    }
}

/// Whether two such writes in a row reach `storage_stall`, at which a node stops campaigning.
fn is_close_to_stalling(node: &Node, write: Duration) -> bool {
    write >= node.config().storage_stall / 2
}

/// Returns the setting with which members work at this distance.
fn distance_remedy(timing: &Timing, round_trip: Duration) -> String {
    if timing.tolerance.is_none() {
        let heartbeat = Timing::heartbeat_for(round_trip).as_millis();
        return format!(
            "if those members stall, set `tolerate_pauses` as `hustings why` advises; if the network \
             is that slow, all members need a `heartbeat` of {heartbeat}ms"
        );
    }

    // A `heartbeat` would replace the tolerance.
    let tolerance = timing.tolerance_at(round_trip);
    if tolerance > TOLERANCE_MAX {
        return "no value of `tolerate_pauses` covers such a round trip".to_owned();
    }
    format!(
        "for such round trips, set `tolerate_pauses` to {}s on all members",
        tolerance.as_secs()
    )
}
