//! Checks that the voters of whole electors regain their vote after faults and corrected mistakes
//! (V17 in `src/properties.md`), and keeps the wrong settings that are in force.

use std::time::Duration;

use super::Simulation;
use crate::host::sync::{Arc, Mutex};
use crate::member::elector::{Elector, ElectorBuilder, Health, Unready};
use crate::observe::conditions::ConditionKind;
use crate::observe::gauges::Gauges;
use crate::observe::observer::{InternalNotice, Notice, Observer};
use crate::raft::event::{Event, Role};
use crate::raft::record::Member;
use crate::raft::types::GroupId;
use crate::sim::environment::healing_max;
use crate::sim::member::MemberSettings;
use crate::sim::rng::Rng;
use crate::sim::stack::user::Process;

/// A setting that an operator rolls out by mistake.
#[derive(Debug, Clone)]
pub(super) enum WrongSetting {
    Timing(Box<MemberSettings>),
    Witness,
    ClusterName,
}

#[derive(Debug)]
pub(super) struct Healing {
    /// The wrong setting with which each host starts its next process, if any.
    pub(super) wrong: Vec<Option<WrongSetting>>,
    /// The longest lease grant of any wrong timing so far.
    pub(super) longest_lease: Duration,
    /// For each host, the time without faults in which a leader has listed it, and it could not vote.
    unable_for: Vec<Duration>,
    gauges: Vec<GaugeReader>,
}

/// Keeps the gauges of the group `main`, from which a member's metrics are read.
#[derive(Debug, Clone, Default)]
struct GaugeReader(Arc<Mutex<Option<Arc<Gauges>>>>);

impl Observer for GaugeReader {
    fn observe(&mut self, _: &Event) {}

    fn notice(&mut self, notice: &Notice) {
        if let Notice::Internal(InternalNotice::Gauges(gauges)) = notice
            && gauges.who().group == GroupId::default()
        {
            *self.0.lock() = Some(gauges.clone());
        }
    }
}

impl Healing {
    pub(super) fn new(hosts: usize) -> Healing {
        Healing {
            wrong: vec![None; hosts],
            longest_lease: Duration::ZERO,
            unable_for: vec![Duration::ZERO; hosts],
            gauges: (0..hosts).map(|_| GaugeReader::default()).collect(),
        }
    }

    /// Resets the host's state for a new process.
    pub(super) fn forget(&mut self, at: usize) {
        self.unable_for[at] = Duration::ZERO;
    }

    /// Restarts every member's time to heal, after a fault.
    pub(super) fn restart_clocks(&mut self) {
        self.unable_for.fill(Duration::ZERO);
    }
}

impl Simulation {
    /// Adds the host's wrong flag, if it has one, and the observer that reads its metrics.
    pub(super) fn with_mistakes(&self, builder: ElectorBuilder, at: usize) -> ElectorBuilder {
        if !self.plan.has_mistakes() {
            return builder;
        }

        let builder = builder.observer(self.healing.gauges[at].clone());
        match self.healing.wrong[at] {
            Some(WrongSetting::Witness) => builder.witness(),
            Some(WrongSetting::ClusterName) => builder.cluster("elsewhere"),
            Some(WrongSetting::Timing(_)) | None => builder,
        }
    }

    /// The metric `raft_members_can_vote` of the member at `at`, in the group `main`.
    pub(super) fn reported_voters(&self, at: usize) -> usize {
        let now = self.clocks[at].read(self.executor.now());
        let gauges = self.healing.gauges[at].0.lock();
        gauges.as_ref().map_or(0, |gauges| gauges.able_voters(now) as usize)
    }

    /// Runs for a long time after the faults. With mistakes, a former disk then returns too.
    pub(super) fn run_until_healed(&mut self) {
        self.run_checking_votes(20);

        if self.plan.has_mistakes() {
            self.return_disk(self.leader().unwrap_or(0), Duration::ZERO);
            self.run_until(self.executor.now() + Duration::from_millis(1));
            self.run_checking_votes(12);
        }
    }

    fn run_checking_votes(&mut self, timeouts: u32) {
        const CHECKS_PER_TIMEOUT: u32 = 10;
        let interval = self.timeouts(1) / CHECKS_PER_TIMEOUT;
        for _ in 0..timeouts * CHECKS_PER_TIMEOUT {
            if self.history.violation().is_some() {
                return;
            }
            self.run_with_checkpoints(interval);
            self.check_votes(interval);
        }
    }

    /// Runs for `interval`. In half of the seeds with mistakes, the leader proclaims without pause
    /// while a voter cannot vote.
    fn run_with_checkpoints(&mut self, interval: Duration) {
        const CHECKPOINTS: u32 = 10;
        let is_busy = self.plan.has_mistakes() && Rng::stream(self.seed, "checkpoints").chance(0.5);
        if !is_busy || !self.processes.iter().flatten().any(|it| self.lacks_vote(it)) {
            return self.run(interval);
        }

        for _ in 0..CHECKPOINTS {
            if let Some(leader) = self.leader().and_then(|at| self.processes[at].as_ref()) {
                leader.spawn_checkpoint();
            }
            self.run(interval / CHECKPOINTS);
        }
    }

    /// V17: adds an `interval` without faults to the time of each voter that cannot vote.
    pub(super) fn check_votes(&mut self, interval: Duration) {
        let limit = healing_max(&self.timing, self.healing.longest_lease);
        for at in 0..self.names.len() {
            let mut groups = self.processes[at].iter().flat_map(Process::groups);
            let Some(process) = groups.find(|process| self.lacks_vote(process)) else {
                continue;
            };

            self.healing.unable_for[at] += interval;
            if self.healing.unable_for[at] > limit {
                let reason = process.elector().and_then(|it| it.readiness().message);
                let (group, reason) = (process.group, reason.unwrap_or_default());
                let text = format!("member {at} cannot vote in {group} after {limit:?}: {reason}");
                self.history.report("V17", text);
            }
        }
    }

    /// Whether a leader lists this running member as a voter, although it cannot vote, and it has
    /// raised no condition whose remedy the operator applies.
    fn lacks_vote(&self, process: &Process) -> bool {
        let Some(elector) = process.elector().filter(|it| it.health() < Health::Stopping) else {
            return false;
        };
        let Some(member) = self.listed_voter(process) else { return false };

        // Readiness covers all groups, so only these reasons are taken from it.
        let reasons =
            [Unready::RestartQuarantine, Unready::DiskNotAdmitted, Unready::StorageFailed];
        let waits = elector.readiness().reason.is_some_and(|reason| reasons.contains(&reason));
        let takes_part = !waits && elector.view().leader.is_some();

        let can_vote = takes_part && self.disks[process.at].is_admitted_as(&process.group, &member);
        let names_remedy =
            || elector.conditions().iter().any(|it| it.kind == ConditionKind::OtherCluster);
        !can_vote && !names_remedy()
    }

    /// The entry of this member in the record of its group's leader, if it is a voter there.
    fn listed_voter(&self, process: &Process) -> Option<Member> {
        let groups = self.processes.iter().flatten().flat_map(Process::groups);
        let electors = groups.filter(|it| it.group == process.group).filter_map(|it| it.elector());
        let leaders = electors.filter(|elector| elector.view().role == Role::Leader);
        let leader: Elector = leaders.max_by_key(|elector| elector.view().term)?;

        let name = &self.names[process.at];
        leader.members().iter().find(|member| member.node == *name && member.voter).cloned()
    }
}
