//! The full-stack simulator's checks, which run over all members whenever no task is ready.
//!
//! `History` (`history.rs`) is the ground truth: the work and API calls that the simulated
//! applications really have in progress. Liveness rules add up the idle intervals in which a bad
//! state lasts, and fail beyond a bound. Ids such as E1 refer to `src/properties.md`.

mod reports;

use std::time::Duration;

use self::reports::ReportChecker;
use super::disk::Disk;
use super::executor::{Executor, WRITER};
use super::history::{History, Work};
use super::transport::Traffic;
use super::user::Process;
use crate::host::sync::Mutex;
use crate::member::elector::{Elector, RETRY_MAX, Unready, View, WorkState};
use crate::net::transport::Health;
use crate::raft::config::{TOLERANCE_RECOMMENDED, Timing};
use crate::raft::event::Role;
use crate::raft::quorum::quorum;
use crate::raft::types::{NodeId, Term, Time};

#[derive(Debug, Default)]
pub(super) struct Checker {
    /// For each member that leads without work: its term, whether cancelled work is still draining,
    /// and the time in that state.
    idle: Vec<Option<(Term, bool, Duration)>>,
    /// The time without a leader while an election was possible.
    leaderless: Duration,
    /// The size of the largest committed membership that a running member last reported.
    listed: usize,
    /// The cluster has had a single member, as after a recovery from one disk.
    had_sole_voter: bool,
    /// The time for which each member has been continuously waiting to lead.
    contends: Vec<Duration>,
    reports: ReportChecker,
    statuses: Vec<Option<Status>>,
}

impl Checker {
    pub(super) fn new(members: usize) -> Checker {
        Checker {
            idle: vec![None; members],
            leaderless: Duration::ZERO,
            listed: members,
            had_sole_voter: false,
            contends: vec![Duration::ZERO; members],
            reports: ReportChecker::new(members),
            statuses: Vec::new(),
        }
    }

    /// Runs the checks that apply after a long time without faults.
    pub(super) fn check_settled(&self, snapshot: &Snapshot<'_>) {
        self.reports.check_settled(snapshot);
    }

    /// Checks the interval from now to `until`, in which no task is ready.
    pub(super) fn on_idle(&mut self, snapshot: &Snapshot<'_>, until: Time) {
        if until == Time::NEVER {
            return;
        }
        let interval = until.since(snapshot.executor.now());
        snapshot.check_exclusive_work();
        snapshot.check_reported_work();
        self.statuses.clear();
        self.statuses
            .extend(snapshot.processes.iter().map(|process| process.as_ref().map(Status::of)));
        let statuses = std::mem::take(&mut self.statuses);
        self.check_leader_exists(snapshot, &statuses, interval);
        self.had_sole_voter |= self.listed == 1;
        self.track_contenders(snapshot, interval);
        self.reports.on_idle(snapshot, &statuses, interval);
        for at in 0..statuses.len() {
            self.check_idle_leader(snapshot, &statuses, at, interval);
            if let Some(status) = &statuses[at] {
                check_health(snapshot, at, status, self.had_sole_voter);
            }
        }
        snapshot.check_call_bounds(&statuses, interval);
        self.statuses = statuses;
    }

    /// V1: without faults, and with a quorum that can vote, a leader is elected.
    fn check_leader_exists(
        &mut self,
        snapshot: &Snapshot<'_>,
        statuses: &[Option<Status>],
        interval: Duration,
    ) {
        let serves = |status: &Option<Status>| {
            status.as_ref().is_some_and(|status| status.unstalled && status.serves())
        };
        let leads = |status: &Option<Status>| {
            status.as_ref().is_some_and(|status| status.role() == Some(Role::Leader))
        };
        let leaderless = snapshot.links_ok
            && snapshot.members.iter().all(|at| serves(&statuses[*at]))
            && !statuses.iter().any(leads);
        // A member that has just restarted reports no members: keep the last known size.
        self.listed = snapshot
            .electors()
            .map(|elector| elector.members().len())
            .max()
            .filter(|len| *len > 0)
            .unwrap_or(self.listed);
        let leaderless = leaderless && snapshot.has_quorum(self.listed);
        self.leaderless = if leaderless { self.leaderless + interval } else { Duration::ZERO };
        if self.leaderless > snapshot.timing.election_timeout_min * 10 {
            let reason =
                snapshot.electors().map(|elector| elector.readiness()).map(|it| match it.reason {
                    None => format!("{} is ready", it.node),
                    Some(reason) => format!("{}: {reason}", it.node),
                });
            let reason: Vec<String> = reason.collect();
            let text = format!(
                "no leader after 10 election timeouts without faults; {}",
                reason.join("; ")
            );
            snapshot.history.report("V1", text);
        }
    }

    fn track_contenders(&mut self, snapshot: &Snapshot<'_>, interval: Duration) {
        snapshot.history.with(|entries| {
            for (at, contends) in self.contends.iter_mut().enumerate() {
                *contends = if entries.contenders[at] > 0 && !entries.unfit[at] {
                    *contends + interval
                } else {
                    Duration::ZERO
                };
            }
        });
    }

    /// E11 and E12: a member does not keep leading without work while a follower waits to work.
    fn check_idle_leader(
        &mut self,
        snapshot: &Snapshot<'_>,
        statuses: &[Option<Status>],
        at: usize,
        interval: Duration,
    ) {
        let Some((term, drains)) = snapshot.leads_without_work(statuses, &self.contends, at) else {
            self.idle[at] = None;
            return;
        };

        // Count the time in this state, but not while the leader is stalled. Unless it drains, also
        // leave out the time in which no successor could be elected.
        let waiting = match self.idle[at] {
            Some((last_term, was_draining, waiting))
                if (last_term, was_draining) == (term, drains) =>
            {
                waiting
            }
            _ => Duration::ZERO,
        };
        let time_counts = statuses[at].as_ref().is_some_and(|status| status.unstalled)
            && (drains || snapshot.could_elect(statuses, at));
        let waiting = waiting + if time_counts { interval } else { Duration::ZERO };
        self.idle[at] = Some((term, drains, waiting));
        // A new leader may have to wait a whole lease grant before its work can start.
        let bound = snapshot.timing.election_timeout_min * 2 + snapshot.timing.promise_max;
        // A leader whose own work has failed or stalled waits out its backoff.
        let backs_off =
            snapshot.watches_progress || snapshot.history.with(|entries| entries.has_failed[at]);
        let backoff = if backs_off { RETRY_MAX } else { snapshot.history.short_work_backoff(at) };

        // E11 bounds the wait for cancelled work, and E12 the time without any work.
        if drains && waiting > bound + snapshot.drain_limit {
            let calls: Vec<&str> = snapshot.history.with(|entries| {
                entries.calls.values().filter(|call| call.at == at).map(|call| call.what).collect()
            });
            let text = format!(
                "member {at} leads term {} for {waiting:?} while its guard is invalid (calls: {calls:?})",
                term.0
            );
            snapshot.history.report("E11", text);
        } else if !drains && waiting > bound + backoff {
            let user = snapshot.processes[at].as_ref().map(|process| process.usage.work);
            let text = format!(
                "member {at} ({user:?}) leads term {} without work for {waiting:?}, although a contender is waiting",
                term.0
            );
            snapshot.history.report("E12", text);
        }
    }
}

/// V19: a member whose driver is stalled does not report that it serves.
fn check_health(snapshot: &Snapshot<'_>, at: usize, status: &Status, had_sole_voter: bool) {
    let mut bound = snapshot.timing.election_timeout_max * 5;
    if had_sole_voter && let Ok(default) = Timing::tolerating(TOLERANCE_RECOMMENDED) {
        bound += default.election_timeout_min;
    }

    if status.driver_stalled_for > bound && status.serves() {
        let text = format!(
            "member {at} reports itself as serving, but has stalled for {:?}",
            status.driver_stalled_for
        );
        snapshot.history.report("health", text);
    }
}

/// A member's reported state, and whether its threads are stalled.
#[derive(Debug)]
struct Status {
    /// `None` unless its elector is running.
    reported: Option<(View, Health)>,
    /// Whether its driver, writer and user runtime are all running.
    unstalled: bool,
    driver_stalled_for: Duration,
}

impl Status {
    fn of(process: &Process) -> Status {
        let reported =
            process.elector.lock().as_ref().map(|elector| (elector.view(), elector.health()));
        let (unstalled, driver_stalled_for) = process.machine.stall_status();
        Status { reported, unstalled, driver_stalled_for }
    }

    fn role(&self) -> Option<Role> {
        self.reported.as_ref().map(|(view, _)| view.role)
    }

    fn serves(&self) -> bool {
        self.reported.as_ref().is_some_and(|(_, health)| *health == Health::Serving)
    }
}

/// The state of the whole simulation, as the checks see it.
#[derive(Debug)]
pub(super) struct Snapshot<'a> {
    pub(super) executor: &'a Executor,
    pub(super) history: &'a History,
    pub(super) processes: &'a [Option<Process>],
    pub(super) timing: &'a Timing,
    pub(super) drain_limit: Duration,
    pub(super) disks: &'a [Disk],
    pub(super) traffic: &'a Mutex<Traffic>,
    pub(super) names: &'a [NodeId],
    /// The indices of the expected members. Other nodes may be members temporarily.
    pub(super) members: &'a [usize],
    /// The phase with faults has ended.
    pub(super) faults_over: bool,
    /// No user does anything that ends a leadership.
    pub(super) quiet: bool,
    /// No link is cut or lossy, timings do not change, and no operator action is in progress.
    pub(super) links_ok: bool,
    /// Whether members have a `work_timeout`, which detects work that makes no progress.
    pub(super) watches_progress: bool,
}

impl Snapshot<'_> {
    /// E1: exclusive work runs on at most one member. Work on a stalled thread does not count. Nor
    /// does work that only waits for the library (`acts` is false).
    fn check_exclusive_work(&self) {
        let works =
            |work: &&Work| work.exclusive && work.acts && self.executor.is_running(work.lane);
        let both = self.history.with(|entries| {
            let mut exclusive = entries.works.values().filter(works);
            let first = exclusive.next()?;
            let other = exclusive.find(|work| work.at != first.at)?;
            Some((first.at, first.fence, other.at, other.fence))
        });
        if let Some((a, fence_a, b, fence_b)) = both {
            let text = format!(
                "exclusive work runs at member {a} with fence {fence_a} and at {b} with {fence_b}"
            );
            self.history.report("E1", text);
        }
    }

    /// V14: no member reports work that does not run.
    fn check_reported_work(&self) {
        for process in self.processes.iter().flatten() {
            let runs = self.history.with(|entries| {
                entries.attempts[process.at] > 0
                    || entries.works.values().any(|work| work.at == process.at)
            });
            let Some(elector) = process.elector().filter(|_| !runs) else { continue };
            let state = elector.work_state();
            if matches!(state, WorkState::Running | WorkState::Stopping | WorkState::Stalled)
                || elector.leadership().is_some()
            {
                let text = format!(
                    "member {} reports work ({}), but none runs there",
                    process.at,
                    state.code()
                );
                self.history.report("V14", text);
            }
        }
    }

    /// If the member leads without work while a follower waits to work: its term, and whether
    /// cancelled work is still draining.
    fn leads_without_work(
        &self,
        statuses: &[Option<Status>],
        contends: &[Duration],
        at: usize,
    ) -> Option<(Term, bool)> {
        let (view, health) = statuses[at].as_ref()?.reported.as_ref()?;
        if !self.links_ok || view.role != Role::Leader || *health != Health::Serving {
            return None;
        }
        self.history.with(|entries| {
            let mut drains = false;
            for work in entries.works.values().filter(|work| work.at == at) {
                if !work.token.is_cancelled() {
                    return None;
                }
                drains = true;
            }
            let is_waiting_follower = |(other, status): (usize, &Option<Status>)| {
                let Some(Status {
                    reported: Some((theirs, Health::Serving)), unstalled: true, ..
                }) = status
                else {
                    return false;
                };
                // The leader learns of a waiting follower only from its next reply.
                let has_waited =
                    contends[other] > self.timing.election_timeout_min + self.timing.heartbeat;
                has_waited && theirs.leader == view.leader && theirs.term == view.term
            };
            self.members
                .iter()
                .map(|at| (*at, &statuses[*at]))
                .any(is_waiting_follower)
                .then_some((view.term, drains))
        })
    }

    fn drains(&self, at: usize) -> bool {
        let drains = |work: &Work| work.at == at && work.token.is_cancelled();
        self.history.with(|entries| entries.works.values().any(drains))
    }

    /// Whether a quorum of `listed` members is running with admitted disks. `listed` includes nodes
    /// that were added and then died.
    fn has_quorum(&self, listed: usize) -> bool {
        let gives_no_vote = [
            Unready::Stopped,
            Unready::Stopping,
            Unready::WaitsForMembers,
            Unready::DiskNotAdmitted,
        ];
        let votes = |elector: &Elector| {
            elector.readiness().reason.is_none_or(|reason| !gives_no_vote.contains(&reason))
        };
        self.electors().filter(votes).count() >= quorum(listed)
    }

    fn electors(&self) -> impl Iterator<Item = Elector> {
        self.processes.iter().flatten().filter_map(Process::elector)
    }

    /// Whether a quorum is ready to vote, so that another leader could be elected. The voters are
    /// those of the leader's record, which include a node that has joined by itself.
    fn could_elect(&self, statuses: &[Option<Status>], leader: usize) -> bool {
        let voters = match self.disks[leader].record() {
            Some((_, record)) => {
                let is_voter = |at: &usize| {
                    record.members.iter().any(|it| it.voter && it.node == self.names[*at])
                };
                (0..self.names.len()).filter(is_voter).collect()
            }
            None => self.members.to_vec(),
        };

        let votes = |at: &&usize| {
            let elector = self.processes[**at].as_ref().and_then(Process::elector);
            statuses[**at].as_ref().is_some_and(|status| status.unstalled)
                && elector.is_some_and(|it| it.readiness().is_ready())
        };
        voters.iter().filter(votes).count() >= quorum(voters.len())
    }

    fn has_stalled_disk(&self) -> bool {
        let processes = self.processes.iter().flatten();
        let mut writers = processes.filter_map(|process| process.machine.thread_named(WRITER));
        writers.any(|lane| self.executor.is_stalled(lane))
    }

    /// Every call returns within its bound, not counting the time in which its process was stalled.
    /// A transfer also waits for a successor whose election needs a stalled disk (V7).
    fn check_call_bounds(&self, statuses: &[Option<Status>], interval: Duration) {
        let late = self.history.with(|entries| {
            let mut late = None;
            let unstalled =
                |at: usize| statuses[at].as_ref().is_some_and(|status| status.unstalled);
            for call in entries.calls.values_mut().filter(|call| unstalled(call.at)) {
                if call.awaits_successor && self.has_stalled_disk() {
                    continue;
                }
                if call.left.is_zero() {
                    late.get_or_insert((call.what, call.at));
                }
                call.left = call.left.saturating_sub(interval);
            }
            late
        });
        if let Some((what, at)) = late {
            self.history.report("bounded", format!("`{what}` of member {at} does not return"));
        }
    }
}
