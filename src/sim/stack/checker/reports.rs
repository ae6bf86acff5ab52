//! Checks that simulated members truthfully report readiness, conditions and the leader.

use std::time::Duration;

use super::{Process, Snapshot, Status};
use crate::net::transport::{Health, Unready};
use crate::observe::conditions::ConditionKind;
use crate::raft::event::Role;
use crate::raft::quorum::quorum;
use crate::raft::record::{Record, RecordId};
use crate::raft::types::{NodeId, Term};

/// Conditions that must clear when the faults end. The others concern unknown senders or users.
const TRANSIENT: &[ConditionKind] = &[
    ConditionKind::WaitsForMembers,
    ConditionKind::DiskNotAdmitted,
    ConditionKind::StorageFailed,
    ConditionKind::NoQuorum,
    ConditionKind::NoLeader,
    ConditionKind::DiskAdmissionImpossible,
];

/// The checker's state for the current process of a member.
#[derive(Debug, Clone, Default)]
struct Member {
    start_id: usize,
    /// The record on its disk when the process started.
    started_with: Option<RecordId>,
    /// Whether it has reported ready, which is verified only once.
    ready: bool,
    /// The time for which it has not followed an existing leader.
    not_following: Duration,
    /// The time for which it has known a leader.
    with_leader: Duration,
    /// The time for which it has known no leader.
    leaderless: Duration,
}

#[derive(Debug, Default)]
pub(super) struct ReportChecker {
    members: Vec<Member>,
    /// The leader since the faults ended, its term, and the time for which it has led.
    steady: Option<(usize, Term, Duration)>,
}

impl ReportChecker {
    pub(super) fn new(members: usize) -> ReportChecker {
        ReportChecker { members: vec![Member::default(); members], steady: None }
    }

    /// Checks each member's reports over an `interval` in which no task is ready to run.
    pub(super) fn on_idle(
        &mut self,
        snapshot: &Snapshot<'_>,
        statuses: &[Option<Status>],
        interval: Duration,
    ) {
        let leader = leader(statuses);
        for (at, member) in self.members.iter_mut().enumerate() {
            let Some((process, status)) =
                snapshot.processes[at].as_ref().zip(statuses[at].as_ref())
            else {
                continue;
            };
            if member.start_id != process.start_id {
                let started_with = snapshot.disks[at].record().map(|(_, record)| record.id);
                *member = Member { start_id: process.start_id, started_with, ..Member::default() };
            }

            let Some((view, _)) = &status.reported else { continue };
            let knows_leader = view.leader.is_some();
            member.check_readiness(snapshot, at);
            (member.with_leader, member.leaderless) = match knows_leader {
                _ if !status.unstalled => (Duration::ZERO, Duration::ZERO),
                true => (member.with_leader + interval, Duration::ZERO),
                false => (Duration::ZERO, member.leaderless + interval),
            };
            member.check_reports_condition(snapshot, at, interval);
            // V6: a member that can reach the leader follows it.
            let fails_to_follow = leader.is_some_and(|(leader, term)| {
                let follows =
                    view.leader.as_ref() == Some(&snapshot.names[leader]) && view.term == term;
                snapshot.members.contains(&at)
                    && at != leader
                    && snapshot.links_ok
                    && status.unstalled
                    && status.serves()
                    && !follows
            });
            member.not_following =
                if fails_to_follow { member.not_following + interval } else { Duration::ZERO };
            if member.not_following > snapshot.timing.election_timeout_min * 4 {
                let text = format!(
                    "member {at} has not followed the reachable leader for {:?}",
                    member.not_following
                );
                snapshot.history.report("V6", text);
            }
        }
        self.check_stable_leader(snapshot, statuses, leader, interval);
    }

    /// V2 of `src/properties.md`: a leader is not replaced without cause.
    fn check_stable_leader(
        &mut self,
        snapshot: &Snapshot<'_>,
        statuses: &[Option<Status>],
        leader: Option<(usize, Term)>,
        interval: Duration,
    ) {
        let healthy = |status: &Option<Status>| {
            status.as_ref().is_some_and(|status| status.unstalled && status.serves())
        };

        // Check only while nothing could justify a new leader. `quiet`: no application ends a
        // leadership. `links_ok`: no link is cut or lossy, and no timing change or operator action
        // is under way.
        if !snapshot.faults_over
            || !snapshot.quiet
            || !snapshot.links_ok
            || !snapshot.members.iter().all(|at| healthy(&statuses[*at]))
        {
            self.steady = None;
            return;
        }
        self.steady = match (self.steady, leader) {
            (Some((at, term, tenure)), Some(current)) if (at, term) == current => {
                Some((at, term, tenure + interval))
            }
            (Some((at, term, tenure)), _) if tenure > snapshot.timing.election_timeout_min * 6 => {
                let text = format!(
                    "member {at} led term {} for {tenure:?}, and is replaced without a fault",
                    term.0
                );
                snapshot.history.report("V2", text);
                None
            }
            // Skip a leader whose guard was revoked before the faults ended, by a hung disk for
            // example: it steps down once its work has drained.
            (_, current) => current
                .filter(|(at, _)| !snapshot.drains(*at))
                .map(|(at, term)| (at, term, Duration::ZERO)),
        };
    }

    /// After a long time without faults, every member is ready and has no transient condition.
    pub(super) fn check_settled(&self, snapshot: &Snapshot<'_>) {
        let processes = snapshot.members.iter().filter_map(|at| snapshot.processes[*at].as_ref());
        let electors: Vec<_> = processes.filter_map(Process::elector).collect();
        if electors.len() < snapshot.members.len()
            || electors.iter().any(|elector| elector.health() >= Health::Stopping)
        {
            return;
        }
        for (at, elector) in snapshot.members.iter().copied().zip(&electors) {
            if self.members[at].with_leader < snapshot.timing.election_timeout_min * 4 {
                continue;
            }
            let readiness = elector.readiness();
            // `WorkPanicked` has the lowest precedence, so ignoring it hides no other reason.
            if readiness.reason.is_some_and(|reason| reason != Unready::WorkPanicked) {
                let reason = readiness.message.unwrap_or_default();
                snapshot
                    .history
                    .report("readiness", format!("member {at} is healthy but not ready: {reason}"));
            }
            if let Some(condition) =
                elector.conditions().iter().find(|condition| TRANSIENT.contains(&condition.kind))
            {
                snapshot.history.report(
                    "conditions",
                    format!("member {at} is healthy but still reports: {condition}"),
                );
            }
        }
    }
}

impl Member {
    /// Verifies the first report of readiness by this process.
    fn check_readiness(&mut self, snapshot: &Snapshot<'_>, at: usize) {
        if self.ready {
            return;
        }
        let elector = snapshot.processes[at].as_ref().and_then(Process::elector);
        if elector.is_none_or(|elector| !elector.readiness().is_ready()) {
            return;
        }
        self.ready = true;
        if let Some(reason) = why_unready(snapshot, at, self.started_with) {
            snapshot
                .history
                .report("readiness", format!("member {at} reports ready, but {reason}"));
        }
    }

    /// A member without a leader reports a condition after a while.
    fn check_reports_condition(&mut self, snapshot: &Snapshot<'_>, at: usize, interval: Duration) {
        let bound = snapshot.timing.election_timeout_max * 12;
        // Check only once, in the interval that crosses the bound.
        if self.leaderless <= bound || self.leaderless > bound + interval {
            return;
        }
        let elector = snapshot.processes[at].as_ref().and_then(Process::elector);
        if elector.is_some_and(|elector| {
            elector.health() < Health::Stopping && elector.conditions().is_empty()
        }) {
            let text = format!(
                "member {at} has known no leader for {:?}, and reports no condition",
                self.leaderless
            );
            snapshot.history.report("conditions", text);
        }
    }
}

/// The reason why the member must not report ready, if there is one. It is judged by the
/// simulator's own view of the traffic, and of every record that each disk has ever stored.
fn why_unready(
    snapshot: &Snapshot<'_>,
    at: usize,
    started_with: Option<RecordId>,
) -> Option<String> {
    let me = &snapshot.names[at];
    // The only voter leads without a heartbeat.
    let alone = snapshot.disks[at].record().is_some_and(|(_, record)| record.voters() == 1);
    if !alone && !snapshot.traffic.lock().contacted.contains(me) {
        return Some("no leader has contacted it since it started".into());
    }

    // A quorum of disks must have listed this member's disk as a voter.
    let Some((disk, _)) = snapshot.disks[at].record() else {
        return Some("its disk holds no record".into());
    };
    // A quorum of the others may store the admitting record before this member does.
    let records = snapshot.disks.iter().filter_map(|disk| Some(disk.record()?.1));
    let Some(record) =
        records.filter(|record| record.has_voter(me, disk)).max_by_key(|record| record.id)
    else {
        return Some("no stored membership record lists it as a voter".into());
    };
    let has_listed_me = |voter: &NodeId| {
        let disk_of_voter =
            snapshot.names.iter().zip(snapshot.disks).find(|(name, _)| *name == voter);
        disk_of_voter.is_some_and(|(_, voter_disk)| voter_disk.knew(me, disk))
    };
    let (known, needed) = (count_voters(&record, has_listed_me), quorum(record.voters()));
    // The newest record may be a change of members that is not committed yet.
    let is_listed_by_quorum =
        |record: &Record| count_voters(record, has_listed_me) >= quorum(record.voters());
    let admitted_by_parent = snapshot.disks[at].records().iter().any(|former| {
        former.id == record.parent && former.has_voter(me, disk) && is_listed_by_quorum(former)
    });
    if known < needed && !admitted_by_parent {
        return Some(format!(
            "only {known} disks have ever listed it as a voter; a quorum is {needed}"
        ));
    }

    // A quorum must have answered this process.
    // Voters may change during its start, so accept a quorum of any record that it may have seen.
    let mut known = snapshot.disks[at].records();
    known.extend(snapshot.traffic.lock().records.iter().cloned());
    known.retain(|record| Some(record.id) >= started_with);
    let answered = snapshot.processes[at].as_ref()?.responders.lock().clone();
    let reached = |voter: &NodeId| voter == me || answered.contains(voter);
    let quorum_reached =
        known.iter().any(|record| count_voters(record, reached) >= quorum(record.voters()));
    (!quorum_reached)
        .then(|| format!("it has reached no quorum since its start: only {answered:?} replied"))
}

fn count_voters(record: &Record, matches: impl Fn(&NodeId) -> bool) -> usize {
    record.members.iter().filter(|member| member.voter && matches(&member.node)).count()
}

/// The serving, unstalled leader with the highest term.
fn leader(statuses: &[Option<Status>]) -> Option<(usize, Term)> {
    let leads = |(at, status): (usize, &Option<Status>)| {
        let status = status.as_ref()?;
        let (view, health) = status.reported.as_ref()?;
        (view.role == Role::Leader && *health == Health::Serving && status.unstalled)
            .then_some((at, view.term))
    };
    statuses.iter().enumerate().filter_map(leads).max_by_key(|(_, term)| *term)
}
