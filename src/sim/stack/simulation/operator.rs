//! A simulation in which an operator changes the cluster: the configuration of hosts, and the steps
//! that its actions consist of.
//!
//! The actions themselves are in `operator/procedures.rs` and `operator/mistakes.rs`.

mod mistakes;
mod procedures;

use std::collections::VecDeque;
use std::time::Duration;

use tokio::sync::oneshot::error::TryRecvError;

use super::Simulation;
use crate::member::elector::{ElectorBuilder, MembershipError};
use crate::raft::event::{Change, Role};
use crate::raft::node::MembershipRefused;
use crate::raft::types::{GroupId, NodeId, Time};
use crate::sim::rng::Rng;
use crate::sim::stack::actions::{Action, Actions, Deployment, Schedule};
use crate::sim::stack::faults::{Fault, FaultKind};
use crate::sim::stack::history::History;
use crate::sim::stack::transport::{AddressBook, Directory};
use crate::sim::stack::user::Process;

/// The interval at which the operator polls the cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// The limit of any wait of the operator, counted from the end of the last fault. With a long
/// lease it is [`WAIT_TIMEOUTS_MAX`] election timeouts.
const WAIT_MAX: Duration = Duration::from_secs(20);
const WAIT_TIMEOUTS_MAX: u32 = 20;
/// The name of the `StatefulSet` and of its service.
const SET: &str = "pod";

/// A violation was reported, and the run is over.
struct Failed;

type Outcome<T = ()> = Result<T, Failed>;

/// The configuration with which a host starts its member.
#[derive(Debug, Clone, Default)]
struct Host {
    /// Its list of peers: each host's index, and its address when the list was written.
    peers: Vec<(usize, String)>,
    /// Whether it starts with `join_existing`.
    joins: bool,
    /// Its groups beside `main`.
    groups: Vec<GroupId>,
}

#[derive(Debug, Default)]
pub(super) struct Operator {
    deployment: Deployment,
    /// The number of bootstrap members.
    first_members: usize,
    hosts: Vec<Host>,
    /// The number of hosts used so far.
    used: usize,
    /// Each host's current address.
    directory: Directory,
    /// The groups beside `main` that every member is to run.
    groups: Vec<GroupId>,
    /// The history of every group that has existed besides `main`.
    histories: Vec<(GroupId, History)>,
    /// The highest fence before the last new bootstrap, which later fences must exceed.
    fence_floor: u64,
    /// The pending faults. Their clock, `fault_time`, advances only while `disturbed`.
    faults: VecDeque<Fault>,
    fault_time: Duration,
    disturbed: bool,
    /// The end of the faults injected so far.
    faults_end: Time,
    /// The action under way.
    pub(super) busy: Option<Action>,
    /// How often each action was begun.
    actions: Actions,
}

impl Operator {
    /// The names of all hosts that a schedule can use.
    pub(super) fn names(schedule: &Schedule, members: usize) -> Vec<NodeId> {
        let count = match schedule.deployment {
            Deployment::Pods => members * 2,
            _ => members + schedule.steps.len() * 2,
        };
        (0..count).filter_map(|at| NodeId::new(format!("{SET}-{at}")).ok()).collect()
    }

    pub(super) fn new(schedule: &Schedule, members: usize, names: &[NodeId]) -> Operator {
        let directory = Directory::default();
        directory
            .lock()
            .extend(names.iter().map(|name| (name.clone(), format!("{name}.{SET}:7300"))));
        Operator {
            deployment: schedule.deployment,
            first_members: members,
            hosts: vec![Host::default(); names.len()],
            used: members,
            directory,
            ..Operator::default()
        }
    }

    pub(super) fn configure(
        &self,
        builder: ElectorBuilder,
        at: usize,
        names: &[NodeId],
    ) -> ElectorBuilder {
        let host = &self.hosts[at];
        let peers = host.peers.iter().map(|(peer, address)| (names[*peer].as_str(), address));
        let builder = match self.deployment {
            Deployment::Names => builder.members(peers.map(|(name, _)| name)),
            Deployment::Addresses => builder.peers(peers),
            Deployment::Pods => builder
                .peers_of_statefulset(SET, u32::try_from(self.first_members).unwrap_or(0), 7300)
                .remove_after(Duration::ZERO),
        };
        let builder = builder.fence_floor(self.fence_floor);
        if host.joins { builder.join_existing() } else { builder }
    }

    /// The addresses with which a host's transport starts, if it needs any.
    pub(super) fn address_book(&self, at: usize, names: &[NodeId]) -> Option<AddressBook> {
        let listed = self.hosts[at].peers.iter();
        let listed = listed.map(|(peer, address)| (names[*peer].clone(), address.clone()));
        (self.deployment == Deployment::Addresses)
            .then(|| AddressBook::new(listed.collect(), self.directory.clone()))
    }

    pub(super) fn groups_of(&self, at: usize) -> Vec<(GroupId, History)> {
        let runs = |(group, _): &&(GroupId, History)| self.hosts[at].groups.contains(group);
        self.histories.iter().filter(runs).cloned().collect()
    }
}

/// The operator's access to a running simulation.
struct Session<'a> {
    simulation: &'a mut Simulation,
    rng: Rng,
}

impl Simulation {
    /// Runs the operator's actions while the faults of the plan come and go.
    pub(super) fn simulate_with_operator(&mut self, schedule: &Schedule) {
        let mut session = Session { rng: Rng::stream(self.seed, "first start"), simulation: self };
        if session.run(schedule).is_err() {
            return;
        }
        self.faults_over = true;
        self.run(self.timeouts(8));
        if self.history.violation().is_none() {
            self.checker.check_settled(&self.snapshot());
            self.check_failover();
            self.shut_down_all();
        }
    }

    pub(in super::super) fn actions(&self) -> Actions {
        self.operator.as_ref().map(|operator| operator.actions).unwrap_or_default()
    }
}

impl Session<'_> {
    /// Bootstraps the cluster, and performs each action once the one before has settled.
    fn run(&mut self, schedule: &Schedule) -> Outcome {
        self.operator().faults = std::mem::take(&mut self.simulation.plan.faults).into();
        if schedule.two_groups {
            self.add_group();
        }
        for at in self.members() {
            self.write_configuration(at, false);
            self.simulation.start(at);
        }
        self.settle()?;

        for step in &schedule.steps {
            self.rng = Rng::stream(step.seed, "action");
            self.operator().disturbed = true;
            self.act()?;
            self.settle()?;
        }
        self.end_faults()?;
        self.operator().busy = None;
        Ok(())
    }

    fn operator(&mut self) -> &mut Operator {
        self.simulation.operator.as_mut().expect("a plan with a schedule has an operator")
    }

    fn members(&self) -> Vec<usize> {
        self.simulation.members.clone()
    }

    fn name(&self, at: usize) -> NodeId {
        self.simulation.names[at].clone()
    }

    fn begin(&mut self, action: Action) {
        self.operator().busy = Some(action);
        self.simulation.healing.restart_clocks();
        self.operator().actions.count(action);
        if let Ok(operator) = NodeId::new("operator") {
            self.simulation.history.note(&operator, action.name());
        }
    }

    fn groups(&mut self) -> Vec<GroupId> {
        [GroupId::default()].into_iter().chain(self.operator().groups.clone()).collect()
    }

    /// Adds a group to the configurations that are written from now on.
    fn add_group(&mut self) {
        let history = self.simulation.history.of_another_group();
        let operator = self.operator();
        if let Ok(group) = GroupId::new(format!("job-{}", operator.histories.len())) {
            operator.groups.push(group.clone());
            operator.histories.push((group, history));
        }
    }

    /// Configures a host with the current members, addresses and groups.
    /// With `joins` it only joins an existing cluster, and otherwise it may bootstrap one.
    fn write_configuration(&mut self, at: usize, joins: bool) {
        let mut listed = self.members();
        listed.extend((!listed.contains(&at)).then_some(at));
        let peers = listed.into_iter().map(|peer| (peer, self.address(peer))).collect();
        let operator = self.operator();
        operator.hosts[at] = Host { peers, joins, groups: operator.groups.clone() };
    }

    fn address(&mut self, at: usize) -> String {
        let name = self.name(at);
        self.operator().directory.lock()[&name].clone()
    }

    /// `kill -9`; it stays down.
    fn kill(&mut self, at: usize) {
        self.simulation.restart_at[at] = None;
        self.simulation.kill(at);
    }

    /// SIGTERM, and `kill -9` after a second.
    fn stop(&mut self, at: usize) -> Outcome {
        let simulation = &mut *self.simulation;
        simulation.history.note(&simulation.names[at], "leaves");
        simulation.shut_down(at);
        let end = simulation.executor.now() + Duration::from_secs(1);
        self.wait("a shutdown", |session| {
            let simulation = &session.simulation;
            let now = simulation.executor.now();
            // The process has ended once it has released the lock on its disk.
            now >= end || !simulation.disks[at].is_held(now)
        })?;
        self.kill(at);
        Ok(())
    }

    /// Runs for one poll interval, and injects the faults that are due.
    fn tick(&mut self) -> Outcome {
        if self.operator().disturbed {
            self.operator().fault_time += POLL_INTERVAL;
            self.inject_due_faults();
        }
        let simulation = &mut *self.simulation;
        simulation.run_until(simulation.executor.now() + POLL_INTERVAL);

        if self.simulation.executor.now() > self.operator().faults_end {
            self.simulation.check_votes(POLL_INTERVAL);
        } else {
            self.simulation.healing.restart_clocks();
        }

        // Only the history of `main` ends the run, so copy another group's violation to it.
        let of_group = self.operator().histories.iter().find_map(|(group, history)| {
            history.violation().map(|violation| (group.clone(), violation))
        });
        let history = &self.simulation.history;
        if let Some((group, violation)) = of_group {
            history.report(violation.property, format!("group {group}: {}", violation.text));
        }
        history.violation().map_or(Ok(()), |_| Err(Failed))
    }

    /// Maps each due fault to a current member, and skips it if that member is down.
    fn inject_due_faults(&mut self) {
        let (members, now) = (self.members(), self.simulation.executor.now());
        let due = self.operator().fault_time;
        while self.operator().faults.front().is_some_and(|fault| fault.at <= due) {
            let Some(mut fault) = self.operator().faults.pop_front() else { return };
            fault.node = members[fault.node % members.len()];
            if let FaultKind::Cut(other) = &mut fault.kind {
                *other = members[*other % members.len()];
            }
            if self.simulation.processes[fault.node].is_some() {
                self.simulation.inject(&fault);
                let operator = self.operator();
                operator.faults_end = operator.faults_end.max(now + fault.span);
            }
        }
    }

    /// Suspends faults until the next action, and waits until the cluster has recovered.
    fn end_faults(&mut self) -> Outcome {
        self.suspend_faults()?;
        self.settle()
    }

    /// Waits for the end of the current faults, and injects no more until the next action.
    fn suspend_faults(&mut self) -> Outcome {
        self.operator().disturbed = false;
        while self.simulation.executor.now() <= self.operator().faults_end {
            self.tick()?;
        }
        Ok(())
    }

    fn pause(&mut self, span: Duration) -> Outcome {
        let end = self.simulation.executor.now() + span;
        self.wait("a pause", |session| session.simulation.executor.now() >= end)
    }

    /// Waits until `holds`. If that takes more than [`WAIT_MAX`] after the faults end, reports a
    /// violation of the liveness rule V1 (`src/properties.md`).
    fn wait(&mut self, what: &str, mut holds: impl FnMut(&mut Self) -> bool) -> Outcome {
        let begin = self.simulation.executor.now();
        let limit = WAIT_MAX.max(self.simulation.timeouts(WAIT_TIMEOUTS_MAX));
        while !holds(self) {
            if self.simulation.executor.now() > begin.max(self.operator().faults_end) + limit {
                let during = self.operator().busy.map_or("first start", Action::name);
                let members = self.describe();
                let text =
                    format!("{during}: timed out after {limit:?} waiting for {what}; {members}");
                self.simulation.history.report("V1", text);
                return Err(Failed);
            }
            self.tick()?;
        }
        Ok(())
    }

    fn describe(&self) -> String {
        let processes = self.simulation.processes.iter().flatten();
        let electors = processes.flat_map(Process::groups).filter_map(|group| group.elector());
        let lines = electors.map(|elector| {
            let it = elector.readiness();
            let members: Vec<_> =
                elector.members().iter().map(|one| one.node.to_string()).collect();
            let ready = it.reason.map_or("ready", |reason| reason.code());
            format!("{}/{}: {}, {ready}, members {}", it.node, it.group, it.role, members.join(" "))
        });
        lines.collect::<Vec<_>>().join("; ")
    }

    /// The part of a process that runs a group.
    fn process(&self, at: usize, group: &GroupId) -> Option<Process> {
        self.simulation.processes[at].as_ref()?.groups().find(|process| process.group == *group)
    }

    fn is_ready(&self, at: usize) -> bool {
        let elector = self.simulation.processes[at].as_ref().and_then(Process::elector);
        elector.is_some_and(|elector| elector.readiness().is_ready())
    }

    fn leader(&self, group: &GroupId) -> Option<Process> {
        let term = |process: Process| {
            let view = process.elector()?.view();
            (view.role == Role::Leader).then_some((view.term, process))
        };
        let processes = (0..self.simulation.names.len()).filter_map(|at| self.process(at, group));
        processes.filter_map(term).max_by_key(|(term, _)| *term).map(|(_, process)| process)
    }

    fn works(&self, group: &GroupId) -> bool {
        self.leader(group).is_some_and(|leader| leader.history.works_at(leader.at))
    }

    /// Waits until every member is ready, and in every group all of them vote and follow a leader
    /// whose work runs.
    fn settle(&mut self) -> Outcome {
        let (members, groups) = (self.members(), self.groups());
        self.wait("all members to be ready and work to run", |session| {
            members.iter().all(|at| session.is_ready(*at))
                && groups.iter().all(|group| session.works(group) && session.agree(&members, group))
        })
    }

    /// Whether the leader lists exactly `members`, and each follows it and votes under that list.
    fn agree(&self, members: &[usize], group: &GroupId) -> bool {
        let Some(leader) = self.leader(group).and_then(|leader| leader.elector()) else {
            return false;
        };
        let (record, view) = (leader.members(), leader.view());
        let agrees = |at: &usize| {
            let elector = self.process(*at, group).and_then(|process| process.elector());
            let name = &self.simulation.names[*at];
            record.iter().any(|member| member.node == *name && member.voter)
                && self.simulation.disks[*at].votes_in(group, name, &record)
                && elector
                    .is_some_and(|it| it.members() == record && it.view().leader == view.leader)
        };
        record.len() == members.len() && members.iter().all(agrees)
    }

    /// Adds a member, gives it its current address, or removes it, in every group. The command is
    /// repeated until a leader confirms it.
    fn change(&mut self, change: Change, at: usize) -> Outcome {
        let (node, address) = (self.name(at), self.address(at));
        for group in self.groups() {
            let mut pending = None;
            self.wait(&format!("{change:?} of {node} in group {group}"), |session| {
                let Some(answer) = &mut pending else {
                    let leader = session.leader(&group);
                    pending = leader.map(|leader| leader.command(change, &node, &address));
                    return false;
                };
                let answer = answer.try_recv();
                if !matches!(answer, Err(TryRecvError::Empty)) {
                    pending = None;
                }
                answer.is_ok_and(|answer| is_done(&answer))
            })?;
        }
        Ok(())
    }

    /// The highest term that had a leader, in any group: no fence is above it.
    fn highest_fence(&mut self) -> u64 {
        let main = self.simulation.history.highest_term();
        let others = self.operator().histories.iter().map(|(_, history)| history.highest_term());
        others.fold(main, u64::max)
    }

    fn give_new_address(&mut self, at: usize) {
        let (name, port) = (self.name(at), 10_000 + self.simulation.starts);
        self.operator().directory.lock().insert(name.clone(), format!("{name}:{port}"));
    }
}

/// Whether the change is in effect, perhaps from an earlier attempt.
fn is_done(answer: &Result<(), MembershipError>) -> bool {
    use MembershipRefused::{AlreadyMember, NotAMember};
    matches!(answer, Ok(()) | Err(MembershipError::Refused(AlreadyMember | NotAMember)))
}
